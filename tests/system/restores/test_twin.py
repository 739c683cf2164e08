"""Empty nodes in another network have a living cluster's addresses, file and store."""

from __future__ import annotations

import json
from typing import Any
from urllib.parse import urlsplit

from attrs import evolve

from tests.harness.children import freeze, thaw
from tests.harness.machines.network import Network, namespaces_missing
from tests.harness.manual.advice import change, follow
from tests.harness.nodes.cluster_node import Node, Places
from tests.harness.nodes.clusters import FORMING, POLL, Cluster
from tests.harness.snapshots.restores import (
    RestoreTestCase,
    age_heartbeats,
    await_code,
    command,
    record_of,
    save,
    start,
)
from tests.harness.stores.s3_proxy import FaultyProxy, date_ahead
from tests.harness.stores.s3_server import CREDENTIALS
from tests.harness.watching import until
from tests.options import long

HELD_SECONDS = 15.0


class TwinCase(RestoreTestCase):
    """Has production and its twin, each on a bridge of its own."""

    skip = namespaces_missing()

    def both(self, interval: str) -> tuple[Cluster, Cluster]:
        """Production has a snapshot, and the twin has not started."""
        here, there = Network(), Network()
        self.addCleanup(here.close)
        self.addCleanup(there.close)
        places = [Places(machine=here.machine(number)) for number in (1, 2, 3)]
        copies = [
            evolve(each, machine=there.machine(number))
            for number, each in enumerate(places, start=1)
        ]
        snapshot = {**self.store_for(*places, *copies), "interval": interval}
        production, twin = (self.backed_up(snapshot=snapshot) for _ in range(2))
        production.variables = twin.variables = CREDENTIALS
        twin.prepare_at(*copies)
        production.found_at(*places)
        return production, twin

    def store_for(self, *_places: Places) -> dict[str, Any]:
        """The section ``snapshot`` for a store that nodes at these places reach."""
        return self.directory()

    def await_backup(self) -> None:
        """Wait until production's heartbeat names a snapshot."""

        def has_backup() -> bool:
            paths = self.store.glob("*/*/head.json")
            return any(json.loads(each.read_text()).get("snapshot") for each in paths)

        until("the heartbeat names a snapshot", has_backup, FORMING)

    def assert_halted(self, nodes: list[Node]) -> None:
        """All say that the cluster is alive, and the store has no other generation."""
        for each in nodes:
            await_code(each, "E2D-H30", "addresses is alive")
            self.assertIsNone(record_of(each).committed)
        self.assertEqual(list(self.store.glob("*/000002*")), [])


class PauseTests(TwinCase):
    """With the default interval of the heartbeat."""

    def test_held(self) -> None:
        """Production's e2d is held for 15 s as the twin starts, which then halts."""
        production, twin = self.both("1h")
        old, new = production.running(), list(twin.nodes.values())
        self.await_backup()
        for each in old:
            freeze(each.running.pid)
        start(*new)
        old[0].run("sleep", str(HELD_SECONDS), seconds=FORMING)
        for each in old:
            thaw(each.running.pid)
        self.assertIn("E2D-W23", "".join(each.log() for each in new))
        self.assert_halted(new)
        refused = command(new[0], "recover", "--now", "--yes", code=1)
        self.assertIn("is alive", refused.err)
        production.write(old[0])


@long
class RestartTests(TwinCase):
    """With the default interval of the heartbeat."""

    def test_restarted(self) -> None:
        """A twin that halted, and was killed, does not restore an old heartbeat."""
        production, twin = self.both("1h")
        old, new = production.running(), list(twin.nodes.values())
        self.await_backup()
        start(*new)
        self.assert_halted(new)
        for each in new:
            each.crash()
        for each in old:
            freeze(each.running.pid)
        age_heartbeats(self.store)
        start(*new)
        for each in new:
            await_code(each, "E2D-W23", "wrote after it seemed lost")
        old[0].run("sleep", str(HELD_SECONDS), seconds=FORMING)
        for each in old:
            thaw(each.running.pid)
        self.assert_halted(new)
        production.write(old[0])


@long
class ProxyTests(TwinCase):
    """Each node reaches a bucket through a proxy whose clock is a minute ahead."""

    def store_for(self, *places: Places) -> dict[str, Any]:
        """Start a proxy on the loopback of each machine."""
        snapshot = self.bucket()
        behind = urlsplit(snapshot["s3"]["endpoint"]).netloc
        for each in places:
            proxy = FaultyProxy(behind, each.machine, 9000)
            self.addCleanup(proxy.stop)
            proxy.otherwise = date_ahead
        snapshot["s3"]["endpoint"] = proxy.endpoint
        return snapshot

    def test_date_ahead(self) -> None:
        """A heartbeat that is only 15 s late does not look old to the twin."""
        production, twin = self.both("1h")
        old, new = production.running(), list(twin.nodes.values())
        command(old[0], "snapshot", "save")
        for each in old:
            freeze(each.running.pid)
        start(*new)
        old[0].run("sleep", str(HELD_SECONDS), seconds=FORMING)
        for each in old:
            thaw(each.running.pid)
        self.assertFalse(any(record_of(each).committed for each in new))
        for each in new:
            await_code(each, "E2D-H30", "addresses is alive")
        production.write(old[0])


@long
class TakeoverTests(TwinCase):
    """The two ways out of E2D-H30."""

    def halted(self) -> tuple[Cluster, Cluster, list[Node]]:
        """Production, the twin, and its nodes, which have halted for good."""
        production, twin = self.both("2s")
        save(production, production["n1"])
        nodes = list(twin.nodes.values())
        start(*nodes)
        self.assert_halted(nodes)
        until(
            "all have the order to stop",
            lambda: all(record_of(each).order for each in nodes),
            FORMING,
            POLL,
        )
        return production, twin, nodes

    def test_takes_over(self) -> None:
        """The halt outlasts production, and an operator ends it."""
        production, twin, nodes = self.halted()
        for each in production.running():
            each.crash()
        await_code(nodes[0], "E2D-H30", "was alive")
        follow(nodes[0], "E2D-H30", "e2d recover")
        twin.written = production.written
        self.assert_restored(twin, *nodes)

    def test_own_store(self) -> None:
        """With a store of their own, the nodes create an empty cluster."""
        _production, twin, nodes = self.halted()
        snapshot = self.directory()
        for each in nodes:
            change(each, snapshot=snapshot)
        twin.await_voters(*twin.nodes)
        self.assertEqual(nodes[0].all("scene/"), {})
        until(
            "no node keeps the order to stop",
            lambda: not any(record_of(each).order for each in nodes),
            FORMING,
            POLL,
        )
