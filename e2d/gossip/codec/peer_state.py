"""
Encodes the state of a node and its etcd (`PeerState`) as a list of values in its
report.

Note [Only readable values]
    A receiver refuses the whole state if one value exceeds its limits. So no such value
    is written. If a bootstrap record, an invitation or a list of voters exceeds the
    limits, it is left out, and long lists are cut. Missing information is safe: no node
    acts on what it was not told.

Note [Flags for 1.6]
    Three values are always true, and are not read. Without them, e2d 1.6 would skip
    the node in rolling restarts, refuse ``recover --keep``, and warn of reservations.
    It would also trust unconfirmed keys if the confirmations were not a list.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Sequence

from attrs import evolve

from e2d.cluster.recovery.documents import state_from_json, state_to_json
from e2d.gossip.codec.arrays import (
    Cursor,
    read_bytes,
    read_list,
    read_number,
    read_record,
    read_text,
    read_url,
)
from e2d.gossip.codec.errors import PayloadError
from e2d.model import (
    MAX_INITIAL_MEMBERS,
    MAX_WITHDRAWN,
    BootstrapPhase,
    BootstrapProposal,
    BootstrapRecord,
    ChangeLogState,
    ClusterID,
    DataKind,
    InitialMember,
    Invitation,
    Joining,
    LogPosition,
    MemberID,
    MemberRef,
    NodeID,
    NodeName,
    PeerState,
    RecoveryState,
    SeenPosition,
    Voter,
    VoterList,
    proposal_problem,
)
from e2d.model.etcd import DataEnd, line_text, parse_line
from e2d.model.instances import read_instance_id
from e2d.model.maintenance import MaintenanceReport
from e2d.model.peer_state import Admission, read_confirmations, read_settings
from e2d.model.summary import NodeSummary
from e2d.model.trust import TrustReport

MAX_STORE_BYTES = 64
"""The maximum size of the snapshot store's identifier in a node's report."""

_MAX_UNANSWERED = 64
_MAX_PEERS = 64
_MAX_LOG_POSITIONS = 64
_MAX_HOLDERS = 16

_MAX_VOTERS = 16
"""
The maximum number of voters in a node's report: more than any cluster has.

A longer list is left out, because a partial list is of no use.
"""

_MAX_VOTER_URLS = 4
_MAX_VOTER_BYTES = 256

_MAX_MEMBER_BYTES = 512
"""
The maximum combined size of a member's name and peer URL in a report.

A node's gossip metadata, which contains both and more, has the same limit.
"""

_MAX_HOLDER_BYTES = 128
_MAX_LINEAGE_BYTES = 64
_NODE_ID_BYTES = 8
_PROPOSAL_ID_BYTES = 16
_PROPOSAL_LINEAGE_BYTES = 8

_DATA_NUMBERS = {
    DataKind.EMPTY: 1,
    DataKind.NEVER_WRITTEN: 2,
    DataKind.HOLDS: 3,
    DataKind.LOST: 4,
    DataKind.MISSING: 5,
    DataKind.LONG_MISSING: 6,
    DataKind.UNREADABLE: 7,
    DataKind.SWAPPING: 8,
}
_DATA_KINDS = {number: kind for kind, number in _DATA_NUMBERS.items()}

_PHASE_NUMBERS = {
    BootstrapPhase.ACKNOWLEDGED: 1,
    BootstrapPhase.COMMITTED: 2,
    BootstrapPhase.STARTED: 3,
}
_PHASES = {number: phase for phase, number in _PHASE_NUMBERS.items()}

_NO_VALUE = 0
"""The number that encodes None in a field whose enum is encoded as a number."""


def peer_state_values(state: PeerState) -> Sequence[object]:
    """
    Convert a node's state to a list, to be gossiped as MessagePack; see Note [Only
    readable values].

    ``state.store``, which identifies the snapshot store, must be one short line of
    text, or None.
    """
    store = state.store
    member = state.member
    data = state.data
    record = state.bootstrap_record
    assert store is None or (store and store.isprintable())
    assert store is None or len(store.encode()) <= MAX_STORE_BYTES
    if record is not None:
        # The newest are at the end.
        record = evolve(record, withdrawn=record.withdrawn[-MAX_WITHDRAWN:])
    return [
        _NO_VALUE if data is None else _DATA_NUMBERS[data],
        None if member is None else [member.cluster_id, member.member_id],
        state.required_size,
        _values_if_readable(record, _bootstrap_record_values, _read_bootstrap_record),
        store,
        state.paused,
        list(state.unanswered[:_MAX_UNANSWERED]),
        _values_if_readable(state.invitation, _invitation_values, _read_invitation),
        [
            [position.cluster_id, position.member_id, position.term, position.index]
            for position in state.seen_positions[:_MAX_LOG_POSITIONS]
        ],
        [_printable_name(name) for name in state.data_holders[:_MAX_HOLDERS]],
        _values_if_readable(state.voter_list, _voter_list_values, _read_voter_list),
        state.cannot_act,
        state.max_learners,
        *_optional_values(state),
    ]


def _optional_values(state: PeerState) -> Sequence[object]:
    """Encode the optional fields of a node's state, omitting trailing defaults."""
    values = [
        None if state.recovery is None else _recovery_value(state.recovery),
        True,  # see Note [Flags for 1.6]
        None if state.trust is None else state.trust.values(),
        state.instance_id,
        None if state.maintenance is None else state.maintenance.values(),
        None if state.change_log is None else state.change_log.values(),
        None if state.summary is None else state.summary.values(),
        True,
        True,
        [one.values() for one in state.confirmations],
        state.ignores_new_clients,
        state.copies_database,
        [list(setting) for setting in state.settings] or None,
        state.only_line and line_text(state.only_line),
        state.admission and state.admission.values(),
        state.store_id,
        [bytes.fromhex(spare) for spare in state.spares[:_MAX_PEERS]] or None,
        state.data_end and state.data_end.values(),
    ]
    while values and (values[-1] is None or values[-1] is False):
        values.pop()
    return values


def read_peer_state(value: object) -> PeerState:
    """
    Decode a peer's state from the list of values in its report.

    :raises PayloadError: the values are invalid.
    """
    fields = read_record(value, "the peer state", 8)
    return PeerState(
        # None for a kind that only a newer version knows.
        data=_DATA_KINDS.get(read_number(fields.pull(), "the kind of data")),
        member=fields.pull_optional(_read_data_summary),
        required_size=read_number(fields.pull(), "the required size"),
        bootstrap_record=fields.pull_optional(_read_bootstrap_record),
        store=fields.pull_optional(read_text, "the store", MAX_STORE_BYTES),
        paused=_read_flag(fields.pull()),
        unanswered=_read_unanswered(fields.pull()),
        invitation=fields.pull_optional(_read_invitation),
        # The record may end anywhere from here on.
        seen_positions=_read_log_positions(fields.pull(default=[])),
        data_holders=_read_data_holders(fields.pull(default=[])),
        voter_list=fields.pull_optional(_read_voter_list),
        cannot_act=_read_flag(fields.pull(default=False)),
        max_learners=read_number(
            fields.pull(default=1), "the maximum number of learners"
        ),
        recovery=_read_recovery(fields.pull()),
        trust=TrustReport.from_values(fields.skip(1).pull()),
        instance_id=read_instance_id(fields.pull()),
        maintenance=MaintenanceReport.from_values(fields.pull()),
        change_log=ChangeLogState.from_values(fields.pull()),
        summary=NodeSummary.from_values(fields.pull()),
        confirmations=read_confirmations(fields.skip(2).pull()),
        ignores_new_clients=fields.pull() is True,
        copies_database=fields.pull() is True,
        settings=read_settings(fields.pull()),
        only_line=parse_line(str(fields.pull())),
        admission=Admission.from_values(fields.pull()),
        store_id=fields.pull_optional(read_text, "the store", MAX_STORE_BYTES),
        spares=fields.pull_optional(_read_spares) or (),
        data_end=DataEnd.from_values(fields.pull()),
    )


# -- writing ----------------------------------------------------------------------


def _values_if_readable[T](
    value: T | None,
    write: Callable[[T], Sequence[object]],
    read: Callable[[object], T | None],
) -> Sequence[object] | None:
    """Encode a value with ``write``; None unless ``read`` would decode it unchanged."""
    if value is None:
        return None
    try:
        values = write(value)
        read_again = read(values)
    except (PayloadError, ValueError):
        return None
    return values if read_again == value else None


def _printable_name(name: NodeName) -> str:
    """
    A node's name, shortened and with unprintable characters replaced by ``?``.

    The name is only for operators; what counts is that such a node exists.
    """
    printable = "".join(char if char.isprintable() else "?" for char in name)
    return printable.encode()[:_MAX_HOLDER_BYTES].decode(errors="ignore") or "?"


def _bootstrap_record_values(record: BootstrapRecord) -> list[object]:
    proposal = record.proposal
    phase = record.phase
    return [
        None if proposal is None else _bootstrap_proposal_values(proposal),
        _NO_VALUE if phase is None else _PHASE_NUMBERS[phase],
        [bytes.fromhex(proposal_id) for proposal_id in record.withdrawn],
    ]


def _bootstrap_proposal_values(proposal: BootstrapProposal) -> list[object]:
    return [
        bytes.fromhex(proposal.proposal_id),
        proposal.cluster_name,
        bytes.fromhex(proposal.lineage),
        proposal.generation,
        proposal.required_size,
        bytes.fromhex(proposal.proposer),
        [
            [bytes.fromhex(member.node_id), member.name, member.peer_url]
            for member in proposal.members
        ],
    ]


def _invitation_values(invitation: Invitation) -> list[object]:
    joining = invitation.joining
    return [
        bytes.fromhex(invitation.node_id),
        joining.cluster_id,
        joining.member_id,
        joining.lineage,
        [[name, peer_url] for name, peer_url in joining.peers],
        *([True] if invitation.has_auth else []),
    ]


def _recovery_value(state: RecoveryState) -> str:
    return json.dumps(state_to_json(state), separators=(",", ":"))


def _voter_list_values(voter_list: VoterList) -> list[object]:
    last = voter_list.last
    return [
        voter_list.cluster_id,
        None if last is None else last.term,
        None if last is None else last.index,
        [
            [voter.member_id, voter.name, list(voter.peer_urls)]
            for voter in voter_list.voters
        ],
    ]


# -- reading ----------------------------------------------------------------------


def _read_flag(value: object) -> bool:
    if not isinstance(value, bool):
        raise PayloadError("the flag 'paused' or 'cannot act' is not a boolean")
    return value


def _read_unanswered(value: object) -> tuple[MemberID, ...]:
    return tuple(
        MemberID(_read_nonzero(member_id, "the id of an unreachable member"))
        for member_id in read_list(
            value, "the members that do not answer", _MAX_UNANSWERED
        )
    )


def _read_data_holders(value: object) -> tuple[NodeName, ...]:
    return tuple(
        NodeName(read_text(name, "the name of a node with data", _MAX_HOLDER_BYTES))
        for name in read_list(value, "the nodes with data", _MAX_HOLDERS)
    )


def _read_spares(value: object) -> tuple[NodeID, ...]:
    spares = read_list(value, "the spares", _MAX_PEERS)
    return tuple(_read_node_id(spare, "the id of a spare") for spare in spares)


def _read_data_summary(value: object) -> MemberRef:
    fields = read_record(value, "the identity of the node's data", 2)
    return MemberRef(
        cluster_id=ClusterID(_read_nonzero(fields.pull(), "the cluster id")),
        member_id=MemberID(_read_nonzero(fields.pull(), "the member id")),
    )


def _read_bootstrap_record(value: object) -> BootstrapRecord | None:
    """
    Decode a peer's record of proposals to create a cluster. Return None if the proposal
    is in a phase that only a newer e2d knows.
    """
    fields = read_record(value, "the bootstrap record", 3)
    proposal = fields.pull_optional(_read_bootstrap_proposal)
    phase_number = read_number(fields.pull(), "the phase of a proposal")
    withdrawn = read_list(fields.pull(), "the withdrawn proposals", MAX_WITHDRAWN)
    ids = tuple(_read_proposal_id(proposal_id) for proposal_id in withdrawn)
    if (proposal is None) != (phase_number == _NO_VALUE):
        raise PayloadError(
            "the bootstrap record has a proposal without a phase, or the reverse"
        )
    if proposal is None:
        return BootstrapRecord(withdrawn=ids)
    if phase_number not in _PHASES:
        return None
    return BootstrapRecord(
        proposal=proposal, phase=_PHASES[phase_number], withdrawn=ids
    )


def _read_proposal_id(value: object) -> str:
    return read_bytes(value, "a proposal's id", _PROPOSAL_ID_BYTES).hex()


def _read_bootstrap_proposal(value: object) -> BootstrapProposal:
    fields = read_record(value, "the bootstrap proposal", 7)
    proposal = BootstrapProposal(
        proposal_id=_read_proposal_id(fields.pull()),
        cluster_name=read_text(fields.pull(), "the proposal's cluster"),
        lineage=read_bytes(fields.pull(), "the lineage", _PROPOSAL_LINEAGE_BYTES).hex(),
        generation=read_number(fields.pull(), "the generation"),
        required_size=read_number(fields.pull(), "the proposal's size"),
        proposer=_read_node_id(fields.pull(), "the proposer's id"),
        members=_read_members(fields.pull()),
    )
    problem = proposal_problem(proposal)
    if problem is not None:
        raise PayloadError(f"in the bootstrap proposal, {problem}")
    return proposal


def _read_members(value: object) -> tuple[InitialMember, ...]:
    members = []
    for member in read_list(value, "the proposed members", MAX_INITIAL_MEMBERS):
        fields = read_record(member, "a proposed member", 3)
        node_id = _read_node_id(fields.pull(), "a proposed member's id")
        name, peer_url = _pull_name_and_url(fields)
        members.append(InitialMember(node_id=node_id, name=name, peer_url=peer_url))
    return tuple(members)


def _read_invitation(value: object) -> Invitation:
    fields = read_record(value, "the invitation", 5)
    return Invitation(
        node_id=_read_node_id(fields.pull(), "the invited node's id"),
        joining=Joining(
            cluster_id=ClusterID(_read_nonzero(fields.pull(), "the cluster id")),
            member_id=MemberID(_read_nonzero(fields.pull(), "the member id")),
            lineage=fields.pull_optional(read_text, "the lineage", _MAX_LINEAGE_BYTES),
            peers=tuple(
                _pull_name_and_url(read_record(peer, "a member to join", 2))
                for peer in read_list(fields.pull(), "the members to join", _MAX_PEERS)
            ),
        ),
        has_auth=fields.pull() is True,
    )


def _read_recovery(value: object) -> RecoveryState | None:
    """
    Decode a peer's progress in a cluster recovery from JSON; None if it is absent or
    unreadable.

    A state that only a newer version understands is treated as if the peer had agreed
    to nothing.
    """
    try:
        return state_from_json(json.loads(value)) if isinstance(value, str) else None
    except (ValueError, RecursionError):
        return None


def _read_log_positions(value: object) -> tuple[SeenPosition, ...]:
    positions = read_list(value, "the log positions", _MAX_LOG_POSITIONS)
    return tuple(_read_log_position(position) for position in positions)


def _read_log_position(value: object) -> SeenPosition:
    fields = read_record(value, "a log position", 4)
    return SeenPosition(
        cluster_id=ClusterID(_read_nonzero(fields.pull(), "the cluster id")),
        member_id=MemberID(_read_nonzero(fields.pull(), "the member id")),
        term=read_number(fields.pull(), "a Raft term"),
        index=read_number(fields.pull(), "a Raft index"),
    )


def _read_voter_list(value: object) -> VoterList:
    fields = read_record(value, "the voter list", 4)
    cluster_id = ClusterID(_read_nonzero(fields.pull(), "the cluster id"))
    last = LogPosition(
        term=read_number(fields.pull(), "a Raft term"),
        index=read_number(fields.pull(), "a Raft index"),
    )
    voter_values = read_list(fields.pull(), "the voters", _MAX_VOTERS)
    voters = tuple(_read_voter(voter) for voter in voter_values)
    distinct_ids = {voter.member_id for voter in voters}
    if not voters or len(distinct_ids) < len(voters):
        raise PayloadError("the voter list is empty or contains a voter twice")
    return VoterList(cluster_id=cluster_id, last=last, voters=voters)


def _read_voter(value: object) -> Voter:
    fields = read_record(value, "a voter", 3)
    return Voter(
        member_id=MemberID(_read_nonzero(fields.pull(), "a voter's id")),
        name=fields.pull_optional(read_text, "a voter's name", _MAX_VOTER_BYTES),
        peer_urls=tuple(
            _read_voter_url(url)
            for url in read_list(fields.pull(), "a voter's peer URLs", _MAX_VOTER_URLS)
        ),
    )


def _read_voter_url(value: object) -> str:
    url = read_url(value, "a voter's peer URL")
    return read_text(url, "a voter's peer URL", _MAX_VOTER_BYTES)


def _pull_name_and_url(fields: Cursor) -> tuple[NodeName, str]:
    name = read_text(fields.pull(), "a member's name", _MAX_MEMBER_BYTES)
    peer_url = read_url(fields.pull(), "a member's peer URL")
    if len(name.encode()) + len(peer_url.encode()) > _MAX_MEMBER_BYTES:
        raise PayloadError(
            f"a member's name and URL have over {_MAX_MEMBER_BYTES} bytes"
        )
    return NodeName(name), peer_url


def _read_node_id(value: object, what: str) -> NodeID:
    return NodeID(read_bytes(value, what, _NODE_ID_BYTES).hex())


def _read_nonzero(value: object, what: str) -> int:
    """Check that a value is a positive number."""
    number = read_number(value, what)
    if number == 0:
        raise PayloadError(f"{what} is 0")
    return number
