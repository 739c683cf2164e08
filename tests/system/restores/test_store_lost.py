"""Real nodes lose their bucket and their disks, and follow the manual."""

from __future__ import annotations

import json
import re
import shutil
import time
from concurrent.futures import ThreadPoolExecutor
from itertools import repeat
from typing import Any

from twisted.trial.unittest import SkipTest

from tests.harness.manual.pages import Reader, shell_of
from tests.harness.nodes.agents import AgentTestCase, wipe
from tests.harness.nodes.cluster_node import Node
from tests.harness.nodes.clusters import FORMING, Cluster
from tests.harness.snapshots.restores import (
    RestoreTestCase,
    await_code,
    command,
    lose,
    start,
)
from tests.harness.stores.radosgw import radosgw_missing, shared_radosgw
from tests.harness.stores.s3_proxy import FaultyProxy, refuse
from tests.harness.stores.s3_server import CREDENTIALS, s3_missing, shared_s3
from tests.harness.watching import until
from tests.options import long

PAGE = "disasters/store-lost"


def back_up(cluster: Cluster, node: Node) -> None:
    """Write keys, and wait until the store has them."""
    cluster.write(node)
    command(node, "wait", "--for", "backed-up")


def paste(node: Node, text: str) -> str:
    """Run the first ``copy`` that a text advises."""
    done = shell_of(node)(re.findall(r"`(e2d snapshot copy .*?)`", text)[0])
    assert done.returncode == 0, done.stdout
    return done.stdout


class OneNodeTests(RestoreTestCase):
    """One node backs up to a versioned bucket."""

    def setUp(self) -> None:
        """It serves, and the end of its backups is in the change log."""
        if why := s3_missing():
            raise SkipTest(why)
        self.server = shared_s3()
        self.name = self.server.bucket()
        self.server.keep_versions(self.name)
        self.url = f"s3://{self.name}/etcd/"
        snapshot = {"file": self.url, "s3": self.server.keys()}
        self.all = self.backed_up(
            requiredClusterSize=1, discovery=None, snapshot=snapshot
        )
        self.all.variables = CREDENTIALS
        self.node = self.all.add("n1")
        self.node.serve()
        command(self.node, "wait", "--for", "backed-up")
        back_up(self.all, self.node)

    def test_deleted(self) -> None:
        """The node halts, and the command that it prints ends that."""
        lose(self.node)
        self.server.delete_all(self.name)
        self.node.start()
        paste(self.node, await_code(self.node, "E2D-H29")["remedy"])
        self.assert_restored(self.all, self.node)

    @long
    def test_generation_deleted(self) -> None:
        """The generation before it is not restored in its place."""
        node = self.node
        lose(node)
        node.serve()
        back_up(self.all, node)
        lose(node)
        client: Any = self.server.client()
        for found in client.list_objects_v2(Bucket=self.name)["Contents"]:
            if re.search("/000002[-.]", found["Key"]):
                client.delete_object(Bucket=self.name, Key=found["Key"])
        for words in (["list"], ["fetch", "--output", str(node.root / "fetched")]):
            self.assertIn("generation 2", command(node, "snapshot", *words).err)
        node.start()
        remedy = await_code(node, "E2D-H23")["remedy"]
        self.assertIn("restore --generation 1", remedy)
        command(node, "snapshot", "restore", "--generation", "1", "--dry-run")
        paste(node, remedy)
        self.assert_restored(self.all, node)

    @long
    def test_without_right(self) -> None:
        """A role that may not list versions creates its first cluster, and is told."""
        lose(self.node)
        proxy = FaultyProxy.to(self.server.endpoint)
        self.addCleanup(proxy.stop)
        proxy.faults = {"versions": repeat(refuse(403, "AccessDenied"))}
        s3 = self.server.keys() | {"endpoint": proxy.endpoint}
        self.node.configure(snapshot={"file": f"s3://{self.name}/new/", "s3": s3})
        self.node.serve()
        self.assertEqual(self.node.log().count("s3:ListBucketVersions"), 1)

    @long
    def test_partly_deleted(self) -> None:
        """The commands and the halt name the old versions."""
        node = self.node
        lose(node)
        self.server.delete_all(self.name, ".snap")
        fetch = ("fetch", "--output", str(node.root / "fetched"))
        for words, code in [(["list"], 0), (fetch, 1), (["restore", "--yes"], 1)]:
            done = command(node, "snapshot", *words, code=code)
            self.assertIn("e2d snapshot copy --store-as-of", done.err)
        command(node, "snapshot", *fetch, "--store-as-of", "1d ago..now")
        for text, words in [
            ("2100-01-01T00:00Z", "future"),
            ("1m ago..2m ago", "earlier"),
        ]:
            done = command(node, "snapshot", "list", "--store-as-of", text, code=2)
            self.assertIn(words, done.err)
        node.start()
        remedy = await_code(node, "E2D-H23")["remedy"]
        self.assertNotIn("e2d snapshot list", remedy)
        paste(node, remedy)
        self.assert_restored(self.all, node)

    @long
    def test_overwritten(self) -> None:
        """A time before the damage undoes it."""
        lose(self.node)
        client: Any = self.server.client()
        listed = client.list_objects_v2(Bucket=self.name)["Contents"]
        before = max(found["LastModified"] for found in listed)

        def is_later() -> bool:
            client.put_object(Bucket=self.name, Key="clock")
            return (
                client.head_object(Bucket=self.name, Key="clock")["LastModified"]
                > before
            )

        until("the bucket's clock has moved", is_later)
        for found in listed:
            client.put_object(
                Bucket=self.name, Key=found["Key"], Body=bytes(found["Size"])
            )
        as_of = ("--store-as-of", before.isoformat())
        command(self.node, "snapshot", "copy", *as_of, "--to", self.url)
        self.node.start()
        self.assert_restored(self.all, self.node)


@long
class CopyTests(RestoreTestCase):
    """The store and the copy are directories, and only a stop copies the end."""

    def found(self, count: int) -> list[Node]:
        """The nodes serve, and have backups."""
        snapshot = self.directory()
        self.copy = self.store.with_name("copy")
        self.copy.mkdir()
        snapshot["copy"] = {"file": f"file://{self.copy}/", "interval": "1h"}
        alone = {"requiredClusterSize": 1, "discovery": None} if count == 1 else {}
        self.all = self.backed_up(snapshot=snapshot, **alone)
        nodes = self.all.prepare(count)
        start(*nodes)
        self.all.await_voters(*self.all.nodes)
        back_up(self.all, nodes[0])
        return nodes

    def test_later_generation(self) -> None:
        """The node halts, and the command that it prints ends that."""
        (node,) = self.found(1)
        lose(node)
        before = shutil.copytree(self.store, self.store.with_name("before"))
        node.serve()
        back_up(self.all, node)
        command(node, "snapshot", "copy")
        lose(node)
        shutil.rmtree(self.store)
        before.rename(self.store)
        node.start()
        remedy = await_code(node, "E2D-H23", "generation 2")["remedy"]
        self.assertIn("--from", command(node, "snapshot", "restore", "--dry-run").err)
        paste(node, remedy)
        self.assert_restored(self.all, node)

    def test_all_stop(self) -> None:
        """After they stop at once, the copy alone has every write."""
        nodes = self.found(3)
        self.all.write(nodes[0])
        with ThreadPoolExecutor() as pool:
            self.assertEqual(list(pool.map(Node.stop, nodes)), [0, 0, 0])
        for node in nodes:
            self.assertNotRegex(node.log(), r"\[warn\].*copy|Traceback")
        lose(*nodes)
        shutil.rmtree(self.store)
        self.store.mkdir()
        start(*nodes)
        paste(nodes[0], await_code(nodes[0], "E2D-H29")["remedy"])
        self.assert_restored(self.all, *nodes)

    def test_unreadable(self) -> None:
        """The nodes halt, and an operator can go on without the copy."""
        nodes = self.found(3)
        lose(*nodes)
        shutil.rmtree(self.copy)
        start(*nodes)
        for node in nodes:
            remedy = await_code(node, "E2D-H23", "snapshot.copy.file")["remedy"]
            self.assertIn("restore --generation 1", remedy)
        done = command(nodes[0], "snapshot", "restore", "--generation", "1", "--yes")
        self.assertIn("cannot check", done.err)
        self.assert_restored(self.all, *nodes)


@long
class ThreeNodesTests(RestoreTestCase):
    """Three nodes encrypt their backups to Ceph's gateway."""

    def found(self, *, locked: bool, **snapshot: object) -> list[Node]:
        """They serve, and have backups in a versioned bucket."""
        if why := radosgw_missing():
            raise SkipTest(why)
        self.server = shared_radosgw()
        self.name = self.server.locked_bucket() if locked else self.server.bucket()
        self.server.keep_versions(self.name)
        self.reader = Reader(self, PAGE)
        url = self.reader.blanks["STORE"] = f"s3://{self.name}/etcd/"
        snapshot |= {"file": url, "s3": self.server.keys(), "encryption": True}
        tls = self.tls()
        key = str(tls.authority.write_key())
        self.all = self.backed_up(tls=tls, caKey=key, snapshot=snapshot)
        self.all.variables = CREDENTIALS
        nodes = self.all.found()
        back_up(self.all, nodes[0])
        return nodes

    def test_old_versions(self) -> None:
        """Under Object Lock, the cluster goes on writing during a slow delete."""
        nodes = self.found(locked=True)
        for part in (".snap", "/changes/"):
            self.server.delete_all(self.name, part)
            self.all.write(nodes[0])
            self.await_stored(nodes[0])
        lose(*nodes)
        self.server.delete_all(self.name)
        start(*nodes)
        self.reader.type_only([1], *map(shell_of, nodes))
        remedy = await_code(nodes[1], "E2D-H29")["remedy"]
        (self.reader.blanks["TIME"],) = re.findall(r"(\S+)\.\.now", remedy)
        self.reader.type_only([2, 4], shell_of(nodes[1]))
        self.assert_restored(self.all, *nodes)

    def await_stored(self, node: Node) -> None:
        """Wait for an object with all writes, even if it cannot be restored now."""
        revision = json.loads(node.ctl("get", "a", "-w", "json"))["header"]["revision"]
        client: Any = self.server.client()

        def is_stored() -> bool:
            listing = str(client.list_objects_v2(Bucket=self.name))
            ends = re.findall(r"/(\d{20})-[-\w]+\.(?:log|json)", listing)
            return any(int(end) >= revision for end in ends)

        until("the bucket has the writes", is_stored, FORMING)

    def test_copy(self) -> None:
        """The bucket is deleted with all versions, and the daemon's copy is left."""
        copy = self.bucket() | {"interval": "10s"}
        nodes = self.found(locked=False, copy=copy)
        self.reader.blanks["COPY"] = copy["file"]
        back_up(self.all, nodes[0])
        written_at = time.perf_counter()

        def is_copied() -> bool:
            age = time.perf_counter() - written_at
            lags = [node.status()["snapshots"]["copy"]["lag_seconds"] for node in nodes]
            return any(lag is not None and lag + 1 < age for lag in lags)

        until("the status shows that the copy has the writes", is_copied, FORMING, 2.0)
        lose(*nodes)
        client: Any = self.server.client()
        listed = client.list_object_versions(Bucket=self.name)
        for old in listed["Versions"] + listed.get("DeleteMarkers", []):
            client.delete_object(
                Bucket=self.name, Key=old["Key"], VersionId=old["VersionId"]
            )
        client.delete_bucket(Bucket=self.name)
        client.create_bucket(Bucket=self.name)
        start(*nodes)
        self.reader.type_only([1], *map(shell_of, nodes))
        self.assertIn(
            f"--from {copy['file']}", await_code(nodes[1], "E2D-H29")["remedy"]
        )
        self.reader.type_only([3, 4], shell_of(nodes[1]))
        self.assert_restored(self.all, *nodes)


@long
class AgentTests(AgentTestCase):
    """An agent finds its store empty."""

    def test_wiped(self) -> None:
        """It backs up the etcd of the lost backups, and no other."""
        (member,) = self.plain()
        (agent,) = self.guarded(member)
        agent.stop()
        copy = self.store.rename(self.store.with_name("copy"))
        self.store.mkdir()
        agent = self.agent(member, snapshot={"copy": {"file": f"file://{copy}/"}})
        agent.start()
        self.stored(self.put("third", "3"), agent)
        agent.stop()
        self.store.rename(self.store.with_name("lost"))
        self.store.mkdir()
        wipe(member)
        member.start()
        agent.start()
        agent.await_code("E2D-H29")
        self.assertEqual(list(self.store.iterdir()), [])
