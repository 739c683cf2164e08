"""Reads a watch of all keys that catches up, as the rows of etcd's database."""

from __future__ import annotations

from typing import TYPE_CHECKING

from e2d.model.changes import Change, Changes
from e2d.rpc.errors import CallError, split_status
from e2d.rpc.methods import Reply

if TYPE_CHECKING:
    from e2d.rpc.channel import GrpcStream


def read_changes(stream: GrpcStream, last: int, most_bytes: int, first: int) -> Changes:
    """
    Block until a revision has arrived, or so many bytes of revisions after the first.

    Each message holds whole revisions, since the watch does not ask for fragments.

    :raises CallError: the watch has ended.
    """
    changes: list[Change] = []
    leases: set[int] = set()
    size = 0
    while not changes or changes[-1].revision == first or size < most_bytes:
        message = _next_message(stream)
        for event in message.events:
            row, revision = event.kv, event.kv.mod_revision
            if revision > last:
                break
            if event.type:  # the database has only the key of a delete
                row = type(row)(key=row.key)
            elif row.lease:
                leases.add(row.lease)
            changes.append(Change(revision, bool(event.type), row.SerializeToString()))
            size += len(changes[-1].row)
        if message.events and message.events[-1].kv.mod_revision >= last:
            break
    return Changes(changes, frozenset(leases))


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
