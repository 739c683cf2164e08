"""Five ordinary years: all stays bounded, and nothing needs a person."""

from __future__ import annotations

from functools import partial
from pathlib import Path

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.etcd.data.lock import DataDirectoryLock
from simulation.recovery.scenarios import STORED, RecoveryScenario
from simulation.swim.simulation import PropertyViolated
from tests.harness.monitoring.trends import Sample, growth, table
from tests.options import long
from tests.simulation.changed import load_changed
from tests.simulation.history_mutants import NO_NEXT_BASE
from tests.simulation.years import (
    CA_DAYS,
    MONTHS,
    RING_RESTORE_MONTHS,
    NodeParts,
    Years,
    ring_years,
)


@long
class YearsTests(SynchronousTestCase):
    """The real code lasts, and three faults that it has had are found."""

    def years(self, parts: NodeParts) -> Years:
        """A new node."""
        home = Path(self.mktemp()).absolute()
        lock = DataDirectoryLock(str(home / "data"))
        lock.acquire()
        self.addCleanup(lock.release)
        return Years(parts, home, lock)

    def violation(self, parts: NodeParts) -> PropertyViolated:
        """What ends the life of a mutant."""
        return self.assertRaises(PropertyViolated, self.years(parts).live)

    def test_node(self) -> None:
        """The first warning is that the CA expires within a month."""
        years = self.years(NodeParts())
        years.live()
        day, files = years.first_certificate_warning()
        self.assertIn("ca.crt", files)
        self.assertIn(CA_DAYS - day, range(23, 31))

    def test_ring(self) -> None:
        """A cluster heals by itself each month, and its status does not grow."""
        samples: list[Sample] = []
        policy = evolve(STORED, evict_after=10.0, snapshot_interval=60.0)
        restores = RecoveryScenario(partial(ring_years, samples), policy).run(0)
        self.assertEqual(restores, len(RING_RESTORE_MONTHS))
        self.assertEqual(samples[-1]["copies"], MONTHS + 3 * restores)
        allowed = {
            "status bytes": 100,
            "bytes in etcd": 20,
            "record bytes": 2 * 22,  # two restores add their IDs; the last 32 stay
            "timers": 1,
        }
        self.assertEqual(growth(samples, allowed), [], table(samples))

    def test_log_never_cut(self) -> None:
        """Without a snapshot to cut it at, the log outgrows its bound."""
        parts = NodeParts(backups=NO_NEXT_BASE.load())
        self.assertEqual(self.violation(parts).property, "log objects")

    def test_eight_copies(self) -> None:
        """A limit on the number of copies that are set aside calls for a person."""
        swap, directory = copied = "etcd.data.swap", "etcd.data.directory"
        line = "    if not count or"
        limit = f"    if count >= 8: raise DataDirectoryError('eight copies')\n{line}"
        modules = load_changed("eight copies", copied, [(swap, line, limit)], copied)
        parts = NodeParts(directory=modules[directory].DataDirectory)
        self.assertIn("eight copies", str(self.violation(parts)))

    def test_addresses_stay(self) -> None:
        """A certificate that keeps lost addresses outgrows its bound."""
        copied = "pki.renewal", "etcd.certs.leaves", "etcd.certs.renewer"
        edit = "pki.renewal", " if name not in lost]", "]"
        modules = load_changed("addresses stay", copied, [edit], copied)
        parts = NodeParts(renewer=modules[copied[-1]].CertificateRenewer)
        self.assertEqual(self.violation(parts).property, "certificate names")
