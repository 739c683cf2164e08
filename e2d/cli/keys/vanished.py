"""
Searches the snapshots for a Kubernetes namespace whose deletion is too old for etcd's
history and the backup change log.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from datetime import datetime
from math import inf
from typing import TYPE_CHECKING

from e2d.archive.errors import ArchiveError
from e2d.archive.names import SnapshotName
from e2d.archive.rows import Selection
from e2d.cli.backups.options import Wanted, local_time
from e2d.cli.backups.session import Session
from e2d.cli.keys.incident_layout import wrapped
from e2d.cli.keys.undo_output import Addition
from e2d.interfaces import StoreError
from e2d.undo.history_reading import HistoryReader
from e2d.undo.kubernetes.envelope import is_marked, read_envelope
from e2d.undo.kubernetes.keys import Kubernetes
from e2d.undo.temporary_files import UndoError

if TYPE_CHECKING:
    from e2d.cli.keys import documents

_PROBES = 12
"""How many snapshots are sampled to find one that has a deleted namespace."""

_PROBES_IF_PRESENT = 2
"""
How many snapshots are sampled for an older version of a namespace that exists now. Most
such namespaces were never deleted, so this search must be cheap.
"""


async def newest_with(
    count: int, has: Callable[[int], Awaitable[bool]], probes: int = _PROBES
) -> int | None:
    """
    Find the index of the newest snapshot for which ``has`` is true; 0 is the newest.

    This samples ``probes`` snapshots, and then bisects. None if no sample matches.
    """
    if not count:
        return None
    places = sorted({(count - 1) * part // (probes - 1) for part in range(probes)})
    lacking = -1
    for place in places:
        if await has(place):
            break
        lacking = place
    else:
        return None
    while place - lacking > 1:
        middle = (place + lacking) // 2
        if await has(middle):
            place = middle
        else:
            lacking = middle
    return place


async def vanished(
    session: Session,
    reader: HistoryReader,
    namespace: Kubernetes,
    offer: Callable[[str, Selection, list[str]], str],
    since: int | datetime = 0,
) -> Addition[documents.VanishedNamespace] | None:
    """
    Find the two snapshots between which a Kubernetes namespace was deleted.

    :param offer: formats an ``e2d keys`` command to suggest to the operator.
    :return: output that says when the namespace vanished and how to restore it. None if
        no deletion is found, or the namespace was recreated before ``since``.
    """
    (key,) = namespace.own_keys
    name = namespace.namespaces[0].decode()
    is_serving = session.serves(reader.generation)
    now = await session.client.get(key) if is_serving else None
    living = now if now and not is_marked(now.value) else None
    created = living.create_revision if living else inf
    newer = [snapshot for snapshot in reader.snapshots if snapshot.revision >= created]
    is_old = newer and _is_before(newer[0], since)
    # Search the snapshots from before the present namespace's creation, newest first.
    # The first snapshot after its creation is known to lack the old namespace.
    newest_first = reader.snapshots[::-1]
    snapshots = [] if is_old else newest_first[len(newer) :]
    searched = newer[:1]

    async def has(place: int) -> bool:
        snapshot = snapshots[place]
        try:
            value, _ = await session.value(
                key, snapshot.revision, snapshot.folder.generation
            )
        except (ArchiveError, StoreError, UndoError) as error:
            reader.problems.append(
                f"a snapshot was not searched for {name}: " + str(error)
            )
            if not isinstance(error, ArchiveError):
                raise
            return False
        searched.append(snapshot)
        is_other = living is None or _identity(value) != _identity(living.value)
        return value is not None and is_other and not is_marked(value)

    try:
        probes = _PROBES_IF_PRESENT if living else _PROBES
        place = await newest_with(len(snapshots), has, probes)
    except (StoreError, UndoError):
        return None
    if place is None and not living and len(snapshots) > _PROBES:
        reader.problems.append(
            f"no namespace {name} was found in {_PROBES} of the {len(snapshots):,}"
            " snapshots: check the name, or compare with one of the others"
        )
    if place is None or not (is_serving or len(searched) > 1):
        return None
    good = snapshots[place]
    lacking = (
        snapshot.taken_at for snapshot in searched if snapshot.revision > good.revision
    )
    until = newer[0].revision if newer else reader.span.last
    later = min(lacking, default=None)
    return _output(reader, namespace, offer, good, later, until if living else None)


def _output(
    reader: HistoryReader,
    namespace: Kubernetes,
    offer: Callable[[str, Selection, list[str]], str],
    good: SnapshotName,
    later: datetime | None,
    recreated_by: int | None,
) -> Addition[documents.VanishedNamespace]:
    name = namespace.namespaces[0].decode()
    lines = wrapped(
        f"Namespace {name} vanished between the snapshot of {local_time(good.taken_at)}"
        f" and {'that of ' + local_time(later) if later else 'now'}."
    )
    arguments = Wanted(good.revision, reader.generation_at(good.revision)).arguments
    if recreated_by is not None:
        arguments += ["--until", str(recreated_by)]
        diff = offer("diff", namespace, arguments)
        lines += wrapped("  It was recreated, perhaps on purpose. Compare: ", diff)
        arguments.append("--overwrite")
    undo = offer("restore", namespace, arguments)
    if recreated_by is None:
        lines.append("  undo: " + undo)
    else:
        lines += wrapped(
            "  only to REPLACE its present objects by the old ones: ", undo
        )
    caution = "  caution: this lacks later changes, and objects outside the namespace"
    if good.revision < reader.span.after:
        caution += "; an earlier --since may find them"
    fields: documents.VanishedNamespace = {
        "namespace": name,
        "last_good_revision": good.revision,
        "after": good.taken_at.isoformat(),
        "before": later.isoformat() if later else None,
        "undo": undo,
        "recreated": recreated_by is not None,
    }
    return Addition(lines + wrapped(caution), fields)


def _is_before(snapshot: SnapshotName, since: int | datetime) -> bool:
    return (
        snapshot.revision < since
        if isinstance(since, int)
        else snapshot.taken_at < since
    )


def _identity(value: bytes | None) -> str | bytes | None:
    """
    The identity of a Kubernetes object, given its value in etcd: its UID, or the whole
    value if that is encrypted. A restore preserves both.
    """
    envelope = read_envelope(value)
    return envelope.uid if envelope else value
