"""``e2d restart --rolling`` on real clusters."""

from __future__ import annotations

import subprocess
from collections.abc import Sequence

from tests.harness.nodes.cluster_node import Node
from tests.harness.nodes.clusters import FORMING, POLL, ClusterTestCase
from tests.harness.nodes.daemon import E2D, Outcome
from tests.harness.nodes.maintenance import hold_restart, let_go
from tests.harness.snapshots.restores import RestoreTestCase
from tests.harness.watching import until
from tests.options import long


def command(node: Node) -> list[str]:
    """The command line for a node."""
    return [*E2D, "restart", "--rolling", "--yes", "-c", str(node.config)]


def roll(node: Node) -> Outcome:
    """Run the command to its end."""
    return node.run(*command(node), seconds=2 * FORMING)


def set_flag(node: Node, value: object) -> None:
    """Change a flag of etcd in the configuration file."""
    node.configure(etcd={**node.keys["etcd"], "extraArgs": {"max-txn-ops": value}})


def flags(nodes: Sequence[Node]) -> list[str | None]:
    """That flag of each etcd that runs."""
    return [node.etcd_arguments().get("max-txn-ops") for node in nodes]


def restarting(node: Node) -> str | None:
    """The member that has the lock, as a node sees it."""
    return ((node.view() or {}).get("restart") or {}).get("restarting")


class RefusalTests(ClusterTestCase):
    """Etcd would not start again."""

    def test_bad_flag(self) -> None:
        """Then it is not stopped."""
        (node,) = self.cluster(requiredClusterSize=1).found(1)
        pid = node.etcd_pid()
        set_flag(node, "many")
        done = roll(node)
        self.assertIn("invalid value 'many'", done.err)  # within a quotation
        self.assertEqual((done.code, node.etcd_pid()), (1, pid))


@long
class TroubleTests(RestoreTestCase):
    """Something goes wrong."""

    def test_killed(self) -> None:
        """The order outlives the command and every e2d."""
        nodes = self.cluster(evictAfter="1h").found()
        for node in nodes:
            set_flag(node, 256)
            hold_restart(node)
        with subprocess.Popen(
            command(nodes[0]), env=nodes[0].environment(), stderr=subprocess.DEVNULL
        ) as ordering:
            first = until(
                "one restarts",
                lambda: {*map(restarting, nodes)} - {None},
                FORMING,
                POLL,
            )
            ordering.kill()
        held = next(node for node in nodes[1:] if node.name not in first)
        for node in nodes:
            node.kill()
            if node is not held:
                let_go(node)
            node.start()
        until(
            "its turn comes", lambda: restarting(nodes[0]) == held.name, FORMING, POLL
        )
        nodes[0].wait_ready()
        following = self.spawn(nodes[0], *command(nodes[0]))
        self.assertTrue(any("following" in line for line in following.stdout))
        let_go(held)
        said = following.communicate(timeout=2 * FORMING)[0]
        self.assertEqual((following.returncode, flags(nodes)), (0, ["256"] * 3), said)

    def test_bad_configuration(self) -> None:
        """An error in another node's file is shown, and its etcd is not stopped."""
        first, second, _ = self.cluster().found()
        pid = second.etcd_pid()
        second.configure(evictAfter="soon")
        done = roll(first)
        self.assertRegex(done.err.splitlines()[-1], "n2, .*evictAfter")
        self.assertEqual((done.code, second.etcd_pid()), (1, pid))

    def test_does_not_come_back(self) -> None:
        """
        A value that fails the start costs one member; all follow once it is mended.
        """
        cluster = self.cluster(evictAfter="1h")
        nodes = cluster.found()
        leader = cluster.leader()
        for node in nodes:
            node.configure(
                etcd={**node.keys["etcd"], "extraArgs": {"auth-token": "unknown"}}
            )
        done = roll(leader)
        broken = cluster[str(restarting(leader))]
        self.assertEqual(done.code, 1)
        self.assertIn(broken.name, done.err.splitlines()[-1])
        blocked = f"blocked: etcd does not start on {broken.name}"
        until(
            "the status says so",
            lambda: blocked in leader.e2d("status", "--full").out,
            FORMING,
            2.0,
        )
        self.assertEqual(flags([n for n in nodes if n is not broken]), [None, None])
        for node in nodes:
            set_flag(node, 256)
        self.assertEqual(broken.e2d("restart", "--yes").code, 0)
        done = roll(broken)
        self.assertEqual((done.code, flags(nodes)), (0, ["256"] * 3), done)
