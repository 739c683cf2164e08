"""Tracks the locks whose ``with`` blocks enclose the current thread or task."""

from __future__ import annotations

from contextvars import ContextVar

from attrs import define

from e2d.e2db.kv.client import Client
from e2d.e2db.kv.stm import Expectation

_FENCES: ContextVar[tuple[Fence, ...]] = ContextVar("e2db fences", default=())


@define(eq=False)
class Fence:
    """
    The condition, put on a client's writes inside a lock's ``with`` block, that the
    lock is still held.

    :param active: false after the block, for tasks that were started in it and go on.
    """

    client: Client
    expectation: Expectation
    active: bool = True


def add_fence(client: Client, expectation: Expectation) -> Fence:
    """
    Make the current thread's or task's writes through ``client`` depend on a lock still
    being held, for as long as the returned `Fence` is active.
    """
    fence = Fence(client, expectation)
    try:
        _FENCES.set((*(other for other in _FENCES.get() if other.active), fence))
    except BaseException:  # see Note [Exceptions from signals]
        fence.active = False
        raise
    return fence


def active_fences(client: Client) -> list[Expectation]:
    """
    The commit conditions for a write that begins now: each of this client's locks whose
    ``with`` block encloses the caller must still be held.
    """
    return [
        fence.expectation
        for fence in _FENCES.get()
        if fence.active and fence.client is client
    ]
