"""Errors in the payloads that e2d adds to the ring."""

from __future__ import annotations


class PayloadError(Exception):
    """
    Received bytes are not a valid payload. Decoding raises no other error.

    :ivar reason: one short phrase, without any received bytes.
    """

    def __init__(self, reason: str) -> None:
        super().__init__(reason)
        self.reason = reason


class UnknownPayloadVersion(PayloadError):
    """
    A payload has the format of another version of e2d, which this one cannot read.

    :ivar version: the number of the format.
    """

    def __init__(self, version: int) -> None:
        super().__init__(
            f"the data is in format {version}, which this version of e2d cannot read"
        )
        self.version = version


class MetadataTooLong(Exception):
    """
    This node's metadata does not fit into gossip.

    :ivar size_bytes: the size of the metadata.
    :ivar limit_bytes: the limit.
    :ivar part: the longest part, in words.
    :ivar part_bytes: the size of that part.
    :ivar remedy: what to do about it.
    """

    def __init__(
        self,
        *,
        size_bytes: int,
        limit_bytes: int,
        part: str,
        part_bytes: int,
        remedy: str,
    ) -> None:
        super().__init__(
            f"this node's gossip metadata would take {size_bytes} bytes, but the limit"
            f" is {limit_bytes}, and {part} takes {part_bytes} of them; {remedy}, to"
            f" save at least {size_bytes - limit_bytes} bytes"
        )
        self.size_bytes = size_bytes
        self.limit_bytes = limit_bytes
        self.part = part
        self.part_bytes = part_bytes
        self.remedy = remedy
