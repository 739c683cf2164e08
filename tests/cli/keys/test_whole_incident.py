"""Tests of `e2d.cli.keys.whole_incident`."""

from contextlib import nullcontext
from types import SimpleNamespace

from twisted.internet.defer import succeed
from twisted.trial.unittest import SynchronousTestCase

from e2d.cli.keys import whole_incident as module
from e2d.undo import history_reading
from e2d.undo.kubernetes.keys import Kubernetes
from e2d.undo.past import Past
from e2d.undo.temporary_files import UndoError
from tests.undo.clusters import ROOT, Cluster


class CutTests(SynchronousTestCase):
    """A namespace is marked at revision 106, and its secret goes at 147."""

    def ask(self, until, oldest=1, namespaces=()):
        """The answer for a restore from revision 105, by an etcd without backups."""
        cluster = Cluster()
        for path in ("namespaces/shop", "secrets/shop/a", "secrets/bank/a"):
            cluster.create(1, path)
        cluster.delete(100, "namespaces/shop", grace=45)
        cluster.delete(140, "secrets/shop/a")
        cluster.delete(400, "secrets/bank/a")
        recorded, _ = cluster.recorded()

        async def changes(first, last, take):
            self.last_read = last
            await take(SimpleNamespace(changes=recorded[first - 2 : last - 1]))
            return last

        client = SimpleNamespace(
            changes=changes,
            revision=lambda: succeed(None),
            page=lambda *_: succeed(SimpleNamespace(items=[])),
        )
        etcd = SimpleNamespace(
            client=client,
            revision=recorded[-1].revision,
            progress=lambda *_: nullcontext(int),
        )
        self.patch(history_reading, "oldest_revision", lambda *_: succeed(oldest))
        return module.whole_incident(
            SimpleNamespace(cluster=etcd, backups=None, serves=lambda _: True),
            Kubernetes(ROOT, namespaces=namespaces),
            Past(105, 1),
            until,
            lambda _verb, _keys, words: " ".join(words),
        )

    def test_cut(self) -> None:
        """The command reaches the last delete, and not the next incident."""
        command = self.successResultOf(self.ask(120))
        self.assertEqual(command, "--revision 105 --until 147")

    def test_whole(self) -> None:
        """That command cuts nothing, nor does a restore of another namespace."""
        self.assertIsNone(self.successResultOf(self.ask(147)))
        self.assertIsNone(self.successResultOf(self.ask(120, namespaces=(b"bank",))))

    def test_compacted(self) -> None:
        """Without the history there is no answer."""
        self.failureResultOf(self.ask(120, oldest=200), UndoError)

    def test_bounded(self) -> None:
        """The reading ends at a limit, and an incident that reaches it is unknown."""
        self.patch(module, "_REVISIONS_AFTER", 10)
        self.failureResultOf(self.ask(120), UndoError)
        self.assertEqual(self.last_read, 130)
