"""With bundled etcds, only an operator changes a cluster's line."""

from __future__ import annotations

import json
import shutil
from pathlib import Path

from tests.harness.etcd.lines import line_at_hand
from tests.harness.nodes.clusters import FORMING, POLL
from tests.harness.packaging.bundle import bundle_folder
from tests.harness.snapshots.restores import (
    await_code,
    command,
    lose,
    start,
)
from tests.harness.watching import get, until
from tests.options import long
from tests.system.upgrades.bundled import (
    LinesCase,
    etcdctl,
    reboot,
    running_lines,
    set_version,
)

SNAPSHOT = "/.e2d/snapshot"


@long
class BundleTests(LinesCase):
    """The real bundle, in a cluster of three on etcd 3.5."""

    def setUp(self):
        """Create the cluster."""
        self.current = Path(self.mktemp()).absolute()
        self.current.symlink_to(bundle_folder())
        program = (str(self.current / "bin/e2d"),)
        self.three = self.bundled(
            program,
            "3.5",
            evictAfter="40s",
            snapshot={**self.directory(), "interval": "1h"},
        )
        self.nodes = self.three.found()
        self.three.write(self.nodes[0])

    def test_from_3_5_to_3_7(self):
        """A new package and a new member keep the line; ``etcd.version`` raises it."""
        cluster, first = self.three, self.nodes[0]
        newer = Path(self.mktemp()).absolute()
        shutil.copytree(bundle_folder(), newer, symlinks=True)
        self.addCleanup(shutil.rmtree, newer)
        self.current.unlink()
        self.current.symlink_to(newer)
        set_version(None, *self.nodes)
        for node in self.nodes:
            command(node, "reexec")
        cluster.keys["etcd"] = {}
        cluster.replace(cluster["n2"], "n4")
        nodes = cluster.running()
        self.assertNotIn("restart to apply", first.log())
        command(first, "restart", "--rolling", "--yes")
        self.assertEqual(running_lines(*nodes), ["3.5"] * 3)
        self.assertIn(str(newer), first.status()["etcd"]["binary"])

        set_version(3.7, *nodes)
        with cluster.writing(first):
            for line in ("3.6", "3.7"):
                done = command(first, "restart", "--rolling", "--yes")
                self.assertEqual(running_lines(*nodes), [line] * 3)
                self.assertEqual("not reached" in done.err, line == "3.6")
        cluster.replace(cluster["n3"], "n5")
        self.assertEqual(running_lines(*cluster.running()), ["3.7"] * 3)

    def test_going_back(self):
        """One member stays ahead until it is rolled back; later all go back."""
        first = self.nodes[0]
        set_version("3.7", first)
        command(first, "restart", "--yes")
        command(first, "restart", "--yes")
        reboot(first)
        self.assertEqual(running_lines(*self.nodes), ["3.6", "3.5", "3.5"])
        set_version("3.5", first)
        command(first, "restart", "--yes")
        reboot(first)
        self.assertEqual(running_lines(*self.nodes), ["3.5"] * 3)

        set_version("3.6", *self.nodes)
        command(first, "restart", "--rolling", "--yes")
        self.await_storage("3.6")
        etcdctl(first, "downgrade", "enable", "3.5")
        self.await_storage("3.5")
        set_version("3.5", *self.nodes)
        command(first, "restart", "--rolling", "--yes")
        self.assertEqual(running_lines(*self.nodes), ["3.5"] * 3)
        self.three.check(*self.nodes)

    def test_restore_after_upgrade(self):
        """The upgraded cluster is saved at once, and comes back on the new line."""
        first = self.nodes[0]
        set_version("3.6", *self.nodes)
        command(first, "restart", "--rolling", "--yes")
        until(
            "a snapshot has the new line",
            lambda: json.loads(first.all(SNAPSHOT)[SNAPSHOT])["etcd_minor"] == 6,
            FORMING,
            POLL,
        )
        lose(*self.nodes)
        set_version(None, *self.nodes)
        start(*self.nodes)
        self.assert_restored(self.three, *self.nodes)
        self.assertEqual(running_lines(*self.nodes), ["3.6"] * 3)

    def await_storage(self, line):
        """Wait until each member has this storage version."""

        def reached():
            answers = (get(n.client, "/version", n.answers_within) for n in self.nodes)
            return all(f'"storage":"{line}' in body for _, body in answers)

        until(f"all members store {line}", reached, FORMING, POLL)


@long
class SingleTests(LinesCase):
    """One node."""

    def test_newest(self):
        """A new cluster gets the newest line, and an older one never runs on it."""
        _, node = self.single(self.package("3.5", "3.6"), None)
        set_version("3.5", node)
        refused = command(node, "restart", "--yes", code=1)
        self.assertRegex(refused.err, "reached etcd 3.6; set etcd.version to .3.6")
        reboot(node)
        self.assertEqual(running_lines(node), ["3.6"])
        listed = json.loads(node.run(*node.program, "version", "--json").out)
        lines = [etcd["version"][:3] for etcd in listed["bundled_etcds"]]
        self.assertEqual(lines, ["3.5", "3.6"])

    def test_line_is_not_bundled(self):
        """Data of 3.4 waits for that etcd on PATH, or for an operator's upgrade."""
        cluster, node = self.single(self.package("3.4"), None)
        cluster.write(node)
        node.stop()
        (node.data / "member/e2d-line.json").unlink()
        node.program = self.package("3.5", "3.7")
        node.start(env={"PATH": str(line_at_hand("3.4").directory)})
        self.assertEqual(running_lines(node), ["3.4"])
        node.stop()
        set_version("3.5", node)
        node.start()
        await_code(node, "E2D-H22", "etcd 3.4 is needed")
        command(node, "restart", "--yes")
        self.assertEqual(running_lines(node), ["3.5"])
        cluster.check(node)
