"""Restarts for a changed CA file, and the decisions of a rotation."""

from __future__ import annotations

from collections.abc import Callable

from attrs import evolve

from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from e2d.cluster.conditions import NoQuorum
from e2d.cluster.situation import Situation
from e2d.cluster.trust.reloading import (
    reload_warnings,
    reload_without_lock,
    wants_reload,
)
from e2d.cluster.trust.rotation import Rotation, rotation_of
from e2d.gossip.codec.peer_state import peer_state_values, read_peer_state
from e2d.loop.membership_changes import StepRefused
from e2d.loop.recovery_steps import RecoveryRunner
from e2d.model import EtcdRole, GossipState, Serving
from e2d.model.trust import CAFile, RotationOrder, Stage, TrustReport
from simulation.etcd.server import FakeEtcdServer
from simulation.rotation import NEW, OLD, RotationSimulation
from tests.cluster.builders import (
    THREE,
    cluster,
    holder,
    member_id,
    says,
    status,
    with_node,
)
from tests.options import LONG, QUICK, examples, thorough

LATER = 1 << 40
BOTH = CAFile(
    report=TrustReport(issuer=OLD, loaded=False),
    trusted={OLD: LATER, NEW: LATER},
    started_with={OLD: LATER},
)
REPLACED = evolve(BOTH, report=evolve(BOTH.report, issuer=NEW), trusted={NEW: LATER})


def seeing(
    file: CAFile, others: str | None = OLD, *, paused: bool = False, **changes
) -> Situation:
    """A cluster of three, whose other nodes have certificates of a CA."""
    seen = evolve(cluster(), ca_file=file, **changes)
    state = evolve(says(paused=paused), trust=TrustReport(issuer=others))
    for number in (2, 3):
        seen = with_node(seen, holder(number), state)
    return Situation(seen, THREE)


class ReloadTests(SynchronousTestCase):
    """A changed CA file."""

    def test_in_turn(self) -> None:
        """A voter with a quorum waits for the lock."""
        self.assertTrue(wants_reload(seeing(BOTH)))
        self.assertIsNone(reload_without_lock(seeing(BOTH)))

    def test_cut_off(self) -> None:
        """A file that could cut the member off is reported, and not taken up."""
        for words, situation in {
            "unreadable": seeing(evolve(BOTH, defect="unreadable")),
            "which n2 uses": seeing(REPLACED),
            "may use": seeing(REPLACED, None),
            "may not trust": seeing(REPLACED, NEW),
        }.items():
            self.assertFalse(wants_reload(situation))
            self.assertIn(words, reload_warnings(situation)[0])

    def test_learner(self) -> None:
        """It cannot take the lock, and needs none."""
        self.assertTrue(
            reload_without_lock(seeing(BOTH, status=status(1, role=EtcdRole.LEARNER)))
        )

    def test_no_quorum(self) -> None:
        """Without a quorum there is no lock to wait for."""
        since = {NoQuorum(): cluster().now - 10}
        self.assertTrue(reload_without_lock(seeing(BOTH, members=None, since=since)))

    def test_expired(self) -> None:
        """A quorum on old connections is no reason to wait, but a pause is."""
        expired = evolve(BOTH, started_with={OLD: 1})
        self.assertTrue(reload_without_lock(seeing(expired)))
        self.assertIsNone(reload_without_lock(seeing(expired, paused=True)))

    def test_would_not_start(self) -> None:
        """An etcd that would not start again is not stopped for the file."""
        server = FakeEtcdServer(Clock(), left_behind=Serving(pid=1, since=0.0))
        self.successResultOf(server.adopt())
        server.would_fail = "it is too old"
        unused = ("directory", "client", "peers", "jobs", "restorer", "claims")
        runner = RecoveryRunner(server=server, **dict.fromkeys(unused))
        learner = seeing(BOTH, status=status(1, role=EtcdRole.LEARNER))
        self.failureResultOf(runner.perform(reload_without_lock(learner)), StepRefused)
        self.assertEqual(server.stops, 0)


def mutant(believe: Callable[[Rotation], Rotation]) -> type[Rotation]:
    """Rules that decide on a step from something else than they see."""

    class Mutant(Rotation):
        def next_stage(self) -> Stage | None:
            return Rotation.next_stage(believe(self))

        def waits_for(self) -> list[str]:
            return Rotation.waits_for(believe(self))

    return Mutant


def others_with(view: Rotation, **changes) -> Rotation:
    """Change the reports of the nodes that know an order."""
    return evolve(
        view,
        others={
            name: evolve(each, **changes) if each and each.order else each
            for name, each in view.others.items()
        },
    )


class RotationTests(SynchronousTestCase):
    """`Rotation`."""

    def test_seeds(self) -> None:
        """Nodes accept each other at all times, and all reach the goal."""
        seeds = range(2000 if LONG else examples(40))
        goals = {RotationSimulation(each).run() for each in seeds}
        if not QUICK:  # a few seeds do not choose every goal
            self.assertEqual(goals, set(Stage))

    @thorough
    def test_mutants(self) -> None:
        """The simulation notices each condition that is left out."""
        for name, believe in {
            "stage": lambda view: others_with(view, stage=view.own.stage),
            "problem": lambda view: others_with(view, problem=None),
            "quorum": lambda view: evolve(view, quorum=True),
            "order": lambda view: others_with(view, order=view.own.order),
            "loaded": lambda view: others_with(view, loaded=True),
        }.items():
            try:
                for seed in range(300):
                    RotationSimulation(seed, mutant(believe)).run()
            except AssertionError:
                continue
            self.fail(name)

    def goal_after(self, command: Stage, goal: Stage, *stages: Stage) -> Stage | None:
        """The goal after a command to nodes in these stages; None if it is refused."""
        order = RotationOrder(serial=1, old=OLD, new=NEW, goal=goal)
        own, *others = (TrustReport(order=order, stage=each) for each in stages)
        named = {f"n{number}": each for number, each in enumerate(others, 2)}
        view = Rotation(name="n1", own=own, others=named, quorum=True)
        return getattr(view.command(command, None, 2), "goal", None)

    def test_undo(self) -> None:
        """An abort after ``drop`` ends where all clients are served."""
        old, trust, issue, drop = Stage
        self.assertIs(self.goal_after(old, drop, drop, issue), trust)
        self.assertIs(self.goal_after(old, trust, trust, issue), trust)
        self.assertIs(self.goal_after(old, trust, trust, trust), old)
        self.assertIs(self.goal_after(old, issue, issue, issue), old)

    def test_undo_called_off(self) -> None:
        """``drop`` is possible again only while all have the new certificates."""
        _, trust, issue, drop = Stage
        self.assertIs(self.goal_after(drop, trust, drop, issue), drop)
        self.assertIsNone(self.goal_after(drop, trust, issue, trust))

    def test_etcd_without_e2d(self) -> None:
        """A dead node is waited for as long as its etcd answers."""
        seen = with_node(cluster(), evolve(holder(3), gossip_state=GossipState.DEAD))
        down = evolve(seen, answers={member_id(3): None})
        counts = [
            len(rotation_of(Situation(each, THREE), TrustReport()).others)
            for each in (seen, down)
        ]
        self.assertEqual(counts, [2, 1])

    def test_just_restarted(self) -> None:
        """A restart is not over while the loop has yet to see the cluster after it."""
        now = cluster().now
        situations = [
            seeing(BOTH, members=None),
            seeing(None, members=None, since={NoQuorum(): now - 1}),
            seeing(None, members=None, since={NoQuorum(): now - 10}),
            seeing(None),
        ]
        self.assertEqual(
            [rotation_of(each, TrustReport()).restarting for each in situations],
            [True, True, False, False],
        )

    def test_gossip(self) -> None:
        """A report arrives as it was; one that is not understood is left out."""
        order = RotationOrder(serial=1, old=OLD, new=NEW, goal=Stage.OLD)
        state = evolve(
            says(), trust=TrustReport(issuer=OLD, order=order, stage=Stage.OLD)
        )
        values = peer_state_values(state)
        self.assertEqual(read_peer_state(values), state)
        for bad in (
            7,
            [],
            [OLD, [1, "../x", NEW, 1], 0, True, None],
            [OLD, None, [], 1, 1],
        ):
            self.assertEqual(read_peer_state([*values[:15], bad]), says())
