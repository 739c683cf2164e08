"""Connects a command to this node's etcd, and to the backup store."""

from __future__ import annotations

import os
import sqlite3
from collections.abc import Awaitable, Callable
from contextlib import suppress
from datetime import datetime

from attrs import evolve, frozen

from twisted.internet.interfaces import IReactorTime

from e2d.archive.errors import ArchiveError
from e2d.archive.rows import Selection
from e2d.cli.backups.access import make_fetcher, store_errors
from e2d.cli.backups.agent import recognize
from e2d.cli.backups.options import KeyOptions
from e2d.cli.backups.output import progress_bar
from e2d.cli.config import file_or_default, load_or_refuse
from e2d.cli.key_access import with_etcd, word
from e2d.cli.terminal import Failed, WrongUsage, echo, print_note
from e2d.config import needs
from e2d.config.configuration import Configuration
from e2d.etcd.client.access import client_tls
from e2d.etcd.client.building import peers_of
from e2d.etcd.client.etcd_client import EtcdClient
from e2d.etcd.data.records import read_identity
from e2d.etcd.page_limit import PageLimit
from e2d.interfaces import EtcdRefused, EtcdUnavailable, ISnapshotStore, StoreError
from e2d.model import Revision
from e2d.snapshots.opening import make_store
from e2d.support.machine.threads import SnapshotThreads
from e2d.undo.comparison import Comparison, PastStates
from e2d.undo.kubernetes.keys import ROOTS, Kubernetes
from e2d.undo.kubernetes_roots import served_roots, stored_roots
from e2d.undo.past import Comparer, Past, StoredPast
from e2d.undo.putting_back import Quota
from e2d.undo.sources import Backups, ServingCluster, look_at_cluster
from e2d.undo.temporary_files import UndoError, scratch_directory


@frozen(kw_only=True)
class Session:
    """
    The connections to etcd and to the backups that an ``e2d keys`` command uses.

    :param cluster: the live cluster; None if etcd does not serve and the command can
        work without it.
    :param backups: None if no store is configured.
    """

    clock: IReactorTime
    client: EtcdClient
    cluster: ServingCluster | None
    backups: Backups | None
    quota: Quota

    def require_known(self, generation: int | None) -> None:
        """
        Check that the wanted generation is the live one, or that a backup store is
        configured.

        :raises WrongUsage: only backups could have that generation, and there are none.
        """
        if self.backups is None and not self.serves(generation):
            raise WrongUsage(
                f"the cluster is not of generation {generation}, and there are no"
                " backups, since snapshot.file is not set"
            )

    def serves(self, generation: int | None) -> bool:
        """Whether etcd serves and, if ``generation`` is given, is in that one."""
        cluster = self.cluster
        return cluster is not None and generation in (None, cluster.generation)

    async def locate(
        self, selection: Selection, generation: int | None, at: object = None
    ) -> Selection:
        """
        Return a selection of keys with the API server's key prefix filled in, if it
        selects Kubernetes objects. Check that all exclusions lie within the selection.

        :param generation: whose backups to search if etcd does not show the prefix.
        :param at: a past revision at which to look if etcd has no Kubernetes keys now.
        """
        if isinstance(selection, Kubernetes) and not selection.key:
            roots = sorted(await self._roots(generation, at))
            if len(roots) > 1:
                raise WrongUsage(
                    "etcd has several Kubernetes clusters. Choose one with --prefix: "
                    + " or ".join(map(word, roots))
                )
            if not roots:
                print_note(
                    "found no keys of Kubernetes, and assuming /registry/; if the API"
                    " server has another --etcd-prefix, add it as --prefix"
                )
            selection = evolve(selection, key=(roots or ROOTS)[0])
        for prefix in selection.excluded:
            if not (selection.is_prefix and prefix.startswith(selection.key)):
                raise WrongUsage(
                    f"the exclusion {word(prefix)} is not below a selected prefix: the"
                    f" selection is {word(selection.key)}"
                )
        return selection

    async def _roots(self, generation: int | None, at: object) -> set[bytes]:
        roots: set[bytes] = set()
        if self.cluster is not None:
            with suppress(EtcdRefused):  # compacted, or the user may not read all keys
                roots = await served_roots(self.client)
                if not roots and isinstance(at, int):
                    roots = await served_roots(self.client, Revision(at))
        if not roots and self.backups is not None:
            # These errors are reported later, when the backup itself is read.
            with suppress(ArchiveError, StoreError, UndoError):
                roots = await stored_roots(self.backups, generation)
        return roots

    async def compare(
        self,
        selection: Selection,
        wanted: int | datetime,
        generation: int | None,
        comparison: Comparison,
    ) -> Past:
        """
        Compare the selected keys with their state at a past revision or time, and
        record the differences in ``comparison``.

        :return: the past revision that was used, and where it was read from.
        """
        assert self.cluster is not None
        self.require_known(generation)
        comparer = Comparer(
            cluster=evolve(
                self.cluster, skips_present=isinstance(comparison, PastStates)
            ),
            backups=self.backups,
            selection=selection,
            comparison=comparison,
        )
        return await comparer.compare_with(wanted, generation)

    async def read_past(
        self,
        selection: Selection,
        wanted: int | datetime,
        generation: int | None,
        states: PastStates,
    ) -> Past:
        """Read the selected keys at a past revision or time, even if etcd is down."""
        if self.cluster is not None:
            return await self.compare(selection, wanted, generation, states)
        assert self.backups is not None
        stored = StoredPast(selection=selection, comparison=states)
        return await stored.read(self.backups, wanted, generation)

    async def require_namespace(self, selection: Kubernetes, searched: str) -> None:
        """
        Check that the selected Kubernetes namespaces exist in etcd now.

        :raises Failed: one of them does not.
        """
        for name, key in zip(selection.namespaces, selection.own_keys, strict=True):
            if await self.client.get(key) is None:
                raise Failed(f"no namespace {name.decode()} was found {searched}")

    async def value(
        self, key: bytes, wanted: int | datetime, generation: int | None
    ) -> tuple[bytes | None, Past]:
        """A key's past value (None if it did not exist), and where that was read."""
        selection = Selection(key, is_prefix=False)
        state = PastStates()
        past = await self.read_past(selection, wanted, generation, state)
        return state.past_value(key), past


def with_session(
    path: str | None,
    opening: KeyOptions,
    work: Callable[[Session], Awaitable[None]],
    *,
    needs_cluster: bool = True,
) -> None:
    """
    Run a coroutine with connections to etcd and the backups, and turn its errors into
    command failures.

    :param path: the configuration file.
    :param opening: the options with the keys for reading backups.
    :param needs_cluster: if false, go on with the backups alone when etcd is
        unavailable.
    """
    configuration = load_or_refuse(file_or_default(path), needs.UNDO).configuration
    on_disk = read_identity(f"{configuration.data_dir}/e2d")

    async def run(pool: SnapshotThreads, client: EtcdClient) -> None:
        cluster = backups = store = None
        if configuration.snapshot.file is not None:
            store = make_store(configuration, pool.run)
        clock = pool.reactor
        data_dir = None if configuration.is_agent else configuration.data_dir
        limit = PageLimit(clock, client, data_dir, print_note)
        try:
            serving = await look_at_cluster(clock, client, progress_bar, on_disk, limit)
            if configuration.is_agent and store is not None:
                serving = await _recognized(serving, store)
            cluster = serving
        except (EtcdUnavailable, Failed) as error:
            if needs_cluster or store is None:
                raise
            reason = str(error)
            if on_disk is None and _lacks_certificate(configuration):
                reason = "this machine has no certificate for etcd"
            echo("warning: only the backups are read: " + reason, err=True)
        if store is not None:
            fetcher = await make_fetcher(
                configuration, opening, pool, store, only_to_open=True
            )
            backups = Backups(
                clock=pool.reactor,
                fetcher=fetcher,
                progress=progress_bar,
                cluster=cluster,
            )
        quota = configuration.etcd.quota_backend_bytes
        peers = peers_of(configuration)(pool.reactor, pool.threads)
        session = Session(
            clock=pool.reactor,
            client=client,
            cluster=cluster,
            backups=backups,
            quota=Quota(
                pool.reactor, client, peers, quota, configuration.is_agent, print_note
            ),
        )
        try:
            await work(session)
        finally:
            await peers.close()

    with_etcd(configuration, lambda pool, client: _explained(run(pool, client)))


def _lacks_certificate(configuration: Configuration) -> bool:
    """Whether a node's certificate was never issued here, as on a laptop."""
    tls = None if configuration.is_agent else client_tls(configuration)
    if tls is None or tls.fallback is None:
        return False
    can_look = os.access(os.path.dirname(tls.fallback[1]), os.X_OK)
    paths = filter(None, (tls.cert, tls.key, *tls.fallback))
    return can_look and not any(map(os.path.lexists, paths))


async def _recognized(cluster: ServingCluster, store: ISnapshotStore) -> ServingCluster:
    """
    Identify a backup agent's cluster by the backups in the store, since an agent keeps
    no record on its disk.
    """
    try:
        stored = await recognize(cluster.client, store)
    except StoreError as error:
        if cluster.folder is None:
            raise
        print_note(f"cannot check that the backups are from this cluster: {error}")
        return cluster
    if stored is None or (cluster.folder and cluster.folder.lineage == stored.lineage):
        return cluster
    return evolve(cluster, folder=stored)  # a client has deleted the lineage key


async def _explained(work: Awaitable[None]) -> None:
    try:
        with store_errors():
            await work
    except UndoError as error:
        raise Failed(str(error)) from None
    except BrokenPipeError:
        raise
    except (sqlite3.OperationalError, OSError) as error:
        raise Failed(
            f"cannot write the output, or a temporary file in {scratch_directory()}:"
            f" {error}; to use another directory, set TMPDIR"
        ) from None
