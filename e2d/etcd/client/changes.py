"""
Reads the changes of all keys from watches that catch up, as rows of etcd's database.

Note [A watch for each thousand revisions]
------------------------------------------
Ten times a second, etcd reads all revisions that any of its watches lacks, under a lock
that writes need. But it gives only 1,000 to each watch (``watchBatchMaxRevs`` in
``watcher_group.go``). One watch would fall behind at about 8,000 writes a second, and
would cost etcd the square of its backlog. Several that begin 1,000 revisions apart are
all served from one reading. With another limit in etcd they are just as correct.
"""

from __future__ import annotations

from contextlib import ExitStack
from functools import partial
from typing import TYPE_CHECKING

from attrs import define, field

from e2d.etcd.client.connection import Connection
from e2d.interfaces import EtcdRefused, EtcdUnavailable
from e2d.model.changes import Change, Changes
from e2d.rpc import methods
from e2d.rpc.errors import CallError, split_status
from e2d.rpc.methods import Reply

if TYPE_CHECKING:
    from e2d.rpc.channel import GrpcStream

REVISIONS_A_WATCH = 1000

MAX_WATCHES = 10
"""gRPC may receive 1 MiB for each before it is read."""

_TOO_LARGE = "message larger than max"
"""How gRPC refuses a message above ``grpc.max_receive_message_length``."""


async def read_changes(
    connection: Connection, first: int, last: int, most_bytes: int
) -> Changes:
    """See `IChangeSource.changes`, and Note [A watch for each thousand revisions]."""
    found, watches = _Collector(first, most_bytes), []
    with ExitStack() as stack:
        for start in range(first, last + 1, REVISIONS_A_WATCH)[:MAX_WATCHES]:
            request = {"key": b"\0", "range_end": b"\0", "start_revision": start}
            watch = await connection.open_stream(
                methods.WATCH,
                {"create_request": request},
                partial(found.read, min(last, start + REVISIONS_A_WATCH - 1)),
                token_works=True,
            )
            stack.callback(watch.stop)
            watches.append(watch)
        for watch in watches:
            try:
                await watch.receive(connection.timeouts.stall)
            except EtcdUnavailable as error:
                if _TOO_LARGE in str(error):
                    raise EtcdRefused("RESOURCE_EXHAUSTED", str(error)) from None
                raise
            watch.stop()
            if found.is_full():
                break
    return Changes(found.changes, frozenset(found.leases - {0}))


@define(eq=False)
class _Collector:
    """Collects the changes of watches, which are read one after the other."""

    _first: int
    _bytes_left: int
    changes: list[Change] = field(factory=list, init=False)
    leases: set[int] = field(factory=set, init=False)

    def is_full(self) -> bool:
        """Whether it has enough bytes, and a revision after the first."""
        return self._bytes_left <= 0 and self.changes[-1].revision > self._first

    def read(self, last: int, stream: GrpcStream) -> None:
        """
        Block until a revision has arrived, or until it is full.

        Each message holds whole revisions, since the watch does not ask for fragments.

        :raises CallError: the watch has ended.
        """
        while True:
            events = _next_message(stream).events
            for event in events:
                row = event.kv
                revision, is_delete = row.mod_revision, bool(event.type)
                if revision > last:
                    return
                if is_delete:  # the database has only the key of a delete
                    row = type(row)(key=row.key)
                encoded = row.SerializeToString()
                self.changes.append(Change(revision, is_delete, encoded))
                self.leases.add(row.lease)
                self._bytes_left -= len(encoded)
            if events and (self.changes[-1].revision == last or self.is_full()):
                return


def _next_message(stream: GrpcStream) -> Reply:
    message = stream.next_message()
    if message is None:
        raise CallError("UNAVAILABLE", "the watch ended")
    if message.compact_revision:
        raise CallError(
            "OUT_OF_RANGE", "etcdserver: mvcc: required revision has been compacted"
        )
    if message.canceled:
        raise CallError(*split_status(message.cancel_reason))
    return message
