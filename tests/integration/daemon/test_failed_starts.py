"""A start that fails looks the same under ``e2d run`` and under twistd."""

from __future__ import annotations

import contextlib
import os
import signal
import socket
from collections.abc import Callable, Sequence
from contextlib import ExitStack

from attrs import frozen

from e2d.etcd.data.lock import DataDirectoryLock
from tests.harness.etcd.lines import newest
from tests.harness.nodes.daemon import E2D, TWISTD, Daemon, DaemonTestCase, Outcome
from tests.harness.watching import arguments_of, until
from tests.options import long

_TWISTD = TWISTD[: TWISTD.index("-n")]

Fault = Callable[[Daemon, ExitStack], object]


def locked(daemon: Daemon, stack: ExitStack) -> None:
    """Another process has the data directory."""
    lock = DataDirectoryLock(str(daemon.data))
    lock.acquire()
    stack.callback(lock.release)


def holding(name: str) -> Fault:
    """The data directory has this directory."""
    return lambda daemon, _stack: (daemon.data / name).mkdir(parents=True)


def below_a_file(daemon: Daemon, _stack: ExitStack) -> None:
    """The data directory cannot be made."""
    daemon.configure(dataDir=str(daemon.config / "data"))


def configured(**keys: object) -> Fault:
    """The configuration has these keys."""
    return lambda daemon, _stack: daemon.configure(**keys)


def without_file(daemon: Daemon, _stack: ExitStack) -> None:
    """The configuration does not exist."""
    daemon.config.unlink()


def bad_certificates(daemon: Daemon, _stack: ExitStack) -> None:
    """The CA's files have something else in them."""
    (path := daemon.root / "ca.pem").write_text("not a certificate")
    pair = {"cert": str(path), "key": str(path)}
    uses = ("client",) if "kind: Backup" in daemon.config.read_text() else _USES
    daemon.configure(caCert=str(path), certs={use: dict(pair) for use in uses})


_USES = ("server", "peer", "client")


def taken(port: str) -> Fault:
    """Another program listens on this port of the daemon."""
    return lambda daemon, stack: stack.enter_context(
        socket.create_server(("127.0.0.1", getattr(daemon, port)))
    )


@frozen
class Row:
    """
    A fault, and a word of the message about it.

    :param code: the exit code; None if the daemon stays, and logs what it waits for.
    """

    fault: Fault
    code: int | None
    word: str


BOTH = {
    "locked": Row(locked, 1, "another e2d"),
    "unmakeable": Row(below_a_file, 1, "data directory"),
    "foreign": Row(holding("base"), 1, "another program"),
    "misspelt": Row(configured(dataDirr="x"), 2, "did you mean"),
    "no_file": Row(without_file, 2, "no such file"),
    "certificates": Row(bad_certificates, None, "ca.pem"),
    "api_port": Row(taken("api"), None, "in use"),
}
NODE = BOTH | {
    "client_port": Row(taken("client"), None, "in use"),
    "no_etcd": Row(configured(etcd={"binary": "/nowhere/etcd"}), None, "/nowhere/etcd"),
}
AGENT = BOTH | {"data_of_etcd": Row(holding("member"), 2, "its own directory")}
SHORT = {"test_node_locked", "test_agent_data_of_etcd"}


def processes(daemon: Daemon) -> list[int]:
    """The processes whose arguments name a file of this daemon."""
    pids = map(int, filter(str.isdigit, os.listdir("/proc")))
    return [pid for pid in pids if f"{daemon.root}/" in " ".join(arguments_of(pid))]


def kill(daemon: Daemon) -> None:
    """End what a failed test has left in the background."""
    for pid in processes(daemon):
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)


class StartCase(DaemonTestCase):
    """Starts daemons that cannot work."""

    def prepared(self, kind: str, fault: Fault) -> Daemon:
        """A node or an agent with a fault."""
        daemon = self.daemon(newest(), unsafeNoFsync=None)
        self.addCleanup(kill, daemon)
        if kind == "agent":
            (store := daemon.root / "store").mkdir()
            snapshot = {"file": f"file://{store}/"}
            daemon.configure(kind="BackupAgent", peerAddr=None, snapshot=snapshot)
        stack = ExitStack()
        self.addCleanup(stack.close)
        fault(daemon, stack)
        return daemon

    def ended(self, daemon: Daemon, *command: str) -> Outcome:
        """Run a command that must leave no process and no pid file."""
        outcome = daemon.run(*command, "-c", str(daemon.config))
        self.assertEqual(processes(daemon), [])
        self.assertFalse((daemon.root / "twistd.pid").exists())
        return outcome

    def assert_line(self, outcome: Outcome, code: int, word: str) -> None:
        """The command has printed one line, which has the word."""
        self.assertEqual((outcome.code, outcome.out), (code, ""), outcome.err)
        self.assertRegex(outcome.err, rf"\Ae2d: .*{word}.*\n\Z")


class ComparisonTests(StartCase):
    """One test for each row of the tables."""

    def compare(self, kind: str, row: Row) -> None:
        """Each way to start ends as ``e2d run`` does."""
        daemon = self.prepared(kind, row.fault)
        if row.code is None:
            self.stays(daemon, (*E2D, "run"), row.word)
            self.stays(daemon, TWISTD, row.word)
            self.stays_in_background(daemon, row.word)
            return
        expected = self.ended(daemon, *E2D, "run")
        self.assert_line(expected, row.code, row.word)
        self.assertEqual(self.ended(daemon, *_TWISTD, "-n", "e2d"), expected)
        self.assertEqual(self.ended(daemon, *_TWISTD, "e2d"), expected)

    def stays(self, daemon: Daemon, program: Sequence[str], word: str) -> None:
        """The daemon logs the fault, and stops cleanly."""
        daemon.start(program=program)
        until(word, lambda: word in daemon.log() or not daemon.alive)
        self.assertEqual(daemon.stop(), 0, daemon.log())
        self.assertNotRegex(daemon.log(), r"debug\]|Traceback")

    def stays_in_background(self, daemon: Daemon, word: str) -> None:
        """The command returns, and the daemon does the same."""
        started = daemon.run(*_TWISTD, "e2d", "-c", str(daemon.config))
        self.assertEqual(started, Outcome(code=0, out="", err=""))
        log, pid_file = daemon.root / "twistd.log", daemon.root / "twistd.pid"
        until(word, lambda: word in log.read_text())
        os.kill(int(pid_file.read_text()), signal.SIGTERM)
        until("it is gone", lambda: not processes(daemon))
        self.assertFalse(pid_file.exists())
        self.assertNotRegex(log.read_text(), r"debug\]|Traceback")


def _add_test(kind: str, name: str, row: Row) -> None:
    def test(self: ComparisonTests) -> None:
        self.compare(kind, row)

    test.__name__ = name = f"test_{kind}_{name}"
    setattr(ComparisonTests, name, test if name in SHORT else long(test))


for _kind, _table in (("node", NODE), ("agent", AGENT)):
    for _name, _row in _table.items():
        _add_test(_kind, _name, _row)


TAC = """
from twisted.application.service import Application
from e2d.tap import makeService

application = Application("own")
makeService(dict(config="{config}")).setServiceParent(application)
"""

LAST_SERVICE_FAILS = """
from e2d.api.service import ApiService
from e2d.interfaces import DataDirectoryError

def fail(_self):
    raise {error}("late")

ApiService.startService = fail
"""


@long
class TwistdTests(StartCase):
    """Failures that twistd's own options bring, and those after a partial start."""

    def test_partial_start(self) -> None:
        """The threads that have started keep neither the command nor the daemon."""
        daemon = self.prepared("node", configured())
        python, option, code = _TWISTD
        for error, word in (("DataDirectoryError", "late"), ("KeyError", "twistd.log")):
            failing = LAST_SERVICE_FAILS.format(error=error) + code
            self.assert_line(
                self.ended(daemon, python, option, failing, "e2d"), 1, word
            )
        self.assertIn("KeyError", (daemon.root / "twistd.log").read_text())

    def test_log_file(self) -> None:
        """A log that cannot be written is named."""
        daemon = self.prepared("node", configured())
        for path in ("missing/e2d.log", "."):
            outcome = self.ended(daemon, *_TWISTD, f"--logfile={path}", "e2d")
            self.assert_line(outcome, 1, "--logfile")

    def test_foreground_with_log_file(self) -> None:
        """The line is still on standard error."""
        daemon = self.prepared("node", locked)
        outcome = self.ended(daemon, *_TWISTD, "-n", "--logfile=e2d.log", "e2d")
        self.assert_line(outcome, 1, "another e2d")

    def test_pid_file(self) -> None:
        """A pid file that cannot be written is named."""
        daemon = self.prepared("node", configured())
        for mode in ((), ("-n",)):
            outcome = self.ended(daemon, *_TWISTD, *mode, "--pidfile=no/pid", "e2d")
            self.assert_line(outcome, 1, "--pidfile")

    def test_working_directory(self) -> None:
        """A directory that twistd cannot enter is named."""
        daemon = self.prepared("node", configured())
        for mode in ((), ("-n",)):
            outcome = self.ended(daemon, *_TWISTD, *mode, "--rundir=missing", "e2d")
            self.assert_line(outcome, 1, "--rundir")

    def test_other_user(self) -> None:
        """The directory is tried as the user of ``--uid``; root's pid file goes."""
        if os.geteuid():
            self.skipTest("takes root")
        daemon = self.prepared("node", configured())
        outcome = self.ended(daemon, *_TWISTD, "--uid=nobody", "e2d")
        self.assert_line(outcome, 1, "data directory")
        self.assertFalse(daemon.data.exists())

    def test_not_root(self) -> None:
        """If twistd gives up before it starts e2d, only its log can say why."""
        daemon = self.prepared("node", configured())
        powerless = () if os.geteuid() else ("setpriv", "--bounding-set=-setuid")
        outcome = self.ended(daemon, *powerless, *_TWISTD, "--uid=nobody", "e2d")
        self.assert_line(outcome, 1, "twistd.log")
        self.assertIn("failed to set", (daemon.root / "twistd.log").read_text())

    def test_tac_file(self) -> None:
        """The failure is reported by twistd itself."""
        daemon = self.prepared("node", locked)
        (tac := daemon.root / "own.tac").write_text(TAC.format(config=daemon.config))
        self.assertEqual(daemon.run(*_TWISTD, "-y", str(tac)).code, 1)
        self.assertIn("another e2d", (daemon.root / "twistd.log").read_text())
        self.assertFalse((daemon.root / "twistd.pid").exists())
        until("it is gone", lambda: not processes(daemon))
