"""Computes latencies from the Prometheus histograms in etcd's metrics. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from math import inf

from attrs import frozen

type Metrics = Mapping[str, float]
"""The values of one scrape of etcd's metrics, by metric name with labels."""


@frozen
class Histogram:
    """
    The durations that etcd has measured between two scrapes, in seconds.

    :param buckets: how many took at most each bound. The last bound is infinite.
    """

    buckets: Mapping[float, float]
    count: float
    mean: float

    @classmethod
    def between(
        cls, old: Metrics, new: Metrics, name: str, label: str = ""
    ) -> Histogram | None:
        """
        The growth of a histogram between two scrapes; None if nothing was measured.

        :param label: such as ``To="7"``, if the histogram has one.
        """
        start = f'{name}_bucket{{{label},le="' if label else f'{name}_bucket{{le="'
        total = f"{name}_sum{{{label}}}" if label else f"{name}_sum"
        buckets = {
            float(key.removeprefix(start).removesuffix('"}')): value - old.get(key, 0)
            for key, value in new.items()
            if key.startswith(start)
        }
        if (count := buckets.get(inf, 0)) <= 0:
            return None
        total_seconds = new.get(total, 0) - old.get(total, 0)
        return cls(buckets, count, mean=total_seconds / count)

    def share_over(self, seconds: float) -> float:
        """
        The fraction of this histogram's durations that are known to exceed ``seconds``.
        """
        bound = min(bound for bound in self.buckets if bound >= seconds)
        return (self.count - self.buckets[bound]) / self.count

    def upper_bound(self, share: float) -> float:
        """
        The lowest histogram bucket bound that at most this fraction of the durations
        exceeds.

        If that bound is infinite, the sum of all durations is returned.
        """
        bound = min(bound for bound in self.buckets if self.share_over(bound) <= share)
        return bound if bound < inf else self.mean * self.count

    def exceeded_by(self, share: float) -> float:
        """
        The highest bucket bound of the histogram that is exceeded by more than the
        fraction ``share`` of the measured durations; 0 if there is none.
        """
        return max(
            (bound for bound in self.buckets if self.share_over(bound) > share),
            default=0,
        )
