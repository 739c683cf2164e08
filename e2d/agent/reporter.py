"""Puts the status of an agent together."""

from __future__ import annotations

from collections.abc import Iterator

from attrs import evolve, frozen

from zope.interface import implementer

from e2d.advice import ELSEWHERE, Advice, Command
from e2d.interfaces import IDaemonView
from e2d.model import Alarm
from e2d.model.codes import Code
from e2d.status.document import status_of
from e2d.status.findings import agent_risk
from e2d.status.report import (
    AgentReport,
    ChildReport,
    ClusterReport,
    RecoveryReport,
    Report,
)
from e2d.status.warnings import StatusWarning
from e2d.support.reporting import BaseReporter


@implementer(IDaemonView)
@frozen(eq=False, repr=False, kw_only=True)
class AgentReporter(BaseReporter):
    """
    Builds a backup agent's status report, with its etcd member and the other agents.
    """

    def report(self) -> Report:
        """Build this agent's current status report; see `IDaemonView.report`."""
        last = self._loop.last_situation()
        observation = None if last is None else last.observation
        status = observation.status if observation else None
        version = status.version if status else None
        url = self._client_url
        state = "serving" if status else "not-answering"
        child = ChildReport(state=state, version=version, client_url=url)  # no process
        members = observation.members if observation else None
        alarms = observation.alarms if observation else None
        cluster = ClusterReport(status=status, members=members, alarms=alarms)
        report = self._begin(child, cluster, "spool and drills")
        agent = AgentReport()
        if observation and observation.keys and observation.agents:
            recovery = RecoveryReport(generation=observation.keys.generation)
            report = evolve(report, recovery=recovery)
            agent = AgentReport(
                others=tuple(other.name for other in observation.agents.all),
                failing=tuple(
                    other.name
                    for other in observation.agents.all
                    if other.fails and not other.gives_way
                ),
            )
        report = self._complete(report, list(_warnings(agent, cluster)))
        risk = agent_risk(status_of(evolve(report, agent=agent)))
        return evolve(report, agent=evolve(agent, risk=risk))


def _warnings(agent: AgentReport, cluster: ClusterReport) -> Iterator[StatusWarning]:
    for alarm, code in ((Alarm.CORRUPT, Code.CORRUPT), (Alarm.NO_SPACE, Code.NO_SPACE)):
        if cluster.raised(alarm) and agent.others is not None:
            text = f"etcd has the alarm {alarm}: backups go on, but none is pruned"
            explain = Command("e2d explain", code.value)
            yield StatusWarning(code, text, remedy=Advice("see ", explain))
    for name in agent.failing or ():
        text = f"the agent {name} cannot write backups"
        yield StatusWarning(
            Code.BACKUP,
            text,
            remedy=Advice("run ", Command("e2d status", where=ELSEWHERE), " there"),
        )
