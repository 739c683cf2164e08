"""
Marks the stores that the cluster has left. See `e2d.snapshots.reading.left_mark`.

Note [Who has left]
-------------------
A node's own configuration proves nothing: it may be outdated or mistyped, and the node
may be a copy of a cluster that still uses the former store. So a node compares both
stores twice. It writes the mark only if the cluster's heartbeat has moved in the new
store, names a snapshot that is there, and no heartbeat has moved in the former store.
A former store that is ahead is never marked: this cluster may be an old disk image.
The node records that, because its own revision may overtake the store's later.

If both keep moving, the node forgets the former store. Otherwise a staging cluster
would mark production's store months later, just when production is lost. For the same
reason every node does this at once, and not only when it becomes the writer.
"""

from __future__ import annotations

import json
import os
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from functools import partial
from typing import NamedTuple

from attrs import asdict, define, evolve, field, fields_dict

from twisted.internet.defer import Deferred, succeed
from twisted.logger import Logger

from e2d.advice.masking import without_query
from e2d.advice.problem import Problem
from e2d.archive.errors import ArchiveError
from e2d.archive.manifest import ClusterHeartbeat
from e2d.archive.names import LEFT_MARK, ClusterFolder, SnapshotName
from e2d.cluster.backups.inventory import Inventory
from e2d.cluster.etcd_keys import same_stores
from e2d.cluster.recovery.watching import HEARTBEAT_SECONDS
from e2d.config.sections.snapshot import (
    S3Options,
    ServerEncryption,
    store_id,
)
from e2d.formats import fields as check
from e2d.interfaces import ISnapshotStore, StoreError
from e2d.model.codes import Code
from e2d.snapshots.reading.backup_store import BackupStore
from e2d.snapshots.reading.before_start import Heartbeats, StoreSurvey, beats_of
from e2d.snapshots.reading.encryption_keys import SnapshotKeys
from e2d.snapshots.reading.left_mark import LeftMark
from e2d.snapshots.stores.objects import read_document
from e2d.snapshots.stores.stalls import StallWatch
from e2d.snapshots.writing.heartbeats import POLL_SECONDS, STALL_SECONDS
from e2d.snapshots.writing.pruning import is_whole
from e2d.status.warnings import StatusWarning
from e2d.support.files import RunInPool, read_json, write_file
from e2d.support.services import InterruptibleService

WATCH_SECONDS = 3 * HEARTBEAT_SECONDS
"""Seconds between two comparisons of the stores."""

_IDLE_SECONDS = 3600.0

_MAX_RECORD_BYTES = 64 * 1024

_NOT_MARKED = (
    "cannot mark the former snapshot store as left: {}; nodes with the old"
    " configuration might restore outdated data from it"
)

type _Addresses = dict[str, object]
"""The address of each store as JSON, by `store_id`; None for an unknown address."""


class _Unknown(StoreError):
    """The address of a former store is not on record."""


class _Ahead(StoreError):
    """A former store has newer data than this cluster. The argument is its URL."""


class _Look(NamedTuple):
    """
    The heartbeats of both stores at one comparison.

    :param is_shared: whether both had moved since the comparison before.
    """

    own: str
    former: Mapping[str, str]
    is_shared: bool = False


@define(eq=False, repr=False, kw_only=True)
class FormerStores(InterruptibleService):
    """
    Remembers the cluster's store on disk, and marks it once the cluster uses another.

    :param path: the file that lists the stores that were used, and are not marked.
    :param store: the configured store.
    :param url: its URL as configured, which may have a secret query.
    :param s3: its settings.
    :param open_store: makes a store from its URL and settings.
    :param unmounted: returns why a URL's disk seems not to be mounted, or None. Blocks.
    :param inventory: returns the cluster's inventory; None if it is not known.
    :param gateways: returns the digests of the addresses that lead to one store.
    :param run_in_pool: runs calls that may hang.
    """

    retry_seconds = WATCH_SECONDS
    _path: str
    _store: ISnapshotStore
    _url: str
    _s3: S3Options
    _open_store: Callable[[str, S3Options], ISnapshotStore]
    _unmounted: Callable[[str], str | None]
    _inventory: Callable[[], Inventory | None]
    _gateways: Callable[[], tuple[str, ...]]
    _run_in_pool: RunInPool
    _log: Logger = field(factory=Logger)
    _looks: dict[str, _Look] = field(factory=dict, init=False)
    _problems: list[StatusWarning] = field(factory=list, init=False)
    _stalls: StallWatch | None = field(default=None, init=False)

    def warnings(self) -> Iterator[StatusWarning]:
        """Yield a warning for each mark that cannot be written or removed."""
        hangs = self._stalls and self._stalls.problem
        yield from [self._not_marked(hangs)] if hangs else self._problems

    def _not_marked(self, error: Exception | Problem) -> StatusWarning:
        problem = error if isinstance(error, Problem) else Problem.of(error)
        text = _NOT_MARKED.format(problem.text)
        remedy = (
            f"delete {self._path} if this cluster is a copy whose original uses that"
            " store, or if that store is gone for good, or is the present one at"
            " another address; otherwise "
        )
        if isinstance(error, _Ahead):
            text = f"the former snapshot store {error} has newer data than this"
            text += " cluster had when it left, so it is not marked as left"
            remedy = (
                "check whether this cluster was started from outdated disks, and keep"
                f" that store if you need its data; then delete {self._path}"
            )
        elif isinstance(error, _Unknown):
            remedy += f"first write {LEFT_MARK} into that store by hand"
        else:
            remedy += problem.remedy or "make the store writable"
        return StatusWarning(Code.NOT_MARKED, text, remedy=remedy)

    def stopService(self) -> Deferred[None]:
        """Stop. A call in progress is cancelled, not awaited: the store may hang."""
        super().stopService()  # type: ignore[unused-awaitable]
        return succeed(None)

    async def _turn(self) -> float:
        if (inventory := self._inventory()) is None:
            return self._repeater.rest(POLL_SECONDS)
        own = store_id(self._url, self._s3)
        same = same_stores(own, self._gateways())
        if gets_backups := inventory.store in same:
            inventory = evolve(inventory, store=own)
        try:
            stores = await self._run_in_pool(partial(self._remember, inventory, own))
            formers = sorted(stores.keys() - {own}) if gets_backups else []
            problems = await self._settle_all(formers, same, stores, inventory)
        except (OSError, ValueError) as error:
            self._problems = [self._not_marked(Problem(f"{self._path}: {error}"))]
            return WATCH_SECONDS
        if gets_backups:
            problems += await self._remove_own_mark()
        self._problems = problems
        is_settled = gets_backups and len(stores) == 1 and not problems
        return _IDLE_SECONDS if is_settled else WATCH_SECONDS

    async def _settle_all(
        self,
        formers: list[str],
        same: set[str],
        stores: _Addresses,
        inventory: Inventory,
    ) -> list[StatusWarning]:
        """
        Settle each former store, update the record, and return the warnings.

        :param same: the addresses that seem to lead to the present store. They are
            compared too if they answer, since that store may have been a replica.
        """
        problems = []
        for former in formers:
            before, address = dict(stores), stores[former]
            try:
                if await self._settle(former, address, inventory.folder):
                    del stores[former]
            except (StoreError, ArchiveError) as error:
                if former in same and not isinstance(error, _Ahead):
                    del stores[former]
                else:
                    problems.append(self._not_marked(error))
                if isinstance(error, _Ahead) and isinstance(address, dict):
                    stores[former] = address | {"ahead": True}
            if stores != before:
                await self._run_in_pool(partial(self._save, inventory, stores))
        return problems

    def _remember(self, inventory: Inventory, own: str) -> _Addresses:
        """Read the record, and add the store that the cluster uses. Blocks."""
        record = check.Fields(read_json(self._path, _MAX_RECORD_BYTES) or {})
        known: _Addresses = {}
        if record.document.get("lineage") == inventory.folder.lineage:
            known = record.required("stores", check.typed(dict, "a JSON object"))
        stores = dict(known) or {inventory.store: None}
        if inventory.store == own:
            s3 = asdict(self._s3) | {"sse": self._s3.sse and self._s3.sse.value}
            url = self._url  # without its query, it may name another place
            stores[own] = {"file": url, "s3": s3} if url == without_query(url) else None
        if stores != known:
            self._save(inventory, stores)
        return stores

    def _save(self, inventory: Inventory, stores: _Addresses) -> None:
        if os.path.isdir(os.path.dirname(self._path)):  # else the disk has vanished
            record = {"lineage": inventory.folder.lineage, "stores": stores}
            write_file(self._path, json.dumps(record, indent=1).encode() + b"\n")

    async def _settle(self, key: str, address: object, folder: ClusterFolder) -> bool:
        """Compare a former store with this one; return whether it can be forgotten."""
        before = self._looks.pop(key, None)  # an outage may stop any heartbeat
        if (own := await self._own_heartbeat(folder)) is None:
            return False
        former = self._open_store(*_settings_in(address))
        if self._stalls is None or before is None:
            self._stalls = StallWatch(self._clock, former.url, STALL_SECONDS, self._log)
        heartbeats = await self._stalls.wait(self._unmarked_heartbeats(former, folder))
        if heartbeats is None:
            return True
        beats = beats_of(heartbeats)
        if before is None or before.own == own.beat:
            self._looks[key] = _Look(own.beat, beats)
            return False
        if beats != before.former:
            self._looks[key] = _Look(own.beat, beats, is_shared=True)
            if before.is_shared:
                self._log.info("Not marking {url}: it is still in use", url=former.url)
            return before.is_shared
        if _is_ahead(heartbeats, own):
            raise _Ahead(former.url)
        url = without_query(self._store.url)
        mark = LeftMark(file=url, endpoint=self._s3.endpoint, beats=beats)
        self._looks[key] = before  # so that a failure is retried, and keeps its warning
        await self._stalls.wait(former.write(LEFT_MARK, mark.encode()))
        self._log.info("Marked the former snapshot store {url} as left", url=former.url)
        return True

    async def _remove_own_mark(self) -> list[StatusWarning]:
        """Remove a mark that heartbeats have cancelled, in case they are ever lost."""
        try:
            mark = LeftMark.decode(await read_document(self._store, LEFT_MARK))
        except StoreError:  # usually there is none; other warnings are about this store
            return []
        try:
            if mark.beats is not None:
                await self._store.remove(LEFT_MARK)
        except StoreError as error:
            why = Problem.of(error).text
            text = f"cannot remove {LEFT_MARK} from the store that is in use: {why}"
            remedy = f"delete {LEFT_MARK} in {without_query(self._store.url)} by hand"
            return [StatusWarning(Code.NOT_MARKED, text, remedy=remedy)]
        return []

    async def _own_heartbeat(self, folder: ClusterFolder) -> ClusterHeartbeat | None:
        """The heartbeat in the configured store; None unless that has a backup."""
        with suppress(StoreError):  # other warnings are about this store
            heartbeat = await BackupStore(self._store).heartbeat(folder)
            if heartbeat and (name := SnapshotName.parse(heartbeat.snapshot or "")):
                return heartbeat if await is_whole(self._store, name) else None
        return None

    async def _unmarked_heartbeats(
        self, former: ISnapshotStore, folder: ClusterFolder
    ) -> Heartbeats | None:
        """A former store's heartbeats; None if it is marked, or another cluster's."""
        if problem := await self._run_in_pool(partial(self._unmounted, former.url)):
            raise StoreError(problem)
        answer, heartbeats = await StoreSurvey(former, SnapshotKeys()).run()
        lineages = {other.lineage for other in heartbeats}
        if answer.left_for or (lineages and folder.lineage not in lineages):
            return None
        return heartbeats


def _is_ahead(heartbeats: Heartbeats, own: ClusterHeartbeat) -> bool:
    """Whether a store's last generation is later than ours, or has more writes."""
    read = [file.if_valid() for file in heartbeats.values() if file]
    states = [(other.folder.generation, other.revision) for other in read if other]
    generation, revision = max(states, default=(0, 0))
    return generation > own.folder.generation or revision > own.revision


def _settings_in(address: object) -> tuple[str, S3Options]:
    """
    Decode a store's URL and settings.

    :raises StoreError: they are not known, or the store was found to be ahead.
    :raises ValueError: they are damaged.
    """
    if address is None:
        raise _Unknown("this node has no record of its address")
    fields = check.Fields(address)
    url = fields.required("file", check.string)
    if fields.document.get("ahead"):
        raise _Ahead(url)
    given = fields.required("s3", check.typed(dict, "a JSON object"))
    s3 = {name: given.get(name) for name in fields_dict(S3Options)}
    s3["sse"] = s3["sse"] and ServerEncryption(s3["sse"])
    return url, S3Options(**s3)
