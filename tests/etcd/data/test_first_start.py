"""Tests of `e2d.etcd.data.first_start`: members that join."""

from __future__ import annotations

import os
import shutil
from collections.abc import Coroutine
from typing import Any

from attrs import evolve

from e2d.model import (
    Empty,
    HoldsMember,
    InitialMember,
    MemberID,
    Missing,
    NeverWritten,
    NodeName,
)
from simulation.contracts.data_directory import FOUNDING, JOINING, STARTED, lost
from tests.etcd import original
from tests.etcd.data.first_starts import FirstStartCase
from tests.etcd.on_disk import (
    HEAD_ONLY,
    ORIGINAL,
    locked_database,
    write_database,
    write_log,
    write_snapshot,
)

OWN_JOINING = evolve(
    JOINING, member_id=ORIGINAL.member_id, cluster_id=ORIGINAL.cluster_id
)
"""The joining of the member whose log the tests write."""

A_TERM = bytes.fromhex("0c00000000000084 0803 1001 1a06 080210001800 00000000")
"""A record of etcd's log: term 2, no vote, nothing committed."""


class JoinCutShortTests(FirstStartCase):
    """A kill between the first start of a learner and its first entry."""

    def setUp(self) -> None:
        """Given the record of a member that joins."""
        super().setUp()
        self.now(self.directory.record_joining(OWN_JOINING))

    def test_before_the_log(self) -> None:
        """While etcd still makes its log, the directory is NeverWritten."""
        (self.path / "member/snap").mkdir()
        (self.path / "member/snap/db").write_bytes(b"")
        (self.path / "member/wal.tmp").mkdir()
        self.assertEqual(self.examine(), NeverWritten(start=OWN_JOINING))

    def test_while_it_tries_to_write(self) -> None:
        """The empty file with which etcd tests write access does not matter."""
        (self.path / "member/.touch").touch()
        self.assertEqual(self.examine(), NeverWritten(start=OWN_JOINING))
        write_log(self.path, HEAD_ONLY)
        self.assertEqual(self.examine(), NeverWritten(start=OWN_JOINING))

    def test_head_only(self) -> None:
        """With a log that has only a head, it is NeverWritten, too."""
        write_log(self.path, HEAD_ONLY)
        self.assertEqual(self.examine(), NeverWritten(start=OWN_JOINING))

    def test_head_only_is_cleared(self) -> None:
        """If the same start is repeated, such a log is moved to ``wal.tmp``."""
        write_log(self.path, HEAD_ONLY)
        self.now(self.make().record_joining(OWN_JOINING))
        self.assertEqual(
            sorted(os.listdir(self.path / "member")), ["e2d-founding", "wal.tmp"]
        )
        self.assertEqual(self.examine(), NeverWritten(start=OWN_JOINING))
        self.assertEqual(self.aside(), [])

    def test_not_yet_filled(self) -> None:
        """While etcd runs on such a log, its member is known."""
        write_log(self.path, HEAD_ONLY)
        write_database(self.path, b"")
        with locked_database(self.path):
            self.assertEqual(
                self.examine(), evolve(ORIGINAL, name=None, members=(), last_entry=None)
            )
        self.assertEqual(self.examine(), NeverWritten(start=OWN_JOINING))

    def test_written_to(self) -> None:
        """A log with a term or a vote is data."""
        write_log(self.path, HEAD_ONLY)
        with (self.path / "member/wal" / self.log_name()).open("r+b") as file:
            file.seek(HEAD_ONLY)
            file.write(A_TERM)
        self.assertIsInstance(self.examine(), HoldsMember)

    def log_name(self) -> str:
        """The name of the only log file."""
        (name,) = os.listdir(self.path / "member/wal")
        return name

    def test_first_entry(self) -> None:
        """A log with an entry is data."""
        write_log(self.path)
        self.assertIsInstance(self.examine(), HoldsMember)

    def test_snapshot_that_the_log_does_not_tell_of(self) -> None:
        """A snapshot of the leader counts only after the log has it."""
        write_log(self.path, HEAD_ONLY)
        write_snapshot(self.path)
        (self.path / "member/snap/0000000000000005.snap.db").touch()
        self.assertEqual(self.examine(), NeverWritten(start=OWN_JOINING))

    def test_snapshot_without_a_log(self) -> None:
        """A snapshot without a log is unreadable."""
        write_snapshot(self.path)
        self.assertIn(".snap but no", self.unreadable())

    def test_start_made_again_with_a_snapshot(self) -> None:
        """So the start can be repeated, and may be interrupted again."""
        write_log(self.path, HEAD_ONLY)
        write_snapshot(self.path)
        for _ in range(2):
            self.now(self.make().record_joining(OWN_JOINING))
            self.assertEqual(self.examine(), NeverWritten(start=OWN_JOINING))
        self.assertEqual(self.aside(), [])
        for file in (self.path / "member/wal.tmp").iterdir():
            file.unlink()  # as etcd does before it makes its own
        self.assertEqual(self.examine(), NeverWritten(start=OWN_JOINING))

    def test_snapshot_and_a_log_elsewhere(self) -> None:
        """A snapshot beside entries in ``wal.tmp`` is unreadable."""
        write_log(self.path)
        write_snapshot(self.path)
        (self.path / "member/wal").rename(self.path / "member/wal.tmp")
        self.assertIn(".snap but no", self.unreadable())

    def test_log_in_the_making_and_etcd_on_it(self) -> None:
        """While etcd makes its log, no other etcd can start."""
        write_database(self.path, b"")
        with locked_database(self.path):
            self.assertIn("in use", self.unreadable())
        self.assertEqual(self.examine(), NeverWritten(start=OWN_JOINING))

    def test_snapshot_and_a_members_database(self) -> None:
        """A snapshot and a member's database without a log are unreadable."""
        write_snapshot(self.path)
        write_database(self.path, original.database())
        self.assertIn(".snap but no", self.unreadable())

    def test_a_members_database(self) -> None:
        """A member's database beside a log without entries is unreadable."""
        self.etcd_lives()
        write_log(self.path, HEAD_ONLY)
        self.assertIn("empty write-ahead", self.unreadable())

    def test_damaged_database(self) -> None:
        """So is a damaged database."""
        write_log(self.path, HEAD_ONLY)
        write_database(self.path, b"\0" * 8192)
        self.assertIn("empty write-ahead", self.unreadable())

    def test_seen_to_live_before_the_first_entry(self) -> None:
        """If the member has served, a log without entries is data."""
        write_log(self.path, HEAD_ONLY)
        self.now(self.directory.record_member(ORIGINAL))
        self.assertEqual(
            self.examine(), evolve(ORIGINAL, name=None, members=(), last_entry=None)
        )

    def test_without_the_mark(self) -> None:
        """Without the start mark and without data, it is Lost."""
        (self.path / "member/e2d-founding").unlink()
        self.assertEqual(self.examine(), lost(OWN_JOINING))

    def test_mark_of_another_disk(self) -> None:
        """The start mark of another node does not count."""
        (self.path / "e2d/node.json").write_text('{"id": "ffffffffffffffff"}')
        self.assertEqual(self.examine(), lost(OWN_JOINING))

    def test_mark_of_a_founding(self) -> None:
        """Nor does that of a bootstrap."""
        node_id = self.now(self.directory.node_id())
        mark = f'{{"founding": "{FOUNDING.proposal_id}", "node": "{node_id}"}}\n'
        (self.path / "member/e2d-founding").write_text(mark)
        self.assertEqual(self.examine(), lost(OWN_JOINING))

    def test_kill_before_the_record(self) -> None:
        """A start mark without a record of the start does not count."""
        (self.path / "e2d/joining.json").unlink()
        self.assertEqual(self.examine(), Empty())

    def test_torn_record(self) -> None:
        """A record that can't be read does not count as absent."""
        (self.path / "e2d/joining.json").write_text('{"member": "a1"')
        self.assertIn("joining.json", self.unreadable())

    def test_torn_founding(self) -> None:
        """The bootstrap record does not matter after a joining."""
        (self.path / "e2d/founding.json").write_text("{")
        self.assertEqual(self.examine(), NeverWritten(start=OWN_JOINING))

    def test_member_of_before(self) -> None:
        """Nor does the record of an earlier member."""
        (self.path / "e2d/member.json").write_text('{"member": "1", "cluster": "2"}')
        self.assertEqual(self.examine(), NeverWritten(start=OWN_JOINING))

    def test_everything_vanishes(self) -> None:
        """If the records disappear too, the running e2d remembers the member."""
        self.vanish()
        self.assertEqual(self.seen(), lost(OWN_JOINING))
        self.assertIn("already ran", self.refused(self.rejoin(OWN_JOINING.member_id)))
        self.now(self.rejoin(MemberID(0xA2)))
        joining = evolve(OWN_JOINING, member_id=MemberID(0xA2))
        self.assertEqual(self.seen(), NeverWritten(start=joining))

    def rejoin(self, member_id: MemberID) -> Coroutine[Any, Any, None]:
        """Record a joining of another member of the same cluster."""
        return self.directory.record_joining(evolve(OWN_JOINING, member_id=member_id))


class JoinTests(FirstStartCase):
    """Where a member may join, and what happens to files of earlier starts."""

    def test_leftovers_of_another_member(self) -> None:
        """The files of another member's start are set aside."""
        self.now(self.directory.record_joining(JOINING))
        (self.path / "member/snap").mkdir()
        (self.path / "member/snap/0000000000000005.snap.db").write_text("theirs")
        self.now(self.directory.record_joining(OWN_JOINING))
        self.assertEqual(os.listdir(self.path / "member"), ["e2d-founding"])
        self.assertEqual(self.aside(), ["start-of-another-1"])
        self.assertEqual(self.seen(), NeverWritten(start=OWN_JOINING))

    def test_no_room_for_leftovers(self) -> None:
        """If old copies fill the disk, nothing joins and nothing changes."""
        self.now(self.directory.record_joining(JOINING))
        (self.path / "member/snap").mkdir()
        self.fill_with_copy()
        why = self.refused(self.directory.record_joining(OWN_JOINING))
        self.assertIn("no room", why)
        self.assertEqual(self.seen(), NeverWritten(start=JOINING))

    def test_leftovers_of_a_founding(self) -> None:
        """The files of a bootstrap are set aside, too."""
        self.now(self.directory.record_bootstrap(STARTED))
        write_log(self.path, HEAD_ONLY)
        self.now(self.directory.record_joining(OWN_JOINING))
        self.assertEqual(os.listdir(self.path / "member"), ["e2d-founding"])
        self.assertEqual(self.aside(), ["start-of-another-1"])
        self.assertEqual(self.seen(), NeverWritten(start=OWN_JOINING))

    def test_unreadable(self) -> None:
        """Nothing joins in an Unreadable directory."""
        (self.path / "member/wal-backup").mkdir(parents=True)
        why = self.refused(self.directory.record_joining(OWN_JOINING))
        self.assertIn("Unreadable", why)
        self.assertFalse((self.path / "e2d/joining.json").exists())

    def test_swapping(self) -> None:
        """Nothing joins in a directory with an unfinished swap."""
        self.etcd_lives()
        (self.path / "e2d/swap.json").write_text('{"aside": "x-1"}')
        why = self.refused(self.directory.record_joining(OWN_JOINING))
        self.assertIn("Swapping", why)

    def test_hostile(self) -> None:
        """Peers that would add to etcd's flags are not recorded."""
        peers = ((NodeName("n1"), "http://127.0.0.1:2380,n2=http://127.0.0.9:1"),)
        why = self.refused(
            self.directory.record_joining(evolve(OWN_JOINING, peers=peers))
        )
        self.assertRegex(why, "joining.json: .*not a valid")
        self.assertEqual(self.seen(), Empty())
        self.assertFalse((self.path / "e2d/joining.json").exists())

    def test_hostile_founding(self) -> None:
        """A bootstrap record that could not be read back is not written."""
        name = NodeName("n" * 129)
        founder = InitialMember(
            node_id=FOUNDING.proposer, name=name, peer_url="http://a"
        )
        bad = evolve(STARTED, proposal=evolve(FOUNDING, members=(founder,)))
        why = self.refused(self.directory.record_bootstrap(bad))
        self.assertRegex(why, "founding.json: .*not a valid")
        self.assertEqual(self.seen(), Empty())
        self.assertFalse((self.path / "e2d/founding.json").exists())

    def test_founding_where_all_vanished(self) -> None:
        """No bootstrap starts where data disappeared with its records."""
        self.etcd_lives()
        self.assertEqual(self.seen(), ORIGINAL)
        self.vanish()
        why = self.refused(self.directory.record_bootstrap(STARTED))
        self.assertIn("Lost", why)
        self.assertEqual(self.seen(), lost(ORIGINAL))


class JoinWhereMissingTests(FirstStartCase):
    """A member joins from a host whose volume is not mounted."""

    def setUp(self) -> None:
        """Given a host that had a member, and now an empty directory."""
        super().setUp()
        self.state_directory = str(self.path.parent / "state")
        self.etcd_lives()
        self.now(self.make().record_member(ORIGINAL))
        shutil.rmtree(self.path)
        self.path.mkdir()
        self.directory = self.make()
        self.assertIsInstance(self.seen(), Missing)

    def test_another_member(self) -> None:
        """Another member can join, and then the breadcrumb no longer counts."""
        self.now(self.directory.record_joining(JOINING))
        self.assertEqual(self.seen(), NeverWritten(start=JOINING))
        self.assertEqual(self.examine(), NeverWritten(start=JOINING))

    def test_the_missing_member(self) -> None:
        """The missing member can't join again: its data still exists somewhere."""
        why = self.refused(self.directory.record_joining(OWN_JOINING))
        self.assertIn("already ran", why)
        self.assertIsInstance(self.seen(), Missing)
