"""What ``e2d restart --rolling`` makes of the statuses that it reads."""

from __future__ import annotations

import io
from contextlib import redirect_stderr

import click
from attrs import evolve

from twisted.internet.defer import Deferred
from twisted.internet.testing import MemoryReactorClock
from twisted.trial.unittest import SynchronousTestCase

from e2d.cli.daemon.answers import RestartOrder
from e2d.cli.rolling_restart import (
    DEFRAG,
    follow_restarts,
    order_and_follow,
    upgrade_progress,
)
from e2d.status.document import Status
from tests.cli.daemons import ShowingDaemon, status


class UpgradeProgressTests(SynchronousTestCase):
    """`upgrade_progress`."""

    def progress(self, *versions):
        """The notice for members of these versions, if 3.6 is wanted."""
        seen = status("done")
        members = [evolve(seen.cluster.members[0], version=v) for v in versions]
        cluster = evolve(seen.cluster, members=members)
        etcd = evolve(seen.etcd, wanted_line="3.6")
        return upgrade_progress(evolve(seen, cluster=cluster, etcd=etcd))

    def test_known(self):
        """There is a notice until all members run the wanted version."""
        self.assertIsNone(self.progress("3.6.1", "3.6.2"))
        self.assertIn("not reached yet", self.progress("3.6.1", "3.5.2", None))

    def test_unknown(self):
        """An unknown version does not pass for the wanted one."""
        self.assertIn("could not check", self.progress("3.6.1", None))
        self.assertIn("could not check", self.progress())


class FollowTests(SynchronousTestCase):
    """`follow_restarts`."""

    def setUp(self) -> None:
        """Follow the second order."""
        self.daemon, self.printed = ShowingDaemon(), io.StringIO()
        self.command = Deferred.fromCoroutine(
            follow_restarts(self.daemon, RestartOrder(2, new=True))
        )

    def show(self, seen: Status | None, seconds: float = 1.0) -> None:
        """After some time the command reads this status."""
        self.daemon.shown = seen
        with redirect_stderr(self.printed):
            self.daemon.reactor.advance(seconds)

    def failure(self) -> str:
        """The line that the command ends with."""
        return str(self.failureResultOf(self.command, click.ClickException).value)

    def test_earlier_order(self) -> None:
        """That the order before is done says nothing of this one."""
        self.show(status("done", order=1, restarted=("n2",)))
        self.assertNoResult(self.command)
        self.show(status("done", restarted=("n1",)))
        self.successResultOf(self.command)
        self.assertEqual(self.printed.getvalue(), "n1 was restarted and serves\n")

    def test_no_progress(self) -> None:
        """The time limit counts from the last news, which is shown once."""
        seen = status("running", restarting="n2")
        self.show(seen, 100.0)
        self.show(seen, 120.0)
        self.assertNoResult(self.command)
        self.show(seen)
        self.assertRegex(self.failure(), "why; .*--cancel")
        self.assertEqual(self.printed.getvalue(), "n2 is restarting\n")

    def test_turn(self) -> None:
        """The wait for a reboot is shown at once."""
        self.show(evolve(status("running"), reserved_by="n2"))
        self.assertEqual(self.printed.getvalue(), "why\n")

    def test_failure_is_no_progress(self) -> None:
        """Why etcd fails here is shown once, and does not extend the time limit."""
        seen = status("running")
        seen = evolve(seen, etcd=evolve(seen.etcd, state="failed", problem="no port"))
        self.show(seen, 100.0)
        self.show(seen, 21.0)
        self.assertIn("no progress", self.failure())
        self.assertEqual(self.printed.getvalue(), "on this node: no port\n")

    def test_no_daemon(self) -> None:
        """A daemon that is gone is waited for, but not for ever."""
        self.show(None, 120.0)
        self.assertNoResult(self.command)
        self.show(None)
        self.assertIn("does not answer", self.failure())

    def test_blocked(self) -> None:
        """The command does not wait for what only an operator can fix."""
        self.show(status("blocked"))
        self.assertRegex(self.failure(), "why; .*--cancel")

    def test_ended(self) -> None:
        """An order that ended early is a failure."""
        self.show(status("ended"))
        self.assertIn('given up: the key /.e2d/restart says "why"', self.failure())

    def test_new_generation(self) -> None:
        """A new generation has no order, so the command does not wait for it."""
        seen = status("running")
        for generation in (1, None, 1, 2):  # it is unknown while etcd is down
            self.assertNoResult(self.command)
            recovery = evolve(seen.recovery, generation=generation)
            self.show(evolve(seen, restart=None, recovery=recovery))
        self.assertRegex(self.failure(), "new generation.*`e2d restart --rolling`")

    def test_advice(self) -> None:
        """The command waits for the advice of the node that gave the order up."""
        self.show(status("ended", reason="run `rm -r x`"))
        self.assertNoResult(self.command)
        self.show(status("ended", reason="run `rm -r x`", advice="run `e2d restart`"))
        self.assertIn("given up: run `e2d restart`", self.failure())

    def test_no_advice(self) -> None:
        """A command that only the key has is left out."""
        for seconds in 1, 30:
            self.show(status("ended", reason="run `rm -r x`"), seconds)
        self.assertIn('says "run [command left out]"', self.failure())

    def test_skipped(self) -> None:
        """It is no success if a member was left out."""
        self.show(status("done", skipped=("n3",)))
        self.assertIn("n3: run `e2d restart`", self.failure())


class OrderedDaemon(ShowingDaemon):
    """It takes an order, and withdraws it only while it can read the record."""

    async def order_restarts(self, _task: str) -> RestartOrder:
        """The second order."""
        return RestartOrder(2, new=True)

    async def withdraw_restarts(self, _order: int, _task: str) -> bool:
        """Refuse while etcd is away."""
        if self.shown.restart is None:
            raise click.ClickException("cannot read the member list")
        return True


class InterruptTests(SynchronousTestCase):
    """Ctrl-C during the turn of the node where the command runs."""

    def setUp(self) -> None:
        """Interrupt it."""
        self.enterContext(redirect_stderr(io.StringIO()))
        self.daemon = OrderedDaemon(MemoryReactorClock())
        self.daemon.shown = evolve(status("running"), restart=None)
        self.command = Deferred.fromCoroutine(order_and_follow(DEFRAG, self.daemon))
        self.command.cancel()

    def said(self) -> str:
        """The line that the command ends with."""
        return str(self.failureResultOf(self.command, click.ClickException).value)

    def test_waits_for_etcd(self) -> None:
        """The order is withdrawn as soon as etcd is back."""
        self.daemon.reactor.advance(60.0)
        self.assertNoResult(self.command)
        self.daemon.shown = status("running")
        self.daemon.reactor.advance(1.0)
        self.assertIn("is cancelled", self.said())

    def test_not_for_ever(self) -> None:
        """If etcd stays away, the command says that the order stands."""
        self.daemon.reactor.advance(DEFRAG.limit + 1)
        self.assertIn("could not be withdrawn", self.said())
