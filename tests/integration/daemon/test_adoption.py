"""A plain etcd is taken over with ``recovery.observe``."""

from __future__ import annotations

import json
import shutil

from tests.harness.etcd.bare import BareEtcd
from tests.harness.etcd.etcds import EtcdLine
from tests.harness.etcd.lines import on_newest_line
from tests.harness.nodes.daemon import DaemonTestCase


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
