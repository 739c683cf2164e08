"""
Keeps the record of recoveries, and installs restored data. All functions block.

Note [Installing restored data]: the old ``member/`` is set aside, the records of the
new member are written, and one rename ends it. Until that rename the restored data is
still in ``e2d/restoring``, so all steps can be repeated after a kill. From then on the
records make the directory `Lost` if the data disappears, never `Empty`.
"""

from __future__ import annotations

import glob
import os
from datetime import datetime

from e2d.cluster.recovery.documents import record_from_json, record_to_json
from e2d.etcd.data.disk import disk_errors
from e2d.etcd.data.member_files import E2D_FILES, WAL, read_wal_head
from e2d.etcd.data.record_store import fields_of, read_record, record_path, write_record
from e2d.etcd.data.records import (
    JOINING,
    MEMBER,
    NAME,
    joining_from_json,
    joining_to_json,
    member_identity_to_json,
)
from e2d.etcd.data.swap import finish_swap, set_aside
from e2d.etcd.data.wal import WalError
from e2d.interfaces import DataDirectoryError
from e2d.model import Joining, MemberID, MemberRef, RecoveryRecord, RestoreProposal
from e2d.model.recovery import GIVEN_PATTERNS
from e2d.support.files import remove_file, sync_directory

_RECOVERY = "recovery"
_RESTORING = "restoring"


def read_recovery_record(e2d_directory: str) -> RecoveryRecord:
    """Read the record of cluster recoveries; an empty one if there is none."""
    path = record_path(e2d_directory, _RECOVERY)
    document = read_record(e2d_directory, _RECOVERY) if os.path.lexists(path) else None
    if document is None:
        return RecoveryRecord()
    with fields_of(document, path):
        return record_from_json(document)


def write_recovery_record(e2d_directory: str, record: RecoveryRecord) -> None:
    """Check that a record of cluster recoveries can be read back, and write it."""
    document = record_to_json(record)
    try:
        record_from_json(document)
    except ValueError as error:
        path = record_path(e2d_directory, _RECOVERY)
        raise DataDirectoryError(
            f"{path}: the record was not written, because it is invalid: {error}"
        ) from error
    write_record(e2d_directory, _RECOVERY, document)


def has_restore_files(e2d_directory: str) -> bool:
    """Whether e2d's directory has working files of a restore."""
    return any(
        glob.glob(pattern, root_dir=e2d_directory)
        for pattern in (_RESTORING, *GIVEN_PATTERNS)
    )


def install_restored(
    path: str, proposal: RestoreProposal, now_at: datetime
) -> MemberID | None:
    """
    Set the old ``member/`` aside, and move restored data into its place.

    See Note [Installing restored data].

    :param path: the data directory.
    :param now_at: an aware datetime, for the name of the directory that is set aside.
    :return: the member in ``member/``; None if there is no data of the new cluster.
    :raises DataDirectoryError: a mount or link is in the way, or the disk fails.
    """
    finish_swap(path)
    member = os.path.join(path, "member")
    restored = os.path.join(path, "e2d", _RESTORING, "member")
    with disk_errors(member, "move the restored data into place"):
        identity = _identity(member)
        if identity is None or identity.cluster_id != proposal.cluster_id:
            identity = _identity(restored)
            if identity is None or identity.cluster_id != proposal.cluster_id:
                return None
            _prepare(path, proposal, identity, now_at)
            os.rename(restored, member)
            sync_directory(os.path.dirname(restored))
        sync_directory(path)
    return identity.member_id


def _identity(member: str) -> MemberRef | None:
    """
    The member and cluster IDs in the WAL of a ``member/``; None without a valid WAL.
    """
    try:
        head = read_wal_head(os.path.join(member, WAL))
    except (FileNotFoundError, NotADirectoryError, WalError):
        return None
    if head is None or head.unwritten:
        return None
    return MemberRef(member_id=head.member_id, cluster_id=head.cluster_id)


def _prepare(
    path: str, proposal: RestoreProposal, identity: MemberRef, now_at: datetime
) -> None:
    """
    Set the old data aside and record the new member, before restored data moves in.
    """
    e2d_directory = os.path.join(path, "e2d")
    restorer = proposal.restorer
    joining = joining_to_json(
        Joining(
            cluster_id=identity.cluster_id,
            member_id=identity.member_id,
            lineage=proposal.lineage,
            peers=((restorer.name, restorer.peer_url),),
        )
    )
    joining_from_json(joining, record_path(e2d_directory, JOINING))
    _vacate(path, now_at)
    write_record(e2d_directory, NAME, {"name": restorer.name})
    write_record(e2d_directory, JOINING, joining)
    write_record(e2d_directory, MEMBER, member_identity_to_json(identity))


def _vacate(path: str, now_at: datetime) -> None:
    """
    Clear etcd's ``member/`` directory, so that restored data can be renamed into its
    place.

    If it holds only e2d's own files, they are deleted. Otherwise it is set aside.
    """
    member = os.path.join(path, "member")
    try:
        names = set(os.listdir(member))
    except FileNotFoundError:
        return
    if names <= E2D_FILES:
        for name in names:
            remove_file(os.path.join(member, name))
        return
    old = _identity(member)
    if old is not None:
        # With this record the directory is Lost after a kill, never Empty.
        write_record(os.path.join(path, "e2d"), MEMBER, member_identity_to_json(old))
    set_aside(path, "before a restore", now_at)
