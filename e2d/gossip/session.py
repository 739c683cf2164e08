"""
One session in the gossip ring: from joining it under a name to leaving it.

A `RingSession` connects the protocol core, through its `Driver`, with what e2d adds to
it: the table of members, the synchronisation of reports, and direct messages.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Sequence
from random import Random

from attrs import define, evolve, field, frozen

from twisted.internet import defer
from twisted.internet.defer import Deferred
from twisted.logger import Logger

from e2d.gossip.addresses import address_of, peer_address
from e2d.gossip.codec.direct_messages import (
    is_direct_message,
    is_report_message,
    is_sent_query,
    message_fingerprint,
    pack_direct_message,
    unpack_direct_message,
    unpack_report_message,
    unpack_sent_query,
)
from e2d.gossip.codec.errors import PayloadError
from e2d.gossip.driver import Driver, ExchangeCallback
from e2d.gossip.event_log import RateLimitedWarnings, log_event
from e2d.gossip.local_node import LocalNode, RingSettings
from e2d.gossip.member_table import MemberTable, name_of
from e2d.gossip.payloads import Payloads
from e2d.gossip.report_sync import ReportSync, ReportTarget
from e2d.gossip.sender_verifier import SenderVerifier
from e2d.gossip.streams import StreamClient, StreamFailed, StreamOptions
from e2d.gossip.traffic import Traffic
from e2d.gossip.udp import UDPProtocol
from e2d.gossip.without_udp import BLOCKED_PROBES, answering_by_tcp, needing_exchange
from e2d.interfaces import IDaemonReactor, MessageUndelivered
from e2d.model import NodeID, NodeMeta, NodeName, RingView
from e2d.swim.effects import (
    BroadcastDone,
    BroadcastSubject,
    Event,
    MergeRefused,
    NameConflict,
    Peer,
    PeerCleared,
    PeerForgotten,
    PeerJoined,
    PeerLeft,
    PeerSuspected,
    PeerUpdated,
    StateMerged,
    UserMessageReceived,
)
from e2d.swim.identity import Identity
from e2d.swim.messages import Ack, MemberState, Message, PeerAddress, Ping, UserMessage
from e2d.swim.protocol import Swim


@frozen(kw_only=True)
class SessionContext:
    """
    The settings, sockets and callbacks that all gossip sessions of a node share.

    :param source_address: see `StreamClient`.
    :param on_exchange: called with the result of each push/pull.
    :param on_change: called when something in `RingView` changed.
    :param on_message: called with the sender and the content of each direct message;
        the sender is None if it is not known for certain.
    :param next_report_sequence: returns sequence numbers for this node's reports, each
        higher than the one before.
    """

    reactor: IDaemonReactor
    stream_options: StreamOptions
    settings: RingSettings
    payloads: Payloads
    udp: UDPProtocol
    source_address: Callable[[str], str | None]
    traffic: Traffic
    warnings: RateLimitedWarnings
    log: Logger
    random: Random
    on_exchange: ExchangeCallback
    on_change: Callable[[], None]
    on_message: Callable[[NodeName | None, bytes], None]
    next_report_sequence: Callable[[], int]


LEAVE_SECONDS = 5.0
"""
The time limit for announcing that this node leaves the gossip ring.

The broadcast takes some rounds of gossip; users of memberlist wait as long.
"""

PING_SECONDS = 2.0
"""The time limit for pinging a node over TCP with `RingSession.ping`."""

SENT_MESSAGES_KEPT = 256
"""
The number of sent direct messages that this node remembers, in case a receiver asks it
to confirm that it was the sender.

Receivers ask at once, so few are enough.
"""

_GONE = frozenset({MemberState.DEAD, MemberState.LEFT})

_PEER_EVENTS = (
    PeerJoined,
    PeerUpdated,
    PeerLeft,
    PeerSuspected,
    PeerCleared,
    PeerForgotten,
)


@define(eq=False, repr=False)
class RingSession:
    """
    This node's membership in the gossip ring under one name, from joining to leaving.

    :param local_node: what this node announces. Its name cannot change within a
        session.
    :raises MetadataTooLong: the metadata does not fit into gossip.
    """

    _context: SessionContext
    local_node: LocalNode
    _member_table: MemberTable = field(init=False)
    driver: Driver = field(init=False)
    _report_sync: ReportSync = field(init=False)
    _sender_verifier: SenderVerifier = field(init=False)
    _sent_messages: deque[bytes] = field(
        factory=lambda: deque(maxlen=SENT_MESSAGES_KEPT), init=False
    )
    _last_reported: tuple[int, LocalNode] | None = field(default=None, init=False)
    _leave_broadcast: Deferred[None] | None = field(default=None, init=False)

    def __attrs_post_init__(self) -> None:
        context = self._context
        own_name = self._own_name
        advertise = context.settings.advertise
        swim = Swim(
            context.settings.timings,
            Identity(
                name=own_name,
                address=peer_address(advertise.host, advertise.port),
                meta=self.local_node.metadata(context.payloads),
            ),
            context.random,
            packet_overhead=context.stream_options.framing().packet_overhead,
        )
        self._member_table = MemberTable(context.payloads, own_name)
        self.driver = Driver(
            stream_options=context.stream_options,
            swim=swim,
            udp=context.udp,
            stream_client=StreamClient(
                context.reactor,
                context.stream_options,
                context.traffic,
                context.source_address,
            ),
            traffic=context.traffic,
            warnings=context.warnings,
            on_events=self._handle_events,
            on_exchange=self._exchange_ended,
            is_own_state=lambda state: (
                context.payloads.state_author(state) == self._node_id
            ),
        )
        self._report_sync = ReportSync(
            clock=context.reactor,
            send=self.driver.stream_client.send,
            find_report=self._member_table.reports.get,
            track_task=self.driver.track_task,
            log=context.log,
        )
        self._sender_verifier = SenderVerifier(
            context.reactor,
            lambda to: self.driver.push_pull([to]),
            self.driver.stream_client.request,
        )

    # -- what the service reads ---------------------------------------------------

    def complete(self, view: RingView) -> RingView:
        """
        Return a copy of ``view`` with the gossip ring's current members and their
        reports added.
        """
        swim = self.driver.swim
        table = self._member_table
        peers = swim.peers()
        tcp_only = map(address_of, answering_by_tcp(peers, BLOCKED_PROBES))
        return evolve(
            view,
            local=self.local_node.announcement.name,
            members=table.members(peers),
            tcp_only=tuple(sorted(tcp_only, key=str)),
            reports=table.reports.all(),
            clashes=table.clashes(self._now()),
            health_score=swim.health_score,
            queue_length=swim.queue_length,
        )

    # -- what the service asks for ------------------------------------------------

    def start(self) -> None:
        """Start gossiping, without knowing any other member yet."""
        self.driver.start()
        self._publish_report()

    def update(self, local_node: LocalNode) -> None:
        """
        Gossip this node's new metadata and state. Its name must not change.

        :raises MetadataTooLong: the metadata does not fit into gossip. The old one
            stays.
        """
        before = self.local_node
        payloads = self._context.payloads
        assert local_node.announcement.name == before.announcement.name
        metadata = local_node.metadata(payloads)
        self.local_node = local_node
        if metadata != before.metadata(payloads):
            self.driver.update(metadata)
        self._publish_report()
        if local_node.announcement.status is not before.announcement.status:
            self.rebroadcast_status()

    def rebroadcast_status(self) -> None:
        """
        Broadcast this node's status to nodes of the original e2d.

        These often miss a change of metadata, and some of them may miss one broadcast.
        """
        announcement = self.local_node.announcement
        message = self._context.payloads.status_message(
            announcement.name, announcement.status
        )
        if message is not None:
            self.driver.broadcast(b"status", message)

    async def send_message(self, to: NodeName, content: bytes) -> None:
        """Send a direct message to one node; see `IGossipRing.send_message`."""
        peer = self._find_peer(to)
        if peer is None or peer.state in _GONE:
            raise MessageUndelivered(
                to, "the recipient is not alive in the gossip ring"
            )
        sender = self.local_node.announcement.name
        message = UserMessage(payload=pack_direct_message(sender, content))
        if to == sender:
            raise MessageUndelivered(to, "the recipient is this node itself")
        self._sent_messages.append(message_fingerprint(message.payload, to))
        try:
            await self.driver.stream_client.send(peer.address, message)
        except StreamFailed as error:
            raise MessageUndelivered(to, error.reason) from None

    async def ping(self, to: NodeName) -> bytes:
        """Ping a node over TCP, and return its ack's payload; empty if no ack comes."""
        if (peer := self._find_peer(to)) is None:
            return b""
        ping = Ping(sequence=0, node=peer.name)
        try:
            reply = await self.driver.stream_client.request(
                peer.address, ping, PING_SECONDS
            )
        except StreamFailed:
            return b""
        return reply.payload if isinstance(reply, Ack) else b""

    async def leave(self) -> None:
        """Leave the gossip ring and stop, within `LEAVE_SECONDS`."""
        left: Deferred[None] = Deferred()
        left.addTimeout(LEAVE_SECONDS, self._context.reactor)  # type: ignore[unused-awaitable]
        self._leave_broadcast = left
        self.driver.leave()
        self.driver.push_pull(answering_by_tcp(self.driver.swim.peers()))
        try:
            await left
        except defer.TimeoutError:
            self._context.log.warn(
                "The other nodes could not be notified that this node is leaving the"
                " gossip ring; they will declare it dead instead"
            )
        await self.stop()

    async def stop(self) -> None:
        """Stop gossiping without notifying peers; wait until nothing is in progress."""
        self._report_sync.close()
        self._sender_verifier.close()
        await self.driver.stop()

    # -- received messages and events ---------------------------------------------

    def handle_message(self, message: Message, source: PeerAddress) -> Message | None:
        """
        Handle a gossip message that arrived over TCP.

        Direct messages and reports are accepted by stream only: the source address of a
        packet can be forged.

        :return: the reply, None for none.
        """
        if not isinstance(message, UserMessage):
            return self.driver.handle_message(message, source)
        payload = message.payload
        if is_sent_query(payload):
            return self._answer_sent_query(source, payload)
        if is_report_message(payload):
            self._read_report(source, payload)
        elif is_direct_message(payload):
            self._read_direct_message(source, payload)
        else:
            return self.driver.handle_message(message, source)
        return None

    def _handle_events(self, events: Sequence[Event]) -> None:
        for event in events:
            log_event(event, self._own_name, self._context.log)
        # A list, so that all events are handled, not only those up to the first change.
        changed = [self._handle_event(event) for event in events]
        self._publish_report()
        # Once for each peer, in its state after all events.
        for name in dict.fromkeys(
            event.peer.name for event in events if isinstance(event, _PEER_EVENTS)
        ):
            self._report_sync.set_target(name, self._report_target(name))
        if addresses := needing_exchange(events):
            self.driver.push_pull(addresses)
        if any(changed):
            self._context.on_change()

    def _handle_event(self, event: Event) -> bool:
        """
        Handle an event of the SWIM gossip protocol, and update the table of known
        nodes.

        :return: whether this node's view of the gossip ring (`RingView`) changed.
        """
        match event:
            case UserMessageReceived(source=source, payload=payload):
                return self._read_broadcast(source, payload)
            case BroadcastDone(subject=BroadcastSubject.LEAVE):
                self._leave_broadcast_done()
            case MergeRefused(source=source, reason=reason):
                self._warn(source, "merge", f"rejected its member list: {reason}")
            case NameConflict(claimed=claimed, held=held):
                self._warn_name_clash(held, claimed)
            case PeerJoined(peer):
                self._report_sync.stop_sender(peer.name)
            case _:
                pass
        try:
            return self._member_table.handle_event(event, self._now())
        except PayloadError as error:
            assert isinstance(event, StateMerged)
            self._warn(
                event.source, "state", f"ignored its invalid state report: {error}"
            )
            return False

    def _read_broadcast(self, source: PeerAddress, payload: bytes) -> bool:
        try:
            return self._member_table.read_broadcast(payload)
        except PayloadError as error:
            self._warn(source, "message", f"ignored an invalid broadcast: {error}")
            return False

    def _read_direct_message(self, source: PeerAddress, payload: bytes) -> None:
        try:
            sender, content = unpack_direct_message(payload)
        except PayloadError as error:
            self._warn(source, "message", f"ignored an invalid direct message: {error}")
            return
        peer = self._find_peer(sender)
        if peer is None or peer.name == self._own_name:
            self._context.on_message(None, content)
        elif peer.address.host == source.host:
            self._context.on_message(sender, content)
        else:
            fingerprint = message_fingerprint(
                payload, self.local_node.announcement.name
            )
            self.driver.spawn(self._verify_sender(peer, source, fingerprint, content))

    async def _verify_sender(
        self, peer: Peer, source: PeerAddress, fingerprint: bytes, content: bytes
    ) -> None:
        """
        Ask the claimed sender of a direct message whether it really sent it, then
        deliver the message; see Note [Hints] in `e2d.gossip.sender_verifier`.
        """
        sent = await self._sender_verifier.has_sent(peer.address, fingerprint)
        if not sent:
            self._warn_unconfirmed_source(peer.address, source)
        self._context.on_message(name_of(peer.name) if sent else None, content)

    def _answer_sent_query(self, source: PeerAddress, payload: bytes) -> Ack | None:
        """
        Answer a peer that asks whether this node really sent a certain direct message.

        :return: None if it did not. The connection is then closed, as by nodes that do
            not know this query.
        """
        try:
            fingerprint = unpack_sent_query(payload)
        except PayloadError as error:
            self._warn(source, "message", f"ignored an invalid query: {error}")
            return None
        return Ack(sequence=0) if fingerprint in self._sent_messages else None

    def _read_report(self, source: PeerAddress, payload: bytes) -> None:
        """
        Store a gossip peer's report, if it is new and came from that peer's IP address.
        A peer that is not known yet sends its report again later.
        """
        try:
            message = unpack_report_message(payload)
        except PayloadError as error:
            self._warn(source, "report", f"ignored its invalid state report: {error}")
            return
        report = message.report
        peer = self._find_peer(report.name)
        if peer is None or peer.name == self._own_name:
            return
        meta = self._member_table.meta(peer)
        if not isinstance(meta, NodeMeta) or meta.node_id != report.node_id:
            return
        if peer.address.host != source.host:
            is_new = self._member_table.reports.is_new(report)
            if is_new or self._report_sync.is_outdated(message.acknowledged):
                self._sender_verifier.request_state(peer.address, source)
            return
        was_stored = self._member_table.reports.store(report)
        self._report_sync.handle_acknowledgement(peer.name, message.acknowledged)
        if was_stored:
            self._context.on_change()

    def _exchange_ended(self, to: PeerAddress, problem: str | None) -> None:
        source = self._sender_verifier.exchange_ended(to)
        if source is not None and problem is not None:
            self._warn_unconfirmed_source(to, source)
        self._context.on_exchange(to, problem)

    def _warn_unconfirmed_source(self, to: PeerAddress, source: PeerAddress) -> None:
        """
        Warn of a message from an unexpected address that its sender did not confirm.
        """
        self._context.traffic.count_dropped("source")
        self._warn(
            source,
            "source",
            f"ignored a message sent on behalf of the node at {address_of(to)},"
            " because that node did not confirm it. Check that its gossip port is open"
            " for TCP, and that other nodes can reach its gossipAddr",
        )

    def _find_peer(self, name: NodeName) -> Peer | None:
        return self.driver.swim.peer(name.encode("utf-8", "surrogateescape"))

    def _report_target(self, name: bytes) -> ReportTarget | None:
        """
        The named peer as a recipient of this node's reports, if it qualifies.

        It must be another live e2d node with the same cluster name.
        """
        peer = self.driver.swim.peer(name)
        if peer is None or peer.state in _GONE or name == self._own_name:
            return None
        meta = self._member_table.meta(peer)
        own_cluster = self.local_node.meta.cluster.name
        if not isinstance(meta, NodeMeta) or meta.cluster.name != own_cluster:
            return None
        return ReportTarget(name, peer.address, meta.node_id)

    def _warn_name_clash(self, holder: Peer, claimed: PeerAddress) -> None:
        name = name_of(holder.name)
        held = address_of(holder.address)
        self._warn(
            claimed,
            "name",
            f"the name {name} is announced both for this address and for {held}; unless"
            " that node has just moved, check overrideName, and whether a disk was"
            " copied",
        )

    def _warn(self, source: PeerAddress, kind: str, reason: str) -> None:
        self._context.warnings.warn(address_of(source), kind, reason)

    def _leave_broadcast_done(self) -> None:
        done = self._leave_broadcast
        self._leave_broadcast = None
        if done is not None:
            done.callback(None)

    def _publish_report(self) -> None:
        """
        Send this node's report to its peers if the report has changed. A new SWIM
        incarnation number also needs a new report, because peers order reports by it.
        """
        incarnation = self.driver.swim.incarnation
        if self._last_reported == (incarnation, self.local_node):
            return
        self._last_reported = (incarnation, self.local_node)
        context = self._context
        report = self.local_node.report(incarnation, context.next_report_sequence())
        self.driver.swim.set_user_state(
            self.local_node.push_pull_state(context.payloads, report)
        )
        self._report_sync.publish(report)

    @property
    def _node_id(self) -> NodeID:
        return self.local_node.announcement.node_id

    @property
    def _own_name(self) -> bytes:
        return self.local_node.announcement.name.encode()

    def _now(self) -> float:
        return self._context.reactor.seconds()
