"""
Rings of whole daemons: what operators see when nodes start, die and are stopped.

`tests.system` tests how the nodes of a ring form a cluster.
"""

from __future__ import annotations

import json
import os
import re
import signal
import socket
import subprocess
from collections.abc import Iterable
from typing import Any

from attrs import evolve

from e2d.gossip.original.messages import OriginalMember, OriginalStatus, encode_member
from e2d.model import Address
from tests.harness.etcd.lines import newest
from tests.harness.gossip.commanded import PeerSettings
from tests.harness.gossip.gopeers import oldest_peer
from tests.harness.nodes.daemon import Daemon, DaemonTestCase
from tests.harness.ports import free_ports
from tests.harness.watching import until
from tests.options import scaled

KEY = "AAECAwQFBgcICQoLDA0ODw=="
OTHER = "EBESExQVFhcYGRobHB0eHw=="
LONG_SECONDS = scaled(40)


class RingTestCase(DaemonTestCase):
    """Makes nodes that gossip."""

    def node(self, name: str, *seeds: int, **keys: Any) -> Daemon:  # noqa: ANN401 - YAML
        """A node that was not started; `port` is where it gossips."""
        (port,) = free_ports(1)
        etcd = newest()
        given = {
            "overrideName": name,
            "gossipAddr": f"127.0.0.1:{port}",
            "gossip": {"profile": "local", "keys": [KEY]},
            "discovery": {"initialPeers": [f"127.0.0.1:{seed}" for seed in seeds]},
            **keys,
        }
        node = self.daemon(etcd, **given)
        self.ports[node] = port
        return node

    def setUp(self) -> None:
        """No node so far."""
        self.ports: dict[Daemon, int] = {}

    def three(self) -> tuple[Daemon, Daemon, Daemon]:
        """A ring: the first serves, the others were started after it and wait."""
        first = self.node("n1")
        first.serve()
        others = [self.node(name, self.ports[first]) for name in ("n2", "n3")]
        for each in others:
            each.start()
        nodes = (first, *others)
        self.await_ranks(nodes, n1="alive", n2="alive", n3="alive")
        return nodes  # type: ignore[return-value]

    def ranks(self, node: Daemon) -> dict[str, str]:
        """Who is in the ring, as a node tells it."""
        code, body = node.get("/status")
        ring = json.loads(body)["gossip"] if code else None
        members = ring["members"] if ring is not None else None
        return {each["name"]: each["rank"] for each in members or ()}

    def await_ranks(
        self, nodes: Iterable[Daemon], seconds: float = LONG_SECONDS, **ranks: str
    ) -> None:
        """Until each of them has said so."""
        waiting = list(nodes)

        def told() -> bool:
            waiting[:] = [each for each in waiting if self.ranks(each) != ranks]
            return not waiting

        until(f"the ring is {ranks}", told, seconds)

    def await_gone(self, nodes: Iterable[Daemon], rank: str, words: str) -> None:
        """Until each has logged this of n3, which has this rank until it is dropped."""

        def told(node: Daemon) -> bool:
            events = "\n".join(re.findall(r"n3 at \S+ (.*)", node.log()))
            _, logged, later = events.rpartition(words)
            third = {} if "is dropped" in later else {"n3": rank}
            ranks = {"n1": "alive", "n2": "alive", **third}
            return bool(logged) and self.ranks(node) == ranks

        until(f"n3 {words}", lambda: all(map(told, nodes)), LONG_SECONDS)


class RingTests(RingTestCase):
    """Three nodes that know the first one."""

    def test_a_ring(self) -> None:
        """Seeds are met; who is empty founds nothing beside the others."""
        first, second, _third = self.three()
        words = ("n1", "n2", "n3", "running", "pending", "this node")

        def shown() -> bool:
            outcome = second.e2d("gossip", "members")
            self.assertEqual((outcome.code, outcome.err), (0, ""))
            return all(word in outcome.out for word in words)

        until(f"all of {words} are shown", shown)
        status = second.wait_status(
            "it waits", lambda status: status["plan"]["code"] == "E2D-W21"
        )
        self.assertIn("n1", status["plan"]["reason"])
        self.assertEqual(second.etcds(), [])
        until(
            "three are counted",
            lambda: 'e2d_gossip_members{rank="alive"} 3' in first.get("/metrics")[1],
        )

    def test_a_node_dies_and_comes_back(self) -> None:
        """SIGKILL is death to the others, and it is the same node afterwards."""
        first, second, third = self.three()
        third.kill()
        self.await_gone((first, second), "dead", "is declared dead")
        third.start()
        self.await_ranks((first, second, third), n1="alive", n2="alive", n3="alive")

    def test_a_clean_stop(self) -> None:
        """A node that is told to stop says that it leaves."""
        first, second, third = self.three()
        self.assertEqual(third.stop(), 0)
        self.await_gone((first, second), "left", "left the gossip ring cleanly")
        self.assertNotIn("n3 at", _deaths(first.log()))

    def test_a_node_that_stands_still(self) -> None:
        """
        SIGSTOP for longer than the others remember it: it is dead meanwhile, back at
        once, and has held nobody else for dead.
        """
        first, second, third = self.three()
        third.send(signal.SIGSTOP)
        self.await_gone((first, second), "dead", "is declared dead")
        self.await_ranks((first, second), scaled(60), n1="alive", n2="alive")
        third.send(signal.SIGCONT)
        everybody = {"n1": "alive", "n2": "alive", "n3": "alive"}
        # After 30 seconds, the periodic rejoin would bring it back in any case.
        self.await_ranks((first, second, third), min(scaled(15), 25), **everybody)
        self.assertEqual(_deaths(third.log()), "")

    def test_remembered_peers(self) -> None:
        """A node whose seeds are all wrong by now finds those that it once met."""
        first, second, third = self.three()
        until("they are on disk", lambda: _is_remembered(third, self.ports[first]))
        third.stop()
        third.configure(discovery=None)
        third.start()
        self.await_ranks((third,), n1="alive", n2="alive", n3="alive")
        self.await_ranks((first, second), n1="alive", n2="alive", n3="alive")

    def test_other_keys(self) -> None:
        """Keys change on all nodes while they run, and survive a restart."""
        nodes = self.three()
        first, _second, third = nodes
        path = first.root / "key"
        path.write_text(OTHER)
        changed = first.e2d("gossip", "keys", "rotate", "--key-file", str(path))
        self.assertEqual((changed.code, changed.err), (0, ""))
        self.assertIn("all nodes use the key", changed.out)
        listed = json.loads(third.e2d("gossip", "keys", "list", "--json").out)["nodes"]
        self.assertEqual(set(listed), {"n1", "n2", "n3"})
        self.assertEqual(len({each["primary"] for each in listed.values()}), 1)
        third.kill()
        third.start()
        self.await_ranks(nodes, n1="alive", n2="alive", n3="alive")
        for node in nodes:
            self.assertEqual(_deaths(node.log(), but="n3"), "")
            self.assertNotIn(KEY, node.log())
            self.assertNotIn(OTHER, node.log())

    def test_a_foreign_key(self) -> None:
        """Who has another key is not in the ring, both are told why, and it helps."""
        first = self.node("n1")
        first.serve()
        stranger = self.node(
            "n2",
            self.ports[first],
            gossip={"profile": "local", "keys": [OTHER]},
        )
        stranger.start()
        until("it is told", lambda: "cannot be decrypted" in first.log())
        stranger.wait_status(
            "it is told there, too",
            lambda status: (
                f"127.0.0.1:{self.ports[first]}" in status["gossip"]["unmet"]
            ),
        )
        self.await_ranks((first,), n1="alive")
        self.assertEqual(stranger.etcds(), [])
        stranger.stop()
        stranger.configure(gossip={"profile": "local", "keys": [KEY]})
        stranger.start()
        self.await_ranks((first, stranger), n1="alive", n2="alive")

    def test_port_taken(self) -> None:
        """Etcd serves although nobody can gossip; and then the port is free."""
        node = self.node("n1")
        with socket.create_server(("127.0.0.1", self.ports[node])):
            node.serve()
            node.wait_status(
                "it is told",
                lambda status: (
                    "cannot listen for gossip" in " ".join(status["warnings"])
                ),
            )
        self.await_ranks((node,), n1="alive")

    def test_metadata_that_is_too_long(self) -> None:
        """More than gossip carries is said when e2d starts, and nothing is started."""
        node = self.node("x" * 128, cluster={"name": "c"})
        long = ".".join(["a" * 60] * 4)
        node.configure(
            clientAddr={"host": "127.0.0.1", "port": node.client, "advertise": long},
            peerAddr={"host": "127.0.0.1", "port": node.peer, "advertise": long},
        )
        node.start()
        self.assertEqual(node.wait(), 2, node.log())
        self.assertIn("limit is 512", node.log())


class OriginalTests(RingTestCase):
    """Beside an original."""

    def test_founds_nothing_beside_an_original(self) -> None:
        """Neither while one is in the ring, nor before it has listened."""
        line = oldest_peer()
        if line.missing is not None:
            self.skipTest(line.missing)
        settings = PeerSettings(name="old", profile="local", keys=[bytes(32)])
        meta = encode_member(
            OriginalMember(
                name="old",
                client_url="http://127.0.0.1:1",
                peer_url="http://127.0.0.1:2",
                status=OriginalStatus.RUNNING,
            )
        )
        settings = evolve(settings, meta=meta)
        original = subprocess.Popen(
            [str(line.binary), *settings.arguments()],
            stdin=subprocess.PIPE,
            stdout=subprocess.DEVNULL,
        )
        self.addCleanup(original.wait, 10)
        self.addCleanup(original.kill)
        node = self.node(
            "n1",
            settings.port,
            gossip={"profile": "local", "compat": "original"},
        )
        node.start()
        node.wait_status(
            "it waits for the original",
            lambda status: (
                status["plan"]["code"] == "E2D-W17"
                and "old (alive)" in status["plan"]["reason"]
            ),
        )
        self.assertIn("Go e2d", node.e2d("gossip", "members").out)
        self.assertEqual(node.etcds(), [])
        self.assertFalse(os.path.exists(node.data / "member"))
        assert original.stdin is not None
        original.stdin.write(b'{"id": 1, "do": "leave", "seconds": 20}\n')
        original.stdin.flush()
        node.wait_ready(LONG_SECONDS)


def _deaths(log: str, but: str = "nobody") -> str:
    """Whom a node held for dead; but not one who may have been."""
    told = [line for line in log.splitlines() if "declared dead" in line]
    return " ".join(line for line in told if f"{but} at " not in line)


def _is_remembered(node: Daemon, port: int) -> bool:
    path = node.data / "e2d" / "peers.json"
    return path.exists() and str(Address("127.0.0.1", port).port) in path.read_text()
