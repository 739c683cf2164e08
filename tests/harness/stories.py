"""Stories: tests that take one cluster through several faults, step by step."""

from __future__ import annotations

import functools
from collections.abc import Callable
from time import perf_counter

from twisted.trial.unittest import FailTest, SkipTest

__all__ = ["step"]


def step[**P, T](method: Callable[P, T]) -> Callable[P, T]:
    """Make a method a step of a story. Its time is printed, and a failure names it."""

    @functools.wraps(method)
    def run(*arguments: P.args, **keywords: P.kwargs) -> T:
        began, verdict = perf_counter(), ""
        try:
            return method(*arguments, **keywords)
        except SkipTest as skip:
            raise SkipTest(f"from step {method.__name__} on: {skip}") from None
        except Exception as error:  # noqa: BLE001 - raised again
            verdict = ", failed"
            failure = FailTest(
                f"in step {method.__name__}: {type(error).__name__}: {error}"
            )
            raise failure.with_traceback(error.__traceback__) from None
        finally:
            took = perf_counter() - began
            print(f"\nstep {method.__name__}: {took:.1f} s{verdict}", flush=True)  # noqa: T201

    return run
