"""Changes of etcd's keys, as its database stores them."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Awaitable, Callable, Iterable, Sequence
from operator import itemgetter
from typing import NamedTuple

from attrs import frozen

MAX_BACKLOG = 100_000
"""
The maximum number of revisions that a watch of etcd may be behind.

For each 10,000 revisions, etcd reads all that are left, under a lock that writes need.
So the cost grows with the square of the backlog.
"""

_revision_of = itemgetter(0)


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
    A batch of one or more puts and deletes, in etcd's order.

    A batch may end in the middle of a revision only if it has no other revision.

    :param leases: the lease of each change, or 0. It may be empty if none has a lease.
    """

    changes: list[Change]
    leases: list[int]


TakeChanges = Callable[[Changes], Awaitable[None]]


def between(changes: Sequence[Change], after: int, last: int) -> Sequence[Change]:
    """Of changes that are in order, those above one revision and up to another."""
    start = bisect_right(changes, after, key=_revision_of)
    return changes[start : bisect_right(changes, last, key=_revision_of)]


def has_hole(changes: Iterable[Change], reached: int) -> bool:
    """
    Whether these changes of etcd keys, which should continue from revision ``reached``,
    skip a revision or go back.
    """
    for change in changes:
        if change.revision - reached not in {0, 1}:
            return True
        reached = change.revision
    return False
