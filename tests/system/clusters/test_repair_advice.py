"""The runbook's advice for clusters: after following it, the cluster is healthy."""

from __future__ import annotations

import json
import re
from contextlib import closing

from tests.harness.clients.load import Gateway
from tests.harness.manual.advice import code_of, follow
from tests.harness.nodes.cluster_node import Node
from tests.harness.nodes.clusters import FORMING, POLL, RESEATING, ClusterTestCase
from tests.harness.watching import until
from tests.options import long, scaled


class DamagedTests(ClusterTestCase):
    """One of three nodes has data that differs from the others'."""

    def damage(self, node: Node) -> None:
        """Change a value in the database of a running etcd, as a bad disk may."""
        database = node.data / "member/snap/db"

        def changed() -> bool:
            """Whether no copy is left; a page may be written anew meanwhile."""
            content = database.read_bytes()
            places = [each.start() for each in re.finditer(b"value 3", content)]
            with database.open("r+b") as file:
                for place in places:
                    file.seek(place)
                    file.write(b"vague 3")
            return not places and b"value 4" in content

        until("it is changed in the file", changed)

    def test_damaged_leader(self) -> None:
        """Every node names it, although the alarm names another member."""
        cluster = self.cluster()
        nodes = cluster.found()
        cluster.write(cluster["n1"])
        leader, blamed, _ = cluster.leader_first()
        self.damage(leader)
        with closing(Gateway(leader.client)) as gateway:
            member = str(int(blamed.identity()[1], 16))
            body = {"action": "ACTIVATE", "memberID": member, "alarm": "CORRUPT"}
            gateway.call("/v3/maintenance/alarm", **body)
        finding = f"the keys of {leader.name} differ"
        for each in nodes:
            each.wait_status(
                finding, lambda it: finding in str(it["warnings"]), scaled(120)
            )
        self.assertIn(finding, blamed.e2d("status", "--full").out)
        leader.ctl("alarm", "disarm")
        leader.wait_status("its end", lambda it: finding not in str(it["warnings"]))

    @long
    def test_a_new_seat(self) -> None:
        """The advice for E2D-H11 makes the node a new member with the right data."""
        cluster = self.cluster(
            evictAfter="1h",
            etcd={"extraArgs": {"compact-hash-check-time": "1s"}},
        )
        cluster.found()
        cluster.write(cluster["n1"])
        leader, node, other = cluster.leader_first()
        old = node.identity()
        self.damage(node)
        told = json.loads(leader.ctl("get", "scene/0003", "--write-out=json"))
        leader.ctl("compact", str(told["header"]["revision"]))
        for each in (leader, node, other):
            until(
                "the alarm",
                lambda each=each: code_of(each) == "E2D-H11",
                scaled(60),
                POLL,
            )
        finding = f"the keys of {node.name} differ"
        other.wait_status(
            finding, lambda it: finding in str(it["warnings"]), scaled(120)
        )
        told = follow(leader, "E2D-H11", "etcdctl endpoint hashkv --cluster").out
        hashes = dict(line.split(", ")[:2] for line in told.splitlines())
        odd = hashes.pop(f"http://{node.endpoint}")
        self.assertNotIn(odd, hashes.values())
        node.stop()
        follow(node, "E2D-H11", "mv <dataDir>/member <dataDir>/member.damaged")
        node.start()
        follow(leader, "E2D-H11", "etcdctl alarm disarm")
        cluster.await_voters("n1", "n2", "n3", seconds=RESEATING)
        until("all is well", lambda: code_of(leader) is None, FORMING, POLL)
        self.assertNotEqual(node.identity()[1], old[1])
        cluster.check(*cluster.nodes.values())
