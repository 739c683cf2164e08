"""The temporary etcd of ``e2d.e2db.testing``, as a program's tests use it."""

from __future__ import annotations

import contextlib
import os
import signal
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Annotated
from unittest import mock

from e2d import e2db
from e2d.e2db import testing
from e2d.e2db.testing import temporary_etcd
from tests.docs.pages import blocks
from tests.harness.cases import SynchronousTestCase
from tests.harness.e2db.databases import PATIENCE
from tests.harness.etcd.lines import on_each_line, on_newest_line
from tests.harness.ports import free_ports
from tests.harness.watching import until
from tests.options import long
from tests.packaging.tree import ROOT

WAITING = """
import sys
from e2d.e2db.testing import temporary_etcd
with temporary_etcd(sys.argv[1]):
    print("serves", flush=True)
    sys.stdin.read()
"""


@dataclass
class Note:
    """A row that can be large."""

    id: Annotated[int, e2db.PrimaryKey]
    text: str


class Case(SynchronousTestCase):
    """Has a folder of its own, and in it ``tmp`` for temporary files."""

    def setUp(self) -> None:
        """Hide the machine's etcd and package."""
        self.folder = Path(self.enterContext(TemporaryDirectory()))
        self.tmp = self.folder / "tmp"
        self.tmp.mkdir()
        self.patch(testing, "gettempdir", lambda: str(self.tmp))
        self.patch(testing, "_PACKAGE_BIN", str(self.folder))
        self.set_variables(
            TMPDIR=str(self.tmp), PATH=str(self.folder), PYTHONPATH=str(ROOT)
        )

    def set_variables(self, **variables: str) -> None:
        """Change the environment for this test."""
        self.enterContext(mock.patch.dict(os.environ, variables))

    def script(self, name: str, text: str) -> Path:
        """Write a shell script."""
        path = self.folder / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(f"#!/bin/sh\n{text}\n")
        path.chmod(0o755)
        return path

    def processes(self) -> list[int]:
        """The processes whose arguments name ``tmp``."""
        found = []
        for path in Path("/proc").glob("[0-9]*/cmdline"):
            with contextlib.suppress(OSError):
                if bytes(self.tmp) in path.read_bytes():
                    found.append(int(path.parent.name))
        return found

    def assert_nothing_left(self) -> None:
        """Wait until no file and no process remains."""
        until("all is gone", lambda: not (self.processes() or any(self.tmp.iterdir())))

    def refusal(self, kind: type[e2db.Error], *arguments, **options) -> str:
        """The one line with which a start fails."""
        manager = temporary_etcd(*arguments, **options)
        message = str(self.assertRaises(kind, self.enterContext, manager))
        self.assertNotIn("\n", message)
        self.assert_nothing_left()
        return message

    def python(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        """Run Python in the folder."""
        return subprocess.run(
            [sys.executable, *arguments],
            cwd=self.folder,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=PATIENCE,
            check=False,
        )

    def write_page(self) -> None:
        """Make a project of the manual's examples."""
        first, conftest, *tests = blocks("e2db/testing", "python")
        (self.folder / "conftest.py").write_text(conftest)
        (self.folder / "test_page.py").write_text("\n".join([first, *tests]))


def visit(endpoint: str) -> int:
    """Count a visit."""
    with e2db.connect(endpoint, timeout=PATIENCE) as db:
        return db.counter("visits").add()


def listeners(pid: int) -> set[str]:
    """The hosts on which a process listens for TCP, as the kernel writes them."""
    own = set()
    for each in Path(f"/proc/{pid}/fd").iterdir():
        with contextlib.suppress(FileNotFoundError):
            own.add(each.readlink().name)
    rows = (
        line.split()
        for table in Path("/proc/self/net").glob("tcp*")
        for line in table.read_text().splitlines()[1:]
    )
    return {
        row[1].partition(":")[0]
        for row in rows
        if row[3] == "0A" and f"socket:[{row[9]}]" in own
    }


@on_each_line
class LineTests(Case):
    """What depends on etcd's flags and log."""

    def test_two_at_once(self, line) -> None:
        """Each is empty and on loopback, whatever etcd's variables say."""
        port, peer_port = free_ports(2)
        config = self.folder / "etcd.yaml"
        config.write_text(
            f"data-dir: {self.folder}/data\n"
            f"listen-client-urls: http://127.0.0.1:{port}\n"
            f"advertise-client-urls: http://127.0.0.1:{port}\n"
            f"listen-peer-urls: http://127.0.0.1:{peer_port}\n"
        )
        self.set_variables(
            ETCD_CONFIG_FILE=str(config),
            ETCD_WAL_DIR=f"{self.folder}/wal",
            ETCDCTL_ENDPOINTS=f"127.0.0.1:{port}",
        )
        etcd = line.binary("etcd")
        with temporary_etcd(etcd) as one, temporary_etcd(etcd) as other:
            self.assertEqual([1, 2, 1], [visit(one), visit(one), visit(other)])
            hosts = set().union(*map(listeners, self.processes()))
            self.assertEqual({"0100007F"}, hosts)
        self.assertEqual({config, self.tmp}, set(self.folder.rglob("*")))
        self.assert_nothing_left()


@on_newest_line
class PageTests(Case):
    """The examples of the manual."""

    def test_pytest(self, line) -> None:
        """They pass under pytest without a warning, each on an empty etcd."""
        self.write_page()
        self.set_variables(PATH=str(line.directory))
        done = self.python(
            "-m", "pytest", "-q", "--keep-duplicates", *2 * ["test_page.py"]
        )
        self.assertRegex(done.stdout, r"\n6 passed in ")
        self.assert_nothing_left()

    @long
    def test_without_pytest(self, line) -> None:
        """The classes pass under trial, where pytest cannot be imported."""
        self.write_page()
        self.set_variables(PATH=str(line.directory))
        (self.folder / "pytest.py").write_text("raise ModuleNotFoundError")
        done = self.python("-m", "twisted.trial", "test_page")
        self.assertIn("PASSED (successes=2)", done.stdout)


@on_newest_line
class EndTests(Case):
    """Nothing is left behind."""

    def test_exception(self, line) -> None:
        """The exception is passed on, after the files are gone."""
        with self.assertRaises(KeyError), temporary_etcd(line.binary("etcd")):
            raise KeyError
        self.assertEqual([], list(self.tmp.iterdir()))
        self.assert_nothing_left()

    def test_killed(self, line) -> None:
        """The tests' whole process group is killed, and etcd has a wrapper."""
        wrapper = self.script("wrapper", f'{line.binary("etcd")} "$@"\nexit')
        self.end(wrapper, lambda pid: os.killpg(pid, signal.SIGKILL))

    @long
    def test_interrupted(self, line) -> None:
        """Ctrl-C."""
        self.end(line.binary("etcd"), lambda pid: os.killpg(pid, signal.SIGINT))

    @long
    def test_all_terminated(self, line) -> None:
        """Every process gets SIGTERM, as when systemd stops a service."""

        def terminate(pid: int) -> None:
            for each in (*self.processes(), pid):
                with contextlib.suppress(ProcessLookupError):
                    os.kill(each, signal.SIGTERM)

        self.end(line.binary("etcd"), terminate)

    def end(self, etcd, how) -> None:
        """Start a program with a temporary etcd, and end it."""
        with subprocess.Popen(
            [sys.executable, "-c", WAITING, etcd],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
            start_new_session=True,
        ) as program:
            self.assertEqual(b"serves\n", program.stdout.readline())
            self.assertTrue(self.processes() and any(self.tmp.iterdir()))
            how(program.pid)
            program.wait(PATIENCE)
        self.assert_nothing_left()


@on_newest_line
class LimitTests(Case):
    """A program for a cluster with raised limits."""

    def test_raised(self, line) -> None:
        """A transaction above both defaults is committed."""
        limits = {"max_txn_ops": 1000, "max_request_bytes": 4_000_000}
        endpoint = self.enterContext(temporary_etcd(line.binary("etcd"), **limits))
        with e2db.connect(endpoint, timeout=PATIENCE, **limits) as db:
            notes = db.table(Note)
            with db.transaction() as tx:
                for number in range(1, 201):
                    tx.table(notes).insert(Note(number, "x" * 10_000))
            self.assertEqual(200, notes.count())

    def test_wrong(self, line) -> None:
        """Etcd's own reason is shown."""
        message = self.refusal(e2db.Unavailable, line.binary("etcd"), max_txn_ops=-1)
        self.assertIn("max-txn-ops", message)


class FindingTests(Case):
    """Which etcd runs. These ones only say their name."""

    def test_order(self) -> None:
        """The argument, PATH, and the package's newest."""
        (self.folder / "bin").mkdir()
        self.set_variables(PATH=f"{self.folder}/bin")
        for name in ("3.5", "3.7"):
            self.script(f"current/runtime/libexec/e2d/etcd/{name}/etcd", f"echo {name}")
        self.assertIn("start: 3.7", self.refusal(e2db.Unavailable))
        self.script("bin/etcd", "echo on PATH")
        self.assertIn("start: on PATH", self.refusal(e2db.Unavailable))
        given = self.script("a b/etcd", "echo given")
        self.assertIn("start: given", self.refusal(e2db.Unavailable, given))

    def test_missing(self) -> None:
        """One line says what to do."""
        self.assertIn("install", self.refusal(e2db.UsageError))
        self.assertIn("etcd-3.5", self.refusal(e2db.UsageError, "etcd-3.5"))

    def test_hanging(self) -> None:
        """An etcd that never serves is ended."""
        self.patch(testing, "_START_SECONDS", 0.05)
        hanging = self.script("etcd", "sleep 600")
        self.assertIn("within", self.refusal(e2db.Unavailable, hanging))

    @long
    def test_fixture_fails(self) -> None:
        """The fixture shows the reason without a traceback, and does not skip."""
        self.script("etcd", "echo broken")
        (self.folder / "test_it.py").write_text(
            "from e2d.e2db.testing import etcd_endpoint\n"
            "def test_it(etcd_endpoint): pass"
        )
        done = self.python("-m", "pytest", "-q")
        self.assertRegex(done.stdout, r"_\n\S+ did not start: broken\n=")
        self.assertIn("1 error", done.stdout)
