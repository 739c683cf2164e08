"""The status reporting that the daemon and the backup agent share."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from datetime import datetime
from typing import TYPE_CHECKING

from attrs import evolve, field, frozen

from twisted.internet.interfaces import IReactorTime
from twisted.logger import Logger

from e2d.cluster.backups.cautious import encryption_wait, willing_to_encrypt
from e2d.cluster.situation import Situation
from e2d.cluster.wording import without_changing_numbers
from e2d.interfaces import IFeature
from e2d.model import Job, JobKind
from e2d.model.codes import Code, is_setting
from e2d.status.limits import LimitRule, certificate_usage
from e2d.status.node_status import job_reports
from e2d.status.report import ChildReport, ClusterReport, Decision, NodeReport, Report
from e2d.status.warnings import StatusWarning
from e2d.support.loop_state import LoopState

if TYPE_CHECKING:
    from e2d.status.timeline import Timeline

_log = Logger(namespace="e2d.status")

_GIVES_WAY = (
    "snapshot.encryption is off on this node, so it leaves the backups to the nodes"
    " that encrypt them; switch encryption on"
)
_WRITES_NOTHING = "this node does not encrypt backups, so it writes none for now"


@frozen(eq=False, repr=False, kw_only=True)
class BaseReporter:
    """
    Builds a status report from the control loop's state and each feature's part.

    :param jobs: returns the last job of each kind.
    :param timeline: returns the timeline of the backups, if there is one.
    :param shows: whether a warning belongs in the status.
    """

    _clock: IReactorTime
    _wall_clock: Callable[[], datetime]
    _loop: LoopState
    _node: NodeReport
    _client_url: str
    _jobs: Callable[[], Mapping[JobKind, Job]] = dict
    _features: Sequence[IFeature] = ()
    _timeline: Callable[[], Timeline | None] = lambda: None
    _shows: Callable[[StatusWarning], bool] = lambda _warning: True
    _limit_rule: LimitRule = field(factory=LimitRule, init=False)
    _warned_at: dict[tuple[str, str], datetime] = field(factory=dict, init=False)

    def decisions(self) -> Sequence[Decision]:
        """The control loop's recent decisions, oldest first."""
        return self._loop.decisions.decisions()

    def timeline(self) -> Timeline | None:
        """
        The revisions and times that the backups could restore when the store was last
        listed; None if that is not known.
        """
        return self._timeline()

    def alive(self) -> bool:
        """Whether the control loop is still running, and not stuck."""
        return self._loop.health.stuck(self._clock.seconds()) is None

    def _begin(self, child: ChildReport, cluster: ClusterReport, data: str) -> Report:
        now = self._clock.seconds()
        keys = self._loop.last_keys
        return Report(
            at=self._wall_clock(),
            node=self._node,
            child=child,
            cluster=cluster,
            data=data,
            plan=self._loop.decisions.plan,
            loop=self._loop.health.report(now),
            pause=None,
            safe_to_stop=False,
            jobs=job_reports(self._jobs().values(), now),
            last_snapshot=None if keys is None else keys.snapshot,
            mass_delete=None if keys is None else keys.mass_delete,
        )

    def _complete(self, report: Report, warnings: list[StatusWarning]) -> Report:
        for feature in self._features:
            report = feature.report(report)
            warnings += feature.warnings()
        report = evolve(report, limits=(*report.limits, *certificate_usage(report)))
        warnings += self._limit_rule.warnings(report, warnings)
        situation = self._loop.last_situation()
        shown = [in_cluster(one, situation) for one in warnings if self._shows(one)]
        return evolve(report, warnings=tuple(self._dated(shown, report)))

    def _dated(
        self, warnings: list[StatusWarning], report: Report
    ) -> Iterator[StatusWarning]:
        before = self._warned_at.copy()
        keys = [
            (warning.code.value, without_changing_numbers(warning.text))
            for warning in warnings
        ]
        ended = {
            code: at for (code, text), at in before.items() if (code, text) not in keys
        }
        self._warned_at.clear()
        for key, warning in zip(keys, warnings, strict=True):
            # A failure that replaces another with the same code is the same problem
            # in other words, and keeps its start time.
            code = warning.code.value
            stands = is_setting(code) and warning.code is not Code.RUNNING_OUT
            earlier = None if stands else ended.get(code)
            since = before.get(key) or earlier or report.at.replace(microsecond=0)
            self._warned_at[key] = since
            if warning.code.traits.is_logged and key not in before and earlier is None:
                _log.warn("{code}: {text}", code=code, text=warning.text)
            yield evolve(warning, since=since)


def in_cluster(warning: StatusWarning, situation: Situation | None) -> StatusWarning:
    """Correct a warning about this node's file, if the cluster does not follow that."""
    if warning.code is not Code.NOT_ENCRYPTED or situation is None:
        return warning
    members_encrypt = any(
        setting.key == "snapshot.encryption" and setting.is_on
        for peer in situation.peers
        if peer.alive and peer.state and peer.state.member
        for setting in peer.state.settings
    )
    is_outside = situation.membership is None  # a spare, or without quorum
    if encryption_wait(situation):
        return evolve(warning, text=_WRITES_NOTHING)
    if willing_to_encrypt(situation) or (is_outside and members_encrypt):
        return evolve(warning, text=_GIVES_WAY)
    return warning
