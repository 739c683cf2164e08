"""Test cases in which a node writes the change log."""

from twisted.trial.unittest import SynchronousTestCase

from e2d.archive.packing import OpeningKeys
from e2d.archive.recipients import Secret
from e2d.cluster.etcd_keys import LINEAGE, encode_lineage
from e2d.interfaces import Put, StoreError
from e2d.snapshots.reading.claims import restore_claim_name
from e2d.snapshots.reading.encryption_keys import SnapshotKeys
from e2d.snapshots.restoring.fetching import SnapshotFetcher
from tests.snapshots.writing.changes.logged import Logging, result

AWAY = StoreError("the store is away")


def sealing(byte):
    """Keys that encrypt and sign."""
    key = Secret(byte * 32)
    return SnapshotKeys(
        recipients=(key,),
        opening_keys=OpeningKeys(keys=(key,)),
        signing_keys=(key.signing_key,),
        trusted_keys=(key.signing_key,),
    )


class LogCase(SynchronousTestCase):
    """One node logs."""

    def setUp(self) -> None:
        """Start it."""
        self.begin()

    def begin(self, **options):
        """Start another cluster."""
        self.log = Logging(self.mktemp(), **options)
        self.saving, self.store = self.log.saving, self.log.store

    @property
    def revision(self):
        """The cluster's."""
        return self.log.history.store.revision

    def lag(self):
        """As node 0 reports it."""
        return self.log.nodes[0].report().lag_seconds


class PointCase(LogCase):
    """Things that happen to the cluster."""

    def gap(self):
        """Something compacts changes before they are recorded."""
        self.log.write(2)
        self.saving.put()
        self.saving.put()
        self.saving.forget_history()
        self.saving.pass_seconds(35)

    def next_generation(self):
        """The cluster finds that it is not the one in its folder."""
        folder = result(self.saving.taker.observe()).folder
        result(self.saving.taker.generations.move(folder))
        self.log.write(5)

    def restored_as(self, generation):
        """The cluster goes on as a generation that a restore has claimed."""
        lineage = result(self.saving.taker.observe()).folder.lineage
        self.store.content[restore_claim_name(lineage, generation)] = b"{}"
        put = Put(LINEAGE, encode_lineage(lineage, generation))
        result(self.saving.etcd.transact([], [put], []))
        self.log.write(5)

    def chosen(self, wanted, generation=None):
        """The point that a command would restore."""
        fetcher = SnapshotFetcher(self.store, self.log.keys)
        return result(fetcher.choose_point(wanted, generation))[1]
