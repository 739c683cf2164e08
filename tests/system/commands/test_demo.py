"""``make demo`` on a terminal, and the commands that it prints."""

from __future__ import annotations

import contextlib
import json
import os
import re
import signal
import socket
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from tests.harness.cases import SynchronousTestCase
from tests.harness.nodes.clusters import FORMING
from tests.harness.nodes.warnings import own_warnings
from tests.harness.watching import PATIENCE, get, is_running, processes_of, until
from tests.options import long, scaled
from tests.packaging.tree import ROOT

CTRL_C = b"\x03"


class Demo:
    """
    ``make demo``, in this environment and on a terminal of its own.

    :ivar temporary: its ``TMPDIR``. A shell needs that name quoted.
    """

    def __init__(self, test: SynchronousTestCase) -> None:
        self.temporary = Path(test.enterContext(TemporaryDirectory(prefix="e2d&")))
        primary, secondary = os.openpty()
        os.set_blocking(primary, False)
        self.terminal = test.enterContext(os.fdopen(primary, "r+b", buffering=0))
        self._screen = b""
        installed = f"--assume-old={sys.prefix}/.installed-run"
        self.make = subprocess.Popen(
            ["setsid", "--ctty", "make", installed, f"VENV={sys.prefix}", "demo"],
            cwd=ROOT,
            env={"PATH": os.environ["PATH"], "TMPDIR": str(self.temporary)},
            stdin=secondary,
            stdout=secondary,
            stderr=secondary,
        )
        os.close(secondary)
        test.addCleanup(self._kill)

    def screen(self) -> str:
        """All that it has printed."""
        with contextlib.suppress(OSError, ValueError):
            self._screen += self.terminal.read(65536) or b""
        return self._screen.decode().replace("\r", "")

    def await_text(self, text: str) -> str:
        """The screen, when it has this text."""
        self._await(f"the demo says {text!r}", lambda: text in self.screen())
        return self.screen()

    def await_etcd(self) -> None:
        """Until an etcd has started."""
        self._await("etcd runs", lambda: any(self.temporary.glob("*/*/member")))

    def status(self) -> dict[str, Any]:
        """That of the node whose page it names."""
        (port,) = re.findall(r"http://127\.0\.0\.1:(\d+)/", self.screen())
        return json.loads(get(int(port), "/status")[1])

    def standings(self) -> list[str]:
        """Those of the members, sorted."""
        members = self.status()["cluster"]["members"] or ()
        return sorted(str(each["standing"]) for each in members)

    def await_nothing_left(self) -> None:
        """Until it has ended with all its processes and files."""
        self.make.wait(PATIENCE)
        until("the files are gone", lambda: not any(self.temporary.iterdir()))
        assert processes_of(self.temporary) == []

    def _await(self, what: str, condition: Callable[[], bool]) -> None:
        until(what, lambda: self.make.poll() is not None or condition(), 2 * FORMING)
        assert self.make.poll() is None, self.screen()

    def _kill(self) -> None:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.make.pid, signal.SIGKILL)
        for pid in processes_of(self.temporary):
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        self.make.wait()


def paste(line: str) -> str:
    """Run a line in a shell that knows nothing of the demo, and answer yes."""
    primary, secondary = os.openpty()
    with os.fdopen(primary, "wb", buffering=0) as keyboard, os.fdopen(secondary) as tty:
        keyboard.write(b"y\n")
        done = subprocess.run(
            ["sh", "-c", line],
            cwd="/",
            env={"PATH": os.defpath},
            stdin=tty,
            capture_output=True,
            text=True,
            timeout=PATIENCE,
            check=False,
        )
    assert done.returncode == 0, done
    return done.stdout


class DemoTests(SynchronousTestCase):
    """``scripts/demo``."""

    @long
    def test_instructions(self) -> None:
        """Each printed command does what the text says, and Ctrl-C ends it all."""
        demo = Demo(self)
        screen = demo.await_text("Ctrl-C ends")
        _, kill, delete, restore, *_slow = re.findall(r"(?m)^    (\S.*)", screen)
        until(
            "a drill passes",
            lambda: demo.status()["snapshots"]["drill"]["verified"],
            FORMING,
        )
        warnings = own_warnings(demo.status())
        self.assertEqual([each for each in warnings if "known bugs" not in each], [])
        self.assertEqual(bool(warnings), "known bugs" in screen)
        revision = demo.status()["cluster"]["member"]["revision"]

        (file,) = demo.temporary.glob("*/db3.pids")
        e2d, etcd = map(int, file.read_text().split())
        paste(kill)
        until("both are dead", lambda: not (is_running(e2d) or is_running(etcd)))
        until("it is missed", lambda: demo.standings().count("well") == 2)
        until(
            "the page says what becomes of it",
            lambda: "no spare node" in str(demo.status()["cluster"]["members"]),
        )
        self.assertEqual(paste(delete), "40\n")
        self.assertIn("put back 40 keys", paste(restore))
        demo.await_text("db3 is starting again")
        until("it is back", lambda: demo.standings() == ["well"] * 3, FORMING)
        self.assertGreater(
            demo.status()["cluster"]["member"]["revision"], revision + 10
        )

        demo.terminal.write(CTRL_C)
        demo.await_nothing_left()

    @long
    def test_slow_disk(self) -> None:
        """The printed command leads to a warning on another node."""
        demo = Demo(self)
        found = re.search(r"(?m)^    (.*strace .*)", demo.await_text("Ctrl-C ends"))
        if found is None:
            self.skipTest("strace is missing, or may not attach")
        strace = self.enterContext(subprocess.Popen(["sh", "-c", f"exec {found[1]}"]))
        self.addCleanup(strace.terminate)
        until(
            "db1 warns",
            lambda: "disk of db2 is slow" in str(demo.status()["warning_details"]),
            scaled(180),
        )

    def test_interrupted_start(self) -> None:
        """Ctrl-C before the cluster serves leaves nothing."""
        demo = Demo(self)
        demo.await_etcd()
        demo.terminal.write(CTRL_C)
        demo.await_nothing_left()
        self.assertNotIn("Traceback", demo.screen())

    @long
    def test_closed_terminal(self) -> None:
        """Closing the terminal leaves nothing."""
        demo = Demo(self)
        demo.await_etcd()
        demo.terminal.close()
        demo.await_nothing_left()

    @long
    def test_port_in_use(self) -> None:
        """It takes other ports if one is in use. SIGTERM leaves nothing."""
        with contextlib.suppress(OSError):  # Then it is in use already.
            self.enterContext(socket.create_server(("127.0.0.1", 18022)))
        demo = Demo(self)
        self.assertNotIn("127.0.0.1:180", demo.await_text("Ctrl-C ends"))
        demo.make.terminate()
        demo.await_nothing_left()
