"""Gives the commands of ``e2d snapshot`` their configuration, store and backup."""

from __future__ import annotations

import os
import re
import sys
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager, suppress
from functools import cache, partial
from typing import TYPE_CHECKING

import click
from attrs import evolve

from e2d.advice import Advice, Command, Place, joined
from e2d.archive.catalogue import Catalogue, catalogue_of
from e2d.archive.errors import ArchiveError, KeyMissing
from e2d.archive.history import History, Point
from e2d.archive.names import LEFT_MARK, SnapshotName
from e2d.archive.refusals import Alternative, NotRestorable
from e2d.cli.backups.options import KeyOptions, Wanted, point_lines
from e2d.cli.backups.output import progress_bar
from e2d.cli.config import file_or_default, load_or_refuse
from e2d.cli.daemon.files import local_file
from e2d.cli.terminal import Failed, WrongUsage, echo, print_note, run_with_reactor
from e2d.config import needs
from e2d.interfaces import EtcdError, SnapshotFailed, StoreError
from e2d.interfaces.snapshot_store import Period
from e2d.snapshots.reading.before_start import StoreSurvey
from e2d.snapshots.reading.choosing import Backup
from e2d.snapshots.reading.contents import answer, contents_of
from e2d.snapshots.reading.encryption_keys import SnapshotKeys, load_keys
from e2d.snapshots.reading.marks import NAME_PATTERN
from e2d.snapshots.reading.outline import catalogue_in
from e2d.snapshots.reading.protection import Weakness
from e2d.snapshots.restoring.fetching import SnapshotFetcher
from e2d.snapshots.stores.as_of import store_as_of_time
from e2d.snapshots.stores.objects import exists
from e2d.status.text import printable
from e2d.support.machine.usage import COMMAND_BYTES, require_memory

if TYPE_CHECKING:
    from e2d.config.configuration import Configuration
    from e2d.interfaces import IDaemonReactor, ISnapshotStore
    from e2d.support.machine.threads import SnapshotThreads


SNAPSHOT_ALONE = None
"""
Passed in place of a restore point, to choose a snapshot without the changes that were
backed up after it.
"""


def with_backup[T](
    version: str | None,
    configuration: Configuration,
    opening: KeyOptions,
    work: Callable[[SnapshotThreads, SnapshotFetcher, Backup], Awaitable[T]],
    wanted: Wanted | None,
    as_of: Period | None = None,
    on_refusal: Callable[[ISnapshotStore, ArchiveError], Awaitable[None]] | None = None,
) -> tuple[Backup, T]:
    """
    Choose a backup, run ``work`` with it, and return the backup and the result.

    :param version: a snapshot's version, or the path of a snapshot file, if the
        operator gave one.
    :param opening: the options for decrypting the backup and checking its signature.
    :param wanted: the restore point. If ``version`` is given, this can only be a
        revision that the change log after that snapshot reaches.
    :param as_of: read the store as it was in this period, instead of as it is now.
    :param on_refusal: is told why no backup of the store could be chosen.
    """
    path = _as_file(version, configuration)
    if path is not None and wanted and wanted.at:
        raise WrongUsage(
            f"{printable(path)} is a file, and has no change log: leave out --revision"
        )

    async def run(pool: SnapshotThreads, store: ISnapshotStore) -> tuple[Backup, T]:
        fetcher = await make_fetcher(
            configuration, opening, pool, store, only_to_open=True
        )
        for missing in fetcher.keys.missing:
            click.echo(f"warning: {printable(missing)}", err=True)
        await _warn_if_left(store)
        if path is not None:
            backup = await fetcher.choose_file(os.path.basename(path))
        else:
            try:
                backup = await _choose(
                    configuration, pool, fetcher, version, wanted, as_of
                )
            except ArchiveError as error:
                if on_refusal is not None:
                    await on_refusal(store, error)
                raise
        _print_warning(backup)
        try:
            return backup, await work(pool, fetcher, backup)
        except ArchiveError as error:
            raise (
                error if path else await fetcher.offered(error, backup.source)
            ) from None

    return with_store(configuration, run, path, as_of)


def _as_file(version: str | None, configuration: Configuration) -> str | None:
    """Return ``version`` if it is the path of a file, and cannot mean a snapshot."""
    if version is None or not os.path.isfile(version):
        return None
    if configuration.snapshot.file and re.fullmatch(NAME_PATTERN, version):
        raise WrongUsage(
            f"{version} is a file here, and may also be a snapshot's name: write"
            f" ./{version} for the file, or give the snapshot's version"
        )
    return version


async def _choose(
    configuration: Configuration,
    pool: SnapshotThreads,
    fetcher: SnapshotFetcher,
    version: str | None,
    wanted: Wanted | None,
    as_of: Period | None,
) -> Backup:
    """Choose a backup in the store: see `with_backup`."""
    if version is not None or wanted is None:
        named = await fetcher.choose(version)
        return await _with_its_log(fetcher, named, wanted) if wanted else named
    store = fetcher.store
    backup, point = await fetcher.choose_point(wanted.at, wanted.generation)
    await _warn_of_deleted(store, point)
    await _warn_of_copy(configuration, pool, store, None if as_of else point)
    if point is not None and (wanted.at or wanted.generation or backup.up_to):
        click.echo("\n".join(point_lines(point, wanted.at)), err=True)
    return backup


def _require_generation(backup: Backup, generation: int | None) -> None:
    if generation not in (None, backup.folder and backup.folder.generation):
        raise WrongUsage(
            f"{backup.title} is not of generation {generation}: leave out --generation"
        )


async def _with_its_log(
    fetcher: SnapshotFetcher, backup: Backup, wanted: Wanted
) -> Backup:
    """
    Extend a snapshot with the changes that were backed up after it, up to the wanted
    revision. If no revision is wanted, print how far these changes reach.
    """
    _require_generation(backup, wanted.generation)
    manifest = backup.manifest
    name = None if manifest is None else SnapshotName.parse(manifest.name)
    if name is None or manifest is None:
        if wanted.at:
            raise WrongUsage(f"{backup.title} has no change log: leave out --revision")
        return backup
    history = History(name.folder, fetcher.contents(catalogue_of(())))
    try:
        point = await answer(partial(history.from_snapshot, name))
    except StoreError as error:
        if wanted.at:
            raise
        unknown = f"cannot check whether a change log continues {backup.title}: {error}"
        click.echo(f"warning: {printable(unknown)}", err=True)
        return backup
    end = point.revision
    if isinstance(wanted.at, int):
        if wanted.at > end:
            raise Failed(f"the change log after {backup.title} ends at revision {end}")
        return await fetcher.up_to(evolve(point, revision=wanted.at))
    if end > manifest.revision + 1:  # the record of the snapshot is a revision
        click.echo(
            f"{backup.title} has revision {manifest.revision}. The change log continues"
            f" it: for the later changes too, add --revision {end}.",
            err=True,
        )
    return backup


async def warn_of_missing(
    store: ISnapshotStore, listed: Catalogue | None, as_of: Period | None
) -> bool:
    """
    Print a warning if backups seem to be missing from a store. Return True if some may
    be missing, or if the check failed.

    :param listed: the store's listing, if the caller has it already.
    :param as_of: the user's ``--store-as-of``, to repeat in suggested commands.
    """
    fetcher = SnapshotFetcher(store, SnapshotKeys(), warn=lambda *_weakness: None)
    try:
        await _warn_if_left(store)
        backup, point = await fetcher.choose_point(None, listed=listed)
        await _warn_of_deleted(store, point)
    except ArchiveError as error:
        fetch = Command("e2d snapshot fetch --output backup.db")
        if as_of is not None:
            ends = (
                as_of.start.isoformat(),
                as_of.end.isoformat() if as_of.end else "now",
            )
            fetch = fetch.with_options("--store-as-of", "..".join(dict.fromkeys(ends)))
        if advice := [
            offer.advice(fetch.with_options(*offer.arguments))
            for offer in error.failure.offers
        ]:
            echo("WARNING: " + joined("; ", [error.failure.reason, *advice]), err=True)
    except StoreError as error:
        echo(Advice("warning: cannot check for missing backups: ", error), err=True)
    else:
        _print_warning(backup)
        return backup.warning is not None
    return True


async def why_outdated(store: ISnapshotStore) -> str | None:
    """Say where the cluster has moved its backups; None unless it has left a store."""
    if not await exists(store, LEFT_MARK):
        return None
    summary, _heartbeats = await StoreSurvey(store, SnapshotKeys()).run()
    return summary.doubt if summary.left_for else None


async def _warn_if_left(store: ISnapshotStore) -> None:
    if reason := await why_outdated(store):
        echo(f"WARNING: {reason}", err=True)


async def _warn_of_deleted(store: ISnapshotStore, point: Point | None) -> None:
    from e2d.snapshots.reading.lost import deleted_after

    if point is not None and not point.is_replaced:
        doubt, elsewhere = await deleted_after(store, point.base, point.reached_at)
        if doubt is not None:
            echo("WARNING: " + joined("; ", [doubt, *elsewhere.ways]), err=True)
        elif elsewhere.unchecked is not None:
            print_note(elsewhere.unchecked)


async def _warn_of_copy(
    configuration: Configuration,
    pool: SnapshotThreads,
    store: ISnapshotStore,
    point: Point | None,
) -> None:
    from e2d.snapshots.opening import make_copy_store
    from e2d.snapshots.reading.lost import newer_in_copy

    copy = make_copy_store(configuration, pool.run)
    if copy is None or point is None or point.is_replaced:
        return
    folder = point.base.folder

    async def last_stored() -> int:
        history = History(folder, contents_of(store, await catalogue_in(store)))
        return await answer(lambda: history.last_revision)

    last = await last_stored()
    doubt, elsewhere = await newer_in_copy(store, copy, pool.reactor, folder, last)
    # A running cluster may have written to both since the store was read.
    if doubt and (elsewhere.folders != (folder,) or last == await last_stored()):
        echo("WARNING: " + joined("; ", [doubt, *elsewhere.ways]), err=True)


def _print_warning(backup: Backup) -> None:
    if backup.warning:
        click.echo(backup.warning, err=True)


async def make_fetcher(
    configuration: Configuration,
    opening: KeyOptions,
    pool: SnapshotThreads,
    store: ISnapshotStore,
    *,
    only_to_open: bool = False,
) -> SnapshotFetcher:
    """
    Make a reader of backups that has the configured decryption keys and those given
    with ``--key``.
    """
    keys = await pool.run(
        lambda: load_keys(
            configuration,
            opening.files,
            only_to_open=only_to_open,
            reports_signature=opening.reports_signature,
        )
    )
    return SnapshotFetcher(
        store,
        keys,
        opening.unsigned,
        run_in_pool=pool.run,
        warn=cache(_print_weakness),
        progress=progress_bar,
    )


def _print_weakness(subject: str, weakness: Weakness) -> None:
    echo(f"warning: {subject} " + weakness.value, err=True)


def require_working_memory() -> None:
    """Fail if a command that streams a whole database would take etcd's memory."""
    require_memory(COMMAND_BYTES, Failed)


def with_store[T](
    configuration: Configuration,
    work: Callable[[SnapshotThreads, ISnapshotStore], Awaitable[T]],
    path: str | None = None,
    as_of: Period | None = None,
) -> T:
    """
    Run ``work`` with a thread pool and the configured store, and return its result.

    :param path: a file to use instead of the store.
    :param as_of: use the store as it was at this time (``--store-as-of``).
    """
    if path is not None and as_of is not None:
        raise WrongUsage(f"{printable(path)} is a file: leave out --store-as-of")
    url = configuration.snapshot.file
    if url is None and path is None:
        raise WrongUsage("snapshot.file is not set, so there is no snapshot store")

    async def run(reactor: IDaemonReactor) -> T:
        from e2d.snapshots.opening import make_store, store_of_file

        with store_threads(reactor) as pool:
            if path is not None:
                return await work(pool, store_of_file(path, pool.run))
            store = await store_as_of_time(make_store(configuration, pool.run), as_of)
            try:
                return await work(pool, store)
            except ArchiveError:
                await note_ways_back(configuration, pool, store)
                raise

    return run_with_reactor(run)


async def note_ways_back(
    configuration: Configuration, pool: SnapshotThreads, store: ISnapshotStore
) -> None:
    """
    Print where else backups may be found, if the backup store is empty or lacks some.
    """
    from e2d.snapshots.opening import make_copy_store, unmounted
    from e2d.snapshots.reading.before_start import StoreSurvey
    from e2d.snapshots.reading.lost import lacks_backups, look_elsewhere

    if reason := await pool.run(lambda: unmounted(store.url)):
        print_note(reason)
    copy = make_copy_store(configuration, pool.run)
    with suppress(ArchiveError, StoreError):
        if copy is None and store.url.startswith("file://"):
            return
        survey, _ = await StoreSurvey(store, SnapshotKeys()).run()
        if lacks_backups(survey):
            elsewhere = await look_elsewhere(store, copy, pool.reactor, survey)
            for place, way in zip(elsewhere.places, elsewhere.ways, strict=True):
                print_note(f"there are backups in {place}; " + way)
            for problem in filter(None, (elsewhere.unchecked, elsewhere.failure)):
                print_note(problem)


@contextmanager
def store_threads(reactor: IDaemonReactor) -> Iterator[SnapshotThreads]:
    """Run a backup store's thread pool, and turn errors into command failures."""
    from e2d.support.machine.threads import SnapshotThreads

    pool = SnapshotThreads(reactor)
    pool.threads.spares = pool.threads.max  # a command ends soon, and works in bursts
    pool.threads.start()
    try:
        with store_errors():
            yield pool
    except EtcdError as error:
        raise Failed(str(error)) from None
    finally:
        pool.stop()


@contextmanager
def store_errors() -> Iterator[None]:
    """Turn the errors of stores and backups into command failures with advice."""
    try:
        yield
    except KeyMissing as error:
        raise Failed(describe_error(error)) from None
    except NotRestorable as error:
        usable = filter(_can_take, map(_for_this_command, error.choices))
        advice = (choice.offer.advice(command_for(choice)) for choice in usable)
        raise Failed(joined("; ", [error.reason, *advice])) from None
    except (ArchiveError, StoreError, SnapshotFailed) as error:
        raise Failed(str(error)) from None


def describe_error(error: ArchiveError) -> str:
    """Word an error. For a missing key, add the typed command with what it lacks."""
    if not isinstance(error, KeyMissing):
        return str(error)
    again = Command("e2d", *sys.argv[1:], where=Place.AS_TYPED)
    return Advice(error.reason, "; ", error.advice(again))


def _for_this_command(choice: Alternative) -> Alternative:
    """Leave out a snapshot's change log if the running command does not read one."""
    reads_log = "revision" in click.get_current_context().params
    return choice if reads_log or not choice.version else evolve(choice, revision=None)


def _can_take(choice: Alternative) -> bool:
    """Whether the running command has the options to select another restore point."""
    known = click.get_current_context().params
    needed = ("version", "revision", "generation")
    return all(name in known for name in needed if getattr(choice, name) is not None)


def command_for(choice: Alternative) -> Command:
    """The command line that the user typed, changed to select another restore point."""
    replaced = {"--generation"} if choice.version or choice.generation else set()
    if choice.version or choice.revision:
        replaced |= {"--revision", "--time"}
    typed = (
        click.get_current_context().params.get("version") if choice.version else None
    )
    words = []
    rest = iter(sys.argv[1:])
    for word in rest:
        if word == "--":
            words += [word, *rest]
        elif word in replaced:
            next(rest, None)
        elif word != typed and word.partition("=")[0] not in replaced:
            words.append(word)
    return Command("e2d", *words, where=Place.AS_TYPED).with_options(*choice.arguments)


def configuration_or_default(
    path: str | None, needed: needs.Needs, version: str | None = None
) -> Configuration:
    """
    Load the configuration at ``path``, or else the default one.

    :param version: the backup that the command will read. If it is a local file, no
        store is needed, so the default configuration is skipped if it is unusable.
    """
    try:
        found = file_or_default(path)
        configuration = load_or_refuse(found, needed).configuration
    except WrongUsage:
        if path is not None or not os.path.isfile(version or ""):
            raise
        return load_or_refuse(None, needed).configuration
    require_file(found, configuration, version)
    return configuration


def require_file(
    path: str | None, configuration: Configuration, version: str | None = None
) -> None:
    """
    End a command that has no snapshot store because it has read no configuration file.

    :param path: the file that was given or found.
    :param version: the backup that the command will read. A local file needs no store.
    """
    has_backups = configuration.snapshot.file or os.path.isfile(version or "")
    if not (has_backups or path or local_file()):
        raise WrongUsage("no configuration file was given: this command needs -c FILE")
