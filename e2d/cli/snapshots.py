"""
``e2d snapshot``: takes, lists, checks and fetches backups.

These commands do not need the daemon, but only the configuration and the store. So a
backup can be fetched on a machine on which nothing else is left.
"""

from __future__ import annotations

import os
import secrets
import shlex
import sys
from collections.abc import Awaitable, Callable
from functools import partial, wraps
from typing import TYPE_CHECKING, Any, TypeVar

import click

from e2d.archive.errors import ArchiveError, KeyMissing
from e2d.cli.points import Wanted, point_lines, point_options
from e2d.cli.recover import RecoveryOptions, recovery_options
from e2d.cli.snapshot_output import (
    manifest_document,
    manifest_lines,
    print_catalogues,
    print_catalogues_as_json,
    progress_bar,
    snapshot_document,
)
from e2d.cli.terminal import (
    WrongUsage,
    confirm_with_reactor,
    print_json,
    print_lines,
    require_terminal,
    run_with_reactor,
)
from e2d.cli.text import format_count, printable
from e2d.config import needs
from e2d.interfaces import SnapshotFailed, StoreError
from e2d.snapshots.documents import revision_of
from e2d.snapshots.fetching import Backup, SnapshotFetcher
from e2d.snapshots.keys import SnapshotKeys, load_keys
from e2d.snapshots.listing import all_catalogues, catalogue_in

if TYPE_CHECKING:
    from e2d.config.configuration import Configuration
    from e2d.config.loading import Loaded
    from e2d.interfaces import IDaemonReactor, ISnapshotStore
    from e2d.model import Revision
    from e2d.snapshots.maintenance import Pruning
    from e2d.snapshots.taking import TakenSnapshot
    from e2d.tap.threads import SnapshotThreads


_T = TypeVar("_T")

_SNAPSHOT_ALONE = 0
"""In place of a point: the newest snapshot without the change log."""

_MAX_PRUNED = 10_000
"""About how many snapshots of a cluster one ``prune`` removes."""

_config = click.option(
    "-c",
    "--config",
    metavar="FILE",
    type=click.Path(readable=False),
    help="The configuration file that names the snapshot store. Default: "
    "./config.yaml.",
)
_json = click.option("--json", "as_json", is_flag=True, help="Print JSON.")
_version = click.argument("version", required=False)


def _key_options(command: Callable[..., Any]) -> Callable[..., Any]:
    """Options of the commands that open snapshots; they get a `_KeyOptions`."""

    @wraps(command)
    def called(key: tuple[str, ...], *, unsigned: bool, **others: object) -> object:
        return command(opening=(key, unsigned), **others)

    decorated = click.option(
        "--unsigned",
        is_flag=True,
        help="Accept a manifest without a signature, or signed by an unknown key.",
    )(called)
    return click.option(
        "--key",
        "--open-with",
        metavar="FILE",
        type=click.Path(readable=False),
        multiple=True,
        help="A file with a key that decrypts the snapshot, such as an older caKey.",
    )(decorated)


@click.group()
def snapshot() -> None:
    """
    Take and restore snapshots of etcd.

    VERSION is a version as e2d snapshot list shows it, or the path of a file that was
    copied from a store or written by etcdctl or Go e2d. The default is the newest
    snapshot, with all later changes that the change log has.
    """


@snapshot.command()
@_config
@_json
def save(config: str | None, *, as_json: bool) -> None:
    """Take a snapshot of this node's etcd now, even if nothing changed."""
    configuration = _configuration(config, needs.SAVE)

    async def take(pool: SnapshotThreads, store: ISnapshotStore) -> TakenSnapshot:
        from e2d.tap.backups import make_client, make_taker

        client = make_client(configuration, pool)
        try:
            taker = make_taker(configuration, client, store, pool)
            state = await taker.read_state()
            with progress_bar("saving", state.status.db_size_bytes) as progress:
                return await taker.take(state, progress)
        finally:
            await client.close()

    taken = _with_store(configuration, take)
    if as_json:
        print_json(snapshot_document(taken.name, taken.manifest.stored_bytes))
        return
    click.echo(f"snapshot {taken.name.version} of revision {taken.manifest.revision}")


@snapshot.command("list")
@_config
@_json
def list_snapshots(config: str | None, *, as_json: bool) -> None:
    """List the snapshots in the store, the newest last."""

    async def look(_pool: SnapshotThreads, store: ISnapshotStore) -> None:
        original = await store.original() is not None
        show = print_catalogues_as_json if as_json else print_catalogues
        await show(
            all_catalogues(store), partial(revision_of, store), original=original
        )

    _with_store(_configuration(config, needs.LIST), look)


@snapshot.command()
@_version
@_config
@_json
@_key_options
def show(
    version: str | None, config: str | None, *, as_json: bool, opening: _KeyOptions
) -> None:
    """Show the manifest of a snapshot."""
    configuration = _configuration(config, needs.OPEN)
    backup, _ = _with_backup(version, configuration, opening, _no_work, _SNAPSHOT_ALONE)
    if backup.manifest is None:
        raise click.ClickException(
            f"{backup.title} has no manifest to show; use e2d snapshot verify to "
            "check the snapshot itself"
        )
    if as_json:
        print_json(manifest_document(backup))
        return
    print_lines(manifest_lines(backup))


@snapshot.command()
@_version
@_config
@click.option(
    "--drill",
    is_flag=True,
    help="Also restore it into a scratch directory, and run etcd on it.",
)
@_json
@_key_options
@point_options
def verify(
    version: str | None,
    config: str | None,
    *,
    drill: bool,
    as_json: bool,
    opening: _KeyOptions,
    wanted: Wanted,
) -> None:
    """
    Read a whole snapshot, and check everything that can be checked.

    Use --open-with to test whether a key that is kept elsewhere decrypts it.
    """

    async def check(
        _pool: SnapshotThreads, fetcher: SnapshotFetcher, backup: Backup
    ) -> Revision:
        with progress_bar("verifying", _snapshot_bytes(backup)) as progress:
            return await fetcher.verify(backup, progress)

    configuration = _configuration(config, needs.DRILL if drill else needs.OPEN)
    drilled: dict[str, object] = {}
    if drill:
        from e2d.cli.drilling import drill_by_hand

        work = partial(drill_by_hand, configuration, opening[0])
        backup, result = _with_backup(version, configuration, opening, work, wanted)
        revision = result.revision
        drilled = {"drilled": True, "not_compared": result.not_compared}
    else:
        backup, revision = _with_backup(version, configuration, opening, check, wanted)
    if as_json:
        found = {"revision": revision, "whole": True, "signed": backup.signed}
        print_json({"version": backup.title, **found, **drilled})
        return
    text = f"{printable(backup.title)}: whole, revision {revision}"
    if drill:
        why = drilled["not_compared"]
        text += "; the test restore passed, "
        text += f"keys not compared: {why}" if why else "with the same keys"
    if not backup.signed:
        text += (
            "; it is not signed by a key of this node, so tampering would not be "
            "noticed"
        )
    if opening[0] and backup.manifest is not None and not backup.manifest.keys:
        text += "; it is not encrypted, so no key was tried"
    click.echo(text)


@snapshot.command()
@_version
@click.option(
    "--output",
    required=True,
    metavar="FILE",
    type=click.Path(readable=False),
    help="Where to write it.",
)
@_config
@_json
@_key_options
@point_options
def fetch(
    version: str | None,
    output: str,
    config: str | None,
    *,
    as_json: bool,
    opening: _KeyOptions,
    wanted: Wanted,
) -> None:
    """
    Write a snapshot to a file, for etcdutl snapshot restore.

    The snapshot is checked on the way. The file only appears once it is complete.
    """

    async def get(
        _pool: SnapshotThreads, fetcher: SnapshotFetcher, backup: Backup
    ) -> Revision:
        with progress_bar("fetching", _snapshot_bytes(backup)) as progress:
            return await fetcher.fetch(backup, output, progress)

    configuration = _configuration(config, needs.OPEN)
    backup, revision = _with_backup(version, configuration, opening, get, wanted)
    if as_json:
        print_json({"version": backup.title, "revision": revision, "output": output})
        return
    click.echo(f"{printable(output)}: {printable(backup.title)}, revision {revision}")


@snapshot.command()
@_version
@_config
@recovery_options
@_key_options
@point_options
def restore(
    version: str | None,
    config: str | None,
    *,
    options: RecoveryOptions,
    opening: _KeyOptions,
    wanted: Wanted,
) -> None:
    """
    Make a new cluster from a snapshot, on this node.

    The other nodes join it. A cluster that still runs is stopped once the snapshot is
    ready, and its data is set aside. Without a daemon, the data directory must be
    empty. The command shows what would be lost, and asks. Ctrl-C cancels the restore,
    unless the new cluster is already committed.
    """
    from e2d.cli.restoring import RestoreByHand
    from e2d.cli.snapshot_origin import find_origin

    loaded = _load(config, needs.EVERYTHING)

    async def make(
        pool: SnapshotThreads, fetcher: SnapshotFetcher, backup: Backup
    ) -> dict[str, Any]:
        name = None if backup.manifest is None else backup.manifest.cluster_name
        if version is None and name not in (None, loaded.configuration.cluster_name):
            raise click.ClickException(
                f"the newest snapshot belongs to another cluster, {name!a}; to "
                f"restore it anyway, give its version ({backup.title})"
            )
        fetcher.check_opens(backup)
        path = version if backup.copied else None
        origin = await find_origin(loaded.configuration, pool, fetcher, backup, path)
        return await RestoreByHand(
            reactor=pool.reactor,
            loaded=loaded,
            fetcher=fetcher,
            backup=backup,
            origin=origin,
            fetches_itself=backup.copied or any(opening),
            options=options,
        ).run(config)

    options.show(_with_backup(version, loaded.configuration, opening, make, wanted)[1])


@snapshot.command()
@_config
@click.option("--yes", is_flag=True, help="Do not ask for confirmation.")
@_json
def prune(config: str | None, *, yes: bool, as_json: bool) -> None:
    """
    Remove the snapshots that snapshot.retention does not keep.

    The rules apply to each cluster in the store separately. The daemon does the same
    for its own cluster after each snapshot.
    """
    configuration = _configuration(config, needs.PRUNE)

    async def clear(_pool: SnapshotThreads, store: ISnapshotStore) -> Pruning:
        from e2d.tap.backups import make_pruner

        catalogue, pruner = await catalogue_in(store), make_pruner(configuration, store)
        newest = filter(None, map(catalogue.newest_in, catalogue.folders))
        found = [await pruner.expired(each, _MAX_PRUNED) for each in newest]
        due = sorted(name for each in found for name in each.removed)
        if due and not yes:
            what = format_count(len(due), "snapshot")
            clusters = len({name.folder for name in due})
            if clusters > 1:
                what = f"{what} of {clusters} clusters"
            require_terminal(f"{what} would be removed for good")
            confirm_with_reactor(f"Remove {what} for good?")
        pruning = await pruner.remove(due)
        pruning.errors += [error for each in found for error in each.errors]
        pruning.is_finished = all(each.is_finished for each in found)
        return pruning

    pruning = _with_store(configuration, clear)
    removed = f"removed {format_count(len(pruning.removed), 'snapshot')}"
    if pruning.problem is not None:
        raise click.ClickException(printable(f"{pruning.problem} ({removed})"))
    if as_json:
        versions = [each.version for each in pruning.removed]
        print_json({"removed": versions, "finished": pruning.is_finished})
        return
    click.echo(
        removed
        if pruning.is_finished
        else f"{removed}; run the command again to remove more"
    )


@snapshot.command()
@_config
@_json
@_key_options
def rekey(config: str | None, *, as_json: bool, opening: _KeyOptions) -> None:
    """
    Let the keys that are configured now decrypt all snapshots.

    Give the old keys with --key. The snapshots are not uploaded again: only their
    manifests change. The objects of the change log are.
    """
    configuration = _configuration(config, needs.REKEY)
    if not configuration.snapshot.encryption:
        raise WrongUsage(
            "snapshot.encryption is off, so there are no keys to change to; switch "
            "it on first"
        )

    async def change(
        pool: SnapshotThreads, store: ISnapshotStore
    ) -> tuple[list[str], list[str]]:
        from e2d.snapshots.maintenance import Rekeyer

        keys, fetcher = await _make_fetcher(configuration, opening, pool, store)
        return await Rekeyer(store, fetcher, keys).rekey_all()

    changed, problems = _with_store(configuration, change)
    if as_json:
        print_json({"changed": changed, "problems": problems})
    else:
        click.echo(f"changed {format_count(len(changed), 'snapshot')}")
    if problems:
        stay = "was not changed" if len(problems) == 1 else "were not changed"
        message = f"{format_count(len(problems), 'snapshot')} {stay}: {problems[0]}"
        raise click.ClickException(printable(message))


_KeyOptions = tuple[tuple[str, ...], bool]
"""The files of ``--key``, and whether ``--unsigned`` is set."""


def _with_backup(
    version: str | None,
    configuration: Configuration,
    opening: _KeyOptions,
    work: Callable[[SnapshotThreads, SnapshotFetcher, Backup], Awaitable[_T]],
    wanted: Wanted,
) -> tuple[Backup, _T]:
    """
    Choose a backup, and run a coroutine with it.

    :param wanted: the point, unless there is a version.
    """
    path = None if version is None or not os.path.isfile(version) else version

    async def run(pool: SnapshotThreads, store: ISnapshotStore) -> tuple[Backup, _T]:
        keys, fetcher = await _make_fetcher(
            configuration, opening, pool, store, only_to_open=True
        )
        for missing in keys.missing:
            click.echo(f"warning: {printable(missing)}", err=True)
        if version is None and wanted != _SNAPSHOT_ALONE:
            backup, point = await fetcher.choose_point(wanted)
            if point is not None and (wanted or backup.up_to):
                click.echo("\n".join(point_lines(point, wanted)), err=True)
        elif path is None:
            backup = await fetcher.choose(version)
        else:
            backup = await fetcher.choose_file(os.path.basename(path))
        return backup, await work(pool, fetcher, backup)

    return _with_store(configuration, run, path)


async def _make_fetcher(
    configuration: Configuration,
    opening: _KeyOptions,
    pool: SnapshotThreads,
    store: ISnapshotStore,
    *,
    only_to_open: bool = False,
) -> tuple[SnapshotKeys, SnapshotFetcher]:
    others, unsigned = opening
    keys: SnapshotKeys = await pool.run(
        lambda: load_keys(
            configuration, secrets.token_bytes, others, only_to_open=only_to_open
        )
    )
    return keys, SnapshotFetcher(store, keys, unsigned, run_in_pool=pool.run)


async def _no_work(
    _pool: SnapshotThreads, _fetcher: SnapshotFetcher, _backup: Backup
) -> None:
    """Do nothing: `_with_backup` has read the manifest already."""


def _snapshot_bytes(backup: Backup) -> int:
    return 0 if backup.manifest is None else backup.manifest.snapshot_bytes


def _with_store(
    configuration: Configuration,
    work: Callable[[SnapshotThreads, ISnapshotStore], Awaitable[_T]],
    path: str | None = None,
) -> _T:
    """
    Run a coroutine with the configured store.

    :param path: a file to use instead of the store.
    """
    url = configuration.snapshot.file
    if url is None and path is None:
        raise WrongUsage(
            "snapshot.file is not set, so there is no snapshot store; give the "
            "daemon's configuration with -c FILE"
        )

    async def run(reactor: IDaemonReactor) -> _T:
        from e2d.tap.stores import make_store, store_of_file
        from e2d.tap.threads import SnapshotThreads

        pool = SnapshotThreads(reactor)
        pool.threads.start()
        try:
            if path is not None:
                return await work(pool, store_of_file(path, pool.run))
            return await work(pool, make_store(configuration, pool.run))
        except KeyMissing as error:
            advice = error.advice(shlex.join(["e2d", *sys.argv[1:]]))
            raise click.ClickException(printable(f"{error.reason}; {advice}")) from None
        except (ArchiveError, StoreError, SnapshotFailed) as error:
            raise click.ClickException(printable(str(error))) from None
        finally:
            pool.stop()

    return run_with_reactor(run)


def _configuration(path: str | None, needed: needs.Needs) -> Configuration:
    return _load(path, needed).configuration


def _load(path: str | None, needed: needs.Needs) -> Loaded:
    from e2d.cli.config import load
    from e2d.config import ConfigurationError

    try:
        return load(path, needed)
    except ConfigurationError as error:
        raise WrongUsage(str(error)) from None
