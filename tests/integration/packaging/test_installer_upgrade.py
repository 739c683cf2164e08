"""install.sh upgrades the real tarball under a running daemon."""

from __future__ import annotations

import os
from pathlib import Path

from tests.harness.etcd.lines import newest
from tests.harness.nodes.daemon import DaemonTestCase
from tests.harness.packaging.environments import must, run
from tests.harness.packaging.installer import SCRIPT, next_tarball, real_tarball


class UpgradeTests(DaemonTestCase):
    """A node that runs from a prefix."""

    def test_upgrade(self) -> None:
        """The old daemon keeps its code until the reexec, and etcd runs throughout."""
        node = self.daemon(newest())
        prefix = node.root / "my prefix"
        install = ("sh", SCRIPT, "--prefix", prefix)
        must(run(*install, real_tarball()))
        old = (prefix / "current").resolve()
        # A file in the store's place puts the first drill off until after the upgrade.
        (store := node.root / "backups").touch()
        snapshot = {"file": f"file://{store}/a/", "drill": {"delay": "1s"}}
        node.configure(etcd=None)
        node.program = (str(prefix / "bin/e2d"),)
        node.serve()
        node.kill()
        node.configure(snapshot={**snapshot, "interval": "2s"})
        node.serve()
        etcd, python = node.etcd_pid(), Path(f"/proc/{node.running.pid}/exe")

        said = must(run(*install, next_tarball(node.root / "dist", "next"))).out
        self.assertIn(old, python.resolve(strict=True).parents)
        self.assertEqual(node.get("/")[0], 200)
        store.unlink()
        (store / "a").mkdir(parents=True)
        must(node.e2d("snapshot", "save"))
        node.wait_status("it drilled", lambda now: now["snapshots"]["drill"]["passed"])

        must(node.run("sh", "-c", said.splitlines()[-1]))
        node.wait_ready()
        self.assertIn(prefix / "releases/next", python.resolve().parents)
        self.assertIn(etcd, node.etcds())
        must(run(prefix / "current/libexec/activate", prefix))
        self.assertEqual(set(os.listdir(prefix / "releases")), {".e2d", "next"})
        must(node.run(*node.program, "etcdctl", "put", "greeting", "hello"))
