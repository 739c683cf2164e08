"""Finds the nodes whose e2d is too old to run a cluster together with this one."""

from __future__ import annotations

from e2d.advice.problem import Problem
from e2d.cluster.situation import Situation
from e2d.cluster.wording import list_names
from e2d.model.etcd import line_text, parse_line

OLDEST_PEER = (1, 6)
"""The oldest release of e2d whose rules this one allows for."""


def old_release_warning(situation: Situation) -> Problem | None:
    """Name the cluster's live nodes that run a release before `OLDEST_PEER`."""
    live = (peer for peer in situation.peers if peer.alive)
    lines = {peer.name: parse_line(peer.meta.e2d_version) for peer in live}
    old = sorted(name for name, line in lines.items() if line and line < OLDEST_PEER)
    if not old:
        return None
    oldest = line_text(OLDEST_PEER)
    return Problem(
        f"e2d on {list_names(old)} is older than {oldest}, and cannot safely share a"
        " cluster with this release",
        f"upgrade it to {oldest} first, one node at a time",
    )
