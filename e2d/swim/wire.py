"""
Encodes messages to the very bytes that Go's memberlist writes, and decodes them.

A message is its type, in one byte, and a structure. Two kinds are longer on a stream: a
push/pull is its type, a header with counts, a structure for each peer, and user state
in raw bytes. A user message is its type, a header with its length, and raw bytes; in a
packet the header is missing. No length precedes the whole, so only a reader finds its
end.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from operator import attrgetter
from typing import Any

from e2d.swim.errors import Fault, WireError
from e2d.swim.fields import (
    UINT16,
    UINT32,
    Fields,
    pack_fields,
    pack_versions,
    read_address,
    read_bytes,
    read_fields,
    read_flag,
    read_number,
    read_versions,
)
from e2d.swim.limits import DEFAULT_LIMITS, Limits
from e2d.swim.messages import (
    ACK,
    ALIVE,
    DEAD,
    ERROR,
    INDIRECT_PING,
    NACK,
    PING,
    PUSH_PULL,
    SUSPECT,
    USER,
    WRAPPERS,
    Ack,
    Alive,
    Dead,
    ErrorReply,
    IndirectPing,
    MemberState,
    Message,
    Nack,
    Ping,
    PushPull,
    PushPullEntry,
    Source,
    Suspect,
    UnknownMessage,
    UserMessage,
)
from e2d.swim.stream_buffer import Incremental, StreamBuffer

_INT64 = (1 << 63) - 1

# In the order of their declaration in Go.
_PUSH_PULL_HEADER = (b"Nodes", b"UserStateLen", b"Join")
_PUSH_PULL_ENTRY = (
    b"Name",
    b"Addr",
    b"Port",
    b"Meta",
    b"Incarnation",
    b"State",
    b"Vsn",
)
_USER_HEADER = (b"UserMsgLen",)

_MEMBER_STATES = {int(rank): rank for rank in MemberState}

_SKIPPED_FAULTS = frozenset({Fault.ADDRESS, Fault.RANK, Fault.VERSIONS})
"""The decoding faults that drop one peer from a member list, leaving the rest valid."""


def pack_user(message: UserMessage) -> bytes:
    """Encode an application-level message for TCP, without its type byte."""
    return pack_fields({b"UserMsgLen": len(message.payload)}) + message.payload


def read_user(buffer: StreamBuffer, limits: Limits) -> Incremental[UserMessage]:
    """
    Decode an application-level message from a TCP stream; see `pack_user`.

    :raises WireError: it is damaged or too large.
    """
    header = read_fields(
        (yield from buffer.value(limits.structure_bytes)), _USER_HEADER
    )
    size = _read_length(header, b"UserMsgLen", limits.user_bytes)
    return UserMessage((yield from buffer.take(size)))


def pack_push_pull(exchange: PushPull) -> bytes:
    """Encode a full gossip state (push/pull message), without its type byte."""
    header = {
        b"Join": exchange.join,
        b"Nodes": len(exchange.peers),
        b"UserStateLen": len(exchange.user_state),
    }
    structures = [header, *(_entry_fields(peer) for peer in exchange.peers)]
    return b"".join(map(pack_fields, structures)) + exchange.user_state


def read_push_pull(
    buffer: StreamBuffer, limits: Limits
) -> Incremental[tuple[PushPull, tuple[Fault, ...]]]:
    """
    Decode a full gossip state (push/pull message) from a stream; see `pack_push_pull`.

    :return: the push/pull, and the faults of the peers that were left out because they
        must not be passed on to others.
    :raises WireError: it is damaged or too large.
    """
    header = read_fields(
        (yield from buffer.value(limits.structure_bytes)), _PUSH_PULL_HEADER
    )
    count = _read_length(header, b"Nodes", limits.peers)
    user_bytes = _read_length(header, b"UserStateLen", limits.user_bytes)
    join = read_flag(header, b"Join")
    room_bytes = limits.inflated_bytes - user_bytes
    peers: list[PushPullEntry] = []
    dropped: list[Fault] = []
    for _ in range(count):
        packed = yield from buffer.value(min(room_bytes, limits.structure_bytes))
        room_bytes -= len(packed)
        try:
            peers.append(_read_entry(read_fields(packed, _PUSH_PULL_ENTRY)))
        except WireError as error:
            if error.fault not in _SKIPPED_FAULTS:
                raise
            dropped.append(error.fault)
    user_state = yield from buffer.take(user_bytes)
    exchange = PushPull(join=join, peers=tuple(peers), user_state=user_state)
    return exchange, tuple(dropped)


def _read_length(header: Fields, name: bytes, maximum: int) -> int:
    length = read_number(header, name, _INT64)
    if length > maximum:
        raise WireError(
            Fault.LIMIT,
            f"the message's field {name.decode()} is {length}, more than the limit of"
            f" {maximum}",
        )
    return length


def _entry_fields(peer: PushPullEntry) -> Fields:
    return {
        b"Addr": peer.address.host,
        b"Incarnation": peer.incarnation,
        b"Meta": peer.meta,
        b"Name": peer.node,
        b"Port": peer.address.port,
        b"State": int(peer.state),
        b"Vsn": pack_versions(peer.versions),
    }


def _read_entry(fields: Fields) -> PushPullEntry:
    state = read_number(fields, b"State", _INT64)
    if (member_state := _MEMBER_STATES.get(state)) is None:
        raise WireError(
            Fault.RANK, f"the member list has a node in the unknown state {state}"
        )
    return PushPullEntry(
        incarnation=read_number(fields, b"Incarnation", UINT32),
        node=read_bytes(fields, b"Name"),
        address=read_address(fields, b"Addr", b"Port"),
        meta=read_bytes(fields, b"Meta"),
        state=member_state,
        versions=read_versions(fields),
    )


# The fields of each structure, in the order of their declaration in Go.
_SOURCE = (b"SourceAddr", b"SourcePort", b"SourceNode")
_PING = (b"SeqNo", b"Node", *_SOURCE)
_INDIRECT_PING = (b"SeqNo", b"Target", b"Port", b"Node", b"Nack", *_SOURCE)
_ACK = (b"SeqNo", b"Payload")
_NACK = (b"SeqNo",)
_ACCUSATION = (b"Incarnation", b"Node", b"From")
_ALIVE = (b"Incarnation", b"Node", b"Addr", b"Port", b"Meta", b"Vsn")
_ERROR = (b"Error",)


def encode(message: Message) -> bytes:
    """
    Encode a gossip message in memberlist's format for UDP packets.

    :param message: its numbers must fit into their fields.
    """
    if isinstance(message, UnknownMessage):
        return b"%c%b" % (message.message_type, message.body)
    kind, pack = _PACKERS[type(message)]
    return b"%c%b" % (kind, pack(message))


def decode(data: bytes, limits: Limits = DEFAULT_LIMITS) -> Message:
    """
    Decode a gossip message in any form that Go's memberlist accepts.

    Peers that must not be passed on to others are left out of a push/pull.

    :param data: the message from its type on; bytes after it are ignored.
    :return: an `UnknownMessage` if the type is unknown.
    :raises WireError: it is damaged, invalid, or a wrapper of messages.
    """
    if not data:
        raise WireError(Fault.TRUNCATED, "the message is empty")
    kind = data[0]
    if (read := _READERS.get(kind)) is not None:
        return read(data[1:])
    if kind == PUSH_PULL:
        return _read_push_pull(data[1:], limits)
    if kind in WRAPPERS:
        raise WireError(
            Fault.MISPLACED, f"a wrapper of type {kind} was found in place of a message"
        )
    return UnknownMessage(kind, data[1:])


def _pack_ping(ping: Ping) -> bytes:
    fields = {b"Node": ping.node, b"SeqNo": ping.sequence}
    return pack_fields(fields | _source_fields(ping.source))


def _pack_indirect_ping(ping: IndirectPing) -> bytes:
    return pack_fields(
        {
            b"Nack": ping.nack,
            b"Node": ping.node,
            b"Port": ping.target.port,
            b"SeqNo": ping.sequence,
            **_source_fields(ping.source),
            b"Target": ping.target.host,
        }
    )


def _source_fields(source: Source | None) -> dict[bytes, object]:
    """The wire fields for a ping's reply address. As in Go, empty ones are omitted."""
    if source is None:
        return {}
    fields: dict[bytes, object] = {}
    if source.address is not None:
        fields[b"SourceAddr"] = source.address.host
    if source.name:
        fields[b"SourceNode"] = source.name
    if source.address is not None:
        fields[b"SourcePort"] = source.address.port
    return fields


def _pack_ack(ack: Ack) -> bytes:
    return pack_fields({b"Payload": ack.payload or None, b"SeqNo": ack.sequence})


def _pack_nack(nack: Nack) -> bytes:
    return pack_fields({b"SeqNo": nack.sequence})


def _pack_accusation(message: Suspect | Dead) -> bytes:
    return pack_fields(
        {
            b"From": message.sender,
            b"Incarnation": message.incarnation,
            b"Node": message.node,
        }
    )


def _pack_alive(alive: Alive) -> bytes:
    return pack_fields(
        {
            b"Addr": alive.address.host,
            b"Incarnation": alive.incarnation,
            b"Meta": alive.meta,
            b"Node": alive.node,
            b"Port": alive.address.port,
            b"Vsn": pack_versions(alive.versions),
        }
    )


def _pack_error(reply: ErrorReply) -> bytes:
    return pack_fields({b"Error": reply.text.encode(errors="replace")})


def _read_ping(body: bytes) -> Ping:
    fields = read_fields(body, _PING)
    return Ping(
        sequence=read_number(fields, b"SeqNo", UINT32),
        node=read_bytes(fields, b"Node"),
        source=_read_source(fields),
    )


def _read_indirect_ping(body: bytes) -> IndirectPing:
    fields = read_fields(body, _INDIRECT_PING)
    return IndirectPing(
        sequence=read_number(fields, b"SeqNo", UINT32),
        node=read_bytes(fields, b"Node"),
        target=read_address(fields, b"Target", b"Port"),
        nack=read_flag(fields, b"Nack"),
        source=_read_source(fields),
    )


def _read_source(fields: Fields) -> Source | None:
    """Read a ping's reply address. Without host or port, Go replies to the sender."""
    name = read_bytes(fields, b"SourceNode")
    host = read_bytes(fields, b"SourceAddr")
    port = read_number(fields, b"SourcePort", UINT16)
    if host and port:
        return Source(
            address=read_address(fields, b"SourceAddr", b"SourcePort"), name=name
        )
    return Source(address=None, name=name) if name else None


def _read_ack(body: bytes) -> Ack:
    fields = read_fields(body, _ACK)
    return Ack(
        sequence=read_number(fields, b"SeqNo", UINT32),
        payload=read_bytes(fields, b"Payload"),
    )


def _read_nack(body: bytes) -> Nack:
    return Nack(sequence=read_number(read_fields(body, _NACK), b"SeqNo", UINT32))


def _read_accusation[Accusation: (Suspect, Dead)](
    kind: type[Accusation], body: bytes
) -> Accusation:
    fields = read_fields(body, _ACCUSATION)
    return kind(
        incarnation=read_number(fields, b"Incarnation", UINT32),
        node=read_bytes(fields, b"Node"),
        sender=read_bytes(fields, b"From"),
    )


def _read_alive(body: bytes) -> Alive:
    fields = read_fields(body, _ALIVE)
    return Alive(
        incarnation=read_number(fields, b"Incarnation", UINT32),
        node=read_bytes(fields, b"Node"),
        address=read_address(fields, b"Addr", b"Port"),
        meta=read_bytes(fields, b"Meta"),
        versions=read_versions(fields),
    )


def _read_error(body: bytes) -> ErrorReply:
    text = read_bytes(read_fields(body, _ERROR), b"Error")
    return ErrorReply(text.decode(errors="replace"))


def _read_push_pull(body: bytes, limits: Limits) -> PushPull:
    reader = read_push_pull(StreamBuffer(body, ended=True), limits)
    try:
        next(reader)
    except StopIteration as stop:
        exchange: PushPull = stop.value[0]
        return exchange
    raise AssertionError("nothing more can arrive")


_PACKERS: dict[type, tuple[int, Callable[[Any], bytes]]] = {
    Ping: (PING, _pack_ping),
    IndirectPing: (INDIRECT_PING, _pack_indirect_ping),
    Ack: (ACK, _pack_ack),
    Suspect: (SUSPECT, _pack_accusation),
    Alive: (ALIVE, _pack_alive),
    Dead: (DEAD, _pack_accusation),
    PushPull: (PUSH_PULL, pack_push_pull),
    UserMessage: (USER, attrgetter("payload")),
    Nack: (NACK, _pack_nack),
    ErrorReply: (ERROR, _pack_error),
}
_READERS: dict[int, Callable[[bytes], Message]] = {
    PING: _read_ping,
    INDIRECT_PING: _read_indirect_ping,
    ACK: _read_ack,
    SUSPECT: partial(_read_accusation, Suspect),
    ALIVE: _read_alive,
    DEAD: partial(_read_accusation, Dead),
    USER: UserMessage,
    NACK: _read_nack,
    ERROR: _read_error,
}
