"""The base classes of all tests with real processes."""

from __future__ import annotations

import signal

from twisted.trial import unittest

from tests.options import QUICK, scaled

__all__ = ["SynchronousTestCase", "TestCase"]


class _SkippedWhenQuick:
    """:cvar smoke: whether the quick run includes the tests of this class."""

    smoke = False

    def getSkip(self) -> tuple[bool, str | None]:
        """Whether trial skips this test, and why."""
        skipped, reason = super().getSkip()  # type: ignore[misc]
        if skipped or self.smoke or not QUICK:
            return skipped, reason
        packaged = type(self).__module__.startswith("tests.debian.")
        target = "deb-test" if packaged else "test-full"
        return True, f"real processes: name the module, or run `make {target}`"


class SynchronousTestCase(_SkippedWhenQuick, unittest.SynchronousTestCase):
    """A test with real processes that needs no reactor."""

    def run(self, result) -> None:
        """Run the test. After Ctrl-C, trial alone would go on with the next one."""

        def stop(number, frame):
            result.shouldStop = True
            signal.default_int_handler(number, frame)

        before = signal.getsignal(signal.SIGINT)
        if before is signal.default_int_handler:
            signal.signal(signal.SIGINT, stop)
        try:
            super().run(result)
        finally:
            signal.signal(signal.SIGINT, before)


class TestCase(_SkippedWhenQuick, unittest.TestCase):
    """A test with real processes that may use the reactor."""

    def getTimeout(self) -> float:
        """Trial's limit for this test, scaled like all others."""
        return scaled(super().getTimeout())
