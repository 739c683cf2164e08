"""Members whose machines exchange their addresses, or get new ones while they run."""

from __future__ import annotations

import json

from attrs import evolve

from tests.harness.etcd.lines import line_at_hand, on_each_line
from tests.harness.machines.network import Network, change_network, namespaces_missing
from tests.harness.nodes.certificates import give_ca, start
from tests.harness.nodes.cluster_node import Places
from tests.harness.nodes.clusters import FORMING, POLL, ClusterTestCase
from tests.harness.nodes.releases import PREVIOUS, install
from tests.harness.snapshots.restores import await_code
from tests.harness.watching import until
from tests.options import long


def listed_urls(node):
    """Each member's peer URLs as etcd spells them; empty if etcd does not answer."""
    done = node.etcdctl("member", "list", "-w", "json")
    members = json.loads(done.out)["members"] if done.code == 0 else ()
    return {member.get("name"): member["peerURLs"] for member in members}


class MoveTests(ClusterTestCase):
    """Machine N begins at 10.77.0.N, and no configuration names its address."""

    skip = namespaces_missing()

    def found(self, size, *, tls=False, **keys):
        """A cluster with some keys in it, and its nodes, the leader first."""
        network = Network()
        self.addCleanup(network.close)
        self.nodes = self.cluster(evictAfter="1h", **keys)
        hosts = [f"10.77.0.{number + 1}" for number in range(size)]
        for number in range(1, size + 1):
            machine = network.machine(number)
            places = Places(machine=machine, client=2379, peer=2380, gossip=7980)
            node = self.nodes.add(f"n{number}", places, places=places)
            node.configure(
                **dict.fromkeys(("clientAddr", "peerAddr", "gossipAddr")),
                requiredClusterSize=size,
                discovery={"initialPeers": hosts} if size > 1 else None,
                network="eth0",
            )
        if tls:
            give_ca(list(self.nodes.nodes.values()))
        start(self.nodes)
        self.nodes.write(self.nodes["n1"])
        return self.nodes.leader_first()

    def give(self, node, host):
        """Replace the address of a node's machine."""
        machine = evolve(node.places.machine, host=host, own=host)
        change_network(machine, "address flush eth0", f"address add {host}/24 dev eth0")
        node.places = evolve(node.places, machine=machine)

    def rotate(self, nodes):
        """Give each machine the address of the next, and announce that to all."""
        hosts = [node.places.machine.own for node in (*nodes[1:], nodes[0])]
        for node, host in zip(nodes, hosts, strict=True):
            self.give(node, host)
        for node in self.nodes.nodes.values():
            change_network(node.places.machine, "neighbour flush all")

    def boot_rotated(self, nodes):
        """Let machines boot with each other's addresses."""
        self.rotate(nodes)
        for node in nodes:
            node.start()

    def await_whole(self, nodes):
        """All serve every key, and each member is listed at its machine's address."""
        wanted = {node.name: [f"{node.places.machine.own}:2380"] for node in nodes}

        def listed(node):
            return {
                name: [url.partition("://")[2] for url in urls]
                for name, urls in listed_urls(node).items()
            }

        until(
            "each member is listed at its address",
            lambda: all(node.ready() and listed(node) == wanted for node in nodes),
            3 * FORMING,
            POLL,
        )
        self.nodes.check(*nodes)

    def exchange(self, nodes):
        """Two members stay members, and serve without the third."""
        *moving, third = nodes
        before = [node.identity() for node in nodes]
        moving[1].crash()
        self.nodes.write(third)  # so that it is behind, and cannot lead
        moving[0].crash()
        self.boot_rotated(moving)
        self.await_whole(nodes)
        self.assertEqual([node.identity() for node in nodes], before)
        third.crash()
        self.nodes.write(moving[0])
        self.nodes.check(*moving)

    def test_exchange(self):
        """Two machines boot with each other's address."""
        self.exchange(self.found(3))

    @long
    def test_exchange_with_older_versions(self):
        """The cluster runs etcd 3.4, and one of the two boots with the last release."""
        nodes = self.found(3, line=line_at_hand("3.4"))
        install(nodes[1], PREVIOUS)
        self.exchange(nodes)

    @long
    def test_all_exchange(self):
        """No quorum is left, and the command that the status names helps."""
        nodes = self.found(3)
        for node in nodes:
            node.crash()
        self.boot_rotated(nodes)
        for node in nodes:
            await_code(node, "E2D-W01", "new peer addresses")
        self.assertIn("e2d recover", nodes[0].status()["plan"]["remedy"])
        recovered = nodes[0].e2d("recover", "--yes")
        self.assertEqual(recovered.code, 0, recovered)
        self.await_whole(nodes)

    def test_while_running(self):
        """A single node's etcd outlasts a gap, and then follows a new address."""
        (node,) = self.found(1)
        pid = node.status()["etcd"]["pid"]
        change_network(node.places.machine, "address flush eth0")
        await_code(node, "E2D-W63", "10.77.0.1")
        self.assertIn("NOT serving (E2D-W63)", node.e2d("status").out)
        self.assertEqual(node.get("/readyz")[0], 503)
        self.give(node, "10.77.0.1")
        node.wait_ready()
        self.assertEqual(node.status()["etcd"]["pid"], pid)
        self.give(node, "10.77.0.9")
        self.await_whole([node])

    @long
    def test_exchange_while_running(self):
        """The leader and a follower get each other's address, and new certificates."""
        nodes = self.found(3, tls=True)
        before = [node.identity() for node in nodes]
        self.rotate(nodes[:2])
        self.await_whole(nodes)
        self.assertEqual([node.identity() for node in nodes], before)

    @long
    def test_paused(self):
        """A pause keeps etcd running, also one that a new e2d has adopted."""
        (node,) = self.found(1)
        pid = node.status()["etcd"]["pid"]
        self.assertEqual(node.e2d("pause").code, 0)
        node.kill()
        self.give(node, "10.77.0.9")
        node.start()
        await_code(node, "E2D-W63", "paused")
        self.assertEqual(node.status()["etcd"]["pid"], pid)
        self.assertEqual(node.e2d("resume").code, 0)
        self.await_whole([node])


@long
@on_each_line
class SecondSpellingTests(ClusterTestCase):
    """A member is listed with a zero before its port, while its e2d is down."""

    def test_join_and_restart(self, etcd):
        """A new member joins, and the member itself restarts without a question."""
        cluster = self.cluster(etcd, evictAfter="1h")
        cluster.found(3)
        leader, spelled, lost = cluster.leader_first()
        cluster.write(leader)
        identity = spelled.identity()
        (usual,) = listed_urls(leader)[spelled.name]
        second = usual.replace(f":{spelled.peer}", f":0{spelled.peer}")
        spelled.kill()
        leader.ctl("member", "update", identity[1], f"--peer-urls={second}")

        lost_id = lost.identity()[1]
        lost.crash()
        leader.ctl("member", "remove", lost_id)
        added = cluster.add("n4")
        added.start()
        cluster.await_voters(leader.name, spelled.name, added.name, on=[leader, added])
        cluster.check(added)

        spelled.crash()
        self.assertEqual(listed_urls(leader)[spelled.name], [second])
        spelled.serve()
        cluster.check(spelled)
        self.assertEqual(spelled.identity(), identity)
        self.assertNotIn("may have moved", spelled.log())
        until(
            "the usual spelling is back",
            lambda: listed_urls(leader).get(spelled.name) == [usual],
            FORMING,
            POLL,
        )
