"""
Hosts like real servers, and the proxy in their environment.

.. code-block:: text

   public    --+-- 198.51.100.N, 2001:db8::N, default routes ---- proxy ---- S3
             eth0
              dbN
             eth1
   private   --+-- 10.77.0.N, fd77::N, 20 s late; the names lead here
"""

from __future__ import annotations

import select
import socket
import socketserver
import threading
from contextlib import suppress
from ipaddress import ip_network
from urllib.parse import urlsplit

from tests.debian.hosts import Host
from tests.harness.machines.listeners import Listener
from tests.harness.machines.network import Machine, Network

LATE = 20.0
"""Seconds from the end of a boot until the private interface appears."""

NUMBERS = (1, 2, 3)
STORE = "s3.test"
"""The name of the S3 service, which only the proxy knows."""

_NOT_PUBLIC = ("127.0.0.0/8", "::1/128", "10.77.0.0/24", "fd77::/64")


def is_public(listener: Listener) -> bool:
    """Whether the public network reaches it, as it reaches 0.0.0.0 and ``::``."""
    return not any(listener.address in ip_network(net) for net in _NOT_PUBLIC)


class Proxy(socketserver.ThreadingTCPServer):
    """
    An HTTP proxy that passes on requests for `STORE`, and refuses all others.

    :param endpoint: the URL at which the tests reach the S3 service.
    :ivar passed: the first line of each connection to the store.
    :ivar refused: the sender and the first line of each other connection.
    """

    daemon_threads = True

    def __init__(self, machine: Machine, endpoint: str) -> None:
        with machine.entered():
            super().__init__((machine.own, 3128), socketserver.BaseRequestHandler)
        self.url = f"http://{machine.own}:3128"
        self.passed: list[str] = []
        self.refused: list[str] = []
        self._store = urlsplit(endpoint).hostname, urlsplit(endpoint).port
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def finish_request(self, client: socket.socket, sender: tuple[str, int]) -> None:
        """Serve one connection."""
        with suppress(OSError), client.makefile("rb", buffering=0) as stream:
            line = stream.readline(8192).decode("latin-1")
            if f" http://{STORE}/" in line:
                self.passed.append(line.strip())
                with socket.create_connection(self._store) as store:
                    store.sendall(line.encode("latin-1"))
                    _relay(client, store)
            elif line:
                self.refused.append(f"{sender[0]}: {line.strip()}")
                client.sendall(b"HTTP/1.0 403 Forbidden\r\n\r\n")

    def close(self) -> None:
        """Stop it."""
        self.shutdown()
        self.server_close()


def _relay(one: socket.socket, other: socket.socket) -> None:
    while True:
        for source in select.select([one, other], [], [])[0]:
            if not (data := source.recv(65536)):
                return
            (other if source is one else one).sendall(data)


def _hosts_file(own: int) -> str:
    """
    Debian's lines, and those of the peers.

    Where names come from DNS, the line with 127.0.1.1 hides a host's own addresses from
    it. Only db3 sees them too, as if one list had been appended to every file.
    """
    lines = ["127.0.0.1 localhost", f"127.0.1.1 db{own}", "::1 localhost ip6-localhost"]
    for number in NUMBERS:
        if number != own or own == 3:
            lines += [f"10.77.0.{number} db{number}", f"fd77::{number} db{number}"]
    return "\n".join(lines) + "\n"


class UntidyHost(Host):
    """A host on a machine of `Network.public`. Its shell and units have the proxy."""

    def __init__(self, network: Network, machine: Machine, proxy: Proxy) -> None:
        number = int(machine.host.rpartition(".")[2])
        self.name = f"db{number}"
        self.has_private = False
        self._network = network
        self._timer: threading.Timer | None = None
        names = ("http_proxy", "https_proxy", "HTTP_PROXY", "HTTPS_PROXY")
        variables = [f"{name}={proxy.url}" for name in names]
        variables.append("AWS_EC2_METADATA_DISABLED=true")
        texts = {
            "/etc/hostname": f"{self.name}\n",
            "/etc/hosts": _hosts_file(number),
            "/etc/resolv.conf": "",
            "/etc/systemd/system.conf.d/proxy.conf": (
                f"[Manager]\nDefaultEnvironment={' '.join(variables)}\n"
            ),
        }
        files = {path: text.encode() for path, text in texts.items()}
        super().__init__(machine, files=files, variables=variables)

    def boot(self) -> None:
        """Switch it on without its private interface, which comes `LATE`."""
        self.remove_private()
        super().boot()
        self.delay_private()

    def cut_power(self) -> None:
        """Unlike after a kill, the peers do not hear that its connections close."""
        self.remove_private()
        super().cut_power()

    def delay_private(self) -> None:
        """Leave it without its private interface for `LATE` seconds from now."""
        self.remove_private()
        self._timer = threading.Timer(LATE, self._add_private)
        self._timer.start()

    def remove_private(self) -> None:
        """Take its private interface away, or keep it from coming."""
        if self._timer is not None:
            self._timer.cancel()
            self._timer.join()
        if self.has_private:
            self.has_private = False
            self._network.remove_private(self.machine)

    def _add_private(self) -> None:
        self._network.add_private(self.machine)
        self.has_private = True
