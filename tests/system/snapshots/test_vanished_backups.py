"""Real daemons and agents whose store loses its backups while they run."""

import json
import shutil
from pathlib import Path

from tests.harness.faults.scene import first_lines
from tests.harness.nodes.agents import SECONDS, AgentTestCase, wipe
from tests.harness.nodes.clusters import ClusterTestCase
from tests.harness.snapshots.restores import RestoreTestCase, await_code, command, lose
from tests.harness.stores.s3_server import CREDENTIALS, s3_missing, shared_s3
from tests.harness.watching import until
from tests.options import long


def await_warning(nodes, *, shown, code="E2D-W58") -> None:
    """Wait until each node is up, and has the warning in its metrics or has not."""

    def agrees(node):
        answer, metrics = node.get("/metrics")
        return answer == 200 and (f'code="{code}"' in metrics) is shown

    until(f"{code} is shown: {shown}", lambda: all(map(agrees, nodes)), SECONDS, 0.3)


def mount(link: Path, name: str) -> Path:
    """Let the store's path lead to another directory, in one step."""
    directory = link.with_name(name)
    directory.mkdir(exist_ok=True)
    link.with_name("next").symlink_to(directory)
    link.with_name("next").replace(link)
    return directory


def expect_mount(node, directory: Path) -> Path:
    """List a directory in the node's own fstab, and return that file."""
    fstab = node.root / "fstab"
    fstab.write_text(f"nas:/backups {directory} nfs nofail 0 0\n")
    return fstab


@long
class UnmountedTests(RestoreTestCase):
    """A daemon whose fstab lists a mount that is missing."""

    def test_total_loss(self) -> None:
        """It backs up, but neither restores what that left nor creates a cluster."""
        cluster, node = self.alone()
        node.stop()
        self.store.rename(self.store.with_name("real"))
        fstab = expect_mount(node, mount(self.store, "local"))
        node.serve()
        await_warning([node], shown=True)
        command(node, "wait", "--for", "backed-up")
        lose(node)
        node.start()
        await_code(node, "E2D-H23", "not mounted")
        lose(node)
        expect_mount(node, mount(self.store, "empty"))
        node.start()
        await_code(node, "E2D-H07", "not mounted")
        self.assertIn(str(fstab), command(node, "snapshot", "list").err)
        mount(self.store, "real")
        self.assert_restored(cluster, node)

    def test_no_directory(self) -> None:
        """Without a final slash it waits for the mount to choose the directory."""
        url = self.directory()["file"] + "orders"
        (self.store / "orders").mkdir()
        cluster, node = self.alone(snapshot={"file": url})
        lose(node)
        self.store.rename(self.store.with_name("real"))
        expect_mount(node, mount(self.store, "empty"))
        node.start()
        await_code(node, "E2D-H07", "not mounted")
        mount(self.store, "real")
        self.assert_restored(cluster, node)
        command(node, "wait", "--for", "backed-up")
        self.assertEqual([path.name for path in self.store.iterdir()], ["orders"])

    def test_copy(self) -> None:
        """A copy is not taken for empty, and is not made on the node's own disk."""
        snapshot = self.directory()
        (copy := self.store.with_name("copy")).mkdir()
        snapshot["copy"] = {"file": f"file://{copy}/"}
        keys = {"requiredClusterSize": 1, "discovery": None, "snapshot": snapshot}
        node = self.backed_up(**keys).add("n1")
        fstab = expect_mount(node, copy)
        node.start()
        await_code(node, "E2D-H07", "not mounted")
        self.assertIn("not mounted", command(node, "snapshot", "copy", code=1).err)
        fstab.unlink()
        node.wait_ready()


class AgentTests(AgentTestCase):
    """The store's path is a link."""

    def begin(self, size=1):
        """Start agents on the real store."""
        members = self.plain(size=size)
        self.store.rmdir()
        self.real = mount(self.store, "real")
        return self.guarded(*members)

    def await_heartbeat(self) -> None:
        """
        Wait for a heartbeat that follows a pause, so that the next is seconds away.

        A writer reads the heartbeat, and then replaces it. If the store changes in
        between, only the next review finds that, after ten minutes.
        """
        (head,) = self.real.rglob("head.json")
        times = [head.stat().st_mtime]

        def follows_pause() -> bool:
            times.append(head.stat().st_mtime)
            return times[-1] - times[-2] > 5

        until("a regular heartbeat", follows_pause, SECONDS, 0.1)

    def test_missing_mount(self) -> None:
        """The agent warns while it backs up to the local disk, until it is accepted."""
        (agent,) = self.begin()
        agent.kill()
        expect_mount(agent, mount(self.store, "local"))
        agent.start()
        await_warning([agent], shown=True)
        self.stored(self.put("third", "3"), agent)
        self.assertRegex(agent.command("status"), "(?s)^backups AT RISK.*--accept-loss")
        agent.wait_status("it is ready", lambda status: status["ready"], SECONDS)
        self.assertIn("not mounted", agent.command("status", "--full"))
        done = agent.e2d("snapshot", "save", "--accept-loss")
        self.assertIn("accepted loss: the snapshot store has lost", str(done))
        await_warning([agent], shown=False)

    @long
    def test_wiped_without_mount(self) -> None:
        """An empty etcd is not taken for a new cluster."""
        (agent,) = self.begin()
        agent.kill()
        expect_mount(agent, local := mount(self.store, "local"))
        wipe(agent.member)
        agent.member.start()
        agent.start()
        agent.wait_status("it waits", lambda status: "fstab" in str(status), SECONDS)
        self.assertEqual(list(local.iterdir()), [])

    @long
    def test_mounted_again(self) -> None:
        """The real store gets all that was written meanwhile, with default settings."""
        (agent,) = self.begin()
        self.await_heartbeat()
        local = mount(self.store, "local")
        await_warning([agent], shown=True)
        until("a local snapshot", lambda: list(local.rglob("0*.json")), SECONDS)
        self.stored(self.put("third", "3"), agent)
        agent.command("snapshot", "save")
        self.assertIn("E2D-W58", agent.command("status"))
        before = set(self.real.rglob("0*.json"))
        mount(self.store, "real")
        await_warning([agent], shown=False)
        until("a snapshot", lambda: set(self.real.rglob("0*.json")) - before, SECONDS)
        self.stored(self.put("fourth", "4"), agent)
        agent.wait_status("all is well", lambda status: status["ready"], SECONDS)
        self.assertIn("e2d snapshot copy --from", agent.log())
        back = ("--from", f"file://{local}/", "--to", f"file://{self.store}/")
        agent.command("snapshot", "copy", *back)
        listed = agent.command("snapshot", "list")
        for hidden in local.rglob("0*.json"):
            self.assertIn(hidden.stem[-8:], listed)
        self.assertEqual(len(self.fetched(agent)), 4)

    @long
    def test_overwritten(self) -> None:
        """Files with other content are a loss too."""
        (agent,) = self.begin()
        self.await_heartbeat()
        for path in sorted(self.real.rglob("*.json")):
            path.write_bytes(b"x" * path.stat().st_size)
        await_warning([agent], shown=True)

    @long
    def test_standby_without_mount(self) -> None:
        """The writer warns of it too."""
        (writer,) = self.begin()
        (empty := self.store.with_name("empty")).mkdir()
        self.agent(
            writer.member, snapshot={"file": f"file://{empty}/"}, overrideName="standby"
        ).start()
        writer.wait_status(
            "it warns", lambda status: status["agent"]["failing"], 2 * SECONDS
        )

    @long
    def test_on_purpose(self) -> None:
        """A prune with another retention is no loss, and neither is a new store."""
        (agent,) = self.begin()
        for _ in range(3):
            agent.command("snapshot", "save")
        retention = {"last": 1, "hourly": 0, "daily": 0, "weekly": 0}
        elsewhere = self.agent(agent.member, snapshot={"retention": retention})
        pruned = elsewhere.command("snapshot", "prune", "--yes", "--json")
        self.assertTrue(json.loads(pruned)["removed"])
        agent.command("snapshot", "save")
        self.assertNotIn("pruned.json", str(agent.e2d("snapshot", "list")))
        agent.kill()
        agent.start()  # it looks at once
        agent.wait_status("all is well", lambda status: status["ready"], SECONDS)
        self.assertIn('"lost": []', self.etcds.etcdctl("get", "/.e2d/inventory"))
        agent.kill()
        (other := self.store.with_name("other")).mkdir()
        agent.configure(snapshot={"file": f"file://{other}/"})
        agent.start()
        agent.wait_status("all is well", lambda status: status["ready"], SECONDS)
        self.assertNotIn("E2D-W58", agent.log())


@long
class BucketTests(AgentTestCase):
    """An agent with a real S3 server."""

    def setUp(self) -> None:
        """Skip without the server."""
        if why := s3_missing():
            self.skipTest(why)
        super().setUp()

    def test_expired_then_denied(self) -> None:
        """A rule removes the oldest snapshot, and then a policy denies removals."""
        server = shared_s3()
        bucket = server.bucket()
        snapshot = {"file": f"s3://{bucket}/b/", "s3": server.keys(), "interval": "2s"}
        agent = self.agent(*self.plain(), snapshot=snapshot)
        agent.start(env=CREDENTIALS)

        def newest():
            self.stored(self.put("second", "2"), agent)
            return (agent.status()["snapshots"]["newest"] or {}).get("version")

        oldest = until("there is a snapshot", newest, SECONDS)
        until("there is another", lambda: newest() != oldest, SECONDS)
        server.delete_all(bucket, oldest)
        await_warning([agent], shown=True)
        self.assertRegex(agent.command("status"), r"--store-as-of \S+now --to \S+ -c ")
        server.keep_everything(bucket)
        newest()
        newest()
        await_warning([agent], shown=True, code="E2D-W61")


@long
class ClusterTests(ClusterTestCase):
    """Three daemons."""

    def test_deleted(self) -> None:
        """All warn, also with another writer, until the backups are copied back."""
        store = Path(self.mktemp()).absolute()
        real = mount(store, "real")
        cluster = self.cluster(evictAfter="1h", snapshot={"file": f"file://{store}/"})
        cluster.found()
        nodes = cluster.running()
        cluster.write(nodes[0])
        until("the log has begun", lambda: list(real.rglob("*.log")), SECONDS)
        emptied = mount(store, "emptied")
        await_warning(nodes, shown=True)
        for node in nodes:
            node.kill()
            await_warning([other for other in nodes if other is not node], shown=True)
            node.start()
            await_warning(nodes, shown=True)
        until(
            "all members are back, and each first line has the loss",
            lambda: all("has lost" in first_lines(node) for node in nodes),
            SECONDS,
        )
        heartbeat = shutil.ignore_patterns("head.json")
        shutil.copytree(real, emptied, ignore=heartbeat, dirs_exist_ok=True)
        await_warning(nodes, shown=False)
