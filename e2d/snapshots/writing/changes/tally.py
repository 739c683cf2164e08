"""
Follows the number of keys through the change log, to notice a mass delete. Pure.

Note [Counting keys]
--------------------
To count its keys, etcd walks its whole index, under a lock that each write needs. It
also cannot count at a compacted revision. But the change log has each create and each
delete. Their *balance* differs from the number of keys by a constant, so one count
gives that number at all revisions, earlier and later. It is asked for only when the
balance has fallen by `MANY_KEYS`, which it does not where keys merely come and go.

A *fall* begins with a delete, and goes on while the balance keeps dropping. So a delete
that takes minutes is measured from its start.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable
from datetime import datetime, timedelta

from attrs import define, evolve, field, frozen

from e2d.archive.names import ClusterFolder
from e2d.archive.rows import is_first_version, key_in
from e2d.cluster.etcd_keys import PREFIX, MassDelete
from e2d.model.changes import Change

MANY_KEYS = 1000
"""The least number of deletes in a minute, and of keys that are gone, for a notice."""

_MINUTE = 60.0

_SLOWEST_FALL = 100 / _MINUTE
"""Keys a second. A slower drop is routine, and neither begins nor prolongs a fall."""

_ADJACENT_SECONDS = 2.0
"""Any drop counts within this time: a fall's first or last segment may have one key."""

_LONGEST_PAUSE = timedelta(minutes=5)
"""The time without a drop after which a fall is over."""


@frozen
class _Point:
    """A revision, with its balance, and the seconds at which it was recorded."""

    revision: int
    balance: int
    now: float

    def has_fallen_to(self, later: _Point) -> bool:
        """Whether the balance has dropped since this point, and not too slowly."""
        seconds = max(0.0, later.now - self.now - _ADJACENT_SECONDS)
        return self.balance - later.balance > _SLOWEST_FALL * seconds


@frozen
class _Fall:
    """
    A drop of the balance, from before its ``first`` delete until after its ``last``.

    :param at: when the last delete was recorded; None until its segment is complete.
    :param is_fast: whether one of its minutes had `MANY_KEYS` deletes.
    """

    first: _Point
    last: _Point
    at: datetime | None = None
    is_fast: bool = False

    def goes_on_at(self, point: _Point) -> bool:
        """Whether a delete at this point belongs to this fall."""
        is_near = point.now - self.last.now <= _LONGEST_PAUSE.total_seconds()
        return is_near and self.first.has_fallen_to(point)


@define(eq=False)
class KeyTally:
    """
    The balance of consecutive segments of one change log, without e2d's own keys.

    :ivar end: the revision and the balance at the end of the last complete segment.
    :ivar offset: the number of keys less the balance; None until etcd has counted.
    """

    folder: ClusterFolder
    end: tuple[int, int] = field(default=(0, 0), init=False)
    offset: int | None = field(default=None, init=False)
    _revision: int = field(default=0, init=False)
    _balance: int = field(default=0, init=False)
    _balance_before: int = field(default=0, init=False)
    _deleted_at: int = field(default=0, init=False)
    _deletes: int = field(default=0, init=False)
    _recent: deque[tuple[float, int]] = field(factory=deque, init=False)
    _fall: _Fall | None = field(default=None, init=False)
    _large: _Fall | None = field(default=None, init=False)

    def add(self, changes: Iterable[Change], now: float) -> None:
        """Add the next changes of a segment. They may end within a revision."""
        for revision, is_delete, row in changes:
            if revision != self._revision:
                self._revision, self._balance_before = revision, self._balance
            is_counted = is_delete or is_first_version(row)
            if not is_counted or key_in(row).startswith(PREFIX):
                continue
            self._balance += -1 if is_delete else 1
            self._deletes += is_delete
            if is_delete and revision != self._deleted_at:
                self._deleted_at = revision
                before = _Point(revision, self._balance_before, now)
                if self._fall is None or not self._fall.goes_on_at(before):
                    self._fall = _Fall(before, before)

    def end_segment(self, now: float, at: datetime) -> bool:
        """End a segment, and return whether it may have begun or changed a notice."""
        self.end = (self._revision, self._balance)
        deletes, self._deletes = self._deletes, 0
        if not deletes or (fall := self._fall) is None:
            return False
        self._recent.append((now, deletes))
        while now - self._recent[0][0] > _MINUTE:
            self._recent.popleft()
        last = _Point(self._deleted_at, self._balance, now)
        if not fall.last.has_fallen_to(last):
            return False
        is_fast = fall.is_fast or sum(count for _, count in self._recent) >= MANY_KEYS
        self._fall = _Fall(fall.first, last, at, is_fast)
        if not self._is_large(self._fall):
            return False
        self._large = self._fall
        return True

    def _is_large(self, fall: _Fall) -> bool:
        """Whether a fall deserves a notice, as far as that is known without a count."""
        gone = fall.first.balance - fall.last.balance
        left = 0 if self.offset is None else fall.last.balance + self.offset
        return fall.is_fast and gone >= max(MANY_KEYS, left)

    def notice(self, node: str) -> MassDelete | None:
        """The last mass delete, as ``node`` records it. etcd must have counted."""
        fall = self._large
        if fall is None or not self._is_large(fall):
            return None
        assert self.offset is not None
        assert fall.at is not None
        return MassDelete(
            lineage=self.folder.lineage,
            generation=self.folder.generation,
            node=node,
            at=fall.at,
            first_revision=fall.first.revision,
            last_revision=fall.last.revision,
            keys_before=fall.first.balance + self.offset,
            keys_left=fall.last.balance + self.offset,
        )


def combined(old: MassDelete | None, new: MassDelete) -> MassDelete:
    """
    The record that replaces ``old``. It keeps its beginning if ``new`` is a part of the
    same delete, which a later writer of the change log sees without its start.
    """
    if old is None or not old.is_recent(new.at):
        return new
    overlaps = new.first_revision <= old.last_revision
    follows = new.keys_before <= old.keys_left and new.at - old.at <= _LONGEST_PAUSE
    if old.first_revision > new.last_revision or not (overlaps or follows):
        return new
    return evolve(
        new,
        node=old.node,
        first_revision=old.first_revision,
        keys_before=max(old.keys_before, new.keys_before),
    )
