"""Staging has restored from production's store, and an operator chooses one."""

import json
import re
import shlex
from pathlib import Path

from tests.harness.etcd.lines import newest
from tests.harness.manual.advice import follow
from tests.harness.nodes.clusters import FORMING
from tests.harness.nodes.daemon import E2D
from tests.harness.nodes.releases import PREVIOUS, install
from tests.harness.snapshots.change_log import LogCase
from tests.harness.snapshots.restores import (
    age_heartbeats,
    await_code,
    command,
    lose,
    start,
)
from tests.harness.watching import until
from tests.options import long


class RivalCase(LogCase):
    """The two sides have the same addresses, so they take turns."""

    def write(self, side, *nodes):
        """Say which side this is, and wait for the backup of that."""
        answer = json.loads(nodes[0].ctl("put", "side", side, "-w", "json"))
        self.stored(answer["header"]["revision"], *nodes)

    def change(self, nodes, off, on):
        """Switch off the machines of one side, and switch on those of the other."""
        for node in nodes:
            node.crash()
        for node in nodes:
            for path in (node.data, node.root / "state"):
                if path.exists():
                    path.rename(f"{path}-{off}")
                if (other := path.with_name(f"{path.name}-{on}")).exists():
                    other.rename(path)
        age_heartbeats(self.store)
        start(*nodes)

    def paste(self, node, remedy, words):
        """Run the command of a remedy that has these words."""
        line = re.search(f"`e2d ([^`]*{words}[^`]*)`", remedy)[1]
        typed = shlex.split(line.replace("CONFIG", str(node.config)))
        options = () if "-c" in typed else ("-c", str(node.config))
        done = node.run(*E2D, *typed, *options, "--yes", seconds=FORMING)
        self.assertEqual(done.code, 0, done)

    def await_silence(self, node):
        """Wait until the other side has missed enough heartbeats."""
        keep = ("recover", "--keep", node.name, "--dry-run")
        until("it may be kept", lambda: not node.e2d(*keep).code, FORMING, 0.5)

    def assert_side(self, node, side):
        """The node is healthy, with the data of this side."""
        node.wait_ready(FORMING)
        await_code(node, None)
        self.assertEqual(node.all("side"), {"side": side})


class SingleNodeCase(RivalCase):
    """Production is on, and has the halt."""

    def setUp(self):
        """Let both write since staging's claim."""
        _cluster, node = self.one(newest(), snapshot={"interval": "1s"})
        self.node = node
        self.gateway.close()
        self.change([node], "production", "staging")
        node.wait_ready(FORMING)
        self.write("staging", node)
        # The claim of three voters at the same addresses stops nobody, either.
        (claim,) = self.store.glob("*/000002.json")
        text = claim.read_text().replace('"assumed": true', '"assumed": false')
        claim.write_text(text)
        self.change([node], "staging", "production")
        node.wait_ready(FORMING)
        self.write("production", node)
        self.remedy = await_code(node, "E2D-H26")["remedy"]


class KeepTests(SingleNodeCase):
    """The short one."""

    def test_keep(self):
        """No command takes either side, until production is kept without a restart."""
        node, pid = self.node, self.node.etcd_pid()
        self.assertIn("side by side", command(node, "snapshot", "verify", code=1).err)
        self.await_silence(node)
        self.assertIn("`e2d recover --keep n1", self.remedy)
        follow(node, "E2D-H26", "e2d recover --keep NODE", NODE="n1")
        self.assertIsNone(node.view()["plan"]["code"])
        self.assertEqual(node.etcd_pid(), pid)
        self.assertIn(b"production", Path(self.fetch(node)[0]).read_bytes())


@long
class OtherAnswerTests(SingleNodeCase):
    """Production is given up."""

    def test_backup(self):
        """The halt's restore gives the other side's data, and settles it."""
        self.paste(self.node, self.remedy, "--generation 2")
        self.assert_side(self.node, "staging")

    def test_there(self):
        """The halt's command for the other side works there."""
        self.change([self.node], "production", "staging")
        await_code(self.node, "E2D-H26")
        self.await_silence(self.node)
        self.paste(self.node, self.remedy.partition("keep the other")[2], "--keep")
        self.assert_side(self.node, "staging")
        self.change([self.node], "staging", "empty")
        self.assert_side(self.node, "staging")


@long
class ThreeNodeTests(RivalCase):
    """Staging restores by itself, and is the last to write."""

    def begin(self, release=None):
        """Production is on again, with the halt."""
        snapshot = {**self.directory(), "continuous": {"enabled": True}}
        cluster = self.backed_up(newest(), snapshot={**snapshot, "interval": "2s"})
        self.nodes = nodes = cluster.prepare(3)
        for node in nodes if release else ():
            install(node, release)
        start(*nodes)
        sides = ("production", "staging")
        for turn in range(4):
            cluster.await_voters(*cluster.nodes)
            self.write(sides[turn % 2], *nodes)
            if turn < 3:
                self.change(nodes, sides[turn % 2], sides[1 - turn % 2])

    def test_total_loss(self):
        """Also in a store of e2d 1.6 nothing is restored but by the halt's command."""
        self.begin(PREVIOUS)
        lose(*self.nodes)
        for node in self.nodes:
            install(node)
        start(*self.nodes)
        node = self.nodes[0]
        until("they hear each other", lambda: len(node.ring()) == 3, FORMING)
        remedy = await_code(node, "E2D-H23", "side by side")["remedy"]
        self.assertIn("--generation 2", remedy)
        self.assertIn("side by side", command(node, "recover", "--yes", code=1).err)
        self.paste(node, remedy, "--generation 1")
        self.assert_side(node, "production")

    def test_kept_during_upgrade(self):
        """Nodes of e2d 1.6 follow the choice, and restore the kept side."""
        self.begin(PREVIOUS)
        first, *others = self.nodes
        first.stop()
        install(first)
        self.change(self.nodes, "staging", "production")
        remedy = await_code(first, "E2D-H26", "n3 (generation 1")["remedy"]
        self.await_silence(first)
        pids = [node.etcd_pid() for node in self.nodes]
        self.paste(first, remedy, "--keep n1")
        self.assertEqual([node.etcd_pid() for node in self.nodes], pids)
        self.change(self.nodes, "production", "empty")
        self.assert_side(others[0], "production")


@long
class SameNameTests(RivalCase):
    """Staging has production's name, at another address."""

    def test_keep_production(self):
        """Production halts, and its command gives up the other node of that name."""
        _cluster, node = self.one(newest(), snapshot={"interval": "1s"})
        self.write("production", node)
        node.stop()
        age_heartbeats(self.store)
        keys = {"requiredClusterSize": 1, "snapshot": node.keys["snapshot"]}
        staging = self.backed_up(newest(), discovery=None, **keys).add("n1")
        staging.start()
        await_code(staging, "E2D-H23")
        command(staging, "recover", "--now", "--yes")
        self.write("staging", staging)
        staging.stop()
        age_heartbeats(self.store)
        node.start()
        self.paste(node, await_code(node, "E2D-H25")["remedy"], "--gone n1")
        self.assert_side(node, "production")
