"""Members are defragmented one at a time, by themselves or by ``e2d defrag``."""

import json
import re
from pathlib import Path

from tests.harness.etcd.lines import on_each_line, on_newest_line
from tests.harness.nodes.clusters import FORMING
from tests.harness.nodes.full_databases import FullTestCase
from tests.harness.snapshots.restores import command, newest_version
from tests.harness.watching import until
from tests.options import long

MB = 1_000_000


class DefragCase(FullTestCase):
    """Clusters with 12 MB of data, which is too much to defragment online."""

    filled = 0

    def fragmented(self, etcd, count, quota="48MiB", **keys):
        """Start one whose file is nearly full, and more than half unused."""
        cluster, nodes = self.small(etcd, count, quota, **keys)
        cluster.write(nodes[0])
        self.fragment(nodes[0], kept=12 * MB, size=43 * MB)  # 80 % on each
        self.filled = self.gateway.put("small", "x")
        return cluster, nodes

    def await_shrunk(self, *nodes) -> None:
        """Wait until the files have only the data, and no member has the lock."""

        def shrunk() -> bool:
            found = [each.status() for each in nodes]
            members = [each["cluster"]["member"] for each in found]
            small = all(each and each["db_size_bytes"] < 15 * MB for each in members)
            # A status may be from before the database was filled.
            small = small and all(each["revision"] >= self.filled for each in members)
            return small and not any((e["restart"] or {}).get("reason") for e in found)

        until("all are defragmented", shrunk, 2 * FORMING, 0.5)

    def automatic(self, etcd) -> None:
        """Offline; leadership moves once, so the leader was last."""
        cluster, nodes = self.fragmented(etcd, 3)
        pids, term = [each.etcd_pid() for each in nodes], self.term(nodes[0])
        self.await_shrunk(*nodes)
        self.assertFalse({each.etcd_pid() for each in nodes} & {*pids})
        self.assertEqual(self.term(nodes[0]), term + 1)
        for node in nodes:
            self.assertEqual(len(re.findall("Defragmenting n. offline", node.log())), 1)
            flags = Path(f"/proc/{node.etcd_pid()}/cmdline").read_text()
            self.assertNotRegex(flags, "(?i)initial-?corrupt")
            self.assertNotIn("restart to apply", str(node.status()["warnings"]))
        cluster.check(*nodes)
        cluster.check_logs()

    def term(self, node) -> int:
        """The term of Raft."""
        [answer] = json.loads(node.ctl("endpoint", "status", "-w", "json"))
        return answer["Status"]["raftTerm"]


@on_newest_line
class NewestTests(DefragCase):
    """On the newest etcd."""

    def test_command(self, etcd) -> None:
        """It shows a preview, obeys each node's mode, and clears what was left."""
        cluster, nodes = self.fragmented(etcd, 3, "1GiB")
        leader, *followers = cluster.leader_first()
        leftover = leader.data / "member/snap/db.tmp.1"
        leftover.write_bytes(b"x" * 5000)
        cluster.await_looks(2, *nodes)
        lines = command(nodes[0], "defrag", "--dry-run").out.splitlines()
        self.assertRegex(lines[4], rf"{leader.name} \(the leader\): .* MB, .* unused")
        self.assertIn("offline", lines[5])
        self.assertEqual(nodes[0].e2d("defrag").code, 2)
        pids = [each.etcd_pid() for each in nodes]
        done = command(followers[0], "defrag", "--yes")
        order = re.findall(r"(n.) was defragmented", done.err)
        self.assertEqual((len(order), order[-1]), (3, leader.name))
        self.await_shrunk(*nodes)
        self.assertFalse({each.etcd_pid() for each in nodes} & {*pids})
        self.assertFalse(leftover.exists())

        def listed() -> bool:  # the leader may not have heard from the others yet
            shown = leader.e2d("status", "--full").out
            rows = re.findall(r"(n.) +1\d\S* MB .* quota 1.1 GB", shown)
            return sorted(rows) == sorted(each.name for each in nodes)

        until("the leader shows the new size of each member", listed)
        space = leader.status()["space"]
        self.assertEqual(space["defrags"], {"offline": 1, "online": 0})
        self.assertGreater(space["disk_free_bytes"], 0)
        cluster.check(*nodes)
        cluster.check_logs()

    @long
    def test_mistakes(self, etcd) -> None:
        """A quota below the data stops no etcd, and a setting that waits is shown."""
        _, [node] = self.fragmented(etcd, 1, "1GiB")
        pid = node.etcd_pid()
        node.configure(etcd={**node.keys["etcd"], "quotaBackendBytes": "1MiB"})
        node.configure(maintenance={"defrag": "online"})
        refused = command(node, "restart", "--rolling", "--yes", code=1)
        self.assertIn("would refuse writes", refused.err)
        self.assertEqual(node.etcd_pid(), pid)
        self.assertIn("maintenance.defrag applies", str(node.status()["warnings"]))

    @long
    def test_snapshot_of_the_repair(self, etcd) -> None:
        """The status knows of it once etcd accepts its record."""
        snapshot = {**self.directory(), "interval": "1h"}
        _, [node] = self.small(etcd, 1, "64MiB", snapshot=snapshot)  # mostly history
        until("there is a snapshot", lambda: node.status()["snapshots"]["newest"])
        self.fill()
        self.await_writes()
        newest = newest_version(node)
        self.assertEqual(len(list(self.store.glob("*/*/*.snap"))), 2)
        node.wait_status(
            "it is shown", lambda s: s["snapshots"]["newest"]["version"] == newest
        )

    @long
    def test_online(self, etcd) -> None:
        """With ``online`` no etcd is stopped."""
        cluster, nodes = self.fragmented(etcd, 3, maintenance={"defrag": "online"})
        pids = [each.etcd_pid() for each in nodes]
        self.await_shrunk(*nodes)
        self.assertEqual([each.etcd_pid() for each in nodes], pids)
        cluster.check(*nodes)
        cluster.check_logs()


@on_each_line
class LongTests(DefragCase):
    """On each release line of etcd."""

    @long
    def test_automatic(self, etcd) -> None:
        """Three nodes need no operator."""
        self.automatic(etcd)

    @long
    def test_one_node(self, etcd) -> None:
        """The only member is never stopped for it."""
        cluster, [node] = self.fragmented(etcd, 1)
        pid = node.etcd_pid()
        self.await_shrunk(node)
        self.assertEqual(node.etcd_pid(), pid)
        cluster.check(node)
        cluster.check_logs()

    @long
    def test_raise_the_quota(self, etcd) -> None:
        """A rolling restart works under the alarm, and is in etcd afterwards."""
        cluster, nodes = self.small(etcd, 3, snapshot=self.directory())
        cluster.write(nodes[0])
        self.fill_until("Delete keys", *nodes)
        for node in nodes:
            node.configure(etcd={**node.keys["etcd"], "quotaBackendBytes": "64MiB"})
        pids = [each.etcd_pid() for each in nodes]
        command(nodes[1], "restart", "--rolling", "--yes")
        self.assertFalse({each.etcd_pid() for each in nodes} & {*pids})
        self.await_writes()
        stored = until(
            "the record is stored",
            lambda: nodes[0].all("/.e2d/restart").get("/.e2d/restart"),
        )
        self.assertEqual(len(json.loads(stored)["restarted"]), 3)
        cluster.check(*nodes)
