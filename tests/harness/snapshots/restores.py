"""What tests of restores share: a store, a loss, and the checks afterwards."""

from __future__ import annotations

import json
import os
import subprocess
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from itertools import pairwise
from pathlib import Path
from typing import Any

from attrs import frozen

from twisted.trial.unittest import SkipTest

from e2d.etcd.data.restored import read_recovery_record
from e2d.model import RecoveryRecord
from tests.harness.clients.load import Gateway, GatewayError
from tests.harness.etcd.etcds import EtcdLine
from tests.harness.manual.advice import code_of
from tests.harness.nodes.cluster_node import Node, Places, Tls
from tests.harness.nodes.clusters import FORMING, POLL, Cluster, ClusterTestCase
from tests.harness.nodes.daemon import Daemon, Outcome
from tests.harness.stores.s3_server import s3_missing, shared_s3
from tests.harness.watching import until

__all__ = [
    "RestoreTestCase",
    "age_heartbeats",
    "await_code",
    "await_no_quorum",
    "command",
    "elsewhere",
    "lose",
    "newest_version",
    "one_cluster_at_a_time",
    "record_of",
    "save",
    "set_aside",
    "start",
]


def start(*nodes: Node) -> None:
    """Start e2d on each."""
    for each in nodes:
        each.start()


def lose(*nodes: Node) -> None:
    """Kill them, and delete their disks."""
    for each in nodes:
        each.crash()
    for each in nodes:
        each.lose_volume()


def age_heartbeats(store: Path) -> None:
    """Make a lost cluster's heartbeat as old as if new machines had taken a minute."""
    for path in store.rglob("head.json"):
        written = path.stat().st_mtime - 60
        os.utime(path, (written, written))


def elsewhere(cluster: Cluster, **keys: Any) -> list[Node]:  # noqa: ANN401 - YAML
    """``n4`` to ``n6`` at new addresses. They know only each other, and do not run."""
    places = [Places() for _ in range(3)]
    return [
        cluster.add(f"n{4 + number}", places[number - 1], places=own, **keys)
        for number, own in enumerate(places)
    ]


def save(cluster: Cluster, node: Node) -> int:
    """Write keys, a volatile one too, and wait for their snapshot; their revision."""
    cluster.write(node, 2)
    answer = json.loads(node.ctl("put", "/_e2d/volatile", "x", "-w", "json"))
    revision = int(answer["header"]["revision"])

    def saved() -> bool:
        newest = until(f"{node.name} tells", node.view)["snapshots"]["newest"]
        return newest is not None and newest["revision"] >= revision

    until("a snapshot has the keys", saved, FORMING, POLL)
    return revision


def await_code(node: Node, code: str | None, words: str = "") -> dict[str, Any]:
    """The plan of a node, as soon as it has this code, and these words as a reason."""

    def plan() -> dict[str, Any] | None:
        found: dict[str, Any] | None = (node.view() or {}).get("plan")
        if found and "still checking whether other nodes" in (found["remedy"] or ""):
            return None  # A node advises no restore before it has tried its seeds.
        fits = found and found["code"] == code and words in found["reason"]
        return found if fits else None

    return until(f"{node.name} says {code} {words}", plan, FORMING, POLL)


def await_no_quorum(node: Node, *missing: Node) -> None:
    """Wait until ``e2d recover`` knows that the quorum is lost, and who is missing."""

    def known() -> bool:
        done = node.e2d("recover", "--dry-run")
        return "newest log" in done.out and all(
            f"{each.name} is unreachable" in done.out for each in missing
        )

    def waits() -> bool:
        quiet = all(node.misses(n.name) or n.name not in node.ring() for n in missing)
        return quiet and code_of(node) in {"E2D-W01", "E2D-W05"}

    until(f"{node.name} waits for a majority", waits, FORMING, POLL)
    until("it is known that the quorum is lost", known, FORMING, 3.0)


def command(node: Daemon, *words: str, code: int = 0) -> Outcome:
    """Run a command of e2d's, which has to end with this code."""
    done = node.run(*node.program, *words, "-c", str(node.config), seconds=FORMING)
    assert done.code == code, (words, done)
    assert "Traceback" not in done.err, done.err
    return done


def newest_version(node: Daemon) -> str:
    """The version of the newest snapshot in a node's store."""
    return str(json.loads(command(node, "snapshot", "show", "--json").out)["version"])


def record_of(node: Daemon) -> RecoveryRecord:
    """What a node has on its disk about recoveries."""
    return read_recovery_record(str(node.data / "e2d"))


def set_aside(node: Daemon) -> list[Path]:
    """The databases that a node has kept beside that of its member."""
    return [
        each
        for each in node.data.rglob("snap/db")
        if each != node.data / "member/snap/db"
        and not {"restoring", "drill"} & set(each.parts)
    ]


@frozen(kw_only=True)
class _Write:
    """A write that was acknowledged; the times are of ``time.perf_counter``."""

    sent: float
    answered: float
    revision: int


@contextmanager
def one_cluster_at_a_time(*nodes: Node) -> Iterator[dict[str, list[_Write]]]:
    """
    Keep trying to write to each node. A cluster that has a successor must take no more
    writes, and the revisions of the successor must be higher.

    :return: the writes that each cluster has taken so far, by its id.
    """
    writes: dict[str, list[_Write]] = {}
    over = threading.Event()

    def write(node: Node) -> None:
        gateway = Gateway(node.client, 2.0)
        while not over.wait(0.1):
            sent = time.perf_counter()
            with suppress(GatewayError):
                header = gateway.call("/v3/kv/put", key="cHJvYmU=")["header"]
                now, revision = time.perf_counter(), int(header["revision"])
                taken = _Write(sent=sent, answered=now, revision=revision)
                writes.setdefault(header["cluster_id"], []).append(taken)
        gateway.close()

    threads = [threading.Thread(target=write, args=(each,)) for each in nodes]
    for each in threads:
        each.start()
    try:
        until("the first cluster takes a write", lambda: writes)
        yield writes
    finally:
        over.set()
        for each in threads:
            each.join()
    for old, new in pairwise(writes.values()):
        late = [each for each in old if each.sent > new[0].answered]
        assert not late, f"two clusters served: {new[0]}, and then {late}"
        assert max(w.revision for w in old) < min(w.revision for w in new)


class RestoreTestCase(ClusterTestCase):
    """Makes clusters that have backups."""

    def directory(self) -> dict[str, Any]:
        """The section ``snapshot`` for a new directory, which is ``self.store``."""
        self.store = Path(self.mktemp()).absolute()
        self.store.mkdir()
        return {"file": f"file://{self.store}/", "interval": "1s"}

    def bucket(self) -> dict[str, Any]:
        """The same for a new bucket."""
        if s3_missing():
            raise SkipTest(s3_missing())
        server = shared_s3()
        url = f"s3://{server.bucket()}/backups/"
        return {"file": url, "interval": "2s", "s3": server.keys()}

    def backed_up(
        self,
        line: EtcdLine | None = None,
        tls: Tls | None = None,
        **keys: Any,  # noqa: ANN401 - YAML
    ) -> Cluster:
        """A cluster without nodes, which evicts none; by default with a directory."""
        snapshot = keys.pop("snapshot", None) or self.directory()
        return self.cluster(line, tls, evictAfter="1h", snapshot=snapshot, **keys)

    def alone(self, **keys: Any) -> tuple[Cluster, Node]:  # noqa: ANN401 - YAML
        """Such a cluster of one node, which serves and has a snapshot."""
        cluster = self.backed_up(requiredClusterSize=1, discovery=None, **keys)
        node = cluster.add("n1")
        node.serve()
        save(cluster, node)
        return cluster, node

    def spawn(self, node: Daemon, *words: str) -> subprocess.Popen[str]:
        """Start a program beside the test. All its output is in ``stdout``."""
        process = subprocess.Popen(
            words,
            env=node.environment(),
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )
        self.addCleanup(process.__exit__, None, None, None)
        self.addCleanup(process.kill)
        return process

    def assert_restored(self, cluster: Cluster, *nodes: Node) -> None:
        """They are the voters of a restored cluster, and the restore has ended."""
        self.assert_same_keys(cluster, *nodes)
        until(
            "the restorer has compared the keys, and cleaned up",
            lambda: (
                not any(
                    record_of(each).phase or (each.data / "e2d/restoring").exists()
                    for each in nodes
                )
            ),
            FORMING,
            POLL,
        )
        for each in nodes:
            self.assertNotIn("Traceback", each.log())

    def assert_same_keys(self, cluster: Cluster, *nodes: Node) -> None:
        """They have all that was written but the volatile keys, and equal hashes."""
        cluster.await_voters(*(each.name for each in nodes))
        answer = json.loads(nodes[0].ctl("put", "after", "x", "-w", "json"))
        cluster.check(*nodes)
        self.assertEqual(list(nodes[0].all("/_e2d/")), ["/_e2d/snapshot"])
        words = ("endpoint", "hashkv", f"--rev={answer['header']['revision']}")
        found = [json.loads(n.ctl(*words, "-w", "json"))[0]["HashKV"] for n in nodes]
        hashes = {(each["header"]["cluster_id"], each["hash"]) for each in found}
        self.assertEqual(len(hashes), 1, hashes)
