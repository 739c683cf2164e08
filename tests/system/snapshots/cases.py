"""The checks that the story shares with the long tests of backups."""

import json
import os
import re
import signal
import time
from contextlib import ExitStack, contextmanager
from datetime import UTC, datetime, timedelta
from random import Random

from e2d.archive.rows import key_in
from tests.harness.etcd.histories import rows, write_history
from tests.harness.manual.pages import shell_at
from tests.harness.snapshots.change_log import LogCase
from tests.harness.snapshots.steady_writes import SteadyWriter
from tests.harness.watching import until
from tests.options import scaled

UNIT_SECONDS = 90


class ReplayCase(LogCase):
    """Compares what is restored with its source."""

    def replay(self, etcd, seed, count) -> None:
        """Any revision has the source's rows, and the newest one serves again."""
        _, node = self.one(etcd)
        moment = self.assert_any_revision(node, Random(seed), count)
        self.assert_newest_serves(node, moment)

    def assert_any_revision(self, node, random, count) -> str:
        """Write a history, fetch parts of it, and return the time of its middle."""
        middle = write_history(self.gateway, random, count)
        self.stored(middle, node)
        moment = datetime.now(UTC).isoformat()  # noqa: TID251 - for real processes
        last = write_history(self.gateway, random, count)
        source = os.path.abspath(self.mktemp())
        node.ctl("snapshot", "save", source)
        self.stored(last, node)
        history = rows(source, b"key")
        for revision in (random.randrange(middle, last), last):
            path, fetched = self.fetch(node, f"--revision={revision}")
            wanted = [e for e in history if int.from_bytes(e[0][:8]) <= revision]
            self.assertEqual(
                (fetched, len(rows(path, b"key"))), (revision, len(wanted))
            )
            self.assertTrue(rows(path, b"key") == wanted)
        revision = self.fetch(node, f"--time={moment}")[1]
        self.assertTrue(middle <= revision < middle + 5, (middle, revision))
        return moment

    def assert_newest_serves(self, node, moment) -> None:
        """Lose the node. It gets its keys back, as of a time after this moment."""
        before = self.lasting_keys(node)
        lost_at = datetime.now(UTC)  # noqa: TID251 - for real processes
        self.recover(node)
        self.assertEqual(self.lasting_keys(node), before)
        as_of = until("it names the time", lambda: node.view()["recovery"]["as_of"])
        self.assertGreaterEqual(as_of[:19], moment[:19])
        self.assertLessEqual(
            datetime.fromisoformat(as_of), lost_at + timedelta(seconds=2)
        )

    def lasting_keys(self, node):
        """The keys whose leases do not end by themselves soon, each with the TTL."""
        found = json.loads(node.ctl("get", "--prefix", "k/", "-w", "json"))["kvs"]
        ttls = {0: "forever"}
        for lease in {each.get("lease", 0) for each in found} - {0}:
            answer = self.gateway.call("/v3/lease/timetolive", ID=lease)
            ttls[lease] = answer.get("grantedTTL")
        lasting = {"forever", "900", "3600"}
        with_ttl = ((each, ttls[each.get("lease", 0)]) for each in found)
        return [each for each in with_ttl if each[1] in lasting]


class OfferCase(LogCase):
    """Follows the advice of messages on ``self.node``."""

    def paste(self, message, more="", code=0):
        """Run the last command for snapshots that a message offers."""
        node = self.node
        line = re.findall(r"`(e2d (?:snapshot|keys) [^`]*)`", message)[-1]
        done = shell_at(node.places.machine, node.root, node.environment())(line + more)
        self.assertEqual(done.returncode, code, (message, done.stdout))
        return done.stdout


class StopCase(LogCase):
    """
    Compares the clients' acknowledgements with what can be fetched.

    :cvar doubts: matches the log of a node that is not sure of its backups.
    """

    doubts = "keep that data|as generation"

    @contextmanager
    def load(self, nodes):
        """Write to each node, and give the one that writes the log."""
        self.clients = [SteadyWriter.to([node]) for node in nodes]
        with ExitStack() as stack:
            for client in self.clients:
                stack.enter_context(client.writing())
            yield self.stored(self.clients[0].next_write().revision, *nodes)

    def stop(self, nodes, spacing=0.0) -> None:
        """Send SIGTERM to each node, and wait for all."""
        for node in nodes:
            node.send(signal.SIGTERM)
            time.sleep(spacing)
        for node in nodes:
            self.assertEqual(node.wait(scaled(UNIT_SECONDS)), 0)

    def lost(self, node):
        """The revisions of the acknowledged writes that the store lacks."""
        path, _ = self.fetch(node)
        # A restore leaves an empty row at the revision to which it has jumped.
        history = ((at, row) for at, row in rows(path, b"key") if row)
        found = {int.from_bytes(at[:8]): key_in(row) for at, row in history}
        writes = (write for client in self.clients for write in client.writes)
        return sorted(w.revision for w in writes if found.get(w.revision) != w.key)

    def assert_nothing_lost(self, nodes) -> None:
        """The store has all, and no node says otherwise."""
        self.assertEqual(self.lost(nodes[0]), [])
        for node in nodes:
            self.assertNotRegex(node.log(), self.doubts)
