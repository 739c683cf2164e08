"""Tests of `e2d.cli.daemon.client`: a daemon that does not answer."""

from __future__ import annotations

import click

from twisted.internet.defer import CancelledError, Deferred
from twisted.internet.testing import MemoryReactorClock, StringTransport
from twisted.trial.unittest import SynchronousTestCase

from e2d.cli.daemon.client import DaemonClient


class TimeoutTests(SynchronousTestCase):
    """A daemon stops answering after it was found."""

    def test_not_responding(self) -> None:
        """It is not said to have stopped."""
        clock = MemoryReactorClock()
        asking = Deferred.fromCoroutine(DaemonClient("e2d.sock", clock).status())
        clock.unixClients[0][1].buildProtocol(None).makeConnection(StringTransport())
        clock.pump([0, 10])
        error = self.failureResultOf(asking, click.ClickException)
        self.assertIn("e2d is not responding", str(error.value))


class SavingTests(SynchronousTestCase):
    """`DaemonClient.save_changes`."""

    def setUp(self) -> None:
        """Given a request that the daemon has got."""
        self.clock, self.transport = MemoryReactorClock(), StringTransport()
        daemon = DaemonClient("/run/e2d.sock", self.clock)
        self.saving = Deferred.fromCoroutine(daemon.save_changes())
        self.protocol = self.clock.unixClients[0][1].buildProtocol(None)
        self.protocol.makeConnection(self.transport)
        self.clock.advance(0)

    def test_patience(self) -> None:
        """A command waits for a snapshot for half a minute only."""
        self.clock.advance(29)
        self.assertNoResult(self.saving)
        self.clock.advance(1)
        error = self.failureResultOf(self.saving, click.ClickException)
        self.assertEqual(str(error.value), "no answer within 30 s")

    def test_unknown_route(self) -> None:
        """A daemon that cannot take a snapshot has not taken one."""
        self.protocol.dataReceived(b"HTTP/1.0 404 Not Found\r\n\r\n{}")
        self.protocol.connectionLost(None)
        error = self.failureResultOf(self.saving, click.ClickException)
        self.assertIn("older", str(error.value))

    def test_defect(self) -> None:
        """A daemon that fails is not taken for another version: its log says why."""
        self.protocol.dataReceived(b"HTTP/1.0 500 Internal Server Error\r\n\r\n<html>")
        self.protocol.connectionLost(None)
        error = self.failureResultOf(self.saving, click.ClickException)
        self.assertRegex(str(error.value), "daemon failed.* log")

    def test_without_pruning(self) -> None:
        """The request says that the snapshot must not displace older ones."""
        daemon = DaemonClient("/run/e2d.sock", self.clock)
        saving = Deferred.fromCoroutine(daemon.save_changes(prune=False))
        protocol = self.clock.unixClients[-1][1].buildProtocol(None)
        protocol.makeConnection(transport := StringTransport())
        self.clock.advance(0)
        self.assertEqual(transport.value().split(b"\r\n")[-1], b'{"prune": false}')
        protocol.dataReceived(b"HTTP/1.0 200 OK\r\n\r\n{}")
        protocol.connectionLost(None)
        self.successResultOf(saving)

    def test_interrupted(self) -> None:
        """Ctrl-C is no failure of the snapshot, after which a command would go on."""
        self.saving.cancel()
        self.assertTrue(self.transport.disconnected)
        self.protocol.connectionLost(None)
        self.failureResultOf(self.saving, CancelledError)
        self.assertEqual(self.clock.getDelayedCalls(), [])
