"""Threads and processes that use e2db beside a test, and etcds that it may end."""

from __future__ import annotations

import subprocess
import sys
import threading
from concurrent.futures import Future
from textwrap import dedent

from e2d import e2db
from tests.harness.children import dying_with_parent
from tests.harness.e2db.databases import PATIENCE, QUICK, DatabaseTestCase, RawEtcd
from tests.harness.etcd.etcds import EtcdLine, Etcds
from tests.harness.watching import until
from tests.packaging.tree import ROOT

LONG_TTL = 10 * PATIENCE
"""A key with this time to live that vanishes in a test has not expired."""

_PROLOGUE = """
import os, signal, sys
from dataclasses import dataclass
from typing import Annotated
from e2d import e2db

@dataclass
class Note:
    id: Annotated[int, e2db.PrimaryKey()]

where = dict(endpoints=sys.argv[1], namespace=sys.argv[2], timeout=int(sys.argv[3]))
"""


def in_thread(function, /, *args, **kwargs) -> Future:
    """Call a function in a thread that a failed test need not wait for."""
    future: Future = Future()

    def run() -> None:
        try:
            future.set_result(function(*args, **kwargs))
        except Exception as error:  # noqa: BLE001 - the test gets it
            future.set_exception(error)

    threading.Thread(target=run, daemon=True).start()
    return future


class ConcurrentTestCase(DatabaseTestCase):
    """Has other users of its namespace."""

    def setUp(self) -> None:
        """Note the threads of earlier tests."""
        super().setUp()
        self._threads = set(threading.enumerate())

    def threads(self, name=("e2db-lease", "e2db-watch")) -> list[threading.Thread]:
        """The threads of some names that began in this test, and still run."""
        new = set(threading.enumerate()) - self._threads
        return [each for each in new if each.name.startswith(name)]

    def contenders(self) -> int:
        """How many hold a lock or wait for one."""
        return len(self.etcd.items(self.prefix + b"locks/"))

    def wait_for_contenders(self, count: int) -> None:
        """Wait until there are so many."""
        until(f"{count} contenders", lambda: self.contenders() == count, PATIENCE)

    def start(self, *command: str) -> subprocess.Popen[str]:
        """A process that ends with the test. Its errors are part of its output."""
        process = subprocess.Popen(
            dying_with_parent(command),
            cwd=ROOT,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )
        self.addCleanup(process.__exit__, None, None, None)
        self.addCleanup(process.kill)
        return process

    def program(self, source: str) -> subprocess.Popen[str]:
        """Start Python, with ``where`` as the arguments of ``connect()``."""
        # Debian 13's protobuf warns when it is imported.
        warnings = (
            "-Werror",
            "-Wignore:Type google.protobuf",
            "-Wignore:::google.protobuf.internal.well_known_types",
        )
        python = (sys.executable, "-u", *warnings, "-c", _PROLOGUE + dedent(source))
        return self.start(*python, self.etcd.endpoint, self.namespace, str(PATIENCE))

    def assert_ends(self, process: subprocess.Popen[str], output: str) -> None:
        """At the end of its input a process prints this, and exits with 0."""
        printed, _ = process.communicate(timeout=PATIENCE)
        self.assertEqual((output, 0), (printed, process.returncode))

    def own_etcd(self, line: EtcdLine, flags=None) -> RawEtcd:
        """A member for this test alone. Sets ``etcd``."""
        etcds = Etcds(line, settings={**QUICK, **(flags or {})})
        self.addCleanup(etcds.close)
        etcds.found(1)
        self.etcd = RawEtcd(etcds)
        return self.etcd

    def connect_to(self, endpoints, **options) -> e2db.Database:
        """A connection to any etcd."""
        options = {"namespace": self.namespace, "timeout": PATIENCE, **options}
        db = e2db.connect(endpoints, **options)
        self.addCleanup(db.close)
        return db
