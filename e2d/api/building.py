"""Builds the daemon's API and its notifications to systemd."""

from __future__ import annotations

import os
from collections.abc import Awaitable, Callable, Mapping, Sequence

from attrs import define, evolve

from twisted.application.service import IService

from e2d.advice.target import Target
from e2d.api.listen_addresses import SocketLocation, link_directories, socket_location
from e2d.api.service import ApiService
from e2d.config.configuration import Configuration
from e2d.interfaces import Command, IDaemonReactor, IDaemonView
from e2d.model.codes import Code
from e2d.status.report import Report
from e2d.status.warnings import StatusWarning, coded
from e2d.support.tree import Feature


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


@define(eq=False, repr=False, kw_only=True)
class Api(Feature):
    """The daemon's service ``api``: the control socket, HTTP, and systemd."""

    _api: ApiService

    def report(self, report: Report) -> Report:
        """Add the address of the status page to the status report."""
        return evolve(report, api=self._api.http_address)

    def warnings(self) -> Sequence[StatusWarning]:
        """The warnings about API listeners that could not be opened."""
        return coded(Code.API, *self._api.warnings)


def make_api(
    reactor: IDaemonReactor,
    configuration: Configuration,
    view: IDaemonView,
    commands: Mapping[str, Command],
    *,
    target: Callable[[], Target],
    refresh: Callable[[], Awaitable[None]] | None,
    notifier: IService | None,
) -> Api:
    """Create the daemon's API. `ApiService` describes the parameters."""
    address = configuration.api.addr
    socket = socket_of(configuration)
    links = link_directories(os.geteuid(), os.environ.get("XDG_RUNTIME_DIR"))
    service = ApiService(
        reactor,
        view,
        commands,
        address,
        socket,
        links,
        target,
        refresh=refresh,
        own_names=_own_names(configuration),
    )
    return Api(children={"http": service, "systemd": notifier}, api=service)


def _own_names(configuration: Configuration) -> list[str]:
    """The names by which others may know this node, such as a balancer's."""
    advertised = (configuration.client.advertise, configuration.peer.advertise)
    hosts = [address.host for address in advertised]
    return [os.uname().nodename, *hosts, *configuration.certs.alt_names]


def make_notifier(
    reactor: IDaemonReactor,
    view: IDaemonView,
    reload_if_changed: Callable[[], None],
    is_replaced: Callable[[], bool],
) -> IService | None:
    """Create the service that reports the daemon's state to systemd, if that asks."""
    if not (address := os.environ.get("NOTIFY_SOCKET")):
        return None
    from e2d.api.systemd import NotifySocket, SystemdNotifier

    microseconds = os.environ.get("WATCHDOG_USEC", "")
    return SystemdNotifier(
        clock=reactor,
        view=view,
        notify=NotifySocket(address),
        watchdog=int(microseconds) / 1e6 if microseconds.isdigit() else None,
        reload_if_changed=reload_if_changed,
        is_replaced=is_replaced,
    )
