"""A plain etcd is taken over with ``recovery.observe``."""

from __future__ import annotations

import json
import shutil
import signal
import subprocess

from tests.harness.etcd.bare import BareEtcd
from tests.harness.etcd.etcds import EtcdLine
from tests.harness.etcd.lines import newest, on_newest_line
from tests.harness.manual.pages import Reader, shell_of
from tests.harness.nodes.cluster_node import Node
from tests.harness.nodes.clusters import Cluster, ClusterTestCase
from tests.harness.nodes.daemon import DaemonTestCase
from tests.harness.nodes.warnings import own_warnings
from tests.harness.watching import until
from tests.options import long


@on_newest_line
class ObservedTests(DaemonTestCase):
    """Nobody has resumed e2d yet."""

    def test_snapshots(self, etcd: EtcdLine) -> None:
        """Snapshots are taken, none is removed, and they survive a lost disk."""
        node = self.daemon(etcd)
        plain = BareEtcd(etcd.name, node.data, node.root / "plain.log")
        self.addCleanup(plain.kill)
        plain.start()
        plain.wait_until_ready()
        plain.ctl("put", "before", "1")
        plain.kill()
        store = node.root / "store"
        store.mkdir()
        only_one = {"last": 1, "hourly": 0, "daily": 0, "weekly": 0}
        node.client = plain.port
        node.configure(
            clientAddr=node.endpoint,
            peerAddr=f"127.0.0.1:{plain.port + 1}",
            recovery={"observe": True},
            snapshot={
                "file": f"file://{store}/",
                "interval": "1s",
                "retention": only_one,
            },
        )
        node.serve()
        for value in "123":
            put = json.loads(node.etcdctl("put", "after", value, "-w", "json").out)
            node.wait_status(
                "a snapshot",
                lambda status, put=put: (  # type: ignore[misc]
                    (status["snapshots"]["newest"] or {}).get("revision", 0)
                    >= put["header"]["revision"]
                ),
            )
        status = node.status()
        self.assertEqual(status["pause"]["by"], "recovery.observe")
        self.assertIsNone(status["cluster"]["size"])
        self.assertGreaterEqual(len(list(store.glob("*/*/*.snap"))), 3)

        self.assertEqual(node.stop(), 0)
        shutil.rmtree(node.data)
        shutil.rmtree(node.root / "state", ignore_errors=True)
        node.configure(recovery=None)
        node.serve()
        found = node.etcdctl("get", "after", "c", "--print-value-only").out
        self.assertEqual(found.split(), ["3", "1"])


@long
class LastStepsTests(ClusterTestCase):
    """The end of "From plain etcd", on three members that were made without e2d."""

    def start_plain(self, node: Node, cluster: Cluster) -> subprocess.Popen[bytes]:
        """Start etcd with a node's directory and ports."""
        urls = {
            name: f"http://127.0.0.1:{each.peer}"
            for name, each in cluster.nodes.items()
        }
        flags = {
            "name": node.name,
            "data-dir": node.data,
            "listen-client-urls": f"http://{node.endpoint}",
            "advertise-client-urls": f"http://{node.endpoint}",
            "listen-peer-urls": urls[node.name],
            "initial-advertise-peer-urls": urls[node.name],
            "initial-cluster": ",".join(map("=".join, urls.items())),
        }
        words = [f"--{flag}={value}" for flag, value in flags.items()]
        process = subprocess.Popen(
            [node.etcd.binary("etcd"), *words], stderr=subprocess.DEVNULL
        )
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)
        return process

    def test_no_restart(self) -> None:
        """Nothing asks for a restart, whether a node reloads, restarts or does not."""
        cluster = self.cluster(newest(), recovery={"observe": True}, unsafeNoFsync=None)
        nodes = reloaded, restarted, _untouched = cluster.prepare(3)
        plain = [self.start_plain(node, cluster) for node in nodes]
        for node in nodes:
            until("it serves", lambda node=node: not node.etcdctl("get", "a").code)
        for node, process in zip(nodes, plain, strict=True):
            process.terminate()
            process.wait()
            node.serve()

        Reader(self, "from-plain-etcd", slice(2, 3)).type_next(*map(shell_of, nodes))
        reloaded.send(signal.SIGHUP)
        self.assertEqual(restarted.stop(), 0)
        restarted.serve()
        cluster.await_looks(2, *nodes)

        self.assertIn("Reloaded recovery.observe", reloaded.log())
        for node in nodes:
            status = node.status()
            self.assertIsNone(status["pause"])
            self.assertEqual(status["settings"]["differences"], [])
            self.assertEqual(own_warnings(status), [])
