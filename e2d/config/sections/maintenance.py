"""``maintenance``: what e2d does about the size of etcd's database."""

from __future__ import annotations

import re
from datetime import time
from enum import Enum

from attrs import frozen

from e2d.config.document import Node, Scalar
from e2d.config.keys import Shared, key
from e2d.config.kinds import Choice, Kind
from e2d.config.problems import InvalidValue, ProblemLog
from e2d.model.maintenance import DefragMode, Window


class OnNoSpace(Enum):
    """What a node does about the alarm NOSPACE."""

    REPAIR = "repair"
    REPORT = "report"


_TIME = "(?:(?:[01]?[0-9]|2[0-3]):[0-5][0-9]|24:00)"
_WINDOW = f"{_TIME}-{_TIME}"


def _time_of_day(text: str) -> time:
    hour, minute = map(int, text.split(":"))
    return time(hour % 24, minute)


class _DefragKind(Choice[DefragMode]):
    def refusal(self, node: Node, key: str, hint: str = "") -> InvalidValue:
        # By its spelling alone, the suggestion would be its opposite, `online`.
        if isinstance(node, Scalar) and node.text == "offline":
            hint = "did you mean `auto`?"
        return super().refusal(node, key, hint)


class _WindowKind(Kind[Window]):
    words = "two different times of day, such as `02:00-05:00`"

    def parse(self, node: Node, key: str, _findings: ProblemLog) -> Window:
        if isinstance(node, Scalar) and re.fullmatch(_WINDOW, node.text):
            start, end = map(_time_of_day, node.text.split("-"))
            if start != end:
                return Window(start, end)
        raise self.refusal(node, key)

    def schema(self) -> dict[str, object]:
        return {"type": "string", "pattern": f"^{_WINDOW}$"}


@frozen(kw_only=True)
class Maintenance:
    """The settings for defragmentation, and for a database that fills up."""

    defrag: DefragMode = key(
        "maintenance.defrag",
        _DefragKind(choices=DefragMode, booleans={False: DefragMode.OFF}),
        default=DefragMode.AUTO,
        old=DefragMode.OFF,
        shared=Shared.YES,
        about="How e2d defragments this member when much of it is unused. `auto` stops "
        "etcd for it if the cluster has three or more voters. `online` never stops "
        "a voter: use it if clients know only one member.",
    )
    window: Window | None = key(
        "maintenance.window",
        _WindowKind(),
        default=None,
        default_words="always",
        none_word="always",
        about="When an automatic defragmentation may begin, in local time. A database "
        "that is nearly full does not wait for it.",
    )
    on_no_space: OnNoSpace = key(
        "maintenance.onNoSpace",
        Choice(choices=OnNoSpace),
        default=OnNoSpace.REPAIR,
        old=OnNoSpace.REPORT,
        shared=Shared.YES,
        about="What e2d does when etcd's database fills up. `repair` compacts old "
        "history early, from 70 % of the quota on. If the database is full all the "
        "same, it compacts as far as needed, defragments each member, and disarms the "
        "alarm. It never compacts if `compactionInterval` is 0. Use the same value on "
        "all nodes.",
    )
