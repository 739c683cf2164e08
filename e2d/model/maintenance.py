"""The room that etcd's database has, and its defragmentation."""

from __future__ import annotations

from datetime import time
from enum import Enum

from attrs import frozen


class DefragMode(Enum):
    """
    The values of the setting ``maintenance.defrag``, which controls defragmentation.
    """

    AUTO = "auto"
    ONLINE = "online"
    OFF = "off"


@frozen
class Window:
    """A daily time window for maintenance. It may span midnight."""

    start: time
    end: time

    def __contains__(self, moment: time) -> bool:
        """Whether a time of day is inside the daily maintenance window."""
        if self.start < self.end:
            return self.start <= moment < self.end
        return moment >= self.start or moment < self.end

    def __str__(self) -> str:
        """Format the daily maintenance window, such as ``02:00-05:00``."""
        return f"{self.start:%H:%M}-{self.end:%H:%M}"


@frozen
class DiskRoom:
    """The free room on the disk of a directory."""

    directory: str
    free_bytes: int


@frozen(kw_only=True)
class Space:
    """
    This node's quota, free disk space and maintenance activity, which etcd's status
    lacks.

    :param quota_bytes: the quota of the running etcd. A reload does not change it.
    :param free_bytes: the free bytes on the database's disk; None if they are not
        known.
    :param leftover_bytes: the bytes in temporary files of a defragmentation.
    :param copies_database: whether a snapshot from the leader, or the copy that any
        defragmentation makes, has grown since the last look.
    :param snapshot_open: whether e2d is reading a snapshot from this member.
    :param defragmenting: whether e2d is defragmenting this member.
    :param in_window: whether it is the time for maintenance.
    :param fullest: the one of etcd's disks with the least room; None if not known.
    """

    quota_bytes: int
    free_bytes: int | None = None
    leftover_bytes: int = 0
    copies_database: bool = False
    snapshot_open: bool = False
    defragmenting: bool = False
    in_window: bool = True
    fullest: DiskRoom | None = None


@frozen(kw_only=True)
class DefragRequest:
    """
    The parameters of a job that defragments this node's member.

    :param offline: whether etcd is to be stopped for it.
    :param order: the cluster's generation and the order's number; None for an automatic
        defragmentation.
    :param rest_seconds: seconds afterwards in which e2d starts no automatic
        defragmentation.
    """

    offline: bool
    order: tuple[int, int] | None
    rest_seconds: float


@frozen
class ReportedRestart:
    """
    The state of a rolling restart, gossiped because etcd's database is too full to
    store it.

    :param base: identifies the state in etcd that this one supersedes, by how often
        that state had been written.
    """

    base: int
    value: bytes


@frozen(kw_only=True)
class MaintenanceReport:
    """
    A node's gossip report on its quota and its readiness to defragment.

    :param quota_bytes: the quota of the node's etcd.
    :param may_stop: whether it may stop its etcd for a defragmentation.
    :param has_room: whether its disk has room for one.
    :param ready: whether the node would defragment automatically now, if worthwhile.
    """

    quota_bytes: int
    may_stop: bool = True
    has_room: bool = True
    ready: bool = False
    restart: ReportedRestart | None = None

    def values(self) -> list[object]:
        """Encode the maintenance report as a list, for gossip."""
        restart = self.restart
        return [
            self.quota_bytes,
            self.may_stop,
            self.has_room,
            self.ready,
            None if restart is None else [restart.base, restart.value],
        ]

    @classmethod
    def from_values(cls, values: object) -> MaintenanceReport | None:
        """
        Decode a gossiped maintenance report.

        :return: None if it is invalid.
        """
        match values:
            case [int(quota), bool(stops), bool(room), bool(ready), restart, *_] if (
                quota > 0
            ):
                return cls(
                    quota_bytes=quota,
                    may_stop=stops,
                    has_room=room,
                    ready=ready,
                    restart=_reported_restart(restart),
                )
        return None


def _reported_restart(values: object) -> ReportedRestart | None:
    match values:
        case [int(base), bytes(value), *_]:
            return ReportedRestart(base, value)
        case _:
            return None
