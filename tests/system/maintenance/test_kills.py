"""
e2d and etcd are killed in the middle of maintenance, at 32 points.

``E2D_SEED`` chooses other points. Each test prints where its kills landed.
"""

import contextlib
import itertools
import json
import os
import random
import signal
import time
from functools import cache
from threading import Thread

from tests.harness.clients.load import GatewayError
from tests.harness.etcd.lines import newest
from tests.harness.nodes.clusters import FORMING
from tests.harness.nodes.full_databases import VALUE
from tests.harness.nodes.maintenance import MaintainedTestCase, copies, listens
from tests.harness.snapshots.restores import command
from tests.harness.watching import is_running, until
from tests.options import long

STOPPED, COPYING, BETWEEN = "stopped", "copying", "between turns"
"""Moments. The others are words that e2d logs each time, as it does not its steps."""

FINISHED, SERVING = "of this member has finished", "etcd is serving"
TRANSFERRING = "transferring the"

KILLS = {
    "KILL e2d": (signal.SIGKILL, None),
    "KILL etcd": (None, signal.SIGKILL),
    "KILL both": (signal.SIGKILL, signal.SIGKILL),
    "TERM e2d": (signal.SIGTERM, None),
    "TERM etcd": (None, signal.SIGTERM),
}
"""The signals for e2d, and for etcd or the tool that has its files."""


@long
class KillTests(MaintainedTestCase):
    """No key, no lease and no quorum is lost. Each test uses one cluster."""

    end_of_turn = FINISHED
    """What a node logs some seconds before it releases the lock."""

    def setUp(self) -> None:
        """Seed the choices."""
        self.random = random.Random(f"{os.environ.get('E2D_SEED')} {self.id()}")

    def points(self, copying, *others):
        """Different kills for so many copies, and any kill for each other moment."""
        kills = list(KILLS)
        found = [(COPYING, each) for each in self.random.sample(kills, copying)]
        self.random.shuffle(kills)
        found += zip(others, itertools.cycle(kills), strict=False)
        return self.random.sample(found, len(found))

    def ordering(self, nodes, *words):
        """A function that runs a command again if it has ended."""
        running = []

        def order() -> None:
            if running and running[-1].poll() is not None:
                self.assertNotIn("Traceback", running.pop().stdout.read())
            if not running:
                running.append(self.begin(self.random.choice(nodes), *words))

        return order

    def await_moment(self, nodes, moment, provoke):
        """The node that is at this moment."""
        if moment == BETWEEN:
            node = self.await_moment(nodes, self.end_of_turn, provoke)
            node.wait_status(
                "it releases the lock",
                lambda s: s["restart"] and s["restart"]["restarting"] != node.name,
            )
            return node
        before = {each: each.log().count(moment) for each in nodes}

        def is_there(node) -> bool:
            if moment == STOPPED:
                return not listens(node)
            if moment == COPYING:
                return bool(copies(node.data))
            return node.log().count(moment) > before[node]

        deadline = time.perf_counter() + FORMING
        while not (found := [each for each in nodes if is_there(each)]):
            self.assertLess(time.perf_counter(), deadline, f"no {moment!r}")
            provoke()
            time.sleep(0.005)
        time.sleep(self.random.uniform(0, 0.02 if moment == COPYING else 0.3))
        return found[0]

    def kill(self, node, moment, how) -> bool:
        """Kill, and start e2d again; whether a copy was being written."""
        for_e2d, for_etcd = KILLS[how]
        pids, etcd_runs = node.etcds(), listens(node)
        if for_e2d:
            node.send(for_e2d)
        for pid in pids if for_etcd else ():
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, for_etcd)
        copying = bool(copies(node.data))
        print(f"{how} on {node.name} at {moment!r}: {etcd_runs=} {copying=}")  # noqa: T201
        if for_e2d:
            node.wait()
            node.start()
        if for_etcd:
            until("it has ended", lambda: not any(map(is_running, pids)))
        return copying

    def kill_at(self, cluster, moment, how, provoke) -> None:
        """Kill at a moment, again if the copy was finished by then, and recover."""
        nodes = cluster.running()
        for _ in range(5):
            landed = self.kill(self.await_moment(nodes, moment, provoke), moment, how)
            cluster.await_voters("n1", "n2", "n3")
            if moment == BETWEEN:  # the next member may have stopped at the same time
                until("all run", lambda: all(map(listens, nodes)), FORMING)
                self.client.fewest = 3
            self.assertGreaterEqual(self.client.fewest, 2)
            if landed or moment != COPYING:
                return
        self.fail("no kill landed in a copy")

    def finish_order(self, node, *words) -> None:
        """Run a command to its end. The last kill may have ended the order it finds."""
        until(
            "an order is carried out",
            lambda: self.begin(node, *words).wait(2 * FORMING) == 0,
            FORMING,
        )

    def defragment(self, points, **keys) -> None:
        """Order one defragmentation after the other. The last one is left alone."""
        cluster, nodes = self.loaded(newest(), **keys)
        order = self.ordering(nodes, "defrag")
        for moment, how in points:
            self.kill_at(cluster, moment, how, order)
        self.finish_order(nodes[0], "defrag")
        self.assert_intact(cluster, *nodes)

    def test_offline(self) -> None:
        """While etcd stops, while the tool copies, while etcd starts, between turns."""
        moments = (STOPPED, FINISHED, BETWEEN)
        self.defragment(self.points(5, *moments, *moments))

    def test_online(self) -> None:
        """The same while etcd itself copies."""
        points = self.points(5, FINISHED, BETWEEN)
        self.defragment(points, maintenance={"defrag": "online"})

    def test_repair(self) -> None:
        """At each step of the repair of NOSPACE."""
        cluster, nodes = self.loaded(newest(), quota="24MiB", snapshot=self.directory())
        steps = ("taking a snapshot", "compacting the", TRANSFERRING, "disarming")
        for moment, how in self.points(4, *steps):
            self.gateway.close()
            command(nodes[0], "pause")  # or the moment may pass before it is awaited
            # The last repair may be followed by a defragmentation, which stops etcd.
            cluster.await_looks(2, *nodes)
            cluster.await_voters("n1", "n2", "n3")
            with self.assertRaisesRegex(GatewayError, "space exceeded"):
                for number in range(500):
                    self.gateway.put(f"large/{number}", VALUE)
            nodes[0].etcdctl("del", "--prefix", "large/")
            if moment == TRANSFERRING:  # the files differ, so the leader may have room
                alarms = json.loads(nodes[0].ctl("alarm", "list", "-w", "json"))
                full = alarms["alarms"][0]["memberID"]
                cluster.leader().ctl("move-leader", f"{full:x}")
            resume = Thread(target=command, args=(nodes[0], "resume"))
            self.kill_at(cluster, moment, how, cache(resume.start))
            resume.join()
            self.client.await_write()
        self.assert_intact(cluster, *nodes)

    def test_restart_under_the_alarm(self) -> None:
        """The lock is in the nodes' reports only. The last restart raises the quota."""
        cluster, nodes = self.loaded(newest(), quota="24MiB")
        self.fill_until("Delete keys", *nodes)
        order = self.ordering(nodes, "restart", "--rolling")
        self.end_of_turn = SERVING
        moments = ("Reloaded", "Reloaded", STOPPED, STOPPED, SERVING, BETWEEN)
        for moment, how in self.points(0, *moments):
            self.kill_at(cluster, moment, how, order)
        self.finish_order(nodes[0], "restart", "--rolling")
        for node in nodes:
            node.configure(etcd={**node.keys["etcd"], "quotaBackendBytes": "64MiB"})
        command(nodes[0], "restart", "--rolling", "--yes")
        self.assertGreaterEqual(self.client.fewest, 2)
        self.assert_intact(cluster, *nodes)
