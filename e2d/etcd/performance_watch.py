"""Feeds `e2d.status.performance` with the metrics of this node's etcd."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from datetime import datetime

from attrs import define

from twisted.logger import Logger

from e2d.formats.histograms import Metrics
from e2d.interfaces import ILoop
from e2d.model import Serving
from e2d.status.performance import METRICS, SAMPLE_SECONDS, Performance
from e2d.support.services import InterruptibleService


@define(eq=False, repr=False, kw_only=True)
class PerformanceWatch(InterruptibleService):
    """
    Samples etcd's metrics, and logs new warnings about its performance.

    It only reports: no decision depends on it.

    :param scrape: returns the metrics with these names, or None.
    :param election_seconds: returns etcd's election timeout.
    """

    retry_seconds = SAMPLE_SECONDS
    _log = Logger()
    _wall_clock: Callable[[], datetime]
    _loop: ILoop
    _scrape: Callable[[Sequence[str]], Awaitable[Metrics | None]]
    _election_seconds: Callable[[], float]
    _performance: Performance
    _has_scraped: bool = False

    async def _turn(self) -> float:
        if (last := self._loop.last_situation()) is None:
            return 1.0
        observation = last.observation
        performance = self._performance
        is_agent = observation.agents is not None
        # Without a daemon's child, another program may be listening on that port.
        runs = is_agent or isinstance(observation.child, Serving)
        metrics = await self._scrape(METRICS) if runs else {}
        if (
            is_agent
            and observation.status
            and metrics is None
            and not self._has_scraped
        ):
            self._log.info("etcd sent no metrics, which the check of its disk needs")
        self._has_scraped |= observation.status is not None
        before = {warning.code for warning in performance.warnings or ()}
        performance.add(metrics, self._clock.seconds(), self._wall_clock())
        performance.judge(observation, last.peers, self._election_seconds())
        for warning in performance.warnings or ():
            if warning.code not in before:
                self._log.warn("{warning}", warning=str(warning))
        return SAMPLE_SECONDS
