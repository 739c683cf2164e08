"""
The cautious values of the keys of ``recovery`` on which one node acts for all. Pure.

All nodes must choose the same restorer, so the duty cannot move. The restorer follows
the cautious value instead.
"""

from __future__ import annotations

import re
from math import inf

from e2d.cluster.situation import Situation
from e2d.model import DataKind

_UNIT_SECONDS = {"h": 3600, "m": 60, "s": 1}


def _others(situation: Situation, key: str) -> set[str]:
    """The other live nodes' values. Beside a surviving member, no spare counts."""
    view = situation.recovery
    survives = view.local.holds is not None and view.record.phase is None
    return {
        setting.text
        for peer in situation.peers
        if peer.alive and peer.state
        if not survives or peer.state.data is DataKind.HOLDS
        for setting in peer.state.settings
        if setting.key == key
    }


def serves_at_once(situation: Situation) -> bool:
    """Whether ``recovery.serve`` is ``immediately`` on all nodes."""
    others = _others(situation, "recovery.serve")
    return situation.policy.serves_at_once and others <= {"immediately"}


def restores_from_survivors(situation: Situation) -> bool:
    """Whether ``recovery.mode`` is ``survivor`` on all nodes."""
    others = _others(situation, "recovery.mode")
    return situation.policy.restores_from_survivors and others <= {"survivor"}


def recovery_after(situation: Situation) -> float | None:
    """The longest ``recovery.after`` of all nodes, in seconds; None for never."""
    own = situation.policy.recovery_after
    others = map(_seconds, _others(situation, "recovery.after"))
    longest = max([inf if own is None else own, *others])
    return None if longest == inf else longest


def _seconds(text: str) -> float:
    """Read a duration as nodes tell it, such as ``1h30m``; anything else is never."""
    parts = re.findall(r"([0-9]+(?:\.[0-9]+)?)([hms])", text)
    return sum(float(n) * _UNIT_SECONDS[unit] for n, unit in parts) if parts else inf
