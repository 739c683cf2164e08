"""Tests of `e2d.cluster.backups.behind`: which data starts beside which store."""

from __future__ import annotations

from datetime import timedelta

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.cluster.backups.behind import held_back
from e2d.cluster.observation import Observation
from e2d.cluster.recovery.fencing import fences
from e2d.cluster.recovery.steps import StopEtcd
from e2d.cluster.recovery.watching import seconds_to_watch
from e2d.cluster.situation import Situation
from e2d.cluster.steps import RestartMember
from e2d.model import (
    ClusterID,
    DataKind,
    EtcdRole,
    NodeStatus,
    OrderKind,
    RecoveryOrder,
    RecoveryRecord,
    RestoreClaim,
    Starting,
    StoreAnswer,
    StoredCluster,
    StoreState,
)
from e2d.model.codes import Code
from e2d.model.etcd import DataEnd
from tests.cluster.builders import (
    ALONE,
    CLUSTER_ID,
    LINEAGE,
    NOON,
    NOW,
    PAUSE,
    THREE,
    code,
    holder,
    member,
    member_ref,
    node,
    says,
    step,
    with_node,
)
from tests.cluster.restores import POLICY, PROPOSAL, SOURCE, store
from tests.cluster.rolled_back import adds, held, serves, stopped

OLD = DataEnd(index=500, revision=400)
NEW = DataEnd(index=600, revision=500)
OTHER_ID = ClusterID(0xC2)


def stored(end: DataEnd | None, generation=1, cluster_id=CLUSTER_ID) -> StoredCluster:
    """A generation in the store."""
    return StoredCluster(
        lineage=LINEAGE,
        generation=generation,
        cluster_id=cluster_id,
        end=end,
        heartbeat_at=NOON,
    )


def booted(*clusters: StoredCluster, voters=1, generation=1, **store) -> Observation:
    """Node 1, whose data ends at `OLD`, has read a store."""
    data = evolve(held(OLD.index, voters=voters), revision=OLD.revision)
    return evolve(
        stopped(),
        data=data,
        data_at_start=data,
        generation=generation,
        store=StoreAnswer(StoreState.HOLDS, clusters=clusters, **store),
    )


def hears(observation: Observation, number: int, end: DataEnd | None) -> Observation:
    """Add a voter whose etcd does not serve."""
    state = evolve(says(DataKind.HOLDS, member_ref(number)), data_end=end)
    return with_node(observation, holder(number, state=NodeStatus.PENDING), state)


def verdict(observation: Observation) -> Code | None:
    """The code with which etcd is held back."""
    reason = held_back(Situation(observation, THREE))
    return reason and reason.code


class SoleVoterTests(SynchronousTestCase):
    """Which heartbeats a disk is compared with."""

    def test_halts(self) -> None:
        """Older data halts, also in a pause."""
        self.assertIs(code(booted(stored(NEW))), Code.ROLLED_BACK)
        self.assertIs(code(evolve(booted(stored(NEW)), pause=PAUSE)), Code.ROLLED_BACK)

    def test_database_lags(self) -> None:
        """After a power cut, only the log has the last writes."""
        seen = booted(stored(evolve(NEW, index=OLD.index)))
        self.assertIsInstance(step(seen), RestartMember)

    def test_log_lags(self) -> None:
        """A database may be ahead of its log."""
        self.assertIsNone(verdict(booted(stored(evolve(NEW, revision=OLD.revision)))))

    def test_no_valid_heartbeat(self) -> None:
        """Nothing is known to be missing then."""
        self.assertIsNone(verdict(booted(stored(None))))

    def test_restored_by_etcdutl(self) -> None:
        """Data with a new cluster ID has no generation yet, and starts."""
        seen = booted(stored(NEW, cluster_id=OTHER_ID), generation=None)
        self.assertIsNone(verdict(seen))

    def test_earlier_generation(self) -> None:
        """A generation that was left may have gone further."""
        self.assertIsNone(verdict(booted(stored(NEW), stored(OLD, 2), generation=2)))
        self.assertIsNone(verdict(booted(stored(NEW), stored(OLD, 2), generation=None)))

    def test_later_generation(self) -> None:
        """It counts, unless it ran beside this one."""
        both = stored(OLD), stored(NEW, 2)
        self.assertIs(verdict(booted(*both)), Code.ROLLED_BACK)
        self.assertIsNone(verdict(booted(*both, rivals=(1, 2))))

    def test_later_cluster_id(self) -> None:
        """The log of a cluster that etcdutl has made is short, however new it is."""
        later = stored(evolve(NEW, index=9), 2, OTHER_ID)
        self.assertIs(verdict(booted(stored(OLD), later)), Code.ROLLED_BACK)

    def test_claimed_generation(self) -> None:
        """A restored cluster does not count, but this one does if it was kept."""
        claims = (RestoreClaim.of(evolve(PROPOSAL, lineage=LINEAGE, generation=2)),)
        both = stored(OLD), stored(NEW, 2, OTHER_ID)
        self.assertIsNone(verdict(booted(*both, claims=claims)))
        kept = booted(*both, stored(NEW, 3), claims=claims)
        self.assertIs(verdict(kept), Code.ROLLED_BACK)

    def test_late_answer(self) -> None:
        """An etcd that is still starting is stopped, and one that has served is not."""
        seen = booted(stored(NEW))
        starting = evolve(seen, child=Starting(pid=77, since=NOW), data=None)
        self.assertIsInstance(step(starting, ALONE), StopEtcd)
        self.assertIsNone(verdict(serves(seen, OLD.index)))


class FollowerTests(SynchronousTestCase):
    """Who releases one of three voters that is behind."""

    seen = booted(stored(NEW), voters=3)

    def test_alone(self) -> None:
        """It waits."""
        self.assertIs(code(self.seen, THREE), Code.STARTING)

    def test_advice(self) -> None:
        """A recovery is advised only once gossip has had time to find the others."""
        self.assertIsNone(step(evolve(self.seen, started=NOW), THREE).remedy)
        self.assertIn("e2d recover", step(self.seen, THREE).remedy)

    def test_released(self) -> None:
        """One voter is enough that has newer data, reports none, or serves."""
        self.assertIsNone(verdict(hears(self.seen, 2, NEW)))
        self.assertIsNone(verdict(hears(self.seen, 2, None)))
        self.assertIsNone(verdict(adds(self.seen, 2)))

    def test_majority(self) -> None:
        """Two that are behind halt, since they could outvote the third."""
        seen = hears(hears(self.seen, 2, OLD), 3, NEW)
        self.assertIs(verdict(seen), Code.ROLLED_BACK)

    def test_report_is_awaited(self) -> None:
        """A voter that has not reported yet may be behind too."""
        silent = holder(3, state=NodeStatus.PENDING)
        self.assertIs(
            verdict(with_node(hears(self.seen, 2, NEW), silent)), Code.STARTING
        )

    def test_beside_go_nodes(self) -> None:
        """They report nothing, so it starts once it has listened."""
        seen = evolve(self.seen, gossip=(evolve(node(2), meta=None),))
        self.assertIs(verdict(evolve(seen, started=NOW)), Code.STARTING)
        self.assertIsNone(verdict(seen))

    def test_no_voter(self) -> None:
        """Neither an empty node nor a learner releases it."""
        empty = with_node(self.seen, node(2), says(DataKind.EMPTY, None))
        self.assertIs(verdict(empty), Code.STARTING)
        members = (*self.seen.data.members, member(4, role=EtcdRole.LEARNER))
        data = evolve(self.seen.data, members=members)
        seen = evolve(self.seen, data=data, data_at_start=data)
        self.assertIs(verdict(hears(seen, 4, NEW)), Code.STARTING)


class OrderedRestoreTests(SynchronousTestCase):
    """An operator replaces three voters that are here. The heartbeat is fresh."""

    def watch(self, others: DataEnd | None) -> float | None:
        """The seconds that node 1, which is behind, waits for the heartbeat."""
        order = RecoveryOrder(
            order_id="0" * 32,
            kind=OrderKind.SNAPSHOT,
            serial=1,
            by="uid 0",
            until_at=NOON + timedelta(minutes=5),
            generation=2,
            snapshot=SOURCE,
            lineage=LINEAGE,
        )
        fresh = {"heartbeat_at": NOON, "interval": 10.0, "age_when_seen": 0.0}
        seen = evolve(
            booted(voters=3),
            store=store(1, 2, 3, end=NEW, **fresh),
            recovery_record=RecoveryRecord(order=order),
        )
        situation = Situation(hears(hears(seen, 2, others), 3, others), POLICY)
        return seconds_to_watch(situation, fences(situation))

    def test_stopped_first(self) -> None:
        """The others wrote on after it stopped, which is no reason to cancel."""
        self.assertEqual(self.watch(None), 0)
        self.assertEqual(self.watch(NEW), 0)

    def test_copies(self) -> None:
        """Disks that are all behind may be copies of a cluster that still runs."""
        self.assertEqual(self.watch(OLD), 30)
