"""Old nodes come back during and after a restore, while clients try all nodes."""

from __future__ import annotations

import json
import time

from tests.harness.manual.advice import change, follow
from tests.harness.nodes.cluster_node import Node
from tests.harness.nodes.clusters import FORMING, POLL
from tests.harness.snapshots.restores import (
    RestoreTestCase,
    await_code,
    command,
    elsewhere,
    one_cluster_at_a_time,
    record_of,
    save,
    set_aside,
    start,
)
from tests.harness.watching import until
from tests.options import long, scaled


class OldNodesTestCase(RestoreTestCase):
    """Three nodes have crashed, and three at other addresses count their silence."""

    after = "10s"

    def setUp(self) -> None:
        """Until the test ends, no two clusters may take writes."""
        self.both = self.backed_up(recovery={"after": self.after})
        self.old = self.both.found()
        self.new = elsewhere(self.both)
        self.writes = self.enterContext(one_cluster_at_a_time(*self.old, *self.new))
        save(self.both, self.old[0])
        for each in self.old:
            each.crash()
        start(*self.new)

    def meet(self, *nodes: Node) -> None:
        """Start old nodes, or restart them, in the ring of the new ones."""
        seed = f"127.0.0.1:{self.new[0].places.gossip}"
        for each in nodes:
            change(each, discovery={"initialPeers": [seed]})

    def assert_stopped(self, *nodes: Node) -> None:
        """They know of the restore, run no etcd, and keep their data in its place."""
        for each in nodes:
            await_code(each, "E2D-H25")
            self.assertEqual((each.etcds(), set_aside(each)), ([], []))

    def assert_not_restored(self) -> None:
        """The old cluster serves, and no other ever has."""
        self.both.await_voters("n1", "n2", "n3", on=self.old[:2])
        self.both.await_looks(5, *self.new)
        self.both.check(*self.old[:2])
        self.assertEqual([record_of(each).committed for each in self.new], [None] * 3)
        self.assertEqual(len(self.writes), 1)


@long
class CountdownTests(OldNodesTestCase):
    """They come back before the silence has lasted long enough."""

    seconds = round(scaled(60))
    after = f"{seconds}s"

    def test_majority_in_the_store(self) -> None:
        """Their heartbeat is enough to hold the restore."""
        await_code(self.new[0], "E2D-W23", "restores in")
        due = time.perf_counter() + self.seconds
        start(*self.old[:2])
        await_code(self.new[0], "E2D-W23", "store again")
        until("the restore would be due", lambda: time.perf_counter() > due, FORMING)
        self.both.await_looks(20, self.new[0])
        self.assert_not_restored()


@long
class StoppedTests(OldNodesTestCase):
    """The countdown outlasts the test."""

    after = "1h"

    def test_stopped(self) -> None:
        """E2D-W23: a person stops the restore, and starts all old machines."""
        await_code(self.new[0], "E2D-W23", "restores in")
        follow(self.new[0], "E2D-W23", "e2d recover --stop")
        for each in self.new:
            await_code(each, "E2D-H23", "--stop")
        self.meet(*self.old)
        self.assert_not_restored()


@long
class ClaimTests(OldNodesTestCase):
    """They come back between the claim and the commit."""

    def await_claim(self) -> None:
        """Wait until the restorer has claimed the next generation."""
        until("a claim", lambda: list(self.store.glob("*/[0-9]*.json")), FORMING)

    def test_all_in_the_store(self) -> None:
        """The claim stops them, though they hear no new node."""
        self.await_claim()
        start(*self.old)
        self.assert_restored(self.both, *self.new)
        self.assert_stopped(*self.old)

    def is_withdrawn(self) -> bool:
        """Whether the restorer heard an old node in time; a busy machine may not."""
        record = until(
            "the restore is withdrawn or committed",
            lambda: next(
                (
                    each
                    for each in map(record_of, self.new)
                    if each.committed or (each.withdrawn and not each.promises)
                ),
                None,
            ),
            FORMING,
            POLL,
        )
        print(f"\n{self.id()}: withdrawn: {not record.committed}")  # noqa: T201
        return not record.committed

    def test_one_in_the_ring(self) -> None:
        """Its data holds the restore, and the old cluster serves with a second one."""
        self.await_claim()
        self.meet(self.old[0])
        if self.is_withdrawn():
            self.meet(self.old[1])
            self.assert_not_restored()
        else:
            until("it yields", lambda: set_aside(self.old[0]), FORMING, POLL)

    def test_majority_in_the_ring(self) -> None:
        """The claim is taken back, and they serve again."""
        self.await_claim()
        self.meet(*self.old[:2])
        if self.is_withdrawn():
            self.assert_not_restored()
        else:
            self.assert_stopped(*self.old[:2])


@long
class AfterwardsTests(OldNodesTestCase):
    """They come back when the restored cluster serves."""

    def setUp(self) -> None:
        """The restored cluster has a key of its own."""
        super().setUp()
        self.assert_restored(self.both, *self.new)
        self.new[0].ctl("put", "only/new", "x")

    def assert_spares(self, *nodes: Node) -> None:
        """They have set their data aside, and the restored cluster is as it was."""
        for each in nodes:
            await_code(each, "E2D-W21")
            self.assertEqual(len(set_aside(each)), 1)
        self.assert_restored(self.both, *self.new)
        self.assertEqual(self.new[0].all("only/"), {"only/new": "x"})
        self.assertEqual(len(self.writes), 2)

    def test_one(self) -> None:
        """A minority yields by itself."""
        self.meet(self.old[0])
        self.assert_spares(self.old[0])

    def test_majority_and_the_new_is_kept(self) -> None:
        """E2D-H25: the store stops them; once they are heard, a person chooses."""
        back = self.old[:2]
        start(*back)
        self.assert_stopped(*back)
        self.meet(*back)
        await_code(self.new[0], "E2D-H25")
        self.both.await_looks(5, *back)
        self.assert_stopped(*back)
        self.assertIn("e2d_two_clusters 1", self.new[0].get("/metrics")[1])
        kept = self.new[0].identity()[0]
        follow(back[0], "E2D-H25", "e2d recover --keep CLUSTER", CLUSTER=kept)
        self.assert_spares(*back)

    def test_all_and_the_old_is_kept(self) -> None:
        """Their data becomes the third generation, on any three of the six nodes."""
        nodes = [*self.old, *self.new]
        self.meet(*self.old)
        self.assert_stopped(*self.old)
        for each in self.old:
            await_code(self.new[0], "E2D-H25", each.name)
        follow(self.new[0], "E2D-H25", "e2d recover --keep CLUSTER", CLUSTER="n1")

        def voters() -> list[Node] | None:
            ready = [each for each in nodes if each.ready()]
            return ready if len(ready) == 3 else None

        ready = until("three nodes serve", voters, FORMING, POLL)
        self.assert_restored(self.both, *ready)
        self.assertEqual(ready[0].all("only/"), {})
        self.assertEqual([len(set_aside(each)) for each in nodes], [1] * 6)
        self.assertEqual(len(self.writes), 3)


@long
class NamedTests(OldNodesTestCase):
    """Without ``recovery.after``, a person has said that they are gone."""

    after = "never"

    def test_all_come_back(self) -> None:
        """A store that answers before they have a leader stops them in time."""
        await_code(self.new[0], "E2D-H23")
        follow(self.new[0], "E2D-H23", "e2d recover --gone NAMES", NAMES="n1,n2,n3")
        self.assert_restored(self.both, *self.new)
        start(*self.old)
        self.assert_stopped(*self.old)


@long
class UnsavedWritesTests(RestoreTestCase):
    """The old cluster has served writes that never reached the store."""

    def test_told(self) -> None:
        """E2D-H25 and the preview of ``--keep`` count them."""
        rarely = {
            **self.directory(),
            "interval": "1h",
            "continuous": {"enabled": False},
        }
        cluster, old = self.alone(snapshot=rarely)
        cluster.write(old, 30)
        header = json.loads(old.etcdctl("put", "a", "b", "-w", "json").out)["header"]
        old.ctl("defrag")  # commits the database
        old.crash()
        new = cluster.add("n4")
        start(new)
        await_code(new, "E2D-H23")
        command(new, "recover", "--now", "--yes")
        start(old)
        plan = await_code(old, "E2D-H25", "generation 1")
        kept = command(old, "recover", "--keep", "n4", "--dry-run").out
        for text in (plan["reason"], kept):
            self.assertRegex(text, rf"revision {header['revision']} .* backups seen")
        self.assertRegex(plan["remedy"], r"lose .*about 3\d or more on")
