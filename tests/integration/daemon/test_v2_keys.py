"""A plain etcd with keys in its v2 API is not taken over."""

import subprocess
from http.client import HTTPConnection

from e2d.etcd.data import membership
from e2d.etcd.data.line import record_line
from e2d.etcd.process.v2_keys import takeover_problem
from tests.harness.etcd.bare import BareEtcd, binary
from tests.harness.etcd.lines import line_at_hand
from tests.harness.nodes.daemon import DaemonTestCase
from tests.harness.watching import until
from tests.options import long, scaled


class V2Case(DaemonTestCase):
    """A node, and a plain etcd with the v2 API on its data directory."""

    def prepare(self, line, *flags):
        """Start the plain etcd."""
        self.node = node = self.daemon(line_at_hand(line))
        self.plain = BareEtcd(line, node.data, node.root / "plain.log")
        self.addCleanup(self.plain.kill)
        self.start(*flags)
        node.client = self.plain.port
        node.configure(
            clientAddr=node.endpoint, peerAddr=f"127.0.0.1:{self.plain.port + 1}"
        )

    def start(self, *flags):
        """Start the plain etcd again."""
        self.plain.flags = ("--enable-v2", *flags)
        self.plain.start()
        self.plain.wait_until_ready()

    def v2(self, method, path, body=None):
        """Make a request of the v2 API, and return its status."""
        connection = HTTPConnection(f"127.0.0.1:{self.plain.port}", timeout=scaled(30))
        self.addCleanup(connection.close)
        headers = {"Content-Type": "application/x-www-form-urlencoded"}
        connection.request(method, f"/v2/keys/{path}", body, headers)
        return connection.getresponse().status

    def problem(self):
        """The message against a takeover of the data as it is now, if any."""
        problem = takeover_problem(str(self.node.data), ())
        return problem.message if problem else ""


class TakeoverTests(V2Case):
    """The daemon's first start."""

    def halts(self):
        """Start e2d, see that it names the key and starts no etcd, and stop it."""
        self.node.start()
        held = self.node.wait_status("a halt", lambda s: s["plan"]["code"] == "E2D-H22")
        self.assertIn("/service/db/config", str(held["plan"]))
        self.assertEqual(self.node.etcds(), [])
        self.node.stop()

    def test_refused_until_deleted(self):
        """It halts and names a key. After the runbook's steps, it serves."""
        self.prepare("3.5")
        self.v2("PUT", "service/db/config?value=a")
        self.plain.ctl("put", "a", "b")
        self.plain.kill()
        self.halts()
        self.halts()  # a restart of e2d changes nothing

        self.start()
        subprocess.run(
            [binary("3.5", "etcdctl"), "rm", "--recursive", "/service"],
            env={
                "ETCDCTL_API": "2",
                "ETCDCTL_ENDPOINTS": f"http://{self.node.endpoint}",
            },
            check=True,
        )
        self.plain.kill()
        self.node.serve()
        self.assertEqual(self.node.etcdctl("get", "a").out.split(), ["a", "b"])

    @long
    def test_taken_over_before(self):
        """A member that e2d has run starts even if somebody has deleted etcd's log."""
        self.prepare("3.5")
        self.v2("PUT", "forgotten?value=a")
        self.plain.kill()
        record_line(str(self.node.data), (3, 5))
        self.node.start()
        status = self.node.wait_status(
            "a decision", lambda s: s["ready"] or s["plan"]["code"] == "E2D-H22"
        )
        self.assertTrue(status["ready"])


class ReplayTests(V2Case):
    """Which keys are found in the Raft snapshot and the WAL."""

    def test_requests(self):
        """Keys count until they are deleted or expire, also hidden ones."""
        self.prepare("3.4")  # whose /health is a v2 request
        self.v2("PUT", "empty?dir=true")
        self.assertEqual(self.problem(), "")
        self.v2("PUT", "a/_hidden?value=1")
        self.v2("DELETE", "a/_hidden?prevValue=2")
        self.v2("DELETE", "a?dir=true")
        self.assertIn("/a/_hidden", self.problem())
        self.v2("DELETE", "a/_hidden")
        self.v2("POST", "queue?value=1")
        self.assertIn("/queue/", self.problem())
        self.v2("DELETE", "queue?recursive=true")
        self.v2("PUT", "lasting?value=1&ttl=9999")
        self.v2("PUT", "brief?value=1&ttl=1")
        until("it expires", lambda: self.v2("GET", "brief") == 404)
        self.assertIn("/lasting", self.problem())

    def test_raft_snapshot(self):
        """A key in the Raft snapshot counts, unless the WAL deletes it."""
        self.prepare("3.5", "--snapshot-count=1")
        self.v2("PUT", "a/b?value=1")
        for _ in range(4):
            self.plain.ctl("put", "a", "b")
        until("a Raft snapshot", lambda: len(self.snapshots()) > 2)
        self.plain.kill()
        self.assertIn("/a/b", self.problem())
        self.start()
        self.v2("DELETE", "a/b")
        self.assertEqual(self.problem(), "")

    def test_unreadable(self):
        """A check that could not be made has not passed."""
        self.prepare("3.5")
        self.v2("PUT", "a?value=1")
        self.plain.kill()
        self.patch(membership, "_MAXIMUM_CHANGES", 1)
        self.assertRegex(self.problem(), "cannot check .* too many membership changes")

    @long
    def test_large_raft_snapshot(self):
        """Keys count although their Raft snapshot is too large to be read."""
        self.prepare("3.5", "--snapshot-count=1")
        for number in range(30):
            self.v2("PUT", f"large{number}", "value=" + "x" * (1 << 20))
        self.plain.kill()
        self.assertIn("too many", self.problem())

    def snapshots(self):
        """The files of Raft's snapshots."""
        return list(self.node.data.glob("member/snap/*.snap"))
