"""
The frames of HTTP/2, as far as a gRPC client needs them.

They are defined in RFC 9113, sections 4 and 6. With the library h2, a watch takes half
as much processor time again.
"""

from __future__ import annotations

import struct
from collections.abc import Iterator, Sequence

from attrs import define, field
from hpack import Encoder

DATA = 0
HEADERS = 1
RST_STREAM = 3
SETTINGS = 4
PING = 6
GOAWAY = 7
WINDOW_UPDATE = 8
_CONTINUATION = 9

ACK = END_STREAM = 0x01
_END_HEADERS = 0x04
_PADDED = 0x08
_PRIORITY = 0x20

SETTING = struct.Struct(">HI")
ENABLE_PUSH = 2
MAX_CONCURRENT_STREAMS = 3
INITIAL_WINDOW_SIZE = 4

PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
CANCEL = (8).to_bytes(4)
FIRST_WINDOW_BYTES = 65_535
MAX_STREAM = 0x7FFF_FFFF

_MAX_BODY_BYTES = 16_384
_MAX_HEADERS_BYTES = 65_536

_HEAD = struct.Struct(">IBI")
"""The length of a frame's body together with its kind, its flags, and its stream."""


class InvalidFrame(Exception):
    """The server has broken a rule of HTTP/2."""


def frame(kind: int, flags: int, stream: int, body: bytes) -> bytes:
    """Encode a frame. Stream 0 is the connection itself."""
    assert len(body) <= _MAX_BODY_BYTES
    return _HEAD.pack(len(body) << 8 | kind, flags, stream) + body


def header_block(headers: Sequence[tuple[str, str]]) -> bytes:
    """Encode headers as never indexed, so that the same bytes can be sent again."""
    encoder = Encoder()
    encoder.header_table_size = 0  # within any limit that a server sets
    return encoder.encode([(*header, True) for header in headers], huffman=False)


def header_frames(flags: int, stream: int, block: bytes) -> bytes:
    """Encode the frames that open a stream with a `header_block`."""
    frames = b""
    kind = HEADERS
    while len(block) > _MAX_BODY_BYTES:
        frames += frame(kind, flags, stream, block[:_MAX_BODY_BYTES])
        block = block[_MAX_BODY_BYTES:]
        kind = _CONTINUATION
        flags = 0
    return frames + frame(kind, flags | _END_HEADERS, stream, block)


@define(eq=False, repr=False)
class FrameReader:
    """Splits received bytes into frames, and joins those of long headers."""

    _rest: bytes = field(default=b"", init=False)
    _unfinished: tuple[int, int, bytes] | None = field(default=None, init=False)

    def feed(self, data: bytes) -> Iterator[tuple[int, int, int, bytes]]:
        """
        Yield the kind, flags, stream and body of each frame that ``data`` completes.

        :raises InvalidFrame: the connection cannot be used any more.
        """
        data = self._rest + data
        at = 0
        while (start := at + _HEAD.size) <= len(data):
            head, flags, stream = _HEAD.unpack_from(data, at)
            size, kind = divmod(head, 256)
            if size > _MAX_BODY_BYTES:
                raise InvalidFrame("a frame is too long")
            if start + size > len(data):
                break
            at = start + size
            stream &= MAX_STREAM
            body = data[start:at]
            if kind not in (HEADERS, _CONTINUATION) and self._unfinished is None:
                yield kind, flags, stream, body
            elif whole := self._join_headers(kind, flags, stream, body):
                yield HEADERS, *whole
        self._rest = data[at:]

    def _join_headers(
        self, kind: int, flags: int, stream: int, body: bytes
    ) -> tuple[int, int, bytes] | None:
        first_flags, first_stream, block = self._unfinished or (flags, stream, b"")
        expected = _CONTINUATION if self._unfinished else HEADERS
        if kind == HEADERS:
            body = without_padding(flags, body)[5 if flags & _PRIORITY else 0 :]
        block += body
        if kind != expected or stream != first_stream:
            raise InvalidFrame("headers are out of order")
        if len(block) > _MAX_HEADERS_BYTES:
            raise InvalidFrame("headers are too long")
        joined = first_flags, stream, block
        self._unfinished = None if flags & _END_HEADERS else joined
        return None if self._unfinished else joined


def without_padding(flags: int, body: bytes) -> bytes:
    """The content of a frame with data or headers. Raises `InvalidFrame`."""
    if not flags & _PADDED:
        return body
    if not body or body[0] >= len(body):
        raise InvalidFrame("a frame is shorter than its padding")
    return body[1 : len(body) - body[0]]
