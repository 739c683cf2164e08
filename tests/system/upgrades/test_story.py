"""A cluster keeps its line of etcd through faults, until an operator upgrades it."""

from tests.harness.snapshots.restores import command, lose, save, start
from tests.harness.stories import step
from tests.system.upgrades.bundled import (
    LinesCase,
    etcdctl,
    reboot,
    running_lines,
    set_version,
)


class StoryTests(LinesCase):
    """Three nodes whose e2d has etcd 3.4, 3.5 and 3.7."""

    def test_story(self) -> None:
        """The cluster keeps its line of etcd until a rolling restart upgrades it."""
        cluster = self.bundled(self.package("3.4", "3.5", "3.7"), None)
        nodes = cluster.prepare(3)
        self.oldest_line_wins(cluster, nodes)
        self.restore_keeps_the_line(cluster, nodes)
        self.commands_use_the_line(nodes[0])
        self.rolling_restart_adds_one_line(nodes)
        self.no_line_is_skipped(cluster, nodes)

    @step
    def oldest_line_wins(self, cluster, nodes) -> None:
        """A new cluster gets the oldest line that one of its nodes asks for."""
        set_version(3.4, nodes[2])
        start(*nodes)
        cluster.await_voters("n1", "n2", "n3")
        self.assertEqual(running_lines(*nodes), ["3.4"] * 3)

    @step
    def restore_keeps_the_line(self, cluster, nodes) -> None:
        """A restore, joins and a reboot ignore a newer ``etcd.version``."""
        save(cluster, nodes[0])
        lose(*nodes)
        set_version("3.7", *nodes)
        start(*nodes)
        self.assert_restored(cluster, *nodes)
        reboot(nodes[1])
        self.assertEqual(running_lines(*nodes), ["3.4"] * 3)
        self.assertIn("etcd.version is 3.7, but etcd is 3.4", str(nodes[0].status()))

    @step
    def commands_use_the_line(self, node) -> None:
        """``e2d etcdctl`` is of the cluster's line, and a drill passes."""
        self.assertIn("version: 3.4", etcdctl(node, "version"))
        command(node, "snapshot", "verify", "--drill")

    @step
    def rolling_restart_adds_one_line(self, nodes) -> None:
        """It upgrades all members to the next line, and says that more are left."""
        done = command(nodes[0], "restart", "--rolling", "--yes")
        self.assertIn("etcd.version 3.7 is not reached yet", done.err)
        self.assertEqual(running_lines(*nodes), ["3.5"] * 3)

    @step
    def no_line_is_skipped(self, cluster, nodes) -> None:
        """Without etcd 3.6 a restart is refused, and all nodes have their data."""
        refused = command(nodes[0], "restart", "--yes", code=1)
        self.assertRegex(refused.err, "not stopped.*3.6 is needed.*PATH has etcd 3.7")
        cluster.check(*nodes)
