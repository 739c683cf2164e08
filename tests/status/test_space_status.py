"""Tests of `e2d.status.space_status`, and of how ``e2d status`` shows its result."""

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.cli.status.rendering import database_rows
from e2d.cluster.maintenance.growth import Growth, Sample
from e2d.cluster.situation import Situation
from e2d.model import EtcdRole
from e2d.model.maintenance import DefragMode, DiskRoom, Space
from e2d.status.document import Status
from e2d.status.json_form import from_json
from e2d.status.node_status import cluster_report
from e2d.status.space_status import room_warnings, space_report, space_warning
from simulation.fake_daemon import serving_report
from tests.cluster.builders import THREE, member_id
from tests.cluster.maintenance.filled import seen_by
from tests.status.samples import sent

MB = 1_000_000
SPACE = Space(
    quota_bytes=2000 * MB, free_bytes=40_000 * MB, fullest=DiskRoom("/d", 40_000 * MB)
)


def seen(size=500, in_use=400, alarms=(), **changes):
    """Three members, of which the others report no quota. Sizes are in MB."""
    found = seen_by(sizes=(size * MB,) * 3, in_use=in_use * MB, alarms=alarms)
    return evolve(found, **{"space": SPACE, **changes})


def grown(start, each_second, seconds=3600):
    """A `Growth` that has seen a straight line."""
    growth = Growth()
    for now in range(0, seconds + 1, 20):
        used = int((start + each_second * now) * MB)
        growth.add(Sample(now, used), SPACE.quota_bytes, 300)
    return growth


def document(observation, growth=None, policy=THREE):
    """The JSON of a daemon that has seen this."""
    situation = Situation(observation, policy)
    space = space_report(situation, growth or Growth(), {})
    cluster = cluster_report(situation, {})
    return sent(evolve(serving_report(), cluster=cluster, space=space))


def rows(*arguments, **options):
    """What a command prints of it."""
    return list(database_rows(from_json(Status, document(*arguments, **options))))


class RowsTests(SynchronousTestCase):
    """The part ``database`` of the status."""

    def test_three(self) -> None:
        """What a member or its e2d did not say is not guessed."""
        answers = {**seen().answers, member_id(3): None}
        self.assertEqual(
            rows(seen(answers=answers), grown(400, 0)),
            [
                "500 MB, 400 MB in use, quota 2 GB; revision 12",
                "not growing; 40 GB free on the disk",
                "n1  500 MB          400 MB in use  quota 2 GB",
                "n2  500 MB          400 MB in use  quota not known",
                "n3  size not known                 quota not known",
            ],
        )

    def test_alone(self) -> None:
        """The only member needs no table."""
        found = rows(seen(members=seen().members[:1]))
        self.assertEqual(found[1:], ["growth not known yet; 40 GB free on the disk"])

    def test_growing(self) -> None:
        """The time is rounded to one unit."""
        self.assertIn("full in about 4 h at", rows(seen(), grown(40, 0.1))[1])

    def test_full(self) -> None:
        """Under the alarm there is no estimate, and the repair defragments."""
        found = rows(seen(2000, 400, alarms=(1,)), grown(400, 0))
        self.assertIn("refuses writes", found[1])
        self.assertNotIn("defragmenting", found[2])

    def test_defrag_waits(self) -> None:
        """One line says what it would free, and what it waits for."""
        found = rows(seen(1000, space=evolve(SPACE, in_window=False)))
        self.assertRegex(found[2], "free 600 MB; waiting for maintenance.window")

    def test_no_quorum(self) -> None:
        """This member's own figures remain."""
        found = rows(seen(1000, members=None, alarms=()))
        self.assertEqual(len(found), 3)
        self.assertIn("quorum", found[2])

    def test_learner(self) -> None:
        """It has no list of members, and that is not a lost quorum."""
        own = evolve(seen(1000).status, role=EtcdRole.LEARNER)
        learner = seen(members=None, status=own)
        self.assertIn("its turn", rows(learner)[2])
        online = evolve(THREE, defrag=DefragMode.ONLINE)
        self.assertIn("learner", rows(learner, policy=online)[2])

    def test_etcd_is_down(self) -> None:
        """The disk may be the reason."""
        found = rows(seen(status=None, members=None), grown(40, 0.1))
        self.assertEqual(found, ["40 GB free on the disk"])

    def test_no_quota(self) -> None:
        """A negative quota switches it off in etcd."""
        found = rows(seen(space=evolve(SPACE, quota_bytes=-1), members=None))
        self.assertEqual(found[0], "500 MB, 400 MB in use; revision 12")


class WarningTests(SynchronousTestCase):
    """`space_warning`."""

    def warning(self, growth, alarms=(), *, compacts=True):
        """Of a member with 1700 MB in use."""
        situation = Situation(seen(1700, 1700, alarms), THREE)
        found = space_warning(situation, growth, compacts=compacts)
        return found and str(found)

    def test_nearly_full(self) -> None:
        """It names the command that finds the cause, and the ways out."""
        self.assertRegex(
            self.warning(grown(1700, 0)),
            "nearly full.*1.7 GB of 2 GB.*e2d keys top.*delete keys.*quotaBackendBytes",
        )
        found = self.warning(grown(1700, 0), compacts=False)
        self.assertIn("compactionInterval", found)

    def test_disk(self) -> None:
        """It is named before etcd exits."""
        self.assertEqual(list(room_warnings(Situation(seen(), THREE))), [])
        tight = seen(space=evolve(SPACE, fullest=DiskRoom("/d", 28 * MB)))
        [found] = room_warnings(Situation(tight, THREE))
        self.assertIn("only 28 MB free", found.text)

    def test_disk_of_the_wal(self) -> None:
        """The fullest of etcd's disks counts, and is named."""
        tight = seen(space=evolve(SPACE, fullest=DiskRoom("/d/member/wal", 28 * MB)))
        [found] = room_warnings(Situation(tight, THREE))
        self.assertIn("/d/member/wal has only 28 MB", found.text)

    def test_soon(self) -> None:
        """Lasting growth is named before that."""
        self.assertIn("within a day", self.warning(grown(1000, 0.1)))

    def test_flood(self) -> None:
        """Writes that outrun the compactions are named at once."""
        self.assertIn("quickly", self.warning(grown(0, 10, seconds=60)))
        self.assertIsNone(self.warning(grown(0, 1, seconds=60)))

    def test_none(self) -> None:
        """There is none with room, and the alarm has its own."""
        self.assertIsNone(self.warning(grown(1000, 0)))
        self.assertIsNone(self.warning(grown(1700, 0), alarms=(1,)))
