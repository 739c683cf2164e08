"""Which modules a daemon loads, and that it loads them at its start."""

from __future__ import annotations

import sys
from importlib.util import find_spec

from tests.harness.etcd.etcds import EtcdLine
from tests.harness.etcd.lines import on_newest_line
from tests.harness.nodes.agents import SECONDS, AgentTestCase
from tests.harness.nodes.daemon import Daemon, DaemonTestCase
from tests.harness.ports import free_ports
from tests.harness.watching import until
from tests.options import scaled

PROGRAM = """
import atexit, os, sys

def list_modules(path):
    if not os.path.exists(path):
        with open(path, "w") as file:
            print(*sys.modules, file=file)

from e2d.tap import imports
imports.clean_up_after_imports = lambda: list_modules("early")
atexit.register(list_modules, "all")
import e2d.__main__
"""

AS_A_PLUGIN = """
import atexit, gc, sys

@atexit.register
def look():
    from twisted.internet import protocol, reactor, ssl
    factory, options = protocol.ClientFactory(), ssl.CertificateOptions()
    reactor.connectSSL("127.0.0.1", 0, factory, options).stopConnecting()
    finders = [finder for finder in sys.meta_path if finder.__module__[:4] == "e2d."]
    print(f"finders: {finders}, collector: {gc.isenabled()}", file=sys.stderr)

import e2d.__main__
"""

NOT_CONFIGURED = {
    "botocore",
    "e2d.api.systemd",
    "e2d.discovery.service",
    "e2d.etcd.certs",
}
"""TLS, S3, systemd and discovery."""

RING_AND_BACKUPS = {
    "e2d.snapshots.writing.scheduler",
    "e2d.swim",
    "zstandard",
}

NOT_IN_AN_AGENT = {
    "botocore",
    "e2d.cluster.planning",
    "e2d.loop",
    "e2d.discovery.service",
    "e2d.etcd.data.directory",
    "e2d.etcd.data.stage_check",
    "e2d.etcd.process.supervisor",
    "e2d.gossip",
    "e2d.snapshots.restoring.restorer",
    "e2d.swim",
    "e2d.tap.tree",
}
"""With a directory as its store."""


def modules_of(node: Daemon, metric: str = "") -> tuple[set[str], set[str]]:
    """Run a daemon until it has a metric: its modules at its start, and then."""
    node.start(program=(sys.executable, "-c", PROGRAM, "run"))
    node.wait_ready()
    until(metric, lambda: metric in node.get("/metrics")[1], scaled(120), 1)
    node.stop()
    early, loaded = (node.root.joinpath(each).read_text() for each in ("early", "all"))
    return set(early.split()), set(loaded.split())


@on_newest_line
class LoadingTests(DaemonTestCase):
    """Each module costs time at the start, and memory for good."""

    def test_defaults(self, etcd: EtcdLine) -> None:
        """Nothing is loaded later; features that are off never load."""
        early, loaded = modules_of(self.daemon(etcd), "e2d_etcd_recent_leader_changes")
        self.assertEqual(loaded - early, set())
        self.assertEqual(loaded & {*NOT_CONFIGURED, *RING_AND_BACKUPS}, set())

    def test_ordinary_python(self, etcd: EtcdLine) -> None:
        """A plugin finds a reactor with TLS, and Python's own imports and collector."""
        node = self.daemon(etcd)
        node.start(program=(sys.executable, "-c", AS_A_PLUGIN, "run"))
        node.wait_ready()
        node.stop()
        self.assertIn("finders: [], collector: True", node.log())

    def test_ring_and_snapshots(self, etcd: EtcdLine) -> None:
        """They bring no other feature with them."""
        node = self.daemon(etcd)
        node.root.joinpath("store").mkdir()
        node.configure(
            gossipAddr=f"127.0.0.1:{free_ports(1)[0]}",
            gossip={"insecure": True},
            snapshot={
                "file": f"file://{node.root}/store/",
            },
        )
        early, loaded = modules_of(node)
        self.assertEqual(loaded & RING_AND_BACKUPS, RING_AND_BACKUPS)
        self.assertEqual(loaded & NOT_CONFIGURED, set())
        self.assertEqual(loaded - early, set())


class AgentLoadingTests(AgentTestCase):
    """An agent loads nothing that runs a cluster."""

    def test_working_agent(self) -> None:
        """That holds after a snapshot, a change, a drill and a scrape."""
        agent = self.agent(*self.plain(), snapshot={"drill": {"delay": "1s"}})
        agent.start(program=(sys.executable, "-c", PROGRAM, "run"))
        self.stored(1, agent)
        self.stored(self.put("second", "2"), agent)
        agent.wait_status(
            "a drill has passed",
            lambda status: (status["snapshots"]["drill"] or {}).get("passed"),
            SECONDS,
        )
        self.assertEqual(agent.get("/metrics")[0], 200)
        agent.stop()
        loaded = set(agent.root.joinpath("all").read_text().split())
        self.assertIn("e2d.snapshots.restoring.drill.trial", loaded)
        self.assertEqual(loaded & NOT_IN_AN_AGENT, set())

    def test_names(self) -> None:
        """The list has no module that was renamed, and so could never be found."""
        self.assertEqual([e for e in NOT_IN_AN_AGENT if find_spec(e) is None], [])
