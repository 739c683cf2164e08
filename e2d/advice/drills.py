"""
The words of a warning about a drill that other nodes look for.

Gossip has no field for them, so they must not change.
"""

from __future__ import annotations

from e2d.advice import Advice, parts_of

DRILL_FAILED = "a restore drill failed"

KEY_SAYS = "the key {} says "
"""The words before a quotation from one of e2d's keys in etcd."""


def drill_parts(warning: str) -> tuple[str, str | None]:
    """
    The headline of a node's warning about drills, and its reason. The reason is None if
    the node has only read it in etcd.
    """
    first, *rest = parts_of(warning)
    headline, _, reason = str(first).partition(": ")
    is_quoted = ": " + KEY_SAYS.format("/.e2d/drill") in warning
    return headline, None if is_quoted else Advice(reason, *rest)
