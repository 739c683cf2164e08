"""A database is kept from filling, and a full one is repaired without an operator."""

import contextlib
import json
import re
import shutil
import signal

from tests.harness.clients.load import GatewayError
from tests.harness.etcd.lines import on_each_line, on_newest_line
from tests.harness.nodes.clusters import FORMING, RESEATING
from tests.harness.nodes.full_databases import VALUE, FullTestCase
from tests.harness.snapshots.restores import command
from tests.harness.watching import until
from tests.options import long

QUOTA = {"quotaBackendBytes": "16MiB"}
PASSWORD = "not a secret"

ONLINE = {"defrag": "online"}
"""If a test is slow, an ordinary defragmentation becomes due. It must stop no etcd."""


class NoSpaceCase(FullTestCase):
    """Clusters with a small quota."""

    def overwrite(self, etcd, count, **keys) -> None:
        """Twice, since the second alarm must be repaired like the first."""
        cluster, nodes = self.small(etcd, count, maintenance=ONLINE, **keys)
        cluster.write(nodes[0])
        pids = [each.etcd_pid() for each in nodes]
        for _ in range(2):
            self.fill()
            self.await_writes()
        cluster.check(*nodes)
        self.assertEqual([each.etcd_pid() for each in nodes], pids)
        # A member whose file lags behind may be under 90 %, and is left alone.
        logs = "".join(each.log() for each in nodes)
        self.assertGreaterEqual(logs.count("defragmenting this"), 2)
        self.assertNotIn("all history", logs)
        metrics = "".join(each.get("/metrics")[1] for each in nodes)
        counts = re.findall(r"\ne2d_database_full_total (.*)", metrics)
        self.assertGreaterEqual(sum(map(float, counts)), 2)
        cluster.check_logs("E2D-W12")

    def write(self, count) -> None:
        """Overwrite a key with 50 kB. Wait for e2d, so that its speed is no matter."""
        first_term = self.term()

        def has_room() -> bool:  # a compaction is due by 75 %, wherever the last ended
            return self.sizes()[1] < 0.76 * 2**25

        for _ in range(count):
            try:
                self.gateway.put("large", VALUE[:50_000])
            except GatewayError as error:
                # e2d moves the leadership to defragment, and etcd drops writes then.
                self.assertNotIn("space exceeded", str(error))
                until(f"an election explains {error}", lambda: self.term() > first_term)
            until("there is room", lambda: has_room() or self.term() > first_term)
            # A new coordinator waits for more growth, so the writes go on slowly.
            with contextlib.suppress(AssertionError):
                until("there is room", has_room, 1.0)

    def term(self) -> int:
        """Raft's term on the first node."""
        return int(self.gateway.call("/v3/maintenance/status")["raftTerm"])

    def has_history(self, node, revisions=None) -> bool:
        """Whether so many of the last revisions can be read; by default all."""
        newest = json.loads(node.ctl("get", "a", "-w", "json"))["header"]["revision"]
        oldest = 1 if revisions is None else newest - revisions
        return node.etcdctl("get", "a", f"--rev={oldest}").code == 0

    def flood(self, etcd, count) -> None:
        """Overwrites of more than the quota raise no alarm; recent history stays."""
        cluster, nodes = self.small(etcd, count, "32MiB", maintenance=ONLINE)
        cluster.write(nodes[0])
        self.write(800)
        self.assertTrue(self.has_history(nodes[0], 100))
        self.assertFalse(self.has_history(nodes[0]))
        logs = [each.log() for each in nodes]
        self.assertIn("Compacted the history early", "".join(logs))
        self.assertNotIn("NOSPACE", "".join(logs))
        cluster.check(*nodes)


class LostVoterCase(NoSpaceCase):
    """A machine is lost for good while etcd refuses the membership lock."""

    def lose_voter(self, etcd) -> None:
        """It is removed, the repair ends, and a new node takes its place."""
        cluster, nodes = self.small(etcd, 3, evictAfter="5s", maintenance=ONLINE)
        cluster.write(nodes[0])
        lost = next(each for each in nodes[1:] if each is not cluster.leader())
        command(lost, "pause")  # which holds the repair back for as long as it lives
        self.fill()
        lost.crash()
        nodes = [*cluster.running(), cluster.add("n4")]
        nodes[-1].start()
        cluster.await_voters(*(each.name for each in nodes), seconds=2 * RESEATING)
        self.await_writes()
        cluster.check(*nodes)
        [log] = [each.log() for each in nodes if "Removing member" in each.log()]
        removal = next(line for line in log.splitlines() if "Removing member" in line)
        # Any voter may end the repair. Each line begins with its time.
        lines = [line for each in nodes for line in each.log().splitlines()]
        later = "\n".join(line for line in lines if line > removal)
        self.assertIn("Repair of the full database: disarming the alarm", later)


@on_newest_line
class LostVoterTests(LostVoterCase):
    """With the newest etcd."""

    def test_replaced(self, etcd) -> None:
        """No operator is needed."""
        self.lose_voter(etcd)


@on_each_line
class LostVoterOnEachLineTests(LostVoterCase):
    """With each etcd."""

    @long
    def test_replaced(self, etcd) -> None:
        """All of them remove a member under the alarm."""
        self.lose_voter(etcd)


@on_newest_line
class ThreeNodeTests(NoSpaceCase):
    """Each member is defragmented in turn."""

    def test_overwrites(self, etcd) -> None:
        """With a store, which gets a snapshot first."""
        self.overwrite(etcd, 3, snapshot=self.directory())

    def test_compacts_early(self, etcd) -> None:
        """One node is enough to show it."""
        self.flood(etcd, 1)

    @long
    def test_tls_and_authentication(self, etcd) -> None:
        """The nodes log in under the alarm, and may do all steps."""
        auth = {"user": "root", "password": PASSWORD}
        settings = {"binary": etcd.binary("etcd"), "auth": auth, **QUOTA}
        cluster = self.cluster(
            etcd, self.tls(), etcd=settings, snapshot=self.directory()
        )
        first, *_ = nodes = cluster.found()
        first.ctl("user", "add", f"root:{PASSWORD}")
        first.ctl("user", "grant-role", "root", "root")
        first.ctl("auth", "enable")
        self.assertNotEqual(first.etcdctl("get", "a").code, 0)
        for each in nodes:
            each.options = (*each.options, f"--user=root:{PASSWORD}")
        cluster.write(first)
        coordinator = cluster.leader()
        command(coordinator, "pause")
        until(
            "the database is full",
            lambda: "space exceeded" in first.etcdctl("put", "a", "x" * 130_000).err,
            10 * FORMING,
            0,
        )
        command(coordinator, "resume")
        until("writes go on", lambda: first.etcdctl("put", "a", "b").code == 0, FORMING)
        cluster.check(*nodes)
        self.assertIn("defragmenting this", "".join(each.log() for each in nodes))

    @long
    def test_lease_and_flood(self, etcd) -> None:
        """Clients that never stop fill it again and again; a renewed lease stays."""
        cluster, nodes = self.small(etcd, 3, EtcdLogLevel="info")
        cluster.write(nodes[0])
        lease = self.gateway.call("/v3/lease/grant", TTL=15)["ID"]
        self.repeat(nodes[0], lambda to: to.call("/v3/lease/keepalive", ID=lease), 0.5)
        nodes[0].ctl("put", "leased/a", "x", f"--lease={int(lease):x}")
        written, first_term = [], self.term()
        for node in nodes:
            self.repeat(node, lambda to: written.append(to.put("large", VALUE)), 0.1)
        until("four quotas are written", lambda: len(written) > 4 * 33, 3 * FORMING)
        self.assertEqual(nodes[0].all("leased/"), {"leased/a": "x"})
        cluster.check(*nodes)
        # e2d transfers the leadership before it defragments, and etcd logs each
        # transfer. At most three elections have other causes.
        elections = self.term() - first_term
        logs = "".join((each.data / "e2d/etcd.log").read_text() for each in nodes)
        moves = logs.count("leadership transfer finished")
        self.assertLess(elections - moves, 4)
        cluster.check_logs("E2D-W12", "look for restarts and defragmentations")

    @long
    def test_killed(self, etcd) -> None:
        """The node whose turn it is loses power, and the repair goes on afterwards."""
        cluster, nodes = self.small(etcd, 3, evictAfter="5m")
        cluster.write(nodes[0])
        self.fill()
        acting = until(
            "a node defragments",
            lambda: next((e for e in nodes if "defragmenting this" in e.log()), None),
            FORMING,
            0.005,
        )
        acting.crash()
        acting.start()
        self.await_writes()
        cluster.await_voters(*(each.name for each in nodes))
        cluster.check(*nodes)

    @long
    def test_dead_store(self, etcd) -> None:
        """The repair goes on without its snapshot."""
        # In a smaller file the free pages alone may be enough, and nothing is saved.
        _, [node] = self.small(etcd, 1, "64MiB", snapshot=self.directory())
        shutil.move(self.store, f"{self.store}.away")
        self.store.write_text("not a directory")
        self.fill()
        self.await_writes()
        self.assertIn("without a snapshot", node.log())

    @long
    def test_quota_reloaded(self, etcd) -> None:
        """A larger quota counts only once etcd runs with it."""
        _, [node] = self.small(etcd, 1)
        node.configure(etcd={**node.keys["etcd"], "quotaBackendBytes": "1GiB"})
        node.send(signal.SIGHUP)
        until("it has reloaded", lambda: "Reloaded" in node.log())
        self.fill_until("Delete keys", node)
        command(node, "restart", "--yes")
        self.await_writes()


@on_each_line
class LongTests(NoSpaceCase):
    """On each release line of etcd."""

    @long
    def test_three_nodes(self, etcd) -> None:
        """Without a store."""
        self.overwrite(etcd, 3)

    @long
    def test_one_node(self, etcd) -> None:
        """The only member defragments, although it leads."""
        self.overwrite(etcd, 1)

    @long
    def test_compacts_early(self, etcd) -> None:
        """With three nodes."""
        self.flood(etcd, 3)

    @long
    def test_keeps_history(self, etcd) -> None:
        """New keys fill 85 % of the quota, and no history is lost for that."""
        cluster, [node] = self.small(etcd, 1)
        cluster.await_looks(2, node)
        while self.sizes()[1] < 0.85 * 16 * 2**20:
            self.add_keys()
        cluster.await_looks(3, node)
        self.assertTrue(self.has_history(node))

    @long
    def test_interval_zero(self, etcd) -> None:
        """All history is kept, before the alarm and under it."""
        _, [node] = self.small(etcd, 1, compactionInterval="0s")
        self.fill_until("compactionInterval is 0", node, name="large")
        self.assertTrue(self.has_history(node))

    @long
    def test_idle_after_a_compaction(self, etcd) -> None:
        """Freed pages are noticed without another write."""
        _, [node] = self.small(etcd, 1)
        while self.sizes()[0] < 14 * 2**20:
            self.add_keys(size=100_000)
        answer = json.loads(node.ctl("del", "--prefix", "large/", "-w", "json"))
        revision = answer["header"]["revision"]
        node.ctl("compact", str(revision))
        until("it is defragmented", lambda: self.sizes()[0] < 2**20, 2 * FORMING, 0.5)

    @long
    def test_new_keys(self, etcd) -> None:
        """Nothing is deleted and nothing loops; it goes on when there is room."""
        cluster, [node] = self.small(etcd, 1)
        self.fill_until("Delete keys", node)
        before = node.log().count("defragmenting this")
        cluster.await_looks(15, node)  # longer than the first rest
        self.assertEqual(node.log().count("defragmenting this"), before)
        self.assertIn("large/0", node.ctl("get", "large/0", "--keys-only"))
        node.ctl("del", "--prefix", "large/")
        self.await_writes()
