"""
Mutants of the decisions: one rule is changed, and an invariant must notice it.

A mutant is a copy of the modules of `e2d.cluster` and `e2d.loop` that have
behaviour, loaded under a name of its own with one piece of text replaced. Values
(observations, steps, policies, keys) are shared.

Note [Defects of the original]
------------------------------
Thirteen groups of defects were found in the original. Nine of them are decisions that
are made here or in the ring, and have mutants (``defect``):

empty cluster beside a backup
    An empty cluster is founded beside a backup that could not be read.
data of a cluster of one is not started
    Each restart goes back to the last backup.
too many keys are cleared
    A request to clear some keys clears all keys behind them, too.
founders do not agree
    A proposer does not wait for all founders, and every node proposes.
seats are anybody's
    An invitation names no node, and the node that joins asks for the whole size.
removal without evidence
    The evidence has no time, or does not come from etcd, or is the client port alone.
data is set aside too early
    Its member has not been removed yet.
one token for all clusters
    A cluster that is founded anew at the same addresses is taken for the old one.
metadata is changed in place
    A node that changes its metadata keeps the incarnation:
    ``tests/simulation/mutants.py``.

``tests.gossip.keys.test_configured`` and ``tests.pki`` see to it that there is not one key for
everything. The other defects are about stored data: ``tests.archive``,
``tests.snapshots``.

Note [Rules that other rules repeat]
------------------------------------
Some rules can be changed without any effect, because other rules keep the same promise.
Then all of them are changed together. No member is added before a dead one is removed,
for three reasons: the dead members fill the cluster, all voters must hear each other,
and removals come first. The mutant breaks all three. A removal leaves a majority
because etcd itself requires that; and of the members that serve only surplus ones are
ever removed, the least useful first.
"""

# ruff: noqa: E501 - lines of the sources, as they are there

from __future__ import annotations

from attrs import define, evolve, field, frozen

from e2d.model import DataState, Empty, Lost, Missing
from e2d.model.codes import Code
from simulation.cluster.parts import DaemonParts
from simulation.cluster.scenario import ClusterScenario, UnfoundedScenario
from simulation.cluster.simulation import PATIENCE
from simulation.etcd.data_directory import FakeDataDirectory
from tests.simulation.changed import Edit, load_changed, modules_in

__all__ = ["COPIED", "DISK_MUTANTS", "MUTANTS", "STORED", "ClusterMutant"]

_PARTS = (
    "loop.observe",
    "loop.etcd_queries",
    "loop.act",
    "loop.membership_changes",
    "loop.handover",
    "loop.service",
)
COPIED = (
    *modules_in(
        "cluster",
        *("codes", "conditions", "describing", "etcd_keys", "observation", "policy"),
        *("recovery.steps", "restarts.record", "restarts.steps", "steps", "wording"),
    ),
    *_PARTS,
    "loop.change_lock",
    "status.node_status",
    "status.removal_status",
)
"""All that behave. The others are values, which mutants share."""

ONE = ClusterScenario(size=1)
THREE = ClusterScenario(size=3)
FIVE = ClusterScenario(size=5)
QUIET = ClusterScenario(size=3, fault_seconds=0.0)


def with_faults(
    *faults: str, size: int = 3, fault_seconds: float = 200.0, rate: float = 0.05
) -> ClusterScenario:
    """A scenario with a few faults only."""
    return ClusterScenario(
        size=size, fault_seconds=fault_seconds, fault_rate=rate, faults=faults
    )


STOPS = with_faults("stop_e2d", fault_seconds=700.0, rate=0.012)
PORTS = with_faults("close_port", fault_seconds=1500.0, rate=0.012)
GROWTH = with_faults(
    "roll_out_size",
    "replace_node",
    "replace_machine",
    "add_node",
    size=3,
    fault_seconds=400.0,
)
LOSSES = with_faults("replace_node", "replace_machine", "kill_machine", "add_node")
PAUSED = with_faults("pause_node", "replace_machine")
POWER = with_faults("kill_all", "kill_machine")
CRASHES = with_faults("kill_e2d", "kill_etcd")
DOUBLES = with_faults("duplicate_address")
LARGE = evolve(
    with_faults("grow", size=1, fault_seconds=60.0, rate=0.1), entries=30_000
)
RESIZED = evolve(
    with_faults("change_size", "pause_actors", fault_seconds=600.0, rate=0.03), extra=2
)
BUSY = evolve(with_faults("replace_machine", "replace_node"), latency=0.5)
FOUNDING = ClusterScenario(
    size=3,
    fault_seconds=150.0,
    fault_rate=0.3,
    faults=("add_node", "partition", "kill_machine", "replace_machine", "freeze_e2d"),
)
MOVES = with_faults(
    "move_machine",
    "move_machine",
    "kill_machine",
    size=5,
    fault_seconds=150.0,
    rate=0.3,
)
BEREFT = with_faults("lose_founder", fault_seconds=30.0, rate=1.0)
SEVERED = evolve(with_faults("cut_off_founder", fault_seconds=200.0, rate=1.0), extra=2)
UNMOUNTED = with_faults("unmount", "kill_all")
WIPED = with_faults(
    "delete_data",
    "kill_machine",
    "kill_all",
    "freeze_etcd",
    fault_seconds=1500.0,
    rate=0.2,
)
CROWD = ClusterScenario(
    size=1, fault_seconds=60.0, fault_rate=0.3, faults=("add_node", "partition")
)
SOLE = ClusterScenario(
    size=1, fault_seconds=200.0, faults=("add_node", "kill_machine", "partition")
)
STORED = UnfoundedScenario(
    size=3,
    fault_seconds=200.0,
    policy=evolve(PATIENCE, store="snapshot.file s3://backups/e2d"),
    why=Code.LISTENING,
)


@frozen(kw_only=True)
class ClusterMutant:
    """
    A changed rule.

    :param name: what is wrong with it.
    :param defect: the defect of the original that it repeats, if any: see Note [Defects
        of the original].
    :param properties: the invariants of which one must notice it.
    :param scenario: the scenario in which it is tried.
    :param took: how many seeds it took when it was listed. The last is tried first.
    :param besides: edits that make something happen more often. They must be harmless
        while the rule is unchanged.
    """

    name: str
    module: str
    old: str
    new: str
    properties: frozenset[str] = field(converter=frozenset)
    scenario: ClusterScenario = THREE
    took: int = 1
    defect: str | None = None
    besides: tuple[Edit, ...] = ()

    @property
    def edits(self) -> tuple[Edit, ...]:
        """The module, the old text and the new text of each edit."""
        return ((self.module, self.old, self.new), *self.besides)

    def load(self) -> DaemonParts:
        """Load the changed parts of a daemon."""
        modules = load_changed(self.name, COPIED, self.edits, _PARTS)
        return DaemonParts(
            observer=modules["loop.observe"].Observer,
            queries=modules["loop.etcd_queries"].EtcdQueries,
            step_runner=modules["loop.act"].StepRunner,
            changer=modules["loop.membership_changes"].MembershipChanger,
            handover=modules["loop.handover"].Handover,
            service=modules["loop.service"].LoopService,
        )


@define(eq=False)
class _ForgetfulDirectory(FakeDataDirectory):
    """A disk whose data was lost looks as if it never had any."""

    def _state(self) -> DataState:
        state = super()._state()
        return Empty() if isinstance(state, Lost) else state

    async def examine(self, now: float) -> DataState:
        """`IEtcdDataDirectory.examine`."""
        self._lived = False
        return await super().examine(now)


@define(eq=False)
class _CarelessDirectory(FakeDataDirectory):
    """A disk that is not mounted looks empty."""

    def _state(self) -> DataState:
        state = super()._state()
        return Empty() if isinstance(state, Missing) else state


DISK_MUTANTS = (
    (
        "what was lost is taken for new",
        _ForgetfulDirectory,
        WIPED,
        frozenset({"lost write", "convergence"}),  # etcd refuses it beside a quorum
    ),
    (
        "what is not mounted is taken for empty",
        _CarelessDirectory,
        UNMOUNTED,
        frozenset({"two clusters", "haste", "convergence"}),
    ),
)

TWO_ACTORS = (
    (
        "cluster.situation",
        "        return self.coordinator == self.local_id",
        "        return True",
    ),
)
"""
Every node acts. The key for changes and the comparison with the member list make that
harmless.
"""

ALL_SHRINK = (
    (
        "cluster.situation",
        "        return self.coordinator == self.local_id",
        "        return self.coordinator == self.local_id or len(self.voters) > self.size",
    ),
    (
        "cluster.membership.size",
        "    coordinator = membership.coordinator\n",
        "    coordinator = membership.local_id\n",
    ),
)
"""
Every node acts if there are too many members: each would remove another than itself.
"""

MUTANTS = (
    ClusterMutant(
        name="how far a log goes is ignored: whoever comes back was set back",
        module="cluster.rollback",
        old="        and position.index > end\n",
        new="",
        properties={"aside", "idle"},
        scenario=CRASHES,
        took=3,
    ),
    ClusterMutant(
        name="an empty cluster is founded although there may be a backup",
        defect="empty cluster beside a backup",
        module="cluster.bootstrap.store",
        old="None if situation.policy.store is None else _store_forbids(situation)",
        new="None",
        properties={"founded"},
        scenario=STORED,
    ),
    ClusterMutant(
        name="what is on record of who is gone is cleared to the end of all keys",
        defect="too many keys are cleared",
        module="loop.membership_changes",
        old="""        Delete(key(member_id))
        for member_id in gone
        for key in (removal_request_key, leaving_key)""",
        new="        Delete(key(member_id), b'\\0') for member_id in gone for key in (removal_request_key, leaving_key)",
        properties={"lost write"},
        scenario=LOSSES,
        took=2,
    ),
    ClusterMutant(
        name="a removal needs no evidence of etcd's",
        defect="removal without evidence",
        module="cluster.membership.removal",
        old="""    if missed is None or silent is None:
        return None
    return min(missed, membership.observation.now - silent)
""",
        new="    return missed\n",
        properties={"haste"},
        scenario=CRASHES,
        besides=(
            (
                "cluster.membership.evidence",
                "    if _is_unheard(view, membership) and not _peers_not_confirming(view, membership):",
                "    if view.member.started and gossips and not view.may_be_held:",
            ),
        ),
    ),
    ClusterMutant(
        name="the client port alone tells who is dead",
        module="cluster.membership.removal",
        old="    silent = (membership.observation.silent_since or {}).get(view.member_id)",
        new="    silent = 0.0",
        properties={"haste"},
        scenario=PORTS,
        besides=(
            ("cluster.membership.evidence", "        and not view.may_be_held\n", ""),
        ),
    ),
    ClusterMutant(
        name="voters may fall below the floor",
        module="cluster.membership.removal",
        old="if case.reason not in _REQUESTED_REASONS and left < floor:",
        new="if False:",
        properties={"floor"},
        scenario=with_faults(
            "roll_out_size", "kill_machine", "replace_node", size=5, fault_seconds=600.0
        ),
        took=5,
    ),
    ClusterMutant(
        name="evidence is not timed: absent is dead since ever",
        defect="removal without evidence",
        module="cluster.memory.timers",
        old="self._since.get(condition, now)",
        new="self._since.get(condition, 0.0)",
        properties={"haste"},
        scenario=POWER,
    ),
    ClusterMutant(
        name="a clean stop keeps no seat",
        module="cluster.situation",
        old="self.policy.keep_seat if leaving else self.policy.evict_after",
        new="self.policy.evict_after",
        properties={"seat"},
        scenario=STOPS,
        took=3,
    ),
    ClusterMutant(
        name="two change the membership at once",
        module="loop.membership_changes",
        old="not await lock.take(LEASE_SECONDS):",
        new="not await lock.take(LEASE_SECONDS) and False:",
        properties={"one"},
        scenario=BUSY,
        took=3,
        besides=(
            *TWO_ACTORS,
            (
                "loop.membership_changes",
                "_records_before(step)):",
                "_records_before(step)) and False:",
            ),
        ),
    ),
    ClusterMutant(
        name="nothing is compared before acting",
        module="loop.membership_changes",
        old="        _check_members(step, await leader.members())\n",
        new="        await leader.members()\n",
        properties={"haste", "floor"},
        scenario=RESIZED,
        took=3,
        besides=ALL_SHRINK,
    ),
    ClusterMutant(
        name="what was decided before it stood still is done",
        module="loop.membership_changes",
        old="        self.check_fresh()\n",
        new="",
        properties={"haste"},
        scenario=with_faults("pause_before_removal", fault_seconds=300.0, rate=0.02),
        took=4,
    ),
    ClusterMutant(
        name="who joins votes at once, from one to two",
        module="cluster.membership.changes",
        old="voter=not membership.policy.joins_as_learner and _may_vote_at_once(membership),",
        new="voter=True,",
        properties={"quorum"},
        scenario=with_faults("grow", size=1, fault_seconds=60.0, rate=0.1),
        took=5,
    ),
    ClusterMutant(
        name="seats are made without a bound",
        module="cluster.membership.changes",
        old="return wanted - len(membership.members)",
        new="return wanted + 1 - len(membership.members)",
        properties={"bound", "busy", "convergence", "formation", "calm"},
        scenario=with_faults("add_node", fault_seconds=100.0, rate=0.1),
    ),
    ClusterMutant(
        name="additions come before removals",
        module="cluster.membership.changes",
        old="    removal = next_removal(membership) or death_not_confirmed(membership)",
        new="""    found = candidates(membership)
    if found and not all(view.may_be_held for view in membership.members):
        return AddMember(
            node_id=found[0].node_id,
            name=found[0].meta.name,
            peer_url=found[0].meta.peer_url,
            voter=False,
            expected_members=membership.member_ids,
            size=membership.recorded_size,
            untaken_seats=0,
        )
    removal = next_removal(membership) or death_not_confirmed(membership)""",
        properties={"convergence", "repair", "busy", "formation"},
        scenario=evolve(LOSSES, bound=400.0),
    ),
    ClusterMutant(
        name="learners are promoted without a bound",
        module="cluster.membership.changes",
        old="""        if len(membership.voters) >= membership.size:
            continue""",
        new="""        if False:
            continue""",
        properties={"bound"},
        scenario=evolve(LOSSES, policy=evolve(PATIENCE, spares=1)),
    ),
    ClusterMutant(
        name="learners are promoted when they have nine tenths",
        module="cluster.membership.evidence",
        old="return gap <= membership.policy.promote_gap",
        new="return answer.applied_index >= 0.9 * leader_answer.raft_index",
        properties={"quorum"},
        scenario=LARGE,
    ),
    ClusterMutant(
        name="orphans are never cleaned",
        module="cluster.membership.removal",
        old="    if _is_wanted_by_another(view, membership):",
        new="""    return None
    if _is_wanted_by_another(view, membership):""",
        properties={"convergence", "repair"},
        scenario=evolve(
            with_faults("lose_replacement", fault_seconds=250.0),
            policy=evolve(PATIENCE, joins_as_learner=False),
        ),
    ),
    ClusterMutant(
        name="data is set aside before its member was removed",
        defect="data is set aside too early",
        module="cluster.startup",
        old="if is_untried or not _is_removed(observation):",
        new="if not isinstance(child, ChildFailed):",
        properties={"aside"},
        scenario=CRASHES,
    ),
    ClusterMutant(
        name="who has the same address evicts the one who is there",
        module="cluster.membership.evidence",
        old="    if view.peer is None and view.replacement is not None and silent:",
        new="    if view.replacement is not None:",
        properties={"haste"},
        scenario=DOUBLES,
    ),
    ClusterMutant(
        name="a cold start waits for the whole size",
        module="cluster.startup",
        old="    return RestartMember(\n",
        new="""    if sum(peer.alive for peer in situation.peers) + 1 < situation.policy.required_size:
        return Wait(code=Code.LISTENING, reason="waiting for the others")
    return RestartMember(
""",
        properties={"idle"},
        scenario=POWER,
        took=12,
    ),
    ClusterMutant(
        name="a cluster of one does not start on its data",
        defect="data of a cluster of one is not started",
        module="cluster.startup",
        old="    return RestartMember(\n",
        new="""    if situation.policy.required_size == 1:
        return SetAside(member_id=data.member_id)
    return RestartMember(
""",
        properties={"convergence", "aside", "lost write"},
        scenario=with_faults("kill_all", size=1, fault_seconds=60.0),
    ),
    ClusterMutant(
        name="who joins asks for the whole size",
        defect="seats are anybody's",
        module="cluster.startup",
        old="    if joining is None or _bootstraps_another(data, joining):\n",
        new="""    if joining is None or len(joining.peers) < situation.policy.required_size:
""",
        properties={"convergence", "repair"},
        scenario=with_faults("grow", size=1, fault_seconds=60.0, rate=0.1),
        took=5,
    ),
    ClusterMutant(
        name="every cluster has the same token",
        defect="one token for all clusters",
        module="loop.act",
        old="token=proposal.proposal_id",
        new='token="etcd-cluster"',
        properties={"token"},
        scenario=QUIET,
    ),
    ClusterMutant(
        name="the size follows whoever leads",
        module="cluster.membership.size",
        old="or not _is_agreed(",
        new="or False and not _is_agreed(",
        properties={"size"},
        scenario=GROWTH,
        took=3,
    ),
    ClusterMutant(
        name="a pause is not heeded",
        module="cluster.guards",
        old="    if not paused:\n        return None",
        new="    return None",
        properties={"pause"},
        scenario=PAUSED,
        took=2,
    ),
    ClusterMutant(
        name="only the leader's node acts",
        module="cluster.situation",
        old="        return able[0] if able else None",
        new="        return self.leader",
        properties={"repair", "convergence"},
        scenario=QUIET,
    ),
    ClusterMutant(
        name="a proposer does not wait for all",
        defect="founders do not agree",
        module="cluster.bootstrap.agreement",
        old="return mine and not self.not_acknowledged(proposal, others)",
        new="return mine",
        properties={"two clusters", "convergence", "formation", "split"},
        scenario=FOUNDING,
    ),
    ClusterMutant(
        name="nobody gives up a founding",
        module="cluster.bootstrap.agreement",
        old="        elif give_up:",
        new="        elif False:",
        properties={"convergence"},
        scenario=BEREFT,
    ),
    ClusterMutant(
        name="who gave up a founding is free alone",
        module="cluster.bootstrap.agreement",
        old="        return len(withdrew) >= proposal.majority",
        new="        return proposal.proposal_id in record.withdrawn",
        properties={"two clusters"},
        scenario=SEVERED,
    ),
    ClusterMutant(
        name="who withdrew counts for nothing",
        module="cluster.bootstrap.rivals",
        old="""        if rival != except_for and not is_over(rival):
""",
        new="""        if any(
            rival.proposal_id in each.state.bootstrap_record.withdrawn
            for each in situation.peers
            if each.state is not None and each.state.bootstrap_record is not None
        ):
            continue
        if rival != except_for and not is_over(rival):
""",
        properties={"two clusters"},
        scenario=evolve(SEVERED, extra=3),
        took=6,
    ),
    ClusterMutant(
        name="everybody proposes",
        module="cluster.bootstrap.proposal",
        old="    if len(members) < size or members[0].node_id != node_id:",
        new="    if len(members) < size:",
        properties={"two clusters", "formation", "convergence"},
        scenario=FOUNDING,
    ),
    ClusterMutant(
        name="an invitation is anybody's",
        defect="seats are anybody's",
        module="cluster.membership.joining",
        old="offer.node_id == node_id",
        new="True",
        properties={"convergence", "split", "lost write", "repair", "calm"},
        scenario=LOSSES,
    ),
    ClusterMutant(
        name="it is not written down for whom a member is added",
        module="loop.membership_changes",
        old="    if isinstance(step, AddMember):",
        new="    if False:",
        properties={"convergence", "repair"},
        scenario=QUIET,
    ),
    ClusterMutant(
        name="seeds that were not met do not count",
        module="cluster.bootstrap.preconditions",
        old="        for seed in observation.unreached_seeds\n",
        new="        for seed in ()\n",
        properties={"two clusters"},
        scenario=SOLE,
        took=3,
    ),
    ClusterMutant(
        name="who was heard once is forgotten",
        module="cluster.bootstrap.preconditions",
        old="    if gone:",
        new="    if False:",
        properties={"two clusters"},
        scenario=CROWD,
        took=3,
    ),
    ClusterMutant(
        name="the key of a change has no end",
        module="loop.change_lock",
        old="again = Put(CHANGE, self._value, self._lease)",
        new="again = Put(CHANGE, self._value, None)",
        properties={"convergence", "repair"},
        scenario=QUIET,
    ),
    ClusterMutant(
        name="an etcd that runs is not adopted",
        module="loop.act",
        old="        if await self._server.adopt():",
        new="        if False:",
        properties={"convergence", "defect"},
        scenario=CRASHES,
    ),
    ClusterMutant(
        name="nobody says where it is now",
        module="cluster.membership.changes",
        old="    if view is None or not view.voter or view.member.listed_urls",
        new="    if True or view.member.listed_urls",
        properties={"convergence"},
        scenario=with_faults("move_machine"),
    ),
    ClusterMutant(
        name="nobody says where another is who cannot",
        module="cluster.membership.changes",
        old="        correct_peer_url(membership),\n        removal,\n",
        new="        removal,\n",
        properties={"convergence"},
        scenario=MOVES,
        took=9,
    ),
    ClusterMutant(
        name="who is back does not say so",
        module="cluster.serving",
        old="    keys = situation.observation.keys\n    if status is None",
        new="    status, keys = situation.observation.status, None\n    if status is None",
        properties={"convergence"},
        scenario=STOPS,
    ),
)
