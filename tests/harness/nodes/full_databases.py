"""Clusters whose database is easy to fill."""

import contextlib
import itertools
import json
import threading
from uuid import uuid4

from tests.harness.clients.load import Gateway, GatewayError
from tests.harness.nodes.clusters import FORMING
from tests.harness.snapshots.restores import RestoreTestCase, command
from tests.harness.watching import until

VALUE = "x" * 500_000


class FullTestCase(RestoreTestCase):
    """Clusters with a small quota."""

    def small(self, etcd, count, quota="16MiB", **keys):
        """Start one."""
        alone = {"requiredClusterSize": 1, "discovery": None} if count == 1 else {}
        cluster = self.cluster(line=etcd, **alone, **keys)
        nodes = [cluster.add("n1")] if count == 1 else cluster.prepare(count)
        for node in nodes:
            node.configure(etcd={**node.keys["etcd"], "quotaBackendBytes": quota})
            node.start()
        cluster.await_voters(*(each.name for each in nodes))
        self.gateway, self._leader = Gateway(nodes[0].client), cluster.leader
        self.addCleanup(self.gateway.close)
        return cluster, nodes

    def add_keys(self, prefix="large/", size=800) -> None:
        """
        Write 400 kB of new keys. etcd's sizes change only at its next commit.

        Values of many pages leave gaps in the file, and these count for the quota.
        """
        before = self.sizes()
        for _ in range(400_000 // size):
            self.gateway.put(f"{prefix}{uuid4()}", VALUE[:size])
        until("etcd has committed them", lambda: self.sizes() != before)

    def fill(self) -> None:
        """Overwrite a key until etcd refuses, in a pause: else e2d may be in time."""
        coordinator = self._leader()
        command(coordinator, "pause")
        with self.assertRaises(GatewayError) as caught:
            for _ in range(500):
                self.gateway.put("large", VALUE)
        self.assertIn("space exceeded", str(caught.exception))
        command(coordinator, "resume")

    def fill_until(self, words, *nodes, name="large/{}") -> None:
        """Write until a node warns with these words. The first repair may succeed."""
        numbers = itertools.count()

        def warned() -> bool:
            with contextlib.suppress(GatewayError):
                for _ in range(500):
                    self.gateway.put(name.format(next(numbers)), VALUE)
            return any(words in str(each.status()["warnings"]) for each in nodes)

        until(f"a node says {words!r}", warned, 3 * FORMING, 0.5)

    def await_writes(self) -> None:
        """Wait until a write is accepted."""

        def written() -> bool:
            with contextlib.suppress(GatewayError):
                self.gateway.put("small", "x")
                return True
            return False

        until("writes go on", written, FORMING, 0.5)

    def repeat(self, node, request, pause) -> None:
        """Make a request again and again, whatever the answer, until the test ends."""
        stop, gateway = threading.Event(), Gateway(node.client)

        def run() -> None:
            while not stop.wait(pause):
                with contextlib.suppress(GatewayError):
                    request(gateway)
            gateway.close()

        thread = threading.Thread(target=run, daemon=True)
        thread.start()
        self.addCleanup(thread.join)
        self.addCleanup(stop.set)

    def fragment(self, node, *, kept, size) -> None:
        """Write so many bytes, and make the file so large with keys that are gone."""
        value, numbers, before = VALUE[:100_000], itertools.count(), self.sizes()[1]
        for _ in range(kept // len(value)):
            self.gateway.put(f"kept/{next(numbers)}", value)
        while self.sizes()[0] < size:
            self.gateway.put(f"deleted/{next(numbers)}", value)
        answer = json.loads(node.ctl("del", "--prefix", "deleted/", "-w", "json"))
        node.ctl("compact", "--physical", str(answer["header"]["revision"]))

        def freed() -> bool:  # etcd counts the pages as free only after a later commit
            self.gateway.put("small", "x")
            return self.sizes()[1] < 1.2 * (before + kept)

        until("the pages are free", freed)

    def sizes(self) -> tuple[int, int]:
        """The first node's database file, and how much of it is in use."""
        status = self.gateway.call("/v3/maintenance/status")
        return int(status["dbSize"]), int(status["dbSizeInUse"])
