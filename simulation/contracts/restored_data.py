"""What every `IEtcdDataDirectory` does for a recovery."""

from __future__ import annotations

from attrs import evolve

from e2d.archive.names import ClusterFolder
from e2d.model import (
    ClusterID,
    Empty,
    HoldsMember,
    MemberID,
    RecoveryRecord,
    RestorePhase,
    RestoreProposal,
    SnapshotSource,
)
from e2d.model.peer_state import Confirmation
from simulation.contracts.data_directory import (
    FOUNDING,
    STARTED,
    EtcdStartsContract,
    lost,
)

__all__ = ["PROPOSAL", "RESTORED", "RestoredDataContract"]

PROPOSAL = RestoreProposal(
    proposal_id="a2" * 16,
    lineage="8899aabbccddeeff",
    generation=2,
    cluster_id=ClusterID(0xC1),
    size=3,
    nodes=FOUNDING.members,
    replaces=(ClusterID(0xC0),),
    source=SnapshotSource("original"),
    first_revision=1_000_000_007,
)
RESTORED = HoldsMember(
    member_id=MemberID(0xA1), cluster_id=PROPOSAL.cluster_id, name=None
)


class RestoredDataContract(EtcdStartsContract):
    """The whole contract: that of the base classes, and restored data."""

    def restore(self) -> None:
        """Put data with the ids of `RESTORED` into ``e2d/restoring``."""
        raise NotImplementedError

    def count_aside(self) -> int:
        """How many directories are set aside."""
        raise NotImplementedError

    def assert_installs(self) -> None:
        """Install the restored data, and check that it is the member's."""
        self.assertTrue(self.done(self.directory.install_restored(PROPOSAL)))
        state = self.state()
        assert isinstance(state, HoldsMember), state
        self.assertEqual(lost(state), lost(RESTORED))
        self.assertEqual(self.done(self.directory.lineage()), PROPOSAL.lineage)
        self.assertEqual(self.done(self.directory.node_name()), "n1")

    def test_identity(self) -> None:
        """There is none until one is recorded, and the last one counts."""
        self.assertIsNone(self.done(self.directory.identity()))
        first = ClusterFolder(lineage="a" * 16, generation=1, cluster_id=ClusterID(7))
        for each in (first, evolve(first, generation=2)):
            self.done(self.directory.record_identity(each))
            self.assertEqual(self.done(self.directory.identity()), each)

    def test_confirmations(self) -> None:
        """There are none until some are recorded, and the last record counts."""
        self.assertEqual(self.done(self.directory.confirmations()), ())
        first = Confirmation(-3, ClusterID(2**64 - 1), MemberID(0), '{"size": 3}')
        second = Confirmation(9, ClusterID(2**64 - 1), MemberID(5), "remove")
        for each in ((first, second), (second,)):
            self.done(self.directory.record_confirmations(each))
            self.assertEqual(self.done(self.directory.confirmations()), each)

    def test_recovery_record(self) -> None:
        """The record is empty until one is written, which leaves the disk Empty."""
        self.assertEqual(self.done(self.directory.recovery_record()), RecoveryRecord())
        record = RecoveryRecord(committed=PROPOSAL, phase=RestorePhase.INSTALL)
        self.done(self.directory.record_recovery(record))
        self.assertEqual(self.done(self.directory.recovery_record()), record)
        self.assertEqual(self.state(), Empty())

    def test_invalid_recovery_record(self) -> None:
        """A record that could not be read back is not written."""
        self.refused(self.directory.record_recovery(RecoveryRecord(withdrawn=("x",))))
        self.assertEqual(self.done(self.directory.recovery_record()), RecoveryRecord())

    def test_restore_files(self) -> None:
        """Restored data is reported, and is no member's before it is installed."""
        self.assertFalse(self.done(self.directory.has_restore_files()))
        self.restore()
        self.assertTrue(self.done(self.directory.has_restore_files()))
        self.assertEqual(self.state(), Empty())

    def test_install_sets_aside(self) -> None:
        """The old data is set aside once, however often the new is installed."""
        self.etcd_lives()
        self.restore()
        self.assert_installs()
        self.assert_installs()
        self.assertEqual(self.count_aside(), 1)

    def test_install_over_start_mark(self) -> None:
        """Nothing is set aside where etcd has written nothing."""
        self.done(self.directory.record_bootstrap(STARTED))
        self.restore()
        self.assert_installs()
        self.assertEqual(self.count_aside(), 0)

    def test_install_other_cluster(self) -> None:
        """Data that was restored for another proposal changes nothing."""
        held = self.etcd_lives()
        self.restore()
        other = evolve(PROPOSAL, cluster_id=ClusterID(0xC3))
        self.assertFalse(self.done(self.directory.install_restored(other)))
        self.assertEqual(self.state(), held)
        self.assertIsNone(self.done(self.directory.lineage()))

    def test_installed_and_lost(self) -> None:
        """Installed data that disappears is Lost, and is not installed again."""
        self.restore()
        self.assert_installs()
        self.lose_member()
        self.assertFalse(self.done(self.directory.install_restored(PROPOSAL)))
        self.assertEqual(self.state(), lost(RESTORED))

    def test_install_beside_many_copies(self) -> None:
        """The number of copies that were set aside does not prevent a restore."""
        for _ in range(8):
            self.etcd_lives()
            self.done(self.directory.check_can_set_aside())
            self.done(self.directory.set_aside("test"))
        self.etcd_lives()
        self.restore()
        self.done(self.directory.check_can_set_aside())
        self.assertTrue(self.done(self.directory.install_restored(PROPOSAL)))
