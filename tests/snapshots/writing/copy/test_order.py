"""A copy can be restored after any request, while the source merges and prunes."""

from random import Random

from twisted.internet.defer import CancelledError, Deferred
from twisted.trial.unittest import SynchronousTestCase

from e2d.archive.catalogue import catalogue_of
from e2d.archive.change_log import LogName
from e2d.archive.errors import ArchiveError
from simulation.snapshot_store import MemorySnapshotStore
from tests.options import ROUNDS, examples, long, slow
from tests.simulation.changed import load_changed
from tests.snapshots.writing.copy.copied import Copied

FOLDER = "snapshots.writing.copy.folder"
SNAPSHOTS = "snapshots.writing.copy.snapshots"
RUN = "snapshots.writing.copy.run"
SMALL_BATCHES = (FOLDER, "size > HELD_BYTES", "size > 3000")

MUTANTS = {
    "the manifest comes first": (
        SNAPSHOTS,
        "is_there = False\n",
        "is_there = await transfers.write(name.manifest, content, replace=False)\n",
    ),
    "the log comes in any order": (
        FOLDER,
        "await for_each([later, *earlier], in_order,",
        "await for_each(batches, self._copy_batch,",
    ),
    "the log goes on behind a hole": (
        FOLDER,
        "reached = self._reached()  # the",
        "reached = batch[0].name.first  # the",
    ),
    "the heartbeat comes first": (
        RUN,
        "self.folders.append(copy)\n",
        "self.folders.append(copy); await self._target.store.write("
        "heartbeat_path(folder), self._source.documents[folder])\n",
    ),
    "the heartbeat is read last": (
        RUN,
        "content = self._source.documents[folder]",
        "content = await read_document(self._source.store, path)",
    ),
    "the source is listed once": (FOLDER, "in range(_MAX_PASSES)", "in range(1)"),
}


def edited(*edits):
    """`CopyRun`, with these replacements in its code."""
    names = [SNAPSHOTS, FOLDER, RUN]
    return load_changed("copy", names, edits, names)[RUN].CopyRun


class OrderTests(SynchronousTestCase):
    """Requests end in a random order, and runs are killed."""

    def play(self, seed, kind):
        """Make several runs, and check the copy after each request."""
        random = Random(seed)
        world = Copied(self.mktemp())
        waiting = []

        def wait():
            waiting.append(Deferred(waiting.remove))
            return waiting[-1]

        delays = dict.fromkeys(("objects", "read", "write", "create"), wait)
        source = MemorySnapshotStore(content=world.store.content, delays=delays)
        world.target.delays = delays
        reached = 0
        for _ in range(4):
            world.write(random.randrange(5, 25))
            due = world.restorable()
            copy = world.make_run(source, kind=kind)
            running = Deferred.fromCoroutine(copy.run())
            for _ in range(random.choice([random.randrange(40), 10_000])):
                if not waiting:
                    break
                disturb(world, random)
                before = dict(world.target.content)
                waiting.pop(random.randrange(len(waiting))).callback(None)
                if world.target.content != before:
                    reached = self.check(world, reached)
            if waiting:
                running.cancel()
                self.failureResultOf(running, CancelledError)
            else:
                self.successResultOf(running)
                self.assertEqual(copy.problems, [], seed)
                self.assertGreaterEqual(reached, due, seed)
        self.assertEqual(set(source.calls) - {"objects", "read"}, set())

    def check(self, world, reached):
        """The copy gives at least the revision that it gave before; returns it."""
        found = catalogue_of((name, 0) for name in world.target.content)
        self.assertEqual(found.missing, ())
        revision = world.copied_revision() if found.snapshots else 0
        self.assertGreaterEqual(revision, reached)
        return revision

    @slow
    def test_seeds(self) -> None:
        """No state is refused, and a whole run has all that the source had before."""
        kind = edited(SMALL_BATCHES)
        for seed in range(40 * ROUNDS or examples(3)):
            self.play(seed, kind)

    @long
    def test_mutants(self) -> None:
        """Each wrong order is noticed."""
        for name, edit in MUTANTS.items():
            kind = edited(SMALL_BATCHES, edit)
            try:
                for seed in range(30):
                    self.play(seed, kind)
            except (self.failureException, ArchiveError):
                continue
            self.fail(f"not noticed: {name}")


def disturb(world, random):
    """Let the cluster write, merge its log, or take a snapshot and prune."""
    chance = random.random()
    if chance < 0.01:
        world.save()
    elif chance < 0.03:
        world.saving.pass_seconds(60)
    elif chance < 0.15:
        world.write(1)
    elif chance < 0.17 and len(names := world.names()) > 2:
        # A merge that leaves later objects, as at the end of a minute.
        parts = names[: random.randrange(2, len(names))]
        content = b"".join(world.store.content.pop(str(part)) for part in parts)
        world.store.content[str(LogName.joined(parts))] = content
