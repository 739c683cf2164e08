"""Tests of `e2d.cluster.diagnosis.settings`, and of the choices that follow from it."""

import json
from itertools import product

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.cluster.announcement import NoStore, own_state, why_no_store
from e2d.cluster.backups.change_log import total_loss
from e2d.cluster.backups.snapshots import may_prune, should_take_snapshots
from e2d.cluster.diagnosis import settings
from e2d.cluster.diagnosis.settings import differences, is_lasting
from e2d.cluster.membership.size import size_warning
from e2d.cluster.restarts.steps import RestartReason
from e2d.cluster.situation import Situation
from e2d.model import DataKind, GossipState, NodeStatus
from e2d.model.store import ClusterFolder
from e2d.model.summary import ENDPOINT_UNCHECKED, STORE_MAY_BE_MOVING, LossCost, Setting
from e2d.status.health import backup_risk
from e2d.status.report import SettingsReport, SnapshotReport
from e2d.status.settings_status import describe_difference, settings_rows
from tests.cluster.builders import (
    NOON,
    THREE,
    cluster,
    dead,
    holder,
    lasting,
    member_ref,
    membership,
    says,
    with_gossip_state,
    with_node,
)
from tests.options import thorough
from tests.simulation.changed import load_changed

STORED = evolve(THREE, store="mark of a", store_id="a")
ENDPOINT = "snapshot.s3.endpoint"


def having(key: str, *values, leader: int = 1):
    """Node 1's view of three nodes with these values. None is no value."""
    own, *others = (
        () if value is None else (Setting(key, str(value), keeps(value)),)
        for value in values
    )
    seen = evolve(cluster(leader=leader), settings=own)
    for number, told in enumerate(others, 2):
        state = says(DataKind.HOLDS, member_ref(number), store=STORED.store)
        seen = with_node(seen, holder(number), evolve(state, settings=told))
    return seen


def with_stores(*others, recorded=None, leader=1, key="snapshot.file", same=""):
    """Node 1 has store "a"."""
    seen = having(key, "a", *others, leader=leader)
    for number, store in enumerate(others, 2):
        mark = store and f"mark of {store}"
        state = says(DataKind.HOLDS, member_ref(number), store=mark)
        if store is not None:
            state = evolve(state, settings=(Setting(key, store),), store_id=store)
        seen = with_node(seen, holder(number), state)
    inventory = recorded and json.dumps({"store": recorded}).encode()
    return evolve(
        seen, keys=evolve(seen.keys, inventory=inventory, gateways=tuple(same))
    )


def keeps(value) -> int:
    """A number stands for a retention."""
    return value if isinstance(value, int) else 0


class DroppedStoreTests(SynchronousTestCase):
    """`has_dropped_store`."""

    def is_dropped(self, *, own_id: bool, policy=THREE, other=None, **keys) -> bool:
        """The answer if a cluster of generation 2 has written the inventory."""
        seen = cluster() if other is None else with_node(cluster(), holder(2), other)
        cluster_id = seen.status.cluster_id + (not own_id)
        folder = ClusterFolder(lineage="0" * 16, generation=2, cluster_id=cluster_id)
        inventory = json.dumps({"folder": str(folder)}).encode()
        seen = evolve(seen, keys=evolve(seen.keys, inventory=inventory, **keys))
        return settings.has_dropped_store(Situation(seen, policy))

    def test_own(self) -> None:
        """The cluster's own inventory counts, also after a move."""
        self.assertTrue(self.is_dropped(own_id=True, generation=2))
        self.assertTrue(self.is_dropped(own_id=False, generation=3, moved_from=2))
        self.assertFalse(self.is_dropped(own_id=True, generation=2, policy=STORED))

    def test_not_offered(self) -> None:
        """A node still has its store while it offers none, as when the store fails."""
        other = evolve(says(DataKind.HOLDS, member_ref(2)), store_id="a")
        self.assertFalse(self.is_dropped(own_id=True, generation=2, other=other))

    def test_restored(self) -> None:
        """The inventory that came with another cluster's snapshot does not count."""
        self.assertFalse(self.is_dropped(own_id=False, generation=3))
        self.assertFalse(self.is_dropped(own_id=False, generation=4, moved_from=3))
        self.assertFalse(self.is_dropped(own_id=False, generation=2, moved_from=1))


class DifferenceTests(SynchronousTestCase):
    """`differences` and `is_lasting`."""

    def setUp(self) -> None:
        """Node 3 has another mode."""
        self.seen = having("recovery.mode", "snapshot", "snapshot", "manual")

    def warns(self, observation) -> bool:
        """Whether the difference is a warning."""
        situation = Situation(observation, THREE)
        (difference,) = differences(situation)
        return is_lasting(difference, situation)

    def test_named(self) -> None:
        """The key, the values and the nodes are named."""
        (difference,) = differences(Situation(self.seen, THREE))
        self.assertEqual(
            describe_difference(difference),
            "nodes differ in recovery.mode (snapshot on n1, n2; manual on n3)",
        )

    def test_reminder(self) -> None:
        """The operator is not told to keep a value in which the nodes differ."""
        found = tuple(differences(Situation(self.seen, THREE)))
        changed = ("evictAfter", "recovery.mode")
        *_, row = settings_rows(SettingsReport(differences=found, changed=changed), ())
        self.assertRegex(row, "^evictAfter changed on this node")

    def test_flags_are_masked(self) -> None:
        """The status is public, and shows of etcd's flags only numbers and switches."""
        flags = ("--a=hush --b=5", "--a=hush --b=5", "--a=hush too --b=1m30s --c")
        (found,) = differences(Situation(having("etcd.extraArgs", *flags), THREE))
        shown = [value.value for value in found.values]
        self.assertEqual(shown, ["--a=*** --b=5", "--a=*** --b=1m30s --c"])

    def test_no_difference(self) -> None:
        """A node may lack the key, and a dead one may come back with any value."""
        lacking = having("recovery.mode", "manual", "manual", None)
        for seen in (lacking, dead(self.seen, 3)):
            self.assertEqual(differences(Situation(seen, THREE)), [])

    def test_lasting(self) -> None:
        """It is a warning after ten minutes."""
        warned = [self.warns(lasting(self.seen, seconds)) for seconds in (599, 600)]
        self.assertEqual(warned, [False, True])

    def test_rolling_change(self) -> None:
        """Each node that the change reaches starts that time again."""
        further = having("recovery.mode", "snapshot", "manual", "manual")
        self.assertFalse(
            self.warns(evolve(further, since=lasting(self.seen, 9e9).since))
        )

    def test_rolling_restart(self) -> None:
        """It may take any time."""
        restarting = evolve(self.seen, restart_reasons=(next(iter(RestartReason)),))
        self.assertFalse(self.warns(lasting(restarting, 9e9)))

    def test_size(self) -> None:
        """Nodes that differ in it get no second warning."""
        five = evolve(THREE, required_size=5)
        seen = having("requiredClusterSize", "5", "3", "3")
        self.assertIsNone(size_warning(membership(seen, five)))


class StoreTests(SynchronousTestCase):
    """Nodes differ in ``snapshot.file``."""

    def test_minority_does_not_write(self) -> None:
        """It would be its turn, and it tells the others to take it."""
        situation = Situation(with_stores("b", "b", leader=3), STORED)
        self.assertFalse(should_take_snapshots(situation, 60.0))
        self.assertIsNone(own_state(situation, before=None, invitation=None).store)

    def test_minority_promises_nothing(self) -> None:
        """That is no alarm at first."""
        seen = with_stores("b", "b")
        early, late = (
            total_loss(
                Situation(lasting(seen, seconds, STORED), STORED),
                LossCost(loss_seconds=1.0),
                now_at=NOON,
                tick=1.0,
            )
            for seconds in (0, 600)
        )
        self.assertEqual(early, LossCost(no_promise=STORE_MAY_BE_MOVING))
        self.assertIn("could not restore", late.no_promise)

    def test_endpoint_unchecked(self) -> None:
        """Another endpoint is not called another store while that is being checked."""
        situation = Situation(with_stores("b", "b", key=ENDPOINT), STORED)
        cost = total_loss(situation, LossCost(loss_seconds=1.0), now_at=NOON, tick=1.0)
        self.assertEqual(cost, LossCost(no_promise=ENDPOINT_UNCHECKED))
        report = SnapshotReport(store="", interval=1, no_promise=cost.no_promise)
        self.assertIsNone(backup_risk(report))

    def test_nobody_writes(self) -> None:
        """It is an alarm at once if the only member with the store in use is down."""
        seen = with_stores("b", "c", recorded="c", key=ENDPOINT)
        hidden = evolve(seen.reports[0].state, store=None)  # as this node hides its own
        seen = with_node(seen, holder(2), hidden)

        def risk(view, seconds=1):
            situation = Situation(lasting(view, seconds, STORED), STORED)
            self.assertIs(why_no_store(situation), NoStore.OUTVOTED)
            cost = total_loss(situation, LossCost(), now_at=NOON, tick=1.0)
            report = SnapshotReport(store="", interval=1, no_promise=cost.no_promise)
            return backup_risk(report)

        unheard = evolve(seen, gossip=(holder(1), holder(2)))
        pending = holder(3)
        pending = evolve(pending, meta=evolve(pending.meta, status=NodeStatus.PENDING))
        starting = evolve(seen, gossip=(*unheard.gossip, pending))
        for view in seen, evolve(seen, reports=()), unheard, starting:
            self.assertIsNone(risk(view))
        killed = with_gossip_state(seen, 3, GossipState.DEAD)  # its etcd still answers
        gone = dead(seen, 3)
        self.assertRegex(risk(gone), "^no backups are written.* e2d on n3 .*s3.endp")
        walled = evolve(gone, silent_since=None)  # only the coordinator asks the leader
        for said in risk(killed), risk(unheard, 30), risk(starting, 30), risk(walled):
            self.assertRegex(said, "^backups may have stopped.* gossip on n3 .*s3.endp")
        cut_off = Situation(evolve(gone, members=None), STORED)
        self.assertFalse(settings.has_minority_store(cut_off))

    def test_all_combinations(self) -> None:
        """A store gives way to one with more voters, and in a tie to the one in use."""
        stores = ("a", "b", "c", None)
        for others, recorded in product(product(stores, repeat=2), stores):
            rivals = [store for store in others if store in ("b", "c")]
            outvoted = len(rivals) == 2 and rivals[0] == rivals[1]
            expected = outvoted or (recorded in rivals and "a" not in others)
            situation = Situation(with_stores(*others, recorded=recorded), STORED)
            found = settings.has_minority_store(situation)
            self.assertEqual(found, expected, (others, recorded))

    def test_others_unheard(self) -> None:
        """For some time, they are taken to have the store that is in use."""
        found = []
        for recorded, seconds in (("b", 1), ("b", 1800), ("a", 1), (None, 1)):
            seen = evolve(with_stores("b", "b", recorded=recorded), reports=())
            situation = Situation(lasting(seen, seconds, STORED), STORED)
            found.append(settings.has_minority_store(situation))
        self.assertEqual(found, [True, False, False, False])

    def test_move_with_a_dead_voter(self) -> None:
        """The other two decide."""
        seen = dead(with_stores("a", "b", recorded="b"), 3)
        self.assertFalse(settings.has_minority_store(Situation(seen, STORED)))

    def test_gateways(self) -> None:
        """Endpoints that are known to lead to one store share their votes."""
        cases = [
            ("bb", "b", "ab", False),
            ("bc", "c", "abc", False),
            ("bc", "c", "ab", False),
            ("bc", "a", "bc", True),
            ("bc", "c", "", True),
            ("bb", "b", "ac", True),
        ]
        for others, recorded, same, expected in cases:
            seen = with_stores(*others, recorded=recorded, key=ENDPOINT, same=same)
            for view in seen, dead(seen, 3):
                if view is seen or recorded == others[1]:
                    situation = Situation(lasting(view, 1, STORED), STORED)
                    found = settings.has_minority_store(situation)
                    self.assertEqual(found, expected, (others, recorded, same))

    def test_gateway_in_a_tie(self) -> None:
        """The store in use wins, through whichever endpoint it was last written."""
        seen = with_stores("b", None, recorded="c", key=ENDPOINT, same="bc")
        self.assertTrue(settings.has_minority_store(Situation(seen, STORED)))

    def test_gateways_are_no_difference(self) -> None:
        """Unless a member's endpoint is not known to be one. A spare does not judge."""
        views = [with_stores("b", "c", key=ENDPOINT, same=s) for s in ("abc", "ab")]
        views += [
            evolve(with_stores(*s, key=ENDPOINT), keys=None) for s in ("bc", "bb")
        ]
        found = [len(differences(Situation(view, STORED))) for view in views]
        self.assertEqual(found, [0, 1, 0, 1])

    def test_outdated_endpoint(self) -> None:
        """One of two endpoints gives way, whether or not a voter is away."""
        seen = with_stores("b", "b", recorded="b", key="snapshot.s3.endpoint")
        for view, seconds in (seen, 1), (dead(seen, 3), 1), (dead(seen, 3), 1800):
            situation = Situation(lasting(view, seconds, STORED), STORED)
            self.assertTrue(settings.has_minority_store(situation))

    @thorough
    def test_mutant_without_a_tie_break(self) -> None:
        """A mistyped store would get the backups while another voter reboots."""
        name = "cluster.diagnosis.settings"
        edit = name, "store == recorded", "False"
        mutant = load_changed(self.id(), [name], [edit], [name])[name]
        self.patch(settings, "has_minority_store", mutant.has_minority_store)
        self.assertRaises(self.failureException, self.test_all_combinations)


class RetentionTests(SynchronousTestCase):
    """Nothing is deleted that another node would keep."""

    def prunes(self, *days) -> bool:
        """Whether node 1 may."""
        seen = having("snapshot.retention.daily", *days)
        return may_prune(Situation(seen, THREE))

    def test_longest(self) -> None:
        """Only a node with the longest retention deletes."""
        found = [self.prunes(7, 7, days) for days in (1, 7, None, 30)]
        self.assertEqual(found, [True, True, True, False])

    def test_member_away(self) -> None:
        """Its retention is not known, whether it is down or has not yet reported."""
        seen = having("snapshot.retention.daily", 1, 1, 7)
        for unknown in (evolve(seen, reports=()), dead(seen, 3)):
            found = [
                may_prune(Situation(lasting(unknown, seconds), THREE))
                for seconds in (1799, 1800)
            ]
            self.assertEqual(found, [False, True])
