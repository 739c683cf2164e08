"""
Queues gossip broadcasts, and piggybacks them on the packets that are sent anyway.

Each packet takes as many broadcasts as it has room for. Those that were sent least
often go first; among them the largest that fits, then the newest.

Note [Rounds without news]
    A ring is quiet for most of its life, and waking up five times a second for nothing
    would be most of a peer's work. So a gossip round is scheduled only while there are
    broadcasts. The times are the same as if no round had been left out.
"""

from __future__ import annotations

from bisect import bisect_left, insort
from collections.abc import Callable

from attrs import frozen

from e2d.swim import wire
from e2d.swim.effects import BroadcastDone, BroadcastSubject, Effect, SendPacket
from e2d.swim.members import MemberList, MemberRecord
from e2d.swim.messages import (
    Ack,
    Alive,
    Dead,
    IndirectPing,
    MemberState,
    Message,
    Nack,
    PeerAddress,
    Ping,
    Suspect,
    UserMessage,
    Versions,
)
from e2d.swim.packets import MAX_PARTS
from e2d.swim.settings import Settings, retransmit_limit
from e2d.swim.timers import FixedIntervals, GossipDue, Timers

PART_OVERHEAD = 2
"""The size in bytes of the length field that a compound packet has for each message."""


@frozen(kw_only=True)
class Broadcast:
    """
    A message to gossip.

    :ivar key: a newer broadcast with the same key replaces this one.
    :ivar message: the encoded message.
    :ivar on_done: the event to emit when it was sent often enough, or was replaced.
    """

    key: bytes
    message: bytes
    on_done: BroadcastDone | None = None


type _Entry = tuple[int, int, int, Broadcast]
"""
A queued broadcast, as ``(transmissions, -length, -serial number, broadcast)``.

It is a plain tuple because entries are made and sorted for every packet.
"""


class BroadcastQueue:
    """
    Gossip broadcasts that wait to be sent, at most one for each key.

    :param max_length: the limit. Beyond it, those that were sent most often are
        dropped.
    :param emit: receives the `Broadcast.on_done` events.
    """

    def __init__(self, max_length: int, emit: Callable[[BroadcastDone], None]) -> None:
        self._max_length = max_length
        self._emit = emit
        self._serial = 0
        self._entries: list[_Entry] = []
        self._by_key: dict[bytes, _Entry] = {}

    def __len__(self) -> int:
        return len(self._entries)

    def add(self, broadcast: Broadcast) -> None:
        """Queue a gossip broadcast, replacing any queued one with the same ``key``."""
        self.drop(broadcast.key)
        self._serial += 1
        self._insert((0, -len(broadcast.message), -self._serial, broadcast))
        self.prune(self._max_length)

    def drop(self, key: bytes) -> None:
        """Drop the queued gossip broadcast with this key, if there is one."""
        entry = self._by_key.get(key)
        if entry is not None:
            self._finish(entry)

    def prune(self, max_length: int) -> None:
        """
        Drop gossip broadcasts until the queue has at most ``max_length`` of them.

        Those sent most often go first, then the smallest, then the oldest.
        """
        while len(self._entries) > max_length:
            self._finish(self._entries[-1])

    def select(
        self, transmissions: int, room_bytes: int, max_parts: int
    ) -> list[bytes]:
        """
        Choose queued gossip broadcasts for one packet, and count each as sent once
        more.

        :param transmissions: how often each is sent before it is done.
        :param room_bytes: the room in the packet, `PART_OVERHEAD` for each part
            included.
        :param max_parts: the highest number of broadcasts.
        """
        chosen: list[_Entry] = []
        for entry in self._entries:
            if len(chosen) == max_parts or room_bytes <= PART_OVERHEAD:
                break
            needed = PART_OVERHEAD + len(entry[3].message)
            if needed <= room_bytes:
                room_bytes -= needed
                chosen.append(entry)
        for entry in chosen:
            self._count_transmission(entry, transmissions)
        return [entry[3].message for entry in chosen]

    def _count_transmission(self, entry: _Entry, transmissions: int) -> None:
        count, size, age, broadcast = entry
        if count + 1 >= transmissions:
            self._finish(entry)
        else:
            self._remove(entry)
            self._insert((count + 1, size, age, broadcast))

    def _finish(self, entry: _Entry) -> None:
        self._remove(entry)
        broadcast = entry[3]
        if broadcast.on_done is not None:
            self._emit(broadcast.on_done)

    def _insert(self, entry: _Entry) -> None:
        insort(self._entries, entry)
        self._by_key[entry[3].key] = entry

    def _remove(self, entry: _Entry) -> None:
        # Ages differ, so that the comparison never reaches the broadcasts.
        del self._entries[bisect_left(self._entries, entry)]
        del self._by_key[entry[3].key]


_COMPOUND_BYTES = 2
_CHECKSUM_BYTES = 5
_CHECKSUM_PROTOCOL = 5


def understands_checksums(versions: Versions) -> bool:
    """Whether a peer with these versions understands packets with a checksum."""
    return versions.protocol_max >= _CHECKSUM_PROTOCOL


class GossipSender:
    """
    Queues gossip broadcasts, and adds them to outgoing UDP packets.

    :param members: the member list, from which the receivers are chosen.
    :param packet_overhead: how many bytes the label and encryption add to a packet.
    :param emit: called with each effect: a packet to send, or an event.
    """

    def __init__(
        self,
        settings: Settings,
        members: MemberList,
        timers: Timers,
        packet_overhead: int,
        emit: Callable[[Effect], None],
    ) -> None:
        self._settings = settings
        self._members = members
        self._timers = timers
        self._emit = emit
        self._ticks: FixedIntervals | None = None
        self._round_scheduled = False
        self._room_bytes = settings.packet_bytes - packet_overhead - _COMPOUND_BYTES
        self._member_broadcasts = BroadcastQueue(settings.max_peers, emit)
        self._user_broadcasts = BroadcastQueue(settings.max_user_broadcasts, emit)

    def __len__(self) -> int:
        return len(self._member_broadcasts) + len(self._user_broadcasts)

    def can_broadcast(self, message: Alive) -> bool:
        """Whether a message is small enough to be gossiped in a UDP packet."""
        return self._fits_packet(wire.encode(message))

    def broadcast(
        self, message: Alive | Suspect | Dead, done: BroadcastDone | None = None
    ) -> None:
        """
        Gossip that a peer is alive, suspected or dead, in place of an older message
        about the same peer.

        A message that is too large for a packet, as another peer's metadata may make
        it, is left to push/pull.

        :param done: the event to emit when it was sent often enough.
        """
        encoded = wire.encode(message)
        if self._fits_packet(encoded):
            self._member_broadcasts.add(
                Broadcast(key=message.node, message=encoded, on_done=done)
            )
            self._schedule_round()
            return
        self._member_broadcasts.drop(message.node)
        if done is not None:
            self._emit(done)

    def broadcast_user_message(self, name: bytes, payload: bytes) -> None:
        """
        Queue an application-level message, to be gossiped a limited number of times.

        :raises ValueError: it is too large for a packet.
        """
        message = wire.encode(UserMessage(payload))
        if not self._fits_packet(message):
            raise ValueError(
                f"the message is too large to be broadcast: {len(payload)} bytes"
            )
        done = BroadcastDone(subject=BroadcastSubject.USER, name=name)
        self._user_broadcasts.add(Broadcast(key=name, message=message, on_done=done))
        self._schedule_round()

    def send(
        self,
        to: PeerAddress,
        message: Ping | IndirectPing | Ack | Nack,
        *,
        checksum: bool = False,
    ) -> None:
        """
        Send a gossip message over UDP, with as many queued broadcasts as fit into the
        packet.

        A packet without broadcasts gets no checksum, as in HashiCorp's memberlist. Such
        a packet says nothing about other peers, and each peer sends one every second.

        :param checksum: whether the receiver understands checksums.
        """
        first = wire.encode(message)
        room = self._room_with(checksum=checksum) - PART_OVERHEAD - len(first)
        parts = (first, *self._select_broadcasts(room, MAX_PARTS - 1))
        checked = checksum and len(parts) > 1
        self._emit(SendPacket(to=to, parts=parts, checksum=checked))

    def send_alone(
        self, to: PeerAddress, *messages: Message, checksum: bool = False
    ) -> None:
        """Send messages in one packet, without piggybacking any broadcasts."""
        parts = tuple(map(wire.encode, messages))
        self._emit(SendPacket(to=to, parts=parts, checksum=checksum))

    def start(self, now: float) -> None:
        """Start the periodic gossip rounds."""
        self._ticks = FixedIntervals(now, self._settings.gossip_interval)
        self._schedule_round()

    def run_round(self, now: float) -> None:
        """Send the queued gossip broadcasts to a few random members."""
        self._round_scheduled = False
        self._send_round(now)
        self._schedule_round()

    def _schedule_round(self) -> None:
        """
        Schedule the next gossip round if broadcasts are queued; see Note [Rounds
        without news].
        """
        if self._round_scheduled or self._ticks is None or not len(self):
            return
        self._round_scheduled = True
        self._timers.set(GossipDue(), self._ticks.next_after(self._timers.now))

    def _send_round(self, now: float) -> None:
        dead_since = now - self._settings.gossip_to_the_dead_time

        def is_target(record: MemberRecord) -> bool:
            dead = record.state is MemberState.DEAD and record.since < dead_since
            return record.state is not MemberState.LEFT and not dead

        if not len(self):
            return
        for record in self._members.choose_random(
            self._settings.gossip_nodes, is_target
        ):
            checksum = understands_checksums(record.versions)
            parts = self._select_broadcasts(
                self._room_with(checksum=checksum), MAX_PARTS
            )
            if not parts:
                return
            self._emit(
                SendPacket(to=record.address, parts=tuple(parts), checksum=checksum)
            )

    def _fits_packet(self, message: bytes) -> bool:
        return PART_OVERHEAD + len(message) <= self._room_with(checksum=True)

    def _room_with(self, *, checksum: bool) -> int:
        return self._room_bytes - _CHECKSUM_BYTES if checksum else self._room_bytes

    def _select_broadcasts(self, room_bytes: int, max_parts: int) -> list[bytes]:
        limit = retransmit_limit(self._settings.retransmit_mult, len(self._members))
        parts = self._member_broadcasts.select(limit, room_bytes, max_parts)
        room_bytes -= sum(PART_OVERHEAD + len(part) for part in parts)
        return parts + self._user_broadcasts.select(
            limit, room_bytes, max_parts - len(parts)
        )
