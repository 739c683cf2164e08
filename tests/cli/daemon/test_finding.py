"""Tests of `e2d.cli.daemon.finding`."""

from pathlib import Path
from tempfile import TemporaryDirectory

from twisted.trial.unittest import SynchronousTestCase

from e2d.cli.daemon import finding
from e2d.cli.terminal import Unreachable


class NoDaemonTests(SynchronousTestCase):
    """The socket does not exist."""

    def said(self, file: str) -> str:
        """The error on a machine with this unit file."""
        units = self.enterContext(TemporaryDirectory())
        Path(units, file).touch()
        self.patch(finding, "UNIT_DIRECTORY", units)
        sockets = [finding.SocketCandidate(path=f"{units}/e2d.sock")]
        return str(self.assertRaises(Unreachable, finding.find_daemon, sockets))

    def test_journal(self) -> None:
        """The journal is named only for a service that is installed."""
        self.assertIn("`journalctl -u e2d`", self.said("e2d.service"))
        self.assertIn("`journalctl -u e2d-agent`", self.said("e2d-agent.service"))
        self.assertNotIn("journalctl", self.said("etcd.service"))
