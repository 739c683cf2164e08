"""Previews an operator's recovery commands, and records them on this node's disk."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import suppress

from attrs import define, field

from twisted.internet.defer import succeed
from twisted.logger import Logger
from zope.interface import implementer

from e2d.advice import Advice, Command
from e2d.cluster.recovery.commands import RecoveryCommand, RecoveryPreview, preview
from e2d.cluster.recovery.passwords import node_that_logs_in, outdated_password
from e2d.cluster.recovery.withdrawing import GivenOrder, Withdrawal, withdraw
from e2d.cluster.situation import Situation
from e2d.interfaces import (
    ClusterChangeRefused,
    IRecoveryControl,
)
from e2d.loop.membership_changes import StepRefused, accepted
from e2d.loop.recovery_steps import RecoveryRunner
from e2d.model import OrderKind

_RESTORES = (OrderKind.SNAPSHOT.value, OrderKind.SURVIVORS.value)

_WITHDRAW_ATTEMPTS = 8
"""
The maximum number of attempts to withdraw a recovery order.

An attempt fails if the recovery's state on disk changes meanwhile, and a running
restore changes it a few times before it commits.
"""


@implementer(IRecoveryControl)
@define(eq=False, repr=False, kw_only=True)
class RecoveryOrders:
    """
    Previews an operator's disaster recovery commands, and records them on disk for the
    control loop.

    :param situation: takes a turn of the control loop, and returns what it observed.
    :param recent: like ``situation``, but may reuse a recent observation to answer
        sooner.
    :param rejected_login: returns a user whose password on this node is wrong, and
        where that password is.
    """

    _situation: Callable[[], Awaitable[Situation]]
    _recent: Callable[[], Awaitable[Situation]] | None = None
    _runner: RecoveryRunner
    _rejected_login: Callable[[], Awaitable[tuple[str, str] | None]] = lambda: succeed(
        None
    )
    _log: Logger = field(factory=Logger)

    async def preview(self, command: RecoveryCommand) -> RecoveryPreview:
        """Work out what a recovery command would do; see `IRecoveryControl.preview`."""
        situation = await (self._recent or self._situation)()
        return await self._preview(situation, command)

    async def _preview(
        self, situation: Situation, command: RecoveryCommand
    ) -> RecoveryPreview:
        previewed = accepted(preview(situation, command))
        other = node_that_logs_in(situation) if previewed.action in _RESTORES else None
        if other and (login := await self._rejected_login()):
            raise ClusterChangeRefused(outdated_password(*login, other))
        return previewed

    async def order(
        self, command: RecoveryCommand, premise: str | None = None
    ) -> RecoveryPreview:
        """
        Record a recovery order, and return its preview; see `IRecoveryControl.order`.

        :param premise: a fingerprint of the preview that the operator confirmed. If
            given, it must still match, or the command is refused.
        """
        situation = await (self._recent or self._situation)()
        previewed = await self._preview(situation, command)
        if previewed.refusal is not None:
            raise ClusterChangeRefused(previewed.refusal)
        if premise not in (None, previewed.premise):
            raise ClusterChangeRefused(
                "the cluster has changed since the preview: run the command again"
            )
        keys = situation.observation.keys
        try:
            if keys and previewed.generation:
                await self._runner.keep(keys, previewed.generation)
            if previewed.record != situation.recovery.record:
                await self._runner.record(situation.recovery.record, previewed.record)
        except StepRefused as error:
            raise ClusterChangeRefused(f"{error}: run the command again") from None
        self._log.warn(
            "Recovery command from {by}: {what}",
            by=command.by,
            what=" ".join(previewed.lines),
        )
        await self._situation()  # from now on the status has the order
        return previewed

    async def withdraw(self, given: GivenOrder) -> Withdrawal:
        """
        Withdraw an operator's request to recover the cluster, because the command that
        made the request was interrupted.

        See `IRecoveryControl.withdraw`.
        """
        situation = await (self._recent or self._situation)()
        for _ in range(_WITHDRAW_ATTEMPTS):
            result = withdraw(situation, given)
            if isinstance(result, Withdrawal):
                return result
            with suppress(StepRefused):  # the loop was first
                await self._runner.record(result.before, result.record)
                self._log.warn(
                    "A restore was cancelled, because the command that requested it"
                    " was interrupted"
                )
            situation = await self._situation()
        raise ClusterChangeRefused(
            Advice(
                "the restore could not be cancelled, because the state of the recovery"
                " keeps changing: check with ",
                Command("e2d status"),
                " whether the recovery is running",
            )
        )
