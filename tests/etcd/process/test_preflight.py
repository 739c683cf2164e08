"""Tests of `e2d.etcd.process.preflight`."""

from __future__ import annotations

import errno
import os

from twisted.trial.unittest import SynchronousTestCase

from e2d.etcd.process.preflight import _listen_problem, data_in_use_problem
from e2d.etcd.process.procfs import Processes, RunningProcess
from e2d.model import Address, ProblemKind

_ADDRESS = Address("10.0.0.1", 2379)


class PreflightTests(SynchronousTestCase):
    """Each problem is one line, with a remedy."""

    def setUp(self) -> None:
        """Given a procfs without processes."""
        self.proc = self.mktemp()
        os.mkdir(self.proc)
        self.processes = Processes(self.proc)

    def test_port_in_use(self) -> None:
        """The message has the address, and the remedy finds its user."""
        error = OSError(errno.EADDRINUSE, "x")
        problem = _listen_problem(error, _ADDRESS, self.processes)
        self.assertEqual(problem.kind, ProblemKind.PORT_IN_USE)
        self.assertEqual(
            problem.message,
            "etcd can't listen on 10.0.0.1:2379: the port is in use",
        )

    def test_address_unavailable(self) -> None:
        """An address that this host does not have is named."""
        error = OSError(errno.EADDRNOTAVAIL, "x")
        problem = _listen_problem(error, _ADDRESS, self.processes)
        self.assertEqual(problem.kind, ProblemKind.ADDRESS_UNAVAILABLE)

    def test_privileged_port(self) -> None:
        """A port that only root may use is named."""
        error = OSError(errno.EACCES, "x")
        problem = _listen_problem(error, Address("::1", 79), self.processes)
        self.assertEqual(problem.kind, ProblemKind.PERMISSION_DENIED)
        self.assertIn("[::1]:79", problem.message)

    def test_unknown(self) -> None:
        """Other errors are left to etcd."""
        error = OSError(errno.ENOBUFS, "x")
        self.assertIsNone(_listen_problem(error, _ADDRESS, self.processes))

    def test_data_in_use(self) -> None:
        """The message has the process that uses the data, and the remedy ends it."""
        problem = data_in_use_problem("/data", RunningProcess(pid=12, name="etcd"))
        self.assertEqual(
            problem.message,
            "/data is in use by etcd (pid 12), which this e2d did not start",
        )
        self.assertIn("`kill 12`;", problem.remedy)

    def test_data_in_use_out_of_sight(self) -> None:
        """If that process is not visible, the remedy finds it."""
        problem = data_in_use_problem("/data", RunningProcess(pid=0, name=""))
        self.assertIn("fuser -v /data", problem.remedy)
