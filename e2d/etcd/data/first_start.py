"""
Prepares a data directory for the first start of a member, or undoes that.

All functions block. The caller passes the state of the directory, because the caller
may remember data that left no trace on disk.

Note [Abandoned bootstrap]: what etcd wrote for a new cluster that never had quorum is
first set aside. Then this node records that it has withdrawn from that bootstrap. If
e2d is killed in between, the directory is as before, `Swapping` or `Lost`. It is
`Empty` only once the withdrawal is on disk, which keeps the abandoned cluster from ever
starting here again.
"""

from __future__ import annotations

import os
from datetime import datetime

from attrs import evolve

from e2d.etcd.data.disk import disk_errors, list_names
from e2d.etcd.data.lock import make_private
from e2d.etcd.data.member_files import E2D_FILES, START_MARK, WAL, WAL_TMP
from e2d.etcd.data.record_store import record_path, write_record
from e2d.etcd.data.records import (
    BOOTSTRAP,
    JOINING,
    bootstrap_record_from_json,
    bootstrap_record_to_json,
    joining_from_json,
    joining_to_json,
    read_bootstrap_record,
    read_joining,
    read_member_identity,
    start_mark,
)
from e2d.etcd.data.swap import finish_swap, set_aside
from e2d.etcd.data.wal import newest_log_file
from e2d.interfaces import DataDirectoryError
from e2d.model import (
    BootstrapProposal,
    BootstrapRecord,
    DataState,
    Empty,
    Joining,
    Lost,
    MemberRef,
    Missing,
    NeverWritten,
    NodeID,
    format_id,
)
from e2d.support.files import make_directory, read_file, sync_directory, write_file

_MARK_BYTES = 4096


def record_bootstrap(
    path: str, bootstrap: BootstrapRecord, *, state: DataState, node_id: NodeID
) -> None:
    """
    Record on disk this node's part in bootstrapping a cluster. If the bootstrap has
    started, prepare ``member/`` first.

    :param path: the data directory.
    :param state: the state of the directory.
    :raises DataDirectoryError: the directory or an earlier decision forbids it, or the
        disk fails.
    """
    e2d_directory = os.path.join(path, "e2d")
    where = record_path(e2d_directory, BOOTSTRAP)
    record = bootstrap_record_to_json(bootstrap)
    # Some values come from other nodes: only write what can be read back.
    bootstrap_record_from_json(record, where)
    _check_final_decisions(read_bootstrap_record(e2d_directory), bootstrap, where)
    if bootstrap.started and bootstrap.proposal is not None:
        proposal = bootstrap.proposal
        again = isinstance(state, NeverWritten) and _is_same_proposal(
            state.start, proposal
        )
        if not again and not isinstance(state, Empty):
            raise DataDirectoryError(
                f"{path}: cannot bootstrap a cluster, because the data directory is"
                f" not new and empty (its state is {type(state).__name__})"
            )
        _prepare_member_directory(path, start_mark(proposal, node_id))
    write_record(e2d_directory, BOOTSTRAP, record)


def _is_same_proposal(
    before: BootstrapProposal | Joining, proposal: BootstrapProposal
) -> bool:
    return (
        isinstance(before, BootstrapProposal)
        and before.proposal_id == proposal.proposal_id
    )


def _check_final_decisions(
    before: BootstrapRecord, after: BootstrapRecord, record_path: str
) -> None:
    """
    Check that a new record of cluster bootstraps still lists the bootstraps that were
    started or withdrawn, since both are final.

    :raises DataDirectoryError: the new record would take one of them back.
    """
    if before.started and before.proposal is not None:
        current = before.proposal.proposal_id
        same = after.proposal is not None and after.proposal.proposal_id == current
        if not (same and after.started):
            raise DataDirectoryError(
                f"{record_path}: bootstrap {current} was already started on this node"
                " and cannot be replaced by another; to bootstrap again, move the"
                " data directory away"
            )
    forgotten = sorted(set(before.withdrawn) - set(after.withdrawn))
    if forgotten:
        raise DataDirectoryError(
            f"{record_path}: bootstrap {forgotten[0]} was withdrawn on this node, and"
            " a withdrawal cannot be undone"
        )


def record_joining(
    path: str,
    joining: Joining,
    *,
    state: DataState,
    node_id: NodeID,
    now_at: datetime,
) -> None:
    """
    Prepare ``member/`` for a member that joins, and write the record of the joining.

    :param path: the data directory.
    :param state: the state of the directory.
    :param now_at: an aware datetime; names the directory to which the files of an
        earlier start are moved.
    :raises DataDirectoryError: the directory has data, the member was started before,
        or the disk fails.
    """
    e2d_directory = os.path.join(path, "e2d")
    record = joining_to_json(joining)
    joining_from_json(record, record_path(e2d_directory, JOINING))
    if not isinstance(state, Empty | NeverWritten | Lost | Missing):
        raise DataDirectoryError(
            f"{path}: cannot join a cluster, because the data directory is not empty"
            f" (its state is {type(state).__name__})"
        )
    if _was_member_started(e2d_directory, joining, state):
        raise DataDirectoryError(
            f"{path}: member {format_id(joining.member_id)} already ran on this node"
            " and its data is gone, so it cannot start again: it must be replaced by"
            " a new member"
        )
    mark = start_mark(joining, node_id)
    _set_aside_other_start(path, mark, now_at)
    _prepare_member_directory(path, mark)
    write_record(e2d_directory, JOINING, record)


def _was_member_started(e2d_directory: str, joining: Joining, state: DataState) -> bool:
    """Whether this member ran here before: a member never starts twice without data."""
    identity = MemberRef(member_id=joining.member_id, cluster_id=joining.cluster_id)
    if read_member_identity(e2d_directory) == identity:
        return True
    if not isinstance(state, Lost | Missing):
        return False
    return (
        state.member_id == identity.member_id
        and state.cluster_id == identity.cluster_id
    )


def _set_aside_other_start(path: str, mark: bytes, now_at: datetime) -> None:
    """
    Move ``member/`` aside if it has files from a different attempt to start a member,
    so that the new member does not use them.

    :param path: the data directory.
    :param mark: the content of the marker file that identifies the present attempt.
    """
    mark_path = os.path.join(path, "member", START_MARK)
    try:
        with disk_errors(mark_path, "read the marker file of etcd's first start"):
            same = read_file(mark_path, _MARK_BYTES) == mark
    except ValueError as error:
        raise DataDirectoryError(f"{mark_path}: {error}; remove this file") from error
    if not same and _leftovers(path):
        set_aside(path, "start of another", now_at)


def _leftovers(path: str) -> set[str]:
    """The names of the files in ``member/`` that e2d did not write itself."""
    member = os.path.join(path, "member")
    return list_names(member) - E2D_FILES - {"lost+found"}


def _prepare_member_directory(path: str, mark: bytes) -> None:
    """
    Prepare ``member/`` for etcd's first start: move an empty WAL away, and write
    ``mark`` to the file that marks the directory as prepared.

    Call this before recording on disk that etcd was started. In the other order, a kill
    between the two would look like lost data.
    """
    member = os.path.join(path, "member")
    log = os.path.join(member, WAL)
    with disk_errors(member, "prepare the directory for etcd's first start"):
        make_directory(member)
        make_private(member)
        if newest_log_file(list_names(log)) is not None:
            # The log has no entry; see Note [Log without entries] of
            # `e2d.etcd.data.member_files`. Etcd would wait for ever on it, but it
            # clears ``wal.tmp`` when it makes a new log.
            os.rename(log, os.path.join(member, WAL_TMP))
            sync_directory(member)
        write_file(os.path.join(member, START_MARK), mark)


def abandon_bootstrap(path: str, now_at: datetime) -> bool:
    """
    Undo this node's part in a bootstrap that was started but never had quorum: see
    Note [Abandoned bootstrap].

    :param path: the data directory.
    :param now_at: an aware datetime, for the name of the directory that is set aside.
    :return: whether there was one to undo.
    :raises DataDirectoryError: a member has run here, or the disk fails.
    """
    record = record_after_abandon(path)
    if record is None:
        return False
    finish_swap(path)
    if _leftovers(path):
        set_aside(path, "withdrawn", now_at)
    write_record(os.path.join(path, "e2d"), BOOTSTRAP, record)
    return True


def record_after_abandon(path: str) -> dict[str, object] | None:
    """
    The JSON state to write if this node abandons its started bootstrap of a cluster;
    None if none was started.

    :param path: the data directory. Nothing is written.
    :raises DataDirectoryError: a member has run here, or too many attempts to bootstrap
        were withdrawn already.
    """
    e2d_directory = os.path.join(path, "e2d")
    bootstrap = read_bootstrap_record(e2d_directory)
    if bootstrap.proposal is None or not bootstrap.started:
        return None
    if (
        read_member_identity(e2d_directory) is not None
        or read_joining(e2d_directory) is not None
    ):
        raise DataDirectoryError(
            f"{path}: bootstrap {bootstrap.proposal.proposal_id} cannot be abandoned,"
            " because this node has since run as a member of a cluster"
        )
    withdrawn = (*bootstrap.withdrawn, bootstrap.proposal.proposal_id)
    after = evolve(bootstrap, proposal=None, phase=None, withdrawn=withdrawn)
    record = bootstrap_record_to_json(after)
    bootstrap_record_from_json(record, record_path(e2d_directory, BOOTSTRAP))
    return record
