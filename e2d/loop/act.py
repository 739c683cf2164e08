"""
Carries out the steps that the control loop has planned, in order.

Time passes between a decision and its steps. So each step first checks that what it was
decided from still holds, and is refused if it doesn't.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import assert_never

from attrs import define, evolve, field

from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater

from e2d.advice.problem import Problem
from e2d.cluster.describing import describe
from e2d.cluster.etcd_keys import leaving_key
from e2d.cluster.recovery.steps import RecoveryStep
from e2d.cluster.restarts.steps import RestartStep
from e2d.cluster.steps import (
    AbandonBootstrap,
    AddMember,
    ClearLeaving,
    EnableAuth,
    EndDaemon,
    FinishSwap,
    ForgetMembers,
    Halt,
    JoinCluster,
    MoveLeader,
    Plan,
    PromoteLearner,
    RecordBootstrap,
    RecordCluster,
    RecordLineage,
    RecordMember,
    RemoveMember,
    RestartMember,
    SetAside,
    StartCluster,
    Step,
    UpdatePeerURL,
    Wait,
)
from e2d.interfaces import (
    DataDirectoryError,
    EtcdError,
    IEtcdClient,
    IEtcdDataDirectory,
    IEtcdServer,
)
from e2d.loop.membership_changes import MembershipChanger, StepRefused
from e2d.loop.recovery_steps import RecoveryRunner
from e2d.loop.restarts import RestartRunner
from e2d.model import (
    Absent,
    BootstrapProposal,
    Empty,
    EtcdStart,
    EtcdStatus,
    HoldsMember,
    InitialState,
    MemberID,
    NeverWritten,
    NodeName,
    format_id,
)

DONE = "done"
NOTHING_TO_DO = "nothing to do"

_DATA_CHANGED = "the data directory changed after this step was planned"
_BOOTSTRAP_CHANGED = "the state of the bootstrap changed after this step was planned"

_IGNORED_BY_ETCD = "e2d"
"""
The placeholder for etcd's initial cluster token when a member joins or restarts.

etcd uses the token for new clusters only, and not if it has data.
"""

START_INTERVAL_SECONDS = 0.2
"""
Seconds between the first starts of a new cluster's etcds.

A starting etcd asks the others whether it was a member before
(``isMemberBootstrapped`` in ``server/etcdserver/cluster_util.go``). At that time it
listens itself, but doesn't answer yet. So etcds that start at the same moment wait for
each other, a second for each.
"""


class StepFailed(Exception):
    """
    A step of the control loop's plan could not be carried out.

    :param reason: the cause, in one line.
    """

    def __init__(self, step: Step, reason: str) -> None:
        super().__init__(f"failed while {describe(step)}: {reason}")
        self.step = step


@define(eq=False, repr=False, kw_only=True)
class StepRunner:
    """
    Carries out the steps that the control loop has planned, such as starting etcd.

    Nothing else in the loop changes etcd, the disk or the cluster.

    :param stop_with_failure: ends the daemon with an exit code that says that something
        failed; its argument is the reason.
    :param recovery: None where nothing is ever restored.
    :param restarts: None where no rolling restart is ever due.
    :param enable_auth: None where authentication is never declared.
    :ivar starts: how often etcd was started or adopted.
    :ivar recorded_member: the member that was last recorded on disk as living here.
    :ivar warning: why the last start could not be recorded; None: it was.
    """

    _clock: IReactorTime
    _server: IEtcdServer
    _directory: IEtcdDataDirectory
    _client: IEtcdClient
    _changer: MembershipChanger
    _peer_url: str
    _stop_with_failure: Callable[[str], None]
    _recovery: RecoveryRunner | None = None
    _restarts: RestartRunner | None = None
    _enable_auth: Callable[[], Awaitable[None]] | None = None
    starts: int = field(default=0, init=False)
    recorded_member: MemberID | None = field(default=None, init=False)
    warning: Problem | None = field(default=None, init=False)

    @property
    def changes(self) -> dict[str, int]:
        """The number of membership changes that this node has made, by kind."""
        return self._changer.changes

    @property
    def restores(self) -> int:
        """The number of times that this node has restored its cluster."""
        return 0 if self._recovery is None else self._recovery.restores

    def begin_turn(self) -> None:
        """Record when a turn begins, so that a stale membership change is refused."""
        self._changer.begin_turn()

    async def perform(self, plan: Plan) -> str:
        """
        Carry out the steps of the control loop's plan, up to the first that fails.

        :return: `DONE` or `NOTHING_TO_DO`.
        :raises StepFailed: a step could not be done; those after it were not tried.
        """
        outcome = NOTHING_TO_DO
        for step in plan.steps:
            try:
                outcome = await self._perform(step)
            except (StepRefused, DataDirectoryError, EtcdError) as error:
                raise StepFailed(step, str(error)) from error
        return outcome

    async def adopt(self) -> bool:
        """
        Adopt an etcd that an earlier e2d left running here, if there is one.

        This is done even if the data directory is `Unreadable`: the process is
        recognised without the data, and its cluster needs a member that runs. Left
        alone, the process would be unsupervised, and would outlive e2d.

        :return: whether e2d has looked for such an etcd. If False, call this again in
            the next turn.
        """
        if not isinstance(self._server.state(), Absent):
            return True  # e2d has started one since
        try:
            # The supervisor compares the member that answers with the one on disk.
            await self._directory.examine(self._clock.seconds())
        except DataDirectoryError:
            return False  # the observation of this turn reports the same error
        if await self._server.adopt():
            self.starts += 1
        return True

    async def _perform(self, step: Step) -> str:  # noqa: C901, PLR0912, PLR0915 - a case for each kind
        match step:
            case Wait() | Halt():
                return NOTHING_TO_DO
            case AddMember() | PromoteLearner() | RemoveMember() | UpdatePeerURL():
                await self._changer.change(step)
            case RecordCluster():
                await self._changer.record(step)
            case RecordLineage():
                await self._changer.record_lineage(step)
            case MoveLeader():
                await self._client.move_leader(step.target)
            case ClearLeaving():
                await self._client.delete(leaving_key(step.member_id), None)
            case ForgetMembers():
                await self._changer.forget(step)
            case RecordBootstrap():
                await self._record_bootstrap(step)
            case AbandonBootstrap():
                await self._abandon_bootstrap(step)
            case SetAside():
                await self._set_aside(step)
            case FinishSwap():
                await self._directory.finish_swap()
            case RecordMember():
                await self._record_member(step)
            case StartCluster():
                await self._start_cluster(step)
            case EnableAuth():
                assert self._enable_auth is not None
                await self._enable_auth()
            case JoinCluster():
                await self._join_cluster(step)
            case RestartMember():
                await self._restart_member(step)
            case _ if isinstance(step, RecoveryStep):
                assert self._recovery is not None
                await self._recovery.perform(step)
            case _ if isinstance(step, RestartStep):
                assert self._restarts is not None
                await self._restarts.perform(step)
            case EndDaemon():
                self._stop_with_failure(step.reason)
                return NOTHING_TO_DO
            case _:
                assert_never(step)
        return DONE

    async def _record_bootstrap(self, step: RecordBootstrap) -> None:
        if await self._directory.bootstrap_record() != step.before:
            raise StepRefused(_BOOTSTRAP_CHANGED)
        proposal = step.record.proposal
        if proposal is not None:
            own_id = await self._directory.node_id()
            for member in proposal.members:
                if member.node_id == own_id:
                    # The proposal fixes the name, also for starts after a restart.
                    await self._directory.record_name(member.name)
        await self._directory.record_bootstrap(step.record)

    async def _start_cluster(self, step: StartCluster) -> None:
        proposal = step.record.proposal
        assert proposal is not None
        await self._wait_for_turn(proposal)
        data = await self._directory.examine(self._clock.seconds())
        match data:
            case Empty():
                pass
            case NeverWritten(start=BootstrapProposal() as started) if (
                started.proposal_id == proposal.proposal_id
            ):  # the same start once more
                proposal = _with_current_name(proposal, step)
            case _:
                raise StepRefused(_DATA_CHANGED)
        await self._directory.record_name(step.name)
        # On disk before the first exec: from here on, empty means lost.
        # See "Lost is not new" in docs/internals/safety.rst.
        await self._directory.record_bootstrap(evolve(step.record, proposal=proposal))
        start = EtcdStart(
            name=step.name,
            peers=proposal.peers,
            token=proposal.proposal_id,
            state=InitialState.NEW,
            quarantined=step.quarantined,
        )
        await self._start(start)

    async def _wait_for_turn(self, proposal: BootstrapProposal) -> None:
        """
        Delay this node's first start of etcd, so that a new cluster's members start one
        after another.

        The node that proposed the cluster starts first, since it is the first to know
        that all have agreed.
        """
        own_id = await self._directory.node_id()
        others = [
            node_id for node_id in proposal.node_ids if node_id != proposal.proposer
        ]
        if own_id in others:
            position = 1 + others.index(own_id)
            await deferLater(self._clock, START_INTERVAL_SECONDS * position)

    async def _join_cluster(self, step: JoinCluster) -> None:
        joining = step.joining
        await self._directory.record_name(step.name)
        # On disk before the exec, as for a new cluster. Refused where there is data.
        await self._directory.record_joining(joining)
        peers = tuple(
            (step.name if url == self._peer_url else name, url)
            for name, url in joining.peers
        )
        start = EtcdStart(
            name=step.name,
            peers=peers,
            token=_IGNORED_BY_ETCD,
            state=InitialState.EXISTING,
            passwords_only=step.passwords_only,
        )
        await self._start(start)

    async def _abandon_bootstrap(self, step: AbandonBootstrap) -> None:
        proposal = (await self._directory.bootstrap_record()).proposal
        if proposal is None or proposal.proposal_id != step.proposal_id:
            raise StepRefused(_BOOTSTRAP_CHANGED)
        # An etcd that had quorum here isn't stopped, whatever other nodes report.
        await self._directory.check_can_abandon_bootstrap()
        await self._server.stop()
        await self._directory.abandon_bootstrap()

    async def _set_aside(self, step: SetAside) -> None:
        data = await self._directory.examine(self._clock.seconds())
        if not (isinstance(data, HoldsMember) and data.member_id == step.member_id):
            raise StepRefused(_DATA_CHANGED)
        if step.rollback is not None and data.last_entry not in {
            None,
            step.rollback.last_entry,
        }:
            raise StepRefused(
                "etcd's write-ahead log changed after this step was planned"
            )
        await self._directory.check_can_set_aside()
        await self._server.stop()
        reason = "removed" if step.rollback is None else "set-back"
        await self._directory.set_aside("replaced" if step.replaced else reason)

    async def _restart_member(self, step: RestartMember) -> None:
        data = await self._directory.examine(self._clock.seconds())
        if not (isinstance(data, HoldsMember) and data.member_id == step.member_id):
            raise StepRefused(_DATA_CHANGED)
        await self._record_before_start(step.name, data)
        # EXISTING: if the data vanishes right now, etcd must not create a new cluster.
        start = EtcdStart(
            name=step.name,
            peers=((step.name, self._peer_url),),
            token=_IGNORED_BY_ETCD,
            state=InitialState.EXISTING,
            quarantined=step.quarantined,
            checked=step.checked,
            passwords_only=step.passwords_only,
        )
        await self._start(start)

    async def _record_before_start(self, name: NodeName, data: HoldsMember) -> None:
        """
        Record on disk that this node has an etcd member, before etcd starts.

        From then on, an empty data directory means that data was lost.

        If this node took part in bootstrapping the cluster, only its name is written,
        since the bootstrap has a record of its own. A bootstrap may still be abandoned,
        whereas a recorded member never is.

        If the record can't be written, the member starts all the same: etcd can serve
        on a full disk.
        """
        try:
            await self._directory.record_name(name)
            if not (await self._directory.bootstrap_record()).started:
                await self._directory.record_member(evolve(data, name=name))
        except DataDirectoryError as error:
            problem = Problem.of(error)
            self.warning = Problem(
                f"{problem.text}; etcd is started anyway, but until this file can be"
                " written, e2d would mistake a loss of the data for a new node",
                problem.remedy,
            )
        else:
            self.warning = None

    async def _start(self, start: EtcdStart) -> None:
        self.starts += 1
        await self._server.start(start)

    async def _record_member(self, step: RecordMember) -> None:
        status = await self._client.status()
        if status.member_id != step.member_id:
            raise StepRefused(
                "a different member now answers at this node's client address"
            )
        await self._check_is_ours(status)
        name = await self._directory.node_name()
        await self._directory.record_member(
            HoldsMember(
                member_id=status.member_id, cluster_id=status.cluster_id, name=name
            )
        )
        self.recorded_member = status.member_id

    async def _check_is_ours(self, status: EtcdStatus) -> None:
        """
        Raise `StepRefused` unless the etcd that answers is the member in the data
        directory.

        Another etcd may have taken the client port before ours did.
        """
        data = await self._directory.examine(self._clock.seconds())
        if not isinstance(data, HoldsMember):
            raise StepRefused(
                "etcd answers, but its write-ahead log cannot be read yet"
            )
        answers = (status.cluster_id, status.member_id)
        if answers != (data.cluster_id, data.member_id):
            raise StepRefused(
                f"another etcd (member {format_id(status.member_id)}) answers at this"
                " node's client address, but the data directory belongs to member"
                f" {format_id(data.member_id)}: stop that etcd, or change clientAddr"
            )


def _with_current_name(
    proposal: BootstrapProposal, step: StartCluster
) -> BootstrapProposal:
    """
    Update a one-member bootstrap proposal to this node's current name and peer URL.

    Both may change until etcd first writes data: no write was acknowledged, and no
    other node knows them.
    """
    if len(proposal.members) > 1:
        return proposal
    (member,) = proposal.members
    return evolve(
        proposal, members=(evolve(member, name=step.name, peer_url=step.peer_url),)
    )
