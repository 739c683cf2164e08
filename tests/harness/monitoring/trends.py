"""Figures of a long run: their table, and which of them grow."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from statistics import median

__all__ = ["Sample", "growth", "table"]

Sample = Mapping[str, float]
"""Figures by their names. The first one is the time."""


def table(samples: Sequence[Sample]) -> str:
    """A line for each sample, below the names."""
    names = list(samples[0])
    rows = [names, *([f"{each[name]:.0f}" for name in names] for each in samples)]
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    return "\n".join("  ".join(map(str.rjust, row, widths)) for row in rows)


def growth(samples: Sequence[Sample], allowed: Sample) -> list[str]:
    """
    Compare the last third of a run with the second; the first is the warm-up.

    :param allowed: by how much the median of each figure may rise.
    :return: a line for each figure that rose by more.
    """
    third = len(samples) // 3
    assert third, "the run is too short"
    found = []
    for name, most in allowed.items():
        values = [each[name] for each in samples]
        before, after = median(values[-2 * third : -third]), median(values[-third:])
        if after - before > most:
            found.append(f"{name} rose from {before:.0f} to {after:.0f}")
    return found
