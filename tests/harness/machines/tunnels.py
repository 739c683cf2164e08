"""A TCP tunnel on loopback, as ``ssh -L`` or a balancer makes one."""

from __future__ import annotations

import contextlib
import socket
import threading
import time
from itertools import cycle
from queue import SimpleQueue

from e2d.model import Address
from tests.harness.machines.network import HERE, Machine


class Tunnel:
    """
    Passes each connection on to one address, or to several in turn.

    :param via: the machine from which it connects.
    :ivar delay: seconds that data takes in each direction.
    """

    delay = 0.0

    def __init__(self, *targets: Address, via: Machine = HERE) -> None:
        self._via = via
        self.lead_to(*targets)
        self._listener = socket.create_server(("127.0.0.1", 0))
        self._sockets: list[socket.socket] = []
        self.address = Address(*self._listener.getsockname())
        threading.Thread(target=self._accept, daemon=True).start()

    def lead_to(self, *targets: Address) -> None:
        """Change where new connections go."""
        self._targets = cycle(targets)

    def cut(self, keep: int = 0) -> None:
        """Break the connections that it has, except so many of the first."""
        sockets = self._sockets[2 * keep :]
        del self._sockets[2 * keep :]
        for each in sockets:
            _end(each)

    def close(self) -> None:
        """Refuse new connections too. Idempotent."""
        _end(self._listener)
        self.cut()

    def _accept(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                near, target = self._listener.accept()[0], next(self._targets)
                family = socket.AF_INET6 if ":" in target.host else socket.AF_INET
                with self._via.entered():
                    far = socket.socket(family)
                self._sockets += [near, far]
                far.connect_ex((target.host, target.port))
                for pair in ((near, far), (far, near)):
                    threading.Thread(target=self._copy, args=pair, daemon=True).start()

    def _copy(self, source: socket.socket, sink: socket.socket) -> None:
        queue = SimpleQueue()
        threading.Thread(target=_deliver, args=(queue, sink), daemon=True).start()
        with contextlib.suppress(OSError):
            while data := source.recv(65536):
                queue.put((time.monotonic() + self.delay, data))  # noqa: TID251
        queue.put(None)


def _deliver(queue: SimpleQueue, sink: socket.socket) -> None:
    with contextlib.suppress(OSError):
        for due, data in iter(queue.get, None):
            time.sleep(max(0, due - time.monotonic()))  # noqa: TID251 - a real link
            sink.sendall(data)
    _end(sink)


def _end(each: socket.socket) -> None:
    with contextlib.suppress(OSError):
        each.shutdown(socket.SHUT_RDWR)
    each.close()
