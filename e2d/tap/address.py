"""
The daemon while it waits for its address, and the service that looks for it.

Note [An address that goes away]

A running node whose address is gone decides as a new start would. If that gives it
another address, all its services start again, etcd included. Otherwise etcd keeps
running: local clients still reach it, and its sockets work if the address returns.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import NoReturn

from attrs import define, evolve, field, frozen

from twisted.internet.defer import Deferred
from twisted.logger import Logger
from zope.interface import implementer

from e2d.advice import Advice
from e2d.advice import Command as ShellCommand
from e2d.api.control_commands import waiting_commands
from e2d.cluster.situation import Situation
from e2d.cluster.steps import Wait
from e2d.cluster.trust.plaintext import belongs_on_loopback
from e2d.config.configuration import Configuration
from e2d.config.endpoints import is_ip
from e2d.config.host_addresses import (
    IP,
    AddressDecision,
    ChosenAddress,
    MemberAddress,
    MissingAddress,
)
from e2d.config.loading import Loaded
from e2d.config.own_address import ON_LOOPBACK
from e2d.discovery.host import is_unavailable
from e2d.etcd.data.address import recorded_address
from e2d.host.address import choose_address, remember_address
from e2d.host.facts import host_with, this_host
from e2d.interfaces import (
    ClusterChangeRefused,
    Command,
    DataDirectoryError,
    IDaemonView,
)
from e2d.model import Absent, HoldsMember
from e2d.model.codes import Code
from e2d.status.node_status import cluster_report, waiting_report
from e2d.status.report import ChildReport, Report
from e2d.support.machine.clock import wall_clock
from e2d.support.machine.threads import SnapshotThreads
from e2d.support.reporting import BaseReporter
from e2d.support.services import InterruptibleService
from e2d.support.tree import Children
from e2d.tap.own_name import name_taken, unserved_address
from e2d.tap.process import Process, api_service, process_service

_log = Logger(namespace="e2d.tap.Daemon")

POLL_SECONDS = 1.0
_IDLE_SECONDS = 5.0

_NAME_SECONDS = 30.0
"""Seconds between lookups of the node's name: a running container can get a network."""

GRACE_SECONDS = 10.0
"""Seconds for which an address may be away, as when an interface is set up again."""

_LOOKUP_SECONDS = 40.0
"""Three name servers are tried twice, for 5 s each: see resolv.conf(5)."""


def waiting_tree(process: Process) -> Children:
    """The services of a daemon without an address, which only says why it waits."""
    decisions = process.state.decisions
    view = _WaitingReporter(
        clock=process.reactor,
        wall_clock=wall_clock,
        loop=process.state,
        node=process.node,
        client_url="",
        features=(process.root,),
        shows=lambda warning: warning.code is Code.API,
    )

    async def refuse(_body: bytes, _by: str) -> NoReturn:
        raise ClusterChangeRefused(f"e2d is {decisions.plan.reason}")

    commands = {
        **waiting_commands(lambda: decisions.plan.reason),
        **process.commands(),
        "*": Command("control the cluster", refuse),
    }
    return {
        "process": process_service(process),
        "api": api_service(process, view, commands),
    }


@define(eq=False, repr=False, kw_only=True)
class AddressWatch(InterruptibleService):
    """
    Records the node's address, and decides on it every second while it may change.

    :param process: returns the state of the current services.
    :param rebuild: replaces all services by those of another configuration.
    :param since: when the daemon began to look, in seconds on the clock.
    :param is_gone: whether the host lacks an address.
    :param choose: as `choose_address`.
    """

    _pool: SnapshotThreads
    _process: Callable[[], Process]
    _rebuild: Callable[[Callable[[], Loaded]], None]
    _since: float
    _is_gone: Callable[[IP], bool] = is_unavailable
    _choose: Callable[..., AddressDecision] = choose_address
    _lost_since: float | None = field(default=None, init=False)
    _recorded: MemberAddress | None = field(default=None, init=False)
    _name_due: float = field(default=0.0, init=False)

    def startService(self) -> None:
        """Record the address or say that it is missing, and start to watch it."""
        node = self._process().configuration
        if isinstance(node.address, MissingAddress):
            self._use(node.address)
        elif not node.is_agent:
            self._remember(node, node.address)
        self._pool.threads.start()
        super().startService()

    def stopService(self) -> Deferred[None]:
        """Stop, without waiting for a lookup that hangs."""
        self._pool.stop()
        return super().stopService()

    def check_volume(self) -> None:
        """Decide on the address again if a late mount has brought a member's data."""
        loaded = self._process().settings.loaded
        node = loaded.configuration
        if node.address and recorded_address(node.data_dir) != self._recorded:
            self._rebuild(partial(loaded.on_host, this_host(waited=0)))

    def _remember(self, node: Configuration, address: ChosenAddress | None) -> None:
        if address and (address == ON_LOOPBACK or not address.ip.is_loopback):
            _log.info(
                "Using the address {ip}, {why}", ip=str(address.ip), why=address.reason
            )
        host = node.peer.advertise.host
        name = host if node.advertise and not is_ip(host) else None
        if name is not None:
            _log.info("Advertising the name {name}", name=name)
        try:
            remember_address(node.data_dir, address, name)
        except DataDirectoryError as error:
            _log.warn("{reason}", reason=str(error))
        self._recorded = recorded_address(node.data_dir)

    async def _turn(self) -> float:
        process = self._process()
        address = process.configuration.address
        if isinstance(address, MissingAddress):
            if address.is_name_taken:
                return _IDLE_SECONDS
        else:
            await self._check_name(process)
        if (situation := _node_situation(process)) and belongs_on_loopback(situation):
            self._use(ON_LOOPBACK)
            return POLL_SECONDS
        if not _may_change(process):
            return await self._check(process)
        self._lost_since = process.lost_address = None
        loaded = process.settings.loaded
        waited = self._clock.seconds() - self._since
        decision = await self._pool.run(
            partial(self._choose, loaded.address_settings, waited, _LOOKUP_SECONDS)
        )
        if _may_change(process) and loaded is process.settings.loaded:
            self._use(decision)
        return POLL_SECONDS

    async def _check_name(self, process: Process) -> None:
        node, now = process.configuration, self._clock.seconds()
        if _has_namesake(process):  # it may have started after this node
            taken = await self._pool.run(partial(name_taken, node))
            if taken and _has_namesake(process):
                on_host = process.settings.loaded.on_host
                self._rebuild(partial(on_host, host_with(taken)))
        if node.is_agent or now < self._name_due:
            return
        self._name_due = now + _NAME_SECONDS
        warning = await self._pool.run(partial(unserved_address, node))
        process.settings.unserved_address = warning

    async def _check(self, process: Process) -> float:
        """Notice a lost address, and return the seconds until the next check."""
        lost = next(filter(self._is_gone, _in_use(process.settings.loaded)), None)
        wait = None if lost is None else await self._follow(process, lost)
        if wait != process.lost_address:
            process.lost_address = wait
            process.state.wake()
        if lost is None:
            self._lost_since = None
        return POLL_SECONDS if lost else _IDLE_SECONDS

    async def _follow(self, process: Process, lost: IP) -> Wait | None:
        """Move, or say why not yet. See Note [An address that goes away]."""
        if self._lost_since is None:
            self._lost_since = self._clock.seconds()
        waited = self._clock.seconds() - self._lost_since
        settings = process.settings.loaded.address_settings
        new = await self._pool.run(
            partial(self._choose, settings, waited, for_restart=True)
        )
        if isinstance(new, MissingAddress):
            reason = f"{new.reason} (this host has lost {lost})"
            remedy = f"{new.remedy}; restart e2d after a change of its configuration"
            return Wait(code=Code.NO_ADDRESS, reason=reason, remedy=remedy)
        if new is None or new.ip == lost or not self._is_gone(lost):
            return None
        reason = f"waiting to move to {new.ip}, because this host has lost {lost}"
        situation = process.state.last_situation()
        if situation is not None and situation.pause is not None:
            reason += "; e2d is paused, so etcd is not restarted"
            resume = Advice("to end the pause, run ", ShellCommand("e2d resume"))
            return Wait(code=Code.NO_ADDRESS, reason=reason, remedy=resume)
        # An etcd whose data directory has vanished has the only copy of its data.
        may_stop = situation is not None and situation.observation.data_in_place
        if may_stop and waited >= GRACE_SECONDS and not process.is_replaced:
            _log.warn("This host has lost {ip}, so etcd is restarted", ip=str(lost))
            self._rebuild(partial(process.settings.loaded.on_host, host_with(new)))
        return Wait(code=Code.NO_ADDRESS, reason=reason)

    def _use(self, decision: AddressDecision) -> None:
        process = self._process()
        loaded = process.settings.loaded
        match loaded.configuration.address, decision:
            case _, MissingAddress(reason=reason, remedy=remedy, is_name_taken=taken):
                if process.is_waiting:
                    code = Code.ADDRESS_TAKEN if taken else Code.NO_ADDRESS
                    plan = waiting_report(code, reason, remedy, POLL_SECONDS)
                    process.state.decisions.show_plan(plan)
            case ChosenAddress() as before, ChosenAddress() as now if (
                before.ip == now.ip and now.listed_name in {None, before.listed_name}
            ):
                pass
            case _:
                self._rebuild(partial(loaded.on_host, host_with(decision)))


def _in_use(loaded: Loaded) -> list[IP]:
    """The addresses, beyond loopback, at which clients or other members reach etcd."""
    node, settings = loaded.configuration, loaded.address_settings
    keys = ("clientAddr", "peerAddr") if node.gossip_ring.enabled else ("clientAddr",)
    ips = [settings.named[key] for key in keys if key in settings.named]
    if isinstance(node.address, ChosenAddress) and set(keys) & set(settings.unnamed):
        ips.append(node.address.ip)
    return ips


def _node_situation(process: Process) -> Situation | None:
    """What the loop last decided on; None for an agent, which has no address."""
    return None if process.configuration.is_agent else process.state.last_situation()


def _has_namesake(process: Process) -> bool:
    """Whether etcd is down, and another node in the ring has this one's peer URL."""
    situation = _node_situation(process)
    return (
        situation is not None
        and isinstance(situation.observation.child, Absent)
        and any(
            peer.alive and peer.meta.peer_url == situation.policy.peer_url
            for peer in situation.peers
        )
    )


def _may_change(process: Process) -> bool:
    """Whether the address is missing, or provisional while the node looks for peers."""
    address = process.configuration.address
    situation = process.state.last_situation()
    plan = process.state.decisions.plan
    return process.is_waiting or (
        isinstance(address, ChosenAddress)
        and address.is_provisional
        and not process.configuration.is_agent
        and situation is not None
        and not isinstance(situation.observation.data, HoldsMember)
        and isinstance(situation.observation.child, Absent)
        and not any(job.running for job in process.jobs.jobs().values())
        and plan.code is not None
        and (plan.code == Code.LISTENING.value or not situation.peers)
    )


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
