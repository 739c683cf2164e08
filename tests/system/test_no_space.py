"""A full database is repaired without an operator."""

import contextlib

from tests.harness.clusters import FORMING, long
from tests.harness.lines import on_each_line, on_newest_line
from tests.harness.load import Gateway, GatewayError
from tests.harness.restores import RestoreTestCase
from tests.harness.watching import until

QUOTA = {"quotaBackendBytes": "16MiB"}
VALUE = "x" * 500_000


class NoSpaceCase(RestoreTestCase):
    """Clusters with a small quota."""

    def small(self, etcd, count, **keys):
        """Start one."""
        alone = {"requiredClusterSize": 1, "discovery": None} if count == 1 else {}
        cluster = self.cluster(line=etcd, **alone, **keys)
        nodes = [cluster.add("n1")] if count == 1 else cluster.prepare(count)
        for node in nodes:
            node.configure(etcd={**node.keys["etcd"], **QUOTA})
            node.start()
        cluster.await_voters(*(each.name for each in nodes))
        self.gateway = Gateway(nodes[0].client)
        self.addCleanup(self.gateway.close)
        return cluster, nodes

    def fill(self, name=lambda _number: "large") -> None:
        """Write until etcd refuses."""
        with self.assertRaises(GatewayError) as caught:
            for number in range(500):
                self.gateway.put(name(number), VALUE)
        self.assertIn("space exceeded", str(caught.exception))

    def await_writes(self) -> None:
        """Wait until a write is accepted."""

        def written() -> bool:
            with contextlib.suppress(GatewayError):
                self.gateway.put("small", "x")
                return True
            return False

        until("writes go on", written, FORMING, 0.5)

    def overwrite(self, etcd, count, **keys) -> None:
        """Twice, since the second alarm must be repaired like the first."""
        cluster, nodes = self.small(etcd, count, **keys)
        cluster.write(nodes[0])
        pids = [each.etcd_pid() for each in nodes]
        for _ in range(2):
            self.fill()
            self.await_writes()
        cluster.check(*nodes)
        self.assertEqual([each.etcd_pid() for each in nodes], pids)
        for node in nodes:
            self.assertIn("defragmenting", node.log())
        cluster.check_logs("E2D-W12")


@on_newest_line
class ThreeNodeTests(NoSpaceCase):
    """Each member is defragmented in turn."""

    def test_overwrites(self, etcd) -> None:
        """With a store, which gets a snapshot first."""
        self.overwrite(etcd, 3, snapshot=self.directory())


@on_each_line
class LongTests(NoSpaceCase):
    """On each release line of etcd."""

    @long
    def test_three_nodes(self, etcd) -> None:
        """Without a store."""
        self.overwrite(etcd, 3)

    @long
    def test_new_keys(self, etcd) -> None:
        """Nothing is deleted and nothing loops; it goes on when there is room."""
        cluster, [node] = self.small(etcd, 1)
        self.fill(lambda number: f"large/{number}")
        node.wait_status("advice", lambda s: "Delete keys" in str(s["warnings"]))
        cluster.await_looks(3, node)
        self.assertEqual(node.log().count("defragmenting"), 1)
        self.assertIn("large/0", node.ctl("get", "large/0", "--keys-only"))
        node.ctl("del", "--prefix", "large/")
        self.await_writes()
