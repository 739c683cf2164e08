"""With bundled etcds, only an operator changes a cluster's line."""

from __future__ import annotations

import json
import shutil
import sysconfig
import venv
from pathlib import Path

from tests.harness.etcd.lines import line_at_hand
from tests.harness.nodes.clusters import FORMING, POLL
from tests.harness.packaging.bundle import bundle_folder
from tests.harness.snapshots.restores import (
    RestoreTestCase,
    await_code,
    command,
    lose,
    save,
    start,
)
from tests.harness.watching import get, until
from tests.options import long

SNAPSHOT = "/.e2d/snapshot"


def running_lines(*nodes):
    """The line of each node's etcd, as etcd itself reports it."""
    for node in nodes:
        node.wait_ready(FORMING)
    answers = [get(node.client, "/version", node.answers_within)[1] for node in nodes]
    return [json.loads(answer)["etcdserver"][:3] for answer in answers]


def set_version(version, *nodes):
    """Write ``etcd.version``, or remove it."""
    for node in nodes:
        node.configure(etcd={**node.keys["etcd"], "version": version})


def etcdctl(node, *words):
    """The output of ``e2d etcdctl``."""
    done = node.run(*node.program, "etcdctl", "-c", str(node.config), *words)
    assert done.code == 0, done
    return done.out


def reboot(node):
    """Kill e2d and etcd, and start e2d again."""
    node.crash()
    node.serve(FORMING)


class LinesCase(RestoreTestCase):
    """Clusters whose e2d has several etcds."""

    def package(self, *lines):
        """The command ``e2d`` of this tree, in a Python with these bundled etcds."""
        prefix = Path(self.mktemp()).absolute()
        venv.create(prefix, symlinks=True)
        (libraries,) = prefix.glob("lib/python*/site-packages")
        (libraries / "ours.pth").write_text(sysconfig.get_path("purelib"))
        etcds = prefix / "libexec/e2d/etcd"
        etcds.mkdir(parents=True)
        for line in lines:
            (etcds / line).symlink_to(line_at_hand(line).directory)
        return str(prefix / "bin/python"), "-m", "e2d"

    def bundled(self, program, version, **keys):
        """A cluster without nodes. Their PATH has etcd 3.7."""
        keys = {"snapshot": self.directory(), "evictAfter": "1h", **keys}
        cluster = self.cluster(line_at_hand("3.7"), etcd={"version": version}, **keys)
        cluster.program = program
        return cluster

    def single(self, program, version):
        """Such a cluster of one node, which serves."""
        cluster = self.bundled(program, version, requiredClusterSize=1, discovery=None)
        node = cluster.add("n1")
        node.serve()
        return cluster, node


class ClusterTests(LinesCase):
    """Three nodes."""

    def test_restore_and_upgrade(self):
        """A drill, a restore and joins keep the line; a rolling restart adds one."""
        cluster = self.bundled(self.package("3.4", "3.5", "3.7"), None)
        nodes = cluster.prepare(3)
        set_version(3.4, nodes[2])  # the oldest line of all three wins
        start(*nodes)
        cluster.await_voters("n1", "n2", "n3")
        self.assertEqual(running_lines(*nodes), ["3.4"] * 3)
        save(cluster, nodes[0])
        lose(*nodes)
        set_version("3.7", *nodes)
        start(*nodes)
        self.assert_restored(cluster, *nodes)
        reboot(nodes[1])
        self.assertEqual(running_lines(*nodes), ["3.4"] * 3)
        self.assertIn("etcd.version is 3.7, but etcd is 3.4", str(nodes[0].status()))
        self.assertIn("version: 3.4", etcdctl(nodes[0], "version"))
        command(nodes[0], "snapshot", "verify", "--drill")

        done = command(nodes[0], "restart", "--rolling", "--yes")
        self.assertIn("etcd.version 3.7 is not reached yet", done.err)
        self.assertEqual(running_lines(*nodes), ["3.5"] * 3)
        refused = command(nodes[0], "restart", "--yes", code=1)
        self.assertRegex(refused.err, "not stopped.*3.6 is needed.*PATH has etcd 3.7")
        cluster.check(*nodes)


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
