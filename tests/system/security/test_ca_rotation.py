"""``e2d certs rotate``, and changed CA files, on real clusters."""

from __future__ import annotations

import json
import shutil
import ssl
import threading
import time
from collections import deque
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta
from pathlib import Path

from e2d.etcd.certs.pem_files import load_authority
from e2d.pki.issuing import certificate_pem, extend_authority
from tests.harness.clients.failover import answers
from tests.harness.clients.load import Gateway, GatewayError
from tests.harness.nodes.certificates import (
    await_warning,
    certs,
    give_ca,
    give_next,
    join,
    rotate,
    run,
    start,
    verify,
)
from tests.harness.nodes.cluster_node import Node
from tests.harness.nodes.clusters import FORMING, KEY, ClusterTestCase
from tests.harness.watching import until
from tests.options import long
from tests.system.security.rotations import StaleClient, trusted

CLIENTS, RATE = 8, 200


class Load:
    """Clients that retry once, at the next endpoint that is up."""

    def __init__(self, nodes: Sequence[Node]) -> None:
        self.nodes, self.stop = nodes, threading.Event()
        self.retried: list[str] = []
        self._in_use: dict[int, ssl.SSLContext] = {}
        self.take_files()

    def take_files(self) -> None:
        """Connect anew, with the CAs and the certificate that the first node has."""
        pki = self.nodes[0].root / "pki"
        tls = ssl.create_default_context(cafile=pki / "ca.crt")
        tls.load_cert_chain(pki / "client.crt", pki / "client.key")
        self.tls = tls
        # A request that a new leader has dropped can keep a client for seconds.
        until("all clients have them", lambda: {*self._in_use.values()} <= {tls})

    def write(self, number: int) -> dict[str, str]:
        """Write until told to stop."""
        try:
            return self._write(number)
        finally:
            self._in_use.pop(number, None)

    def _write(self, number: int) -> dict[str, str]:
        written: dict[str, str] = {}
        due = time.perf_counter()
        while not self.stop.is_set():
            tls = self._in_use[number] = self.tls
            gateways = deque(Gateway(node.client, tls=tls) for node in self.nodes)
            gateways.rotate(number)
            while tls is self.tls and not self.stop.wait(due - time.perf_counter()):
                due += CLIENTS / RATE
                key = f"scene/{number}/{len(written)}"
                self._put(gateways, key)
                written[key] = "value"
            for each in gateways:
                each.close()
        return written

    def _put(self, gateways: deque[Gateway], key: str) -> None:
        try:
            gateways[0].put(key, "value")
        except GatewayError:
            self.retried.append(key)
            gateways[0].close()
            gateways.rotate()
            if not answers(gateways[0]):
                gateways.rotate()
            gateways[0].put(key, "value")


class RotationTests(ClusterTestCase):
    """Each node has the CA's key."""

    @long
    def test_three_times_under_load(self) -> None:
        """No request needs a second retry, also if a node sleeps through a step."""
        cluster = self.cluster(evictAfter="5m", certs={"jsonGateway": True})
        nodes = cluster.prepare(3)
        give_ca(nodes)
        start(cluster)
        load, began = Load(nodes), time.perf_counter()
        with ThreadPoolExecutor(CLIENTS) as pool:
            clients = [pool.submit(load.write, each) for each in range(CLIENTS)]
            try:
                for sleepers in ([], nodes[2:], []):
                    self._rotate(nodes, load, sleepers)
            finally:
                load.stop.set()
        seconds = time.perf_counter() - began
        for each in clients:
            cluster.written.update(each.result())
        print(  # noqa: T201 - the figures
            f"{len(cluster.written)} writes, {len(load.retried)} retried,"
            f" {seconds:.0f} s"
        )
        cluster.check(*nodes)
        rings = [
            json.loads(next(n.root.rglob("keyring.json")).read_text()) for n in nodes
        ]
        self.assertEqual([each["keys"] for each in rings], [rings[0]["keys"]] * 3)
        self.assertEqual(len(rings[0]["retiring"]), 3)

    def _rotate(self, nodes: list[Node], load: Load, sleepers: list[Node]) -> None:
        new = give_next(nodes)
        rotate(nodes[0], "trust")
        load.take_files()
        for node in sleepers:
            node.stop()
        rotate(nodes[0], "issue")
        load.take_files()
        for node in sleepers:
            node.start()
            await_warning(node, "the step issue is done")
            await_warning(nodes[0], "the step issue is done")
        rotate(nodes[0], "drop")
        load.take_files()
        self.assertEqual(trusted(nodes), {new})
        verify(nodes[2])
        for node in nodes:
            self.assertEqual(node.etcd_arguments()["peer-cert-allowed-cn"], "etcd-peer")


@long
class TroubleTests(ClusterTestCase):
    """Nodes come and go, and files are missing."""

    def test_leaves_only(self) -> None:
        """A missing file is named; the order outlives each e2d, and can be aborted."""
        cluster = self.cluster(evictAfter="5m")
        nodes = first, second, third = cluster.prepare(3)
        give_ca(nodes)
        for node in nodes[1:]:
            certs(node, "generate", "all")
            (node.root / "pki/ca.key").unlink()
            del node.keys["caKey"]
        for node in nodes:
            node.configure(gossip={"profile": "local", "keys": [KEY]})
        start(cluster)
        cluster.write(first)
        old = trusted(nodes)
        give_next([first])
        generate = ("generate", "all", "--cert-dir", first.root / "pki/next")
        run(second, *generate, "--out-dir", "pki/next")
        with ThreadPoolExecutor(1) as pool:
            ordering = pool.submit(rotate, second, "trust")
            await_warning(first, f"on n3, {third.root}/pki/next/ca.crt does not exist")
            self.assertEqual(trusted(nodes), old)
            run(third, *generate, "--out-dir", "pki/next")
            await_warning(first, "restart its etcd")
            for node in nodes:
                node.kill()
                node.start()
        ordering.result()
        rotate(second, "issue")
        self.assertIn("was aborted", rotate(third, "--abort"))
        self.assertEqual(trusted(nodes), old)
        cluster.check(*nodes)

    def test_undone(self) -> None:
        """After ``drop`` they go back, forward again, and back to the old CA alone."""
        gossip = {"profile": "local", "keyGrace": "0s"}
        cluster = self.cluster(evictAfter="5m", certs={"jsonGateway": True})
        nodes = first, second, third = cluster.prepare(3)
        give_ca(nodes)
        for node in nodes:
            node.configure(gossip=gossip)
        start(cluster)
        cluster.write(first)
        old, client = trusted(nodes), StaleClient(third)
        self.addCleanup(client.close)
        new = give_next(nodes)
        rotate(first, "trust")
        for _ in range(2):
            rotate(first, "issue")
            client.take_certificate()
            rotate(first, "drop")
            self.assertEqual(trusted(nodes), {new})
            rotate(second, "--abort")
            client.close()
            client.put("served", "again")
        self.assertIn("was aborted", rotate(third, "--abort"))
        self.assertEqual(trusted(nodes), old)
        cluster.check(*nodes)

    def test_slept_through_all(self) -> None:
        """One of five catches up afterwards."""
        cluster = self.cluster(evictAfter="1h", requiredClusterSize=5)
        nodes = cluster.prepare(5)
        give_ca(nodes)
        start(cluster)
        new = give_next(nodes)
        nodes[4].crash()
        for step in ("trust", "issue", "drop"):
            rotate(nodes[0], step)
        cluster.write(nodes[0])
        nodes[4].start()
        until(
            "it has finished",
            lambda: not (nodes[4].root / "pki/next").exists(),
            FORMING,
        )
        self.assertEqual(trusted(nodes), {new})
        cluster.check(*nodes)

    def test_joining(self) -> None:
        """New nodes take a seat in the middle, and afterwards."""
        cluster = self.cluster()
        nodes = first, second, third = cluster.prepare(3)
        give_ca(nodes)
        start(cluster)
        cluster.write(first)
        give_next(nodes)
        rotate(first, "trust")
        third.crash()
        join(cluster, "n4", first.root / "pki")
        cluster.await_voters("n1", "n2", "n4")
        rotate(first, "issue")
        rotate(first, "drop")
        second.crash()
        join(cluster, "n5", first.root / "pki")
        cluster.await_voters("n1", "n4", "n5")
        cluster.check(*cluster.running())

    def test_restored_in_the_middle(self) -> None:
        """A backup of the old CA is restored under the new one, and all goes on."""
        store = Path(self.mktemp()).absolute()
        store.mkdir()
        cluster = self.cluster(
            requiredClusterSize=1,
            snapshot={"file": f"file://{store}/", "encryption": True},
        )
        node = cluster.add("n1")
        give_ca([node])
        start(cluster)
        cluster.write(node)
        new = give_next([node])
        rotate(node, "trust")
        rotate(node, "issue")
        node.crash()
        shutil.rmtree(node.data)
        shutil.rmtree(node.root / "state")
        # The countdown of the restore lasts three intervals.
        node.configure(snapshot={**node.keys["snapshot"], "interval": "10s"})
        node.start()
        cluster.await_voters("n1")
        self.assertIn("E2D-W23", node.log())
        await_warning(node, "the step issue is done")
        rotate(node, "drop")
        self.assertEqual(trusted([node]), {new})
        cluster.check(node)


@long
class ChangedFileTests(ClusterTestCase):
    """A person changes the CA file."""

    def test_broken_then_renewed(self) -> None:
        """Only a file that works is taken up."""
        cluster = self.cluster()
        nodes = cluster.prepare(3)
        give_ca(nodes)
        start(cluster)
        node, (content,) = nodes[0], trusted(nodes)
        (node.root / "pki/ca.crt").write_text("half")
        await_warning(node, "E2D-W28")
        cluster.await_looks(2, node)
        self.assertEqual(node.status()["etcd"]["starts"], 1)
        (node.root / "pki/ca.crt").write_text(content)
        certs(node, "init", "--renew")
        node.wait_status("a restart", lambda status: status["etcd"]["starts"] == 2)
        cluster.await_voters(*cluster.nodes)

    def test_adopted_without_record(self) -> None:
        """An etcd whose CAs are not known is warned of until its restart."""
        cluster = self.cluster(requiredClusterSize=1)
        node = cluster.add("n1")
        give_ca([node])
        start(cluster)
        node.kill()
        path = node.data / "e2d/launch.json"
        record = json.loads(path.read_text())
        del record["trusted_cas"]
        path.write_text(json.dumps(record))
        node.start()
        socket = node.wait_status("a status", bool)["node"]["socket"]
        await_warning(node, f"run `e2d restart --socket {socket}` once")
        done = node.e2d("restart", "--yes")
        self.assertEqual(done.code, 0, done)
        node.wait_status("no warning", lambda each: "W28" not in str(each["warnings"]))

    def test_expired(self) -> None:
        """A cluster that has lost its quorum to an expired CA comes back."""
        cluster = self.cluster(evictAfter="1h")
        nodes = cluster.prepare(3)
        give_ca(nodes)
        pki, now = nodes[0].root / "pki", datetime.now(tz=UTC)  # noqa: TID251 - for real processes
        ca = load_authority(f"{pki}/ca.crt", f"{pki}/ca.key", now)
        short = certificate_pem(extend_authority(ca, timedelta(seconds=40), now))
        for node in nodes:
            (node.root / "pki/ca.crt").write_bytes(short)
        start(cluster)
        cluster.write(nodes[0], 1)
        nodes[0].wait_status(
            "its end", lambda status: status["certificates"][0]["days_left"] < 0
        )
        for node in nodes[1:]:
            node.crash()
            node.start()
            await_warning(node, "has expired")
        for node in nodes:
            certs(node, "init", "--renew")
        cluster.await_voters(*cluster.nodes)
        cluster.check(*nodes)
