"""
Nodes that an orchestrator numbers from 0, such as the pods of a StatefulSet.

Note [Numbered nodes]

At a size of N, the orchestrator runs the nodes 0 to N-1, whichever of them are members.
So the highest ordinals leave first, and the lowest join first.

It also gives a new configuration to the highest node first, and restarts the next one
only when that node serves. A majority for a larger size would thus never come about.
On the way to a smaller size, each restart would lose the quorum, because the stopped
nodes still count. So the highest node's size applies as soon as exactly the nodes of
that size run. This never removes a member from which the leader still hears.
"""

from __future__ import annotations

import re
from collections.abc import Mapping

from e2d.cluster.etcd_keys import MAX_SIZE
from e2d.cluster.membership.requests import size_problem
from e2d.cluster.situation import Membership
from e2d.model import MemberID


def numbered_urls(peer_url: str) -> tuple[str, ...]:
    """The peer URLs of all ordinals; empty unless the host is named like ``etcd-0``."""
    found = re.fullmatch(r"(\w+://[^.:]+-)\d([.:].*)", peer_url)
    if found is None:
        return ()
    return tuple(f"{found[1]}{ordinal}{found[2]}" for ordinal in range(MAX_SIZE))


def ordinal_of(peer_url: str, membership: Membership) -> int:
    """The ordinal of the node at a URL. All nodes without one come after the last."""
    urls = membership.policy.numbered_urls
    return urls.index(peer_url) if peer_url in urls else MAX_SIZE


def member_ordinals(membership: Membership) -> Mapping[MemberID, int]:
    """The ordinal of each member; empty unless all have one."""
    ordinals = {
        view.member_id: ordinal_of(url, membership)
        for view in membership.members
        for url in view.member.peer_urls
    }
    return {} if MAX_SIZE in ordinals.values() else ordinals


def declared_size(membership: Membership) -> int | None:
    """The size that the highest live node is configured for, if nodes are numbered."""
    if not member_ordinals(membership):
        return None
    sizes = _live_sizes(membership)
    size = sizes[max(sizes)]
    return None if size is None or size_problem(size) else size


def runs_exactly(size: int, membership: Membership) -> bool:
    """Whether the nodes of a size run, and no others."""
    return set(_live_sizes(membership)) == set(range(size))


def may_run_unseen(size: int, membership: Membership) -> bool:
    """Whether a member beyond a size is not in the ring, but may reach the leader."""
    ordinals = member_ordinals(membership)
    return any(
        ordinals.get(view.member_id, 0) >= size
        and not (view.local or view.peer or membership.is_silent(view.member_id))
        for view in membership.members
    )


def _live_sizes(membership: Membership) -> dict[int, int | None]:
    """The configured size of each live node, member or not, by its ordinal."""
    sizes = {
        peer.meta.peer_url: peer.state.required_size if peer.state else None
        for peer in membership.peers
        if peer.alive
    }
    sizes[membership.policy.peer_url] = membership.policy.required_size
    return {ordinal_of(url, membership): size for url, size in sizes.items()}
