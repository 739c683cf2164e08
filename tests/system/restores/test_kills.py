"""
SIGKILL for e2d and etcd at random points of restores.

``E2D_SEED`` repeats the choices of a run, though not its timing.
"""

from __future__ import annotations

import os
import random
import shutil
import time
from collections import Counter
from collections.abc import Callable, Sequence

from e2d.model import OrderKind
from tests.harness.nodes.cluster_node import Node
from tests.harness.nodes.clusters import FORMING, Cluster
from tests.harness.nodes.daemon import E2D
from tests.harness.snapshots.restores import (
    RestoreTestCase,
    await_no_quorum,
    lose,
    record_of,
    save,
    start,
)
from tests.harness.watching import until
from tests.options import long

MOST_CHANGES = 12
"""Between two kills. A restore that begins anew gets to its commit with fewer."""


def on_disk(node: Node) -> object:
    """A value that changes with each step of a restore."""
    parts = (
        *("member", "member/wal", "e2d/joining.json", "e2d/restoring/snapshot.db"),
        *("e2d/restoring/scratch", "e2d/restoring/restored", "e2d/restoring/member"),
    )
    return record_of(node), [(node.data / each).exists() for each in parts]


def stage_of(node: Node) -> str:
    """How far a node has come, for the report of a run."""
    record = record_of(node)
    if record.phase is not None:
        return record.phase.value
    if record.promises:
        return "promised"
    return "preparing" if (node.data / "e2d/restoring").exists() else "other"


def generation_of(node: Node) -> int:
    """The last one that a node knows to be committed."""
    committed = record_of(node).committed
    return 0 if committed is None else committed.generation


def has_ended(nodes: Sequence[Node], before: int) -> bool:
    """Whether the restore after a generation is complete, or its order was given up."""
    records = [record_of(each) for each in nodes]
    if any(each.phase or each.promises for each in records):
        return False
    known = [each.committed and each.committed.generation > before for each in records]
    order = records[0].order
    given_up = order is not None and order.kind is OrderKind.STOP
    return all(known) or (given_up and not any(known))


@long
class KillTests(RestoreTestCase):
    """The next start finishes the restore, or undoes it."""

    def setUp(self) -> None:
        """Choose the seed."""
        seed = os.environ.get("E2D_SEED") or str(random.SystemRandom().getrandbits(32))
        print(f"\n{self.id()}: E2D_SEED={seed}", flush=True)  # noqa: T201 - to repeat it
        self.chance = random.Random(seed)
        self.kills: Counter[str] = Counter()

    def killed(self, cluster: Cluster, begin: Callable[..., None], kills: int) -> None:
        """Begin restores on the nodes of a cluster, until so many kills have hit."""
        nodes = cluster.running()
        while self.kills.total() < kills:
            save(cluster, nodes[0])
            before, identity = generation_of(nodes[0]), nodes[0].identity()
            begin(*nodes)
            while self.kills.total() < kills and (node := self.victim(nodes, before)):
                self.kill(node)
            while self.next_change(nodes, before):
                pass
            if generation_of(nodes[0]) > before:
                self.assert_restored(cluster, *nodes)
            else:
                cluster.await_voters(*cluster.nodes)
                cluster.check(*nodes)
                self.assertEqual(nodes[0].identity(), identity)
            for each in nodes:  # the copies would fill the disk
                shutil.rmtree(each.data / "e2d/aside", ignore_errors=True)
        print(f"killed at: {dict(self.kills)}")  # noqa: T201 - what the run has covered

    def victim(self, nodes: Sequence[Node], before: int) -> Node | None:
        """The node that has just taken a random step; None if the restore has ended."""
        for _ in range(self.chance.randrange(MOST_CHANGES)):
            self.next_change(nodes, before)
        return self.next_change(nodes, before)

    def next_change(self, nodes: Sequence[Node], before: int) -> Node | None:
        """The same for the next step."""
        seen = {each: on_disk(each) for each in nodes}

        def changed() -> Sequence[Node | None]:
            if has_ended(nodes, before):
                return [None]
            return [each for each in nodes if on_disk(each) != seen[each]]

        return until("the restore goes on", changed, 2 * FORMING)[0]

    def kill(self, node: Node) -> None:
        """Kill e2d and etcd, or sometimes only e2d, and start e2d."""
        time.sleep(self.chance.uniform(0, self.chance.choice((0, 0.05, 0.5))))
        self.chance.choice((node.crash, node.crash, node.kill))()
        self.kills[stage_of(node)] += 1
        self.assertNotIn("Traceback", node.log())
        node.start()

    def order(self, node: Node, *words: str) -> None:
        """Give a command, and wait until the daemon has taken it."""
        old = (None, record_of(node).order)
        running = self.spawn(node, *E2D, *words, "--yes", "-c", str(node.config))
        until("the order", lambda: record_of(node).order not in old or running.poll())
        assert not running.poll(), running.communicate()

    def lose_all(self, *nodes: Node) -> None:
        """Begin an automatic restore."""
        lose(*nodes)
        start(*nodes)

    def set_back(self, node: Node, *_: Node) -> None:
        """Begin a restore of a living cluster."""
        self.order(node, "snapshot", "restore")

    def lose_majority(self, node: Node, *others: Node) -> None:
        """Begin a recovery from a survivor."""
        self.lose_all(*others)
        await_no_quorum(node)
        self.order(node, "recover", "--now")

    def three(self) -> Cluster:
        """A cluster that serves."""
        cluster = self.backed_up()
        cluster.found()
        return cluster

    def test_one_lost(self) -> None:
        """A single node restores by itself."""
        self.killed(self.alone()[0], self.lose_all, 15)

    def test_one_living(self) -> None:
        """A single node sets its data aside."""
        self.killed(self.alone()[0], self.set_back, 15)

    def test_three_lost(self) -> None:
        """Three restore by themselves."""
        self.killed(self.three(), self.lose_all, 10)

    def test_three_living(self) -> None:
        """Three stop, and set their data aside."""
        self.killed(self.three(), self.set_back, 10)

    def test_survivor(self) -> None:
        """One of three has the data."""
        self.killed(self.three(), self.lose_majority, 10)
