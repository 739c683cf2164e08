"""``e2d snapshot prune --generation`` removes only what a successor has replaced."""

import json
from datetime import timedelta
from itertools import count

from attrs import evolve
from click.testing import CliRunner

from twisted.trial.reporter import TestResult
from twisted.trial.unittest import SynchronousTestCase

from e2d.archive.catalogue import catalogue_of
from e2d.archive.manifest import decode_heartbeat, encode_heartbeat, heartbeat_path
from e2d.archive.names import SnapshotName
from e2d.archive.refusals import NotRestorable
from e2d.cli.backups import access, pruning
from e2d.cli.backups.listing import snapshots as listing
from e2d.cli.daemon import finding
from e2d.cli.program import program
from e2d.cli.terminal import Unreachable
from e2d.cluster.etcd_keys import LINEAGE, encode_lineage
from e2d.cluster.recovery.documents import proposal_to_json
from e2d.interfaces import RemovalDenied
from e2d.model import SnapshotSource
from e2d.snapshots import writing
from e2d.snapshots.reading.claims import restore_claim_name
from e2d.snapshots.reading.encryption_keys import SnapshotKeys
from e2d.snapshots.reading.marks import FOREVER, Mark
from e2d.snapshots.writing import old_generations
from e2d.snapshots.writing.copy.run import CopyRun
from e2d.snapshots.writing.copy.transfers import Transfers
from e2d.status.document import status_of
from e2d.status.json_form import to_json
from e2d.status.report import RecoveryReport
from e2d.status.text import format_size
from simulation.fake_daemon import serving_report
from simulation.snapshot_store import MemorySnapshotStore
from tests.cli.backups.stores import StoreCase
from tests.cluster.restores import PROPOSAL
from tests.options import slow, thorough
from tests.simulation.changed import load_changed
from tests.snapshots.saved import OURS
from tests.snapshots.writing.changes.cases import sealing
from tests.snapshots.writing.changes.logged import result
from tests.snapshots.writing.copy.copied import NO_THREADS

CONFIG = "apiVersion: e2d.crit.sh/v1beta1\nsnapshot: {file: 'file:///backups/'}"


class GenerationCase(StoreCase):
    """The first generation has two snapshots. The second was restored from it."""

    def setUp(self) -> None:
        """Write both."""
        super().setUp()
        self.saving, self.content = self.log.saving, self.log.store.content
        self.recovery = None
        self.patch(finding, "find_daemon", self.find_daemon)
        self.old = [self.snapshot, result(self.saving.save())]
        self.log.write(3)
        self.last = self.log.restorable()
        self.restore(2, SnapshotSource.up_to(str(self.old[-1]), self.last))

    def find_daemon(self, _candidates, **_options):
        """Answer as this machine's node, if the test has given it a state."""
        if self.recovery is None:
            raise Unreachable("no daemon")
        return "", to_json(status_of(evolve(serving_report(), recovery=self.recovery)))

    def claim(self, generation, source=PROPOSAL.source, *, withdrawn=False) -> None:
        """Write the claim of a restore."""
        proposal = evolve(PROPOSAL, lineage=OURS, generation=generation, source=source)
        claim = {"format": 1, **proposal_to_json(proposal), "withdrawn": withdrawn}
        self.content[restore_claim_name(OURS, generation)] = json.dumps(claim).encode()

    def restore(self, generation, source) -> None:
        """Go on as a restored generation. Its snapshot is ``self.new``."""
        self.claim(generation, source)
        self.saving.put(LINEAGE, encode_lineage(OURS, generation))
        self.log.write(12)
        (self.new,) = self.names(generation)

    def names(self, generation) -> list[SnapshotName]:
        """The complete snapshots of a generation."""
        names = self.saving.names()
        return [name for name in names if name.folder.generation == generation]

    def keep(self, name, until=FOREVER) -> None:
        """Mark a snapshot."""
        mark = Mark(snapshot=name, name="audit", until=until)
        self.content[name.mark] = mark.encode(SnapshotKeys())

    def prune(self, *options, generation=1, exit_code=0):
        """Run the command."""
        words = ["snapshot", "prune", "-c", "-", f"--generation={generation}", *options]
        done = CliRunner().invoke(program, words, CONFIG, catch_exceptions=False)
        self.assertEqual(done.exit_code, exit_code, done.output)
        return done

    def assert_refused(self, reason, generation=1) -> None:
        """The command and its dry run fail, and change nothing."""
        before = dict(self.content)
        for option in ("--yes", "--dry-run"):
            done = self.prune(option, generation=generation, exit_code=1)
            self.assertIn(reason, done.stderr)
        self.assertEqual(self.content, before)

    def assert_restorable(self) -> None:
        """Empty nodes would restore the newest state, without a doubt or a warning."""
        newest = self.log.survey().newest
        self.assertEqual(
            (newest.source.snapshot, newest.warning), (str(self.new), None)
        )
        self.assertEqual(self.log.restorable(), self.log.history.store.revision)

    def left_of_first(self) -> set[str]:
        """The objects in the first generation's folder."""
        return {name for name in self.content if "/000001-" in name}


@slow
class RemovalTests(GenerationCase):
    """What goes, and what stays."""

    def test_removed(self) -> None:
        """Only the generation's snapshots and log go, and a second run has no work."""
        stays = self.content.keys() - self.left_of_first()
        size = catalogue_of((n, len(c)) for n, c in self.content.items()).folder_bytes
        told = json.loads(self.prune("--yes", "--json").stdout)
        self.assertEqual(told["removed"], [name.version for name in self.old])
        self.assertEqual(told["bytes"], size[self.snapshot.folder])
        heartbeat = heartbeat_path(self.snapshot.folder)
        self.assertEqual(self.content.keys(), {*stays, heartbeat})
        self.assert_restorable()
        self.assertIsNone(self.log.survey().replaced)
        self.assertIn("removed 0 snapshots", self.prune().stdout)

    def test_size_in_list(self) -> None:
        """``snapshot list`` names the generation's size, while it has backups."""
        self.patch(listing, "with_store", access.with_store)
        words = ["snapshot", "list", "-c", "-"]
        size = json.loads(self.prune("--dry-run", "--json").stdout)["bytes"]
        shown = CliRunner().invoke(program, words, CONFIG).stdout
        self.assertIn(f"generation 1 takes {format_size(size)} ", shown)
        self.prune("--yes")
        self.assertNotIn("takes", CliRunner().invoke(program, words, CONFIG).stdout)

    def test_unconfirmed(self) -> None:
        """A dry run removes nothing, nor does a run without ``--yes`` or a terminal."""
        before = dict(self.content)
        self.assertIn("would remove 2 snapshots", self.prune("--dry-run").stdout)
        told = json.loads(self.prune("--dry-run", "--yes", "--json").stdout)
        self.assertEqual((told["removed"], len(told["would_remove"])), ([], 2))
        self.prune(exit_code=2)
        self.assertEqual(self.content, before)

    def test_kept(self) -> None:
        """A kept snapshot stays, and makes no rival, though it is not the last."""
        kept, other = self.old
        self.keep(kept)
        self.keep(other, until=None)
        self.assertIn(f"{kept.version} (audit) stays", self.prune("--yes").stderr)
        expected = {
            kept.snapshot,
            kept.manifest,
            kept.mark,
            heartbeat_path(kept.folder),
        }
        self.assertEqual(self.left_of_first(), expected)
        self.assert_restorable()
        self.restore(3, SnapshotSource(str(kept)))
        self.assert_restorable()

    def test_time_of_removed(self) -> None:
        """The first generation's end is not the state at a time of the second."""
        self.saving.pass_seconds(60)
        self.log.write(2)
        moment = self.saving.wall_clock()
        self.restore(3, SnapshotSource(str(self.new)))
        self.log.restorable(moment)
        self.prune("--yes", generation=2)
        self.assertRaisesRegex(
            NotRestorable, "generation 2", self.log.restorable, moment
        )

    def test_unreadable_mark(self) -> None:
        """It keeps even a snapshot that has lost its manifest."""
        self.content[self.snapshot.mark] = b"\0"
        del self.content[self.snapshot.manifest]
        self.prune("--yes")
        self.assertIn(self.snapshot.snapshot, self.content)

    @thorough
    def test_interrupted(self) -> None:
        """After each removal the newest state is restorable, and a new run finishes."""
        whole = dict(self.content)
        remove = MemorySnapshotStore.remove
        for allowed in count():
            self.content.update(whole)
            left = iter(range(allowed))

            async def fail_late(store, name, left=left):
                if next(left, None) is None:
                    raise KeyboardInterrupt
                await remove(store, name)

            patch = self.patch(MemorySnapshotStore, "remove", fail_late)
            words = ["snapshot", "prune", "-c", "-", "--generation=1", "--yes"]
            done = CliRunner().invoke(program, words, CONFIG)
            patch.restore()
            if done.exit_code == 0:
                break
            listed = catalogue_of((name, 1) for name in self.content)
            self.assertEqual(list(listed.traces), [])
            self.assertIn("partly removed", done.stderr)
            self.assert_restorable()
            self.prune("--yes")
            self.assertEqual(len(self.left_of_first()), 1)
        self.assertGreater(allowed, 4)

    def test_long_log(self) -> None:
        """Snapshots stay until the last run has removed the rest of the log."""
        self.patch(old_generations, "_MAX_LOG_OBJECTS", 1)
        self.assertIn("again", self.prune("--yes").stdout)
        self.assertEqual(self.names(1), self.old)
        self.prune("--yes")
        self.assertEqual(self.names(1), [])

    def test_append_only(self) -> None:
        """The first denial ends the command."""
        self.log.store.refused["remove"] = RemovalDenied("denied")
        self.log.store.calls.clear()
        self.assertIn("denied", self.prune("--yes", exit_code=1).stderr)
        self.assertEqual(self.log.store.calls.count("remove"), 1)

    def test_copies(self) -> None:
        """An earlier copy keeps the generation, and a new one is made without it."""
        earlier, new = MemorySnapshotStore(), MemorySnapshotStore()

        def copy_to(target) -> bool:
            transfers = Transfers(
                source=self.log.store, target=target, at_once=4, reactor=NO_THREADS
            )
            run = CopyRun(transfers=transfers)
            result(run.run())
            self.assertEqual((run.problems, run.warnings), ([], []))
            self.assertIn(self.new.manifest, target.content)
            return self.snapshot.manifest in target.content

        copy_to(earlier)
        self.prune("--yes")
        self.assertEqual((copy_to(earlier), copy_to(new)), (True, False))


@slow
class PreviewTests(GenerationCase):
    """The preview names the writes that only the generation's backups have."""

    def test_all_inherited(self) -> None:
        """It says up to which revision states are lost, and has no warning."""
        preview = self.prune("--dry-run").stdout
        self.assertRegex(preview, f"to {self.last} .* no longer be restored")
        self.assertNotIn("WARNING", preview)

    def test_only_the_record(self) -> None:
        """A restore saves a snapshot first, and recording that takes a revision."""
        for name in self.log.names():
            if name.folder == self.snapshot.folder:
                del self.content[str(name)]
        base = self.old[-1]
        record = evolve(name, folder=base.folder, first=base.revision + 1)
        self.content[str(evolve(record, last=record.first))] = b""
        self.claim(2, SnapshotSource(str(base)))
        preview = self.prune("--dry-run").stdout
        self.assertIn("lacks only", preview)
        self.assertNotIn("WARNING", preview)

    def test_earlier_moment(self) -> None:
        """A later restore of the successor does not hide that."""
        self.claim(2, SnapshotSource.up_to(str(self.old[-1]), self.last - 1))
        self.restore(3, SnapshotSource(str(self.new)))
        warning = f"revision {self.last - 1}, and LACKS .* up to {self.last}"
        self.assertRegex(self.prune("--dry-run").stdout, warning)

    def test_left_out(self) -> None:
        """The third generation comes from the first, and has nothing of the second."""
        self.restore(3, SnapshotSource(str(self.snapshot)))
        self.assertIn("NONE", self.prune("--yes", generation=2).stderr)
        self.assertEqual(self.names(1), self.old)
        self.assert_restorable()

    def test_unknown_origin(self) -> None:
        """A restore by etcd's own tools leaves no claim."""
        del self.content[restore_claim_name(OURS, 2)]
        self.assertIn("may lack writes", self.prune("--dry-run").stdout)


@slow
class RefusalTests(GenerationCase):
    """Nothing is removed unless one successor can be restored."""

    def goes_on(self) -> None:
        """The first generation writes a later heartbeat."""
        path = heartbeat_path(self.snapshot.folder)
        beat = decode_heartbeat(self.content[path], self.snapshot.folder, ())
        later = self.saving.wall_clock() + timedelta(seconds=1)
        beat = evolve(beat, beat="x", written_at=later)
        self.content[path] = encode_heartbeat(beat, None)

    def test_not_replaced(self) -> None:
        """The latest generation stays, and an unknown one is an error."""
        self.assert_refused("no later generation", generation=2)
        self.assert_refused("no generation 3", generation=3)

    def test_rivals(self) -> None:
        """The first generation still runs."""
        self.goes_on()
        self.assert_refused("side by side")

    def test_lineages(self) -> None:
        """Another cluster counts even without a snapshot."""
        other = evolve(self.snapshot.folder, lineage="f" * 16)
        self.content[heartbeat_path(other)] = b"{}"
        self.assert_refused("unrelated")

    def test_no_snapshot(self) -> None:
        """The successor's upload is unfinished."""
        del self.content[self.new.manifest]
        self.assert_refused("no snapshot yet")

    def test_damaged_snapshot(self) -> None:
        """Its size is right, so only reading it shows the damage."""
        whole = self.content[self.new.snapshot]
        self.content[self.new.snapshot] = whole[:-1] + bytes([whole[-1] ^ 1])
        self.assert_refused("cannot be restored")

    def test_damaged_log(self) -> None:
        """The newest state needs the log, too."""
        self.content[str(self.log.names()[-1])] = b"e2d"
        self.assert_refused("cannot be restored")

    def test_unsigned(self) -> None:
        """Anybody who can write to the store could have made that successor."""
        self.patch(access, "load_keys", lambda *_, **__: sealing(b"\xab"))
        self.assert_refused("sign")
        self.assertNotIn("--unsigned", self.prune("--yes", exit_code=1).stderr)

    def test_key(self) -> None:
        """``--key`` reaches the keys."""
        given = []
        keys = SnapshotKeys()
        self.patch(
            access, "load_keys", lambda _, files, **__: given.append(files) or keys
        )
        self.prune("--dry-run", "--key", "escrow.key")
        self.assertEqual(given, [("escrow.key",)])

    def test_claimed(self) -> None:
        """A restore's claim counts until it is withdrawn, even if it is damaged."""
        self.claim(3)
        self.assert_refused("creating generation 3")
        self.content[restore_claim_name(OURS, 3)] = b"{"
        self.assert_refused("creating generation 3")
        self.claim(3, withdrawn=True)
        self.prune("--yes")

    def test_ordered(self) -> None:
        """Before its claim, only the nodes know of a restore."""
        self.assertIn("cannot check", self.prune("--dry-run").stderr)
        self.recovery = RecoveryReport(order="snapshot")
        self.assert_refused("under way")
        self.recovery = RecoveryReport(order="snapshot", problem="it was given up")
        self.assertNotIn("cannot check", self.prune("--yes").stderr)

    def answer_after(self, meanwhile, exit_code=1) -> None:
        """Run the command, and let something happen while it waits for an answer."""
        self.patch(pruning, "require_terminal", lambda _reason: None)
        self.patch(pruning, "confirm_with_reactor", lambda _question: meanwhile())
        self.prune(exit_code=exit_code)

    def test_claimed_at_the_question(self) -> None:
        """The store is checked again after the answer."""
        self.answer_after(lambda: self.claim(3))
        self.assertEqual(self.names(1), self.old)

    def test_rival_at_the_question(self) -> None:
        """The first generation may come back meanwhile."""
        self.answer_after(self.goes_on)
        self.assertEqual(self.names(1), self.old)

    def test_ordered_at_the_question(self) -> None:
        """The node is asked again, too."""
        ordered = RecoveryReport(order="snapshot")
        self.answer_after(lambda: setattr(self, "recovery", ordered))
        self.assertEqual(self.names(1), self.old)

    def test_restored_at_the_question(self) -> None:
        """A successor that was not verified does not count."""
        later = evolve(self.new, folder=evolve(self.new.folder, generation=3))

        def restore() -> None:
            self.claim(3)
            self.content |= {later.snapshot: b"", later.manifest: b""}

        self.answer_after(restore)
        self.assertEqual(self.names(1), self.old)

    def test_kept_at_the_question(self) -> None:
        """A mark is read just before its snapshot would go."""
        self.answer_after(lambda: self.keep(self.snapshot), exit_code=0)
        self.assertEqual(self.names(1), [self.snapshot])


@thorough
class MutantTests(SynchronousTestCase):
    """The tests above notice when a safeguard is missing."""

    def assert_caught(self, test, old, new) -> None:
        """A test fails once this text of `old_generations` is replaced."""
        name = "snapshots.writing.old_generations"
        changed = load_changed(old, [name], [(name, old, new)], [name])[name]
        self.patch(writing, "old_generations", changed)
        outcome = TestResult()
        test.run(outcome)
        self.assertEqual(len(outcome.failures), 1, outcome.errors)

    def test_rivals_ignored(self) -> None:
        """A later generation is taken for a successor."""
        rivals = "await answer(Histories(contents_of(store, catalogue)).rivals)"
        self.assert_caught(RefusalTests("test_rival_at_the_question"), rivals, "False")

    def test_damaged_claim_ignored(self) -> None:
        """A claim that cannot be read is taken for withdrawn."""
        changed = "if claim.withdrawn or not claim.proposal:"
        self.assert_caught(RefusalTests("test_claimed"), "if claim.withdrawn:", changed)

    def test_snapshots_first(self) -> None:
        """The log is removed last."""
        first = "await pruner.remove(removal.snapshots); done = 0\n"
        self.assert_caught(RemovalTests("test_interrupted"), "done = 0\n", first)
