"""
Real clusters that switch to TLS, as docs/guide/security/switching-to-tls.rst says.
"""

from __future__ import annotations

import json
import shutil
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from functools import partial
from pathlib import Path

from e2d.cli.certs.tls_migration import migration_document
from e2d.status.document import Status
from e2d.status.json_form import from_json
from tests.harness.clients.failover import answers, write
from tests.harness.clients.load import Gateway
from tests.harness.etcd.lines import line_at_hand
from tests.harness.nodes.certificates import assert_restricted
from tests.harness.nodes.cluster_node import Node
from tests.harness.nodes.clusters import FORMING, KEY, POLL, Cluster, ClusterTestCase
from tests.harness.nodes.daemon import E2D
from tests.harness.watching import until
from tests.options import long

NO_KEYS = {"profile": "local"}


def await_next(node: Node, action: str, stage: str, of: Node) -> None:
    """Until a node would advise this action, and lists a member at this stage."""

    def advised() -> bool:
        status = node.view()
        if not (status and status["ready"] and status["cluster"]["members"]):
            return False
        found = migration_document(from_json(Status, status))
        stages = {each["name"]: each["stage"] for each in found["members"]}
        return (found["next"]["action"], stages.get(of.name)) == (action, stage)

    until(f"{action} with {of.name} at {stage}", advised, FORMING, POLL)


@contextmanager
def plaintext_clients(cluster: Cluster) -> Iterator[None]:
    """Write meanwhile; a request that needs a second retry fails the test."""
    stop = threading.Event()
    with ThreadPoolExecutor(1) as pool:
        client = pool.submit(write, cluster.running(), 0, stop)
        try:
            yield
        finally:
            stop.set()
    cluster.written.update(client.result())


class MigrationTestCase(ClusterTestCase):
    """Does what an operator does."""

    def configure(self, node: Node, stage: str) -> None:
        """Give a node the CA, and configure a stage."""
        pki = node.root / "pki"
        if not pki.exists():
            shutil.copytree(self.authority, pki)
        node.configure(
            caCert=str(pki / "ca.crt"),
            caKey=str(pki / "ca.key"),
            certs=None if stage == "tls" else {"migration": stage},
        )
        node.options = (
            f"--cacert={pki / 'ca.crt'}",
            f"--cert={pki / 'client.crt'}",
            f"--key={pki / 'client.key'}",
        )

    def found(self, cluster: Cluster) -> list[Node]:
        """Found a cluster without TLS, and make a CA."""
        nodes = cluster.found()
        cluster.write(nodes[0], 1)
        self.authority = Path(self.mktemp()).absolute()
        made = nodes[0].run(*E2D, "certs", "init", "--cert-dir", str(self.authority))
        self.assertEqual(made.code, 0, made)
        return nodes

    def switch(
        self, nodes: list[Node], stage: str, stop: Callable[[Node], object] = Node.stop
    ) -> None:
        """Take one node after the other to a stage."""
        for node in nodes:
            self.configure(node, stage)
            stop(node)
            node.start()
            if stage != "tls":
                with closing(Gateway(node.client)) as gateway:
                    until("plaintext", partial(answers, gateway), FORMING, POLL)
            last = stage == "tls" and node is nodes[-1]
            await_next(node, "done" if last else "configure", stage, node)

    def migrate(self, cluster: Cluster, nodes: list[Node]) -> None:
        """Go through all stages; members and writes stay, and plaintext ends."""
        before = [each.identity() for each in nodes]
        with plaintext_clients(cluster):
            self.switch(nodes, "accept")
            cluster.write(nodes[0], 1)
            self.switch(nodes, "prefer")
        self.assertIn("still accepted in plaintext", nodes[0].log())
        self.switch(nodes, "tls")
        cluster.check(*nodes)
        self.assertEqual([each.identity() for each in nodes], before)
        self.assertNotIn("http:", nodes[0].etcd_arguments()["listen-client-urls"])
        self.assertTrue(until("a status", nodes[0].view)["gossip"]["encrypted"])
        assert_restricted(*nodes)


class MigrationTests(MigrationTestCase):
    """The usual way."""

    def test_under_load(self) -> None:
        """A skipped stage is refused, and the advice leads to TLS."""
        cluster = self.cluster(gossip=NO_KEYS)
        nodes = self.found(cluster)
        self.configure(nodes[0], "tls")
        checked = nodes[0].e2d("config", "check")
        self.assertEqual(checked.code, 2, checked)
        self.assertIn("certs.migration: accept", checked.err)
        self.migrate(cluster, nodes)
        done = "n1  tls\nn2  tls\nn3  tls\nnext: nothing: all members require TLS\n"
        until("n1 has heard it", lambda: nodes[0].e2d("certs", "migration").out == done)


@long
class OtherWaysTests(MigrationTestCase):
    """Other versions, other clusters, and trouble."""

    def test_etcd_3_4(self) -> None:
        """The oldest line, in a ring that had a key before."""
        cluster = self.cluster(line_at_hand("3.4"))
        self.migrate(cluster, self.found(cluster))

    def test_etcd_3_5(self) -> None:
        """The line between; afterwards a node does not start without TLS."""
        cluster = self.cluster(line_at_hand("3.5"), gossip=NO_KEYS)
        nodes = self.found(cluster)
        self.migrate(cluster, nodes)
        nodes[0].stop()
        nodes[0].configure(caCert=None, caKey=None, certs=None)
        nodes[0].start()
        self.assertEqual(nodes[0].wait(), 2)
        self.assertIn("off from n2 (tls)", nodes[0].log())

    def test_upgrade_is_held(self) -> None:
        """3.6 is not started on a database that has missed the new peer URLs."""
        old, new = line_at_hand("3.5"), line_at_hand("3.6")
        if int(str(old.version).split(".")[2]) > 19:
            self.skipTest("this 3.5 writes them")
        first, *others = self.found(self.cluster(old))
        self.switch([first, *others], "accept")
        self.switch([first], "prefer")
        first.stop()
        first.configure(etcd={"binary": str(new.directory / "etcd")})
        first.start()
        until("it is held", lambda: "from before the switch to TLS" in first.log())

    def test_killed(self) -> None:
        """Each node is killed for each stage, and again as soon as its etcd runs."""

        def kill_twice(node: Node) -> None:
            node.crash()
            node.start()
            until("etcd runs", lambda: (node.view() or {}).get("etcd", {}).get("pid"))
            node.crash()

        cluster = self.cluster(gossip=NO_KEYS, evictAfter="5m")
        nodes = self.found(cluster)
        for stage in ("accept", "prefer", "tls"):
            self.switch(nodes, stage, kill_twice)
            cluster.write(nodes[0])
        cluster.check(*nodes)

    def test_all_at_once(self) -> None:
        """Nodes that all took the second stage at once name the way back."""
        cluster = self.cluster(gossip=NO_KEYS)
        nodes = self.found(cluster)
        self.switch(nodes, "accept")
        refused = nodes[0].e2d("gossip", "keys", "rotate", "--generate")
        self.assertIn("finish the switch to TLS first", refused.err)
        for stage in ("prefer", "accept"):
            for node in nodes:
                self.configure(node, stage)
                node.crash()
            for node in nodes:
                node.start()
            if stage == "prefer":
                until("W31", lambda: "E2D-W31" in nodes[0].log(), FORMING, POLL)
        cluster.await_voters("n1", "n2", "n3")
        self.switch(nodes[:2], "prefer")
        self.switch(nodes[:2], "accept")
        cluster.check(*nodes)

    def test_paused(self) -> None:
        """The quorum stays if the members change their scheme during a pause."""
        cluster = self.cluster(gossip=NO_KEYS)
        nodes = self.found(cluster)
        self.assertEqual(nodes[2].e2d("pause").code, 0)
        self.switch(nodes, "accept")
        self.switch(nodes, "prefer")
        cluster.write(nodes[0], 1)
        cluster.check(*nodes)

    def test_spare(self) -> None:
        """A learner joins again at its new URL."""
        cluster = self.cluster(gossip=NO_KEYS, membership={"spares": 1})
        voters, spare = self.found(cluster), cluster.add("n4")
        spare.start()
        await_next(voters[0], "configure", "plaintext", spare)
        for stage, action in (("accept", "configure"), ("prefer", "remove")):
            self.switch(voters, stage)
            self.configure(spare, stage)
            spare.stop()
            spare.start()
            await_next(voters[0], action, "accept", spare)
        shown = json.loads(voters[0].e2d("certs", "migration", "--json").out)
        voters[0].ctl("member", "remove", shown["members"][3]["member_id"])
        await_next(voters[0], "configure", "prefer", spare)

    def test_backups(self) -> None:
        """The snapshot that the command asks for is one that the new key accepts."""
        store = Path(self.mktemp()).absolute()
        store.mkdir()
        nodes = self.found(self.cluster(snapshot={"file": f"file://{store}/"}))
        self.assertEqual(nodes[0].e2d("snapshot", "save").code, 0)
        self.switch(nodes, "accept")
        self.assertIn("e2d snapshot save", nodes[0].e2d("certs", "migration").out)
        for command in ("save", "verify"):
            done = nodes[0].e2d("snapshot", command)
            self.assertEqual(done.code, 0, done)


@long
class WithoutKeyTests(MigrationTestCase):
    """The CA's key stays elsewhere."""

    def configure(self, node: Node, stage: str) -> None:
        """Give a node its own certificates and a gossip key, and configure a stage."""
        pki = node.root / "pki"
        if not pki.exists():
            where = (f"--cert-dir={self.authority}", f"--out-dir={pki}")
            made = node.run(*E2D, "certs", "generate", "all", *where)
            self.assertEqual(made.code, 0, made)
        super().configure(node, stage)
        gossip = {**NO_KEYS, "keys": [KEY], "insecure": stage != "tls"}
        node.configure(caKey=None, gossip=gossip)
        node.options += ("--user=root:secret",)

    def test_with_authentication(self) -> None:
        """e2d logs in at each stage."""
        line, auth = line_at_hand("3.5"), {"user": "root", "password": "secret"}
        etcd = {"binary": line.binary("etcd"), "auth": auth}
        cluster = self.cluster(line, gossip=NO_KEYS, etcd=etcd)
        nodes = self.found(cluster)
        nodes[0].ctl("user", "add", "root:secret")
        nodes[0].ctl("user", "grant-role", "root", "root")
        nodes[0].ctl("auth", "enable")
        for stage in ("accept", "prefer", "tls"):
            for node in nodes:
                self.configure(node, stage)
                node.stop()
                node.start()
                last = stage == "tls" and node is nodes[-1]
                await_next(node, "done" if last else "configure", stage, node)
            cluster.write(nodes[0], 1)
        cluster.check(*nodes)
