"""
One request to the control socket, and its answer.

Loading Twisted takes longer than all the rest of ``e2d status``. So a command that only
reads uses `get`, which blocks; `e2d.cli.daemon.client` sends the same bytes in Twisted.
They are HTTP/1.0, in which an answer has no chunks and ends with its connection.
"""

from __future__ import annotations

import errno
import json
import re
import socket
import time
from collections.abc import Sequence
from http import HTTPStatus

from e2d.advice import encoding
from e2d.cli.terminal import (
    Failed,
    NotUnderstood,
    Unreachable,
    WrongUsage,
    aborting_on_interrupt,
)
from e2d.status.json_form import Document
from e2d.status.text import printable

ANSWER_LIMIT_BYTES = 4 * 1024 * 1024
"""
The maximum size of an answer that is read from the daemon: ten times the size of an
answer to ``e2d why`` with a hundred decisions.
"""

ANSWER_TIMEOUT_SECONDS = 10.0
"""Seconds to wait for an answer that the daemon can give at once."""

_LOST = "e2d has stopped or is too busy; see its log"


class NoAnswer(Exception):
    """No daemon of ours answers at a socket; the message says why."""

    def __init__(self, reason: str, number: object = None) -> None:
        super().__init__(reason)
        self.is_denied = number == errno.EACCES
        self.hangs = number == errno.ETIMEDOUT


class Denied(Unreachable):
    """This user may not use the control socket."""


def get(path: str, route: str) -> Document:
    """
    Get a route's JSON from the daemon's control socket at ``path``. Errors are those of
    `parse_answer`.

    :raises click.Abort: the command was interrupted.
    """
    return _send(path, format_request("GET", route))


def post(path: str, route: str, body: Document) -> Document:
    """
    Post a request that may be repeated to the daemon's socket, and block until it is
    answered. Errors are those of `get`.
    """
    return _send(path, format_request("POST", route, body))


def _send(path: str, request: bytes) -> Document:
    deadline = time.monotonic() + ANSWER_TIMEOUT_SECONDS  # noqa: TID251 - no reactor
    answer = bytearray()
    try:
        with aborting_on_interrupt(), socket.socket(socket.AF_UNIX) as connection:
            connection.settimeout(ANSWER_TIMEOUT_SECONDS)
            connection.connect(path)
            connection.sendall(request)
            while (seconds_left := deadline - time.monotonic()) > 0:  # noqa: TID251 - no reactor
                connection.settimeout(seconds_left)
                data = connection.recv(64 * 1024)
                answer += data
                if not data or len(answer) > ANSWER_LIMIT_BYTES:
                    return parse_answer(bytes(answer))
    except TimeoutError:
        pass
    except OSError as error:
        raise NoAnswer(str(error.strerror or error).lower(), error.errno) from None
    raise NoAnswer("no answer in time", errno.ETIMEDOUT)


def format_request(method: str, route: str, body: Document | None = None) -> bytes:
    """Encode an HTTP request to the daemon, for a route such as ``status``."""
    text = "" if body is None else json.dumps(body)
    head = f"{method} /{route} HTTP/1.0\r\nHost: e2d\r\nContent-Length: {len(text)}"
    head += f"\r\n{encoding.HEADER}: 1"
    return f"{head}\r\n\r\n{text}".encode("ascii")


def parse_answer(answer: bytes) -> Document:
    """
    Parse the daemon's HTTP response, and return its JSON body.

    :raises NoAnswer: the answer is missing or incomplete.
    :raises click.ClickException: the daemon refuses, or is not understood.
    """
    if len(answer) > ANSWER_LIMIT_BYTES:
        raise NotUnderstood
    head, blank_line, body = answer.partition(b"\r\n\r\n")
    code = re.match(rb"HTTP/1\.\d (\d{3})", head)
    length = re.search(rb"(?im)^content-length: *(\d{1,10})", head)
    if not code or not blank_line or (length and len(body) < int(length[1])):
        raise NoAnswer("the connection was closed without a complete answer")
    return _parse_body(int(code[1]), body)


def _with_commands(document: object) -> Document:
    if not isinstance(document, dict):
        raise NotUnderstood
    commands = document.pop(encoding.FIELD, [])
    if not isinstance(commands, list):
        raise NotUnderstood
    return encoding.document_with_commands(document, commands)


def _parse_body(code: int, body: bytes) -> Document:
    try:
        document = _with_commands(json.loads(body))
    except (ValueError, RecursionError):
        if code == HTTPStatus.INTERNAL_SERVER_ERROR:  # Twisted's page for an exception
            raise NotUnderstood(
                "the daemon failed to answer because of a bug: report it with the"
                " traceback in e2d's log"
            ) from None
        raise NotUnderstood from None
    if code == HTTPStatus.OK:
        return document
    message = printable(document.get("error", f"HTTP status {code}"))
    if code == HTTPStatus.BAD_REQUEST:
        raise WrongUsage(message)
    if code == HTTPStatus.NOT_FOUND:
        raise Failed(
            "the running e2d is older than this command and does not support it:"
            " restart e2d"
        )
    raise Failed(message)


def unreachable(
    failures: Sequence[tuple[str, NoAnswer]], remedy: str = _LOST
) -> Unreachable:
    """The error for sockets at which no daemon answers, each with its reason."""
    kind = Unreachable
    if any(error.is_denied for _, error in failures):
        kind = Denied
        remedy = "run this as the user that runs e2d, or as root"
    elif any(error.hangs for _, error in failures):
        remedy = "e2d is not responding, but its etcd may still serve; see its log"
    where = "; ".join(f"{path}: {error}" for path, error in failures)
    return kind(f"no daemon answers ({where}): {remedy}")
