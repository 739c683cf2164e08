"""A watch on a range of keys that outlasts broken connections."""

from __future__ import annotations

import threading
from collections.abc import Sequence
from contextlib import suppress

from attrs import define, field

from e2d.e2db.errors import Compacted, Error, TooLarge, Unavailable
from e2d.e2db.kv.client import Client
from e2d.e2db.kv.ranges import Range, request_for
from e2d.e2db.kv.runtime import Event
from e2d.e2db.kv.threads import check_can_watch
from e2d.rpc import methods
from e2d.rpc.channel import GrpcChannel, GrpcStream
from e2d.rpc.errors import CallError, is_denial, is_token_refusal, split_status
from e2d.rpc.methods import Reply

_LEAST_OPEN_SECONDS = 3.0

_CATCH_UP_SECONDS = 0.3
"""
How long a new watch waits for past events, even after its caller's deadline. Etcd sends
them every 100 ms (``syncWatchersLoop``), and says nothing if there are none.
"""

_READ_AHEAD_BYTES = 4 * 1024 * 1024
"""The messages that a watch keeps for a reader who is busy. The rest wait in etcd."""


@define(eq=False)
class _Read:
    """
    The messages of a stream, which a thread receives until too many are unread.

    :ivar news: set after each message, and at the end. The reader replaces it.
    :ivar error: why the stream has ended, after the messages.
    """

    messages: list[Reply] = field(factory=list)
    news: Event = field(factory=Event)
    error: CallError | Compacted | None = None
    has_ended: bool = False

    def run(self, stream: GrpcStream, closed: Event) -> None:
        unread = 0
        try:
            with closed.calling(stream.cancel):
                while unread < _READ_AHEAD_BYTES:
                    message = _next_message(stream)
                    unread = message.ByteSize() + (unread if self.messages else 0)
                    self.messages.append(message)
                    self.news.set()
        except (CallError, Compacted) as error:
            self.error = error
        finally:
            self.has_ended = True
            self.news.set()


def _next_message(stream: GrpcStream) -> Reply:
    try:
        message = stream.next_message()
    except ValueError:  # another thread has closed the channel
        message = None
    if message is None:
        raise CallError("UNAVAILABLE", "the watch has ended")
    if message.compact_revision:
        raise Compacted("the events were compacted")
    if message.canceled:
        raise CallError(*split_status(message.cancel_reason))
    return message


@define(eq=False)
class EventStream:
    """
    A watch on a range of keys that delivers each event after a revision once.

    :param revision: 0 for the revision at which etcd creates the watch. It moves on
        with the events that are delivered.
    :param restores: how many restores the connection had noticed at that revision.
    """

    _client: Client
    _keys: Range
    revision: int
    _restores: int
    _open: tuple[GrpcChannel, GrpcStream] | None = field(default=None, init=False)
    _read: _Read | None = field(default=None, init=False)
    _opened_revision: int = field(default=0, init=False)
    _catch_up_deadline: float = field(default=0.0, init=False)
    _closed: bool = field(default=False, init=False)

    async def next(self, deadline: float) -> Sequence[Reply]:
        """
        Wait for the events of one or more whole revisions, also while etcd is away.

        :return: none at the deadline, after `close`, and when a watch without a
            revision has been created.
        :raises Compacted: some events can't be had any more.
        """
        failures = 0
        before = self.revision
        while not self._closed:
            try:
                events = await self._receive(deadline)
            except Unavailable:
                failures += 1
                await self._client.back_off(failures)
                events = []
            except TooLarge as error:
                raise Compacted(str(error)) from None
            now = self._client.runtime.now()
            if self.revision > before or now >= self._extended(deadline):
                return events
        return []

    def _extended(self, deadline: float) -> float:
        is_behind = 0 < self.revision < self._opened_revision
        return max(deadline, self._catch_up_deadline) if is_behind else deadline

    def close(self) -> None:
        """End the watch, and wake a caller that waits for events. Thread-safe."""
        self._closed = True
        self._disconnect()

    def _disconnect(self) -> None:
        opened = self._open
        self._open = None
        self._read = None
        if opened is not None and not self._client.connection.is_inherited:
            channel, stream = opened
            stream.discard()
            self._client.connection.users_of(channel).discard(stream)

    async def _receive(self, deadline: float) -> Sequence[Reply]:
        client = self._client
        client.connection.check_open()
        channel, stream = self._open or await self._connect(deadline)
        read = self._read or self._start_read(stream)
        read.news = Event()
        if not (read.messages or read.has_ended):
            seconds = self._extended(deadline) - client.runtime.now()
            await client.runtime.wait(read.news, seconds)
        if self._closed:
            return []
        has_ended = read.has_ended
        events = self._take(read.messages)
        if has_ended and read.error is None:
            self._start_read(stream)
        elif has_ended and read.error is not None and not events:
            self._disconnect()
            raise await self._failure(channel, read.error)
        return events

    def _take(self, messages: list[Reply]) -> list[Reply]:
        taken = messages.copy()
        events: list[Reply] = []
        for message in taken:
            after = self.revision or message.header.revision
            events += (new for new in message.events if new.kv.mod_revision > after)
            self.revision = events[-1].kv.mod_revision if events else after
        del messages[: len(taken)]
        return events

    async def _failure(self, channel: GrpcChannel, error: CallError | Error) -> Error:
        if isinstance(error, Error):
            return error
        if is_denial(error.details) or is_token_refusal(error.details):
            # Etcd may deny a watch for a token that has just expired. A read logs in
            # again, or raises the error for a right that is missing.
            request = request_for(self._keys, keys_only=True, limit=1)
            await self._client.call(methods.RANGE, request)
            return Unavailable(error.details)
        return self._client.failed(channel, error)

    def _start_read(self, stream: GrpcStream) -> _Read:
        read = _Read()
        arguments = (stream, self._client.connection.closed)
        thread = threading.Thread(
            target=read.run, args=arguments, name="e2db-watch", daemon=True
        )
        try:
            self._client.connection.workers.run(thread.start)
        except BaseException:  # the thread may or may not read the stream
            self._disconnect()
            raise
        self._read = read
        return read

    async def _connect(self, deadline: float) -> tuple[GrpcChannel, GrpcStream]:
        check_can_watch()
        client = self._client
        client.connection.has_watched = True
        left = min(max(deadline - client.runtime.now(), 0), client.settings.timeout)
        channel = await client.channel(left)  # a search goes on after the deadline
        timeout = min(max(left, _LEAST_OPEN_SECONDS), client.settings.timeout)
        reply = await client.call_once(
            methods.RANGE, {"key": client.prefix}, timeout, channel
        )
        if (
            reply.header.revision < self.revision
            or client.restores.count != self._restores
        ):
            raise Compacted("etcd was restored")
        # One revision early: a watch that starts at the revision of a compaction can
        # miss its deletions (etcd-io/etcd#18089).
        request = request_for(self._keys, start_revision=self.revision, prev_kv=True)
        metadata = (*(client.connection.metadata or ()), methods.REQUIRE_LEADER)
        try:
            stream = channel.stream(
                methods.WATCH, {"create_request": request}, metadata
            )
        except ValueError:  # another thread has closed the channel
            client.connection.check_in_use(channel)
            raise
        client.connection.users_of(channel).add(stream)
        if not self._opened_revision:
            self._opened_revision = reply.header.revision
            self._catch_up_deadline = client.runtime.now() + _CATCH_UP_SECONDS
        self._open = (channel, stream)
        if self._closed:
            self._disconnect()
        return channel, stream


async def wait_for_change(
    client: Client, keys: Range, revision: int, deadline: float
) -> None:
    """
    Wait until a small range may have changed after a revision, or until a deadline.

    Etcd serves watches that begin in the past only every 100 ms (``syncWatchersLoop``).
    So this one begins in the present, and a read covers the time before.
    """
    stream = EventStream(client, keys, 0, client.restores.count)
    reads = [
        {"request_range": request_for(keys, keys_only=True, revision=at)}
        for at in (revision, 0)
    ]
    try:
        with suppress(Compacted, Unavailable):
            await stream.next(deadline)
            reply = await client.call_once(
                methods.TXN, {"success": reads}, client.settings.timeout
            )
            then, now = (response.response_range.kvs for response in reply.responses)
            if then == now:
                await stream.next(deadline)
    finally:
        stream.close()
