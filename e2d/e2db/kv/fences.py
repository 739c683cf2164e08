"""The locks in whose ``with`` blocks the present thread or task is."""

from __future__ import annotations

from contextvars import ContextVar

from attrs import define

from e2d.e2db.kv.client import Client
from e2d.e2db.kv.stm import Expectation

_FENCES: ContextVar[tuple[Fence, ...]] = ContextVar("e2db fences", default=())


@define(eq=False)
class Fence:
    """
    A condition of the writes through a client.

    :param active: false after the block, for tasks that were started in it and go on.
    """

    client: Client
    expectation: Expectation
    active: bool = True


def add_fence(client: Client, expectation: Expectation) -> Fence:
    """Put a condition on the writes of this context, as long as the fence is active."""
    fence = Fence(client, expectation)
    _FENCES.set((*(each for each in _FENCES.get() if each.active), fence))
    return fence


def active_fences(client: Client) -> list[Expectation]:
    """The conditions of a write that begins now."""
    return [
        each.expectation
        for each in _FENCES.get()
        if each.active and each.client is client
    ]
