"""Makes the parts through which the daemon is seen: its API, and systemd's notices."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from importlib import import_module
from typing import TYPE_CHECKING

from attrs import define, field, frozen

from twisted.application.service import IService

from e2d.api.listen_addresses import SocketLocation, link_directories, socket_location
from e2d.config.configuration import Configuration
from e2d.interfaces import (
    IDaemonReactor,
    IDaemonView,
    IEtcdServer,
    IFeature,
)
from e2d.status.warnings import StatusWarning, WarningCode, coded
from e2d.support.services import DelayedStart
from e2d.tap.feature import Feature
from e2d.tap.footprint import clean_up_after_start

if TYPE_CHECKING:
    from e2d.api.service import ApiService


def socket_of(configuration: Configuration) -> SocketLocation:
    """:raises SocketPathTooLong: there is no place for the control socket."""
    user_runtime = f"/run/user/{os.geteuid()}"
    return socket_location(
        configured=configuration.api.socket,
        runtime_directory=os.environ.get("RUNTIME_DIRECTORY"),
        data_dir=os.path.abspath(configuration.data_dir),
        uid=os.geteuid(),
        user_runtime=user_runtime if os.path.isdir(user_runtime) else None,
    )


@define(eq=False)
class _LateService:
    """Holds the API's service, which is made after its frozen feature."""

    service: ApiService | None = None


@frozen
class ApiParts(Feature):
    """
    The API. It serves the other features, so its services are made after them.

    :param reload_if_changed: as for `e2d.api.systemd.SystemdNotifier`.
    """

    _reactor: IDaemonReactor
    _configuration: Configuration
    _reload_if_changed: Callable[[], None]
    _api: _LateService = field(factory=_LateService, init=False)

    def warnings(self) -> Iterator[StatusWarning]:
        """Which listeners are not open."""
        if self._api.service is not None:
            yield from coded(WarningCode.API, *self._api.service.warnings)

    def serving(
        self, view: IDaemonView, features: Sequence[IFeature], server: IEtcdServer
    ) -> Iterator[IService]:
        """The services. That of the API is made once etcd has been started."""
        make = partial(self._make_service, view, features)
        yield DelayedStart(clock=self._reactor, server=server, make_service=make)
        if os.environ.get("NOTIFY_SOCKET"):
            yield self._make_notifier(view)

    def _make_service(
        self, view: IDaemonView, features: Sequence[IFeature]
    ) -> IService:
        clean_up_after_start()
        # Imported here: these take a tenth of a second to load, and etcd starts first.
        from e2d.api.control_commands import (
            key_commands,
            rotation_commands,
            snapshot_commands,
        )
        from e2d.api.service import ApiService, ApiSettings

        # A reexec compares configurations, when the files are of the next version.
        import_module("e2d.config.writing")
        # The commands of a feature that is off say so.
        commands = (
            key_commands(None) | snapshot_commands(None) | rotation_commands(None)
        )
        for feature in features:
            commands |= feature.commands()
        runtime_directory = os.environ.get("XDG_RUNTIME_DIR")
        settings = ApiSettings(
            address=self._configuration.api.addr,
            socket=socket_of(self._configuration),
            link_directories=link_directories(os.geteuid(), runtime_directory),
        )
        self._api.service = ApiService(self._reactor, view, commands, settings)
        return self._api.service

    def _make_notifier(self, view: IDaemonView) -> IService:
        from e2d.api.systemd import NotifySocket, SystemdNotifier

        microseconds = os.environ.get("WATCHDOG_USEC", "")
        return SystemdNotifier(
            clock=self._reactor,
            view=view,
            notify=NotifySocket(),
            watchdog=int(microseconds) / 1e6 if microseconds.isdigit() else None,
            reload_if_changed=self._reload_if_changed,
        )
