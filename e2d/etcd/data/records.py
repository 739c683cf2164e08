"""
E2d's records in ``<dataDir>/e2d/``: how to read them, and their form as JSON.

A record that lacks a value is an error, never a default: a bootstrap record without its
phase would allow a second cluster to start. Some values come from other nodes, so the
decoders check everything, and the writers decode a record before they write it.

Note [Last start]: what an empty data directory means depends on how e2d last started a
new member in it. If a start to join a cluster is recorded, that came last. Otherwise it
is the bootstrap, if that was started. The record of this node's member counts only if
it belongs to that start, and not to an earlier one.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping

from attrs import frozen

from e2d.archive.names import ClusterFolder
from e2d.cluster.etcd_keys import continues
from e2d.etcd.data.record_store import fields_of, read_field, read_record, record_path
from e2d.formats import fields as check
from e2d.formats.fields import Fields, InvalidDocument
from e2d.interfaces import DataDirectoryError
from e2d.model import (
    MAX_INITIAL_MEMBERS,
    MAX_WITHDRAWN,
    BootstrapPhase,
    BootstrapProposal,
    BootstrapRecord,
    ClusterID,
    HoldsMember,
    InitialMember,
    Joining,
    Lost,
    MemberID,
    MemberRef,
    NodeID,
    NodeName,
    Pause,
    format_id,
    is_initial_peer,
    is_lineage,
    is_proposal_id,
    proposal_problem,
)

BOOTSTRAP = "founding"
"""
The name of the JSON file that records this node's part in bootstrapping a cluster.
"""

IDENTITY = "identity"
"""The name of the JSON file with the cluster's ID, lineage and generation."""

JOINING = "joining"
"""The name of the JSON file that records how this node last joined a cluster."""

MEMBER = "member"
"""
The name of the JSON file that records which member etcd runs as, or is about to run as.
"""

NAME = "name"
"""The name of the JSON file that records this node's name."""

NODE = "node"
"""The name of the JSON file that records this node's ID."""

# Larger than any cluster, and small enough for the limit of a record's size.
_MAXIMUM_PEERS = 32

_lineage = check.typed(str, "16 hex digits", is_lineage)
_proposal_id = check.typed(str, "the id of a bootstrap", is_proposal_id)
_phase = check.converted(check.string, "a phase of a bootstrap", BootstrapPhase)


@frozen(kw_only=True)
class LastStart:
    """
    The last bootstrap or join that e2d started in a data directory: see Note [Last
    start].

    :param start: None if e2d never started a new member here.
    :param member: the member that has served since, None if none has.
    """

    start: BootstrapProposal | Joining | None
    member: MemberRef | None

    @property
    def lost_state(self) -> Lost:
        """The state to report for the data directory if this member's data is gone."""
        known = self.member or self.start
        if isinstance(known, MemberRef | Joining):
            return Lost(member_id=known.member_id, cluster_id=known.cluster_id)
        return Lost()


def read_last_start(e2d_directory: str) -> LastStart:
    """
    Read the last bootstrap or join that e2d started in a data directory: see Note [Last
    start]. Blocks.

    :raises DataDirectoryError: a record can't be read.
    """
    member = read_member_identity(e2d_directory)
    joining = read_joining(e2d_directory)
    if joining is not None:
        joined = MemberRef(member_id=joining.member_id, cluster_id=joining.cluster_id)
        return LastStart(start=joining, member=joined if member == joined else None)
    bootstrap = read_bootstrap_record(e2d_directory)
    proposal = bootstrap.proposal if bootstrap.started else None
    return LastStart(start=proposal, member=member)


def read_lineage(e2d_directory: str) -> str | None:
    """
    Read the lineage of this disk's cluster. Blocks.

    :return: None if there is none on record.
    :raises DataDirectoryError: a record can't be read.
    """
    joining = read_joining(e2d_directory)
    if joining is not None:
        return joining.lineage
    bootstrap = read_bootstrap_record(e2d_directory)
    if bootstrap.proposal is None or not bootstrap.started:
        return None
    return bootstrap.proposal.lineage


def read_identity(e2d_directory: str) -> ClusterFolder | None:
    """
    Read the cluster's recorded ID, lineage and generation. Blocks.

    :return: None if the record is missing or unreadable.
    """
    try:
        record = read_record(e2d_directory, IDENTITY) or {}
    except DataDirectoryError:
        return None
    return ClusterFolder.parse(str(record.get("folder")))


def is_own_folder(own: ClusterFolder | None, folder: ClusterFolder) -> bool:
    """
    Whether a node may write backups into ``folder`` of the snapshot store.

    If the folder has the etcd cluster ID of ``own``, it must have the same lineage, and
    the same or a plausible later generation. All other folders are allowed.

    :param own: the cluster identity that is recorded on the node's disk, if any.
    """
    if own is None or own.cluster_id != folder.cluster_id:
        return True
    return continues((own.lineage, own.generation), (folder.lineage, folder.generation))


def read_bootstrap_record(e2d_directory: str) -> BootstrapRecord:
    """
    Read this node's record of cluster bootstraps; an empty one if there is none.
    Blocks.

    :raises DataDirectoryError: it can't be read.
    """
    return (
        read_as(e2d_directory, BOOTSTRAP, bootstrap_record_from_json)
        or BootstrapRecord()
    )


def read_joining(e2d_directory: str) -> Joining | None:
    """
    Read how etcd joined a cluster, None if it never did. Blocks.

    :raises DataDirectoryError: the record can't be read.
    """
    return read_as(e2d_directory, JOINING, joining_from_json)


def read_member_identity(e2d_directory: str) -> MemberRef | None:
    """
    Read which member etcd ran as last, None if there is no record of one. Blocks.

    :raises DataDirectoryError: the record can't be read.
    """
    return read_as(e2d_directory, MEMBER, member_identity_from_json)


def read_node_id(e2d_directory: str) -> NodeID | None:
    """
    Read the node id, None if the node has none yet. Blocks.

    :raises DataDirectoryError: the record can't be read.
    """
    text = read_field(e2d_directory, NODE, "id", check.string)
    return None if text is None else NodeID(text)


def read_as[Record](
    e2d_directory: str,
    name: str,
    decode: Callable[[Mapping[str, object], str], Record],
) -> Record | None:
    """Read and decode one of e2d's JSON state files; None if there is none. Blocks."""
    record = read_record(e2d_directory, name)
    if record is None:
        return None
    return decode(record, record_path(e2d_directory, name))


def start_mark(start: BootstrapProposal | Joining, node_id: NodeID) -> bytes:
    """
    The content of the marker file that is written before a member's first start.

    See `e2d.etcd.data.examination`.
    """
    if isinstance(start, BootstrapProposal):
        mark = {"founding": start.proposal_id, "node": node_id}
    else:
        mark = {
            "cluster": format_id(start.cluster_id),
            "member": format_id(start.member_id),
            "node": node_id,
        }
    return json.dumps(mark, sort_keys=True).encode() + b"\n"


def bootstrap_record_to_json(bootstrap: BootstrapRecord) -> dict[str, object]:
    """Encode this node's record of cluster bootstraps as a JSON object."""
    proposal = bootstrap.proposal
    phase = bootstrap.phase
    return {
        "founding": None if proposal is None else _proposal_to_json(proposal),
        "phase": None if phase is None else phase.value,
        "withdrawn": list(bootstrap.withdrawn),
    }


def bootstrap_record_from_json(
    record: Mapping[str, object], path: str
) -> BootstrapRecord:
    """
    Decode and check the record of cluster bootstraps from a JSON object.

    :raises DataDirectoryError: something is missing, or contradicts something else.
    """
    with fields_of(record, path) as fields:
        proposal = fields.required("founding", check.nullable(_proposal))
        phase = fields.required("phase", check.nullable(_phase))
        withdrawn = fields.required("withdrawn", check.list_of(_proposal_id))
        if len(withdrawn) > MAX_WITHDRAWN:
            raise DataDirectoryError(
                f"{path}: more than {MAX_WITHDRAWN} attempts to bootstrap a cluster "
                "were withdrawn on this node; find the cause in e2d's log, then move "
                "the data directory away to start again"
            )
        if len(set(withdrawn)) != len(withdrawn):
            raise InvalidDocument("'withdrawn' lists an id twice")
        if (proposal is None) != (phase is None):
            raise InvalidDocument("only one of 'founding' and 'phase' is set")
        bootstrap = BootstrapRecord(proposal=proposal, phase=phase, withdrawn=withdrawn)
        if proposal and bootstrap.started and proposal.proposal_id in withdrawn:
            raise InvalidDocument("a bootstrap is both started and withdrawn")
        return bootstrap


def _proposal_to_json(proposal: BootstrapProposal) -> dict[str, object]:
    return {
        "id": proposal.proposal_id,
        "cluster": proposal.cluster_name,
        "lineage": proposal.lineage,
        "generation": proposal.generation,
        "size": proposal.required_size,
        "proposer": proposal.proposer,
        "founders": [
            {"node": member.node_id, "name": member.name, "url": member.peer_url}
            for member in proposal.members
        ],
    }


def _proposal(value: object) -> BootstrapProposal:
    fields = Fields(value)
    proposal = BootstrapProposal(
        proposal_id=fields.required("id", check.string),
        cluster_name=fields.required("cluster", check.string),
        lineage=fields.required("lineage", check.string),
        generation=fields.required("generation", check.integer),
        required_size=fields.required("size", check.integer),
        proposer=NodeID(fields.required("proposer", check.string)),
        members=tuple(
            InitialMember(
                node_id=NodeID(member.required("node", check.string)),
                name=NodeName(member.required("name", check.string)),
                peer_url=member.required("url", check.string),
            )
            for member in fields.required(
                "founders", check.list_of(Fields, MAX_INITIAL_MEMBERS, 1)
            )
        ),
    )
    problem = proposal_problem(proposal)
    if problem is not None:
        raise InvalidDocument(problem)
    return proposal


def joining_to_json(joining: Joining) -> dict[str, object]:
    """Encode as a JSON object how a member joins a cluster."""
    return {
        "cluster": format_id(joining.cluster_id),
        "member": format_id(joining.member_id),
        "lineage": joining.lineage,
        "peers": [{"name": name, "url": url} for name, url in joining.peers],
    }


def joining_from_json(record: Mapping[str, object], path: str) -> Joining:
    """
    Decode from a JSON object how a member joins a cluster.

    :raises DataDirectoryError: something is missing or invalid.
    """
    identity = member_identity_from_json(record, path)
    with fields_of(record, path) as fields:
        return Joining(
            cluster_id=identity.cluster_id,
            member_id=identity.member_id,
            lineage=fields.required("lineage", check.nullable(_lineage)),
            peers=fields.required("peers", check.list_of(_peer, _MAXIMUM_PEERS, 1)),
        )


def _peer(value: object) -> tuple[NodeName, str]:
    fields = Fields(value)
    peer = (
        NodeName(fields.required("name", check.string)),
        fields.required("url", check.string),
    )
    if not is_initial_peer(*peer):
        raise InvalidDocument("a peer has an invalid 'name' or 'url'")
    return peer


def member_identity_to_json(identity: MemberRef | HoldsMember) -> dict[str, object]:
    """Encode a member ID and a cluster ID as a JSON object."""
    return {
        "member": format_id(identity.member_id),
        "cluster": format_id(identity.cluster_id),
    }


def member_identity_from_json(record: Mapping[str, object], path: str) -> MemberRef:
    """
    Decode a member ID and a cluster ID from a JSON object.

    :raises DataDirectoryError: something is missing or invalid.
    """
    with fields_of(record, path) as fields:
        return MemberRef(
            member_id=MemberID(fields.required("member", check.etcd_id)),
            cluster_id=ClusterID(fields.required("cluster", check.etcd_id)),
        )


def pause_to_json(pause: Pause) -> dict[str, object]:
    """Encode an operator's pause of e2d as a JSON object."""
    assert pause.until_at.tzinfo is not None
    return {
        "until": pause.until_at.isoformat(),
        "by": pause.by,
        "reason": pause.reason,
    }


def pause_from_json(record: Mapping[str, object], path: str) -> Pause:
    """
    Decode an operator's pause of e2d from a JSON object.

    :raises DataDirectoryError: something is missing or invalid.
    """
    with fields_of(record, path) as fields:
        return Pause(
            until_at=fields.required("until", check.aware_time),
            by=fields.required("by", check.string),
            reason=fields.required("reason", check.string),
        )
