"""
Three nodes with TLS, S3, drills and discovery at the shortest intervals.

Each minute has the same faults of the store and of discovery, and ends when the cluster
has recovered. ``E2D_SOAK_MINUTES`` sets how long that goes on.
"""

from __future__ import annotations

import contextlib
import os
import re
import time
from collections.abc import Sequence
from itertools import cycle
from pathlib import Path
from statistics import median
from threading import Event
from typing import Any

from e2d.archive.change_log import LogName
from e2d.snapshots.writing.changes.tidying import UPKEEP_SECONDS
from e2d.support.machine.clock import wall_clock
from simulation.certificates import trusting
from tests.harness.children import resident_bytes
from tests.harness.clients.load import Gateway, GatewayError
from tests.harness.monitoring.trends import Sample, growth, table
from tests.harness.nodes.cluster_node import Node, Places
from tests.harness.nodes.clusters import FORMING, ClusterTestCase
from tests.harness.stores.s3_proxy import (
    Fault,
    FaultyProxy,
    cut,
    forward,
    lose_answer,
    refuse,
)
from tests.harness.stores.s3_server import CREDENTIALS, s3_missing, shared_s3
from tests.harness.watching import until
from tests.options import LONG, scaled

MINUTES = int(os.environ.get("E2D_SOAK_MINUTES", "30"))

KINDS = (
    "begin",
    "part",
    "complete",
    "abort",
    "list",
    "size",
    "write",
    "read",
    "remove",
)

ALLOWED = {
    "kB": 12_000,
    "descriptors": 12,
    "threads": 6,
    "files": 6,
    "objects": 6,
    "log lines/h": 900,
}
"""
How much each sum over the three nodes may rise in a third of the run.

A pool starts a thread only when all others are busy, and the node that takes the
snapshots changes, so nothing is quite constant. One leak for each snapshot is more.
"""

MOST_OWN_THREADS = 60
"""
Of three nodes at rest, without gRPC's workers, whose number depends on the processors.

They have about 53. Pools that keep their spare threads have 66 after three minutes.
"""

MERGED_EVERY = 3
"""
After so many minutes, the faults pause until the change log is merged.

A merge is tried once a minute, so it could meet the same fault each time.
"""


class SoakTests(ClusterTestCase):
    """Nothing grows with time."""

    skip = s3_missing() if LONG else "30 minutes; set E2D_LONG"

    def setUp(self) -> None:
        """Start the cluster, with a proxy before its store."""
        self.server, tls = shared_s3(), self.tls()
        self.bucket = self.server.bucket()
        self.proxy = FaultyProxy.to(self.server.endpoint)
        self.addCleanup(self.proxy.stop)
        places = [Places() for _ in range(3)]
        self.peers = "printf '%s\\n' " + " ".join(
            f"127.0.0.1:{each.gossip}" for each in places
        )
        self.script = tls.directory / "peers.sh"
        self.discover(self.peers)
        self.nodes = self.cluster(
            tls=tls,
            evictAfter="5m",
            discovery={
                "type": "exec",
                "command": ["/bin/sh", str(self.script)],
                "interval": "1s",
            },
            snapshot={
                "file": f"s3://{self.bucket}/soak/",
                "s3": {**self.server.keys(), "endpoint": self.proxy.endpoint},
                "interval": "1s",
                "retention": {"last": 5, "hourly": 0, "daily": 0},
                "drill": {"interval": "1s", "delay": "1s"},
            },
        )
        self.nodes.variables = CREDENTIALS
        self.nodes.found_at(*places)
        self.nodes.write(self.nodes["n1"])
        context = trusting(tls.directory / "ca.crt")
        context.load_cert_chain(tls.directory / "leaf.crt", tls.directory / "leaf.key")
        self.gateway = Gateway(places[0].client, tls=context)
        self.addCleanup(self.gateway.close)
        self.began = time.perf_counter()
        self.lines, self.sampled_at = self.log_lines(), self.began

    def test_flat(self) -> None:
        """Memory, descriptors, threads, files, objects and the log's rate stay flat."""
        processes = [each.running.pid for each in self.nodes.running()]
        samples: list[Sample] = []
        try:
            for minute in range(1, MINUTES + 1):
                self.faults()
                self.recover()
                if minute % MERGED_EVERY == 0:
                    self.await_merge()
                samples.append(self.sample(self.began + 60 * minute))
                if minute >= MERGED_EVERY and samples[-1]["second"] >= 60 * MINUTES:
                    break
        finally:
            if samples:
                print(f"\n{table(samples)}", flush=True)  # noqa: T201 - the result
        self.assertEqual(self.problems(samples), [])
        self.assertEqual([e.running.pid for e in self.nodes.running()], processes)
        self.nodes.check(*self.nodes.running())
        for each in self.nodes.running():
            self.assertNotIn("Traceback", each.log())
        self.assertEqual(self.count("drill", "failures"), 0)

    def problems(self, samples: Sequence[Sample]) -> list[str]:
        """A line for each figure that has grown, and for each drill that has failed."""
        found = growth(samples, ALLOWED)
        last_third = samples[-(len(samples) // 3) :]
        threads = median(each["own threads"] for each in last_third)
        if threads > MOST_OWN_THREADS:
            found.append(f"{threads:.0f} threads stay")
        for each in self.nodes.running():
            found += re.findall("drill failed.*", each.log())
        return found

    def faults(self) -> None:
        """The store hangs, refuses and loses answers; discovery fails meanwhile."""
        over = Event()
        self.addCleanup(over.set)

        def hang(asked: Any) -> None:  # noqa: ANN401 - the proxy's own
            over.wait()
            asked.close_connection = True

        self.disturb([hang], "echo no route >&2; exit 1", 14)
        over.set()
        self.disturb([refuse(503, "SlowDown")], "echo '{not a peer'", 8)
        self.disturb([lose_answer, forward, cut, forward], "sleep 60", 6)
        self.proxy.faults = {}
        self.discover(self.peers)

    def disturb(self, faults: Sequence[Fault], script: str, seconds: int) -> None:
        """Write for so long, while the store has these faults in turn."""
        self.proxy.faults = {kind: cycle(faults) for kind in KINDS}
        self.discover(script)
        for _ in range(seconds):
            self.write()
            time.sleep(1)

    def discover(self, script: str) -> None:
        """Let discovery run this script from now on."""
        written = self.script.with_suffix(".new")
        written.write_text(script)
        written.replace(self.script)

    def write(self) -> None:
        """Change a key, so that a snapshot is due."""
        with contextlib.suppress(GatewayError):  # a busy machine has elections
            self.gateway.put("soak", str(time.perf_counter()))

    def recover(self) -> None:
        """Wait until a drill has passed, and no node warns of what has ended."""
        before = self.count("drill", "passed")

        def recovered() -> bool:
            self.write()
            return self.count("drill", "passed") > before and not self.warnings()

        until("the cluster has recovered", recovered, FORMING, 1.0)

    def await_merge(self) -> None:
        """Wait until the log has at most one object for each minute that has ended."""
        this_minute = wall_clock().replace(second=0, microsecond=0)

        def merged() -> bool:
            self.write()
            log = [LogName.parse(e) for e in self.names() if "/changes/" in e]
            minutes = [each.ended_at.replace(second=0) for each in log]
            ended = [each for each in minutes if each < this_minute]
            return bool(ended) and len(ended) == len(set(ended))

        until("the change log is merged", merged, scaled(3 * UPKEEP_SECONDS), 1.0)

    def warnings(self) -> list[str]:
        """The warnings of all nodes about the store and discovery."""
        words = ("snapshot", "heartbeat", "drill", "discovery")
        return [
            line
            for view in self.views()
            for line in view["warnings"]
            if any(word in line for word in words)
        ]

    def views(self) -> list[dict[str, Any]]:
        """The status of each node."""
        return [until(f"{each.name} tells", each.view) for each in self.nodes.running()]

    def count(self, *path: str) -> int:
        """The sum of a counter in the status of snapshots."""
        found = [view["snapshots"] for view in self.views()]
        for name in path:
            found = [each[name] for each in found]
        return sum(found)

    def log_lines(self) -> int:
        """How many lines all nodes have logged."""
        return sum(each.log().count("\n") for each in self.nodes.running())

    def sample(self, end: float) -> Sample:
        """The least of each figure until this time: a drill needs more for a moment."""
        seen: list[Sample] = []
        while len(seen) < 5 or time.perf_counter() < end:
            self.write()
            usage = [_usage(each) for each in self.nodes.running()]
            sums = {name: sum(each[name] for each in usage) for name in usage[0]}
            seen.append({**sums, **self.objects()})
            time.sleep(1)
        now, lines = time.perf_counter(), self.log_lines()
        rate = (lines - self.lines) * 3600 / (now - self.sampled_at)
        self.lines, self.sampled_at = lines, now
        return {
            "second": now - self.began,
            **{name: min(each[name] for each in seen) for name in seen[0]},
            "log lines/h": rate,
            "snapshots": self.count("taken"),
            "drills": self.count("drill", "passed"),
        }

    def names(self) -> set[str]:
        """The objects in the store."""
        client: Any = self.server.client()
        listed = client.list_objects_v2(Bucket=self.bucket).get("Contents", ())
        client.close()
        return {each["Key"].removeprefix("soak/") for each in listed}

    def objects(self) -> Sample:
        """Count objects. Retention leaves a snapshot without a manifest for a day."""
        names = self.names()
        unfinished = sum(
            name.endswith(".snap") and f"{name[:-5]}.json" not in names
            for name in names
        )
        log = sum("/changes/" in name for name in names)
        others = len(names) - unfinished - log
        return {"objects": others, "unfinished": unfinished, "log": log}


def _usage(node: Node) -> Sample:
    """What a node's e2d holds now."""
    pid = node.running.pid
    process = Path(f"/proc/{pid}")
    threads = []
    for each in (process / "task").iterdir():
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):  # it has ended
            threads.append((each / "comm").read_text().strip())
    return {
        "kB": resident_bytes(pid) / 1000,
        "descriptors": len(os.listdir(process / "fd")),
        "threads": len(threads),
        "own threads": len(threads) - threads.count("event_engine"),
        "files": sum(len(names) for _, _, names in os.walk(node.root)),
    }
