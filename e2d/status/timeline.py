"""The timeline of the states that can be restored from the snapshot store."""

from __future__ import annotations

from datetime import datetime

from attrs import frozen

from e2d.advice.problem import Problem


@frozen(kw_only=True)
class RestorableSpan:
    """A gapless range of the change log, in which each revision can be restored."""

    generation: int
    first_revision: int
    first_at: datetime
    last_revision: int
    last_at: datetime


@frozen(kw_only=True)
class StoredPoint:
    """A stored snapshot, as a point on the timeline of restorable states."""

    generation: int
    revision: int
    taken_at: datetime


@frozen(kw_only=True)
class Timeline:
    """
    The backups of this cluster and its earlier generations, by the store's listing.

    :param listed_at: None until the store has been listed.
    :param spans: the periods that can be restored, oldest first. The snapshots are in
        that order too.
    :param problem: why the last listing failed. The other fields are then from an
        earlier listing.
    :param is_pending: whether this timeline is outdated or empty, and a new listing has
        just begun that is worth a short wait.
    """

    listed_at: datetime | None = None
    spans: tuple[RestorableSpan, ...] = ()
    snapshots: tuple[StoredPoint, ...] = ()
    problem: Problem | None = None
    is_pending: bool = False
