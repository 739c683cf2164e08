"""Real members that answer e2d, but do not serve clients."""

from __future__ import annotations

import contextlib
import os
import resource
import signal
import socket
import ssl
from contextlib import ExitStack

from h2.connection import H2Connection

from e2d.cluster.membership.members import STALLED_SECONDS
from tests.harness.clients.load import Writers
from tests.harness.machines.case import NetworkTestCase
from tests.harness.machines.network import translation_missing
from tests.harness.nodes.agents import SECONDS, AgentTestCase
from tests.harness.nodes.certificates import await_warning, give_ca
from tests.harness.nodes.cluster_node import Node, Places
from tests.harness.nodes.clusters import FORMING, POLL, ClusterTestCase
from tests.harness.snapshots.restores import await_code, command
from tests.harness.watching import until
from tests.options import long


def standing(node: Node, other: Node) -> str:
    """The word that one node has for the member of another."""
    return next(
        each["standing"] for each in node.listed() if each["name"] == other.name
    )


def await_safe(node: Node) -> None:
    """Wait until a node may stop."""
    command(node, "wait", "--for", "safe-to-stop")


def leak(node: Node, leaked: ExitStack) -> None:
    """Open HTTP/2 connections to a node's etcd until one gets no answer."""
    pki = node.root / "pki"
    tls = ssl.create_default_context(cafile=pki / "ca.crt")
    tls.load_cert_chain(pki / "client.crt", pki / "client.key")
    tls.set_alpn_protocols(["h2"])
    host = node.places.machine.host
    with contextlib.suppress(TimeoutError):
        for _ in range(400):
            plain = socket.create_connection((host, node.client), 2)
            secure = leaked.enter_context(tls.wrap_socket(plain, server_hostname=host))
            http2 = H2Connection()
            http2.initiate_connection()
            secure.sendall(http2.data_to_send())


class FaultTests(NetworkTestCase):
    """One of three members has a fault."""

    skip = translation_missing()

    def assert_needed(self, node: Node) -> None:
        """``e2d wait`` does not let a node stop."""
        done = node.e2d("wait", "--for", "safe-to-stop", "--timeout", "5s")
        self.assertNotEqual(done.code, 0)
        self.assertIn("majority", done.out + done.err)

    def test_wrong_mtu(self) -> None:
        """The other follower is needed at once, and all nodes name the MTU."""
        cluster, _ = self.found(*map(self.network.machine, (1, 2, 3)))
        leader, other, stalled = cluster.leader_first()
        await_safe(other)
        self.network.firewall(
            stalled.places.machine, input="iifname eth0 meta length > 1400 drop"
        )
        leader.ctl("put", "large", "x" * 9000)
        self.assert_needed(other)
        await_warning(leader, "E2D-W72")
        self.assertEqual(standing(leader, stalled), "stalled")
        await_code(stalled, "E2D-W05")
        self.assertFalse(stalled.ready())
        for node in (leader, stalled):
            self.assertIn("MTU", node.e2d("status").out)
            self.assertNotIn("e2d recover", node.get("/decisions")[1])
        self.network.firewall(stalled.places.machine)
        await_safe(other)
        cluster.write(stalled)

    @long
    def test_slow_snapshot(self) -> None:
        """A snapshot that stands still is reported, and one that trickles in is not."""
        short_log = {"snapshot-count": 10, "snapshot-catchup-entries": 10}
        machines = map(self.network.machine, (1, 2, 3))
        cluster, _ = self.found(*machines, etcd={"extraArgs": short_log})
        leader, _, late = cluster.leader_first()
        large = "iifname eth0 meta length > 1400"
        self.network.firewall(late.places.machine, input=f"{large} drop")
        for number in range(120):
            leader.ctl("put", f"large/{number}", "x" * 120_000)
        await_warning(leader, "E2D-W72")
        slow = f"{large} limit rate over 250 kbytes/second drop"
        self.network.firewall(late.places.machine, input=slow)
        await_code(late, "E2D-W05", "receiving a snapshot")
        until("the warning ends", lambda: standing(leader, late) != "stalled", FORMING)

        def has_arrived() -> bool:
            self.assertNotEqual(standing(leader, late), "stalled")
            return late.status()["cluster"]["member"]["db_size_bytes"] > 2**20

        until("it has arrived", has_arrived, 3 * FORMING, POLL)

    @long
    def test_leaked_connections(self) -> None:
        """With TLS, the node is not ready until ``e2d restart`` closes them."""
        cluster = self.cluster()
        machines = map(self.network.machine, (1, 2, 3))
        nodes = cluster.prepare_at(*(Places(machine=each) for each in machines))
        give_ca(nodes)
        for node in nodes:
            node.start(wrapper=("prlimit", "--nofile=400"))
        cluster.await_voters("n1", "n2", "n3")
        _, other, full = cluster.leader_first()
        await_safe(other)
        with ExitStack() as leaked:

            def is_noticed() -> bool:
                with other.places.machine.entered():
                    leak(full, leaked)
                return not full.ready()

            until("it is not ready", is_noticed, FORMING, POLL)
            await_code(full, "E2D-W73", "open files")
            until("it is known", lambda: standing(other, full) == "saturated")
            self.assertIn("degraded", other.e2d("status").out)
            self.assert_needed(other)
            command(full, "restart", "--yes")
            await_safe(other)
            cluster.write(full)
        self.assertNotIn("E2D-W64", other.log() + full.log())


class LoadTests(ClusterTestCase):
    """Members that are only busy."""

    @long
    def test_no_false_alarm(self) -> None:
        """Under load, one member catches up and all are defragmented."""
        cluster = self.cluster(evictAfter="1h")
        nodes = cluster.found()
        leader, other, late = cluster.leader_first()
        writers = Writers(leader.client, "load/", count=8)
        with writers.writing():
            os.kill(pid := late.etcd_pid(), signal.SIGSTOP)
            enough = writers.count() + 2000
            until("it is far behind", lambda: writers.count() > enough, FORMING, POLL)
            os.kill(pid, signal.SIGCONT)
            await_safe(other)
            await_safe(leader)
            command(leader, "defrag", "--yes")
            cluster.await_looks(int(STALLED_SECONDS / 5) + 1, *nodes)
            await_safe(other)
        for node in nodes:
            self.assertNotRegex(node.log(), "E2D-W7[23]")


class AgentTests(AgentTestCase):
    """An agent's etcd has no descriptors left."""

    @long
    def test_warns(self) -> None:
        """The agent says that new clients get no answer."""
        (member,) = self.plain(max_snapshots="0", max_wals="0")  # a purge would fail
        (agent,) = self.guarded(member)
        self.assertNotIn("E2D-W73", agent.get("/status")[1])
        resource.prlimit(member.process.pid, resource.RLIMIT_NOFILE, (3, 3))
        until("it warns", lambda: "E2D-W73" in agent.get("/status")[1], SECONDS, POLL)
