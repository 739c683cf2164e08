"""The backups move to another store, and new machines have the old configuration."""

from __future__ import annotations

import re
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import yaml

from tests.docs.pages import blocks
from tests.harness.clients.load import Writers
from tests.harness.manual.advice import change, follow
from tests.harness.manual.pages import Reader, Shell, shell_of
from tests.harness.nodes.agents import AgentTestCase
from tests.harness.nodes.cluster_node import Node
from tests.harness.nodes.clusters import FORMING, POLL, Cluster
from tests.harness.nodes.conditions import holds
from tests.harness.nodes.daemon import Daemon
from tests.harness.snapshots.restores import (
    RestoreTestCase,
    age_heartbeats,
    await_code,
    command,
    lose,
    newest_version,
    start,
)
from tests.harness.stores.s3_server import CREDENTIALS, shared_s3, start_s3
from tests.harness.watching import until
from tests.options import long

PAGE = "moving-the-backups"


def restarting_shell(node: Node) -> Shell:
    """A shell in which a line may end with a restart of the service."""
    shell = shell_of(node)

    def run(line: str) -> subprocess.CompletedProcess[str]:
        first, restarts, _ = line.partition(" && systemctl restart e2d")
        done = shell(first)
        if restarts and done.returncode == 0:
            node.stop()
            node.serve()
        return done

    return run


@contextmanager
def writing(cluster: Cluster) -> Iterator[None]:
    """Write through each node meanwhile; all acknowledged writes have to stay."""
    writers = [Writers(n.client, f"scene/{n.name}/", 1, 0.1) for n in cluster.running()]
    with ExitStack() as stack:
        for writer in writers:
            stack.enter_context(writer.writing())
        yield
    for writer in writers:
        assert writer.count(), "nothing was written"
        cluster.written.update(writer.acknowledged)


def await_record(node: Daemon) -> None:
    """Wait until a node has recorded the cluster's store."""
    until("the store is recorded", (node.data / "e2d/stores.json").exists, FORMING)


def warnings(node: Node) -> list[str]:
    """The codes of a node's warnings about failing, vanished or unmarked backups."""
    status = until(f"{node.name} tells", node.view)
    return re.findall("E2D-W(?:38|58|77)", " ".join(status["warnings"]))


class MoveTests(RestoreTestCase):
    """The page of the guide, and a total loss afterwards."""

    timeout = 900

    def test_moved(self) -> None:
        """Nodes with the old configuration halt, and restore all once it is correct."""
        old = {**self.directory(), "interval": "1h", "continuous": {"enabled": True}}
        old_store = self.store
        self.directory()
        reader = Reader(self, PAGE, slice(-2))
        reader.blanks = {
            "/mnt/old/etcd": str(old_store),
            "/mnt/new/etcd": str(self.store),
        }
        edit, _ = blocks(PAGE, "yaml")
        edit = edit.replace("/mnt/new/etcd", str(self.store))
        new = old | yaml.safe_load(edit)["snapshot"]
        cluster = self.backed_up(snapshot=old)
        first, *_ = nodes = cluster.found()
        holds(first, "backed-up")
        for node in nodes:
            await_record(node)
        with writing(cluster):
            reader.type_next(shell_of(first))
            command(first, "snapshot", "save")
            between = newest_version(first)
            for node in nodes:
                node.configure(snapshot=new)
            reader.type_next(*map(restarting_shell, nodes))
            reader.type_next(shell_of(first))
            until("the mark is there", (old_store / "left.json").exists, FORMING, POLL)
            reader.type_next(shell_of(first))
        cluster.check(*nodes)
        command(first, "snapshot", "verify", between)
        until("no node warns", lambda: not any(map(warnings, nodes)), FORMING, POLL)
        holds(first, "backed-up")

        lose(*nodes)
        age_heartbeats(old_store)
        for node in nodes:
            node.configure(snapshot=old)
        start(*nodes)
        for node in nodes:
            self.assertIn(new["file"], await_code(node, "E2D-H31")["remedy"])
        for words in ("recover",), ("snapshot", "restore"):
            self.assertIn("outdated", command(first, *words, "--yes", code=1).err)
        self.assertIn("outdated", command(first, "snapshot", "save", code=1).err)

        reader.type_next(shell_of(first))
        self.assertEqual([each.name for each in old_store.iterdir()], ["left.json"])
        change(first, snapshot=old)
        await_code(first, "E2D-H31")
        for node in nodes:
            change(node, snapshot=new)
        self.assert_restored(cluster, *nodes)


@long
class OtherServerTests(RestoreTestCase):
    """The page's last section."""

    timeout = 900

    def test_same_name(self) -> None:
        """The copy is no gateway, gets all backups, and the old bucket is marked."""
        old = self.bucket() | {"interval": "1h", "continuous": {"enabled": True}}
        bucket, server = old["file"].split("/")[2], start_s3("127.0.0.1")
        server.client().create_bucket(Bucket=bucket)
        new = old | {"s3": server.keys()}
        cluster = self.backed_up(snapshot=old)
        cluster.variables = CREDENTIALS
        first, *others = nodes = cluster.found()
        holds(first, "backed-up")
        for node in nodes:
            await_record(node)
        _, move = blocks(PAGE, "yaml")
        move = move.replace("s3://backups/etcd/", old["file"])
        move = move.replace("https://old.example.org", old["s3"]["endpoint"])
        move = move.replace("https://new.example.org", server.endpoint)
        (first.root / "move.yaml").write_text(move)
        reader = Reader(self, PAGE, slice(-2, None))
        reader.blanks = {"s3://backups/etcd/": old["file"]}
        reader.type_next(shell_of(first))

        change(first, snapshot=new)
        cluster.await_voters("n1", "n2", "n3")
        cluster.write(first)
        command(others[0], "snapshot", "save")
        between = newest_version(others[0])
        until(
            "it is outvoted", lambda: "S3 endpoint" in first.e2d("status", "--full").out
        )
        for node in others:
            holds(node, "safe-to-stop")
            change(node, snapshot=new)
            cluster.await_voters("n1", "n2", "n3")
        reader.type_next(shell_of(first))
        command(first, "snapshot", "verify", between)

        def is_marked() -> bool:
            found = shared_s3().client().list_objects_v2(Bucket=bucket)["Contents"]
            return "backups/left.json" in [each["Key"] for each in found]

        until("the mark is there", is_marked, FORMING, 2.0)
        until("no node warns", lambda: not any(map(warnings, nodes)), FORMING, POLL)
        self.assertEqual(first.ctl("get", "/.e2d/gateways").strip(), "")


@long
class OneNodeTests(RestoreTestCase):
    """The other advice of E2D-H31 and E2D-W77."""

    timeout = 900

    def test_on_purpose(self) -> None:
        """A marked store can be read, and an operator can restore from it."""
        cluster, node = self.alone()
        old, old_store = node.keys["snapshot"], self.store
        await_record(node)
        change(node, snapshot=self.directory())
        until("the mark is there", (old_store / "left.json").exists, FORMING, POLL)
        lose(node)
        node.configure(snapshot=old)
        command(node, "snapshot", "list")
        command(node, "snapshot", "verify")
        node.start()
        await_code(node, "E2D-H31")
        done = command(node, "snapshot", "restore", newest_version(node), "--yes")
        self.assertIn("are outdated", done.err)
        self.assert_restored(cluster, node)
        self.assertNotIn("outdated", command(node, "snapshot", "list").err)

    def test_gone_for_good(self) -> None:
        """The warning about a store that was deleted can be ended."""
        _cluster, node = self.alone()
        await_record(node)
        node.stop()
        self.store.rename(self.mktemp())
        node.configure(snapshot=self.directory())
        node.serve()
        until("it warns", lambda: "E2D-W77" in warnings(node), FORMING, POLL)
        follow(node, "E2D-W77", "rm <dataDir>/e2d/stores.json")
        until("that ends", lambda: "E2D-W77" not in warnings(node), FORMING, POLL)


@long
class AgentTests(AgentTestCase):
    """A backup agent beside an etcd that something else runs."""

    def test_marks(self) -> None:
        """An agent marks its former store, too."""
        (agent,) = self.guarded(*self.plain())
        await_record(agent)
        new = Path(self.mktemp()).absolute()
        new.mkdir()
        change(agent, snapshot=agent.keys["snapshot"] | {"file": f"file://{new}/"})
        until("the mark is there", (self.store / "left.json").exists, FORMING, POLL)
