"""
Summarizes this node's status for gossip, and collects other nodes' summaries. Pure.
"""

from __future__ import annotations

from collections.abc import Sequence
from datetime import timedelta
from math import inf

from attrs import define, evolve, field

from e2d.cluster.announcement import RETRY_SECONDS
from e2d.cluster.peers import Peer
from e2d.model import GossipMember, GossipState
from e2d.model.codes import Code
from e2d.model.summary import JobSummary, NodeSummary, NodeWarning, Paused
from e2d.status.document import target_of
from e2d.status.node_status import plan_in_force
from e2d.status.report import OtherNode, PlanReport, Report
from e2d.status.warnings import display_order

RESEND_SECONDS = 60.0
"""
The delay before a summary is gossiped again if only its warnings' texts changed.

Those texts change constantly, because they say how long ago something happened. Each
new summary wakes the control loops of all other nodes.
"""

STAMP_SECONDS = 600.0
"""
The delay before a summary is gossiped again if nothing but its time has changed. A node
that has just started can then compare the clocks.
"""

MAX_OTHER_NODES = 32
"""
The maximum number of other nodes that the status lists. It is more than a cluster and
its spare nodes have.
"""


def other_nodes(
    peers: Sequence[Peer], ring: Sequence[GossipMember]
) -> tuple[OtherNode, ...]:
    """
    The other live nodes, each with its summary.

    Suspect nodes are left out, since their summaries may be out of date.

    :param peers: the other nodes, as of the last turn.
    :param ring: the current members of the gossip ring, which tell who is alive.
    """
    alive = {member.name for member in ring if member.gossip_state is GossipState.ALIVE}
    return tuple(
        OtherNode(peer.name, None if peer.state is None else peer.state.summary)
        for peer in peers
        if peer.name in alive
    )[:MAX_OTHER_NODES]


def summary_of(report: Report, lasted: float = 0.0) -> NodeSummary:
    """
    Summarize this node's status for the other nodes, without revealing the names of
    keys in etcd.

    :param lasted: for how many seconds the control loop has been waiting or halted with
        the same reason code.
    """
    warnings = [
        warning.published()
        for warning in report.warnings
        if warning.code.traits.is_gossiped
    ]
    plan = plan_in_force(report.plan, report.loop)
    if plan is not report.plan:
        lasted = inf
    is_news = plan.code != Code.PAUSED.value and lasted >= plan.usual_seconds
    if plan.code and plan.remedy is not None and is_news:
        warnings.append(NodeWarning(plan.code, plan.reason, plan.remedy, is_plan=True))
    # Only the first few are sent: one of each code, and the most urgent first.
    warnings.sort(key=display_order)
    first_by_code = {warning.code: warning for warning in reversed(warnings)}
    warnings.sort(key=lambda warning: warning is not first_by_code[warning.code])
    uptime = report.child.for_seconds if report.child.state == "serving" else None
    complete = target_of(report).complete
    warnings = [
        evolve(
            warning,
            text=complete(warning.text),
            remedy=warning.remedy and complete(warning.remedy),
        )
        for warning in warnings
    ]
    return NodeSummary(
        ready=report.ready,
        details=tuple(warnings),
        jobs=tuple(JobSummary(job.kind, job.stage, job.percent) for job in report.jobs),
        certificates_expire_at=min(
            (certificate.expires_at for certificate in report.certificates),
            default=None,
        ),
        serving_since=None if uptime is None else report.at - timedelta(seconds=uptime),
        adopted=report.child.adopted,
        api=report.api,
        socket=report.node.socket,
        pause=Paused.of(report.pause),
        outlooks=report.cluster.outlooks if report.ready else (),
        made_at=report.at.replace(microsecond=0),
    )


@define(eq=False)
class SteadySummary:
    """Keeps this node's gossiped status summary from changing for trivial reasons."""

    _summary: NodeSummary | None = field(default=None, init=False)
    _made_at: float = field(default=-inf, init=False)
    _code: str | None = field(default=None, init=False)
    _code_since: float = field(default=0.0, init=False)
    _failure: tuple[PlanReport, float] | None = field(default=None, init=False)

    def update(self, report: Report, now: float) -> NodeSummary:
        """
        Return the status summary to gossip: the previous one if little has changed.

        :param now: seconds of the reactor's clock.
        """
        report = evolve(report, plan=self._steady_plan(report, now))
        if report.plan.code != self._code:
            self._code = report.plan.code
            self._code_since = now
        new = summary_of(report, now - self._code_since)
        old = self._summary
        if old and old.serving_since and new.serving_since:
            # It comes from two clocks, so it differs a little each time.
            drift = abs(new.serving_since - old.serving_since).total_seconds()
            new = evolve(new, serving_since=old.serving_since) if drift < 1 else new
        if old is not None and _is_current(old, new, now - self._made_at):
            return old
        self._summary = new
        self._made_at = now
        return new

    def _steady_plan(self, report: Report, now: float) -> PlanReport:
        """The plan, or why etcd failed last if it is only being tried again."""
        plan = report.plan
        if plan.code in (Code.BACKING_OFF.value, Code.GAVE_UP.value):
            self._failure = plan, now
        elif report.child.state == "serving":
            self._failure = None
        elif self._failure and plan.code in (None, Code.STARTING.value):
            failure, seen_at = self._failure
            return failure if now - seen_at < RETRY_SECONDS else plan
        return plan


def _is_current(old: NodeSummary, new: NodeSummary, age: float) -> bool:
    """Whether a summary of this age need not be replaced by a new one."""
    new = evolve(new, made_at=old.made_at)
    if age < RESEND_SECONDS:
        return _without_warning_texts(old) == _without_warning_texts(new)
    return age < STAMP_SECONDS and old == new


def _without_warning_texts(summary: NodeSummary) -> tuple[object, ...]:
    """A summary without its warnings' texts. A remedy changes only with the cause."""
    kinds = [(warning.code, warning.remedy) for warning in summary.details]
    return evolve(summary, details=(), warnings=()), kinds
