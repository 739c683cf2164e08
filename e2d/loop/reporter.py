"""Builds the daemon's status report from the last turn and from each feature."""

from __future__ import annotations

from collections.abc import Callable, Iterator

from attrs import define, evolve, field, frozen

from zope.interface import implementer

from e2d.cluster.backups.old_pruners import old_pruners
from e2d.cluster.backups.stored_voters import stored_voters_warnings
from e2d.cluster.damage import restoring_remedy
from e2d.cluster.diagnosis.causes import nobody_is_reached, own_problems
from e2d.cluster.diagnosis.clocks import CLOCK_REMEDY, PeerClocks
from e2d.cluster.diagnosis.releases import old_release_warning
from e2d.cluster.diagnosis.settings import differences, has_dropped_store, is_lasting
from e2d.cluster.diagnosis.tls import certificate_warnings
from e2d.cluster.diagnosis.unserved import stalled_warnings
from e2d.cluster.membership.confirmed import unconfirmed_warnings
from e2d.cluster.membership.joining import refusals, spares_warning
from e2d.cluster.membership.size import size_warning
from e2d.cluster.observation import Observation
from e2d.cluster.peers import own_data
from e2d.cluster.restarts.reservation import reserved_by, reserved_by_other
from e2d.cluster.situation import Situation
from e2d.cluster.stopping import safe_to_stop
from e2d.interfaces import IDaemonView, IEtcdServer, IGossipRing
from e2d.loop.act import StepRunner
from e2d.model import RingView, Serving, format_id
from e2d.model.codes import Code
from e2d.model.etcd import line_text
from e2d.model.summary import NodeSummary
from e2d.status.node_status import (
    child_report,
    cluster_report,
    describe_data,
)
from e2d.status.order_status import recovery_report, recovery_warnings, restart_report
from e2d.status.report import ChildReport, Report, SettingsReport
from e2d.status.ring_report import RingReport
from e2d.status.ring_status import Absences, ring_report, ring_warnings
from e2d.status.settings_status import difference_warning, dropped_store_warning
from e2d.status.summary import SteadySummary, other_nodes
from e2d.status.warnings import StatusWarning, choices, coded
from e2d.support.reporting import BaseReporter


@define(eq=False, repr=False)
class _TurnReport:
    """Holds the report of a turn for one further use."""

    _situation: Situation | None = None
    _report: Report | None = None

    def keep(self, situation: Situation | None, report: Report) -> None:
        """Keep the report about a situation."""
        self._situation = situation
        self._report = report

    def take(self, situation: Situation | None) -> Report | None:
        """Remove the report, and return it if it is about this situation."""
        report = self._report
        self._report = None
        return report if situation is self._situation else None


@implementer(IDaemonView)
@frozen(eq=False, repr=False, kw_only=True)
class Reporter(BaseReporter):
    """
    Builds the status report of a node that runs etcd, including its gossip ring.

    :param node: without its name and id, which the loop finds out.
    :param binary: returns the configured etcd binary, which a reload may change.
    :param ring: None where this node does not gossip.
    """

    _step_runner: StepRunner
    _server: IEtcdServer
    _peer_url: str
    _binary: Callable[[], str] = lambda: "etcd"
    _ring: IGossipRing | None = None
    _summary: SteadySummary = field(factory=SteadySummary, init=False)
    _clocks: PeerClocks = field(factory=PeerClocks, init=False)
    _absences: Absences = field(factory=Absences, init=False)
    _turn_report: _TurnReport = field(factory=_TurnReport, init=False)

    def report(self) -> Report:
        """Build this node's current status report; see `IDaemonView.report`."""
        report = self._own_report()
        return self._complete(report, list(self._warnings(report)))

    def turn_report(self) -> Report:
        """Build the report for a turn's events, and keep it for the turn's summary."""
        report = self.report()
        self._turn_report.keep(self._loop.last_situation(), report)
        return report

    def summary(self) -> NodeSummary:
        """The summary of this node's status that the other nodes display."""
        report = self._turn_report.take(self._loop.last_situation())
        if report is None or self._loop.health.problem(self._clock.seconds()):
            report = self.report()
        decisions = self.decisions()
        last_plan = decisions[-1].plan if decisions else None
        # A summary precedes its turn's steps, so only the turn before shows a failure.
        if last_plan and last_plan.code == Code.STEP_FAILED.value and report.plan.steps:
            report = evolve(report, plan=last_plan)
        return self._summary.update(report, self._clock.seconds())

    def _own_report(self) -> Report:
        situation = self._loop.last_situation()
        now = self._clock.seconds()
        observation = None if situation is None else situation.observation
        view = None if self._ring is None else self._ring.view()
        cluster = cluster_report(situation, self._step_runner.changes)
        child = self._child_report(now, observation)
        if situation is not None and (remedy := restoring_remedy(situation)):
            child = evolve(child, remedy=remedy)
        report = evolve(
            self._begin(child, cluster, "not read yet"),
            ring=None if view is None else self._ring_report(view, now, observation),
        )
        if situation is None:
            return report
        latest = situation.observation
        ring = () if view is None else view.members or ()
        holder = reserved_by(situation.membership)
        return evolve(
            report,
            node=evolve(self._node, name=latest.local_name, node_id=latest.node_id),
            data=describe_data(latest.data),
            data_kind=own_data(latest, situation.policy)[0],
            pause=situation.pause,
            safe_to_stop=report.loop.problem is None
            and reserved_by_other(situation.membership) is None
            and safe_to_stop(situation, ring),
            reserved_by=None if holder is None else holder.member.name,
            recovery=recovery_report(situation, self._step_runner.restores),
            restart=restart_report(situation),
            settings=SettingsReport(
                differences=tuple(differences(situation)),
                old_pruners=old_pruners(situation),
            ),
            other_nodes=other_nodes(situation.peers, ring),
        )

    def _warnings(self, report: Report) -> Iterator[StatusWarning]:
        yield from choices(Code.ETCD, *self._server.standing_warnings())
        yield from coded(Code.ETCD, *self._server.warnings())
        yield from coded(Code.NODE_FAILURE, *self._server.failures())
        yield from coded(Code.NOT_RECORDED, self._step_runner.warning)
        yield from ring_warnings(report.ring)
        if (situation := self._loop.last_situation()) is not None:
            if (members := situation.membership) is not None:
                yield from coded(Code.STALLED, *stalled_warnings(members))
                yield from coded(Code.UNREACHABLE, *own_problems(members))
                yield from coded(Code.NO_CLIENT_SERVED, *nobody_is_reached(members))
                sizes = size_warning(members), spares_warning(members)
                ignored = unconfirmed_warnings(members)
                yield from coded(Code.SIZE, *ignored, *sizes)
                yield from (
                    StatusWarning(refusal.code, refusal.reason, remedy=refusal.remedy)
                    for refusal in refusals(members)
                    if members.is_coordinator and refusal.reason != report.plan.reason
                )
            yield from coded(Code.VOTERS_OUTDATED, *stored_voters_warnings(situation))
            yield from coded(Code.OLD_RELEASE, old_release_warning(situation))
            if has_dropped_store(situation):
                yield dropped_store_warning()
            for text in self._clocks.warnings(situation):
                yield StatusWarning(Code.CLOCK, text, remedy=CLOCK_REMEDY)
            for difference in report.settings.differences:
                if is_lasting(difference, situation):
                    yield difference_warning(difference)
            findings = certificate_warnings(situation.observation, report.plan.code)
            yield from coded(Code.CERTIFICATE_FAULT, *findings)
            yield from recovery_warnings(situation, report.plan.code)
            problem = situation.observation.aside_problem
            yield from coded(Code.CANNOT_SET_ASIDE, problem)

    def _ring_report(
        self, view: RingView, now: float, observation: Observation | None
    ) -> RingReport:
        local = None if observation is None else observation.local_name
        if view.members is None or observation is None:
            return ring_report(view, now, local)
        names = {member.name for member in view.members}
        departed = [
            member
            for member in observation.gossip or ()
            if not member.gossip_state.live and member.name not in names
        ]
        view = evolve(view, members=(*view.members, *departed))
        answered_at: dict[str | None, float] = {
            format_id(member_id): observation.now
            for member_id, answer in observation.answers.items()
            if answer
        }
        return self._absences.timed(ring_report(view, now, local), answered_at, now)

    def _child_report(self, now: float, observation: Observation | None) -> ChildReport:
        child = self._server.state()
        installed = self._server.version()
        version = None if installed is None else str(installed)
        if observation and observation.status and isinstance(child, Serving):
            version = observation.status.version
        wanted = self._server.wanted_line()
        identity = ChildReport(
            binary=self._binary(),
            version=version,
            wanted_line=None if wanted is None else line_text(wanted),
            client_url=self._client_url,
            peer_url=self._peer_url,
            starts=self._step_runner.starts,
        )
        return child_report(child, now, identity)
