"""Samples the size of etcd's database for `e2d.cluster.maintenance.growth`."""

from __future__ import annotations

from collections.abc import Callable

from attrs import define, field

from e2d.cluster.maintenance.defrag import in_use
from e2d.cluster.maintenance.growth import SAMPLE_SECONDS, Growth, Sample
from e2d.cluster.observation import Observation
from e2d.interfaces import ILoop
from e2d.status.space_status import space_warning
from e2d.status.warnings import StatusWarning
from e2d.support.services import InterruptibleService


@define(eq=False, repr=False, kw_only=True)
class GrowthWatch(InterruptibleService):
    """
    Samples the bytes in use in etcd's database, to track its growth.

    It reads the control loop's last observation, and so asks etcd nothing.

    :param compaction_interval: returns the seconds between two compactions.
    :param quota_bytes: returns etcd's quota; 0 or less if it has none or is not known.
    """

    _loop: ILoop
    _compaction_interval: Callable[[], float]
    _quota_bytes: Callable[[Observation], int]
    growth: Growth = field(factory=Growth, init=False)

    def warning(self) -> StatusWarning | None:
        """The warning that the database is nearly full, or soon will be."""
        if (last := self._loop.last_situation()) is None:
            return None
        return space_warning(
            last, self.growth, compacts=self._compaction_interval() > 0
        )

    async def _turn(self) -> float:
        last = self._loop.last_situation()
        observation = None if last is None else last.observation
        quota_bytes = 0 if observation is None else self._quota_bytes(observation)
        if observation and observation.status and quota_bytes > 0:
            sample = Sample(observation.now, in_use(observation.status))
            self.growth.add(sample, quota_bytes, self._compaction_interval())
        return SAMPLE_SECONDS
