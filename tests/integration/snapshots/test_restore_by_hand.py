"""``e2d snapshot restore`` and ``e2d recover`` on a single node."""

from __future__ import annotations

import json
import os
import signal

from twisted.trial.unittest import SkipTest

from tests.harness.manual.advice import follow
from tests.harness.nodes.cluster_node import Node
from tests.harness.nodes.clusters import FORMING
from tests.harness.nodes.daemon import E2D
from tests.harness.snapshots.held_tool import hold_tool
from tests.harness.snapshots.restores import (
    RestoreTestCase,
    await_code,
    command,
    lose,
    newest_version,
    record_of,
    save,
    start,
)
from tests.harness.watching import until
from tests.options import long

NOBODY = 65534


def restoring(node: Node) -> tuple[str, ...]:
    """The command that restores the newest snapshot."""
    return (*E2D, "snapshot", "restore", "--yes", "-c", str(node.config))


class WithoutDaemonTests(RestoreTestCase):
    """No e2d runs on the data directory."""

    def test_beside_a_living_cluster(self) -> None:
        """Its heartbeat counts for more than a person's word."""
        cluster, old = self.alone()
        node = cluster.add("n2")
        refused = command(node, "snapshot", "restore", "--gone=n1", "--yes", code=1)
        self.assertIn("still has quorum", refused.err)
        self.assertFalse((node.data / "member").exists())
        cluster.check(old)

    @long
    def test_interrupted(self) -> None:
        """After Ctrl-C no order, data or process is left, and it can be done again."""
        cluster, node = self.alone()
        lose(node)
        hold = hold_tool(node)
        running = self.spawn(node, *restoring(node))
        until("the tool runs", hold.with_suffix(".reached").exists)
        running.send_signal(signal.SIGINT)
        self.assertIn("nothing was restored", running.communicate(timeout=FORMING)[0])
        self.assertEqual((node.remains(), record_of(node).order), ([], None))
        self.assertEqual(list(node.data.rglob("*db")), [])
        hold.unlink()
        command(node, "snapshot", "restore", "--yes")
        node.start()
        self.assert_restored(cluster, node)

    @long
    def test_interrupted_after_the_claim(self) -> None:
        """The claim is taken back, so that the old member may run again."""
        cluster, old = self.alone()
        old.stop()
        node = cluster.add("n2")
        running = self.spawn(node, *restoring(node), "--gone=n1")
        until("a claim", lambda: list(self.store.glob("*/[0-9]*.json")), FORMING)
        running.send_signal(signal.SIGINT)
        self.assertIn("nothing was restored", running.communicate(timeout=FORMING)[0])
        self.assertFalse((node.data / "member").exists())
        old.serve()
        save(cluster, old)
        cluster.check(old)

    @long
    def test_a_file(self) -> None:
        """E2D-H09: what etcdctl saved is restored; then two empty nodes join."""
        first, old = self.alone()
        saved = str(old.root / "saved.db")
        old.ctl("snapshot", "save", saved)
        old.stop()
        cluster = self.backed_up(recovery={"requireSnapshot": True})
        cluster.written = first.written
        nodes = cluster.prepare(3)
        follow(nodes[0], "E2D-H09", "e2d snapshot restore FILE", FILE=saved)
        start(*nodes)
        self.assert_restored(cluster, *nodes)

    @long
    def test_for_another_owner(self) -> None:
        """What root restores belongs to the owners of data directory and store."""
        if os.geteuid() != 0:
            raise SkipTest("only root can give files away")
        cluster, node = self.alone()
        lose(node)
        places = (node.data, node.root / "state", self.store)
        for place in places:
            place.mkdir(mode=0o700, exist_ok=True)
            for each in (place, *place.rglob("*")):
                os.chown(each, NOBODY, NOBODY)
        command(node, "snapshot", "restore", "--yes")
        files = [each for place in places for each in place.rglob("*")]
        self.assertEqual([each for each in files if each.stat().st_uid != NOBODY], [])
        node.start()
        self.assert_restored(cluster, node)

    @long
    def test_only_shown(self) -> None:
        """A dry run, or a command that is not confirmed, restores nothing."""
        # Without the log, whose progress at the crash would choose the wording.
        settings = {**self.directory(), "continuous": {"enabled": False}}
        _, node = self.alone(snapshot=settings)
        lose(node)
        shown = command(node, "snapshot", "restore", "--dry-run")
        self.assertIn("Will be lost: every write after that snapshot;", shown.out)
        shown = command(node, "snapshot", "restore", "--dry-run", "--json")
        self.assertIsNone(json.loads(shown.out)["refusal"])
        self.assertIn("--yes", command(node, "snapshot", "restore", code=2).err)
        self.assertIsNone(record_of(node).order)
        self.assertFalse((node.data / "member").exists())


class PreviewTests(RestoreTestCase):
    """What is shown before the question."""

    def test_fetched_file(self) -> None:
        """It has the revision and time of its snapshot, also without the store."""
        _, node = self.alone()
        path, version = str(node.root / "before.db"), newest_version(node)
        shown = json.loads(command(node, "snapshot", "show", version, "--json").out)
        command(node, "snapshot", "fetch", version, "--output", path)
        known = f"has revision {shown['revision']}"
        taken = shown["taken_at"].replace("T", " ").replace("+00:00", " UTC")
        said = command(node, "snapshot", "restore", path, "--dry-run")
        self.assertRegex(said.err, f"{known}.* snapshot {version} .* taken at {taken}")
        node.configure(snapshot={"file": f"file://{node.root}/not-mounted/"})
        said = command(node, "snapshot", "restore", path, "--dry-run", "--json")
        self.assertIn(f"{known}, and was last modified at {taken}", said.err)
        self.assertEqual(json.loads(said.out)["revision"], shown["revision"])
        os.truncate(path, 8192)
        said = command(node, "snapshot", "restore", path, "--dry-run", code=1)
        self.assertIn("truncated", said.err)


class WithDaemonTests(RestoreTestCase):
    """The daemon takes the order."""

    def test_kubernetes(self) -> None:
        """``e2d recover`` warns of pods beforehand, and the status afterwards."""
        _, node = self.alone(recovery={"mode": "manual"})
        node.etcdctl("put", "/registry/namespaces/kube-system", "x")
        command(node, "snapshot", "save")
        self.assertNotIn("Kubernetes", node.e2d("status", "--full").out)
        lose(node)
        node.start()
        await_code(node, "E2D-H23")
        self.assertIn("pod runs twice", command(node, "recover", "--now", "--yes").err)
        self.assertIn("Kubernetes", node.e2d("status", "--full").out)

    def test_oldest_kept(self) -> None:
        """The snapshot that is taken first does not push the chosen one out."""
        retention = {"last": 1, "hourly": 0, "daily": 0}
        snapshot = {**self.directory(), "interval": "1h", "retention": retention}
        cluster = self.backed_up(
            requiredClusterSize=1,
            snapshot={**snapshot, "continuous": {"enabled": False}},
        )
        node = cluster.add("n1", discovery=None)
        node.serve()
        cluster.write(node, 1)
        command(node, "snapshot", "save")
        (mark,) = self.store.glob("*/*/*.bookmark")
        mark.unlink()  # as if e2d had taken it: a saved one counts apart
        version, written = newest_version(node), dict(cluster.written)
        cluster.write(node, 1)
        command(node, "snapshot", "restore", version, "--yes")
        self.assertEqual(node.all("scene/"), written)

    @long
    def test_stopped(self) -> None:
        """E2D-W24: the status shows the job, and ``--stop`` leaves all as it was."""
        cluster, node = self.alone()
        node.stop()
        hold = hold_tool(node)
        node.serve()
        identity = node.identity()
        running = self.spawn(node, *restoring(node))
        until("the tool runs", hold.with_suffix(".reached").exists)
        cluster.await_looks(1, node)
        self.assertRegex(
            node.e2d("status", "--full").out, r"restore, for .*: restoring"
        )
        cluster.write(node, 1)
        follow(node, "E2D-W24", "e2d recover --stop")
        self.assertIn("nothing was restored", running.communicate(timeout=FORMING)[0])
        until("it cleans up", lambda: not (node.data / "e2d/restoring").exists())
        self.assertEqual((node.identity(), len(node.etcds())), (identity, 1))
        cluster.check(node)

    @long
    def test_now(self) -> None:
        """E2D-W23: the heartbeat is not watched."""
        cluster = self.backed_up(
            requiredClusterSize=1, snapshot={**self.directory(), "interval": "1h"}
        )
        node = cluster.add("n1", discovery=None)
        node.serve()
        cluster.write(node, 1)
        command(node, "snapshot", "save")
        (head,) = self.store.glob("*/*/head.json")
        until(
            "the daemon has written it", lambda: json.loads(head.read_text())["voters"]
        )
        lose(node)
        # The countdown lasts three intervals of the heartbeat, which no key can raise.
        head.write_text(json.dumps(json.loads(head.read_text()) | {"interval": 3600}))
        node.start()
        await_code(node, "E2D-W23", "n1 restores in 2 h")
        follow(node, "E2D-W23", "e2d recover --now")
        self.assert_restored(cluster, node)

    @long
    def test_newest_is_damaged(self) -> None:
        """E2D-H24: only a person falls back to an older snapshot."""
        cluster, node = self.alone()
        version, written = newest_version(node), dict(cluster.written)
        save(cluster, node)
        lose(node)
        manifest = max(self.store.rglob("*-*-*.json"))
        (newest,) = manifest.parent.glob(f"{manifest.stem}.snap*")
        newest.write_bytes(newest.read_bytes()[::-1])
        node.start()
        await_code(node, "E2D-H24")
        follow(node, "E2D-H24", "e2d snapshot restore VERSION", VERSION=version)
        self.assertEqual(node.all("scene/"), written)

    @long
    def test_from_another_store(self) -> None:
        """The command fetches from a store that the running daemon does not know."""
        cluster, old = self.alone()
        old.stop()
        node = cluster.add("n2", snapshot=None)
        node.serve()
        node.configure(snapshot=old.keys["snapshot"])
        command(node, "snapshot", "restore", "--yes")
        self.assert_restored(cluster, node)

    @long
    def test_member_is_gone(self) -> None:
        """E2D-H03: a directory that has only lost ``member/`` waits for a person."""
        cluster, node = self.alone()
        node.stop()
        (node.data / "member").rename(node.root / "away")
        node.start()
        await_code(node, "E2D-H03")
        follow(node, "E2D-H03", "e2d recover")
        self.assert_restored(cluster, node)
