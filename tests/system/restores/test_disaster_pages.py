"""Each disaster happens to real nodes, and the commands of its page end it."""

from __future__ import annotations

import json

from tests.harness.clients.load import Gateway, GatewayError
from tests.harness.manual.pages import Reader, shell_of
from tests.harness.nodes.cluster_node import Node, Places
from tests.harness.snapshots.restores import (
    RestoreTestCase,
    await_code,
    await_no_quorum,
    elsewhere,
    lose,
    save,
    start,
)
from tests.options import long


def damage(node: Node) -> None:
    """Restart it with zeros for the first pages of its database."""
    node.stop()
    with (node.data / "member/snap/db").open("r+b") as file:
        file.write(bytes(8192))
    node.start()


def meet(seed: Node, *nodes: Node) -> None:
    """Start them with another seed."""
    for each in nodes:
        each.configure(discovery={"initialPeers": [f"127.0.0.1:{seed.places.gossip}"]})
        each.start()


class OneNodeTests(RestoreTestCase):
    """What a single node can show."""

    def test_full(self) -> None:
        """A database that history has filled takes writes again."""
        reader = Reader(self, "disasters/full")
        node = self.cluster(requiredClusterSize=1, discovery=None).add("n1")
        node.configure(etcd={**node.keys["etcd"], "quotaBackendBytes": "16MiB"})
        node.configure(maintenance={"onNoSpace": "report"})
        node.serve()
        gateway = Gateway(node.client)
        self.addCleanup(gateway.close)
        with self.assertRaises(GatewayError):
            for _ in range(500):
                gateway.put("large", "x" * 500_000)
        await_code(node, "E2D-W12")
        reader.blanks["REVISION"] = str(node.status()["cluster"]["member"]["revision"])
        for _ in range(4):
            reader.type_next(shell_of(node))
        gateway.put("large", "x" * 500_000)


@long
class ThreeNodesTests(RestoreTestCase):
    """Three nodes serve, and have a backup."""

    def setUp(self) -> None:
        """They evict nobody by themselves."""
        self.all = self.backed_up()
        self.nodes = self.n1, self.n2, self.n3 = self.all.found()
        save(self.all, self.n1)

    def test_machine_lost(self) -> None:
        """A new machine gets the seat."""
        reader = Reader(self, "disasters/machine-lost")
        lose(self.n3)
        self.all.write(self.n1)  # if n3 led, a reader is slower than the election
        self.all.await_looks(2, self.n1)
        reader.type_next(shell_of(self.n1))
        new = self.all.add("n4")
        new.start()
        reader.type_next(shell_of(self.n1))
        reader.type_next(shell_of(new))
        self.all.await_voters("n1", "n2", "n4")
        self.all.check(new)

    def test_quorum_lost(self) -> None:
        """The survivor and two new machines have all keys."""
        reader = Reader(self, "disasters/quorum-lost")
        lose(self.n2, self.n3)
        await_no_quorum(self.n1, self.n2, self.n3)
        reader.type_next(shell_of(self.n1))
        reader.type_next(shell_of(self.n1))
        new = self.all.add("n4"), self.all.add("n5")
        start(*new)
        reader.type_next(shell_of(self.n1))
        self.assert_restored(self.all, self.n1, *new)

    def test_addresses_changed(self) -> None:
        """The same nodes serve at the new addresses."""
        reader = Reader(self, "disasters/addresses-changed")
        for each in self.nodes:
            each.crash()
            each.move(Places())
        meet(self.n1, *self.nodes)
        reader.type_next(shell_of(self.n1))
        await_no_quorum(self.n1)
        reader.type_next(shell_of(self.n1))
        self.assert_restored(self.all, *self.nodes)

    def test_all_machines_lost_and_back(self) -> None:
        """New machines restore the backup, and are kept when the old ones return."""
        reader = Reader(self, "disasters/all-machines-lost", slice(3))
        for each in self.nodes:
            each.crash()
        new = elsewhere(self.all)
        reader.type_next(shell_of(new[0]))
        start(*new)
        reader.type_next(*map(shell_of, new))
        reader.type_next(shell_of(new[0]))
        self.assert_restored(self.all, *new)

        reader = Reader(self, "disasters/two-clusters")
        meet(new[0], *self.nodes)
        reader.type_only([1], *map(shell_of, self.nodes))
        await_code(new[0], "E2D-H25")
        reader.type_only([4], shell_of(self.n1))
        reader.type_only([5], *map(shell_of, self.nodes))
        self.assert_restored(self.all, *new)

    def test_data_deleted(self) -> None:
        """The keys come back beside a later one, and then all is rolled back."""
        reader, shell = Reader(self, "disasters/data-deleted"), shell_of(self.n1)
        save(self.all, self.n1)
        orders = {f"/orders/{number:02}": "tea" for number in range(1, 41)}
        for key, value in orders.items():
            answer = json.loads(self.n1.ctl("put", key, value, "-w", "json"))
        good = answer["header"]["revision"]
        self.n1.ctl("del", "--prefix", "/orders/")
        self.n1.ctl("put", "/orders/41", "milk")
        reader.blanks["REVISION"] = str(good)
        for _ in range(3):
            reader.type_next(shell)
        self.assertEqual(self.n2.all("/orders/"), orders | {"/orders/41": "milk"})
        reader.type_next(shell)
        self.assert_restored(self.all, *self.nodes)

    def test_data_damaged(self) -> None:
        """One of three copies from the others, and a single node restores."""
        reader = Reader(self, "disasters/data-damaged")
        damage(self.n3)
        reader.type_next(shell_of(self.n3))
        reader.type_next(shell_of(self.n3))
        self.all.check(self.n3)

        cluster, node = self.alone()
        damage(node)
        reader.type_again(1, shell_of(node))
        reader.type_next(shell_of(node))
        self.assert_restored(cluster, node)
