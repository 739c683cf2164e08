"""
Decides which state messages (alive, suspect, dead) change the member list.

A state message is about one incarnation of a peer, a number that only the peer itself
raises. A higher incarnation overrides all messages about lower ones. Within one
incarnation, dead overrides suspect, and suspect overrides alive. So a peer that is
wrongly suspected refutes it with an alive message of a higher incarnation.
"""

from __future__ import annotations

from collections.abc import Callable

from attrs import define, evolve, field

from e2d.swim.broadcasts import GossipSender
from e2d.swim.effects import (
    BroadcastDone,
    BroadcastSubject,
    Effect,
    Ignored,
    IgnoredReason,
    NameConflict,
    Peer,
    PeerCleared,
    PeerJoined,
    PeerLeft,
    PeerSuspected,
    PeerUpdated,
    Refuted,
)
from e2d.swim.identity import Identity
from e2d.swim.lifeguard import Awareness, Suspicion
from e2d.swim.members import MemberList, MemberRecord
from e2d.swim.messages import Alive, Dead, MemberState, PushPullEntry, Suspect
from e2d.swim.settings import Settings, suspicion_timeouts
from e2d.swim.timers import SuspicionEnds, Timers

_HIGHEST_INCARNATION = 0xFFFF_FFFF


@define(eq=False, repr=False)
class StateUpdates:
    """
    Applies SWIM's alive, suspect and dead messages to the gossip member list, and
    passes on those that were news.

    :param members: the member list. This node is in it after `start`.
    :param awareness: this node's health score. It worsens whenever the node has to
        refute a message about itself, since it did not answer in time.
    :param emit: called with each effect.
    :raises ValueError: an alive message about this node does not fit in a packet.
    """

    _settings: Settings
    _identity: Identity
    _members: MemberList
    _gossip: GossipSender
    _timers: Timers
    _awareness: Awareness
    _emit: Callable[[Effect], None]
    _incarnation: int = field(default=0, init=False)
    _leaving: bool = field(default=False, init=False)

    def __attrs_post_init__(self) -> None:
        self._check_alive_fits_packet()

    @property
    def incarnation(self) -> int:
        """This node's SWIM incarnation number; 0 before `start`."""
        return self._incarnation

    def peer_view(self, record: MemberRecord) -> Peer:
        """Convert a member's internal record to an immutable `Peer` for callers."""
        entry = record.entry
        return Peer(
            name=entry.node,
            address=entry.address,
            meta=entry.meta,
            incarnation=entry.incarnation,
            state=entry.state,
            versions=record.versions,
            since=self._timers.to_driver_clock(record.since),
            stream_only_probes=record.stream_only_probes,
        )

    def start(self, now: float) -> None:
        """
        Add this node to the gossip member list as alive, with its first incarnation.
        """
        self._incarnation = 1
        self._add_member(self._own_alive(self._identity.meta), now)

    def handle_alive(self, message: Alive, now: float) -> None:
        """
        Handle an alive message: about a new peer, a new incarnation or a new address.
        """
        if self._is_own(message):
            self._handle_own_alive(message)
            return
        reason = _reason_to_ignore(message)
        if reason is not None:
            self._emit(Ignored(reason=reason, node=message.node))
            return
        record = self._members.get(message.node)
        if record is None:
            self._add_member(message, now)
        elif record.address != message.address:
            if self._may_change_address(record, now):
                self._apply_alive(record, message, now)
            else:
                self._emit(
                    NameConflict(held=self.peer_view(record), claimed=message.address)
                )
        elif message.incarnation > record.entry.incarnation:
            self._apply_alive(record, message, now)

    def handle_suspect(self, message: Suspect, now: float) -> None:
        """Handle a message that says that a peer is suspected to have failed."""
        record = self._members.get(message.node)
        if record is None or message.incarnation < record.entry.incarnation:
            return
        if record.suspicion is not None:
            self._confirm_suspicion(record, record.suspicion, message, now)
        elif record.state is not MemberState.ALIVE:
            return
        elif self._is_own(message):
            self._refute(record, message.incarnation)
        else:
            self._start_suspicion(record, message, now)

    def handle_dead(self, message: Dead, now: float) -> None:
        """
        Handle a message that declares a peer dead. A peer that declares itself dead has
        left on purpose.
        """
        record = self._members.get(message.node)
        if record is None or message.incarnation < record.entry.incarnation:
            return
        self._drop_suspicion(record)
        if record.gone:
            return
        done = None
        if self._is_own(message):
            if not self._leaving:
                self._refute(record, message.incarnation)
                return
            done = self._broadcast_done(BroadcastSubject.LEAVE)
        self._gossip.broadcast(message, done)
        state = MemberState.LEFT if message.sender == message.node else MemberState.DEAD
        record.change_state(state, message.incarnation, now)
        self._emit(PeerLeft(self.peer_view(record)))

    def suspicion_expired(self, node: bytes, now: float) -> None:
        """Declare a suspected peer dead, since it did not refute that in time."""
        record = self._members.get(node)
        assert record is not None
        assert record.state is MemberState.SUSPECT
        incarnation = record.entry.incarnation
        self.handle_dead(
            Dead(incarnation=incarnation, node=node, sender=self._identity.name), now
        )

    def leave(self, now: float) -> None:
        """Announce that this node leaves the gossip ring on purpose. Idempotent."""
        self._leaving = True
        name = self._identity.name
        self.handle_dead(
            Dead(incarnation=self._incarnation, node=name, sender=name), now
        )

    def update_metadata(self, meta: bytes, now: float) -> None:
        """Change and gossip this node's metadata, unless it has left the ring."""
        record = self._own_record()
        if self._leaving:
            return
        if not self._raise_incarnation(0):
            return
        done = self._broadcast_done(BroadcastSubject.UPDATE)
        self._apply_alive(record, self._own_alive(meta), now, done)

    def _check_alive_fits_packet(self) -> None:
        alive = self._own_alive(bytes(self._settings.meta_bytes))
        largest = evolve(alive, incarnation=_HIGHEST_INCARNATION)
        if not self._gossip.can_broadcast(largest):
            raise ValueError(
                "a gossip packet has no room for this node's name and"
                f" {len(largest.meta)} bytes of metadata"
            )

    def _is_own(self, message: Alive | Suspect | Dead) -> bool:
        return message.node == self._identity.name

    def _own_record(self) -> MemberRecord:
        record = self._members.get(self._identity.name)
        assert record is not None
        return record

    def _add_member(self, message: Alive, now: float) -> None:
        if len(self._members) >= self._settings.max_peers:
            self._emit(Ignored(reason=IgnoredReason.FULL, node=message.node))
            return
        record = MemberRecord(entry=_entry_of(message), since=now)
        self._members.add(record)
        self._gossip.broadcast(message)
        self._emit(PeerJoined(self.peer_view(record)))

    def _may_change_address(self, record: MemberRecord, now: float) -> bool:
        """
        Whether a peer at another address may take over a member's name.

        A peer that left has given its name up. The name of a dead peer is reserved for
        its old address for a while, because it may come back.
        """
        if record.state is MemberState.DEAD:
            return now - record.since > self._settings.dead_node_reclaim_time
        return record.state is MemberState.LEFT

    def _handle_own_alive(self, message: Alive) -> None:
        """
        Refute a gossiped "alive" message about this node, unless it only echoes what
        this node sent.

        That includes messages that we would ignore about another peer: others may
        accept them.
        """
        if self._leaving:
            return
        record = self._own_record()
        entry = record.entry
        same = message.meta == entry.meta and message.versions == entry.versions
        if record.address != message.address:
            self._emit(
                NameConflict(held=self.peer_view(record), claimed=message.address)
            )
        elif message.incarnation > entry.incarnation or (
            message.incarnation == entry.incarnation and not same
        ):
            self._refute(record, message.incarnation)

    def _apply_alive(
        self,
        record: MemberRecord,
        message: Alive,
        now: float,
        done: BroadcastDone | None = None,
    ) -> None:
        before = record.entry
        rejoined = record.gone
        self._drop_suspicion(record)
        self._gossip.broadcast(message, done)
        record.entry = _entry_of(message)
        if before.state is not MemberState.ALIVE:
            record.since = now
        if rejoined:
            self._emit(PeerJoined(self.peer_view(record)))
            return
        if before.state is MemberState.SUSPECT:
            self._emit(PeerCleared(self.peer_view(record)))
        if before.meta != message.meta:
            self._emit(PeerUpdated(peer=self.peer_view(record), before=before.meta))

    def _start_suspicion(
        self, record: MemberRecord, message: Suspect, now: float
    ) -> None:
        self._gossip.broadcast(message)
        record.change_state(MemberState.SUSPECT, message.incarnation, now)
        timeouts = suspicion_timeouts(self._settings, len(self._members))
        record.suspicion = Suspicion(message.sender, timeouts, now)
        self._timers.set(SuspicionEnds(record.name), record.suspicion.deadline)
        self._emit(PeerSuspected(peer=self.peer_view(record), by=message.sender))

    def _confirm_suspicion(
        self, record: MemberRecord, suspicion: Suspicion, message: Suspect, now: float
    ) -> None:
        if suspicion.confirm(message.sender):
            # Never set in the past: that would look as if we had been paused.
            deadline = max(now, suspicion.deadline)
            self._timers.set(SuspicionEnds(record.name), deadline)
            self._gossip.broadcast(message)

    def _drop_suspicion(self, record: MemberRecord) -> None:
        if record.suspicion is not None:
            record.suspicion = None
            self._timers.cancel(SuspicionEnds(record.name))

    def _refute(self, record: MemberRecord, incarnation: int) -> None:
        if not self._raise_incarnation(incarnation):
            return
        record.entry = evolve(record.entry, incarnation=self._incarnation)
        self._awareness.apply_delta(1)
        self._gossip.broadcast(self._own_alive(record.entry.meta))
        self._emit(Refuted(incarnation=self._incarnation))

    def _raise_incarnation(self, above: int) -> bool:
        """
        Raise this node's SWIM incarnation number beyond its current value and
        ``above``.

        Return False if the number would exceed its maximum. In that case the ring has
        to forget us first, as it forgets all dead peers.
        """
        raised = max(self._incarnation, above) + 1
        if raised > _HIGHEST_INCARNATION:
            self._emit(
                Ignored(reason=IgnoredReason.INCARNATION, node=self._identity.name)
            )
            return False
        self._incarnation = raised
        return True

    def _own_alive(self, meta: bytes) -> Alive:
        return Alive(
            incarnation=self._incarnation,
            node=self._identity.name,
            address=self._identity.address,
            meta=meta,
            versions=self._identity.versions,
        )

    def _broadcast_done(self, subject: BroadcastSubject) -> BroadcastDone | None:
        """
        Make the event to emit once a gossip broadcast about this node has been
        retransmitted often enough.

        If no other peer is alive, the event is emitted at once, and None is returned.
        """
        done = BroadcastDone(subject=subject, name=self._identity.name)
        others = (
            record for record in self._members if record.name != self._identity.name
        )
        if all(record.gone for record in others):
            self._emit(done)
            return None
        return done


def _reason_to_ignore(message: Alive) -> IgnoredReason | None:
    """
    The reason why a gossiped "alive" message is invalid in itself; None if it is valid.
    """
    versions = message.versions
    if versions is None or not 0 < versions.protocol_min <= versions.protocol_max:
        # memberlist accepts a message without versions. But a peer that has such a
        # member in its list fails every push/pull from then on.
        return IgnoredReason.VERSIONS
    if not message.node:
        return IgnoredReason.NAME
    if message.incarnation == 0:
        return IgnoredReason.INCARNATION
    return None


def _entry_of(message: Alive) -> PushPullEntry:
    return PushPullEntry(
        incarnation=message.incarnation,
        node=message.node,
        address=message.address,
        meta=message.meta,
        state=MemberState.ALIVE,
        versions=message.versions,
    )
