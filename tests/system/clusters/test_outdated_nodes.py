"""A node is made from an outdated configuration or image."""

from __future__ import annotations

import json
from itertools import product
from pathlib import Path
from signal import SIGCONT, SIGSTOP

from tests.harness.etcd.lines import line_at_hand
from tests.harness.manual.advice import change
from tests.harness.nodes.cluster_node import Node
from tests.harness.nodes.clusters import FORMING, POLL
from tests.harness.nodes.releases import PREVIOUS, install
from tests.harness.snapshots.restores import (
    RestoreTestCase,
    await_code,
    command,
    save,
    start,
)
from tests.harness.stories import step
from tests.harness.watching import until
from tests.options import long

MIB = 1024 * 1024


class OutdatedTests(RestoreTestCase):
    """Three nodes with 5 MB of keys lose one."""

    def lose_one(self, line=None) -> None:
        """Form the cluster, fill it, and let the third member be removed."""
        self.old_store = self.directory()
        self.old_directory = self.store
        self.nodes = self.cluster(line, snapshot=self.directory())
        *self.members, lost = self.nodes.found()
        for number in range(50):
            self.members[0].ctl("put", f"large-{number}", "x" * 100_000)
        lost.crash()
        self.nodes.await_removal(lost.name)

    def assert_refused(self, node: Node, words: str) -> None:
        """It and both members say why, and the cluster takes writes."""
        await_code(node, "E2D-W79", words)
        for member in self.members:
            until(
                "it says why", lambda m=member: words in self.status(m), FORMING, POLL
            )
        self.assertEqual(len(self.members[0].listed()), 2)
        self.nodes.write(self.members[0])

    def status(self, node: Node) -> str:
        """What ``e2d status`` prints, in one line."""
        return " ".join(node.e2d("status", "--full").out.split())

    def test_quota_and_store(self) -> None:
        """Its file harms only the node itself."""
        self.lose_one()
        node = self.small_quota_is_refused()
        self.advice_lets_it_join(node)
        self.majority_keeps_its_store(node)

    @step
    def small_quota_is_refused(self) -> Node:
        """The replacement has the quota and the store of long ago."""
        node = self.nodes.add("n4", snapshot=self.old_store)
        node.configure(etcd={**node.keys["etcd"], "quotaBackendBytes": 4 * MIB})
        node.start()
        self.assert_refused(node, "n4 is not added, because its etcd.quotaBackendBytes")
        return node

    @step
    def advice_lets_it_join(self, node: Node) -> None:
        """It gets the members' quota, and ``e2d restart``."""
        node.configure(etcd={**node.keys["etcd"], "quotaBackendBytes": 2048 * MIB})
        node.e2d("restart", "--yes")
        self.nodes.await_voters("n1", "n2", "n4")

    @step
    def majority_keeps_its_store(self, node: Node) -> None:
        """All name the difference, and its end is followed by the reminder."""
        for each in (*self.members, node):
            until(
                "it names the difference",
                lambda n=each: "differ in snapshot.file" in self.status(n),
            )
        (difference,) = node.status()["settings"]["differences"]
        self.assertEqual(difference["values"][1]["nodes"], ["n4"])
        until("it promises nothing", lambda: "gets no backups" in self.status(node))
        self.assertNotIn("would cost", self.status(node))
        first, second = (one for one in self.nodes.leader_first() if one is not node)
        second.stop()  # the leader and n4 remain, and a follower would write
        self.nodes.write(first)
        command(first, "wait", "--for", "backed-up")
        self.assertEqual([*self.old_directory.iterdir()], [])
        self.assertIn("gets no later writes", node.e2d("snapshot", "save").err)
        second.start()
        self.nodes.await_voters("n1", "n2", "n4")
        node.stop()
        node.configure(snapshot=first.keys["snapshot"])
        node.start()
        until("it reminds", lambda: "keep/node" in self.status(node), FORMING, POLL)
        self.assertEqual(node.status()["settings"]["changed"], ["snapshot.file"])
        self.assertEqual(node.status()["settings"]["differences"], [])

    @long
    def test_only_writer_stops(self) -> None:
        """The others have a store each, so they say that nobody backs up."""
        self.nodes = self.cluster(snapshot=self.directory())
        writer, *others = self.nodes.found()
        save(self.nodes, writer)
        for node in others:
            change(node, snapshot=self.directory())
            self.nodes.await_voters("n1", "n2", "n3")

        def await_all(words: str) -> None:
            for node in others:
                until(words, lambda n=node: words in self.status(n), FORMING, POLL)

        await_all("gets no backups")
        writer.stop()
        await_all("no backups are written")
        writer.start()
        await_all("gets no backups")
        writer.send(SIGSTOP)  # its etcd goes on serving
        self.addCleanup(writer.send, SIGCONT)
        await_all("backups may have stopped")
        writer.send(SIGCONT)
        await_all("gets no backups")

    @long
    def test_old_etcd(self) -> None:
        """It is not added before it has the cluster's minor version."""
        self.lose_one(line_at_hand("3.7"))
        node = self.nodes.add("n4")
        current = node.keys["etcd"]
        node.configure(etcd={**current, "binary": line_at_hand("3.5").binary("etcd")})
        node.start()
        self.assert_refused(node, "it has etcd 3.5, and the cluster runs 3.7")
        node.stop()
        node.configure(etcd=current)
        node.start()
        self.nodes.await_voters("n1", "n2", "n4")


class EncryptionTests(RestoreTestCase):
    """One of three nodes has ``snapshot.encryption``."""

    def test_nothing_in_the_clear(self) -> None:
        """It writes all backups, and they wait while it is away."""
        clear = self.with_passphrase()
        cluster = self.backed_up(snapshot=clear)
        nodes = cluster.prepare(3)
        sealing, outdated, other = nodes
        sealing.configure(snapshot=clear | {"encryption": True})
        start(*nodes)
        cluster.await_voters("n1", "n2", "n3")
        save(cluster, outdated)
        until("the last is encrypted", lambda: self.recorded(outdated)["encrypted"])
        before = self.in_the_clear()
        refused = outdated.e2d("snapshot", "save")
        self.assertIn("snapshot.encryption is off", refused.err)
        self.assertNotIn(
            "backups are not encrypted", outdated.e2d("status", "--full").out
        )

        sealing.stop()
        outdated.stop()
        outdated.start()  # it has never heard the node that encrypts
        for node in outdated, other:
            until(
                "it says why backups wait",
                lambda n=node: (
                    "no backups are written" in n.e2d("status", "--full").out
                ),
                FORMING,
                POLL,
            )
        cluster.write(other)
        sealing.start()
        cluster.await_voters("n1", "n2", "n3")
        save(cluster, outdated)
        self.assertEqual(self.in_the_clear() - before, set())

    def test_retired_passphrase(self) -> None:
        """Whichever node has it, the passphrase of the other two opens the backups."""
        retired = self.with_passphrase("a retired passphrase")["passphraseFile"]
        keys = self.with_passphrase() | {"encryption": True}
        cluster = self.backed_up(snapshot=keys)
        nodes = cluster.prepare(3)
        start(*nodes)
        cluster.await_voters("n1", "n2", "n3")
        save(cluster, nodes[0])
        for outdated in nodes:
            outdated.stop()
            outdated.configure(snapshot=keys | {"passphraseFile": retired})
            outdated.start()
            other = next(node for node in nodes if node is not outdated)
            until(
                "it names the difference",
                lambda n=other: "the keys for backups" in n.e2d("status", "--full").out,
                FORMING,
                POLL,
            )
            cluster.await_voters("n1", "n2", "n3")
            cluster.write(other)
            command(other, "wait", "--for", "backed-up")
            command(other, "snapshot", "verify")
            outdated.stop()
            outdated.configure(snapshot=keys)
            outdated.start()
            cluster.await_voters("n1", "n2", "n3")

    @long
    def test_switching_beside_older_nodes(self) -> None:
        """Backups go on after each step of switching it on, and off again."""
        clear = self.with_passphrase()
        cluster = self.backed_up(snapshot=clear)
        nodes = cluster.prepare(3)
        install(nodes[0], PREVIOUS)
        install(nodes[2], PREVIOUS)
        start(*nodes)
        cluster.await_voters("n1", "n2", "n3")
        for is_on, node in product((True, False), nodes):
            node.stop()
            node.configure(snapshot=clear | {"encryption": is_on})
            node.start()
            cluster.await_voters("n1", "n2", "n3")
            save(cluster, nodes[1])

    def with_passphrase(self, words: str = "correct horse battery staple") -> dict:
        """The section ``snapshot`` with a key, but with ``encryption: false``."""
        phrase = Path(self.mktemp()).absolute()
        phrase.write_text(words + "\n")
        phrase.chmod(0o600)
        return self.directory() | {"passphraseFile": str(phrase), "encryption": False}

    def recorded(self, node: Node) -> dict:
        """The record of the last snapshot in etcd."""
        return json.loads(node.ctl("get", "/.e2d/snapshot", "--print-value-only"))

    def in_the_clear(self) -> set[str]:
        """The snapshots that are not encrypted."""
        manifests = {
            path.name: json.loads(path.read_bytes())
            for path in self.store.rglob("*-*-*.json")
        }
        self.assertTrue(manifests)
        return {
            name for name, manifest in manifests.items() if not manifest.get("keys")
        }
