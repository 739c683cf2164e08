"""Nodes with ``etcd.auth.enable``, and a client that never logs in."""

from __future__ import annotations

import threading
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

from tests.harness.clients.load import Gateway, GatewayError
from tests.harness.etcd.etcds import EtcdLine
from tests.harness.nodes.cluster_node import Node, Tls
from tests.harness.nodes.clusters import FORMING, Cluster
from tests.harness.snapshots.restores import (
    RestoreTestCase,
    age_heartbeats,
    lose,
    save,
    start,
)
from tests.harness.watching import until

AS_ROOT = "--user=root:secret"


@contextmanager
def never_answered(*nodes: Node) -> Iterator[None]:
    """Keep reading without a login. No node answers, and each refuses in the end."""
    answers: list[object] = []
    refusing: set[str] = set()
    over = threading.Event()

    def read(node: Node) -> None:
        while not over.wait(0.01):
            try:
                answers.append(_read(node))
            except GatewayError as error:
                if any(w in str(error) for w in ("name is empty", "permission denied")):
                    refusing.add(node.name)

    threads = [threading.Thread(target=read, args=(each,)) for each in nodes]
    for each in threads:
        each.start()
    try:
        yield
        until("all refuse", lambda: answers or len(refusing) == len(nodes))
    finally:
        over.set()
        for each in threads:
            each.join()
    assert not answers, answers[0]


def _read(node: Node) -> object:
    if node.options == (AS_ROOT,):
        with closing(Gateway(node.client, 2.0)) as gateway:
            return gateway.call("/v3/kv/range", key="YQ==", serializable=True)
    # With TLS, the client has a valid certificate whose name is no user.
    done = node.etcdctl("--user=", "--command-timeout=300ms", "get", "a")
    if done.code:
        raise GatewayError(done.err)
    return done


class DeclaredAuthCase(RestoreTestCase):
    """Makes nodes with the two keys."""

    def setUp(self) -> None:
        """Write root's password, with a newline."""
        super().setUp()
        self.password = Path(self.mktemp()).absolute()
        self.password.write_text("secret\n")
        self.password.chmod(0o600)

    def declare(self, *nodes: Node, **more: str) -> None:
        """Set the keys, and let the test's etcdctl log in."""
        auth = {"enable": True, "rootPasswordFile": str(self.password), **more}
        for node in nodes:
            node.configure(etcd={**node.keys.get("etcd", {}), "auth": auth})
            node.options = (*node.options, AS_ROOT)

    def single(self, line: EtcdLine | None = None, **more: str) -> tuple[Cluster, Node]:
        """A node that has never run."""
        cluster = self.backed_up(line, requiredClusterSize=1, discovery=None)
        node = cluster.add("n1")
        self.declare(node, **more)
        return cluster, node

    def three(self, line: EtcdLine | None, tls: Tls | None) -> None:
        """Create a cluster, lose all its disks, and let two join the restored one."""
        cluster = self.backed_up(line, tls)
        nodes = cluster.prepare(3)
        self.declare(*nodes)
        with never_answered(*nodes):
            start(*nodes)
            for node in nodes:
                until("it is open", node.ready, FORMING)
            save(cluster, nodes[0])
            cluster.check_logs()
        lose(*nodes)
        age_heartbeats(self.store)
        with never_answered(*nodes):
            start(*nodes)
            self.assert_restored(cluster, *nodes)
