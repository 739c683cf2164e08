"""Tests of `e2d.hooks.service` and `e2d.hooks.delivery`, on an injected clock."""

from __future__ import annotations

from random import Random

from twisted.internet.defer import Deferred
from twisted.internet.task import Clock
from twisted.logger import capturedLogs, formatEvent
from twisted.trial.unittest import SynchronousTestCase

from e2d.config.secret import Secret
from e2d.config.sections.hooks import Hook
from e2d.hooks.delivery import HookFailed
from e2d.hooks.service import HookService
from e2d.model.events import EventKind
from e2d.status.events import Event
from tests.hooks.samples import AT, news

ONE = Hook(command=("one", "--token=s3cret"))
TWO = Hook(url=Secret("https://chat.example.org/s3cret"))


def endpoints(text: str) -> Event:
    """An event that may not."""
    return Event(at=AT, event="endpoints-changed", text=text)


class Receiver:
    """A hook that works, unless it ``hangs`` or ``refuses`` an event."""

    def __init__(self) -> None:
        self.got: list[str] = []
        self.attempts = self.cancelled = 0
        self.hangs = False
        self.refuses = lambda _event: False
        self.error: Exception = HookFailed("exit code 1", "no such zone")
        self.waiting: Deferred[None] = Deferred()

    async def send(self, event: Event) -> None:
        """One attempt."""
        self.attempts += 1
        if self.hangs:
            self.waiting = Deferred(self._cancel)
            await self.waiting
        if self.refuses(event):
            raise self.error
        self.got.append(event.text)

    def _cancel(self, _waiting: Deferred[None]) -> None:
        self.cancelled += 1


class HookCase(SynchronousTestCase):
    """A service with two hooks."""

    def setUp(self) -> None:
        """Start it."""
        self.clock, self.one, self.two = Clock(), Receiver(), Receiver()
        self.service = HookService(
            clock=self.clock,
            sender=lambda hook: (self.one if hook == ONE else self.two).send,
            random=Random(1),
            first_hooks=[ONE, TWO],
        )
        self.service.startService()

    def tearDown(self) -> None:
        """Nothing is left after a stop."""
        stopped = self.service.stopService()
        self.run_for(3)
        self.successResultOf(stopped)
        self.assertEqual(self.clock.getDelayedCalls(), [])

    def send(self, *events: Event) -> None:
        """Queue them, and let the hooks begin."""
        for each in events:
            self.service.send(each)
        self.clock.advance(0)

    def run_for(self, seconds: int) -> None:
        """Let time pass."""
        self.clock.pump([0] + [1] * seconds)

    def warnings(self) -> list[str]:
        """As the status has them."""
        return [str(each) for each in self.service.warnings()]


class DeliveryTests(HookCase):
    """Hooks that work, fail and hang."""

    def test_in_order(self) -> None:
        """Each hook gets each event once."""
        self.send(endpoints("a"), news("b"), news("c"))
        self.run_for(100)
        self.assertEqual((self.one.got, self.two.got), (["a", "b", "c"],) * 2)
        self.assertEqual((self.service.failures, self.warnings()), ((0, 0), []))

    def test_queueing_runs_nothing(self) -> None:
        """The turn of the loop that has found an event does not call a hook."""
        self.service.send(news("a"))
        self.assertEqual(self.one.attempts, 0)

    def test_remedy(self) -> None:
        """The warning has the failure's remedy, and quotes the program's output."""
        self.one.refuses = bool
        self.one.error = HookFailed("exit code 1", 'no "zone"', remedy="fix it")
        self.send(news("a"))
        (warning,) = self.service.warnings()
        self.assertEqual(warning.remedy, "fix it")
        self.assertIn("\"no 'zone'\"", warning.private_text)

    def test_failure(self) -> None:
        """It is a warning until a retry succeeds. Later events wait."""
        self.one.refuses = bool
        self.send(news("a"), news("b"))
        (warning,) = self.service.warnings()
        self.assertEqual(
            str(warning),
            "E2D-W48: hook 1 (one) fails: exit code 1"
            " (event: leader-changed; events waiting: 2, dropped: 0)",
        )
        self.assertIn("no such zone", warning.private_text)
        self.one.refuses = lambda _event: False
        self.run_for(1)
        self.assertEqual(self.one.got, ["a", "b"])
        self.assertEqual((self.service.failures, self.warnings()), ((1, 0), []))

    def test_hang(self) -> None:
        """The attempt is cancelled after 30 s, and the other hook does not wait."""
        self.one.hangs = True
        self.send(news("a"), news("b"))
        self.assertEqual(self.two.got, ["a", "b"])
        self.run_for(30)
        self.assertEqual(self.one.cancelled, 1)
        self.assertIn("did not finish in 30 s", self.warnings()[0])

    def test_new_events_do_not_hurry_retries(self) -> None:
        """A server that is overloaded gets its pause."""
        self.one.refuses = bool
        for number in range(60):
            self.send(news(number))
            self.run_for(1)
        self.assertLessEqual(self.one.attempts, 7)

    def test_gives_up(self) -> None:
        """An event that a hook never takes holds the others up for 15 minutes."""
        self.one.refuses = lambda event: event.text == "bad"
        self.send(news("bad"), news("good"))
        self.run_for(899)
        self.assertEqual(self.one.got, [])
        self.run_for(61)
        self.assertEqual(self.one.got, ["good"])

    def test_warning_ends(self) -> None:
        """With nothing left to try, it stays for an hour."""
        self.one.refuses = bool
        self.send(news("a"))
        self.run_for(960)
        attempts = self.one.attempts
        self.assertIn("waiting: 0, dropped: 1", self.warnings()[0])
        self.clock.advance(3600)
        self.assertEqual((self.warnings(), self.one.attempts), ([], attempts))

    def test_defect(self) -> None:
        """The message of an unexpected exception may have the URL, and is not shown."""
        self.two.refuses, self.two.error = bool, KeyError(TWO.url.reveal())
        self.send(news("a"))
        (warning,) = self.service.warnings()
        self.assertIn("hook 2 (a URL) fails: an unexpected KeyError", warning.text)
        self.assertNotIn("s3cret", repr(warning))


class EndpointTests(HookCase):
    """The newest endpoints always arrive, and last."""

    def test_after_a_day(self) -> None:
        """Retries never run out for them."""
        self.one.refuses = bool
        self.send(endpoints("old"), news("a"), endpoints("new"), news("b"))
        self.clock.pump([60] * 1440)
        self.one.refuses = lambda _event: False
        self.run_for(60)
        self.assertEqual(self.one.got, ["new"])

    def test_flood(self) -> None:
        """A full queue drops the oldest of the other events."""
        self.one.refuses = bool
        self.send(endpoints("kept"), *map(news, range(1000)))
        self.assertIn("waiting: 100, dropped: 901", self.warnings()[0])
        self.one.refuses = lambda _event: False
        self.run_for(60)
        self.assertEqual(self.one.got, ["kept", *map(str, range(901, 1000))])

    def test_replaced_during_an_attempt(self) -> None:
        """The old ones are not tried again after that has failed."""
        self.one.hangs = True
        self.send(endpoints("old"))
        self.send(endpoints("new"))
        self.one.hangs = False
        self.run_for(60)
        self.assertEqual(self.one.got, ["new"])

    def test_follow_an_attempt_that_succeeds(self) -> None:
        """Its success is not taken for that of the new ones."""
        self.one.hangs = True
        self.send(endpoints("old"))
        self.send(endpoints("new"))
        self.one.hangs = False
        self.one.waiting.callback(None)
        self.run_for(0)
        self.assertEqual(self.one.got, ["old", "new"])

    def test_hold_nothing_up_for_ever(self) -> None:
        """A hook that fails only for endpoints gets the other events."""
        self.one.refuses = lambda event: event.event == "endpoints-changed"
        self.send(endpoints("bad"), news("a"))
        self.run_for(1020)
        self.assertEqual(self.one.got, ["a"])


class ReloadTests(HookCase):
    """Other hooks while e2d runs."""

    def test_new_hook(self) -> None:
        """It gets the endpoints if it wants them, and no old news."""
        self.service.use([ONE])
        self.send(endpoints("a"), news("b"))
        self.service.use([ONE, Hook(command=("x",), events=(EventKind.HALT_BEGAN,))])
        self.send(news("c"))
        self.assertEqual(self.two.got, [])
        self.service.use([ONE, TWO])
        self.run_for(0)
        self.assertEqual((self.one.got, self.two.got), (["a", "b", "c"], ["a"]))

    def test_kept_hook(self) -> None:
        """It keeps its queue and its count, under its new number."""
        self.two.refuses = bool
        self.send(news("a"))
        self.service.use([TWO])
        self.assertEqual(self.service.failures, (1,))
        self.assertIn("hook 1 (a URL)", self.warnings()[0])
        self.two.refuses = lambda _event: False
        self.run_for(1)
        self.assertEqual(self.two.got, ["a"])

    def test_changed_hook(self) -> None:
        """A corrected URL gets the events that waited, at once and in order."""
        self.two.refuses = bool
        self.send(news("a"), endpoints("b"), news("c"))
        self.two.refuses = lambda _event: False
        self.service.use([ONE, Hook(url=Secret("https://chat.example.org/new"))])
        self.run_for(0)
        self.assertEqual((self.two.got, self.warnings()), (["a", "b", "c"], []))

    def test_dropped_events(self) -> None:
        """The log counts those of a removed hook, and those no longer wanted."""
        self.one.refuses = self.two.refuses = bool
        self.send(news("a"), endpoints("b"), news("c"))
        with capturedLogs() as logged:
            self.service.use([Hook(command=("x",), events=(EventKind.LEADER_CHANGED,))])
        first, second = map(formatEvent, logged)
        self.assertRegex(first, "hook 1 .*: 1$")
        self.assertRegex(second, "hook 2 .*: 3$")

    def test_arguments_in_the_program(self) -> None:
        """The warning shows that the word goes on, but not how."""
        self.two.refuses = bool
        self.service.use([Hook(command=("/bin/prog s3cret",))])
        self.send(news("a"))
        self.assertIn("hook 1 (/bin/prog ...) fails", self.warnings()[0])

    def test_removed_hook(self) -> None:
        """Its attempt ends, and no timer is left."""
        self.one.hangs = True
        self.send(news("a"))
        self.service.use([])
        self.assertEqual((self.one.cancelled, self.clock.getDelayedCalls()), (1, []))


class StopTests(HookCase):
    """The end of the daemon."""

    def test_last_events(self) -> None:
        """They are delivered, and the stop takes no longer than that."""
        self.service.send(news("a"))
        self.service.send(news("b"))
        stopped = self.service.stopService()
        self.run_for(0)
        self.successResultOf(stopped)
        self.assertEqual(self.one.got, ["a", "b"])

    def test_hanging(self) -> None:
        """All hooks together get three seconds."""
        self.one.hangs = self.two.hangs = True
        self.send(news("a"))
        stopped = self.service.stopService()
        self.run_for(2)
        self.assertNoResult(stopped)
        self.run_for(1)
        self.successResultOf(stopped)
        self.assertEqual((self.one.cancelled, self.two.cancelled), (1, 1))

    def test_failed_long_ago(self) -> None:
        """An event that was given up does not cost a hook the last ones."""
        self.one.refuses = lambda event: event.text == "bad"
        self.send(news("bad"))
        self.run_for(960)
        self.service.send(news("a"))
        stopped = self.service.stopService()
        self.run_for(0)
        self.successResultOf(stopped)
        self.assertEqual(self.one.got, ["a"])

    def test_failing(self) -> None:
        """A hook that fails is not waited for."""
        self.one.refuses = bool
        self.send(news("a"))
        self.successResultOf(self.service.stopService())
