"""
Carries out the steps of a cluster's disaster recovery, and starts their background
jobs.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import partial
from typing import assert_never

from attrs import define, evolve, field

from twisted.internet.defer import DeferredLock
from twisted.logger import Logger

from e2d.advice import Command
from e2d.cluster.etcd_keys import RESTORED, ClusterKeys
from e2d.cluster.jobs import kind_of
from e2d.cluster.recovery.steps import (
    ClearVolatile,
    CompareKeys,
    DiscardRestore,
    InstallRestored,
    JobRequest,
    RaiseNoSpace,
    RecordRecovery,
    RecoveryStep,
    Salvage,
    Salvaged,
    StartJob,
    StopEtcd,
)
from e2d.interfaces import (
    EtcdError,
    IClaims,
    IEtcdClient,
    IEtcdDataDirectory,
    IEtcdPeers,
    IEtcdServer,
    IRestorer,
    JobFailed,
    ReportProgress,
)
from e2d.loop.membership_changes import StepRefused
from e2d.loop.restarts import restart_refusal
from e2d.model import (
    Alarm,
    EtcdMember,
    FoundingClaim,
    JobProgress,
    RecoveryRecord,
    RestoreClaim,
    RestorePhase,
    RestoreProposal,
    RestoreRequest,
)
from e2d.support.jobs import JobRunner
from e2d.support.operations.first_write import mark_restored
from e2d.support.operations.keeping import begin_kept_generation
from e2d.support.services import for_each


@define(eq=False, repr=False, kw_only=True)
class RecoveryRunner:
    """
    Carries out the steps of a cluster's disaster recovery.

    :param client: a client of this node's own member.
    :param claims: None if there is no store.
    :param salvage: does the job `Salvage`; None if there is no store.
    :ivar restores: how often restored data was put in its place.
    """

    _server: IEtcdServer
    _directory: IEtcdDataDirectory
    _client: IEtcdClient
    _peers: IEtcdPeers
    _jobs: JobRunner
    _restorer: IRestorer
    _claims: IClaims | None
    _salvage: Callable[[Salvage], Awaitable[Salvaged]] | None = None
    _log: Logger = field(factory=Logger)
    _lock: DeferredLock = field(factory=DeferredLock, init=False)
    restores: int = field(default=0, init=False)

    async def perform(self, step: RecoveryStep) -> None:
        """
        Carry out one step of a cluster's disaster recovery.

        :raises StepRefused: the step's preconditions no longer hold. Errors of etcd
            and of the data directory are passed on.
        """
        match step:
            case RecordRecovery():
                if step.stops_etcd:
                    await self._stop_for(step.record)
                await self.record(step.before, step.record)
            case StopEtcd():
                await self._stop(step)
            case StartJob(request):
                self._jobs.start(
                    kind_of(request), request, partial(self._work, request)
                )
            case InstallRestored():
                await self._install(step.proposal)
            case ClearVolatile():
                await self._clear_volatile(step)
            case RaiseNoSpace(member_id):
                await self._client.raise_alarm(member_id, Alarm.NO_SPACE)
            case _:
                assert_never(step)

    async def keep(self, keys: ClusterKeys, generation: int) -> None:
        """
        Record an operator's choice of this serving cluster over its rivals.

        :raises StepRefused: etcd failed, or its keys are no longer ``keys``.
        """
        try:
            if not await begin_kept_generation(self._client, keys, generation):
                raise StepRefused("the cluster has just begun another generation")
        except EtcdError as error:
            raise StepRefused(f"etcd did not record the choice ({error})") from None

    async def record(self, before: RecoveryRecord, after: RecoveryRecord) -> None:
        """
        Replace the state of disaster recovery on disk, for the control loop or for an
        operator's command.

        :raises StepRefused: the record on disk is no longer ``before``.
        """
        async with self._lock:
            if await self._directory.recovery_record() != before:
                raise StepRefused("the recovery state was changed concurrently")
            await self._directory.record_recovery(after)

    async def _stop_for(self, record: RecoveryRecord) -> None:
        await self._directory.check_can_set_aside()
        # Over damaged data etcd is down, and a stop would forget why.
        if not (record.promises and record.promises[-1].damage):
            await self._server.stop()

    async def _stop(self, step: StopEtcd) -> None:
        if step.only_if_startable and (refusal := await restart_refusal(self._server)):
            raise StepRefused(refusal)
        await self._server.stop()

    async def _install(self, proposal: RestoreProposal) -> None:
        await self._server.stop()
        installed = await self._directory.install_restored(proposal)
        self._server.reset_failures()
        before = await self._directory.recovery_record()
        phase = RestorePhase.QUARANTINE if installed else None
        await self.record(before, evolve(before, phase=phase, order=None))
        if not installed:
            raise StepRefused("the restored data is no longer on disk")
        self.restores += 1

    async def _clear_volatile(self, step: ClearVolatile) -> None:
        proposal = step.proposal
        status = await self._client.status()
        if status.cluster_id != proposal.cluster_id:
            raise StepRefused(
                "the etcd at this node's client address is not the restored cluster"
            )
        await mark_restored(self._client, proposal, step.now_at)

    # -- jobs -----------------------------------------------------------------------

    async def _work(self, request: JobRequest, progress: ReportProgress) -> object:
        match request:
            case RestoreRequest():
                return await self._restorer.prepare(request, progress)
            case DiscardRestore():
                progress(JobProgress("cleaning up"))
                await self._restorer.discard()
                return True
            case RestoreClaim() | FoundingClaim():
                assert self._claims is not None
                progress(JobProgress("writing to the snapshot store"))
                return await self._claims.claim(request)
            case CompareKeys():
                progress(JobProgress("hashing the members' keys"))
                return await self._compare(request)
            case Salvage():
                assert self._salvage is not None
                progress(JobProgress("checking the database"))
                return await self._salvage(request)
            case _:
                assert_never(request)

    async def _compare(self, request: CompareKeys) -> tuple[str, ...]:
        """The names of the members whose keys differ from this member's."""
        hashes: dict[int, tuple[int, int]] = {}

        async def ask(member: EtcdMember) -> None:
            is_own = member.member_id == status.member_id
            client = self._client if is_own else self._client_of(member)
            await client.get(RESTORED)  # once it answers, it has that revision
            hashes[member.member_id] = await client.hash_kv(status.revision)

        try:
            status = await self._client.status()
            members = await self._client.members()
            wanted = request.member_ids | {status.member_id}
            asked = [member for member in members if member.member_id in wanted]
            # A hash stalls its member, so they take turns. But if that fails twice,
            # they may be too slow for it: a compaction always comes between them.
            together = self._jobs.jobs()[kind_of(request)].failures > 1
            if together:
                self._log.warn(
                    "Hashing the keys on all members at once, because hashing one at a"
                    " time failed. Writes may wait for up to five seconds a gigabyte"
                )
            await for_each(asked, ask, len(asked) if together else 1)
        except EtcdError as error:
            raise JobFailed(str(error)) from None
        if len({compacted for _, compacted in hashes.values()}) > 1:
            raise JobFailed("etcd is compacting; the keys will be compared later")
        own = hashes[status.member_id]
        differing = [member.name for member in asked if hashes[member.member_id] != own]
        if differing:
            self._log.error(
                "After the restore, the keys on {names} differ from those on this"
                " member: replace those members with {replace}",
                replace=Command("e2d member replace NAME"),
                names=", ".join(differing),
            )
        return tuple(differing)

    def _client_of(self, member: EtcdMember) -> IEtcdClient:
        client = self._peers.client(member.client_urls)
        if client is None:
            raise JobFailed(f"{member.name} has no client URL that this node can use")
        return client
