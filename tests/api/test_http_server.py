"""Tests of `e2d.api.http_server`: bad requests, slow clients, many connections."""

from __future__ import annotations

import socket
from typing import Any

from twisted.internet import tcp
from twisted.internet.defer import Deferred
from twisted.internet.task import Clock
from twisted.internet.testing import MemoryReactor
from twisted.trial.unittest import SynchronousTestCase

from e2d.api.control_commands import node_commands
from e2d.api.http_server import ApiSite, BoundedConnections
from e2d.api.resources import PathResource, ReadHandlers, command_pages, read_pages
from tests.api.channels import MALFORMED, NOW, ChannelTestCase
from tests.api.exchange import Connection, Response, SlowDaemon, ask, parse


class MethodTests(ChannelTestCase):
    """Methods other than GET."""

    def assert_not_allowed(self, response: Response, allow: str) -> None:
        """The answer is 405, and names the allowed methods."""
        self.assertEqual(response.code, 405)
        self.assertEqual(response.headers["allow"], allow.lower())
        self.assertIn(allow, response.document["error"])

    def assert_head(self, site: ApiSite, path: str) -> None:
        """HEAD answers like GET, without a body."""
        head, get = ask(site, "HEAD", path), ask(site, "GET", path)
        self.assertEqual(head.body, b"")
        self.assertEqual(head.code, get.code)
        # Dates and the size of the process's metrics vary from one to the next.
        self.assertEqual(sorted(head.headers), sorted(get.headers))
        self.assertNotEqual(head.headers["content-length"], "0")

    def test_head(self) -> None:
        """HEAD answers like GET without a body, on all pages and on errors."""
        self.assert_head(self.public, "/")
        self.assert_head(self.public, "/status")
        self.assert_head(self.public, "/decisions")
        self.assert_head(self.public, "/healthz")
        self.assert_head(self.public, "/readyz")
        self.assert_head(self.public, "/metrics")
        self.assert_head(self.public, "/nowhere")
        self.assert_head(self.private, "/restart")

    def test_others(self) -> None:
        """Other methods are refused, and the answer names the allowed ones."""
        self.assert_not_allowed(ask(self.public, "POST", "/status"), "GET, HEAD")
        self.assert_not_allowed(ask(self.public, "OPTIONS", "/status"), "GET, HEAD")
        self.assert_not_allowed(ask(self.public, "TRACE", "/"), "GET, HEAD")
        self.assert_not_allowed(ask(self.public, "get", "/status"), "GET, HEAD")
        self.assert_not_allowed(ask(self.public, "DELETE", "/nowhere"), "GET, HEAD")
        self.assert_not_allowed(ask(self.private, "PUT", "/restart"), "POST")
        self.assert_not_allowed(ask(self.private, "PUT", "/status"), "GET, HEAD")

    def test_no_acting(self) -> None:
        """Commands are only accepted on the control socket."""
        self.assert_not_allowed(ask(self.public, "POST", "/restart"), "GET, HEAD")

    def test_mistyped_command(self) -> None:
        """A command that does not exist is answered with 404."""
        self.assertEqual(ask(self.private, "POST", "/restrat").code, 404)

    def test_whole_server(self) -> None:
        """``OPTIONS *`` and a proxy's CONNECT are methods like any other."""
        self.assert_not_allowed(ask(self.public, "OPTIONS", "*"), "GET, HEAD")
        self.assert_not_allowed(
            ask(self.public, "CONNECT", "example.org:443"), "GET, HEAD"
        )
        self.assert_not_allowed(ask(self.private, "OPTIONS", "*"), "GET, HEAD, POST")


class TargetTests(ChannelTestCase):
    """Request targets."""

    def test_no_path(self) -> None:
        """A target without a path is a bad request."""
        response = ask(self.public, "GET", "*")
        self.assertEqual(response.code, 400)
        self.assertIn("target", response.document["error"])
        self.assertEqual(ask(self.public, "GET", "status").code, 400)
        self.assertEqual(ask(self.public, "GET", "?x").code, 400)

    def test_absolute(self) -> None:
        """Targets in absolute form, as proxies get them, work as well."""
        self.assertEqual(ask(self.public, "GET", "http://e2d/status?x").code, 200)
        self.assertEqual(ask(self.public, "GET", "http://e2d").code, 200)

    def test_query(self) -> None:
        """A query changes nothing."""
        self.assertEqual(ask(self.public, "GET", "/healthz?verbose&x=%ff").code, 200)

    def test_escapes(self) -> None:
        """Escapes are decoded, and invalid ones are not found."""
        self.assertEqual(ask(self.public, "GET", "/%73tatus").code, 200)
        self.assertEqual(ask(self.public, "GET", "/%zz%00").code, 404)


class MalformedTests(ChannelTestCase):
    """Requests that are not valid HTTP are refused once, and the rest is ignored."""

    def assert_malformed(self, data: bytes) -> None:
        """The answer is 400, and whatever follows is ignored."""
        connection = Connection(self.public).open()
        response = parse(connection.send(data))
        self.assertEqual((response.code, response.document), (400, MALFORMED))
        self.assertEqual(response.headers["connection"], "close")
        self.assertTrue(connection.transport.half_closed)
        more = b"\r\n\r\nGET /status HTTP/1.1\r\n\r\n"
        self.assertEqual(connection.send(more), b"")

    def test_request_line(self) -> None:
        """A request line needs a method, a target and a known version."""
        self.assert_malformed(b"\x16\x03\x01\x02\x00\x01\x00\x01\r\n")
        self.assert_malformed(b"GET /\r\n\r\n")
        self.assert_malformed(b"GET / HTTP/1.1 x\r\n\r\n")
        self.assert_malformed(b"GET / HTTP/2.0\r\n\r\n")
        self.assert_malformed(b"GET / HTTP/9.9\r\n\r\n")
        self.assert_malformed(b"GET / ICY\r\n\r\n")
        self.assert_malformed(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")

    def test_long_request_line(self) -> None:
        """An endless line is refused."""
        self.assert_malformed(b"GET /" + b"x" * 20000)
        self.assert_malformed(b"GET /" + b"x" * 20000 + b" HTTP/1.1\r\n\r\n")

    def test_header_flood(self) -> None:
        """The size and the number of headers are limited."""
        line = b"GET /status HTTP/1.1\r\n"
        self.assert_malformed(line + b"X: " + b"x" * 20000 + b"\r\n\r\n")
        self.assert_malformed(line + b"X: xxxxxxxxxxxxxxxxx\r\n" * 2000)
        self.assert_malformed(line + b"X: x\r\n" * 600 + b"\r\n")

    def test_headers(self) -> None:
        """A header needs a name, and a body has one length."""
        line = b"POST /status HTTP/1.1\r\n"
        self.assert_malformed(line + b"x\r\n\r\n")
        self.assert_malformed(line + b"Content-Length: -1\r\n\r\n")
        self.assert_malformed(line + b"Transfer-Encoding: gzip\r\n\r\n")
        self.assert_malformed(line + b"Content-Length: 1\r\nContent-Length: 2\r\n\r\n")

    def test_chunks(self) -> None:
        """A chunk has a size."""
        self.assert_malformed(
            b"POST /status HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\nx\r\n"
        )

    def test_one_dot_zero(self) -> None:
        """HTTP/1.0 works, and closes the connection after the answer."""
        connection = Connection(self.public).open()
        answer = connection.send(b"GET /healthz HTTP/1.0\r\n\r\n")
        self.assertTrue(answer.startswith(b"HTTP/1.0 200 OK\r\n"), answer)
        self.assertTrue(connection.transport.disconnecting)

    def test_form(self) -> None:
        """A body is parsed as JSON, whatever its content type says."""
        connection = Connection(self.private).open()
        answer = connection.send(
            b"POST /pause HTTP/1.1\r\nContent-Type: multipart/form-data\r\n"
            b"Content-Length: 1\r\n\r\n{"
        )
        self.assertIn("JSON", parse(answer).document["error"])

    def test_chunked_body_stays_in_memory(self) -> None:
        """A body without a length is not written to a file."""
        (request,) = self.open_request(b"Transfer-Encoding: chunked")
        self.assertEqual(type(request.content).__name__, "BytesIO")

    def open_request(self, header: bytes) -> list[Any]:
        """The unfinished requests of a connection that has sent a head."""
        connection = Connection(self.private).open()
        connection.send(b"POST /pause HTTP/1.1\r\n" + header + b"\r\n\r\n")
        requests: list[Any] = connection.protocol.requests
        return requests


class TimeTests(ChannelTestCase):
    """How long a client may take."""

    def setUp(self) -> None:
        """Open a connection."""
        super().setUp()
        self.connection = Connection(self.private).open()
        self.transport = self.connection.transport

    def trickle(self, data: bytes, seconds: float) -> bytes:
        """Send a byte a second, and return what was answered in the last one."""
        answer = b""
        for second in range(int(seconds)):
            answer = self.connection.send(data[second : second + 1])
            self.clock.advance(1)
        return answer + self.transport.value()

    def assert_late(self, answer: bytes) -> None:
        """The answer is 408, and whatever follows is ignored."""
        response = parse(answer)
        self.assertEqual(response.code, 408)
        self.assertEqual(response.document, {"error": "no request within 30 s"})
        self.assertTrue(self.transport.half_closed)

    def test_silent(self) -> None:
        """A connection without a request is closed after half a minute."""
        self.clock.advance(29.9)
        self.assertFalse(self.transport.disconnecting)
        self.clock.advance(0.2)
        self.assertTrue(self.transport.disconnecting)
        self.assertEqual(self.transport.value(), b"")

    def test_slow_head(self) -> None:
        """A head that arrives too slowly is refused."""
        self.assertEqual(self.trickle(b"GET /status HTTP/1.1\r\nX: x", 29), b"")
        self.assert_late(self.trickle(b"xx", 1))

    def test_slow_body(self) -> None:
        """A body that arrives too slowly is refused."""
        self.connection.send(b"POST /pause HTTP/1.1\r\nContent-Length: 1000\r\n\r\n")
        self.assert_late(self.trickle(b" " * 30, 30))

    def test_kept_open(self) -> None:
        """After an answer, the client has another half minute for the next request."""
        self.clock.advance(20)
        self.connection.send(b"GET /status HTTP/1.1\r\n\r\n")
        self.clock.advance(29.9)
        self.assertFalse(self.transport.disconnecting)
        self.clock.advance(0.2)
        self.assertTrue(self.transport.disconnecting)

    def test_refused(self) -> None:
        """A client that does not close after a refusal is disconnected."""
        self.connection.send(b"x\r\n")
        self.clock.advance(4.9)
        self.assertFalse(self.transport.disconnected)
        self.clock.advance(0.2)
        self.assertTrue(self.transport.disconnected)

    def test_answer_not_taken(self) -> None:
        """A client that does not read the last answer is disconnected."""
        self.connection.send(b"GET /status HTTP/1.0\r\n\r\n")
        self.assertTrue(self.transport.disconnecting)
        self.clock.advance(5.1)
        self.assertTrue(self.transport.disconnected)

    def test_silent_does_not_go(self) -> None:
        """A client that ignores the end of its connection is disconnected."""
        self.clock.pump([30.1, 5.1])
        self.assertTrue(self.transport.disconnected)

    def test_command(self) -> None:
        """A command may take longer than a request."""
        stopped: Deferred[None] = Deferred()
        pages = command_pages(node_commands(SlowDaemon(stopped), lambda: NOW))
        connection = Connection(ApiSite(PathResource(pages), self.clock)).open()
        connection.send(b"POST /restart HTTP/1.1\r\nContent-Length: 0\r\n\r\n")
        self.clock.advance(600)
        stopped.callback(None)
        self.assertEqual(parse(connection.transport.value()).code, 200)

    def test_gone(self) -> None:
        """A closed connection leaves no delayed calls."""
        self.connection.close()
        self.assertEqual(self.clock.getDelayedCalls(), [])


STATUS = b"GET /status HTTP/1.1\r\n\r\n"
RESTART = b"POST /restart HTTP/1.1\r\nContent-Length: 0\r\n\r\n"


class TurnTests(ChannelTestCase):
    """Requests take turns with each other, and with the reactor's other work."""

    def setUp(self) -> None:
        """Allow three connections."""
        super().setUp()
        self.factory = BoundedConnections(self.public, limit=3)

    def sending(self, data: bytes) -> Connection:
        """A new connection whose data has arrived in this iteration of the reactor."""
        connection = Connection(self.factory).open()
        connection.protocol.dataReceived(data)
        return connection

    def iterate(self) -> None:
        """Run the calls that are due, but unlike `Clock` not those that they make."""
        for call in [call for call in self.clock.calls if call.getTime() == 0]:
            self.clock.calls.remove(call)
            call.func(*call.args)

    def answers(self, *connections: Connection) -> list[int]:
        """The number of answers on each connection."""
        return [each.transport.value().count(b"HTTP/1.1 200") for each in connections]

    def test_one_at_a_time(self) -> None:
        """Each iteration gives one answer, and a pipeline lets other clients in."""
        greedy, other = self.sending(STATUS * 5), self.sending(STATUS)
        for expected in ([1, 0], [2, 0], [2, 1], [3, 1], [4, 1], [5, 1]):
            self.assertEqual(self.answers(greedy, other), expected)
            self.iterate()

    def test_not_read(self) -> None:
        """Nothing is read from a connection until all its requests are answered."""
        with_body = b"GET /status HTTP/1.1\r\nContent-Length: 1\r\n\r\nx"
        connection = self.sending(with_body * 3)
        for expected in ("paused", "paused", "producing"):
            self.assertEqual(connection.transport.producerState, expected)
            self.iterate()

    def test_small_reads(self) -> None:
        """Twisted's own transport reads only a little of what has arrived."""
        with socket.create_server(("127.0.0.1", 0)) as listener:
            client = socket.create_connection(listener.getsockname())
            server, _address = listener.accept()
        with server, client:
            protocol = self.factory.buildProtocol(None)
            transport = tcp.Connection(server, protocol, MemoryReactor())
            protocol.makeConnection(transport)
            client.sendall(b"x" * 3000)
            transport.doRead()
            self.assertEqual(len(server.recv(3000)), 3000 - 1024)

    def test_answers_not_taken(self) -> None:
        """Nothing is read from a client until it has taken its answers."""
        connection = self.sending(STATUS * 2)
        sender: Any = connection.transport.producer
        sender.pauseProducing()
        self.clock.advance(0)
        self.assertEqual(connection.transport.producerState, "paused")
        sender.resumeProducing()
        self.assertEqual(connection.transport.producerState, "producing")

    def test_queued_make_room(self) -> None:
        """Queued requests keep no client out, and those of a lost one take no turn."""
        first, *_others = (self.sending(STATUS * 2) for _ in range(3))
        last = self.sending(STATUS)
        self.assertTrue(first.transport.disconnected)
        first.close()
        for _ in range(3):
            self.iterate()
        self.assertEqual(self.answers(first, last), [1, 1])


class BoundedConnectionsTests(SynchronousTestCase):
    """`BoundedConnections`."""

    def setUp(self) -> None:
        """Given room for two connections, and an etcd that takes its time to stop."""
        self.clock = Clock()
        self.stopped: Deferred[None] = Deferred()
        daemon = SlowDaemon(self.stopped)
        reads = read_pages(ReadHandlers(daemon).by_path())
        root = PathResource(
            {**reads, **command_pages(node_commands(daemon, lambda: NOW))}
        )
        self.factory = BoundedConnections(ApiSite(root, self.clock), limit=2)

    def connect(self) -> Connection:
        """One connection more."""
        return Connection(self.factory).open()

    def assert_served(self, connection: Connection) -> None:
        """Whoever is connected gets an answer."""
        answer = connection.send(STATUS)
        self.assertTrue(answer.startswith(b"HTTP/1.1 200 "), answer)

    def test_silent_make_room(self) -> None:
        """Whoever connects and says nothing keeps nobody out: the oldest has to go."""
        first, second = self.connect(), self.connect()
        self.assert_served(self.connect())
        self.assertTrue(first.transport.disconnected)
        self.assertFalse(second.transport.disconnected)

    def test_many_at_once(self) -> None:
        """One that is about to go makes room once only."""
        first, second = self.connect(), self.connect()
        third, fourth = self.connect(), self.connect()
        self.assertTrue(first.transport.disconnected)
        self.assertTrue(second.transport.disconnected)
        self.assertFalse(third.transport.disconnected)
        self.assert_served(fourth)

    def test_gone(self) -> None:
        """Once it has gone there is room for as many as before."""
        first, second = self.connect(), self.connect()
        self.connect()
        first.close()
        second.close()
        fourth = self.connect()
        self.connect()
        self.assertFalse(fourth.transport.disconnected)

    def test_idle_make_room(self) -> None:
        """So has one that was answered and is kept open."""
        first, _second = self.connect(), self.connect()
        self.assert_served(first)
        self.connect()
        self.assertTrue(first.transport.disconnected)

    def test_commands_stay(self) -> None:
        """One that waits for its command to be done stays; the next oldest goes."""
        first, second = self.connect(), self.connect()
        first.send(RESTART)
        self.assert_served(self.connect())
        self.assertFalse(first.transport.disconnected)
        self.assertTrue(second.transport.disconnected)

    def test_full(self) -> None:
        """Only as many commands as there is room for can keep others out."""
        for _ in range(2):
            self.connect().send(RESTART)
        address = Connection(self.factory).transport.getPeer()
        self.assertIsNone(self.factory.buildProtocol(address))
        self.stopped.callback(None)
        self.assertIsNotNone(self.factory.buildProtocol(address))

    def test_giving_up_is_seen(self) -> None:
        """A client that waits for a command is read, or its leaving would be missed."""
        connection = self.connect()
        connection.send(RESTART)
        self.assertEqual(connection.transport.producerState, "producing")

    def test_close_all(self) -> None:
        """All connections are broken off, and their timers with them."""
        connection = self.connect()
        done = self.factory.close_all()
        self.assertTrue(connection.transport.disconnected)
        self.assertNoResult(done)
        connection.close()
        self.successResultOf(done)
        self.assertEqual(self.clock.getDelayedCalls(), [])
