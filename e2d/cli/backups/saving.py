"""``e2d snapshot save``: takes a snapshot of this node's etcd."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

import click
from attrs import evolve

from e2d.cli.backups.access import (
    configuration_or_default,
    require_working_memory,
    why_outdated,
    with_store,
)
from e2d.cli.backups.keeping.request import (
    KeepRequest,
    keep_document,
    keep_text,
    name_option,
    parse_keep,
    time_not_before,
)
from e2d.cli.backups.options import (
    store_config_option,
)
from e2d.cli.backups.output import (
    progress_bar,
    snapshot_document,
)
from e2d.cli.config import json_option
from e2d.cli.terminal import (
    Failed,
    print_note,
    print_result,
)
from e2d.config import needs
from e2d.config.configuration import Configuration
from e2d.config.keys import ALPHA
from e2d.config.sections.snapshot import store_id
from e2d.interfaces import EtcdError, ISnapshotStore
from e2d.snapshots.reading.marks import Mark

if TYPE_CHECKING:
    from e2d.archive.names import SnapshotName
    from e2d.snapshots.reading.cluster_state import ClusterState
    from e2d.snapshots.writing.taking import SnapshotTaker, TakenSnapshot
    from e2d.support.machine.threads import SnapshotThreads

_OTHER_STORE = (
    "warning: the cluster backs up to another snapshot.file or S3 endpoint. Unless that"
    " leads to the same place, this store gets no later writes, and nodes that have"
    " this configuration would restore without them"
)

_UNENCRYPTED = (
    "the cluster encrypts its backups in this store, but snapshot.encryption is off in"
    " this configuration: set it, or run the command on another node"
)

_BEFORE_ANY_KEY = 1
"""The revision of a new etcd, at which no record was written."""


@click.command()
@name_option
@click.option(
    "--keep",
    "seconds",
    metavar="DURATION",
    callback=parse_keep,
    help="Let no pruning remove the snapshot for so long: 30d, 7y or forever."
    " With --name, the default is forever.",
)
@store_config_option
@click.option(
    "--accept-loss",
    is_flag=True,
    help="End the warning E2D-W58: the backups that vanished are gone for good.",
)
@json_option
def save(
    name: str | None,
    seconds: float | None,
    config: str | None,
    *,
    accept_loss: bool,
    as_json: bool,
) -> None:
    """Take a snapshot of this node's etcd now, even if nothing changed."""
    configuration = configuration_or_default(config, needs.SAVE)
    require_working_memory()
    request = KeepRequest(name, seconds)
    request.require_later_nodes(config, configuration)

    async def take(pool: SnapshotThreads, store: ISnapshotStore) -> TakenSnapshot:
        from e2d.cli.backups.agent import recognize
        from e2d.cli.key_access import command_client
        from e2d.snapshots.writing.taking import as_failure
        from e2d.tap.backups.building import make_taker

        if reason := await why_outdated(store):  # a new heartbeat would cancel the mark
            raise Failed(f"{reason}: correct snapshot.file")
        client = command_client(configuration, pool)
        try:
            taker = make_taker(configuration, client, store, pool)
            if configuration.is_agent and (own := await recognize(client, store)):
                taker = evolve(
                    taker, is_own=lambda folder: folder.lineage == own.lineage
                )
                taker = evolve(taker, is_exclusive=False)  # the store was just listed
            state = await _checked_state(configuration, taker, store, pool)
            await request.require_later_agents(client)
            await request.require_free_name(store)
            mark_for = partial(_mark_for, request, state)
            with progress_bar("saving", state.status.db_size_bytes) as progress:
                taken = await taker.take(state, progress, mark_for)
            await taker.ensure_heartbeat(state)
            if accept_loss and taker.inventory is not None:
                with as_failure(EtcdError):
                    loss = await taker.inventory.accept_loss(state, taken.name)
                accepted = f"E2D-W58 will end shortly. The accepted loss: {loss}"
                print_note(accepted if loss else "no loss is recorded")
            return taken
        finally:
            await client.close()

    _print_taken(with_store(configuration, take), configuration, as_json=as_json)


async def _checked_state(
    configuration: Configuration,
    taker: SnapshotTaker,
    store: ISnapshotStore,
    pool: SnapshotThreads,
) -> ClusterState:
    """Read the cluster's state, and check this store and encryption against it."""
    from e2d.cluster.etcd_keys import same_stores

    state = await taker.read_state()
    own_store = store_id(configuration.snapshot.file, configuration.snapshot.s3)
    same = same_stores(own_store, state.keys.gateways)
    if state.inventory and state.inventory.store not in same:
        click.echo(_OTHER_STORE, err=True)
        state = _unrecorded(state)  # its encryption is not the cluster's
    if configuration.snapshot.encryption is None:
        await _require_choice(configuration, state, store, pool)
    elif not configuration.snapshot.encryption:
        state = await _for_unencrypted(state, taker)
    return state


def _mark_for(request: KeepRequest, state: ClusterState, name: SnapshotName) -> Mark:
    mark = Mark(snapshot=name, is_saved=True)
    if not (request.name or request.seconds):
        return mark
    last = state.keys.snapshot
    now = time_not_before(name.taken_at, last.taken_at if last else None)
    return request.applied_to(mark, now)


async def _for_unencrypted(state: ClusterState, taker: SnapshotTaker) -> ClusterState:
    """
    Keep one unencrypted snapshot from ending the encryption of a cluster's backups.

    :raises Failed: this is the store of those backups.
    """
    from e2d.cluster.backups.encryption import LastBackup, last_backup

    known = last_backup(state.keys, state.status.cluster_id, None)
    if known is not LastBackup.ENCRYPTED:
        return state
    last = state.last_snapshot
    if last and state.inventory and await taker.is_stored(last, state):
        raise Failed(_UNENCRYPTED)
    return _unrecorded(state)


def _unrecorded(state: ClusterState) -> ClusterState:
    """A state with which `SnapshotTaker.take` leaves etcd's record alone."""
    return evolve(state, recorded_at=_BEFORE_ANY_KEY)


async def _require_choice(
    configuration: Configuration,
    state: ClusterState,
    store: ISnapshotStore,
    pool: SnapshotThreads,
) -> None:
    """Raise `Failed` unless a file without ``snapshot.encryption`` may store data."""
    from e2d.cluster.backups.encryption import LastBackup, last_backup, missing_choice
    from e2d.snapshots.reading.before_start import StoreSurvey
    from e2d.snapshots.reading.encryption_keys import load_keys

    last = last_backup(state.keys, state.status.cluster_id, None)
    if last is LastBackup.NOT_READ:
        keys = await pool.run(lambda: load_keys(configuration))
        answer, _heartbeats = await StoreSurvey(store, keys).run()
        last = last_backup(state.keys, state.status.cluster_id, answer)
    is_old = configuration.api_version == ALPHA
    if problem := missing_choice(last, starts_unencrypted=is_old):
        raise Failed(str(problem))


def _print_taken(
    taken: TakenSnapshot, configuration: Configuration, *, as_json: bool
) -> None:
    document = snapshot_document(taken.name, taken.manifest.stored_bytes)
    document["revision"] = taken.manifest.revision
    mark = taken.mark
    assert mark is not None
    text = f"snapshot {taken.name.version} of revision {taken.manifest.revision}"
    print_result(document | keep_document(mark), text, as_json=as_json)
    if not as_json:  # scripts read the version from the one line of the output
        subject = mark.name or "it"
        click.echo(f"{subject} is kept {keep_text(mark, configuration)}", err=True)
