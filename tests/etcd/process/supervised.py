"""A test case with a supervisor of fake processes."""

from __future__ import annotations

import json
import os
from collections.abc import Callable
from datetime import UTC, datetime
from random import Random

from twisted.internet.defer import Deferred, succeed
from twisted.trial.unittest import SynchronousTestCase

from e2d.etcd.data.record_store import RecordStore
from e2d.etcd.process.crashes import CrashHistory
from e2d.etcd.process.launcher import Launcher
from e2d.etcd.process.lifecycle import SupervisionLimits
from e2d.etcd.process.procfs import Processes
from e2d.etcd.process.supervisor import EtcdSupervisor
from e2d.interfaces import EtcdDenied, EtcdUnavailable
from e2d.model import ChildFailed, EtcdStatus, MemberID, Serving
from e2d.support.services import Backoff
from simulation.network.reactor import MemoryDaemonReactor, MemoryProcess
from tests.etcd.samples import START, endpoint, settings, status

DENIED = EtcdDenied("INVALID_ARGUMENT", "etcdserver: user name is empty")

VERSION = b"etcd Version: 3.5.26\nGit SHA: x\n"


class SupervisorTests(SynchronousTestCase):
    """Test cases with one supervisor and fake processes."""

    def setUp(self) -> None:
        """Given a supervisor whose etcd does not answer yet."""
        self.directory = os.path.abspath(self.mktemp())
        os.mkdir(self.directory, 0o700)
        self.proc = self.mktemp()
        os.mkdir(self.proc)
        self._write_proc("sys/kernel/random/boot_id", "b00t")
        self.binary = os.path.join(self.directory, "etcd")
        with open(self.binary, "w") as file:
            file.write("#!/bin/sh\n")
        os.chmod(self.binary, 0o700)
        self.reactor = MemoryDaemonReactor()
        self.answer: EtcdStatus | EtcdDenied | None = None
        self.probes = 0
        self.expected: MemberID | None = None
        self.ids = iter(f"{number:016x}" for number in range(1, 99))
        self.settings = settings(
            binary=self.binary,
            data_dir=self.directory,
            client=endpoint("127.0.0.1", 0),
            peer=endpoint("127.0.0.2", 0),
        )
        self.supervisor = self._supervisor()
        self.seen: list[type] = []
        self.supervisor.subscribe(
            lambda: self.seen.append(type(self.supervisor.state()))
        )

    def _supervisor(self) -> EtcdSupervisor:
        self.crashes = CrashHistory(
            lambda: datetime.fromtimestamp(self.reactor.seconds(), UTC),
            lambda: "; the memory limit is 64 MiB",
            Processes(self.proc).boot_id,
        )
        launcher = Launcher(
            self.reactor,
            RecordStore(os.path.join(self.directory, "e2d"), self._now),
            self._now,
            self.settings,
            environment={"PATH": "/usr/bin:/bin"},
            make_id=lambda: next(self.ids),
            crash_history=self.crashes,
            processes=Processes(self.proc),
        )
        return EtcdSupervisor(
            self.reactor,
            self._probe,
            self._now,
            launcher,
            random=Random(1),
            expected_member=lambda: self.expected,
            backoff=Backoff(initial=1.0, maximum=30.0, jitter=0.0),
            limits=SupervisionLimits(health_check_seconds=10.0, maximum_failures=3),
        )

    def _now[T](self, function: Callable[[], T]) -> Deferred[T]:
        return succeed(None).addCallback(lambda _: function())

    async def _probe(self) -> EtcdStatus:
        self.probes += 1
        if self.answer is None:
            raise EtcdUnavailable("127.0.0.1:2379", "connection refused")
        if isinstance(self.answer, EtcdDenied):
            raise self.answer
        return self.answer

    def _write_proc(self, path: str, content: str) -> None:
        path = os.path.join(self.proc, path)
        os.makedirs(os.path.dirname(path), exist_ok=True)
        with open(path, "w") as file:
            file.write(content)

    def _runs(self, pid: int, started: int, **environment: str) -> None:
        zeros = " ".join(["0"] * 18)
        self._write_proc(f"{pid}/stat", f"{pid} (etcd) S {zeros} {started} 0\n")
        self._write_proc(f"{pid}/comm", "etcd\n")
        self._write_proc(f"{pid}/cmdline", f"etcd\0--data-dir={self.directory}\0")
        variables = "".join(f"{name}={each}\0" for name, each in environment.items())
        self._write_proc(f"{pid}/environ", variables)
        root = os.path.join(self.proc, str(pid), "root")
        if not os.path.lexists(root):
            os.symlink("/", root)

    def _start(self, version: bytes | None = VERSION) -> Deferred[None]:
        starting = Deferred.fromCoroutine(self.supervisor.start(START))
        if version is not None:
            self.reactor.processes[-1].prints(version)
        return starting

    def _started(self) -> MemoryProcess:
        known = any("--version" in each.command for each in self.reactor.processes)
        self.successResultOf(self._start(None if known else VERSION))
        return self.reactor.processes[-1]

    def _serving(self) -> MemoryProcess:
        self.answer = status()
        etcd = self._started()
        self.reactor.advance(0)
        self.assertIsInstance(self.supervisor.state(), Serving)
        return etcd

    def _stop(self) -> Deferred[None]:
        return Deferred.fromCoroutine(self.supervisor.stop())

    def _record(self) -> dict[str, object] | None:
        path = os.path.join(self.directory, "e2d", "launch.json")
        if not os.path.exists(path):
            return None
        with open(path) as file:
            return json.load(file)

    def _failed(self) -> ChildFailed:
        state = self.supervisor.state()
        self.assertIsInstance(state, ChildFailed)
        return state
