"""Checks whether the ``--until`` of a restore ends in the middle of an incident."""

from __future__ import annotations

from collections.abc import Callable

from e2d.archive.rows import Selection
from e2d.cli.backups.session import Session
from e2d.cli.keys.incidents import IncidentReport
from e2d.interfaces import EtcdRefused
from e2d.model.changes import MAX_BACKLOG
from e2d.support.machine.clock import wall_clock
from e2d.undo.history_reading import HistoryReader
from e2d.undo.key_history import Revisions
from e2d.undo.kubernetes.deletions import find_deletions
from e2d.undo.kubernetes.incidents import Incident, group
from e2d.undo.kubernetes.keys import Kubernetes
from e2d.undo.kubernetes.object_history import ObjectHistory
from e2d.undo.past import Past
from e2d.undo.temporary_files import UndoError

_REVISIONS_BEFORE = 3_000
"""How much is read before the restore's revision, to recognize steady deletes."""

_REVISIONS_AFTER = 20_000
"""How much is read after ``--until``: about an hour of a small cluster."""


async def whole_incident(
    session: Session,
    selection: Kubernetes,
    past: Past,
    until: int,
    offer: Callable[[str, Selection, list[str]], str],
) -> str | None:
    """
    The command that undoes the whole incident that ``until`` cuts, if there is one.

    :param offer: see `IncidentReport`.
    :raises UndoError: the history does not tell.
    """
    generation = None if past.is_own else past.generation
    cluster = session.cluster if session.serves(generation) else None
    if cluster is not None and until >= cluster.revision:
        return None
    if until - past.revision > MAX_BACKLOG:
        raise UndoError(f"the restore spans more than {MAX_BACKLOG:,} revisions")
    history = ObjectHistory(selection, values=False)
    reader = HistoryReader(
        history=history,
        cluster=cluster,
        backups=session.backups,
        wall_clock=wall_clock,
        generation=generation,
        limit=until + _REVISIONS_AFTER,
    )
    try:
        await reader.read(past.revision - _REVISIONS_BEFORE)
    except EtcdRefused as error:
        raise UndoError(f"etcd's history cannot be read: {error}") from None
    report = IncidentReport(
        reader=reader, history=history, since=None, limit=0, offer=offer
    )
    incident = _cut_incident(report, Revisions(past.revision, until))
    return report.undo(incident) if incident else None


def _cut_incident(report: IncidentReport, span: Revisions) -> Incident | None:
    """The newest incident with selected deletions both within and after ``span``."""
    history = report.history
    incidents, _, _ = group(find_deletions(history.objects(report.reader.span.after)))
    cut = None
    _require_known(report, span, None)
    for incident in incidents:
        own = [
            gone for gone in incident.declared if history.selection.has(gone.name.key)
        ]
        starts = (incident.first, *(gone.began for gone in own))
        if own and any(span.after < at.revision <= span.last for at in starts):
            _require_known(report, span, incident)
            missed = (gone for gone in own if gone.certain.revision > span.last)
            if any(
                gone.created.revision <= span.after and not gone.is_back
                for gone in missed
            ):
                cut = incident
    return cut


def _require_known(
    report: IncidentReport, span: Revisions, incident: Incident | None
) -> None:
    """Refuse if unread revisions lie in ``span``, or may be a part of the incident."""
    reader = report.reader
    moment = report.history.moment
    if incident and incident.is_cut:
        raise UndoError(f"a deletion began well before revision {span.after}")
    gaps = report.history.missing(Revisions(span.after, reader.span.last))
    if reader.span.last == reader.limit:
        gaps.append(Revisions(reader.limit, reader.limit + 1))
    for after, last in gaps:
        is_near = incident and incident.may_reach(moment(after + 1), moment(last))
        if after <= span.last or is_near:
            raise UndoError(f"the history after revision {after} was not read")
