"""The runbook's advice for single nodes: after following it, the node is healthy."""

from __future__ import annotations

import os
import shutil
import signal
from pathlib import Path
from typing import Any

from tests.harness.etcd.lines import newest
from tests.harness.manual.advice import follow, restore
from tests.harness.nodes.daemon import Daemon, DaemonTestCase
from tests.harness.ports import free_ports

KEY = "AAECAwQFBgcICQoLDA0ODw=="


class AdviceTestCase(DaemonTestCase):
    """A node that is alone, and has one key."""

    def kept(self, **keys: Any) -> Daemon:  # noqa: ANN401 - YAML
        """It serves."""
        node = self.serving(newest(), healthCheckInterval="1s", **keys)
        self.assertEqual(node.etcdctl("put", "kept", "yes").code, 0)
        return node

    def told(self, node: Daemon, code: str) -> dict[str, Any]:
        """Its status, once it says that."""
        return node.wait_status(code, lambda status: status["plan"]["code"] == code)

    def assert_well(self, node: Daemon) -> None:
        """There is nothing left to do, and writes are taken."""
        node.wait_status("all is well", lambda s: s["plan"]["kind"] == "content")
        self.assertEqual(node.etcdctl("put", "new", "yes").code, 0)

    def assert_kept(self, node: Daemon) -> None:
        """So it is, and the key is there."""
        self.assert_well(node)
        self.assertEqual(node.etcdctl("get", "kept").out, "kept\nyes\n")


class DataTests(AdviceTestCase):
    """Its data is damaged, gone, or somewhere else."""

    def test_damaged(self) -> None:
        """E2D-H01: the newest snapshot is restored under the running e2d."""
        node = self.kept()
        backup = str(node.root / "backup.db")
        node.etcdctl("snapshot", "save", backup)
        node.stop()
        with (node.data / "member/snap/db").open("r+b") as file:
            file.write(bytes(8192))
        node.start()
        told = self.told(node, "E2D-W03")
        self.assertIn("e2d explain E2D-H01", told["plan"]["remedy"])
        restore(node, "E2D-H01", backup, aside="member.damaged")
        self.assert_kept(node)

    def test_vanished(self) -> None:
        """E2D-H10: saved while etcd runs, put back, and restarted."""
        node = self.kept()
        (node.data / "member").rename(node.root / "away")
        self.told(node, "E2D-H10")
        saved = str(node.root / "saved.db")
        follow(node, "E2D-H10", "etcdctl snapshot save FILE", FILE=saved)
        self.assertIn("E2D-H10", node.e2d("recover", "--dry-run").err)
        (node.root / "away").rename(node.data / "member")
        follow(node, "E2D-H10", "e2d restart")
        self.assert_kept(node)

    def test_vanished_for_good(self) -> None:
        """E2D-H10: what could not be put back is restored."""
        node = self.kept()
        shutil.rmtree(node.data / "member")
        self.told(node, "E2D-H10")
        saved = str(node.root / "saved.db")
        follow(node, "E2D-H10", "etcdctl snapshot save FILE", FILE=saved)
        node.stop()
        restore(node, "E2D-H10", saved)
        node.start()
        self.assert_kept(node)

    def test_begun_anew(self) -> None:
        """E2D-H03, then E2D-W06: the only node founds an empty cluster."""
        node = self.kept()
        node.stop()
        shutil.rmtree(node.data / "member")
        node.start()
        self.told(node, "E2D-H03")
        node.stop()
        node.data.rename(node.root / "old")
        node.start()
        remedy = self.told(node, "E2D-W06")["plan"]["remedy"]
        Path(remedy.partition("remove ")[2]).unlink()
        self.assert_well(node)

    def test_not_understood(self) -> None:
        """E2D-H02: what is no member's data is moved away, whole."""
        node = self.daemon(newest())
        (node.data / "member").mkdir(parents=True)
        (node.data / "member/holiday.jpg").write_bytes(b"x")
        node.start()
        self.told(node, "E2D-H02")
        node.stop()
        node.data.rename(node.root / "old")
        node.start()
        self.assert_well(node)

    def test_one_level_off(self) -> None:
        """E2D-H32: ``dataDir`` is set to the directory that the message names."""
        node = self.kept()
        for wrong in (node.data / "data", node.root):
            node.stop()
            node.configure(dataDir=str(wrong))
            node.root.chmod(0o700)
            node.start()
            self.assertIn(f"{node.data}.", self.told(node, "E2D-H32")["plan"]["remedy"])
        node.stop()
        node.configure(dataDir=str(node.data))
        node.start()
        self.assert_kept(node)
        # The halt above it has left nothing that keeps the node from starting afresh.
        node.stop()
        node.data.rename(node.root / "away")
        node.start()
        remedy = self.told(node, "E2D-W06")["plan"]["remedy"]
        Path(remedy.partition("remove ")[2]).unlink()
        self.assert_well(node)

    def test_no_answer(self) -> None:
        """E2D-W04: etcd hangs, and is started anew on its data."""
        node = self.kept()
        os.kill(node.etcd_pid(), signal.SIGSTOP)
        self.told(node, "E2D-W04")
        follow(node, "E2D-W04", "e2d restart")
        self.assert_kept(node)


class ConfigurationTests(AdviceTestCase):
    """What is configured keeps it from founding a cluster."""

    def changed(self, node: Daemon, **keys: Any) -> None:  # noqa: ANN401 - YAML
        """The file is changed, and e2d restarted."""
        node.stop()
        node.configure(**keys)
        node.start()
        self.assert_well(node)

    def waiting(self, code: str, **keys: Any) -> Daemon:  # noqa: ANN401 - YAML
        """A node that says that."""
        node = self.daemon(newest(), **keys)
        node.start()
        self.told(node, code)
        return node

    def test_a_seed_that_is_gone(self) -> None:
        """E2D-W14: it is taken out with SIGHUP; the last one needs a restart."""
        own, gone, last = (f"127.0.0.1:{port}" for port in free_ports(3))
        seeds = {"initialPeers": [gone, last]}
        node = self.waiting("E2D-W14", gossipAddr=own, discovery=seeds)
        node.wait_status("both seeds", lambda status: gone in status["plan"]["reason"])
        node.configure(discovery={"initialPeers": [last]})
        node.send(signal.SIGHUP)
        node.wait_status(
            "one seed", lambda status: gone not in status["plan"]["reason"]
        )
        self.changed(node, discovery=None)

    def test_a_snapshot_is_required(self) -> None:
        """E2D-H09: the very first start is permitted."""
        node = self.daemon(newest(), recovery={"requireSnapshot": True})
        (node.root / "backups").mkdir()
        node.configure(snapshot={"file": f"file://{node.root}/backups/"})
        node.start()
        self.told(node, "E2D-H09")
        follow(node, "E2D-H09", "e2d recover --new-cluster")
        self.assert_well(node)

    def test_a_store(self) -> None:
        """E2D-H07: the directory is made, and a cluster founded."""
        node = self.daemon(newest())
        store = node.root / "backups"
        node.configure(snapshot={"file": f"file://{store}/"})
        node.start()
        self.assertIn(str(store), self.told(node, "E2D-H07")["plan"]["reason"])
        follow(node, "E2D-H07", "mkdir -p DIRECTORY", DIRECTORY=str(store))
        self.assert_well(node)

    def test_snapshots_and_no_data(self) -> None:
        """E2D-H23: the newest snapshot is fetched and restored."""
        node = self.daemon(newest(), recovery={"mode": "manual"})
        (node.root / "backups").mkdir()
        node.configure(
            snapshot={"file": f"file://{node.root}/backups/", "interval": "1s"}
        )
        node.serve()
        self.assertEqual(node.etcdctl("put", "kept", "yes").code, 0)
        self.assertEqual(node.e2d("snapshot", "save").code, 0)
        node.stop()
        for lost in (node.data, node.root / "state"):
            shutil.rmtree(lost)
        node.start()
        self.told(node, "E2D-H23")
        follow(node, "E2D-H23", "e2d snapshot restore")
        self.assert_kept(node)

    def test_discovery_of_another_kind(self) -> None:
        """E2D-H06: taken out to found a cluster of this node alone."""
        node = self.waiting(
            "E2D-H06", apiVersion="e2d.crit.sh/v1alpha1", discovery={"type": "dns"}
        )
        self.changed(node, discovery=None)

    def test_a_name_that_another_has(self) -> None:
        """E2D-W16, then E2D-W15: another name, and a cluster of its own."""
        first, second = free_ports(2)
        gossip = {"profile": "local", "keys": [KEY]}
        nodes = [
            self.daemon(
                newest(),
                overrideName="twin",
                gossip=gossip,
                gossipAddr=f"127.0.0.1:{own}",
                discovery={"initialPeers": [f"127.0.0.1:{other}"]},
            )
            for own, other in ((first, second), (second, first))
        ]
        for node in nodes:
            node.start()
        node = nodes[1]
        self.told(node, "E2D-W16")
        node.stop()
        node.configure(overrideName="other")
        node.start()
        self.told(node, "E2D-W15")
        self.changed(node, cluster={"name": "other"}, discovery=None)
