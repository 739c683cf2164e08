"""What every `IEtcdDataDirectory` does."""

from __future__ import annotations

from collections.abc import Coroutine
from datetime import UTC, datetime, timedelta, timezone
from typing import TYPE_CHECKING, Any

from attrs import evolve

from twisted.internet.defer import Deferred
from twisted.trial.unittest import SynchronousTestCase
from zope.interface.verify import verifyObject

from e2d.interfaces import DataDirectoryError, IEtcdDataDirectory
from e2d.model import (
    BootstrapPhase,
    BootstrapProposal,
    BootstrapRecord,
    ClusterID,
    DataState,
    Empty,
    HoldsMember,
    InitialMember,
    Joining,
    Lost,
    MemberID,
    NeverWritten,
    NodeID,
    NodeName,
    Pause,
)

__all__ = [
    "FOUNDING",
    "JOINING",
    "STARTED",
    "EtcdDataDirectoryContract",
    "EtcdStartsContract",
    "lost",
]


if TYPE_CHECKING:
    _TestCase = SynchronousTestCase
else:
    # Otherwise trial would run it wherever its name is imported.
    _TestCase = object

FOUNDER = InitialMember(
    node_id=NodeID("0123456789abcdef"),
    name=NodeName("n1"),
    peer_url="http://127.0.0.1:2380",
)
FOUNDING = BootstrapProposal(
    proposal_id="f1" * 16,
    cluster_name="blue",
    lineage="0011223344556677",
    generation=1,
    required_size=1,
    proposer=FOUNDER.node_id,
    members=(FOUNDER,),
)
STARTED = BootstrapRecord(proposal=FOUNDING, phase=BootstrapPhase.STARTED)

JOINING = Joining(
    cluster_id=ClusterID(0xC1),
    member_id=MemberID(0xA1),
    lineage=FOUNDING.lineage,
    peers=(
        (NodeName("n1"), "http://127.0.0.1:2380"),
        (NodeName("n2"), "http://127.0.0.2:2380"),
    ),
)


def lost(member: HoldsMember | Joining) -> Lost:
    """The state after the data of a member was lost."""
    return Lost(member_id=member.member_id, cluster_id=member.cluster_id)


class EtcdDataDirectoryContract(_TestCase):
    """
    Mix it into a test case that makes directories and changes what is on their disks.

    The directory's thread pool must run everything at once.
    """

    def make(self) -> IEtcdDataDirectory:
        """Make a directory on a new disk."""
        raise NotImplementedError

    def etcd_lives(self) -> HoldsMember:
        """
        Let an etcd in the directory write to its log; return what can be read of it.
        """
        raise NotImplementedError

    def lose_member(self) -> None:
        """Delete ``member/``."""
        raise NotImplementedError

    def setUp(self) -> None:
        """Given a directory on a new disk."""
        super().setUp()
        self.directory = self.make()

    def done[T](self, work: Coroutine[Any, Any, T]) -> T:
        """The result of a call that succeeds at once."""
        result: T = self.successResultOf(Deferred.fromCoroutine(work))
        return result

    def refused[T](self, work: Coroutine[Any, Any, T]) -> str:
        """The error message of a call that fails: one line."""
        failure = self.failureResultOf(Deferred.fromCoroutine(work), DataDirectoryError)
        message = str(failure.value)
        self.assertEqual(message.count("\n"), 0)
        return message

    def state(self) -> DataState:
        """The state that the directory reports now."""
        return self.done(self.directory.examine(10.0))

    def test_interface(self) -> None:
        """It provides `IEtcdDataDirectory`."""
        self.assertTrue(verifyObject(IEtcdDataDirectory, self.directory))

    def test_empty(self) -> None:
        """A new disk is Empty."""
        self.assertEqual(self.state(), Empty())

    def test_node_id(self) -> None:
        """The id of the disk is 16 hex digits and stays the same."""
        node_id = self.done(self.directory.node_id())
        self.assertRegex(node_id, "^[0-9a-f]{16}$")
        self.assertEqual(self.done(self.directory.node_id()), node_id)

    def test_name(self) -> None:
        """The name is unknown until it is recorded, and then the last one that was."""
        self.assertIsNone(self.done(self.directory.node_name()))
        self.done(self.directory.record_name(NodeName("n1")))
        self.done(self.directory.record_name(NodeName("n2")))
        self.assertEqual(self.done(self.directory.node_name()), "n2")

    def test_pause(self) -> None:
        """A pause is kept with the exact time of its end."""
        until_at = datetime(2026, 3, 1, 12, 30, 15, 250, timezone(timedelta(hours=2)))
        pause = Pause(until_at=until_at, by="uid 0", reason="new disk")
        self.assertIsNone(self.done(self.directory.pause()))
        self.done(self.directory.record_pause(pause))
        self.assertEqual(self.done(self.directory.pause()), pause)

    def test_pause_replaced(self) -> None:
        """A later pause replaces the one before."""
        first = Pause(until_at=datetime(2026, 3, 1, tzinfo=UTC), by="uid 0")
        later = Pause(until_at=datetime(2026, 4, 1, tzinfo=UTC), by="uid 7")
        self.done(self.directory.record_pause(first))
        self.done(self.directory.record_pause(later))
        self.assertEqual(self.done(self.directory.pause()), later)

    def test_holds(self) -> None:
        """
        Data that etcd wrote belongs to the member that it names, whatever e2d recorded.
        """
        self.done(self.directory.record_bootstrap(STARTED))
        holds = self.etcd_lives()
        self.assertEqual(self.state(), holds)
        self.done(self.directory.record_member(holds))
        self.done(self.directory.record_member(holds))
        self.assertEqual(self.state(), holds)

    def test_lost(self) -> None:
        """
        Once etcd has run here, missing data is Lost, never Empty or NeverWritten.
        """
        self.done(self.directory.record_bootstrap(STARTED))
        holds = self.etcd_lives()
        self.done(self.directory.record_member(holds))
        self.lose_member()
        self.assertEqual(self.state(), lost(holds))

    def test_lost_before_it_was_seen(self) -> None:
        """
        The same holds if e2d never saw it run: data of a started etcd that is gone is
        Lost.
        """
        self.done(self.directory.record_bootstrap(STARTED))
        self.lose_member()
        self.assertEqual(self.state(), Lost())

    def test_in_place(self) -> None:
        """It notices that the data of a running etcd has vanished."""
        self.etcd_lives()
        self.assertTrue(self.done(self.directory.wal_is_in_place()))
        self.lose_member()
        self.assertFalse(self.done(self.directory.wal_is_in_place()))

    def test_lost_after_a_takeover(self) -> None:
        """Data of a cluster that e2d took over is Lost when it is gone."""
        holds = self.etcd_lives()
        self.done(self.directory.record_member(holds))
        self.lose_member()
        self.assertEqual(self.state(), lost(holds))
        self.refused(self.directory.record_bootstrap(STARTED))
        self.assertEqual(self.state(), lost(holds))

    def test_never_seen_to_live(self) -> None:
        """An etcd that was recorded as running ends the state NeverWritten for good."""
        self.done(self.directory.record_bootstrap(STARTED))
        holds = HoldsMember(member_id=MemberID(1), cluster_id=ClusterID(2), name=None)
        self.done(self.directory.record_member(holds))
        self.assertEqual(self.state(), lost(holds))

    def test_set_aside(self) -> None:
        """
        Data that was set aside is gone from its place, and etcd never starts anew for
        it.
        """
        self.done(self.directory.record_bootstrap(STARTED))
        holds = self.etcd_lives()
        self.done(self.directory.record_member(holds))
        where = self.done(self.directory.set_aside("superseded"))
        self.assertIn("superseded", where)
        self.assertEqual(self.state(), lost(holds))

    def test_set_aside_unrecorded(self) -> None:
        """The same holds for data whose member was never recorded."""
        holds = self.etcd_lives()
        self.done(self.directory.set_aside("superseded"))
        self.assertEqual(self.state(), lost(holds))
        self.refused(self.directory.record_bootstrap(STARTED))

    def test_nothing_to_set_aside(self) -> None:
        """Without ``member/`` nothing can be set aside."""
        self.refused(self.directory.set_aside("superseded"))

    def test_many_copies(self) -> None:
        """The number of copies is not limited, and each has its own place."""
        places = set()
        for _ in range(10):
            self.etcd_lives()
            places.add(self.done(self.directory.set_aside("flapping")))
        self.assertEqual(len(places), 10)

    def test_no_swap_to_finish(self) -> None:
        """Finishing a swap changes nothing if none was interrupted."""
        holds = self.etcd_lives()
        self.done(self.directory.finish_swap())
        self.assertEqual(self.state(), holds)


OTHER = evolve(FOUNDING, proposal_id="f2" * 16)
BOUND = BootstrapRecord(proposal=FOUNDING, phase=BootstrapPhase.ACKNOWLEDGED)
WITHDRAWN = BootstrapRecord(withdrawn=(FOUNDING.proposal_id,))
NEXT_SEAT = evolve(JOINING, member_id=MemberID(0xA2))


class EtcdStartsContract(EtcdDataDirectoryContract):
    """The records that precede the first start of etcd, and how they are undone."""

    def test_agreement(self) -> None:
        """
        A founding that was not started is recorded, and the directory is still Empty.
        """
        self.assertEqual(
            self.done(self.directory.bootstrap_record()), BootstrapRecord()
        )
        self.done(self.directory.record_bootstrap(BOUND))
        self.assertEqual(self.done(self.directory.bootstrap_record()), BOUND)
        self.assertEqual(self.state(), Empty())

    def test_agreement_replaced(self) -> None:
        """A founding that was not started can be replaced by another."""
        other = evolve(BOUND, proposal=OTHER, withdrawn=(FOUNDING.proposal_id,))
        self.done(self.directory.record_bootstrap(BOUND))
        self.done(self.directory.record_bootstrap(other))
        self.assertEqual(self.done(self.directory.bootstrap_record()), other)

    def test_withdrawn_and_bound(self) -> None:
        """
        A node stays bound to a founding that only it has withdrawn, and can't start it.
        """
        withdrawn = evolve(BOUND, withdrawn=(FOUNDING.proposal_id,))
        self.done(self.directory.record_bootstrap(withdrawn))
        started = evolve(withdrawn, phase=BootstrapPhase.STARTED)
        self.refused(self.directory.record_bootstrap(started))
        self.assertEqual(self.done(self.directory.bootstrap_record()), withdrawn)
        self.assertEqual(self.state(), Empty())

    def test_withdrawn_for_ever(self) -> None:
        """
        A proposal that was withdrawn can't be started later, even if a record leaves
        that out.
        """
        self.done(self.directory.record_bootstrap(WITHDRAWN))
        self.refused(self.directory.record_bootstrap(STARTED))
        self.refused(self.directory.record_bootstrap(BootstrapRecord()))
        self.assertEqual(self.done(self.directory.bootstrap_record()), WITHDRAWN)

    def test_too_many_withdrawn(self) -> None:
        """At the limit no further withdrawal is recorded, and none is forgotten."""
        ids = tuple(f"{number:032x}" for number in range(65))
        most = BootstrapRecord(withdrawn=ids[:64])
        self.done(self.directory.record_bootstrap(most))
        self.refused(self.directory.record_bootstrap(BootstrapRecord(withdrawn=ids)))
        self.assertEqual(self.done(self.directory.bootstrap_record()), most)

    def test_never_written(self) -> None:
        """A founding that was started without any data may be started again."""
        self.done(self.directory.record_bootstrap(STARTED))
        self.assertEqual(self.state(), NeverWritten(start=FOUNDING))
        self.done(self.directory.record_bootstrap(STARTED))
        self.assertEqual(self.state(), NeverWritten(start=FOUNDING))

    def test_started_is_not_taken_back(self) -> None:
        """The record of a started founding stays, with data and without."""
        self.done(self.directory.record_bootstrap(STARTED))
        self.refused(self.directory.record_bootstrap(BOUND))
        self.refused(self.directory.record_bootstrap(WITHDRAWN))
        other = evolve(STARTED, proposal=OTHER)
        self.refused(self.directory.record_bootstrap(other))
        self.assertEqual(self.done(self.directory.bootstrap_record()), STARTED)
        self.assertEqual(self.state(), NeverWritten(start=FOUNDING))

    def test_abandon_never_written(self) -> None:
        """An abandoned founding is withdrawn, and the directory is Empty."""
        self.done(self.directory.record_bootstrap(STARTED))
        self.assertEqual(self.state(), NeverWritten(start=FOUNDING))
        self.abandoned()

    def test_abandon_what_etcd_wrote(self) -> None:
        """A founding can be abandoned with data, if it never had quorum."""
        self.done(self.directory.record_bootstrap(STARTED))
        holds = self.etcd_lives()
        self.assertEqual(self.state(), holds)
        self.abandoned()

    def test_abandon_what_was_lost(self) -> None:
        """
        A founding can be abandoned after its data was lost: it had no acknowledged
        writes.
        """
        self.done(self.directory.record_bootstrap(STARTED))
        self.lose_member()
        self.assertEqual(self.state(), Lost())
        self.abandoned()

    def abandoned(self) -> None:
        """
        Check that the founding is abandoned for good, and that another may be started.
        """
        self.done(self.directory.check_can_abandon_bootstrap())
        self.done(self.directory.abandon_bootstrap())
        self.assertEqual(self.state(), Empty())
        self.done(self.directory.check_can_abandon_bootstrap())
        self.done(self.directory.abandon_bootstrap())
        self.assertEqual(self.state(), Empty())
        self.assertEqual(self.done(self.directory.bootstrap_record()), WITHDRAWN)
        self.refused(self.directory.record_bootstrap(STARTED))
        again = evolve(STARTED, proposal=OTHER, withdrawn=WITHDRAWN.withdrawn)
        self.done(self.directory.record_bootstrap(again))
        self.assertEqual(self.state(), NeverWritten(start=OTHER))

    def test_nothing_to_abandon(self) -> None:
        """
        A founding that was not started can't be abandoned; nodes withdraw it instead.
        """
        self.done(self.directory.record_bootstrap(BOUND))
        self.done(self.directory.abandon_bootstrap())
        self.assertEqual(self.done(self.directory.bootstrap_record()), BOUND)

    def test_no_abandoning_of_a_member(self) -> None:
        """
        Once a member was seen to run there was quorum, so nothing can be abandoned.
        """
        self.done(self.directory.record_bootstrap(STARTED))
        holds = self.etcd_lives()
        self.done(self.directory.record_member(holds))
        self.refused(self.directory.check_can_abandon_bootstrap())
        self.refused(self.directory.abandon_bootstrap())
        self.assertEqual(self.state(), holds)
        self.assertEqual(self.done(self.directory.bootstrap_record()), STARTED)

    def test_no_abandoning_of_a_joiner(self) -> None:
        """A founding can't be abandoned after the node has joined another cluster."""
        self.done(self.directory.record_bootstrap(STARTED))
        self.done(self.directory.record_joining(JOINING))
        self.refused(self.directory.check_can_abandon_bootstrap())
        self.refused(self.directory.abandon_bootstrap())
        self.assertEqual(self.state(), NeverWritten(start=JOINING))

    def test_no_abandoning_at_the_limit(self) -> None:
        """Nothing is abandoned if the withdrawal can't be recorded."""
        ids = tuple(f"{number:032x}" for number in range(64))
        self.done(self.directory.record_bootstrap(evolve(STARTED, withdrawn=ids)))
        holds = self.etcd_lives()
        self.refused(self.directory.check_can_abandon_bootstrap())
        self.refused(self.directory.abandon_bootstrap())
        self.assertEqual(self.state(), holds)

    def test_joining(self) -> None:
        """
        A node may join again as the same member while its etcd has written nothing.
        """
        self.done(self.directory.record_joining(JOINING))
        self.assertEqual(self.state(), NeverWritten(start=JOINING))
        moved = evolve(JOINING, peers=JOINING.peers[1:])
        self.done(self.directory.record_joining(moved))
        self.assertEqual(self.state(), NeverWritten(start=moved))

    def test_another_seat(self) -> None:
        """It may also join as another member, if the first was removed meanwhile."""
        self.done(self.directory.record_joining(JOINING))
        self.done(self.directory.record_joining(NEXT_SEAT))
        self.assertEqual(self.state(), NeverWritten(start=NEXT_SEAT))

    def test_joined(self) -> None:
        """Data that etcd wrote belongs to the member that it names."""
        self.done(self.directory.record_joining(JOINING))
        holds = self.etcd_lives()
        self.assertEqual(self.state(), holds)
        self.refused(self.directory.record_joining(NEXT_SEAT))
        self.assertEqual(self.state(), holds)

    def test_joiner_lost(self) -> None:
        """
        If the data of a new member is lost, the node can't join again as the same
        member.
        """
        self.done(self.directory.record_joining(JOINING))
        self.lose_member()
        self.assertEqual(self.state(), lost(JOINING))
        self.refused(self.directory.record_joining(JOINING))
        self.done(self.directory.record_joining(NEXT_SEAT))
        self.assertEqual(self.state(), NeverWritten(start=NEXT_SEAT))

    def test_joiner_that_lived(self) -> None:
        """The same holds if the new member was seen to run."""
        self.done(self.directory.record_joining(JOINING))
        lived = HoldsMember(
            member_id=JOINING.member_id, cluster_id=JOINING.cluster_id, name=None
        )
        self.done(self.directory.record_member(lived))
        self.assertEqual(self.state(), lost(JOINING))
        self.refused(self.directory.record_joining(JOINING))
        self.refused(self.directory.record_bootstrap(STARTED))
        self.assertEqual(self.state(), lost(JOINING))

    def test_joining_instead_of_founding(self) -> None:
        """A node whose founding never came into being may join a cluster."""
        self.done(self.directory.record_bootstrap(STARTED))
        self.done(self.directory.record_joining(JOINING))
        self.assertEqual(self.state(), NeverWritten(start=JOINING))
        self.refused(self.directory.record_bootstrap(STARTED))
        self.assertEqual(self.state(), NeverWritten(start=JOINING))

    def test_joining_anew(self) -> None:
        """
        A node whose data was set aside joins as a new member, never as the old one.
        """
        holds = self.etcd_lives()
        self.done(self.directory.record_member(holds))
        self.done(self.directory.set_aside("evicted"))
        self.assertEqual(self.state(), lost(holds))
        before = evolve(JOINING, member_id=holds.member_id, cluster_id=holds.cluster_id)
        self.refused(self.directory.record_joining(before))
        self.done(self.directory.record_joining(JOINING))
        self.refused(self.directory.record_joining(before))
        self.assertEqual(self.state(), NeverWritten(start=JOINING))
        self.lose_member()
        self.assertEqual(self.state(), lost(JOINING))

    def test_no_founding_where_data_was_lost(self) -> None:
        """No founding starts where data was lost."""
        self.done(self.directory.record_bootstrap(STARTED))
        self.lose_member()
        self.refused(self.directory.record_bootstrap(STARTED))
        other = evolve(STARTED, proposal=OTHER)
        self.refused(self.directory.record_bootstrap(other))
        self.refused(self.directory.record_bootstrap(BOUND))
        self.assertEqual(self.state(), Lost())

    def test_no_founding_over_data(self) -> None:
        """No founding starts over data."""
        holds = self.etcd_lives()
        self.refused(self.directory.record_bootstrap(STARTED))
        self.assertEqual(self.state(), holds)
