"""Maintenance together with other features."""

import itertools
import json
import signal
from uuid import uuid4

from tests.harness.etcd.lines import newest, on_each_line
from tests.harness.nodes.clusters import FORMING
from tests.harness.nodes.maintenance import (
    MaintainedTestCase,
    await_held,
    hold_defrag,
    let_go,
    own_tools,
)
from tests.harness.snapshots.restores import command
from tests.harness.stores.s3_proxy import FaultyProxy, hang
from tests.harness.stores.s3_server import CREDENTIALS
from tests.harness.watching import until
from tests.options import long

PASSWORD = "not a secret"


def put_megabyte(node, key) -> str:
    """What etcdctl complains of; nothing if the key was written."""
    words = (node.etcd.binary("etcdctl"), "--endpoints", node.endpoint, *node.options)
    script = 'printf %1000000s x | "$@"'
    done = node.run("sh", "-c", script, "sh", *words, "put", key)
    return done.err if done.code else ""


def size_of(node) -> int:
    """The size of its database, as etcd counts it. The file grows in larger steps."""
    member = until(f"{node.name} serves", lambda: node.status()["cluster"]["member"])
    return member["db_size_bytes"]


def set_quota(quota, *nodes) -> None:
    """In their configuration files."""
    for node in nodes:
        node.configure(etcd={**node.keys["etcd"], "quotaBackendBytes": quota})


class TogetherCase(MaintainedTestCase):
    """Clusters that may have TLS and authentication."""

    def guarded(self, etcd, quota, **keys):
        """Start three nodes with both."""
        auth = {"user": "root", "password": PASSWORD}
        settings = {"binary": etcd.binary("etcd"), "auth": auth}
        cluster = self.cluster(
            etcd, self.tls(), etcd={**settings, "quotaBackendBytes": quota}, **keys
        )
        first, *_ = nodes = cluster.found()
        first.ctl("user", "add", f"root:{PASSWORD}")
        first.ctl("user", "grant-role", "root", "root")
        first.ctl("auth", "enable")
        self.assertNotEqual(first.etcdctl("get", "a").code, 0)
        for each in nodes:
            each.options = (*each.options, f"--user=root:{PASSWORD}")
        cluster.write(first)
        return cluster, nodes

    def flood(self, node, name="large/{}") -> None:
        """Write until etcd refuses, by default new keys."""
        until(
            "the database is full",
            lambda: "space exceeded" in put_megabyte(node, name.format(uuid4())),
            FORMING,
        )

    def await_put(self, node) -> None:
        """Wait until a write is accepted."""
        until("it writes", lambda: node.etcdctl("put", "a", "b").code == 0, FORMING, 1)

    def full_spare(self, cluster, voters) -> None:
        """The spare stops for its defragmentation, and stays the same member."""
        spare = cluster.add("n4")
        set_quota("16MiB", spare)
        spare.start()

        def learner():
            members = voters[0].members() or ()
            found = (e for e in members if e["name"] == "n4" and e["started"])
            return next((each["member_id"] for each in found), None)

        before = until("n4 is a learner", learner, FORMING)
        cluster.await_looks(2, spare)

        def disarmed() -> bool:
            command(voters[0], "pause")  # or e2d may prevent the alarm
            self.flood(voters[0], "large")
            command(voters[0], "resume")
            self.await_put(voters[0])
            words = f"disarming the alarm of member {before}"
            return any(words in each.log() for each in voters)

        until("the alarm of n4 is disarmed", disarmed, FORMING)
        self.assertIn("Stopping this spare to defragment it", spare.log())
        self.assertEqual(until("n4 is a learner", learner), before)
        cluster.check(*voters)


@on_each_line
class SpareTests(TogetherCase):
    """A learner has an alarm too, which it can neither read nor disarm."""

    @long
    def test_spare(self, etcd) -> None:
        """No operator is needed."""
        cluster, voters = self.small(etcd, 3, membership={"spares": 1})
        cluster.write(voters[0])
        self.full_spare(cluster, voters)


@long
class GuardedTests(TogetherCase):
    """With TLS and authentication."""

    def test_defrag(self) -> None:
        """First by itself, then by the command."""
        cluster, nodes = self.guarded(newest(), "96MiB")
        first = nodes[0]
        for number in range(12):
            self.assertEqual(put_megabyte(first, f"kept/{number}"), "")

        def smallest() -> int:  # the members' files differ by some megabytes
            told = (each.ctl("endpoint", "status", "-w", "json") for each in nodes)
            return min(json.loads(each)[0]["Status"]["dbSize"] for each in told)

        command(first, "pause")  # or the largest file is defragmented while it is full
        while smallest() < 81_000_000:
            self.assertEqual(put_megabyte(first, f"deleted/{uuid4()}"), "")
        first.ctl("del", "--prefix", "deleted/")
        answer = json.loads(first.ctl("put", "a", "b", "-w", "json"))
        first.ctl("compact", "--physical", str(answer["header"]["revision"]))
        command(first, "resume")

        def shrunk() -> bool:  # etcd counts the pages as free only after a commit
            first.etcdctl("put", "a", "b")
            return all(size_of(each) < 20_000_000 for each in nodes)

        until("all are defragmented", shrunk, 2 * FORMING, 2)
        cluster.await_voters("n1", "n2", "n3")
        command(first, "defrag", "--yes")
        for node in nodes:
            self.assertEqual(node.log().count(f"Defragmenting {node.name} offline"), 2)
        cluster.check(*nodes)
        cluster.check_logs()

    def test_new_keys(self) -> None:
        """The flood ends in the clear message, whose advice works."""
        cluster, nodes = self.guarded(newest(), "16MiB")
        self.assertEqual(put_megabyte(nodes[0], "large/0"), "")

        def warned() -> bool:
            self.flood(nodes[0])
            return any("Delete keys" in str(e.status()["warnings"]) for e in nodes)

        until("a node says what to do", warned, FORMING, 1)
        set_quota("64MiB", *nodes)
        command(nodes[1], "restart", "--rolling", "--yes")
        self.await_put(nodes[0])
        self.assertIn("large/0", nodes[0].ctl("get", "large/0", "--keys-only"))
        cluster.check(*nodes)

    def test_spare(self) -> None:
        """A learner cannot log in."""
        self.full_spare(*self.guarded(newest(), "16MiB", membership={"spares": 1}))


@long
class TogetherTests(TogetherCase):
    """A store, a pause, Ctrl-C, a missing program, an older e2d."""

    def test_hanging_store(self) -> None:
        """It holds back neither a defragmentation nor a repair."""
        snapshot = self.bucket()
        proxy = FaultyProxy.to(snapshot["s3"]["endpoint"])
        self.addCleanup(proxy.stop)
        snapshot["s3"]["endpoint"] = proxy.endpoint

        def prepare(node) -> None:
            node.variables = CREDENTIALS

        cluster, nodes = self.loaded(newest(), prepare, "32MiB", snapshot=snapshot)
        until("a snapshot is stored", lambda: nodes[0].status()["snapshots"]["newest"])
        hung = []

        def hangs(asked) -> None:
            hung.append(asked.path)
            hang(asked)

        proxy.faults = {kind: itertools.repeat(hangs) for kind in {*proxy.seen}}
        until("a request hangs", lambda: hung)
        command(nodes[0], "defrag", "--yes")
        self.flood(nodes[0])
        nodes[0].ctl("del", "--prefix", "large/")
        self.client.await_write()
        self.assert_intact(cluster, *nodes)

    def test_pause(self) -> None:
        """The turn under way ends; no other begins, and no repair, until it is over."""
        cluster, nodes = self.loaded(newest(), hold_defrag, "32MiB")
        leader = cluster.leader()
        running = self.begin(leader, "defrag")
        first = await_held(*nodes)
        command(leader, "pause")
        let_go(*nodes)
        self.assertIn("paused", self.finish(running, 1))
        pids = [each.etcd_pid() for each in nodes]
        self.flood(first)
        first.ctl("del", "--prefix", "large/")
        cluster.await_looks(3, *nodes)
        self.assertEqual([each.etcd_pid() for each in nodes], pids)
        self.assertGreater(min(map(size_of, nodes)), 25_000_000)
        command(leader, "resume")
        self.client.await_write()
        leader.wait_status(
            "the order is carried out",
            lambda status: (status["restart"] or {}).get("state") == "done",
            FORMING,
        )
        self.assertGreaterEqual(self.client.fewest, 2)
        self.assert_intact(cluster, *nodes)

    def test_interrupt(self) -> None:
        """After Ctrl-C the stopped member comes back, and no other gets a turn."""
        cluster, nodes = self.loaded(newest(), hold_defrag)
        pids = {each: each.etcd_pid() for each in nodes}
        running = self.begin(cluster.leader(), "defrag")
        del pids[await_held(*nodes)]
        running.send_signal(signal.SIGINT)
        self.assertIn("defragmentation is cancelled", self.finish(running, 1))
        let_go(*nodes)
        self.assert_intact(cluster, *nodes)
        cluster.await_looks(2, *nodes)
        self.assertEqual({each: each.etcd_pid() for each in pids}, pids)

    def test_interrupt_on_the_stopped_node(self) -> None:
        """Its own etcd cannot take the cancellation at that moment."""
        cluster, nodes = self.loaded(newest(), hold_defrag)
        first = min(cluster.followers(), key=lambda e: int(e.identity()[1], 16))
        pids = {each: each.etcd_pid() for each in nodes if each is not first}
        running = self.begin(first, "defrag")
        await_held(first)
        running.send_signal(signal.SIGINT)
        cluster.await_looks(3, first)
        let_go(*nodes)
        self.assertIn("defragmentation is cancelled", self.finish(running, 1))
        self.assert_intact(cluster, *nodes)
        self.assertEqual({each: each.etcd_pid() for each in pids}, pids)

    def test_no_tool(self) -> None:
        """Without etcdutl each member is defragmented online, and says why."""

        def prepare(node) -> None:
            node.variables = {"PATH": str(own_tools(node))}

        cluster, nodes = self.loaded(newest(), prepare)
        pids = [each.etcd_pid() for each in nodes]
        command(nodes[0], "defrag", "--yes")
        self.assertEqual([each.etcd_pid() for each in nodes], pids)
        for node in nodes:
            self.assertRegex(node.log(), "defragmented online.*etcdutl")
        self.assert_intact(cluster, *nodes)
