"""Polls the agent's etcd member, and decides whether backups may be written."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress
from datetime import datetime

from attrs import define, evolve, field

from twisted.internet.defer import Deferred

from e2d.agent import verdicts
from e2d.agent.address import AddressCheck
from e2d.agent.client import AgentClient
from e2d.agent.election import Election
from e2d.agent.identity import Identity
from e2d.agent.shared_address import SharedAddressCheck
from e2d.cluster.backups.agents import Agent, OtherAgents
from e2d.cluster.backups.cautious import encryption_wait
from e2d.cluster.backups.change_log import backup_conditions, snapshot_interval
from e2d.cluster.backups.read_back import writer_conditions
from e2d.cluster.backups.snapshots import gives_way, unsaved_conditions
from e2d.cluster.bootstrap.store import store_emptied
from e2d.cluster.etcd_keys import LINEAGE
from e2d.cluster.observation import Observation
from e2d.cluster.policy import Policy
from e2d.cluster.recovery.two_clusters import RESTING_SECONDS
from e2d.cluster.situation import Situation
from e2d.cluster.steps import Halt, Wait
from e2d.interfaces import EtcdError, Page
from e2d.model import (
    Absent,
    ChangeLogState,
    EtcdMember,
    EtcdStatus,
    MemberID,
    NodeName,
    Serving,
    StoreAnswer,
    StoreState,
    format_id,
)
from e2d.model.summary import Setting
from e2d.rpc.errors import is_leader_change
from e2d.snapshots.reading.cluster_state import read_own_keys
from e2d.snapshots.writing.generations import GenerationCheck
from e2d.status.node_status import plan_report
from e2d.support.loop_state import LoopState
from e2d.support.services import PeriodicService

POLL_SECONDS = 2.0

_JOIN_SECONDS = 600.0
"""How long a new member may take to receive the database: 8 GB at 15 MB a second."""

_LEAST_LAG_SECONDS = 8
"""
The smallest change log lag that an agent publishes to the other agents.

Smaller lags are rounded up to this, since each change of the published value costs a
write to etcd.
"""


@define(eq=False, repr=False, kw_only=True)
class EtcdMonitor(PeriodicService):
    """
    Polls the etcd member that a backup agent reads from, and publishes the member's
    state to the agent's other services.

    That state includes the keys that e2d keeps in etcd only if backups may continue.

    :param store: returns the result of the last check of the snapshot store, as
        `e2d.snapshots.reading.polling.StoreCheck.current_answer` does.
    :param fails: returns whether this agent's attempts to write backups are failing.
    :param login: returns the file or the key that has the agent's password.
    :param settings: gives those that the agents compare.
    """

    _wall_clock: Callable[[], datetime]
    _client: AgentClient
    _address: AddressCheck
    _shared: SharedAddressCheck
    _identity: Identity
    _election: Election
    _generations: GenerationCheck
    _state: LoopState
    _policy: Policy
    _name: NodeName
    _store: Callable[[float], StoreAnswer | None]
    _change_log: Callable[[], ChangeLogState | None]
    _fails: Callable[[], bool]
    _login: Callable[[], str] = lambda: "etcd.auth"
    _settings: Callable[[], tuple[Setting, ...]] = tuple
    _started: set[MemberID] = field(factory=set, init=False)
    _joining_until: float = field(default=0.0, init=False)

    def __attrs_post_init__(self) -> None:
        self._state.subscribe(self._repeater.wake)

    def startService(self) -> None:
        """Start polling etcd, with the first poll at once."""
        super().startService()
        self._state.monitor.startService()

    def stopService(self) -> Deferred[None]:
        """Stop polling etcd, and let the next agent take over the backups."""
        super().stopService()  # type: ignore[unused-awaitable]
        return Deferred.fromCoroutine(self._stop())

    async def _stop(self) -> None:
        await self._state.monitor.stopService()
        await self._repeater.stop()
        if self._client.lineage is not None:
            await self._election.leave()

    async def _turn(self) -> float:
        self._state.health.began(self._clock.seconds())
        observation = Observation(
            now=self._clock.seconds(),
            now_at=self._wall_clock(),
            local_name=self._name,
            child=Absent(),
            data=None,
            store=self._store(RESTING_SECONDS),
            store_fails=self._fails(),
            change_log=self._change_log(),
            agents=OtherAgents(),
        )
        try:
            status = await self._client.status()
            observation = evolve(
                observation, status=status, child=self._serving(status)
            )
            observation, obstacle = await self._observe(observation, status)
        except EtcdError as error:
            if is_leader_change(str(error)):
                return 0.0
            obstacle = verdicts.no_answer(error, observation.status, self._login())
        except Exception as error:
            self._state.health.failed(self._clock.seconds(), error)
            raise
        self._publish(observation, obstacle)
        self._state.health.ended(
            self._clock.seconds(), observation.now_at, POLL_SECONDS
        )
        return POLL_SECONDS

    def _serving(self, status: EtcdStatus) -> Serving:
        """
        Return etcd's "serving" state, with the time since which it has served without
        an interruption.
        """
        situation = self._state.last_situation()
        last = None if situation is None else situation.observation
        if last and last.keys and last.status and isinstance(last.child, Serving):
            entries = status.raft_index - last.status.raft_index
            # A restored etcd may have the same term, and a higher index.
            is_same = status.cluster_id == last.status.cluster_id and entries >= 0
            if is_same and status.raft_term == last.status.raft_term:
                return last.child
        return Serving(pid=0, since=self._clock.seconds())

    async def _observe(
        self, observation: Observation, status: EtcdStatus
    ) -> tuple[Observation, Wait | Halt | None]:
        client = self._client
        page = await read_own_keys(client)  # that proves a quorum
        members = tuple(await client.members_serializable())
        await self._let_start(members, status)
        # To list alarms is an entry in Raft's log, so it is done only if there are any.
        raised = await client.alarms() if status.errors else {}
        alarms = tuple(
            (format_id(member_id), alarm)
            for member_id in raised
            for alarm in raised[member_id]
        )
        observation = evolve(observation, members=members, alarms=alarms)
        endpoint = client.endpoint
        if targets := await self._address.several_targets(endpoint, status, members):
            return observation, verdicts.several_members(endpoint, targets, members)
        if halt := await self._several_etcds():
            return observation, halt
        return await self._recognize(observation, status, page)

    async def _several_etcds(self) -> Halt | None:
        if self._client.lineage is None:  # else a lookup must not delay the lease
            await self._shared.check(is_known=bool(self._identity.known))
        hosts = self._shared.hosts
        return verdicts.several_etcds(self._client.endpoint, hosts) if hosts else None

    async def _recognize(
        self, observation: Observation, status: EtcdStatus, page: Page
    ) -> tuple[Observation, Wait | Halt | None]:
        store = observation.store
        is_read = store is not None and store.state is not StoreState.UNCLEAR
        if not is_read and not self._identity.known:
            return observation, verdicts.unread_store(store)
        stored = store.clusters if store else ()
        if store and not stored and not self._identity.known:
            # Without its mount, only an etcd that has had backups goes on with them.
            is_new = all(item.key != LINEAGE for item in page.items)
            waits = is_new if store.unmounted else store.elsewhere.failure
            if waits and not store.elsewhere.folders:
                return observation, verdicts.unread_store(store)
            stored = store.elsewhere.clusters
        keys = await self._identity.recognize(page, stored)
        if keys is None:
            consequence = "this etcd, which is another cluster, is not backed up"
            emptied = store and store_emptied(store, consequence)
            return observation, emptied or verdicts.other_cluster(self._client.endpoint)
        if halt := await self._several_etcds():  # now the lineage tells them apart
            return observation, halt
        own = self._own_record(status)
        may_write = not observation.alarms
        agents = await self._election.take_part(own, page.items, may_write=may_write)
        return evolve(observation, keys=keys, agents=agents), None

    async def _let_start(
        self, members: Sequence[EtcdMember], status: EtcdStatus
    ) -> None:
        """
        Add an entry that changes nothing to Raft's log while a member may be starting.

        A new member's applied index stays 0 until an entry follows its snapshot. With a
        high index, as after a restore, etcd 3.6 and 3.7 therefore refuse their own
        start as "too many requests" (``publishV3`` in ``etcdserver/server.go``). The
        member list does not show that: the member may have its name there already.
        """
        now = self._clock.seconds()
        started = {member.member_id for member in members if member.started}
        unnamed = not all(member.started for member in members)
        if unnamed or (self._started and started - self._started):
            self._joining_until = now + _JOIN_SECONDS
        self._started = started
        if now < self._joining_until and not status.version.startswith(
            ("3.4.", "3.5.")
        ):
            with suppress(EtcdError):  # backups do not depend on it
                await self._client.alarms()

    def _own_record(self, status: EtcdStatus) -> Agent:
        log = self._change_log()
        if log is not None and log.lag_seconds is not None:
            log = evolve(log, lag_seconds=max(log.lag_seconds, _LEAST_LAG_SECONDS))
        last = self._state.last_situation()
        is_outranked = last is not None and gives_way(last, snapshot_interval(last))
        waits = last is not None and encryption_wait(last) is not None
        return Agent(
            name=self._name,
            member_id=status.member_id,
            fails=self._fails() or is_outranked or waits,
            gives_way=is_outranked,
            settings=self._settings(),
            change_log=log,
        )

    def _publish(self, observation: Observation, obstacle: Wait | Halt | None) -> None:
        last = self._state.last_situation()
        if (
            observation.keys
            and last
            and observation.child is not last.observation.child
        ):
            self._generations.doubt()  # etcd may have been restored meanwhile
        before = {} if last is None else last.observation.since
        untimed = Situation(observation, self._policy)
        since = {
            condition: before.get(condition, observation.now)
            for condition in (
                *backup_conditions(observation),
                *writer_conditions(untimed),
                *unsaved_conditions(observation),
            )
        }
        observation = evolve(observation, since=since)
        self._client.lineage = (
            None if observation.keys is None else observation.keys.lineage
        )
        situation = Situation(observation, self._policy)
        plan = verdicts.plan_for(situation, obstacle, POLL_SECONDS)
        report = plan_report(plan)
        self._state.publish(situation)
        self._state.publish_plan(situation, report)
        self._state.decisions.record(report, observation, "nothing to do")
