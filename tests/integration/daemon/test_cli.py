"""The commands as processes, with a real control socket and a fake daemon behind it."""

from __future__ import annotations

import json
import os
import shutil
import socket
import sys
import tempfile
from datetime import UTC, datetime
from pathlib import Path

from attrs import evolve, frozen

from twisted.internet import reactor  # noqa: TID251 - trial's own
from twisted.internet.defer import Deferred
from twisted.internet.protocol import ProcessProtocol
from twisted.internet.task import LoopingCall, deferLater
from twisted.internet.utils import getProcessOutputAndValue
from twisted.python.failure import Failure

import e2d
from e2d.api.control_commands import (
    key_commands,
    member_commands,
    node_commands,
    snapshot_commands,
)
from e2d.api.listen_addresses import SocketLocation
from e2d.api.service import ApiService
from e2d.interfaces import DataDirectoryError
from e2d.model import Address, GossipState
from e2d.status.report import SnapshotReport
from simulation.fake_daemon import (
    FakeClusterControl,
    FakeDaemon,
    FakeSnapshotControl,
    failed_report,
    gossiping_report,
    ring_member,
)
from tests.harness.cases import TestCase

ROOT = os.path.dirname(os.path.dirname(e2d.__file__))
FIRST_LINE = "serving: healthy; no backups; n1 is the leader; 1 of 1 voter up"

QUESTION_PACKAGES = {"e2d", "attr", "attrs", "click", "yaml", "ifaddr"}
"""All that a question to the daemon may load beyond the standard library."""

LIST_MODULES = """
import atexit, sys
before = set(sys.modules)
@atexit.register
def list_modules():
    files = {name for name, each in sys.modules.items() if hasattr(each, "__file__")}
    print(*files - before, file=sys.stderr)
from e2d.cli import main
main()
"""

FULL_FILE = """\
apiVersion: e2d.crit.sh/v1beta1
api: {socket: e2d.sock}
clientAddr: 127.0.0.1:1
peerAddr: 127.0.0.1:2
gossipAddr: 127.0.0.1:3
caCert: ca.crt
caKey: ca.key
discovery: {type: file, file: peers.txt}
snapshot: {file: "s3://backups/", s3: {endpoint: "https://127.0.0.1:4"}}
"""


@frozen
class Ended:
    """How a command ended."""

    out: str
    err: str
    code: int


class Person(ProcessProtocol):
    """
    At a terminal, and answers a question, again if need be.

    Python's ``input`` misses a Ctrl-C that comes right before it waits.

    :ivar ended: fires with all that was to be read.
    """

    def __init__(self, answer: bytes) -> None:
        self.ended: Deferred[bytes] = Deferred()
        self._answering = LoopingCall(lambda: self.transport.write(answer))
        self._read = b""

    def outReceived(self, data: bytes) -> None:
        """Answer what is asked."""
        self._read += data
        if b"[y/N]" in self._read and not self._answering.running:
            self._answering.start(1.0)

    def processEnded(self, reason: Failure) -> None:  # noqa: ARG002 - Twisted's
        """That was all."""
        if self._answering.running:
            self._answering.stop()
        self.ended.callback(self._read)


class CommandTests(TestCase):
    """``python -m e2d`` talks to a daemon."""

    timeout = 60

    def setUp(self) -> None:
        """Given an API on a socket in a directory of its own."""
        # Trial's own directory is too deep for a socket's path.
        self.directory = Path(tempfile.mkdtemp(prefix="e2d-"))
        self.addCleanup(shutil.rmtree, self.directory)
        self.socket = str(self.directory / "e2d.sock")
        self.daemon = FakeDaemon()
        self.cluster = FakeClusterControl(members=("n1", "n2"))
        self.snapshots = FakeSnapshotControl()
        self.service = self.make_service()
        self.service.startService()
        self.addCleanup(self.stop)

    def make_service(self, port: int = 0) -> ApiService:
        """A service for the daemon, on our socket."""
        address, socket = Address("127.0.0.1", port), SocketLocation(path=self.socket)
        now = datetime(2026, 1, 2, 3, 4, 5, tzinfo=UTC)
        commands = {
            **node_commands(self.daemon, lambda: now),
            **key_commands(None),
            **member_commands(self.cluster),
            **snapshot_commands(self.snapshots),
        }
        return ApiService(reactor, self.daemon, commands, address, socket)

    async def stop(self) -> None:
        """Nothing is left."""
        if self.service.running:
            await self.service.stopService()

    async def run_command(self, *arguments: str, colours: str = "") -> Ended:
        """Run to the end."""
        environment = {**os.environ, "PYTHONPATH": ROOT, "NO_COLOR": colours}
        out, err, code = await getProcessOutputAndValue(
            sys.executable,
            ["-m", "e2d", *arguments],
            env=environment,
            path=str(self.directory),
        )
        return Ended(out.decode(), err.decode(), code)

    async def ask(self, command: str, *arguments: str) -> Ended:
        """Run a command against our socket."""
        return await self.run_command(command, "--socket", self.socket, *arguments)

    async def test_status(self) -> None:
        """The verdict is the first line."""
        ended = await self.ask("status")
        self.assertEqual((ended.code, ended.err), (0, ""))
        self.assertEqual(ended.out.splitlines()[0], FIRST_LINE)
        self.assertNotIn("\x1b", ended.out)

    async def test_status_json(self) -> None:
        """For machines it is what the API says."""
        ended = await self.ask("status", "--json")
        self.assertEqual(json.loads(ended.out)["cluster"]["member"]["revision"], 12)

    async def test_watch_full(self) -> None:
        """A status that cannot be written is not watched on."""
        script = f"{sys.executable} -m e2d status --watch --socket $0 >/dev/full"
        _out, err, code = await getProcessOutputAndValue(
            "/bin/sh",
            ["-c", script, self.socket],
            env={**os.environ, "PYTHONPATH": ROOT},
        )
        self.assertEqual(
            (err.decode(), code),
            ("Error: standard output: no space left on device\n", 1),
        )

    async def test_not_serving(self) -> None:
        """A status that could be shown is exit code 0, whatever it says."""
        self.daemon.current = failed_report()
        ended = await self.ask("status")
        self.assertEqual(ended.code, 0)
        self.assertIn("do:       stop that process or change clientAddr\n", ended.out)

    async def test_why(self) -> None:
        """Without decisions there is nothing to explain."""
        ended = await self.ask("why", "n1")
        self.assertEqual(
            (ended.code, ended.out),
            (0, "e2d on this node has no recent decision about n1\n"),
        )

    async def ask_ring(self, *arguments: str) -> Ended:
        """``e2d gossip members``, against our socket."""
        return await self.run_command(
            "gossip", "members", "--socket", self.socket, *arguments
        )

    async def test_gossip_members(self) -> None:
        """The ring is a table; who left is shown to those who ask."""
        self.daemon.current = gossiping_report(
            ring_member("n2", GossipState.LEFT, 60.0)
        )
        ended = await self.ask_ring()
        self.assertEqual((ended.code, ended.err), (0, ""))
        self.assertTrue(ended.out.startswith("name  rank   for "), ended.out)
        self.assertIn("--all", ended.out)
        self.assertIn("n2    left", (await self.ask_ring("--all")).out)

    async def test_gossip_members_json(self) -> None:
        """For machines it is what the API says, those who left included."""
        self.daemon.current = gossiping_report(
            ring_member("n2", GossipState.LEFT, 60.0)
        )
        ended = await self.ask_ring("--json")
        ranks = {
            each["name"]: each["rank"] for each in json.loads(ended.out)["members"]
        }
        self.assertEqual(ranks, {"n1": "alive", "n2": "left"})

    async def test_no_gossip(self) -> None:
        """A node that takes part in no ring says so: it does not show an empty one."""
        ended = await self.ask_ring()
        self.assertEqual(
            (ended.code, ended.out, ended.err),
            (1, "", "Error: this node does not take part in a gossip ring\n"),
        )

    async def test_pause_until(self) -> None:
        """The end may be written as e2d prints times."""
        ended = await self.ask("pause", "--until", "2026-01-02 05:00:00 UTC")
        self.assertIn("paused until 2026-01-02T05:00:00Z", ended.out, ended.err)

    async def test_pause_and_resume(self) -> None:
        """A pause is kept with the uid that the kernel names, until it is ended."""
        ended = await self.ask("pause", "--for", "90m", "--reason", "new disk")
        self.assertEqual(ended.code, 0, ended.err)
        self.assertIn("paused until 2026-01-02T04:34:05Z", ended.out)
        pause = self.daemon.current.pause
        assert pause is not None
        self.assertEqual((pause.by, pause.reason), (f"uid {os.getuid()}", "new disk"))
        ended = await self.ask("resume")
        self.assertEqual(
            (ended.code, ended.out),
            (
                0,
                f"ended the pause that uid {os.getuid()} had set to last until"
                " 2026-01-02T04:34:05Z (reason: new disk)\n",
            ),
        )
        self.assertIsNone(self.daemon.current.pause)

    async def test_resume_without_a_pause(self) -> None:
        """Nothing was ended, and nothing else is said."""
        ended = await self.ask("resume")
        self.assertEqual((ended.code, ended.out), (0, "there was no pause\n"))

    async def test_resume_while_others_are_paused(self) -> None:
        """They are named, whether or not this node was paused."""
        report = self.daemon.current
        cluster = evolve(report.cluster, paused_nodes=("n2", "n3"))
        self.daemon.current = evolve(report, cluster=cluster)
        others = "; still paused: n2, n3; run `e2d resume` there\n"
        ended = await self.ask("resume")
        self.assertEqual(
            (ended.code, ended.out), (0, f"there was no pause on this node{others}")
        )
        await self.ask("pause")
        self.assertRegex((await self.ask("resume")).out, f"^ended the .*{others}$")

    async def test_pause_too_long(self) -> None:
        """What the daemon finds wrong is wrong usage, in its words."""
        ended = await self.ask("pause", "--for", "900d")
        self.assertEqual(ended.code, 2)
        self.assertRegex(ended.err, r"\AError: .*30 days.*\n\Z")

    async def test_pause_not_kept(self) -> None:
        """A pause that is not on disk does not hold, and is not said to."""
        self.daemon.refusal = DataDirectoryError("/var/lib/e2d/e2d: disk full")
        ended = await self.ask("pause")
        self.assertEqual(
            (ended.code, ended.err), (1, "Error: /var/lib/e2d/e2d: disk full\n")
        )

    async def test_hostile_refusal(self) -> None:
        """What the daemon says moves no cursor."""
        self.daemon.refusal = DataDirectoryError("/x\x1b[2J\ny")
        ended = await self.ask("pause")
        self.assertEqual((ended.code, ended.err), (1, "Error: /x?[2J?y\n"))

    async def test_restart(self) -> None:
        """A restart ends when etcd serves again."""
        ended = await self.ask("restart", "--yes")
        self.assertEqual(
            (ended.code, ended.out), (0, "etcd was restarted and serves\n"), ended.err
        )
        self.assertEqual(self.daemon.told, [("restart", f"uid {os.getuid()}")])

    async def test_restart_without_yes(self) -> None:
        """Nobody is interrupted without having been asked."""
        ended = await self.ask("restart")
        self.assertEqual(ended.code, 2)
        self.assertEqual(self.daemon.told, [])

    async def change(self, *arguments: str) -> Ended:
        """A command about the cluster, against our socket, without being asked."""
        return await self.run_command(*arguments, "--yes", "--socket", self.socket)

    async def test_member_remove(self) -> None:
        """The wish arrives with the uid of who had it, and the answer is shown."""
        ended = await self.change("member", "remove", "n2")
        self.assertEqual((ended.code, ended.out, ended.err), (0, "n2 is removed\n", ""))
        self.assertEqual(self.cluster.told, [("remove", "n2", f"uid {os.getuid()}")])

    async def test_member_replace_json(self) -> None:
        """For machines it is what the socket answers."""
        ended = await self.change("member", "replace", "n2", "--json")
        self.assertEqual(ended.code, 0, ended.err)
        self.assertEqual(json.loads(ended.out)["member"], "n2")
        self.assertEqual(self.cluster.told, [("replace", "n2", f"uid {os.getuid()}")])

    async def test_saves_first(self) -> None:
        """Before a member goes, or etcd is restarted, what changed is saved."""
        cluster = self.daemon.current.cluster
        second = evolve(cluster.members[0], name="n2", member_id=2)
        self.daemon.current = evolve(
            self.daemon.current,
            cluster=evolve(cluster, members=(*cluster.members, second)),
            snapshots=SnapshotReport(store="file:///b/", interval=60.0),
        )
        saving = (
            "saving the changes since the last snapshot first; this takes 30 s at"
            " most\n"
        )
        ended = await self.change("member", "remove", "n9")
        self.assertEqual((ended.code, self.snapshots.asked), (1, 0))
        self.assertIn("no member is called", ended.err)
        ended = await self.change("member", "remove", "n2")
        self.assertEqual((ended.code, ended.err), (0, saving))
        self.snapshots.refusal = "the disk is full"
        ended = await self.ask("restart", "--yes")
        warning = "warning: continuing without a new snapshot: the disk is full\n"
        self.assertEqual((ended.code, ended.err), (0, saving + warning))
        self.assertEqual((await self.change("scale", "5")).err, "")
        self.assertEqual(self.snapshots.asked, 2)

    async def test_scale(self) -> None:
        """The size is a person's word."""
        self.daemon.current = gossiping_report()
        ended = await self.change("scale", "5")
        self.assertEqual(
            (ended.code, ended.out), (0, "the cluster is to have 5 members\n")
        )
        self.assertEqual(self.cluster.told, [("scale", 5, f"uid {os.getuid()}")])

    async def test_scale_without_gossip(self) -> None:
        """A single node's daemon is not asked, since an older one would accept it."""
        ended = await self.change("scale", "3", "--json")
        self.assertEqual((ended.code, ended.out, self.cluster.told), (1, "", []))
        self.assertIn("requiredClusterSize: 3", ended.err)

    async def answer(self, answer: str, *arguments: str) -> str:
        """What a person reads who is asked, on a terminal of their own."""
        person = Person(answer.encode())
        reactor.spawnProcess(
            person,
            sys.executable,
            [sys.executable, "-m", "e2d", *arguments, "--socket", self.socket],
            env={**os.environ, "PYTHONPATH": ROOT, "TERM": "dumb"},
            usePTY=True,
        )
        return (await person.ended).decode()

    async def test_scale_down(self) -> None:
        """A person is told who goes before the question, and that is who goes."""
        self.cluster.members = ("n1", "n2", "n3")
        read = await self.answer("y\n", "scale", "1", "--remove", "n1")
        self.assertIn("n1 (1), n3 (3)", read)
        self.assertIn("1 member? [y/N]", read)
        self.assertEqual(self.cluster.told, [("scale", 1, f"uid {os.geteuid()}")])
        self.assertEqual(self.cluster.chosen, ("1", "3"))

    async def test_scale_not_wanted(self) -> None:
        """Who says no, or Ctrl-C, changes nothing."""
        self.cluster.members = ("n1", "n2", "n3")
        for answer in ("n\n", "\x03"):
            self.assertIn("Aborted!", await self.answer(answer, "scale", "1"))
        self.assertEqual(self.cluster.told, [])

    async def test_no_such_member(self) -> None:
        """What the cluster refuses is a failure, in one line."""
        ended = await self.change("member", "remove", "n9")
        self.assertEqual(
            (ended.code, ended.out, ended.err),
            (1, "", "Error: no member is called n9: see `e2d status`\n"),
        )

    async def test_change_without_a_daemon(self) -> None:
        """Exit code 3, as everywhere."""
        await self.service.stopService()
        for arguments in (("member", "remove", "n2"), ("scale", "3")):
            ended = await self.change(*arguments)
            self.assertEqual((ended.code, ended.out), (3, ""))
            self.assertIn(self.socket, ended.err)

    async def test_gone(self) -> None:
        """Without a daemon: exit code 3, and the socket that was tried."""
        await self.service.stopService()
        self.assertFalse(os.path.exists(self.socket))
        ended = await self.ask("status")
        self.assertEqual(ended.code, 3)
        self.assertIn(f"({self.socket}: no such file or directory)", ended.err)
        self.assertNotIn("--socket", ended.err)

    async def test_stale(self) -> None:
        """A socket left behind by a killed daemon is replaced by the next one."""
        await self.service.stopService()
        process_ends = "import socket,sys;socket.socket(1).bind(sys.argv[1])"
        await getProcessOutputAndValue(
            sys.executable, ["-c", process_ends, self.socket]
        )
        ended = await self.ask("status")
        self.assertEqual(ended.code, 3)
        self.assertIn(f"({self.socket}: connection refused)", ended.err)
        self.service.startService()
        ended = await self.ask("status")
        self.assertEqual(ended.code, 0)

    async def test_silent_crowd(self) -> None:
        """Many who connect and say nothing keep nobody out."""
        for _ in range(100):
            silent = socket.socket(socket.AF_UNIX)
            self.addCleanup(silent.close)
            silent.connect(self.socket)
            # Accepted one by one: more than fifty may not wait.
            await deferLater(reactor, 0)
        ended = await self.ask("status")
        self.assertEqual((ended.code, ended.err), (0, ""))

    async def test_mode(self) -> None:
        """Only its owner can connect to the socket."""
        self.assertEqual(os.stat(self.socket).st_mode & 0o777, 0o600)

    async def test_port_taken(self) -> None:
        """A taken port says which key to change, and takes nothing from the socket."""
        port = self.service.http_address.port
        assert port is not None
        self.socket = str(self.directory / "second.sock")
        second = self.make_service(port=port)
        second.startService()
        self.addCleanup(second.stopService)
        self.assertEqual(
            tuple(map(str, second.warnings)),
            (
                f"api.addr 127.0.0.1:{port}: in use already, perhaps by another e2d;"
                " set api.addr to a free address of this host; trying again every 5 s",
            ),
        )
        ended = await self.ask("status")
        self.assertEqual(ended.code, 0, ended.err)

    async def test_light(self) -> None:
        """Help and version do not load Twisted's reactor, HTTP or YAML."""
        heavy = ("twisted.internet", "treq", "yaml", "e2d.interfaces")
        script = (
            "import sys, e2d.cli.program as p\n"
            "for a in (['--help'], ['version']):\n"
            "    p.program(a, standalone_mode=False)\n"
            f"print([m for m in {heavy!r} if m in sys.modules])\n"
        )
        out, err, code = await getProcessOutputAndValue(
            sys.executable, ["-c", script], env={**os.environ, "PYTHONPATH": ROOT}
        )
        self.assertEqual(code, 0, err)
        self.assertEqual(out.decode().splitlines()[-1], "[]")

    async def test_light_questions(self) -> None:
        """A command that only reads loads few packages, and none of the decisions."""
        path, report = self.directory / "e2d.yaml", self.daemon.current
        path.write_text(FULL_FILE)
        self.daemon.current = evolve(report, node=evolve(report.node, config=str(path)))
        for command in (
            "status --socket e2d.sock",
            "status -c e2d.yaml",
            "why --json -c e2d.yaml",
            "endpoints -c e2d.yaml",
        ):
            _out, err, code = await getProcessOutputAndValue(
                sys.executable,
                ["-c", LIST_MODULES, *command.split()],
                env={**os.environ, "PYTHONPATH": ROOT},
                path=str(self.directory),
            )
            self.assertEqual(code, 0, err)
            modules = set(err.decode().split())
            packages = {e.partition(".")[0] for e in modules} - sys.stdlib_module_names
            self.assertEqual(packages - QUESTION_PACKAGES, set(), command)
            self.assertIn("e2d.status.document", modules)
            self.assertNotIn("e2d.cluster.observation", modules)
            self.assertNotIn("e2d.model.bootstrap", modules)
