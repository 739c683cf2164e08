"""What one run copies, leaves alone and refuses."""

import json
from contextlib import nullcontext

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.advice import commands_of
from e2d.archive.change_log import LogObject, spans_of
from e2d.interfaces import RemovalDenied, StoreError
from e2d.snapshots.reading import backup_store
from e2d.snapshots.writing import retention
from e2d.snapshots.writing.copy import folder, transfers
from e2d.snapshots.writing.retention import make_copy_retention
from tests.config.loading import beta, loaded
from tests.options import long, slow
from tests.snapshots.saved import NOON, OURS, at_once
from tests.snapshots.writing.changes.logged import result
from tests.snapshots.writing.copy.copied import Copied, ending

CLAIM = f"{OURS}/000002.json"
KEEP_ONE = "snapshot: {copy: {retention: {last: 1, hourly: 0, daily: 0}}}"


def claim(*, withdrawn):
    """The part of a restore's claim that a copy reads."""
    return json.dumps({"id": "1", "withdrawn": withdrawn}).encode()


def spoil(store, name):
    """Change the last byte of an object."""
    content = store.content[name]
    store.content[name] = content[:-1] + bytes([content[-1] ^ 1])


class Case(SynchronousTestCase):
    """A copy was made, and the cluster has written more since."""

    def setUp(self) -> None:
        """Make that copy."""
        self.world = Copied(self.mktemp())
        self.source = self.world.store
        self.target = self.world.target
        self.world.copy()
        self.before = dict(self.target.content)
        self.world.write(5)

    def assert_whole(self, run):
        """The copy gives the same state as the source."""
        self.assertEqual(run.problems, [])
        self.assertEqual(self.world.copied_revision(), self.world.restorable())

    def assert_refused(self, word):
        """A run fails, and neither writes nor prunes."""
        before = dict(self.target.content)
        error = self.assertRaises(StoreError, self.world.copy, prune=self.fail)
        self.assertIn(word, str(error))
        self.assertTrue(commands_of(error))
        self.assertEqual(self.target.content, before)


class SourceTests(Case):
    """Nothing that happens to the source spoils the copy."""

    @slow
    def test_many_batches(self) -> None:
        """The target's log is not searched again for each object that is added."""
        self.patch(folder, "HELD_BYTES", 1)
        searches = []
        chain_from = folder.chain_from
        self.patch(
            folder, "chain_from", lambda *a: searches.append(a) or chain_from(*a)
        )
        self.target.content.clear()
        self.assert_whole(self.world.copy())
        self.assertGreater(len(self.world.copied_log()), 5)
        self.assertEqual(len(searches), 2)

    def test_one_object_for_each_run(self) -> None:
        """Small objects are joined, and a merged one is not copied again."""
        self.world.copy()
        self.world.saving.pass_seconds(130)
        self.assert_whole(self.world.copy())
        self.assertEqual(
            (len(self.world.names()), len(self.world.copied_log())), (1, 2)
        )

    def test_left(self) -> None:
        """The mark of a store that was left stays there."""
        self.source.content["left.json"] = b'{"file": "s3://new/"}'
        self.assert_whole(self.world.copy())
        self.assertNotIn("left.json", self.target.content)

    def test_empty(self) -> None:
        """An empty source is an error."""
        self.source.content.clear()
        self.assert_refused("no backups")

    def test_new_lineage(self) -> None:
        """A new cluster's backups are not mixed with the good ones."""
        content = self.source.content.items()
        self.source.content = {k.replace(OURS, "f" * 16): v for k, v in content}
        self.assert_refused("different clusters")

    def test_target_is_ahead(self) -> None:
        """The target may be the store of a cluster."""
        self.target.content = self.source.content
        self.source.content = self.before
        self.assert_refused("newer")

    def test_overwritten(self) -> None:
        """No object is replaced or added."""
        self.source.content = dict.fromkeys(self.source.content, b"pay")
        self.assertTrue(self.world.copy(prune=self.fail).problems)
        self.assertEqual(self.target.content, self.before)

    def test_damaged_log(self) -> None:
        """The copy ends before the damage, and goes on with the next snapshot."""
        name = self.world.names()[-3]
        spoil(self.source, str(name))
        run = self.world.copy(prune=self.fail)
        self.assertIn(str(name), run.problems[0].text)
        self.assertEqual(self.world.copied_revision(), name.first - 1)
        self.world.save()
        self.assertTrue(self.world.copy().advanced)
        self.assert_whole(self.world.copy())

    def test_damaged_stream(self) -> None:
        """A large snapshot that fails its check never appears."""
        self.patch(transfers, "HELD_BYTES", 4000)
        self.world.save()
        name = ending(self.source, ".snap")[-1]
        spoil(self.source, name)
        self.assertFalse(self.world.copy().advanced)
        self.assertNotIn(name, self.target.content)
        self.assertIn("abort", self.target.calls)
        spoil(self.source, name)
        self.assert_whole(self.world.copy())

    def test_full_during_stream(self) -> None:
        """The run fails, and no part of the snapshot appears."""
        self.patch(transfers, "HELD_BYTES", 4000)
        self.world.save()
        self.target.refused["append"] = StoreError("full")
        self.assertRaises(StoreError, self.world.copy)
        self.assertEqual(self.target.content, self.before)

    def test_late_log(self) -> None:
        """Changes that reach the source after a later snapshot are still copied."""
        self.world.saving.heartbeats._writer.logged = lambda _folder: None
        self.world.save()
        late = {k: self.source.content.pop(k) for k in ending(self.source, ".log")[-7:]}
        self.assertTrue(self.world.copy().advanced)
        self.source.content.update(late)
        self.assert_whole(self.world.copy())
        log = [LogObject(name, 0) for name in self.world.copied_log()]
        self.assertEqual(len(spans_of(log)), 1)

    def test_rewritten_manifest(self) -> None:
        """Neither a drill nor a rekey is passed on."""
        name = self.world.saving.names()[0].manifest
        mark = {"verified": "drilled", "verified_at": NOON.isoformat()}
        marked = json.loads(self.before[name]) | mark
        self.source.content[name] = json.dumps(marked).encode()
        self.assertEqual(self.world.copy().warnings, [])
        rekeyed = json.loads(self.before[name]) | {"keys": [{"kind": "other"}]}
        self.source.content[name] = json.dumps(rekeyed).encode()
        self.world.copy()
        self.assertEqual(self.target.content[name], self.before[name])

    def test_withdrawn_claim(self) -> None:
        """A withdrawal is passed on, and never undone."""
        for offered, held in [(False, False), (True, True), (False, True)]:
            self.source.content[CLAIM] = claim(withdrawn=offered)
            self.world.copy()
            self.assertEqual(self.target.content[CLAIM], claim(withdrawn=held))

    def test_claim_follows_its_source(self) -> None:
        """A restore's claim comes after the backups that it names."""
        self.source.content[CLAIM] = claim(withdrawn=False)
        self.world.copy()
        self.assertEqual(list(self.target.content)[-1], CLAIM)


class TargetTests(Case):
    """What happens to the copy is noticed."""

    def test_truncated_end(self) -> None:
        """The log is not continued behind damage, although its names differ."""
        (name,) = ending(self.target, ".log")
        self.target.content[name] = self.before[name][:100]
        self.assert_whole(self.world.copy())

    def test_emptied(self) -> None:
        """A run remembers nothing: it says that it begins anew, but does not warn."""
        self.target.content.clear()
        run = self.world.copy()
        self.assertEqual((run.is_first, run.warnings), (True, []))
        self.assertFalse(self.world.copy().is_first)

    def test_limited_rate(self) -> None:
        """A stream passes the limit."""
        self.patch(transfers, "HELD_BYTES", 4000)
        self.world.save()
        limited = []
        run = self.world.make_run()
        run.transfers = evolve(run.transfers, limit=lambda to: limited.append(to) or to)
        result(run.run())
        self.assertTrue(limited)


@long
class DaysTests(Case):
    """The cluster writes and takes a snapshot in each hour, and keeps a day of log."""

    def test_expiry(self) -> None:
        """The copy stops growing, and always has each revision of the last day."""
        world = self.world
        self.patch(retention, "wall_clock", world.saving.wall_clock)
        keys = "snapshot: {continuous: {keep: 24h}, copy: {retention: {daily: 3}}}"
        prune = make_copy_retention(loaded(beta(keys)), self.target, at_once)
        revisions = []
        counts = []
        for _ in range(7 * 24):
            world.saving.off += 3600
            world.save()
            world.saving.pass_seconds(10)
            self.assert_whole(world.copy(prune=prune))
            revisions.append(world.restorable() - 1)
            day_ago = revisions[-24:][0]
            self.assertEqual(world.copied_revision(day_ago), day_ago)
            counts.append(len(self.target.content))
        self.assertLessEqual(max(counts[-24:]), max(counts[-72:-24]))
        self.assertGreater(world.copied_log()[0].first, revisions[-51])


class RetentionTests(Case):
    """The copy keeps one snapshot, and the one that its log begins with."""

    def setUp(self) -> None:
        """The source keeps all of its four."""
        super().setUp()
        self.world.saving.may_prune = False
        for _ in range(3):
            self.world.save()
        self.prune = make_copy_retention(loaded(beta(KEEP_ONE)), self.target, at_once)

    def test_not_copied_again(self) -> None:
        """Pruned snapshots stay away."""
        self.world.copy(prune=self.prune)
        self.assert_whole(self.world.copy())
        self.assertEqual(len(ending(self.target, ".snap")), 2)

    def test_log_is_merged(self) -> None:
        """The objects of several runs become one."""
        self.world.copy(prune=self.prune)
        self.assertEqual(len(self.world.copied_log()), 1)

    def test_full(self) -> None:
        """A lowered retention makes room although the run fails."""
        self.world.copy()
        self.world.write(2)
        self.target.refused["create"] = StoreError("full")
        self.assertRaises(StoreError, self.world.copy, prune=self.prune)
        self.assertEqual(len(ending(self.target, ".snap")), 2)

    def test_source_under_another_name(self) -> None:
        """The source is never pruned."""
        self.target.content = self.source.content
        self.assertFalse(self.world.copy(prune=self.fail).advanced)

    @slow
    def test_years_without_removals(self) -> None:
        """Old objects in both stores add no requests, and the limit is named."""
        self.target.refused["remove"] = RemovalDenied("denied")
        self.world.copy()
        first = self.world.saving.names()[0]
        costs = []
        for count in (1000, 4000):
            names = [evolve(first, version=f"{n:08x}") for n in range(count)]
            old = {k: b"" for name in names for k in (name.snapshot, name.manifest)}
            self.world.write(2)
            source = evolve(self.source, content=self.source.content | old, calls=[])
            self.target.content.update(old)
            self.target.calls.clear()
            run = self.world.copy(source, prune=self.prune)
            self.assertEqual((run.problems, len(run.warnings)), ([], 2))
            self.assertIn("more than 900 snapshots", run.warnings[0].text)
            costs.append(len(source.calls + self.target.calls))
        self.assertEqual(costs[0], costs[1])


class WayBackTests(Case):
    """The target is the cluster's store."""

    def test_overwritten(self) -> None:
        """Damage is replaced, even if the sizes are the same."""
        self.world.copy()
        for name in self.source.content:
            spoil(self.source, name)
        self.assert_whole(self.world.copy_back())

    def test_progress(self) -> None:
        """Reading the target has a bar, which goes through all of its backups."""
        bars = {}

        def progress(label, total):
            return nullcontext(bars.setdefault(label, [total]).append)

        self.world.copy(self.target, self.source, is_way_back=True, progress=progress)
        total, *steps = bars["checking the target"]
        self.assertEqual((len(steps), steps[-1]), (1 + len(self.world.names()), total))

    def test_no_replacement(self) -> None:
        """Damage that remains is named, and not deleted."""
        name = str(self.world.names()[-1])
        spoil(self.source, name)
        self.assertIn(name, self.world.copy_back().problems[0].text)
        self.assertIn(name, self.source.content)

    def test_beside_the_cluster(self) -> None:
        """Its heartbeat stays, and no stale claim comes back to stop it."""
        self.target.content[CLAIM] = claim(withdrawn=False)
        old = self.world.names()[1].last
        self.source.content.clear()
        self.world.save()
        written = dict(self.source.content)
        self.assertEqual(self.world.copy_back().problems, [])
        self.assertLessEqual(written.items(), self.source.content.items())
        self.assertNotIn(CLAIM, self.source.content)
        self.assertEqual(self.world.restorable(old), old)

    def test_later_format(self) -> None:
        """What a later e2d wrote is neither replaced nor called damaged."""
        manifest = self.world.saving.names()[0].manifest
        for name in (manifest, *ending(self.source, "head.json")):
            content = self.source.content[name]
            later = json.dumps(json.loads(content) | {"format": 9}).encode()
            self.source.content[name] = later
            error = self.assertRaises(StoreError, self.world.copy_back)
            self.assertIn("upgrade e2d", str(error))
            self.assertEqual(self.source.content[name], later)
            self.source.content[name] = content

    def undo(self, pause):
        """Copy all objects that ever existed, which are too many for one listing."""
        ever = {}
        for _ in range(3):
            self.world.write(10)
            ever |= self.source.content
            self.world.saving.pass_seconds(pause)
        self.world.save()
        self.patch(folder, "MAX_LISTED", 40)
        self.patch(backup_store, "PAGE", 7)
        past = evolve(self.source, content=ever | self.source.content)
        return self.world.copy(past, is_way_back=True)

    @slow
    def test_long_period(self) -> None:
        """The parts of merged objects do not count towards the limit."""
        self.assert_whole(self.undo(130))
        self.assertEqual(self.world.copied_revision(20), 20)

    def test_never_merged(self) -> None:
        """It is a failure if a part of the log stays behind."""
        self.assertIn("never merged", self.undo(0).problems[0].text)
