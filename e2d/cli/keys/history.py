"""``e2d keys history``: shows what has happened to keys."""

from __future__ import annotations

from contextlib import suppress
from datetime import datetime, timedelta
from functools import partial
from typing import TYPE_CHECKING

import click
from attrs import evolve

from e2d.archive.rows import Selection
from e2d.cli.backups.options import (
    KeyOptions,
    Wanted,
    generation_option,
    key_options,
)
from e2d.cli.config import file_option, json_option
from e2d.cli.keys.options import (
    command_for,
    is_before,
    revision_or_time,
    selection_options,
    values_option,
)
from e2d.cli.terminal import (
    WrongUsage,
    print_note,
)
from e2d.undo.kubernetes.keys import ROOTS, Kubernetes

if TYPE_CHECKING:
    from e2d.cli.backups.session import Session
    from e2d.cli.keys import documents
    from e2d.cli.keys.incidents import IncidentReport
    from e2d.cli.keys.undo_output import Addition
    from e2d.undo.history_reading import HistoryReader

_DEFAULT_SPAN = timedelta(hours=1)

_READ_BEFORE_SINCE = timedelta(minutes=5)
"""
How much history is read before ``--since``, because a series of deletes may have begun
earlier.
"""


@click.command()
@selection_options()
@click.option(
    "--since",
    metavar="T",
    help="An age such as 10m, a time such as 14:00 or '2026-03-01 14:03:20', or a"
    " revision. Default: an hour ago, or before the time of --until; without backups,"
    " all that etcd has.",
)
@click.option("--until", metavar="T", help="Likewise, the end. Default: now.")
@click.option(
    "--limit",
    type=click.IntRange(0, 1_000_000),
    default=30,
    show_default=True,
    metavar="N",
    help="Show the last N changes. The largest deletes are always shown; for"
    " Kubernetes, all deletes, and by default only a few changes beside them.",
)
@generation_option
@values_option
@file_option
@key_options
@json_option
def history(
    *,
    selection: Selection,
    since: str | None,
    until: str | None,
    limit: int,
    generation: int | None,
    values: bool,
    path: str | None,
    opening: KeyOptions,
    as_json: bool,
) -> None:
    """
    Show when keys were put and deleted.

    The changes are read from etcd as far as it has them, and else from the backups.
    Times come from the backups. This also works while etcd is down.

    --values shows each key of a transaction, with its value before and after. That may
    need a snapshot.

    With --kubernetes or --namespace, deletes that belong together are shown as one
    incident, with the command that undoes it.
    """
    from e2d.cli.backups.session import with_session
    from e2d.cli.keys.history_output import print_history, select_changes
    from e2d.cli.keys.incidents import IncidentReport
    from e2d.undo.kubernetes.object_history import ObjectHistory
    from e2d.undo.previous_values import read_previous

    limit_source = click.get_current_context().get_parameter_source("limit")
    given, end = _span(since, until)
    moment = given if isinstance(given, datetime) else None
    every_key = as_json or (values and not isinstance(selection, Kubernetes))

    async def read(session: Session) -> None:
        has_time = (since and moment) or isinstance(end, datetime)
        if has_time and session.backups is None:
            raise WrongUsage(
                "only the backups know the times of revisions, and snapshot.file is not"
                " set: give --since and --until revisions, or leave them out"
            )
        keys = await session.locate(selection, generation)
        if session.cluster and keys.key.startswith(ROOTS) and keys is selection:
            await _note_other_roots(session, keys.key)
        read_one = partial(
            _read, session, keys, given, end, values=values, every_key=every_key
        )
        readers = [await read_one(generation)]
        readers += [await read_one(number) for number in readers[0].earlier]
        reports = {}
        for reader in readers:
            if isinstance(reader.history, ObjectHistory):
                report = IncidentReport(
                    reader=reader,
                    history=reader.history,
                    since=moment,
                    limit=limit,
                    offer=offer,
                    is_brief=limit_source is click.core.ParameterSource.DEFAULT,
                    is_earlier=reader is not readers[0],
                )
                reports[reader] = await _with_vanished(session, report, readers, given)
        shown = [select_changes(reader, moment, limit) for reader in readers]
        for changes in shown:
            await read_previous(changes.reader, changes.spans)
        print_history(
            shown,
            diff=lambda part, revision, number: offer(
                "diff", part, Wanted(revision, number).arguments
            ),
            as_json=as_json,
            reports=reports,
        )

    def offer(verb: str, keys: Selection, arguments: list[str]) -> str:
        return command_for(keys, path, opening, verb, *arguments)

    with_session(path, opening, read, needs_cluster=False)


async def _note_other_roots(session: Session, key: bytes) -> None:
    """Print where Kubernetes keeps its keys in this etcd, if ``key`` is not there."""
    from e2d.cli.key_access import word
    from e2d.interfaces import EtcdRefused
    from e2d.undo.kubernetes_roots import served_roots

    with suppress(EtcdRefused):  # the user may not read all keys
        roots = tuple(sorted(await served_roots(session.client)))
        if roots and not key.startswith(roots):
            print_note("Kubernetes has its keys below " + ", ".join(map(word, roots)))


async def _read(
    session: Session,
    keys: Selection,
    since: int | datetime,
    until: int | datetime | None,
    generation: int | None,
    *,
    values: bool,
    every_key: bool,
) -> HistoryReader:
    from e2d.support.machine.clock import wall_clock
    from e2d.undo.history_reading import HistoryReader
    from e2d.undo.key_history import KeyHistory
    from e2d.undo.kubernetes.object_history import ObjectHistory

    session.require_known(generation)
    if isinstance(keys, Kubernetes):
        changes: KeyHistory = ObjectHistory(keys, values=values, every_key=every_key)
        since = since - _READ_BEFORE_SINCE if isinstance(since, datetime) else since
    else:
        changes = KeyHistory(keys, values=values, every_key=every_key)
    reader = HistoryReader(
        history=changes,
        cluster=session.cluster if session.serves(generation) else None,
        backups=session.backups,
        wall_clock=wall_clock,
        generation=generation,
    )
    await reader.read(since, until)
    return reader


async def _with_vanished(
    session: Session,
    report: IncidentReport,
    readers: list[HistoryReader],
    since: int | datetime,
) -> Addition[documents.Incidents]:
    """
    Build the text and JSON fields with which ``e2d keys history`` reports deleted
    Kubernetes objects.

    The output includes any selected namespace whose deletion can only be found by
    comparing snapshots.
    """
    from e2d.cli.keys.vanished import vanished

    built, explained = report.build()
    reader = report.reader
    keys = report.history.selection
    if not any(entry["type"] == "deleted" for entry in built.fields["incidents"]):
        since = 0
    lines = list(built.lines)
    additions = []
    for name in sorted({*keys.namespaces} - explained) if reader is readers[0] else ():
        namespace = evolve(keys, namespaces=(name,))
        if gone := await vanished(session, reader, namespace, report.offer, since):
            additions.append(gone)
            is_last = gone.fields["recreated"]
            lines = [*lines, *gone.lines] if is_last else [*gone.lines, *lines]
        elif session.serves(reader.generation) and all(
            other.proves_unchanged(namespace) for other in readers
        ):
            searched = "in this history: check the name, or give an earlier --since"
            await session.require_namespace(namespace, searched)
    lines = lines or ["No changes were found. --since looks further back."]
    if reader is readers[0] and reader.snapshots and not keys.namespaces:
        lines.append("For a namespace that went earlier, give --namespace NAME.")
    fields = built.fields | {"vanished": [gone.fields for gone in additions]}
    undo = "" if additions else built.undo  # their order is not known
    return evolve(built, lines=lines, fields=fields, undo=undo)


def _span(
    since: str | None, until: str | None
) -> tuple[int | datetime, int | datetime | None]:
    """Read the options ``--since`` and ``--until``."""
    from e2d.support.machine.clock import wall_clock

    end = None if until is None else revision_or_time(until, "--until")
    if not since:
        return (end if isinstance(end, datetime) else wall_clock()) - _DEFAULT_SPAN, end
    start = revision_or_time(since, "--since")
    if is_before(end, start):
        raise WrongUsage("--until is before --since")
    return start, end
