"""
Runs the I/O-free SWIM protocol core on a reactor: passes it messages and the time, and
carries out the effects that it returns.

Note [One batch]
    Each call of the core returns effects, and carrying one out may call the core again:
    a packet cannot be sent, or a listener reacts to an event with new metadata. So
    effects wait in one queue and are carried out in their order. Then the events are
    passed on, and the timer is set once.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Coroutine, Iterable, Sequence
from typing import Any

from attrs import define, field

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IDelayedCall
from twisted.logger import Logger

from e2d.gossip.addresses import address_of
from e2d.gossip.event_log import RateLimitedWarnings
from e2d.gossip.streams import StreamClient, StreamFailed, StreamOptions
from e2d.gossip.traffic import Traffic
from e2d.gossip.udp import SendFailed, UDPProtocol
from e2d.support.deadlines import cancel_timer
from e2d.support.services import start_logged
from e2d.swim.effects import (
    Effect,
    Event,
    ExchangeState,
    Ignored,
    MergeRefused,
    PeerSuspected,
    PingByStream,
    Refuted,
    SendPacket,
)
from e2d.swim.errors import WireError
from e2d.swim.messages import (
    Ack,
    Message,
    PeerAddress,
    Ping,
    PushPull,
    UserMessage,
)
from e2d.swim.packets import pack, unpack
from e2d.swim.protocol import Swim

_REACHES_ITSELF = (
    "the address leads back to this node: list the nodes behind a load balancer"
    " individually, and leave out other addresses of this node"
)

type ExchangeCallback = Callable[[PeerAddress, str | None], None]
"""A callback for the end of a state exchange: gets the address, and any error."""


@define(eq=False, repr=False, kw_only=True)
class Driver:
    """
    Runs the SWIM gossip protocol for this node, on a port that is already open.

    :param swim: the protocol's state machine, which does no I/O. Only the driver may
        call those of its methods that return actions to carry out.
    :param on_events: called with the new gossip events, once the pending actions have
        been carried out.
    :param on_exchange: called with the result of each push/pull.
    :param is_own_state: tells whether the application data received in a push/pull was
        written by this node itself.
    """

    _stream_options: StreamOptions
    swim: Swim
    _udp: UDPProtocol
    stream_client: StreamClient
    _traffic: Traffic
    _warnings: RateLimitedWarnings
    _on_events: Callable[[Sequence[Event]], None]
    _on_exchange: ExchangeCallback
    _is_own_state: Callable[[bytes], bool]
    _log: Logger = field(factory=Logger)
    _effects: deque[Effect] = field(factory=deque, init=False)
    _performing: bool = field(default=False, init=False)
    _timer: IDelayedCall | None = field(default=None, init=False)
    _timer_due: float | None = field(default=None, init=False)
    _tasks: set[Deferred[None]] = field(factory=set, init=False)
    _stopped: bool = field(default=False, init=False)
    _paused_seconds: float = field(init=False)

    def __attrs_post_init__(self) -> None:
        self._paused_seconds = self._stream_options.paused_seconds()

    def start(self) -> None:
        """Start the gossip protocol, with this node as the only known member."""
        self._perform(self.swim.start(self._now()))

    def join(self, addresses: Iterable[PeerAddress]) -> None:
        """
        Exchange gossip state with the peers at these addresses, except those known to
        be alive.
        """
        self._perform(self.swim.join(addresses, self._now()))

    def push_pull(self, addresses: Iterable[PeerAddress]) -> None:
        """
        Exchange gossip state with the peers at these addresses, even if they are alive.
        """
        self._perform(self.swim.push_pull(addresses, self._now()))

    def update(self, metadata: bytes) -> None:
        """Change this node's gossip metadata, and broadcast the change."""
        self._perform(self.swim.update(metadata, self._now()))

    def broadcast(self, name: bytes, payload: bytes) -> None:
        """Gossip an application-level message; see `Swim.broadcast`."""
        self._perform(self.swim.broadcast(name, payload, self._now()))

    def leave(self) -> None:
        """Begin to leave the gossip ring. ``BroadcastDone`` follows once peers know."""
        self._perform(self.swim.leave(self._now()))

    def handle_packet(self, packet: bytes, source: PeerAddress) -> None:
        """
        Decode a received UDP packet, and pass its messages to the gossip protocol.
        """
        if self._stopped:
            return
        try:
            unpacked = unpack(packet, self._stream_options.framing())
        except WireError as error:
            self._traffic.count_dropped(error.fault)
            reason = f"dropped a packet: {error.reason}"
            self._warnings.warn(address_of(source), error.fault, reason)
            return
        for fault in unpacked.dropped:
            self._traffic.count_dropped(fault)
        self._perform(self.swim.receive(unpacked.messages, source, self._now()))

    def handle_message(self, message: Message, source: PeerAddress) -> Message | None:
        """
        Handle a gossip message that arrived over TCP.

        :return: the reply, None for none.
        """
        match message:
            case _ if self._stopped:
                return None
            case PushPull():
                reply, effects = self.swim.receive_state(message, source, self._now())
                self._perform(effects)
                return reply
            case Ping():
                return self.swim.answer_stream_ping(message)
            case UserMessage():
                self._perform(self.swim.receive([message], source, self._now()))
                return None
            case _:
                return None

    def spawn(self, work: Coroutine[Any, Any, None]) -> None:
        """Run a coroutine in the background; `stop` waits for it."""
        message = "A gossip connection failed unexpectedly"
        self.track_task(start_logged(work, self._log, message))

    def track_task(self, task: Deferred[None]) -> None:
        """Register a background task, so that `stop` waits for it."""
        self._tasks.add(task)
        task.addBoth(self._task_done, task)  # type: ignore[unused-awaitable]

    async def stop(self) -> None:
        """Stop gossiping, abort outgoing connections, and wait for all tasks."""
        self._stopped = True
        cancel_timer(self._timer)
        self._timer = None
        self._effects.clear()
        await self.stream_client.stop()
        for task in tuple(self._tasks):
            await task

    # -- carrying out effects -----------------------------------------------------

    def _now(self) -> float:
        """
        The current time, to pass to the SWIM protocol core.

        If the reactor's clock has left out a suspension of the process, the core is
        notified first, and the resulting effects are queued.
        """
        now = self._stream_options.clock.seconds()
        paused_seconds = self._stream_options.paused_seconds()
        if paused_seconds > self._paused_seconds:
            new_seconds = paused_seconds - self._paused_seconds
            self._paused_seconds = paused_seconds
            self._effects.extend(self.swim.resume(now, paused_seconds=new_seconds))
        return now

    def _perform(self, effects: Iterable[Effect]) -> None:
        """
        Carry out the gossip protocol's sends and events in order; see Note [One batch].
        """
        if self._stopped:
            return
        self._effects.extend(effects)
        if self._performing:
            return
        self._performing = True
        try:
            self._perform_queued()
        finally:
            self._performing = False
            self._schedule_timer()

    def _perform_queued(self) -> None:
        events: list[Event] = []
        while self._effects or events:
            if not self._effects:
                batch = events
                events = []
                self._on_events(batch)
                continue
            effect = self._effects.popleft()
            match effect:
                case SendPacket():
                    self._send_packet(effect)
                case ExchangeState():
                    self.spawn(self._push_pull(effect))
                case PingByStream():
                    self.spawn(self._ping_by_stream(effect))
                case _:
                    self._count_event(effect)
                    events.append(effect)

    def _count_event(self, event: Event) -> None:
        match event:
            case PeerSuspected():
                self._traffic.suspicions += 1
            case Refuted():
                self._traffic.refutations += 1
            case Ignored(reason=reason):
                self._traffic.count_dropped(reason)
            case _:
                pass

    def _send_packet(self, effect: SendPacket) -> None:
        packet = pack(
            effect.parts,
            self._stream_options.framing(),
            checksum=effect.checksum,
            nonce=self._stream_options.nonce,
        )
        try:
            self._udp.send(packet, effect.to)
        except SendFailed as error:
            self._traffic.count_dropped("unsent")
            reason = f"a packet could not be sent: {error}"
            self._warnings.warn(address_of(effect.to), "unsent", reason)
            self._effects.extend(self.swim.send_failed(effect.to, self._now()))

    def _task_done(self, result: object, task: Deferred[None]) -> object:
        self._tasks.discard(task)
        return result

    async def _push_pull(self, effect: ExchangeState) -> None:
        problem = await self._try_push_pull(effect)
        if not self._stopped:
            self._on_exchange(effect.to, problem)

    async def _try_push_pull(self, effect: ExchangeState) -> str | None:
        """
        Exchange the full gossip state with a peer over TCP, and merge its reply.

        :return: why it failed, None if it succeeded.
        """
        try:
            reply = await self.stream_client.request(effect.to, effect.state)
        except StreamFailed as error:
            return error.reason
        if not isinstance(reply, PushPull):
            return "the peer did not reply with its member list"
        if self._stopped:
            return None
        if self._is_own_state(reply.user_state):
            return _REACHES_ITSELF
        effects = self.swim.handle_state_reply(effect, reply, self._now())
        self._perform(effects)
        for event in effects:
            if isinstance(event, MergeRefused):
                return f"the peer's member list was rejected: {event.reason}"
        return None

    async def _ping_by_stream(self, effect: PingByStream) -> None:
        try:
            reply = await self.stream_client.request(
                effect.to, effect.ping, effect.seconds
            )
        except StreamFailed:
            return  # the probe ends without it
        if isinstance(reply, Ack):
            sequence = reply.sequence
            self._perform(self.swim.handle_stream_ack(sequence, self._now()))

    # -- the timer ----------------------------------------------------------------

    def _schedule_timer(self) -> None:
        due = self.swim.next_timer()
        if self._stopped or due is None:
            return
        armed = self._timer is not None and self._timer.active()
        if armed and due == self._timer_due:
            return
        self._timer_due = due
        delay = max(0.0, due - self._now())
        if armed:
            assert self._timer is not None
            self._timer.reset(delay)
        else:
            self._timer = self._stream_options.clock.callLater(
                delay, self._timer_expired
            )

    def _timer_expired(self) -> None:
        self._timer = None
        self._perform(self.swim.handle_timer(self._now()))
