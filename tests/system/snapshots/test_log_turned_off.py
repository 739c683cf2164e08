"""The change log is turned off for a while, and then on again."""

from tests.harness.snapshots.change_log import LOGGED, LogCase
from tests.harness.snapshots.restores import command
from tests.options import long


@long
class TurnedOffTests(LogCase):
    """A single node, whose cluster stays."""

    def restart(self, node, **continuous) -> None:
        """Restart it with other settings for the log."""
        self.assertEqual(node.stop(), 0)
        node.configure(snapshot={**node.keys["snapshot"], "continuous": continuous})
        node.serve()

    def off_and_on(self, meanwhile):
        """
        Write while the log is off, and restore the newest state afterwards.

        :return: the node, a revision of that while, and the spans of the log.
        """
        cluster = self.backed_up(
            requiredClusterSize=1,
            discovery=None,
            snapshot={**self.directory(), **LOGGED},
        )
        node = cluster.add("n1")
        node.serve()
        self.stored(self.put(cluster, node), node)
        self.stored(self.put(cluster, node), node)
        self.restart(node, enabled=False)
        unlogged = self.put(cluster, node)
        meanwhile(cluster, node)
        self.restart(node, enabled=True)
        self.stored(self.put(cluster, node), node)
        self.stored(newest := self.put(cluster, node), node)
        spans = self.listing(node)["changes"]
        self.assertGreaterEqual(spans[-1]["last_revision"], newest)
        for span in spans:
            for end in (span["first_revision"], span["last_revision"]):
                self.assertEqual(self.fetch(node, f"--revision={end}")[1], end)
        self.recover(node)
        cluster.check(node)
        return node, unlogged, spans

    def test_history_is_left(self) -> None:
        """The log goes on where it ended."""
        node, unlogged, spans = self.off_and_on(lambda *_: None)
        self.assertEqual(len(spans), 1)
        self.assertEqual(self.fetch(node, f"--revision={unlogged}")[1], unlogged)

    def test_history_is_compacted(self) -> None:
        """The log goes on with a snapshot, and the hole is named."""

        def compact(cluster, node):
            node.ctl("compact", str(self.put(cluster, node)))

        node, unlogged, spans = self.off_and_on(compact)
        self.assertEqual(len(spans), 2)
        refused = command(node, "snapshot", "verify", f"--revision={unlogged}", code=1)
        self.assertIn("hole", refused.err)
