"""The only member's data is damaged, with ``recovery.onDamage: restore``."""

from __future__ import annotations

import json
import os
import signal
from collections.abc import Callable
from pathlib import Path

from tests.harness.etcd.damages import (
    element,
    page,
    record_head,
    row,
    torn_wal,
    truncated,
    wal_header,
    wal_of,
    zeroed_block,
)
from tests.harness.etcd.etcds import EtcdLine
from tests.harness.etcd.lines import on_each_line, on_newest_line
from tests.harness.faults.scene import in_mounts, with_mounts
from tests.harness.nodes.cluster_node import Node
from tests.harness.nodes.clusters import FORMING, POLL, Cluster
from tests.harness.snapshots.change_log import LOGGED, LogCase
from tests.harness.snapshots.restores import await_code, command, set_aside
from tests.harness.watching import until
from tests.options import long


class DamageCase(LogCase):
    """A single node with a change log."""

    def crashed(self, etcd: EtcdLine, on_damage="restore") -> tuple[Cluster, Node]:
        """The node has lost power, before the store had the key ``unsaved``."""
        cluster = self.backed_up(
            etcd,
            requiredClusterSize=1,
            discovery=None,
            snapshot={**self.directory(), **LOGGED},
            recovery={"mode": "survivor", "onDamage": on_damage},
        )
        node = cluster.add("n1")
        node.serve()
        self.stored(self.put(cluster, node), node)  # from here on in the change log
        for number in range(10):
            answer = node.ctl("put", f"large-{number}", "x" * 1200, "-w", "json")
        self.stored(json.loads(answer)["header"]["revision"], node)
        node.send(signal.SIGSTOP)
        node.ctl("put", "unsaved", "x")
        node.ctl("defrag")  # which commits the database
        node.crash()
        return cluster, node

    def restores(self, etcd: EtcdLine, damage: Callable[[Path], None]) -> Node:
        """It serves all keys again, keeps the old files, and says what happened."""
        cluster, node = self.crashed(etcd)
        damage(node.data / "member")
        old = wal_of(node.data / "member").read_bytes()
        node.start()
        until("it serves", node.ready, FORMING, POLL)
        is_intact = damage in (torn_wal, zeroed_block, record_head, wal_header)
        self.assertEqual(len(node.all("unsaved")), int(is_intact))
        self.assert_restored(cluster, node)
        self.assertEqual(len(node.all("large-")), 10)
        (database,) = set_aside(node)
        self.assertTrue(wal_of(database.parents[1]).read_bytes() == old)
        self.assertRegex(node.e2d("status", "--full").out, r"was\s+damaged")
        until("the event tells", lambda: "was damaged" in node.get("/events")[1])
        return node


@on_newest_line
class OnceTests(DamageCase):
    """See the module."""

    def test_once_a_day(self, etcd: EtcdLine) -> None:
        """Damage after such a restore is left to an operator, also by a new e2d."""
        node = self.restores(etcd, zeroed_block)
        node.crash()
        wal_header(node.data / "member")
        node.start()
        await_code(node, "E2D-H02", "within the last day")
        self.assertEqual(len(set_aside(node)), 1)


@long
@on_newest_line
class RefusalTests(DamageCase):
    """See the module."""

    def test_store_was_down(self, etcd: EtcdLine) -> None:
        """If etcd wrote long after the last backup, the data stays in place."""
        _, node = self.crashed(etcd)
        page(node.data / "member")
        wal = wal_of(node.data / "member")
        os.utime(wal, (wal.stat().st_mtime + 120,) * 2)
        node.start()
        await_code(node, "E2D-H01", "over a minute before the last write")
        self.assertEqual(set_aside(node), [])

    def refusing_store(self, etcd: EtcdLine) -> Node:
        """The node halts, since the store is read-only."""
        _, node = self.crashed(etcd)
        record_head(node.data / "member")
        node.start(wrapper=with_mounts(f"mount --bind -o ro {self.store} {self.store}"))
        plan = await_code(node, "E2D-H24", "lacks the last revisions")
        self.assertIn("e2d snapshot restore", plan["remedy"])
        self.assertNotIn("member.damaged", node.get("/status")[1])
        self.assertEqual(set_aside(node), [])
        return node

    def test_store_refuses(self, etcd: EtcdLine) -> None:
        """The restore waits until the store has taken the last write."""
        node = self.refusing_store(etcd)
        in_mounts(node, f"umount --lazy {self.store}")
        until("it serves", node.ready, FORMING, POLL)
        self.assertEqual(len(node.all("unsaved")), 1)

    def without_change_log(self, etcd: EtcdLine) -> Node:
        """The node halts, since it cannot store the last write."""
        _, node = self.crashed(etcd)
        wal_header(node.data / "member")
        off = {"continuous": {"enabled": False}}
        node.configure(snapshot={**node.keys["snapshot"], **off})
        node.start()
        await_code(node, "E2D-H24", "intact in etcd's database")
        return node

    def test_without_the_last_write(self, etcd: EtcdLine) -> None:
        """Without a change log it halts too, and its command restores the backup."""
        node = self.without_change_log(etcd)
        command(node, "snapshot", "restore", "--yes")
        self.assertEqual((len(node.all("large-")), len(node.all("unsaved"))), (10, 0))

    def test_from_the_database(self, etcd: EtcdLine) -> None:
        """Its other command keeps the last write."""
        node = self.without_change_log(etcd)
        command(node, "snapshot", "restore", f"{node.data}/member/snap/db", "--yes")
        self.assertEqual((len(node.all("large-")), len(node.all("unsaved"))), (10, 1))


@long
@on_each_line
class DatabaseAheadTests(DamageCase):
    """The WAL has a zeroed block, and ``recovery.onDamage`` is ``halt``."""

    def halted(self, etcd: EtcdLine) -> Node:
        """Etcd is not started, so the WAL stays as it is."""
        _, node = self.crashed(etcd, "halt")
        zeroed_block(node.data / "member")
        old = wal_of(node.data / "member").read_bytes()
        node.start()
        await_code(node, "E2D-H02", "its database has applied")
        self.assertTrue(wal_of(node.data / "member").read_bytes() == old)
        return node

    def test_database(self, etcd: EtcdLine) -> None:
        """``e2d recover`` goes on with all keys."""
        node = self.halted(etcd)
        command(node, "recover", "--yes")
        self.assertEqual((len(node.all("large-")), len(node.all("unsaved"))), (10, 1))

    def test_backup(self, etcd: EtcdLine) -> None:
        """``e2d snapshot restore`` takes the backup."""
        node = self.halted(etcd)
        command(node, "snapshot", "restore", "--yes")
        self.assertEqual((len(node.all("large-")), len(node.all("unsaved"))), (10, 0))


@long
@on_each_line
class KindTests(DamageCase):
    """Each kind of damage is restored."""

    def test_torn_wal(self, etcd: EtcdLine) -> None:
        """Etcd finds a wrong checksum."""
        self.restores(etcd, torn_wal)

    def test_wal_header(self, etcd: EtcdLine) -> None:
        """E2d cannot read the WAL, and never starts etcd on it."""
        self.restores(etcd, wal_header)

    def test_page(self, etcd: EtcdLine) -> None:
        """Etcd panics."""
        node = self.restores(etcd, page)
        self.assertIn("cannot read the leases", node.log())

    def test_zeroed_block(self, etcd: EtcdLine) -> None:
        """E2d finds the database ahead of the WAL, and never starts etcd on it."""
        self.restores(etcd, zeroed_block)

    def test_record_head(self, etcd: EtcdLine) -> None:
        """Etcd cannot decode a record."""
        self.restores(etcd, record_head)

    def test_row(self, etcd: EtcdLine) -> None:
        """Etcd cannot decode a row."""
        self.restores(etcd, row)

    def test_element(self, etcd: EtcdLine) -> None:
        """Etcd's error proves nothing, but e2d's check of the database does."""
        self.restores(etcd, element)

    def test_truncated(self, etcd: EtcdLine) -> None:
        """Etcd reads beyond the end of the file."""
        self.restores(etcd, truncated)
