"""How the tests of a suite run that are coroutines, whatever drives them."""

from __future__ import annotations

from collections.abc import Callable, Coroutine
from functools import wraps
from typing import TYPE_CHECKING, Any

from twisted.internet.defer import Deferred
from twisted.trial.unittest import SynchronousTestCase

__all__ = ["DrivenTests", "driven"]

if TYPE_CHECKING:
    _Base = SynchronousTestCase
else:
    # Otherwise trial would run it wherever its name is imported.
    _Base = object


def driven[Self: DrivenTests](
    test: Callable[[Self], Coroutine[Any, Any, None]],
) -> Callable[[Self], object]:
    """Let the test case drive a test that is a coroutine."""

    @wraps(test)
    def run(self: Self) -> object:
        return self.drive(Deferred.fromCoroutine(test(self)))

    return run


class DrivenTests(_Base):
    """Mix into a test case that says how its coroutines are brought to an end."""

    def drive(self, done: Deferred[None]) -> object:
        """Bring a test to its end; return what a test method may return."""
        raise NotImplementedError
