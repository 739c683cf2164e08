"""Builds the service ``loop``, which observes, decides and acts."""

from __future__ import annotations

import secrets
import socket
from functools import partial
from typing import TYPE_CHECKING

from attrs import define, evolve

from e2d.cluster.observation import Observation
from e2d.config.configuration import Configuration
from e2d.config.writing import shared_settings
from e2d.etcd.authentication import Authentication
from e2d.etcd.building import Etcd
from e2d.etcd.data.database import read_auth_enabled, read_user
from e2d.etcd.defrag import Defragmenter
from e2d.etcd.process.procfs import Processes
from e2d.gossip.codec.errors import MetadataTooLong
from e2d.interfaces import IEtcdTools, IGossipRing
from e2d.loop.act import StepRunner
from e2d.loop.defrag_job import DefragJob
from e2d.loop.etcd_queries import EtcdQueries
from e2d.loop.handover import Handover
from e2d.loop.membership_changes import MembershipChanger
from e2d.loop.observe import Observer
from e2d.loop.recovery_steps import RecoveryRunner
from e2d.loop.restarts import RestartRunner
from e2d.loop.service import LoopService
from e2d.model import Absent, HoldsMember, JobKind, NodeName
from e2d.model.summary import Setting
from e2d.support.jobs import JobRunner
from e2d.support.machine.clock import wall_clock
from e2d.support.machine.threads import SnapshotThreads
from e2d.support.services import released
from e2d.support.tree import Feature
from e2d.tap.backups.lazy_restorer import LazyRestorer, make_restorer
from e2d.tap.backups.tools import make_tools
from e2d.tap.configuration import name_from_host, policy_of
from e2d.tap.process import Process

if TYPE_CHECKING:
    from e2d.discovery.building import Discovery
    from e2d.etcd.certs.building import Rotation
    from e2d.snapshots.feature import Backups


@define(eq=False, repr=False, kw_only=True)
class Loop(Feature):
    """The daemon's service ``loop``. Its jobs are stopped after its last turn."""

    observer: Observer
    step_runner: StepRunner
    recovery: RecoveryRunner
    restarts: RestartRunner
    defragmenter: Defragmenter
    _restorer: LazyRestorer
    _jobs: JobRunner

    def reconfigure_etcd(self, configuration: Configuration) -> None:
        """Use the new settings and login for later restores, and retry a failed one."""
        self._restorer.reconfigure(configuration)
        self._jobs.forget_failure(JobKind.RESTORE)


def make_loop(
    process: Process,
    etcd: Etcd,
    discovery: Discovery | None,
    ring: IGossipRing | None,
    backups: Backups | None,
    rotation: Rotation | None,
) -> Loop:
    """Create the node's loop, which observes the given parts of the daemon."""
    reactor, loop, jobs = process.reactor, process.state, process.jobs
    jobs.subscribe(loop.wake)
    policy = policy_of(process.configuration)
    defragmenter = _make_defragmenter(process, etcd)
    authentication = make_authentication(process, etcd)
    observer = _make_observer(
        process, etcd, defragmenter, authentication, discovery, ring, backups, rotation
    )
    restorer = make_restorer(reactor, process.configuration)
    recovery = RecoveryRunner(
        server=etcd.server,
        directory=etcd.directory,
        client=etcd.client,
        peers=etcd.peers,
        jobs=jobs,
        restorer=restorer,
        claims=None if backups is None else backups.claims,
        salvage=None if backups is None else backups.salvage,
    )
    changer = MembershipChanger(
        clock=reactor,
        client=etcd.client,
        peers=etcd.peers,
        node_id=observer.node_id,
        skipped_seconds=process.skipped_seconds,
    )
    handover = Handover(clock=reactor, client=etcd.client)
    restarts = RestartRunner(
        server=etcd.server,
        client=etcd.client,
        handover=handover,
        node_id=observer.node_id,
        check_fresh=changer.check_fresh,
        reported=observer.reported,
        defrag=DefragJob(server=etcd.server, defragmenter=defragmenter, jobs=jobs),
        reload_configuration=process.reload_on_trial,
    )
    step_runner = StepRunner(
        clock=reactor,
        server=etcd.server,
        directory=etcd.directory,
        client=etcd.client,
        changer=changer,
        peer_url=policy.peer_url,
        stop_with_failure=process.stop_with_failure,
        recovery=recovery,
        restarts=restarts,
        enable_auth=authentication.enable,
    )
    service = LoopService(
        clock=reactor,
        wall_clock=wall_clock,
        state=loop,
        observer=observer,
        step_runner=step_runner,
        handover=handover,
        server=etcd.server,
        policy=policy,
        ring=ring,
        may_act=partial(_may_act, process),
    )
    return Loop(
        children={"jobs": released(jobs.stop), "turns": service},
        observer=observer,
        step_runner=step_runner,
        recovery=recovery,
        restarts=restarts,
        defragmenter=defragmenter,
        restorer=restorer,
        jobs=jobs,
    )


def _may_act(process: Process, observation: Observation) -> bool:
    has_data = isinstance(observation.data, HoldsMember)
    if has_data and isinstance(observation.child, Absent):
        process.before_member_starts()
    return not process.is_replaced


def make_authentication(process: Process, etcd: Etcd) -> Authentication:
    """Create what observes and enables etcd's authentication."""
    return Authentication(
        configuration=process.settings.current,
        call=etcd.client.call,
        is_on=partial(read_auth_enabled, etcd.directory.path),
        read_user=partial(read_user, etcd.directory.path),
        allows_passwords_only=etcd.server.allows_passwords_only,
        run_in_pool=etcd.on_disk,
    )


def offline_tools(process: Process, etcd: Etcd) -> IEtcdTools:
    """Create tools for work that starts no etcd, and so never needs their threads."""
    threads = SnapshotThreads(process.reactor)
    return make_tools(process.configuration, threads, run_in_pool=etcd.on_disk)


def _make_defragmenter(process: Process, etcd: Etcd) -> Defragmenter:
    window = process.configuration.maintenance.window
    return Defragmenter(
        data_dir=etcd.directory.path,
        server=etcd.server,
        client=etcd.client,
        tools=partial(offline_tools, process, etcd),
        run_in_pool=etcd.on_disk,
        in_window=lambda: window is None or wall_clock().astimezone().time() in window,
    )


def _make_observer(
    process: Process,
    etcd: Etcd,
    defragmenter: Defragmenter,
    authentication: Authentication,
    discovery: Discovery | None,
    ring: IGossipRing | None,
    backups: Backups | None,
    rotation: Rotation | None,
) -> Observer:
    lookups = None if discovery is None else discovery.lookups
    override = process.configuration.override_name
    in_effect = _SettingsInEffect(process, etcd)
    key_settings = tuple if backups is None else backups.key_settings
    return Observer(
        clock=process.reactor,
        wall_clock=wall_clock,
        policy=policy_of(process.configuration),
        server=etcd.server,
        directory=etcd.directory,
        queries=EtcdQueries(
            clock=process.reactor, client=etcd.client, peers=etcd.peers
        ),
        override=None if override is None else NodeName(override),
        fresh_name=default_name(process.configuration),
        nonce=secrets.token_bytes,
        boot_id=Processes().boot_id() or None,
        ring=ring,
        instances=None if lookups is None else lookups.current,
        absences=dict if lookups is None else lookups.absences,
        look_up_after=lookups.look_up_after if lookups else lambda _at: False,
        watch=(lambda _ids: None) if lookups is None else lookups.watch,
        certificates=etcd.certificates.findings,
        ignores_new_clients=etcd.new_connections.fails,
        password_error=lambda: etcd.client.password_error,
        failures=lambda: evolve(
            etcd.reachability.failures,
            login=etcd.client.login_failure,
            lost_address=process.lost_address,
        ),
        runs_passwords_only=etcd.server.runs_passwords_only,
        is_auth_off=authentication.is_off,
        refuses_plaintext=etcd.server.refuses_plaintext,
        ca_file=(lambda: None) if rotation is None else rotation.ca_file,
        store=_no_store if backups is None else backups.store_check.current_answer,
        store_fails=bool if backups is None else backups.store_fails,
        change_log=(lambda: None) if backups is None else backups.change_log,
        jobs=process.jobs.jobs,
        space=defragmenter.space,
        auth=authentication.observe,
        settings=lambda: in_effect.current() + key_settings(),
        only_line=etcd.server.only_line,
        member_elsewhere=etcd.copy_check.member_elsewhere,
    )


@define(eq=False, repr=False)
class _SettingsInEffect:
    """The shared settings, with the quota that etcd has, even after a reload."""

    _process: Process
    _etcd: Etcd
    _source: object = None
    _settings: tuple[Setting, ...] = ()

    def current(self) -> tuple[Setting, ...]:
        """The settings. Each turn of the loop asks, so they are kept until a change."""
        configuration = self._process.settings.current()
        quota = self._etcd.server.running_quota_bytes()
        if (configuration, quota) != self._source:
            self._source = configuration, quota
            options = evolve(configuration.etcd, quota_backend_bytes=quota)
            self._settings = shared_settings(evolve(configuration, etcd=options))
        return self._settings


def default_name(configuration: Configuration) -> NodeName:
    """Choose the name for a member that never had one."""
    host = socket.gethostname()
    if not configuration.gossip_ring.enabled:
        return name_from_host(host, "")
    # Imported here: a single node need not load the code of gossip.
    from e2d.gossip.building import check_metadata_length

    name = name_from_host(host, secrets.token_hex(3))
    try:
        check_metadata_length(configuration, name)
    except MetadataTooLong:
        return NodeName(secrets.token_hex(8))
    return name


def _no_store(_max_age: float) -> None:
    """Stand in for the check of the snapshot store when no store is configured."""
