"""The base classes for assembling both the daemon and the backup agent."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import cached_property, partial
from math import inf
from sys import byteorder
from typing import TYPE_CHECKING

from attrs import define, evolve, field, frozen

from twisted.application.service import IService
from twisted.internet.defer import CancelledError, Deferred, succeed
from twisted.logger import Logger

from e2d import __version__
from e2d.advice.target import Target
from e2d.config.configuration import Configuration
from e2d.config.loading import Loaded
from e2d.config.sections.hooks import Hook
from e2d.etcd.client.access import password_file_warnings
from e2d.interfaces import Command, IDaemonReactor, IDaemonView, IFeature
from e2d.model import NodeKeys
from e2d.model.warning_codes import WarningCode, is_acknowledged
from e2d.status.report import NodeReport, OtherNode
from e2d.status.warnings import StatusWarning, choices, coded
from e2d.support.exposure import exposure_warnings
from e2d.support.jobs import JobRunner
from e2d.support.loop_state import LoopState
from e2d.support.machine.clock import wall_clock
from e2d.support.machine.threads import SnapshotThreads
from e2d.support.services import OrderedServices
from e2d.tap.api import make_notifier, socket_of
from e2d.tap.events import EventParts
from e2d.tap.feature import Feature
from e2d.tap.reexec import Reexec

if TYPE_CHECKING:
    from e2d.convergence.restarts import TrialReload
    from e2d.snapshots.feature import Backups

_CHECK_SECONDS = 10.0
"""
The seconds after which an unfinished check of the secret files causes a warning.

A few small files take this long only if their disk hangs.
"""


class CompositionError(Exception):
    """The daemon cannot be built from its configuration. The message is one line."""


@frozen(eq=False, repr=False)
class Parts:
    """
    The services of a daemon or agent, and the ways in which a reload updates them.

    :param services: all its services, in order.
    """

    _services: Sequence[IService]
    _events: EventParts | None
    _backups: Backups | None

    @cached_property
    def service(self) -> OrderedServices:
        """
        The parent service that starts and stops all services of the process in order.
        """
        return OrderedServices(self._services)

    def open_api(self) -> None:
        """Start serving the control API now, if this process has delayed that."""

    def gossip_keys(self) -> NodeKeys | None:
        """The encryption keys that gossip uses now; None if it uses none."""
        return None

    def reconfigure(self, configuration: Configuration) -> None:
        """Apply the ``etcd`` section of a reloaded configuration."""

    def look_for_peers(self, configuration: Configuration) -> None:
        """
        Contact the initial peers of a reloaded configuration, if this node gossips.
        """

    def use_hooks(self, hooks: tuple[Hook, ...]) -> None:
        """Send events to these hooks from now on."""
        if self._events is not None:
            self._events.use_hooks(hooks)

    def reconnect_store(self) -> None:
        """Read the credentials of the snapshot store again."""
        if self._backups is not None:
            self._backups.reconnect()


@frozen(eq=False, repr=False)
class _ProcessParts(Feature):
    """The feature that provides configuration warnings and ``e2d reexec``."""

    _configuration_warnings: Callable[[], Sequence[StatusWarning]]
    _reexec: Reexec | None
    _jobs: JobRunner

    def warnings(self) -> Sequence[StatusWarning]:
        return self._configuration_warnings()

    def commands(self) -> Mapping[str, Command]:
        from e2d.api.control_commands import reexec_commands

        if self._reexec is None:
            return {}
        return reexec_commands(partial(self._reexec.request, self._jobs.jobs))


@define(eq=False, repr=False, kw_only=True)
class BaseComposition:
    """
    The base class of the builders that assemble a daemon or a backup agent.

    :param loaded: the configuration, and the warnings of its reader.
    :param skipped_seconds: how many seconds the reactor's clock has left out so far.
    :param stop_with_failure: ends the daemon with an exit code that says that something
        failed.
    :param reload_if_changed: as for `e2d.api.systemd.SystemdNotifier`.
    :param reexec: re-executes the daemon; None if it can't be.
    :param before_member_starts: called while there is data, and etcd is not running.
    :ivar not_applied: the keys whose change the last reload could not apply.
    :ivar is_replaced: whether the daemon goes on with other services after these.
    """

    _reactor: IDaemonReactor
    _loaded: Loaded
    _skipped_seconds: Callable[[], float]
    _stop_with_failure: Callable[[str], None]
    _reload_configuration: TrialReload
    _reload_if_changed: Callable[[], None] = lambda: None
    _reexec: Reexec | None = None
    _before_member_starts: Callable[[], None] = lambda: None
    not_applied: Sequence[str] = field(default=(), init=False)
    is_replaced: bool = field(default=False, init=False)
    _warnings: tuple[StatusWarning, ...] | None = field(default=None, init=False)
    _check: Deferred[None] = field(factory=lambda: succeed(None), init=False)
    _checking_since: float = field(default=inf, init=False)
    _loop: LoopState | None = field(default=None, init=False)
    _node: NodeReport | None = field(default=None, init=False)
    _jobs: JobRunner = field(init=False)

    @_jobs.default
    def _make_jobs(self) -> JobRunner:
        return JobRunner(self._reactor)

    def build(self) -> Parts:
        """
        Create all services, without starting them.

        :raises CompositionError: the configuration can't be carried out.
        """
        raise NotImplementedError

    def may_change_address(self) -> bool:
        """Whether the services may be replaced now, by others at another address."""
        return False

    def _make_loop(self, namespace: str) -> LoopState:
        self._loop = LoopState(self._reactor, wall_clock, Logger(namespace=namespace))
        return self._loop

    def target(self) -> Target:
        """
        The details that a suggested command needs to reach this daemon or its peers.
        """
        node = self._node = self._node or self._node_report()
        situation = None if self._loop is None else self._loop.last_situation()
        if situation is None:
            return node.target(())
        peers = (
            OtherNode(peer.name, peer.state.summary)
            for peer in situation.peers
            if peer.state
        )
        return evolve(node, name=situation.observation.local_name).target(peers)

    def _process(self) -> IFeature:
        return _ProcessParts((), self.warnings, self._reexec, self._jobs)

    def _services_of(
        self, features: Sequence[IFeature], view: IDaemonView
    ) -> list[IService]:
        services = [service for feature in features for service in feature.services]
        if os.environ.get("NOTIFY_SOCKET"):
            services.append(
                make_notifier(
                    self._reactor,
                    view,
                    self._reload_if_changed,
                    lambda: self.is_replaced,
                )
            )
        return services

    def _node_report(self) -> NodeReport:
        configuration = self._loaded.configuration
        return NodeReport(
            name=None,
            node_id=None,
            cluster_name=configuration.cluster_name,
            e2d_version=__version__,
            pid=os.getpid(),
            started_at=wall_clock(),
            data_dir=os.path.abspath(configuration.data_dir),
            config=_absolute_source(self._loaded.source),
            socket=socket_of(configuration).path,
        )

    def use_configuration(self, loaded: Loaded) -> None:
        """Use another configuration for the warnings and the status from now on."""
        self._loaded = loaded
        self._checking_since = self._reactor.seconds()
        self._check.cancel()
        self._check = Deferred.fromCoroutine(self._check_again())

    async def _check_again(self) -> None:
        """
        Recompute the configuration's warnings in a thread.

        That reads secret files, which may be on a disk that hangs.
        """
        pool = SnapshotThreads(self._reactor)
        pool.threads.start()
        with suppress(CancelledError):  # by a newer reload
            try:
                self._warnings = await pool.run(lambda: tuple(self._find_warnings()))
                self._checking_since = inf
            finally:
                pool.stop()

    def shows(self, warning: StatusWarning) -> bool:
        """Whether to show a warning: the configuration has not acknowledged it."""
        acknowledged = self._loaded.configuration.acknowledged
        return not (
            warning.is_choice
            and is_acknowledged(
                warning.code.value, warning.published().message, acknowledged
            )
        )

    def warnings(self) -> tuple[StatusWarning, ...]:
        """
        Warnings about the configuration.

        They are computed once for each configuration, since that reads files.
        """
        if self._warnings is None:
            self._warnings = tuple(self._find_warnings())
        warnings = list(self._warnings)
        if keys := ", ".join(self.not_applied):
            text = f"the change of {keys} applies once you restart e2d"
            warnings.append(StatusWarning(WarningCode.CONFIGURATION, text))
        if self._reactor.seconds() > self._checking_since + _CHECK_SECONDS:
            text = "cannot check the secret files: look for a disk that hangs"
            warnings.append(StatusWarning(WarningCode.NODE_FAILURE, text))
        return tuple(warnings)

    def _find_warnings(self) -> Iterator[StatusWarning]:
        loaded = self._loaded
        # bbolt writes in the machine's byte order; `e2d.archive` reads little endian.
        unsupported = "big-endian machines are not supported: do not rely on backups"
        yield from coded(
            WarningCode.NODE_FAILURE,
            unsupported if byteorder == "big" else None,
            *password_file_warnings(loaded.configuration),
        )
        for problem in exposure_warnings(loaded):
            code = problem.code or WarningCode.CONFIGURATION
            yield StatusWarning(code, problem.text, is_choice=problem.code is not None)
        for problem in loaded.warnings:
            yield from choices(problem.code or WarningCode.CONFIGURATION, str(problem))


def _absolute_source(source: str) -> str:
    """The absolute path of a configuration file; any other source is left unchanged."""
    return os.path.abspath(source) if os.path.isfile(source) else source
