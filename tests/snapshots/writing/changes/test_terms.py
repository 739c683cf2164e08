"""The store shows the Raft term of its newest writes, without a heartbeat."""

from attrs import evolve

from twisted.internet.defer import Deferred, fail, succeed

from e2d.archive.segments import SeenTerm, read_segments
from e2d.snapshots.reading import contents
from e2d.snapshots.reading.polling import StoreCheck
from tests.packaging.tree import ROOT
from tests.snapshots.writing.changes.cases import AWAY, LogCase
from tests.snapshots.writing.changes.logged import result


def terms_in(content):
    """The term of each segment in an object."""
    segments = read_segments(iter([content]), lambda *_: None)
    return [segment.header.term for segment in segments]


class TermTests(LogCase):
    """One node logs."""

    def elect(self, term):
        """Let the source of changes report a term."""

        async def answer():
            return term

        self.log.history.term = answer

    def cluster(self):
        """What the store says."""
        return self.log.survey().clusters[-1]

    def test_segment(self) -> None:
        """The first segment after an election shows it."""
        self.log.write(2)
        self.elect(7)
        self.log.write(1)
        self.assertEqual(self.cluster().backup_term, 7)

    def test_merged(self) -> None:
        """A merged object has the term of its last segment."""
        self.log.write(2)
        self.elect(7)
        self.log.write(2)
        self.saving.pass_seconds(130)
        self.assertEqual(len(self.log.names()), 1)
        self.assertEqual(self.cluster().backup_term, 7)

    def test_election_after_read(self) -> None:
        """A revision that lacks a write of the old term does not get the new one."""

        async def elected():
            self.saving.put()
            self.elect(7)
            return 7

        self.saving.put()
        self.log.history.term = elected
        mark = result(self.log.nodes[0]._recorder.mark())
        self.assertEqual((mark.revision, mark.raft_term), (self.revision, 7))

    def test_catching_up(self) -> None:
        """A log that ends before the revision of its term shows that revision."""
        changes = self.log.history.changes

        async def only_once(*arguments):
            self.log.history.changes = refuse
            return await changes(*arguments)

        async def refuse(*_arguments):
            raise AWAY

        self.elect(7)
        self.log.history.changes = only_once
        self.log.write(1, each=80)
        self.saving.pass_seconds(2)
        cluster = self.cluster()
        self.assertLess(cluster.backup_revision, self.revision)
        self.assertEqual((cluster.backup_term, cluster.revision), (7, self.revision))

    def test_damaged(self) -> None:
        """The term is unknown, and not that of an earlier object."""
        self.log.write(3)
        name = str(self.log.names()[-1])
        self.store.content[name] = self.store.content[name][:-1]
        self.assertIsNone(self.cluster().backup_term)

    def test_large(self) -> None:
        """A large object is not downloaded, so its term is unknown."""
        self.log.write(3)
        self.patch(contents, "MAX_PART_BYTES", 10)
        self.assertIsNone(self.cluster().backup_term)

    def read_log_with(self, before):
        """Log in a new term after a heartbeat; await a call before each read of it."""
        self.saving.heartbeats.startService()
        self.log.write(2)
        self.saving.heartbeats.stopService()
        self.elect(7)
        self.log.write(2)
        read = type(self.store).read

        async def delayed(store, name, consume):
            if name.endswith(".log"):
                await before()
            return await read(store, name, consume)

        self.patch(type(self.store), "read", delayed)

    def test_one_error(self) -> None:
        """The object is asked for again."""
        errors = [AWAY]
        self.read_log_with(lambda: fail(errors.pop()) if errors else succeed(None))
        self.assertEqual(self.cluster().backup_term, 7)

    def test_unreadable(self) -> None:
        """The term is unknown, and the rest of the store is still summed up."""
        self.read_log_with(lambda: fail(AWAY))
        self.assertIsNone(self.cluster().backup_term)

    def test_look_at_start(self) -> None:
        """A node's first answer awaits no download. The next one has the term."""
        download = Deferred()
        self.read_log_with(lambda: download)
        check = StoreCheck(
            clock=self.saving.clock,
            store=self.store,
            keys=lambda: succeed(self.log.keys),
            on_change=lambda: None,
        )
        self.store.refused["objects"] = AWAY
        check.current_answer(0.0)
        self.store.refused.clear()
        for _ in range(2):
            (cluster,) = check.current_answer(0.0).clusters
            self.assertEqual(cluster.backup_revision, self.revision)
            self.assertIsNone(cluster.backup_term)
        download.callback(None)
        self.assertEqual(check.current_answer().clusters[0].backup_term, 7)

    def test_before_heartbeat(self) -> None:
        """An object is not read if a later heartbeat has its revisions."""
        self.log.write(3)
        self.saving.heartbeats.startService()
        self.saving.pass_seconds(2)
        self.store.content[str(self.log.names()[-1])] = b"damaged"
        self.assertIsNotNone(self.cluster().backup_term)

    def test_heartbeat_across_election(self) -> None:
        """No heartbeat has the old term with a revision that was read in the new."""
        status, terms = type(self.saving.etcd).status, [6]

        async def elected_after_one(client):
            return evolve(await status(client), raft_term=terms.pop() if terms else 7)

        self.patch(type(self.saving.etcd), "status", elected_after_one)
        self.log.kill(0)
        self.saving.service.stopService()
        self.saving.heartbeats.startService()
        self.saving.pass_seconds(3)
        self.assertEqual(self.cluster().raft_term, 7)

    def test_stored_form(self) -> None:
        """It stays readable, and a segment that is encoded again keeps it."""
        stored = (ROOT / "tests/fixtures/released/segment-with-term-1.log").read_bytes()
        (segment,) = read_segments(iter([stored]), lambda *_: None)
        self.assertEqual(terms_in(stored), [SeenTerm(7, segment.header.end.revision)])
        self.assertEqual(b"".join(segment.with_keys(()).encode(None)), stored)
