"""Tests of `e2d.snapshots.building`."""

from pathlib import Path
from types import SimpleNamespace

from twisted.trial.unittest import SynchronousTestCase

from e2d.support.loop_state import LoopState
from e2d.support.machine.clock import wall_clock
from e2d.support.machine.threads import SnapshotThreads
from e2d.tap.backups.building import make_snapshots
from simulation.network.reactor import MemoryDaemonReactor
from tests.config.loading import loaded
from tests.snapshots.saved import at_once


def built(settings, ring=None, data_dir="/data"):
    """The backups of a node with these settings below ``snapshot``."""
    configuration = loaded(
        f"dataDir: {data_dir}\nsnapshot: {{file: 'file:///x/', {settings}}}"
    )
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
            "heartbeats scheduler deletes change-log drill last-writes copy writer-lag"
            " former-stores gateways",
        )
        self.assertEqual(
            names(backups.last_writes),
            "copy-threads last-copy threads store-threads last-upload",
        )
        self.assertEqual(backups.refresh, backups.getServiceNamed("writer-lag").refresh)

    def test_off(self):
        """Features that are off have no service."""
        backups = built("continuous: {enabled: false}, drill: {enabled: false}")
        self.assertEqual(
            names(backups), "heartbeats scheduler last-writes former-stores gateways"
        )
        self.assertEqual(
            names(backups.last_writes), "threads store-threads last-upload"
        )
        self.assertIsNone(backups.refresh)

    def test_leftovers(self):
        """The files of a killed drill are deleted although drills are off now."""
        self.patch(SnapshotThreads, "run", staticmethod(at_once))
        data_dir = Path(self.mktemp()).absolute()
        (data_dir / "e2d/drill/work").mkdir(parents=True)
        backups = built("drill: {enabled: false}", data_dir=data_dir)
        backups.startService()
        self.assertEqual(list((data_dir / "e2d").iterdir()), [])
        self.successResultOf(backups.stopService())
