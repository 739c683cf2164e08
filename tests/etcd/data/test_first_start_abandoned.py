"""Tests of `e2d.etcd.data.first_start`: bootstraps that are abandoned."""

from __future__ import annotations

import shutil

from attrs import evolve

from e2d.model import (
    BootstrapPhase,
    BootstrapRecord,
    ClusterID,
    Empty,
    Lost,
    NeverWritten,
    Swapping,
)
from simulation.contracts.data_directory import FOUNDING, JOINING, STARTED, lost
from tests.etcd.data.first_starts import FirstStartCase
from tests.etcd.on_disk import ORIGINAL

WITHDRAWN = BootstrapRecord(withdrawn=(FOUNDING.proposal_id,))


class AbandonTests(FirstStartCase):
    """An abandoned bootstrap is undone, also after a kill at any point."""

    def setUp(self) -> None:
        """Given a started bootstrap whose etcd has written to its log."""
        super().setUp()
        self.now(self.directory.record_bootstrap(STARTED))
        self.etcd_lives()

    def abandoned(self) -> None:
        """
        Check that the next e2d finishes the work, and sets the data of etcd aside.
        """
        directory = self.make()
        self.now(directory.abandon_bootstrap())
        self.assertEqual(self.now(directory.examine(10.0)), Empty())
        self.assertEqual(self.now(directory.bootstrap_record()), WITHDRAWN)
        self.assertEqual(self.aside(), ["withdrawn-1"])
        (there,) = (self.path / "e2d/aside").iterdir()
        self.assertTrue((there / "member/wal").exists())

    def intend(self) -> None:
        """Write only the intent of the swap."""
        name = "20260301T123015Z-withdrawn-1"
        (self.path / "e2d/swap.json").write_text(f'{{"aside": "{name}"}}')
        (self.path / "e2d/aside" / name).mkdir(parents=True)

    def move(self) -> None:
        """Write the intent, and move the data."""
        self.intend()
        (there,) = (self.path / "e2d/aside").iterdir()
        (self.path / "member").rename(there / "member")

    def test_before_anything(self) -> None:
        """After a kill before the first step, the directory still has its data."""
        self.assertEqual(self.examine(), ORIGINAL)
        self.abandoned()

    def test_after_the_intent(self) -> None:
        """After a kill behind the intent, it is Swapping."""
        self.intend()
        self.assertIsInstance(self.examine(), Swapping)
        self.abandoned()

    def test_after_the_move(self) -> None:
        """After a kill behind the move, it is still Swapping."""
        self.move()
        self.assertIsInstance(self.examine(), Swapping)
        self.abandoned()

    def test_finished_by_itself(self) -> None:
        """
        If only the swap is finished, it is Lost, because the bootstrap is on record.
        """
        self.move()
        self.now(self.make().finish_swap())
        self.assertEqual(self.examine(), Lost())
        self.abandoned()

    def test_nothing_but_the_mark(self) -> None:
        """If etcd wrote nothing, nothing is set aside."""
        self.lose_member()
        (self.path / "e2d/founding.json").unlink()
        self.now(self.make().record_bootstrap(STARTED))
        self.now(self.make().abandon_bootstrap())
        self.assertEqual(self.examine(), Empty())
        self.assertEqual(self.aside(), [])

    def test_what_cannot_be_understood(self) -> None:
        """Files that e2d does not understand are set aside, too."""
        (self.path / "member/wal-backup").mkdir()
        shutil.rmtree(self.path / "member/wal")
        self.assertIn("wal-backup", self.unreadable())
        self.now(self.directory.abandon_bootstrap())
        self.assertEqual(self.seen(), Empty())
        self.assertEqual(self.aside(), ["withdrawn-1"])

    def test_no_room(self) -> None:
        """
        If old copies fill the disk, nothing changes, and the bootstrap stays.
        """
        self.fill_with_copy()
        why = self.refused(self.directory.abandon_bootstrap())
        self.assertIn("no room", why)
        self.assertEqual(self.seen(), ORIGINAL)
        self.assertEqual(self.now(self.directory.bootstrap_record()), STARTED)

    def test_torn_member(self) -> None:
        """If the record of the member can't be read, nothing is abandoned."""
        (self.path / "e2d/member.json").write_text("{")
        self.assertIn("member.json", self.refused(self.directory.abandon_bootstrap()))
        self.assertEqual(self.seen(), ORIGINAL)

    def test_forgotten(self) -> None:
        """The e2d that abandoned a bootstrap does not call its data lost."""
        self.assertEqual(self.seen(), ORIGINAL)
        self.now(self.directory.abandon_bootstrap())
        shutil.rmtree(self.path / "e2d")
        self.assertEqual(self.seen(), Empty())

    def test_not_forgotten(self) -> None:
        """
        Data that disappeared with its records stays lost after an abandoned bootstrap.
        """
        self.assertEqual(self.seen(), ORIGINAL)
        self.vanish()
        self.now(self.directory.abandon_bootstrap())
        self.assertEqual(self.seen(), lost(ORIGINAL))

    def test_started_again_elsewhere(self) -> None:
        """The mark of an abandoned bootstrap does not count for another start."""
        self.now(self.directory.abandon_bootstrap())
        other = evolve(FOUNDING, proposal_id="f2" * 16)
        bootstrap = evolve(WITHDRAWN, proposal=other, phase=BootstrapPhase.COMMITTED)
        self.now(self.directory.record_bootstrap(bootstrap))
        self.assertEqual(self.seen(), Empty())
        joining = evolve(JOINING, cluster_id=ClusterID(0xC2))
        self.now(self.directory.record_joining(joining))
        self.assertEqual(self.seen(), NeverWritten(start=joining))
