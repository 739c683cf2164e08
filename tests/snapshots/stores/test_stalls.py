"""Tests of `e2d.snapshots.stores.stalls`, through services that wait for a store."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from twisted.internet.defer import Deferred
from twisted.internet.task import Clock
from twisted.logger import LogLevel
from twisted.trial.unittest import SynchronousTestCase

from e2d.cluster.backups.scheduling import Pace
from e2d.interfaces import StoreError
from e2d.snapshots.stores.s3.client import MultipartUpload
from e2d.snapshots.stores.stalls import StallWatch, WatchedUpload
from tests.options import slow, thorough
from tests.snapshots.saved import INTERVAL
from tests.snapshots.writing.cases import DAY, SavingCase

HANGS = "memory:// hangs.* 5 s"


class StallTests(SavingCase):
    """A store that hangs or is slow, and a database of several pieces."""

    def setUp(self) -> None:
        """One snapshot was taken, and the next is due in an interval."""
        super().setUp()
        self.etcd = self.saving.etcd
        self.etcd.piece_bytes = 4096
        self.start()
        self.saving.put()

    def hang(self, call: str) -> Deferred[None]:
        """Let the next snapshot hang for five seconds in this call of the store."""
        held: Deferred[None] = Deferred()
        self.store.delays[call] = lambda: held
        self.saving.pass_seconds(INTERVAL + 5)
        del self.store.delays[call]
        return held

    def slow_down(self, seconds: float) -> None:
        """Let the store take so long for each piece."""
        self.store.delays["append"] = lambda: self.saving.after(seconds)

    def assert_let_go(self) -> None:
        """No stream is open, and the status says why there is no snapshot."""
        self.assertEqual(self.etcd.open_streams, 0)
        self.assertRegex(str(self.service.report().problem), HANGS)

    def test_at_the_start(self) -> None:
        """No stream is opened before the store has answered."""
        self.hang("upload")
        self.assert_let_go()

    def test_in_a_piece(self) -> None:
        """The stream is closed after five seconds."""
        self.hang("append")
        self.assert_let_go()

    def test_at_the_end(self) -> None:
        """A hang after the stream is reported too."""
        self.hang("complete")
        self.assert_let_go()

    def test_in_the_abort(self) -> None:
        """The stream is closed before a failed upload is aborted."""
        self.store.refused = {"append": StoreError("the disk is full")}
        self.hang("abort")
        self.assert_let_go()

    def test_comes_back(self) -> None:
        """The snapshot is taken at once, and the next one without a rest."""
        held = self.hang("append")
        self.saving.pass_seconds(175)
        held.callback(None)
        report = self.service.report()
        self.assertEqual((report.taken, report.problem), (2, None))
        self.saving.put()
        self.saving.pass_seconds(INTERVAL)
        self.assertEqual(self.service.report().taken, 3)

    def test_fails_at_last(self) -> None:
        """The time of a hang is not added to the wait for the next attempt."""
        held = self.hang("append")
        self.saving.pass_seconds(175)
        held.errback(StoreError("timed out"))
        self.saving.pass_seconds(INTERVAL)
        self.assertEqual(self.service.report().taken, 2)

    def test_failures_go_on(self) -> None:
        """A call that never ends keeps counting as failed, which the alert needs."""
        self.hang("append")
        self.saving.pass_seconds(1800)
        self.assertEqual(self.service.report().failures, 6)
        self.assertEqual(len(self.said(LogLevel.error)), 1)

    def test_age_after_a_hang(self) -> None:
        """A snapshot has the time at which its attempt began, so never too young."""
        held = self.hang("upload")
        self.saving.pass_seconds(70)
        held.callback(None)
        self.assertEqual(self.saving.ages(), [0, INTERVAL])

    @slow
    def test_slow(self) -> None:
        """A slow store gets its snapshots, each at the third attempt."""
        self.slow_down(50)
        self.saving.pass_seconds(3600)
        self.assertEqual((self.service.report().taken, self.etcd.sent), (2, 4))
        self.saving.put()
        self.saving.pass_seconds(3600)
        self.assertEqual((self.service.report().taken, self.etcd.sent), (3, 7))
        self.assertEqual(self.said(LogLevel.error), [])

    @slow
    def test_hangs_after_a_slow_spell(self) -> None:
        """The stream is closed after five seconds, however slow the last one was."""
        self.slow_down(100)
        self.saving.pass_seconds(3600)
        self.assertEqual(self.service.report().taken, 2)
        self.store.delays["append"] = Deferred
        self.saving.put()
        while not self.etcd.open_streams:
            self.saving.pass_seconds(1)
        self.saving.pass_seconds(5)
        self.assertEqual(self.etcd.open_streams, 0)

    def test_answers_again(self) -> None:
        """The log says so once."""
        self.hang("append").callback(None)
        self.saving.put()
        self.saving.pass_seconds(2 * INTERVAL)
        (line,) = self.said(LogLevel.info)
        self.assertIn("answers again", line)

    def test_timeout_is_no_answer(self) -> None:
        """Only a call that succeeds shows that the store is back."""
        held = self.hang("append")
        self.store.refusal = StoreError("timed out")
        held.errback(self.store.refusal)
        self.saving.pass_seconds(INTERVAL)
        self.assertEqual(self.said(LogLevel.info), [])
        self.store.refusal = None
        self.saving.pass_seconds(INTERVAL)
        self.assertIn("answers again", self.said(LogLevel.info)[0])

    @thorough
    def test_in_a_removal(self) -> None:
        """The failure ends soon after the hang, however long the interval is."""
        self.saving.pass_seconds(INTERVAL)
        self.saving.put()
        self.service._pace, held = Pace(DAY / 2), Deferred[None]()
        self.store.delays["remove"] = lambda: held
        self.saving.pass_seconds(DAY / 2 + 400)
        self.assertIn("300 s", str(self.service.report().problem))
        self.store.delays.clear()
        held.callback(None)
        self.saving.pass_seconds(INTERVAL)
        self.assertIsNone(self.service.report().problem)

    def test_too_slow(self) -> None:
        """The attempts end, and the failure says why."""
        self.slow_down(400)
        self.saving.pass_seconds(INTERVAL + 4 * 400)
        self.assertIn("is too slow", str(self.service.report().problem))
        self.assertEqual(self.etcd.open_streams, 0)

    def test_heartbeat(self) -> None:
        """A heartbeat that hangs is a problem until the store answers."""
        heartbeats = self.saving.heartbeats
        self.store.held = held = Deferred()
        heartbeats.startService()
        self.addCleanup(heartbeats.stopService)
        self.saving.pass_seconds(10)
        self.assertRegex(str(heartbeats.problem), HANGS.replace("5", "10"))
        self.store.held = None
        held.callback(None)
        self.assertIsNone(heartbeats.problem)

    @slow
    def test_logged_once_an_hour(self) -> None:
        """A failure that differs only in the name of the object is not repeated."""
        for number in range(61):
            self.store.refusal = StoreError(f"could not write {number}.snap: full")
            self.saving.pass_seconds(INTERVAL)
        self.assertEqual(len(self.said(LogLevel.error)), 2)


class DurationTests(SynchronousTestCase):
    """For how long the status says that the store hangs."""

    def setUp(self) -> None:
        """A call has hung for 200 seconds, and timed out."""
        self.clock = Clock()
        self.watch = StallWatch(self.clock, "memory://", 5)
        self.call(200).errback(StoreError("timed out"))

    def call(self, seconds: int) -> Deferred[None]:
        """A call that has had no answer for so long."""
        held: Deferred[None] = Deferred()
        waiting = Deferred.fromCoroutine(self.watch.wait(held))
        waiting.addErrback(lambda failure: failure.trap(StoreError))
        self.clock.pump([1] * seconds)
        return held

    def assert_next_hangs_for(self, seconds: int) -> None:
        """What the status says ten seconds into another call."""
        self.call(10)
        self.assertIn(f" {seconds} s", str(self.watch.problem))

    def test_attempts_add_up(self) -> None:
        """The count goes on through later attempts."""
        self.clock.advance(60)
        self.call(100).errback(StoreError("timed out"))
        self.assert_next_hangs_for(370)

    def test_answer(self) -> None:
        """It begins again after an answer, even a slow one."""
        self.call(10).callback(None)
        self.assert_next_hangs_for(10)

    def test_refusal(self) -> None:
        """A prompt refusal is an answer."""
        self.call(1).errback(StoreError("access denied"))
        self.assert_next_hangs_for(10)

    def test_not_asked(self) -> None:
        """It begins again if this node has not asked for a while."""
        self.clock.advance(3600)
        self.assert_next_hangs_for(10)


class SlowNetworkTests(SynchronousTestCase):
    """A write waits for a part of S3, which the network takes a block at a time."""

    def setUp(self) -> None:
        """Begin the write."""
        self.clock, self.parts, self.stalls = Clock(), list[Any](), list[float]()
        self.watch = StallWatch(self.clock, "memory://", 5)
        parts = MultipartUpload(self.call, "memory://", "a", {}, "1", part_bytes=1000)
        upload = WatchedUpload(
            parts, self.watch, lambda: self.stalls.append(self.clock.seconds())
        )
        self.assertNoResult(Deferred.fromCoroutine(upload.write(bytes(3000))))

    async def call(self, _action: str, question: Callable[[Any], Any]) -> Any:  # noqa: ANN401 - of boto3
        """Be the client, and never get to the answer."""
        question(self)
        await Deferred()

    def upload_part(self, **request: object) -> dict[str, str]:
        """Keep the part, for `send_for`."""
        self.parts.append(request["Body"])
        return {"ETag": ""}

    def send_for(self, seconds: int) -> None:
        """Send a block every four seconds."""
        for _ in range(seconds // 4):
            self.clock.pump([1] * 3)
            self.parts[0].read(1)
            self.clock.advance(1)

    def test_slow(self) -> None:
        """That is no hang, however long it takes."""
        self.send_for(400)
        self.assertEqual((self.stalls, self.watch.problem), ([], None))

    def test_then_hangs(self) -> None:
        """The stream is closed five seconds after the last block."""
        self.send_for(100)
        self.clock.pump([1] * 5)
        self.assertEqual(self.stalls, [105])
        self.assertRegex(str(self.watch.problem), HANGS)
