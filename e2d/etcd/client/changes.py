"""
Reads the changes of all keys from watches that catch up, as rows of etcd's database.

Importing this module loads gRPC and protobuf, so it is done after the first call.

Note [A watch for each thousand revisions]
------------------------------------------
Ten times a second, etcd reads all revisions that any of its watches lacks, under a lock
that writes need. But it gives only 1,000 to each watch (``watchBatchMaxRevs`` in
``watcher_group.go``). One watch would fall behind at about 8,000 writes a second, and
would cost etcd the square of its backlog. Several that begin 1,000 revisions apart are
all served from one reading. With another limit in etcd they are just as correct.

Each is cancelled when its answer begins, so that etcd does not read and hold more.

Note [Fragments are the last resort]
------------------------------------
To cut an answer into fragments, etcd measures a fragment again for each event in it
(``sendFragments`` in ``v3rpc/watch.go``). That costs it ten seconds of processor time
for a delete of 40,000 keys. So the answer is one message, which is decoded as it
arrives. Only above 2 GiB (``maxSendBytes``) does etcd refuse to send it that way.
"""

from __future__ import annotations

from bisect import bisect_left
from contextlib import ExitStack, closing, suppress
from functools import partial
from operator import attrgetter
from typing import TYPE_CHECKING

from attrs import define, field

from e2d.archive.bbolt.reader import BboltError
from e2d.archive.rows import read_varint
from e2d.etcd.client.connection import Connection, Guard
from e2d.etcd.client.errors import error_of
from e2d.interfaces import EtcdRefused, EtcdUnavailable
from e2d.model.changes import Change, Changes, TakeChanges
from e2d.rpc import methods
from e2d.rpc.errors import split_status
from e2d.rpc.messages import message_class
from e2d.rpc.methods import Reply

if TYPE_CHECKING:
    from e2d.etcd.client.http2 import Http2Stream

REVISIONS_A_WATCH = 1000

MAX_WATCHES = 10
"""
The maximum number of etcd watches that are open at once to read changes.

etcd compares each event with every watch, under a lock that writes need.
"""

_PIECE_BYTES = 256 * 1024
"""
How many bytes of a watch response are decoded at once.

That occupies the reactor's thread for about 20 ms with the smallest events.
"""

_TOO_LARGE = ("message larger than max", "message too large")
"""The error texts of etcd's gRPC for a message over 2 GiB, and over 4 GiB."""

_LENGTH_DELIMITED = 2
"""
Protobuf's wire type for length-delimited fields.

The other fields of a watch response are varints.
"""

_revision = attrgetter("revision")


async def read_changes(
    connection: Connection,
    first: int,
    last: int,
    take: TakeChanges,
    guard: Guard | None = None,
) -> int:
    """
    Read the changes of all keys from revision ``first`` up to at most ``last``, pass
    them to ``take``, and return the last revision that was read.

    See `IChangeSource.changes`, and Note [A watch for each thousand revisions].

    :param guard: see `Connection.open_http2`.
    """
    starts = range(first, last + 1, REVISIONS_A_WATCH)[:MAX_WATCHES]
    with ExitStack() as stack:
        open_watches = partial(_open_watches, connection, guard, stack, starts)
        try:
            watches = await open_watches(fragment=False)
        except (EtcdRefused, EtcdUnavailable) as error:
            if not any(text in str(error) for text in _TOO_LARGE):
                raise
            stack.close()
            watches = await open_watches(fragment=True)
        reached = first - 1
        for start, watch in zip(starts, watches, strict=False):
            if reached == start - 1:
                end = min(last, start + REVISIONS_A_WATCH - 1)
                reached = await watch.read(end, take)
            watch.stream.close()
        return reached


async def _open_watches(
    connection: Connection,
    guard: Guard | None,
    stack: ExitStack,
    starts: range,
    *,
    fragment: bool,
) -> list[_Watch]:
    """Open a watch at each start revision, and wait until each response begins."""
    watches = []
    for start in starts:
        stream = stack.enter_context(
            closing(await connection.open_http2(methods.WATCH, guard))
        )
        fields = {"key": b"\0", "range_end": b"\0", "start_revision": start}
        stream.send(_request(create_request={**fields, "fragment": fragment}))
        watches.append(_Watch(connection.current_endpoint, stream))
        await watches[-1].next_changes()  # none: it says that the watch was created
        if stream.channel.is_full():
            break
    for watch in watches:
        await watch.wait_for_answer()
    return watches


def _request(**fields: object) -> bytes:
    return bytes(message_class("WatchRequest")(**fields).SerializeToString())


@define(eq=False, repr=False)
class _Watch:
    """Reads the first response of a watch, which contains only whole revisions."""

    _endpoint: str
    stream: Http2Stream
    _bytes_left: int = field(default=0, init=False)
    _undecoded: bytes = field(default=b"", init=False)
    _is_fragment: bool = field(default=False, init=False)

    async def wait_for_answer(self) -> None:
        """
        Wait until the watch's first response begins, then cancel the watch so that etcd
        sends no further changes.
        """
        self._bytes_left = await self.stream.next_message()
        self.stream.send(_request(cancel_request={"watch_id": 0}))

    async def read(self, last: int, take: TakeChanges) -> int:
        """
        Pass this watch's key changes up to revision ``last`` to ``take``; return the
        revision reached.
        """
        reached = 0
        while reached <= last and (self._bytes_left or self._is_fragment):
            changes, leases = await self.next_changes()
            if not changes:
                continue
            reached = changes[-1].revision
            end = bisect_left(changes, last + 1, key=_revision)
            # The last revision may go on in the next piece.
            border = bisect_left(changes, reached, hi=end, key=_revision)
            for part in (slice(border), slice(border, end)):
                if batch := changes[part]:
                    await take(Changes(batch, leases[part]))
        if not reached:
            raise EtcdUnavailable(self._endpoint, "the watch has sent no changes")
        return min(reached, last)

    async def next_changes(self) -> tuple[list[Change], list[int]]:
        """Read a piece of the watch response, and decode the events it completes."""
        if not self._bytes_left:
            self._bytes_left = await self.stream.next_message()
            self._is_fragment = False
        piece = await self.stream.read(min(self._bytes_left, _PIECE_BYTES))
        self._bytes_left -= len(piece)
        data = self._undecoded + piece
        end = _end_of_whole_fields(data) if self._bytes_left else len(data)
        self._undecoded = data[end:]
        whole = data[:end]
        answer = message_class("WatchRows").FromString(whole)
        if answer.compact_revision:
            compacted = "etcdserver: mvcc: required revision has been compacted"
            raise EtcdRefused("OUT_OF_RANGE", compacted)
        if answer.canceled:
            raise error_of(self._endpoint, *split_status(answer.cancel_reason))
        self._is_fragment |= answer.fragment
        return _changes_of(whole, answer.events)


def _end_of_whole_fields(data: bytes) -> int:
    """
    The offset after the last complete field in a partial protobuf message.

    Any run of fields is a message: https://protobuf.dev/programming-guides/encoding
    """
    end = 0
    with suppress(BboltError):  # the data ends within a number
        while True:
            number, field_end = read_varint(data, end + 1)  # each tag has one byte
            if data[end] & 7 == _LENGTH_DELIMITED:
                field_end += number
            if field_end > len(data):
                break
            end = field_end
    return end


def _changes_of(response: bytes, columns: Reply) -> tuple[list[Change], list[int]]:
    """
    The changes in a watch response, and the lease of each if any has one.

    See Note [Events as columns] in ``e2d/rpc/messages.py``.
    """
    if not columns.type:
        numbers = message_class("WatchNumbers").FromString(response).events.kv
        if not numbers.lease:
            pairs = zip(numbers.mod_revision, columns.kv, strict=True)
            return [Change(revision, False, row) for revision, row in pairs], []
    events = message_class("WatchResponse").FromString(response).events
    changes = []
    leases = []
    for event, encoded in zip(events, columns.kv, strict=True):
        row = event.kv
        revision = row.mod_revision
        if event.type:
            row.mod_revision = 0  # the database has only the key of a delete
            changes.append(Change(revision, True, row.SerializeToString()))
            leases.append(0)
        else:
            changes.append(Change(revision, False, encoded))
            leases.append(row.lease)
    return changes, leases
