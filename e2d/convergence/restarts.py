"""
Carries out the steps of a rolling restart, and takes an operator's orders for one.

Note [Two keys for a restart]
-----------------------------
One transaction takes two keys. The lock in ``/.e2d/restart`` keeps other restarts out.
It has no lease, so it holds for however long its node is down or is suspended. The
`ChangeLock` keeps changes of the membership out, also those of an older e2d. That one
expires, so that a member that never comes back can be replaced.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import partial

from attrs import define, evolve, field

from twisted.internet.defer import succeed
from twisted.logger import Logger
from zope.interface import implementer

from e2d.cluster.membership.requests import Refusal
from e2d.cluster.restarts.orders import with_order, without_order
from e2d.cluster.restarts.record import RESTART, RestartRecord, encode_restart
from e2d.cluster.restarts.rules import restart_record
from e2d.cluster.restarts.steps import ReleaseRestartLock, StopForRestart
from e2d.cluster.situation import Situation
from e2d.convergence.change_lock import ChangeLock, key_absent, key_equal
from e2d.convergence.handover import Handover
from e2d.convergence.membership_changes import StepRefused
from e2d.interfaces import (
    ClusterChangeRefused,
    Compare,
    ConfigurationRefused,
    EtcdError,
    IEtcdClient,
    IEtcdServer,
    IRestartControl,
    Put,
)
from e2d.model import NodeID

CHANGE_LEASE_SECONDS = 60
"""By default etcd is killed 24 s after it was told to stop, and then has to start."""

ORDER_ATTEMPTS = 3
"""Each restart writes the record twice, with seconds in between."""


@define(eq=False, kw_only=True)
class RestartRunner:
    """
    Carries out the steps; see Note [Two keys for a restart].

    :param client: of this node's own member.
    :param check_fresh: raises `StepRefused` if this turn's decision is too old.
    :param reload_configuration: raises `ConfigurationRefused` if it has errors.
    :param restart_problem: returns why etcd would not start again, if that is known.
    """

    _server: IEtcdServer
    _client: IEtcdClient
    _handover: Handover
    _node_id: Callable[[], NodeID | None]
    _check_fresh: Callable[[], None]
    _reload_configuration: Callable[[], object]
    _restart_problem: Callable[[], Awaitable[str | None]] = lambda: succeed(None)

    async def perform(self, step: StopForRestart | ReleaseRestartLock) -> None:
        """
        Carry out a step.

        :raises StepRefused: what it was decided from no longer holds.
        :raises EtcdError: etcd refused it, or did not answer.
        """
        node_id = self._node_id()
        if node_id is None:
            raise StepRefused(
                "this node's id has not been read from its data directory yet"
            )
        # An earlier e2d may have taken the lock with these words: they must not change.
        lock = ChangeLock(self._client, node_id, "restart its etcd")
        if isinstance(step, StopForRestart):
            await self._stop(step, lock)
        elif not await lock.release_earlier(*_replacing(step.record)):
            raise StepRefused(
                "the restart record in etcd changed after this step was planned"
            )

    async def _stop(self, step: StopForRestart, lock: ChangeLock) -> None:
        await self._reload(step)
        locked = evolve(step.record, holder=step.member.member_id, pid=step.pid)
        if not await lock.take_or_renew(CHANGE_LEASE_SECONDS, *_replacing(locked)):
            raise StepRefused(
                "another node is restarting its etcd or changing the membership"
            )
        members = await self._client.members()
        if {each.member_id for each in members} != step.expected_members:
            raise StepRefused("the membership changed after this step was planned")
        if len(members) > 1:
            await self._handover.hand_over(step.member.member_id, step.successor)
        self._check_fresh()
        self._server.reset_failures()
        await self._server.stop()

    async def _reload(self, step: StopForRestart) -> None:
        """Errors end the order, so that the operator reads of them on any node."""
        try:
            self._reload_configuration()
        except ConfigurationRefused as error:
            reason = error.reason
        else:
            problem = await self._restart_problem()
            if problem is None:
                return
            reason = (
                f"etcd was not stopped, because it would not start again: {problem}"
            )
        if step.member.member_id in step.record.due:
            ended = f"on {step.member.name}, {reason}"
            await _write(self._client, evolve(step.record, ended=ended))
        raise StepRefused(reason)


@implementer(IRestartControl)
@define(eq=False, kw_only=True)
class RestartOrders:
    """
    Writes orders to etcd.

    :param client: of this node's own member.
    :param situation: takes a turn of the loop, and returns what it has seen.
    :param wake: starts a turn of the loop.
    """

    _client: IEtcdClient
    _situation: Callable[[], Awaitable[Situation]]
    _wake: Callable[[], None]
    _log: Logger = field(factory=Logger)

    async def order(self, by: str) -> tuple[int, bool]:
        """See `IRestartControl.order`."""
        order, written = await self._update(with_order, by)
        if written:
            self._log.info("A rolling restart was ordered by {by}", by=by)
        return order, written

    async def cancel(self, by: str, order: int | None = None) -> bool:
        """See `IRestartControl.cancel`."""
        _, written = await self._update(partial(without_order, order=order), by)
        if written:
            self._log.info("The rolling restart was cancelled by {by}", by=by)
        return written

    async def _update(
        self, decide: Callable[[Situation, str], RestartRecord | Refusal], by: str
    ) -> tuple[int, bool]:
        for _ in range(ORDER_ATTEMPTS):
            situation = await self._situation()
            record = decide(situation, by)
            if isinstance(record, Refusal):
                raise ClusterChangeRefused(record.reason)
            if record == restart_record(situation.observation):
                return record.order, False
            try:
                written = await _write(self._client, record)
            except EtcdError as error:
                raise ClusterChangeRefused(
                    f"{error}; check the cluster with e2d status"
                ) from error
            if written:
                self._wake()
                return record.order, True
        raise ClusterChangeRefused(
            "other nodes keep changing the restart record in etcd: run the command"
            " again"
        )


async def _write(client: IEtcdClient, record: RestartRecord) -> bool:
    """Write the record if it is as it was read."""
    return (await client.transact(*_replacing(record), [])).succeeded


def _replacing(record: RestartRecord) -> tuple[list[Compare], list[Put]]:
    """The condition that the record is as it was read, and the write of it."""
    stored = record.stored
    unchanged = key_absent(RESTART) if stored is None else key_equal(RESTART, stored)
    return [unchanged], [Put(RESTART, encode_restart(record))]
