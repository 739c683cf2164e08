"""
The SWIM protocol with Lifeguard, as HashiCorp's memberlist speaks it, without a network
and without a clock.

The driver (`e2d.gossip.driver`) passes received messages and the current time to a
`Swim`, carries out the effects that it returns, in their order, and calls
`Swim.handle_timer` at the time that `Swim.next_timer` gives. The same seed and the same
inputs give the same effects.

Each part has its module: `e2d.swim.probes` detects failures, `e2d.swim.member_state`
decides which state messages are accepted, `e2d.swim.broadcasts` gossips them, and
`e2d.swim.push_pull` synchronises full states.

Note [Pauses]
    A process, or its machine, may be stopped for a minute. When it continues, every
    deadline is overdue, although no peer had a chance to meet it. So each call first
    checks the earliest deadline. If it is overdue by more than `Settings.late_after`,
    all deadlines are postponed together, by an offset between the driver's clock and
    the core's. If the driver's clock itself leaves out the time of a pause, nothing is
    overdue, and the driver reports the pause with `Swim.resume`.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING, assert_never

from attrs import evolve

from e2d.swim.broadcasts import GossipSender
from e2d.swim.effects import (
    Effect,
    ExchangeState,
    Ignored,
    IgnoredReason,
    PauseDetected,
    Peer,
    UserMessageReceived,
)
from e2d.swim.identity import Identity
from e2d.swim.lifeguard import Awareness
from e2d.swim.member_state import StateUpdates
from e2d.swim.members import MemberList
from e2d.swim.messages import (
    Ack,
    Alive,
    Dead,
    ErrorReply,
    IndirectPing,
    Message,
    Nack,
    PeerAddress,
    Ping,
    PushPull,
    Suspect,
    UnknownMessage,
    UserMessage,
)
from e2d.swim.probes import PingResponder, Prober, SequenceNumbers
from e2d.swim.push_pull import PushPullSync
from e2d.swim.settings import Settings
from e2d.swim.timers import (
    Deadline,
    GossipDue,
    IndirectPingEnds,
    ProbeDue,
    ProbeEnds,
    ProbeUnanswered,
    PushPullDue,
    SuspicionEnds,
    Timers,
)

if TYPE_CHECKING:
    from random import Random


class Swim:
    """
    The SWIM gossip protocol of one peer, as a state machine without I/O.

    :param settings: timings and limits.
    :param identity: the name, address and metadata of this peer.
    :param random: the only source of randomness.
    :param packet_overhead: how many bytes packing adds, see
        `e2d.swim.packets.Framing.packet_overhead`.
    :raises ValueError: the metadata is too long, or no packet has room for it and the
        name.
    """

    def __init__(
        self,
        settings: Settings,
        identity: Identity,
        random: Random,
        *,
        packet_overhead: int = 0,
    ) -> None:
        self._settings = settings
        self._identity = identity
        self._effects: list[Effect] = []
        self._check_meta(identity.meta)
        emit = self._emit = self._effects.append
        timers = Timers(
            late_after=settings.late_after, settle=settings.settle_after_pause
        )
        members = MemberList(identity.name, random)
        awareness = Awareness(settings.awareness_max_multiplier)
        sequences = SequenceNumbers()
        gossip = GossipSender(settings, members, timers, packet_overhead, emit)
        states = StateUpdates(
            settings, identity, members, gossip, timers, awareness, emit
        )
        self._timers = timers
        self._members = members
        self._awareness = awareness
        self._gossip = gossip
        self._states = states
        self._prober = Prober(
            settings,
            identity,
            members,
            states,
            gossip,
            timers,
            awareness,
            sequences,
            emit,
        )
        self._ping_responder = PingResponder(
            settings, identity, gossip, timers, sequences, emit
        )
        self._push_pull_sync = PushPullSync(
            settings, identity, members, states, timers, random, emit
        )

    def start(self, now: float) -> list[Effect]:
        """Start probing, gossiping and exchanging state. Call this once, and first."""
        assert not len(self._members)
        core_now = self._advance_clock(now)
        self._states.start(core_now)
        self._prober.start(core_now)
        self._gossip.start(core_now)
        self._push_pull_sync.start(core_now)
        return self._take_effects()

    def join(self, addresses: Iterable[PeerAddress], now: float) -> list[Effect]:
        """
        Join the peers at these addresses by exchanging full states with them.

        Addresses of peers that are known to be alive, and our own, are skipped. So it
        is cheap to call again and again, which merges rings that a partition has
        separated.
        """
        self._advance_clock(now)
        self._push_pull_sync.join(addresses)
        return self._take_effects()

    def push_pull(self, addresses: Iterable[PeerAddress], now: float) -> list[Effect]:
        """
        Exchange gossip state with the peers at these addresses, even if known to be
        alive.
        """
        self._advance_clock(now)
        self._push_pull_sync.push_pull(addresses)
        return self._take_effects()

    def receive(
        self, messages: Sequence[Message], source: PeerAddress, now: float
    ) -> list[Effect]:
        """
        Handle the gossip messages of a UDP packet, or an application-level message that
        came over TCP.

        :param source: the address that they came from.
        """
        core_now = self._advance_clock(now)
        for message in messages:
            self._receive(message, source, core_now)
        return self._take_effects()

    def receive_state(
        self, remote: PushPull, source: PeerAddress, now: float
    ) -> tuple[PushPull, list[Effect]]:
        """
        Merge the full gossip state of a peer that has started a state exchange.

        :return: our own state, to be sent first, even if the peer's is refused; and the
            effects.
        """
        core_now = self._advance_clock(now)
        reply = self._push_pull_sync.local_state(join=remote.join)
        self._push_pull_sync.merge(remote, source, core_now, join=remote.join)
        return reply, self._take_effects()

    def handle_state_reply(
        self, exchange: ExchangeState, remote: PushPull, now: float
    ) -> list[Effect]:
        """
        Merge the full gossip state that a peer sent in reply to ours.

        It was merged if there is a `StateMerged` among the effects.
        """
        core_now = self._advance_clock(now)
        self._push_pull_sync.handle_reply(exchange, remote, core_now)
        return self._take_effects()

    def answer_stream_ping(self, ping: Ping) -> Ack | None:
        """
        Answer a ping that arrived over TCP.

        :return: None if the ping is for another node: close the stream.
        """
        if not self._ping_responder.is_for_us(ping):
            return None
        return Ack(sequence=ping.sequence)

    def handle_stream_ack(self, sequence: int, now: float) -> list[Effect]:
        """Handle the ack to the TCP ping with this sequence number."""
        self._advance_clock(now)
        self._prober.handle_stream_ack(sequence)
        return self._take_effects()

    def send_failed(self, to: PeerAddress, now: float) -> list[Effect]:
        """Handle the failure to send a packet to this address, whatever the reason."""
        core_now = self._advance_clock(now)
        self._prober.send_failed(to, core_now)
        return self._take_effects()

    def handle_timer(self, now: float) -> list[Effect]:
        """Handle all gossip deadlines that are due. Harmless when there are none."""
        core_now = self._advance_clock(now)
        while (deadline := self._timers.take_due(core_now)) is not None:
            self._handle_deadline(deadline, core_now)
        return self._take_effects()

    def next_timer(self) -> float | None:
        """
        The time of the gossip protocol's next deadline, by which `handle_timer` must be
        called; None before the start.
        """
        return self._timers.next()

    def resume(self, now: float, *, paused_seconds: float) -> list[Effect]:
        """
        Continue gossiping after the process was suspended.

        See Note [Pauses].

        :param now: the time on a clock that does not count the suspension.
        :param paused_seconds: the seconds that this clock left out.
        """
        core_now, postponed = self._timers.resume(now)
        self._emit(PauseDetected(paused_seconds + postponed))
        self._push_pull_sync.schedule_after_pause(core_now)
        return self._take_effects()

    def leave(self, now: float) -> list[Effect]:
        """
        Leave the gossip ring on purpose, and broadcast that.

        A `BroadcastDone` follows when the ring knows, or when no other peer is alive.
        Messages are still answered for as long as the caller passes them in. Leaving a
        second time changes nothing.
        """
        core_now = self._advance_clock(now)
        self._states.leave(core_now)
        return self._take_effects()

    def update(self, meta: bytes, now: float) -> list[Effect]:
        """
        Change this node's gossip metadata, which raises its incarnation number.

        :raises ValueError: it is longer than `Settings.meta_bytes`.
        """
        self._check_meta(meta)
        core_now = self._advance_clock(now)
        self._states.update_metadata(meta, core_now)
        return self._take_effects()

    def broadcast(self, name: bytes, payload: bytes, now: float) -> list[Effect]:
        """
        Queue an application-level message, to be gossiped a limited number of times.

        :param name: replaces a waiting broadcast of the same name.
        :raises ValueError: it does not fit into a packet.
        """
        self._advance_clock(now)
        self._gossip.broadcast_user_message(name, payload)
        return self._take_effects()

    def set_user_state(self, state: bytes) -> None:
        """
        Set the application's payload for all later gossip state exchanges; empty at
        first.
        """
        self._push_pull_sync.user_state = state

    def peers(self) -> tuple[Peer, ...]:
        """
        All known peers, including this node, and dead or departed ones not yet
        forgotten.
        """
        return tuple(map(self._states.peer_view, self._members))

    def peer(self, name: bytes) -> Peer | None:
        """The gossip peer with this name; None if it is unknown."""
        record = self._members.get(name)
        return None if record is None else self._states.peer_view(record)

    @property
    def incarnation(self) -> int:
        """This node's incarnation number, which versions the gossip about it."""
        return self._states.incarnation

    @property
    def health_score(self) -> int:
        """
        This node's Lifeguard health score: 0 if it is healthy, and higher if it is
        slow.

        The maximum is `Settings.awareness_max_multiplier` - 1.
        """
        return self._awareness.score

    @property
    def queue_length(self) -> int:
        """
        The number of gossip broadcasts that wait to be sent, both about members and
        from the application.
        """
        return len(self._gossip)

    def _advance_clock(self, driver_now: float) -> float:
        """
        Advance and return the gossip protocol's clock, which omits suspensions of the
        process.

        See Note [Pauses].
        """
        now, pause = self._timers.advance(driver_now)
        if pause:
            self._emit(PauseDetected(pause))
            self._push_pull_sync.schedule_after_pause(now)
        return now

    def _take_effects(self) -> list[Effect]:
        effects = self._effects.copy()
        self._effects.clear()
        return effects

    def _check_meta(self, meta: bytes) -> None:
        limit = self._settings.meta_bytes
        if len(meta) > limit:
            raise ValueError(
                f"the gossip metadata has {len(meta)} bytes; the limit is {limit}"
            )

    def _receive(self, message: Message, source: PeerAddress, now: float) -> None:
        match message:
            case Ping():
                self._ping_responder.handle_ping(message, source)
            case IndirectPing():
                self._ping_responder.handle_indirect_ping(message, source, now)
            case Ack() | Nack():
                self._receive_ping_answer(message, now)
            case Alive() | Suspect() | Dead():
                self._receive_state_message(message, now)
            case UserMessage(payload):
                self._emit(UserMessageReceived(source=source, payload=payload))
            case UnknownMessage(kind):
                self._emit(Ignored(reason=IgnoredReason.UNKNOWN, detail=f"type {kind}"))
            case PushPull() | ErrorReply():
                self._emit(Ignored(reason=IgnoredReason.MISPLACED))
            case _:
                assert_never(message)

    def _receive_ping_answer(self, answer: Ack | Nack, now: float) -> None:
        match answer:
            case Ack(sequence=sequence, payload=payload):
                if not self._prober.handle_ack(sequence, payload, now):
                    self._ping_responder.handle_ack(sequence)
            case Nack(sequence=sequence):
                self._prober.handle_nack(sequence)
            case _:
                assert_never(answer)

    def _receive_state_message(
        self, message: Alive | Suspect | Dead, now: float
    ) -> None:
        match message:
            case Alive(address=original):
                address = self._identity.with_port(original)
                if address is not original:
                    message = evolve(message, address=address)
                self._states.handle_alive(message, now)
            case Suspect():
                self._states.handle_suspect(message, now)
            case Dead():
                self._states.handle_dead(message, now)
            case _:
                assert_never(message)

    def _handle_deadline(self, deadline: Deadline, now: float) -> None:
        match deadline:
            case ProbeDue():
                self._prober.probe_next(now)
            case GossipDue():
                self._gossip.run_round(now)
            case PushPullDue():
                self._push_pull_sync.push_pull_random(now)
            case ProbeUnanswered(sequence):
                self._prober.ping_timed_out(sequence, now)
            case ProbeEnds(sequence):
                self._prober.probe_timed_out(sequence, now)
            case IndirectPingEnds(sequence):
                self._ping_responder.indirect_ping_timed_out(sequence)
            case SuspicionEnds(node):
                self._states.suspicion_expired(node, now)
            case _:
                assert_never(deadline)
