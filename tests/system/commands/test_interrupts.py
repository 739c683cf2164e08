"""Real signals interrupt commands that have given real nodes an order."""

from __future__ import annotations

import contextlib
import os
import signal
import subprocess

from tests.harness.nodes.cluster_node import Node
from tests.harness.nodes.clusters import FORMING, POLL
from tests.harness.nodes.daemon import E2D
from tests.harness.nodes.maintenance import hold_restart, let_go
from tests.harness.snapshots.held_tool import hold_tool
from tests.harness.snapshots.restores import (
    RestoreTestCase,
    await_no_quorum,
    command,
    lose,
    record_of,
    save,
    set_aside,
)
from tests.harness.watching import until
from tests.options import long

WITHDRAWN = "Interrupted: the restore is cancelled, and nothing was restored"


def read_until(running: subprocess.Popen[str], words: str) -> None:
    """Wait for a line with these words."""
    assert running.stdout is not None
    assert any(words in line for line in running.stdout), words


class _InterruptTestCase(RestoreTestCase):
    """Starts commands, and interrupts them."""

    def begin(self, node: Node, *words: str) -> subprocess.Popen[str]:
        """Start a command, with the signals that it would have in a terminal."""
        arguments = (*E2D, *words, "--yes", "-c", str(node.config))
        return self.spawn(node, "env", "--default-signal", *arguments)

    def interrupt(
        self, running: subprocess.Popen[str], number: int = signal.SIGINT
    ) -> str:
        """The last line of a command that gets a signal."""
        running.send_signal(number)
        printed = running.communicate(timeout=FORMING)[0]
        self.assertEqual(running.returncode, 1, printed)
        self.assertNotIn("Traceback", printed)
        return printed.splitlines()[-1]


class RestoreTests(_InterruptTestCase):
    """``e2d snapshot restore`` and ``e2d recover``."""

    def test_not_rolled_back(self) -> None:
        """After each of the signals the cluster keeps what it wrote last."""
        cluster = self.backed_up(requiredClusterSize=1, discovery=None)
        node = cluster.add("n1")
        hold = hold_tool(node)
        reached = hold.with_suffix(".reached")
        node.serve()
        save(cluster, node)
        identity, pid = node.identity(), node.etcd_pid()
        for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
            reached.unlink(missing_ok=True)
            running = self.begin(node, "snapshot", "restore")
            until("the tool runs", reached.exists, FORMING)
            cluster.write(node, 1)
            self.assertIn(WITHDRAWN, self.interrupt(running, number))
            until("it cleans up", lambda: not (node.data / "e2d/restoring").exists())
        hold.unlink()
        cluster.await_looks(2, node)
        self.assertIn("was interrupted", node.e2d("status", "--full").out)
        self.assertEqual((node.identity(), node.etcd_pid()), (identity, pid))
        cluster.check(node)

    @contextlib.contextmanager
    def held_up(self, pid_of):
        """A frozen process of n3 holds up a restore, which is not carried out later."""
        cluster = self.backed_up()
        nodes = first, _, last = cluster.found()
        hold = hold_tool(first)
        first.stop()
        first.serve()
        save(cluster, first)
        identity = first.identity()
        running = self.begin(first, "snapshot", "restore")
        until("the tool runs", hold.with_suffix(".reached").exists, FORMING)
        cluster.write(first, 1)
        os.kill(frozen := pid_of(last), signal.SIGSTOP)
        hold.unlink()
        yield first, running
        with contextlib.suppress(ProcessLookupError):  # e2d may have killed its etcd
            os.kill(frozen, signal.SIGCONT)
        cluster.await_voters("n1", "n2", "n3")
        cluster.await_looks(3, *nodes)
        cluster.check(*nodes)
        self.assertEqual(first.identity(), identity)
        self.assertEqual([set_aside(each) for each in nodes], [[], [], []])

    @long
    def test_held_up_by_a_node(self) -> None:
        """It cannot agree until its etcd has stopped."""
        with self.held_up(Node.etcd_pid) as (first, running):
            until("it promises", lambda: record_of(first).promises, FORMING)
            self.assertIn(WITHDRAWN, self.interrupt(running))

    @long
    def test_held_up_by_a_silent_node(self) -> None:
        """No signal is needed: the restore ends once the node is declared dead."""
        with self.held_up(lambda node: node.running.pid) as (_, running):
            printed = running.communicate(timeout=FORMING)[0]
            self.assertEqual(running.returncode, 1, printed)
            self.assertIn("lost contact with n3", printed)

    @long
    def test_survivor(self) -> None:
        """A second command leaves the order alone; its own command withdraws it."""
        cluster = self.backed_up()
        node, *dead = cluster.found()
        hold = hold_tool(node)
        node.stop()
        node.serve()
        save(cluster, node)
        lose(*dead)
        await_no_quorum(node, *dead)
        running = self.begin(node, "recover", "--now")
        until("the tool runs", hold.with_suffix(".reached").exists, FORMING)
        self.assertIn(WITHDRAWN, self.interrupt(running))
        until("it cleans up", lambda: not (node.data / "e2d/restoring").exists())
        self.assertIsNone(record_of(node).committed)

        await_no_quorum(node, *dead)
        first = self.begin(node, "recover", "--now")
        read_until(first, "restore, for")
        second = self.begin(node, "recover", "--now")
        read_until(second, "restore, for")
        self.assertIn("requested before this command", self.interrupt(second))
        self.assertIn("a later command has replaced", self.interrupt(first))
        hold.unlink()
        until("it is restored", lambda: record_of(node).committed, FORMING, POLL)

    @long
    def test_too_late(self) -> None:
        """After the commit the command says that the cluster is replaced."""
        cluster, node = self.alone()
        hold = hold_tool(node)
        node.stop()
        node.serve()
        running = self.begin(node, "snapshot", "restore")
        until("the tool runs", hold.with_suffix(".reached").exists, FORMING)
        running.send_signal(signal.SIGSTOP)
        hold.unlink()
        until("it is restored", lambda: record_of(node).committed, FORMING, POLL)
        running.send_signal(signal.SIGINT)
        self.assertIn("too late", self.interrupt(running, signal.SIGCONT))
        self.assert_restored(cluster, node)


@long
class RestartTests(_InterruptTestCase):
    """``e2d restart``."""

    def test_rolling(self) -> None:
        """The last member is not restarted."""
        cluster = self.cluster()
        nodes = cluster.found()
        before = {each.etcd_pid() for each in nodes}
        leader, *followers = cluster.leader_first()
        for each in followers:
            hold_restart(each)
        running = self.begin(leader, "restart", "--rolling")
        until("it is ordered", lambda: leader.status()["restart"], FORMING)
        self.assertIn("rolling restart is cancelled", self.interrupt(running))
        let_go(*followers)
        cluster.await_voters("n1", "n2", "n3")
        self.assertIn(
            "no rolling", command(leader, "restart", "--rolling", "--cancel").out
        )
        self.assertIn(leader.etcd_pid(), before)

    def test_one(self) -> None:
        """It goes on, and says so."""
        _, node = self.alone()
        pid = node.etcd_pid()
        hold_restart(node)
        running = self.begin(node, "restart")
        until("etcd has stopped", lambda: pid not in node.etcds(), FORMING)
        self.assertIn("still carries", self.interrupt(running))
        let_go(node)
        node.wait_ready()
