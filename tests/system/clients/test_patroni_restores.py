"""A real Patroni goes through restores, and its owner types what e2d advises."""

from __future__ import annotations

import json
import shlex
from base64 import b64decode
from datetime import UTC, datetime

from twisted.logger import Logger

from e2d.cli.backups.applications import START_PATRONI, STOP_PATRONI
from tests.harness.cases import SynchronousTestCase
from tests.harness.clients.applications import Site, e2d, now
from tests.harness.clients.patroni import Patroni, patroni_missing
from tests.harness.etcd.lines import newest
from tests.harness.nodes.clusters import FORMING
from tests.harness.snapshots.restores import (
    age_heartbeats,
    await_code,
    await_no_quorum,
    command,
)
from tests.harness.stories import step
from tests.harness.watching import until
from tests.options import long

PREFIX = "/service/orders/"


@long
class RestoreTests(SynchronousTestCase):
    """Two servers with ``synchronous_mode``. The first was once alone, and led."""

    skip = patroni_missing()

    def test_restores(self) -> None:
        """PostgreSQL never has two primaries, and the second server stays in charge."""
        self.site = self.enterContext(Site(newest()))
        self.addCleanup(lambda: Logger().info("{logs}", logs=self.site.tell()))
        revision, keys = self.primary_is_newer_than_a_backup()
        self.pause_protects_the_primary(revision)
        self.primary_is_chosen_by_hand(revision)
        self.total_loss_waits_for_the_owner()
        self.undo_leaves_out_a_switchover()
        self.survivor_cancels_a_switchover()
        self.keys_come_back_unchanged(keys)
        rounds = self.site.writer.values("primaries", 0)
        self.assertEqual([each for each in rounds if " " in each], [])

    def keys(self) -> dict[str, str]:
        """Patroni's keys."""
        answer = json.loads(self.site.etcdctl(f"get --prefix {PREFIX} -w json"))
        rows = ((row["key"], row.get("value", "")) for row in answer.get("kvs", ()))
        texts = ([b64decode(part).decode() for part in row] for row in rows)
        return {key.removeprefix(PREFIX): value for key, value in texts}

    def await_key(self, name: str, words: str) -> None:
        """Wait until one of them contains something."""
        what = f"{name} has {words}"
        until(what, lambda: words in self.keys().get(name, ""), FORMING, 1.0)

    def type(self, advice: str, line: str) -> str:
        """Type a command that the advice has, and confirm it."""
        self.assertIn(f"`{line}`", " ".join(advice.split()))
        done = self.new.shell(f"yes | {line.replace('NAME', self.new.name)}")
        return done.stdout

    def await_listed(self, advice: str, words: str) -> None:
        """Wait until ``patronictl list`` shows something about the newer server."""

        def listed() -> bool:
            lines = self.type(advice, "patronictl list").splitlines()
            return any(self.new.name in line and words in line for line in lines)

        until(f"{self.new.name} is listed as {words}", listed, FORMING, 2.0)

    def restore(self, revision: int, flag: str) -> str:
        """What ``e2d snapshot restore`` prints."""
        node = self.site.cluster.running()[0]
        words = ("--revision", str(revision), flag, "-c", str(node.config))
        return e2d(node, "snapshot", "restore", *words)

    def start_replica(self, server: Patroni) -> None:
        """Start Patroni, and wait until the server is the synchronous standby."""
        server.start()
        self.site.await_patroni()
        self.await_key("sync", f'"sync_standby":"{server.name}"')

    def schedule_switchover(self) -> None:
        """Order one to the older server, for tonight."""
        tonight = datetime.fromtimestamp(now() + 36_000, UTC).isoformat()
        order = f"switchover --force --candidate {self.old.name} --scheduled {tonight}"
        self.new.ctl(order)
        self.order = self.keys()["failover"]
        self.assertIn("scheduled_at", self.order)

    def revision(self) -> int:
        """That of etcd."""
        return json.loads(self.site.etcdctl("put a b -w json"))["header"]["revision"]

    @step
    def primary_is_newer_than_a_backup(self) -> tuple[int, dict[str, str]]:
        """Return the revision and the keys from before the second server."""
        site = self.site
        site.start_cluster()
        self.old, self.new = (
            site.add_server(site.network.machine(n)) for n in (21, 22)
        )
        site.start_writer()
        self.old.start()
        site.await_primary()
        self.await_key("config", "{")  # PostgreSQL takes writes before it is there
        self.old.ctl("edit-config --force -q -s synchronous_mode=true -s loop_wait=2")
        self.await_key("sync", self.old.name)
        keys = self.keys()
        revision = self.revision()
        self.start_replica(self.new)
        self.old.ctl(f"switchover --force --candidate {self.new.name}")
        self.await_key("sync", f'"sync_standby":"{self.old.name}"')
        return revision, keys

    @step
    def pause_protects_the_primary(self, revision: int) -> None:
        """With the advice of the preview, the primary takes every write."""
        advice = self.restore(revision, "--dry-run")
        since = self.site.await_primary().time
        self.assertIn("Success", self.type(advice, "patronictl pause --wait"))
        self.old.stop()
        self.restore(revision, "--yes")
        self.await_listed(advice, "Leader")
        self.start_replica(self.old)
        self.assertIn("not paused", self.type(advice, "patronictl resume"))
        self.site.await_primary()
        primaries = set(self.site.writer.values("primaries", since))
        self.assertEqual(primaries, {self.new.host})

    @step
    def primary_is_chosen_by_hand(self, revision: int) -> None:
        """A primary that has stepped down is barred by the old key ``sync``."""
        self.old.stop()
        self.new.stop()
        advice = self.restore(revision, "--yes")
        start = len(self.new.log())
        self.new.start()
        barred = "i am not the healthiest node"
        until(barred, lambda: barred in self.new.log()[start:], FORMING, 0.5)
        self.await_listed(advice, "Replica")
        self.type(advice, "patronictl failover --candidate NAME")
        self.await_listed(advice, "Leader")
        self.start_replica(self.old)
        self.assertEqual(self.site.await_primary().value, self.new.host)

    @step
    def total_loss_waits_for_the_owner(self) -> None:
        """All nodes halt. After their advice, a switchover's candidate is a replica."""
        self.schedule_switchover()
        nodes = self.site.cluster.running()
        e2d(nodes[0], "wait", "--for", "backed-up")
        since = self.site.await_primary().time
        self.site.lose(*nodes)
        age_heartbeats(self.site.root / "store")
        for node in nodes:
            node.start()
        for node in nodes:
            plan = await_code(node, "E2D-H23", "stop Patroni on the replicas")
            self.assertIn("`e2d recover", plan["remedy"])
        self.old.stop()
        advice = e2d(nodes[0], "recover", "--yes")
        self.site.await_voters()
        self.await_listed(advice, "")
        if "Leader" not in self.type(advice, "patronictl list"):
            self.type(advice, "patronictl failover --candidate NAME")
        self.await_listed(advice, "Leader")
        self.start_replica(self.old)
        self.assertNotIn("failover", self.keys())
        primaries = set(self.site.writer.values("primaries", since))
        self.assertEqual(primaries - {""}, {self.new.host})
        for node in nodes:
            told = node.status()["recovery"]["patroni"]
            self.assertEqual(told, ["switchover"])

    @step
    def undo_leaves_out_a_switchover(self) -> None:
        """One that its owner has withdrawn does not come back."""
        self.schedule_switchover()
        words = ("--revision", str(self.revision()), "--overwrite", "--yes")
        self.new.ctl("flush orders switchover")
        node = self.site.cluster.running()[0]
        told = command(node, "keys", "restore", "--prefix", f"{PREFIX}failover", *words)
        self.assertIn("switchover", told.out + told.err)
        self.assertEqual(self.keys()["failover"], "{}")

    @step
    def survivor_cancels_a_switchover(self) -> None:
        """``e2d recover`` says so before and afterwards."""
        self.schedule_switchover()
        survivor, *lost = self.site.cluster.running()
        self.site.lose(*lost)
        await_no_quorum(survivor, *lost)
        told = e2d(survivor, "recover", "--now", "--yes")
        self.assertIn("switchover is CANCELLED", told)
        self.assertIn("restore cancelled", told)
        for node in lost:
            node.start()
        self.site.await_voters()
        self.site.await_patroni()
        self.assertNotIn("failover", self.keys())
        self.assertEqual(self.site.await_primary().value, self.new.host)

    @step
    def keys_come_back_unchanged(self, keys: dict[str, str]) -> None:
        """The advice of ``--to-dir`` holds. etcdctl brings back the old keys here."""
        since = self.site.await_primary().time
        self.assertIn("Success", self.type(STOP_PATRONI, "patronictl pause --wait"))
        self.old.stop()
        self.new.stop()
        self.site.etcdctl(f"del --prefix {PREFIX}")
        lease = self.site.etcdctl("lease grant 10").split()[1]
        for name, value in (keys | {"failover": self.order}).items():
            flag = f"--lease {lease}" if name.startswith(("leader", "members")) else ""
            self.site.etcdctl(f"put {PREFIX}{name} {shlex.quote(value)} {flag}")
        self.assertEqual(self.keys()["failover"], self.order)
        until(
            "no server is listed",
            lambda: self.old.host not in self.type(START_PATRONI, "patronictl list"),
            FORMING,
            2.0,
        )
        self.new.start()
        self.await_listed(START_PATRONI, "Leader")
        self.start_replica(self.old)
        self.assertEqual(self.keys()["failover"], "{}")
        self.site.await_primary()
        primaries = set(self.site.writer.values("primaries", since))
        self.assertEqual(primaries, {self.new.host})
