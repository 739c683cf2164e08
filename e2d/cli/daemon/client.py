"""Finds the running daemon, and talks HTTP with it through its control socket."""

from __future__ import annotations

import errno
import json
import os
from collections.abc import Awaitable, Callable, Sequence
from http import HTTPStatus

import click
from attrs import define, evolve, frozen

import treq
from treq.client import HTTPClient
from twisted.internet.defer import CancelledError, Deferred
from twisted.internet.defer import TimeoutError as DeferredTimeout
from twisted.internet.endpoints import UNIXClientEndpoint
from twisted.internet.error import ConnectError, ConnectionClosed
from twisted.internet.interfaces import IStreamClientEndpoint
from twisted.web.client import (
    URI,
    Agent,
    HTTPConnectionPool,
    RequestTransmissionFailed,
    ResponseFailed,
    ResponseNeverReceived,
)
from twisted.web.iweb import IAgentEndpointFactory, IResponse
from zope.interface import implementer

from e2d import shell
from e2d.api.control_socket import SocketRefused, check_owner
from e2d.cli.daemon.answers import RecoveryAnswer, RestartOrder
from e2d.cli.daemon.following import await_answer
from e2d.cli.daemon.socket_candidate import SocketCandidate
from e2d.cli.terminal import Failed, NotUnderstood, Unreachable, WrongUsage, understood
from e2d.cluster.quota import disk_seconds
from e2d.interfaces import IDaemonReactor
from e2d.status.document import Status
from e2d.status.json_form import Document
from e2d.status.text import printable

ANSWER_LIMIT_BYTES = 4 * 1024 * 1024
"""The longest answer that is read: ten times that of a hundred decisions."""

ANSWER_TIMEOUT_SECONDS = 10.0
"""For answers that the daemon has ready."""

RING_TIMEOUT_SECONDS = 120.0
"""For commands that wait for all nodes of the ring, some of which may not answer."""

MEMBER_TIMEOUT_SECONDS = 30.0
"""For a request to be written to etcd, which may be electing a leader."""

SAVE_TIMEOUT_SECONDS = 30.0
"""For a snapshot before another command, which a person wants to run now."""

STOP_TIMEOUT_SECONDS = 90.0
"""For etcd to stop: by SIGTERM, then by SIGKILL, on a slow disk."""

CONNECTION_ERRORS = (
    ConnectError,
    ConnectionClosed,
    RequestTransmissionFailed,
    ResponseFailed,
    ResponseNeverReceived,
    DeferredTimeout,
)

_NOT_FOUND = "is e2d running? If it is, point to it with -c FILE"
_NOT_RUNNING = "e2d is not running, or is still starting; try again, or see its log"
_LOST = "e2d has stopped or is too busy; see its log"


class _NoAnswer(Exception):
    """No daemon of ours answers at a socket; the message says why."""

    def __init__(self, reason: str, number: object = None) -> None:
        super().__init__(reason)
        self.is_denied = number == errno.EACCES


class _AnotherDaemon(_NoAnswer):
    """A daemon answers at the socket, but with another data directory."""

    def __init__(self, status: Document) -> None:
        self.config = _node_field(status, "config")
        super().__init__(
            f"another daemon answers there, with the configuration {self.config} and"
            f" the data directory {_node_field(status, 'data_dir')}"
        )


class _NoSuchCommand(click.ClickException):
    """The daemon does not know the command, because it is older."""


@implementer(IAgentEndpointFactory)
@frozen
class _SocketEndpointFactory:
    """Connects to the control socket, whatever the URL says."""

    _reactor: IDaemonReactor
    _path: str

    def endpointForURI(self, uri: URI) -> IStreamClientEndpoint:  # noqa: ARG002
        """Return an endpoint for the socket."""
        return UNIXClientEndpoint(
            self._reactor, self._path, timeout=ANSWER_TIMEOUT_SECONDS
        )


@define(eq=False)
class DaemonClient:
    """
    Talks to the daemon at one control socket.

    Methods raise `Unreachable` if no daemon answers, `WrongUsage` if the daemon rejects
    the request as invalid, and another ``ClickException`` if it refuses. A method that
    is cancelled raises ``CancelledError``, and never one of these.

    :param path: the path of the socket.
    :ivar disk_seconds: added to waits for etcd, for the size that `status` saw last.
    """

    path: str
    reactor: IDaemonReactor
    _http: HTTPClient
    disk_seconds: int = 0

    async def status(self) -> Status:
        """Read ``/status``."""
        sent = await self._ask(lambda: self._http.get("http://e2d/status"))
        status = understood(Status, sent)
        if status.cluster.member is not None:
            self.disk_seconds = disk_seconds(status.cluster.member.db_size_bytes)
        return evolve(status, sent=sent)

    async def decisions(self) -> Document:
        """Read ``/decisions``."""
        return await self._ask(lambda: self._http.get("http://e2d/decisions"))

    async def pause(self, request: Document) -> Document:
        """
        Start a pause.

        :param request: ``until`` or ``seconds``, and ``reason``.
        """
        return await self._command("pause", request, ANSWER_TIMEOUT_SECONDS)

    async def resume(self) -> Document:
        """End the pause."""
        return await self._command("resume", {}, ANSWER_TIMEOUT_SECONDS)

    async def restart(self) -> Document:
        """Restart etcd. Returns when it has stopped."""
        return await self._post("restart", {}, STOP_TIMEOUT_SECONDS)

    async def reexec(self) -> Document:
        """Have the daemon execute itself anew, a moment after it has answered."""
        return await self._post("reexec", {}, ANSWER_TIMEOUT_SECONDS)

    async def preview_defrag(self) -> Document:
        """Ask what a defragmentation of all members would do."""
        return await self._post("defrag/preview", {}, STOP_TIMEOUT_SECONDS)

    async def order_restarts(self, task: str = "restart") -> RestartOrder:
        """Order a ``restart`` or ``defrag`` of all. etcd may be stopping meanwhile."""
        path = "restart/rolling" if task == "restart" else task
        answer = await self._post(path, {}, STOP_TIMEOUT_SECONDS)
        return understood(RestartOrder, answer)

    async def preview_rotation(self, step: str) -> Document:
        """Ask what a step in a rotation of the CA would do."""
        return await self._post(
            "certs/rotate/preview", {"step": step}, STOP_TIMEOUT_SECONDS
        )

    async def order_rotation(self, step: str) -> Document:
        """Order a step in a rotation of the CA."""
        return await self._post("certs/rotate", {"step": step}, STOP_TIMEOUT_SECONDS)

    async def cancel_restarts(self, task: str = "restart") -> Document:
        """Cancel such an order."""
        return await self._command(f"{task}/cancel", {}, STOP_TIMEOUT_SECONDS)

    async def withdraw_restarts(self, order: int, task: str = "restart") -> bool:
        """Cancel the order with this number; False if it is not under way."""
        body = {"order": order}
        answer = await self._post(f"{task}/withdraw", body, STOP_TIMEOUT_SECONDS)
        return understood(bool, answer.get("cancelled"))

    async def save_changes(self) -> None:
        """
        Save changes since the last snapshot. Old daemons, which can't, do nothing.

        :raises click.ClickException: it failed or took too long.
        """
        url = "http://e2d/snapshot"
        try:
            await self.ask_once(lambda: self._http.post(url), SAVE_TIMEOUT_SECONDS)
        except _NoSuchCommand:
            return
        except _NoAnswer as error:
            raise click.ClickException(str(error)) from None

    async def change_keys(self, command: str, body: Document) -> Document:
        """
        List or change the gossip keys of all nodes.

        :param command: ``add``, ``use``, ``remove``, ``rotate`` or ``abort``; ``""``
            lists them.
        """
        if not command:
            return await self._post("gossip/keys", body, RING_TIMEOUT_SECONDS)
        return await await_answer(
            self.reactor,
            self._post(f"gossip/keys/{command}", body, RING_TIMEOUT_SECONDS),
            advice="check with `e2d gossip keys list`; `e2d gossip keys abort` undoes"
            " an unfinished change",
        )

    async def change_members(self, command: str, body: Document) -> Document:
        """
        Request a change of the cluster's members.

        :param command: ``member/remove``, ``member/replace`` or ``scale``.
        """
        return await self._command(command, body, MEMBER_TIMEOUT_SECONDS)

    async def members_to_remove(self, body: Document) -> Document:
        """
        Ask which members ``scale`` would remove; none if the daemon is too old.

        :param body: the body for ``scale``.
        """
        try:
            return await self._post("scale/leaving", body, ANSWER_TIMEOUT_SECONDS)
        except _NoSuchCommand:
            return {"leaving": []}

    async def recover(self, command: str, body: Document) -> RecoveryAnswer:
        """
        Preview or order a recovery. The daemon may be stopping etcd meanwhile.

        :param command: ``recover/preview`` or ``recover``.
        """
        answer = await self._post(command, body, STOP_TIMEOUT_SECONDS)
        return RecoveryAnswer.read(answer)

    async def withdraw_recovery(self, taken: RecoveryAnswer) -> str:
        """Withdraw the order that got this answer, and return the outcome."""
        body = {
            "order_id": taken.order_id,
            "serial": taken.serial,
            "after_generation": taken.after_generation,
        }
        answer = await self._post("recover/withdraw", body, STOP_TIMEOUT_SECONDS)
        return understood(str, answer.get("outcome"))

    async def _command(self, command: str, body: Document, timeout: float) -> Document:
        """Post a request that changes something, and is done once it is answered."""
        request = self._post(command, body, timeout)
        return await await_answer(self.reactor, request, advice="see `e2d status`")

    async def _post(self, command: str, body: Document, timeout: float) -> Document:
        url = f"http://e2d/{command}"
        data = json.dumps(body).encode("ascii")
        return await self._ask(lambda: self._http.post(url, data=data), timeout)

    async def _ask(
        self,
        request: Callable[[], Awaitable[IResponse]],
        timeout: float = ANSWER_TIMEOUT_SECONDS,
    ) -> Document:
        """Send a request; `Unreachable` if no daemon answers in time."""
        try:
            return await self.ask_once(request, timeout)
        except _NoAnswer as error:
            raise _unreachable([(self.path, error)], _LOST) from None

    async def ask_once(
        self, request: Callable[[], Awaitable[IResponse]], timeout: float
    ) -> Document:
        """Send a request; `_NoAnswer` if no daemon answers in time."""
        answering = Deferred.fromCoroutine(_exchange(request))
        answering.addTimeout(timeout, self.reactor)  # type: ignore[unused-awaitable]
        # Twisted reports a cancelled request as a lost connection.
        answered: Deferred[tuple[int, bytes]] = Deferred()
        answering.chainDeferred(answered)  # type: ignore[unused-awaitable]
        try:
            code, body = await answered
        except CancelledError:
            answering.cancel()
            raise
        except DeferredTimeout:
            raise _NoAnswer(f"no answer within {timeout:.0f} s") from None
        except CONNECTION_ERRORS as error:
            raise _no_answer(error) from None
        return _parse_answer(code, body)

    async def probe(self) -> Document:
        """Read the status; `_NoAnswer` if no daemon answers."""
        return await self.ask_once(
            lambda: self._http.get("http://e2d/status"), ANSWER_TIMEOUT_SECONDS
        )


async def find_daemon(
    reactor: IDaemonReactor,
    candidates: Sequence[SocketCandidate],
    *,
    has_socket_option: bool = True,
) -> tuple[DaemonClient, Document]:
    """
    Find the daemon, and read its status.

    The first daemon that answers is the right one, unless its socket was found through
    a link. Then there must be only one.

    :param candidates: in the order in which they are tried, linked ones last.
    :param has_socket_option: whether messages may advise ``--socket``.
    :raises Unreachable: no daemon answers; the message says where and why.
    :raises WrongUsage: several daemons answer at linked sockets.
    """
    failures: list[tuple[str, _NoAnswer]] = []
    found: list[tuple[DaemonClient, Document]] = []
    for candidate in candidates:
        daemon = DaemonClient(candidate.path, reactor, _client(reactor, candidate.path))
        try:
            _check_socket(candidate)
            status = await daemon.probe()
            _check_data_directory(candidate, status)
        except _NoAnswer as error:
            if _is_worth_saying(candidate, error):
                failures.append((candidate.path, error))
            continue
        if not candidate.linked:
            return daemon, status
        found.append((daemon, status))
    if not found:
        is_named = any(each.asked_for for each in candidates)
        not_found = _NOT_FOUND + (" or --socket PATH" if has_socket_option else "")
        raise _unreachable(failures, _NOT_RUNNING if is_named else not_found)
    if len(found) > 1:
        daemons = [
            shell.command("--socket", daemon.path)
            + f" (configuration {_node_field(status, 'config')})"
            if has_socket_option
            else shell.command("-c", _node_field(status, "config"))
            for daemon, status in found
        ]
        raise WrongUsage(
            f"several daemons run on this machine; choose one with {', '.join(daemons)}"
        )
    return found[0]


def _is_worth_saying(candidate: SocketCandidate, error: _NoAnswer) -> bool:
    if isinstance(error, _AnotherDaemon):
        return candidate.asked_for in {None, error.config}
    return not candidate.linked  # a daemon that was killed leaves its link behind


def _node_field(status: Document, key: str) -> str:
    node = status.get("node")
    return printable(node.get(key) if isinstance(node, dict) else None)


def _client(reactor: IDaemonReactor, path: str) -> HTTPClient:
    agent = Agent.usingEndpointFactory(
        reactor,
        _SocketEndpointFactory(reactor, path),
        pool=HTTPConnectionPool(reactor, persistent=False),
    )
    return HTTPClient(agent)


def _check_socket(candidate: SocketCandidate) -> None:
    try:
        os.lstat(candidate.path)
        if candidate.private_directory is not None:
            check_owner(candidate.private_directory, candidate.owner)
    except SocketRefused as error:
        raise _NoAnswer(error.message) from None
    except OSError as error:
        raise _NoAnswer(str(error.strerror).lower(), error.errno) from None


def _check_data_directory(candidate: SocketCandidate, status: Document) -> None:
    if candidate.data_dir is None:
        return
    if _node_field(status, "data_dir") != printable(candidate.data_dir):
        raise _AnotherDaemon(status)


async def _exchange(
    request: Callable[[], Awaitable[IResponse]],
) -> tuple[int, bytes]:
    response = await request()
    body = bytearray()

    def collect(data: bytes) -> None:
        if len(body) <= ANSWER_LIMIT_BYTES:
            body.extend(data)

    await treq.collect(response, collect)
    return response.code, bytes(body)


def _parse_answer(code: int, body: bytes) -> Document:
    if len(body) > ANSWER_LIMIT_BYTES:
        raise NotUnderstood
    try:
        document = json.loads(body)
    except (ValueError, RecursionError):
        raise NotUnderstood from None
    if not isinstance(document, dict):
        raise NotUnderstood
    if code == HTTPStatus.OK:
        return document
    message = printable(document.get("error", f"HTTP status {code}"))
    if code == HTTPStatus.BAD_REQUEST:
        raise WrongUsage(message)
    if code == HTTPStatus.NOT_FOUND:
        raise _NoSuchCommand(
            "the running e2d is older than this command and does not support it:"
            " restart e2d"
        )
    raise Failed(message)


def _no_answer(error: Exception) -> _NoAnswer:
    number = getattr(error, "osError", None)
    if isinstance(number, int):
        return _NoAnswer(os.strerror(number).lower(), number)
    reasons = getattr(error, "reasons", None)
    if reasons and reasons[0].check(CancelledError):
        return _NoAnswer("no answer in time")
    return _NoAnswer(str(reasons[0].getErrorMessage() if reasons else error))


def _unreachable(failures: Sequence[tuple[str, _NoAnswer]], remedy: str) -> Unreachable:
    if any(error.is_denied for _, error in failures):
        remedy = "run this as the user that runs e2d, or as root"
    where = "; ".join(f"{path}: {error}" for path, error in failures)
    return Unreachable(f"no daemon answers ({where}): {remedy}")
