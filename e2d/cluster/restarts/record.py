"""The etcd key that holds the restart lock and the progress of a rolling restart."""

from __future__ import annotations

import json
from collections.abc import Set as AbstractSet
from enum import Enum

from attrs import evolve, frozen

from e2d.advice import cut, printable
from e2d.cluster.key_text import CUT, operator
from e2d.formats.fields import Fields, converted, list_of, nullable, number, string
from e2d.model import MemberID, format_id

RESTART = b"/.e2d/restart"

MAX_RECORD_BYTES = 8192
"""The size limit of the restart record, which has a few ids and two lines of text."""

MAX_TEXT = 300
"""The character limit of a text in the record; each may take 12 bytes in JSON."""

RESERVED_PID = (1 << 32) - 1
"""The pid that marks a reservation; no process has it."""

UNUSED_SECONDS = 600.0
"""
The life of an unused reservation: enough for a slow shutdown, in which e2d is the last
service to stop.
"""


class Task(Enum):
    """
    An operation that the members perform one at a time: restart or defragmentation.
    """

    RESTART = "restart"
    DEFRAG = "defrag"

    @property
    def noun(self) -> str:
        """
        The name in messages of this operation on all members, such as "rolling
        restart".
        """
        return "rolling restart" if self is Task.RESTART else "defragmentation"


@frozen(kw_only=True)
class RestartRecord:
    """
    The restart lock and the progress of the last rolling restart or defragmentation, as
    stored in the etcd key `RESTART`.

    :param generation: the cluster's generation. A restored cluster inherits the key,
        and ignores it.
    :param writes: counts the writes, so that no value of the key ever comes back.
    :param holder: the member that has the lock; None: it is free.
    :param pid: the process id of the holder's etcd before its restart.
    :param holder_task: what the holder has the lock for.
    :param boot_id: the holder's boot when it made its reservation; None: not known.
    :param order: counts the orders for a rolling restart or defragmentation; 0: there
        was none.
    :param task: the task of the last order.
    :param by: the operator who gave the last order, such as ``uid 0``.
    :param pending: the members that have yet to restart for that order.
    :param restarted: the members that have restarted for that order.
    :param skipped: the members that cannot follow an order.
    :param ended: why the order was given up; None: it was not.
    :param stored: the value that was read, which the key must still have for a write to
        succeed; None: no key.
    :param undecodable: whether ``stored`` cannot be decoded, which blocks restarts.
    :param read_only: whether etcd refuses writes, so that the nodes gossip this record
        instead.
    :param unstored: whether this value is from gossip, and newer than ``stored``.
    """

    generation: int = 1
    writes: int = 0
    holder: MemberID | None = None
    pid: int = 0
    holder_task: Task = Task.RESTART
    boot_id: str | None = None
    order: int = 0
    task: Task = Task.RESTART
    by: str = ""
    pending: frozenset[MemberID] = frozenset()
    restarted: frozenset[MemberID] = frozenset()
    skipped: frozenset[MemberID] = frozenset()
    ended: str | None = None
    stored: bytes | None = None
    undecodable: bool = False
    read_only: bool = False
    unstored: bool = False

    @property
    def due(self) -> frozenset[MemberID]:
        """
        The members that have yet to take their turn in the operator's rolling restart
        or defragmentation; none if it was given up.
        """
        return self.pending if self.ended is None else frozenset()

    @property
    def is_reserved(self) -> bool:
        """Whether the lock was taken for a reboot, by ``e2d wait --reserve``."""
        return self.holder is not None and self.pid == RESERVED_PID

    @property
    def absence(self) -> str:
        """
        The reason why the holder of the restart lock is down, as a phrase for messages.
        """
        if self.is_reserved:
            return "its reboot"
        restarts = self.holder_task is Task.RESTART
        return "its restart" if restarts else "its defragmentation"

    def among(self, members: AbstractSet[MemberID]) -> RestartRecord:
        """
        Copy the state of rolling restarts without the members that have left the
        cluster.

        If the holder of the restart lock was removed, the lock is freed and the rolling
        restart ends: what kept that member from coming back may hit the next member
        too.
        """
        record = evolve(self, pending=self.pending & members)
        if self.holder is None or self.holder in members:
            return record
        if self.due:
            lost = f"member {format_id(self.holder)} was removed before it came back"
            record = evolve(record, ended=lost)
        return record.released()

    def released(self) -> RestartRecord:
        """
        Copy the state of rolling restarts, with the cluster's restart lock released.
        """
        return evolve(self, holder=None, pid=0, holder_task=Task.RESTART, boot_id=None)

    def reserved(self, holder: MemberID, boot_id: str | None) -> RestartRecord:
        """Copy the record, with the lock taken for a reboot."""
        return evolve(self.released(), holder=holder, pid=RESERVED_PID, boot_id=boot_id)


def encode_restart(record: RestartRecord) -> bytes:
    """
    Encode the state of rolling restarts for the etcd key `RESTART`, with its write
    counter raised by one.
    """
    fields: dict[str, object] = {
        "generation": record.generation,
        "writes": record.writes + 1,
        "holder": None if record.holder is None else format_id(record.holder),
        "pid": record.pid,
        "order": record.order,
        "by": _line(record.by),
        "pending": sorted(map(format_id, record.pending)),
        "restarted": sorted(map(format_id, record.restarted)),
        "skipped": sorted(map(format_id, record.skipped)),
        "ended": None if record.ended is None else stored_reason(record.ended),
    }
    if record.boot_id is not None:
        fields["boot_id"] = record.boot_id
    tasks = {"task": record.task, "holder_task": record.holder_task}
    fields |= {
        name: task.value for name, task in tasks.items() if task is not Task.RESTART
    }
    return json.dumps(fields, sort_keys=True).encode()


def stored_reason(reason: str) -> str:
    """The reason why an order was given up, as far as it fits into the record."""
    fits = len(reason) <= MAX_TEXT
    return _line(reason if fits else cut(reason, MAX_TEXT - len(CUT)) + CUT)


def read_restart(value: bytes | None, generation: int) -> RestartRecord:
    """
    Decode the restart record from its etcd value. Never fails.

    A record of another generation counts as empty.
    """
    empty = RestartRecord(generation=generation, stored=value)
    if value is None:
        return empty
    try:
        record = _decode(value)
    except (ValueError, RecursionError):
        return evolve(empty, undecodable=True)
    return record if record.generation == generation else empty


def _decode(value: bytes) -> RestartRecord:
    fields = Fields(json.loads(value[:MAX_RECORD_BYTES]))
    return RestartRecord(
        generation=fields.required("generation", _number),
        writes=fields.required("writes", _number),
        holder=fields.required("holder", nullable(_member_id)),
        pid=fields.required("pid", _number),
        order=fields.required("order", _number),
        task=fields.get("task", _task, Task.RESTART),
        holder_task=fields.get("holder_task", _task, Task.RESTART),
        boot_id=fields.optional("boot_id", _line),
        by=fields.if_valid("by", operator) or "",
        pending=frozenset(fields.required("pending", list_of(_member_id))),
        restarted=frozenset(fields.required("restarted", list_of(_member_id))),
        skipped=frozenset(fields.required("skipped", list_of(_member_id))),
        ended=fields.required("ended", nullable(_line)),
        stored=value,
    )


_number = number((1 << 64) - 1)
_task = converted(string, "a task", Task)
_member_id = converted(string, "an id", lambda word: MemberID(_number(int(word, 16))))


def _line(value: object) -> str:
    return printable(cut(str(value), MAX_TEXT))
