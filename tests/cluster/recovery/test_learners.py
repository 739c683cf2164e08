"""Tests of `e2d.cluster.recovery.learners`."""

from __future__ import annotations

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.cluster.observation import Observation
from e2d.cluster.planning import plan
from e2d.cluster.recovery.learners import awaits_learner
from e2d.cluster.recovery.quarantine import is_compared
from e2d.cluster.recovery.steps import CompareKeys, DiscardRestore, StopEtcd
from e2d.cluster.situation import Situation
from e2d.cluster.steps import Wait
from e2d.model import RecoveryRecord, RestorePhase, Serving, Starting
from tests.cluster.builders import (
    HOLDS,
    NOW,
    PAUSE,
    PENDING,
    THREE,
    cluster,
    with_learner,
)
from tests.cluster.restores import NEW_CLUSTER, PROPOSAL, with_job

STALLED = evolve(
    PENDING,
    child=Starting(pid=77, since=NOW - 1.0),
    data=None,
    data_at_start=evolve(HOLDS, cluster_id=NEW_CLUSTER),
    published_in_snapshot=True,
    recovery_record=RecoveryRecord(committed=PROPOSAL),
)


def decided(observation: Observation) -> tuple[type, float]:
    """The kind of the step, and the seconds until the next turn."""
    made = plan(Situation(observation, THREE))
    return type(made.steps[0]), made.look_again


class StalledLearnerTests(SynchronousTestCase):
    """A new learner does not serve yet."""

    def test_restarted(self) -> None:
        """It is stopped if the snapshot has its name."""
        self.assertIs(decided(STALLED)[0], StopEtcd)

    def test_no_snapshot_yet(self) -> None:
        """Until then the turns are frequent."""
        waiting = evolve(STALLED, published_in_snapshot=False)
        self.assertEqual(decided(waiting), (Wait, 0.2))

    def test_only_once(self) -> None:
        """An etcd that was started on data is left alone."""
        again = evolve(STALLED, published_in_snapshot=None)
        self.assertEqual(decided(again), (Wait, 5.0))

    def test_late(self) -> None:
        """So is one that is about to publish itself again."""
        late = evolve(STALLED, child=Starting(pid=77, since=NOW - 5.0))
        self.assertEqual(decided(late), (Wait, 5.0))

    def test_paused(self) -> None:
        """A paused node does not stop etcd."""
        self.assertIs(decided(evolve(STALLED, pause=PAUSE))[0], Wait)

    def test_never_restored(self) -> None:
        """In other clusters no client waits for a learner."""
        usual = evolve(STALLED, recovery_record=RecoveryRecord())
        self.assertEqual(decided(usual), (Wait, 5.0))


class RestorerTests(SynchronousTestCase):
    """A restorer waits for its second voter."""

    def hurries(self, observation: Observation, seconds: float) -> bool:
        """Whether turns are frequent when etcd has served so long in quarantine."""
        restorer = evolve(
            observation,
            child=Serving(pid=77, since=NOW - seconds, quarantined=True),
            recovery_record=RecoveryRecord(phase=RestorePhase.QUARANTINE),
        )
        return awaits_learner(Situation(restorer, THREE))

    def test_learner(self) -> None:
        """It looks often at a learner, but not for ever."""
        joining = with_learner(cluster(3, voters=1), 2, behind=5000)
        self.assertTrue(self.hurries(joining, 29.9))
        self.assertFalse(self.hurries(joining, 30.0))

    def test_no_initial_check(self) -> None:
        """Etcd compares its hash unless the restorer is about to."""
        for phase in (RestorePhase.QUARANTINE, RestorePhase.COMPARE, None):
            record = RecoveryRecord(phase=phase)
            seen = evolve(PENDING, data=HOLDS, recovery_record=record)
            (start,) = plan(Situation(seen, THREE)).steps
            self.assertEqual(start.checked, phase is not RestorePhase.QUARANTINE)

    def test_check_after_quarantine(self) -> None:
        """Only the restart that opens the restorer to clients goes without it."""
        record = RecoveryRecord(phase=RestorePhase.COMPARE)
        seen = evolve(PENDING, data=HOLDS, recovery_record=record)
        seen = with_job(seen, DiscardRestore(), result=True)
        self.assertTrue(is_compared(Situation(seen, THREE)))
        seen = with_job(seen, CompareKeys(frozenset()), result=("n2",))
        self.assertFalse(is_compared(Situation(seen, THREE)))

    def test_alone(self) -> None:
        """Without a learner there is nothing to look at."""
        self.assertFalse(self.hurries(cluster(3, voters=1), 1.0))

    def test_third_voter(self) -> None:
        """Etcd does not say when it will accept one."""
        self.assertTrue(self.hurries(cluster(3, voters=2), 1.0))
        self.assertFalse(self.hurries(cluster(3), 1.0))
