"""
Accepts orders for rolling restarts and defragmentations, and carries them out.

Note [Two keys for a restart]
-----------------------------
One transaction takes two locks, each a key in etcd. The lock in ``/.e2d/restart`` keeps
other restarts out. It has no lease, so it holds for however long its node is down or is
suspended. The `ChangeLock` keeps changes of the membership out. This second lock
expires, so that a member that never comes back can be replaced.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from contextlib import AbstractAsyncContextManager
from functools import partial
from typing import assert_never

from attrs import define, evolve, field

from twisted.logger import Logger
from zope.interface import implementer

from e2d.advice import Advice
from e2d.cluster.membership.requests import RequestRefusal
from e2d.cluster.restarts.orders import (
    DefragPreview,
    preview_defrag,
    with_order,
    without_order,
)
from e2d.cluster.restarts.record import RESTART, RestartRecord, Task, encode_restart
from e2d.cluster.restarts.reported import ReportedRecord
from e2d.cluster.restarts.rules import restart_record
from e2d.cluster.restarts.steps import (
    AbortDefrag,
    DefragSpare,
    ReleaseRestartLock,
    RestartStep,
    StartDefrag,
    StopForRestart,
    Turn,
    WriteRestartRecord,
)
from e2d.cluster.situation import Situation
from e2d.cluster.wording import mebibytes
from e2d.interfaces import (
    ClusterChangeRefused,
    Compare,
    ConfigurationRefused,
    IDefragControl,
    IEtcdClient,
    IEtcdServer,
    Put,
)
from e2d.loop.change_lock import ChangeLock
from e2d.loop.defrag_job import DefragJob
from e2d.loop.handover import Handover
from e2d.loop.membership_changes import StepRefused, accepted, or_refuse
from e2d.model import EtcdRole, MemberID, NodeID, Serving, Starting

CHANGE_LEASE_SECONDS = 60
"""
The TTL, in seconds, of the membership lock that a node takes to restart etcd.

By default etcd is killed 24 s after it was told to stop, and then has to start.
"""

DEFRAG_BYTES_PER_SECOND = 20_000_000
"""
The assumed speed of a defragmentation on a slow disk, in bytes per second.

The membership lock gets a lease that is longer by the time the defragmentation would
take at this speed.
"""

ORDER_ATTEMPTS = 3
"""
The number of attempts to write an operator's request into the record in etcd that
coordinates rolling restarts.

Each restart writes the record twice, with seconds in between.
"""

type TrialReload = Callable[[], AbstractAsyncContextManager[Sequence[str]]]
"""
A function whose context manager reloads the configuration, subject to rollback.

It yields the changed keys that need a restart of e2d itself, or raises
`ConfigurationRefused`. If the block raises, etcd's previous settings are restored.
"""


@define(eq=False, repr=False, kw_only=True)
class RestartRunner:
    """
    Carries out the steps of rolling restarts and defragmentations.

    See Note [Two keys for a restart].

    :param client: a client of this node's own member.
    :param check_fresh: raises `StepRefused` if the decision to take the step is too
        old.
    :param reported: holds the state of the rolling restart while etcd refuses to store
        it.
    :param defrag: runs defragmentations; None where there are none.
    """

    _server: IEtcdServer
    _client: IEtcdClient
    _handover: Handover
    _node_id: Callable[[], NodeID | None]
    _check_fresh: Callable[[], None]
    _reload_configuration: TrialReload
    _reported: ReportedRecord = field(factory=ReportedRecord)
    _defrag: DefragJob | None = None

    async def perform(self, step: RestartStep) -> None:
        """
        Carry out one step of a rolling restart or a defragmentation.

        :raises StepRefused: the step's preconditions no longer hold.
        :raises EtcdError: etcd refused it, or did not answer.
        """
        match step:
            case StopForRestart():
                await self._stop(step)
            case StartDefrag():
                await self._defragment(step)
            case DefragSpare(request):
                await self._job().start_on_spare(request)
            case AbortDefrag(because):
                self._job().abort(because)
            case ReleaseRestartLock():
                _require_unchanged(await self.release(step.record))
                self._reported.note_written(step.record)
            case WriteRestartRecord(record):
                _require_unchanged(await _write(self._client, self._reported, record))
            case _:
                assert_never(step)

    def _job(self) -> DefragJob:
        assert self._defrag is not None
        return self._defrag

    def _lock(self) -> ChangeLock:
        node_id = self._node_id()
        if node_id is None:
            raise StepRefused(
                "this node's id has not been read from its data directory yet"
            )
        # An earlier e2d may have taken the lock with these words: they must not change.
        return ChangeLock(self._client, node_id, "restart its etcd")

    async def release(self, record: RestartRecord) -> bool:
        """Write a record whose lock is free; False if another write came first."""
        if not record.read_only:
            return await self._lock().release_earlier(*_replacing(record))
        await self._lock().revoke_earlier()
        return self._reported.write(record)

    async def _stop(self, step: StopForRestart) -> None:
        await self._reload(step)
        if await self._take_turn(step, CHANGE_LEASE_SECONDS):
            await self._handover.hand_over(step.successor)
            self._check_fresh()
            if step.is_ordered:
                self._server.allow_upgrade()
            self._server.reset_failures()
            await self._server.stop()

    async def _defragment(self, step: StartDefrag) -> None:
        seconds = CHANGE_LEASE_SECONDS + step.in_use_bytes // DEFRAG_BYTES_PER_SECOND
        request = step.request
        if not step.only_asks:
            request = await self._job().possible(request)
        if not await self._take_turn(step, seconds):
            return
        if request.offline:
            await self._handover.hand_over(step.successor)
        elif step.successor is not None:
            await self._client.move_leader(step.successor.member_id)
        await self._require_follower()
        self._check_fresh()
        await self._job().start(request)

    async def _require_follower(self) -> None:
        """
        Refuse the defragmentation if this member still leads other voters.

        A leader that stalls lets leases expire that are being renewed.
        """
        status = await self._client.status()
        members = await self._client.members()
        voters = [member for member in members if member.role is EtcdRole.VOTER]
        if status.leader == status.member_id and len(voters) > 1:
            raise StepRefused("this member is still the leader")

    async def _take_turn(self, step: Turn, seconds: int) -> bool:
        """
        Take the cluster's restart lock; False if other nodes have yet to confirm it.
        """
        locked = evolve(
            step.record,
            holder=step.member.member_id,
            pid=step.pid,
            holder_task=step.reasons[0].task,
        )
        if step.only_asks:
            _require_unchanged(self._reported.write(locked))
            return False
        await self.lock(locked, step.expected_members, seconds)
        return True

    async def lock(
        self,
        locked: RestartRecord,
        expected_members: frozenset[MemberID],
        seconds: int = CHANGE_LEASE_SECONDS,
    ) -> None:
        """
        Write a record whose lock this member holds, and take the membership lock.

        :raises StepRefused: another node came first, or the members have changed.
        """
        if not locked.read_only and not await self._lock().take_or_renew(
            seconds, *_replacing(locked)
        ):
            raise StepRefused(
                "another node is restarting its etcd or changing the membership"
            )
        members = await self._client.members()
        if {member.member_id for member in members} != expected_members:
            raise StepRefused("the membership changed after this step was planned")

    async def _reload(self, step: StopForRestart) -> None:
        """
        Reload the configuration before a restart, and check that etcd can start with
        it.

        If an operator has ordered the rolling restart, an error ends that order, so
        that the operator sees the error on any node.
        """
        try:
            async with self._reload_configuration():
                await self._require_startable(step)
        except ConfigurationRefused as error:
            if step.is_ordered:
                reason = Advice(f"on {step.member.name}, ", error)
                ended = evolve(step.record, ended=reason)
                if await _write(self._client, self._reported, ended):
                    self._reported.note_written(ended)
            raise StepRefused(str(error)) from error

    async def _require_startable(self, step: StopForRestart) -> None:
        if self._server.quota_bytes() < step.least_quota_bytes:
            raise ConfigurationRefused(
                "etcd was not stopped, because it would refuse writes: raise"
                f" etcd.quotaBackendBytes above the {mebibytes(step.least_quota_bytes)}"
                " that are in use"
            )
        if refusal := await restart_refusal(self._server, upgrade=step.is_ordered):
            raise ConfigurationRefused(refusal)


async def restart_refusal(server: IEtcdServer, *, upgrade: bool = False) -> str | None:
    """The reason why a running etcd must not be stopped for a restart, if any."""
    runs = isinstance(server.state(), Starting | Serving)
    problem = await server.restart_problem(upgrade=upgrade) if runs else None
    return problem and Advice("etcd was not stopped: ", problem)


@implementer(IDefragControl)
@define(eq=False, repr=False, kw_only=True)
class RestartOrders:
    """
    Writes an operator's orders for rolling restarts or defragmentations to etcd.

    :param client: a client of this node's own member.
    :param reported: holds the state of rolling restarts while etcd refuses writes.
    :param task: whether restarts or defragmentations are ordered.
    :param situation: takes a turn of the control loop, and returns what it observed.
    :param wake: starts a turn.
    """

    _client: IEtcdClient
    _situation: Callable[[], Awaitable[Situation]]
    _wake: Callable[[], None]
    _reported: ReportedRecord = field(factory=ReportedRecord)
    _task: Task = Task.RESTART
    _log: Logger = field(factory=Logger)

    async def order(self, by: str) -> tuple[int, bool]:
        """
        Order a rolling restart or defragmentation of all members.

        See `e2d.interfaces.IRestartControl.order`.

        :param by: who orders it.
        :return: the order's number, and whether it is new.
        """
        order, written = await self._update(partial(with_order, task=self._task), by)
        if written:
            self._log.info("A {what} was ordered by {by}", what=self._task.noun, by=by)
        return order, written

    async def cancel(self, by: str, order: int | None = None) -> bool:
        """
        Cancel an operator's order for a rolling restart or defragmentation.

        See `e2d.interfaces.IRestartControl.cancel`.
        """
        decide = partial(without_order, order=order, task=self._task)
        _, written = await self._update(decide, by)
        if written:
            self._log.info(
                "The {what} was cancelled by {by}", what=self._task.noun, by=by
            )
        return written

    async def preview(self) -> DefragPreview:
        """Work out what a defragmentation would do; see `IDefragControl.preview`."""
        return accepted(preview_defrag(await self._situation()))

    async def _update(
        self,
        decide: Callable[[Situation, str], RestartRecord | RequestRefusal],
        by: str,
    ) -> tuple[int, bool]:
        for _ in range(ORDER_ATTEMPTS):
            situation = await self._situation()
            record = accepted(decide(situation, by))
            if record == restart_record(situation.observation):
                return record.order, False
            if await or_refuse(_write(self._client, self._reported, record)):
                self._wake()
                return record.order, True
        raise ClusterChangeRefused(
            "other nodes keep updating the state of restarts: run the command again"
        )


def _require_unchanged(written: bool) -> None:
    if not written:
        raise StepRefused("another node or command updated the state of restarts first")


async def _write(
    client: IEtcdClient, reported: ReportedRecord, record: RestartRecord
) -> bool:
    """
    Write the shared state of rolling restarts to etcd; return False if the stored state
    has changed since it was read.

    :param reported: the gossiped copy of that state, which is written instead while
        etcd refuses writes.
    """
    if record.read_only:
        return reported.write(record)
    return (await client.transact(*_replacing(record), [])).succeeded


def _replacing(record: RestartRecord) -> tuple[list[Compare], list[Put]]:
    """
    The conditions and writes for a compare-and-swap of the etcd key that tracks rolling
    restarts.
    """
    unchanged = Compare.holds(RESTART, record.stored)
    return [unchanged], [Put(RESTART, encode_restart(record))]
