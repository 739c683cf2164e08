"""The restart record while etcd refuses writes."""

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.cluster.restarts.record import RestartRecord
from e2d.cluster.restarts.reported import ReportedRecord
from e2d.cluster.situation import Situation
from e2d.model.maintenance import ReportedRestart
from tests.cluster.builders import THREE, member_id, member_ids
from tests.cluster.maintenance.fragmented import fragmented, reporting, with_record

ORDERED = RestartRecord(order=1, pending=member_ids(1, 2, 3))


def look(copy, heard=None, stored=RestartRecord(), **space):  # noqa: B008 - frozen
    """What node 1 observes under the alarm, if node 2 reports this."""
    seen = reporting(with_record(fragmented(**space), stored), 2, restart=heard)
    seen = evolve(seen, alarms=(("a1", "NOSPACE"),))
    return copy.update(seen, Situation(seen, THREE).peers)


def written(*records):
    """A node's copy after these writes, and what it reports."""
    copy = ReportedRecord()
    for number, record in enumerate(records):
        look(copy)
        assert copy.write(evolve(record, writes=number))
    return copy, look(copy).reported_restart


class ReportedRecordTests(SynchronousTestCase):
    """`ReportedRecord`."""

    def test_repeats(self) -> None:
        """A node takes over what it hears, and reports the same."""
        _, said = written(ORDERED)
        seen = look(ReportedRecord(), said)
        self.assertEqual(seen.keys.restart.due, member_ids(1, 2, 3))
        self.assertEqual(seen.reported_restart, said)

    def test_two_take_the_lock(self) -> None:
        """Both end up with the same holder."""
        one, of_one = written(ORDERED, evolve(ORDERED, holder=member_id(1)))
        two, of_two = written(ORDERED, evolve(ORDERED, holder=member_id(2)))
        self.assertEqual(look(one, of_two).reported_restart, of_two)
        self.assertEqual(look(two, of_one).reported_restart, of_two)

    def test_cancellation_stays(self) -> None:
        """Also if the others have written twice meanwhile."""
        copy, _ = written(ORDERED, evolve(ORDERED, ended="cancelled"))
        _, said = written(ORDERED, ORDERED, evolve(ORDERED, holder=member_id(2)))
        record = look(copy, said).keys.restart
        self.assertEqual((record.ended, record.holder), ("cancelled", member_id(2)))

    def test_cancelled_as_the_alarm_ends(self) -> None:
        """The coordinator has stored the order before it heard of the cancellation."""
        copy, _ = written(ORDERED, evolve(ORDERED, ended="cancelled"))
        seen = look(copy, stored=evolve(ORDERED, writes=1))
        self.assertEqual(seen.keys.restart.ended, "cancelled")
        self.assertEqual(seen.reported_restart.base, 1)

    def test_etcd_wins(self) -> None:
        """Once etcd has another value, no report counts, however many writes it has."""
        copy, said = written(ORDERED, ORDERED, ORDERED)
        seen = look(copy, said, RestartRecord(writes=1))
        self.assertEqual((seen.reported_restart, seen.keys.restart.due), (None, set()))

    def test_stale_write(self) -> None:
        """It is refused, as etcd's comparison would refuse it."""
        copy, _ = written(ORDERED)
        self.assertFalse(copy.write(ORDERED))

    def test_not_while_defragmenting(self) -> None:
        """To repeat a lock would let the other member stop too."""
        _, said = written(evolve(ORDERED, holder=member_id(2)))
        seen = look(ReportedRecord(), said, defragmenting=True)
        self.assertIsNone(seen.reported_restart)

    def test_garbage(self) -> None:
        """A value that cannot be decoded is ignored."""
        seen = look(ReportedRecord(), ReportedRestart(0, b"[" * 9000))
        self.assertIsNone(seen.reported_restart)
