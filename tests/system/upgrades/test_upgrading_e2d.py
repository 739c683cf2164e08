"""
Follows docs/guide/upgrading/upgrading-e2d.rst from the last release, while a client
writes.
"""

import re
from collections import defaultdict

from e2d import __version__
from tests.harness.clients.load import Load
from tests.harness.manual.pages import Reader, shell_of
from tests.harness.nodes.clusters import KEY
from tests.harness.nodes.releases import (
    PREVIOUS,
    PREVIOUS_VERSION,
    install,
)
from tests.harness.snapshots.change_log import LogCase
from tests.harness.snapshots.restores import command, lose, start
from tests.harness.snapshots.steady_writes import SteadyWriter
from tests.harness.watching import until
from tests.options import long

REEXEC, LOOK, SAVE, CHECK = 1, 2, 3, 4
"""The console blocks of the page."""


_CAUSED = (
    "unsafeNoFsync|backups are not encrypted|Cannot gossip with .* Connection refused"
)
"""True warnings: of the configuration, and a stopped seed."""

_CUT_OFF = r"Cannot gossip with \S+:{port} .* closed the connection without a reply"
"""A node that stops aborts the exchanges that are under way."""

_ALARM = re.compile(rf"\[(warn|error|critical)\] e2d\.(?!.*({_CAUSED}))|Traceback")


class UpgradeTests(LogCase):
    """Three nodes are upgraded, and at last all are lost."""

    def setUp(self) -> None:
        """A cluster with the defaults for backups and gossip. No node runs yet."""
        self.backups = {"file": self.directory()["file"]}
        self.ring = self.backed_up(snapshot=self.backups, gossip={"keys": [KEY]})
        self.nodes = self.ring.prepare(3)
        self.writer = SteadyWriter.to(self.nodes)
        self.reader = Reader(self, "upgrading-e2d")
        self.stops_seen = defaultdict(list)

    def begin(self):
        """Start the old cluster, and return the nodes, the leader last."""
        for each in self.nodes:
            install(each, PREVIOUS)
        start(*self.nodes)
        self.ring.await_voters(*self.ring.nodes)
        self.ring.write(self.nodes[0])
        return self.ring.leader_first()[::-1]

    def type(self, node, block) -> None:
        """Type a block of the page."""
        self.reader.type_only([block], shell_of(node))

    def assert_calm(self, node) -> None:
        """Its log has no alarm, from the old version or from this one."""
        log = node.log()
        for port in self.stops_seen[node.name]:
            log = re.sub(f"(?m)^.*{_CUT_OFF.format(port=port)}", "", log, count=1)
        self.assertEqual(list(filter(_ALARM.search, log.splitlines())), [])

    def note_stop(self, node) -> None:
        """Allow each other node one warning that this one has cut it off."""
        for each in self.nodes:
            if each is not node:
                self.stops_seen[each.name].append(node.places.gossip)

    def await_version(self, node, version) -> None:
        """All nodes serve, and know that this one runs a version."""
        for each in self.nodes:
            until(
                f"{each.name} knows that {node.name} runs {version}",
                lambda n=each: (
                    n.ring().get(node.name, {}).get("e2d_version") == version
                ),
            )
        self.ring.await_voters(*self.ring.nodes)
        self.type(node, LOOK)
        self.writer.next_write()

    def reexec(self, node) -> None:
        """Upgrade a node in place. No request to its own member fails."""
        etcd, load = node.etcd_pid(), Load(node.client, count=1)
        with load.running():
            install(node)
            self.type(node, REEXEC)
            self.note_stop(node)
            self.await_version(node, __version__)
        self.assertEqual((node.etcd_pid(), load.failures), (etcd, []))
        self.assertGreater(load.done, 0)

    def stop(self, node) -> None:
        """Stop a node, whose next start begins another log."""
        self.assertEqual(node.stop(), 0)
        self.assert_calm(node)
        self.stops_seen[node.name].clear()
        self.note_stop(node)

    def restart(self, node) -> None:
        """Upgrade a node by a restart. Unless it leads, the others fail no request."""
        leader = self.ring.leader()
        load = Load(leader.client, count=1)
        with load.running():
            install(node)
            self.stop(node)
            node.start()
            self.await_version(node, __version__)
        if node is not leader:
            self.assertEqual(load.failures, [])
            self.assertGreater(load.done, 0)

    def assert_restorable(self, *new) -> None:
        """After a total loss the cluster has each write that was acknowledged."""
        written = {each.key for each in self.writer.writes}
        self.assertEqual(written - self.kept(), set())
        command(new[0], "snapshot", "save")
        command(new[0], "snapshot", "verify")
        for each in self.nodes:
            self.assert_calm(each)
        lose(*self.nodes)
        start(*self.nodes)
        self.assert_restored(self.ring, *self.nodes)
        self.assertEqual(written - self.kept(), set())

    def kept(self):
        """The client's keys that the cluster has."""
        return {each.encode() for each in self.nodes[0].all("steady/")}

    def test_one_at_a_time(self) -> None:
        """No write is lost, and the old release's snapshot can still be read."""
        first, second, leader = self.begin()
        with self.writer.writing():
            command(leader, "snapshot", "save")
            saved = self.listing(leader)["snapshots"][-1]["version"]
            self.reexec(first)
            self.restart(second)
            self.reexec(leader)
            self.stored(self.writer.next_write().revision, *self.nodes)
            command(first, "snapshot", "verify", saved)
        self.assert_restorable(first)

    @long
    def test_way_back(self) -> None:
        """Each node is upgraded in place, after one has gone back."""
        first, *others = self.begin()
        with self.writer.writing():
            self.reexec(first)
            self.type(first, SAVE)
            self.stop(first)
            install(first, PREVIOUS)
            self.type(first, CHECK)
            first.start()
            self.await_version(first, PREVIOUS_VERSION)
            for each in (*others, first):
                self.reexec(each)
        self.assert_restorable(first)
