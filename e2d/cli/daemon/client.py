"""Sends requests to the daemon's control socket, within Twisted's reactor."""

from __future__ import annotations

import os
from errno import ETIMEDOUT
from typing import override

import click
from attrs import define, evolve

from twisted.internet.defer import Deferred
from twisted.internet.error import ConnectError
from twisted.internet.protocol import ClientCreator, Protocol

from e2d.advice import Advice, Command
from e2d.cli.daemon import exchange
from e2d.cli.daemon.answers import RecoveryAnswer, RestartOrder
from e2d.cli.daemon.exchange import ANSWER_TIMEOUT_SECONDS, NoAnswer
from e2d.cli.daemon.following import await_answer
from e2d.cli.terminal import understood
from e2d.cluster.quota import disk_seconds
from e2d.interfaces import IDaemonReactor
from e2d.status.document import Status
from e2d.status.json_form import Document
from e2d.support.deadlines import TimedOut, within

RING_TIMEOUT_SECONDS = 120.0
"""
Seconds to wait for a request that involves all nodes of the gossip ring, some of which
may not answer.
"""

MEMBER_TIMEOUT_SECONDS = 30.0
"""
Seconds to wait for a membership request to be written to etcd, which may be electing a
leader.
"""

SAVE_TIMEOUT_SECONDS = 30.0
"""
Seconds to wait for the snapshot before a risky command, which the operator wants to run
now.
"""

STOP_TIMEOUT_SECONDS = 90.0
"""Seconds to wait for etcd to stop: by SIGTERM, then by SIGKILL, on a slow disk."""

_TIMEOUTS = {
    "pause": ANSWER_TIMEOUT_SECONDS,
    "resume": ANSWER_TIMEOUT_SECONDS,
    "scale/leaving": ANSWER_TIMEOUT_SECONDS,
    "scale": MEMBER_TIMEOUT_SECONDS,
    "member": MEMBER_TIMEOUT_SECONDS,
    "gossip": RING_TIMEOUT_SECONDS,
}
"""
The timeout of a request in seconds, by its route or the route's first part. All other
requests may have to wait for etcd to stop.
"""


@define(eq=False)
class DaemonClient:
    """
    Talks to the daemon at one control socket.

    Methods raise ``Unreachable`` if no daemon answers, ``WrongUsage`` if it rejects
    the request as invalid, and another ``ClickException`` if it refuses. A method that
    is cancelled raises ``CancelledError``, and never one of these.

    :param path: the path of the socket.
    :ivar disk_seconds: added to waits for etcd, for the size that `status` saw last.
    """

    path: str
    reactor: IDaemonReactor
    disk_seconds: int = 0

    async def status(self) -> Status:
        """Read the daemon's status."""
        sent = await self._ask(exchange.format_request("GET", "status"))
        status = understood(Status, sent)
        if status.cluster.member is not None:
            self.disk_seconds = disk_seconds(status.cluster.member.db_size_bytes)
        return evolve(status, sent=sent)

    async def post(self, route: str, body: Document | None = None) -> Document:
        """
        Post a request to a route of the daemon, such as ``defrag/preview``. See
        `e2d.api.control_commands`.
        """
        request = exchange.format_request("POST", route, body or {})
        of_group = _TIMEOUTS.get(route.partition("/")[0], STOP_TIMEOUT_SECONDS)
        return await self._ask(request, _TIMEOUTS.get(route, of_group))

    async def change(
        self,
        route: str,
        body: Document | None = None,
        advice: str = Advice("see ", Command("e2d status")),
    ) -> Document:
        """
        Ask the daemon for a change that is complete once it answers. ``advice`` tells
        an interrupted user how to learn the outcome.
        """
        return await await_answer(self.reactor, self.post(route, body), advice=advice)

    async def order_restarts(self, task: str) -> RestartOrder:
        """
        Order a rolling ``restart`` or ``defrag`` of all members. The local etcd may be
        stopping meanwhile.

        :return: the order's number, and whether this request started it.
        """
        path = "restart/rolling" if task == "restart" else task
        answer = await self.post(path)
        return understood(RestartOrder, answer)

    async def withdraw_restarts(self, order: int, task: str) -> bool:
        """
        Cancel a rolling restart or defragmentation; return False if it is not under
        way.

        :param order: the order's number.
        :param task: ``restart`` or ``defrag``.
        """
        body = {"order": order}
        answer = await self.post(f"{task}/withdraw", body)
        return understood(bool, answer.get("cancelled"))

    async def save_changes(self, *, prune: bool = True) -> None:
        """
        Ask the daemon to back up what has changed in etcd since the last snapshot.

        :param prune: whether the new snapshot may cause the removal of older ones.
        :raises click.ClickException: it failed or took too long.
        """
        body = None if prune else {"prune": False}
        request = exchange.format_request("POST", "snapshot", body)
        try:
            await self._ask_once(request, SAVE_TIMEOUT_SECONDS)
        except NoAnswer as error:
            raise click.ClickException(str(error)) from None

    async def recover(self, command: str, body: Document) -> RecoveryAnswer:
        """
        Ask the daemon to preview or start the recovery of a lost cluster. The daemon
        may be stopping etcd meanwhile.

        :param command: ``recover/preview`` or ``recover``.
        """
        answer = await self.post(command, body)
        return RecoveryAnswer.read(answer)

    async def withdraw_recovery(self, taken: RecoveryAnswer) -> str:
        """Cancel a recovery that the daemon has accepted, and return the outcome."""
        body = {
            "order_id": taken.order_id,
            "serial": taken.serial,
            "after_generation": taken.after_generation,
        }
        answer = await self.post("recover/withdraw", body)
        return understood(str, answer.get("outcome"))

    async def _ask(
        self, request: bytes, timeout: float = ANSWER_TIMEOUT_SECONDS
    ) -> Document:
        """
        Send a request to the daemon, and return its answer. Raises ``Unreachable`` if
        none comes in time.
        """
        try:
            return await self._ask_once(request, timeout)
        except NoAnswer as error:
            raise exchange.unreachable([(self.path, error)]) from None

    async def _ask_once(self, request: bytes, timeout: float) -> Document:
        """
        Send a request to the daemon once, and return its answer. Raises `NoAnswer` if
        none comes in time.
        """
        try:
            answer = await within(self.reactor, timeout, self._send(request))
        except TimedOut:
            raise NoAnswer(f"no answer within {timeout:.0f} s", ETIMEDOUT) from None
        except ConnectError as error:
            if isinstance(number := error.osError, int):
                raise NoAnswer(os.strerror(number).lower(), number) from None
            raise NoAnswer("the connection was not accepted") from None
        return exchange.parse_answer(answer)

    async def _send(self, request: bytes) -> bytes:
        creator = ClientCreator(self.reactor, _AnswerReader)
        reader = await creator.connectUNIX(self.path, ANSWER_TIMEOUT_SECONDS)
        try:
            reader.transport.write(request)
            return bytes(await reader.ended)
        finally:
            reader.transport.abortConnection()


class _AnswerReader(Protocol):
    """
    A protocol that collects the daemon's answer.

    :ivar ended: fires with all that was received, when the connection has closed.
    """

    def __init__(self) -> None:
        self.ended: Deferred[bytearray] = Deferred()
        self._answer = bytearray()

    def dataReceived(self, data: bytes) -> None:
        if len(self._answer) <= exchange.ANSWER_LIMIT_BYTES:
            self._answer += data

    @override
    def connectionLost(self, reason: object = None) -> None:
        self.ended.callback(self._answer)
