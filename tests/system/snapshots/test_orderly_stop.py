"""
An orderly stop under load loses nothing: the store has each acknowledged write.

``E2D_STOPS`` is the number of rounds of the long test, and ``E2D_SEED`` chooses their
order and spacing.
"""

import os
import signal
import time
from itertools import cycle, islice
from random import Random

from tests.harness.etcd.histories import rows, write_history
from tests.harness.etcd.lines import newest, on_each_line
from tests.harness.nodes.agents import AgentTestCase
from tests.harness.nodes.clusters import FORMING
from tests.harness.snapshots.restores import command, start
from tests.harness.stores.s3_proxy import forward, hang
from tests.harness.watching import until
from tests.options import long, scaled
from tests.system.snapshots.cases import UNIT_SECONDS, StopCase

ROUNDS = int(os.environ.get("E2D_STOPS", "20"))


def slowly(asked) -> None:
    """A store that takes six seconds for a write, and one for anything else."""
    time.sleep(6 if asked.kind == "write" else 1)
    forward(asked)


class StopTests(StopCase):
    """On the newest etcd."""

    timeout = scaled(120 + 90 * ROUNDS)

    @long
    def test_many_stops(self) -> None:
        """On S3, with TLS, users and encryption."""
        seed = int(os.environ.get("E2D_SEED") or Random().randrange(10**6))
        print(f"\nE2D_SEED={seed}", flush=True)  # noqa: T201
        random = Random(seed)
        cluster, nodes = self.secured(newest())
        kinds = cycle(("at once", "spaced", "slow store", "lagging writer"))
        for kind in islice(kinds, ROUNDS):
            with self.load(nodes) as writer:
                seconds = self.stop_as(kind, nodes, writer, random)
            self.watched.faults = {}
            print(f"{kind}: stopped in {seconds:.1f} s", flush=True)  # noqa: T201
            self.assert_nothing_lost(nodes)
            start(*nodes)
            cluster.await_voters(*cluster.nodes)

    def stop_as(self, kind, nodes, writer, random) -> float:
        """Stop all nodes in one of the ways, and return the seconds of that."""
        time.sleep(random.uniform(0, 3))
        if kind == "slow store":
            self.watched.faults = dict.fromkeys(nodes, slowly)
            time.sleep(8)
        elif kind == "lagging writer":
            frozen = writer.etcd_pid()
            os.kill(frozen, signal.SIGSTOP)
            time.sleep(2)
            nodes = [node for node in nodes if node is not writer]
        began = time.perf_counter()
        spacing = random.uniform(0.1, 3) if kind == "spaced" else 0
        self.stop(random.sample(nodes, len(nodes)), spacing)
        if kind == "lagging writer":
            os.kill(frozen, signal.SIGCONT)
            self.stop([writer])
        return time.perf_counter() - began

    @long
    def test_after_reexec(self) -> None:
        """The new process stores what the old one has left."""
        _, node = self.one(newest())
        with self.load([node]):
            command(node, "reexec")
            node.wait_ready()
            self.stop([node])
        self.assert_nothing_lost([node])

    @long
    def test_killed_etcd(self) -> None:
        """F3: its database may lack writes, so the node does not say that all is in."""
        _, node = self.one(newest())
        with self.load([node]):
            pid = node.etcd_pid()
            node.send(signal.SIGTERM)
            os.kill(pid, signal.SIGKILL)
            self.assertEqual(node.wait(scaled(UNIT_SECONDS)), 0)
        self.assertRegex(node.log(), "may lack .*WAL.*keep that data")

    @long
    def test_without_change_log(self) -> None:
        """The log names the missing revisions, unless they are e2d's own."""
        _, node = self.one(newest())
        node.configure(
            snapshot={**node.keys["snapshot"], "continuous": {"enabled": False}}
        )
        self.stop([node])
        node.serve()
        command(node, "snapshot", "save")
        self.stop([node])
        self.assertIn("store has", node.log())
        node.serve()
        node.ctl("put", "last", "x")
        self.stop([node])
        _, stored = self.fetch(node)
        self.assertRegex(node.log(), f"warn.* {stored + 1} up to .*/member;")

    @long
    def test_remaining_node(self) -> None:
        """The others say what they could not store, and it does so without quorum."""
        _, nodes = self.secured(newest())
        with self.load(nodes) as writer:
            remaining = next(node for node in nodes if node is not writer)
            others = [node for node in nodes if node is not remaining]
            until(
                "it knows the writer",
                lambda: remaining.view()["snapshots"]["changes"]["writer"],
            )
            self.watched.faults = dict.fromkeys(others, hang)
            self.clients[0].next_write()
            self.stop(others)
        for node in others:
            self.assertRegex(node.log(), "may lack .*/member;")
        until("it has stored all", lambda: "store has" in remaining.log(), FORMING)
        self.assertEqual(self.lost(remaining), [])


@on_each_line
class SingleNodeTests(StopCase):
    """On each release line of etcd."""

    @long
    def test_under_load(self, etcd) -> None:
        """The log goes on after the next start."""
        _, node = self.one(etcd)
        for _ in range(2):
            with self.load([node]):
                self.stop([node])
            self.assert_nothing_lost([node])
            node.serve()

    @long
    def test_same_rows(self, etcd) -> None:
        """Deletes, transactions and leases come out of the database as they are."""
        rarely = {"continuous": {"enabled": True, "interval": "10s"}}
        _, node = self.one(etcd, snapshot=rarely)
        write_history(self.gateway, Random(1), 300)
        self.gateway.call("/v3/lease/grant", ID=77, TTL=900)
        node.ctl("put", "--lease=4d", "leased", "x")
        source = os.path.abspath(self.mktemp())
        node.ctl("snapshot", "save", source)
        self.stop([node])
        path, _ = self.fetch(node)
        history = rows(source, b"key")
        self.assertTrue(rows(path, b"key")[: len(history)] == history)
        ours, etcds = (
            dict(rows(file, b"lease"))[(77).to_bytes(8)] for file in (path, source)
        )
        self.assertEqual(ours, etcds)


@long
class AgentTests(AgentTestCase):
    """Etcd goes on."""

    def test_not_the_writer(self) -> None:
        """An agent stores the rest, although a dead one still has the lease."""
        (member,) = self.plain()
        (writer,) = self.guarded(member)
        other = self.agent(member)
        other.start()
        other.await_code(None)
        writer.kill()
        self.put("last", "x")
        self.assertEqual(other.stop(), 0)
        self.assertIn("last", self.fetched(other))
