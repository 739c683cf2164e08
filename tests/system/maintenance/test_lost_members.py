"""A member is lost, or a disk fills, in the middle of a defragmentation."""

import fcntl
import os
import shutil
import signal
import sys
from functools import partial
from pathlib import Path

from twisted.trial.unittest import SkipTest

from tests.harness.etcd.lines import newest, on_each_line
from tests.harness.machines.disks import mount_disk
from tests.harness.nodes.clusters import FORMING, RESEATING
from tests.harness.nodes.maintenance import (
    MaintainedTestCase,
    await_held,
    copies,
    hold_defrag,
    let_go,
)
from tests.harness.snapshots.restores import command
from tests.harness.watching import arguments_of, until
from tests.options import long

MB = 1_000_000


@long
class LostMemberTests(MaintainedTestCase):
    """One of three machines loses power for good."""

    def replace(self, cluster, lost) -> list:
        """Wait until a new node has its place."""
        nodes = [*cluster.running(), cluster.add("n4")]
        nodes[-1].start()
        cluster.await_removal(lost.name, nodes[:2])
        cluster.await_voters(*(each.name for each in nodes), seconds=RESEATING)
        return nodes

    def test_while_another_is_stopped(self) -> None:
        """The tool never ends by itself here: it is killed, and the quorum is back."""
        cluster, nodes = self.loaded(newest(), hold_defrag, evictAfter="5s")
        leader = cluster.leader()
        running = self.begin(leader, "defrag")
        stopped = await_held(*nodes)
        [lost] = {*nodes} - {leader, stopped}
        lost.crash()
        until("the stopped member is back", stopped.ready, FORMING)
        self.client.await_write()
        self.assertIn(f"{lost.name} stopped serving", self.finish(running, 1))
        let_go(*nodes)
        self.assert_intact(cluster, *self.replace(cluster, lost))

    def test_between_turns(self) -> None:
        """No other member gets a turn until the lost one is replaced."""
        cluster, nodes = self.loaded(newest(), hold_defrag, evictAfter="5s")
        leader = cluster.leader()
        running = self.begin(leader, "defrag")
        first = await_held(*nodes)
        let_go(first)
        until("its turn ends", lambda: "Releasing the restart" in first.log(), FORMING)
        first.crash()
        cluster.await_removal(first.name)
        let_go(*nodes)
        pids = {each: each.etcd_pid() for each in cluster.running()}
        cluster.await_looks(5, *pids)
        self.assertEqual({each: each.etcd_pid() for each in pids}, pids)
        nodes = self.replace(cluster, first)
        # The order is given up if the next turn began before the loss.
        self.assertNotIn("Traceback", running.communicate(timeout=FORMING)[0])
        self.assert_intact(cluster, *nodes)

    def test_the_stopped_one(self) -> None:
        """That is no clean stop. Its lock does not hold back its replacement."""
        cluster, nodes = self.loaded(newest(), hold_defrag, evictAfter="5s")
        running = self.begin(cluster.leader(), "defrag")
        lost = await_held(*nodes)
        lost.crash()
        let_go(*nodes)
        nodes = self.replace(cluster, lost)
        self.assertIn("removed before it came back", self.finish(running, 1))
        self.assert_intact(cluster, *nodes)


@on_each_line
class FullDiskTests(MaintainedTestCase):
    """The data directory of n1 is on a small disk, in a mount namespace of its own."""

    def on_small_disk(self, etcd, *, held=False, **keys):
        """Start the cluster. `disk` is that of n1, seen from here."""

        def prepare(node) -> None:
            if node.name != "n1":
                return
            if held:
                hold_defrag(node)
            disk = node.root / "disk"
            disk.mkdir()
            script = f"mount -t tmpfs -o size=400m tmpfs {disk}; echo up; exec sleep 1d"
            holder = self.spawn(node, "unshare", "--mount", "sh", "-ec", script)
            if holder.stdout.readline() != "up\n":
                raise SkipTest("no file system can be mounted here")
            self.disk = Path(f"/proc/{holder.pid}/root{disk}")
            node.data = disk / "data"
            node.configure(dataDir=str(node.data))
            inside = ("nsenter", f"--target={holder.pid}", "--mount")
            node.start = partial(node.start, wrapper=inside)

        return self.loaded(etcd, prepare, **keys)

    def fill_disk(self, name="filler", leave=2 * MB) -> Path:
        """Make a file so large that only so many bytes stay free."""
        room, path = os.statvfs(self.disk), self.disk / name
        with path.open("wb") as file:
            os.posix_fallocate(file.fileno(), 0, room.f_bavail * room.f_frsize - leave)
        return path

    def fill_during_copy(self, etcd, *, online: bool) -> None:
        """The member serves again with the disk as it is, and the order is given up."""
        keys = {"maintenance": {"defrag": "online"}} if online else {}
        cluster, nodes = self.on_small_disk(etcd, held=not online, **keys)
        node, data = nodes[0], self.disk / "data"
        if online:
            pid = self.freeze_at_copy(node)
            running = self.begin(nodes[1], "defrag")
        else:
            running = self.begin(nodes[1], "defrag")
            pid = self.freeze_at_copy(await_held(node))
            let_go(node)
        until("n1 copies", lambda: copies(data), FORMING)
        filler = self.fill_disk()
        os.kill(pid, signal.SIGCONT)
        self.assertRegex(self.finish(running, 1), 'given up: .*"on n1')
        refused = command(nodes[1], "defrag", "--yes", code=1)
        self.assertRegex(refused.err, "n1 .* make room")
        cluster.await_voters("n1", "n2", "n3")
        self.assertEqual(copies(data), [])
        filler.unlink()
        self.assertGreaterEqual(self.client.fewest, 2)
        self.assert_intact(cluster, *nodes, data={node: data})

    def freeze_at_copy(self, node) -> int:
        """Have Linux stop its etcd or held tool when the copy is created; the pid."""

        def only_process() -> int | None:  # not the launcher, nor a fork of the script
            pids = [e for e in node.etcds() if sys.executable not in arguments_of(e)]
            return pids[0] if len(pids) == 1 else None

        pid = until("one process has the data", only_process)
        directory = os.open(self.disk / "data/member/snap", os.O_RDONLY)
        self.addCleanup(os.close, directory)
        fcntl.fcntl(directory, fcntl.F_SETOWN, pid)
        fcntl.fcntl(directory, fcntl.F_SETSIG, signal.SIGSTOP)
        fcntl.fcntl(directory, fcntl.F_NOTIFY, fcntl.DN_CREATE)  # fires only once
        return pid

    @long
    def test_offline(self, etcd) -> None:
        """The tool fails."""
        self.fill_during_copy(etcd, online=False)

    @long
    def test_online(self, etcd) -> None:
        """Before 3.6 etcd crashes, and leaves a copy that fills the disk."""
        self.fill_during_copy(etcd, online=True)

    @long
    def test_leftover(self, etcd) -> None:
        """An old copy counts as free space."""
        cluster, nodes = self.on_small_disk(etcd, maintenance={"defrag": "online"})
        self.fill_disk("data/member/snap/db.tmp.1")
        cluster.await_looks(2, *nodes)
        command(nodes[1], "defrag", "--yes")
        self.assert_intact(cluster, *nodes, data={nodes[0]: self.disk / "data"})


class OwnMountTests(MaintainedTestCase):
    """``member/snap`` is a disk of its own."""

    def test_no_room(self) -> None:
        """A defragmentation is refused until that disk has room for the copy."""
        cluster, [node] = self.small(newest(), 1, "1GiB")
        self.fragment(node, kept=3 * MB, size=5 * MB)
        node.crash()
        snap = node.data / "member/snap"
        moved = snap.rename(node.root / "snap")
        shutil.copytree(moved, mount_disk(self, snap, 160), dirs_exist_ok=True)
        with (snap / "filler").open("wb") as file:
            os.posix_fallocate(file.fileno(), 0, shutil.disk_usage(snap).free - MB)
        node.start()
        cluster.await_voters("n1")
        pid = node.etcd_pid()
        self.assertIn("make room", command(node, "defrag", "--yes", code=1).err)
        self.assertIn(str(snap), str(node.status()["warnings"]))
        (snap / "filler").unlink()
        cluster.await_looks(2, node)
        command(node, "defrag", "--yes")
        self.assertEqual(node.etcd_pid(), pid)
