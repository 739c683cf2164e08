"""Takes the restart lock for ``e2d wait --for safe-to-stop --reserve``."""

from __future__ import annotations

from collections import deque

from attrs import define, field

from twisted.internet.defer import DeferredLock
from twisted.logger import Logger

from e2d.advice import Advice, Command
from e2d.cluster.restarts.record import Task
from e2d.cluster.restarts.reservation import has_rebooted, reserved_by
from e2d.cluster.restarts.rules import restart_obstacle, restart_record
from e2d.cluster.situation import Situation
from e2d.interfaces import ClusterChangeRefused, EtcdError, ILoop
from e2d.loop.membership_changes import StepRefused, or_refuse
from e2d.loop.restarts import RestartRunner
from e2d.loop.waiting import NodeChecks
from e2d.model import EtcdRole

_MAX_WITHDRAWN = 32
"""More commands than are interrupted during one turn of the loop."""

_UNKNOWN = Advice(
    "this node cannot read the restart lock in etcd: see ", Command("e2d status")
)


@define(eq=False, repr=False, kw_only=True)
class Reservations:
    """
    Reserves the turn to stop for this node; `e2d.cluster.restarts.reservation` ends it.

    A ``caller`` identifies one run of the command. It may withdraw only a reservation
    that it has made, and that no other run relies on.
    """

    _loop: ILoop
    _checks: NodeChecks
    _runner: RestartRunner
    _log: Logger = field(factory=Logger)
    _requests: DeferredLock = field(factory=DeferredLock, init=False)
    _withdrawn: deque[int] = field(
        factory=lambda: deque(maxlen=_MAX_WITHDRAWN), init=False
    )
    _only_caller: int | None = field(default=None, init=False)
    _last_replaced: tuple[int, int] | None = field(default=None, init=False)

    async def reserve(self, caller: int) -> str | None:
        """
        Take or renew the turn; return why this node may not stop, or None if it may.

        :raises ClusterChangeRefused: the cluster has only this node.
        """
        # Requests share this wait, so they do not pile up behind a slow loop.
        situation = await self._loop.next_situation()
        membership = situation.membership
        if membership and membership.size == len(membership.members) == 1:
            raise ClusterChangeRefused(
                "a cluster of one node is never safe to stop, and has no turn to"
                " reserve: reboot without this command if clients can do without etcd"
            )
        status = situation.observation.status
        votes = status is not None and status.role is EtcdRole.VOTER
        if not (votes and situation.observation.quorum):
            reason = await self._checks.why_needed(situation)
            return reason or await self._checks.why_may_vote(situation)
        async with self._requests:
            reason = await self._checks.why_needed(situation)
            return reason or await self._take(situation, caller)

    async def withdraw(self, caller: int) -> None:
        """
        Give back the turn of a command that was interrupted.

        :raises ClusterChangeRefused: this node may still have the turn.
        """
        self._withdrawn.append(caller)  # its request may still wait for the loop
        async with self._requests:
            if caller != self._only_caller:
                return
            membership = (await self._loop.next_situation()).membership
            if membership is None or membership.observation.keys is None:
                raise ClusterChangeRefused(_UNKNOWN)
            holder = reserved_by(membership)
            if holder is None or not holder.local:
                return
            record = membership.keys.restart.released()
            if not await or_refuse(self._runner.release(record)):
                raise ClusterChangeRefused(
                    "the turn was not given back: the restart lock has just changed"
                )
            self._log.info("The turn to stop was given back unused")
            self._loop.wake()

    async def _take(self, situation: Situation, caller: int) -> str | None:
        if caller in self._withdrawn:
            return "this caller has withdrawn its request"
        if obstacle := _obstacle(situation):
            return obstacle
        membership = situation.membership
        record = restart_record(situation.observation)
        assert membership is not None
        assert record is not None
        # Requests share situations, so this one may not show another caller's yes yet.
        version = record.generation, record.writes
        is_free = record.holder is None and version != self._last_replaced
        is_first = is_free or caller == self._only_caller
        reserved = record.reserved(membership.local_id, situation.observation.boot_id)
        # Even an attempt that fails may have written the lock.
        self._only_caller = caller if is_first else None
        try:
            await self._runner.lock(reserved, membership.member_ids)
        except (StepRefused, EtcdError) as error:
            return f"the turn to stop could not be reserved: {error}"
        self._last_replaced = version
        self._log.info("The turn to stop is reserved for this node until its reboot")
        self._loop.wake()
        return None


def _obstacle(situation: Situation) -> str | None:
    """Why a voter that the quorum can spare may not take the restart lock."""
    membership = situation.membership
    record = restart_record(situation.observation)
    local = None if membership is None else membership.find(membership.local_id)
    if membership is None or record is None or local is None:
        return _UNKNOWN
    if record.holder == local.member_id:
        if not record.is_reserved or has_rebooted(record, situation.observation):
            return f"this member is not back from {record.absence}"
    elif record.due:
        return f"a {record.task.noun} is under way"
    return restart_obstacle(local, Task.RESTART, record, membership)
