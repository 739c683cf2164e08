"""Tests of `e2d.etcd.process.supervisor`: starts."""

from __future__ import annotations

import os
import signal

from attrs import evolve

from twisted.internet.defer import Deferred
from zope.interface.verify import verifyObject

from e2d.etcd.process import launcher
from e2d.interfaces import IEtcdServer
from e2d.model import ChildFailed, EtcdStatus, MemberID, ProblemKind, Serving, Starting
from tests.etcd.process.data_formats import ALONE, three
from tests.etcd.process.supervised import DENIED, VERSION, SupervisorTests
from tests.etcd.samples import START, status


class StartTests(SupervisorTests):
    """`EtcdSupervisor.start`."""

    def test_provides(self) -> None:
        """`EtcdSupervisor` provides `IEtcdServer`."""
        verifyObject(IEtcdServer, self.supervisor)

    def test_executed_in_a_session_of_its_own(self) -> None:
        """Etcd leads its own session, reads nothing, and writes to its log."""
        etcd = self._started()
        self.assertTrue(etcd.command[0].endswith("setsid"))
        self.assertEqual(etcd.command[1], self.binary)
        self.assertIn("--name=n1", etcd.command)
        self.assertEqual(sorted(etcd.descriptors), [0, 1, 2])
        self.assertEqual(etcd.descriptors[1], etcd.descriptors[2])
        self.assertEqual(etcd.environment["E2D_LAUNCH"], "0000000000000001")

    def test_on_record_before_it_runs(self) -> None:
        """
        The launch record is written before the start, and again with the pid after it.
        """
        starting = Deferred.fromCoroutine(self.supervisor.start(START))
        seen = []
        spawn = self.reactor.spawnProcess

        def spawn_and_look(*arguments: object, **named: object) -> object:
            seen.append(self._record())
            self._runs(4002, 777)
            return spawn(*arguments, **named)

        self.reactor.spawnProcess = spawn_and_look
        self.reactor.processes[-1].prints(VERSION)
        self.successResultOf(starting)
        self.assertEqual(seen[0]["launch_id"], "0000000000000001")
        self.assertIsNone(seen[0]["pid"])
        record = self._record()
        self.assertEqual((record["pid"], record["start_time"]), (4002, 777))
        self.assertEqual(record["boot_id"], "b00t")

    def test_ready_when_etcd_says_so(self) -> None:
        """The state is Starting until etcd answers and knows a leader."""
        self._started()
        self.assertEqual(self.supervisor.state(), Starting(pid=4002, since=0.0))
        self.reactor.advance(0)
        self.answer = status(leader=None)
        self.reactor.advance(0.02)
        self.assertIsInstance(self.supervisor.state(), Starting)
        self.answer = status()
        self.reactor.advance(0.02)
        self.assertEqual(self.supervisor.state(), Serving(pid=4002, since=0.04))
        self.assertEqual(self.seen, [Starting, Serving])

    def test_ready_when_etcd_denies(self) -> None:
        """A denial shows that etcd is ready: it answers nothing before."""
        self._started()
        self.answer = DENIED
        self.reactor.advance(0.02)
        self.assertIsInstance(self.supervisor.state(), Serving)

    def test_slow_start_is_not_killed(self) -> None:
        """A start has no time limit; the probes become less frequent."""
        etcd = self._started()
        self.reactor.pump([0.02] * 250)
        self.assertGreater(self.probes, 200)
        self.reactor.pump([1.0] * 600)
        self.assertLess(self.probes, 1200)
        self.assertEqual(etcd.signals, [])
        self.assertIsInstance(self.supervisor.state(), Starting)

    def test_hanging_probe(self) -> None:
        """A probe without an answer is cancelled and repeated."""
        asked: list[Deferred[EtcdStatus]] = []

        def hang() -> Deferred[EtcdStatus]:
            asked.append(Deferred())
            return asked[-1]

        self.supervisor._process.health._probe = hang
        self._started()
        self.reactor.advance(0)
        self.reactor.advance(5.0)
        self.reactor.advance(0.2)
        self.assertEqual(len(asked), 2)

    def test_another_etcd_answers(self) -> None:
        """The answer of another member does not count."""
        self.expected = MemberID(1)
        self.answer = status(member_id=2)
        self._started()
        self.reactor.advance(0)
        self.assertIsInstance(self.supervisor.state(), Starting)

    def test_version_is_asked_once(self) -> None:
        """The binary is asked for its version again only after its file changed."""
        self._started().end(code=1)
        self._started().end(code=1)
        asked = [each for each in self.reactor.processes if "--version" in each.command]
        self.assertEqual(asked[0].environment, {"PATH": "/usr/bin:/bin"})
        self.assertEqual(len(asked), 1)
        self.assertEqual(str(self.supervisor.version()), "3.5.26")
        with open(self.binary, "a") as file:
            file.write("#")
        self.successResultOf(self._start(b"etcd Version: 3.6.14\n"))
        self.assertEqual(str(self.supervisor.version()), "3.6.14")

    def test_fewer_spares_than_there_are(self) -> None:
        """Etcd accepts the learners in its data, though fewer are configured."""
        found = evolve(
            ALONE,
            cluster_version=(3, 6),
            storage_version=(3, 6),
            member_count=5,
            learner_count=2,
        )
        self.patch(launcher, "read_data_format", lambda *_, **__: found)
        self.successResultOf(self._start(b"etcd Version: 3.6.14\n"))
        self.assertIsInstance(self.supervisor.state(), Starting)
        self.assertIn("--max-learners=8", self.reactor.processes[-1].command)
        self.assertEqual(self.supervisor.max_learners(), 8)

    def test_voters_taken_for_learners(self) -> None:
        """3.6 does not start on data of 3.5 that lacks promotions."""
        found = three(5, learner_count=2)
        self.patch(launcher, "read_data_format", lambda *_, **__: found)
        self._start(b"etcd Version: 3.6.14\n")
        state = self.supervisor.state()
        assert isinstance(state, ChildFailed), state
        self.assertEqual(state.problem.kind, ProblemKind.VERSION_UNFIT)

    def test_other_settings_from_the_next_start_on(self) -> None:
        """New settings do not change a running etcd, only the next start."""
        first = self._serving()
        changed = evolve(
            self.settings,
            options=evolve(
                self.settings.options,
                quota_backend_bytes=12345,
                extra_args=(("election-timeout", "5000"),),
            ),
        )
        self.supervisor.reconfigure(changed)
        self.assertIsInstance(self.supervisor.state(), Serving)
        self.assertNotIn("--quota-backend-bytes=12345", first.command)
        self.assertEqual(self.supervisor.running_quota_bytes(), 2 * 1024**3)
        self.assertEqual(self.supervisor.election_seconds(), 1)
        stopping = self._stop()
        first.end(code=0)
        self.successResultOf(stopping)
        self.assertIn("--quota-backend-bytes=12345", self._started().command)
        self.assertEqual(self.supervisor.running_quota_bytes(), 12345)
        self.assertEqual(self.supervisor.election_seconds(), 5)

    def test_binary_missing(self) -> None:
        """A missing etcd is a failure that says how to install one."""
        os.unlink(self.binary)
        self.successResultOf(Deferred.fromCoroutine(self.supervisor.start(START)))
        problem = self._failed().problem
        self.assertEqual(problem.kind, ProblemKind.BINARY_MISSING)
        self.assertIn("etcd.binary", problem.remedy)

    def test_binary_not_executable(self) -> None:
        """A file that can't be executed is a failure that says so."""
        os.chmod(self.binary, 0o600)
        self.successResultOf(Deferred.fromCoroutine(self.supervisor.start(START)))
        self.assertIn("not an executable file", self._failed().problem.message)

    def test_binary_is_something_else(self) -> None:
        """A program that is not etcd is not started."""
        self.successResultOf(self._start(b"hello\n"))
        self.assertEqual(self._failed().problem.kind, ProblemKind.BINARY_MISSING)
        self.assertEqual(len(self.reactor.processes), 1)

    def test_binary_that_hangs(self) -> None:
        """A program that does not print its version is killed."""
        starting = self._start(None)
        self.reactor.advance(10.0)
        self.assertEqual(self.reactor.processes[0].signals, [signal.SIGKILL])
        self.reactor.processes[0].end(signal=9)
        self.successResultOf(starting)
        self.assertEqual(self._failed().problem.kind, ProblemKind.BINARY_MISSING)

    def test_version_refused(self) -> None:
        """A release with known defects is not started for a cluster."""
        self.settings = evolve(self.settings, cluster_size=3)
        self.supervisor = self._supervisor()
        self.successResultOf(self._start(b"etcd Version: 3.5.1\n"))
        self.assertEqual(self._failed().problem.kind, ProblemKind.VERSION_REFUSED)

    def test_version_warned_about(self) -> None:
        """A cluster of one member runs it, with a warning."""
        self.successResultOf(self._start(b"etcd Version: 3.5.1\n"))
        self.assertIsInstance(self.supervisor.state(), Starting)
        self.assertEqual(self.supervisor.warnings(), ())
        self.assertEqual(self.supervisor.failures(), ())
        self.assertIn("known bugs", self.supervisor.standing_warnings()[0])

    def test_nothing_is_left_behind(self) -> None:
        """A failed start leaves no process, no timer and no open file."""
        before = sorted(os.listdir("/proc/self/fd"))
        starting = Deferred.fromCoroutine(self.supervisor.start(START))
        self.reactor.spawn_error = OSError(11, "Resource temporarily unavailable")
        self.reactor.processes[-1].prints(VERSION)
        self.successResultOf(starting)
        self.assertIn("start a process", self._failed().problem.message)
        self.assertEqual(self.reactor.getDelayedCalls(), [])
        self.assertEqual(sorted(os.listdir("/proc/self/fd")), before)

    def test_disk_refuses_the_record(self) -> None:
        """A new cluster does not start if the launch record can't be written."""
        with open(os.path.join(self.directory, "e2d"), "w"):
            pass
        self.successResultOf(self._start())
        self.assertIn("can't be recorded", self._failed().problem.message)
        self.assertEqual(len(self.reactor.processes), 1)

    def test_data_in_use(self) -> None:
        """If another etcd uses the data, no second one starts."""
        self._runs(99, 5)
        self.successResultOf(self._start())
        problem = self._failed().problem
        self.assertEqual(problem.kind, ProblemKind.DATA_LOCKED)
        self.assertIn("etcd (pid 99)", problem.message)
        self.assertIn("kill 99", problem.remedy)
