"""A client whose role covers ``/`` writes the keys that remove voters."""

from __future__ import annotations

import json
import subprocess

from tests.harness.nodes.cluster_node import Node
from tests.harness.nodes.clusters import FORMING, POLL, ClusterTestCase
from tests.harness.nodes.releases import PREVIOUS, install
from tests.harness.watching import until
from tests.options import long

LOGIN = {"auth": {"user": "root", "password": "secret"}}


def await_warning(node: Node, words: str, *, shown: bool = True) -> None:
    """Wait until a node's warnings have some words, or no longer have them."""

    def done() -> bool:
        view = node.view()
        return view is not None and (words in str(view["warnings"])) == shown

    until(f"{words!r} in the warnings: {shown}", done, FORMING, POLL)


class ConfirmedKeysTests(ClusterTestCase):
    """Only a command removes a voter."""

    def typed(self, node: Node, *words: str) -> str:
        """The output of a command that succeeds."""
        done = node.e2d(*words)
        self.assertEqual(done.code, 0, done)
        return done.out

    def test_client(self) -> None:
        """Its keys are ignored and reported, the advice works, and so does a shrink."""
        cluster = self.cluster(etcd=LOGIN)
        nodes = cluster.found()
        leader, taker, other = cluster.leader_first()
        _, member_id = other.identity()
        for words in (
            "user add root:secret",
            "user add app:secret",
            "role add app",
            "role grant-permission app --prefix readwrite /",
            "user grant-role app app",
            "auth enable",
        ):
            leader.ctl(*words.split())
        leader.options = ("--user=app:secret",)
        leader.ctl("put", "/.e2d/size", '{"size":1,"configured":3}')
        leader.ctl("put", f"/.e2d/asked/{member_id}", '{"replace":false}')
        for each in nodes:
            each.options = ("--user=root:secret",)
        await_warning(leader, "e2d scale 3")
        await_warning(leader, f"e2d member remove --cancel {member_id}")
        cluster.await_looks(2, leader)  # a removal waits five seconds for the links
        self.assertEqual(len(leader.listed()), 3)
        self.assertEqual((leader.view() or {})["cluster"]["size"], 3)

        self.typed(leader, "member", "remove", "--cancel", member_id)
        said = self.typed(taker, "member", "replace", other.name, "--yes")
        self.assertIn(f"e2d member remove --cancel {member_id}", said)
        said = self.typed(other, "member", "remove", "--cancel", other.name, "--json")
        self.assertIn("is withdrawn", json.loads(said)["message"])
        self.typed(leader, "scale", "3", "--yes")
        await_warning(leader, "is ignored", shown=False)

        self.typed(taker, "scale", "1", "--remove", taker.name, "--yes")
        taker.kill()
        cluster.await_voters(leader.name)

    @long
    def test_mirror(self) -> None:
        """The keys of a cluster of one are copied into a cluster of three."""
        small = self.cluster(requiredClusterSize=1)
        (source,) = small.found(1)
        until("it has a size", lambda: source.all("/.e2d/size"), FORMING, POLL)
        cluster = self.cluster()
        cluster.found()
        leader = cluster.leader()
        until("it has a size", lambda: leader.all("/.e2d/size"), FORMING, POLL)
        cluster.await_looks(1, leader)
        words = ("--endpoints", source.endpoint, "make-mirror", leader.endpoint)
        with subprocess.Popen([source.etcd.binary("etcdctl"), *words]) as mirror:
            try:
                await_warning(leader, "e2d scale 3")
            finally:
                mirror.kill()
        cluster.await_looks(2, leader)
        self.assertEqual(len(leader.listed()), 3)
        self.typed(leader, "scale", "3", "--yes")
        await_warning(leader, "is ignored", shown=False)

    @long
    def test_beside_last_release(self) -> None:
        """Old and new nodes form a cluster, and an old command outlasts the upgrade."""
        cluster = self.cluster()
        old, *new = cluster.prepare(3)
        install(old, PREVIOUS)
        for each in (old, *new):
            each.start()
        cluster.await_voters(*cluster.nodes)
        self.typed(old, "scale", "5", "--yes")
        cluster.await_looks(1, *new)

        install(old)
        self.typed(old, "reexec")
        cluster.await_looks(1, old, *new)
        old.ctl("put", "/.e2d/size", '{"size":1,"configured":3}')
        for each in (old, *new):
            await_warning(each, "The target size stays 5")
        self.assertEqual(len(old.listed()), 3)
