"""Tests of `e2d.gossip.streams`: connections that this node opens."""

from __future__ import annotations

from collections.abc import Coroutine
from typing import Any

from twisted.internet.defer import Deferred

from e2d.gossip.streams import MAX_CLIENT_CONNECTIONS, StreamClient, StreamFailed
from e2d.swim.messages import Ack, ErrorReply, PushPull, UserMessage
from simulation.network.streams import WINDOW_BYTES
from tests.gossip.rings import where
from tests.gossip.streams import HERE, PING, SECONDS, STATE, TO, Raw, StreamTestCase

MESSAGE = UserMessage(payload=b"a message")


class ClientTestCase(StreamTestCase):
    """Given a host that listens."""

    def setUp(self) -> None:
        """It listens."""
        super().setUp()
        self.client = StreamClient(self.here, self.options, self.traffic)

    def tearDown(self) -> None:
        """Stop."""
        stopping = Deferred.fromCoroutine(self.client.stop())
        self.network.advance(1.0)
        self.successResultOf(stopping)
        self.assertEqual(self.leftovers(), [])

    def begin(self, work: Coroutine[Any, Any, object]) -> Deferred[object]:
        """Begin a conversation, and let a moment pass."""
        deferred = Deferred.fromCoroutine(work)
        self.network.advance(0.05)
        return deferred

    def tell_unread(self) -> tuple[Deferred[object], Raw]:
        """Send more than the buffers hold to a host that does not read."""
        accepted = self.accept()
        self.framing = self.uncompressed()
        message = UserMessage(payload=bytes(3 * WINDOW_BYTES))
        telling = Deferred.fromCoroutine(self.client.send(TO, message))
        self.network.advance(0.01)
        (raw,) = accepted
        raw.tcp.pauseProducing()
        return telling, raw

    def failure(self, work: Deferred[object]) -> str:
        """Why it came to nothing; of that nothing may be left."""
        self.network.advance(0.05)
        error = self.failureResultOf(work, StreamFailed).value
        self.assertEqual(self.leftovers(), [])
        self.assertEqual(self.traffic.snapshot().streams_failed, {error.kind: 1})
        return f"{error.kind}: {error.reason}"


class RequestTests(ClientTestCase):
    """`StreamClient.request`."""

    def ask(self, seconds: float | None = None) -> tuple[Deferred[object], Raw]:
        """Send a request to a host that accepts."""
        accepted = self.accept()
        asking = self.begin(self.client.request(TO, STATE, seconds))
        (raw,) = accepted
        return asking, raw

    def test_answered(self) -> None:
        """The reply is what comes of it, and the connection is closed."""
        asking, raw = self.ask()
        asked = raw.heard(accepting=True)
        assert isinstance(asked, PushPull)
        self.assertEqual(asked.user_state, b"state")
        self.assertNoResult(asking)
        raw.tcp.write(self.answered(Ack(sequence=7)))
        self.network.advance(0.05)
        self.assertEqual(self.successResultOf(asking), Ack(sequence=7))
        self.assertEqual(self.leftovers(), [])
        self.assertEqual(self.traffic.streams_out, 1)

    def source(self) -> str:
        """Where a connection comes from."""
        asking, raw = self.ask()
        raw.tcp.write(self.answered(Ack(sequence=7)))
        self.network.advance(0.05)
        self.successResultOf(asking)
        host: str = raw.tcp.getPeer().host
        return host

    def test_source(self) -> None:
        """It leaves from the address that is wanted, whatever the system prefers."""
        self.network.second[HERE] = "10.0.0.9"
        self.client = StreamClient(
            self.here, self.options, self.traffic, lambda _host: HERE
        )
        self.assertEqual(self.source(), HERE)

    def test_any_source(self) -> None:
        """The system chooses where none is."""
        self.network.second[HERE] = "10.0.0.9"
        self.assertEqual(self.source(), "10.0.0.9")

    def test_answered_in_pieces(self) -> None:
        """However the reply is cut."""
        asking, raw = self.ask()
        for byte in self.answered(Ack(sequence=7)):
            raw.tcp.write(bytes([byte]))
            self.network.advance(0.01)
        self.network.advance(0.05)
        self.assertEqual(self.successResultOf(asking), Ack(sequence=7))

    def test_refused(self) -> None:
        """No process listens."""
        asking = self.begin(self.client.request(TO, PING))
        self.assertIn("unreachable: ", self.failure(asking))

    def test_no_route(self) -> None:
        """There is no way there."""
        self.network.unreachable.add("10.0.0.2")
        asking = self.begin(self.client.request(TO, PING))
        self.assertIn("unreachable: ", self.failure(asking))

    def test_no_socket(self) -> None:
        """The system has none to give."""
        self.here.connect_error = OSError(24, "Too many open files")
        asking = self.begin(self.client.request(TO, PING))
        self.assertIn("Too many open files", self.failure(asking))

    def test_connects_too_slowly(self) -> None:
        """To connect has its time."""
        self.network.cut(["10.0.0.1"], ["10.0.0.2"])
        asking = self.begin(self.client.request(TO, PING))
        self.network.advance(SECONDS - 0.1)
        self.assertNoResult(asking)
        self.network.advance(0.1)
        self.assertIn("unreachable", self.failure(asking))

    def test_says_too_slowly(self) -> None:
        """The time limit also covers slow encoding."""
        self.accept()
        self.pool.busy = True
        asking = self.begin(self.client.request(TO, PING))
        self.network.advance(SECONDS + 0.1)
        self.assertEqual(self.leftovers(), [])
        self.assertNoResult(asking)
        self.pool.work()
        # It was not the other side that broke it off.
        self.assertRegex(self.failure(asking), "^timeout: ")

    def test_answers_too_slowly(self) -> None:
        """
        The time limit covers the whole reply, even if its bytes arrive one by one.
        """
        asking, raw = self.ask()
        for byte in self.answered(STATE)[:9]:
            raw.tcp.write(bytes([byte]))
            self.network.advance(1.0)
        self.assertNoResult(asking)
        self.network.advance(1.0)
        self.assertRegex(self.failure(asking), "^timeout: ")
        self.assertIsNotNone(raw.lost)

    def test_all_of_it(self) -> None:
        """All steps together have the time that is given, where one is."""
        asking, _raw = self.ask(seconds=0.5)
        self.network.advance(0.4)
        self.assertNoResult(asking)
        self.network.advance(0.1)
        self.assertRegex(self.failure(asking), "^timeout: ")

    def test_closed_without_a_word(self) -> None:
        """It hangs up."""
        asking, raw = self.ask()
        raw.tcp.loseConnection()
        self.assertIn("no-reply: ", self.failure(asking))

    def test_cut_in_the_middle(self) -> None:
        """It hangs up in the middle of its reply."""
        asking, raw = self.ask()
        raw.tcp.write(self.answered(STATE)[:-3])
        raw.tcp.loseConnection()
        self.assertIn("truncated", self.failure(asking))

    def test_reset(self) -> None:
        """It breaks the connection off."""
        asking, raw = self.ask()
        raw.tcp.abortConnection()
        self.assertIn("no-reply", self.failure(asking))

    def test_error_reply(self) -> None:
        """An error reply is passed on in printable form."""
        asking, raw = self.ask()
        raw.tcp.write(self.answered(ErrorReply(f"no\n\x1b[2J{'x' * 500}")))
        why = self.failure(asking)
        self.assertRegex(why, r"^refused: .* no\?\?\[2Jxxx")
        self.assertLess(len(why), 250)

    def test_nonsense(self) -> None:
        """It answers something else."""
        asking, raw = self.ask()
        raw.tcp.write(b"HTTP/1.1 400 Bad Request\r\n\r\n")
        self.assertIn("misplaced", self.failure(asking))

    def test_too_many(self) -> None:
        """The number of requests at once has a limit."""
        accepted = self.accept()
        asking = [
            self.begin(self.client.request(TO, PING))
            for _ in range(MAX_CLIENT_CONNECTIONS + 1)
        ]
        error = self.failureResultOf(asking[-1], StreamFailed).value
        self.assertEqual(error.kind, "too-many")
        self.assertEqual(len(accepted), MAX_CLIENT_CONNECTIONS)
        accepted[0].tcp.write(self.answered(Ack(sequence=7)))
        self.network.advance(0.05)
        self.successResultOf(asking[0])
        asking.append(self.begin(self.client.request(TO, PING)))
        self.assertEqual(len(accepted), MAX_CLIENT_CONNECTIONS + 1)
        for each in asking:
            each.addErrback(lambda _failure: None)


class SendTests(ClientTestCase):
    """`StreamClient.send`."""

    def test_told(self) -> None:
        """It succeeds when the system has taken all of the message."""
        accepted = self.accept()
        telling = self.begin(self.client.send(TO, MESSAGE))
        self.assertIsNone(self.successResultOf(telling))
        self.assertEqual(accepted[0].heard(accepting=True), MESSAGE)
        self.assertEqual(self.leftovers(), [])

    def test_flushed(self) -> None:
        """A long message is sent completely before that."""
        accepted = self.accept()
        payload = bytes(range(256)) * (3 * WINDOW_BYTES // 256)
        self.framing = self.uncompressed()
        telling = Deferred.fromCoroutine(
            self.client.send(TO, UserMessage(payload=payload))
        )
        self.network.advance(0.01)
        accepted[0].tcp.pauseProducing()
        self.network.advance(5.0)
        self.assertNoResult(telling)
        accepted[0].tcp.resumeProducing()
        self.network.advance(0.5)
        self.successResultOf(telling)
        self.assertEqual(
            accepted[0].heard(accepting=True), UserMessage(payload=payload)
        )

    def test_not_read(self) -> None:
        """It fails if the other side does not read in time."""
        telling, _raw = self.tell_unread()
        self.network.advance(SECONDS + 0.1)
        self.assertRegex(self.failure(telling), "^timeout: ")

    def test_not_read_by_one_who_speaks(self) -> None:
        """It also fails if the other side writes something instead."""
        telling, raw = self.tell_unread()
        raw.tcp.write(self.answered(Ack(sequence=7)))
        self.network.advance(SECONDS + 0.1)
        self.assertRegex(self.failure(telling), "^timeout: ")

    def test_hung_up_on(self) -> None:
        """It fails if the connection is closed before the message is written."""
        accepted = self.accept()
        self.pool.busy = True
        telling = self.begin(self.client.send(TO, MESSAGE))
        accepted[0].tcp.loseConnection()
        self.network.advance(0.05)
        self.pool.work()
        self.assertIn("lost: ", self.failure(telling))

    def test_hung_up_while_it_is_sent(self) -> None:
        """It fails if the connection is closed while the message waits."""
        telling, raw = self.tell_unread()
        self.network.advance(0.05)
        raw.tcp.abortConnection()
        self.assertIn("lost", self.failure(telling))


class StopTests(ClientTestCase):
    """`StreamClient.stop` ends all requests at once, and no new ones start."""

    def stopped(self, work: Deferred[object]) -> str:
        """Stop; why what was under way came to nothing."""
        stopping = self.begin(self.client.stop())
        self.successResultOf(stopping)
        return self.failure(work)

    def test_connecting(self) -> None:
        """While it connects."""
        self.network.cut(["10.0.0.1"], ["10.0.0.2"])
        asking = self.begin(self.client.request(TO, PING))
        self.assertIn("unreachable", self.stopped(asking))

    def test_waiting(self) -> None:
        """While it waits for the reply."""
        self.accept()
        asking = self.begin(self.client.request(TO, PING))
        self.assertRegex(self.stopped(asking), "^stopped: ")

    def test_decoding(self) -> None:
        """While the reply is decoded."""
        accepted = self.accept()
        asking = self.begin(self.client.request(TO, PING))
        self.pool.busy = True
        accepted[0].tcp.write(self.answered(Ack(sequence=7)))
        self.network.advance(0.05)
        self.assertEqual(self.pool.waiting, 1)
        self.assertRegex(self.stopped(asking), "^stopped: ")
        self.pool.work()

    def test_telling(self) -> None:
        """While a message is sent."""
        telling, _raw = self.tell_unread()
        self.network.advance(0.05)
        self.assertRegex(self.stopped(telling), "^stopped: ")

    def test_afterwards(self) -> None:
        """Nothing is begun."""
        accepted = self.accept()
        self.successResultOf(self.begin(self.client.stop()))
        asking = self.begin(self.client.request(where("10.0.0.2"), PING))
        self.assertIn("shutting down", self.failure(asking))
        self.assertEqual(accepted, [])
