"""
Gathers all that a decision needs into one `Observation`.

The sources are etcd's process, the disk, etcd's answers and the gossip ring. Each has a
time limit of its own. An answer that did not come is None in the observation.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from datetime import UTC, datetime

from attrs import define, evolve, field

from twisted.internet.defer import succeed
from twisted.internet.interfaces import IReactorTime
from twisted.logger import Logger

from e2d.advice.problem import Problem
from e2d.archive.names import ClusterFolder
from e2d.cluster.bootstrap.proposal import withdrawn_bootstrap
from e2d.cluster.bootstrap.rivals import withdrawal_check
from e2d.cluster.diagnosis.quorum import OwnVoterList, seconds_without_quorum
from e2d.cluster.membership.changes import needs_closer_look
from e2d.cluster.membership.confirmed import ConfirmedKeys
from e2d.cluster.memory.last_heard import (
    DataHolders,
    ForgottenHolders,
    LastHeardPeers,
    PeersHeard,
)
from e2d.cluster.memory.placements import Placements, watched_instances
from e2d.cluster.memory.raft_progress import LogPositions, RaftTraffic
from e2d.cluster.memory.timers import ConditionTimers
from e2d.cluster.observation import DeclaredAuth, Failures, Observation
from e2d.cluster.peers import (
    Peer,
    gone_or_decodable,
    undecodable_members,
    unidentified_nodes,
)
from e2d.cluster.planning import conditions
from e2d.cluster.policy import Policy
from e2d.cluster.recovery.rules import store_check_seconds
from e2d.cluster.restarts.reported import ReportedRecord
from e2d.cluster.restarts.rules import restart_reasons
from e2d.cluster.situation import Membership, Situation
from e2d.interfaces import (
    DataDirectoryError,
    IEtcdDataDirectory,
    IEtcdServer,
    IGossipRing,
)
from e2d.loop.etcd_queries import Answers, EtcdQueries
from e2d.loop.identity import believed_keys, first_identity
from e2d.model import (
    Absent,
    BootstrapRecord,
    CertificateFinding,
    ChangeLogState,
    ChildFailed,
    ChildState,
    DataState,
    EtcdStatus,
    GossipMember,
    HoldsMember,
    Instance,
    Job,
    JobKind,
    Joining,
    MemberID,
    Missing,
    NeverWritten,
    NodeID,
    NodeName,
    Pause,
    RecoveryRecord,
    RestorePhase,
    RingView,
    Serving,
    Starting,
    StoreAnswer,
    Unreadable,
)
from e2d.model.etcd import DataEnd, LongLock, MinorVersion
from e2d.model.maintenance import Space
from e2d.model.peer_state import Confirmation
from e2d.model.summary import Setting
from e2d.model.trust import CAFile

_PROPOSAL_ID_BYTES = 16

UNSERVED_SECONDS = 30.0
"""
Seconds for which etcd has run without a quorum before other members are asked whether
it was removed. It may be waiting for a cluster that has moved to other addresses since.
"""


_RECHECK_SECONDS = 60.0
"""
The seconds after a good result until the mounts or the saved confirmations are read
again. A bad result is not kept, since it would refuse a restore after the repair.
"""


@define(eq=False, repr=False, kw_only=True)
class Observer:
    """
    Observes this node, its cluster and its gossip ring, and remembers what decisions
    need of earlier turns.

    :param wall_clock: the time of day, by which a pause ends.
    :param override: ``overrideName``, which wins over every other name.
    :param fresh_name: the name for a member that never had one.
    :param nonce: returns n random bytes, for the id of a bootstrap proposal.
    :param boot_id: identifies this boot of the machine; None: not known.
    :param ring: None where this node does not gossip.
    :param certificates: the problems of this node's certificates.
    :param runs_passwords_only: whether the running etcd asks for no certificate.
    :param is_auth_off: reads whether authentication is off, even if it is not declared.
    :param refuses_plaintext: whether etcd serves only TLS although it should also serve
        plain text, as in `Observation`.
    :param ignores_new_clients: whether etcd answers only on old connections.
    :param password_error: why e2d cannot read its password for etcd, or empty.
    :param failures: the last errors of the checks of addresses, and of the login.
    :param ca_file: this node's CA file, as it was last read.
    :param store: returns what was last read from the snapshot store, given a maximum
        age.
    :param look_up_after: returns whether ``instances`` were looked up after a given
        time, and requests a lookup if not.
    :param store_fails: whether the last heartbeat could not be written.
    :param change_log: the state of this node's change log.
    :param jobs: the last job of each kind.
    :param instances: the machines that discovery lists now; None without a provider.
    :param space: the room that etcd has; None where nothing is defragmented.
    :param auth: the state of authentication, if the configuration declares it.
    :param reported: this node's copy of the state of rolling restarts, if etcd could
        not store that.
    :param absences: for how long discovery has not known each watched instance.
    :param watch: tells discovery which instances are silent.
    :param member_elsewhere: asks whether this node's member runs on another host.
    :ivar confirmed: the values of e2d's keys that nodes have confirmed.
    """

    _clock: IReactorTime
    _wall_clock: Callable[[], datetime]
    _policy: Policy
    _server: IEtcdServer
    _directory: IEtcdDataDirectory
    _queries: EtcdQueries
    _override: NodeName | None
    _fresh_name: NodeName
    _nonce: Callable[[int], bytes]
    _boot_id: str | None = None
    _ring: IGossipRing | None = None
    _certificates: Callable[[], tuple[CertificateFinding, ...]] = tuple
    _runs_passwords_only: Callable[[], bool] = lambda: False
    _is_auth_off: Callable[[], Awaitable[bool]] = lambda: succeed(False)
    _refuses_plaintext: Callable[[], bool] = lambda: False
    _ignores_new_clients: Callable[[], bool] = lambda: False
    _password_error: Callable[[], str] = str
    _failures: Callable[[], Failures] = Failures
    _ca_file: Callable[[], CAFile | None] = lambda: None
    _store: Callable[[float], StoreAnswer | None] = lambda _max_age: None
    _store_fails: Callable[[], bool] = lambda: False
    _change_log: Callable[[], ChangeLogState | None] = lambda: None
    _jobs: Callable[[], Mapping[JobKind, Job]] = dict
    _look_up_after: Callable[[float], bool] = lambda _seconds: False
    _absences: Callable[[], Mapping[str, float]] = dict
    _instances: Callable[[], Sequence[Instance]] | None = None
    _watch: Callable[[Collection[str]], None] = lambda _ids: None
    _space: Callable[[], Awaitable[Space]] | None = None
    _auth: Callable[[], Awaitable[DeclaredAuth | None]] | None = None
    _settings: Callable[[], tuple[Setting, ...]] = tuple
    _only_line: Callable[[], MinorVersion | None] = lambda: None
    _member_elsewhere: Callable[[Observation], Awaitable[str | None]] = (
        lambda _observation: succeed(None)
    )
    reported: ReportedRecord = field(factory=ReportedRecord)
    confirmed: ConfirmedKeys = field(factory=ConfirmedKeys, init=False)
    _log: Logger = field(factory=Logger)
    _last_name: NodeName | None = field(default=None, init=False)
    _data_at_start: HoldsMember | None = field(default=None, init=False)
    _first_end: DataEnd | None = field(default=None, init=False)
    _has_served: bool = field(default=False, init=False)
    _identity: ClusterFolder | None = field(default=None, init=False)
    _place_problem: str | None = field(default=None, init=False)
    _started_empty: bool = field(default=False, init=False)
    _last_node_id: NodeID | None = field(default=None, init=False)
    _timers: ConditionTimers = field(factory=ConditionTimers, init=False)
    _forgotten_holders: ForgottenHolders = field(factory=ForgottenHolders, init=False)
    _may_have_missed_stops: bool = field(default=False, init=False)
    _traffic: RaftTraffic = field(factory=RaftTraffic, init=False)
    _positions: LogPositions = field(factory=LogPositions, init=False)
    _own_voters: OwnVoterList = field(factory=OwnVoterList, init=False)
    _data_holders: DataHolders = field(factory=DataHolders, init=False)
    _peers_heard: PeersHeard = field(factory=PeersHeard, init=False)
    _last_heard: LastHeardPeers = field(factory=LastHeardPeers, init=False)
    _placements: Placements = field(factory=Placements, init=False)
    _peers: tuple[Peer, ...] = field(default=(), init=False)
    _store_max_age: float = field(default=1.0, init=False)
    _started: float | None = field(default=None, init=False)
    _restore_files: bool | None = field(default=None, init=False)
    _had_members: bool = field(default=False, init=False)
    _layout_check_due: float = field(default=0.0, init=False)
    _saved: Sequence[Confirmation] = field(default=(), init=False)
    _saved_check_due: float = field(default=0.0, init=False)

    def node_id(self) -> NodeID | None:
        """The node ID that was last read from the data directory, if any."""
        return self._last_node_id

    async def observe(self, recorded: MemberID | None) -> Observation:
        """
        Collect the state of etcd, the disk and the gossip ring. Never fails.

        :param recorded: the member that was last recorded on disk, if any.
        """
        if self._started is None:
            self._started = self._clock.seconds()
            self._store(0.0)  # it answers while the disk is read
        child = self._server.state()
        defrag = self._jobs().get(JobKind.DEFRAG)
        data = await self._examine(child)
        in_place = not isinstance(child, Serving) or await self._wal_is_in_place()
        self._data_at_start = await self._find_data_at_start(
            child, data, in_place=in_place
        )
        self._follow_end(has_served=isinstance(child, Serving))
        if data is not None:
            self._started_empty = not isinstance(data, HoldsMember)
        # A name stays while this e2d runs, even if its record is lost meanwhile.
        local = self._last_name = await self._member_name(data)
        pause = await self.pause()
        answers = await self._ask_etcd(child)
        ring = None if self._ring is None else self._ring.view()
        bootstrap_record = await self._bootstrap_record() if in_place else None
        recovery_record, recovery_problem = await self._recovery_record()
        answers = await self._check_identity(answers, recovery_record)
        if self._identity and answers.keys and in_place:
            with suppress(DataDirectoryError):  # the next turn tries again
                await self._directory.record_identity(self._identity)
        long_locks = await self._long_locks(answers, recovery_record)
        if self._restore_files is None:
            self._restore_files = await self._directory.has_restore_files()
        auth = None if self._auth is None else await self._auth()
        store = self._store(self._store_max_age)
        observation = Observation(
            now=self._clock.seconds(),
            now_at=self._wall_clock(),
            started=self._started,
            boot_id=self._boot_id,
            local_name=local,
            child=child,
            data=data,
            data_in_place=in_place,
            status=answers.status,
            members=answers.members,
            alarms=answers.alarms,
            denied=answers.denied,
            list_denied=answers.list_denied,
            auth=auth,
            node_id=await self._node_id(data) if in_place else None,
            max_learners=self._server.max_learners(),
            quota_bytes=self._server.quota_bytes(),
            settings=self._settings(),
            only_line=self._only_line(),
            space=await self._room(),
            member_on_record=_is_recorded(answers.status, recorded),
            pause=pause,
            gossip=self._gossip_members(ring, answers),
            listening_since=None if ring is None else ring.listening_since,
            clashes=() if ring is None else ring.clashes,
            unreached_seeds=() if ring is None else ring.unreached_seeds,
            failed_discovery=() if ring is None else ring.discovery_problems,
            ring_problem=None if ring is None else ring.problem,
            bootstrap_record=bootstrap_record,
            lineage=await self._lineage(),
            generation=self._identity.generation if self._identity else None,
            data_at_start=self._data_at_start,
            first_end=self._first_end,
            published_in_snapshot=await self._published_in_snapshot(child),
            voter_list=self._own_voters.update(
                data=data,
                held=self._data_at_start,
                status=answers.status,
                members=answers.members,
                unproved=answers.unproved_members,
            ),
            fresh_id=self._nonce(_PROPOSAL_ID_BYTES).hex(),
            reports=() if ring is None else ring.reports,
            keys=answers.keys,
            answers=answers.others,
            unmoved=answers.unmoved,
            ignores_new_clients=self._ignores_new_clients(),
            password_error=self._password_error(),
            failures=evolve(self._failures(), gossip=ring.failures if ring else {}),
            certificates=self._certificates(),
            runs_passwords_only=self._runs_passwords_only(),
            is_unguarded=await self._is_unguarded(auth),
            refuses_plaintext=self._refuses_plaintext(),
            ca_file=self._ca_file(),
            store=None if store and store.is_partial else store,
            early_claims=store.claims if store and store.is_partial else (),
            store_fails=self._store_fails(),
            change_log=self._change_log(),
            recovery_record=recovery_record,
            recovery_problem=recovery_problem,
            long_locks=long_locks,
            aside_problem=await self._aside_problem(data),
            restore_files=self._restore_files,
            # A defragmentation that has ended since makes all these answers old.
            jobs={**self._jobs(), **({JobKind.DEFRAG: defrag} if defrag else {})},
            seen_positions=self._positions.update(
                self._clock.seconds(),
                status=answers.status,
                members=answers.members,
                answers=answers.others,
            ),
        )
        return await self._add_history(await self._check_keys(observation))

    async def _long_locks(
        self, answers: Answers, record: RecoveryRecord
    ) -> tuple[LongLock, ...]:
        restore = record.committed
        if restore and answers.keys and answers.keys.restored == restore.cluster_id:
            return await self._queries.standing_locks(restore)
        return ()

    async def _check_keys(self, observation: Observation) -> Observation:
        """Leave out of e2d's keys what no node confirms, and save the confirmations."""
        uses_disk = observation.keys is not None and observation.data_in_place
        if not uses_disk:
            self._saved, self._saved_check_due = (), 0.0
        elif observation.now >= self._saved_check_due:
            self._saved = await self._directory.confirmations()
            self._saved_check_due = observation.now + _RECHECK_SECONDS
        situation = Situation(observation, self._policy)
        observation = self.confirmed.update(situation, self._saved)
        if uses_disk and observation.confirmations not in ((), self._saved):
            self._saved_check_due = 0.0
            with suppress(DataDirectoryError):  # the next turn tries again
                await self._directory.record_confirmations(observation.confirmations)
        return observation

    async def _add_history(self, observation: Observation) -> Observation:
        """
        Add to a new observation what depends on earlier turns, such as the peers seen
        before.
        """
        if self._instances is not None:
            listed = self._instances()
            observation = self._placements.update(
                Situation(observation, self._policy), listed, self._absences()
            )
            self._watch(watched_instances(observation))
            claim = observation.jobs.get(JobKind.CLAIM)
            if claim and claim.result is True and self._look_up_after(claim.since):
                instances = evolve(observation.instances, is_after_claim=True)
                observation = evolve(observation, instances=instances)
        situation = Situation(observation, self._policy)
        self._store_max_age = store_check_seconds(situation)
        peers = self._peers = situation.peers
        is_over = withdrawal_check(situation)
        known_peers = self._peers_heard.update(
            peers,
            unidentified_nodes(observation),
            undecodable_members(observation),
            gone_or_decodable(observation),
        )
        observation = evolve(
            observation,
            had_quorum=await self._had_quorum(observation),
            data_holders=self._data_holders.update(peers, is_over),
            peers_ever_heard=known_peers,
            undecodable_nodes=self._peers_heard.undecodable_nodes,
            last_heard=self._last_heard.update(peers, is_over),
            reported_holders=self._peers_heard.reported_holders,
        )
        observation = await self._add_durations(
            self.reported.update(observation, peers)
        )
        reasons = restart_reasons(Situation(observation, self._policy))
        return evolve(
            observation,
            restart_reasons=reasons,
            removed=await self._removed(observation),
            member_elsewhere=await self._member_elsewhere(observation),
        )

    async def _check_identity(
        self, answers: Answers, record: RecoveryRecord
    ) -> Answers:
        """
        Check the cluster identity that e2d keeps in etcd's keys against the one on this
        node's disk, and return ``answers`` with those keys corrected.

        The resulting identity is remembered for later turns.

        :param answers: what etcd has answered in this turn.
        :param record: this node's record of restores.
        """
        member = answers.status or self._data_at_start
        keys = answers.keys
        # Until its first write, a restored cluster has the keys of its snapshot.
        if member is None or record.phase is RestorePhase.QUARANTINE:
            self._identity = None
            return answers
        known = (self._identity or await self._directory.identity(), record.committed)
        own = next(
            (
                identity
                for identity in known
                if identity and identity.cluster_id == member.cluster_id
            ),
            None,
        )
        if keys is not None and not any(known):
            own = first_identity(keys, member.cluster_id, await self._lineage())
        if keys is not None and own is not None:
            keys = believed_keys(keys, own)
        source = keys if keys is not None and keys.lineage else own
        self._identity = None
        if source is not None and source.lineage is not None:
            self._identity = ClusterFolder(
                lineage=source.lineage,
                generation=source.generation,
                cluster_id=member.cluster_id,
            )
        return evolve(answers, keys=keys)

    async def _room(self) -> Space:
        if self._space is None:
            return Space(quota_bytes=self._server.quota_bytes())
        return await self._space()

    async def _recovery_record(self) -> tuple[RecoveryRecord, Problem | None]:
        try:
            return await self._directory.recovery_record(), None
        except DataDirectoryError as error:
            return RecoveryRecord(), Problem.of(error)

    async def _aside_problem(self, data: DataState | None) -> Problem | None:
        now = self._clock.seconds()
        # Unreadable data has advice of its own, which comes first.
        if now < self._layout_check_due or isinstance(data, Unreadable):
            return None
        try:
            await self._directory.check_layout()
        except DataDirectoryError as error:
            return Problem.of(error)
        self._layout_check_due = now + _RECHECK_SECONDS
        return None

    def _gossip_members(
        self, ring: RingView | None, answers: Answers
    ) -> tuple[GossipMember, ...] | None:
        """
        The gossip ring's nodes, plus departed nodes whose member etcd still lists.
        """
        if ring is None or ring.members is None:
            return None
        now = self._clock.seconds()
        return self._forgotten_holders.update(now, ring.members, answers.members)

    async def _add_durations(self, observation: Observation) -> Observation:
        """
        Add to an observation of the cluster since when each member has been sending
        Raft traffic to the leader or been silent, and since when each condition with a
        timeout has held.
        """
        membership = Situation(observation, self._policy).membership
        leader = None if membership is None else membership.leader
        counts = None
        if (
            membership is not None
            and leader is not None
            and _should_ask_leader(membership)
        ):
            counts = await self._queries.received_bytes(
                leader, observation.members or ()
            )
        now = self._clock.seconds()
        member_ids = () if membership is None else membership.member_ids - {leader}
        self._traffic.update(now, leader, member_ids, counts)
        silent = self._traffic.silent_since
        self._may_have_missed_stops |= observation.stops_may_go_unrecorded
        observation = evolve(
            observation,
            now=now,
            silent_since=None if silent is None else dict(silent),
            ring_ends=self._forgotten_holders.ends,
            may_have_missed_stops=self._may_have_missed_stops,
            linked_since=dict(self._traffic.linked_since),
        )
        since = self._timers.update(
            now, conditions(Situation(observation, self._policy))
        )
        return evolve(observation, since=since)

    async def _examine(self, child: ChildState) -> DataState | None:
        if not isinstance(child, Absent | ChildFailed):
            return None
        try:
            return await self._directory.examine(self._clock.seconds())
        except DataDirectoryError as error:
            return Unreadable(reason=error.message)

    async def _find_data_at_start(
        self, child: ChildState, data: DataState | None, *, in_place: bool
    ) -> HoldsMember | None:
        """
        Identify the member that the local etcd runs as, from the data that it was
        started on or has written since.

        A joining etcd answers no query before it has caught up, which may take long. In
        a cluster with authentication it may not answer even then. So the member is read
        from its WAL.

        :param in_place: whether the running etcd's WAL is still in the data directory.
        :return: None if no member's data was found.
        """
        runs = in_place and isinstance(child, Starting | Serving)
        if data is None and self._data_at_start is None and runs:
            data = await self._examine_running()
        if data is None:
            return self._data_at_start
        return data if isinstance(data, HoldsMember) else None

    def _follow_end(self, *, has_served: bool) -> None:
        """Forget where the data ends once etcd has served, but for the first time."""
        data = self._data_at_start
        if not self._has_served:
            self._first_end = None if data is None else data.end
            self._has_served = has_served
        if has_served and data is not None:
            self._data_at_start = evolve(data, revision=None)

    async def _examine_running(self) -> DataState | None:
        try:
            data = await self._directory.examine(self._clock.seconds())
        except DataDirectoryError:
            return None
        # The end of the log moves while etcd runs, so it says nothing about the start.
        return evolve(data, last_entry=None) if isinstance(data, HoldsMember) else data

    async def _published_in_snapshot(self, child: ChildState) -> bool | None:
        if not (isinstance(child, Starting) and self._started_empty):
            return None
        data = self._data_at_start
        return data is not None and await self._directory.published_in_snapshot(
            data.member_id
        )

    async def _member_name(self, data: DataState | None) -> NodeName:
        """
        Choose the name of this node's member.

        ``overrideName`` comes first, then the name in etcd's data, then the name in
        e2d's record, and finally a new name.
        """
        if self._override is not None:
            return self._override
        if isinstance(data, HoldsMember) and data.name is not None:
            return data.name
        try:
            kept = await self._directory.node_name()
        except DataDirectoryError as error:
            self._log.debug("{reason}", reason=error.message)
            kept = None
        return kept or self._last_name or self._fresh_name

    async def _is_unguarded(self, auth: DeclaredAuth | None) -> bool:
        if not self._runs_passwords_only():
            return False
        # The configuration may have changed since etcd was started.
        return await self._is_auth_off() if auth is None else auth.is_on is False

    async def _wal_is_in_place(self) -> bool:
        try:
            return await self._directory.wal_is_in_place()
        except DataDirectoryError as error:
            if error.message != self._place_problem:
                self._log.warn(
                    "Cannot check whether etcd's data is still in place: {reason}",
                    reason=error.message,
                )
            self._place_problem = error.message
            return True

    async def _node_id(self, data: DataState | None) -> NodeID | None:
        """
        Read this node's ID from the data directory; None if that is not possible.

        It is not read while the disk may yet be mounted, since reading creates an ID.
        Nor is it in the wrong directory, which would then look used.
        """
        if isinstance(data, Unreadable) and data.elsewhere:
            return None
        if isinstance(data, Missing):
            away = self._clock.seconds() - data.since
            if away < self._policy.missing_patience:
                return None
        try:
            self._last_node_id = await self._directory.node_id()
        except DataDirectoryError as error:
            self._log.debug("{reason}", reason=error.message)
            return None
        return self._last_node_id

    async def pause(self) -> Pause | None:
        """
        Read the recorded pause of e2d's automatic actions, even if it has expired.

        :return: an endless pause if the record can't be read.
        """
        try:
            return await self._directory.pause()
        except DataDirectoryError as error:
            # The record may well hold a pause.
            return Pause(
                until_at=datetime.max.replace(tzinfo=UTC),
                by="e2d itself, because its pause file cannot be read",
                reason=error.message,
            )

    async def _ask_etcd(self, child: ChildState) -> Answers:
        if not (isinstance(child, Serving) and child.answering):
            self._had_members = False
            return Answers()
        data = None if self._had_members else self._data_at_start
        other_urls = [] if data is None else _client_urls(data, self._peers)
        answers = await self._queries.ask(other_urls)
        self._had_members = answers.members is not None
        return answers

    async def _removed(self, observation: Observation) -> bool:
        """
        Whether other members confirm that this node's member was removed.

        See Note [Removed] in `e2d.cluster.startup`.
        """
        data = _possibly_removed(observation)
        if data is None:
            return False
        return await self._queries.is_removed(data, _client_urls(data, self._peers))

    async def _had_quorum(self, observation: Observation) -> bool:
        """
        Whether a bootstrap was withdrawn, but this node's data directory suggests that
        the cluster has already had quorum.

        Such a cluster is not abandoned.
        """
        if withdrawn_bootstrap(Situation(observation, self._policy)) is None:
            return False
        try:
            await self._directory.check_can_abandon_bootstrap()
        except DataDirectoryError as error:
            self._log.debug("{reason}", reason=error.message)
            return True
        return False

    async def _bootstrap_record(self) -> BootstrapRecord | None:
        try:
            return await self._directory.bootstrap_record()
        except DataDirectoryError as error:
            self._log.debug("{reason}", reason=error.message)
            return None

    async def _lineage(self) -> str | None:
        if self._identity is not None:
            return self._identity.lineage
        try:
            return await self._directory.lineage()
        except DataDirectoryError:
            return None


def _should_ask_leader(membership: Membership) -> bool:
    """
    Whether this node should fetch the etcd leader's metrics, to find members from which
    the leader receives no traffic.

    The metrics are long, and only the coordinator uses them.
    """
    worth_it = membership.is_coordinator and needs_closer_look(membership.situation)
    return worth_it and membership.leader_answers


def _client_urls(
    data: HoldsMember | Joining, peers: Iterable[Peer]
) -> list[tuple[str]]:
    """Client URLs of the peers that are alive and hold data of the same cluster."""
    return [
        (peer.meta.client_url,)
        for peer in peers
        if peer.alive
        and peer.meta.data is not None
        and peer.meta.data.cluster_id == data.cluster_id
    ]


def _possibly_removed(observation: Observation) -> HoldsMember | Joining | None:
    """
    This node's member, if its etcd has failed or has not served for a while, which may
    mean that the member was removed; else None.
    """
    data = (
        observation.data.start
        if isinstance(observation.data, NeverWritten)
        else observation.data
    )
    match observation.child:
        case ChildFailed() if isinstance(data, HoldsMember | Joining):
            return data
        case Starting(since=since) if observation.now - since >= UNSERVED_SECONDS:
            return observation.data_at_start
        case Serving() if seconds_without_quorum(observation) >= UNSERVED_SECONDS:
            return observation.data_at_start
        case _:
            return None


def _is_recorded(status: EtcdStatus | None, recorded: MemberID | None) -> bool:
    return status is not None and status.member_id == recorded
