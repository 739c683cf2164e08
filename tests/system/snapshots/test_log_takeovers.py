"""
The change log has no hole after a fault of its writer or of the store.

Each test prints the longest time that a write has waited for the store. Gossip and the
health checks have their default timings for that.
"""

import json
import re
import time
from collections import Counter
from contextlib import contextmanager
from random import Random

from tests.harness.children import freeze, thaw
from tests.harness.etcd.histories import rows
from tests.harness.nodes.clusters import FORMING, KEY
from tests.harness.snapshots.change_log import LOGGED, LogCase
from tests.harness.snapshots.steady_writes import SteadyWriter
from tests.harness.stores.s3_proxy import hang, refuse
from tests.harness.stores.s3_server import CREDENTIALS
from tests.harness.watching import until
from tests.options import long, scaled

REFUSE = refuse(503, "ServiceUnavailable")

OUTAGE = 15.0
"""Seconds: long enough that a write to the store counts as stalled."""

TAKEOVER = scaled(300)


@long
class TakeoverTests(LogCase):
    """Three nodes on S3, under steady writes."""

    def setUp(self) -> None:
        """A cluster that has its first snapshot."""
        super().setUp()
        self.ring = self.backed_up(
            snapshot={**self.bucket(), **LOGGED},
            gossip={"keys": [KEY]},
            healthCheckInterval=None,
        )
        self.ring.variables = CREDENTIALS
        self.nodes = self.ring.prepare(3)
        self.found(self.ring, self.nodes)
        self.stored(self.put(self.ring, self.nodes[0]), *self.nodes)
        # The heartbeats that follow the founding are over by then.
        self.ring.await_looks(2, *self.nodes)
        until("all endpoints are known as one store", self.are_one_store, FORMING, 2)
        self.client = SteadyWriter.to(self.nodes)

    def are_one_store(self) -> bool:
        """Each node has its own proxy, and takes over only once that is recognized."""
        value = self.nodes[0].ctl("get", "/.e2d/gateways", "--print-value-only").strip()
        return bool(value) and len(json.loads(value)["stores"]) == len(self.nodes)

    def log_writer(self):
        """Wait until the store has a new write, and return the node that stored it."""
        write = self.client.next_write()
        return until("it is stored", lambda: self.watched.arrival(write), TAKEOVER).node

    @contextmanager
    def fault(self, what):
        """Yields the writer of the log. The log has to go on after the block."""
        writer, begin = self.log_writer(), len(self.client.writes)
        yield writer
        following = self.log_writer()
        stored = [w for w in self.client.writes[begin:] if self.watched.arrival(w)]
        print(  # noqa: T201
            f"\n{what}: a write waited {self.watched.longest_wait(stored):.1f} s;"
            f" {writer.name} wrote the log, and now {following.name}",
            flush=True,
        )

    @contextmanager
    def outage(self, fault, *nodes):
        """The store fails for these nodes meanwhile."""
        self.watched.faults = dict.fromkeys(nodes, fault)
        yield
        self.watched.faults = {}

    def revive(self, node) -> None:
        """Start a node again."""
        node.start()
        self.ring.await_voters(*self.ring.nodes)

    def assert_no_hole(self) -> None:
        """One span has all writes, and any revision has exactly those up to it."""
        writes, node = self.client.writes, self.nodes[0]
        until("all is stored", lambda: self.watched.arrival(writes[-1]), TAKEOVER)
        listing = self.listing(node)
        (span,) = listing["changes"]
        self.assertLess(span["first_revision"], writes[0].revision)
        self.assertGreaterEqual(span["last_revision"], writes[-1].revision)
        for write in (*Random(1).sample(writes, 3), writes[-1]):
            path, revision = self.fetch(node, f"--revision={write.revision}")
            self.assertEqual(revision, write.revision)
            values = b"".join(value for _, value in rows(path, b"key"))
            found = set(re.findall(rb"steady/[0-9]{8}", values))
            self.assertEqual(
                [each for each in writes if each.key in found],
                [each for each in writes if each.revision <= revision],
            )
        for each in self.nodes:
            self.assertNotIn("Traceback", each.log())

    def test_killed(self) -> None:
        """The writer's e2d is killed, and later the writer's whole machine."""
        with self.client.writing():
            with self.fault("e2d killed") as writer:
                writer.kill()
            with self.fault("e2d back"):
                self.revive(writer)
            with self.fault("machine killed") as writer:
                writer.crash()
            with self.fault("machine back"):
                self.revive(writer)
        self.assert_no_hole()

    def test_frozen(self) -> None:
        """The writer wakes up long after another node has taken over."""
        with self.client.writing():
            with self.fault("e2d frozen") as writer:
                freeze(writer.running.pid)
            with self.fault("e2d thawed"):
                thaw(writer.running.pid)
                self.ring.await_looks(2, writer)
        self.assert_no_hole()

    def test_new_leader(self) -> None:
        """The writer becomes the leader, so a follower takes over."""
        with self.client.writing(), self.fault("writer leads") as writer:
            self.ring.leader().ctl("move-leader", writer.identity()[1])
            until("another writes", lambda: self.log_writer() is not writer, FORMING)
        self.assert_no_hole()

    def test_outages(self) -> None:
        """The store refuses all nodes, and later it hangs."""
        with self.client.writing():
            for name, fault in (("refuses", REFUSE), ("hangs", hang)):
                with (
                    self.fault(f"store {name} for {OUTAGE:.0f} s"),
                    self.outage(fault, *self.nodes),
                ):
                    time.sleep(OUTAGE)
        self.assert_no_hole()

    def test_killed_in_outage(self) -> None:
        """The next node reads the changes from etcd; the old spool comes late."""
        with self.client.writing():
            with (
                self.fault(
                    f"killed while the store refuses for {OUTAGE:.0f} s"
                ) as writer,
                self.outage(REFUSE, *self.nodes),
            ):
                time.sleep(OUTAGE / 3)
                writer.crash()
                time.sleep(OUTAGE * 2 / 3)
            spool = writer.data / "e2d/changes"
            waiting = list(spool.iterdir())
            self.assertTrue(waiting)
            with self.fault("machine back"):
                self.revive(writer)
                until("they are gone", lambda: not any(e.exists() for e in waiting))
        self.assert_no_hole()

    def cut_off(self, name, fault) -> None:
        """Only the writer cannot reach the store."""
        with self.client.writing():
            with self.fault(f"store {name} for the writer") as writer:
                self.watched.faults[writer] = fault
                until(
                    "another writes", lambda: self.log_writer() is not writer, FORMING
                )
            with self.fault("store back"):
                self.watched.faults.clear()
                self.ring.await_looks(2, writer)
        self.assert_no_hole()

    def test_writer_is_refused(self) -> None:
        """Another node takes over."""
        self.cut_off("refuses", REFUSE)

    def test_writer_hangs(self) -> None:
        """Another node takes over."""
        self.cut_off("hangs", hang)

    def requests_in(self, seconds):
        """The requests of the next seconds."""
        begin = len(self.watched.requests)
        time.sleep(seconds)
        return self.watched.requests[begin:]

    def test_requests(self) -> None:
        """A tick costs one PUT if there are changes, and otherwise nothing."""
        begin = len(self.watched.requests)

        def is_compared() -> bool:
            later = self.watched.requests[begin:]
            return any(kind == "read" and "/changes/" in url for kind, url in later)

        with self.client.writing():
            self.log_writer()
            until("the first revisions were compared with etcd's", is_compared, FORMING)
            requests = [each for each in self.requests_in(20) if "/changes/" in each[1]]
        busy = Counter(kind for kind, _ in requests)
        self.assertTrue(0 < busy["write"] <= 22, busy)
        self.assertLessEqual(busy["list"], 2, f"those of one merge: {requests}")

        def merged():
            idle = self.requests_in(65)
            return not any("/changes/" in url for _, url in idle) and idle

        idle = until(
            "a minute passes without a request for the log", merged, scaled(200)
        )
        others = Counter(each for each in idle if not each[1].endswith("/head.json"))
        # Twice a minute, each node lists the store and reads the last three manifests.
        manifests = min(3, len(self.listing(self.nodes[0])["snapshots"]))
        kinds = Counter(kind for kind, _ in others)
        self.assertEqual(kinds, {"list": 1, "read": manifests}, idle)
        self.assertLessEqual(max(others.values()), 2 * len(self.nodes), idle)
