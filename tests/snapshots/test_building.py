"""Tests of `e2d.snapshots.building`."""

from types import SimpleNamespace

from twisted.trial.unittest import SynchronousTestCase

from e2d.support.loop_state import LoopState
from e2d.support.machine.clock import wall_clock
from e2d.tap.backups.building import make_snapshots
from simulation.network.reactor import MemoryDaemonReactor
from tests.config.loading import loaded


def built(settings, ring=None):
    """The backups of a node with these settings below ``snapshot``."""
    configuration = loaded(f"snapshot: {{file: 'file:///x/', {settings}}}")
    reactor = MemoryDaemonReactor()
    loop = LoopState(reactor, wall_clock)
    return make_snapshots(reactor, lambda: configuration, None, None, loop, ring=ring)


def names(services):
    """The names of the children, in the order in which they start."""
    return " ".join(child.name for child in services)


class TreeTests(SynchronousTestCase):
    """The services of the backups."""

    def test_all(self):
        """The last writes are stored before the last copy, while the threads run."""
        ring = SimpleNamespace(answer_pings_with=lambda _answer: None)
        on = "continuous: {enabled: true}, drill: {enabled: true}, "
        backups = built(on + "copy: {file: 'file:///y/'}", ring)
        self.assertEqual(
            names(backups),
            "heartbeats scheduler change-log drill last-writes copy writer-lag",
        )
        self.assertEqual(
            names(backups.last_writes),
            "copy-threads last-copy threads store-threads last-upload",
        )
        self.assertEqual(backups.refresh, backups.getServiceNamed("writer-lag").refresh)

    def test_off(self):
        """Features that are off have no service, but a drill's files are removed."""
        backups = built("continuous: {enabled: false}, drill: {enabled: false}")
        self.assertEqual(
            names(backups), "heartbeats scheduler drill-cleanup last-writes"
        )
        self.assertEqual(
            names(backups.last_writes), "threads store-threads last-upload"
        )
        self.assertIsNone(backups.refresh)
