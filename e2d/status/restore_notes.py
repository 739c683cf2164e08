"""
Lists what the owners of a cluster's applications must know after a restore. Pure.

The status, the page, ``e2d recover`` and the event ``restore-done`` print this list. It
is derived from the fields of a `RecoveryReport`, so that a command also gets it from a
daemon of the last release.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from datetime import datetime

from attrs import evolve, frozen

from e2d.advice import Advice, Command
from e2d.cluster.wording import duration_text
from e2d.model.etcd import MAX_LONG_LOCKS, LongLock
from e2d.status.report import RecoveryReport
from e2d.status.text import format_time

RESTART_CACHES = (
    "Restart the clients that cache keys or hold locks: some do not notice that the"
    " data has gone back"
)
"""The advice after every restore. e2d can only end the sessions that it recognizes."""

_CHECK_PODS = (
    "Kubernetes may have gone back, but its volumes have not. Unless you stopped it for"
    " the restore, check for pods and Jobs that run twice, and restart its API servers,"
    " controllers and kubelets"
)
"""See Note [Pods twice] in ``e2d/cli/backups/applications.py``."""

_ORDER_SWITCHOVER = (
    "The restore cancelled a switchover or failover that was pending in Patroni. If you"
    " still want it, order it again"
)
"""See Note [Patroni's keys] in ``e2d/snapshots/restoring/patroni.py``."""


@frozen
class RestoreNote:
    """
    One consequence of a restore, and what to do about it.

    :param is_private: whether the text may name a key, which events must not.
    """

    text: str
    is_private: bool = False


def restore_notes(recovery: RecoveryReport) -> Iterator[RestoreNote]:
    """Yield the notes of the last restore that still apply."""
    if recovery.damaged_written_at is not None:
        yield _damage_note(recovery.damaged_written_at)
    if recovery.restored_recently:
        yield RestoreNote(RESTART_CACHES)
    if recovery.kubernetes_restored:
        yield RestoreNote(_CHECK_PODS)
    if "switchover" in recovery.patroni:
        yield RestoreNote(_ORDER_SWITCHOVER)
    yield from lock_notes(recovery.long_locks)


def new_restore_notes(recovery: RecoveryReport) -> Iterator[RestoreNote]:
    """The notes of a restore that has just ended, even if etcd cannot tell its time."""
    return restore_notes(evolve(recovery, restored_recently=True))


def _damage_note(written_at: datetime) -> RestoreNote:
    return RestoreNote(
        "e2d restored because the data was damaged. Acknowledged writes of up to a"
        f" minute before its last write, at {format_time(written_at)}, may be lost,"
        " even if the backup is of the same second. Check the disk; the old files are"
        " in e2d/aside/ in the data directory"
    )


def lock_notes(
    locks: Sequence[LongLock], etcdctl: str = "e2d etcdctl"
) -> Iterator[RestoreNote]:
    """Name the locks that stay blocked after a restore, and say how to free each."""
    for lock in locks:
        text = Advice(
            f"The lock {lock.key or 'on this lease'} stays blocked for up to"
            f" {duration_text(lock.ttl_seconds)}. Once its former holder has stopped,"
            " free it with ",
            Command(f"{etcdctl} lease revoke", lock.lease),
        )
        yield RestoreNote(text, is_private=True)
    if len(locks) >= MAX_LONG_LOCKS:
        more = "More locks may be blocked: only the longest are named"
        yield RestoreNote(more, is_private=True)


def restore_loss(as_of: datetime | None) -> str:
    """A sentence that says which writes a restored cluster may lack."""
    if as_of is None:
        return "Writes after the backup, or that no surviving member had, may be lost"
    return (
        f"It began with the data as of {format_time(as_of)}; later writes to the"
        " cluster that it replaced may be lost"
    )
