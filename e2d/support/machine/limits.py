"""The service that measures this machine's resources for `e2d.status.limits`."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import partial

from attrs import define, evolve, field

from e2d.config.configuration import Configuration
from e2d.interfaces import IDaemonReactor
from e2d.model.limits import Usage
from e2d.status.report import Report
from e2d.support.files import RunInPool, etcd_directories
from e2d.support.machine.threads import SnapshotThreads
from e2d.support.machine.usage import aside_usage, disk_usage, process_usage
from e2d.support.services import InterruptibleService, ResourceService
from e2d.support.tree import Feature

MEASURE_SECONDS = 60.0


@define(eq=False, repr=False, kw_only=True)
class UsageWatch(InterruptibleService):
    """
    Measures in a thread once a minute. A disk that hangs holds only that one thread.

    :ivar usage: the tightest limit of each resource at the last measurement.
    """

    retry_seconds = MEASURE_SECONDS
    _run_in_pool: RunInPool
    _measure: Callable[[], Iterable[Usage]]
    usage: tuple[Usage, ...] = field(default=(), init=False)

    async def _turn(self) -> float:
        tightest: dict[str, Usage] = {}
        for usage in await self._run_in_pool(lambda: list(self._measure())):
            if usage.ratio > tightest.setdefault(usage.name, usage).ratio:
                tightest[usage.name] = usage
        self.usage = tuple(tightest.values())
        return MEASURE_SECONDS


@define(eq=False, repr=False, kw_only=True)
class _Limits(Feature):
    _watches: Sequence[UsageWatch]

    def report(self, report: Report) -> Report:
        measured = (usage for watch in self._watches for usage in watch.usage)
        return evolve(report, limits=(*report.limits, *measured))


def make_limits(reactor: IDaemonReactor, configuration: Configuration) -> Feature:
    """Create the feature that measures the machine of a node or an agent."""
    data_dir = os.path.abspath(configuration.data_dir)
    backups = configuration.snapshot
    stores = {
        kind: url.removeprefix("file://")
        for kind, url in (("store", backups.file), ("copy", backups.copy.file))
        if url and url.startswith("file://")
    }
    pool = SnapshotThreads(reactor)
    watch = partial(UsageWatch, clock=reactor, run_in_pool=pool.run)
    watches = {"machine": watch(measure=partial(_machine_usage, data_dir))}
    if stores:  # separately, since a network file system may hang
        watches["stores"] = watch(measure=partial(store_usage, data_dir, stores))
    threads = ResourceService(pool.threads.start, pool.stop)
    return _Limits(
        children={"threads": threads, **watches}, watches=list(watches.values())
    )


def _machine_usage(data_dir: str) -> Iterator[Usage]:
    yield from _once_a_disk(("disk", path) for path in etcd_directories(data_dir))
    yield from aside_usage(data_dir)
    yield from process_usage()


def store_usage(data_dir: str, stores: Mapping[str, str]) -> list[Usage]:
    """Measure the stores' disks, except that of the data directory. Blocks."""
    directories = [  # a URL may name a file, beside which the backups are
        (kind, path if os.path.isdir(path) else os.path.dirname(path))
        for kind, path in stores.items()
    ]
    measured = _once_a_disk([("disk", data_dir), *directories])
    return [usage for usage in measured if usage.path != data_dir]


def _once_a_disk(directories: Iterable[tuple[str, str]]) -> Iterator[Usage]:
    devices = set()
    for kind, path in directories:
        with suppress(OSError):
            if (device := os.stat(path).st_dev) not in devices:
                devices.add(device)
                yield from disk_usage(kind, path)
