"""
Runs the backups and their copy for whole days, and checks what the stores keep.

The clock jumps over the time between writes, so a day costs only some dozen ticks.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Callable, Iterable, Iterator
from random import Random
from typing import Any

from e2d.archive.change_log import LogName
from e2d.archive.retention import kept_hours
from e2d.cluster.backups.inventory import Inventory
from e2d.cluster.etcd_keys import INVENTORY
from e2d.config.quantities import DAY
from e2d.snapshots.writing.copy.run import CopyRun
from e2d.snapshots.writing.copy.transfers import Transfers
from simulation.backups.product import Parts, configured
from simulation.backups.questions import Answer, Questions, result_of
from simulation.backups.world import World, date_of
from simulation.snapshot_store import MemorySnapshotStore

__all__ = ["FEW_BACKUPS", "Days"]

_FEW = "retention: {last: 1, hourly: 0, daily: 0}"
FEW_BACKUPS = f"continuous: {{keep: 3h}}, {_FEW}, copy: {{file: 's3://copy/', {_FEW}}}"
"""Settings that keep three daily snapshots and five hours, so that days are cheap."""


async def _at_once[T](function: Callable[[], T]) -> T:
    return function()


class Days:
    """
    One cluster without drills, its store, and the copy of that store.

    :param settings: further keys below ``snapshot``.
    :ivar day: how many days have passed.
    :ivar stores: the content of each, by its name.
    """

    def __init__(self, parts: Parts, settings: str = "") -> None:
        configuration = configured(f"snapshot: {{file: 's3://bucket/', {settings}}}")
        self.world = World(parts, Random(0), ["secret"], configuration, 30 * DAY)
        self.day = 0
        self.stores = {"store": self.world.bucket.content, "copy": {}}
        self._keep = configuration.snapshot.continuous.keep
        self._writes: list[tuple[float, int, bytes]] = []
        self._copy_problems: list[str] = []
        self.world.wait(2.5)

    def pass_day(self, busy_hours: Iterable[int]) -> None:
        """Write in these hours of the next day, and compact."""
        world = self.world
        self.day += 1
        midnight = (self.day - 0.5) * DAY
        life = world.clusters[0].life
        for hour in busy_hours:
            self._jump_to(midnight + hour * 3600)
            value = world.new_value()
            life.become(life.state.written([(b"key", value, 0)]))
            folder = world.clusters[0].daemon.folder
            assert folder is not None
            self._writes.append((world.now + 30, folder.generation, value))
            world.wait(1.1)
        if world.now < midnight:
            self._jump_to(world.now + DAY + 1)
        self._jump_to(world.now + 61)
        life.become(life.state.compacted_at(life.state.revision - 1))

    def _jump_to(self, time: float) -> None:
        self.world.clock.advance(time - self.world.now)
        self.world.wait(1.1)

    def copy(self) -> None:
        """Update the copy, and apply its retention."""
        world = self.world
        source, target = (MemorySnapshotStore(content=e) for e in self.stores.values())
        clock: Any = world.clock
        run = CopyRun(
            transfers=Transfers(source=source, target=target, at_once=1, reactor=clock),
            prune=world.parts.copy_retention(world.configuration, target, _at_once),
        )
        result_of(run.run())
        self._copy_problems = list(map(str, [*run.problems, *run.warnings]))

    def log(self, store: str) -> list[LogName]:
        """The objects of all generations' change logs in one of the `stores`."""
        return sorted(filter(None, map(LogName.parse, self.stores[store])))

    def problems(self) -> Iterator[str]:
        """Yield what the status would warn of."""
        cluster = self.world.clusters[0]
        report, folder = cluster.daemon.report(), cluster.daemon.folder
        assert report.changes is not None
        assert folder is not None
        inventory = Inventory.decode(cluster.life.state.keys[INVENTORY].value, folder)
        problems = (
            inventory.loss if inventory else "there is no inventory",
            report.failure,
            report.problem,
            report.prune_problem,
            report.unrestorable,
            report.changes.problem,
            report.changes.merge_problem,
            *self._copy_problems,
        )
        yield from map(str, filter(None, problems))

    def losses(self) -> Iterator[str]:
        """Restore the first and the last write that must be kept; yield failures."""
        world = self.world
        first = bisect_left(self._writes, (world.now - self._keep,))
        kept = self._writes[first:]
        for name, content in self.stores.items():
            if len(self.log(name)) < min(len(self._writes), kept_hours(self._keep)):
                yield f"the {name} has too few hours of changes"
            ask = Questions(world.parts, content, world.keys)
            for time, generation, value in {*kept[:1], *kept[-1:]}:
                found = ask.restore(date_of(time), generation)
                item = isinstance(found, Answer) and found.state.keys.get(b"key")
                if not item or item.value != value:
                    yield f"the {name} has lost {date_of(time)}: {found}"
