"""Builds the daemon's API and its notifications to systemd."""

from __future__ import annotations

import os
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import TYPE_CHECKING

from attrs import evolve, frozen

from twisted.application.service import IService

from e2d.advice.target import Target
from e2d.api.listen_addresses import SocketLocation, link_directories, socket_location
from e2d.config.configuration import Configuration
from e2d.interfaces import Command, IDaemonReactor, IDaemonView, IFeature
from e2d.model.warning_codes import WarningCode
from e2d.status.report import Report
from e2d.status.warnings import StatusWarning, coded
from e2d.support.machine.heap import (
    HeapTrimmer,
    clean_up_after_imports,
)
from e2d.tap.feature import Feature

if TYPE_CHECKING:
    from e2d.api.service import ApiService


def socket_of(configuration: Configuration) -> SocketLocation:
    """The location of this daemon's control socket."""
    user_runtime = f"/run/user/{os.geteuid()}"
    return socket_location(
        configured=configuration.api.socket,
        runtime_directory=os.environ.get("RUNTIME_DIRECTORY"),
        data_dir=os.path.abspath(configuration.data_dir),
        uid=os.geteuid(),
        user_runtime=user_runtime if os.path.isdir(user_runtime) else None,
    )


@frozen(eq=False, repr=False)
class ApiParts(Feature):
    """The feature that serves the daemon's control socket and status page."""

    _api: ApiService

    def report(self, report: Report) -> Report:
        """Add the address of the status page to the status report."""
        return evolve(report, api=self._api.http_address)

    def warnings(self) -> Sequence[StatusWarning]:
        """The warnings about API listeners that could not be opened."""
        return coded(WarningCode.API, *self._api.warnings)


def api_parts(
    reactor: IDaemonReactor,
    configuration: Configuration,
    view: IDaemonView,
    features: Sequence[IFeature],
    target: Callable[[], Target],
    commands: Mapping[str, Command] | None = None,
    *,
    refresh: Callable[[], Awaitable[None]] | None = None,
) -> ApiParts:
    """
    Import and build the daemon's API.

    That takes a tenth of a second, so the daemon starts etcd first.

    :param commands: in place of those of the features.
    :param refresh: see `e2d.api.service.ApiService`.
    """
    clean_up_after_imports()
    from e2d.api.service import ApiService
    from e2d.tap.kept_code import KeptCode

    commands = commands or _commands_of(features, configuration)
    address = configuration.api.addr
    socket = socket_of(configuration)
    links = link_directories(os.geteuid(), os.environ.get("XDG_RUNTIME_DIR"))
    service = ApiService(
        reactor, view, commands, address, socket, links, target, refresh=refresh
    )
    return ApiParts([service, KeptCode(reactor), HeapTrimmer(clock=reactor)], service)


def _commands_of(
    features: Sequence[IFeature], configuration: Configuration
) -> dict[str, Command]:
    from e2d.api.control_commands import (
        backup_wait_commands,
        key_commands,
        refuse_as_agent,
        rotation_commands,
        snapshot_commands,
    )

    # The commands of a feature that is off say so.
    commands = key_commands(None) | snapshot_commands(None) | rotation_commands(None)
    commands |= backup_wait_commands(None)
    for feature in features:
        commands |= feature.commands()
    if configuration.is_agent:
        refusal = Command("control the cluster", refuse_as_agent)
        commands = {path: commands[path] for path in ("/snapshot", "/wait/backed-up")}
        commands["*"] = refusal
    return commands


def make_notifier(
    reactor: IDaemonReactor,
    view: IDaemonView,
    reload_if_changed: Callable[[], None],
    is_replaced: Callable[[], bool],
) -> IService:
    """Create the service that reports the daemon's state to systemd."""
    from e2d.api.systemd import NotifySocket, SystemdNotifier

    microseconds = os.environ.get("WATCHDOG_USEC", "")
    return SystemdNotifier(
        clock=reactor,
        view=view,
        notify=NotifySocket(),
        watchdog=int(microseconds) / 1e6 if microseconds.isdigit() else None,
        reload_if_changed=reload_if_changed,
        is_replaced=is_replaced,
    )
