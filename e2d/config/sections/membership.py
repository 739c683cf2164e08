"""``membership``: how members come and go."""

from __future__ import annotations

from enum import Enum

from attrs import frozen

from e2d.config.keys import Shared, derived_key, key
from e2d.config.kinds import Boolean, Choice, Integer
from e2d.config.quantities import Duration

MOST_SPARES = 8
"""The maximum number of spare learners. The leader sends all data to each."""


class Eviction(Enum):
    """What a node does after it was removed from etcd."""

    REJOIN = "rejoin"
    EXIT = "exit"


@frozen(kw_only=True)
class Membership:
    """The settings for adding and removing members of etcd."""

    keep_seat: float = derived_key(
        "membership.keepSeat",
        Duration(),
        default=1800.0,
        old=None,
        old_words="as `evictAfter`",
        shared=Shared.YES,
        about="The same as `evictAfter`, for a member that was stopped cleanly.",
    )
    on_eviction: Eviction = key(
        "membership.onEviction",
        Choice(choices=Eviction),
        default=Eviction.REJOIN,
        shared=Shared.YES,
        about="What a node does after its member was removed from etcd: join again, or "
        "exit.",
    )
    learners: bool = key(
        "membership.learners",
        Boolean(),
        default=True,
        old=False,
        shared=Shared.YES,
        about="Nodes join as learners and are promoted when they have caught up.",
    )
    spares: int = key(
        "membership.spares",
        Integer(minimum=0, maximum=MOST_SPARES, counted="learners"),
        default=0,
        shared=Shared.YES,
        about="How many learners are kept as spares. More than one needs etcd 3.6 or "
        "newer on all nodes.",
    )
