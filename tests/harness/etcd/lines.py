"""Repeats tests for each release line of etcd that this machine has."""

from __future__ import annotations

import os
import re
import sys
from collections.abc import Callable, Mapping, Sequence
from functools import cache, wraps
from typing import Any, Protocol
from zlib import crc32

from twisted.trial.unittest import SkipTest

from tests.harness.etcd.etcds import EtcdLine, find_lines
from tests.options import LONG

__all__ = [
    "Line",
    "line_at_hand",
    "newest",
    "number",
    "on_each",
    "on_each_line",
    "on_newest_line",
]


BUILT = "3.7"
"""What ``scripts/fetch-etcd`` builds: no test is skipped for want of it."""

ONLY_LONG = "3.6"
"""CI has no time for a fourth line."""

NO_ETCD = "no etcd: put one on PATH, or run scripts/fetch-etcd"


class Line(Protocol):
    """A release line of a program that tests run, if it is at hand."""

    @property
    def suffix(self) -> str:
        """For names of tests: ``3_5``."""

    @property
    def missing(self) -> str | None:
        """Why tests of this line are skipped."""


@cache
def lines() -> tuple[EtcdLine, ...]:
    """
    The lines to test, oldest first.

    ``E2D_ETCD_LINES``, such as ``3.4 3.5``, leaves the others out.
    """
    wanted = os.environ.get("E2D_ETCD_LINES", "").split()
    every = find_lines()
    if unknown := set(wanted) - set(every):
        sys.exit(f"E2D_ETCD_LINES has {min(unknown)}: choose from {' '.join(every)}")
    if not wanted and BUILT in every and not LONG:
        wanted = [name for name in every if name != ONLY_LONG]
    found = [each for each in every.values() if not wanted or each.name in wanted]
    _say_which(found, every)
    return tuple(sorted(found, key=number))


def _say_which(found: list[EtcdLine], every: Mapping[str, EtcdLine]) -> None:
    """For who reads the results: what they are about, and what they are not."""
    for each in found:
        _say(each.missing or f"etcd {each.version} from {each.directory} is tested")
    for each in every.values():
        if each not in found:
            _say(f"etcd {each.name} is left out: it is not in E2D_ETCD_LINES")
    if BUILT not in every:
        _say(
            f"no etcd {BUILT}: no distribution has it; with Go on PATH"
            " make programs builds it"
        )


def _say(line: str) -> None:
    print(f"lines: {line}", file=sys.stderr, flush=True)  # noqa: T201


def number(line: EtcdLine) -> tuple[int, ...]:
    """``(3, 5)``."""
    return tuple(map(int, line.name.split(".")))


def newest() -> EtcdLine:
    """The newest line that is at hand. Without any etcd, the test is skipped."""
    if not _at_hand():
        raise SkipTest(NO_ETCD)
    return _at_hand()[-1]


def _at_hand() -> list[EtcdLine]:
    return [line for line in lines() if line.missing is None]


def line_at_hand(name: str) -> EtcdLine:
    """A line that a test needs: it is skipped without."""
    found = [line for line in _at_hand() if line.name == name]
    if not found:
        raise SkipTest(f"no etcd {name}")
    return found[0]


def on_each_line[C: type](cls: C) -> C:
    """
    Make of each ``test_x(self, etcd)`` one ``test_x_3_5(self)`` a line.

    For what depends on etcd's version: its flags, answers, messages and files.
    """
    return on_each(lines(), cls)


def on_newest_line[C: type](cls: C) -> C:
    """
    As ``on_each_line``, but for the newest alone.

    ``E2D_LONG`` spreads such classes over all lines: the name of each chooses one.
    """
    at_hand = _at_hand()
    if not at_hand:
        cls.skip = NO_ETCD
        return cls
    if not LONG:
        return on_each([newest()], cls)
    # A system test keeps its line when it moves to another folder.
    module = re.sub(r"^tests\.system\.\w+", "tests.system", cls.__module__)
    chosen = crc32(f"{module}.{cls.__name__}".encode()) % len(at_hand)
    return on_each([at_hand[chosen]], cls)


def on_each[C: type](every: Sequence[Line], cls: C) -> C:
    """Make of each ``test_x(self, line)`` one ``test_x_3_5(self)`` a line."""
    for name in [each for each in vars(cls) if each.startswith("test")]:
        method = getattr(cls, name)
        delattr(cls, name)
        for each in every:
            setattr(cls, f"{name}_{each.suffix}", _on(method, each))
    return cls


def _on(method: Callable[[Any, Any], object], line: Line) -> Callable[[Any], object]:
    @wraps(method)
    def test(self: Any) -> object:  # noqa: ANN401 - whichever test case
        if line.missing is not None:
            raise SkipTest(line.missing)
        return method(self, line)

    return test
