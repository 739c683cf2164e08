"""
Failure detection: pings, indirect pings, and the answers to both.

Each probe pings one peer. If it does not answer soon, other peers are asked to ping it
(indirect pings), and it is pinged by TCP. Only if all of that fails does it become a
suspect. While our own health score is bad, all timeouts are longer.
"""

from __future__ import annotations

from collections.abc import Callable

from attrs import define, field, frozen

from e2d.swim.broadcasts import GossipSender, understands_checksums
from e2d.swim.effects import (
    Effect,
    Ignored,
    IgnoredReason,
    PeerForgotten,
    PingByStream,
    PingCompleted,
    ReachedByStream,
)
from e2d.swim.identity import Identity
from e2d.swim.lifeguard import Awareness
from e2d.swim.member_state import StateUpdates
from e2d.swim.members import MemberList, MemberRecord
from e2d.swim.messages import (
    Ack,
    IndirectPing,
    MemberState,
    Nack,
    PeerAddress,
    Ping,
    Source,
    Suspect,
)
from e2d.swim.settings import Settings
from e2d.swim.timers import (
    FixedIntervals,
    IndirectPingEnds,
    ProbeDue,
    ProbeEnds,
    ProbeUnanswered,
    Timers,
)

_MAX_SEQUENCE = 0xFFFF_FFFF


class SequenceNumbers:
    """Sequence numbers that match acks to pings."""

    def __init__(self) -> None:
        self._last = 0

    def next_number(self) -> int:
        """The next ping sequence number, which wraps to 1 after the 32-bit maximum."""
        self._last = self._last % _MAX_SEQUENCE + 1
        return self._last


_STREAM_PING_PROTOCOL = 3
"""The lowest memberlist protocol version in which a peer answers pings over TCP."""

_NACK_PROTOCOL = 4
"""The lowest memberlist protocol version in which a peer sends nacks."""


@define(eq=False, kw_only=True)
class _Probe:
    """
    A running check, by direct and indirect pings, of whether one gossip peer is alive.

    :ivar incarnation: the peer's incarnation number when the probe began, for the
        suspect message that follows a failure.
    :ivar ends_at: when the probe fails if it has had no answer.
    :ivar expected_nacks: how many of the peers that ping on our behalf should report a
        failure with a nack; None before any was asked.
    :ivar reached_by_stream: whether the peer answered by TCP.
    """

    record: MemberRecord
    ping: Ping
    to: PeerAddress
    incarnation: int
    ends_at: float
    expected_nacks: int | None = None
    nacks: int = 0
    reached_by_stream: bool = False


@define(eq=False, repr=False)
class Prober:
    """
    Detects failed peers by pinging one gossip member after the other.

    :param members: gives the next member to probe.
    :param states: receives the suspect messages of failed probes.
    :param awareness: the health score, which each result changes.
    :param emit: receives effects.
    """

    _settings: Settings
    _identity: Identity
    _members: MemberList
    _states: StateUpdates
    _gossip: GossipSender
    _timers: Timers
    _awareness: Awareness
    _sequences: SequenceNumbers
    _emit: Callable[[Effect], None]
    _ticks: FixedIntervals = field(init=False)
    _probe: _Probe | None = field(default=None, init=False)
    _overdue: bool = field(default=False, init=False)

    def start(self, now: float) -> None:
        """Schedule the failure detector's first probe."""
        self._ticks = FixedIntervals(now, self._settings.probe_interval)
        self._timers.set(ProbeDue(), self._ticks.next_after(now))

    def probe_next(self, now: float) -> None:
        """
        Probe whether the next gossip member is alive. If a probe is still in progress,
        start right after it.
        """
        self._timers.set(ProbeDue(), self._ticks.next_after(now))
        if self._probe is not None:
            self._overdue = True
            return
        forget_before = now - self._settings.gossip_to_the_dead_time
        record, forgotten = self._members.next_to_probe(forget_before)
        for forgotten_record in forgotten:
            self._emit(PeerForgotten(self._states.peer_view(forgotten_record)))
        if record is not None:
            self._start_probe(record, now)

    def handle_ack(self, sequence: int, payload: bytes, now: float) -> bool:
        """
        Handle the ack to a ping, from the probed peer or relayed by another peer.

        :return: whether it belongs to the current probe.
        """
        probe = self._current_probe(sequence)
        if probe is None:
            return False
        probe.record.stream_only_probes = 0
        if probe.expected_nacks is None:
            self._emit(
                PingCompleted(
                    peer=self._states.peer_view(probe.record),
                    payload=payload,
                )
            )
        self._awareness.apply_delta(-1)
        self._finish(probe, now)
        return True

    def handle_nack(self, sequence: int) -> None:
        """
        Handle a nack: a peer that was asked to ping the probed node got no answer
        either. This shows that our own network works.
        """
        probe = self._current_probe(sequence)
        if probe is not None:
            probe.nacks += 1

    def handle_stream_ack(self, sequence: int) -> None:
        """Record that the probed peer answered by TCP, for when the probe ends."""
        probe = self._current_probe(sequence)
        if probe is not None:
            probe.reached_by_stream = True

    def send_failed(self, to: PeerAddress, now: float) -> None:
        """
        Handle a failure to send a UDP packet. If it went to the peer that is being
        probed, ask other peers to ping that peer now, unless they were asked already.

        memberlist does the same (``failedRemote`` in ``state.go``), whatever the
        reason: a node that has no route to any peer has to notice that it is cut off.
        """
        probe = self._probe
        if probe is not None and probe.to == to and probe.expected_nacks is None:
            self._timers.cancel(ProbeUnanswered(probe.ping.sequence))
            self._send_indirect_pings(probe, now)

    def ping_timed_out(self, sequence: int, now: float) -> None:
        """Try indirect pings and TCP, after a direct ping got no answer in time."""
        probe = self._current_probe(sequence)
        if probe is not None:
            self._send_indirect_pings(probe, now)

    def probe_timed_out(self, sequence: int, now: float) -> None:
        """End a probe that got no ack: suspect the peer, unless it answered by TCP."""
        probe = self._current_probe(sequence)
        if probe is None:
            return
        if probe.reached_by_stream:
            probe.record.stream_only_probes += 1
            self._awareness.apply_delta(-1)
            self._emit(ReachedByStream(self._states.peer_view(probe.record)))
        else:
            self._awareness.apply_delta(_health_penalty(probe))
            self._states.handle_suspect(self._suspect_message(probe), now)
        self._finish(probe, now)

    def _current_probe(self, sequence: int) -> _Probe | None:
        probe = self._probe
        return probe if probe and probe.ping.sequence == sequence else None

    def _start_probe(self, record: MemberRecord, now: float) -> None:
        probe_seconds = self._awareness.scale_timeout(self._settings.probe_interval)
        probe = _Probe(
            record=record,
            ping=Ping(
                sequence=self._sequences.next_number(),
                node=record.name,
                source=self._identity.source,
            ),
            to=record.address,
            incarnation=record.entry.incarnation,
            ends_at=now + probe_seconds,
        )
        self._probe = probe
        sequence = probe.ping.sequence
        ping_seconds = min(self._settings.probe_timeout, probe_seconds)
        self._timers.set(ProbeUnanswered(sequence), now + ping_seconds)
        self._timers.set(ProbeEnds(sequence), probe.ends_at)
        checksum = understands_checksums(record.versions)
        if record.state is MemberState.ALIVE:
            self._gossip.send(probe.to, probe.ping, checksum=checksum)
        else:
            # So the peer learns of the suspicion at once and can refute it.
            suspect = self._suspect_message(probe)
            self._gossip.send_alone(probe.to, probe.ping, suspect, checksum=checksum)

    def _send_indirect_pings(self, probe: _Probe, now: float) -> None:
        ping = probe.ping

        def can_help(record: MemberRecord) -> bool:
            return record.state is MemberState.ALIVE and record is not probe.record

        probe.expected_nacks = 0
        for record in self._members.choose_random(
            self._settings.indirect_checks, can_help
        ):
            nack = record.versions.protocol_max >= _NACK_PROTOCOL
            probe.expected_nacks += nack
            request = IndirectPing(
                sequence=ping.sequence,
                node=ping.node,
                target=probe.to,
                nack=nack,
                source=ping.source,
            )
            checksum = understands_checksums(record.versions)
            self._gossip.send(record.address, request, checksum=checksum)
        answers_stream_pings = (
            probe.record.versions.protocol_max >= _STREAM_PING_PROTOCOL
        )
        seconds_left = probe.ends_at - now
        if self._settings.stream_pings and answers_stream_pings and seconds_left > 0:
            self._emit(PingByStream(to=probe.to, ping=ping, seconds=seconds_left))

    def _suspect_message(self, probe: _Probe) -> Suspect:
        return Suspect(
            incarnation=probe.incarnation,
            node=probe.ping.node,
            sender=self._identity.name,
        )

    def _finish(self, probe: _Probe, now: float) -> None:
        sequence = probe.ping.sequence
        self._timers.cancel(ProbeUnanswered(sequence))
        self._timers.cancel(ProbeEnds(sequence))
        self._probe = None
        if self._overdue:
            self._overdue = False
            self._timers.set(ProbeDue(), now)


def _health_penalty(probe: _Probe) -> int:
    """
    The amount by which a failed probe worsens this node's own health score.

    A peer that was asked for an indirect ping sends a nack if it gets no answer. If
    nacks are missing as well, our own network is probably at fault. If no nack was
    expected, the penalty is 1.
    """
    if not probe.expected_nacks:
        return 1
    return max(0, probe.expected_nacks - probe.nacks)


@frozen(kw_only=True)
class _IndirectProbe:
    """
    A peer that asked for an indirect ping, and the sequence number of its request.
    """

    to: PeerAddress
    sequence: int
    nack: bool


@define(eq=False, repr=False)
class PingResponder:
    """
    Answers gossip pings, and sends pings on behalf of other peers.

    :param sequences: the source of sequence numbers. It is shared with our own probes,
        so that each ack belongs to one ping.
    :param emit: called to report a ping or ping request that was ignored.
    """

    _settings: Settings
    _identity: Identity
    _gossip: GossipSender
    _timers: Timers
    _sequences: SequenceNumbers
    _emit: Callable[[Effect], None]
    _indirect_probes: dict[int, _IndirectProbe] = field(factory=dict, init=False)

    def is_for_us(self, ping: Ping) -> bool:
        """Whether a ping is addressed to this node's name, or to no name at all."""
        return ping.node in (b"", self._identity.name)

    def handle_ping(self, ping: Ping, source: PeerAddress) -> None:
        """Answer a gossip ping with an ack, unless the ping is for another node."""
        if not self.is_for_us(ping):
            self._emit(Ignored(reason=IgnoredReason.WRONG_NODE, node=ping.node))
            return
        ack = Ack(sequence=ping.sequence)
        self._gossip.send(_reply_address(ping.source, source), ack)

    def handle_indirect_ping(
        self, request: IndirectPing, source: PeerAddress, now: float
    ) -> None:
        """Ping a peer on behalf of another."""
        if len(self._indirect_probes) >= self._settings.max_indirect_probes:
            self._emit(Ignored(reason=IgnoredReason.FULL, node=request.node))
            return
        sequence = self._sequences.next_number()
        self._indirect_probes[sequence] = _IndirectProbe(
            to=_reply_address(request.source, source),
            sequence=request.sequence,
            nack=request.nack,
        )
        self._timers.set(IndirectPingEnds(sequence), now + self._settings.probe_timeout)
        ping = Ping(sequence=sequence, node=request.node, source=self._identity.source)
        self._gossip.send(self._identity.with_port(request.target), ping)

    def handle_ack(self, sequence: int) -> None:
        """Forward the ack of an indirect ping to the peer that requested the ping."""
        request = self._indirect_probes.pop(sequence, None)
        if request is not None:
            self._timers.cancel(IndirectPingEnds(sequence))
            self._gossip.send(request.to, Ack(sequence=request.sequence))

    def indirect_ping_timed_out(self, sequence: int) -> None:
        """
        End an unanswered indirect ping, and send a nack if the requester wants one.
        """
        request = self._indirect_probes.pop(sequence)
        if request.nack:
            self._gossip.send(request.to, Nack(sequence=request.sequence))


def _reply_address(named: Source | None, sender: PeerAddress) -> PeerAddress:
    """
    The address for the reply to a gossip ping. Peers before memberlist 0.2.0 do not
    include their own.
    """
    if named is None or named.address is None or not named.address.port:
        return sender
    return named.address
