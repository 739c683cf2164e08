"""
A network load balancer, after "Target groups for your Network Load Balancers" of AWS.

Unlike HAProxy it never tries a second target for a connection, and it uses all targets
while none is healthy.
"""

from __future__ import annotations

import http.client
import select
import socket
from collections.abc import Mapping
from contextlib import suppress
from itertools import count
from socketserver import ThreadingTCPServer
from threading import Event, Thread
from typing import Any

from attrs import Factory, define

from tests.harness.machines.network import Machine

_CLOSES_DRAINED = "deregistration_delay.connection_termination.enabled"
_CLOSES_UNHEALTHY = "target_health_state.unhealthy.connection_termination.enabled"

_CONNECT_SECONDS = 120
"""Longer than a client waits: the real one only passes packets on."""


@define(eq=False)
class _Target:
    host: str
    state: str = "initial"
    clients: set[socket.socket] = Factory(set)
    deregistered: Event = Factory(Event)

    def drop_clients(self) -> None:
        for client in list(self.clients):
            with suppress(OSError):
                client.shutdown(socket.SHUT_RDWR)


class Balancer:
    """
    Listens on the tests' loopback, and reaches its targets from a machine.

    :param settings: the description of the target group, and its attributes.
    """

    def __init__(self, machine: Machine, settings: Mapping[str, Any]) -> None:
        self._machine = machine
        self._settings = settings
        assert settings["HealthCheckProtocol"] == "HTTP", settings
        self.drain_seconds = float(settings["deregistration_delay.timeout_seconds"])
        self._targets: dict[str, _Target] = {}
        self._turns = count()
        self._server = ThreadingTCPServer(("127.0.0.1", 0), self._carry)
        self._server.daemon_threads = True
        self.port = self._server.server_address[1]
        Thread(target=self._server.serve_forever, daemon=True).start()

    def close(self) -> None:
        """Stop listening and checking."""
        self._server.shutdown()
        self._server.server_close()
        for target in self._targets.values():
            target.deregistered.set()
            target.drop_clients()

    def register(self, host: str) -> None:
        """Begin to check a target."""
        target = self._targets[host] = _Target(host)
        Thread(target=self._watch, args=(target,), daemon=True).start()

    def deregister(self, host: str) -> None:
        """Give a target no new connections."""
        self._targets[host].deregistered.set()

    def end_draining(self, host: str) -> None:
        """End the delay of a deregistration."""
        if self._settings.get(_CLOSES_DRAINED) == "true":
            self._targets[host].drop_clients()

    def hosts(self, *states: str) -> list[str]:
        """The registered targets in these states."""
        return [
            target.host
            for target in list(self._targets.values())
            if target.state in states and not target.deregistered.is_set()
        ]

    def _watch(self, target: _Target) -> None:
        closes = self._settings.get(_CLOSES_UNHEALTHY) != "false"
        passed = failed = 0
        while not target.deregistered.is_set():
            is_well = self._passes(target.host)
            passed = passed + 1 if is_well else 0
            failed = 0 if is_well else failed + 1
            is_new = target.state == "initial"
            if passed >= (1 if is_new else self._settings["HealthyThresholdCount"]):
                target.state = "healthy"
            elif failed >= self._settings["UnhealthyThresholdCount"]:
                if closes and target.state == "healthy":
                    target.drop_clients()
                target.state = "unhealthy"
            target.deregistered.wait(self._settings["HealthCheckIntervalSeconds"])

    def _passes(self, host: str) -> bool:
        port = int(self._settings["HealthCheckPort"])
        seconds = self._settings["HealthCheckTimeoutSeconds"]
        web = http.client.HTTPConnection(host, port, seconds)
        try:
            with self._machine.entered():
                web.request("GET", self._settings["HealthCheckPath"])
            return web.getresponse().status == http.HTTPStatus.OK
        except (OSError, http.client.HTTPException):
            return False
        finally:
            web.close()

    def _carry(self, client: socket.socket, *_: object) -> None:
        hosts = self.hosts("healthy") or self.hosts("initial", "unhealthy")
        if not hosts:
            return
        target = self._targets[hosts[next(self._turns) % len(hosts)]]
        target.clients.add(client)
        address = (target.host, self._settings["Port"])
        with (
            suppress(OSError),
            self._machine.entered(),
            socket.create_connection(address, _CONNECT_SECONDS) as server,
        ):
            _copy({client: server, server: client})
        target.clients.remove(client)


def _copy(other_end: Mapping[socket.socket, socket.socket]) -> None:
    for end in other_end:
        end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    while True:
        for end in select.select(list(other_end), [], [])[0]:
            if not (data := end.recv(65536)):
                return
            other_end[end].sendall(data)
