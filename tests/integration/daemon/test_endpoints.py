"""``e2d endpoints`` with real nodes, which share a port on addresses of loopback."""

from __future__ import annotations

import json
import shutil
import socket
import threading
from pathlib import Path
from typing import Any

import yaml

from tests.harness.etcd.etcds import EtcdLine
from tests.harness.etcd.lines import on_each_line
from tests.harness.machines.network import Machine
from tests.harness.nodes.cluster_node import Node, Places
from tests.harness.nodes.clusters import ClusterTestCase
from tests.harness.nodes.daemon import E2D, Outcome
from tests.harness.nodes.slow_daemon import SlowDaemon
from tests.harness.ports import free_ports
from tests.harness.watching import until
from tests.options import long, scaled


class EndpointsCase(ClusterTestCase):
    """Has the directory of a client, in which no daemon runs."""

    def setUp(self) -> None:
        """Choose the port."""
        super().setUp()
        [self.port] = free_ports(1)
        self.home = Path(self.mktemp()).absolute()
        self.home.mkdir()

    def at(self, number: int) -> Places:
        """The places of the node at ``127.0.0.NUMBER``."""
        host = f"127.0.0.{number}"
        return Places(machine=Machine(host, host), client=self.port)

    def urls(self, *numbers: int) -> str:
        """What the command prints for these nodes."""
        return ",".join(f"http://127.0.0.{e}:{self.port}" for e in numbers) + "\n"

    def as_client(self, node: Node, *numbers: int, **keys: Any) -> Outcome:  # noqa: ANN401 - YAML
        """Run the command with a file that knows these machines."""
        document = {
            "apiVersion": "e2d.crit.sh/v1beta1",
            "kind": "Configuration",
            "dataDir": str(self.home / "data"),
            "clientAddr": f"127.0.0.1:{self.port}",
            "gossipAddr": "127.0.0.1:7980",
            "discovery": {"initialPeers": [f"127.0.0.{each}" for each in numbers]},
            **keys,
        }
        (path := self.home / "client.yaml").write_text(yaml.safe_dump(document))
        return node.run(*E2D, "endpoints", "-c", str(path), seconds=scaled(60))

    def check_failed(self, done: Outcome, code: int, words: str) -> None:
        """It has printed one line of error, and nothing else."""
        self.assertEqual((done.code, done.out, done.err.count("\n")), (code, "", 1))
        self.assertIn(words, done.err)


class ShortTests(EndpointsCase):
    """One node with TLS."""

    def test_with_and_without_daemon(self) -> None:
        """A client with three files gets the same answer, past dead machines."""
        tls = self.tls()
        cluster = self.cluster(tls=tls, requiredClusterSize=1, discovery=None)
        node = cluster.add("n1", places=self.at(1))
        node.serve()
        url = f"https://127.0.0.1:{self.port}"
        self.assertEqual(json.loads(node.get("/endpoints")[1]), {"endpoints": [url]})
        printed = node.e2d("endpoints", "--json").out
        self.assertEqual(json.loads(printed), {"endpoints": [url]})

        for name in ("ca.crt", "leaf.crt", "leaf.key"):
            shutil.copy(
                tls.directory / name, self.home / name.replace("leaf", "client")
            )
        with socket.create_server(("127.0.0.2", self.port)):  # it never answers
            done = self.as_client(node, 2, 3, 1, caCert=str(self.home / "ca.crt"))
        self.assertEqual(done, Outcome(code=0, out=f"{url}\n", err=""))
        self.assertEqual(len(list(self.home.iterdir())), 4)


@long
@on_each_line
class LongTests(EndpointsCase):
    """Clusters that are not as they should be."""

    def test_no_quorum(self, etcd: EtcdLine) -> None:
        """The last list is printed, and the exit code says that it is not confirmed."""
        n1, *others = self.cluster(etcd).found_at(*map(self.at, (1, 2, 3)))
        (listed := self.home / "nodes").write_text("127.0.0.3\n")
        done = self.as_client(n1, discovery={"type": "file", "file": str(listed)})
        self.assertEqual((done.code, done.out), (0, self.urls(1, 2, 3)))
        for each in others:
            each.crash()
        until("n1 has no list", lambda: n1.get("/endpoints")[0] == 503, scaled(60))
        for done in (n1.e2d("endpoints"), self.as_client(n1, 1, 2)):
            self.assertEqual((done.code, done.out), (1, self.urls(1, 2, 3)))
            self.assertIn("out of date", done.err)

    def test_wrong_machines(self, etcd: EtcdLine) -> None:
        """Two clusters, none, or no way to look for one are errors."""
        for number in (1, 2):
            cluster = self.cluster(etcd, requiredClusterSize=1, discovery=None)
            node = cluster.add("n1", places=self.at(number))
            node.serve()
        self.check_failed(self.as_client(node, 1, 2), 1, "several clusters")
        self.check_failed(self.as_client(node, 3), 1, "no member answers")
        self.check_failed(self.as_client(node), 3, "discovery.initialPeers")
        missing = {"type": "file", "file": str(self.home / "missing")}
        self.check_failed(self.as_client(node, discovery=missing), 1, "e2d discover")
        self.check_failed(self.as_client(node, 1, clientAddr="x"), 2, "clientAddr")
        ca = str(self.home / "ca.crt")
        self.check_failed(self.as_client(node, 1, caCert=ca), 2, ca)
        # The daemon of another cluster does not count, even with the same dataDir.
        data = str(node.data)
        self.assertEqual(self.as_client(node, 1, dataDir=data).out, self.urls(1))
        done = self.as_client(node, dataDir=data, cluster={"name": "b"})
        self.check_failed(done, 3, "in another cluster")

    def test_stuck_daemon(self, etcd: EtcdLine) -> None:
        """Etcd is asked, because the last list of the daemon may be of any age."""
        cluster = self.cluster(etcd, requiredClusterSize=1, discovery=None)
        node = cluster.add("n1", places=self.at(1))
        node.serve()
        status = node.status()
        status["loop"]["problem"] = "the next turn is 31 s late"
        status["cluster"]["members"][0]["client_urls"] = ["http://127.0.0.9:1"]
        path = str(node.root / "stuck.sock")
        with SlowDaemon(path, "", {"/status": status}) as daemon:
            threading.Thread(target=daemon.handle_request, daemon=True).start()
            done = self.as_client(node, api={"socket": path})
        self.assertEqual(done, Outcome(code=0, out=self.urls(1), err=""))

    def test_users(self, etcd: EtcdLine) -> None:
        """A user without any role may ask."""
        cluster = self.cluster(etcd, requiredClusterSize=1, discovery=None)
        node = cluster.add("n1", places=self.at(1))
        node.serve()
        for words in (
            "user add root:r",
            "user grant-role root root",
            "user add shop:s",
        ):
            node.ctl(*words.split())
        node.ctl("auth", "enable")
        login = {"user": "shop", "password": "s"}
        done = self.as_client(node, 1, etcd={"auth": login})
        self.assertEqual(done, Outcome(code=0, out=self.urls(1), err=""))
        done = self.as_client(node, 1, etcd={"auth": {**login, "password": "x"}})
        self.check_failed(done, 1, "etcd.auth")
