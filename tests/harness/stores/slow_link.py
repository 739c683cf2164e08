"""
A TCP proxy on loopback that makes an HTTP server seem far away.

Each answer begins late, and each connection has a limited rate in both directions. The
kernel moves the bytes, so the proxy takes little of the processor. It runs in a process
of its own, and so does not compete with a benchmark's threads.
"""

from __future__ import annotations

import fcntl
import multiprocessing
import os
import socket
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from ctypes import c_long
from math import inf
from threading import Event, Thread
from urllib.parse import urlsplit

from attrs import field, frozen

DELAY_SECONDS = 0.05

_PIECE_BYTES = 512 * 1024
_BURST_SECONDS = 0.02
"""A connection may catch up by so much after the proxy has woken up late."""

_REQUESTS = (b"GET /", b"HEAD /", b"PUT /", b"POST /", b"DELETE /")


@frozen
class SlowLink:
    """
    A running proxy.

    :param endpoint: its URL.
    """

    endpoint: str
    _server: tuple[str | None, int | None]
    _delay: float
    _bytes_per_second: float
    _count: c_long = field(factory=lambda: multiprocessing.RawValue(c_long), init=False)

    @property
    def requests(self) -> int:
        """How many have passed so far."""
        return self._count.value

    def serve(self, listener: socket.socket) -> None:
        """Accept connections for ever."""
        while True:
            Thread(target=self._relay, args=listener.accept()[:1], daemon=True).start()

    def _relay(self, client: socket.socket) -> None:
        asked = Event()

        def on_request(beginning: bytes) -> None:
            self._count.value += beginning.startswith(_REQUESTS)
            asked.set()

        def on_answer(_beginning: bytes) -> None:
            if asked.is_set():
                asked.clear()
                time.sleep(self._delay)

        with client, socket.socket() as server:
            time.sleep(self._delay)  # the handshake
            server.connect(self._server)
            answers = Thread(target=self._pump, args=(server, client, on_answer))
            answers.start()
            self._pump(client, server, on_request)
            answers.join()

    def _pump(
        self,
        source: socket.socket,
        sink: socket.socket,
        on_data: Callable[[bytes], None],
    ) -> None:
        sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        outlet, inlet = os.pipe()
        fcntl.fcntl(inlet, fcntl.F_SETPIPE_SZ, _PIECE_BYTES)
        due = 0.0
        with suppress(OSError):
            while beginning := source.recv(8, socket.MSG_PEEK):
                on_data(beginning)
                size = os.splice(source.fileno(), inlet, _PIECE_BYTES)
                now = time.perf_counter()
                if due < now - _BURST_SECONDS:
                    due = now
                due += size / self._bytes_per_second
                if due > now:
                    time.sleep(due - now)
                while size:
                    size -= os.splice(outlet, sink.fileno(), size)
        with suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)
        os.close(outlet)
        os.close(inlet)


@contextmanager
def slow_link(
    endpoint: str, delay: float = DELAY_SECONDS, bytes_per_second: float = inf
) -> Iterator[SlowLink]:
    """
    Run a proxy for the server at a URL.

    :param delay: seconds before each answer, also before a ``100 Continue``.
    """
    server = urlsplit(endpoint)
    with socket.create_server(("127.0.0.1", 0), backlog=256) as listener:
        own = f"http://127.0.0.1:{listener.getsockname()[1]}"
        link = SlowLink(own, (server.hostname, server.port), delay, bytes_per_second)
        process = multiprocessing.get_context("fork").Process(
            target=link.serve, args=(listener,), daemon=True
        )
        process.start()
    try:
        yield link
    finally:
        process.kill()
        process.join()
