"""Errors in received bytes."""

from __future__ import annotations

from enum import StrEnum


class Fault(StrEnum):
    """What is wrong, as a word for metrics."""

    TRUNCATED = "truncated"
    """It ends too early."""
    MALFORMED = "malformed"
    """It is not MessagePack, or not a map or array where a structure should be."""
    FIELD = "field"
    """A field has the wrong type, or is out of its range."""
    ADDRESS = "address"
    """An address is neither IPv4 nor IPv6."""
    VERSIONS = "versions"
    """There are neither six versions nor none. Such a peer would make others crash."""
    RANK = "rank"
    """A peer is in a state that this release does not know."""
    LABEL = "label"
    """It has the label of another ring, or none where ours has one."""
    SEALED = "sealed"
    """No key decrypts it, or it is not encrypted although it has to be."""
    CHECKSUM = "checksum"
    """The checksum is wrong."""
    COMPRESSION = "compression"
    """It cannot be decompressed."""
    MISPLACED = "misplaced"
    """The message does not belong where it was found."""
    LIMIT = "limit"
    """It exceeds a limit for size, depth or number."""


class WireError(Exception):
    """
    Received bytes are invalid. Decoding raises no other error.

    :ivar fault: what is wrong.
    :ivar reason: the same for people, without any received bytes.
    :ivar owes_reply: on an accepted stream, whether the peer expects an
        `e2d.swim.messages.ErrorReply` with the reason before the stream is closed.
    """

    def __init__(self, fault: Fault, reason: str, *, owes_reply: bool = False) -> None:
        super().__init__(fault, reason)
        self.fault = fault
        self.reason = reason
        self.owes_reply = owes_reply

    def __str__(self) -> str:
        return self.reason
