"""The data directory's states, and what e2d keeps there."""

from __future__ import annotations

from datetime import datetime

from attrs import field, frozen

from e2d.model.bootstrap import BootstrapProposal, Joining
from e2d.model.etcd import DataEnd, EtcdMember, LogPosition
from e2d.model.gossip import MemberRef
from e2d.model.identities import ClusterID, MemberID, NodeName


@frozen
class Empty:
    """The data directory is empty, and no record says that it ever held data."""


@frozen(kw_only=True)
class NeverWritten:
    """
    etcd was started, for a new cluster or to join one, but never wrote anything.

    The mark that e2d left in ``member/`` before the start is still there. There is no
    log, or one without a single entry. So etcd can't have acknowledged anything, and
    the same start may be repeated.
    """

    start: BootstrapProposal | Joining


@frozen(kw_only=True)
class Lost:
    """
    etcd once ran in this data directory, and its data is gone. Such a node never counts
    as new.

    See "Lost is not new" in docs/internals/safety.rst.

    :param member_id: the member that ran; None: it never served, or its record is gone.
    :param cluster_id: that member's cluster; None in the same cases.
    :param aside: where its data is now, if e2d has set it aside.
    """

    member_id: MemberID | None = None
    cluster_id: ClusterID | None = None
    aside: str | None = field(default=None, eq=False)


@frozen(kw_only=True)
class Missing:
    """
    The data directory is empty, but the breadcrumb says that this host held a member.

    Perhaps the disk is not mounted. See "Missing is not empty" in
    docs/internals/safety.rst.

    :param breadcrumb: the path of the breadcrumb.
    :param since: when this e2d first saw the directory empty, in seconds of the
        reactor's clock.
    """

    breadcrumb: str
    name: NodeName | None
    member_id: MemberID | None
    cluster_id: ClusterID | None
    since: float


@frozen(kw_only=True)
class HoldsMember:
    """
    The data directory holds usable data of an etcd member.

    :param name: its name in etcd's own list of members; None: not known.
    :param member_id: the member's id, from the head of the write-ahead log.
    :param members: the membership as of the log's last committed entry.
    :param removed: whether a committed entry of the log removes this member.
    :param last_entry: the position of the log's last entry; None: not known, or etcd is
        running.
    :param beyond_log: the database's last entry, if etcd cannot read the log that far.
    :param revision: the database's revision; the log may have later ones. None in the
        same cases as ``last_entry``.
    :param written_at: when the log was last modified; None: not known.
    :param is_truncated: whether the database is known to be shorter than it says.
    :param damage: one line, if etcd would start on this data although it is damaged.
    """

    member_id: MemberID
    cluster_id: ClusterID
    name: NodeName | None
    members: tuple[EtcdMember, ...] = field(default=())
    removed: bool = False
    last_entry: LogPosition | None = None
    beyond_log: LogPosition | None = field(default=None, eq=False)
    revision: int | None = field(default=None, eq=False)
    written_at: datetime | None = field(default=None, eq=False)
    is_truncated: bool = field(default=False, eq=False)
    damage: str | None = field(default=None, eq=False)

    @property
    def end(self) -> DataEnd | None:
        """Where the log and the database end; None: not known."""
        if self.last_entry is None or self.revision is None:
            return None
        return DataEnd(index=self.last_entry.index, revision=self.revision)

    @property
    def newest_entry(self) -> LogPosition | None:
        """The last entry that a recovery from this data keeps; None: not known."""
        return self.last_entry and (self.beyond_log or self.last_entry)


@frozen(kw_only=True)
class Unreadable:
    """
    The data directory has contents that e2d can't read. It never counts as empty.

    :param reason: one line with the path.
    :param damaged: the member on record, if the content of its log is the problem.
    :param written_at: when that log was last modified; None: not known.
    :param elsewhere: if the directory is empty, the one that was probably meant.
    """

    reason: str
    elsewhere: str | None = None
    damaged: MemberRef | None = field(default=None, eq=False)
    written_at: datetime | None = field(default=None, eq=False)


@frozen(kw_only=True)
class Swapping:
    """
    e2d began to set etcd's data aside, and has not finished.

    :param intent: what was begun, in one line.
    """

    intent: str


DataState = Empty | NeverWritten | Lost | Missing | HoldsMember | Unreadable | Swapping


@frozen(kw_only=True)
class Pause:
    """
    An operator has paused e2d. The pause is on disk, and ends by itself.

    :param until_at: when it ends. Not on the reactor's clock, since it outlives a
        reboot.
    :param by: the operator who paused e2d, such as ``uid 1000``.
    """

    until_at: datetime
    by: str
    reason: str = ""
