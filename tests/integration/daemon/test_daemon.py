"""The daemon as operators and service managers see it."""

from __future__ import annotations

import json
import os
import shutil
import signal
import socket
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from twisted.trial.unittest import SkipTest

from tests.etcd.original import CLUSTER_ID, MEMBER_ID, NAME, unpack
from tests.harness.clients.load import Gateway
from tests.harness.etcd.etcds import EtcdLine, find_lines
from tests.harness.etcd.lines import number, on_each_line, on_newest_line
from tests.harness.nodes.daemon import E2D, TWISTD, Daemon, DaemonTestCase
from tests.harness.ports import free_ports, give_back, take
from tests.harness.watching import get, is_running, until

FIXTURES = Path(__file__).parents[2] / "fixtures" / "original"
PEER_PORT = 2380
"""Of the original, which its data is bound to."""


@on_newest_line
class PauseTests(DaemonTestCase):
    """``e2d pause``, ``resume``, ``restart``, ``why``: through the control socket."""

    def test_observing_founds_nothing_until_resumed(self, etcd: EtcdLine) -> None:
        """Born paused, an empty directory stays empty until a person resumes."""
        node = self.daemon(etcd, recovery={"observe": True})
        node.start()
        node.wait_status(
            "the pause", lambda status: status["plan"]["code"] == "E2D-W07"
        )
        self.assertEqual(node.etcds(), [])
        self.assertFalse((node.data / "member").exists())
        self.assertEqual(node.e2d("resume").code, 0)
        node.wait_ready()

    def test_pause_survives_a_restart(self, etcd: EtcdLine) -> None:
        """
        A pause is on disk: the next e2d knows it, who made it and why, until it ends.

        Local data is served all the same.
        """
        node = self.serving(etcd)
        paused = node.e2d("pause", "--for", "2h", "--reason", "new disks")
        self.assertEqual(paused.code, 0, paused.err)
        self.assertEqual(node.stop(), 0)
        node.serve()
        pause = node.status()["pause"]
        self.assertEqual(
            (pause["by"], pause["reason"]), (f"uid {os.geteuid()}", "new disks")
        )
        self.assertEqual(node.e2d("resume").code, 0)
        node.wait_status("no pause", lambda status: status["pause"] is None)
        self.assertEqual(node.stop(), 0)
        node.serve()
        self.assertIsNone(node.status()["pause"])

    def test_restart_keeps_data(self, etcd: EtcdLine) -> None:
        """``e2d restart`` gives another etcd on the same data, be it adopted or not."""
        node = self.serving(etcd)
        Gateway(node.client).put("kept", "yes")
        for adopted in (False, True):
            if adopted:
                node.kill()
                node.serve()
                self.assertTrue(node.status()["etcd"]["adopted"])
            before = node.etcd_pid()
            done = node.e2d("restart", "--yes")
            self.assertEqual((done.code, done.err), (0, ""))
            self.assertNotEqual(node.etcd_pid(), before)
            self.assertFalse(is_running(before))
            self.assertEqual(Gateway(node.client).get("kept"), "yes")
            self.assertFalse(node.status()["etcd"]["adopted"])

    def test_reexec_leaves_etcd_alone(self, etcd: EtcdLine) -> None:
        """Both processes keep their ids and scores, and etcd is reaped at its end."""
        node = self.serving(etcd)
        pids = (node.status()["node"]["pid"], node.etcd_pid())
        files = [Path(f"/proc/{pid}/oom_score_adj") for pid in pids]
        scores = [each.read_text() for each in files]
        done = node.e2d("reexec")
        self.assertEqual((done.code, done.err), (0, ""))
        node.wait_ready()
        self.assertTrue(node.status()["etcd"]["adopted"])
        self.assertEqual((node.status()["node"]["pid"], node.etcd_pid()), pids)
        self.assertEqual([each.read_text() for each in files], scores)
        self.assertEqual(node.e2d("restart", "--yes").code, 0)
        self.assertFalse(files[1].exists())

    def test_reexec_beside_silent_etcd(self, etcd: EtcdLine) -> None:
        """The command says that etcd does not serve, and nothing calls it starting."""
        node = self.serving(etcd)
        pid = node.etcd_pid()
        os.kill(pid, signal.SIGSTOP)
        try:
            node.wait_status("it has noticed", lambda status: not status["ready"])
            self.assertIn("did not serve", node.e2d("reexec").out)
            node.wait_status("it is adopted", lambda status: status["etcd"]["adopted"])
            self.assertEqual(node.status()["etcd"]["state"], "not-answering")
            self.assertNotIn("starting", node.e2d("status", "--full").out)
        finally:
            os.kill(pid, signal.SIGCONT)
        node.wait_ready()

    def test_why_shows_the_decisions(self, etcd: EtcdLine) -> None:
        """``e2d why`` tells what was decided, from what, and what came of it."""
        node = self.serving(etcd)
        # It is ready one turn before nothing is left to do.
        until("all is well", lambda: '"content"' in node.get("/decisions")[1])
        told = json.loads(node.e2d("why", "--json").out)["decisions"]
        self.assertEqual(told[0]["plan"]["kind"], "acting")
        self.assertEqual(told[0]["outcome"], "done")
        self.assertEqual(told[-1]["plan"]["reason"], "etcd serves with quorum")
        shown = node.e2d("why")
        self.assertEqual(shown.code, 0)
        self.assertIn("etcd serves with quorum", shown.out)

    def test_nobody_there(self, etcd: EtcdLine) -> None:
        """Without a daemon each command exits 3, with one line that says so."""
        node = self.daemon(etcd)
        for command in (("status",), ("why",), ("resume",), ("restart", "--yes")):
            told = node.e2d(*command)
            self.assertEqual((told.code, told.out), (3, ""), command)
            self.assertEqual(len(told.err.splitlines()), 1, told.err)


@on_newest_line
class FoundTests(DaemonTestCase):
    """Commands that are not told which daemon."""

    def elsewhere(self, etcd: EtcdLine, name: str, **env: str) -> Daemon:
        """One whose data is in no default place, started by hand with its file."""
        node = self.daemon(etcd)
        node.data = node.root / name
        node.configure(dataDir=str(node.data))
        node.start(env=env)
        node.wait_ready()
        return node

    def test_started_by_hand(self, etcd: EtcdLine) -> None:
        """``e2d run -c FILE`` is found by what the manual tells to say next."""
        node = self.elsewhere(etcd, "one")
        for command in (
            ("status",), ("why",), ("pause", "--for", "4h"), ("resume",),
            ("restart", "--yes"),
        ):  # fmt: skip
            done = node.run(*E2D, *command)
            self.assertEqual((done.code, done.err), (0, ""), command)

        # Its file is found too, but not by the commands that destroy data.
        done = node.run(*E2D, "config", "show")
        self.assertIn(f"dataDir: {node.data}\n", done.out)
        self.assertIn(f"reading {node.config}", node.run(*E2D, "keys", "top").err)
        self.assertNotIn("reading", node.run(*E2D, "snapshot", "prune").err)
        self.assertIn("`e2d resume`", node.run(*E2D, "pause", "--for", "1h").out)

        # A relative store is the daemon's only in the daemon's directory.
        node.configure(snapshot={"file": "file://backups/"})
        self.assertIn("file://backups/", node.run(*E2D, "config", "show").out)
        done = node.run("env", f"--chdir={node.data}", *E2D, "snapshot", "save")
        self.assertRegex(done.err, rf"\A.*snapshot.file.* in {node.root}\n\Z")
        self.assertEqual(done.code, 2)

        # A second one: which of them is for a person to say.
        second = self.elsewhere(etcd, "two", XDG_RUNTIME_DIR=str(node.root))
        done = node.run(*E2D, "status")
        self.assertEqual(done.code, 2)
        for each in (node, second):
            self.assertIn(
                f"{each.data}/e2d/e2d.sock (configuration {each.config})", done.err
            )
        done = node.run(*E2D, "snapshot", "list")
        self.assertIn(f"-c {second.config}", done.err)
        self.assertEqual(done.code, 2)

        # Whoever was killed is no more in the way, and one that is named is no other.
        node.kill()
        done = node.run(*E2D, "status", "--json")
        self.assertEqual(json.loads(done.out)["node"]["data_dir"], str(second.data))
        done = node.e2d("status")
        self.assertEqual(done.code, 3)
        self.assertIn("e2d is not running, or is still starting", done.err)
        self.assertNotIn(str(second.data), done.err)
        self.assertNotIn("-c FILE", done.err)

        # The daemon of this very file is mentioned, though the file has changed.
        second.configure(dataDir=str(second.root / "moved"))
        done = node.run(*E2D, "status", "-c", str(second.config))
        self.assertEqual(done.code, 3)
        self.assertIn(f"the data directory {second.data}", done.err)


class NotifySocket:
    """systemd's side of ``NOTIFY_SOCKET``."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self._socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self._socket.bind(str(path))
        self._socket.setblocking(False)
        self.lines: list[str] = []

    def receive(self) -> list[str]:
        """Everything that was said so far."""
        while True:
            try:
                self.lines += self._socket.recv(65536).decode().split("\n")
            except BlockingIOError:
                return self.lines

    def status(self) -> str:
        """The last that was said of how it is; empty before anything was."""
        told = [each for each in self.receive() if each.startswith("STATUS=")]
        return told[-1] if told else ""

    def close(self) -> None:
        """Hear no more."""
        self._socket.close()


@on_newest_line
class PeerReloadTests(DaemonTestCase):
    """SIGHUP before the first quorum."""

    def test_other_peers(self, etcd: EtcdLine) -> None:
        """The node waits for the seeds and the discovered peers of the new files."""
        own, *peers = (f"127.0.0.1:{port}" for port in free_ports(5))
        node = self.daemon(etcd, gossipAddr=own)
        listed = node.root / "peers"

        def name(seed: str, discovered: str) -> None:
            listed.write_text(f"{discovered}\n")
            provider = {"type": "file", "file": str(listed), "interval": "1h"}
            node.configure(discovery={"initialPeers": [seed], **provider})

        def waits_for(*wanted: str) -> None:
            node.wait_status(
                f"it waits for {wanted}",
                lambda status: (
                    wanted
                    == tuple(each for each in peers if each in str(status["plan"]))
                ),
            )

        name(*peers[:2])
        node.start()
        waits_for(*peers[:2])
        name(*peers[2:])
        node.send(signal.SIGHUP)
        waits_for(*peers[2:])
        self.assertNotIn("Restart e2d", node.log())


@on_newest_line
class SystemdTests(DaemonTestCase):
    """What systemd is told when it asks for it."""

    @contextmanager
    def listening(self, node: Daemon) -> Iterator[NotifySocket]:
        """A socket for one e2d."""
        notified = NotifySocket(node.root / "notify")
        try:
            yield notified
        finally:
            notified.close()

    def test_notifies(self, etcd: EtcdLine) -> None:
        """READY=1 comes once etcd serves, the watchdog is fed, a stop is announced."""
        node = self.daemon(etcd, recovery={"observe": True})
        with self.listening(node) as systemd:
            asked = {"NOTIFY_SOCKET": str(systemd.path), "WATCHDOG_USEC": "1000000"}
            node.start(env=asked)
            until("it is fed", lambda: "WATCHDOG=1" in systemd.receive())
            until("the pause", lambda: "(E2D-W07)" in systemd.status())
            # Until READY, systemd sends no signal for ``systemctl reload``.
            node.configure(compactionInterval="7m")
            until("the reload", lambda: "Reloaded compactionInterval" in node.log())
            self.assertNotIn("READY=1", systemd.lines)

            def resumed() -> bool:
                # The socket is there a moment later than the pause is told.
                return node.e2d("resume").code == 0

            until("it is resumed", resumed)
            until("ready", lambda: "READY=1" in systemd.receive())
            self.assertGreater(Gateway(node.client).put("now", "1"), 1)
            fed = systemd.receive().count("WATCHDOG=1")
            until(
                "it is fed again",
                lambda: systemd.receive().count("WATCHDOG=1") > fed + 2,
            )
            until("it is said", lambda: "STATUS=serving: " in systemd.status())
            self.assertEqual(node.stop(), 0)
            self.assertEqual(systemd.receive().count("READY=1"), 1)
            self.assertIn("STOPPING=1", systemd.lines)


TAC = """
from twisted.application.service import Application, Service
from e2d.tap import makeService

class Own(Service):
    def startService(self):
        print("the API runs:", self.parent.getServiceNamed("api").running)
    stopService = startService

application = Application("own")
tree = makeService(dict(config="{config}"))
tree.setServiceParent(application)
Own().setServiceParent(tree)
"""


@on_newest_line
class TwistdTests(DaemonTestCase):
    """The same service under Twisted's own daemon runner, and as JSON lines."""

    def test_serves_and_exits_with_0(self, etcd: EtcdLine) -> None:
        """``twistd -n e2d -c FILE`` serves; SIGTERM ends it with 0 and stops etcd."""
        node = self.daemon(etcd)
        node.start(program=TWISTD)
        node.wait_ready()
        Gateway(node.client).put("a", "1")
        self.assertEqual(node.stop(), 0, node.log())
        self.assertEqual(node.remains(), [])
        self.assertNotRegex(node.log(), r"#debug\]|\[-\]")

    def test_forks_away(self, etcd: EtcdLine) -> None:
        """Without ``-n`` twistd forks: the daemon serves, and SIGTERM ends it all."""
        node = self.daemon(etcd)
        pid_file = node.root / "twistd.pid"
        forking = [word for word in TWISTD if word not in {"-n", "--pidfile=", "e2d"}]
        options = (f"--pidfile={pid_file}", f"--logfile={node.root}/twistd.log", "e2d")
        started = node.run(*forking, *options, "-c", str(node.config))
        self.assertEqual(started.code, 0, started.err)
        until("the pid", pid_file.exists)
        pid = int(pid_file.read_text())
        try:
            until("it is ready", lambda: node.get("/readyz")[0] == 200)
            self.assertEqual(node.status()["node"]["pid"], pid)
        finally:
            os.kill(pid, signal.SIGTERM)
        until("it is gone", lambda: not is_running(pid))
        self.assertEqual(node.etcds(), [])

    def test_tac_file(self, etcd: EtcdLine) -> None:
        """An added service runs inside e2d's own, also with twistd's ``--rundir``."""
        node = self.daemon(etcd)
        (elsewhere := node.root / "elsewhere").mkdir()
        node.root.joinpath("own.tac").write_text(TAC.format(config=node.config))
        node.start("-y", "own.tac", f"--rundir={elsewhere}", program=TWISTD[:-1])
        node.wait_ready()
        self.assertEqual(node.stop(), 0, node.log())
        self.assertEqual(node.log().count("the API runs: 1"), 2, node.log())

    def test_wrong_configuration_exits_with_2(self, etcd: EtcdLine) -> None:
        """Every mistake has a line with its place, and there is no traceback."""
        for program in ((), TWISTD):
            node = self.daemon(etcd, clientAdr="127.0.0.1:1")
            if program:
                node.start(program=program)
            else:
                node.start()
            self.assertEqual(node.wait(), 2)
            self.assertIn(f"{node.config}:", node.log())
            self.assertIn("did you mean `clientAddr`?", node.log())
            self.assertNotIn("Traceback", node.log())
            self.assertLessEqual(len(node.log().splitlines()), 2, node.log())

    def test_json_log(self, etcd: EtcdLine) -> None:
        """``--log-format json``: every line is an object, etcd's own events too."""
        node = self.daemon(etcd, EtcdLogLevel="info")
        node.start("--log-format", "json", "-c", str(node.config))
        node.wait_ready()
        self.assertEqual(node.stop(), 0)
        events = [json.loads(line) for line in node.log().splitlines()]
        for each in events:
            self.assertLessEqual(
                {"time", "level", "namespace", "message"}, set(each), each
            )
        etcds = [each for each in events if each["namespace"] == "etcd"]
        self.assertTrue(
            any("elected leader" in each["message"] for each in etcds), etcds
        )

    def test_hang_up_reloads(self, etcd: EtcdLine) -> None:
        """SIGHUP touches no etcd; its next start has what a changed file says of it."""
        node = self.serving(etcd)
        pid = node.etcd_pid()
        node.configure(compactionInterval="7m", evictAfter="1m")
        node.send(signal.SIGHUP)
        until("what takes effect is said", lambda: "compactionInterval" in node.log())
        until("what does not is said", lambda: "evictAfter" in node.log())
        self.assertEqual(node.etcd_pid(), pid)
        self.assertEqual(node.get("/readyz")[0], 200)
        self.assertIn("unsafeNoFsync", " ".join(node.status()["warnings"]))
        node.configure(unsafeNoFsync=False)
        node.send(signal.SIGHUP)
        until(
            "what was changed back is warned of no more",
            lambda: "unsafeNoFsync" not in " ".join(node.status()["warnings"]),
        )
        self.assertEqual(node.e2d("restart", "--yes").code, 0)
        self.assertEqual(node.etcd_arguments()["auto-compaction-retention"], "420s")

    def test_hang_up_with_a_broken_file(self, etcd: EtcdLine) -> None:
        """SIGHUP with mistakes in the file changes nothing and says each of them."""
        node = self.serving(etcd)
        node.config.write_text("clientAdr: 127.0.0.1:1\n")
        node.send(signal.SIGHUP)
        until("the mistake is said", lambda: "`clientAdr`" in node.log())
        self.assertEqual(node.get("/readyz")[0], 200)
        node.config.unlink()
        os.mkfifo(node.config)
        node.send(signal.SIGHUP)
        until("the pipe is not waited for", lambda: "regular file" in node.log())
        self.assertEqual(node.get("/readyz")[0], 200)
        node.config.unlink()
        node.configure()
        self.assertEqual(node.e2d("status").code, 0)


@on_each_line
class TakeoverTests(DaemonTestCase):
    """The original is stopped, this e2d is started on the same directory."""

    def test_takes_over_from_the_original(self, etcd: EtcdLine) -> None:
        """Member, name and keys are the original's, with its own configuration."""
        if number(etcd) > (3, 5):
            raise SkipTest("etcd 3.6 and later can't read what 3.4 wrote")
        take(PEER_PORT)
        self.addCleanup(give_back, PEER_PORT)
        node = self.daemon(etcd)
        unpack(node.root)
        shutil.unpack_archive(FIXTURES / "pki.tar.gz", node.root, filter="data")
        address = f"127.0.0.71:{node.client}"
        node.configure(
            apiVersion="e2d.crit.sh/v1alpha1",
            unsafeNoFsync=None,
            clientAddr=address,
            peerAddr=f"127.0.0.71:{PEER_PORT}",
            caCert=str(node.root / "pki/ca.crt"),
            caKey=str(node.root / "pki/ca.key"),
        )
        node.serve()
        status = node.status()
        self.assertEqual(status["node"]["name"], NAME)
        member = status["cluster"]["member"]
        self.assertEqual(member["member_id"], f"{MEMBER_ID:x}")
        self.assertEqual(member["cluster_id"], f"{CLUSTER_ID:x}")
        self.assertEqual(status["etcd"]["client_url"], f"https://{address}")
        read = node.run(
            etcd.binary("etcdctl"), "--endpoints", f"https://{address}",
            "--cacert", "pki/ca.crt", "--cert", "pki/client.crt",
            "--key", "pki/client.key", "get", "--prefix", "/app/key00",
        )  # fmt: skip
        expected = [
            line
            for number in (0, 1, 2, 3, 4, 6, 7, 8, 9)
            for line in (f"/app/key00{number}", f"value-{number}-")
        ]
        shown = read.out.splitlines()
        self.assertEqual(len(shown), len(expected), read.err)
        for line, start in zip(shown, expected, strict=True):
            self.assertTrue(line.startswith(start), (line, start))
        self.assertEqual(node.stop(), 0)


class UpgradeTests(DaemonTestCase):
    """Another release of etcd is installed under the same data."""

    def test_another_release(self) -> None:
        """A newer one serves the data; the older one is refused and harms nothing."""
        older, newer = (find_lines()[name] for name in ("3.4", "3.5"))
        for each in (older, newer):
            if each.missing is not None:
                raise SkipTest(each.missing)
        node = self.serving(older)
        Gateway(node.client).put("kept", "yes")
        self.assertEqual(node.stop(), 0)
        node.configure(etcd={"binary": newer.binary("etcd")})
        node.serve()
        # etcd 3.4 may read it until the cluster has agreed on the newer version.
        until("it is agreed", lambda: '"etcdcluster":"3.5' in _versions(node))
        self.assertEqual(node.stop(), 0)
        node.configure(etcd={"binary": older.binary("etcd")})
        node.start()
        status = node.wait_status(
            "it is held", lambda status: status["plan"]["code"] == "E2D-H22"
        )
        self.assertIn("run etcd 3.5 here", status["plan"]["remedy"])
        self.assertEqual(node.etcds(), [])
        self.assertEqual(node.stop(), 0)
        node.configure(etcd={"binary": newer.binary("etcd")})
        node.serve()
        self.assertEqual(Gateway(node.client).get("kept"), "yes")


def _versions(node: Daemon) -> str:
    return get(node.client, "/version")[1]
