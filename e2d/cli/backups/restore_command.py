"""
``e2d snapshot restore``: checks the options, and chooses the way to restore.

The modules that do the work take long to load, and are imported when the command runs.
"""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING, Any

import click

from e2d.advice import Advice
from e2d.archive.errors import ArchiveError
from e2d.archive.refusals import Alternative
from e2d.cli.backups.access import (
    command_for,
    require_file,
    why_outdated,
    with_backup,
)
from e2d.cli.backups.options import (
    KeyOptions,
    Wanted,
    key_arguments,
    key_options,
    point_options,
    store_config_option,
    version_argument,
)
from e2d.cli.backups.recover import RecoveryOptions, recovery_options
from e2d.cli.config import load_or_refuse
from e2d.cli.options import path_option
from e2d.cli.terminal import (
    Failed,
    WrongUsage,
)
from e2d.config import needs
from e2d.interfaces import StoreError
from e2d.snapshots.reading.backup_store import BackupStore
from e2d.snapshots.reading.choosing import Backup
from e2d.snapshots.restoring.fetching import SnapshotFetcher
from e2d.status.text import printable

if TYPE_CHECKING:
    from e2d.support.machine.threads import SnapshotThreads


@click.command()
@version_argument
@store_config_option
@path_option(
    "--to-dir",
    metavar="DIR",
    help="For a backup agent: build one member's data in this new or empty directory.",
)
@click.option(
    "--cluster-reset",
    is_flag=True,
    help="For k3s and RKE2: build a snapshot there instead, for their own restore.",
)
@click.option("--member", metavar="NAME", help="That member. Default: this machine's.")
@click.option(
    "--initial-cluster",
    "cluster",
    metavar="NAME=URL,...",
    help="All new members and their peer URLs. Default: the last known voters.",
)
@click.option(
    "--attempt", metavar="ID", help="As the first member's command prints it."
)
@recovery_options
@key_options
@point_options
def restore(
    version: str | None,
    config: str | None,
    *,
    to_dir: str | None,
    cluster_reset: bool,
    options: RecoveryOptions,
    opening: KeyOptions,
    wanted: Wanted,
    **membership: str | None,
) -> None:
    """
    Make a new cluster from a snapshot, on this node.

    VERSION is a snapshot in e2d snapshot list. FILE is a snapshot file from e2d
    snapshot fetch, etcdctl snapshot save or a store. The default is the newest
    snapshot, with all later changes in the change log.

    The other nodes join the new cluster. A cluster that still runs is stopped once the
    snapshot is ready, and its data is set aside. Without a daemon, the data directory
    must be empty. The command shows what would be lost, and asks. Ctrl-C cancels the
    restore, unless the new cluster is already committed. With a backup agent's
    configuration, it never touches etcd: it builds --to-dir if that is given, and
    prints the next steps.
    """
    from e2d.cli.backups.agent import restore_steps
    from e2d.cli.backups.origin import find_origin
    from e2d.cli.backups.restore_by_hand import RestoreByHand
    from e2d.cli.backups.to_directory import RestoreToDirectory
    from e2d.cli.backups.users import describe_clients
    from e2d.cli.init.distributions import distribution_of

    loaded = load_or_refuse(config, needs.EVERYTHING)
    is_agent = loaded.configuration.is_agent
    _check_to_dir(to_dir, membership, options, is_agent=is_agent)
    distribution = distribution_of(loaded.configuration.ca_cert)
    can_reset = distribution.program and to_dir and not any(membership.values())
    if cluster_reset and not can_reset:
        raise WrongUsage(
            "--cluster-reset needs --to-dir and the caCert of k3s or RKE2, and takes no"
            " --member, --initial-cluster or --attempt"
        )
    require_file(config, loaded.configuration, version)
    common = [*key_arguments(opening), "-c", config or loaded.source]

    async def make(
        pool: SnapshotThreads, fetcher: SnapshotFetcher, backup: Backup
    ) -> dict[str, Any]:
        if version is None:
            await _refuse_if_left(fetcher, backup)
            await _require_name(fetcher, backup, loaded.configuration.cluster_name)
        fetcher.check_opens(backup)
        if is_agent and to_dir is None:
            given = [*filter(None, [version]), *wanted.arguments, *common]
            raise _ManualSteps(
                await restore_steps(fetcher.store, backup, given, distribution)
            )
        path = version if backup.copied else None
        origin = await find_origin(loaded.configuration, pool, fetcher, backup, path)
        if to_dir is not None:
            click.echo(printable(origin.text), err=True)
            built = await RestoreToDirectory(
                configuration=loaded.configuration,
                pool=pool,
                fetcher=fetcher,
                backup=backup,
                file=path,
                options=common,
                distribution=distribution,
                directory=to_dir,
                cluster_reset=cluster_reset,
                dry_run=options.dry_run,
            ).run(**membership)
            return {"version": backup.title, **origin.document, **built}
        return await RestoreByHand(
            reactor=pool.reactor,
            loaded=loaded,
            fetcher=fetcher,
            backup=backup,
            origin=origin,
            clients=await describe_clients(
                loaded.configuration, pool, fetcher, backup, path
            ),
            fetches_itself=backup.copied or bool(opening.files) or opening.unsigned,
            options=options,
        ).run(config)

    _, outcome = with_backup(version, loaded.configuration, opening, make, wanted)
    _print_outcome(options, outcome)


async def _refuse_if_left(fetcher: SnapshotFetcher, backup: Backup) -> None:
    """Refuse to choose a backup in a store that the cluster has left."""
    if await why_outdated(fetcher.store):
        raise Failed(
            Advice(
                "the cluster has left this snapshot store: correct snapshot.file; to"
                " restore the outdated backup anyway, run ",
                command_for(Alternative("", backup.source.version, backup.up_to)),
            )
        )


async def _require_name(fetcher: SnapshotFetcher, backup: Backup, own: str) -> None:
    """
    Refuse a backup whose snapshot or heartbeat has another ``cluster.name``.

    See `StoreAnswer.name_problem`. An unreadable heartbeat gets a warning of its own.
    """
    if backup.manifest is None or backup.folder is None:
        return
    names = [backup.manifest.cluster_name]
    with suppress(ArchiveError, StoreError):
        stored = await BackupStore(fetcher.store).heartbeat_file(backup.folder)
        names.append(stored.decode().cluster_name)
    if others := [name for name in names if name != own]:
        raise Failed(
            Advice(
                f"the backup has another cluster.name, {others[-1]!a}; to restore it"
                " anyway, run ",
                command_for(Alternative("", backup.source.version, backup.up_to)),
            )
        )


def _print_outcome(options: RecoveryOptions, outcome: dict[str, Any]) -> None:
    """Print the result of a restore, and any steps that the operator must take."""
    options.show(outcome)
    if not options.as_json:
        for line in outcome.get("steps", ()):
            click.echo(printable(line))


class _ManualSteps(WrongUsage):
    """
    Ends the command with instructions for a manual restore. They are not shown as an
    error, but the exit code says that nothing was restored.
    """

    def show(self, _file: object = None) -> None:
        click.echo(self.message, err=True)


def _check_to_dir(
    to_dir: str | None,
    membership: dict[str, str | None],
    options: RecoveryOptions,
    *,
    is_agent: bool,
) -> None:
    if to_dir is None and any(membership.values()):
        raise WrongUsage("--member, --initial-cluster and --attempt need --to-dir")
    if to_dir is not None and (not is_agent or options.gone or options.now):
        raise WrongUsage(
            "--to-dir needs a backup agent's -c FILE, and no --gone or --now"
        )
