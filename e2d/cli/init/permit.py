"""``e2d recover --new-cluster``, which writes the permit for an empty cluster."""

from __future__ import annotations

from e2d.advice import Advice, Command, joined
from e2d.archive.names import PERMIT
from e2d.cli.backups.access import require_file, with_store
from e2d.cli.config import file_or_default, load_or_refuse
from e2d.cli.daemon.access import DaemonLocation, daemon_file
from e2d.cli.terminal import (
    Failed,
    NotForAgent,
    confirm_with_reactor,
    echo,
    print_note,
    print_result,
    require_terminal,
)
from e2d.config import Configuration, needs
from e2d.etcd.data.records import read_identity
from e2d.interfaces import ISnapshotStore
from e2d.model import StoreState
from e2d.snapshots.opening import make_copy_store, unmounted
from e2d.snapshots.reading.before_start import StoreSurvey
from e2d.snapshots.reading.encryption_keys import SnapshotKeys
from e2d.snapshots.reading.lost import look_elsewhere
from e2d.snapshots.writing.claiming import write_permit
from e2d.support.machine.threads import SnapshotThreads

_REFUSED = "no empty cluster is permitted"

_PERMITTED = Advice(
    "permitted one empty cluster; running nodes notice that within seconds: see ",
    Command("e2d status"),
)


def permit_new_cluster(
    where: DaemonLocation, *, dry_run: bool, yes: bool, as_json: bool
) -> None:
    """
    Write the permit into the configured store, if that has no backups.

    The daemon is at most asked for its configuration file. So this also works before
    the nodes have started.
    """
    path = file_or_default(where.config or daemon_file(where))
    configuration = load_or_refuse(path, needs.COPY).configuration
    require_file(path, configuration)
    if configuration.is_agent:
        raise NotForAgent("recover --new-cluster", path or "the configuration")
    if read_identity(f"{configuration.data_dir}/e2d") is not None:
        raise Failed(
            Advice(
                f"{_REFUSED}: {configuration.data_dir} already belongs to a cluster;"
                " see ",
                Command("e2d status"),
            )
        )

    async def permit(pool: SnapshotThreads, store: ISnapshotStore) -> str:
        await _require_no_backups(configuration, pool, store)
        if not (dry_run and as_json):
            echo(
                f"{store.url} has no backups. With {PERMIT} there, nodes without data"
                " create an EMPTY cluster.",
                err=not dry_run,
            )
        if not (dry_run or yes):
            require_terminal("this command permits an empty cluster")
            confirm_with_reactor("Go on?")
        if not dry_run:
            await write_permit(store)
        return store.url

    document = {"store": with_store(configuration, permit), "permitted": not dry_run}
    if as_json or not dry_run:
        print_result(document, _PERMITTED, as_json=as_json)


async def _require_no_backups(
    configuration: Configuration, pool: SnapshotThreads, store: ISnapshotStore
) -> None:
    """Make the checks of a node without data, and fail unless all find nothing."""
    if reason := await pool.run(lambda: unmounted(store.url)):
        raise Failed(f"{_REFUSED}: {reason}")
    survey, _heartbeats = await StoreSurvey(store, SnapshotKeys()).run()
    if survey.state is not StoreState.EMPTY:
        see = Command("e2d explain E2D-H23")
        raise Failed(Advice(f"{_REFUSED}: {survey.words}; see ", see))
    if survey.foundings:
        raise Failed(
            f"{_REFUSED}: a cluster was already created with {store.url}, which has no"
            " snapshot of it; start its nodes, or if their disks are permanently lost,"
            f" first delete {' and '.join(claim.name for claim in survey.foundings)}"
            " in the snapshot store"
        )
    await _require_none_elsewhere(configuration, pool, store)


async def _require_none_elsewhere(
    configuration: Configuration, pool: SnapshotThreads, store: ISnapshotStore
) -> None:
    """Fail if the bucket's old versions or the copy have backups, or may have."""
    copy = make_copy_store(configuration, pool.run)
    elsewhere = await look_elsewhere(store, copy, pool.reactor)
    if elsewhere.places:
        places = " and in ".join(elsewhere.places)
        ways = joined("; or, ", elsewhere.ways)
        raise Failed(Advice(f"{_REFUSED}: there are backups in {places}; ", ways))
    if elsewhere.problem is not None:
        raise Failed(elsewhere.problem.after(f"{_REFUSED}: "))
    if elsewhere.unchecked is not None:
        print_note(elsewhere.unchecked)
