"""Tests of `e2d.support.tree`."""

from twisted.application.service import Service
from twisted.internet.defer import Deferred
from twisted.trial.unittest import SynchronousTestCase

from e2d.support.tree import OrderedServices


class Slow(Service):
    """A service that takes its time to stop, and writes down what happens."""

    def __init__(self, name: str, diary: list[str]) -> None:
        self.label = name
        self.diary = diary
        self.stopped: Deferred[None] = Deferred()

    def startService(self) -> None:
        """Note it."""
        self.diary.append(f"start {self.label}")

    def stopService(self) -> Deferred[None]:
        """Note it, and wait to be released."""
        self.diary.append(f"stop {self.label}")
        return self.stopped


class Unstartable(Service):
    """A service whose start fails."""

    def startService(self) -> None:
        """Fail."""
        raise OSError("no port")


class OrderedServicesTests(SynchronousTestCase):
    """Start in order, stop in reverse, one after the other."""

    def setUp(self) -> None:
        """Two slow services."""
        self.diary: list[str] = []
        self.first = Slow("first", self.diary)
        self.second = Slow("second", self.diary)
        self.both = OrderedServices(
            {"first": self.first, "off": None, "second": self.second}
        )

    def test_the_first_outlives_the_second(self) -> None:
        """The first is not asked to stop before the second has stopped."""
        self.both.startService()
        stopped = self.both.stopService()
        self.assertEqual(self.diary, ["start first", "start second", "stop second"])
        self.second.stopped.callback(None)
        self.assertEqual(self.diary[3:], ["stop first"])
        self.assertNoResult(stopped)
        self.first.stopped.callback(None)
        self.successResultOf(stopped)

    def test_a_failure_does_not_keep_the_others_running(self) -> None:
        """One that fails to stop is logged, and the next is stopped all the same."""
        self.both.startService()
        stopped = self.both.stopService()
        self.second.stopped.errback(ZeroDivisionError())
        self.first.stopped.callback(None)
        self.successResultOf(stopped)
        self.assertEqual(len(self.flushLoggedErrors(ZeroDivisionError)), 1)
        self.assertIn("stop first", self.diary)

    def test_a_start_that_fails_leaves_nothing_running(self) -> None:
        """What was started before the failure is stopped again."""
        self.first.disownServiceParent()
        broken = OrderedServices({"first": self.first, "broken": Unstartable()})
        self.assertRaises(OSError, broken.startService)
        self.assertEqual(self.diary, ["start first", "stop first"])

    def test_replacing_children(self) -> None:
        """Removed children stop one at a time, and a new one starts at once."""
        self.both.startService()
        removed = Deferred.fromCoroutine(self.both.remove({**self.both.namedServices}))
        self.assertEqual(self.diary[2:], ["stop second"])
        self.second.stopped.callback(None)
        self.first.stopped.callback(None)
        self.successResultOf(removed)
        self.both.add({"first": Slow("new", self.diary)})
        self.assertEqual(self.diary[3:], ["stop first", "start new"])

    def test_late_branch_fails(self) -> None:
        """A branch that was added late and did not start is not stopped again."""
        root = OrderedServices()
        root.startService()
        late = OrderedServices({"a": Slow("a", self.diary), "b": Unstartable()})
        self.assertRaises(OSError, root.add, {"late": late})
        self.successResultOf(root.stopService())
        self.assertEqual(self.diary, ["start a", "stop a"])

    def test_failed_start_waits_for_nothing(self) -> None:
        """Threads would keep the process alive behind a stop that needs the reactor."""
        root = OrderedServices({"both": self.both, "broken": Unstartable()})
        self.assertRaises(OSError, root.startService)
        self.assertEqual(self.diary[2:], ["stop second", "stop first"])
