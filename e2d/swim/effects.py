"""
The outputs of the SWIM protocol core: network actions to perform, and gossip events.

Effects have to be carried out in their order.
"""

from __future__ import annotations

from enum import StrEnum

from attrs import frozen

from e2d.swim.messages import MemberState, PeerAddress, Ping, PushPull, Versions


@frozen(kw_only=True)
class Peer:
    """
    A gossip peer, as this node knows it.

    :ivar since: when it got its current state here, in seconds on the driver's clock.
        The time of pauses is not counted.
    :ivar stream_only_probes: see `e2d.swim.members.MemberRecord`.
    """

    name: bytes
    address: PeerAddress
    meta: bytes
    incarnation: int
    state: MemberState
    versions: Versions
    since: float
    stream_only_probes: int = 0


@frozen(kw_only=True)
class SendPacket:
    """
    An instruction to send a UDP packet from the gossip port.

    If that fails, call `Swim.send_failed`.

    :ivar parts: encoded messages, for `e2d.swim.packets.pack`.
    :ivar checksum: whether to add a checksum; the receiver understands it.
    """

    to: PeerAddress
    parts: tuple[bytes, ...]
    checksum: bool


@frozen(kw_only=True)
class ExchangeState:
    """
    An effect that asks for a push/pull with a peer.

    Pass the reply to `Swim.handle_state_reply`, together with this effect. A missing
    reply need not be reported, since the next push/pull is with another peer.

    :ivar state: the state to send. Its `PushPull.join` is set if `Swim.join` or
        `Swim.push_pull` asked for that.
    """

    to: PeerAddress
    state: PushPull


@frozen(kw_only=True)
class PingByStream:
    """
    An instruction to ping a peer over TCP and read its ack.

    Only an ack with the same sequence number goes to `Swim.handle_stream_ack`.

    :ivar seconds: the time limit for all of it.
    """

    to: PeerAddress
    ping: Ping
    seconds: float


@frozen
class PeerJoined:
    """A peer, or this node itself, joined the gossip ring or came back to it."""

    peer: Peer


@frozen(kw_only=True)
class PeerUpdated:
    """
    A gossip peer changed its metadata.

    :ivar before: the previous metadata.
    """

    peer: Peer
    before: bytes


@frozen
class PeerLeft:
    """A peer died or left the gossip ring; the peer's state says which."""

    peer: Peer


@frozen(kw_only=True)
class PeerSuspected:
    """
    A peer is suspected to have failed. It has some time to refute that.

    :ivar by: the name of the peer that suspected it first, as far as we know.
    """

    peer: Peer
    by: bytes


@frozen
class PeerCleared:
    """A peer that was suspected to have failed has proved that it is alive."""

    peer: Peer


@frozen
class PeerForgotten:
    """
    A peer was dead, or had left, for so long that it was removed from the member list.
    """

    peer: Peer


@frozen(kw_only=True)
class NameConflict:
    """
    A gossip peer claims a name that is in use. The present holder keeps the name.

    :ivar held: the peer that has the name; it may be this node.
    :ivar claimed: the address of the other one.
    """

    held: Peer
    claimed: PeerAddress


@frozen(kw_only=True)
class UserMessageReceived:
    """An application-level message arrived from a gossip peer."""

    source: PeerAddress
    payload: bytes


@frozen(kw_only=True)
class StateMerged:
    """
    A peer's full gossip state was merged into this node's member list.

    :ivar join: whether one of the two was joining.
    :ivar user_state: the user state that came with it; may be empty.
    """

    source: PeerAddress
    join: bool
    user_state: bytes


@frozen(kw_only=True)
class MergeRefused:
    """
    A peer's full gossip state was refused, and nothing of it was merged.

    :ivar reason: one line for people.
    """

    source: PeerAddress
    join: bool
    reason: str


@frozen(kw_only=True)
class PingCompleted:
    """
    A peer answered a ping directly and in time.

    :ivar payload: the payload of its ack.
    """

    peer: Peer
    payload: bytes


@frozen
class ReachedByStream:
    """
    A peer answered by TCP, but not by UDP: something blocks UDP between the two nodes.
    """

    peer: Peer


class BroadcastSubject(StrEnum):
    """
    What a finished gossip broadcast announced: that this node leaves, its new metadata,
    or an application's message.
    """

    LEAVE = "leave"
    UPDATE = "update"
    USER = "user"


@frozen(kw_only=True)
class BroadcastDone:
    """
    A gossip broadcast was sent often enough, or was replaced by a newer one.

    :ivar name: the name of this node for `LEAVE` and `UPDATE`, else the one given to
        `Swim.broadcast`.
    """

    subject: BroadcastSubject
    name: bytes


@frozen(kw_only=True)
class Refuted:
    """
    This node has refuted wrong gossip about itself, for example that it is dead.

    :ivar incarnation: our new incarnation.
    """

    incarnation: int


@frozen
class PauseDetected:
    """
    This process or its machine was suspended, so all gossip deadlines were postponed.

    :ivar seconds: by how much.
    """

    seconds: float


class IgnoredReason(StrEnum):
    """The reason why a gossip message was ignored, as a label for metrics."""

    VERSIONS = "versions"
    """
    A gossip message was ignored because its protocol versions are missing or
    impossible.
    """
    NAME = "name"
    """A gossip message was ignored because it is about a peer with an empty name."""
    INCARNATION = "incarnation"
    """
    A gossip message was ignored because its incarnation number is 0 (invalid), or the
    maximum (irrefutable).
    """
    FULL = "full"
    """
    A gossip message was ignored because this node tracks too many peers or indirect
    pings already.
    """
    WRONG_NODE = "wrong-node"
    """
    A gossip ping was ignored because it is meant for another node, which perhaps had
    this address before.
    """
    MISPLACED = "misplaced"
    """A gossip message was ignored because its type is not allowed in a UDP packet."""
    UNKNOWN = "unknown"
    """A gossip message was ignored because this release does not know its type."""


@frozen(kw_only=True)
class Ignored:
    """
    A gossip message was ignored. Messages that are merely old cause no event.

    :ivar node: the peer that the message is about; may be empty.
    :ivar detail: more words for people.
    """

    reason: IgnoredReason
    node: bytes = b""
    detail: str = ""


Action = SendPacket | ExchangeState | PingByStream

Event = (
    PeerJoined
    | PeerUpdated
    | PeerLeft
    | PeerSuspected
    | PeerCleared
    | PeerForgotten
    | NameConflict
    | UserMessageReceived
    | StateMerged
    | MergeRefused
    | PingCompleted
    | ReachedByStream
    | BroadcastDone
    | Refuted
    | PauseDetected
    | Ignored
)

Effect = Action | Event
