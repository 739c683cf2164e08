"""Clusters that have a client during their maintenance, and the moments of that."""

from __future__ import annotations

import base64
import contextlib
import itertools
import json
import os
import socket
import threading
from collections.abc import Callable, Sequence
from pathlib import Path

from tests.harness.clients.load import Gateway, GatewayError
from tests.harness.nodes.cluster_node import Node
from tests.harness.nodes.clusters import FORMING, POLL, Cluster
from tests.harness.nodes.daemon import E2D
from tests.harness.nodes.full_databases import FullTestCase
from tests.harness.watching import until

LEASE_SECONDS = 15

_HELD_TOOL = """#!/bin/sh
case "$1" in defrag)
    while [ -e {hold} ]; do touch {hold}.reached; sleep 0.1; done ;;
esac
exec {tool} "$@"
"""

_HELD_ETCD = """#!/bin/sh
while [ -e {hold} ] && [ ! -e /proc/{pid}/cwd ]; do sleep 0.1; done
exec {etcd} "$@"
"""


def own_tools(node: Node) -> Path:
    """Let a node run its etcd from a new directory, which has no other program."""
    tools = node.root / "tools"
    tools.mkdir()
    etcd = tools / "etcd"  # no link, since e2d looks beside its target too
    etcd.write_text(f'#!/bin/sh\nexec {node.etcd.binary("etcd")} "$@"\n')
    etcd.chmod(0o755)
    node.configure(etcd={**node.keys["etcd"], "binary": str(etcd)})
    return tools


def hold_defrag(node: Node) -> None:
    """From the next start on, the tool waits while the node's file ``hold`` exists."""
    name = "etcdctl" if node.etcd.name == "3.4" else "etcdutl"
    tool, hold = own_tools(node) / name, node.root / "hold"
    tool.write_text(_HELD_TOOL.format(hold=hold, tool=node.etcd.binary(name)))
    tool.chmod(0o755)
    hold.touch()


def hold_restart(node: Node) -> None:
    """Once the running etcd has ended, the next one waits until `let_go`."""
    etcd, hold = own_tools(node) / "etcd", node.root / "hold"
    binary = node.etcd.binary("etcd")
    etcd.write_text(_HELD_ETCD.format(hold=hold, pid=node.etcd_pid(), etcd=binary))
    hold.touch()


def await_held(*nodes: Node) -> Node:
    """The node whose etcd is stopped, and whose tool waits."""
    return until(
        "a member is stopped for its defragmentation",
        lambda: next((e for e in nodes if (e.root / "hold.reached").exists()), None),
        FORMING,
    )


def let_go(*nodes: Node) -> None:
    """Their tools no longer wait."""
    for each in nodes:
        (each.root / "hold").unlink(missing_ok=True)


def copies(data: Path) -> list[str]:
    """The temporary files of a defragmentation in a data directory."""
    return [each for each in os.listdir(data / "member/snap") if "db.tmp" in each]


def listens(node: Node) -> bool:
    """Whether its etcd runs. It is cheap enough to be asked all the time."""
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", node.peer)) == 0


def encoded(text: str) -> str:
    """Bytes as etcd's JSON gateway wants them."""
    return base64.b64encode(text.encode()).decode()


class Client:
    """
    It has all endpoints, writes new keys, renews a lease, and counts the etcds.

    :ivar nodes: whose endpoints it has.
    :ivar written: what etcd has acknowledged.
    :ivar fewest: the lowest number of etcds that ran at the same time.
    """

    def __init__(self, nodes: Sequence[Node]) -> None:
        self.nodes = list(nodes)
        self.written: dict[str, str] = {}
        self.fewest = len(nodes)
        self._numbers = itertools.count()
        self._stop = threading.Event()
        with contextlib.closing(Gateway(nodes[0].client)) as gateway:
            self._lease = gateway.call("/v3/lease/grant", TTL=LEASE_SECONDS)["ID"]
            gateway.call(
                "/v3/kv/put",
                key=encoded("leased/a"),
                value=encoded("x"),
                lease=self._lease,
            )
        self._threads = [
            threading.Thread(target=self._repeat, args=each, daemon=True)
            for each in ((self._write, 0.1), (self._renew, 0.5), (self._count, 0.05))
        ]
        for each in self._threads:
            each.start()

    def stop(self) -> None:
        """End all of it."""
        self._stop.set()
        for each in self._threads:
            each.join()

    def await_write(self) -> None:
        """Wait until one more write is acknowledged."""
        before = len(self.written)
        until("a write succeeds", lambda: len(self.written) > before, FORMING)

    def _repeat(self, request: Callable[[Gateway], None], pause: float) -> None:
        for turn in itertools.count():
            if self._stop.wait(pause):
                return
            gateway = Gateway(self.nodes[turn % len(self.nodes)].client, 2.0)
            with contextlib.closing(gateway), contextlib.suppress(GatewayError):
                request(gateway)

    def _write(self, gateway: Gateway) -> None:
        number = next(self._numbers)
        key, value = f"scene/client/{number:06}", f"value {number}"
        gateway.put(key, value)
        self.written[key] = value

    def _renew(self, gateway: Gateway) -> None:
        gateway.call("/v3/lease/keepalive", ID=self._lease)

    def _count(self, _gateway: Gateway) -> None:
        self.fewest = min(self.fewest, sum(map(listens, self.nodes)))


class MaintainedTestCase(FullTestCase):
    """Three nodes with 12 MB in small keys, which take a while to be copied."""

    def loaded(self, etcd, prepare=None, quota="1GiB", **keys):
        """Start them, and `client`. ``prepare`` is called with each before."""
        cluster = self.cluster(etcd, **{"evictAfter": "1h", **keys})
        nodes = cluster.prepare(3)
        for node in nodes:
            node.configure(etcd={**node.keys["etcd"], "quotaBackendBytes": quota})
            if prepare is not None:
                prepare(node)
            node.start()
        cluster.await_voters("n1", "n2", "n3")
        self.gateway = Gateway(nodes[0].client)
        self.addCleanup(self.gateway.close)
        value, numbers = encoded("x" * 300), itertools.count()
        while self.sizes()[1] < 12_000_000:
            keys = (encoded(f"kept/{next(numbers):06}") for _ in range(128))
            puts = [{"requestPut": {"key": key, "value": value}} for key in keys]
            self.gateway.call("/v3/kv/txn", success=puts)
        self.kept = next(numbers)
        self.client = Client(nodes)
        self.addCleanup(self.client.stop)
        return cluster, nodes

    def begin(self, node: Node, *words: str):
        """Start a command, with the signals that it would have in a terminal."""
        arguments = (*E2D, *words, "--yes", "-c", str(node.config))
        return self.spawn(node, "env", "--default-signal", *arguments)

    def finish(self, running, code: int = 0) -> str:
        """The output of such a command, which has to end with this code."""
        printed = running.communicate(timeout=2 * FORMING)[0]
        self.assertEqual(running.returncode, code, printed)
        self.assertNotIn("Traceback", printed)
        return printed

    def assert_intact(self, cluster: Cluster, *nodes: Node, data=None) -> None:
        """They have all keys and the lease, and no lock or copy is left."""
        cluster.await_voters(*(each.name for each in nodes))
        self.client.await_write()
        members = {each["member_id"] for each in nodes[0].listed()}

        def unlocked() -> bool:  # a holder that was removed does not count
            found = nodes[0].all("/.e2d/")
            record = json.loads(found.get("/.e2d/restart", "{}"))
            return "/.e2d/change" not in found and record.get("holder") not in members

        until("no lock is left", unlocked, FORMING, 5 * POLL)
        self.assertEqual(nodes[0].all("leased/"), {"leased/a": "x"})
        self.client.stop()
        cluster.written.update(self.client.written)
        cluster.check(*nodes)
        words = ("get", "--prefix", "kept/", "--limit=1", "-w", "json")
        answer = json.loads(nodes[0].ctl(*words))
        self.assertEqual(answer["count"], self.kept)
        put = json.loads(nodes[0].ctl("put", "after", "x", "-w", "json"))
        cluster.check(*nodes)  # so each has applied it
        words = ("endpoint", "hashkv", f"--rev={put['header']['revision']}")
        found = [json.loads(n.ctl(*words, "-w", "json"))[0]["HashKV"] for n in nodes]
        self.assertEqual(len({each["hash"] for each in found}), 1, found)
        for node in nodes:
            self.assertEqual(copies((data or {}).get(node, node.data)), [])
            for log in node.root.glob("e2d-*.log"):
                self.assertNotIn("Traceback", log.read_text())
