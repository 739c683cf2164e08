"""
Withdraws an order to restore when the command that made it is interrupted.

Note [When an order is withdrawn]

The node that received the order replaces it on its disk with an order to stop. No node
can commit to a restore without that node's promise, and from then on it gives none. If
it is the restorer itself, its commit and the stop would replace the same record, so
only one of the two is written.

But it may already have given its promise to a survivor on another node, which may
commit before it hears of the stop. The outcome is open until that node has withdrawn or
committed.
"""

from __future__ import annotations

from enum import Enum

from attrs import frozen

from e2d.cluster.recovery.orders import give_up
from e2d.cluster.recovery.steps import RecordRecovery
from e2d.cluster.situation import Situation
from e2d.model import OrderKind


@frozen(kw_only=True)
class GivenOrder:
    """
    Identifies a command's order, which is withdrawn if the command is interrupted.

    :param serial: a later command that amends the order raises it, and keeps the id.
    :param after_generation: the order is carried out once a later generation is
        committed.
    """

    order_id: str
    serial: int
    after_generation: int


class Withdrawal(Enum):
    """The outcome of an attempt to withdraw a request to restore."""

    WITHDRAWN = "withdrawn"
    """The order is withdrawn: nothing was restored for it, and nothing will be."""
    PENDING = "pending"
    """The restore is stopped on this node, but another node may have committed it."""
    COMMITTED = "committed"
    """The restore cannot be stopped any more."""
    REPLACED = "replaced"
    """Nothing was withdrawn, since a later command has replaced the order."""


def withdraw(situation: Situation, given: GivenOrder) -> Withdrawal | RecordRecovery:
    """
    Try to withdraw the order of an interrupted command.

    :return: the outcome, or a step that must first record the withdrawal on disk.
    """
    view = situation.recovery
    order = situation.recovery.order
    if view.committed_generation > given.after_generation:
        return Withdrawal.COMMITTED
    if order is not None and order.kind is not OrderKind.STOP:
        # The restorer also raises the serial, when it adds a backup to the order.
        same = order.serial == given.serial or (order.cluster_id and order.snapshot)
        if order.order_id != given.order_id or not same:
            return Withdrawal.REPLACED
        return give_up(
            situation, order, "the command that requested the restore was interrupted"
        )
    promises = view.record.promises
    may_commit = any(
        proposal.ordered and proposal != view.local.proposal for proposal in promises
    )
    return Withdrawal.PENDING if may_commit else Withdrawal.WITHDRAWN
