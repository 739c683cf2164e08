"""Restores whose change log is much larger than its snapshot."""

from __future__ import annotations

from pathlib import Path

from tests.harness.etcd.lines import newest, on_each_line
from tests.harness.machines.disks import small_disk
from tests.harness.nodes.clusters import FORMING
from tests.harness.snapshots.change_log import LogCase
from tests.harness.snapshots.restores import command, lose
from tests.options import long


class HistoryCase(LogCase):
    """One key of 100 kB, which the cluster compacts as it is written."""

    def written(self, etcd, megabytes):
        """A node whose quota is 16 MiB, and whose log has so much."""
        _, node = self.one(etcd, quotaBackendBytes="16MiB")
        for _ in range(megabytes // 3):
            last = [self.gateway.put("large", "x" * 100_000) for _ in range(30)][-1]
            self.stored(last, node)
            node.ctl("compact", "--physical", str(last))
        self.assertEqual(len(list(self.store.glob("*/*/*.snap"))), 1)
        return node

    def key(self, node):
        """The option with which the command fetches for the daemon."""
        path = node.root / "other.key"
        path.write_text("ab" * 32)
        return f"--key={path}"


@long
@on_each_line
class QuotaTests(HistoryCase):
    """The history is larger than the quota, and the keys are not."""

    def test_given(self, etcd) -> None:
        """The daemon is handed a file: by ``--key``, or one from ``fetch``."""
        node = self.written(etcd, 24)
        path, _ = self.fetch(node)
        self.assertGreater(Path(path).stat().st_size, 20_000_000)
        for source in (self.key(node), path):
            command(node, "snapshot", "restore", source, "--yes")
            node.wait_ready(FORMING)
            self.assertEqual(len(node.all("large")["large"]), 100_000)
            node.ctl("put", "large", "after")


@long
class DiskTests(HistoryCase):
    """The disk has room for the snapshot, and not for its log."""

    def test_too_small(self) -> None:
        """One line says so, nothing is left, and with more room it works."""
        node = self.written(newest(), 24)
        lose(node)
        with small_disk(node, megabytes=400) as filler:
            filler.write_bytes(bytes(250 * 1024 * 1024))
            restore = ("snapshot", "restore", "--yes", "--now")
            for more in ((), (self.key(node),)):
                refused = command(node, *restore, *more, code=1)
                self.assertRegex(
                    refused.err.splitlines()[-1],
                    r"too small for the snapshot with its change log, .* 1\d MiB",
                )
                self.assertEqual(list(node.data.rglob("*snapshot.db*")), [])
            filler.unlink()
            command(node, *restore)
