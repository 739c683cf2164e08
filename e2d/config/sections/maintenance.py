"""``maintenance``: what e2d does about the size of etcd's database."""

from __future__ import annotations

from enum import Enum

from attrs import frozen

from e2d.config.keys import key
from e2d.config.kinds import Choice


class OnNoSpace(Enum):
    """What a node does about the alarm NOSPACE."""

    REPAIR = "repair"
    REPORT = "report"


@frozen(kw_only=True)
class Maintenance:
    """What e2d does about the size of etcd's database."""

    on_no_space: OnNoSpace = key(
        "maintenance.onNoSpace",
        Choice(choices=OnNoSpace),
        default=OnNoSpace.REPAIR,
        old=OnNoSpace.REPORT,
        about="What e2d does when etcd's database is full. `repair` compacts the "
        "history, unless `compactionInterval` is 0, defragments each member, and "
        "disarms the alarm. Use the same value on all nodes.",
    )
