"""Tries control sockets until the right daemon answers."""

from __future__ import annotations

import os
from collections.abc import Sequence
from contextlib import suppress

from attrs import field, frozen

from e2d.advice import quoted
from e2d.api.listen_addresses import CannotListen, check_owner
from e2d.cli.daemon.exchange import NoAnswer, get, unreachable
from e2d.cli.terminal import (
    NotUnderstood,
    WrongUsage,
    advise_for,
    require_agent_command,
    understood,
)
from e2d.status.document import Status, target_of
from e2d.status.json_form import Document
from e2d.status.text import printable

_NOT_FOUND = "is e2d running? If it is, point to it with -c FILE"
_NOT_RUNNING = "e2d is not running, or is still starting; try again, or see its log"

UNIT_DIRECTORY = "/usr/lib/systemd/system"
"""Where the packages and ``install.sh`` put the service."""


@frozen(kw_only=True)
class SocketCandidate:
    """
    A path at which the daemon may listen.

    :param private_directory: a directory that must belong to ``owner`` alone.
    :param data_dir: the data directory that the daemon must have; None for any.
    :param linked: whether the path comes from a link that some daemon of this user
        made. See Note [Links to control sockets] in `e2d.api.control_socket`.
    :param asked_for: the absolute path that was given with ``-c`` or ``--socket``; None
        if neither was. It only changes what is said if no daemon answers.
    """

    path: str
    private_directory: str | None = None
    owner: int = 0
    data_dir: str | None = None
    linked: bool = False
    asked_for: str | None = field(default=None, eq=False)


class _AnotherDaemon(NoAnswer):
    """A daemon answers at the socket, but with another data directory."""

    def __init__(self, status: Document) -> None:
        self.config = _node_field(status, "config")
        super().__init__(
            f"another daemon answers there, with the configuration {self.config} and"
            f" the data directory {_node_field(status, 'data_dir')}"
        )


def find_daemon(
    candidates: Sequence[SocketCandidate], *, has_socket_option: bool = True
) -> tuple[str, Document]:
    """
    Find the daemon, and return the path of its socket and its status.

    The first daemon that answers is the right one, unless its socket was found through
    one of the links that this user's daemons make to their sockets. In that case no
    other daemon may answer.

    :param candidates: in the order in which they are tried, linked ones last.
    :param has_socket_option: whether messages may advise ``--socket``.
    :raises Unreachable: no daemon answers; the message says where and why.
    :raises WrongUsage: several daemons answer at linked sockets.
    """
    failures: list[tuple[str, NoAnswer]] = []
    answering: list[tuple[str, Document]] = []
    for candidate in candidates:
        try:
            _check_socket(candidate)
            status = get(candidate.path, "status")
            _check_data_directory(candidate, status)
        except NoAnswer as error:
            if _is_worth_saying(candidate, error):
                failures.append((candidate.path, error))
            continue
        answering.append((candidate.path, status))
        if not candidate.linked:
            break
    if not answering:
        is_named = any(candidate.asked_for for candidate in candidates)
        not_found = _NOT_FOUND + (" or --socket PATH" if has_socket_option else "")
        not_found += _service_advice()
        raise unreachable(failures, _NOT_RUNNING if is_named else not_found)
    if len(answering) > 1:
        daemons = [
            quoted("--socket", path)
            + f" (configuration {_node_field(status, 'config')})"
            if has_socket_option
            else quoted("-c", _node_field(status, "config"))
            for path, status in answering
        ]
        raise WrongUsage(
            f"several daemons run on this machine; choose one with {', '.join(daemons)}"
        )
    path, status = answering[0]
    with suppress(NotUnderstood):
        advise_for(target_of(understood(Status, status)))
    if status.get("agent") is not None:
        require_agent_command(_node_field(status, "config"))
    return path, status


def _service_advice() -> str:
    for unit in ("e2d", "e2d-agent"):
        if os.path.exists(f"{UNIT_DIRECTORY}/{unit}.service"):
            log = quoted("journalctl", "-u", unit)
            return f". If its service is starting or has failed, see `{log}`"
    return ""


def _is_worth_saying(candidate: SocketCandidate, error: NoAnswer) -> bool:
    if isinstance(error, _AnotherDaemon):
        return candidate.asked_for in {None, error.config}
    # A daemon that was killed leaves its link behind.
    return not candidate.linked or (error.hangs and candidate.asked_for is None)


def _node_field(status: Document, key: str) -> str:
    node = status.get("node")
    return printable(node.get(key) if isinstance(node, dict) else None)


def _check_socket(candidate: SocketCandidate) -> None:
    try:
        os.lstat(candidate.path)
        if candidate.private_directory is not None:
            check_owner(candidate.private_directory, candidate.owner)
    except CannotListen as error:
        raise NoAnswer(str(error)) from None
    except OSError as error:
        raise NoAnswer(str(error.strerror).lower(), error.errno) from None


def _check_data_directory(candidate: SocketCandidate, status: Document) -> None:
    if candidate.data_dir is None:
        return
    if _node_field(status, "data_dir") != printable(candidate.data_dir):
        raise _AnotherDaemon(status)
