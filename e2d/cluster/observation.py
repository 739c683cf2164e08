"""A node's knowledge of etcd, its disk and its peers, as one frozen value."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import datetime
from math import inf
from typing import TYPE_CHECKING

from attrs import field, frozen

from e2d.advice.problem import Problem
from e2d.cluster.conditions import Condition
from e2d.cluster.etcd_keys import ClusterKeys
from e2d.cluster.instances import InstanceView
from e2d.cluster.quota import DEFAULT_QUOTA_BYTES
from e2d.cluster.restarts.steps import RestartReason
from e2d.model import (
    Address,
    Alarm,
    BootstrapProposal,
    BootstrapRecord,
    CertificateFinding,
    ChangeLogState,
    ChildState,
    DataKind,
    DataState,
    EtcdMember,
    EtcdStatus,
    GossipMember,
    GossipState,
    HoldsMember,
    Job,
    JobKind,
    MemberID,
    NameClash,
    NodeID,
    NodeName,
    Pause,
    PeerReport,
    RecoveryRecord,
    RestoreClaim,
    SeenPosition,
    StoreAnswer,
    VoterList,
)
from e2d.model.etcd import DataEnd, LongLock, MinorVersion
from e2d.model.maintenance import ReportedRestart, Space
from e2d.model.peer_state import Confirmation
from e2d.model.summary import GivenUp, Setting
from e2d.model.trust import CAFile

if TYPE_CHECKING:
    from e2d.advice.failure import Failure
    from e2d.cluster.backups.agents import OtherAgents
    from e2d.cluster.steps import Wait


@frozen(kw_only=True)
class LastHeard:
    """
    The last report of a now unreachable node, kept because it forbids a new cluster.

    :param state: the state of its disk, if that may hold data; or the proposal that it
        has agreed to; or None if it had reported neither.
    """

    node_id: NodeID
    name: NodeName
    state: DataKind | BootstrapProposal | None


@frozen(kw_only=True)
class DeclaredAuth:
    """
    The state of authentication on a node with ``etcd.auth.enable``.

    :param is_on: whether it is on in this node's database; None if that is unreadable.
    :param problem: why the configured passwords cannot be used to enable it.
    :param allows_passwords_only: whether ``certs.clientAuth`` is ``password``, and that
        is safe with this release of etcd.
    """

    is_on: bool | None
    problem: str | None = None
    allows_passwords_only: bool = False


@frozen(kw_only=True)
class Failures:
    """
    The errors that explain a symptom to an operator. No decision depends on them.

    :param address: this host has lost an address that the node advertises.
    :param lost_address: this host has lost an address on which etcd listens.
    :param stopped: the ID of etcd's process, if a signal has stopped it.
    :param login: etcd has refused e2d's password.
    :param members: for each member that was checked, why its ports cannot be reached;
        None if they can.
    :param gossip: see `RingView.failures`.
    """

    address: Failure | None = None
    lost_address: Wait | None = None
    stopped: int | None = None
    login: Failure | None = None
    members: Mapping[MemberID, Failure | None] = field(factory=dict)
    gossip: Mapping[Address, Failure] = field(factory=dict)


@frozen(kw_only=True)
class Observation:
    """
    Everything that this node knows at one moment. None means "unknown", never "empty".

    :param now: seconds of CLOCK_BOOTTIME.
    :param now_at: wall-clock time, only for the end of a pause and the age of a
        snapshot.
    :param started: when this e2d made its first observation, in seconds like ``now``.
    :param boot_id: identifies this boot of the machine.
    :param local_name: the name that this node's member has, or will have.
    :param child: the etcd process.
    :param data: the data directory; None while etcd runs on it.
    :param data_in_place: False if etcd runs on data that is no longer where it was.
    :param status: the local member's status in this turn.
    :param members: the member list, confirmed by a quorum in this turn.
    :param alarms: the raised alarms: a member's id in hexadecimal, and the alarm's
        name.
    :param denied: etcd's error message if it refused a request in this turn.
    :param list_denied: whether it refused to list the members, which it does only with
        a quorum.
    :param auth: None without ``etcd.auth.enable``.
    :param node_id: the id of this disk; None also if it cannot be read.
    :param max_learners: how many learners this node's etcd accepts in its cluster.
    :param quota_bytes: the quota of this node's etcd when it is open to clients.
    :param settings: this node's values of the keys on which all nodes should agree.
    :param only_line: the minor version of this node's etcd, as the node reports it.
    :param space: the room that the running etcd has.
    :param member_on_record: whether the running member is on record (`RecordMember`).
    :param pause: the pause on disk, expired or not.
    :param gossip: all members that the ring remembers, this node included; None if this
        node does not gossip, or not yet.
    :param listening_since: since when this node gossips, in seconds like ``now``.
    :param clashes: names that two nodes claim in the ring.
    :param unreached_seeds: addresses of seeds that were not reached; see
        `RingView.unreached_seeds`.
    :param failed_discovery: why discovery could not find the other nodes, a line for
        each source.
    :param instances: where nodes run, and which instances are gone.
    :param ring_problem: why this node does not gossip although it should, one line.
    :param bootstrap_record: this node's bootstrap record; None if it cannot be read.
    :param lineage: the lineage of this disk's cluster, as recorded on the disk.
    :param generation: the cluster's generation as recorded on the disk, or None.
    :param data_at_start: the data that etcd was last started on, as it was then. If
        there was none: the member that etcd writes, as far as its log says. Its
        revision is None once etcd has served.
    :param first_end: where the data ended on which this e2d first let etcd serve, or
        is about to; None if that is not known.
    :param published_in_snapshot: whether etcd has installed a snapshot that has its own
        name already. None unless it is starting, and was started without data.
    :param voter_list: the newest list of voters that this node knows by itself: from
        the data that etcd was started on, or from a list that was proved since.
    :param had_quorum: whether a member was recorded here since the proposal on record
        was started, which takes a quorum. It is read only if other nodes say that there
        was none.
    :param fresh_id: 32 random hex digits for the id of a new proposal.
    :param data_holders: other nodes that were seen to hold data of this cluster.
    :param reported_holders: by node, the data holders that it reported.
    :param peers_ever_heard: all nodes of this cluster that were ever seen, except those
        that left with no data.
    :param undecodable_nodes: nodes that were seen with undecodable metadata.
    :param last_heard: the last reports of unreachable nodes, if they forbid a new
        cluster.
    :param reports: what other nodes say about themselves.
    :param keys: the keys of e2d in etcd; None without a quorum or permission.
    :param confirmations: the values of those keys that nodes have confirmed.
    :param seen_positions: lower bounds of the Raft logs of members that do not answer,
        or did not until a moment ago.
    :param removed: whether a quorum of this member's cluster proved that it is no
        member any more. It is asked while etcd does not run on its data, or has no
        quorum.
    :param member_elsewhere: the peer URL at which another etcd has answered as the
        member whose data this node holds.
    :param answers: what other members answered in this turn: None for no answer, and no
        entry for a member that was not asked.
    :param unmoved: the members that were behind this one in this turn, and had applied
        nothing more a moment later.
    :param ignores_new_clients: whether the local etcd answers only on old connections.
    :param password_error: why e2d cannot read its password for etcd, or empty.
    :param failures: the errors of calls that leave other fields unknown.
    :param silent_since: the members from which the leader receives nothing, and since
        when; None if unknown.
    :param ring_ends: by member, whether this e2d saw its absent node leave or die.
    :param may_have_missed_stops: whether `stops_may_go_unrecorded` has held in any turn
        of this e2d. Members that it has never seen may then have been stopped cleanly.
    :param linked_since: the members whose traffic reaches the leader, and since when
        without interruption.
    :param certificates: faults of this node's certificates.
    :param runs_passwords_only: the running etcd has TLS, but asks for no certificate.
    :param is_unguarded: it also has authentication off, so anybody gets in.
    :param refuses_plaintext: etcd is to serve both schemes, and serves only TLS.
    :param ca_file: None without TLS, and before it was read.
    :param store: the last answer of the snapshot store; None if there is none yet.
    :param store_fails: whether the last heartbeat could not be written.
    :param change_log: the state of this node's change log; None if the log is switched
        off.
    :param agents: None unless this is a backup agent.
    :param early_claims: the restore claims read so far, while ``store`` is None.
    :param recovery_record: this node's record of recoveries.
    :param recovery_problem: why ``recovery_record`` cannot be read; the record is empty
        then.
    :param long_locks: the locks that are still blocked since the last restore.
    :param aside_problem: the mount or link that keeps data from being set aside.
    :param restore_files: whether an earlier e2d had left files of a restore behind.
    :param restart_reasons: why etcd wants a restart, as far as is known.
    :param reported_restart: the restart record, if etcd could not store it.
    :param given_up: this node's reason for giving up the last rolling restart or
        defragmentation, if the record cannot say all of it.
    :param jobs: the last job of each kind, with its progress or its outcome.
    :param since: since when each condition holds, in seconds like ``now``.
    """

    now: float
    now_at: datetime
    local_name: NodeName
    child: ChildState
    data: DataState | None
    started: float = -inf
    boot_id: str | None = None
    data_in_place: bool = True
    status: EtcdStatus | None = None
    members: tuple[EtcdMember, ...] | None = None
    alarms: tuple[tuple[str, str], ...] | None = None
    denied: str | None = None
    list_denied: bool = False
    auth: DeclaredAuth | None = None
    node_id: NodeID | None = None
    max_learners: int = 1
    quota_bytes: int = DEFAULT_QUOTA_BYTES
    settings: tuple[Setting, ...] = ()
    only_line: MinorVersion | None = None
    space: Space = Space(quota_bytes=DEFAULT_QUOTA_BYTES)
    member_on_record: bool = False
    pause: Pause | None = None
    gossip: tuple[GossipMember, ...] | None = None
    listening_since: float | None = None
    clashes: tuple[NameClash, ...] = ()
    unreached_seeds: tuple[Address, ...] = ()
    failed_discovery: tuple[Problem, ...] = ()
    instances: InstanceView = InstanceView()
    ring_problem: str | None = None
    bootstrap_record: BootstrapRecord | None = None
    lineage: str | None = None
    generation: int | None = None
    data_at_start: HoldsMember | None = None
    first_end: DataEnd | None = None
    published_in_snapshot: bool | None = None
    voter_list: VoterList | None = None
    had_quorum: bool = False
    fresh_id: str | None = None
    data_holders: tuple[NodeName, ...] = ()
    reported_holders: Mapping[NodeName, tuple[NodeName, ...]] = field(factory=dict)
    peers_ever_heard: tuple[NodeName, ...] = ()
    undecodable_nodes: tuple[NodeName, ...] = ()
    last_heard: tuple[LastHeard, ...] = ()
    reports: tuple[PeerReport, ...] = ()
    keys: ClusterKeys | None = None
    confirmations: tuple[Confirmation, ...] = ()
    seen_positions: tuple[SeenPosition, ...] = ()
    removed: bool = False
    member_elsewhere: str | None = None
    answers: Mapping[MemberID, EtcdStatus | None] = field(factory=dict)
    unmoved: frozenset[MemberID] = frozenset()
    ignores_new_clients: bool = False
    password_error: str = ""
    failures: Failures = Failures()
    silent_since: Mapping[MemberID, float] | None = None
    ring_ends: Mapping[MemberID, GossipState] = field(factory=dict)
    may_have_missed_stops: bool = False
    linked_since: Mapping[MemberID, float] = field(factory=dict)
    certificates: tuple[CertificateFinding, ...] = ()
    runs_passwords_only: bool = False
    is_unguarded: bool = False
    refuses_plaintext: bool = False
    ca_file: CAFile | None = None
    store: StoreAnswer | None = None
    store_fails: bool = False
    change_log: ChangeLogState | None = None
    agents: OtherAgents | None = None
    early_claims: tuple[RestoreClaim, ...] = ()
    recovery_record: RecoveryRecord = RecoveryRecord()
    recovery_problem: Problem | None = None
    long_locks: tuple[LongLock, ...] = ()
    aside_problem: Problem | None = None
    restore_files: bool = False
    restart_reasons: tuple[RestartReason, ...] = ()
    reported_restart: ReportedRestart | None = None
    given_up: GivenUp | None = None
    jobs: Mapping[JobKind, Job] = field(factory=dict)
    since: Mapping[Condition, float] = field(factory=dict)

    @property
    def quorum(self) -> bool:
        """
        Whether a majority of the voters has just answered, even if with a refusal.
        """
        return self.members is not None or self.list_denied

    @property
    def lacks_auth(self) -> bool:
        """Whether authentication is declared, but is not known to be on."""
        return self.auth is not None and not self.auth.is_on

    @property
    def cannot_act(self) -> bool:
        """Whether this node cannot change the membership although etcd serves here."""
        return not self.data_in_place or self.denied is not None

    def alarmed(self, alarm: Alarm) -> list[MemberID]:
        """The members that are known to have an alarm, the lowest id first."""
        return sorted(
            MemberID(int(member_id, 16))
            for member_id, raised in self.alarms or ()
            if raised == alarm
        )

    @property
    def only_full(self) -> bool:
        """Whether NOSPACE is raised, and no other alarm."""
        return {name for _, name in self.alarms or ()} == {Alarm.NO_SPACE}

    @property
    def stops_may_go_unrecorded(self) -> bool:
        """
        Whether etcd refuses e2d's writes, or has a record of a clean stop. If a whole
        cluster is stopped, the last members have no quorum to record theirs.
        """
        return bool(self.alarms or self.denied or (self.keys and self.keys.leaving))

    def lasted(self, condition: Condition) -> float | None:
        """
        The seconds for which a condition has held without a gap; None if it does not
        hold.
        """
        since = self.since.get(condition)
        return None if since is None else self.now - since
