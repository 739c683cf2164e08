"""Tests of `e2d.etcd.process.upgrades` and `e2d.etcd.data.database`."""

from __future__ import annotations

import shutil
from pathlib import Path

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.etcd.data.database import APPLIED_INDEX, DataFormat, read_data_format
from e2d.etcd.data.membership import V2Content
from e2d.etcd.process.upgrades import PeerEtcd, upgrade_problem
from e2d.model import EtcdVersion, NodeName
from e2d.support.editing import edit_database
from tests.etcd.data.samples import FIXTURE
from tests.etcd.on_disk import locked_database
from tests.etcd.process.data_formats import ALONE, three

MEMBERS = V2Content(member_requests=True)


def db2(minor: int) -> PeerEtcd:
    """The etcd of another member."""
    return PeerEtcd(NodeName("db2"), EtcdVersion(3, minor, 9), True)


class UpgradeProblemTests(SynchronousTestCase):
    """`upgrade_problem`."""

    def check(
        self,
        minor: int,
        written: DataFormat | None,
        *neighbours: PeerEtcd,
        run_first: str | None,
        flags: tuple[str, ...] = (),
        learners: int = 1,
        patch: int = 14,
    ) -> None:
        """The version that must run first, None if this one may start."""
        problem = upgrade_problem(
            EtcdVersion(3, minor, patch),
            written,
            neighbours,
            max_learners=learners,
            flags=flags,
        )
        if run_first is None:
            self.assertIsNone(problem)
        else:
            assert problem is not None
            self.assertIn(f"run etcd {run_first} ", problem.remedy)
            self.assertNotIn("\n", problem.message + problem.remedy)

    def test_nothing_known(self) -> None:
        """Without known data etcd may start."""
        self.check(6, None, run_first=None)
        self.check(
            6, evolve(ALONE, cluster_version=None, member_count=3), run_first=None
        )

    def test_next_minor(self) -> None:
        """The next minor version, the same, and another patch release may start."""
        for minor in (5, 6):
            self.check(minor, three(5), db2(5), db2(6), run_first=None)

    def test_skipped(self) -> None:
        """In a cluster no minor version may be skipped."""
        self.check(6, three(4), run_first="3.5")
        self.check(7, three(4), run_first="3.5")

    def test_alone(self) -> None:
        """A cluster of one member may go from 3.4 to 3.6."""
        self.check(6, evolve(ALONE, cluster_version=(3, 4)), run_first=None)

    def test_joiner(self) -> None:
        """A new member without data must not skip a version either."""
        self.check(6, None, db2(5), db2(4), run_first="3.5")

    def test_wrong_etcd_elsewhere(self) -> None:
        """
        The cluster's own version may start, whatever is installed on another node.
        """
        self.check(6, three(6), db2(4), run_first=None)
        self.check(6, three(5), db2(4), run_first="3.5")

    def test_older(self) -> None:
        """An older version may start only after a prepared downgrade."""
        self.check(5, three(6), run_first="3.6")
        self.check(4, three(5), run_first="3.5")
        self.check(6, three(6, storage_version=(3, 7)), run_first="3.7")
        self.check(5, three(5, storage_version=(3, 6)), run_first=None)

    def test_compatible(self) -> None:
        """3.4 may run on data of 3.5 with its flag."""
        flag = "--next-cluster-version-compatible"
        self.check(4, three(5), run_first=None, flags=(f"{flag}=true",))
        self.check(4, three(5), run_first="3.5", flags=(f"{flag}=false",))

    def test_promotions(self) -> None:
        """3.6 must not start if its database has more learners than it accepts."""
        self.check(6, three(5, learner_count=2), run_first="3.5.26")
        self.check(6, three(5, learner_count=1), run_first=None)
        self.check(6, three(5, learner_count=2), run_first=None, learners=2)
        self.check(5, three(5, learner_count=2), run_first=None)

    def test_one_promotion(self) -> None:
        """Nor if it would list a voter as a learner."""
        one = three(5, learner_count=1, promoted_count=1)
        self.check(6, one, run_first="3.5.26")
        self.check(5, one, run_first=None)
        self.check(6, evolve(one, storage_version=(3, 6)), run_first=None)

    def test_stale_schemes(self) -> None:
        """Nor if it would call the other members without their TLS."""
        self.check(6, three(5, has_stale_schemes=True), run_first="3.5.26")
        self.check(5, three(5, has_stale_schemes=True), run_first=None)
        self.check(6, evolve(ALONE, has_stale_schemes=True), run_first=None)

    def test_other_members(self) -> None:
        """Nor if former members would come back, even beside a sole member."""
        self.check(6, three(5, has_other_members=True), run_first="3.5.26")
        self.check(7, evolve(ALONE, has_other_members=True), run_first="3.5.26")
        self.check(5, three(5, has_other_members=True), run_first=None)

    def test_old_requests(self) -> None:
        """Before 3.7.4, 3.7 must not start if the log has v2 requests of members."""
        self.check(7, three(6, v2=MEMBERS), run_first="3.6", patch=3)
        self.check(7, three(6, v2=MEMBERS), run_first=None, patch=4)
        self.check(6, three(5, v2=MEMBERS), run_first=None)

    def test_v2_clients(self) -> None:
        """Only versions up to 3.5 read the v2 requests of clients."""
        data = three(5, v2=V2Content(client_requests=True))
        self.check(6, data, run_first="3.5")
        self.check(5, data, run_first=None)


class WrittenTests(SynchronousTestCase):
    """`read_data_format`, on data that real etcds left."""

    def setUp(self) -> None:
        """Given their data directories."""
        self.path = Path(self.mktemp())
        shutil.unpack_archive(FIXTURE, self.path, filter="data")

    def check(self, name: str, minor: int, **changes: object) -> None:
        """The format of each minor version's data."""
        storage = (3, minor) if minor > 5 else None
        expected = three(minor, storage_version=storage, **changes)
        self.assertEqual(
            read_data_format(str(self.path / name), read_log=True), expected
        )

    def test_lines(self) -> None:
        """The versions are known."""
        self.check("3.4", 4, v2=MEMBERS)
        self.check("3.5", 5, v2=MEMBERS)
        self.check("3.6", 6)
        self.check("3.7", 7)

    def test_promotions(self) -> None:
        """3.5.16 did not write two promotions into the database."""
        self.check("3.5-log", 5, v2=MEMBERS, learner_count=2, promoted_count=2)

    def has_other_members(self, name, rows, index=None):
        """Compare with the log, after a change of the database's list and index."""
        database = str(self.path / name / "member/snap/db")
        with edit_database(database) as writer:
            listed = rows(list(writer.old.pairs(b"members")))
            writer.replace(b"members").add(sorted(listed))
            if index is not None:
                meta = dict(writer.old.pairs(b"meta"))
                meta[APPLIED_INDEX] = index.to_bytes(8, "big")
                writer.replace(b"meta").add(sorted(meta.items()))
        data = str(self.path / name)
        return read_data_format(
            data, read_log=False, compare_members=True
        ).has_other_members

    def test_other_members(self) -> None:
        """A member that the log lacks is found, and so is one that only it has."""
        for name in ("3.4", "3.5", "3.5-log"):
            self.assertFalse(self.has_other_members(name, list))
        former = (b"7", b'{"id": 7}')
        self.assertTrue(self.has_other_members("3.5", lambda rows: [*rows, former]))
        self.assertTrue(self.has_other_members("3.5-log", lambda rows: rows[1:]))

    def test_lagging_database(self) -> None:
        """Changes that etcd has yet to apply after a crash are no difference."""
        self.assertFalse(self.has_other_members("3.5-log", lambda _: [], index=0))
        self.assertFalse(self.has_other_members("3.5", lambda _: [], index=0))

    def test_in_use(self) -> None:
        """While etcd runs the format is known too."""
        with locked_database(self.path / "3.5"):
            self.check("3.5", 5, v2=MEMBERS)

    def test_nothing(self) -> None:
        """It is not known without data, or with damaged data."""
        self.assertIsNone(read_data_format(str(self.path), read_log=True))
        (self.path / "3.5/member/snap/db").write_bytes(b"\xff" * 9999)
        self.assertIsNone(read_data_format(str(self.path / "3.5"), read_log=True))
