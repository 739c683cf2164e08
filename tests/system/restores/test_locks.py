"""A restore waits for the holders of short locks, and names the long ones."""

from __future__ import annotations

import json
import re
import shlex
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager
from urllib.request import ProxyHandler, Request, build_opener

from e2d.model.codes import Code
from tests.harness.nodes.cluster_node import Node
from tests.harness.nodes.releases import PREVIOUS, install
from tests.harness.snapshots.restores import (
    RestoreTestCase,
    await_code,
    command,
    lose,
    newest_version,
    save,
    start,
)
from tests.harness.snapshots.steady_writes import meanwhile
from tests.harness.watching import until
from tests.options import long


def take_lock(node: Node, ttl: int) -> str:
    """Write a lock's key as etcd's recipe does, and return it."""
    lease = json.loads(node.ctl("lease", "grant", str(ttl), "-w", "json"))["ID"]
    node.ctl("put", f"lock/{lease:x}", "", f"--lease={lease:x}")
    return f"lock/{lease:x}"


def holding_lock(node: Node, ttl: int) -> AbstractContextManager[None]:
    """Take a lock, and renew its lease meanwhile, however slow the machine is."""
    lease = take_lock(node, ttl).removeprefix("lock/")
    return meanwhile(lambda: node.ctl("lease", "keep-alive", "--once", lease), 1)


class LongLockTests(RestoreTestCase):
    """One node."""

    def test_named_until_freed(self) -> None:
        """A further restore names the lock again, and the printed command frees it."""
        cluster = self.backed_up(requiredClusterSize=1, discovery=None)
        (node,) = cluster.prepare(1)
        start(node)
        cluster.await_voters(node.name)
        key = take_lock(node, 86400)
        for _ in range(2):
            save(cluster, node)
            done = command(node, "snapshot", "restore", newest_version(node), "--yes")
            self.assertIn(f"{key} stays blocked for up to 1 d", done.out)
            self.assertNotIn("starts etcd after", node.log())
        self.assertIn(key, node.e2d("status", "--full").out)
        for path in ("/", "/status", "/decisions", "/events", "/metrics", "/readyz"):
            url = f"http://127.0.0.1:{node.api}{path}"
            request = Request(url, headers={"Accept": "text/html"})
            with build_opener(ProxyHandler({})).open(request) as answer:
                body = answer.read().decode()
            self.assertNotIn(key, body, path)
            if path in {"/", "/status"}:
                self.assertRegex(body, '"key": null|lease revoke')
        (words,) = re.findall("`e2d (etcdctl [^`]*)`", done.out)
        freed = node.run(*node.program, *shlex.split(words))
        self.assertEqual((freed.code, node.ctl("get", key).strip()), (0, ""), freed)
        until("it is not named", lambda: key not in node.e2d("status", "--full").out)


@long
class ShortLockTests(RestoreTestCase):
    """Three nodes, of which two have e2d 1.5."""

    def test_longest_wait(self) -> None:
        """A lease that only the old cluster has counts, and no node loses patience."""
        cluster = self.backed_up(
            snapshot={**self.directory(), "retention": {"last": 500}}
        )
        new, *old = nodes = cluster.prepare(3)
        for node in old:
            install(node, PREVIOUS)
        start(*nodes)
        cluster.await_voters(*cluster.nodes)
        save(cluster, new)
        version = newest_version(new)
        take_lock(new, 60)
        done = command(new, "snapshot", "restore", version, "--yes")
        self.assertIn("starts etcd after 66 s", done.err)
        self.assertRegex(done.err, r"\(2\d s left\)")
        self.assertIn("generation 2: etcd serves", done.out)
        cluster.await_voters(*cluster.nodes)
        cluster.check_logs()


@long
class RestartTests(RestoreTestCase):
    """Three nodes."""

    def test_restorer_restarts(self) -> None:
        """During the wait, its peers wait for it, and ask for no choice."""
        cluster = self.backed_up()
        restorer, *peers = nodes = cluster.prepare(3)
        start(*nodes)
        cluster.await_voters(*cluster.nodes)
        with holding_lock(restorer, 20):
            save(cluster, restorer)
            words = ("snapshot", "restore", newest_version(restorer), "--yes")
        with ThreadPoolExecutor() as pool:
            pool.submit(restorer.e2d, *words)
            for peer in peers:
                await_code(peer, Code.RESTORING.value, "revoked leases")
            restorer.stop()
        for peer in peers:
            await_code(peer, Code.RESTORING.value, "which has the restored data")
        start(restorer)
        cluster.await_voters(*cluster.nodes)
        self.assertLess(restorer.log().count(" s left)"), 5)
        for peer in peers:
            self.assertNotIn("E2D-H25", peer.log())


class WithoutDaemonTests(RestoreTestCase):
    """One node, on which e2d does not run during the restore."""

    def test_next_start_waits(self) -> None:
        """The command installs the data, and the daemon waits before it starts etcd."""
        cluster = self.backed_up(requiredClusterSize=1, discovery=None)
        (node,) = cluster.prepare(1)
        start(node)
        cluster.await_voters(node.name)
        with holding_lock(node, 15):
            command(node, "snapshot", "save")
            version = newest_version(node)
        lose(node)
        command(node, "snapshot", "restore", version, "--now", "--yes")
        start(node)
        cluster.await_voters(node.name)
        self.assertRegex(node.log(), r"(?s)starts etcd after \d+ s.*closed to clients")
