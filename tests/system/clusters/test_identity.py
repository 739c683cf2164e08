"""Real nodes keep their identity when etcd's own tools change ``/.e2d/``."""

from __future__ import annotations

import json
import shutil

from e2d.archive.names import ClusterFolder
from e2d.cluster.etcd_keys import encode_lineage
from e2d.etcd.data.records import read_identity
from tests.harness.nodes.cluster_node import Node
from tests.harness.nodes.clusters import FORMING, POLL
from tests.harness.snapshots.restores import (
    RestoreTestCase,
    await_code,
    command,
    lose,
    save,
    start,
)
from tests.harness.watching import until
from tests.options import long

KEY = "/.e2d/lineage"
FOREIGN = encode_lineage("f" * 16, 7).decode()


def await_identity(node: Node, generation: int) -> ClusterFolder:
    """The identity on a node's disk, once etcd has the same in this generation."""

    def agreed() -> ClusterFolder | None:
        own = read_identity(str(node.data / "e2d"))
        if own is None or own.generation != generation:
            return None
        value = encode_lineage(own.lineage, generation).decode()
        return own if node.all(KEY) == {KEY: value} else None

    return until(f"{node.name} and etcd agree", agreed, FORMING, POLL)


@long
class IdentityTests(RestoreTestCase):
    """The disks are the authority."""

    def assert_backed_up(self, node: Node, own: ClusterFolder) -> None:
        """The newest snapshot is in this folder."""
        newest = json.loads(node.all("/.e2d/snapshot")["/.e2d/snapshot"])
        self.assertTrue(newest["name"].startswith(f"{own}/"), newest)

    def test_deleted_and_overwritten(self) -> None:
        """The record is written again in generation 2, also across restarts."""
        cluster = self.backed_up()
        cluster.found()
        first, _, last = nodes = cluster.running()
        save(cluster, first)
        lose(*nodes)
        start(*nodes)
        self.assert_restored(cluster, *nodes)
        (own,) = {await_identity(each, 2) for each in nodes}

        first.ctl("del", "--prefix", "/.e2d/")
        self.assertEqual(await_identity(first, 2), own)

        for each in nodes:
            each.kill()
        first.ctl("put", KEY, FOREIGN)
        refused = command(first, "snapshot", "save", code=1)
        self.assertIn("overwritten", refused.err)
        start(*nodes[:2])
        self.assertEqual(await_identity(first, 2), own)
        last.start()
        for each in nodes:
            await_code(each, None)
        save(cluster, first)
        self.assert_backed_up(first, own)

    def test_restored_by_etcdutl(self) -> None:
        """
        A new cluster ID takes the snapshot's lineage. The same ID again looks like a
        rolled-back disk, and keeps its lineage once an operator has chosen it.
        """
        cluster, node = self.alone()
        first = await_identity(node, 1)
        saved = str(node.root / "saved.db")
        node.ctl("snapshot", "save", saved)
        for generation in (2, 3):
            (member,) = json.loads(node.ctl("member", "list", "-w", "json"))["members"]
            (url,) = member["peerURLs"]
            node.stop()
            done = node.run(
                *(node.etcd.binary("etcdutl"), "snapshot", "restore", saved),
                *(f"--data-dir={node.root}/restored{generation}", "--name=n1"),
                f"--initial-cluster=n1={url}",
                f"--initial-advertise-peer-urls={url}",
            )
            self.assertEqual(done.code, 0, done.err)
            shutil.rmtree(node.data / "member")
            (node.root / f"restored{generation}/member").rename(node.data / "member")
            node.start()
            if generation == 3:
                await_code(node, "E2D-H19")
                command(node, "recover", "--keep", "n1", "--yes")
            node.wait_ready()
            own = await_identity(node, generation)
            self.assertEqual(own.lineage, first.lineage)
            self.assertNotEqual(own.cluster_id, first.cluster_id)
            for _ in range(3):
                save(cluster, node)
            self.assert_backed_up(node, own)
