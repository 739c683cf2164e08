"""The steps and background jobs that a recovery can plan: see `e2d.cluster.steps`."""

from __future__ import annotations

from datetime import datetime
from typing import assert_never

from attrs import field, frozen

from e2d.model import (
    FoundingClaim,
    MemberID,
    RecoveryRecord,
    RestoreClaim,
    RestoreProposal,
    RestoreRequest,
    SnapshotSource,
)
from e2d.model.store import ClusterFolder


@frozen
class DiscardRestore:
    """Delete the files of a restore that are not needed any more."""


@frozen
class CompareKeys:
    """Compare the hash of this member's keys with those of other members."""

    member_ids: frozenset[MemberID]


@frozen(kw_only=True)
class Salvage:
    """
    Check the database of data that seems damaged, and store what the backups lack.

    :param written_at: the last write to that data.
    :param is_certain: whether the damage is. If not, the database is only checked.
    """

    folder: ClusterFolder
    written_at: datetime
    is_certain: bool


@frozen
class Salvaged:
    """
    The result of `Salvage`.

    :param is_intact: whether the database has passed its checks.
    :param revision: the revision that a restore must reach; 0 for any.
    """

    is_intact: bool
    revision: int = 0


JobRequest = (
    RestoreRequest
    | DiscardRestore
    | RestoreClaim
    | FoundingClaim
    | CompareKeys
    | Salvage
)


@frozen
class StartJob:
    """Start a background job, and cancel any running job of the same kind."""

    request: JobRequest


@frozen(kw_only=True)
class RecordRecovery:
    """
    Write this node's recovery record to disk, before any other node learns of it.

    :param before: the record that must still be on disk, or the step is refused.
    :param what: a description of the change, for operators.
    :param stops_etcd: whether etcd is stopped first, as for a promise.
    :param gives_up: whether the change cancels an order that cannot be carried out.
    """

    record: RecoveryRecord
    before: RecoveryRecord
    what: str = field(eq=False)
    stops_etcd: bool = False
    gives_up: bool = field(default=False, eq=False)


@frozen(kw_only=True)
class StopEtcd:
    """Stop etcd. Its data stays in its place."""

    because: str = field(eq=False)
    only_if_startable: bool = False


@frozen
class InstallRestored:
    """Move restored data into the data directory, and set any older data aside."""

    proposal: RestoreProposal


@frozen
class ClearVolatile:
    """
    Delete the volatile keys, and record the cluster's generation.

    This is one transaction, which takes effect only once.

    :param now_at: the time, in UTC, for the key that marks the cluster as restored.
    """

    proposal: RestoreProposal
    now_at: datetime = field(eq=False)


@frozen
class RaiseNoSpace:
    """Raise the alarm NOSPACE of a restored member whose data fills its quota."""

    member_id: MemberID


RecoveryStep = (
    StartJob
    | RecordRecovery
    | StopEtcd
    | InstallRestored
    | ClearVolatile
    | RaiseNoSpace
)


def describe_recovery(step: RecoveryStep) -> str:
    """Describe a step of a recovery in one line."""
    match step:
        case StartJob():
            line = _describe_job(step.request)
        case RecordRecovery():
            line = step.what
        case StopEtcd():
            line = f"stopping etcd: {step.because}"
        case InstallRestored(proposal):
            line = (
                f"moving the restored data into place: generation {proposal.generation}"
                f" begins at revision {proposal.first_revision}"
            )
        case ClearVolatile():
            line = (
                "deleting the keys under /_e2d/, and recording the restored cluster's"
                " generation in etcd"
            )
        case RaiseNoSpace():
            line = "raising the alarm NOSPACE: the restored data fills etcd's quota"
        case _:
            assert_never(step)
    return line


def _describe_job(request: JobRequest) -> str:
    match request:
        case RestoreRequest(source=SnapshotSource() as source):
            line = f"fetching {source.title}, and restoring it into a working directory"
        case RestoreRequest():
            line = "making a snapshot from a copy of this node's data, and restoring it"
        case DiscardRestore():
            line = "deleting the working files of a restore"
        case RestoreClaim():
            verb = "withdrawing the record of" if request.withdrawn else "recording"
            line = (
                f"{verb} the restore (generation {request.generation}) in the snapshot"
                " store"
            )
        case FoundingClaim():
            line = "reserving the snapshot store for a new cluster"
        case CompareKeys():
            line = "checking that all voters of the restored cluster have the same keys"
        case Salvage():
            line = "checking the database of the damaged data, to store its last writes"
        case _:
            assert_never(request)
    return line
