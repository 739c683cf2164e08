"""Three real nodes go through every kind of event: which of them tell their hooks."""

from __future__ import annotations

import json
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from e2d.status.events.senders import NEW_SECONDS
from tests.harness.clients.load import Gateway
from tests.harness.monitoring.hooks import appending_to, events_in
from tests.harness.nodes.cluster_node import Node
from tests.harness.nodes.clusters import FORMING, POLL
from tests.harness.nodes.full_databases import FullTestCase
from tests.harness.nodes.maintenance import own_tools
from tests.harness.snapshots.restores import command, elsewhere, lose, save, start
from tests.harness.watching import until
from tests.options import long

ETCD = '#!/bin/sh\n[ -e {broken} -a "$1" != --version ] && exit 1\nexec {etcd} "$@"\n'

PURGE_SECONDS = 30
"""etcd lists its WAL this often, and exits if that fails (its purgeFileInterval)."""


def summaries(node: Node) -> int:
    """Of how many other nodes it has a summary, without which they are no senders."""
    return sum(bool(each["summary"]) for each in node.status()["other_nodes"])


@long
class EventTests(FullTestCase):
    """All nodes have one hook, which appends to one file."""

    timeout = 1500

    def setUp(self) -> None:
        """The file."""
        super().setUp()
        self.log = Path(self.mktemp()).absolute()
        self.broken = self.log.with_name("broken")
        self.hooks = [{"command": appending_to(self.log)}]

    @contextmanager
    def sends(self, *kinds: str) -> Iterator[dict[str, list[str]]]:
        """
        Wait for these kinds, and for whatever else may follow.

        Then the value has, by kind, the names of the nodes that have sent one.
        """
        before, senders = len(events_in(self.log)), {}
        yield senders
        until(
            f"hooks have got {kinds}",
            lambda: set(kinds) <= {e["event"] for e in events_in(self.log)[before:]},
            2 * FORMING,
            POLL,
        )
        self.ring.await_looks(2, *self.ring.running())
        for each in events_in(self.log)[before:]:
            senders.setdefault(each["event"], []).append(each["node"])
            senders[each["event"]].sort()

    def last(self, kind: str) -> dict:
        """The newest event of a kind."""
        return [each for each in events_in(self.log) if each["event"] == kind][-1]

    def sent(self, kind: str) -> set[str]:
        """The names of the nodes that have sent an event of a kind."""
        return {each["node"] for each in events_in(self.log) if each["event"] == kind}

    def by_id(self) -> list[Node]:
        """The nodes that run, the sender first."""
        return sorted(self.ring.running(), key=lambda e: int(e.identity()[1], 16))

    def found(self, **keys) -> list[Node]:
        """A normal start sends the endpoints once on each node, and nothing else."""
        self.ring = self.backed_up(hooks=self.hooks, **keys)
        nodes = self.ring.prepare(3)
        for node in nodes:
            node.configure(etcd={**node.keys["etcd"], "quotaBackendBytes": "16MiB"})
            # Only drills start another etcd while it is broken.
            real = node.etcd.binary("etcd")
            script = ETCD.format(broken=self.broken, etcd=real)
            (own_tools(node) / "etcd").write_text(script)
            (node.root / "tools/etcdutl").symlink_to(node.etcd.binary("etcdutl"))
        with self.sends("endpoints-changed") as sent:
            start(*nodes)
            self.ring.await_voters("n1", "n2", "n3")
            until(
                "each node has the summaries of the others",
                lambda: all(summaries(each) == 2 for each in nodes),
                FORMING,
                POLL,
            )
            time.sleep(NEW_SECONDS)  # until then, two nodes may send the same event
        self.assertEqual(sent, {"endpoints-changed": ["n1", "n2", "n3"]})
        self.assert_endpoints(*nodes)
        return nodes

    def assert_endpoints(self, *nodes: Node) -> None:
        """The last endpoints from each of them are theirs."""
        wanted = sorted(f"http://{each.endpoint}" for each in nodes)
        last = {
            e["node"]: e["endpoints"] for e in events_in(self.log) if "endpoints" in e
        }
        for node in nodes:
            self.assertEqual(last[node.name], wanted)

    def test_members(self) -> None:
        """Leaders and members, also when the sender is what dies."""
        self.found()
        first, second, third = self.by_id()
        if (leader := self.ring.leader()) is not first:
            with self.sends("leader-changed") as sent:
                leader.ctl("move-leader", first.identity()[1])
            self.assertEqual(sent, {"leader-changed": [first.name]})
            listed = json.loads(third.get("/events")[1])["events"]
            self.assertEqual(listed[-1]["leader"], first.name)
            self.ring.await_looks(9, second)  # until it no longer keeps the event

        with self.sends("leader-changed", "member-down") as sent:
            first.crash()
        self.assertEqual(
            sent, {"leader-changed": [second.name], "member-down": [second.name]}
        )
        self.assertEqual(self.last("leader-changed")["previous"], first.name)
        with self.sends("member-up", "endpoints-changed") as sent:
            first.start()
        self.assertEqual(
            sent, {"member-up": [second.name], "endpoints-changed": [first.name]}
        )
        with self.sends("member-down") as sent:
            first.crash()
        self.assertEqual(sent, {"member-down": [second.name]})

        both = sorted([second.name, third.name])
        with self.sends("member-removed") as sent:
            command(third, "member", "remove", first.name, "--yes")
        self.assertEqual(
            sent, {"member-removed": [second.name], "endpoints-changed": both}
        )
        self.assertEqual(self.last("member-removed")["member"], first.name)

        with self.sends("member-added") as sent:
            (new := self.ring.add("n4")).start()
        self.assertEqual(
            sent, {"member-added": [second.name], "endpoints-changed": [*both, "n4"]}
        )
        self.assert_endpoints(second, third, new)

    def test_quorum(self) -> None:
        """The last voter says that it is alone, and that the others are back."""
        last, *others = self.found()
        with self.sends("quorum-lost") as sent:
            for each in others:
                each.crash()
        self.assertEqual(sent["quorum-lost"], [last.name])
        with self.sends("quorum-regained") as sent:
            start(*others)
        self.assertEqual(sent["quorum-regained"], [last.name])

    def test_maintenance(self) -> None:
        """A halt, a pause, both orders, and a full database."""
        nodes = self.found(maintenance={"defrag": "online"})
        sender, _, other = self.by_id()
        until(
            "etcd has just listed its WAL, so that it survives the next seconds",
            lambda: other.status()["etcd"]["for_seconds"] % PURGE_SECONDS < 3,
            FORMING,
            POLL,
        )
        with self.sends("halt-began") as sent:
            away = other.data.rename(other.root / "away")
        self.assertEqual(sent["halt-began"], [other.name])
        self.assertEqual(self.last("halt-began")["code"], "E2D-H10")
        with self.sends("halt-ended") as sent:
            away.rename(other.data)
        self.assertEqual(sent["halt-ended"], [other.name])

        both = ("maintenance-began", "maintenance-ended")
        with self.sends(*both) as sent:
            command(other, "pause")
            self.ring.await_looks(1, other)
            command(other, "resume")
        self.assertEqual(sent, {each: [other.name] for each in both})
        for words in (("defrag",), ("restart", "--rolling")):
            with self.sends(*both) as sent:
                command(other, *words, "--yes")
            self.assertLessEqual(set(sent.pop("leader-changed", ())), {sender.name})
            self.assertEqual(sent, {each: [sender.name] for each in both})
            self.assertEqual(self.last(both[1])["task"], words[0])

        self.gateway, self._leader = Gateway(nodes[0].client), self.ring.leader
        self.addCleanup(self.gateway.close)
        with self.sends("database-full", "database-recovered") as sent:
            self.fill()
        self.assertEqual(sent["database-full"], [sender.name])
        self.assertEqual(sent["database-recovered"], [sender.name])

    def test_backups(self) -> None:
        """Drills and backups fail, and work again."""
        drill = {"delay": "5s", "interval": "10s"}
        nodes = self.found(snapshot={**self.directory(), "drill": drill})
        sender = self.by_id()[0].name
        with self.sends("drill-failed") as sent:
            self.broken.touch()
        self.assertEqual(sent, {"drill-failed": [sender]})
        with self.sends("drill-recovered") as sent:
            self.broken.unlink()
        self.assertEqual(sent, {"drill-recovered": [sender]})

        with self.ring.writing(nodes[0]):
            with self.sends("backup-failed") as failed:
                away = self.store.rename(self.store.with_name("away"))
                self.store.touch()
            self.assertNotIn("backup-recovered", failed)
            self.store.unlink()
            away.rename(self.store)
            # Each node counts its 30 seconds from its own turn, so they end apart.
            until(
                "every node whose backups failed has sent that they work again",
                lambda: set(failed["backup-failed"]) <= self.sent("backup-recovered"),
                2 * FORMING,
                POLL,
            )

    def test_backups_of_idle_cluster(self) -> None:
        """Their recovery needs no write, and is sent after a restart too."""
        nodes = self.found(snapshot={**self.directory(), "interval": "1h"})
        command(nodes[0], "snapshot", "save")
        away = self.store.rename(self.store.with_name("away"))
        self.store.touch()
        until("all fail", lambda: len(self.sent("backup-failed")) == 3, 2 * FORMING)
        self.assertEqual(self.sent("backup-recovered"), set())
        leader = self.ring.leader()
        marker = leader.data / "e2d" / "backup-failed"
        until("it is on record", marker.exists)
        leader.kill()
        self.store.unlink()
        away.rename(self.store)
        leader.start()
        until("all work", lambda: len(self.sent("backup-recovered")) == 3, 2 * FORMING)
        until("the record is gone", lambda: not marker.exists())

    def test_restore_cancelled(self) -> None:
        """New nodes wait for a restore, and the old ones come back in time."""
        old = self.found(recovery={"after": "1h"})
        save(self.ring, old[0])
        new, names = elsewhere(self.ring), ["n4", "n5", "n6"]
        with self.sends("restore-due") as sent:
            for each in old:
                each.crash()
            start(*new)
        self.assertEqual(sent, {"restore-due": names})
        with self.sends("restore-cancelled") as sent:
            for each in old:
                seeds = [f"127.0.0.1:{node.places.gossip}" for node in new]
                each.configure(discovery={"initialPeers": seeds})
            start(*old)
        self.assertEqual(sent["restore-cancelled"], names)
        self.assertNotIn("restore-done", sent)

    def test_restore(self) -> None:
        """All disks are lost."""
        nodes = self.found()
        save(self.ring, nodes[0])
        with self.sends("restore-due", "restore-done") as sent:
            lose(*nodes)
            start(*nodes)
            self.assert_restored(self.ring, *nodes)
        (restorer,) = (e.name for e in nodes if e.status()["recovery"]["restores"])
        self.assertEqual(sent["restore-done"], [restorer])
        self.assertEqual(self.last("restore-done")["generation"], 2)
        self.assertEqual(len(sent["restore-due"]), len(set(sent["restore-due"])))
        self.assertEqual(len(sent.pop("member-added")), 1, "the third voter")
        sent.pop("leader-changed", None)  # the restorer's etcd restarts to open
        self.assertEqual(
            sent.keys(), {"restore-due", "restore-done", "endpoints-changed"}
        )
        self.assert_endpoints(*nodes)
