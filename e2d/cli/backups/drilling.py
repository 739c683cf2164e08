"""``e2d snapshot verify --drill``: runs a drill without the daemon."""

from __future__ import annotations

import os
from collections.abc import Sequence
from contextlib import ExitStack, closing
from functools import partial
from socket import gethostname
from tempfile import gettempdir

import click

from e2d.archive.errors import ArchiveError
from e2d.archive.refusals import NotRestorable
from e2d.cli.daemon.following import Progress
from e2d.cli.terminal import Failed
from e2d.config.configuration import Configuration
from e2d.interfaces import ISnapshotStore, JobFailed, StoreError
from e2d.snapshots.building import drill_directory
from e2d.snapshots.reading.choosing import Backup
from e2d.snapshots.reading.encryption_keys import load_keys
from e2d.snapshots.reading.outline import catalogue_in
from e2d.snapshots.restoring.drill.history import DrillRecorder
from e2d.snapshots.restoring.drill.room import DrillSkipped
from e2d.snapshots.restoring.drill.trial import DrillResult
from e2d.snapshots.restoring.fetching import SnapshotFetcher
from e2d.status.text import printable
from e2d.support.files import database_in, explain_error
from e2d.support.machine.clock import wall_clock
from e2d.support.machine.mounts import is_mount_point
from e2d.support.machine.threads import SnapshotThreads
from e2d.support.temporary import deleted_after_kill, temporary_directory
from e2d.tap.backups.building import make_drill


async def drill_by_hand(
    configuration: Configuration,
    key_files: Sequence[str],
    pool: SnapshotThreads,
    fetcher: SnapshotFetcher,
    backup: Backup,
) -> DrillResult:
    """
    Run a drill, and record its result in the store if the backup is there.

    :param key_files: the files given with ``--key``.
    :raises click.ClickException: the drill failed, or can't run here.
    """
    keys = partial(load_keys, configuration, key_files, only_to_open=True)
    # A machine that only tests backups needs nothing of the cluster but their key.
    as_root = not os.path.exists(database_in(configuration.data_dir))
    if as_root and not configuration.is_agent:
        click.echo(
            f"note: no member's data was found in {printable(configuration.data_dir)},"
            " so this drill does not test a node's certificates or its login",
            err=True,
        )
    folder = None if backup.manifest is None or backup.copied else backup.folder
    history = DrillRecorder(fetcher.store, _warn_unrecorded, by_hand=True)
    with ExitStack() as stack:
        directory = _directory(configuration, stack)
        drill = make_drill(
            configuration,
            fetcher.store,
            pool,
            keys,
            directory,
            as_root=as_root,
            pauses=False,
        )
        try:
            with closing(Progress()) as stages:
                result = await drill.run(fetcher, backup, stages.report)
        except (DrillSkipped, JobFailed) as error:
            if folder and not isinstance(error, DrillSkipped):
                await history.failed(
                    folder, backup.title, error, wall_clock(), gethostname()
                )
            if configuration.is_agent and isinstance(error.__context__, NotRestorable):
                raise error.__context__ from None  # to offer this command, no restore
            raise Failed(str(error)) from None
    if folder:
        at = wall_clock()
        if problem := await drill.mark(backup, at):
            _warn_unrecorded(problem)
        else:
            await history.passed(result, at, gethostname())
    return result


async def record_refusal(
    version: str | None, store: ISnapshotStore, error: ArchiveError
) -> None:
    """
    Record a drill that has failed before its start, since its backup is unusable.

    A key that this machine lacks, or an unknown version, says nothing about the backup.

    :param version: the snapshot that the operator has named, if any.
    """
    if error.failure.cause.lacks_key:
        return
    try:
        catalogue = await catalogue_in(store)
    except StoreError as unlisted:
        _warn_unrecorded(str(unlisted))
        return
    if named := catalogue.matching(error.title or version or ""):
        folder, title = named[0].folder, named[0].version
    elif version is None and (folders := {*catalogue.folders, *catalogue.seen}):
        folder, title = max(folders), None
    else:
        return
    history = DrillRecorder(store, _warn_unrecorded, by_hand=True)
    await history.failed(folder, title, error, wall_clock(), gethostname())


def _warn_unrecorded(problem: str) -> None:
    text = f"warning: the drill's result was not recorded in the store: {problem}"
    click.echo(printable(text), err=True)


def _directory(configuration: Configuration, stack: ExitStack) -> str:
    """
    The directory for a drill: the daemon's own if the daemon runs as this user, and
    otherwise a temporary one.
    """
    directory = drill_directory(configuration)
    parent = os.path.dirname(directory)
    try:
        if os.path.isdir(parent) and os.stat(parent).st_uid == os.geteuid():
            if not is_mount_point(directory):  # that disk may have other files
                stack.enter_context(deleted_after_kill(directory))
            return directory
        parent = stack.enter_context(temporary_directory(gettempdir()))
    except OSError as error:
        problem = explain_error(error, "TMPDIR", "prepare the drill")
        raise Failed(problem) from None
    return os.path.join(parent, "drill")
