"""Builds the status and the commands that a node's API offers."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from e2d.api import control_commands
from e2d.cluster.diagnosis.settings import has_minority_store
from e2d.cluster.restarts.record import Task
from e2d.etcd.building import Etcd
from e2d.interfaces import Command, IGossipRing
from e2d.loop.etcd_queries import EtcdQueries
from e2d.loop.node_control import NodeControl
from e2d.loop.operator_requests import OperatorRequests
from e2d.loop.recovery_orders import RecoveryOrders
from e2d.loop.reporter import Reporter
from e2d.loop.reservations import Reservations
from e2d.loop.restarts import RestartOrders
from e2d.loop.waiting import NodeChecks
from e2d.support.machine.clock import wall_clock
from e2d.tap.configuration import policy_of
from e2d.tap.loop import Loop, make_authentication
from e2d.tap.process import Process

if TYPE_CHECKING:
    from e2d.etcd.certs.building import Rotation
    from e2d.gossip.building import Gossip
    from e2d.snapshots.feature import Backups


def make_view(
    process: Process,
    etcd: Etcd,
    loop: Loop,
    ring: IGossipRing | None,
    backups: Backups | None,
) -> Reporter:
    """Create the node's status, to which each feature in the tree adds its part."""
    configuration = process.configuration
    view = Reporter(
        clock=process.reactor,
        wall_clock=wall_clock,
        loop=process.state,
        step_runner=loop.step_runner,
        server=etcd.server,
        node=process.node,
        client_url=configuration.etcd_url(configuration.client.advertise),
        peer_url=configuration.etcd_url(configuration.peer.advertise),
        binary=etcd.server.binary,
        ring=ring,
        jobs=process.jobs.jobs,
        features=(process.root,),
        shows=process.settings.shows,
        timeline=(lambda: None) if backups is None else backups.timeline.current,
    )
    process.state.summarize_with(view.summary)
    return view


def make_commands(
    process: Process,
    etcd: Etcd,
    loop: Loop,
    view: Reporter,
    gossip: Gossip | None,
    backups: Backups | None,
    rotation: Rotation | None,
) -> dict[str, Command]:
    """Create the API's commands, by path. Those of a feature that is off say so."""
    state = process.state
    node = NodeControl(
        wall_clock=wall_clock,
        loop=state,
        observer=loop.observer,
        server=etcd.server,
        directory=etcd.directory,
        policy=policy_of(process.configuration),
        reload_configuration=process.reload_on_trial,
    )
    members = OperatorRequests(
        client=etcd.client,
        loop=state,
        confirmed=loop.observer.confirmed,
        configured_size=process.configuration.required_cluster_size,
    )
    recoveries = RecoveryOrders(
        situation=state.next_situation,
        recent=state.recent_situation,
        runner=loop.recovery,
        rejected_login=make_authentication(process, etcd).rejected_login,
    )
    orders = partial(
        RestartOrders,
        client=etcd.client,
        situation=state.next_situation,
        wake=state.wake,
        reported=loop.observer.reported,
    )
    checks = NodeChecks(
        loop=state,
        view=view,
        queries=EtcdQueries(
            clock=process.reactor, client=etcd.client, peers=etcd.peers
        ),
        join_problem=etcd.launcher.join_problem,
        store_problem=backups.checks.store_problem if backups else None,
    )
    stops = Reservations(loop=state, checks=checks, runner=loop.restarts)

    def is_outvoted() -> bool:
        last = state.last_situation()
        return last is not None and has_minority_store(last)

    return {
        **process.commands(),
        **control_commands.node_commands(node, wall_clock),
        **control_commands.restart_preview_commands(
            lambda: etcd.restart_versions(process.configuration_on_disk())
        ),
        **control_commands.member_commands(members),
        **control_commands.recovery_commands(recoveries),
        **control_commands.restart_commands(orders(task=Task.RESTART)),
        **control_commands.defrag_commands(orders(task=Task.DEFRAG)),
        **control_commands.wait_commands(checks.by_condition()),
        **control_commands.reservation_commands(stops.reserve, stops.withdraw),
        **control_commands.key_commands(gossip.keys if gossip else None),
        **control_commands.rotation_commands(rotation.rotator if rotation else None),
        **control_commands.snapshot_commands(
            backups.snapshots if backups else None, is_outvoted
        ),
        **control_commands.backup_wait_commands(
            backups.checks.backed_up if backups else None
        ),
    }
