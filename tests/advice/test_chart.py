"""Tests of `e2d.advice.chart`, and of the messages in which a pod names a value."""

from __future__ import annotations

from datetime import UTC, datetime

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.advice import commands_of
from e2d.advice.chart import NEWER_E2D, chart_values, is_chart_pod
from e2d.advice.problem import Problem
from e2d.cluster.etcd_keys import SizeInForce
from e2d.cluster.membership.size import size_warning
from e2d.cluster.observation import Observation
from e2d.cluster.policy import Policy
from e2d.cluster.steps import Halt, Wait
from e2d.etcd.process.upgrades import version_problem
from e2d.model import (
    ChildFailed,
    DataKind,
    NodeStatus,
    OrderKind,
    RecoveryOrder,
    Starting,
    StoreAnswer,
    StoreState,
)
from e2d.model.recovery import FailureCause
from tests.cluster.builders import (
    HOLDS,
    LINEAGE,
    LOOK,
    NOW,
    PENDING,
    SELF,
    THREE,
    cluster,
    lasting,
    member_ref,
    membership,
    node,
    says,
    step,
    voter_list,
    with_node,
)


def pod_url(number: int) -> str:
    """The peer URL of a pod of the chart."""
    return f"http://shop-etcd-{number}.shop-etcd-peers.shop.svc.cluster.local:2380"


POD = evolve(THREE, peer_url=pod_url(1))


def inherited(*others: int, voters: int = 3) -> Observation:
    """Pod 1 and these others have the data of members at other addresses."""
    seen = evolve(
        LOOK,
        child=Starting(pid=7, since=NOW - 5.0),
        data_at_start=HOLDS,
        voter_list=voter_list(*range(1, voters + 1)),
        gossip=(SELF,),
    )
    for number in others:
        pod = node(
            number,
            status=NodeStatus.PENDING,
            data=member_ref(number),
            lineage=LINEAGE,
            peer_url=pod_url(number),
        )
        seen = with_node(seen, pod, says(DataKind.HOLDS))
    return seen


def remedy(seen: Observation, policy: Policy = POD) -> str:
    """What the plan advises."""
    said = step(seen, policy)
    assert isinstance(said, Wait | Halt)
    return said.remedy or ""


class ValuesTests(SynchronousTestCase):
    """A pod translates the keys that a message names."""

    def test_pods(self) -> None:
        """The Service of another chart, or a machine's name, does not count."""
        self.assertTrue(is_chart_pod(pod_url(0)))
        self.assertFalse(is_chart_pod(pod_url(0).replace("-peers", "-headless")))
        self.assertFalse(is_chart_pod("http://etcd-0.etcd-peers.example.com:2380"))

    def test_several(self) -> None:
        """Each key gets its value."""
        words = chart_values("set caCert and certs.migration: accept", pod_url(0))
        self.assertRegex(words, "tls.secret.*config.certs.migration")

    def test_none(self) -> None:
        """A machine, or a message without a key, gets no addition."""
        self.assertEqual(chart_values("set caCert", THREE.peer_url), "")
        self.assertEqual(chart_values("check the disk", pod_url(0)), "")

    def test_remedy(self) -> None:
        """A plan's remedy gets the value, and keeps its command."""
        denied = evolve(cluster(3), denied="etcdserver: user name is empty")
        self.assertIn("auth.secret", remedy(denied))
        self.assertEqual(len(commands_of(remedy(denied))), 1)
        self.assertNotIn("auth.secret", remedy(denied, THREE))

    def test_missing_choices(self) -> None:
        """A pod that creates no cluster names the values that let it."""
        policy = evolve(POD, required_size=1, open_addresses=("10.0.0.1:2379",))
        self.assertIn("tls.secret", remedy(PENDING, policy))
        self.assertIn("keySecret", chart_values("set snapshot.encryption", pod_url(0)))

    def test_reworded_store_error(self) -> None:
        """The words of a store's problem change neither the remedy nor the values."""
        policy = evolve(POD, required_size=1, store="snapshot.file")
        for text in ("no bucket", "gone; see caCert"):
            problem = Problem(text, "correct snapshot.file")
            store = StoreAnswer(StoreState.UNCLEAR, str(problem), problem=problem)
            self.assertEqual(
                remedy(evolve(PENDING, store=store), policy),
                "correct snapshot.file; e2d retries (in the Helm chart's values:"
                " store.url or store.claim for snapshot.file)",
            )

    def test_unnamed_setting(self) -> None:
        """A refused version of etcd leads to its value, whatever the words are."""
        problem = version_problem("too new", "upgrade", NEWER_E2D)
        child = ChildFailed(problem=problem, times=1, retry_at=NOW + 5.0, gave_up=False)
        self.assertIn("image.tag", remedy(evolve(inherited(), child=child)))


class InheritedDataTests(SynchronousTestCase):
    """The pods have the volumes of another chart."""

    def test_too_few_replicas(self) -> None:
        """The pod names the number, and advises no restore even after ten minutes."""
        alone = evolve(POD, required_size=1)
        self.assertIn("replicas=3", remedy(inherited(), alone))
        self.assertIn("replicas=5", remedy(inherited(2, 3, voters=4)))
        self.assertNotIn("recover", remedy(lasting(inherited(), 600.0), alone))

    def test_own_data(self) -> None:
        """A release that was shrunk too early is not told to uninstall."""
        known = voter_list(1, 2, 3)
        voters = tuple(
            evolve(voter, peer_urls=(pod_url(number),))
            for number, voter in enumerate(known.voters, 1)
        )
        seen = evolve(inherited(), voter_list=evolve(known, voters=voters))
        self.assertNotIn("uninstall", remedy(seen, evolve(POD, required_size=1)))

    def test_no_store(self) -> None:
        """The pod names the command, and the value that would have spared it."""
        self.assertRegex(remedy(inherited(2, 3)), "^run `e2d recover`.*store.url")

    def test_automatic(self) -> None:
        """In the mode that a store sets, waiting is enough."""
        policy = evolve(POD, restores_from_survivors=True)
        self.assertIn("automatically", remedy(inherited(2, 3), policy))

    def test_pod_missing(self) -> None:
        """Its data may be the newest, so no restore is advised."""
        self.assertRegex(remedy(inherited(2)), "^start the pods of n3")

    def test_cancelled(self) -> None:
        """The reason of a failed restore leads to its value."""
        seen = inherited(2, 3)
        stop = RecoveryOrder(
            order_id="01",
            kind=OrderKind.STOP,
            serial=1,
            by=None,
            until_at=datetime.max.replace(tzinfo=UTC),
            generation=1,
            problem="n2 failed: set etcd.auth.enable",
        )
        seen = evolve(seen, recovery_record=evolve(seen.recovery_record, order=stop))
        self.assertRegex(remedy(seen), "auth.secret.*`e2d recover`")
        stop = evolve(stop, problem="n2 failed", cause=FailureCause(setting=NEWER_E2D))
        seen = evolve(seen, recovery_record=evolve(seen.recovery_record, order=stop))
        self.assertRegex(remedy(seen), "image.tag.*`e2d recover`")

    def test_too_many_replicas(self) -> None:
        """The warning offers both ways."""
        seen = cluster(1)
        assert seen.keys is not None
        size = SizeInForce(size=1, configured=3)
        seen = evolve(seen, keys=evolve(seen.keys, size=size))
        words = size_warning(membership(seen, POD)).remedy
        self.assertRegex(words, "replicas=1, or run `e2d scale 3`")
