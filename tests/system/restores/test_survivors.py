"""A majority is lost under writes, and a new cluster is made of what is left."""

from __future__ import annotations

import json
import os
import re
import shutil
import signal
from functools import partial

from attrs import frozen

from tests.harness.etcd.damages import cut_log_after
from tests.harness.etcd.etcds import EtcdLine
from tests.harness.etcd.lines import on_each, on_each_line, on_newest_line
from tests.harness.nodes.clusters import FORMING, POLL
from tests.harness.nodes.copies import serve_unanswered
from tests.harness.nodes.releases import PREVIOUS, install
from tests.harness.ports import free_ports
from tests.harness.snapshots.change_log import LOGGED, LogCase
from tests.harness.snapshots.restores import (
    RestoreTestCase,
    await_code,
    await_no_quorum,
    command,
    lose,
    set_aside,
    start,
)
from tests.harness.watching import until
from tests.options import long
from tests.system.restores.survivors import kill_under_writes


@long
@on_each_line
class AddedByHandTests(RestoreTestCase):
    """``etcdctl member add`` costs the quorum, so no quorum ever lists that voter."""

    def test_named(self, etcd: EtcdLine) -> None:
        """The preview lists it, and the advice brings the cluster back."""
        cluster, node = self.alone(line=etcd)
        url = f"http://127.0.0.1:{free_ports(1)[0]}"
        added = node.etcdctl("member", "add", "extra", f"--peer-urls={url}")
        member_id = added.out.split()[1]
        await_no_quorum(node)
        self.assertIn(member_id, node.e2d("recover", "--dry-run").out)
        refused = command(node, "recover", "--yes", code=1)
        self.assertIn(url, refused.err)
        self.assertIn(f"--gone {member_id}", refused.err)
        command(node, "recover", "--yes", "--gone", member_id)
        self.assert_same_keys(cluster, node)


@long
@on_each_line
class ByItselfTests(RestoreTestCase):
    """``recovery.mode: survivor``."""

    def test_replaced_in_place(self, etcd: EtcdLine) -> None:
        """Empty nodes at the addresses of the majority get the survivor's data."""
        cluster = self.cluster(etcd, evictAfter="1h", recovery={"mode": "survivor"})
        nodes = cluster.found()
        *dead, _ = cluster.leader_first()
        kill_under_writes(cluster, dead)
        start(*dead)
        until("they serve", dead[0].ready, 2 * FORMING, POLL)
        self.assert_restored(cluster, *nodes)


@long
@on_newest_line
class AheadOfLogTests(RestoreTestCase):
    """Of two survivors, the one with the shorter log has more in its database."""

    def test_database_counts(self, etcd: EtcdLine) -> None:
        """The recovery takes that one, and keeps every acknowledged write."""
        cluster = self.cluster(etcd, evictAfter="1h", requiredClusterSize=5)
        cluster.found(5)
        *dead, longer, ahead = cluster.leader_first()
        status = json.loads(ahead.ctl("endpoint", "status", "-w", "json"))
        cluster.write(longer)
        longer.crash()
        cluster.write(ahead)
        ahead.stop()
        lose(*dead)
        cut_log_after(f"{ahead.data}/member/wal", status[0]["Status"]["raftIndex"])
        start(longer, ahead)
        await_no_quorum(ahead, *dead)
        command(ahead, "recover", "--now", "--yes")
        longer.wait_ready(FORMING)
        cluster.check(longer, ahead)


@long
@on_newest_line
class BehindTests(LogCase):
    """The only survivor has missed writes that the change log has."""

    def test_newer_backup(self, etcd: EtcdLine) -> None:
        """``--now`` restores the log, and does not watch a heartbeat that has ended."""
        cluster = self.backed_up(etcd, snapshot={**self.directory(), **LOGGED})
        cluster.found()
        *dead, node = cluster.leader_first()
        self.stored(self.put(cluster, dead[0]), *dead, node)
        command(dead[0], "snapshot", "save")  # the heartbeat moves
        os.kill(node.etcd_pid(), signal.SIGSTOP)
        self.stored(self.put(cluster, dead[0]), *dead)
        lose(*dead)
        node.kill_etcd()
        await_no_quorum(node, *dead)
        install(dead[0], PREVIOUS)  # it has to agree to the backup
        dead[0].start()
        until("it is heard", lambda: "replaced" in node.e2d("recover", "--dry-run").out)
        done = command(node, "recover", "--now", "--yes")
        self.assertRegex(done.err, "restored instead: snapshot .* up to revision")
        self.assertRegex(done.err, "is restoring snapshot .* up to revision")
        self.assertNotIn("first watches", done.err)
        self.assertNotIn("restores in", done.err)
        dead[1].start()
        self.assert_restored(cluster, node, *dead)


@long
@on_newest_line
class DamagedTests(LogCase):
    """The only survivor's database is damaged, in ``recovery.mode: survivor``."""

    def test_backup_instead(self, etcd: EtcdLine) -> None:
        """The advised command restores the backup, and sets the damaged data aside."""
        cluster = self.backed_up(
            etcd, snapshot={**self.directory(), **LOGGED}, recovery={"mode": "survivor"}
        )
        *dead, node = cluster.found()
        self.stored(self.put(cluster, node), *dead, node)
        lose(*dead)
        node.crash()
        database = node.data / "member/snap/db"
        content = database.read_bytes()
        database.write_bytes(content[:8192].ljust(len(content), b"\xff"))
        start(node, *dead)
        advised = re.compile(r"failed: .*e2d\s+snapshot\s+restore", re.DOTALL)
        until(
            "the survivor and a new node give advice",
            lambda: all(advised.search(n.e2d("status").out) for n in (node, dead[0])),
            2 * FORMING,
            POLL,
        )
        self.assertEqual(len(set_aside(node)), 0)
        command(node, "snapshot", "restore", "--yes")
        until("they serve", dead[0].ready, 2 * FORMING, POLL)
        self.assert_same_keys(cluster, node, *dead)
        self.assertEqual(len(set_aside(node)), 1)


@long
@on_newest_line
class CloneTests(LogCase):
    """A copy of a node's data directory has run beside it, with the same store."""

    def settle(self, etcd: EtcdLine, kept: int) -> None:
        """``--keep`` makes one side the newest backup, without a restore."""
        cluster, origin = self.one(etcd, snapshot={"interval": "2s"})
        clone = cluster.add("clone")
        origin.stop()
        shutil.copytree(origin.data, clone.data, dirs_exist_ok=True)
        origin.serve()
        origin.ctl("put", "side", "0")
        self.stored(self.put(cluster, origin), origin)
        serve_unanswered(clone, origin)
        clone.ctl("put", "side", "1")
        node, other = (origin, clone)[kept], (clone, origin)[kept]
        for each in (node, other):
            await_code(each, "E2D-H26")
        keep = ("recover", "--keep", node.view()["node"]["name"], "--yes")
        self.assertIn("may still be running", command(node, *keep, code=1).err)
        other.stop()
        until("it is silent", lambda: not node.e2d(*keep, "--dry-run").code, FORMING, 2)
        self.assertIn("recorded the choice", command(node, *keep).out)
        self.stored(self.put(cluster, node), node)
        self.recover(node)
        self.assertEqual(node.all("side"), {"side": str(kept)})

    def test_origin(self, etcd: EtcdLine) -> None:
        """On the earlier generation."""
        self.settle(etcd, 0)

    def test_clone(self, etcd: EtcdLine) -> None:
        """On the later one."""
        self.settle(etcd, 1)


@frozen
class Majority:
    """Some of five members: 0 is the leader, and the others follow by their names."""

    dead: tuple[int, ...]
    missing = None

    @property
    def suffix(self) -> str:
        """For the name of a test."""
        return "".join(map(str, self.dead))


MAJORITIES = [Majority(c) for c in ((0, 2, 4), (1, 2, 3), (0, 1, 2, 3), (1, 2, 3, 4))]
"""Three and four, with the leader and without. The simulation has all fifteen."""


@long
@partial(on_each, MAJORITIES)
class FiveTests(RestoreTestCase):
    """Each kind of majority of five that leaves a survivor."""

    def test_dead(self, majority: Majority) -> None:
        """The newest log wins, though the command is given on a node that lags."""
        cluster = self.cluster(evictAfter="1h", requiredClusterSize=5)
        cluster.found(5)
        nodes = cluster.leader_first()
        dead = [nodes[each] for each in majority.dead]
        left = [each for each in nodes if each not in dead]
        kill_under_writes(cluster, dead, lagging=left[1:])
        for each in left:
            await_no_quorum(each, *dead)
        # If its seeds are dead, the restarted node is found at the other's next retry.
        until(
            "the survivors have met",
            lambda: left[-1].ring().get(left[0].name, {}).get("rank") == "alive",
            FORMING,
            POLL,
        )
        names = ",".join(each.name for each in dead)
        command(left[-1], "recover", "--gone", names, "--yes")
        if len(left) == 1:
            command(left[0], "recover", "--now", "--yes")
        self.assert_same_keys(cluster, *left)
