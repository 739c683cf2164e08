"""``e2d snapshot copy``: copies backups from one store to another."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

import click
from attrs import evolve

from e2d.advice import ELSEWHERE, Advice, Command
from e2d.advice.masking import masked_query
from e2d.advice.problem import Problem
from e2d.archive.cluster_choice import Histories
from e2d.archive.errors import ArchiveError, KeyMissing
from e2d.archive.names import SnapshotName
from e2d.cli.backups import access
from e2d.cli.backups.options import KeyOptions, local_time, store_as_of_option
from e2d.cli.backups.output import progress_bar, snapshot_document
from e2d.cli.config import file_or_default, json_option, load_or_refuse
from e2d.cli.options import config_option
from e2d.cli.terminal import Failed, WrongUsage, echo, print_result, run_with_reactor
from e2d.config import needs
from e2d.config.sections.snapshot import Copy, other_scheme, url_problem
from e2d.snapshots.plugins import has_plugin, store_problem
from e2d.snapshots.reading.contents import answer, contents_of
from e2d.snapshots.reading.outline import catalogue_in
from e2d.status.json_form import Document
from e2d.status.text import format_count, format_size

if TYPE_CHECKING:
    from e2d.archive.history import Point
    from e2d.config.configuration import Configuration
    from e2d.interfaces import IDaemonReactor, ISnapshotStore
    from e2d.interfaces.snapshot_store import Period
    from e2d.snapshots.writing.copy.run import CopyRun
    from e2d.support.machine.threads import SnapshotThreads

_PARALLEL_TRANSFERS = 16

_NOTHING_NEW = (
    "note: the source has nothing new, although even an idle cluster keeps writing; if"
    " a cluster uses it, check its backups, and that the URLs lead to different stores"
)
_REPAIRS = "note: with --from, e2d reads all of the target, and applies no retention"
_OVERWRITTEN = Problem(
    "if the backups were overwritten, delete nothing yet: give --store-as-of the last"
    " time before the damage, without ..now"
)


def _store_url(_context: object, _option: object, url: str | None) -> str | None:
    if url is None or ((scheme := other_scheme(url)) and has_plugin(scheme)):
        if url and (problem := store_problem(url)):
            raise click.BadParameter(problem)
        return url
    problem, hint = url_problem(url)
    if problem:
        raise click.BadParameter(str(Problem(f"it {problem}", hint)))
    return url


_url_option = partial(click.option, metavar="URL", callback=_store_url)


@click.command()
@click.argument("version", required=False)
@_url_option("--from", "source", help="The store to read. Default: snapshot.file.")
@_url_option("--to", "target", help="The store to write. Default: snapshot.copy.file.")
@store_as_of_option
@config_option(help="The configuration file that says how the stores are reached.")
@json_option
def copy(
    version: str | None,
    source: str | None,
    target: str | None,
    store_as_of: Period | None,
    config: str | None,
    *,
    as_json: bool,
) -> None:
    """
    Copy the backups that another store lacks, or one snapshot.

    No key is needed, and the source is only read. The target can be restored at any
    moment. A copy from snapshot.file to snapshot.copy.file applies
    snapshot.copy.retention; any other copy deletes nothing. With --from or
    --store-as-of, the target is read as well, and its damaged objects are replaced.

    VERSION is a snapshot in e2d snapshot list, or its name. Then only that snapshot is
    copied, still encrypted, to a location that no cluster uses.
    """
    if version is not None and target is None:
        raise WrongUsage("give --to URL: the location to which the snapshot is copied")
    configuration = load_or_refuse(file_or_default(config), needs.COPY).configuration
    urls = _urls(configuration, source, target)
    access.require_working_memory()
    if version is not None:
        one = partial(_copy_one, configuration, urls, store_as_of, version)
        print_result(*run_with_reactor(one), as_json=as_json)
        return
    is_way_back = source is not None or store_as_of is not None
    if source and urls[1] != configuration.snapshot.file:
        echo(_REPAIRS, err=True)
    work = partial(_run, configuration, urls, store_as_of)
    try:
        run, point = run_with_reactor(partial(work, back=is_way_back))
    except click.Abort:
        echo("the copy is not complete: run the same command again", err=True)
        raise
    if not (is_way_back or target or run.advanced):
        _check_age(run, configuration.snapshot.copy.interval)
    _show(run, point, as_json=as_json)


def _urls(
    configuration: Configuration, source: str | None, target: str | None
) -> tuple[str, str]:
    """The URLs of the two stores: ``--from`` and ``--to``, or the configured ones."""
    snapshot = configuration.snapshot
    # The commands that e2d prints have a configured URL with its query masked.
    urls = filter(None, (snapshot.file, snapshot.copy.file))
    configured = {masked_query(url): url for url in urls}
    from_url = configured.get(source, source) if source else snapshot.file
    to_url = configured.get(target, target) if target else snapshot.copy.file
    if from_url is None:
        raise WrongUsage("snapshot.file is not set: give -c FILE or --from URL")
    if to_url is None:
        raise WrongUsage("snapshot.copy.file is not set: give --to URL")
    for url in {from_url, to_url} - {snapshot.file, snapshot.copy.file}:
        if not url.endswith("/"):
            echo(f"note: without a final slash, {url} may mean {url}.e2d/", err=True)
    return from_url, to_url


async def _copy_one(
    configuration: Configuration,
    urls: tuple[str, str],
    as_of: Period | None,
    version: str,
    reactor: IDaemonReactor,
) -> tuple[Document, str]:
    """Copy one snapshot, and return the result as JSON and as text."""
    from e2d.snapshots.opening import for_target, make_store_at, require_apart
    from e2d.snapshots.stores.as_of import store_as_of_time
    from e2d.snapshots.writing.copy.single import IN_USE, copy_alone
    from e2d.snapshots.writing.copy.transfers import Transfers, read_manifest

    settings = for_target(configuration, *urls)
    if urls[1] in {settings.snapshot.file, settings.snapshot.copy.file}:
        raise Failed(IN_USE.format(masked_query(urls[1])))
    with access.store_threads(reactor) as pool:
        await pool.run(partial(require_apart, configuration, *urls))
        source = make_store_at(configuration, urls[0], pool.run)
        transfers = Transfers(
            source=await store_as_of_time(source, as_of),
            target=make_store_at(settings, urls[1], pool.run),
            at_once=_PARALLEL_TRANSFERS,
            reactor=reactor,
        )
        name = await _find(configuration, pool, transfers.source, version)
        try:
            _content, manifest = await read_manifest(transfers.source, name)
            with progress_bar("copying", manifest.stored_bytes) as transfers.progress:
                is_new = await copy_alone(transfers, name)
        except ArchiveError as error:
            raise error.about(name.version) from None
    for warning in transfers.warnings:
        echo(Advice("warning: ", warning), err=True)
    url = transfers.target.url
    document = snapshot_document(name, manifest.stored_bytes) | {
        "revision": manifest.revision,
        "encrypted": bool(manifest.keys),
        "copied": is_new,
    }
    state = "encrypted" if manifest.keys else "NOT encrypted"
    what = f"snapshot {name.version} ({format_size(manifest.stored_bytes)}, {state})"
    fetch = Command(
        "e2d snapshot fetch", name.version, "--output", "backup.db", where=ELSEWHERE
    )
    keys = ", and the backup key" if manifest.keys else ""
    return document, Advice(
        f"copied {what} to {url}" if is_new else f"{url} has {what} already",
        f"\nWith that URL as snapshot.file{keys}, ",
        fetch,
        " writes a file that can be restored",
    )


async def _find(
    configuration: Configuration,
    pool: SnapshotThreads,
    store: ISnapshotStore,
    version: str,
) -> SnapshotName:
    """Find the snapshot to copy. Keys only check the signature of a name."""
    opening = KeyOptions(files=(), unsigned=False)
    fetcher = await access.make_fetcher(
        configuration, opening, pool, store, only_to_open=True
    )
    try:
        return await fetcher.find(version)
    except KeyMissing as error:
        raise Failed(f"{error.reason}: give the snapshot's version") from None


async def _run(
    configuration: Configuration,
    urls: tuple[str, str],
    as_of: Period | None,
    reactor: IDaemonReactor,
    *,
    back: bool,
) -> tuple[CopyRun, Point | None]:
    from e2d.snapshots.opening import for_target, make_store_at, require_apart
    from e2d.snapshots.stores.as_of import store_as_of_time
    from e2d.snapshots.writing.copy.run import CopyRun
    from e2d.snapshots.writing.copy.transfers import Transfers

    with access.store_threads(reactor) as pool:
        pool.threads.adjustPoolsize(maxthreads=3 * _PARALLEL_TRANSFERS)
        undoes = as_of is not None and urls[0] == urls[1]
        settings = configuration if undoes else for_target(configuration, *urls)
        source = make_store_at(configuration, urls[0], pool.run)
        target = make_store_at(settings, urls[1], pool.run)
        if not undoes:
            await pool.run(partial(require_apart, configuration, *urls))
        if urls[1] == settings.snapshot.file and as_of is None:
            # Its old versions may have later writes than the source.
            own = evolve(configuration.snapshot, copy=Copy())
            without_copy = evolve(configuration, snapshot=own)
            await access.note_ways_back(without_copy, pool, target)
        read = await store_as_of_time(source, as_of)
        transfers = Transfers(
            source=read,
            target=target,
            at_once=_PARALLEL_TRANSFERS,
            reactor=reactor,
            is_overwritten=getattr(read, "is_replaced", None) if undoes else None,
        )
        run = CopyRun(transfers=transfers, is_way_back=back, progress=progress_bar)
        if urls[1] == configuration.snapshot.copy.file and not back:
            from e2d.snapshots.writing.retention import make_copy_retention

            run.prune = make_copy_retention(configuration, target, pool.run)
        await run.run()
        point = await _newest(run)
    if run.is_first:
        echo("note: the target was empty, so a new copy was begun", err=True)
    if as_of and any(own.source.harmful() for own in run.folders):
        run.problems.append(_OVERWRITTEN)
    return run, point


def _check_age(run: CopyRun, interval: float) -> None:
    """
    Record a problem for ``e2d snapshot copy`` if no cluster has written to the source
    store lately.

    This makes a scheduled copy fail, since nothing else would report it.
    """
    from e2d.snapshots.writing.copy.service import allowed_lag
    from e2d.support.machine.clock import wall_clock

    at = max((own.beat.written_at for own in run.folders if own.beat), default=None)
    if at and (wall_clock() - at).total_seconds() > allowed_lag(interval):
        run.fail(
            f"no cluster has written to {run.transfers.source.url} since"
            f" {local_time(at)}: check the cluster's backups and its snapshot.file"
        )


async def _newest(run: CopyRun) -> Point | None:
    """The newest point in the target store; None if it cannot be restored as it is."""
    store = run.transfers.target
    if any(folder.target.harmful() for folder in run.folders):
        return None
    catalogue = await catalogue_in(store)
    try:
        return await answer(Histories(contents_of(store, catalogue)).newest)
    except ArchiveError as error:
        is_shared = len({folder.lineage for folder in catalogue.folders}) > 1
        message = (
            Advice(f"{store.url} cannot be restored as it is: ", error.failure.reason)
            + Advice("; with it as snapshot.file, ", Command("e2d snapshot restore"))
            + " offers what is left"
        )
        (run.warnings if is_shared else run.problems).append(Problem(message))
        return None


def _show(run: CopyRun, point: Point | None, *, as_json: bool) -> None:
    copied = sum(folder.copied for folder in run.folders) + len(run.kept)
    at = None if point is None else point.reached_at
    text = f"copied {format_count(copied, 'object')} to {run.transfers.target.url}"
    if point is not None:
        if point.warning:
            run.warnings.append(Problem(point.warning))
        state = "can be restored" if run.is_way_back else "lists backups"
        text += f", which {state} up to revision {point.revision}"
        if at:
            text += f", as of {local_time(at)}"
    document = {
        "objects": copied,
        "bytes": run.transfers.read_bytes,
        "generation": point and point.base.folder.generation,
        "revision": point and point.revision,
        "time": at and at.isoformat(),
        "warnings": list(map(str, run.warnings)),
        "problems": list(map(str, run.problems)),
    }
    if not (copied or run.advanced or run.problems):
        echo(_NOTHING_NEW, err=True)
    for warning in run.warnings:
        echo(Advice("warning: ", warning), err=True)
    print_result(document, text, as_json=as_json)
    for problem in run.problems[:-1]:
        echo(Advice("Error: ", problem), err=True)
    if run.problems:
        raise Failed(run.problems[-1])
