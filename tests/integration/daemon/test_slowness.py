"""Real nodes with a slow disk, a slow link, changing leaders, or merely much work."""

import re
import shutil
import subprocess
from contextlib import contextmanager
from pathlib import Path

from twisted.trial.unittest import SkipTest

from e2d.model import Address
from tests.harness.clients.load import Load
from tests.harness.etcd.lines import newest
from tests.harness.machines.tunnels import Tunnel
from tests.harness.monitoring.hooks import appending_to, events_in
from tests.harness.nodes.agents import AgentTestCase
from tests.harness.nodes.clusters import ClusterTestCase
from tests.harness.snapshots.restores import start
from tests.harness.watching import until
from tests.options import long, scaled

MINUTES = scaled(300)
USUAL = {"heartbeat-interval": "100", "election-timeout": "1000"}


def slowness(node):
    """The texts of these warnings in its status, by code and node."""
    return {
        (each["code"], each["node"]): each["text"]
        for each in node.status()["warning_details"]
        if each["code"] in ("E2D-W50", "E2D-W51", "E2D-W52")
    }


def await_warnings(nodes, *wanted):
    """Until every node shows exactly these; the texts of the first."""
    until(
        f"the warnings are {wanted}",
        lambda: all(slowness(each).keys() == set(wanted) for each in nodes),
        MINUTES,
        2,
    )
    return slowness(nodes[0])


def metric(node, name):
    """Its value, or None."""
    found = re.search(rf"^{name} (.*)$", node.get("/metrics")[1], re.MULTILINE)
    return found and float(found[1])


@contextmanager
def slow_disk(pid):
    """Each sync of that etcd takes 400 ms longer."""
    command = ["strace", "-f", "-qq", "-o", "/dev/null", "-e", "trace=fdatasync"]
    command += ["-e", "inject=fdatasync:delay_enter=400000"]
    if not shutil.which("strace"):
        raise SkipTest("no strace")
    with subprocess.Popen([*command, "-p", str(pid)]) as tracer:
        try:
            status, traced = Path(f"/proc/{pid}/status"), f"TracerPid:\t{tracer.pid}"
            until("strace", lambda: tracer.poll() or traced in status.read_text())
            if tracer.poll():
                raise SkipTest("strace may not attach here")
            yield
        finally:
            tracer.terminate()


class SlownessTests(ClusterTestCase):
    """Each takes minutes, most of them idle."""

    def test_disk(self):
        """All nodes name the disk, a hook hears of it, and nothing else changes."""
        path = Path(self.mktemp()).absolute()
        kinds = ["slowness-began", "slowness-ended"]
        hook = {"command": appending_to(path), "events": kinds}
        cluster = self.cluster(newest(), hooks=[hook])
        _, slow, _ = nodes = cluster.prepare(3)
        slow.configure(unsafeNoFsync=False)
        start(*nodes)
        cluster.await_voters(*cluster.nodes)
        leader, identity = cluster.leader(), slow.identity()
        with slow_disk(slow.status()["etcd"]["pid"]):
            (text,) = await_warnings(nodes, ("E2D-W50", "n2")).values()
            self.assertRegex(
                text, r"the disk of n2 is slow: \d+ % of its \w+ take over"
            )
            self.assertIn(
                "the disk of n2 is slow", nodes[0].e2d("status", "--full").out
            )
            self.assertGreater(metric(slow, "e2d_etcd_sync_seconds"), 0.4)
        await_warnings(nodes)
        until("both events", lambda: len(events_in(path)) == 2, MINUTES, 1)
        heard = [(e["event"], e["node"], e["code"]) for e in events_in(path)]
        self.assertEqual(heard, [(each, "n2", "E2D-W50") for each in kinds])
        self.assertEqual((cluster.leader(), slow.identity()), (leader, identity))

    @long
    def test_link(self):
        """With TLS. The link also explains changes of the leader, while it is slow."""
        cluster = self.cluster(tls=self.tls(), etcd={"extraArgs": USUAL})
        *_, far = nodes = cluster.prepare(3)
        tunnel = Tunnel(Address("127.0.0.1", far.peer))
        self.addCleanup(tunnel.close)
        place = {"host": "127.0.0.1", "port": far.peer}
        far.configure(peerAddr={**place, "advertise": str(tunnel.address)})
        start(*nodes)
        cluster.await_voters(*cluster.nodes)
        tunnel.delay = 0.12
        links = [("E2D-W51", "n1"), ("E2D-W51", "n2")]
        text = await_warnings(nodes, *links)[links[0]]
        self.assertRegex(text, r"from n1 to n3 is slow: a round trip takes \d{3} ms")
        self.assertGreater(metric(nodes[0], "e2d_etcd_round_trip_seconds"), 0.1)
        for _ in range(4):
            leader = cluster.leader()
            other = nodes[leader is nodes[0]]
            leader.ctl("move-leader", other.identity()[1])
            until("it leads", lambda other=other: cluster.leader() is other)
        changes = [("E2D-W52", each.name) for each in nodes]
        texts = await_warnings(nodes, *links, *changes)
        self.assertIn("the likely cause is a slow link", texts[changes[2]])
        tunnel.delay = 0
        await_warnings(nodes, *changes)

    @long
    def test_full_load(self):
        """Clients that never pause cause no warning, in three minutes."""
        cluster = self.cluster(unsafeNoFsync=False, etcd={"extraArgs": USUAL})
        nodes = cluster.found()
        load = Load(cluster.leader().client, count=16, pause=0)
        with load.running():
            for _ in range(12):
                cluster.await_looks(3, *nodes)
                self.assertEqual([slowness(each) for each in nodes], [{}] * 3)
        self.assertGreater(load.done, 1000)
        self.assertGreater(metric(nodes[0], "e2d_etcd_sync_seconds"), 0)


@long
class AgentTests(AgentTestCase):
    """An agent beside a plain etcd, with TLS."""

    def test_disk(self):
        """It names the member's disk, and takes that back although etcd is idle."""
        path = Path(self.mktemp()).absolute()
        kinds = ["slowness-began", "slowness-ended"]
        hook = {"command": appending_to(path), "events": kinds}
        (member,) = self.plain(secure=True, unsafe_no_fsync="false")
        (agent,) = self.guarded(member, hooks=[hook])
        with slow_disk(member.process.pid):
            until(
                "a warning", lambda: self.put("a", "b") and slowness(agent), MINUTES, 3
            )
            unwrapped = " ".join(agent.command("status", "--full").split())
            self.assertIn(f"the disk of {member.name} is slow", unwrapped)
            self.assertGreater(metric(agent, "e2d_etcd_sync_seconds"), 0.4)
        await_warnings([agent])
        until("both events", lambda: len(events_in(path)) == 2, MINUTES, 1)
        self.assertEqual([event["event"] for event in events_in(path)], kinds)
