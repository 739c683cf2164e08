"""Patroni, etcd's Go client and e2db keep running through all that e2d does."""

from __future__ import annotations

import json
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import takewhile

from twisted.logger import Logger

from tests.harness.cases import SynchronousTestCase
from tests.harness.clients.applications import Application, Site, e2d, now
from tests.harness.clients.patroni import patroni_missing
from tests.harness.etcd.lines import line_at_hand, newest
from tests.harness.manual.pages import Reader
from tests.harness.nodes.cluster_node import Node
from tests.harness.nodes.clusters import FORMING, RESEATING
from tests.harness.snapshots.restores import age_heartbeats
from tests.harness.watching import until
from tests.options import long


class SiteTestCase(SynchronousTestCase):
    """All logs go to trial's log."""

    skip = patroni_missing()

    def open(self, site: Site) -> Site:
        """Use a site until the test ends."""
        self.site = self.enterContext(site)
        self.addCleanup(lambda: Logger().info("{logs}", logs=site.tell()))
        return site


@long
class PageTests(SiteTestCase):
    """
    ``docs/guide/production/patroni.rst``. `ApplicationTests` types its part about
    passwords.
    """

    def test_page(self) -> None:
        """Three empty machines get a primary and a replica."""
        site = self.open(Site(newest()))
        reader = Reader(self, "patroni", slice(6))
        reader.blanks = site.blanks
        reader.type_next(site.shell())
        machines = [site.network.machine(number) for number in (15, 16, 17)]
        for machine in machines:
            shutil.copytree(site.root / "node", site.root / machine.host / "node")
        shells = [site.shell(each, site.root / each.host) for each in machines]
        reader.type_next(*shells)
        reader.type_next(*shells)
        reader.type_next(*shells[:2])  # each server also types it as its own user
        first, second = map(site.add_server, machines[:2])
        site.start_writer()
        reader.type_next(first.shell)
        site.await_primary()
        reader.type_again(5, second.shell)
        reader.type_next(second.shell)
        self.assertEqual(site.await_primary().value, first.host)


@long
class ApplicationTests(SiteTestCase):
    """One cluster goes through everything, and nobody restarts an application."""

    def start_cluster(self, line: str, upgraded: str) -> None:
        """Start a cluster that is easy to fill, and soon renews its certificates."""
        self.upgraded = line_at_hand(upgraded)
        keys = {"etcd": {"quotaBackendBytes": "32MiB"}, "certs": {"lifetime": "2m"}}
        self.open(Site(line_at_hand(line), **keys)).start_cluster()

    def test_certificates(self) -> None:
        """The applications have certificates alone, on the etcds of Debian."""
        self.start_cluster("3.4", "3.5")
        self.go_through_everything()

    def test_passwords(self) -> None:
        """They also log in, each with rights to its own keys."""
        self.start_cluster("3.6", "3.7")
        self.site.use_passwords()
        self.go_through_everything()

    def go_through_everything(self) -> None:
        """``failsafe_mode`` is off at first, because it would hide an outage."""
        self.start_applications()
        self.site.set_failsafe_mode("false")
        for maintain in (
            self.renew_certificates,
            self.restart,
            self.upgrade,
            self.defragment,
            self.replace_leader,
        ):
            with self.unnoticed():
                maintain()
        self.repair()
        for restore in (self.lose_majority, self.lose_all, self.roll_back):
            with self.restored():
                restore()
        self.site.set_failsafe_mode("true")
        for restore in (self.lose_all_in_failsafe_mode, self.roll_back):
            with self.restored():
                restore()

    def start_applications(self) -> None:
        """Start them, once."""
        self.site.start_clients()
        self.site.start_postgres()
        self.await_applications()

    @property
    def nodes(self) -> list[Node]:
        """Those that run."""
        return self.site.cluster.running()

    # -- what must hold ---------------------------------------------------------------

    def await_applications(self) -> None:
        """Wait until all of them work. There have never been two primaries."""
        self.site.await_voters()
        self.site.await_patroni()
        self.site.await_primary()
        for client in self.site.clients:
            self.await_watched_write(client)
        rounds = self.site.writer.events("primaries", 0)
        self.assertEqual([each for each in rounds if " " in each.value], [])

    def await_watched_write(self, client: Application) -> None:
        """Wait until a client has made a new write, and its watch has reported it."""
        since = now()
        until(
            f"{client.log.stem} writes and watches",
            lambda: {*client.values("wrote", since)} & {*client.values("saw", since)},
            FORMING,
        )

    def missed(self, client: Application, since: float) -> set[str]:
        """The acknowledged writes that a client's watch has skipped."""
        written = set(client.values("wrote", since))
        self.await_watched_write(client)
        return written - set(client.values("saw", 0))

    def leases(self) -> dict[str, tuple[int, int]]:
        """The applications' keys that have a lease, with it and their creation."""
        return {
            row["key"]: (row["lease"], row["create_revision"])
            for prefix in ("/service/", "/go/", "/e2db/default/elections/")
            for row in json.loads(self.site.etcdctl(f"get --prefix {prefix} -w json"))[
                "kvs"
            ]
            if "lease" in row
        }

    @contextmanager
    def unnoticed(self) -> Iterator[None]:
        """The primary takes every write, no lease is lost, and no watch has a gap."""
        leases, primary = self.leases(), self.site.await_primary()
        self.assertEqual(len(leases), 7)  # Patroni's leader and members, 4 candidates
        yield
        self.await_applications()
        since = primary.time
        self.assertEqual(
            {*self.site.writer.values("primaries", since)}, {primary.value}
        )
        self.assertEqual(self.leases(), leases)
        for client in self.site.clients:
            for kind in ("lost", "elected", "reset"):
                self.assertEqual(client.values(kind, since), [], client.log.stem)
            self.assertEqual(self.missed(client, since), set(), client.log.stem)

    @contextmanager
    def restored(self) -> Iterator[None]:
        """All work again on a new cluster, and the watches were told to start again."""
        since, (cluster_id, _) = now(), self.nodes[0].identity()
        yield
        self.await_applications()
        self.assertNotEqual(self.nodes[0].identity()[0], cluster_id)
        for client in self.site.clients:
            self.assertTrue(client.events("reset", since), client.log.stem)

    # -- what e2d does ----------------------------------------------------------------

    def renew_certificates(self) -> None:
        """After two renewals, the certificates that etcd started with have expired."""
        issued = "server.crt, valid until"
        wanted = {node: max(3, node.log().count(issued) + 1) for node in self.nodes}
        until(
            "all have renewed their certificates",
            lambda: all(n.log().count(issued) >= count for n, count in wanted.items()),
            RESEATING,
            1.0,
        )

    def restart(self) -> None:
        """Restart every etcd."""
        before = [node.status()["etcd"]["starts"] for node in self.nodes]
        e2d(self.nodes[0], "restart", "--rolling", "--yes")
        after = [node.status()["etcd"]["starts"] - 1 for node in self.nodes]
        self.assertEqual(after, before)

    def upgrade(self) -> None:
        """Go to the next line of etcd."""
        self.site.cluster.line = line = self.upgraded
        for node in self.nodes:
            node.etcd = line
            node.configure(etcd=node.keys["etcd"] | {"binary": line.binary("etcd")})
        self.restart()
        members = json.loads(self.site.etcdctl("endpoint status --cluster -w json"))
        self.assertEqual([m["Status"]["version"] for m in members], [line.version] * 3)

    def defragment(self) -> None:
        """Defragment every member."""
        self.assertIn("all voters", e2d(self.nodes[0], "defrag", "--yes"))

    def replace_leader(self) -> None:
        """The leader's machine falls silent, and the new one has another address."""
        lost = self.site.cluster.leader()
        self.site.network.cut(lost.places.machine)
        self.site.lose(lost)
        until("it is missed", lambda: all(n.misses(lost.name) for n in self.nodes))
        self.site.add_node(18).start()
        e2d(self.site.cluster.leader(), "member", "remove", lost.name, "--yes")

    def repair(self) -> None:
        """Fill the database in a pause, or e2d would prevent it."""
        since, coordinator = now(), self.site.cluster.leader()
        (self.site.root / "large").write_text("x" * 1_000_000)
        e2d(coordinator, "pause")
        until(
            "the database is full",
            lambda: "space exceeded" in self.site.etcdctl("put large <large"),
            FORMING,
        )
        until(
            "the clients are refused",
            lambda: all(each.events("error", since) for each in self.site.clients),
        )
        e2d(coordinator, "resume")
        until(
            "it is repaired",
            lambda: self.site.etcdctl("put a b") == "OK\n",
            RESEATING,
            2,
        )
        self.await_applications()
        for client in self.site.clients:
            # A watch that has kept up is not affected by the compaction.
            if self.missed(client, since):
                self.assertTrue(client.events("reset", since), client.log.stem)

    def lose_majority(self) -> None:
        """Two nodes come back empty at once, while the leases are still valid."""
        lost = self.nodes[1:]
        self.site.lose(*lost)
        age_heartbeats(self.site.root / "store")
        for node in lost:
            node.start()

    def lose_all(self) -> None:
        """All come back empty, after the primary has given up."""
        lost = self.nodes
        self.site.lose(*lost)
        self.site.await_read_only()
        for node in lost:
            node.start()

    def lose_all_in_failsafe_mode(self) -> None:
        """The primary takes every write, though the outage outlasts its lease."""
        self.site.await_patroni()
        e2d(self.nodes[0], "wait", "--for", "backed-up")
        lost, primary = self.nodes, self.site.await_primary()
        (server,) = (each for each in self.site.servers if each.host == primary.value)
        self.site.lose(*lost)
        kept = "continue to run as a leader because failsafe mode"
        until(kept, lambda: server.log().count(kept) > 3, FORMING, 1.0)
        for node in lost:
            node.start()
        self.await_applications()
        primaries = set(self.site.writer.values("primaries", primary.time))
        self.assertEqual(primaries, {primary.value})

    def roll_back(self) -> None:
        """Restore a moment at which the other server was the primary."""
        former = self.site.await_primary().value
        revision = json.loads(self.site.etcdctl("put a b -w json"))["header"][
            "revision"
        ]
        (other,) = (each for each in self.site.servers if each.host != former)
        other.ctl(f"switchover --force --candidate {other.name}")
        self.await_applications()
        self.assertEqual(self.site.await_primary().value, other.host)
        node = self.nodes[0]
        words = ("--revision", str(revision), "--yes", "-c", str(node.config))
        since = now()
        e2d(node, "snapshot", "restore", *words)
        self.await_applications()
        self.assertIn("Patroni's leader key '/service/orders/leader'", node.log())
        # If etcd was away for so long that the primary stepped down, either may win.
        primaries = self.site.writer.values("primaries", since)
        self.assertEqual(set(takewhile(bool, primaries)), {other.host})
