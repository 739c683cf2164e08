"""The two sources of the past values of keys: the running cluster and the backups."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import AsyncIterator, Callable, Sequence
from functools import partial
from operator import attrgetter
from os import SEEK_END

from attrs import define, evolve, field, frozen

from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater

from e2d.archive.bbolt.reader import BboltError, Read, open_database
from e2d.archive.cluster_choice import Histories
from e2d.archive.errors import ArchiveError
from e2d.archive.names import ClusterFolder
from e2d.archive.rows import Selection, changes_in, compacted_revision
from e2d.cluster.etcd_keys import LINEAGE, read_keys
from e2d.etcd.client.etcd_client import EtcdClient
from e2d.etcd.data.records import is_own_folder
from e2d.etcd.key_scan import KeyScan
from e2d.etcd.page_limit import PageLimit
from e2d.interfaces import KeyValue
from e2d.interfaces.progress import ShowProgress, no_progress
from e2d.model import ClusterID, Revision
from e2d.model.changes import Change
from e2d.snapshots.reading.choosing import Backup
from e2d.snapshots.reading.cluster_state import folder_of
from e2d.snapshots.reading.contents import answer
from e2d.snapshots.reading.outline import catalogue_in
from e2d.snapshots.restoring.fetching import SnapshotFetcher
from e2d.support.files import reader_of
from e2d.undo.kubernetes.keys import Kubernetes
from e2d.undo.temporary_files import (
    UndoError,
    adding,
    reporting,
    require_space_and,
    scratch_file,
)

type TakeKeys = Callable[[Sequence[KeyValue], Sequence[KeyValue]], None]
"""A callback that receives the past and the present keys of one range."""

PAGE_KEYS = 64
"""
The maximum number of keys that one request reads from etcd, unless its database file
shows that more are safe.

Each value may have a megabyte, and etcd and gRPC 1.51 hold a whole response in memory
even if it is refused.
"""

READS_AT_ONCE = 4
"""The number of concurrent reads of single keys; etcd has other clients too."""

_BYTES_AT_ONCE = 1024 * 1024
_MANY_NEW_KEYS_FACTOR = 2
_KEY = attrgetter("key")


@frozen(kw_only=True)
class ServingCluster:
    """
    A connection to this node's etcd member, with its state when the command began.

    The methods raise `EtcdError`.

    :param folder: the cluster's folder in the snapshot store; None if no e2d has given
        the cluster a lineage.
    :param skips_present: whether `read` fetches only the past values of the keys with a
        prefix, and not their current values.
    """

    clock: IReactorTime
    client: EtcdClient
    progress: ShowProgress
    revision: int
    raft_term: int
    cluster_id: ClusterID
    folder: ClusterFolder | None
    limit: PageLimit | None
    skips_present: bool = False

    @property
    def generation(self) -> int:
        """The cluster's generation; 1 if it is not known."""
        return 1 if self.folder is None else self.folder.generation

    async def read(
        self, selection: Selection, revision: int | None, take: TakeKeys
    ) -> None:
        """
        Read the selected keys now, and at a revision if given; pass both to ``take``.
        """
        key = selection.key
        at = None if revision is None else Revision(revision)
        if isinstance(selection, Kubernetes) and selection.namespaces:
            await self._read_namespaces(selection, at, take)
            return
        if not selection.is_prefix:
            then = () if at is None else (await self.client.page(key, b"", 1, at)).items
            take(then, (await self.client.page(key, b"", 1, None)).items)
            return
        past = KeyScan(self.clock, self.client, key, at, PAGE_KEYS, self.limit)
        present = KeyScan(self.clock, self.client, key, None, PAGE_KEYS, self.limit)
        # The past comes first: it is read linearizably.
        then = () if at is None else await _next_keys(past)
        now = () if self.skips_present else await _next_keys(present)
        done = 0
        with self.progress("reading", past.total + present.total) as show:
            # A compaction may end the past, so it does not wait for many new keys.
            while then and present.total > _MANY_NEW_KEYS_FACTOR * past.total:
                take(then, ())
                done += len(then)
                show(done)
                then = await _next_keys(past)
            while then or now:
                last = min(items[-1].key for items in (then, now) if items)
                old = bisect_right(then, last, key=_KEY)
                new = bisect_right(now, last, key=_KEY)
                take(then[:old], now[:new])
                done += old + new
                show(done)
                if then:
                    then = then[old:] or await _next_keys(past)
                if now:
                    now = now[new:] or await _next_keys(present)

    async def _read_namespaces(
        self, cluster: Kubernetes, at: Revision | None, take: TakeKeys
    ) -> None:
        """
        Read only the selected namespaces' ranges in each Kubernetes resource.

        That spares etcd from reading all other objects.
        """
        resources = [
            part for when in {at, None} async for part in self._parts(cluster, when)
        ]
        whole = {prefix for prefix, is_whole in resources if is_whole}
        prefixes = whole | {
            prefix + name + b"/"
            for prefix, _ in resources
            for name in cluster.namespaces
            if prefix not in whole
        }
        parts = [Selection(prefix, is_prefix=True) for prefix in prefixes]
        if not cluster.is_wide:
            parts += [Selection(key, is_prefix=False) for key in cluster.own_keys]
        quiet = evolve(self, progress=no_progress)
        with self.progress("reading", len(parts)) as show:
            for done, part in enumerate(parts, 1):
                await quiet.read(part, at, take)
                show(done)

    async def _parts(
        self, cluster: Kubernetes, at: Revision | None
    ) -> AsyncIterator[tuple[bytes, bool]]:
        """
        Yield each Kubernetes resource's key prefix, and whether all of it is selected.

        Only one key of each resource is read.
        """
        start = cluster.key
        end = start[:-1] + b"0"  # the byte after a slash
        while items := (await self.client.page(start, end, 1, at)).items:
            start = items[0].key + b"\0"
            if place := cluster.place(items[0].key):
                start = cluster.key + place.resource + b"0"
                yield start[:-1] + b"/", cluster.has_all(place)


async def _next_keys(scan: KeyScan) -> tuple[KeyValue, ...]:
    """
    Read the next non-empty page of a scan of etcd's keys; empty after the last page.
    """
    while page := await scan.next_page():
        if page.items:
            return page.items
    return ()


async def look_at_cluster(
    clock: IReactorTime,
    client: EtcdClient,
    progress: ShowProgress,
    on_disk: ClusterFolder | None = None,
    limit: PageLimit | None = None,
) -> ServingCluster:
    """
    Read the cluster's revision and identity at the start of a command.

    The read is linearizable, so the member then has all earlier writes.

    :param on_disk: the cluster's identity as recorded on this node's disk. It is needed
        because a client may have changed the etcd key that holds the identity.
    :raises EtcdError: etcd does not serve.
    """
    page = await client.page(LINEAGE, b"", 1, None)
    keys = read_keys((item.key, item.value) for item in page.items)
    status = await client.status()
    folder = folder_of(keys, status)
    unnamed = ClusterFolder(lineage="", generation=1, cluster_id=status.cluster_id)
    return ServingCluster(
        clock=clock,
        client=client,
        progress=progress,
        revision=page.revision,
        raft_term=status.raft_term,
        cluster_id=status.cluster_id,
        folder=folder if is_own_folder(on_disk, folder or unnamed) else on_disk,
        limit=limit,
    )


@define(eq=False, kw_only=True)
class Backups:
    """
    Reads the past values of etcd's keys from the snapshot store.

    The methods raise `StoreError`, `ArchiveError` and `UndoError`.

    :param cluster: the running etcd cluster; None if it does not serve.
    """

    clock: IReactorTime
    fetcher: SnapshotFetcher
    progress: ShowProgress
    cluster: ServingCluster | None
    _histories: Histories | None = field(default=None, init=False)
    _are_own: bool = field(default=False, init=False)

    async def ask[T](self, question: Callable[[Histories], T]) -> T:
        """Run a query on the backups. The store is searched only once for a command."""
        cluster = self.cluster
        if self._histories is None:
            contents = self.fetcher.contents(await catalogue_in(self.fetcher.store))
            self._histories = Histories(contents, cluster.folder if cluster else None)
            self._are_own = not cluster or self._histories.belong_to(cluster.cluster_id)
        if not self._are_own:
            raise UndoError(
                f"{self.fetcher.store.url} has backups of another cluster: give this"
                " cluster's configuration with -c, or a revision that etcd still has"
            )
        return await answer(partial(question, self._histories))

    async def match_cluster(self) -> bool:
        """
        Whether the backups can be trusted to have the same history as the running
        cluster.

        They cannot while the cluster's heartbeat dates from another Raft term, as
        before etcd's start, since etcd's disk may have been rolled back meanwhile.
        """
        cluster = self.cluster
        if cluster is None or (folder := cluster.folder) is None:
            return False
        heartbeat = await self.ask(lambda histories: histories.of(folder).heartbeat)
        return heartbeat is None or heartbeat.raft_term == cluster.raft_term

    async def read(
        self,
        backup: Backup,
        selection: Selection,
        take: Callable[[Sequence[Change]], None],
    ) -> int:
        """
        Fetch a backup, and pass to ``take`` those of its puts and deletes that may
        concern the selected keys, oldest first.

        :return: the revision up to which the backup's history is compacted.
        """
        size = 0 if backup.manifest is None else backup.manifest.snapshot_bytes
        with scratch_file(size) as file:
            with self.progress(f"fetching {backup.title}", size) as show:
                grown = partial(require_space_and, show)  # the change log adds to it
                await self.fetcher.write(backup, file, grown)
            file.flush()
            size = file.seek(0, SEEK_END)
            try:
                with self.progress("reading the backup's keys", size) as show:
                    read = reporting(reader_of(file), adding(show))
                    compacted = await self._walk(read, selection, take)
                    show(size)  # its free pages are not read
            except BboltError as error:
                damaged = f"{backup.title}: the snapshot is damaged: {error}"
                raise ArchiveError(damaged) from None
        return compacted

    async def _walk(
        self, read: Read, selection: Selection, take: Callable[[Sequence[Change]], None]
    ) -> int:
        database = open_database(read, whole=True)
        compacted = compacted_revision(database)
        batch = []
        size = 0
        for change in changes_in(database, selection.key):
            batch.append(change)
            size += len(change.row)
            if size >= _BYTES_AT_ONCE:
                take(batch)
                batch = []
                size = 0
                await deferLater(self.clock, 0)  # for Ctrl-C
        take(batch)
        return compacted
