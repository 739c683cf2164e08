"""The services of a backup agent: a shorter list than that of `e2d.tap.tree`."""

from __future__ import annotations

import secrets
import socket
from functools import partial

from attrs import define, evolve

from e2d.agent.address import AddressCheck
from e2d.agent.checks import make_checks
from e2d.agent.client import AgentClient
from e2d.agent.duties import AgentDuties
from e2d.agent.election import Election
from e2d.agent.identity import Identity
from e2d.agent.monitor import EtcdMonitor
from e2d.agent.reporter import AgentReporter
from e2d.agent.shared_address import SharedAddressCheck
from e2d.api.control_commands import (
    backup_wait_commands,
    refuse_as_agent,
    snapshot_commands,
)
from e2d.config.configuration import Configuration
from e2d.config.writing import agent_settings
from e2d.etcd.client.access import etcd_login, own_etcd_address, own_etcd_tls
from e2d.interfaces import Command
from e2d.model import NodeName
from e2d.snapshots.feature import Backups
from e2d.status.document import BackupGoal, WaitAnswer
from e2d.support.machine.clock import wall_clock
from e2d.support.machine.threads import SnapshotThreads
from e2d.support.services import ResourceService, released
from e2d.support.tree import Children, Feature
from e2d.tap.backups.building import make_snapshots
from e2d.tap.configuration import name_from_host, policy_of
from e2d.tap.process import Process, api_service, hooks_service, process_service


def agent_tree(process: Process) -> Children:
    """Create an agent's services, without starting them."""
    pool = SnapshotThreads(process.reactor)
    client = _connect(process, pool)
    backups = make_snapshots(
        process.reactor,
        process.settings.current,
        client,
        process.jobs,
        process.state,
        agent=AgentDuties(process.state),
    )
    host = own_etcd_address(process.configuration).host
    resolve = partial(pool.run, partial(_addresses_of, host))
    shared = SharedAddressCheck(
        clock=process.reactor,
        client=client,
        connect=partial(_connect, process, pool),
        resolve=resolve,
    )
    address = AddressCheck(partial(_connect, process, pool), resolve)
    monitor = _monitor(process, client, backups, address, shared)
    checks = make_checks(process.settings.current, process.state, pool, client, backups)
    view = _view(process, backups)

    async def backed_up(goal: BackupGoal | None, waited: float) -> WaitAnswer:
        if doubt := checks.coverage.doubt():
            return WaitAnswer(doubt, goal)
        return await backups.checks.backed_up(goal, waited)

    commands = {
        **snapshot_commands(backups.snapshots),
        **backup_wait_commands(backed_up),
        "*": Command("control the cluster", refuse_as_agent),
    }
    threads = ResourceService(pool.threads.start, pool.stop)
    return {
        "process": process_service(process),
        "hooks": hooks_service(process, view.report, lambda: checks.disk.warnings),
        "etcd": _Etcd(
            children={
                "threads": threads,
                "client": released(client.close),
                "address": shared,
            },
            client=client,
        ),
        # The monitor hands over to another agent only after the last writes are stored.
        "loop": Feature({"monitor": monitor, "last-writes": backups.last_writes}),
        "snapshots": backups,
        "maintenance": checks,
        "api": api_service(process, view, commands),
    }


@define(eq=False, repr=False, kw_only=True)
class _Etcd(Feature):
    """An agent's connection to etcd."""

    _client: AgentClient

    def reconfigure_etcd(self, configuration: Configuration) -> None:
        self._client.log_in_as(etcd_login(configuration))


def _connect(
    process: Process, pool: SnapshotThreads, ip: str | None = None
) -> AgentClient:
    """Make a client for ``clientAddr``, or for one IP address of its host."""
    address = own_etcd_address(process.configuration)
    tls = own_etcd_tls(process.configuration)
    client = AgentClient(
        process.reactor,
        pool.threads,
        evolve(address, host=ip or address.host),
        tls=tls and evolve(tls, name=address.host),
    )
    client.log_in_as(etcd_login(process.settings.current()))
    return client


def _monitor(
    process: Process,
    client: AgentClient,
    backups: Backups,
    address: AddressCheck,
    shared: SharedAddressCheck,
) -> EtcdMonitor:
    configuration = process.configuration
    settings = agent_settings(configuration)
    return EtcdMonitor(
        clock=process.reactor,
        wall_clock=wall_clock,
        client=client,
        address=address,
        shared=shared,
        identity=Identity(client, secrets.token_bytes),
        election=Election(client),
        generations=backups.taker.generations,
        state=process.state,
        policy=policy_of(configuration),
        name=_name(configuration),
        store=backups.store_check.current_answer,
        change_log=backups.change_log,
        fails=backups.fails,
        settings=lambda: settings + backups.key_settings(),
        login=lambda: client.login_source,
    )


def _view(process: Process, backups: Backups) -> AgentReporter:
    configuration = process.configuration
    return AgentReporter(
        clock=process.reactor,
        wall_clock=wall_clock,
        loop=process.state,
        node=evolve(process.node, name=_name(configuration)),
        client_url=configuration.etcd_url(own_etcd_address(configuration)),
        features=(process.root,),
        shows=process.settings.shows,
        timeline=backups.timeline.current,
        jobs=process.jobs.jobs,
    )


def _name(configuration: Configuration) -> NodeName:
    return NodeName(
        configuration.override_name or name_from_host(socket.gethostname(), "")
    )


def _addresses_of(host: str) -> set[str]:
    """
    Resolve a host to the IP addresses of its first address family. Blocks.

    Other families are left out, since ``localhost`` has an address in each.
    """
    try:
        results = socket.getaddrinfo(host, None)
    except (OSError, UnicodeError):
        return set()
    return {
        str(address[0]) for family, *_, address in results if family == results[0][0]
    }
