"""Tests of `e2d.etcd.copy_check`."""

import shutil
from pathlib import Path

from attrs import evolve

from twisted.internet.defer import execute
from twisted.logger import Logger, LogLevel
from twisted.trial.unittest import SynchronousTestCase

from e2d.cluster.observation import Observation
from e2d.etcd.client.errors import NoConnection
from e2d.etcd.copy_check import CopyCheck, ServedAt
from e2d.etcd.data.record_store import RecordStore
from e2d.interfaces import EtcdUnavailable
from e2d.model import (
    Absent,
    ChildFailed,
    ChildProblem,
    Empty,
    EtcdMember,
    HoldsMember,
    ProblemKind,
    Serving,
)

RELEASED = Path(__file__).parents[1] / "fixtures/released/served-at-1.json"
LISTED = "http://db1:2380"
DATA = HoldsMember(
    member_id=1,
    cluster_id=7,
    name="db1",
    members=(
        EtcdMember(member_id=2, name="db2", peer_urls=("http://db2:2380",)),
        EtcdMember(member_id=1, name="db1", peer_urls=(LISTED,)),
    ),
)
SERVING = Serving(pid=9, since=0.0)
FAILED = ChildFailed(
    problem=ChildProblem(kind=ProblemKind.EXITED, message="ended", remedy=""),
    times=1,
    retry_at=10.0,
    gave_up=False,
)


class CopyCheckTests(SynchronousTestCase):
    """The member's peer URL has a name."""

    def setUp(self):
        """No etcd answers there."""
        self.asked, self.answers = [], False
        self.error, self.events = NoConnection, []
        self.directory = Path(self.mktemp())
        self.directory.mkdir()

    async def runs_as(self, url, _member):
        """Note the question."""
        self.asked.append(url)
        if not self.answers:
            raise self.error(url, "no answer")
        return True

    def start(self, peer_url="http://10.0.0.9:2380", address=None):
        """Start e2d; with an address if it advertises another."""
        records = RecordStore(str(self.directory), execute)
        served_at = address and ServedAt(records, lambda: [address])
        self.check = CopyCheck(
            peer_url=peer_url,
            runs_as=self.runs_as,
            served_at=served_at,
            log=Logger(observer=self.events.append),
        )

    def turn(self, child=None, data=DATA, now=0.0):
        """Where the member was found."""
        observation = Observation(
            now=now, now_at=None, local_name="db1", child=child or Absent(), data=data
        )
        return self.successResultOf(self.check.member_elsewhere(observation))

    def levels(self):
        """The levels of the logged lines."""
        return [event["log_level"] for event in self.events]

    def test_second_spelling(self):
        """A zero before the listed port is no move."""
        own = evolve(DATA.members[1], peer_urls=("http://db1:02380",))
        self.start(LISTED)
        self.turn(data=evolve(DATA, members=(own,)))
        self.assertEqual((self.asked, self.events), ([], []))

    def test_unanswered(self):
        """It is a warning unless nothing listens at the peer URL."""
        for error in (NoConnection, EtcdUnavailable):
            self.error = error
            self.start()
            self.assertIsNone(self.turn())
        self.assertEqual(self.levels(), [LogLevel.info, LogLevel.warn])

    def test_not_moved(self):
        """A node at its peer URL asks nothing, also during a switch to TLS."""
        for url in (LISTED, "https://db1:2380"):
            self.start(url)
            self.turn()
        self.assertEqual(self.asked, [])

    def test_once_for_each_start(self):
        """Silence costs one question, and the next start of etcd asks again."""
        self.start()
        self.assertEqual([self.turn(), self.turn()], [None, None])
        self.assertEqual(self.asked, [LISTED])
        self.answers = True
        self.assertIsNone(self.turn(FAILED, now=9.0))
        self.assertEqual(self.turn(FAILED, now=10.0), LISTED)

    def test_answer_is_kept(self):
        """It counts for as long as the node has that data."""
        self.start()
        self.answers = True
        self.turn()
        self.answers = False
        self.assertEqual(self.turn(), LISTED)
        self.assertIsNone(self.turn(data=Empty()))

    def test_same_name(self):
        """A node asks at its own name until it has served at its present address."""
        for _ in range(2):
            self.start(LISTED, "10.0.0.1:2380")
            self.turn()
        self.turn(SERVING, None)
        self.start(LISTED, "10.0.0.1:2380")
        self.turn()
        self.assertEqual(self.asked, [LISTED] * 2)

    def test_record(self):
        """The stored format is read, and a damaged record means a question."""
        record = shutil.copy(RELEASED, self.directory / "served-at.json")
        self.start(LISTED, "10.0.0.1:2380")
        self.turn()
        self.assertEqual(self.asked, [])
        self.start(LISTED, "10.0.0.2:2380")
        self.turn()
        record.write_text("damaged")
        self.start(LISTED, "10.0.0.1:2380")
        self.turn()
        self.assertEqual(self.asked, [LISTED] * 2)

    def test_members_unknown(self):
        """Without a member list there is no URL to ask at, and one warning says so."""
        self.start()
        for _ in range(2):
            self.assertIsNone(self.turn(data=evolve(DATA, members=())))
        self.assertEqual(self.levels(), [LogLevel.warn])
        self.assertEqual(self.asked, [])

    def test_removed(self):
        """That a removed member is missing from its own list needs no warning."""
        self.start()
        removed = evolve(DATA, members=DATA.members[:1], removed=True)
        self.assertIsNone(self.turn(data=removed))
        self.assertEqual(self.levels(), [])
