"""What ``e2d recover`` makes of the statuses that it reads."""

import io
from contextlib import redirect_stderr

from attrs import evolve

from twisted.internet.defer import Deferred
from twisted.internet.testing import MemoryReactorClock
from twisted.trial.unittest import SynchronousTestCase

from e2d.cli.backups.recover import order_recovery
from e2d.cli.daemon.answers import RecoveryAnswer
from e2d.cli.terminal import Failed
from e2d.model.etcd import LongLock
from e2d.status.document import status_of
from e2d.status.report import RecoveryReport
from simulation.fake_daemon import serving_report
from tests.cli.daemons import ShowingDaemon

TAKEN = RecoveryAnswer(
    action="recover",
    preview=(),
    refusal=None,
    premise="",
    order_id="ours",
    after_generation=1,
    serial=1,
    replaces=(),
)


class RecoveringDaemon(ShowingDaemon):
    """A client whose daemon takes any order."""

    async def recover(self, _path, _body):
        """Return `TAKEN`."""
        return TAKEN


class FollowTests(SynchronousTestCase):
    """`order_recovery`."""

    def setUp(self) -> None:
        """Give the order."""
        self.daemon = RecoveringDaemon(
            MemoryReactorClock(), status_of(serving_report())
        )
        self.printed = io.StringIO()
        self.command = Deferred.fromCoroutine(order_recovery(self.daemon, {}, TAKEN))

    def show(self, step: str, cancels=False, **recovery) -> None:
        """The command reads the status while the daemon takes a step."""
        before = self.daemon.shown
        plan = evolve(before.plan, kind="acting", reason=step, cancels_recovery=cancels)
        self.daemon.shown = evolve(
            before, plan=plan, recovery=RecoveryReport(**recovery)
        )
        with redirect_stderr(self.printed):
            self.daemon.reactor.advance(0.25)

    def test_reason_once(self) -> None:
        """The reason for giving up is the error, and is not printed as progress."""
        self.show("stopping etcd", order_id="ours")
        self.show("giving up: no key", cancels=True, order_id="ours")
        self.show("starting etcd", order_id="stop", problem="no key")
        error = self.failureResultOf(self.command, Failed).value
        self.assertEqual(error.message, "nothing was restored: no key")
        self.assertEqual(self.printed.getvalue(), "stopping etcd\n")

    def test_countdown(self) -> None:
        """The time that is left is printed every ten seconds."""
        for left in range(26, 0, -1):
            self.show(f"after 26 s ({left} s left)", order_id="ours")
        self.assertEqual(
            self.printed.getvalue().splitlines(),
            [f"after 26 s ({left} s left)" for left in (26, 19, 9)],
        )

    def test_patroni_before_etcd_serves(self) -> None:
        """The cancelled switchover is named, though the command ends early."""
        before = self.daemon.shown
        self.daemon.shown = evolve(
            before,
            plan=evolve(before.plan, code="E2D-W25", remedy="start the others"),
            recovery=RecoveryReport(committed=2, patroni=("switchover",)),
        )
        self.daemon.reactor.advance(0.25)
        message = self.successResultOf(self.command)["message"]
        self.assertRegex(message, "does not serve.*cancelled a switchover")

    def test_all_notes(self) -> None:
        """It prints each note. The one on caches does not need the restore's time."""
        lock = LongLock(lease="1f", ttl_seconds=600, key="/jobs/1f")
        self.show(
            "", committed=2, generation=2, kubernetes_restored=True, long_locks=(lock,)
        )
        message = self.successResultOf(self.command)["message"]
        self.assertRegex(message, "cache keys.*pods.*/jobs/1f.*lease revoke 1f")
