"""Reads a snapshot's stream from etcd on demand."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

from attrs import define, field

from twisted.internet.defer import DeferredQueue
from twisted.internet.threads import deferToThreadPool
from twisted.python.failure import Failure
from twisted.python.threadpool import ThreadPool
from zope.interface import implementer

from e2d.etcd.client.errors import error_of
from e2d.interfaces import (
    EtcdError,
    EtcdUnavailable,
    IByteSource,
    IDaemonReactor,
)
from e2d.rpc.errors import CallError
from e2d.support.deadlines import calling_later

if TYPE_CHECKING:
    from e2d.rpc.channel import GrpcStream


_PIECE_BYTES = 1024 * 1024
"""
The least bytes that one read of etcd's snapshot stream returns, except at the end.
"""


@implementer(IByteSource)
@define(eq=False, repr=False)
class SnapshotStream:
    """
    A snapshot of etcd's database. Each call of `read` reads a piece in the thread pool.

    If a `read` is cancelled, the next one gets its piece.

    :param stall: the time limit for each piece in seconds, after which the stream ends.
    :param on_end: called when the stream was read to its end, and when it is closed.
    """

    _reactor: IDaemonReactor
    _pool: ThreadPool
    _endpoint: str
    _stream: GrpcStream
    _stall: float
    _on_end: Callable[[SnapshotStream], None]
    _ended: bool = field(default=False, init=False)
    _reading: bool = field(default=False, init=False)
    _pieces: DeferredQueue[bytes | EtcdError] = field(factory=DeferredQueue, init=False)
    _error: EtcdError | None = field(default=None, init=False)

    async def read(self) -> bytes:
        """Read about 1 MiB of etcd's snapshot stream; return no bytes at its end."""
        if self._ended:
            return b""
        piece = await self._next_piece()
        if isinstance(piece, EtcdError):
            raise piece
        self._ended = not piece
        if self._ended:
            self._on_end(self)
        return piece

    async def close(self) -> None:
        """End the snapshot's stream, without waiting for etcd."""
        self.stop()
        self._on_end(self)

    def stop(self) -> None:
        """End the stream of etcd's snapshot. Idempotent."""
        self._end(EtcdUnavailable(self._endpoint, "e2d stopped the stream"))

    async def _next_piece(self) -> bytes | EtcdError:
        assert not self._pieces.waiting, "one reader at a time"
        if not self._pieces.pending:
            if self._error is not None:
                return self._error
            self._read()
        with calling_later(self._reactor, self._stall, self._on_timeout):
            return await self._pieces.get()

    def _read(self) -> None:
        if self._reading:
            return
        self._reading = True
        reading = deferToThreadPool(self._reactor, self._pool, self._read_piece)
        reading.addCallbacks(self._on_piece, self._on_error)  # type: ignore[unused-awaitable]

    def _on_piece(self, piece: bytes) -> None:
        self._reading = False
        if self._error is None:
            self._pieces.put(piece)

    def _on_error(self, failure: Failure) -> None:
        self._reading = False
        failure.trap(CallError)
        error = failure.value
        assert isinstance(error, CallError)
        self._end(error_of(self._endpoint, error.code, error.details))

    def _on_timeout(self) -> None:
        reason = f"the stream was silent for {self._stall:g} s"
        self._end(EtcdUnavailable(self._endpoint, reason))

    def _end(self, error: EtcdError) -> None:
        if self._error is None:
            self._error = error
            self._stream.cancel()
            self._pool.callInThread(self._stream.release)
            self._pieces.put(error)

    def _read_piece(self) -> bytes:
        """
        Block until there is a piece of a snapshot; return no bytes at the end.

        Etcd's messages have 32 KiB. Many of them are one piece, because each piece
        costs a change of threads.

        :raises CallError: the stream ended with an error.
        """
        blobs: list[bytes] = []
        size = 0
        while size < _PIECE_BYTES:
            message = self._stream.next_message()
            if message is None:
                break
            blobs.append(message.blob)
            size += len(message.blob)
        return b"".join(blobs)
