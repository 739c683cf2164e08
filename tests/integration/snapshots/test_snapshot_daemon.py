"""
The snapshots of one daemon that is killed, whose store hangs, or that is restarted.

To repeat a failed run, set ``E2D_SEED`` to the seed that it printed.
"""

from __future__ import annotations

import hashlib
import json
import os
import random
import socket
import time
from pathlib import Path

from tests.harness.clients.load import Gateway
from tests.harness.etcd.etcds import EtcdLine
from tests.harness.etcd.lines import on_newest_line
from tests.harness.nodes.daemon import Daemon, DaemonTestCase
from tests.harness.stores.s3_server import CREDENTIALS
from tests.harness.watching import PATIENCE, until
from tests.options import LONG

ROUNDS = 20 if LONG else 3
MEGABYTES = 16
PLANTED = "planted-in-plain-text "


@on_newest_line
class KillTests(DaemonTestCase):
    """SIGKILL for e2d and etcd at random points of a save."""

    def test_killed_while_saving(self, etcd: EtcdLine) -> None:
        """What is listed is whole, nothing lies about unsealed, and the next works."""
        seed = os.environ.get("E2D_SEED") or str(random.SystemRandom().getrandbits(32))
        print(f"\n{self.id()}: E2D_SEED={seed}", flush=True)  # noqa: T201 - to repeat it
        chance = random.Random(seed)
        node = self.daemon(etcd)
        store, temporary = node.root / "store", node.root / "tmp"
        for each in (store, temporary):
            each.mkdir()
        secret = node.root / "secret"
        secret.write_text("ab" * 32)
        node.configure(
            snapshot={
                "file": f"file://{store}/",
                "interval": "1s",
                "compression": False,
                "encryption": True,
                "keyFiles": str(secret),
            }
        )
        env = {"TMPDIR": str(temporary)}
        node.start(env=env)
        node.wait_ready()
        fill(node)
        seconds = saved(node)
        for number in range(ROUNDS):
            Gateway(node.client).put("round", str(number))
            until("one is being taken", lambda: list(store.glob("*/*/.*.snap.*")))
            time.sleep(chance.uniform(0, 1.3 * seconds))
            node.kill()
            node.kill_etcd()
            check(node, store)
            for left in store.glob("*/*/.*"):
                left.unlink()
            node.start(env=env)
            node.wait_ready()
        saved(node)
        check(node, store)
        listed = json.loads(node.e2d("snapshot", "list", "--json").out)["snapshots"]
        self.assertEqual(len(listed), len(whole(store)))
        verified = node.e2d("snapshot", "verify")
        self.assertEqual(verified.code, 0, verified.err)


@on_newest_line
class HangingStoreTests(DaemonTestCase):
    """A store that takes connections and never answers."""

    def test_stop(self, etcd: EtcdLine) -> None:
        """It does not hold up the stop of e2d and etcd."""
        node = self.serving(etcd)
        self.assertEqual(node.stop(), 0)
        with socket.create_server(("127.0.0.1", 0)) as server:
            server.settimeout(PATIENCE)
            endpoint = f"http://127.0.0.1:{server.getsockname()[1]}"
            s3 = {"endpoint": endpoint, "region": "us-east-1", "pathStyle": True}
            node.configure(snapshot={"file": "s3://backups/e2d/", "s3": s3})
            node.start(env=CREDENTIALS)
            with server.accept()[0]:
                self.assertEqual(node.stop(), 0)
                self.assertEqual(node.etcds(), [])


@on_newest_line
class RiskyTests(DaemonTestCase):
    """Commands after which somebody may want the data back."""

    def test_restart(self, etcd: EtcdLine) -> None:
        """What was written since the last snapshot is saved first."""
        node = self.daemon(etcd)
        (node.root / "backups").mkdir()
        node.configure(
            snapshot={"file": f"file://{node.root}/backups/", "interval": "1h"}
        )
        node.serve()
        node.wait_status("there is one", lambda said: said["snapshots"]["newest"])
        revision = Gateway(node.client).put("colour", "blue")
        restarted = node.e2d("restart", "--yes")
        self.assertEqual(restarted.code, 0, restarted.err)
        self.assertNotIn("warning", restarted.err)
        listed = json.loads(node.e2d("snapshot", "list", "--json").out)
        revisions = [each["revision"] for each in listed["snapshots"]]
        self.assertEqual((len(revisions), revisions[-1]), (2, revision))


def fill(node: Daemon) -> None:
    """With so much that it takes a while to be saved."""
    gateway = Gateway(node.client)
    for number in range(MEGABYTES):
        gateway.put(f"large/{number}", PLANTED * (1_000_000 // len(PLANTED)))


def saved(node: Daemon) -> float:
    """Write something, and wait until it is saved; for how many seconds it was."""
    revision = Gateway(node.client).put("colour", "blue")

    def has_it(status: dict[str, dict[str, dict[str, int] | None]]) -> bool:
        newest = status["snapshots"]["newest"]
        return newest is not None and newest["revision"] >= revision

    status = node.wait_status("it is saved", has_it)
    return float(status["snapshots"]["last_seconds"] or 0)


def whole(store: Path) -> list[Path]:
    """Snapshots that have a manifest."""
    found = store.rglob("*.snap")
    return [each for each in found if each.with_suffix(".json").exists()]


def check(node: Daemon, store: Path) -> None:
    """Each of them is what its manifest says, and nothing is there in plain text."""
    for snapshot in whole(store):
        manifest = json.loads(snapshot.with_suffix(".json").read_bytes())
        content = snapshot.read_bytes()
        found = (len(content), hashlib.sha256(content).hexdigest())
        assert found == (manifest["stored_bytes"], manifest["stored_sha256"]), snapshot
    for path in node.root.rglob("*"):
        if path.is_file() and node.data not in path.parents:
            assert PLANTED.encode() not in path.read_bytes(), path
