"""Tests of `e2d.gossip.codec.peer_state`."""

from __future__ import annotations

from typing import Any

from attrs import evolve
from hypothesis import given, settings
from hypothesis import strategies as st

from twisted.trial.unittest import SynchronousTestCase

from e2d.gossip.codec.errors import PayloadError
from e2d.gossip.codec.peer_state import peer_state_values, read_peer_state
from e2d.model import (
    BootstrapPhase,
    BootstrapRecord,
    ChangeLogState,
    ClusterID,
    MemberID,
    NodeID,
    NodeName,
    PeerState,
)
from e2d.model.etcd import DataEnd
from e2d.model.maintenance import MaintenanceReport, ReportedRestart
from e2d.model.peer_state import Admission, Confirmation
from e2d.model.summary import NodeSummary, Setting
from tests.gossip.samples import INVITATION, PEER_STATE, PROPOSAL, peer_states
from tests.options import examples, slow

NAMES = [
    *("data", "member", "size", "bootstrap_record", "store", "paused", "unanswered"),
    *("invitation", "seen", "holders", "voter_list", "cannot_act", "learners"),
]


def values(**changes: object) -> list[Any]:
    """Of a good state, but for these."""
    good = dict(zip(NAMES, peer_state_values(PEER_STATE), strict=False))
    return [*{**good, **changes}.values()]


def proposal_with(position: int, value: object) -> list[Any]:
    """Of a good state, but for one value of its proposal."""
    made = [*peer_state_values(PEER_STATE)[3]]  # type: ignore[misc]
    made[0] = [*made[0][:position], value, *made[0][position + 1 :]]
    return values(bootstrap_record=made)


def invitation_with(position: int, value: object) -> list[Any]:
    """Of a good state, but for one value of its invitation."""
    made: list[Any] = [*peer_state_values(PEER_STATE)[7]]  # type: ignore[misc]
    return values(invitation=[*made[:position], value, *made[position + 1 :]])


class ReadingTests(SynchronousTestCase):
    """Decoding."""

    def refused(self, hostile: object) -> str:
        """Why it is."""
        error = self.assertRaises(PayloadError, read_peer_state, hostile)
        reason: str = str(error)
        return reason

    @slow
    @settings(max_examples=examples(200))
    @given(peer_states())
    def test_round_trip(self, state: PeerState) -> None:
        """Decoding gives the same state."""
        self.assertEqual(read_peer_state(peer_state_values(state)), state)

    def test_instance_id(self) -> None:
        """It is value 16. One that is no id costs nothing else."""
        state = evolve(PEER_STATE, instance_id="i-1")
        before = [*values(), None, True, None]
        self.assertEqual(peer_state_values(state)[len(before)], "i-1")
        self.assertEqual(read_peer_state([*before, "i-1"]), state)
        for junk in (1, "", "i-1\n", "i" * 65, ["i-1"]):
            self.assertEqual(read_peer_state([*before, junk]), PEER_STATE)

    def test_maintenance(self) -> None:
        """It is value 17. One that is not understood costs nothing else."""
        report = MaintenanceReport(quota_bytes=9, restart=ReportedRestart(3, b"{}"))
        state = evolve(PEER_STATE, maintenance=report)
        before = [*values(), None, True, None, None]
        sent = [9, True, True, False, [3, b"{}"]]
        self.assertEqual(peer_state_values(state)[len(before)], sent)
        self.assertEqual(read_peer_state([*before, [*sent, "newer"]]), state)
        for junk in (1, [], [0, *sent[1:]], ["9", *sent[1:]]):
            self.assertEqual(read_peer_state([*before, junk]), PEER_STATE)

    def test_change_log(self) -> None:
        """It is value 18. One that is not understood costs nothing else."""
        before = [*values(), None, True, None, None, None]
        for lag in (None, 2):
            state = evolve(PEER_STATE, change_log=ChangeLogState(lag))
            self.assertEqual(peer_state_values(state)[len(before)], [lag])
            self.assertEqual(read_peer_state([*before, [lag, "newer"]]), state)
        for junk in (1, [], [-1], ["2"]):
            self.assertEqual(read_peer_state([*before, junk]), PEER_STATE)

    def test_backups_lack(self) -> None:
        """It follows the lag."""
        before = [*values(), None, True, None, None, None]
        for said, sent in [
            (ChangeLogState(2, 7), [2, 7, None]),
            (ChangeLogState(None, None, "keys"), [None, None, "keys"]),
            (ChangeLogState(None, 7, is_on=False), ["off", 7, None]),
        ]:
            state = evolve(PEER_STATE, change_log=said)
            self.assertEqual(peer_state_values(state)[len(before)], sent)
            self.assertEqual(read_peer_state([*before, sent]), state)
        junk = read_peer_state([*before, [2, -1, "\x1b[2J"]])
        self.assertEqual(junk.change_log, ChangeLogState(2))

    def test_summary(self) -> None:
        """It is value 19."""
        before = [*values(), None, True, None, None, None, None]
        state = evolve(PEER_STATE, summary=NodeSummary(ready=True))
        summary = [
            True,
            [],
            [],
            None,
            [],
            None,
            False,
            None,
            None,
            [],
            None,
            None,
            None,
        ]
        self.assertEqual(peer_state_values(state)[len(before)], summary)
        self.assertEqual(read_peer_state(peer_state_values(state)), state)
        self.assertEqual(read_peer_state([*before, "junk"]), PEER_STATE)

    def test_newer_version(self) -> None:
        """What a newer version adds is passed over, at every depth."""
        newer = [*values(), {"more": 1}]
        newer[1] = [*newer[1], "more"]
        newer[3] = [[*newer[3][0], 1], *newer[3][1:], None]
        newer[3][0][6] = [[*each, 5] for each in newer[3][0][6]]
        newer[7] = [*newer[7], b"more"]
        newer[8] = [[*each, "more"] for each in newer[8]]
        newer[10] = [*newer[10][:3], [[*each, 7] for each in newer[10][3]], "more"]
        self.assertEqual(read_peer_state(newer), PEER_STATE)

    def test_short_record(self) -> None:
        """The values that are missing at its end get defaults."""
        self.assertEqual(
            read_peer_state(values()[:-2]), evolve(PEER_STATE, max_learners=1)
        )
        last = evolve(PEER_STATE, voter_list=None, max_learners=1)
        self.assertEqual(read_peer_state(values()[:-3]), last)
        earlier = evolve(last, data_holders=())
        self.assertEqual(read_peer_state(values()[:-4]), earlier)
        self.assertEqual(
            read_peer_state(values()[:-5]), evolve(earlier, seen_positions=())
        )

    def test_flags_for_1_6(self) -> None:
        """They are true, and the confirmations are a list even if there are none."""
        sent = peer_state_values(PEER_STATE)
        self.assertEqual([sent[14], *sent[20:]], [True, True, True, []])

    def test_data_end(self) -> None:
        """It comes after all that e2d 1.6 reads, and an invalid one is left out."""
        state = evolve(PEER_STATE, data_end=DataEnd(index=7, revision=5))
        *before, last = peer_state_values(state)
        self.assertEqual((len(before), last), (30, [7, 5]))
        self.assertEqual(read_peer_state([*before, last]), state)
        self.assertEqual(read_peer_state([*before, ["7"]]), PEER_STATE)

    def test_confirmations(self) -> None:
        """They arrive unchanged."""
        one = Confirmation(-4, ClusterID(2**64 - 1), MemberID(0), '{"size": 3}')
        for sent in ((), (one,)):
            state = evolve(PEER_STATE, confirmations=sent)
            self.assertEqual(read_peer_state(peer_state_values(state)), state)

    def test_invalid_confirmations(self) -> None:
        """Each invalid one is left out, and values of a newer e2d are ignored."""
        *values, _ = peer_state_values(evolve(PEER_STATE, confirmations=()))
        sent = [7, [1], [1, -1, 1, ""], [1, 1, 1, "x" * 401], [1, 2, 3, "remove", 4]]
        self.assertEqual(
            read_peer_state([*values, sent]).confirmations,
            (Confirmation(1, ClusterID(2), MemberID(3), "remove"),),
        )

    def test_ignores_new_clients(self) -> None:
        """It is false from a node that does not send it."""
        sent = [*peer_state_values(evolve(PEER_STATE, ignores_new_clients=True))]
        self.assertTrue(read_peer_state(sent).ignores_new_clients)
        self.assertEqual(read_peer_state(sent[:-1]), PEER_STATE)

    def test_spares(self) -> None:
        """There are none from a node that does not send them."""
        state = evolve(PEER_STATE, spares=("ab" * 8, "cd" * 8))
        sent = [*peer_state_values(state)]
        self.assertEqual(read_peer_state(sent), state)
        self.assertEqual(read_peer_state(sent[:-1]), PEER_STATE)

    def test_settings(self) -> None:
        """They arrive with what the admission needs; invalid ones are left out."""
        state = evolve(
            PEER_STATE,
            settings=(Setting("snapshot.retention.last", "10", 10),),
            only_line=(3, 5),
            admission=Admission(quota_bytes=7, line=(3, 6)),
            store_id="5d1f0a7b",
        )
        sent = [*peer_state_values(state)]
        self.assertEqual(read_peer_state(sent), state)
        sent[-4:] = [[5, ["a"], ["a", "\x1b", 0], ["a", "x" * 999, 0]], b"", {}]
        self.assertEqual(read_peer_state(sent), PEER_STATE)

    def test_copies_database(self) -> None:
        """It is false from a node that does not send it."""
        sent = [*peer_state_values(evolve(PEER_STATE, copies_database=True))]
        self.assertTrue(read_peer_state(sent).copies_database)
        self.assertEqual(read_peer_state(sent[:-1]), PEER_STATE)

    def test_names_that_cannot_be_told(self) -> None:
        """A node that holds data is listed even if its name is not printable."""
        odd = evolve(
            PEER_STATE,
            data_holders=(NodeName("\x1b[2J"), NodeName(""), NodeName("\u00e9" * 100)),
        )
        read = read_peer_state(peer_state_values(odd))
        self.assertEqual(read.data_holders, ("?[2J", "?", "\u00e9" * 64))

    def test_unknown_kind(self) -> None:
        """A kind of data that only a newer version knows is None."""
        self.assertEqual(
            read_peer_state(values(data=99)), evolve(PEER_STATE, data=None)
        )

    def test_unknown_phase(self) -> None:
        """How far a proposal is, only a newer version knows: no record is readable."""
        made = [*peer_state_values(PEER_STATE)[3]]  # type: ignore[misc]
        made[1] = 99
        read = read_peer_state(values(bootstrap_record=made))
        self.assertEqual(read, evolve(PEER_STATE, bootstrap_record=None))

    def test_malformed(self) -> None:
        """Each value is checked."""
        for hostile in (
            None,
            b"",
            values()[:-6],
            values(data="empty"),
            values(data=-1),
            values(member=[7]),
            values(member=[7, 0]),
            values(size="3"),
            values(bootstrap_record=[]),
            values(bootstrap_record=[None, 1, []]),
            values(bootstrap_record=[None, 0, [b"short"]]),
            values(bootstrap_record=[None, 0, [bytes(16)] * 65]),
            values(bootstrap_record=[peer_state_values(PEER_STATE)[3][0], 0, []]),  # type: ignore[index]
            values(store=7),
            values(store=""),
            values(store="s" * 65),
            values(paused=1),
            values(cannot_act=None),
            values(learners="2"),
            values(unanswered=None),
            values(unanswered=[0]),
            values(unanswered=[1] * 65),
            values(invitation=[]),
            values(seen=None),
            values(seen=[[1, 2, 3]]),
            values(seen=[[0, 2, 3, 4]]),
            values(seen=[[1, 0, 3, 4]]),
            values(seen=[[1, 2, 3, -4]]),
            values(seen=[[1, 2, 3, 4]] * 65),
            values(holders=None),
            values(holders=[7]),
            values(holders=[""]),
            values(holders=["n" * 129]),
            values(holders=["n1"] * 17),
        ):
            self.refused(hostile)

    def test_malformed_electorate(self) -> None:
        """Each voter is checked; a missing or repeated one would change the quorum."""
        voter = [8, "n1", ["http://10.0.0.1:2380"]]
        for hostile in (
            7,
            [7, 2, 3],
            [0, 2, 3, [voter]],
            [7, None, 3, [voter]],
            [7, 2, -3, [voter]],
            [7, 2, 3, []],
            [7, 2, 3, None],
            [7, 2, 3, [voter, voter]],
            [7, 2, 3, [[number, None, []] for number in range(1, 18)]],
            [7, 2, 3, [[0, *voter[1:]]]],
            [7, 2, 3, [[8, "", []]]],
            [7, 2, 3, [[8, "n" * 257, []]]],
            [7, 2, 3, [[8, "n1", "http://10.0.0.1:2380"]]],
            [7, 2, 3, [[8, "n1", ["10.0.0.1:2380"]]]],
            [7, 2, 3, [[8, "n1", ["http://" + "h" * 250]]]],
            [7, 2, 3, [[8, "n1", voter[2] * 5]]],
        ):
            self.refused(values(voter_list=hostile))

    def test_malformed_founding(self) -> None:
        """Each value of a bootstrap proposal is checked."""
        one, two, three = peer_state_values(PEER_STATE)[3][0][6]  # type: ignore[index]
        for position, value in (
            (0, bytes(15)),
            (1, "n" * 129),
            (2, "0123456789abcdef"),
            (3, 0),
            (4, 2),
            (5, bytes(8)),
            (6, [one, two]),
            (6, [one, three, two]),
            (6, [one, one, two]),
            (6, [one, two, [*three[:2], "no URL"]]),
            (6, [one, two, [*three[:2], "http://a,n4=http://b"]]),
            (6, [one, two, [three[0], "n3=x", three[2]]]),
            (6, [one, two, [three[0], "n" * 300, "http://" + "h" * 300]]),
            (6, [[bytes([each] * 8), *one[1:]] for each in range(10)]),
        ):
            self.refused(proposal_with(position, value))

    def test_malformed_invitation(self) -> None:
        """Each value of an invitation is checked."""
        peer = ["n1", "http://10.0.0.1:2380"]
        for position, value in (
            (0, b""),
            (1, 0),
            (2, None),
            (3, ""),
            (3, "l" * 65),
            (4, [peer] * 65),
            (4, [["n1"]]),
            (4, [["n1", 7]]),
        ):
            self.refused(invitation_with(position, value))

    @slow
    @settings(max_examples=examples(200))
    @given(
        st.recursive(
            st.none() | st.booleans() | st.integers() | st.text() | st.binary(),
            lambda each: st.lists(each, max_size=9),
        )
    )
    def test_anything(self, value: object) -> None:
        """Any values give a state or a `PayloadError`."""
        try:
            read_peer_state(value)
        except PayloadError:
            return


class WritingTests(SynchronousTestCase):
    """
    Values that receivers would refuse are not written; see Note [Only readable values].
    """

    def told(self, **changes: object) -> PeerState:
        """What a receiver reads of a state with these values."""
        return read_peer_state(peer_state_values(evolve(PEER_STATE, **changes)))

    def test_founding(self) -> None:
        """A proposal that others would not read is left out with the record."""
        founders = PROPOSAL.members
        for wrong in (
            evolve(PROPOSAL, proposal_id="f1"),
            evolve(PROPOSAL, lineage="blue"),
            evolve(PROPOSAL, members=founders[::-1]),
            evolve(PROPOSAL, members=founders[:2]),
            evolve(PROPOSAL, proposer=NodeID("ff" * 8)),
        ):
            bootstrap_record = BootstrapRecord(
                proposal=wrong, phase=BootstrapPhase.STARTED
            )
            told = self.told(bootstrap_record=bootstrap_record)
            self.assertEqual(told, evolve(PEER_STATE, bootstrap_record=None))

    def test_invitation_with_auth(self) -> None:
        """Only an invitation that says so proves that authentication is on."""
        offer = evolve(INVITATION, has_auth=True)
        self.assertEqual(self.told(invitation=offer).invitation, offer)
        self.assertFalse(self.told(invitation=INVITATION).invitation.has_auth)

    def test_invitation(self) -> None:
        """An invitation that is too long is left out, never shortened."""
        peers = INVITATION.joining.peers * 65
        joining = evolve(INVITATION.joining, peers=peers)
        told = self.told(invitation=evolve(INVITATION, joining=joining))
        self.assertEqual(told, evolve(PEER_STATE, invitation=None))
        joining = evolve(INVITATION.joining, peers=((NodeName("n1"), "unix://x"),))
        told = self.told(invitation=evolve(INVITATION, joining=joining))
        self.assertIsNone(told.invitation)

    def test_long_lists(self) -> None:
        """Of many withdrawn proposals the newest are written, of members the first."""
        ids = tuple(f"{number:032x}" for number in range(70))
        told = self.told(bootstrap_record=BootstrapRecord(withdrawn=ids))
        self.assertEqual(told.bootstrap_record, BootstrapRecord(withdrawn=ids[6:]))
        members = tuple(MemberID(number) for number in range(1, 71))
        self.assertEqual(self.told(unanswered=members).unanswered, members[:64])
        names = tuple(NodeName(f"n{number}") for number in range(20))
        self.assertEqual(self.told(data_holders=names).data_holders, names[:16])

    def test_electorate(self) -> None:
        """The list of voters is complete, or left out."""
        known = PEER_STATE.voter_list
        assert known is not None
        voters = tuple(
            evolve(known.voters[0], member_id=MemberID(number))
            for number in range(1, 18)
        )
        most = evolve(known, voters=voters[:16])
        self.assertEqual(self.told(voter_list=most).voter_list, most)
        for untold in (
            evolve(known, voters=voters),
            evolve(known, voters=()),
            evolve(known, last=None),
        ):
            self.assertIsNone(self.told(voter_list=untold).voter_list)

    def test_store(self) -> None:
        """The identifier of a store must be short text."""
        for store in ("s" * 65, "", "s\n"):
            self.assertRaises(AssertionError, self.told, store=store)
