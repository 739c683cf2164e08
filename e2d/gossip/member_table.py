"""Collects the metadata, reports and statuses of the other gossip members."""

from __future__ import annotations

from collections.abc import Iterable

from attrs import define, evolve, field

from e2d.gossip.addresses import address_of
from e2d.gossip.codec.reports import LatestReports
from e2d.gossip.original.messages import (
    OriginalStatus,
    OriginalStatusTracker,
    StatusMessage,
)
from e2d.gossip.payloads import GossipMeta, Payloads
from e2d.model import (
    GossipMember,
    GossipState,
    NameClash,
    NodeID,
    NodeMeta,
    NodeName,
    OriginalMeta,
    PeerReport,
)
from e2d.model.ring import CLASH_SECONDS
from e2d.swim.effects import (
    Event,
    NameConflict,
    Peer,
    PeerCleared,
    PeerForgotten,
    PeerJoined,
    PeerLeft,
    PeerSuspected,
    PeerUpdated,
    StateMerged,
)
from e2d.swim.messages import MemberState

_MAX_CLASHES = 64
"""The maximum number of duplicate node names to remember: more than mistakes cause."""


_ORIGINAL_STATUSES = {status.to_node_status(): status for status in OriginalStatus}


def name_of(peer: bytes) -> NodeName:
    """A peer's name as text; bytes that are not UTF-8 are escaped."""
    return NodeName(peer.decode("utf-8", "backslashreplace"))


@define(eq=False, repr=False)
class MemberTable:
    """
    Combines the gossip ring's member list with the metadata and reports of the nodes.

    :param payloads: decodes metadata and reports.
    :param own_name: the name of this node.
    """

    _payloads: Payloads
    _own_name: bytes
    _metas: dict[bytes, tuple[bytes, GossipMeta | None]] = field(
        factory=dict, init=False
    )
    reports: LatestReports = field(factory=LatestReports, init=False)
    _node_ids: dict[bytes, NodeID] = field(factory=dict, init=False)
    _original_statuses: OriginalStatusTracker = field(
        factory=OriginalStatusTracker, init=False
    )
    _clashes: dict[bytes, NameClash] = field(factory=dict, init=False)

    def members(self, peers: Iterable[Peer]) -> tuple[GossipMember, ...]:
        """
        Convert SWIM peers to gossip members with decoded metadata, sorted by name.
        """
        return tuple(
            GossipMember(
                name=name_of(peer.name),
                gossip_state=GossipState[peer.state.name],
                address=address_of(peer.address),
                incarnation=peer.incarnation,
                since=peer.since,
                meta=self._meta_with_status(peer),
            )
            for peer in sorted(peers, key=lambda peer: peer.name)
        )

    def clashes(self, now: float) -> tuple[NameClash, ...]:
        """The node names that two gossip peers have recently both claimed."""
        return tuple(
            clash
            for _, clash in sorted(self._clashes.items())
            if now - clash.last < CLASH_SECONDS
        )

    def meta(self, peer: Peer) -> GossipMeta | None:
        """The decoded gossip metadata of a peer, or None if it has none."""
        metadata, meta = self._metas.get(peer.name, (None, None))
        if metadata != peer.meta:
            meta = self._payloads.read_metadata(peer.meta)
            self._metas[peer.name] = (peer.meta, meta)
        return meta

    def handle_event(self, event: Event, now: float) -> bool:
        """
        Update the member table with an event of the gossip protocol.

        :return: whether anything here changed.
        :raises PayloadError: the user state of a push/pull cannot be read.
        """
        match event:
            case PeerJoined(peer):
                self._peer_joined(peer)
            case PeerUpdated(peer=peer):
                self._update_peer(peer)
            case PeerLeft(peer):
                self._original_statuses.forget(name_of(peer.name))
            case PeerForgotten(peer):
                self._forget_peer(peer)
            case NameConflict():
                self._record_clash(event, now)
            case PeerSuspected() | PeerCleared():
                pass
            case StateMerged(user_state=state):
                return self.read_state(state)
            case _:
                return False
        return True

    def read_state(self, state: bytes) -> bool:
        """
        Store the report or status that a peer attached to a gossip state exchange.

        :return: whether it was new.
        :raises PayloadError: it cannot be read.
        """
        content = self._payloads.read_state(state)
        match content:
            case None:
                return False
            case PeerReport():
                return self.reports.store(content)
            case StatusMessage():
                return self._update_original_status(content)

    def read_broadcast(self, payload: bytes) -> bool:
        """
        Record the status that a node of Go e2d has broadcast.

        :return: whether it was new.
        :raises PayloadError: it is not a status message.
        """
        return self._update_original_status(self._payloads.read_status_message(payload))

    def _meta_with_status(self, peer: Peer) -> GossipMeta | None:
        meta = self.meta(peer)
        if isinstance(meta, OriginalMeta):
            status = self._original_statuses.status(name_of(peer.name)).to_node_status()
            return evolve(meta, status=status)
        return meta

    def _update_original_status(self, message: StatusMessage) -> bool:
        name = NodeName(message.name)
        before = self._original_statuses.status(name)
        self._original_statuses.message_received(name, message.status)
        return self._original_statuses.status(name) != before

    def _peer_joined(self, peer: Peer) -> None:
        """
        Record a peer that has joined the gossip ring, and forget its old reports.

        Its SWIM incarnation number may have started from 1 again, which would make its
        new reports look older than those.
        """
        self._original_statuses.forget(name_of(peer.name))
        meta = self.meta(peer)
        if isinstance(meta, NodeMeta) and peer.name != self._own_name:
            self.reports.node_joined(meta.node_id, peer.incarnation)
        self._update_peer(peer)

    def _update_peer(self, peer: Peer) -> None:
        meta = self.meta(peer)
        if isinstance(meta, OriginalMeta):
            status = _ORIGINAL_STATUSES[meta.status]
            self._original_statuses.metadata_received(
                name_of(peer.name), peer.incarnation, status
            )
        if isinstance(meta, NodeMeta):
            before = self._node_ids.get(peer.name, meta.node_id)
            self._node_ids[peer.name] = meta.node_id
            if before != meta.node_id:
                self.reports.forget(before, name_of(peer.name))

    def _forget_peer(self, peer: Peer) -> None:
        node_id = self._node_ids.pop(peer.name, None)
        if node_id is not None:
            self.reports.forget(node_id, name_of(peer.name))
        self._metas.pop(peer.name, None)
        self._original_statuses.forget(name_of(peer.name))

    def _record_clash(self, conflict: NameConflict, now: float) -> None:
        name = conflict.held.name
        if len(self._clashes) >= _MAX_CLASHES:
            self._clashes = {
                claimed_name: clash
                for claimed_name, clash in self._clashes.items()
                if now - clash.last < CLASH_SECONDS
            }
        if name not in self._clashes and len(self._clashes) >= _MAX_CLASHES:
            return
        held = address_of(conflict.held.address)
        claimed = address_of(conflict.claimed)
        before = self._clashes.get(name)
        overlap = 0.0
        if (
            before is not None
            and (before.held, before.claimed) == (held, claimed)
            and now - before.last < CLASH_SECONDS
        ):
            overlap = before.overlap_seconds
            if conflict.held.state is MemberState.ALIVE:
                overlap += now - before.last
        self._clashes[name] = NameClash(
            name=name_of(name),
            held=held,
            claimed=claimed,
            ours=name == self._own_name,
            last=now,
            overlap_seconds=overlap,
        )
