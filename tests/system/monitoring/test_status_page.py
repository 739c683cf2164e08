"""
The status page of real clusters, in Chromium.

With ``E2D_PICTURES=DIRECTORY``, each state is saved there as four pictures.
"""

import contextlib
import http.client
import itertools
import signal
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Thread

from tests.harness.clients.load import GatewayError
from tests.harness.nodes.clusters import RESEATING
from tests.harness.nodes.full_databases import VALUE, FullTestCase
from tests.harness.snapshots.restores import command, lose, start
from tests.harness.stores.s3_proxy import FaultyProxy, forward, hang, only_for, refuse
from tests.harness.stores.s3_server import CREDENTIALS
from tests.harness.watching import until
from tests.options import long
from tests.system.monitoring.pages import BrowserCase

LOGGED = {"interval": "1h", "continuous": {"enabled": True}}


class PageCase(BrowserCase, FullTestCase):
    """Each test has a browser from its beginning."""

    def setUp(self):
        """Start it."""
        super().setUp()
        self.start_browser()


@long
class StateTests(PageCase):
    """Each state that an operator may be woken for."""

    def on_s3(self):
        """Three nodes with TLS, whose store is behind ``self.proxy``."""
        snapshot = {**self.bucket(), **LOGGED, "drill": {"delay": "10s"}}
        self.proxy = FaultyProxy.to(snapshot["s3"]["endpoint"])
        self.addCleanup(self.proxy.stop)
        snapshot["s3"]["endpoint"] = self.proxy.endpoint
        cluster = self.backed_up(tls=self.tls(), snapshot=snapshot, unsafeNoFsync=None)
        cluster.variables = CREDENTIALS
        cluster.write(cluster.found()[0])
        return cluster

    def test_members_lost(self):
        """Healthy, the leader killed, no quorum, and a daemon that hangs."""
        cluster = self.on_s3()
        leader, viewed, other = cluster.leader_first()
        self.look_at(viewed)
        self.sees("#backups", "every revision from", "until now", "you would lose")
        self.sees("#backups", "a trial restore passed")
        self.sees("#backups", "Encrypted no")
        self.sees("#certificates", "CA", other.name, "left")
        self.sees("h1", "The cluster is healthy")
        self.examine("healthy")
        leader.crash()
        self.sees("h1", f"{leader.name} is down")
        self.sees("#members", "leader", "unreachable")
        for node in (other, viewed):
            self.look_at(node)
            self.sees("#verdict", "Runbook E2D-W85")
        self.sees("#history", "/s", " ms", "peak")
        self.examine("leader-killed")
        other.crash()
        self.sees("h1", "This node has no quorum")
        self.sees("#members", "1 of 3 voters")
        self.sees("#backups", "not known", "every revision from", "Encrypted no")
        self.sees("#events", "has lost the quorum")
        self.sees("#findings", "first shows what is missing")
        self.browser.click(".command button")
        self.assertRegex(self.browser.clipboard(), r"\Ae2d recover --socket \S+\Z")
        self.examine("no-quorum")
        viewed.send(signal.SIGSTOP)
        self.sees("#lost", "e2d does not answer.")
        self.examine("daemon-lost")
        viewed.send(signal.SIGCONT)
        until("the page has its daemon back", lambda: not self.browser.text("#lost"))

    def test_store_failing(self):
        """The leader does not write the backups, and its page shows why they fail."""
        cluster = self.on_s3()
        leader = cluster.leader()
        self.look_at(leader)
        self.sees("#backups", "every revision from", "until now")
        self.proxy.otherwise = refuse(403, "AccessDenied", "Access Denied")
        cluster.write(leader)
        self.sees("h1", "the backups need attention")
        self.sees("#findings", "E2D-W38", "Access Denied")
        self.sees("#backups", "nothing has been stored since", "Cannot list the store")
        self.examine("store-failing")
        self.proxy.otherwise = forward
        self.sees("h1", "The cluster is healthy")
        until(
            "the hole is closed", lambda: "Hole:" not in self.browser.text("#backups")
        )

    def test_store_emptied(self):
        """The page and the status promise nothing once the page lists nothing."""
        snapshot = {
            **self.directory(),
            "interval": "1h",
            "continuous": {"enabled": False},
        }
        _cluster, (node,) = self.small(None, 1, snapshot=snapshot)
        self.look_at(node)
        self.sees("#backups", "you would lose", "snapshot")
        for path in Path(snapshot["file"].removeprefix("file://")).rglob("*.snap"):
            path.unlink()
        self.sees("#backups", "nothing")
        self.assertNotIn("you would lose", self.browser.text("#backups"))
        self.sees("#backups", "would not be restored automatically")
        self.assertIsNone(node.status()["snapshots"]["loss_seconds"])
        self.examine("emptied")

    def test_nearly_full(self):
        """First nearly full, then full."""
        _cluster, nodes = self.small(None, 3, snapshot={**self.directory(), **LOGGED})
        self.look_at(nodes[0])
        while self.sizes()[1] < 0.85 * 16 * 2**20:
            self.add_keys("secret-prefix/")
        self.sees("h1", "the database may run out of room", seconds=RESEATING)
        self.sees("#findings", "E2D-W47", "e2d keys top")
        self.examine("nearly-full")
        numbers = itertools.count()

        def keys_are_named():
            with contextlib.suppress(GatewayError):
                for _ in range(100):
                    self.gateway.put(f"secret-prefix/{next(numbers)}", VALUE)
            return any(
                "are secret-prefix" in each.e2d("status", "--full").out
                for each in nodes
            )

        until("the control socket names the keys", keys_are_named, RESEATING, 2)
        for node in nodes:
            self.look_at(node)
            self.sees("h1", "The database is full")
            source = self.browser.run("return document.documentElement.outerHTML")
            self.assertNotIn("secret-prefix", source)
        self.examine("full")

    def test_restoring(self):
        """Each node shows the restore, and later the hole that the loss has left."""
        cluster = self.on_s3()
        nodes = cluster.running()
        self.look_at(nodes[0])
        self.sees("#backups", "every revision from", "until now")
        lose(*nodes)
        self.proxy.otherwise = only_for(".snap", hang)
        start(*nodes)
        for node in nodes:
            self.look_at(node)
            self.sees("h1", "being restored", seconds=RESEATING)
            self.sees("#jobs", "restore")
        self.examine("restoring")
        self.proxy.otherwise = forward
        self.proxy.over.set()
        self.sees("h1", "The cluster is healthy", seconds=RESEATING)
        self.sees("#backups", "when the cluster was restored")
        self.examine("restored")


class _SubPath(BaseHTTPRequestHandler):
    """A reverse proxy that has the page at ``/ops/etcd``, and nothing else."""

    def do_GET(self):
        self.server.paths.append(self.path)
        behind = http.client.HTTPConnection("127.0.0.1", self.server.behind)
        with contextlib.closing(behind):
            try:
                behind.request("GET", "/", headers={"Accept": self.headers["Accept"]})
                answer = behind.getresponse()
            except OSError:
                self.send_error(502)
                return
            self.send_response(answer.status)
            for name, value in answer.getheaders():
                self.send_header(name, value)
            self.end_headers()
            self.wfile.write(answer.read())

    def log_message(self, *_):
        """Be quiet."""


@long
class SurroundingsTests(PageCase):
    """Other ways to reach the page."""

    def test_behind_a_proxy(self):
        """It asks for its own path only, and the proxy's error page is not shown."""
        _cluster, node = self.alone()
        proxy = ThreadingHTTPServer(("127.0.0.1", 0), _SubPath)
        proxy.behind, proxy.paths = node.api, []
        Thread(target=proxy.serve_forever, daemon=True).start()
        self.addCleanup(proxy.server_close)
        self.addCleanup(proxy.shutdown)
        self.browser.open(f"http://127.0.0.1:{proxy.server_port}/ops/etcd")
        command(node, "pause")
        self.sees("#findings", "Paused")
        self.examine("single-paused")
        node.stop()
        self.sees("#lost", "e2d does not answer.")
        self.assertEqual(set(proxy.paths), {"/ops/etcd"})

    def test_without_javascript(self):
        """All sections are there."""
        _cluster, node = self.alone()
        self.browser.command("Emulation.setScriptExecutionDisabled", value=True)
        self.look_at(node)
        self.sees("body", "The cluster is healthy", "only voter", "Reload it")
        self.assertRegex(self.browser.text("#backups"), r"\d snapshot")
        self.assertEqual(self.browser.text("#lost"), "")
