"""The TTLs in the change log are etcd's, though a lease is asked for only once."""

from random import Random

from twisted.trial.unittest import SynchronousTestCase

from e2d.archive.names import ClusterFolder
from e2d.archive.rows import tombstone_row
from e2d.model.changes import Change, Changes
from e2d.snapshots.writing.changes import leases
from tests.options import examples
from tests.snapshots.writing.changes.logged import result

FOLDER = ClusterFolder(lineage="ab" * 8, generation=1, cluster_id=1)


class LeaseTTLTests(SynchronousTestCase):
    """The test is the etcd, and the leases 1 to 3 live for 100 seconds."""

    def setUp(self) -> None:
        """A new writer."""
        self.granted, self.keys = dict.fromkeys((1, 2, 3), 100), {}
        self.asked, self.pending, self.revision = [], [], 1
        self.ttls = leases.LeaseTTLs(self)

    async def granted_ttl(self, lease):
        """See `IChangeSource`."""
        self.asked.append(lease)
        return self.granted[lease]

    def write(self, key, lease):
        """Put a key, or delete it if the lease is None."""
        self.keys[key] = lease
        change = Change(self.revision + 1, lease is None, tombstone_row(key))
        self.pending.append((change, lease or 0))

    def grant_again(self, lease, ttl):
        """Revoke a lease, and grant its ID."""
        for key in [key for key, held in self.keys.items() if held == lease]:
            self.write(key, None)
        self.granted[lease] = ttl

    def segment(self, size=100, folder=FOLDER):
        """Record the new changes in batches of a size, and return their last TTLs."""
        found = {}
        self.ttls.begin_segment(folder, self.revision)
        while self.pending:
            changes, ids = map(list, zip(*self.pending[:size], strict=True))
            found |= result(self.ttls.of(Changes(changes, ids if any(ids) else [])))
            del self.pending[:size]
        self.revision += 1
        self.ttls.end_segment(folder, self.revision)
        return found

    def test_asked_once(self) -> None:
        """Each segment has the TTL, also for a lease's new keys."""
        for key in b"a", b"a", b"b":
            self.write(key, 1)
            self.assertEqual(self.segment(), {1: 100})
        self.assertEqual(self.asked, [1])

    def test_once_a_segment(self) -> None:
        """A lock that comes and goes costs no request for each batch."""
        for lease in [1, None] * 3:
            self.write(b"lock", lease)
        self.assertEqual((self.segment(1), self.asked), ({1: 100}, [1]))

    def test_any_history(self) -> None:
        """Keys move between leases that are granted again, also while another logs."""
        for seed in range(examples(20)):
            random = Random(seed)
            self.setUp()
            for step in range(200):
                lease = random.randint(1, 3)
                if random.random() < 0.2:
                    self.grant_again(lease, 101 + step)
                key = random.choice([b"a", b"b", b"c", b"d"])
                self.write(key, random.choice([lease, lease, 0, None]))
                if random.random() < 0.05:
                    self.pending, self.revision = [], self.revision + 1
                elif random.random() < 0.3:
                    used = {e for _, e in self.pending if e} & {*self.keys.values()}
                    found = self.segment(random.randint(1, 4))
                    for lease in used:
                        self.assertEqual(found[lease], self.granted[lease], seed)

    def test_other_generation(self) -> None:
        """Its revisions may have the same numbers."""
        self.write(b"a", 1)
        self.segment()
        self.granted[1] = 900
        self.write(b"a", 1)
        other = ClusterFolder(lineage=FOLDER.lineage, generation=2, cluster_id=1)
        self.assertEqual(self.segment(folder=other), {1: 900})

    def test_failed_segment(self) -> None:
        """What it has learned says nothing about the changes that are read again."""
        self.ttls.end_segment(FOLDER, self.revision)
        self.ttls.begin_segment(FOLDER, self.revision)
        self.write(b"a", 1)
        result(self.ttls.of(Changes([self.pending[0][0]], [1])))
        self.segment()
        self.assertEqual(self.asked, [1, 1])

    def test_limit(self) -> None:
        """Further leases are asked for each time, until another one has ended."""
        self.patch(leases, "MAX_LEASES", 1)
        for first in 1, 1, None, None:
            self.write(b"a", first)
            self.write(b"b", 2)
            self.assertEqual(self.segment()[2], 100)
        self.assertEqual(self.asked, [1, 2, 2, 2])
