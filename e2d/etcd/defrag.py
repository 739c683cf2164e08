"""Defragments the database of this node's etcd, online or offline."""

from __future__ import annotations

import os
from collections import Counter
from collections.abc import AsyncIterator, Callable, Iterable, Sequence
from contextlib import asynccontextmanager, suppress
from functools import partial

from attrs import define, field

from twisted.logger import Logger
from zope.interface import implementer

from e2d.cluster.etcd_keys import PREFIX
from e2d.etcd.client.etcd_client import EtcdClient
from e2d.etcd.data.disk import free_bytes, fullest_disk
from e2d.etcd.process.supervisor import EtcdSupervisor
from e2d.interfaces import EtcdError, IDefragmenter, IEtcdTools, JobFailed
from e2d.model.maintenance import Space
from e2d.support.files import RunInPool

_TEMPORARY_PREFIX = "db.tmp"
"""
The name prefix of the database's temporary copy during a defragmentation.

See ``defrag`` in etcd's ``backend/backend.go``.
"""

_RECEIVED_PREFIX = "tmp"
"""The prefix of an arriving snapshot: ``SaveDBFrom`` in etcd's ``snap/db.go``."""

_LEAST_COPY_BYTES = 1024 * 1024
"""Less is no progress: a transfer that stalls starts a new file again and again."""


@implementer(IDefragmenter)
@define(eq=False, repr=False, kw_only=True)
class Defragmenter:
    """
    Defragments this node's member, through etcd's API or with etcd's offline tool.

    :param tools: makes etcd's offline tools, for the configuration as it is now.
    :param in_window: returns whether it is the time for maintenance.
    :ivar counts: the defragmentations that have succeeded, ``online`` and ``offline``.
    """

    _data_dir: str
    _server: EtcdSupervisor
    _client: EtcdClient
    _tools: Callable[[], IEtcdTools]
    _run_in_pool: RunInPool
    _in_window: Callable[[], bool]
    _log: Logger = field(factory=Logger)
    counts: Counter[str] = field(factory=Counter, init=False)
    _running: int = field(default=0, init=False)
    _copies: dict[str, int] = field(factory=dict, init=False)

    @property
    def _snap_directory(self) -> str:
        """The directory of etcd's database and its temporary copy; may be a mount."""
        return os.path.join(self._data_dir, "member", "snap")

    async def space(self) -> Space:
        """
        Gather what decides whether etcd can be defragmented now, such as the free disk
        space and the quota.
        """
        snap = self._snap_directory
        free, copies, fullest = await self._run_in_pool(
            lambda: (free_bytes(snap), _copies(snap), fullest_disk(self._data_dir))
        )
        before, self._copies = self._copies, copies
        return Space(
            quota_bytes=self._server.running_quota_bytes(),
            free_bytes=free,
            leftover_bytes=sum(copies[path] for path in _leftovers(copies)),
            copies_database=any(
                size > max(before.get(path, 0), _LEAST_COPY_BYTES)
                for path, size in copies.items()
            ),
            snapshot_open=self._client.snapshot_open,
            defragmenting=self._running > 0,
            in_window=self._in_window(),
            fullest=fullest,
        )

    async def offline_problem(self) -> str | None:
        """The reason why etcd cannot be stopped and defragmented; None if it can."""
        running = (await self._client.status()).version
        try:
            installed = await self._tools().check(running)
        except JobFailed as error:
            return str(error)
        if running.partition("-")[0] != str(installed):
            return f"a restart would replace etcd {running} with {installed}"
        return await self._server.restart_problem()

    async def online(self) -> None:
        """
        Defragment the running etcd through its API, and delete leftover temporary
        copies of the database.
        """
        async with self._working("online"):
            await self._remove_leftovers_online()
            try:
                await self._client.defragment()
            except EtcdError:
                with suppress(EtcdError):
                    await self._remove_leftovers_online()
                raise

    async def offline(self) -> None:
        """
        Defragment the stopped etcd's database with etcd's offline tool, and delete
        leftover temporary copies.
        """
        async with self._working("offline"):
            await self._remove(await self._list())
            try:
                await self._tools().defragment(self._data_dir)
            finally:
                await self._remove(await self._list())

    @asynccontextmanager
    async def _working(self, mode: str) -> AsyncIterator[None]:
        self._running += 1
        try:
            yield
        finally:
            self._running -= 1
        self.counts[mode] += 1

    async def _remove_leftovers_online(self) -> None:
        # etcd exits if its copy vanishes. But it answers no read while it writes one.
        paths = await self._list()
        if paths:
            await self._client.get_serializable(PREFIX)
            await self._remove(paths)

    async def _list(self) -> Sequence[str]:
        return _leftovers(
            await self._run_in_pool(lambda: _copies(self._snap_directory))
        )

    async def _remove(self, paths: Sequence[str]) -> None:
        for path in paths:
            with suppress(OSError):  # etcd deletes it at its next start
                await self._run_in_pool(partial(os.unlink, path))
                self._log.info(
                    "Deleted {path}, left by a defragmentation that did not finish",
                    path=path,
                )


def _leftovers(paths: Iterable[str]) -> list[str]:
    """The temporary files that are from a defragmentation."""
    return [
        path for path in paths if os.path.basename(path).startswith(_TEMPORARY_PREFIX)
    ]


def _copies(directory: str) -> dict[str, int]:
    """The temporary files beside etcd's database, with the bytes that each takes."""
    try:
        with os.scandir(directory) as entries:
            return {
                entry.path: entry.stat().st_blocks * 512
                for entry in entries
                if entry.name.startswith((_TEMPORARY_PREFIX, _RECEIVED_PREFIX))
            }
    except OSError:
        return {}
