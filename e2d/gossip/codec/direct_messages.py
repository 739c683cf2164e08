"""
Encodes direct messages, which one e2d node sends to one other node over TCP.

Note [Kinds of direct messages]
    All are arrays in the format of `e2d.gossip.codec.arrays`. The value after the
    number of the format distinguishes them. It is 1 for a report, and 2 for the query
    whether a message was sent. Other messages have the sender's name there, which is
    text.

If a message comes from another address than its sender's, the receiver asks the sender
whether it sent it; see Note [Hints] in `e2d.gossip.sender_verifier`.
"""

from __future__ import annotations

from hashlib import sha256

from attrs import frozen

from e2d.gossip.codec.arrays import (
    is_of_kind,
    is_packed,
    pack,
    read_bytes,
    read_number,
    read_text,
    unpack,
)
from e2d.gossip.codec.errors import PayloadError
from e2d.gossip.codec.reports import (
    MAX_REPORT_BYTES,
    ReportVersion,
    decode_report,
    encode_report,
)
from e2d.model import NodeName, PeerReport

MAX_MESSAGE_BYTES = 256 * 1024
"""The maximum size of a direct message between nodes: far more than any needs."""

_ENVELOPE_BYTES = 1024
_MESSAGE_VALUE_COUNT = 2

_SENT_QUERY_KIND = 2
"""
The type tag of the query that asks a node whether it really sent a message.

See Note [Kinds of direct messages].
"""

_FINGERPRINT_BYTES = 32
_MAX_SENT_QUERY_BYTES = 256


def is_direct_message(payload: bytes) -> bool:
    """Whether a gossip user message is a direct message, not a broadcast of Go e2d."""
    return is_packed(payload)


def pack_direct_message(sender: NodeName, content: bytes) -> bytes:
    """Encode a direct message to another node, with its sender's name."""
    assert len(content) <= MAX_MESSAGE_BYTES
    return pack((sender, content))


def unpack_direct_message(payload: bytes) -> tuple[NodeName, bytes]:
    """
    Decode a direct message from another node.

    :return: the name that it claims to come from, and its content.
    :raises PayloadError: it is invalid.
    """
    sender, content = unpack(
        payload, _MESSAGE_VALUE_COUNT, MAX_MESSAGE_BYTES + _ENVELOPE_BYTES
    )
    if not isinstance(content, bytes):
        raise PayloadError("the direct message has no content")
    return NodeName(read_text(sender, "the sender")), content


def message_fingerprint(payload: bytes, to: NodeName) -> bytes:
    """A SHA-256 digest that identifies a direct message and its recipient."""
    return sha256(pack((to, payload))).digest()


def is_sent_query(payload: bytes) -> bool:
    """Whether a payload is a query that asks a node if it really sent a message."""
    return is_of_kind(payload, _SENT_QUERY_KIND)


def pack_sent_query(fingerprint: bytes) -> bytes:
    """Encode a query that asks a node if it sent the message with this fingerprint."""
    return pack((_SENT_QUERY_KIND, fingerprint))


def unpack_sent_query(payload: bytes) -> bytes:
    """
    Decode a query that asks this node whether it really sent a message.

    :return: the fingerprint of the message that it is about.
    :raises PayloadError: it is invalid.
    """
    _kind, fingerprint = unpack(payload, _MESSAGE_VALUE_COUNT, _MAX_SENT_QUERY_BYTES)
    return read_bytes(fingerprint, "the fingerprint of a message", _FINGERPRINT_BYTES)


_REPORT_KIND = 1
_REPORT_ENVELOPE_BYTES = 64
_REPORT_VALUE_COUNT = 4


@frozen(kw_only=True)
class ReportMessage:
    """
    A message that carries a node's report to one other node.

    :param report: the sender's report.
    :param acknowledged: the version of the newest report of the receiver that the
        sender has, None for none. So the receiver sees whether its latest report is
        missing.
    """

    report: PeerReport
    acknowledged: ReportVersion | None


def is_report_message(payload: bytes) -> bool:
    """
    Whether a direct message carries a node's report; see
    Note [Kinds of direct messages].
    """
    return is_of_kind(payload, _REPORT_KIND)


def pack_report_message(message: ReportMessage) -> bytes:
    """Encode a message that carries this node's report to a peer."""
    incarnation, sequence = message.acknowledged or (None, None)
    return pack((_REPORT_KIND, encode_report(message.report), incarnation, sequence))


def unpack_report_message(payload: bytes) -> ReportMessage:
    """
    Decode a message that carries a peer's report.

    :raises PayloadError: it is invalid.
    """
    _kind, report, incarnation, sequence = unpack(
        payload, _REPORT_VALUE_COUNT, MAX_REPORT_BYTES + _REPORT_ENVELOPE_BYTES
    )
    if not isinstance(report, bytes):
        raise PayloadError("the report message contains no report")
    acknowledged = None
    if incarnation is not None or sequence is not None:
        acknowledged = (
            read_number(incarnation, "the acknowledged incarnation"),
            read_number(sequence, "the acknowledged sequence"),
        )
    return ReportMessage(report=decode_report(report), acknowledged=acknowledged)
