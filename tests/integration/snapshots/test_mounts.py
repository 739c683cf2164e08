"""Restores with real mounts, in a mount namespace of the test's own."""

from __future__ import annotations

import re
from functools import partial

from tests.harness.nodes.clusters import FORMING
from tests.harness.packaging.bundle import unavailable
from tests.harness.snapshots.restores import (
    RestoreTestCase,
    await_code,
    await_no_quorum,
    command,
    lose,
    save,
    set_aside,
    start,
)
from tests.harness.watching import until
from tests.options import long

RESTORE = ("snapshot", "restore", "--yes")


class MountTests(RestoreTestCase):
    """A disk is a bind mount of the same file system, the hardest kind to notice."""

    def isolate(self, node) -> None:
        """Stop the node. From now on it starts in the namespace of `sh`."""
        node.stop()
        script = "echo up; exec sleep 1d"
        holder = self.spawn(node, "unshare", "--mount", "sh", "-ec", script)
        if holder.stdout.readline() != "up\n":
            raise unavailable("this user cannot make a mount namespace")
        self.inside = ("nsenter", f"--target={holder.pid}", "--mount")
        self.node = node
        node.start = partial(node.start, wrapper=self.inside)

    def sh(self, script: str) -> None:
        """Run commands in the node's data directory."""
        done = self.node.run(
            *self.inside, "sh", "-ec", f"cd {self.node.data}; {script}"
        )
        self.assertEqual(done.code, 0, done)

    def mount(self, name: str) -> None:
        """Move the files of a directory to a new disk, and mount that there."""
        self.sh(
            f"disk=$(mktemp -d -p {self.node.root}); mv -T {name} $disk;"
            f" mkdir {name}; mount --bind $disk {name}"
        )

    def follow(self, message: str) -> None:
        """Type the command of a message."""
        self.sh(re.search("`((cp|umount) .*?)`", message)[1])

    def warning(self) -> str:
        """Wait for the node's warning."""

        def found() -> str:
            return "".join(w for w in self.node.status()["warnings"] if "E2D-W69" in w)

        return until("it warns", found, FORMING)

    def test_log_on_its_own_disk(self) -> None:
        """It serves, warns and refuses; after the advised steps it is restored."""
        cluster, node = self.alone()
        self.isolate(node)
        # The old files stay below the mount, and lack the writes that follow.
        disk = node.root / "disk"
        self.sh(f"cp -aT member/wal {disk}; mount --bind {disk} member/wal")
        node.serve()
        save(cluster, node)
        warning, pid = self.warning(), node.etcd_pid()
        refused = command(node, *RESTORE, code=1)
        self.assertIn("member/wal is a mount point", refused.err)
        self.assertEqual((node.etcd_pid(), set_aside(node)), (pid, []))
        node.stop()
        self.follow(warning)
        self.mount(str(node.data))
        node.serve()
        done = node.run(*self.inside, *node.program, *RESTORE, "-c", str(node.config))
        self.assertIn("generation 2", done.out, done)
        cluster.check(node)

    @long
    def test_new_machine(self) -> None:
        """An automatic restore waits with the steps, and goes on after them."""
        cluster, node = self.alone()
        self.isolate(node)
        node.lose_volume()
        (node.data / "member").mkdir(parents=True)
        self.mount("member")
        node.start()
        halt = await_code(node, "E2D-H23", "is a mount point")
        self.assertIn("is a mount point", command(node, "recover", "--yes", code=1).err)
        self.follow(halt["remedy"])
        node.wait_ready(FORMING)
        cluster.check(node)

    @long
    def test_survivor(self) -> None:
        """``e2d recover`` stops nothing; after the advised steps it keeps all keys."""
        cluster = self.backed_up()
        first, *others = nodes = cluster.prepare(3)
        start(*nodes)
        cluster.await_voters("n1", "n2", "n3")
        save(cluster, first)
        self.isolate(first)
        self.mount("member/wal")
        first.serve(FORMING)
        warning, pid = self.warning(), first.etcd_pid()
        lose(*others)
        recover = ("recover", "--yes")
        refused = command(first, *recover, code=1)
        self.assertIn("member/wal is a mount point", refused.err)
        self.assertEqual((first.etcd_pid(), set_aside(first)), (pid, []))
        first.stop()
        self.follow(warning)
        start(*nodes)
        await_no_quorum(first)
        command(first, *recover)
        cluster.check(first)

    @long
    def test_moved_mount(self) -> None:
        """What e2d 1.3 left is explained before a boot and after it, with no loss."""
        cluster, node = self.alone()
        command(node, *RESTORE)
        save(cluster, node)
        self.isolate(node)
        (old,) = node.data.glob("e2d/aside/*/member/wal")
        self.mount(str(old))
        node.serve()
        self.assertIn(f"has moved to {old}", self.warning())
        node.stop()
        self.sh(f"mount --move {old} member/wal")
        node.start()
        self.follow(await_code(node, "E2D-H02", "hides the current data")["reason"])
        node.wait_ready()
        cluster.check(node)

    @long
    def test_on_another_node(self) -> None:
        """No member is stopped for a restore. Once removed, the node keeps its data."""
        cluster = self.backed_up()
        first, second, third = nodes = cluster.prepare(3)
        for each in nodes:
            each.start()
        cluster.await_voters("n1", "n2", "n3")
        save(cluster, first)
        self.isolate(third)
        self.mount("member")
        third.serve()
        warning = self.warning()
        pids = [each.etcd_pid() for each in nodes]
        until("n1 knows", lambda: "E2D-W69" in first.e2d("status").out, FORMING, 1.0)
        self.assertIn("set aside on n3", command(first, *RESTORE, code=1).err)
        self.assertEqual([each.etcd_pid() for each in nodes], pids)
        member_id = (
            f"{int(third.etcdctl('endpoint', 'status').out.split(',')[1], 16):x}"
        )
        until(
            "n3 is removed",
            lambda: not first.etcdctl("member", "remove", member_id).code,
            FORMING,
            1.0,
        )
        await_code(third, "E2D-H08")
        third.stop()
        self.follow(warning)
        third.serve(FORMING)
        self.assertEqual(len(set_aside(third)), 1)
        cluster.check(first, second, third)
