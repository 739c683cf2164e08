"""``e2d snapshot show``, ``verify`` and ``fetch``, which read backups."""

from __future__ import annotations

import os
from collections.abc import Sequence
from functools import partial
from typing import TYPE_CHECKING

import click
from attrs import asdict, evolve

from e2d.archive.errors import ArchiveError, KeyMissing
from e2d.cli.backups.access import (
    SNAPSHOT_ALONE,
    configuration_or_default,
    require_working_memory,
    with_backup,
)
from e2d.cli.backups.options import (
    KeyOptions,
    Wanted,
    key_options,
    point_options,
    store_as_of_option,
    store_config_option,
    version_argument,
)
from e2d.cli.backups.output import (
    manifest_document,
    manifest_lines,
    progress_bar,
)
from e2d.cli.config import json_option
from e2d.cli.key_access import key_of
from e2d.cli.options import path_option
from e2d.cli.terminal import (
    Failed,
    print_json,
    print_lines,
    print_result,
)
from e2d.config import needs
from e2d.interfaces import ISnapshotStore, StoreError
from e2d.snapshots.reading.choosing import Backup
from e2d.snapshots.reading.drill_marks import read_marks
from e2d.snapshots.reading.encryption_keys import load_keys
from e2d.snapshots.restoring.fetching import SnapshotFetcher
from e2d.status.text import format_count, printable
from e2d.support.files import require_room_beside

if TYPE_CHECKING:
    from e2d.config.configuration import Configuration
    from e2d.interfaces.snapshot_store import Period
    from e2d.model import Revision
    from e2d.support.machine.threads import SnapshotThreads

_NOT_DRILLED = "; your etcd's certificates, passwords and quota were not tested"


@click.command()
@version_argument
@store_config_option
@json_option
@key_options
def show(
    version: str | None, config: str | None, *, as_json: bool, opening: KeyOptions
) -> None:
    """
    Show a snapshot's revision, size and other details.

    VERSION is a snapshot in e2d snapshot list. FILE is a snapshot file that was copied
    from a store, with its .json file beside it. The default is the newest snapshot.
    """
    configuration = configuration_or_default(config, needs.OPEN, version)
    _, backup = with_backup(version, configuration, opening, _with_mark, SNAPSHOT_ALONE)
    if backup.manifest is None:
        raise click.ClickException(
            f"{backup.title} has no manifest to show; use `e2d snapshot verify` to "
            "check the snapshot itself"
        )
    if as_json:
        print_json(manifest_document(backup))
        return
    print_lines(manifest_lines(backup))


@click.command()
@version_argument
@store_config_option
@click.option(
    "--drill",
    is_flag=True,
    help="Also restore it into a scratch directory, and run etcd on it.",
)
@json_option
@key_options
@point_options
def verify(
    version: str | None,
    config: str | None,
    *,
    drill: bool,
    as_json: bool,
    opening: KeyOptions,
    wanted: Wanted,
) -> None:
    """
    Read a whole snapshot, and check everything that can be checked.

    VERSION is a snapshot in e2d snapshot list. FILE is a snapshot file from e2d
    snapshot fetch, etcdctl snapshot save or a store. The default is the newest
    snapshot, with all later changes in the change log.

    Use --key to test whether a key that is kept elsewhere decrypts it alone.
    """
    has_warned = False

    async def check(
        pool: SnapshotThreads, fetcher: SnapshotFetcher, backup: Backup
    ) -> Revision:
        nonlocal has_warned
        # With encryption, choosing the backup has warned of a missing signature.
        has_warned = fetcher.keys.expects_signature
        files = opening.files
        if files:
            given = partial(load_keys, configuration, files, alone=True)
            fetcher = evolve(fetcher, keys=await pool.run(given))
        if not drill:
            return await _verify(fetcher, backup, None if files else configuration)
        from e2d.cli.backups.drilling import drill_by_hand

        result = await drill_by_hand(configuration, files, pool, fetcher, backup)
        drilled.update(drilled=True, not_compared=result.not_compared)
        return result.revision

    needed = needs.DRILL if drill else needs.OPEN
    configuration = configuration_or_default(config, needed, version)
    opening = evolve(opening, reports_signature=True)
    drilled: dict[str, object] = {}
    require_working_memory()
    # A revision, a time or a generation that is refused may just be mistyped.
    is_recorded = drill and not (wanted.at or wanted.generation)
    on_refusal = partial(_record_refusal, version) if is_recorded else None
    backup, revision = with_backup(
        version, configuration, opening, check, wanted, on_refusal=on_refusal
    )
    if as_json:
        checked = {"revision": revision, "whole": True, "signed": backup.signed}
        print_json({"version": backup.title, **checked, **drilled})
        return
    text = f"{printable(backup.title)}: whole, revision {revision}"
    if drill:
        text += _drill_remark(configuration, drilled["not_compared"])
    if not backup.signed and not has_warned:
        text += (
            "; it is not signed by a key of this node, so tampering would not be "
            "noticed"
        )
    if opening.files and backup.manifest is not None and not backup.manifest.keys:
        text += "; it is not encrypted, so no key was tried"
    click.echo(text)


@click.command()
@version_argument
@path_option("--output", required=True, help="Where to write it.")
@click.option(
    "--prefix",
    metavar="P",
    multiple=True,
    help="Only the keys that begin with P. May be repeated.",
)
@click.option(
    "--exclude",
    metavar="P",
    multiple=True,
    help="Leave out the keys that begin with P. May be repeated.",
)
@store_config_option
@json_option
@key_options
@point_options
@store_as_of_option
def fetch(
    version: str | None,
    output: str,
    config: str | None,
    *,
    prefix: Sequence[str],
    exclude: Sequence[str],
    as_json: bool,
    opening: KeyOptions,
    wanted: Wanted,
    store_as_of: Period | None,
) -> None:
    """
    Write a snapshot to a file, for etcdutl snapshot restore.

    VERSION is a snapshot in e2d snapshot list. FILE is a snapshot file from e2d
    snapshot fetch, etcdctl snapshot save or a store. The default is the newest
    snapshot, with all later changes in the change log.

    The snapshot is checked on the way. The output only appears once it is complete.

    With --prefix or --exclude, the file has only the current values of the chosen keys,
    with their leases: no history, users, roles or keys of e2d. Each of these options
    must match a key.
    """

    def require_room(size: int = 0) -> None:
        directory = os.path.dirname(output) or os.curdir
        require_room_beside(configuration.data_dir, directory, size)

    async def get_all(
        _pool: SnapshotThreads, fetcher: SnapshotFetcher, backup: Backup
    ) -> dict[str, int]:
        def grown(done: int) -> None:
            require_room(max(0, size - done))
            progress(done)

        size = _snapshot_bytes(backup)
        with progress_bar("fetching", size) as progress:
            return {"revision": await fetcher.fetch(backup, output, grown)}

    async def get_chosen(
        pool: SnapshotThreads, fetcher: SnapshotFetcher, backup: Backup
    ) -> dict[str, int]:
        from e2d.undo.extracting import ChosenKeys, Extractor
        from e2d.undo.temporary_files import UndoError

        extractor = Extractor(
            run_in_pool=pool.run,
            fetcher=fetcher,
            chosen=ChosenKeys(prefixes or (b"",), excluded),
            progress_bar=progress_bar,
            require_room=require_room,
        )
        try:
            return asdict(await extractor.fetch(backup, output))
        except UndoError as error:
            raise Failed(str(error)) from None

    prefixes = tuple(key_of("--prefix", text) for text in prefix)
    excluded = tuple(key_of("--exclude", text) for text in exclude)
    get = get_chosen if prefix or exclude else get_all
    configuration = configuration_or_default(config, needs.OPEN, version)
    require_working_memory()
    backup, written = with_backup(
        version, configuration, opening, get, wanted, store_as_of
    )
    document = {"version": backup.title, **written, "output": output}
    text = printable(f"{output}: {backup.title}, revision {written['revision']}")
    if get is get_chosen:
        text += f", {format_count(written['keys'], 'key')}"
        text += f", {written['excluded']} excluded" if exclude else ""
        text += "; no history, users or roles"
    print_result(document, text, as_json=as_json)


async def _verify(
    fetcher: SnapshotFetcher, backup: Backup, using: Configuration | None
) -> Revision:
    """
    Read and check a whole backup with a progress bar, and return its revision.

    :param using: the configuration whose keys are used; None if ``--key`` replaces
        them.
    """
    fetcher.check_opens(backup)
    try:
        with progress_bar("verifying", _snapshot_bytes(backup)) as progress:
            return await fetcher.verify(backup, progress)
    except KeyMissing as error:  # of the log; the snapshot still needs its own key
        if using is not None:
            section = using.snapshot
            own = (using.ca_key, *section.key_files, section.passphrase_file)
            error.key_files = [path for path in own if path and os.path.isfile(path)]
        raise


async def _record_refusal(
    version: str | None, store: ISnapshotStore, error: ArchiveError
) -> None:
    from e2d.cli.backups.drilling import record_refusal

    await record_refusal(version, store, error)


def _drill_remark(configuration: Configuration, not_compared: object) -> str:
    """
    The end of the line that reports a successful drill.

    :param not_compared: the reason why the keys were not compared, if they were not.
    """
    text = "; the test restore passed, "
    if not_compared:
        text += f"keys not compared: {not_compared}"
    else:
        text += "with the same keys"
    if configuration.is_agent:
        text += _NOT_DRILLED
    return text


async def _with_mark(
    _pool: SnapshotThreads, fetcher: SnapshotFetcher, backup: Backup
) -> Backup:
    """Add the time of a stored backup's last drill to its manifest."""
    if backup.manifest is None or backup.folder is None or backup.copied:
        return backup
    try:
        marks = await read_marks(fetcher.store, backup.folder)
    except StoreError as error:
        click.echo(printable(f"warning: its drills are not known: {error}"), err=True)
        return backup
    at = marks.get(backup.title, backup.manifest.verified_at)
    return evolve(backup, manifest=evolve(backup.manifest, verified_at=at))


def _snapshot_bytes(backup: Backup) -> int:
    return 0 if backup.manifest is None else backup.manifest.snapshot_bytes
