"""Nodes that own neither their volumes nor their CA's files, as in Kubernetes."""

from __future__ import annotations

import shutil
import socket

from tests.harness.machines.other_user import open_to_nobody
from tests.harness.machines.pods import UID, new_ca, project, put_in_pod
from tests.harness.nodes.certificates import await_warning, start
from tests.harness.nodes.cluster_node import Node
from tests.harness.nodes.clusters import FORMING
from tests.harness.nodes.daemon import E2D
from tests.harness.snapshots.restores import RestoreTestCase, newest_version
from tests.harness.watching import is_running, until
from tests.options import long, slow


def _run(node: Node, *words: str) -> str:
    """Run a command inside the pod, as ``kubectl exec`` does."""
    done = node.e2d(*words)
    assert done.code == 0, done
    return done.out + done.err


def _await_exits(pids: list[int]) -> None:
    until("each etcd was restarted", lambda: not any(map(is_running, pids)), FORMING)


def _await_gossip(nodes: list[Node]) -> None:
    def ranks() -> list[str]:
        return [other["rank"] for node in nodes for other in node.ring().values()]

    until("all hear each other", lambda: ranks() == ["alive"] * len(nodes) ** 2)


class PodTests(RestoreTestCase):
    """The user has no name, and the CA is in a flat Secret."""

    def pods(self, count: int) -> list[Node]:
        """Start a cluster, and write to it."""
        self.ring = self.cluster(requiredClusterSize=count)
        nodes = self.ring.prepare(count)
        self.volume = nodes[0].root / "store"
        self.ca = new_ca(nodes[0])
        for node in nodes:
            put_in_pod(node, self.volume)
            project(node.root / "secret", self.ca)
            node.configure(
                gossip={"profile": "local"},
                unsafeNoFsync=None,
                acknowledged=["E2D-W33 only the CA's key"],
            )
            if count == 1:
                node.configure(discovery=None)
            node.options = (
                f"--cacert={node.root}/secret/ca.crt",
                f"--cert={node.data}/e2d/pki/client.crt",
                f"--key={node.data}/e2d/pki/client.key",
            )
        start(self.ring)
        self.ring.write(nodes[0])
        return nodes

    def assert_closed(self, node: Node) -> None:
        """Other users can reach nothing in the volumes."""
        files = [*node.data.rglob("*"), *self.volume.rglob("*")]
        self.assertEqual(open_to_nobody(files), set())

    @slow
    def test_one(self) -> None:
        """It serves and backs up without a warning, and restores a lost volume."""
        (node,) = self.pods(1)
        for port in (node.client, node.peer, node.api, node.places.gossip) * 30:
            socket.create_connection(("127.0.0.1", port)).close()
        _run(node, "snapshot", "save")
        _run(node, "snapshot", "verify", "--drill")
        self.assertIn("e2d/pki/peer.crt", _run(node, "certs", "show"))
        refused = node.e2d("certs", "rotate", "trust", "--yes")
        self.assertIn("(2) exchange caKey and other-ca.key", refused.err)
        self.ring.await_looks(2, node)
        self.assertEqual(node.status()["warnings"], [])
        self.assert_closed(node)

        node.stop()
        shutil.rmtree(node.data)
        put_in_pod(node, self.volume)
        start(self.ring)
        self.ring.check(node)
        self.assert_closed(node)

    @long
    def test_other_users(self) -> None:
        """Root's commands leave nothing that e2d can't use, and the UID may change."""
        (node,) = self.pods(1)
        for words in (("snapshot", "save"), ("certs", "generate", "all")):
            done = node.run(*E2D, *words, "-c", str(node.config))
            self.assertEqual(done.code, 0, done)
        node.stop()
        files = [*node.data.rglob("*"), *self.volume.rglob("*")]
        self.assertEqual({file.stat().st_uid for file in files}, {UID})
        self.assertFalse((node.root / "secret/peer.crt").exists())

        put_in_pod(node, self.volume, UID + 1)
        start(self.ring)
        self.ring.write(node)
        _run(node, "config", "check")
        _run(node, "snapshot", "save")
        _run(node, "snapshot", "verify", "--drill")
        self.assertEqual(node.status()["warnings"], [])
        _run(node, "snapshot", "restore", newest_version(node), "--yes")
        node.wait_ready()
        self.ring.check(node)
        self.assert_closed(node)

    @long
    def test_rotation(self) -> None:
        """The manual's steps change the CA of a serving cluster; old backups open."""
        nodes = self.pods(3)
        old, new = self.ca, new_ca(nodes[0])
        _run(nodes[0], "snapshot", "save")
        backup = newest_version(nodes[0])
        both = {"ca.crt": old["ca.crt"] + new["ca.crt"]}
        trust = {**old, **both, "other-ca.key": new["ca.key"]}
        drop = {**new, "other-ca.key": old["ca.key"]}
        issue = drop | both
        for secret in (trust, issue, drop):
            etcds = [node.etcd_pid() for node in nodes]
            for node in nodes:
                project(node.root / "secret", secret)
            if secret is issue:
                await_warning(nodes[0], "restart each e2d in turn")
            else:
                _await_exits(etcds)
                self.ring.await_voters(*self.ring.nodes)
            for node in nodes:
                node.stop()
                put_in_pod(node, self.volume)
                node.serve()
                self.ring.await_voters(*self.ring.nodes)
                _await_gossip(nodes)
                self.ring.write(node, 1)
        self.ring.check(*nodes)
        _run(nodes[1], "snapshot", "verify", backup)
