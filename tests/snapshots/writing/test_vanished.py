"""Tests of `writing.vanished`, with the real services on a store in memory."""

from datetime import timedelta
from functools import partial
from itertools import pairwise
from types import SimpleNamespace

from attrs import evolve

from twisted.internet.defer import succeed
from twisted.logger import capturedLogs, formatEvent
from twisted.trial.unittest import SynchronousTestCase

from e2d.archive.names import ClusterFolder
from e2d.archive.retention import RetentionPolicy, kept_hours
from e2d.cluster.backups.inventory import Inventory
from e2d.cluster.etcd_keys import (
    GATEWAYS,
    INVENTORY,
    LINEAGE,
    encode_gateways,
    encode_lineage,
)
from e2d.interfaces import RemovalDenied, StoreError
from e2d.snapshots.feature import store_warnings
from e2d.snapshots.writing.changes.upkeep import log_bases
from e2d.snapshots.writing.pruning import Pruner, pruned_by_command
from e2d.snapshots.writing.scheduler import REVIEW_SECONDS
from e2d.snapshots.writing.vanished import check
from tests.options import slow, thorough
from tests.snapshots.saved import OURS
from tests.snapshots.writing.changes.logged import Logging, result

HOUR = 3600.0
FIVE = RetentionPolicy(last=5, hourly=0, daily=0, weekly=0)
ONE = evolve(FIVE, last=1)
STORED = (
    b'{"accepted_at": 0, "bases": ["0a0b0c0d"],'
    b' "folder": "11ea9e0000000000/000001-00000000000000c1",'
    b' "lost": ["0a0b0c0d"], "lost_revision": 9, "rules": [10, 24, 7, 4, 26],'
    b' "snapshots": ["00000000000000000002-20260101T120000Z-0a0b0c0d"],'
    b' "spans": [[3, 9]], "store": "0123456789abcdef"}'
)


class Case(SynchronousTestCase):
    """A cluster with four snapshots and a log, of which five and an hour are kept."""

    def setUp(self) -> None:
        """Start all services."""
        self.logging = Logging(self.mktemp(), keep=HOUR)
        self.saving = self.logging.saving
        self.store = self.saving.store
        self.saving.pruner.policy = FIVE
        self.saving.pruner._bases = partial(log_bases, self.store)
        self.restart(log_hours=kept_hours(HOUR))
        self.take(2)
        self.review()
        self.take(1)

    def restart(self, **changes) -> None:
        """Let a writer take over that remembers nothing of the store."""
        self.saving.taker.inventory = evolve(self.saving.taker.inventory, **changes)
        self.review()

    def review(self) -> None:
        """A node that becomes the writer looks at once."""
        for appointed in (False, True):
            self.saving.appointed = appointed
            self.saving.pass_seconds(3)

    def take(self, count, apart=0.0) -> None:
        """Take snapshots, with writes between them."""
        for _ in range(count):
            self.saving.off += apart
            self.logging.write(2)
            result(self.saving.save())
            self.saving.pass_seconds(61 if apart else 2)

    def loss(self):
        """The warning that all nodes find in etcd."""
        return result(self.saving.taker.observe()).inventory.loss

    def remove(self, *names):
        """Delete the objects that begin with these names, and return them."""
        content = self.store.content
        doomed = [key for key in content if key.startswith(tuple(map(str, names)))]
        return {key: content.pop(key) for key in doomed}

    def log_of(self, action) -> str:
        """What is logged during an action."""
        with capturedLogs() as events:
            action()
        return "\n".join(map(formatEvent, events))

    def overwrite(self):
        """Replace all objects by others of the same size, and return them."""
        real = dict(self.store.content)
        self.store.content |= {key: b"x" * len(real[key]) for key in real}
        return real

    def accept(self):
        """Do as ``save --accept-loss``, and return the loss."""
        state = result(self.saving.taker.observe())
        taken = result(self.saving.save())
        return result(self.saving.taker.inventory.accept_loss(state, taken))

    def warnings(self, url="file:///b/", copy_url=None):
        """The writer's warnings about the store."""
        taker = self.saving.taker
        inventory = result(taker.observe()).inventory
        duties = SimpleNamespace(
            loss=lambda _own: inventory.loss and inventory, takes_snapshots=lambda: True
        )
        settings = SimpleNamespace(file=url, copy=SimpleNamespace(file=copy_url))
        upkeep = self.logging.nodes[0]._upkeep
        return store_warnings(settings, duties, taker, self.saving.service, upkeep)

    def assert_quiet(self) -> None:
        """No loss is found, now or a minute later."""
        self.review()
        self.saving.pass_seconds(65)
        self.assertIsNone(self.loss())


class LossTests(Case):
    """Backups vanish."""

    def test_too_many_to_list(self) -> None:
        """The log says that a large store is not checked."""
        self.patch(check, "MAX_LOG_OBJECTS", 1)
        self.assertIn("has too many objects to list", self.log_of(self.restart))

    def test_listing_is_measured(self) -> None:
        """The counts of a listing are reported until another node has taken over."""
        self.patch(check, "MAX_LOG_OBJECTS", 1)
        self.restart()
        inventory = self.saving.taker.inventory
        snapshots, log = inventory.usage()
        self.assertEqual((snapshots.used, log.name), (4, "checked_log_objects"))
        self.assertGreaterEqual(log.ratio, 1)
        self.saving.appointed = False
        self.saving.clock.advance(HOUR)
        self.assertEqual(inventory.usage(), ())

    def test_monthly(self) -> None:
        """The pruning of a month is no loss, but that of one that is kept is."""
        self.saving.pruner.policy = evolve(ONE, monthly=3)
        self.saving.pruner._bases = None
        self.restart(log_hours=0)
        self.take(5, apart=31 * 24 * HOUR)
        self.assert_quiet()
        self.assertEqual(len(self.saving.names()), 3)
        self.remove(self.saving.names()[0])
        self.restart()
        self.assertIn("the snapshot of", self.loss())

    def test_missing_mount(self) -> None:
        """Backups go on, and the real store gets all of them when it is back."""
        real = self.remove("")
        self.restart()
        self.assertIn("4 snapshots", self.loss())
        self.logging.write(3)
        self.assertEqual(self.logging.restorable(), self.logging.history.store.revision)
        self.store.content = real
        self.assertIn("e2d snapshot copy --from", self.log_of(self.restart))
        self.logging.write(3)
        self.assertEqual(self.logging.restorable(), self.logging.history.store.revision)
        self.assert_quiet()

    def test_first_heartbeat_is_gone(self) -> None:
        """It was written, but never read back."""
        self.saving.heartbeats.startService()
        self.saving.pass_seconds(1)
        self.assertIsNone(self.saving.taker.generations.heartbeat)
        self.remove("")
        result(self.saving.heartbeats.beat())
        self.saving.pass_seconds(3)
        self.assertIsNotNone(self.loss())

    def test_heartbeat_is_gone(self) -> None:
        """The next heartbeat makes the writer look."""
        self.saving.heartbeats.startService()
        self.saving.pass_seconds(1)
        result(self.saving.heartbeats.beat())
        self.remove("")
        result(self.saving.heartbeats.beat())
        self.saving.pass_seconds(3)
        self.assertIsNotNone(self.loss())

    @slow
    def test_lasts_until_accepted(self) -> None:
        """A loss outlives the retention, restarts and a writer with e2d 1.1."""
        self.remove("")
        self.review()
        self.take(7, apart=HOUR)
        old = evolve(self.saving.taker, inventory=None)
        result(old.take(result(old.read_state())))
        self.restart()
        self.assertIsNotNone(self.loss())
        self.assertIn("has lost", self.accept())
        self.assert_quiet()
        self.assertIsNone(self.accept())

    def test_new_generation(self) -> None:
        """A loss outlives a recovery, until the backups are back."""
        real = self.remove("")
        self.review()
        self.saving.put(LINEAGE, encode_lineage(OURS, 2))
        self.take(1)
        self.review()
        self.assertIn("4 snapshots", self.loss())
        self.store.content |= real
        self.assertNotIn("snapshot copy", self.log_of(self.assert_quiet))

    def test_earlier_log_expires(self) -> None:
        """The log of the generation before does not add to an inherited loss."""
        folder = self.saving.names()[0].folder
        real = self.remove(self.saving.names()[1])
        self.review()
        self.saving.put(LINEAGE, encode_lineage(OURS, 2))
        self.take(1)
        self.assertTrue(self.remove(f"{folder}/changes/"))
        self.review()
        self.store.content |= real
        self.assert_quiet()

    def test_predecessor_returns(self) -> None:
        """A heartbeat in an emptied store does not deny earlier generations."""
        self.saving.put(LINEAGE, encode_lineage(OURS, 2))
        self.remove("")
        folder = result(self.saving.taker.observe()).folder
        noting = self.saving.taker.generations.follows(folder, self.saving.wall_clock())
        self.assertIsNone(result(noting))

    def test_other_address(self) -> None:
        """Writers with other URLs for the store find a loss, keep it and accept it."""
        self.remove(self.saving.names()[1])
        self.restart(store_id="second")
        self.assertIsNotNone(self.loss())
        self.remove("")
        self.restart(store_id="third")
        self.assertIsNotNone(self.accept())
        self.assert_quiet()

    def test_other_gateway(self) -> None:
        """An emptied bucket is no new store, and any gateway can accept the loss."""
        self.saving.put(GATEWAYS, encode_gateways(["memory", "second"]))
        self.remove("")
        self.restart(store_id="second")
        self.assertIsNotNone(self.loss())
        command = evolve(self.saving.taker.inventory, store_id="memory")
        state = result(self.saving.taker.observe())
        self.assertIsNotNone(
            result(command.accept_loss(state, result(self.saving.save())))
        )

    def test_foreign_record(self) -> None:
        """A snapshot that came without an inventory excuses nothing."""
        old = evolve(self.saving.taker, inventory=None)
        result(old.take(result(old.read_state())))
        self.remove(*self.saving.names()[1:3])
        self.review()
        self.assertIn("2 snapshots", self.loss())

    def test_overwritten(self) -> None:
        """Objects with other content are lost, also while they cannot be read."""
        real = self.overwrite()
        self.review()
        self.store.refused = {"read": StoreError("503")}
        self.review()
        self.store.refused = {}
        self.assertIn("4 snapshots", self.loss())
        self.store.content |= real
        self.assert_quiet()

    def test_overwritten_for_good(self) -> None:
        """They may stay in the store once that is accepted. The next time counts."""
        for _ in range(2):
            self.overwrite()
            self.review()
            self.assertIsNotNone(self.accept())
            self.assert_quiet()
            self.assert_quiet()

    def test_ways_back(self) -> None:
        """The advice fits the store, and giving up comes last."""
        self.remove("")
        self.review()
        (bucket,) = self.warnings("s3://b/", "s3://c/")
        self.assertRegex(
            bucket.remedy,
            r"as-of \S+Z\.\.now --to s3://b/`.*--from s3://c/ --to s3://b/`.*accept-l",
        )
        self.assertNotIn("mount", bucket.remedy)
        (directory,) = self.warnings()
        self.assertRegex(directory.remedy, "^[^`]*mount[^`]*`e2d snapshot save")

    def test_idle(self) -> None:
        """An idle cluster notices one old snapshot's loss, and is idle again."""
        self.remove(self.saving.names()[1].snapshot)
        self.saving.pass_seconds(REVIEW_SECONDS + 5)
        self.assertIn("the snapshot of", self.loss())
        revision = self.logging.history.store.revision
        self.restart()
        self.assertEqual(self.logging.history.store.revision, revision)

    def test_base_of_the_log(self) -> None:
        """A snapshot counts that only the log keeps."""
        self.take(5)
        self.remove(self.saving.names()[0])
        self.restart()
        self.assertIsNotNone(self.loss())

    def test_oldest_changes(self) -> None:
        """The beginning of the log counts, until it is back."""
        copy = dict(self.store.content)
        self.remove(self.logging.names()[0])
        self.take(1)
        self.review()
        self.saving.pass_seconds(125)
        self.assertIn("logged changes", self.loss())
        self.store.content |= copy
        self.assert_quiet()

    def test_partly_back(self) -> None:
        """The warning names the rest."""
        _, second, third, _ = self.saving.names()
        self.remove(third)
        gone = self.remove(second)
        self.review()
        self.store.content |= gone
        self.review()
        self.assertIn(f"the snapshot of {third.taken_at:%F %T}", self.loss())

    def test_after_an_upgrade(self) -> None:
        """Without an inventory, the record of the last snapshot shows the loss."""
        self.saving.put(INVENTORY, b"")
        self.remove("")
        self.restart()
        self.assertIsNotNone(self.loss())

    def test_saved_elsewhere(self) -> None:
        """A command that saves to another store does not end the warning."""
        self.remove("")
        self.review()
        check = evolve(self.saving.taker.inventory, store_id="usb", is_command=True)
        command = evolve(self.saving.taker, inventory=check)
        state = result(command.read_state())
        taken = result(command.take(state))
        self.failureResultOf(check.accept_loss(state, taken.name), StoreError)
        self.assertIsNotNone(self.loss())

    def test_etcd_is_full(self) -> None:
        """The writer knows of the loss, and takes one snapshot for it."""
        self.saving.raise_alarm("NOSPACE")
        self.remove("")
        self.review()
        self.review()
        (name,) = self.saving.names()
        value = self.saving.taker.unrecorded_inventory
        self.assertIsNotNone(Inventory.decode(value, name.folder).loss)


class QuietTests(Case):
    """Backups are removed on purpose, or only seem to be gone."""

    @thorough
    def test_expiry(self) -> None:
        """The writer prunes snapshots, and merges and cuts the log."""
        first = self.logging.names()[0].first
        self.take(12, apart=HOUR)
        self.assertGreater(self.logging.names()[0].first, first)
        self.assert_quiet()

    def test_command(self) -> None:
        """Two commands prune with another retention."""
        for name in self.saving.names()[:2]:
            result(Pruner(self.store, ONE).remove_with_note([name]))
        self.assert_quiet()

    def test_command_cannot_write(self) -> None:
        """It removes all the same, and says why it has left no note."""
        self.store.refused = {"write": StoreError("403")}
        names = self.saving.names()[:1]
        pruning = result(Pruner(self.store, ONE).remove_with_note(names))
        self.assertEqual((pruning.removed, pruning.unnoted), (names, "403"))

    def test_retentions_differ(self) -> None:
        """A writer with a shorter one prunes without a snapshot, and hands over."""
        self.saving.pruner.policy = ONE
        self.restart()
        self.assertTrue(
            result(self.saving.pruner.prune(self.saving.names()[-1])).removed
        )
        self.saving.pruner.policy = FIVE
        self.restart()
        self.assert_quiet()

    def test_older_writer(self) -> None:
        """A writer with e2d 1.1 prunes with the same retention."""
        old = evolve(self.saving.taker, inventory=None)
        for _ in range(4):
            taken = result(old.take(result(old.read_state())))
        self.assertTrue(result(self.saving.pruner.prune(taken.name)).removed)
        self.assert_quiet()

    def test_other_store(self) -> None:
        """A new ``snapshot.file`` gets a snapshot at once."""
        self.remove("")
        self.restart(store_id="new")
        self.assertEqual(len(self.saving.names()), 1)
        self.assert_quiet()

    def test_moved(self) -> None:
        """A copy has not lost the backups after it, and gets a snapshot at once."""
        copied = dict(self.store.content)
        self.take(2)
        self.review()
        self.remove("")
        self.store.content |= copied
        before = self.saving.names()
        self.restart(store_id="new")
        self.assertIsNone(self.loss())
        self.assertGreater(self.saving.names()[-1].revision, before[-1].revision)
        self.assert_quiet()

    def test_restored(self) -> None:
        """The folders of earlier generations may be deleted."""
        self.saving.put(LINEAGE, encode_lineage(OURS, 2))
        self.remove("")
        self.take(1)
        self.assert_quiet()

    def test_listing_lags(self) -> None:
        """One listing lacks all old objects."""
        sizes = type(self.store)._sizes
        newest = str(self.saving.names()[-1])
        lag = self.patch(
            type(self.store),
            "_sizes",
            lambda store: [size for size in sizes(store) if newest in size[0]],
        )
        self.review()
        self.assertIsNone(self.loss())
        lag.restore()
        self.assert_quiet()

    def test_requests(self) -> None:
        """A look costs two listings, one manifest, and no write to etcd."""
        state = result(self.saving.taker.observe())
        self.store.calls.clear()
        result(self.saving.taker.inventory.update(state))
        self.assertEqual(self.store.calls, ["objects", "objects", "read"])
        self.assertEqual(self.logging.history.store.revision, state.revision)

    def test_snapshot_does_not_wait(self) -> None:
        """No listing comes before the upload."""
        state = result(self.saving.taker.observe())
        self.store.calls.clear()
        result(self.saving.taker.take(state))
        self.assertEqual(self.store.calls[0], "upload")


class RemovalTests(Case):
    """The store keeps what e2d removes."""

    def codes(self):
        """The writer's warnings about the store, and whether each is a choice."""
        return [(warning.code.value, warning.is_choice) for warning in self.warnings()]

    def test_log_denied(self) -> None:
        """The first merge shows it, and the warning ends once the right is given."""
        self.store.refused = {"remove": RemovalDenied("403")}
        self.saving.pass_seconds(125)
        self.assertEqual(self.codes(), [("E2D-W61", True)])
        self.store.refused = {}
        self.take(1, apart=1)
        self.assertEqual(self.codes(), [])

    @slow
    def test_snapshots_denied(self) -> None:
        """Without a log it is a warning too, which also ends in an idle cluster."""
        self.logging.writers.clear()
        self.store.refused = {"remove": RemovalDenied("403")}
        self.take(4)
        self.assertEqual(self.codes(), [("E2D-W61", True)])
        self.store.refused = {}
        self.saving.pass_seconds(2 * REVIEW_SECONDS + 10)
        self.assertEqual(self.codes(), [])

    def test_pretended(self) -> None:
        """A removal that succeeds and leaves the object is a failure."""
        self.patch(type(self.store), "remove", lambda *_: succeed(None))
        self.take(3, apart=1)
        self.assertIn("still has", str(self.logging.nodes[0].report().merge_problem))


class FormatTests(Case):
    """The stored forms."""

    folder = ClusterFolder.parse("11ea9e0000000000/000001-00000000000000c1")

    def test_inventory(self) -> None:
        """A value stays readable, and a damaged one counts as none."""
        self.assertEqual(Inventory.decode(STORED, self.folder).encode(), STORED)
        self.assertIsNone(Inventory.decode(STORED.replace(b"3, ", b""), self.folder))

    def test_long_rules(self) -> None:
        """Months and years are stored beside the five rules that e2d 1.6 requires."""
        stored = STORED.replace(b'"lost":', b'"long_rules": [12, 7], "lost":')
        inventory = Inventory.decode(stored, self.folder)
        self.assertEqual((inventory.rules.monthly, inventory.rules.yearly), (12, 7))
        self.assertEqual(inventory.encode(), stored)

    def test_largest(self) -> None:
        """The loss of any number of snapshots fits into a value, as an even sample."""
        whole = evolve(Inventory.decode(STORED, self.folder), lost=(), lost_revision=0)
        (name,) = whole.snapshots
        times = (name.taken_at + timedelta(days) for days in range(900))
        whole = whole.with_snapshots(evolve(name, taken_at=at) for at in times)
        days = [(kept.taken_at - name.taken_at).days for kept in whole.snapshots]
        self.assertEqual((days[0], days[-1]), (0, 899))
        self.assertLessEqual(max(b - a for a, b in pairwise(days)), 20)
        lost = tuple(name.version for name in whole.snapshots)
        whole = evolve(whole, lost=lost, bases=lost[:3], spans=((2**62, 2**62),) * 3)
        self.assertEqual(Inventory.decode(whole.encode(), self.folder), whole)

    def test_note(self) -> None:
        """The note of ``e2d snapshot prune`` stays readable."""
        self.store.content[f"{self.folder}/pruned.json"] = b'{"versions": ["0a0b0c0d"]}'
        versions = result(pruned_by_command(self.store, self.folder))
        self.assertEqual(versions, ["0a0b0c0d"])
