"""
Real daemons that drill, and drills by hand.

To repeat a failed run, set ``E2D_SEED`` to the seed that it printed.
"""

from __future__ import annotations

import hashlib
import json
import os
import random
import re
import shutil
import time
from itertools import repeat
from pathlib import Path
from typing import Any

from e2d.archive.bbolt.layout import parse_meta
from tests.harness.clients.load import Gateway, Load
from tests.harness.etcd.etcds import EtcdLine, Etcds
from tests.harness.etcd.lines import line_at_hand, newest, on_newest_line
from tests.harness.nodes.daemon import Daemon, DaemonTestCase
from tests.harness.snapshots.drills import ONCE, passed
from tests.harness.stores.s3_proxy import FaultyProxy, forward, refuse
from tests.harness.stores.s3_server import CREDENTIALS, s3_missing, shared_s3
from tests.harness.watching import get, until
from tests.options import LONG, long, scaled
from tests.snapshots.released import unpack

KILLS = 20 if LONG else 2

NO_LOG = {"enabled": False}
AGAIN_AND_AGAIN = {"delay": "1s", "interval": "1s"}


def with_store(node: Daemon, drill: dict[str, Any], **more: object) -> Path:
    """Configure a store and drills."""
    store = node.root / "store"
    store.mkdir(exist_ok=True)
    node.configure(snapshot={"file": f"file://{store}/", "drill": drill, **more})
    return store


@on_newest_line
class DrillTests(DaemonTestCase):
    """One member, which drills since it has no follower."""

    def test_passes(self, etcd: EtcdLine) -> None:
        """
        A pass is shown everywhere; another hash or a damaged page fails by hand. The
        store alone has all three results.
        """
        node = self.daemon(etcd)
        store = with_store(node, ONCE, compression=False, continuous=NO_LOG)
        node.serve()
        version = passed(node)["verified"]["version"]
        self.assertIn(
            f"{version} verified by a drill", node.e2d("status", "--full").out
        )
        self.assertIn("e2d_drills_total 1.0", node.get("/metrics")[1])
        self.assertIn("drilled at 20", node.e2d("snapshot", "show", version).out)

        (path,) = store.rglob(f"*{version}.json")
        manifest = json.loads(path.read_bytes())
        manifest["key_hash"]["value"] ^= 1
        path.write_text(json.dumps(manifest))
        self.fails(node, version, "keys have the hash")
        _damage_a_page(path)
        self.fails(node, version, "has keys out of order")

        self.assertEqual(node.stop(), 0)
        shutil.rmtree(node.data)
        self.assertRegex(
            node.e2d("snapshot", "drills").out,
            f"passed +{version} +e2d .*keys compared\n"
            f".*FAILED +{version} +operator .*keys have the hash.*\n"
            f".*FAILED +{version} +operator .*out of order.*\n"
            "3 drills since .*: 1 passed, 2 failed",
        )
        listed = node.e2d("snapshot", "list").out
        self.assertRegex(listed, f"{version} .* e2d +- +no +FAILED +last")

    def test_copy(self, etcd: EtcdLine) -> None:
        """The copy passes too, while it is being written to."""
        node = self.daemon(etcd)
        copy = node.root / "copy"
        copy.mkdir()
        with_store(
            node, AGAIN_AND_AGAIN, copy={"file": f"file://{copy}/", "interval": "1s"}
        )
        node.serve()
        until("it is marked", lambda: any(copy.rglob("verified.json")), scaled(180))
        self.assertNotIn("drill failed", node.log())

    def test_large_values(self, etcd: EtcdLine) -> None:
        """Values that share a page of 12 MB are saved, and pass a drill."""
        node = self.daemon(etcd)
        large = {"max-request-bytes": "10000000"}
        node.configure(etcd={**node.keys["etcd"], "extraArgs": large})
        node.serve()
        for key in "abcd":
            Gateway(node.client).put(key, "x" * 3_000_000)
        with_store(node, ONCE)
        saved = node.e2d("snapshot", "save")
        self.assertEqual(saved.code, 0, saved.err)
        drilled = node.e2d("snapshot", "verify", "--drill")
        self.assertEqual(drilled.code, 0, drilled.err)

    def fails(self, node: Daemon, version: str, words: str) -> None:
        """A drill by hand fails, and leaves nothing."""
        done = node.e2d("snapshot", "verify", "--drill", version)
        self.assertEqual(done.code, 1)
        self.assertIn(words, done.err)
        self.assertFalse((node.data / "e2d/drill").exists())

    def test_killed(self, etcd: EtcdLine) -> None:
        """After SIGKILL at any point, the next start cleans up, and drills pass."""
        seed = os.environ.get("E2D_SEED") or str(random.SystemRandom().getrandbits(32))
        print(f"\n{self.id()}: E2D_SEED={seed}", flush=True)  # noqa: T201 - to repeat it
        chance, node = random.Random(seed), self.daemon(etcd)
        with_store(node, AGAIN_AND_AGAIN)
        scratch = node.data / "e2d/drill"
        node.serve()
        Gateway(node.client).put("colour", "blue")
        until("a drill runs", scratch.exists)
        began = time.perf_counter()
        passed(node)
        seconds = time.perf_counter() - began
        for _ in range(KILLS):
            until("a drill runs", scratch.exists)
            time.sleep(chance.uniform(0, 1.1 * seconds))
            node.kill()
            self.assertNotRegex(node.log(), "drill (failed|was skipped)")
            until("no scratch process is left", lambda: len(node.etcds()) <= 1)
            node.kill_etcd()
            left = scratch / "left"
            left.mkdir(parents=True)
            node.serve()
            until("the files are deleted", lambda left=left: not left.exists())
        passed(node)
        self.assertEqual(Gateway(node.client).get("colour"), "blue")
        until("a drill runs", scratch.exists)
        self.assertEqual((node.stop(), node.etcds(), scratch.exists()), (0, [], False))

    @long
    def test_busy(self, etcd: EtcdLine) -> None:
        """Writes, compactions and expiring leases cause no false alarm."""
        node = self.daemon(etcd)
        with_store(node, AGAIN_AND_AGAIN)
        node.serve()
        gateway = Gateway(node.client)
        gateway.put("large", "x" * 1_000_000)

        def churn() -> bool:
            lease = gateway.call("/v3/lease/grant", TTL=1)["ID"]
            gateway.call("/v3/kv/put", key=os.urandom(4).hex(), lease=lease)
            gateway.put("a", "soon deleted")
            header = gateway.call("/v3/kv/deleterange", key="YQ==")["header"]
            gateway.call("/v3/kv/compaction", revision=header["revision"])
            return passed(node, 0)["passed"] >= 6

        with Load(node.client, count=1, pause=0.02).running():
            until("drills have passed", churn, scaled(300), 0.5)
        self.assertNotIn("drill failed", node.log())

    @long
    def test_auth_and_tls(self, etcd: EtcdLine) -> None:
        """Sealed and signed backups of an etcd with TLS and users pass."""
        issued = Etcds(etcd, True)
        self.addCleanup(issued.close)
        security = issued.security
        server, root = (
            {"cert": str(each.cert), "key": str(each.key)}
            for each in (security.server, security.root)
        )
        ca = str(security.authority.ca)
        certs = {"server": server, "peer": server, "client": root}
        node = self.serving(etcd, caCert=ca, certs=certs)
        etcdctl = (
            *(etcd.binary("etcdctl"), f"--endpoints=https://127.0.0.1:{node.client}"),
            *(f"--cacert={ca}", f"--cert={root['cert']}", f"--key={root['key']}"),
        )
        for command in ["user add root:secret", "auth enable"]:
            self.assertEqual(node.run(*etcdctl, *command.split()).code, 0)
        node.stop()
        (node.root / "secret").write_text("ab" * 32)
        sealed = {"encryption": True, "keyFiles": str(node.root / "secret")}
        with_store(node, ONCE, **sealed)
        node.serve()
        version = passed(node)["verified"]["version"]
        done = node.e2d("snapshot", "verify", "--drill", "--json", version)
        found = json.loads(done.out)
        self.assertEqual((found["signed"], found["drilled"]), (True, True))

        node.stop()
        with_store(node, AGAIN_AND_AGAIN, interval="1h", **sealed)
        self.first_drills_replay(node, etcd)

    def first_drills_replay(self, node: Daemon, etcd: EtcdLine) -> None:
        """The first drills replay the log. They lack etcdutl until it has a writer."""
        shutil.copy(etcd.binary("etcd"), node.root)  # a link would lead to etcdutl
        node.variables = {**node.variables, "PATH": str(node.root)}
        node.configure(etcd={**node.keys["etcd"], "binary": str(node.root / "etcd")})
        node.serve()
        until("a drill is skipped", lambda: passed(node, 0)["skipped"])
        turns = node.wait_status(
            "the log is written", lambda s: s["snapshots"]["changes"]["revision"]
        )["loop"]["turns"]
        node.wait_status("the loop knows", lambda s: s["loop"]["turns"] >= turns + 2)
        (node.root / "etcdutl").symlink_to(etcd.binary("etcdutl"))
        passed(node, 2)
        replays = re.findall(r"passed a restore drill(, with the change)?", node.log())
        self.assertEqual([bool(each) for each in replays[:2]], [True, True], node.log())


class OutageTests(DaemonTestCase):
    """S3 fails while a drill fetches the snapshot."""

    skip = s3_missing()

    @long
    def test_slow_down(self) -> None:
        """That drill is skipped, and the next one passes."""
        server, node = shared_s3(), self.daemon(newest())
        proxy = FaultyProxy.to(server.endpoint)
        self.addCleanup(proxy.stop)

        def refuse_one_drill(asked: Any) -> None:  # noqa: ANN401 - the proxy's own
            fails = asked.path.endswith(".snap") and "A restore drill" not in node.log()
            (refuse(503, "SlowDown") if fails else forward)(asked)

        proxy.faults = {"read": repeat(refuse_one_drill)}
        node.variables = CREDENTIALS
        node.configure(
            snapshot={
                "file": f"s3://{server.bucket()}/",
                "s3": {**server.keys(), "endpoint": proxy.endpoint},
                "drill": AGAIN_AND_AGAIN,
            }
        )
        node.serve()
        self.assertEqual(passed(node)["failures"], 0)
        self.assertRegex(node.log(), "drill was skipped: .*could not read")
        listed = node.e2d("snapshot", "drills").out
        self.assertRegex(listed, "(?s)passed .* e2d .*keys compared.* 0 failed")


BROKEN_TOOL = """#!/bin/sh
case "$*" in *--data-dir*) echo "Error: out of order" >&2; exit 1 ;; esac
exec {tool} "$@"
"""


class AlertTests(DaemonTestCase):
    """A daemon whose drill fails."""

    def test_alert(self) -> None:
        """Status, metrics and log say so, and another snapshot follows."""
        etcd = newest()
        node = self.daemon(etcd)
        (node.root / "etcd").symlink_to(etcd.binary("etcd"))
        tool = node.root / "etcdutl"
        tool.write_text(BROKEN_TOOL.format(tool=etcd.binary("etcdutl")))
        tool.chmod(0o755)
        node.configure(etcd={"binary": str(node.root / "etcd")})
        with_store(node, ONCE)
        node.serve()
        status = node.wait_status(
            "a second snapshot", lambda s: s["snapshots"]["taken"] >= 2
        )
        self.assertRegex(str(status["warnings"]), "drill failed: .*out of order")
        self.assertIn("e2d_drill_failed 1.0", node.get("/metrics")[1])
        self.assertIn("drill failed", node.log())


class ReleasedTests(DaemonTestCase):
    """Backups of the first release, on a machine without data."""

    def test_without_a_hash(self) -> None:
        """A manifest without a hash is no alarm, and its signature stays valid."""
        node = self.daemon(newest())
        node.configure(**unpack(node.root))
        done = node.e2d("snapshot", "verify", "--drill")
        self.assertEqual(done.code, 0, done.err)
        self.assertIn("keys not compared: no hash", done.out)
        self.assertIn("drilled at", node.e2d("snapshot", "show").out)


@long
class DowngradeTests(DaemonTestCase):
    """The manual's downgrade from 3.7, whose snapshots 3.6 cannot restore."""

    def downgraded(self) -> tuple[Daemon, Path]:
        """A node that runs 3.6, and the manifest of its snapshot of 3.7."""
        old, node = line_at_hand("3.6"), self.daemon(line_at_hand("3.7"))
        store = with_store(node, {"enabled": False}, interval="1h")
        node.serve()
        manifest = until("a snapshot", lambda: _manifests(store, "3.7"))[0]
        self.assertEqual(node.etcdctl("downgrade", "enable", "3.6").code, 0)
        until("it is ready", lambda: 'age":"3.6' in get(node.client, "/version", 5)[1])
        node.configure(etcd={**node.keys["etcd"], "binary": old.binary("etcd")})
        done = node.e2d("restart", "--rolling", "--yes")
        self.assertEqual(done.code, 0, done)
        return node, manifest

    def test_new_snapshot(self) -> None:
        """One is taken at once; for the older one, the advice is to install 3.7."""
        node, before = self.downgraded()
        until("another snapshot", lambda: _manifests(node.root / "store", "3.")[1:])
        restored_by_3_6 = node.e2d("snapshot", "verify", "--drill")
        self.assertEqual(restored_by_3_6.code, 0, restored_by_3_6)
        done = node.e2d("snapshot", "verify", "--drill", before.stem.split("-")[-1])
        self.assertIn("install etcd 3.7", done.out + done.err)
        self.assertNotIn("downgrade enable", done.out + done.err)

    def test_drill(self) -> None:
        """The next drill passes."""
        node, _ = self.downgraded()
        node.kill()  # a clean stop would take a snapshot
        with_store(node, {"delay": "10s"}, interval="1h")  # the change log runs by then
        node.serve()
        passed(node)


def _manifests(store: Path, line: str) -> list[Path]:
    return [
        path
        for path in sorted(store.rglob("*-*.json"))
        if json.loads(path.read_bytes()).get("etcd_version", "").startswith(line)
    ]


def _damage_a_page(manifest_path: Path) -> None:
    """Rename a bucket as a bad disk of the member would: all checksums still match."""
    path = manifest_path.with_suffix(".snap")
    database = bytearray(path.read_bytes()[:-32])
    meta = parse_meta(bytes(database))
    database[database.index(b"alarm", meta.root * meta.page_size)] = ord("z")
    path.write_bytes(database + hashlib.sha256(database).digest())
    manifest = json.loads(manifest_path.read_bytes())
    manifest["stored_sha256"] = hashlib.sha256(path.read_bytes()).hexdigest()
    manifest_path.write_text(json.dumps(manifest))
