"""Tests of `e2d.cli.status.rendering.stop_text`, for a node that does not vote."""

from __future__ import annotations

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.cli.status.rendering import stop_text
from e2d.model import DataKind, EtcdRole
from e2d.status.report import Report
from simulation.fake_daemon import failed_report, serving_report
from tests.api.page.shown import beside
from tests.cli.status.shown import received

SAFE = "safe to stop this node: it cannot vote, and the others have quorum"
REMOVED = evolve(failed_report(), data_kind=DataKind.LOST)


def said(report: Report, *, others_serve: bool = True) -> str:
    """The line on stopping, beside one other node."""
    return stop_text(received(beside(report, n2={"ready": others_serve})))


class NoVoteTests(SynchronousTestCase):
    """The line agrees with ``e2d wait --for safe-to-stop``."""

    def test_removed(self) -> None:
        """A node that has lost its data, or set it aside, may stop."""
        self.assertEqual(said(REMOVED), SAFE)

    def test_learner(self) -> None:
        """So may a learner, to which etcd does not list the members."""
        report = serving_report()
        status = evolve(report.cluster.status, role=EtcdRole.LEARNER)
        cluster = evolve(report.cluster, status=status, members=None)
        self.assertEqual(said(evolve(report, cluster=cluster)), SAFE)

    def test_no_quorum(self) -> None:
        """Such a node needs the others' quorum."""
        self.assertEqual(
            said(REMOVED, others_serve=False),
            "not safe to stop this node: no other node reports a quorum",
        )

    def test_member_down(self) -> None:
        """A node that has a member's data may be needed, whatever gossip last said."""
        for kind in (DataKind.HOLDS, DataKind.MISSING, None):
            self.assertEqual(
                said(evolve(REMOVED, data_kind=kind)),
                "not safe to stop this node: there may be no quorum without it",
            )
