"""
Finds the daemon's control socket, and sends it the requests of the command line.

This module loads quickly. It leaves Twisted to `e2d.cli.daemon.client`.
"""

from __future__ import annotations

import os
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from functools import wraps
from typing import TYPE_CHECKING, Any

import click
from attrs import evolve, frozen

from e2d.advice import Advice, Command, target
from e2d.api import listen_addresses
from e2d.cli.daemon.finding import SocketCandidate, find_daemon
from e2d.cli.options import config_option, path_option
from e2d.cli.terminal import (
    Failed,
    Unreachable,
    WrongUsage,
    run_with_reactor,
    understood,
)
from e2d.status.document import Status, target_of
from e2d.status.health import lacks_address
from e2d.status.text import printable
from e2d.support.files import owned_by_daemon

if TYPE_CHECKING:
    from e2d.cli.daemon.client import DaemonClient
    from e2d.config.loading import Loaded
    from e2d.config.needs import Needs


@frozen
class DaemonLocation:
    """
    What the command line says about the daemon's location.

    :param config: the daemon's configuration file; None for the default one.
    :param socket: the path of the control socket; None if it has to be found.
    """

    config: str | None
    socket: str | None


def daemon_options(command: Callable[..., Any]) -> Callable[..., Any]:
    """Add ``-c`` and ``--socket``; the command gets them as a `DaemonLocation`."""

    @config_option(help="The daemon's configuration file, to find its socket.")
    @path_option("--socket", metavar="PATH", help="The daemon's control socket.")
    @wraps(command)
    def called(config: str | None, socket: str | None, **others: object) -> object:
        return command(DaemonLocation(config, socket), **others)

    return called


def ask_daemon[T](
    where: DaemonLocation, question: Callable[[DaemonClient], Awaitable[T]]
) -> T:
    """
    Find the daemon, and run a coroutine with it.

    :param question: called with the daemon.
    :raises click.ClickException: no daemon answers, or it refuses.
    """
    return ask_at(socket_candidates(where), question)


def ask_at[T](
    candidates: Sequence[SocketCandidate],
    question: Callable[[DaemonClient], Awaitable[T]],
) -> T:
    """Find the daemon at one of these sockets, and run a coroutine with it."""
    path, _status = find_daemon(candidates)
    from e2d.cli.daemon.client import DaemonClient

    return run_with_reactor(lambda reactor: question(DaemonClient(path, reactor)))


def read_status(where: DaemonLocation) -> Status:
    """Find the daemon, and read its status. This needs no reactor."""
    _path, sent = find_daemon(socket_candidates(where))
    return evolve(understood(Status, sent), sent=sent)


def daemon_file(where: DaemonLocation, *, has_socket_option: bool = True) -> str | None:
    """
    The daemon's configuration file; None if it has none here, or there is no daemon.

    :param has_socket_option: whether messages may advise ``--socket``.
    :raises Unreachable: no daemon answers at the socket that was named.
    :raises WrongUsage: as for `require_daemon_directory`.
    """
    from e2d.config.needs import EVERYTHING

    candidates = socket_candidates(where)
    try:
        _path, sent = find_daemon(candidates, has_socket_option=has_socket_option)
    except Unreachable:
        if where.socket is not None:
            raise
        return None
    status = understood(Status, sent)
    path = target_of(status).config
    if path is None or not os.path.isfile(path):
        return None
    require_daemon_directory(status, EVERYTHING)
    return path


def require_daemon_directory(status: Status, needs: Needs) -> None:
    """
    Check that the needed paths in a daemon's file lead here to the daemon's own files.

    :raises WrongUsage: one is relative, and the command runs in another directory.
    """
    from e2d.cli.daemon.loading import require_directory

    require_directory(status.node.config, f"/proc/{status.node.pid}/cwd", needs)


def require_address(status: Status) -> None:
    """End a command that needs etcd or gossip, if the node waits for its address."""
    if lacks_address(status):
        raise Failed(f"e2d is {printable(status.plan.reason)} ({status.plan.code})")


def socket_candidates(where: DaemonLocation) -> list[SocketCandidate]:
    """
    List where the daemon may listen, the likeliest path first.

    :raises WrongUsage: the configuration can't be read.
    """
    given = where.socket or where.config
    asked_for = None if given is None else os.path.abspath(given)
    return [evolve(candidate, asked_for=asked_for) for candidate in _candidates(where)]


def _candidates(where: DaemonLocation) -> list[SocketCandidate]:
    if where.socket is not None:
        return [SocketCandidate(path=where.socket)]
    from e2d.cli.daemon.files import service_file

    candidates = configured_candidates(where.config, *_read_locations(where.config))
    if where.config is None and (packaged := service_file()):
        with suppress(WrongUsage):  # the usual socket needs no file
            if path := _read_locations(packaged)[1]:
                candidates.append(SocketCandidate(path=path))
    return candidates


def configured_candidates(
    config: str | None, data_dir: str, configured: str | None
) -> list[SocketCandidate]:
    """
    List the sockets at which the daemon may listen, given the settings from its
    configuration.

    :param config: the file that ``-c`` names.
    :param data_dir: absolute.
    :param configured: ``api.socket``.
    """
    if configured is not None:
        return [SocketCandidate(path=configured)]
    from e2d.config.loading import DEFAULT_FILE

    runtime = os.environ.get("RUNTIME_DIRECTORY", "").partition(":")[0]
    candidates = (
        [SocketCandidate(path=os.path.join(runtime, "e2d.sock"))] if runtime else []
    )
    candidates.extend(_default_candidates(data_dir))
    # If there is a configuration, the command must not reach another daemon.
    configured_here = config is not None or os.path.exists(DEFAULT_FILE)
    expected = data_dir if configured_here else None
    candidates.append(SocketCandidate(path=target.PACKAGED_SOCKET, data_dir=expected))
    known = {candidate.path for candidate in candidates}
    candidates.extend(
        SocketCandidate(path=path, data_dir=expected, linked=True)
        for path in _linked_sockets()
        if path not in known
    )
    return candidates


def _linked_sockets() -> Sequence[str]:
    uid = os.geteuid()
    runtime = os.environ.get("XDG_RUNTIME_DIR")
    directories = listen_addresses.link_directories(uid, runtime)
    return listen_addresses.linked_sockets(directories, uid)


def _default_candidates(data_dir: str) -> list[SocketCandidate]:
    try:
        uid = os.stat(owned_by_daemon(data_dir)).st_uid
    except OSError:
        uid = os.geteuid()
    user_runtime = f"/run/user/{uid}"
    places = listen_addresses.default_socket_locations(
        data_dir=data_dir,
        uid=uid,
        user_runtime=user_runtime if os.path.isdir(user_runtime) else None,
    )
    return [
        SocketCandidate(
            path=place.path,
            private_directory=place.own_directory if place.shared else None,
            owner=uid,
        )
        for place in places
    ]


def _read_locations(config: str | None) -> tuple[str, str | None]:
    """Read the absolute path of the data directory, and ``api.socket``."""
    from e2d.config.problems import ConfigurationError

    try:
        loaded = _load_to_find_daemon(config)
    except ConfigurationError as error:
        first = error.problems[0]
        more = len(error.problems) - 1
        others = (
            Advice(f" (and {more} more: see ", Command("e2d config check"), ")")
            if more
            else ""
        )
        hint = (
            "if the daemon uses another file, give -c FILE or --socket PATH"
            if config is None
            else "to reach the daemon without this file, omit -c or give --socket PATH"
        )
        raise WrongUsage(Advice(first, others, f"; {hint}")) from None
    configuration = loaded.configuration
    return os.path.abspath(configuration.data_dir), configuration.api.socket


def _load_to_find_daemon(config: str | None) -> Loaded:
    """
    Load a configuration for the daemon's location. The default file may belong to
    another program, so any error in it counts, unless it leads to a socket.
    """
    from e2d.cli.daemon.loading import load
    from e2d.config.needs import DAEMON
    from e2d.config.problems import ConfigurationError

    try:
        return load(config, evolve(DAEMON, strict=config is None))
    except ConfigurationError:
        if config is not None or not _default_file_has_daemon():
            raise
    return load(None, DAEMON)


def _default_file_has_daemon() -> bool:
    """Whether the default file leads to a socket, even if it has errors elsewhere."""
    from e2d.cli.daemon.loading import load_quietly
    from e2d.config.needs import DAEMON

    configuration = load_quietly(None, DAEMON).configuration
    places = _default_candidates(os.path.abspath(configuration.data_dir))
    given = configuration.api.socket
    return any(map(os.path.exists, [given] if given else [one.path for one in places]))


async def save_snapshot_first(daemon: DaemonClient, *, prune: bool = True) -> None:
    """
    Have the daemon back up etcd's changes since the last snapshot, before a risky
    command.

    If that fails or takes too long, print a warning and return. Do nothing if the
    daemon has no store for snapshots.

    :param prune: whether the new snapshot may cause the removal of older ones.
    """
    from e2d.cli.daemon.client import SAVE_TIMEOUT_SECONDS

    if not (await daemon.status()).snapshots:
        return
    most = f"this takes {SAVE_TIMEOUT_SECONDS:.0f} s at most"
    click.echo(f"saving the changes since the last snapshot first; {most}", err=True)
    try:
        await daemon.save_changes(prune=prune)
    except click.ClickException as error:
        reason = printable(error.message)
        click.echo(f"warning: continuing without a new snapshot: {reason}", err=True)
