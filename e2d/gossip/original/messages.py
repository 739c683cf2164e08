"""
The gossip messages of Go e2d: node metadata, and statuses.

Both are structures in Go's ``gob``. ``Member`` is a node's metadata. ``statusMsg`` is
what a node broadcasts when its status changes and, in the original's 1.0 line, its user
state in a push/pull. The original skips fields that it does not know. So ours have one
more, which contains what nodes of this e2d tell each other.
"""

from __future__ import annotations

from collections.abc import Mapping
from enum import IntEnum

from attrs import define, evolve, field, frozen

from e2d.formats.gob import FieldType, GobError, Limits, Structure, decode, encode
from e2d.gossip.codec.errors import PayloadError
from e2d.model import NodeName, NodeStatus

GOB_LIMITS = Limits(size_bytes=32 * 1024, types=64, fields=64, depth=16)
"""
The limits for decoding a gossip message in Go's ``gob`` format.

A message of Go e2d has some 300 bytes, 2 types, 9 fields and a depth of 2. This e2d
adds a field, which also carries a report.
"""

_EXTRA_FIELD = ("E2D", FieldType.BYTES)

# The numbers are those that the original's types have on the wire.
_MEMBER_TYPE = Structure(
    name="Member",
    identifier=65,
    fields=(
        ("ID", FieldType.UINT),
        ("Name", FieldType.STRING),
        ("ClientAddr", FieldType.STRING),
        ("ClientURL", FieldType.STRING),
        ("PeerAddr", FieldType.STRING),
        ("PeerURL", FieldType.STRING),
        ("GossipAddr", FieldType.STRING),
        ("BootstrapAddrs", FieldType.STRINGS),
        ("Status", FieldType.INT),
    ),
)
_STATUS_TYPE = Structure(
    name="statusMsg",
    identifier=67,
    fields=(("Name", FieldType.STRING), ("Status", FieldType.INT)),
)


class OriginalStatus(IntEnum):
    """A node's status as Go e2d gossips it, with the same numbers."""

    UNKNOWN = 0
    PENDING = 1
    RUNNING = 2

    def to_node_status(self) -> NodeStatus | None:
        """Convert this status of Go e2d to a `NodeStatus`; None if it is unknown."""
        match self:
            case OriginalStatus.UNKNOWN:
                return None
            case OriginalStatus.PENDING:
                return NodeStatus.PENDING
            case OriginalStatus.RUNNING:
                return NodeStatus.RUNNING


def original_status(status: NodeStatus | None) -> OriginalStatus:
    """
    Convert a node's status to the one that is gossiped to Go e2d.

    It is never "pending": the original counts pending nodes when it creates a cluster,
    and our nodes take no part in that.
    """
    if status is NodeStatus.RUNNING:
        return OriginalStatus.RUNNING
    return OriginalStatus.UNKNOWN


@frozen(kw_only=True)
class OriginalMember:
    """
    A node's gossip metadata in the format of Go e2d.

    The fields are named as in the original, which fills only some of them.

    :param gossip_addr: ``host:port``.
    :param extra: our additional field; empty from the original.
    """

    id: int = 0
    name: str = ""
    client_addr: str = ""
    client_url: str = ""
    peer_addr: str = ""
    peer_url: str = ""
    gossip_addr: str = ""
    bootstrap_addrs: tuple[str, ...] = ()
    status: OriginalStatus = OriginalStatus.UNKNOWN
    extra: bytes = b""


@frozen(kw_only=True)
class StatusMessage:
    """
    The message in which a node announces its status, in Go e2d's format.

    :param extra: our additional field; empty from the original.
    """

    name: str
    status: OriginalStatus
    extra: bytes = b""


def encode_member(member: OriginalMember) -> bytes:
    """
    Encode node metadata byte for byte as Go e2d does, apart from the ``extra`` field.
    """
    values: dict[str, object] = {
        "ID": member.id,
        "Name": member.name,
        "ClientAddr": member.client_addr,
        "ClientURL": member.client_url,
        "PeerAddr": member.peer_addr,
        "PeerURL": member.peer_url,
        "GossipAddr": member.gossip_addr,
        "BootstrapAddrs": list(member.bootstrap_addrs),
        "Status": int(member.status),
    }
    return _encode(_MEMBER_TYPE, values, member.extra)


def encode_status(message: StatusMessage) -> bytes:
    """Encode a status message in Go e2d's format."""
    values: dict[str, object] = {"Name": message.name, "Status": int(message.status)}
    return _encode(_STATUS_TYPE, values, message.extra)


def _encode(structure: Structure, values: dict[str, object], extra: bytes) -> bytes:
    if not extra:
        return encode(structure, values)
    extended = evolve(structure, fields=(*structure.fields, _EXTRA_FIELD))
    return encode(extended, {**values, _EXTRA_FIELD[0]: extra})


def decode_member(data: bytes) -> OriginalMember:
    """
    Decode a node's gossip metadata in Go e2d's format.

    :raises PayloadError: it is invalid.
    """
    fields = _decode(data)
    return OriginalMember(
        id=_number(fields, "ID"),
        name=_text(fields, "Name"),
        client_addr=_text(fields, "ClientAddr"),
        client_url=_text(fields, "ClientURL"),
        peer_addr=_text(fields, "PeerAddr"),
        peer_url=_text(fields, "PeerURL"),
        gossip_addr=_text(fields, "GossipAddr"),
        bootstrap_addrs=_texts(fields, "BootstrapAddrs"),
        status=_status(fields),
        extra=_extra(fields),
    )


def decode_status(data: bytes) -> StatusMessage:
    """
    Decode a status message in Go e2d's format.

    :raises PayloadError: it is invalid.
    """
    fields = _decode(data)
    return StatusMessage(
        name=_text(fields, "Name"), status=_status(fields), extra=_extra(fields)
    )


type _Fields = Mapping[str, object]


def _decode(data: bytes) -> _Fields:
    try:
        return decode(data, GOB_LIMITS)
    except GobError as error:
        raise PayloadError(str(error)) from error


def _text(fields: _Fields, name: str) -> str:
    return _check_text(fields.get(name, ""), name)


def _texts(fields: _Fields, name: str) -> tuple[str, ...]:
    texts = fields.get(name, [])
    if not isinstance(texts, list):
        raise PayloadError(f"the field {name} is not a list")
    return tuple(_check_text(text, name) for text in texts)


def _check_text(text: object, name: str) -> str:
    if not isinstance(text, str) or not text.isprintable():
        raise PayloadError(f"the field {name} is not one line of text")
    return text


def _number(fields: _Fields, name: str) -> int:
    number = fields.get(name, 0)
    if type(number) is not int:
        raise PayloadError(f"the field {name} is not a number")
    return number


def _status(fields: _Fields) -> OriginalStatus:
    number = _number(fields, "Status")
    known = {status.value for status in OriginalStatus}
    return OriginalStatus(number) if number in known else OriginalStatus.UNKNOWN


def _extra(fields: _Fields) -> bytes:
    extra = fields.get(_EXTRA_FIELD[0], b"")
    if not isinstance(extra, bytes):
        raise PayloadError(f"the field {_EXTRA_FIELD[0]} is not a byte string")
    return extra


@frozen(kw_only=True)
class _KnownStatus:
    incarnation: int
    status: OriginalStatus


@define(eq=False, repr=False)
class OriginalStatusTracker:
    """
    Tracks the status of each node of Go e2d, whose messages are unordered.

    An original tells its status in its metadata and in messages. Others see new
    metadata only when its incarnation rises for some other reason, and messages may be
    late or lost. While an original runs, its status only rises. So a message counts if
    its status is higher than the known one. Metadata of a newer incarnation always
    counts, because the node may have restarted. Right before it exits, an original
    falls back to "unknown"; that is ignored, and a moment later the ring finds the node
    dead.
    """

    _known: dict[NodeName, _KnownStatus] = field(factory=dict, init=False)

    def metadata_received(
        self, name: NodeName, incarnation: int, status: OriginalStatus
    ) -> None:
        """
        Record the status in a Go e2d node's metadata, if the incarnation is newer.

        :param incarnation: the incarnation of the alive message with this metadata.
        """
        known = self._known.get(name)
        if known is None or incarnation > known.incarnation:
            self._known[name] = _KnownStatus(incarnation=incarnation, status=status)

    def message_received(self, name: NodeName, status: OriginalStatus) -> None:
        """
        Record the status that a Go e2d node has announced, if it is further along than
        the known one. Nodes whose metadata has not arrived are ignored.
        """
        known = self._known.get(name)
        if known is not None and status > known.status:
            self._known[name] = evolve(known, status=status)

    def forget(self, name: NodeName) -> None:
        """
        Forget the status of a Go e2d node that is gone: the next node with this name
        starts without a status.
        """
        self._known.pop(name, None)

    def status(self, name: NodeName) -> OriginalStatus:
        """The last known status of a node that runs Go e2d."""
        known = self._known.get(name)
        return OriginalStatus.UNKNOWN if known is None else known.status
