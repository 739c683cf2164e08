"""Nodes and agents reach one bucket through several endpoints."""

from __future__ import annotations

import json
from itertools import pairwise

from twisted.trial.unittest import SkipTest

from e2d.snapshots.writing.leaving import WATCH_SECONDS
from tests.harness.manual.advice import change
from tests.harness.nodes.agents import SECONDS, AgentTestCase
from tests.harness.nodes.clusters import FORMING, POLL
from tests.harness.nodes.releases import PREVIOUS, install
from tests.harness.snapshots.restores import RestoreTestCase, command, save, start
from tests.harness.stores.s3_proxy import FaultyProxy, forward, refuse
from tests.harness.stores.s3_server import CREDENTIALS, s3_missing, shared_s3
from tests.harness.watching import until
from tests.options import long

DOWN = refuse(403, "AccessDenied")


def gateway(case) -> FaultyProxy:
    """Another way to the S3 server."""
    proxy = FaultyProxy.to(shared_s3().endpoint)
    case.addCleanup(proxy.stop)
    return proxy


def through(proxy: FaultyProxy, snapshot: dict) -> dict:
    """The section ``snapshot`` with that endpoint."""
    return snapshot | {"s3": snapshot["s3"] | {"endpoint": proxy.endpoint}}


class NodeTests(RestoreTestCase):
    """Three voters."""

    timeout = 900

    def form(self, *proxies, release=None):
        """Start a node behind each gateway."""
        snapshot = self.bucket()
        self.nodes = self.backed_up(snapshot=snapshot)
        self.nodes.variables = CREDENTIALS
        nodes = self.nodes.prepare(3)
        for node, proxy in zip(nodes, proxies, strict=True):
            node.configure(snapshot=through(proxy, snapshot))
            if release:
                install(node, release)
        start(*nodes)
        self.nodes.await_voters("n1", "n2", "n3")
        save(self.nodes, nodes[0])
        return nodes

    def await_one_store(self, *nodes) -> None:
        """Each promises a loss, and names no difference."""

        def agrees(node) -> bool:
            text = node.e2d("status", "--full").out
            return "would cost" in text and "differ" not in text

        for node in nodes:
            until(f"{node.name} promises", lambda n=node: agrees(n), FORMING, POLL)

    def test_gateway_of_most_fails(self) -> None:
        """The third node backs up, also after it has restarted."""
        first, second = gateway(self), gateway(self)
        *_, third = nodes = self.form(first, first, second)
        self.await_one_store(*nodes)
        first.otherwise = DOWN
        save(self.nodes, third)
        change(third)
        self.nodes.await_voters("n1", "n2", "n3")
        save(self.nodes, third)
        self.assertEqual(command(third, "snapshot", "save").err.count("another"), 0)

    @long
    def test_one_each(self) -> None:
        """Any gateway or node may stop, and no node counts as outdated."""
        proxies = [gateway(self) for _ in range(3)]
        nodes = self.form(*proxies)
        self.await_one_store(*nodes)
        for node, proxy in zip(nodes, proxies, strict=True):
            proxy.otherwise = DOWN
            save(self.nodes, node)
            for each in nodes:
                self.assertNotIn("gets no backups", each.e2d("status", "--full").out)
            proxy.otherwise = forward
        for stopped, other in pairwise([*nodes, nodes[0]]):
            stopped.stop()
            save(self.nodes, other)
            stopped.start()
            self.nodes.await_voters("n1", "n2", "n3")
        self.await_one_store(*nodes)

    @long
    def test_upgrade(self) -> None:
        """It needs no preparation, and the last release accepts the new heartbeat."""
        first, second = gateway(self), gateway(self)
        *most, third = nodes = self.form(first, first, second, release=PREVIOUS)
        for node in nodes:
            if node is third:
                command(third, "snapshot", "verify")
            node.stop()
            install(node)
            node.start()
            self.nodes.await_voters("n1", "n2", "n3")
            save(self.nodes, most[0])
        self.await_one_store(*nodes)


@long
class AgentTests(AgentTestCase):
    """Three agents with a gateway each."""

    def test_other_writer(self) -> None:
        """None tries to mark the live bucket, also once all have one endpoint."""
        if s3_missing():
            raise SkipTest(s3_missing())
        server, proxies = shared_s3(), [gateway(self) for _ in range(3)]
        bucket = server.bucket()
        snapshot = {"file": f"s3://{bucket}/b/", "s3": server.keys()}
        agents = [
            self.agent(member, snapshot=through(proxy, snapshot))
            for member, proxy in zip(self.plain(size=3), proxies, strict=True)
        ]
        for agent in agents:
            agent.variables = CREDENTIALS
            agent.start()
            agent.await_code(None)
        until("all are known", lambda: len(self.known()) == 3, SECONDS, 1.0)
        agents[0].stop()
        self.stored(self.put("second", "2"), *agents[1:])
        agents[0].start()
        self.await_settled(agents)

        for agent, proxy in zip(agents, proxies, strict=True):
            change(agent, snapshot=snapshot)
            proxy.otherwise = DOWN
            agent.await_code(None)
            until("it is known", lambda: len(self.known()) == 4, SECONDS, 1.0)
        self.stored(self.put("third", "3"), *agents)
        self.await_settled(agents)
        stored = server.client().list_objects_v2(Bucket=bucket, Prefix="b/left")
        self.assertNotIn("Contents", stored)

    def known(self) -> list[str]:
        """The endpoints that etcd lists."""
        value = self.etcds.etcdctl("get", "/.e2d/gateways", "--print-value-only")
        return json.loads(value.strip() or "{}").get("stores", [])

    def await_settled(self, agents) -> None:
        """Each remembers only its own address, and has not warned."""

        def is_settled(agent) -> bool:
            self.assertNotIn("E2D-W77", agent.get("/status")[1] or "")
            stores = json.loads((agent.data / "e2d/stores.json").read_text())["stores"]
            endpoints = [one and one["s3"]["endpoint"] for one in stores.values()]
            return endpoints == [agent.keys["snapshot"]["s3"]["endpoint"]]

        for agent in agents:
            seconds = SECONDS + 3 * WATCH_SECONDS
            until("it has settled", lambda a=agent: is_settled(a), seconds, 1.0)
