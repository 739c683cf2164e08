"""
Decides what state a data directory is in: the only place that decides "empty".

Note [Order of evidence]: the first of these that exists decides.

1. The intent of a swap: the directory is in the middle of a change (`Swapping`).
2. Etcd's write-ahead log, if it has entries: that is data (`HoldsMember`), whatever
   e2d's records say.
3. E2d's records and the start mark. A record that can't be read makes the directory
   `Unreadable`; it never counts as absent.

Note [Start mark]: before the first start of a member, e2d writes a mark into
``member/``, and then the record of the start: a started bootstrap, or a joining. It
removes the mark when etcd has served. So a directory without any data of etcd's is

- `NeverWritten` if the mark of the recorded start is there: etcd can be started again;
- `Lost` if a start or a member is on record and the mark is not there: there was data,
  and it is gone;
- `Empty` if there is no such record, or `Missing` if there is a breadcrumb.

A directory that was one of the first two never becomes `Empty`, except when a started
bootstrap is abandoned on record. For data that e2d did not create, the record of the
member is written before e2d starts etcd on it for the first time.

Note [One level off]: by default the data is in ``data/`` of the working directory. With
``portable: true``, the service and the image have it in that directory itself. So with
the wrong file a node finds an empty directory, right above or below its data. That is
`Unreadable`. A node that halts there records no ID. In ``data/`` only a start of etcd
counts, so that two directories with an ID each cannot block each other.

Note [Log of a new learner]: the log of a joining member has no entry until the leader
reaches it, which may take long. Unlike the etcd of a new cluster (see Note [Log without
entries] of `e2d.etcd.data.member_files`), this etcd can be started again on such a log.
While it runs, its database is locked, and the head of the log says which member it is:
the directory is `HoldsMember`. When it does not run, the directory is `NeverWritten`
and the same join may start again. That ends when the member has served, and it never
applies to a member that another program started. Nothing is lost by it: whatever the
leader sends, entries or a snapshot of Raft, is in the log before it has any effect, and
so are terms and votes.

Note [Database ahead]: etcd may drop the rest of a damaged log, and then skips each new
entry whose index its database has applied (etcd#18534). A member with other voters gets
the lost entries again. It may even be ahead after a mere crash, since from 3.6 on it
applies what the others have committed while it still writes its own log (etcd#22655).
A sole voter syncs each entry first, though not the commit index. The index of a
restore, or of a leader's snapshot, is in the log before it is in the database. So only
damage puts a sole voter's database ahead of its log's last entry.
"""

from __future__ import annotations

import os
from collections.abc import Sequence
from contextlib import suppress
from datetime import datetime

from attrs import evolve, field, frozen

from e2d.archive.bbolt.reader import BboltError
from e2d.etcd.data.breadcrumb import find_breadcrumb
from e2d.etcd.data.database import (
    is_truncated,
    read_entry_beyond,
    summarize_database,
)
from e2d.etcd.data.layout import (
    require_link_targets,
    require_listed_mounts,
    require_no_moved_mount,
    require_not_empty,
    require_plain_tree,
)
from e2d.etcd.data.member_files import (
    WAL,
    WAL_TMP,
    MemberFiles,
    read_member_files,
    read_wal_head,
)
from e2d.etcd.data.membership import LoggedMembers, read_logged_members
from e2d.etcd.data.records import (
    LastStart,
    read_last_start,
    read_member_identity,
    read_node_id,
    start_mark,
)
from e2d.etcd.data.swap import last_set_aside, unfinished_swap
from e2d.etcd.data.wal import CachedLogReader, WalError, WalHead, last_modified
from e2d.etcd.data.wal_tail import read_tail, read_torn_tail
from e2d.interfaces import DataDirectoryError
from e2d.model import (
    BootstrapProposal,
    DataState,
    Empty,
    EtcdMember,
    EtcdRole,
    HoldsMember,
    Joining,
    LogPosition,
    Lost,
    MemberID,
    Missing,
    NeverWritten,
    NodeName,
    Swapping,
    Unreadable,
)
from e2d.support.files import database_in, explain_error

_REMEDY = (
    "repair the data directory, or move it away to start this node without its data"
)


@frozen(kw_only=True)
class DirectoryExaminer:
    """
    Finds out what state an etcd data directory is in. Reads only, and never waits for a
    lock.

    :param path: the data directory.
    :param state_directory: one of the places to look for the breadcrumb; None if the
        host has no such directory.
    """

    path: str
    state_directory: str | None
    _read_last_entry: CachedLogReader[LogPosition | None] = field(
        factory=lambda: CachedLogReader(read_tail), init=False, eq=False
    )
    _read_torn_tail: CachedLogReader[LogPosition | None] = field(
        factory=lambda: CachedLogReader(read_torn_tail), init=False, eq=False
    )
    _written_at: dict[object, datetime | None] = field(
        factory=dict, init=False, eq=False
    )
    _read_membership: CachedLogReader[LoggedMembers | None] = field(
        factory=lambda: CachedLogReader(read_logged_members), init=False, eq=False
    )

    def examine(self, since: float) -> DataState:
        """
        Decide what state etcd's data directory is in. Blocks, but waits for no other
        process.

        :param since: when this e2d first saw the directory empty, for `Missing.since`.
        :return: `Unreadable` also for an error of the disk.
        """
        member = os.path.join(self.path, "member")
        try:
            return self._decide(member, since)
        except DataDirectoryError as error:
            return Unreadable(reason=error.message)
        except OSError as error:
            return Unreadable(
                reason=str(explain_error(error, member, "examine etcd's data"))
            )
        except (WalError, ValueError) as error:
            reason = (
                f"{member}: etcd's data is damaged or has an unknown format: {error};"
                f" {_REMEDY}"
            )
            state = Unreadable(reason=reason)
            return self._with_damage(state) if isinstance(error, WalError) else state

    def _with_damage(self, state: Unreadable) -> Unreadable:
        """Add whose log is damaged, unless a record, mount or link is wrong as well."""
        try:
            require_plain_tree(self.path)
            member = read_member_identity(os.path.join(self.path, "e2d"))
        except (DataDirectoryError, OSError):
            return state
        written_at = last_modified(os.path.join(self.path, "member", WAL))
        return evolve(state, damaged=member, written_at=written_at)

    def _decide(self, member: str, since: float) -> DataState:
        """
        Decide the data directory's state, such as empty or holding a member's data.

        An unfinished move of the data takes precedence, then etcd's WAL, then e2d's own
        records. See Note [Order of evidence].
        """
        intent = unfinished_swap(self.path)
        if intent is not None:
            return Swapping(intent=intent)
        require_link_targets(self.path)
        files = read_member_files(member)
        if files.wal_head is not None and not files.wal_head.unwritten:
            # Etcd would make a new database, without the keys that are not in its log.
            require_not_empty(os.path.join(member, "snap"))
            if self._may_be_mixed(files.wal_head, files):
                require_no_moved_mount(self.path)
            return self._holds(files.wal_head, files)
        if files.wal_head is None:
            require_listed_mounts(self.path)
            if files.members:
                require_not_empty(os.path.join(member, WAL))
        return self._without_entries(member, files, since)

    def _may_be_mixed(self, log: WalHead, files: MemberFiles) -> bool:
        """Whether the database or e2d's record is not that of the log's member."""
        listed = {member.member_id for member in files.members or ()}
        if listed and log.member_id not in listed:
            return True
        try:
            recorded = read_member_identity(os.path.join(self.path, "e2d"))
        except DataDirectoryError:
            return False  # data counts, whatever the records say
        return recorded is not None and recorded.member_id != log.member_id

    def _without_entries(
        self, member: str, files: MemberFiles, since: float
    ) -> DataState:
        e2d_directory = os.path.join(self.path, "e2d")
        last = read_last_start(e2d_directory)
        if files.wal_head is not None and _is_learner_log(last):
            return self._holds(files.wal_head, files)
        if last.start is None and last.member is None:
            return self._never_started(member, files, since)
        if last.start is not None and _has_start_mark(files, last, e2d_directory):
            return self._never_served(member, files, last.start)
        if files.never_written and files.wal_head is None:
            if files.has_etcd_files:  # a join would have to set them aside
                require_plain_tree(self.path)
            return self._with_data_set_aside(last.lost_state)
        return _unreadable(member, files)

    def _with_data_set_aside(self, lost: Lost) -> Lost:
        """Add the path to ``lost`` if the data last set aside is that member's."""
        try:
            aside = last_set_aside(self.path)
            log = None if aside is None else read_wal_head(os.path.join(aside, WAL))
        except (OSError, WalError):
            return lost
        if log is None:
            return lost
        if log.member_id != lost.member_id or log.cluster_id != lost.cluster_id:
            return lost
        return evolve(lost, aside=aside)

    def _never_served(
        self, member: str, files: MemberFiles, start: BootstrapProposal | Joining
    ) -> DataState:
        if files.never_written:
            return NeverWritten(start=start)
        if not isinstance(start, Joining) or not files.nothing_replicated:
            return _unreadable(member, files)
        # See Note [Log of a new learner].
        if files.database_in_use and files.wal_head is not None:
            return self._holds(files.wal_head, files)
        return NeverWritten(start=start)

    def _never_started(
        self, member: str, files: MemberFiles, since: float
    ) -> DataState:
        # A file of etcd, even an empty snap/, shows that another program started it.
        if files.has_etcd_files or files.foreign_file is not None:
            require_plain_tree(self.path)  # it may be just a mount point
            return _unreadable(member, files)
        if other := _used_instead(self.path):
            reason = (
                f"the data directory {self.path} is empty, but e2d has used {other}"
            )
            return Unreadable(reason=reason, elsewhere=other)
        found = find_breadcrumb(self.path, self.state_directory)
        if found is None:
            return Empty()
        path, breadcrumb = found
        return Missing(
            breadcrumb=path,
            name=breadcrumb.name if breadcrumb else None,
            member_id=breadcrumb.member_id if breadcrumb else None,
            cluster_id=breadcrumb.cluster_id if breadcrumb else None,
            since=since,
        )

    def _holds(self, log: WalHead, files: MemberFiles) -> HoldsMember:
        wal = os.path.join(self.path, "member", WAL)
        in_database = files.members or ()
        logged = None if files.database_in_use else self._read_membership(wal)
        in_log = logged or LoggedMembers()
        last = None if files.database_in_use else self._read_last_entry(wal)
        data = HoldsMember(
            member_id=log.member_id,
            cluster_id=log.cluster_id,
            name=_node_name(log, (*in_log.members, *in_database)),
            members=in_log.members or _list_without_learners(in_database),
            removed=log.member_id in in_log.removed,
            last_entry=last,
            beyond_log=last and read_entry_beyond(database_in(self.path), last),
            revision=None if files.database_in_use else self._revision(),
            written_at=last_modified(wal),
            is_truncated=is_truncated(database_in(self.path)),
        )
        if _possible_voters(in_database, in_log.members) == {log.member_id}:
            data = self._with_lost_entries(data, wal)
        return data if files.database_in_use else self._with_last_write(data)

    def _with_last_write(self, data: HoldsMember) -> HoldsMember:
        """Keep the log's time until it gets an entry: a failed start may touch it."""
        key = data.member_id, data.cluster_id, data.last_entry
        if data.last_entry is None or key not in self._written_at:
            self._written_at.clear()
            self._written_at[key] = data.written_at
        return evolve(data, written_at=self._written_at[key])

    def _with_lost_entries(self, data: HoldsMember, wal: str) -> HoldsMember:
        """Add the damage if the log ends too early: see Note [Database ahead]."""
        end = self._read_torn_tail(wal) or data.last_entry
        applied = end and read_entry_beyond(database_in(self.path), end)
        if end is None or applied is None:
            return data
        damage = (
            f"the data is damaged: etcd can read {wal} only up to entry {end.index},"
            f" but its database has applied entry {applied.index}"
        )
        if data.last_entry and data.last_entry.index > applied.index:
            damage += f", and lacks the later ones up to {data.last_entry.index}"
        return evolve(data, damage=damage, beyond_log=applied)

    def _revision(self) -> int | None:
        path = database_in(self.path)
        try:
            return summarize_database(path).revision
        except (OSError, BboltError, ValueError, RecursionError):
            return None


def _used_instead(path: str) -> str | None:
    """
    The directory above or below that has e2d's records: see Note [One level off].

    Files that can't be read as records are none: ``e2d`` may be any program or folder.
    """
    above, name = os.path.split(os.path.normpath(path))
    with suppress(DataDirectoryError):
        if name == "data" and read_node_id(os.path.join(above, "e2d")):
            return above
    with suppress(DataDirectoryError):
        last = read_last_start(os.path.join(path, "data", "e2d"))
        if last.start or last.member:
            return os.path.join(path, "data")
    return None


def _node_name(log: WalHead, members: Sequence[EtcdMember]) -> NodeName | None:
    """
    Find this node's name by the WAL's member ID.

    A peer URL proves nothing: another member may have had this node's address.
    """
    names = (member.name for member in members if member.member_id == log.member_id)
    return next((NodeName(name) for name in names if name), None)


def _possible_voters(
    in_database: Sequence[EtcdMember], in_log: Sequence[EtcdMember]
) -> set[MemberID]:
    """
    The members in the database, but for those that the log also lists as learners.

    A log that ends too early has an old list, and a database may miss a promotion.
    """
    learners = {one.member_id for one in in_log if one.role is EtcdRole.LEARNER}
    return {
        member.member_id
        for member in in_database
        if member.role is EtcdRole.VOTER or member.member_id not in learners
    }


def _list_without_learners(members: tuple[EtcdMember, ...]) -> tuple[EtcdMember, ...]:
    """
    Return the member list that was read from etcd's database file, or an empty tuple if
    it has learners.

    Such a list is unreliable: the file may still list a learner that was promoted
    since.
    """
    learners = any(member.role is EtcdRole.LEARNER for member in members)
    return () if learners else members


def _is_learner_log(last: LastStart) -> bool:
    """
    Whether a WAL without entries belongs to a joining member, which has yet to receive
    entries from the leader.
    """
    if last.start is None:
        return True  # another program started etcd, and it counts as joining
    return isinstance(last.start, Joining) and last.member is not None


def _has_start_mark(files: MemberFiles, last: LastStart, e2d_directory: str) -> bool:
    """
    Whether the marker file written before the etcd member's first start is still there,
    and etcd has not served since.

    :param last: e2d's record of the last bootstrap or join in this data directory.
    """
    if last.start is None or last.member is not None:
        return False
    node_id = read_node_id(e2d_directory)
    return node_id is not None and files.mark == start_mark(last.start, node_id)


def _unreadable(member: str, files: MemberFiles) -> Unreadable:
    """The state of a directory with files from which etcd can't start."""
    log = (
        "no write-ahead log (WAL)"
        if files.wal_head is None
        else "an empty write-ahead log (WAL)"
    )
    unexpected = files.foreign_file or files.raft_snapshot
    if unexpected is not None:
        problem = f"the directory holds {unexpected} but {log}"
    elif files.wal_tmp_unwritten is False:
        problem = f"the directory has {log}, but {WAL_TMP} has entries"
    elif files.members is None:
        problem = f"the directory has {log}, and the database is damaged or in use"
    elif files.members:
        problem = f"the directory has a member's database but {log}"
    elif files.wal_head is not None:
        problem = (
            "the write-ahead log (WAL) has no entries, so etcd would wait for ever"
        )
    else:
        problem = (
            "the files are from an interrupted first start of etcd, which e2d did not"
            " launch"
        )
    return Unreadable(reason=f"{member}: {problem}; {_REMEDY}")
