"""
Packs gossip messages into UDP packets, and unpacks them.

Packing starts with the innermost layer: several messages become a compound; it is
compressed if that makes it shorter; a checksum follows if the receiver understands it;
then encryption; and the label comes first in the packet.

.. code-block:: text

   compound   7 || count:u8 || count times length:u16 || messages
   checksum   12 || crc32 of the rest:u32 || rest
   label      244 || length:u8 || label
"""

from __future__ import annotations

import struct
from collections.abc import Callable, Iterator, Sequence
from typing import TYPE_CHECKING
from zlib import crc32

from attrs import field, frozen
from attrs.validators import max_len

from e2d.swim import wire
from e2d.swim.compression import compress_message, decompress_message
from e2d.swim.errors import Fault, WireError
from e2d.swim.limits import DEFAULT_LIMITS, Limits
from e2d.swim.messages import (
    CHECKSUM,
    COMPOUND,
    COMPRESS,
    ENCRYPT,
    ERROR,
    LABEL,
    PUSH_PULL,
    Message,
)

if TYPE_CHECKING:
    # A ring without keys need not load what encrypts.
    from e2d.swim.encryption import Keyring


MAX_PARTS = 127
"""The maximum messages in one packet: peers before memberlist 0.2.4 misread more."""

_MAX_LABEL_BYTES = 255
_LABEL_PREFIX = bytes([LABEL])
_COMPOUND_HEAD_BYTES = 2
_MIN_COMPRESSED_BYTES = 100
"""Shorter packets, such as each second's ping and ack, hardly ever shrink."""

_CHECKSUM = struct.Struct(">BI")

_WRAPPERS_IN_PACKETS = frozenset({COMPOUND, COMPRESS})
_NOT_IN_PACKETS = frozenset({PUSH_PULL, ENCRYPT, CHECKSUM, ERROR, LABEL})
"""
The gossip message types that are invalid inside a UDP packet: those for TCP only, and
the outer wrappers (label, encryption, checksum).
"""


@frozen(kw_only=True)
class Framing:
    """
    The label, encryption and compression settings that a gossip ring's peers share.

    :ivar label: the ring's label, at most 255 bytes; empty for none. Packets with
        another label are refused.
    :ivar keyring: None for a ring without encryption.
    :ivar verify_incoming: refuse plain messages if there is a keyring.
    :ivar verify_outgoing: encrypt if there is a keyring.
    :ivar compression: whether to compress. Compressed messages are always understood.
    :raises ValueError: the label is too long.
    """

    label: bytes = field(default=b"", validator=max_len(_MAX_LABEL_BYTES))
    keyring: Keyring | None = None
    verify_incoming: bool = True
    verify_outgoing: bool = True
    compression: bool = True

    @property
    def label_header(self) -> bytes:
        """
        The encoded label that identifies the gossip ring, which starts each packet and
        each client's TCP stream.
        """
        if not self.label:
            return b""
        return b"%c%c%b" % (LABEL, len(self.label), self.label)

    @property
    def packet_overhead(self) -> int:
        """
        The number of bytes that the ring's label and encryption add to a gossip packet.

        As in memberlist, encryption counts whenever there is a keyring, even if it is
        not used yet; a checksum does not count.
        """
        sealed = 0 if self.keyring is None else self.keyring.overhead
        return len(self.label_header) + sealed


@frozen(kw_only=True)
class Unpacked:
    """
    The decoded messages of a gossip packet.

    :ivar messages: in their order.
    :ivar dropped: the faults of those parts that could not be read.
    """

    messages: tuple[Message, ...]
    dropped: tuple[Fault, ...]


def pack(
    parts: Sequence[bytes],
    framing: Framing,
    *,
    checksum: bool,
    nonce: Callable[[int], bytes],
) -> bytes:
    """
    Pack encoded gossip messages into one UDP packet.

    :param parts: 1 to `MAX_PARTS` messages that `e2d.swim.wire.encode` encoded.
    :param checksum: whether all receivers understand checksums.
    :param nonce: returns that many bytes, which were never used with the key before.
    """
    assert 1 <= len(parts) <= MAX_PARTS
    packet = parts[0] if len(parts) == 1 else _pack_compound(parts)
    if framing.compression and len(packet) >= _MIN_COMPRESSED_BYTES:
        packet = min(packet, compress_message(packet), key=len)
    if checksum:
        packet = _CHECKSUM.pack(CHECKSUM, crc32(packet)) + packet
    if framing.keyring is not None and framing.verify_outgoing:
        packet = framing.keyring.seal(packet, associated=framing.label, nonce=nonce)
    return framing.label_header + packet


def unpack(
    packet: bytes, framing: Framing, limits: Limits = DEFAULT_LIMITS
) -> Unpacked:
    """
    Decode a UDP packet into gossip messages.

    :raises WireError: the packet as a whole is damaged, or has the wrong label or
        encryption key.
    """
    packet = _remove_label(packet, framing)
    if framing.keyring is not None:
        packet = _decrypt(packet, framing.keyring, framing)
    unpacker = _Unpacker(limits)
    unpacker.take(_verify_checksum(packet), limits.nesting)
    return Unpacked(messages=tuple(unpacker.messages), dropped=tuple(unpacker.dropped))


def _pack_compound(parts: Sequence[bytes]) -> bytes:
    count = len(parts)
    head = struct.pack(f">BB{count}H", COMPOUND, count, *map(len, parts))
    return head + b"".join(parts)


def _remove_label(packet: bytes, framing: Framing) -> bytes:
    header = framing.label_header
    if packet.startswith(header or _LABEL_PREFIX) != bool(header):
        raise WireError(Fault.LABEL, "the packet's label differs from this node's")
    return packet[len(header) :]


def _decrypt(packet: bytes, keyring: Keyring, framing: Framing) -> bytes:
    """
    Decrypt a packet, or return it unchanged if that fails and plain gossip is allowed.

    Only an attempt shows whether a packet is encrypted at all.
    """
    try:
        return keyring.open(packet, framing.label)
    except WireError:
        if framing.verify_incoming:
            raise
        return packet


def _verify_checksum(packet: bytes) -> bytes:
    if len(packet) < _CHECKSUM.size or packet[0] != CHECKSUM:
        return packet
    _, expected = _CHECKSUM.unpack_from(packet)
    packet = packet[_CHECKSUM.size :]
    if crc32(packet) != expected:
        raise WireError(
            Fault.CHECKSUM, "the packet was damaged in transit (wrong checksum)"
        )
    return packet


class _Unpacker:
    """
    Decodes the messages in one gossip packet, including nested ones.

    :param limits: the limits that all messages share.
    """

    def __init__(self, limits: Limits) -> None:
        self.messages: list[Message] = []
        self.dropped: list[Fault] = []
        self._parts_left = limits.packet_parts
        self._bytes_left = limits.packet_inflated_bytes

    def take(self, part: bytes, depth: int) -> None:
        """
        Decode and collect one gossip message of a packet, or all messages inside a
        compound or compressed one.

        :param depth: how many more wrappers may follow.
        """
        try:
            self._take(part, depth)
        except WireError as error:
            self.dropped.append(error.fault)

    def _take(self, part: bytes, depth: int) -> None:
        self._parts_left -= 1
        if self._parts_left < 0:
            raise WireError(Fault.LIMIT, "the packet has too many parts")
        kind = part[0] if part else None
        if kind in _WRAPPERS_IN_PACKETS and depth < 1:
            raise WireError(Fault.LIMIT, "the packet's messages are nested too deeply")
        if kind == COMPOUND:
            for inner_part in _split_compound(part):
                self.take(inner_part, depth - 1)
        elif kind == COMPRESS:
            # If this part exceeds the room, none is left for another such part.
            room = self._bytes_left
            self._bytes_left = 0
            inside = decompress_message(part[1:], room)
            self._bytes_left = room - len(inside)
            self.take(inside, depth - 1)
        elif kind in _NOT_IN_PACKETS:
            raise WireError(
                Fault.MISPLACED,
                "the packet contains a type of message that is not allowed over UDP",
            )
        else:
            self.messages.append(wire.decode(part))


def _split_compound(compound: bytes) -> Iterator[bytes]:
    """
    Yield the messages in a compound message, up to the first incomplete one.

    :raises WireError: a message is incomplete.
    """
    count = compound[1] if len(compound) > 1 else 0
    start = _COMPOUND_HEAD_BYTES + 2 * count
    if len(compound) < start:
        raise WireError(
            Fault.TRUNCATED, "a compound message is cut off in its list of lengths"
        )
    for length in struct.unpack_from(f">{count}H", compound, _COMPOUND_HEAD_BYTES):
        end = start + length
        if end > len(compound):
            raise WireError(
                Fault.TRUNCATED,
                "a compound message is cut off before the end of its parts",
            )
        yield compound[start:end]
        start = end
