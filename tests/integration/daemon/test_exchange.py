"""`e2d.cli.daemon.exchange` on a real socket, with a daemon that is in trouble."""

from __future__ import annotations

import contextlib
import signal
import socket
import tempfile
import threading
from collections.abc import Callable

import click

from e2d.cli.daemon import exchange
from e2d.cli.daemon.exchange import NoAnswer, get, parse_answer
from e2d.cli.daemon.finding import SocketCandidate, find_daemon
from e2d.cli.terminal import NotUnderstood, Unreachable
from tests.harness.cases import SynchronousTestCase

ANSWER = b'HTTP/1.0 200 OK\r\nContent-Length: 8\r\n\r\n{"a": 1}'


class GetTests(SynchronousTestCase):
    """`get`."""

    def ask(self, answer: Callable[[socket.socket], object]) -> object:
        """Ask a daemon that answers in this way."""
        path = f"{self.enterContext(tempfile.TemporaryDirectory())}/e2d.sock"
        listener = self.enterContext(socket.create_server(path, family=socket.AF_UNIX))

        def serve() -> None:
            with (
                listener.accept()[0] as connection,
                contextlib.suppress(ConnectionError),
            ):
                connection.recv(1024)
                answer(connection)

        thread = threading.Thread(target=serve, daemon=True)
        thread.start()
        self.addCleanup(thread.join)
        return get(path, "status")

    def test_cut_off(self) -> None:
        """A daemon that dies at any byte of its answer has not answered."""
        self.assertEqual(self.ask(lambda peer: peer.sendall(ANSWER)), {"a": 1})
        for length in range(len(ANSWER)):
            self.assertRaises(NoAnswer, parse_answer, ANSWER[:length])

    def test_hanging(self) -> None:
        """The wait has a limit."""
        self.patch(exchange, "ANSWER_TIMEOUT_SECONDS", 0.05)
        error = self.assertRaises(NoAnswer, self.ask, lambda peer: peer.recv(1))
        self.assertEqual(str(error), "no answer in time")

    def test_stopped(self) -> None:
        """A daemon that listens and accepts nothing is not said to be down."""
        self.patch(exchange, "ANSWER_TIMEOUT_SECONDS", 0.05)
        path = f"{self.enterContext(tempfile.TemporaryDirectory())}/e2d.sock"
        self.enterContext(socket.create_server(path, family=socket.AF_UNIX))
        with self.assertRaisesRegex(
            Unreachable, "not responding, .* etcd may still serve"
        ):
            find_daemon([SocketCandidate(path=path)])

    def test_endless(self) -> None:
        """So has the size."""

        def flood(peer: socket.socket) -> None:
            while True:
                peer.sendall(ANSWER * 1000)

        self.assertRaises(NotUnderstood, self.ask, flood)

    def test_terminated(self) -> None:
        """SIGTERM ends the wait as Ctrl-C does, and then has its old handler again."""
        before, waiting = signal.getsignal(signal.SIGTERM), threading.get_ident()
        with self.assertRaises(click.Abort):
            self.ask(lambda _peer: signal.pthread_kill(waiting, signal.SIGTERM))
        self.assertEqual(signal.getsignal(signal.SIGTERM), before)
