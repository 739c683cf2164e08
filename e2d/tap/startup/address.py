"""The daemon while it waits for its address, and the service that looks for it."""

from __future__ import annotations

import os
from collections.abc import Callable
from functools import partial
from typing import NoReturn

from attrs import define, evolve, field, frozen

from twisted.internet.defer import Deferred
from zope.interface import implementer

from e2d.cluster.codes import Code
from e2d.config.host_addresses import AddressDecision, MissingAddress
from e2d.config.loading import Loaded
from e2d.etcd.data.lock import DataDirectoryLock
from e2d.host import choose_address
from e2d.interfaces import ClusterChangeRefused, Command, IDaemonView, IFeature
from e2d.status.node_status import cluster_report, waiting_report
from e2d.status.report import ChildReport, Report
from e2d.support.machine.clock import wall_clock
from e2d.support.machine.threads import SnapshotThreads
from e2d.support.reporting import BaseReporter
from e2d.support.services import InterruptibleService, ResourceService
from e2d.tap.api import api_parts
from e2d.tap.feature import Feature
from e2d.tap.process import BaseComposition, Parts

POLL_SECONDS = 1.0
_IDLE_SECONDS = 5.0

_LOOKUP_SECONDS = 40.0
"""Three name servers are tried twice, for 5 s each: see resolv.conf(5)."""


@define(eq=False, repr=False, kw_only=True)
class AddressWatch(InterruptibleService):
    """
    Decides on the node's address every second, for as long as it may change.

    :param loaded: returns the current configuration.
    :param may_change: whether the node could take another address now.
    :param on_decision: called with each decision, while it could.
    """

    _pool: SnapshotThreads
    _loaded: Callable[[], Loaded]
    _may_change: Callable[[], bool]
    _on_decision: Callable[[AddressDecision], None]
    _since: float = field(default=0.0, init=False)

    def startService(self) -> None:
        """Start to ask."""
        self._since = self._clock.seconds()
        self._pool.threads.start()
        super().startService()

    def stopService(self) -> Deferred[None]:
        """Stop, without waiting for a lookup that hangs."""
        self._pool.stop()
        return super().stopService()

    async def _turn(self) -> float:
        if not self._may_change():
            return _IDLE_SECONDS
        loaded = self._loaded()
        waited = self._clock.seconds() - self._since
        decision = await self._pool.run(
            partial(choose_address, loaded.address_settings, waited, _LOOKUP_SECONDS)
        )
        if self._may_change() and loaded is self._loaded():
            self._on_decision(decision)
        return POLL_SECONDS


@implementer(IDaemonView)
@frozen(eq=False, repr=False, kw_only=True)
class _WaitingReporter(BaseReporter):
    """The status of a node that has no address yet, and so no control loop."""

    def report(self) -> Report:
        child = ChildReport(version=None, client_url=self._client_url)
        report = self._begin(child, cluster_report(None, {}), "not read yet")
        loop = evolve(report.loop, problem=None)
        return self._complete(evolve(report, loop=loop), [])

    def alive(self) -> bool:
        return True


class WaitingComposition(BaseComposition):
    """Builds a daemon that only locks the data directory, and says why it waits."""

    def build(self) -> Parts:
        """Create the services, without starting them."""
        from e2d.api.control_commands import waiting_commands

        configuration = self._loaded.configuration
        loop = self._make_loop("e2d.tap")
        lock = DataDirectoryLock(os.path.abspath(configuration.data_dir))
        features: list[IFeature] = [
            Feature([ResourceService(lock.acquire, lock.release)])
        ]
        view = _WaitingReporter(
            clock=self._reactor,
            wall_clock=wall_clock,
            loop=loop,
            node=self._node_report(),
            client_url="",
            features=features,
        )

        async def refuse(_body: bytes, _by: str) -> NoReturn:
            raise ClusterChangeRefused(f"e2d is {loop.decisions.plan.reason}")

        commands = waiting_commands(lambda: loop.decisions.plan.reason)
        commands["*"] = Command("control the cluster", refuse)
        commands |= self._process().commands()
        features.append(
            api_parts(self._reactor, configuration, view, (), self.target, commands)
        )
        assert isinstance(configuration.address, MissingAddress)
        self.show(configuration.address)
        return Parts(self._services_of(features, view), None, None)

    def show(self, missing: MissingAddress) -> None:
        """Say in the status and the log what is missing."""
        assert self._loop is not None
        self._loop.decisions.show_plan(
            waiting_report(
                Code.NO_ADDRESS, missing.reason, missing.remedy, POLL_SECONDS
            )
        )

    def may_change_address(self) -> bool:
        """Always true, since nothing listens yet."""
        return True
