"""
Downloads an object of S3. All of it blocks, and raises the errors of botocore.

One connection has a limited rate, so a large object is read by several ranges at once:
https://docs.aws.amazon.com/AmazonS3/latest/userguide/optimizing-performance-guidelines.html

The first request asks for the whole object, and stays open meanwhile. It supplies the
rest if a range is refused, because the server has no ranges, or because the object was
removed or replaced since. After any other failure, one new request asks for the rest.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Generator
from contextlib import closing, suppress
from functools import partial
from queue import SimpleQueue
from threading import Event, Lock, Thread
from typing import Any

from attrs import define
from botocore.exceptions import BotoCoreError, ClientError

from e2d.snapshots.stores.s3.retries import TEMPORARY_STATUSES

_MAX_RESUMES = 5
"""How often a broken download of an object or a range is resumed."""

_FIRST_BYTES = 64 * 1024
"""How many bytes of an object are read before further ranges are read in parallel."""

_PIECE_BYTES = 1024 * 1024

_RANGE_BYTES = 2 * 1024 * 1024
_MAX_RANGES = 16
"""
The maximum number of byte ranges of an S3 download that are in flight or in memory.

Together they take as much memory as an upload.
"""

_LARGE_BYTES = 8 * 1024 * 1024
"""
The size in bytes above which an object is downloaded in parallel ranges.

A smaller object has arrived before more connections would pay.
"""


class _RangeIgnored(Exception):
    """The server ignored a ``Range`` header, and sent other bytes (RFC 9110, 14.2)."""


def download(get: Callable[..., Any], ranging: Lock) -> Generator[bytes]:
    """
    Download an S3 object: yield an empty chunk once it is open, and then its content.

    :param get: ``get_object`` for this object.
    :param ranging: held while ranges are read, which limits a store's memory.
    """
    answer = get()
    # If the object is replaced meanwhile, S3 refuses to send the rest.
    get = partial(get, IfMatch=answer["ETag"])
    size = answer.get("ContentLength", 0)
    with closing(_Stream(get, answer["Body"])) as whole:
        yield b""
        piece = whole.piece_at(0, _FIRST_BYTES)
        done = len(piece)
        yield piece
        if size > _LARGE_BYTES and ranging.acquire(blocking=False):
            ranges = _in_ranges(get, done, size)
            try:
                with suppress(_RangeIgnored), closing(ranges):
                    for piece in ranges:
                        done += len(piece)
                        yield piece
                    return
            except (BotoCoreError, ClientError) as error:
                if not _is_refusal(error):
                    whole.close()  # it resumes at `done`, and need not skip up to there
            finally:
                ranging.release()
        while piece := whole.piece_at(done):
            done += len(piece)
            yield piece


def _is_refusal(error: Exception) -> bool:
    """
    Whether an error means that S3 would refuse any further range request for the same
    object, too.
    """
    if not isinstance(error, ClientError):
        return False
    status = error.response.get("ResponseMetadata", {}).get("HTTPStatusCode")
    return status not in TEMPORARY_STATUSES


def _in_ranges(get: Callable[..., Any], start: int, end: int) -> Generator[bytes]:
    """
    Download a part of an object in parallel ranges, and yield the bytes in order.

    Each range has its own thread: in the caller's pool it might wait for ever.
    """
    closed = Event()

    def fetch(offset: int, arrived: SimpleQueue[bytes | Exception]) -> None:
        stop = min(offset + _RANGE_BYTES, end)
        try:
            with closing(_Stream(get, None, stop)) as stream:
                while not closed.is_set() and (piece := stream.piece_at(offset)):
                    offset += len(piece)
                    arrived.put(piece if offset <= stop else _RangeIgnored())
            arrived.put(b"" if offset == stop else _RangeIgnored())
        except Exception as error:  # noqa: BLE001 - raised in the reader's thread
            arrived.put(error)

    starts = deque(range(start, end, _RANGE_BYTES))
    begun = deque[SimpleQueue[bytes | Exception]]()
    try:
        while starts or begun:
            while starts and len(begun) < _MAX_RANGES:
                begun.append(SimpleQueue())
                work = partial(fetch, starts.popleft(), begun[-1])
                Thread(target=work, name="range", daemon=True).start()
            for piece in iter(begun.popleft().get, b""):
                if isinstance(piece, Exception):
                    raise piece
                yield piece
    finally:
        closed.set()


@define
class _Stream:
    """
    The body of an S3 response, which is resumed if the connection breaks.

    :param body: None until it is requested.
    :param stop: the position behind a range; None for the whole object.
    """

    _get: Callable[..., Any]
    _body: Any
    _stop: int | None = None
    _position: int = 0
    _resumes: int = 0

    def piece_at(self, start: int, size: int = _PIECE_BYTES) -> bytes:
        """Read up to ``size`` bytes of an S3 object from an offset; none at its end."""
        while True:
            if self._body is None:
                self._request(start)
            skipped = start - self._position
            try:
                piece: bytes = self._body.read(size)
            except BotoCoreError:
                if self._resumes == _MAX_RESUMES:
                    raise
                self._resumes += 1
                self.close()
                continue
            self._position += len(piece)
            if not piece or len(piece) > skipped:
                return piece[skipped:]

    def _request(self, start: int) -> None:
        last = "" if self._stop is None else self._stop - 1
        answer = self._get(Range=f"bytes={start}-{last}")
        self._body = answer["Body"]
        self._position = start if "ContentRange" in answer else 0
        if self._position != start and self._stop is not None:
            raise _RangeIgnored

    def close(self) -> None:
        """Close the connection of an S3 download, unless the whole body was read."""
        if self._body is not None:
            self._body.close()
            self._body = None
