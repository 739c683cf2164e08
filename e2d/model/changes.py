"""Changes of etcd's keys, as its database stores them."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable
from typing import NamedTuple

from attrs import frozen

MAX_BACKLOG = 100_000
"""How many revisions a watch may be behind. For each 10,000, etcd reads all that are
left, under a lock that writes need. So the cost grows with their square."""


class Change(NamedTuple):
    """
    A put or a delete of one key. A tuple, since there are thousands a second.

    :param row: etcd's ``KeyValue``, encoded; of a delete it has only the key.
    """

    revision: int
    is_delete: bool
    row: bytes


@frozen
class Changes:
    """
    One change or more, in their order. Only those of one revision may end within it.

    :param leases: the ids of those that the puts name.
    """

    changes: list[Change]
    leases: frozenset[int]


TakeChanges = Callable[[Changes], Awaitable[None]]


def has_hole(changes: Iterable[Change], reached: int) -> bool:
    """Whether changes skip or repeat a revision, after those that reached this one."""
    for each in changes:
        if each.revision - reached not in {0, 1}:
            return True
        reached = each.revision
    return False
