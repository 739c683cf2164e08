"""Computes with etcd's histograms. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from math import inf

from attrs import frozen

Metrics = Mapping[str, float]
"""The values of one scrape, by their names with labels."""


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
        None if nothing was measured.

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
        return cls(buckets, count, (new.get(total, 0) - old.get(total, 0)) / count)

    def share_over(self, seconds: float) -> float:
        """The share that is known to have taken longer, from 0 to 1."""
        bound = min(each for each in self.buckets if each >= seconds)
        return (self.count - self.buckets[bound]) / self.count

    def upper_bound(self, share: float) -> float:
        """The lowest bound that at most this share exceeds, or else the total time."""
        bound = min(each for each in self.buckets if self.share_over(each) <= share)
        return bound if bound < inf else self.mean * self.count

    def exceeded_by(self, share: float) -> float:
        """The highest bound that more than this share has exceeded, or else 0."""
        return max((e for e in self.buckets if self.share_over(e) > share), default=0)
