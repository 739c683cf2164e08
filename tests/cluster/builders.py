"""
Input for decisions, as short as a test can read.

One number stands for a node, its member and its address: node 3 has disk 3, holds
member 0xA3 and is at 10.0.0.3. Observations are those of node 1, which leads by
default.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from datetime import UTC, datetime, timedelta

from attrs import evolve

from e2d.cluster.etcd_keys import (
    ClusterKeys,
    JoiningRecord,
    RemovalRequest,
    SizeInForce,
)
from e2d.cluster.guards import forbidden
from e2d.cluster.membership.changes import change_membership
from e2d.cluster.observation import Observation
from e2d.cluster.planning import conditions, plan
from e2d.cluster.policy import Policy
from e2d.cluster.serving import two_clusters_in_ring
from e2d.cluster.situation import Membership, Situation
from e2d.cluster.steps import Halt, Step, Wait
from e2d.model import (
    Absent,
    Address,
    BootstrapPhase,
    BootstrapProposal,
    BootstrapRecord,
    ChildFailed,
    ChildProblem,
    ClusterID,
    DataKind,
    Empty,
    EtcdMember,
    EtcdRole,
    EtcdStatus,
    GossipMember,
    GossipState,
    HoldsMember,
    InitialMember,
    Invitation,
    LogPosition,
    MemberID,
    MemberRef,
    Missing,
    NodeID,
    NodeMeta,
    NodeName,
    NodeStatus,
    OriginalMeta,
    Pause,
    PeerReport,
    PeerState,
    ProblemKind,
    Revision,
    Serving,
    Voter,
    VoterList,
    mark_cluster,
)
from e2d.model.codes import Code

Rule = Callable[[Situation], Step | None]

NOW = 10_000.0
NOON = datetime(2026, 1, 1, 12, tzinfo=UTC)
CLUSTER_ID = ClusterID(0xC1)
LINEAGE = "11ea9e0000000000"
PAUSE = Pause(until_at=NOON + timedelta(hours=1), by="uid 0")


# -- by number --------------------------------------------------------------------


def disk(number: int) -> NodeID:
    """The id of a node's disk."""
    return NodeID(f"{number:016x}")


def name(number: int) -> NodeName:
    """The name of a node."""
    return NodeName(f"n{number}")


def url(number: int) -> str:
    """The peer URL of a node."""
    return f"http://10.0.0.{number}:2380"


def member_id(number: int) -> MemberID:
    """The id of a node's member."""
    return MemberID(0xA0 + number)


def member_ids(*numbers: int) -> frozenset[MemberID]:
    """The ids of the members of several nodes."""
    return frozenset(map(member_id, numbers))


def member_ref(number: int, cluster_id: ClusterID = CLUSTER_ID) -> MemberRef:
    """What a node says whose disk holds its member's data."""
    return MemberRef(cluster_id=cluster_id, member_id=member_id(number))


NAME = name(1)
URL = url(1)

ALONE = Policy(required_size=1, peer_url=URL)
THREE = evolve(ALONE, required_size=3)
FIVE = evolve(ALONE, required_size=5)

HOLDS = HoldsMember(member_id=member_id(1), cluster_id=CLUSTER_ID, name=NAME)
MISSING = Missing(
    breadcrumb="/var/lib/e2d/data.json",
    name=NAME,
    member_id=member_id(1),
    cluster_id=CLUSTER_ID,
    since=NOW,
)
SERVING = Serving(pid=77, since=NOW - 100.0)


# -- foundings --------------------------------------------------------------------


def founding(
    *numbers: int, proposal_id: str = "f00d", proposer: int = 0
) -> BootstrapProposal:
    """A proposal of a cluster of these nodes; the first one proposes by default."""
    return BootstrapProposal(
        proposal_id=proposal_id,
        cluster_name="e2d",
        lineage=LINEAGE,
        generation=1,
        required_size=len(numbers),
        proposer=disk(proposer or numbers[0]),
        members=tuple(
            InitialMember(node_id=disk(each), name=name(each), peer_url=url(each))
            for each in numbers
        ),
    )


def acknowledged(of: BootstrapProposal) -> BootstrapRecord:
    """The record of a node that is bound to a proposal."""
    return BootstrapRecord(proposal=of, phase=BootstrapPhase.ACKNOWLEDGED)


def committed(of: BootstrapProposal) -> BootstrapRecord:
    """The record of a node that knows that all nodes are bound."""
    return BootstrapRecord(proposal=of, phase=BootstrapPhase.COMMITTED)


def started(of: BootstrapProposal) -> BootstrapRecord:
    """The record of a node that has started etcd for a proposal."""
    return BootstrapRecord(proposal=of, phase=BootstrapPhase.STARTED)


def withdrawn(of: BootstrapProposal) -> BootstrapRecord:
    """The record of a node that is bound to a proposal and will never start it."""
    return BootstrapRecord(
        proposal=of, phase=BootstrapPhase.ACKNOWLEDGED, withdrawn=(of.proposal_id,)
    )


def released(*of: BootstrapProposal) -> BootstrapRecord:
    """The record of a node that withdrew from some proposals and is bound to none."""
    return BootstrapRecord(withdrawn=tuple(each.proposal_id for each in of))


FOUNDING = founding(1)


# -- other nodes ------------------------------------------------------------------


def node(
    number: int,
    *,
    gossip_state: GossipState = GossipState.ALIVE,
    status: NodeStatus | None = NodeStatus.PENDING,
    data: MemberRef | None = None,
    cluster: str = "e2d",
    lineage: str | None = None,
    called: NodeName | None = None,
    peer_url: str | None = None,
) -> GossipMember:
    """A node of e2d in the ring."""
    who = name(number) if called is None else called
    return GossipMember(
        name=who,
        gossip_state=gossip_state,
        address=Address(f"10.0.0.{number}", 7980),
        incarnation=1,
        since=0.0,
        meta=NodeMeta(
            name=who,
            client_url=f"http://10.0.0.{number}:2379",
            peer_url=peer_url or url(number),
            status=status,
            node_id=disk(number),
            e2d_version="1.6.0",
            etcd_version=None,
            cluster=mark_cluster(cluster, lineage),
            data=data,
        ),
    )


def report(number: int, state: PeerState | None) -> PeerReport:
    """What a node reports to its cluster."""
    return PeerReport(
        node_id=disk(number),
        name=name(number),
        incarnation=1,
        sequence=1,
        cluster_name="e2d",
        state=state,
    )


def says(
    data: DataKind | None = DataKind.EMPTY,
    member: MemberRef | None = None,
    *,
    size: int = 3,
    record: BootstrapRecord | None = BootstrapRecord(),  # noqa: B008 - a frozen value
    store: str | None = None,
    paused: bool = False,
    unanswered: Iterable[int] = (),
    invitation: Invitation | None = None,
    holders: Iterable[str] = (),
) -> PeerState:
    """The state of a node, with an empty disk by default."""
    return PeerState(
        data=data,
        member=member,
        required_size=size,
        bootstrap_record=record,
        store=store,
        paused=paused,
        unanswered=tuple(map(member_id, unanswered)),
        invitation=invitation,
        data_holders=tuple(map(NodeName, holders)),
    )


def with_node(
    observation: Observation, other: GossipMember, state: PeerState | None = None
) -> Observation:
    """Add a node to the ring, in place of an earlier one with its disk."""
    meta = other.meta
    assert isinstance(meta, NodeMeta)
    reports = [each for each in observation.reports if each.node_id != meta.node_id]
    if state is not None:
        reports.append(
            evolve(report(1, state), node_id=meta.node_id, name=other.name),
        )
    ring = [
        each
        for each in observation.gossip or ()
        if not isinstance(each.meta, NodeMeta) or each.meta.node_id != meta.node_id
    ]
    return evolve(observation, gossip=(*ring, other), reports=tuple(reports))


def without_node(observation: Observation, number: int) -> Observation:
    """Make the ring forget a node."""
    return evolve(
        observation,
        gossip=tuple(
            each for each in observation.gossip or () if each.name != name(number)
        ),
        reports=tuple(
            each for each in observation.reports if each.node_id != disk(number)
        ),
    )


ORIGINAL = evolve(
    node(8),
    name=NodeName("old"),
    meta=OriginalMeta(
        name=NodeName("old"),
        client_url="http://10.0.0.8:2379",
        peer_url="http://10.0.0.8:2380",
        status=NodeStatus.RUNNING,
    ),
)
"""A node of the original."""

STRANGER = node(9, cluster="other")
"""A node of another cluster."""


# -- a node whose etcd does not run -----------------------------------------------

SELF = node(1)

LOOK = Observation(
    now=NOW,
    now_at=NOON,
    local_name=NAME,
    child=Absent(),
    data=None,
    node_id=disk(1),
    bootstrap_record=BootstrapRecord(),
    fresh_id="f00d",
)
"""Nothing is known but who this node is."""

PENDING = evolve(LOOK, data=Empty(), gossip=(SELF,), listening_since=NOW - 60.0)
"""An empty disk in a ring of its own."""


def pending(*numbers: int, size: int = 3) -> Observation:
    """A node with an empty disk, beside others that have one."""
    observation = PENDING
    for each in numbers:
        observation = with_node(observation, node(each), says(size=size))
    return observation


# -- a cluster that serves --------------------------------------------------------


def member(
    number: int, *, role: EtcdRole = EtcdRole.VOTER, started: bool = True
) -> EtcdMember:
    """An entry of etcd's list."""
    return EtcdMember(
        member_id=member_id(number),
        name=name(number) if started else "",
        role=role,
        peer_urls=(url(number),),
        client_urls=(f"http://10.0.0.{number}:2379",) if started else (),
    )


def status(
    number: int, *, leader: int | None = 1, role: EtcdRole = EtcdRole.VOTER
) -> EtcdStatus:
    """What a member answers."""
    return EtcdStatus(
        cluster_id=CLUSTER_ID,
        member_id=member_id(number),
        leader=None if leader is None else member_id(leader),
        role=role,
        revision=Revision(12),
        raft_term=2,
        raft_index=20,
        raft_applied_index=20,
        version="3.5.16",
        db_size_bytes=20480,
        db_size_in_use_bytes=16384,
    )


STATUS = status(1)
MEMBER = member(1)


def holder(number: int, *, state: NodeStatus = NodeStatus.RUNNING) -> GossipMember:
    """A node that holds its member's data."""
    return node(number, status=state, data=member_ref(number), lineage=LINEAGE)


def cluster(
    size: int = 3, *, voters: int | None = None, leader: int = 1
) -> Observation:
    """
    A healthy cluster, as node 1 sees it.

    :param voters: how many there are; by default as many as the size.
    """
    numbers = range(1, (size if voters is None else voters) + 1)
    others = numbers[1:]
    return evolve(
        LOOK,
        child=SERVING,
        status=status(1, leader=leader),
        members=tuple(map(member, numbers)),
        alarms=(),
        member_on_record=True,
        gossip=tuple(map(holder, numbers)),
        listening_since=NOW - 3600.0,
        lineage=LINEAGE,
        reports=tuple(
            report(each, says(DataKind.HOLDS, member_ref(each), size=size))
            for each in others
        ),
        keys=ClusterKeys(lineage=LINEAGE, size=SizeInForce(size=size, configured=size)),
        answers={member_id(each): status(each, leader=leader) for each in others},
        silent_since={},
        linked_since={
            member_id(each): NOW - 60.0 for each in numbers if each != leader
        },
    )


WELL = cluster(1)


def with_keys(
    observation: Observation,
    *,
    size: int | None = None,
    going: Iterable[int] = (),
    change: str | None = None,
    joining: int | None = None,
    leaving: Iterable[int] = (),
    asked: Mapping[int, bool] | None = None,
    departed: Iterable[int] = (),
) -> Observation:
    """
    Set some of the keys that e2d keeps in etcd.

    :param going: who goes first where there are more than ``size``.
    :param joining: for which node a member was added.
    :param asked: members that a person asked to go, and whether to be replaced.
    """
    keys = observation.keys
    assert keys is not None
    return evolve(
        observation,
        keys=evolve(
            keys,
            size=keys.size
            if size is None
            else SizeInForce(
                size=size, configured=size, leaving=frozenset(map(member_id, going))
            ),
            change=change,
            joining=None
            if joining is None
            else JoiningRecord(node_id=disk(joining), peer_url=url(joining)),
            leaving=member_ids(*leaving),
            removal_requests={
                member_id(number): RemovalRequest(replace=replace, by="uid 0")
                for number, replace in (asked or {}).items()
            },
            departed=frozenset(map(disk, departed)),
        ),
    )


def with_member(observation: Observation, entry: EtcdMember) -> Observation:
    """Add a member to etcd's list, or replace one."""
    members = observation.members
    assert members is not None
    others = [each for each in members if each.member_id != entry.member_id]
    entries = sorted([*others, entry], key=lambda each: each.member_id)
    return evolve(observation, members=tuple(entries))


def with_candidate(observation: Observation, number: int) -> Observation:
    """Add a node with an empty disk and no seat."""
    return with_node(observation, node(number), says())


def with_learner(
    observation: Observation, number: int, *, behind: int = 0
) -> Observation:
    """
    Add a learner that serves.

    :param behind: how many entries it lacks.
    """
    said = status(number, role=EtcdRole.LEARNER)
    said = evolve(said, raft_applied_index=20 - behind, raft_index=20 - behind)
    seen = with_member(observation, member(number, role=EtcdRole.LEARNER))
    learns = holder(number, state=NodeStatus.LEARNING)
    seen = with_node(seen, learns, says(DataKind.HOLDS, member_ref(number)))
    return evolve(
        seen,
        answers={**seen.answers, member_id(number): said},
        linked_since={**seen.linked_since, member_id(number): NOW - 60.0},
    )


def with_offer(observation: Observation, number: int) -> Observation:
    """Add a learner that was added for a node and has not started."""
    seen = with_member(
        with_candidate(observation, number),
        member(number, role=EtcdRole.LEARNER, started=False),
    )
    return with_keys(seen, joining=number)


def mute(
    observation: Observation, number: int, *, unanswered: bool = True
) -> Observation:
    """
    Let a member answer neither this node nor the leader.

    :param unanswered: whether it does not answer the other nodes either.
    """
    linked = {
        k: v for k, v in observation.linked_since.items() if k != member_id(number)
    }
    reports = observation.reports
    if unanswered:
        reports = tuple(
            evolve(
                each,
                state=evolve(
                    each.state,
                    unanswered=tuple(
                        sorted({*each.state.unanswered, member_id(number)})
                    ),
                ),
            )
            for each in reports
            if each.state is not None
        )
    return evolve(
        observation,
        answers={**observation.answers, member_id(number): None},
        silent_since={
            **(observation.silent_since or {}),
            member_id(number): NOW - 3600.0,
        },
        linked_since=linked,
        reports=reports,
    )


def unreached(observation: Observation, number: int) -> Observation:
    """Let a member take part and not answer this node."""
    return evolve(observation, answers={**observation.answers, member_id(number): None})


def with_gossip_state(
    observation: Observation, number: int, gossip_state: GossipState
) -> Observation:
    """Set the state that a node has in the ring."""
    return evolve(
        observation,
        gossip=tuple(
            evolve(each, gossip_state=gossip_state)
            if each.name == name(number)
            else each
            for each in observation.gossip or ()
        ),
    )


def dead(observation: Observation, number: int) -> Observation:
    """Make a node dead by all evidence."""
    return mute(with_gossip_state(observation, number, GossipState.DEAD), number)


def lasting(
    observation: Observation, seconds: float, policy: Policy = THREE
) -> Observation:
    """Let all conditions that hold now have lasted for some seconds."""
    since = NOW - seconds
    return evolve(
        observation,
        since=dict.fromkeys(conditions(Situation(observation, policy)), since),
    )


def membership(observation: Observation, policy: Policy = THREE) -> Membership:
    """The membership that follows from an observation."""
    found = Situation(observation, policy).membership
    assert found is not None
    return found


def done(rule: Rule, observation: Observation, policy: Policy = THREE) -> Step | None:
    """The step of a rule, or why it is forbidden."""
    situation = Situation(observation, policy)
    step = rule(situation)
    return None if step is None else forbidden(step, situation) or step


def change(observation: Observation, policy: Policy = THREE) -> Step | None:
    """The next change of the membership, or why there is none."""
    return done(two_clusters_in_ring, observation, policy) or done(
        change_membership, observation, policy
    )


def voter_list(*numbers: int, index: int = 20, term: int = 2) -> VoterList:
    """A list of voters, as of an entry of the log."""
    return VoterList(
        cluster_id=CLUSTER_ID,
        last=LogPosition(term=term, index=index),
        voters=tuple(
            Voter(member_id=member_id(each), name=name(each), peer_urls=(url(each),))
            for each in numbers
        ),
    )


# -- what is planned --------------------------------------------------------------


def step(observation: Observation, policy: Policy = ALONE) -> Step:
    """The one step that is planned."""
    (only,) = plan(Situation(observation, policy)).steps
    return only


def code(observation: Observation, policy: Policy = ALONE) -> Code:
    """The code of the Wait or Halt that is planned."""
    only = step(observation, policy)
    assert isinstance(only, Wait | Halt), only
    return only.code


def failed(
    times: int = 1,
    *,
    retry_at: float = NOW + 1.0,
    gave_up: bool = False,
    kind: ProblemKind = ProblemKind.PORT_IN_USE,
) -> ChildFailed:
    """An etcd that ended by itself."""
    return ChildFailed(
        times=times,
        problem=ChildProblem(
            kind=kind, message="port 2379 is in use", remedy="free it"
        ),
        retry_at=retry_at,
        gave_up=gave_up,
    )
