"""Clusters are upgraded to another version of etcd, member by member."""

from __future__ import annotations

import os
import re
import signal
import subprocess
import textwrap
from pathlib import Path

from tests.harness.etcd.etcds import EtcdLine
from tests.harness.etcd.lines import line_at_hand
from tests.harness.nodes.cluster_node import Node
from tests.harness.nodes.clusters import FORMING, POLL, Cluster, ClusterTestCase
from tests.harness.nodes.daemon import E2D, Outcome
from tests.harness.snapshots.restores import (
    RestoreTestCase,
    age_heartbeats,
    command,
    lose,
    save,
)
from tests.harness.watching import get, until
from tests.options import long

MANUAL = (
    Path(__file__).parents[3] / "docs/guide/upgrading/upgrading-etcd.rst"
).read_text()


def commands() -> str:
    """The commands that the manual lists."""
    found = re.search(r"code-block:: sh\n\n(( {6}.*\n)+)", MANUAL)
    assert found is not None
    return textwrap.dedent(found[1])


def follow(node: Node) -> None:
    """Run these commands, as on a host with one e2d."""
    program, configuration = node.root / "bin/e2d", node.root / "config.yaml"
    program.parent.mkdir(exist_ok=True)
    program.write_text(f'#!/bin/sh\nexec {" ".join(E2D)} "$@"\n')
    program.chmod(0o755)
    configuration.unlink(missing_ok=True)
    configuration.symlink_to(node.config)
    done = node.run(
        "sh", "-ec", f'PATH="$PWD/bin:$PATH"\n{commands()}', seconds=FORMING
    )
    assert done.code == 0, done


def install(node: Node, etcd: EtcdLine) -> None:
    """Configure another etcd binary."""
    node.etcd = etcd
    node.configure(etcd={**node.keys["etcd"], "binary": etcd.binary("etcd")})


def crash_into_new_settings(node: Node) -> None:
    """Reload what a restart has refused, and kill etcd."""
    before = node.log().count("Reloaded")
    node.send(signal.SIGHUP)
    until("it is reloaded", lambda: node.log().count("Reloaded") > before)
    node.kill_etcd()


def told(node: Node) -> str:
    """The plan of a node, with its reason."""
    view = node.view()
    return "" if view is None else str(view["plan"])


class UpgradeTests(ClusterTestCase):
    """The manual's instructions for upgrading etcd work."""

    def upgrade(self, cluster: Cluster, etcd: EtcdLine) -> None:
        """Upgrade one member after the other, and then the cluster."""
        nodes = cluster.running()
        cluster.line = etcd
        for node in nodes:
            install(node, etcd)
        follow(nodes[0])
        for node in nodes:
            until(
                f"{node.name} knows that the cluster is upgraded",
                lambda node=node: (
                    f'"etcdcluster":"{etcd.name}.'  # type: ignore[misc]
                    in get(node.client, "/version", 5.0)[1]
                ),
                FORMING,
                POLL,
            )

    @long
    def test_each_line(self) -> None:
        """A cluster is upgraded from 3.4 to 3.7, and back to 3.6, with its data."""
        old, middle, new = map(line_at_hand, ("3.4", "3.5", "3.6"))
        cluster = self.cluster(old)
        first, *_ = cluster.found()
        cluster.write(first)
        cluster.replace(cluster["n2"], "n4")
        install(first, new)
        pid, refused = first.etcd_pid(), first.e2d("restart", "--yes")
        self.assertEqual((refused.code, first.etcd_pid()), (1, pid))
        self.assertIn("run etcd 3.5 on", refused.err)
        crash_into_new_settings(first)
        until("3.6 is held", lambda: "run etcd 3.5 on" in told(first), FORMING, POLL)
        install(first, middle)
        self.assertEqual(first.e2d("restart", "--yes").code, 0)
        self.upgrade(cluster, middle)
        self.upgrade(cluster, new)
        self.upgrade(cluster, line_at_hand("3.7"))
        self.assertEqual(first.etcdctl("downgrade", "enable", "3.6").code, 0)
        until(
            "all members are ready for the downgrade",
            lambda: all(
                '"storage":"3.6' in get(each.client, "/version", 5.0)[1]
                for each in cluster.running()
            ),
            FORMING,
            POLL,
        )
        self.upgrade(cluster, new)
        cluster.await_voters("n1", "n3", "n4")
        cluster.check(*cluster.running())


@long
class RefusalTests(ClusterTestCase):
    """Etcd 3.5.16 has not recorded the promotion of a replacement."""

    def test_advice_is_whole(self) -> None:
        """The command and each node's status have the refusing node's advice."""
        cluster = self.cluster(line_at_hand("3.5"))
        cluster.write(cluster.found()[0])
        cluster.replace(cluster["n3"], "n4")
        nodes = cluster.running()
        for node in nodes:
            install(node, line_at_hand("3.6"))
        advice = "and then run `e2d restart` on each"
        refused = command(cluster.leader(), "restart", "--rolling", "--yes", code=1)
        self.assertIn(advice, refused.err)
        for node in nodes:
            until(
                f"{node.name} shows the advice",
                lambda node=node: (
                    advice in " ".join(node.e2d("status", "--full").out.split())
                ),
                FORMING,
                1.0,
            )


class AnnouncedTests(ClusterTestCase):
    """``e2d restart`` names a change of etcd's version before it asks."""

    def declined(self, node: Node, *options: str) -> str:
        """What the command prints to somebody who answers no."""
        keyboard, terminal = os.openpty()
        self.addCleanup(os.close, keyboard)
        self.addCleanup(os.close, terminal)
        os.write(keyboard, b"n\n")
        return subprocess.run(
            [*node.program, "restart", *options, "-c", str(node.config)],
            env=node.environment(),
            stdin=terminal,
            capture_output=True,
            text=True,
            timeout=FORMING,
            check=False,
        ).stderr

    def test_declined(self) -> None:
        """The versions are those of the file, which only a restart applies."""
        old, new = line_at_hand("3.4"), line_at_hand("3.5")
        node = self.cluster(old).add("n1", requiredClusterSize=1)
        node.serve()
        self.assertNotIn("goes from", self.declined(node))
        install(node, new)
        for options in ((), ("--rolling",)):
            change = f"from version {old.version} to {new.version}\nRestart "
            self.assertIn(change, self.declined(node, *options))
        self.assertNotIn("Reloaded", node.log())


@long
class RestoredByOldTests(RestoreTestCase):
    """Etcdctl 3.4 leaves the former members in a restored database."""

    def restart_on(self, node: Node, line: str) -> Outcome:
        """Restart a node with another minor version of etcd."""
        install(node, line_at_hand(line))
        return node.e2d("restart", "--yes")

    def lost_on_3_4(self) -> tuple[Cluster, Node]:
        """A single node with backups, whose disk is gone."""
        cluster = self.backed_up(line_at_hand("3.4"))
        node = cluster.add("n1", requiredClusterSize=1)
        node.serve()
        save(cluster, node)
        command(node, "snapshot", "fetch", "--output", str(node.root / "saved.db"))
        lose(node)
        return cluster, node

    def upgrade_to_3_5(self, node: Node) -> None:
        """Go to 3.5, which the command announces."""
        done = self.restart_on(node, "3.5")
        self.assertEqual(done.code, 0, done)
        self.assertRegex(done.err, r"etcd goes from version 3\.4\.\d+ to 3\.5\.\d+")

    def check_on_3_6(self, cluster: Cluster, node: Node) -> None:
        """The step to 3.6 works, and leaves the one member with its keys."""
        done = self.restart_on(node, "3.6")
        self.assertEqual(done.code, 0, done)
        self.assertEqual(len(node.ctl("member", "list").splitlines()), 1)
        cluster.check(node)

    def test_restored_by_e2d(self) -> None:
        """After e2d's own restore, the upgrade goes through."""
        cluster, node = self.lost_on_3_4()
        age_heartbeats(self.store)
        node.serve(FORMING)
        self.upgrade_to_3_5(node)
        self.check_on_3_6(cluster, node)

    def test_restored_by_etcdctl(self) -> None:
        """3.6 is refused, unless 3.5 is a release that repairs the list."""
        cluster, node = self.lost_on_3_4()
        url = f"http://{node.keys['peerAddr']}"
        done = node.run(
            *(node.etcd.binary("etcdctl"), "snapshot", "restore", "saved.db"),
            *(f"--data-dir={node.data}", "--name=n1", f"--initial-cluster=n1={url}"),
            f"--initial-advertise-peer-urls={url}",
        )
        self.assertEqual(done.code, 0, done)
        node.serve(FORMING)
        self.upgrade_to_3_5(node)
        if int(node.etcd.version.rpartition(".")[2]) < 26:
            pid, refused = node.etcd_pid(), self.restart_on(node, "3.6")
            self.assertEqual((refused.code, node.etcd_pid()), (1, pid))
            self.assertRegex(refused.err, "former members.*run etcd 3.5.26")
            install(node, line_at_hand("3.5"))
            command(node, "snapshot", "save")
            command(node, "snapshot", "restore", "--yes")
        self.check_on_3_6(cluster, node)


class GrownTests(ClusterTestCase):
    """A cluster that grew from one node: etcd 3.5 does not record promotions."""

    def first_alone(self) -> Node:
        """The first node, which runs alone after a crash, and names the others."""
        cluster = self.cluster(line_at_hand("3.5"), evictAfter="1h")
        first = cluster.add("n1", requiredClusterSize=1)
        first.serve()
        for name in ("n2", "n3"):
            cluster.add(name).start()
        until(
            "it is to be three",
            lambda: first.e2d("scale", "3", "--yes").code == 0,
            FORMING,
            1.0,
        )
        cluster.await_voters("n1", "n2", "n3")
        for each in cluster.running():
            each.crash()
        first.start()
        until(
            "it names the others",
            lambda: "n2 (http" in told(first) and "n3 (http" in told(first),
            FORMING,
            POLL,
        )
        return first

    def test_grown(self) -> None:
        """The first node names the missing members."""
        self.first_alone()

    @long
    def test_upgrade_is_held(self) -> None:
        """It neither stops etcd for 3.6, nor starts 3.6."""
        first = self.first_alone()
        install(first, line_at_hand("3.6"))
        self.assertRegex(first.e2d("restart", "--yes").err, "not stopped.*etcd 3.5.26")
        crash_into_new_settings(first)
        until("3.6 is held", lambda: "run etcd 3.5.26" in told(first), FORMING, POLL)
