"""Tests of `e2d.snapshots.reading.status_page`, on the store of a simulated cluster."""

from types import SimpleNamespace

from attrs import evolve

from twisted.internet.defer import Deferred
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from e2d.advice.problem import Problem
from e2d.archive.manifest import ClusterHeartbeat, encode_heartbeat, heartbeat_path
from e2d.interfaces import StoreError
from e2d.snapshots.reading.status_page import TimelineReader
from e2d.status.timeline import Timeline
from tests.options import slow
from tests.snapshots.writing.changes.logged import Logging, result


class _Listed:
    """A store that counts its listings, and fails or hangs on demand."""

    def __init__(self, store):
        self.read, self._store = store.read, store
        self.listings, self.fault = 0, None

    async def objects_after(self, name, limit):
        self.listings += not name
        if self.fault is not None:
            await self.fault()
        return await self._store.objects_after(name, limit)


async def _refuse():
    raise StoreError("access denied")


class TimelineTests(SynchronousTestCase):
    """What is listed, and when."""

    def setUp(self):
        """Given a snapshot, and ten seconds of writes in the change log."""
        self.cluster, self.clock = Logging(self.mktemp()), Clock()
        self.cluster.write(10)
        self.store = _Listed(self.cluster.store)
        self.reader = TimelineReader(
            clock=self.clock,
            wall_clock=self.cluster.saving.wall_clock,
            store=self.store,
            loop=SimpleNamespace(last_situation=lambda: self.situation),
            on_change=lambda: self.changes.append(self.clock.seconds()),
        )
        self.changes = []
        self.situation = None

    def serve(self, logged=None):
        """The node has quorum, and the heartbeat says how far the log is."""
        state = result(self.cluster.saving.taker.observe())
        seen = SimpleNamespace(keys=state.keys, status=state.status)
        self.situation = SimpleNamespace(observation=seen)
        beat = ClusterHeartbeat(
            folder=state.folder,
            cluster_name="e2d",
            revision=state.revision,
            written_at=self.cluster.saving.wall_clock(),
            beat="0badf00d",
            members=state.members,
            size=1,
            interval=60.0,
            snapshot=state.last_snapshot.name,
            logged=logged,
        )
        written = encode_heartbeat(beat, None)
        self.cluster.store.content[heartbeat_path(state.folder)] = written
        return state.folder

    def remove(self, suffix):
        """Delete objects behind e2d's back."""
        content = self.cluster.store.content
        for name in [each for each in content if each.endswith(suffix)]:
            del content[name]

    def lost(self):
        """What the regular check of the store misses, without any page."""
        answer = self.cluster.survey()
        return answer.doubt if answer.has_lost else None

    def test_nothing_missing(self):
        """The store has all that the heartbeat says."""
        self.serve(self.cluster.restorable())
        self.assertIsNone(self.lost())

    def test_snapshot_missing(self):
        """The heartbeat has a record of it."""
        self.serve()
        self.remove(".snap")
        self.assertRegex(self.lost(), "newest snapshot .* does not list it")

    def test_log_missing(self):
        """The heartbeat has a record of it."""
        self.serve(logged := self.cluster.restorable())
        self.remove(".log")
        self.assertIn(f"had reached revision {logged}", self.lost())

    def test_hole_after_the_snapshot(self):
        """The objects behind it show the loss before any heartbeat does."""
        self.serve()
        lost = self.cluster.names()[3]
        self.remove(str(lost))
        self.assertIn(f"up to revision {lost.first - 1}:", self.lost())

    def test_rivals(self):
        """Neither another cluster of this generation is shown, nor a later one."""
        own, content = self.serve(), self.cluster.store.content
        for other in (evolve(own, cluster_id=7), evolve(own, generation=2)):
            content |= {k.replace(str(own), str(other)): v for k, v in content.items()}
        timeline = self.reader.current()
        self.assertEqual((len(timeline.spans), len(timeline.snapshots)), (1, 1))

    def test_span(self):
        """It ends with the revision that a restore would reach."""
        timeline = self.reader.current()
        (span,), (snapshot,) = timeline.spans, timeline.snapshots
        self.assertEqual(span.first_at, snapshot.taken_at)
        self.assertEqual(span.last_revision, self.cluster.restorable())

    def test_missing_object(self):
        """What follows it cannot be restored, and is not shown."""
        lost = self.cluster.names()[3]
        del self.cluster.store.content[str(lost)]
        (span,) = self.reader.current().spans
        self.assertEqual(span.last_revision, lost.first - 1)

    def test_on_change(self):
        """The first listing is news, and so is one without the newest snapshot."""
        for _ in range(2):
            self.reader.current()
            self.clock.advance(10)
        self.remove(".snap")
        self.reader.current()
        self.assertEqual(self.changes, [0, 20])

    def test_only_on_demand(self):
        """Calls share a listing, and there is none without them."""
        for seconds in (0, 0, 4):
            self.clock.advance(seconds)
            self.reader.current()
        self.assertEqual((self.store.listings, self.clock.getDelayedCalls()), (1, []))
        self.clock.advance(2)
        self.reader.current()
        self.assertEqual(self.store.listings, 2)

    def test_store_fails(self):
        """The last listing stays, with the problem, until one succeeds."""
        first = self.reader.current()
        self.store.fault = _refuse
        self.clock.advance(10)
        failed = self.reader.current()
        self.assertEqual(
            (failed.spans, failed.problem), (first.spans, Problem("access denied"))
        )
        self.store.fault = None
        self.clock.advance(10)
        self.assertIsNone(self.reader.current().problem)

    def test_store_hangs(self):
        """That is said, and takes no more than one thread."""
        self.store.fault = Deferred
        self.assertEqual(self.reader.current(), Timeline(is_pending=True))
        self.clock.advance(1)
        self.assertEqual(self.reader.current(), Timeline())
        self.clock.advance(29)
        self.assertEqual(
            self.reader.current().problem.text, "the store does not answer"
        )
        self.assertEqual(self.store.listings, 1)

    @slow
    def test_huge_store(self):
        """The listing gives up, and is not repeated soon."""
        self.cluster.store.content.update({f"other/{n:05}": b"" for n in range(12_000)})
        self.assertIn("more than 10000 objects", self.reader.current().problem.text)
        self.clock.advance(500)
        self.reader.current()
        self.assertEqual(self.store.listings, 1)
