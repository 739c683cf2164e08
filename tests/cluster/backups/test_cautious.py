"""Tests of `e2d.cluster.backups.cautious`, and of the duties that follow from it."""

from datetime import timedelta
from functools import cache
from itertools import product
from types import SimpleNamespace

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.advice.problem import printed
from e2d.agent.duties import AgentDuties
from e2d.agent.verdicts import plan_for
from e2d.cluster.announcement import NoStore, own_state, why_no_store
from e2d.cluster.backups import cautious
from e2d.cluster.backups.agents import Agent, OtherAgents
from e2d.cluster.backups.change_log import should_write_log
from e2d.cluster.backups.snapshots import may_prune
from e2d.cluster.etcd_keys import LastSnapshot
from e2d.cluster.situation import Situation
from e2d.config.writing import agent_settings, cautious_keys, shared_settings
from e2d.model import ChangeLogState, DataKind, Serving, StoreAnswer, StoreState
from e2d.model.summary import BACKUP_KEYS, Setting
from e2d.snapshots.writing.duties import SnapshotDuties
from tests.cluster.builders import (
    NOON,
    NOW,
    THREE,
    cluster,
    dead,
    holder,
    lasting,
    member_id,
    member_ref,
    says,
    with_learner,
    with_node,
)
from tests.config.loading import beta, loaded
from tests.options import slow, thorough
from tests.simulation.changed import load_changed

POLICY = evolve(THREE, store="mark", store_id="a", cautious=cautious_keys())

CLEAR = "encryption: false"
SEALED = "encryption: true, passphraseFile: /p"
ESCROW = SEALED + ", keyFiles: /k"
SIGNED = "signingKey: " + "x" * 40
COPY = "copy: {file: 's3://copy/'}"
NO_LOG = "continuous: {enabled: false}"
NO_DRILL = "drill: {enabled: false}"
LONGER = "retention: {daily: 30}"
YEAR = 365 * 86400


@cache
def configured(keys: str, store: str = "b"):
    """A configuration with these keys in ``snapshot``."""
    return loaded(beta(f"snapshot: {{file: 's3://{store}/', {keys}}}"))


@cache
def told(keys: str | None):
    """The settings that a node gossips. None is one that tells none."""
    return () if keys is None else shared_settings(configured(keys))


def reporting(seen, number, settings, *, store="mark", store_id="a"):
    """Let a node report these settings."""
    state = says(DataKind.HOLDS, member_ref(number), store=store)
    state = evolve(state, settings=settings, store_id=store_id)
    return with_node(seen, holder(number), state)


def nodes(own, *others, hidden=(), encrypted=True, age=0):
    """
    The view of node 1, which has the first turn, and has long been serving.

    :param hidden: the nodes that report no store, as they fail or give way.
    :param encrypted: what etcd says of the last snapshot, whose age is in seconds.
    """
    seen = evolve(cluster(leader=3), settings=told(own))
    for number, keys in enumerate(others, 2):
        store = None if number in hidden else "mark"
        seen = reporting(seen, number, told(keys), store=store)
    keys, status = seen.keys, evolve(seen.status, revision=9)
    name = f"{keys.lineage}/{keys.generation:06d}-{status.cluster_id:016x}/x"
    taken_at = NOON - timedelta(seconds=age)
    last = LastSnapshot(
        name=name,
        revision=1,
        taken_at=taken_at,
        stored_bytes=1,
        state="",
        is_encrypted=encrypted,
    )
    child = Serving(pid=1, since=NOW - 9999)
    return evolve(seen, keys=evolve(keys, snapshot=last), status=status, child=child)


def duties(seen, seconds=0.0, kind=SnapshotDuties):
    """The duties after all conditions have lasted for some seconds."""
    situation = Situation(lasting(seen, seconds, POLICY), POLICY)
    return kind(SimpleNamespace(last_situation=lambda: situation))


def writes(seen, seconds=0.0) -> bool:
    """Whether node 1 takes the snapshots."""
    return duties(seen, seconds).takes_snapshots()


def wait(seen, seconds=0.0) -> str | None:
    """What the status says."""
    situation = Situation(lasting(seen, seconds, POLICY), POLICY)
    return printed(cautious.encryption_wait(situation))


def unheard(seen):
    """The same view before any other node has reported."""
    return evolve(seen, reports=())


class RankingTests(SynchronousTestCase):
    """Which node gives way."""

    def test_cautious_value_wins(self) -> None:
        """One voter that has it is enough, even against the majority."""
        pairs = [(CLEAR, better) for better in (SEALED, SIGNED, COPY, LONGER)]
        for worse, better in (*pairs, (NO_LOG, CLEAR), (NO_DRILL, CLEAR)):
            self.assertFalse(writes(nodes(worse, worse, better)), better)
            self.assertTrue(writes(nodes(better, worse, worse)), better)

    def test_majority_of_keys(self) -> None:
        """Among the nodes that encrypt or sign, most decide; a tie changes nothing."""
        other = "signingKeyFile: /s"
        found = [
            writes(nodes(*keys))
            for keys in (
                (ESCROW, SEALED, SEALED),
                (SEALED, ESCROW, ESCROW),
                (SIGNED, other, other),
                (other, other, SIGNED),
                (ESCROW, SEALED, f"{CLEAR}, passphraseFile: /p"),
            )
        ]
        self.assertEqual(found, [False, False, False, True, True])

    def test_majority_of_key_contents(self) -> None:
        """The files are configured alike, and one node's has a retired passphrase."""

        def with_digests(own: str, *others: str):
            def settings(digest: str):
                return (*told(SEALED), Setting(BACKUP_KEYS, digest))

            seen = evolve(nodes(SEALED), settings=settings(own))
            for number, digest in enumerate(others, 2):
                seen = reporting(seen, number, settings(digest))
            return seen

        self.assertFalse(writes(with_digests("old", "new", "new")))
        self.assertTrue(writes(with_digests("new", "old", "new")))

    def test_absent_voter_votes(self) -> None:
        """Its last report counts, so that a reboot does not favour an outdated key."""
        self.assertFalse(writes(dead(nodes(ESCROW, SEALED, SEALED), 2)))

    def test_others_skip_it(self) -> None:
        """A node that gives way reports no store, and writes no heartbeats."""
        seen = nodes(CLEAR, CLEAR, SEALED)
        state = own_state(Situation(seen, POLICY), before=None, invitation=None)
        self.assertEqual((state.store, state.store_id), (None, "a"))
        self.assertIs(why_no_store(Situation(seen, POLICY)), NoStore.GIVES_WAY)
        self.assertFalse(duties(seen).writes_heartbeats())

    def test_steps_in(self) -> None:
        """A better node that fails, is away or is late holds up nothing."""
        keys = CLEAR, CLEAR, SIGNED
        self.assertTrue(writes(nodes(*keys, hidden=[3])))
        self.assertTrue(writes(dead(nodes(*keys), 3)))
        self.assertTrue(writes(nodes(*keys, age=9999), 9999))

    def test_idle_spell(self) -> None:
        """The first write after an old snapshot does not make the better node late."""
        self.assertFalse(writes(nodes(CLEAR, CLEAR, SIGNED, age=9999), 60))

    def test_failing_gateway(self) -> None:
        """A voter that encrypts is not away because its way to the bucket fails."""
        seen = reporting(nodes(CLEAR, CLEAR), 3, told(SEALED), store=None, store_id="b")
        seen = evolve(seen, keys=evolve(seen.keys, gateways=("a", "b")))
        self.assertFalse(writes(seen, POLICY.keep_seat + 1))

    def test_failing_node_keeps_trying(self) -> None:
        """Else it would forget its failure, and the others would give way again."""
        leads = evolve(nodes(SIGNED, CLEAR, CLEAR), status=cluster(leader=1).status)
        found = [
            duties(evolve(seen, store_fails=fails)).writes_heartbeats()
            for seen, fails in (
                (leads, True),
                (leads, False),
                (evolve(leads, settings=told(CLEAR)), True),
            )
        ]
        self.assertEqual(found, [True, False, False])

    def test_only_voters(self) -> None:
        """A learner stops neither the backups nor their pruning."""
        seen = with_learner(nodes(CLEAR, CLEAR, CLEAR), 4)
        seen = reporting(seen, 4, told(f"{SEALED}, {LONGER}"))
        self.assertTrue(writes(seen))
        self.assertFalse(cautious.another_keeps_more(Situation(seen, POLICY)))

    def test_other_store(self) -> None:
        """A voter whose store gets no backups does not count."""
        settings = shared_settings(configured(SEALED, "other"))
        seen = reporting(nodes(CLEAR, CLEAR), 3, settings, store=None, store_id="b")
        self.assertTrue(writes(seen))

    def test_copy_goes_on(self) -> None:
        """One node makes it, if the writer has none."""
        found = [
            duties(nodes(COPY, *others, hidden=[2])).makes_copy()
            for others in ((COPY, SEALED), (COPY, f"{SEALED}, {COPY}"))
        ]
        self.assertEqual(found, [True, False])

    @slow
    def test_some_node_always_writes(self) -> None:
        """Whatever each has, the nodes settle on a writer. It encrypts if any does."""
        choices = CLEAR, f"{SEALED}, {NO_LOG}", ESCROW, f"{SIGNED}, {NO_DRILL}", COPY
        for keys in product(choices, repeat=3):
            hidden = self.settle(keys)
            writing = [keys[index] for index in {0, 1, 2} - hidden]
            self.assertTrue(writing, keys)
            encrypts = any(SEALED in each for each in keys)
            self.assertEqual({SEALED in each for each in writing}, {encrypts})

    def settle(self, keys) -> set[int]:
        """Let all decide at once, until that changes nothing; those that give way."""

        def gives_way(own: int, hidden: set[int]) -> bool:
            order = [own, *({0, 1, 2} - {own})]
            numbers = [order.index(index) + 1 for index in hidden]
            seen = nodes(*(keys[index] for index in order), hidden=numbers)
            return cautious.is_outranked(Situation(seen, POLICY), is_late=False)

        first = {own for own in range(3) if gives_way(own, set())}
        self.assertEqual({own for own in range(3) if gives_way(own, first)}, first)
        return first


class EncryptionTests(SynchronousTestCase):
    """Node 1 does not encrypt."""

    def test_absent_voter(self) -> None:
        """Backups wait without a limit, and the status says so. Heartbeats go on."""
        away = dead(nodes(CLEAR, SEALED, CLEAR), 2)
        for seen in away, unheard(away):
            self.assertFalse(writes(seen, YEAR))
            self.assertIn("a node that is away", wait(seen, YEAR))
            self.assertTrue(duties(seen).writes_heartbeats())

    def test_removed_voter(self) -> None:
        """The member of a crashed node is soon removed, which ends no encryption."""
        seen = nodes(CLEAR, CLEAR)
        self.assertFalse(writes(evolve(seen, members=seen.members[:2]), YEAR))

    def test_switched_off_on_purpose(self) -> None:
        """All voters say so."""
        self.assertTrue(writes(nodes(CLEAR, CLEAR, CLEAR)))

    def test_no_wait(self) -> None:
        """Another voter encrypts, or the absent one does not, or none ever did."""
        self.assertIsNone(wait(dead(nodes(CLEAR, SEALED, SEALED), 2)))
        self.assertTrue(writes(dead(nodes(CLEAR, CLEAR, CLEAR), 2)))
        self.assertTrue(writes(unheard(nodes(CLEAR, encrypted=False))))
        self.assertTrue(writes(unheard(nodes(SEALED))))

    def test_store_fails_for_the_others(self) -> None:
        """However long that lasts, it is no reason to write in the clear."""
        seen = nodes(CLEAR, SEALED, SEALED, hidden=[2, 3], age=99999)
        self.assertFalse(writes(seen, 99999))
        self.assertIn("n2, n3", wait(seen, 99999))

    def test_late(self) -> None:
        """Nor are late snapshots."""
        seen = nodes(CLEAR, SEALED, SEALED, age=99999)
        self.assertFalse(duties(seen).writes_heartbeats())
        self.assertIn("n2, n3", duties(seen).refusal())

    def test_switching_on_fails(self) -> None:
        """The first node cannot read its key, so the backups go on as they were."""
        seen = nodes(CLEAR, SEALED, CLEAR, hidden=[2], encrypted=False)
        self.assertTrue(writes(seen))

    def test_log_is_not_continued(self) -> None:
        """A writer of the log otherwise goes on until another has taken over."""
        found = [
            should_write_log(
                Situation(evolve(seen, change_log=ChangeLogState(1)), POLICY)
            )
            for seen in (nodes(CLEAR, COPY, CLEAR), nodes(CLEAR, SEALED, CLEAR))
        ]
        self.assertEqual(found, [True, False])

    @thorough
    def test_mutants(self) -> None:
        """Each of these would store a snapshot in the clear, or wait for ever."""
        name = "cluster.backups.cautious"
        for number, (old, new, test) in enumerate(
            (
                ("view.state is None", "False", self.test_absent_voter),
                ("< membership.size", "< 0", self.test_removed_voter),
                (
                    "if not (known or",
                    "if not (True or",
                    self.test_switched_off_on_purpose,
                ),
            )
        ):
            mutant = load_changed(
                f"{self.id()}{number}", [name], [(name, old, new)], [name]
            )
            patch = self.patch(cautious, "_refusal", mutant[name]._refusal)
            self.assertRaises(self.failureException, test)
            patch.restore()


def agents(own, *newer, fails=False, had_encrypted=False):
    """The view of the oldest agent."""
    others = (
        Agent(
            name=f"a{number}",
            member_id=member_id(number),
            fails=fails,
            settings=() if keys is None else agent_settings(configured(keys)),
        )
        for number, keys in enumerate(newer, 2)
    )
    seen = OtherAgents(
        newer=tuple(Agent.decode(agent.encode()) for agent in others),
        own_settings=agent_settings(configured(own)),
        any_has_encrypted=had_encrypted,
    )
    return evolve(nodes(None), agents=seen, reports=(), gossip=())


class AgentTests(SynchronousTestCase):
    """Agents are ranked in the same way."""

    def acts(self, seen, seconds=0.0) -> bool:
        """Whether the oldest agent writes. Then it also drills."""
        own = duties(seen, seconds, AgentDuties)
        self.assertEqual(own.runs_drills(), own.takes_snapshots())
        return own.takes_snapshots()

    def test_gives_way(self) -> None:
        """To a better agent, unless that fails; never to one without settings."""
        found = [
            self.acts(seen)
            for seen in (
                agents(CLEAR, SEALED),
                agents(CLEAR, COPY),
                agents(CLEAR, SEALED, fails=True),
                agents(CLEAR, COPY, fails=True),
                agents(SEALED, CLEAR),
                agents(CLEAR, None),
            )
        ]
        self.assertEqual(found, [False, False, False, True, True, True])

    def test_failing_agent_keeps_trying(self) -> None:
        """As a node does, unless its store looks empty: it may lack its mount."""
        seen = agents(SIGNED, CLEAR)
        behind = evolve(seen.agents, older=seen.agents.newer, newer=())
        seen = evolve(seen, agents=behind, store_fails=True)
        empty = evolve(seen, store=StoreAnswer(StoreState.EMPTY))
        found = [
            duties(each, kind=AgentDuties).writes_heartbeats()
            for each in (seen, empty, evolve(seen, store_fails=False))
        ]
        self.assertEqual(found, [True, False, False])

    def test_says_that_it_gives_way(self) -> None:
        """The oldest agent does not claim to write."""
        plan = plan_for(Situation(agents(CLEAR, SEALED), POLICY), None, 1.0)
        self.assertIn("stands by", plan.reason)

    def test_absent(self) -> None:
        """It waits only for an agent that it has seen."""
        gone = agents(CLEAR, had_encrypted=True)
        found = [self.acts(gone), self.acts(gone, YEAR), self.acts(agents(CLEAR))]
        self.assertEqual(found, [False, False, True])
        self.assertIn("restart this agent", wait(gone))

    def test_retention(self) -> None:
        """It deletes nothing that another agent would keep."""
        found = [
            may_prune(Situation(agents(SEALED, other), evolve(POLICY, store=None)))
            for other in (CLEAR, LONGER)
        ]
        self.assertEqual(found, [True, False])
