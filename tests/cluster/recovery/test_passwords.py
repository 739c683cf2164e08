"""Tests of `e2d.cluster.recovery.passwords`, through the daemon's recovery commands."""

from attrs import evolve

from twisted.internet.defer import succeed
from twisted.trial.unittest import SynchronousTestCase

from e2d.cluster.observation import DeclaredAuth
from e2d.cluster.recovery.commands import RecoveryCommand
from e2d.cluster.situation import Situation
from e2d.interfaces import ClusterChangeRefused
from e2d.loop.recovery_orders import RecoveryOrders
from tests.cluster.restores import HEALTHY, POLICY, SOURCE

RESTORE = RecoveryCommand(by="test", snapshot=SOURCE)


def denied(*numbers: int):
    """A healthy cluster in which etcd denies the requests of these nodes."""
    reports = (
        evolve(each, state=evolve(each.state, cannot_act=number in numbers))
        for number, each in enumerate(HEALTHY.reports, 2)
    )
    return evolve(HEALTHY, reports=tuple(reports))


def orders(observation, rejected=("root", "/etc/password")) -> RecoveryOrders:
    """The commands of node 1, whose password for root is wrong by default."""
    return RecoveryOrders(
        situation=lambda: succeed(Situation(observation, POLICY)),
        runner=None,
        rejected_login=lambda: succeed(rejected),
    )


class PasswordTests(SynchronousTestCase):
    """A restore on a node whose password may be out of date."""

    def refusal(self, call) -> str:
        """The reason why a call is refused."""
        return str(self.failureResultOf(call, ClusterChangeRefused).value)

    def test_another_node_logs_in(self) -> None:
        """The preview and the order are refused, and name the file and that node."""
        node = orders(denied(2))
        for call in (node.preview, node.order):
            self.assertRegex(self.refusal(call(RESTORE)), "root in /etc/password.* n3 ")

    def test_no_node_logs_in(self) -> None:
        """The password is lost, so a restore is the way back."""
        preview = self.successResultOf(orders(denied(2, 3)).preview(RESTORE))
        self.assertEqual(preview.action, "snapshot")

    def test_present_password(self) -> None:
        """Nothing is refused."""
        preview = self.successResultOf(orders(HEALTHY, None).preview(RESTORE))
        self.assertEqual(preview.action, "snapshot")

    def test_cannot_check(self) -> None:
        """A node whose etcd does not serve leaves the restore to one that logs in."""
        down = evolve(HEALTHY, members=None, keys=None, auth=DeclaredAuth(is_on=None))
        self.assertRegex(
            self.refusal(orders(down, None).preview(RESTORE)), "be checked.* on n2$"
        )
