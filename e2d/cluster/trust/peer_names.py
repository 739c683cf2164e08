"""
Decides whether etcd's peer port may require the common name of e2d's peer certificates.

Note [One name or none]
    Clients and peers have one CA, so only the name tells them apart. etcd checks it in
    both directions (``baseConfig`` in its ``client/pkg/transport/listener.go``), and
    3.4 takes only one. So the name is required only once every member is known to have
    it. That stays known while members are down, until a live node reports otherwise.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from e2d.cluster.peers import Peer
from e2d.cluster.situation import Situation
from e2d.cluster.wording import list_names
from e2d.model import DataKind, NodeName
from e2d.model.trust import PEER_NAME, TrustReport


def _reports(situation: Situation) -> Iterator[tuple[Peer, TrustReport]]:
    for peer in situation.peers:
        if peer.alive and peer.state is not None and peer.state.trust is not None:
            yield peer, peer.state.trust


def known_elsewhere(situation: Situation) -> bool:
    """Whether another node knows that all peer certificates have e2d's common name."""
    return any(report.all_named for _, report in _reports(situation))


def member_urls(situation: Situation) -> Sequence[str] | None:
    """The peer URLs of the other members; None if they are not known."""
    if situation.membership is None:
        return None
    others = [view.member for view in situation.membership.members if not view.local]
    return [url for member in others for url in member.peer_urls]


def why_open(situation: Situation, unchecked: Sequence[str] | None) -> str | None:
    """
    The reason why etcd's peer port cannot yet require e2d's common name in the other
    nodes' certificates; None if it can.

    :param unchecked: the peer URLs of the members that are not yet known to have the
        name; None if the members are not known.
    """
    reports = list(_reports(situation))
    if foreign := [peer.name for peer, report in reports if not report.named]:
        return f"the peer certificate of {list_names(foreign)} is not named {PEER_NAME}"
    if unchecked is None:
        return "the members are not known yet"
    if silent := sorted(set(unchecked) - {peer.meta.peer_url for peer, _ in reports}):
        return f"no e2d has reported the peer certificate of {list_names(silent)}"
    return None


def refused_nodes(situation: Situation) -> set[NodeName]:
    """
    The nodes that this node's etcd may refuse until it is restarted, because it
    requires e2d's common name in their peer certificates.
    """
    file = situation.observation.ca_file
    if file is None or not file.requires_name:
        return set()
    return {peer.name for peer, report in _reports(situation) if not report.named}


def is_locked_out(peer: Peer | None, situation: Situation) -> bool:
    """
    Whether this node's etcd refuses peer connections from a member that has data,
    because that member's certificate lacks the required common name.
    """
    is_refused = peer is not None and peer.name in refused_nodes(situation)
    return is_refused and lacks_name(peer)


def lacks_name(peer: Peer | None) -> bool:
    """
    Whether a member with data uses a peer certificate without e2d's common name. An
    etcd that requires that name would refuse the member.
    """
    if peer is None or peer.state is None or (report := peer.state.trust) is None:
        return False
    return peer.data is DataKind.HOLDS and report.uses_other_name
