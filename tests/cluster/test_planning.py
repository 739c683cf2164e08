"""Tests of `e2d.cluster.planning`: properties of all plans."""

from __future__ import annotations

from collections.abc import Callable

from attrs import evolve
from hypothesis import HealthCheck, given, seed, settings
from hypothesis import strategies as st

from twisted.trial.unittest import SynchronousTestCase

from e2d.advice.problem import Problem
from e2d.cluster.announcement import announcement, own_state
from e2d.cluster.describing import describe
from e2d.cluster.etcd_keys import (
    ClusterKeys,
    JoiningRecord,
    RemovalRequest,
    SizeInForce,
)
from e2d.cluster.instances import InstanceView, Placement
from e2d.cluster.membership.changes import needs_closer_look
from e2d.cluster.membership.joining import invitation
from e2d.cluster.membership.size import size_warning
from e2d.cluster.observation import Observation
from e2d.cluster.planning import conditions, plan
from e2d.cluster.policy import Policy
from e2d.cluster.situation import Situation
from e2d.cluster.steps import (
    AbandonBootstrap,
    AddMember,
    ForgetMembers,
    Halt,
    JoinCluster,
    MoveLeader,
    PromoteLearner,
    RecordBootstrap,
    RecordCluster,
    RemovalReason,
    RemoveMember,
    RestartMember,
    SetAside,
    StartCluster,
    UpdatePeerURL,
    Wait,
)
from e2d.cluster.stopping import safe_to_stop
from e2d.model import (
    Absent,
    Address,
    BootstrapRecord,
    ChildState,
    ClusterID,
    DataKind,
    DataState,
    Empty,
    EtcdMember,
    EtcdRole,
    GossipMember,
    GossipState,
    Invitation,
    Joining,
    Lost,
    NeverWritten,
    NodeName,
    NodeStatus,
    PeerState,
    ProblemKind,
    Serving,
    Starting,
    Stopping,
    StoreAnswer,
    StoreState,
    Swapping,
    Unreadable,
)
from tests.cluster.builders import (
    CLUSTER_ID,
    HOLDS,
    LINEAGE,
    LOOK,
    MISSING,
    NAME,
    NOW,
    ORIGINAL,
    PAUSE,
    SERVING,
    STRANGER,
    THREE,
    URL,
    acknowledged,
    cluster,
    committed,
    dead,
    disk,
    failed,
    founding,
    holder,
    lasting,
    member,
    member_id,
    member_ref,
    mute,
    name,
    node,
    pending,
    report,
    says,
    started,
    status,
    unreached,
    url,
    with_candidate,
    with_gossip_state,
    with_keys,
    with_learner,
    with_member,
    with_node,
    with_offer,
    withdrawn,
    without_node,
)
from tests.options import examples, slow, thorough

type Draw[T] = Callable[[st.SearchStrategy[T]], T]
Change = Callable[[Observation], Observation]

NUMBERS = st.integers(1, 5)
RANKS = st.sampled_from([GossipState.ALIVE, GossipState.ALIVE, *GossipState])
TRIO = founding(1, 2, 3)
RESTART = RestartMember(name=NAME, member_id=member_id(1))
AGREEMENTS = st.sampled_from(
    [
        BootstrapRecord(),
        *(
            phase(of)
            for phase in (acknowledged, committed, started, withdrawn)
            for of in (TRIO, founding(2, 3, 4, proposal_id="beef"), founding(1))
        ),
    ]
)
SUMMARIES = st.one_of(
    st.none(),
    NUMBERS.map(member_ref),
    st.just(member_ref(2, ClusterID(0xC2))),
)
JOINING = Joining(
    cluster_id=CLUSTER_ID, member_id=member_id(4), lineage=LINEAGE, peers=((NAME, URL),)
)
DATA: list[DataState] = [
    Empty(),
    NeverWritten(start=TRIO),
    NeverWritten(start=JOINING),
    Lost(member_id=member_id(1), cluster_id=CLUSTER_ID),
    Lost(),
    MISSING,
    evolve(MISSING, since=0.0),
    HOLDS,
    evolve(HOLDS, members=(member(1), member(2, started=False))),
    Unreadable(reason="x"),
    Swapping(intent="x"),
]
CHILDREN: list[ChildState] = [
    Absent(),
    Starting(pid=1, since=NOW - 20.0),
    SERVING,
    evolve(SERVING, answering=False),
    Stopping(pid=1, since=0.0),
    failed(retry_at=0.0),
    failed(retry_at=NOW + 500.0),
    failed(kind=ProblemKind.MEMBER_REMOVED),
]
STANDINGS = st.builds(
    PeerState,
    data=st.none() | st.sampled_from(DataKind),
    member=SUMMARIES,
    required_size=st.sampled_from([1, 3, 5]),
    bootstrap_record=st.none() | AGREEMENTS,
    store=st.sampled_from([None, None, "s3"]),
    paused=st.sampled_from([False, False, False, True]),
    unanswered=st.lists(NUMBERS.map(member_id), max_size=3).map(tuple),
    invitation=st.sampled_from(
        [None, None, Invitation(node_id=disk(1), joining=JOINING)]
    ),
)


@st.composite
def nodes(draw: Draw[object]) -> GossipMember:
    """A node of the ring."""
    number = draw(NUMBERS)
    assert isinstance(number, int)
    made = node(
        number,
        gossip_state=draw(st.sampled_from(GossipState)),  # type: ignore[arg-type]
        status=draw(st.none() | st.sampled_from(NodeStatus)),  # type: ignore[arg-type]
        data=draw(SUMMARIES),  # type: ignore[arg-type]
        lineage=draw(st.sampled_from([None, LINEAGE, "0123"])),  # type: ignore[arg-type]
        called=draw(st.sampled_from([None, name(2), NodeName("x")])),  # type: ignore[arg-type]
        peer_url=draw(st.sampled_from([None, url(3)])),  # type: ignore[arg-type]
    )
    chosen = draw(
        st.sampled_from([made, made, made, evolve(made, meta=None), ORIGINAL, STRANGER])
    )
    assert isinstance(chosen, GossipMember)
    return chosen


REPORTS = st.builds(report, NUMBERS, st.none() | STANDINGS)
MEMBERS = st.builds(
    member,
    NUMBERS,
    role=st.sampled_from([EtcdRole.VOTER, EtcdRole.VOTER, EtcdRole.LEARNER]),
    started=st.sampled_from([True, True, False]),
)
STATUSES = st.builds(
    status,
    st.just(1),
    leader=st.none() | NUMBERS,
    role=st.sampled_from([EtcdRole.VOTER, EtcdRole.VOTER, EtcdRole.LEARNER]),
)
KEYS = st.builds(
    ClusterKeys,
    lineage=st.sampled_from([None, LINEAGE]),
    size=st.none()
    | st.builds(
        SizeInForce,
        size=st.sampled_from([1, 3, 5]),
        configured=st.sampled_from([1, 3, 5]),
    ),
    change=st.sampled_from([None, None, None, "node 2: x"]),
    joining=st.none()
    | st.builds(JoiningRecord, node_id=NUMBERS.map(disk), peer_url=NUMBERS.map(url)),
    leaving=st.frozensets(NUMBERS.map(member_id), max_size=2),
    removal_requests=st.dictionaries(
        NUMBERS.map(member_id),
        st.builds(RemovalRequest, replace=st.booleans(), by=st.just("x")),
        max_size=2,
    ),
    departed=st.frozensets(NUMBERS.map(disk), max_size=1),
)


def _unique(entries: list[EtcdMember]) -> tuple[EtcdMember, ...]:
    by_id = {each.member_id: each for each in entries}
    return tuple(by_id[each] for each in sorted(by_id))


ANSWERS = st.dictionaries(
    NUMBERS.map(member_id),
    st.none() | st.builds(status, NUMBERS, leader=st.none() | NUMBERS),
)
SINCE = st.sampled_from([0.0, NOW - 3600.0, NOW - 45.0, NOW - 4.0])
POLICIES = st.builds(
    Policy,
    required_size=st.sampled_from([1, 3, 3, 5]),
    peer_url=st.just(URL),
    discovery_keys=st.sampled_from([(), ("discovery.initialPeers",)]),
    unsupported_discovery=st.sampled_from([(), (), ("discovery.type dns",)]),
    allows_originals=st.sampled_from([False, False, True]),
    joins_as_learner=st.booleans(),
    spares=st.sampled_from([0, 0, 1]),
    store=st.sampled_from([None, None, "snapshot.file"]),
    exit_when_removed=st.booleans(),
    starts_paused=st.sampled_from([False, False, True]),
)


@st.composite
def seen(draw: Draw[object]) -> tuple[Observation, Policy]:
    """An observation, with some of what can be timed in it, and a policy."""
    policy = draw(POLICIES)
    assert isinstance(policy, Policy)
    observation = draw(
        st.builds(
            evolve,
            st.just(LOOK),
            child=st.sampled_from(CHILDREN),
            data=st.none() | st.sampled_from(DATA),
            data_in_place=st.sampled_from([True, True, False]),
            status=st.none() | STATUSES,
            members=st.none() | st.lists(MEMBERS, min_size=1).map(_unique),
            alarms=st.sampled_from([None, (), (), (("a1", "NOSPACE"),)]),
            denied=st.sampled_from([None, None, "no"]),
            list_denied=st.sampled_from([False, False, True]),
            node_id=st.sampled_from([None, disk(1), disk(1)]),
            member_on_record=st.sampled_from([True, True, False]),
            pause=st.sampled_from([None, None, PAUSE]),
            gossip=st.none() | st.lists(nodes(), max_size=5).map(tuple),
            listening_since=st.sampled_from([None, 0.0, NOW]),
            unreached_seeds=st.sampled_from([(), (), (Address("10.0.0.7", 7980),)]),
            failed_discovery=st.sampled_from([(), (), (Problem("dns"),)]),
            bootstrap_record=st.none() | AGREEMENTS,
            lineage=st.sampled_from([None, LINEAGE]),
            data_at_start=st.sampled_from([None, HOLDS]),
            fresh_id=st.sampled_from([None, "cafe"]),
            data_holders=st.sampled_from([(), (), (name(2),)]),
            reports=st.lists(REPORTS, max_size=5).map(tuple),
            keys=st.none() | KEYS,
            removed=st.sampled_from([False, False, True]),
            answers=ANSWERS,
            silent_since=st.none() | st.dictionaries(NUMBERS.map(member_id), SINCE),
            linked_since=st.dictionaries(NUMBERS.map(member_id), SINCE),
            store=st.none() | st.builds(StoreAnswer, st.sampled_from(StoreState)),
        )
    )
    assert isinstance(observation, Observation)
    held = {claim: draw(SINCE) for claim in conditions(Situation(observation, policy))}
    return evolve(observation, since=held), policy


WORDS = st.builds(
    says,
    st.sampled_from(DataKind),
    SUMMARIES,
    size=st.sampled_from([3, 3, 5]),
    record=AGREEMENTS,
    paused=st.sampled_from([False, False, False, True]),
)
TERMINATED = InstanceView(
    placements=(Placement(instance_id="i-3", member=member_ref(3)),),
    gone=frozenset({"i-3"}),
)
DISTURBANCES: list[st.SearchStrategy[Change]] = [
    st.builds(lambda n: lambda o: dead(o, n), NUMBERS),
    st.builds(lambda n: lambda o: dead(o, n), NUMBERS),
    st.just(lambda o: evolve(dead(o, 3), instances=TERMINATED)),
    st.builds(lambda n: lambda o: mute(without_node(o, n), n), NUMBERS),
    st.builds(
        lambda n, m, said: (
            lambda o: with_node(
                mute(without_node(o, n), n), node(m, called=name(n)), said
            )
        ),
        NUMBERS,
        st.integers(6, 8),
        st.just(says()) | WORDS,
    ),
    st.builds(lambda n: lambda o: mute(o, n), NUMBERS),
    st.builds(
        lambda n, gossip_state: lambda o: with_gossip_state(o, n, gossip_state),
        NUMBERS,
        RANKS,
    ),
    st.builds(lambda n, said: lambda o: with_node(o, node(n), said), NUMBERS, WORDS),
    st.builds(lambda n: lambda o: with_candidate(o, n), st.integers(4, 8)),
    st.builds(lambda n: lambda o: with_candidate(o, n), st.integers(4, 8)),
    st.builds(
        lambda n, behind: lambda o: with_learner(o, n, behind=behind),
        st.integers(3, 6),
        st.sampled_from([0, 5000]),
    ),
    st.builds(
        lambda n: lambda o: mute(with_learner(o, n), n, unanswered=False),
        st.integers(3, 6),
    ),
    st.builds(lambda n: lambda o: unreached(with_learner(o, n), n), st.integers(3, 6)),
    st.builds(
        lambda n: (
            lambda o: with_member(
                with_learner(o, n),
                evolve(member(n), role=EtcdRole.LEARNER, peer_urls=("http://old:1",)),
            )
        ),
        st.integers(3, 6),
    ),
    st.builds(lambda n: lambda o: with_offer(o, n), st.integers(3, 6)),
    st.builds(lambda n: lambda o: with_member(o, member(n, started=False)), NUMBERS),
    st.builds(
        lambda size, asked, leaving, departed: (
            lambda o: with_keys(
                o, size=size, asked=asked, leaving=leaving, departed=departed
            )
        ),
        st.sampled_from([None, 1, 3, 5]),
        st.dictionaries(NUMBERS, st.booleans(), max_size=1),
        st.frozensets(NUMBERS, max_size=1),
        st.frozensets(st.integers(4, 8), max_size=1),
    ),
    st.builds(lambda n: lambda o: with_keys(o, asked={n: False}), st.integers(1, 3)),
    st.builds(
        lambda n: (
            lambda o: mute(
                with_node(
                    o,
                    holder(n, state=NodeStatus.FAILED),
                    says(DataKind.HOLDS, member_ref(n)),
                ),
                n,
            )
        ),
        st.integers(2, 5),
    ),
    st.just(lambda o: evolve(o, pause=PAUSE)),
]
ALONE = st.one_of(DISTURBANCES).map(lambda change: [change])
"""Much of what may be changed is so only while nothing else is in the way."""

LASTED = st.sampled_from([0.0, 4.0, 45.0, 400.0, 3600.0])


@st.composite
def disturbed(draw: Draw[object]) -> tuple[Observation, Policy]:
    """A cluster that serves, and what befell it."""
    size = draw(st.sampled_from([1, 3, 3, 5, 5]))
    assert isinstance(size, int)
    voters = draw(st.sampled_from([size, size, max(1, size - 1), size + 1]))
    leader = draw(st.sampled_from([1, 1, 1, 2]))
    assert isinstance(voters, int) and isinstance(leader, int)
    observation = cluster(size, voters=voters, leader=min(leader, voters))
    changes = draw(ALONE | st.lists(st.one_of(DISTURBANCES), max_size=4))
    assert isinstance(changes, list)
    for change in changes:
        observation = change(observation)
    policy = evolve(
        THREE,
        required_size=draw(st.sampled_from([size, size, size, 3, 5])),
        joins_as_learner=draw(st.sampled_from([True, True, True, False])),
        spares=draw(st.sampled_from([0, 0, 0, 1])),
    )
    seconds = draw(LASTED)
    assert isinstance(seconds, float)
    return lasting(observation, seconds, policy), policy


@st.composite
def unfounded(draw: Draw[object]) -> tuple[Observation, Policy]:
    """Empty disks, and what they say."""
    observation = pending(2, 3)
    others = draw(st.lists(st.tuples(st.integers(2, 5), RANKS, WORDS), max_size=3))
    assert isinstance(others, list)
    for number, gossip_state, said in others:
        observation = with_node(
            observation, node(number, gossip_state=gossip_state), said
        )
    record = draw(AGREEMENTS)
    observation = evolve(observation, bootstrap_record=record)
    seconds = draw(LASTED)
    assert isinstance(seconds, float)
    return lasting(observation, seconds), THREE


SEEN = st.one_of(seen(), disturbed(), disturbed(), unfounded())
SLOW = [HealthCheck.too_slow, HealthCheck.data_too_large]
"""A busy machine is no failure, and an observation is large."""

QUICK = settings(max_examples=examples(60), deadline=None, suppress_health_check=SLOW)
THOROUGH = settings(QUICK, max_examples=examples(200))

CHANGES = AddMember | PromoteLearner | RemoveMember | UpdatePeerURL
BY_PEOPLE = {RemovalReason.SURPLUS, RemovalReason.ASKED}


class PropertyTests(SynchronousTestCase):
    """What holds for every observation."""

    @slow
    @THOROUGH
    @given(SEEN)
    def test_never_fails(self, given: tuple[Observation, Policy]) -> None:
        """Whatever is seen there is a plan, and all of it can be told."""
        observation, policy = given
        for each in plan(Situation(observation, policy)).steps:
            self.assertTrue(describe(each))
        safe_to_stop(Situation(observation, policy))
        needs_closer_look(Situation(observation, policy))
        found = Situation(observation, policy).membership
        if found is not None:
            size_warning(found)
            for each_seat in found.members:
                found.report(each_seat)
        said = own_state(
            Situation(observation, policy), before=None, invitation=invitation(found)
        )
        announcement(observation, etcd_version=None, before=None, state=said)

    @QUICK
    @given(SEEN)
    def test_one_change_at_a_time(self, given: tuple[Observation, Policy]) -> None:
        """A plan never has two membership changes, nor anything beside one."""
        steps = plan(Situation(*given)).steps
        self.assertLessEqual(len(steps), 1)

    @slow
    @THOROUGH
    @given(SEEN)
    def test_never_below_a_majority_of_the_size(
        self, given: tuple[Observation, Policy]
    ) -> None:
        """But for those that people want to go; and one always stays."""
        observation, policy = given
        for each in plan(Situation(observation, policy)).steps:
            if not isinstance(each, RemoveMember):
                continue
            found = Situation(observation, policy).membership
            assert found is not None
            leaves = found.find(each.member_id)
            assert leaves is not None
            voters = len(found.voters) - leaves.voter
            self.assertGreaterEqual(voters, 1)
            if leaves.voter and each.reason not in BY_PEOPLE:
                self.assertGreater(voters, found.size // 2)
            if leaves.voter:
                serving, left = found.voters_without(each.member_id)
                self.assertGreater(serving, left // 2)

    @QUICK
    @given(SEEN)
    def test_changes_need_a_quorum(self, given: tuple[Observation, Policy]) -> None:
        """Nothing of the membership is decided without a proved list."""
        observation, policy = given
        for each in plan(Situation(observation, policy)).steps:
            if isinstance(each, CHANGES | MoveLeader | RecordCluster | ForgetMembers):
                assert observation.members is not None
                self.assertIsInstance(observation.child, Serving)
                self.assertIsNotNone(observation.keys)
            if isinstance(each, CHANGES):
                ids = {found.member_id for found in observation.members or ()}
                self.assertEqual(each.expected_members, ids)

    @QUICK
    @given(SEEN)
    def test_nothing_while_paused(self, given: tuple[Observation, Policy]) -> None:
        """No membership change, no size, no data set aside."""
        observation, policy = given
        for each in plan(Situation(evolve(observation, pause=PAUSE), policy)).steps:
            self.assertNotIsInstance(
                each,
                CHANGES
                | MoveLeader
                | RecordCluster
                | ForgetMembers
                | SetAside
                | AbandonBootstrap,
            )

    @QUICK
    @given(SEEN)
    def test_codes_say_who_can_end_it(self, given: tuple[Observation, Policy]) -> None:
        """W for what time or others may end, H for what a person has to."""
        for each in plan(Situation(*given)).steps:
            if isinstance(each, Wait):
                self.assertIn("-W", each.code.value)
            if isinstance(each, Halt):
                self.assertIn("-H", each.code.value)

    @QUICK
    @given(SEEN)
    def test_only_empty_or_never_written_founds(
        self, given: tuple[Observation, Policy]
    ) -> None:
        """Nothing is founded over anything that is, was, or may be data."""
        observation, policy = given
        for each in plan(Situation(observation, policy)).steps:
            if isinstance(each, StartCluster):
                self.assertIsInstance(observation.data, Empty | NeverWritten)
                self.assertTrue(each.record.started)
            if isinstance(each, RecordBootstrap):
                self.assertIsInstance(observation.data, Empty | NeverWritten)

    @QUICK
    @given(SEEN)
    def test_nothing_is_bound_against_the_rules(
        self, given: tuple[Observation, Policy]
    ) -> None:
        """Who is not bound yet binds itself only where it may."""
        observation, policy = given
        for each in plan(Situation(observation, policy)).steps:
            if not isinstance(each, StartCluster | RecordBootstrap):
                continue
            before = observation.bootstrap_record
            assert before is not None
            if before.proposal is None and each.record.proposal is not None:
                self.assertIsNone(policy.store)
                self.assertEqual(policy.unsupported_discovery, ())
                self.assertIsNone(observation.pause)
                self.assertFalse(policy.starts_paused)
                if policy.discovery_keys:
                    self.assertIsNotNone(observation.listening_since)

    @QUICK
    @given(SEEN)
    def test_nothing_starts_beside_a_running_etcd(
        self, given: tuple[Observation, Policy]
    ) -> None:
        """Never two etcds on one directory."""
        observation, policy = given
        for each in plan(Situation(observation, policy)).steps:
            if isinstance(each, StartCluster | RestartMember | JoinCluster):
                self.assertNotIsInstance(
                    observation.child, Starting | Serving | Stopping
                )

    @QUICK
    @given(SEEN)
    def test_seats_are_taken_without_data_only(
        self, given: tuple[Observation, Policy]
    ) -> None:
        """Data wins over an invitation."""
        observation, policy = given
        for each in plan(Situation(observation, policy)).steps:
            if isinstance(each, JoinCluster):
                self.assertNotIsInstance(
                    observation.data, type(HOLDS) | Unreadable | Swapping | None
                )

    @QUICK
    @given(SEEN)
    def test_usable_data_is_never_left_lying(
        self, given: tuple[Observation, Policy]
    ) -> None:
        """Whatever the policy, data that nobody runs on is started when it is due."""
        observation, policy = given
        usable = evolve(
            observation, data=HOLDS, child=Absent(), bootstrap_record=BootstrapRecord()
        )
        self.assertEqual(plan(Situation(usable, policy)).steps, (RESTART,))

    @QUICK
    @given(SEEN)
    def test_it_always_looks_again(self, given: tuple[Observation, Policy]) -> None:
        """No plan ends the loop, and none makes it spin."""
        self.assertTrue(0.0 < plan(Situation(*given)).look_again <= 5.0)


@thorough
class StrategyTests(SynchronousTestCase):
    """The properties are worth what is generated."""

    def test_what_is_planned(self) -> None:
        """All that may be changed is, somewhere in what is generated."""
        missing: set[object] = {
            *(RemovalReason),
            *(AddMember, PromoteLearner, MoveLeader, RecordCluster, ForgetMembers),
        }

        @settings(QUICK, max_examples=200, database=None)
        @given(disturbed())
        def plan_some(given: tuple[Observation, Policy]) -> None:
            for each in plan(Situation(*given)).steps:
                missing.discard(
                    each.reason if isinstance(each, RemoveMember) else type(each)
                )

        for number in range(40):
            if missing:
                seed(number)(plan_some)()
        self.assertEqual(missing, set())
