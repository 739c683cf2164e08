"""
Keeps the gossip ring correct while a firewall drops UDP, and detects that firewall.

An answer to a TCP ping prevents a suspicion, but does not end one. Only the suspect can
refute it, and both the suspicion and the refutation travel by UDP. The regular
push/pull comes too late, so one slow answer would make a running node dead. Therefore
a node exchanges its full state with each peer that answers only by TCP: after each
probe, when the peer is suspected, and when the node leaves.
"""

from __future__ import annotations

from collections.abc import Iterable

from e2d.swim.effects import Event, Peer, PeerSuspected, ReachedByStream
from e2d.swim.messages import MemberState, PeerAddress

BLOCKED_PROBES = 10
"""
The number of probes in a row that only TCP must answer before UDP counts as blocked.

If a tenth of all packets is lost, that happens by chance to one probe in 16 million.
"""


def answering_by_tcp(peers: Iterable[Peer], probes: int = 1) -> list[PeerAddress]:
    """The addresses of the live peers that answered so many probes only by TCP."""
    return [
        peer.address
        for peer in peers
        if peer.stream_only_probes >= probes
        and peer.state in {MemberState.ALIVE, MemberState.SUSPECT}
    ]


def needing_exchange(events: Iterable[Event]) -> list[PeerAddress]:
    """The addresses with which these events call for a push/pull."""
    return answering_by_tcp(
        event.peer
        for event in events
        if isinstance(event, ReachedByStream | PeerSuspected)
    )
