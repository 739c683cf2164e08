"""Tests of `e2d.undo.later_deletes`."""

from random import Random

from twisted.internet.defer import fail
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from e2d.interfaces import EtcdDenied
from e2d.undo import later_deletes
from e2d.undo.later_deletes import LaterDeletes
from e2d.undo.putting_back import UndoPlan
from e2d.undo.temporary_files import UndoError
from tests.undo.samples import compared
from tests.undo.simulated import now, one_etcd

ROW = b"/e2db/app/tables/Job/rows/0a/one#"
ENTRY = b"/e2db/app/tables/Job/index/0a/state/new#one#"


class LaterDeletesTests(SynchronousTestCase):
    """The preview has seen three missing keys, one of them deleted just before."""

    def setUp(self) -> None:
        """Begin after that delete."""
        self.client, _ = one_etcd(Clock(), Random(0))
        self.comparison = compared(dict.fromkeys([b"job", ROW, ENTRY], b"old"), {})
        self.notes = []
        self.begin(self.come_and_go(b"job"))

    def begin(self, revision) -> None:
        """Take a revision for that of the preview."""
        note = self.notes.append
        self.later = LaterDeletes(self.client, self.comparison, revision, note)

    def come_and_go(self, *keys):
        """Put and delete keys, and return the revision."""
        for key in keys:
            now(self.client.put(key, b"new", None))
            now(self.client.delete(key, None))
        return now(self.client.revision())

    def refusal(self):
        """The message with which the check refuses."""
        return str(self.failureResultOf(self.later.require(), UndoError).value)

    def test_other_keys(self) -> None:
        """Neither they nor the delete before the preview count."""
        self.come_and_go(b"other")
        now(self.later.require())
        self.assertNotIn(b"job", self.later)
        self.assertNotIn(b"other", self.later)

    def test_long_history(self) -> None:
        """It is read to its end."""
        self.come_and_go(*[b"other"] * 30, b"job")
        now(self.later.require())
        self.assertIn(b"job", self.later)

    def test_index_entry(self) -> None:
        """The old index entries of an e2db row stay away with it."""
        self.come_and_go(ROW)
        now(self.later.require())
        plan = UndoPlan(self.comparison, overwrite=True, deleted_again=self.later)
        self.assertEqual([write.key for write in plan.writes(b"")], [b"job"])

    def test_compacted_before(self) -> None:
        """A compaction up to the preview's revision hides nothing."""
        now(self.client.compact(now(self.client.revision())))
        self.come_and_go(b"job")
        now(self.later.require())
        self.assertIn(b"job", self.later)

    def test_compacted(self) -> None:
        """A later compaction is refused."""
        now(self.client.compact(self.come_and_go(b"job")))
        self.assertIn("compacted", self.refusal())

    def test_compacted_while_writing(self) -> None:
        """The gap is reported, and what follows it is read."""
        now(self.client.compact(self.come_and_go(b"other")))
        now(self.later.follow())
        self.come_and_go(b"job")
        now(self.later.follow())
        self.assertIn("compacted", str(self.notes))
        self.assertIn(b"job", self.later)

    def test_backlog(self) -> None:
        """A watch that would hold up etcd is refused."""
        self.patch(later_deletes, "MAX_BACKLOG", 1)
        self.come_and_go(b"other")
        self.assertIn("new revisions", self.refusal())

    def test_rolled_back(self) -> None:
        """An etcd that is behind the preview is refused."""
        self.begin(100)
        self.assertIn("gone back", self.refusal())

    def test_denied(self) -> None:
        """A user with rights to only some keys is told, and can still undo."""
        denied = EtcdDenied("PERMISSION_DENIED", "permission denied")
        self.patch(type(self.client), "changes", lambda *_: fail(denied))
        self.come_and_go(b"other")
        self.successResultOf(self.later.require())
        self.assertIn("may not read", str(self.notes))
