"""The change log as it is by default: drills, early compaction and the status."""

import json
from contextlib import suppress as ignoring
from random import Random

from tests.harness.clients.load import GatewayError
from tests.harness.etcd.histories import write_history
from tests.harness.etcd.lines import on_each_line, on_newest_line
from tests.harness.nodes.clusters import FORMING, POLL
from tests.harness.snapshots.change_log import PASSWORD, LogCase
from tests.harness.snapshots.restores import command, newest_version
from tests.harness.watching import until
from tests.options import long, scaled

UNSET = {"interval": None, "continuous": {}}
OFTEN = {**UNSET, "drill": {"delay": "1s", "interval": "2s"}}


def backups(node):
    """That part of its status."""
    return until(f"{node.name} tells", node.view)["snapshots"]


class DrillCase(LogCase):
    """One node, which drills again and again."""

    def await_drills(self, node, count):
        """Wait until so many more have passed; none may fail."""
        wanted = backups(node)["drill"]["passed"] + count

        def passed():
            drill = backups(node)["drill"]
            self.assertIsNone(drill["problem"])
            return drill["passed"] >= wanted

        until("drills have passed", passed, FORMING, POLL)


@long
@on_each_line
class DrillTests(DrillCase):
    """They replay the log, and take no snapshot."""

    def test_compacted(self, etcd) -> None:
        """The hashes are equal, though the cluster has compacted since the snapshot."""
        _, node = self.one(etcd, snapshot=OFTEN)
        middle = write_history(self.gateway, Random(3), 100)
        self.stored(write_history(self.gateway, Random(4), 100), node)
        node.ctl("compact", str(middle))
        self.await_drills(node, 2)
        self.assertIn("drill, with the change log up to", node.log())
        self.assertEqual(backups(node)["taken"], 1)

    def test_history_over_the_quota(self, etcd) -> None:
        """A restore would compact it, so that is no failure."""
        _, node = self.one(etcd, snapshot=OFTEN, quotaBackendBytes="16MiB")
        for _ in range(8):
            last = [self.gateway.put("large", "x" * 100_000) for _ in range(30)][-1]
            self.stored(last, node)
            node.ctl("compact", "--physical", str(last))
        self.await_drills(node, 2)
        self.assertEqual(backups(node)["taken"], 1)


@long
@on_newest_line
class DefaultTests(DrillCase):
    """Nothing is configured but the store."""

    def test_drill_finds_damage(self, etcd) -> None:
        """It fails, and a new snapshot makes the newest state restorable again."""
        _, node = self.one(etcd, snapshot=OFTEN)
        self.stored(self.gateway.put("second", "x"), node)
        for each in self.objects():
            content = each.read_bytes()
            each.write_bytes(content[:-1] + bytes([content[-1] ^ 1]))
        until("a drill fails", lambda: backups(node)["drill"]["failures"], FORMING)
        self.assertIn("the change log can be restored only up to", node.log())
        self.await_drills_again(node)
        command(node, "snapshot", "verify")

    def await_drills_again(self, node):
        """Wait until one has passed since a failure."""
        until("it passes", lambda: not backups(node)["drill"]["problem"], FORMING, POLL)

    def test_authentication_enabled(self, etcd) -> None:
        """That changes no revision, but a restore must not be open to all."""
        auth = {"user": "root", "password": PASSWORD}
        _, node = self.one(etcd, snapshot=UNSET, auth=auth)
        node.ctl("user", "add", f"root:{PASSWORD}")
        node.ctl("user", "grant-role", "root", "root")
        command(node, "snapshot", "save")
        node.ctl("auth", "enable")

        def has_auth():
            newest = max(self.store.glob("*/*/0*.json"))
            return json.loads(newest.read_text())["auth"]["enabled"]

        until("a snapshot follows", has_auth, FORMING, POLL)
        self.recover(node)
        self.assertNotEqual(node.etcdctl("get", "first").code, 0)

    def test_named_snapshot(self, etcd) -> None:
        """It is fetched alone, or with its log up to a revision."""
        _, node = self.one(etcd, snapshot=UNSET)
        last = self.gateway.put("last", "x")
        self.stored(last, node)
        version = newest_version(node)
        said = command(node, "snapshot", "verify", version).err
        self.assertIn(f"add --revision {last}", said)
        self.assertEqual(self.fetch(node, version, f"--revision={last}")[1], last)
        command(node, "snapshot", "verify", version, f"--revision={last + 1}", code=1)

    def test_early_compaction(self, etcd) -> None:
        """A flood that fills the quota several times over leaves no hole."""
        slow = {**UNSET, "continuous": {"interval": "3s"}}
        _, node = self.one(etcd, snapshot=slow, quotaBackendBytes="16MiB")
        written = []

        def flood():
            with ignoring(GatewayError):  # the database is full for a moment
                written.append(self.gateway.put("large", "x" * 100_000))
            return len(written) >= 600

        until("60 MB are written", flood, 4 * FORMING, 0.02)
        self.stored(written[-1], node)
        self.assertRegex(node.log(), "ompacted the history")
        self.assertNotIn("has a gap", node.log())
        listed = json.loads(command(node, "snapshot", "list", "--json").out)
        self.assertEqual(len(listed["changes"]), 1)

    def test_status(self, etcd) -> None:
        """Each node says what a total loss would cost, and snapshots are rare."""
        cluster = self.backed_up(etcd, snapshot={**self.directory(), **UNSET})
        nodes = cluster.found()
        writer = self.stored(self.put(cluster, nodes[0]), *nodes)

        def agree():
            # The others add the time since they have pinged the writer.
            told = [backups(each) for each in nodes]
            return all(
                (each["changes"]["writer"], each["interval"]) == (writer.name, 3600)
                and 0 < (each["loss_seconds"] or 0) <= (2 if node is writer else 4)
                and each["restore_seconds"]
                for node, each in zip(nodes, told, strict=True)
            )

        until("all agree", agree, FORMING, POLL)
        for each in nodes:
            self.assertIn("a total loss would cost", each.e2d("status", "--full").out)
            self.assertIn("e2d_restore_estimate_seconds", each.get("/metrics")[1])

        def is_old():
            self.put(cluster, nodes[0])
            return backups(writer)["newest"]["age_seconds"] > 130

        until("the snapshot is two minutes old", is_old, scaled(400), 5)
        self.assertNotIn("E2D-W38", str([each.view()["warnings"] for each in nodes]))
