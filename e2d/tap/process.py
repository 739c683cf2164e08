"""The state and the services that the trees of a node and of an agent share."""

from __future__ import annotations

import os
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import nullcontext
from functools import cached_property, partial
from typing import TYPE_CHECKING

from attrs import Factory, define, evolve, field

from twisted.internet.threads import deferToThreadPool
from twisted.logger import Logger

from e2d import __version__
from e2d.advice.chart import chart_values
from e2d.advice.target import Target
from e2d.api.building import Api, make_api, make_notifier, socket_of
from e2d.api.control_commands import reexec_commands
from e2d.config.configuration import Configuration
from e2d.config.host_addresses import MissingAddress
from e2d.etcd.data.lock import DataDirectoryLock
from e2d.hooks.building import Hooks, make_hooks
from e2d.interfaces import (
    Command,
    DataDirectoryError,
    IDaemonReactor,
    IDaemonView,
)
from e2d.status.report import NodeReport, OtherNode, Report
from e2d.status.warnings import StatusWarning
from e2d.support.jobs import JobRunner
from e2d.support.loop_state import LoopState
from e2d.support.machine.clock import wall_clock
from e2d.support.machine.heap import HeapTrimmer
from e2d.support.machine.limits import make_limits
from e2d.support.machine.threads import ShrinkingThreadPool
from e2d.support.services import ResourceService
from e2d.support.tree import Children, Feature
from e2d.tap.imports import Imports
from e2d.tap.last_run import LastRun
from e2d.tap.reexec import Reexec
from e2d.tap.settings import Settings

if TYPE_CHECKING:
    from e2d.cluster.steps import Wait
    from e2d.loop.restarts import TrialReload

_log = Logger(namespace="e2d.tap.Daemon")


class CannotBuild(Exception):
    """The daemon cannot be built from its configuration. The message is one line."""


@define(eq=False, repr=False, kw_only=True)
class Process:
    """
    The state that the services of one tree share, and their ways to reach the daemon.

    :param root: the parent of the services. The status is made of its features.
    :param own_services: further children of the service ``process``.
    :param skipped_seconds: how many seconds the reactor's clock has left out so far.
    :param stop_with_failure: ends the daemon with exit code 1.
    :param configuration_on_disk: what a reload would read.
    :param reload_if_changed: as for `e2d.api.systemd.SystemdNotifier`.
    :param reexec: re-executes the daemon; None if it can't be.
    :param before_member_starts: called while there is data, and etcd is not running.
    :ivar is_replaced: whether the daemon goes on with other services after these.
    :ivar lost_address: what the node waits for, while its host has lost its address.
    """

    reactor: IDaemonReactor
    settings: Settings
    root: Feature = field(factory=Feature)
    own_services: Children = field(factory=dict)
    skipped_seconds: Callable[[], float] = float
    stop_with_failure: Callable[[str], None] = lambda _reason: None
    reload_on_trial: TrialReload = lambda: nullcontext(())
    configuration_on_disk: Callable[[], Configuration] = field(
        default=Factory(lambda self: self.settings.current, takes_self=True)
    )
    reload_if_changed: Callable[[], None] = lambda: None
    reexec: Reexec | None = None
    before_member_starts: Callable[[], None] = lambda: None
    is_replaced: bool = field(default=False, init=False)
    lost_address: Wait | None = field(default=None, init=False)

    @property
    def configuration(self) -> Configuration:
        """The current configuration."""
        return self.settings.current()

    @property
    def is_waiting(self) -> bool:
        """Whether the node has no address yet."""
        return isinstance(self.configuration.address, MissingAddress)

    @cached_property
    def state(self) -> LoopState:
        """The loop's last observation and plan, which all services can follow."""
        if self.is_waiting or self.configuration.is_agent:
            log = Logger(namespace="e2d.tap" if self.is_waiting else "e2d.agent")
            return LoopState(self.reactor, wall_clock, log)
        return LoopState(self.reactor, wall_clock)

    @cached_property
    def jobs(self) -> JobRunner:
        """The background jobs, such as a restore or a drill."""
        return JobRunner(self.reactor)

    @cached_property
    def lock(self) -> DataDirectoryLock:
        """The lock on the data directory."""
        return DataDirectoryLock(os.path.abspath(self.configuration.data_dir))

    @cached_property
    def disk(self) -> ShrinkingThreadPool:
        """The threads that read and write the data directory."""
        return ShrinkingThreadPool(minthreads=0, maxthreads=4, name="disk")

    @cached_property
    def network(self) -> ShrinkingThreadPool:
        """The threads of a node's calls to etcd."""
        return ShrinkingThreadPool(minthreads=0, maxthreads=8, name="etcd")

    @cached_property
    def node(self) -> NodeReport:
        """The status of this process, without the node's name and ID."""
        configuration = self.configuration
        return NodeReport(
            name=None,
            node_id=None,
            cluster_name=configuration.cluster_name,
            e2d_version=__version__,
            pid=os.getpid(),
            started_at=wall_clock(),
            data_dir=os.path.abspath(configuration.data_dir),
            config=_absolute_source(self.settings.loaded.source),
            socket=socket_of(configuration).path,
        )

    def target(self) -> Target:
        """
        The details that a suggested command needs to reach this daemon or its peers.
        """
        node = self.node
        situation = self.state.last_situation()
        if situation is None:
            return node.target(())
        peers = (
            OtherNode(peer.name, peer.state.summary)
            for peer in situation.peers
            if peer.state
        )
        return evolve(node, name=situation.observation.local_name).target(peers)

    def commands(self) -> Mapping[str, Command]:
        """The API command behind ``e2d reexec``."""
        if self.reexec is None:
            return {}
        return reexec_commands(partial(self.reexec.request, self.jobs.jobs))


@define(eq=False, repr=False, kw_only=True)
class _ProcessService(Feature):
    _settings: Settings

    def startService(self) -> None:
        _check_data_directory(self._settings.current())
        super().startService()

    def report(self, report: Report) -> Report:
        report = super().report(report)
        # twistd forks after the tree was built.
        return evolve(report, node=evolve(report.node, pid=os.getpid()))

    def warnings(self) -> Sequence[StatusWarning]:
        return (*self._settings.warnings(), *super().warnings())


def _check_data_directory(node: Configuration) -> None:
    """Refuse a data directory that does not suit the configuration."""
    data_dir = os.path.abspath(node.data_dir)
    if node.is_agent and os.path.isdir(os.path.join(data_dir, "member")):
        raise CannotBuild(
            f"dataDir: {data_dir} holds etcd's data; give the agent its own directory"
        )
    if node.gossip_ring.enabled:
        from e2d.etcd.data.stage_check import skipped_stage

        peer_url = node.etcd_url(node.peer.advertise)
        try:
            if refusal := skipped_stage(node.data_dir, node.tls_stage):
                raise CannotBuild(refusal + chart_values(refusal, peer_url))
        except DataDirectoryError as error:
            reason = str(error)
            _log.warn("{reason}", reason=reason + chart_values(reason, peer_url))


def process_service(process: Process) -> Feature:
    """Create the service ``process``, which also warns about the configuration."""
    children = {
        "lock": ResourceService(process.lock.acquire, process.lock.release),
        "disk-threads": ResourceService(process.disk.start, process.disk.stop),
        "last-run": LastRun(
            process.reactor,
            partial(deferToThreadPool, process.reactor, process.disk),
            os.path.join(os.path.abspath(process.configuration.data_dir), "e2d"),
        ),
        "etcd-threads": ResourceService(process.network.start, process.network.stop),
        "imports": Imports(
            clock=process.reactor,
            configuration=process.configuration,
            loop=process.state,
        ),
        "heap": HeapTrimmer(clock=process.reactor),
        "limits": make_limits(process.reactor, process.configuration),
        **process.own_services,
    }
    return _ProcessService(children=children, settings=process.settings)


def hooks_service(
    process: Process,
    report: Callable[[], Report],
    slowness: Callable[[], Sequence[StatusWarning] | None],
) -> Hooks:
    """Create the service ``hooks``; see `make_hooks`."""
    reactor, configuration = process.reactor, process.configuration
    return make_hooks(
        reactor, configuration, process.state, process.target, report, slowness
    )


def api_service(
    process: Process,
    view: IDaemonView,
    commands: Mapping[str, Command],
    refresh: Callable[[], Awaitable[None]] | None = None,
) -> Api:
    """Create the service ``api``; see `e2d.api.service.ApiService`."""
    notifier = make_notifier(
        process.reactor, view, process.reload_if_changed, lambda: process.is_replaced
    )
    return make_api(
        process.reactor,
        process.configuration,
        view,
        commands,
        target=process.target,
        refresh=refresh,
        notifier=notifier,
    )


def _absolute_source(source: str) -> str:
    """The absolute path of a configuration file; any other source is left unchanged."""
    return os.path.abspath(source) if os.path.isfile(source) else source
