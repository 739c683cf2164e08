"""How much a run tests, and how long it waits. See ``docs/internals/testing.rst``."""

from __future__ import annotations

import math
import os
import sys
from contextlib import suppress
from pathlib import Path

__all__ = [
    "CORES",
    "LONG",
    "QUICK",
    "ROUNDS",
    "examples",
    "long",
    "scaled",
    "slow",
    "thorough",
]


_WORDS = {"": 0, "no": 0, "false": 0, "off": 0, "yes": 1, "true": 1, "on": 1}


def _count(name: str) -> int:
    """The whole number in a variable of the environment. "Yes" is 1, and unset is 0."""
    text = os.environ.get(name, "")
    if text.isdecimal():
        return int(text)
    if text.lower() not in _WORDS:
        sys.exit(f"{name}={text} is not understood: use 0 for no, or 1 for yes")
    return _WORDS[text.lower()]


def _time_scale() -> float:
    text = os.environ.get("E2D_TIME_SCALE") or "1"
    try:
        scale = float(text)
    except ValueError:
        scale = math.nan
    if not 1 <= scale <= 100:
        sys.exit(f"E2D_TIME_SCALE={text} is not understood: use a number from 1 to 100")
    return scale


def _cores() -> int:
    cores = len(os.sched_getaffinity(0))
    # A container may have a quota. It is "max" if there is none: see "cpu.max" in
    # Documentation/admin-guide/cgroup-v2.rst of Linux.
    with suppress(OSError, ValueError):
        quota, period = map(int, Path("/sys/fs/cgroup/cpu.max").read_text().split())
        return min(cores, math.ceil(quota / period))
    return cores


def _names_all_tests(argument: str) -> bool:
    return argument == "tests" or Path(os.path.realpath(argument)) == _TESTS


_TESTS = Path(__file__).resolve().parent
_TIME_SCALE = _time_scale()
# No prefix here: e2d warns of an E2D_ variable that it does not know.
_SLOW = _count("SLOW_TESTS") > 0

if any(map(_names_all_tests, sys.argv[1:])):
    # The workers of ``trial --jobs`` inherit the environment, but not the arguments.
    os.environ.setdefault("E2D_QUICK", "1")

CORES = _cores()
"""The number of cores that this process may use."""

ROUNDS = _count("E2D_LONG")
"""The factor for the seeds of the long run, or 0 outside of it."""

LONG = ROUNDS > 0
"""Whether every test runs at its full length."""

QUICK = _count("E2D_QUICK") > 0 and not LONG
"""Whether this is ``make test`` or ``trial tests``."""


def scaled(seconds: float) -> float:
    """
    A time limit for something that must happen, multiplied by ``E2D_TIME_SCALE``.

    Only a failing test waits this long. Do not scale a time that is meant to run out.
    """
    return seconds * _TIME_SCALE


def examples(count: int) -> int:
    """The number of seeds or random examples to try: a tenth in the quick run."""
    return math.ceil(count / 10) if QUICK else count


def long[T](test: T) -> T:
    """Leave a test or a class to the long run."""
    if not LONG:
        test.skip = "a long test: set E2D_LONG=1"  # type: ignore[attr-defined]
    return test


def slow[T](test: T) -> T:
    """Leave a test or a class out of the quick run, unless CI asks for it."""
    if QUICK and not _SLOW:
        test.skip = "a slow test: set SLOW_TESTS=1, as CI does"  # type: ignore[attr-defined]
    return test


def thorough[T](test: T) -> T:
    """Leave a test or a class that computes for seconds out of the quick run."""
    if QUICK:
        test.skip = "computes for seconds: run `make test-full`"  # type: ignore[attr-defined]
    return test
