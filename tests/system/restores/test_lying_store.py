"""Empty nodes ask an S3 store whose answers are old, incomplete or cut off."""

from __future__ import annotations

from itertools import repeat
from typing import Any

from tests.harness.manual.advice import change, code_of
from tests.harness.nodes.clusters import FORMING, POLL, Cluster
from tests.harness.snapshots.restores import (
    RestoreTestCase,
    lose,
    newest_version,
    save,
    start,
)
from tests.harness.stores.s3_proxy import FaultyProxy, cut, only_for, refuse, unlist
from tests.harness.stores.s3_server import CREDENTIALS
from tests.harness.watching import until
from tests.options import long


@long
class LyingStoreTests(RestoreTestCase):
    """No empty or older cluster is made, and the true answer is restored."""

    def behind_proxy(self) -> tuple[dict[str, Any], FaultyProxy]:
        """The section ``snapshot`` for a new bucket, and the proxy in front of it."""
        snapshot = self.bucket()
        proxy = FaultyProxy.to(snapshot["s3"]["endpoint"])
        self.addCleanup(proxy.stop)
        snapshot["s3"]["endpoint"] = proxy.endpoint
        return snapshot, proxy

    def lied_to(self, size: int) -> None:
        """New nodes meet each lie, and the last ones then get the truth."""
        snapshot, proxy = self.behind_proxy()
        alone = {"discovery": None} if size == 1 else {}
        cluster = self.backed_up(snapshot=snapshot, requiredClusterSize=size, **alone)
        cluster.variables = CREDENTIALS
        nodes = cluster.found(size)
        for _ in range(2):
            save(cluster, nodes[0])
        written = proxy.seen.count("write")
        until("a heartbeat names it", lambda: proxy.seen.count("write") > written + 2)
        newest = newest_version(nodes[0])
        missing = refuse(404, "NoSuchKey")
        lies = [
            ("list", unlist(newest), "E2D-H23"),
            ("list", unlist(f"{newest}|head"), "E2D-H23"),
            ("list", unlist(r"\.snap"), "E2D-H23"),
            ("list", unlist("/[0-9a-f]{16}/"), "E2D-H23"),
            ("list", cut, "E2D-H07"),
            ("read", only_for(f"{newest}.snap", missing), "E2D-H24"),
            ("read", only_for(f"{newest}.snap", cut), "E2D-H24"),
            ("list", unlist(""), "E2D-H23"),
        ]
        for kind, lie, code in lies:
            lose(*nodes)
            proxy.faults = {kind: repeat(lie)}
            start(*nodes)
            self.assert_held(cluster, code)
        proxy.faults = {}
        self.assert_restored(cluster, *nodes)

    def assert_held(self, cluster: Cluster, code: str) -> None:
        """A node calls for a person with this code, and none gets data."""
        nodes = cluster.running()
        until(f"one says {code}", lambda: code in map(code_of, nodes), FORMING, POLL)
        cluster.await_looks(3, *nodes)
        self.assertEqual([n.name for n in nodes if (n.data / "member").exists()], [])

    def test_one(self) -> None:
        """A single node."""
        self.lied_to(1)

    def test_three(self) -> None:
        """Three nodes."""
        self.lied_to(3)

    def test_store_added_later(self) -> None:
        """An empty listing is found out, though no founding has claimed the store."""
        snapshot, proxy = self.behind_proxy()
        cluster = self.cluster(requiredClusterSize=1, discovery=None)
        cluster.variables = CREDENTIALS
        (node,) = cluster.found(1)
        change(node, snapshot=snapshot)
        node.wait_ready()
        for _ in range(2):
            save(cluster, node)
        lose(node)
        proxy.faults = {"list": repeat(unlist(""))}
        node.start()
        self.assert_held(cluster, "E2D-H23")
