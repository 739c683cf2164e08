"""
E2d's records in ``<dataDir>/e2d/``: how to read them, and their form as JSON.

A record that lacks a value is an error, never a default: a bootstrap record without its
phase would allow a second cluster to start. Some values come from other nodes, so the
decoders check everything, and the writers decode a record before they write it.

Note [Last start]: one start of etcd by e2d decides what an empty directory means. That
is the joining on record, if there is one, because it came last, or else the bootstrap,
if it was started. The record of the member belongs to that start, or to an earlier one:
then it does not count.
"""

from __future__ import annotations

import json
import os
import re
from collections.abc import Callable, Mapping, Sequence
from datetime import datetime
from typing import TypeVar

from attrs import frozen

from e2d.etcd.data.record_store import invalid_record, read_record
from e2d.interfaces import DataDirectoryError
from e2d.model import (
    MAX_INITIAL_MEMBERS,
    MAX_WITHDRAWN,
    BootstrapPhase,
    BootstrapProposal,
    BootstrapRecord,
    ClusterID,
    InitialMember,
    Joining,
    Lost,
    MemberID,
    NodeID,
    NodeName,
    Pause,
    format_id,
    is_initial_peer,
    is_lineage,
    is_proposal_id,
    proposal_problem,
)

__all__ = [
    "BOOTSTRAP",
    "JOINING",
    "MEMBER",
    "NAME",
    "NODE",
    "LastStart",
    "MemberIdentity",
    "bootstrap_record_from_json",
    "bootstrap_record_to_json",
    "joining_from_json",
    "joining_to_json",
    "member_identity_from_json",
    "member_identity_to_json",
    "pause_from_json",
    "pause_to_json",
    "read_bootstrap_record",
    "read_joining",
    "read_last_start",
    "read_lineage",
    "read_member_identity",
    "read_node_id",
    "required_value",
    "start_mark",
]

BOOTSTRAP = "founding"
"""The name of the bootstrap record."""

JOINING = "joining"
"""The name of the record of the last start that joined a cluster."""

MEMBER = "member"
"""The name of the record of the member that etcd runs as, or is about to run as."""

NAME = "name"
"""The name of the record of the node's name."""

NODE = "node"
"""The name of the record of the node id."""

# Larger than any cluster, and small enough for the limit of a record's size.
_MAXIMUM_PEERS = 32

_ETCD_ID = re.compile(r"[1-9a-f][0-9a-f]{0,15}")

_V = TypeVar("_V")
_Record = TypeVar("_Record")


@frozen
class MemberIdentity:
    """The ids of the member that a directory belongs to."""

    member_id: MemberID
    cluster_id: ClusterID


@frozen(kw_only=True)
class LastStart:
    """
    The last start of a new member in a directory: see Note [Last start].

    :param start: None if e2d never started a new member here.
    :param member: the member that has served since, None if none has.
    """

    start: BootstrapProposal | Joining | None
    member: MemberIdentity | None

    @property
    def lost_state(self) -> Lost:
        """The state of the directory if the data of this start is gone."""
        if self.member is not None:
            return Lost(
                member_id=self.member.member_id, cluster_id=self.member.cluster_id
            )
        if isinstance(self.start, Joining):
            return Lost(
                member_id=self.start.member_id, cluster_id=self.start.cluster_id
            )
        return Lost()


def read_last_start(e2d_directory: str) -> LastStart:
    """
    Read the last start of a new member: see Note [Last start]. Blocks.

    :raises DataDirectoryError: a record can't be read.
    """
    member = read_member_identity(e2d_directory)
    joining = read_joining(e2d_directory)
    if joining is not None:
        joined = MemberIdentity(joining.member_id, joining.cluster_id)
        return LastStart(start=joining, member=joined if member == joined else None)
    bootstrap = read_bootstrap_record(e2d_directory)
    proposal = bootstrap.proposal if bootstrap.started else None
    return LastStart(start=proposal, member=member)


def read_lineage(e2d_directory: str) -> str | None:
    """
    Read the lineage of the cluster that this disk belongs to. Blocks.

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


def read_bootstrap_record(e2d_directory: str) -> BootstrapRecord:
    """
    Read the bootstrap record; an empty one if there is none. Blocks.

    :raises DataDirectoryError: it can't be read.
    """
    return (
        _read_as(e2d_directory, BOOTSTRAP, bootstrap_record_from_json)
        or BootstrapRecord()
    )


def read_joining(e2d_directory: str) -> Joining | None:
    """
    Read how etcd joined a cluster, None if it never did. Blocks.

    :raises DataDirectoryError: the record can't be read.
    """
    return _read_as(e2d_directory, JOINING, joining_from_json)


def read_member_identity(e2d_directory: str) -> MemberIdentity | None:
    """
    Read which member etcd ran as last, None if there is no record of one. Blocks.

    :raises DataDirectoryError: the record can't be read.
    """
    return _read_as(e2d_directory, MEMBER, member_identity_from_json)


def read_node_id(e2d_directory: str) -> NodeID | None:
    """
    Read the node id, None if the node has none yet. Blocks.

    :raises DataDirectoryError: the record can't be read.
    """
    return _read_as(
        e2d_directory,
        NODE,
        lambda record, where: NodeID(required_value(record, "id", str, where)),
    )


def _read_as(
    e2d_directory: str,
    name: str,
    decode: Callable[[Mapping[str, object], str], _Record],
) -> _Record | None:
    record = read_record(e2d_directory, name)
    if record is None:
        return None
    return decode(record, os.path.join(e2d_directory, f"{name}.json"))


def start_mark(start: BootstrapProposal | Joining, node_id: NodeID) -> bytes:
    """The content of the start mark; see `e2d.etcd.data.examination`."""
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
    """The bootstrap record as a JSON object."""
    proposal, phase = bootstrap.proposal, bootstrap.phase
    return {
        "founding": None if proposal is None else _proposal_to_json(proposal),
        "phase": None if phase is None else phase.value,
        "withdrawn": list(bootstrap.withdrawn),
    }


def bootstrap_record_from_json(
    record: Mapping[str, object], path: str
) -> BootstrapRecord:
    """
    The bootstrap record in a JSON object.

    :raises DataDirectoryError: something is missing, or contradicts something else.
    """
    inner = _optional_value(record, "founding", dict, path)
    proposal = None if inner is None else _proposal_from_json(inner, path)
    phase = _phase(_optional_value(record, "phase", str, path), path)
    withdrawn = _withdrawn(required_value(record, "withdrawn", list, path), path)
    if (proposal is None) != (phase is None):
        raise invalid_record(path, "a phase goes with a founding")
    bootstrap = BootstrapRecord(proposal=proposal, phase=phase, withdrawn=withdrawn)
    current = None if proposal is None else proposal.proposal_id
    if bootstrap.started and current in withdrawn:
        raise invalid_record(path, "a founding was started and is withdrawn")
    return bootstrap


def _phase(value: str | None, path: str) -> BootstrapPhase | None:
    try:
        return None if value is None else BootstrapPhase(value)
    except ValueError as error:
        raise invalid_record(path, "there is no such phase") from error


def _withdrawn(ids: Sequence[object], path: str) -> tuple[str, ...]:
    if len(ids) > MAX_WITHDRAWN:
        raise DataDirectoryError(
            f"{path}: more than {MAX_WITHDRAWN} foundings were withdrawn here; "
            "see why none came about, then move the data directory away to start anew"
        )
    texts = [each for each in ids if isinstance(each, str)]
    if len({each for each in texts if is_proposal_id(each)}) != len(ids):
        raise invalid_record(path, "'withdrawn' holds what is no id, or one twice")
    return tuple(texts)


def _proposal_to_json(proposal: BootstrapProposal) -> dict[str, object]:
    return {
        "id": proposal.proposal_id,
        "cluster": proposal.cluster_name,
        "lineage": proposal.lineage,
        "generation": proposal.generation,
        "size": proposal.required_size,
        "proposer": proposal.proposer,
        "founders": [
            {"node": each.node_id, "name": each.name, "url": each.peer_url}
            for each in proposal.members
        ],
    }


def _proposal_from_json(record: Mapping[str, object], path: str) -> BootstrapProposal:
    proposal = BootstrapProposal(
        proposal_id=required_value(record, "id", str, path),
        cluster_name=required_value(record, "cluster", str, path),
        lineage=required_value(record, "lineage", str, path),
        generation=required_value(record, "generation", int, path),
        required_size=required_value(record, "size", int, path),
        proposer=NodeID(required_value(record, "proposer", str, path)),
        members=tuple(
            InitialMember(
                node_id=NodeID(required_value(each, "node", str, path)),
                name=NodeName(required_value(each, "name", str, path)),
                peer_url=required_value(each, "url", str, path),
            )
            for each in _object_list(record, "founders", MAX_INITIAL_MEMBERS, path)
        ),
    )
    problem = proposal_problem(proposal)
    if problem is not None:
        raise invalid_record(path, problem)
    return proposal


def joining_to_json(joining: Joining) -> dict[str, object]:
    """The record of a joining as a JSON object."""
    return {
        "cluster": format_id(joining.cluster_id),
        "member": format_id(joining.member_id),
        "lineage": joining.lineage,
        "peers": [{"name": name, "url": url} for name, url in joining.peers],
    }


def joining_from_json(record: Mapping[str, object], path: str) -> Joining:
    """
    The joining in a JSON object.

    :raises DataDirectoryError: something is missing or invalid.
    """
    identity = member_identity_from_json(record, path)
    lineage = _optional_value(record, "lineage", str, path)
    if lineage is not None and not is_lineage(lineage):
        raise invalid_record(path, "'lineage' is not what it should be")
    peers = tuple(
        (
            NodeName(required_value(each, "name", str, path)),
            required_value(each, "url", str, path),
        )
        for each in _object_list(record, "peers", _MAXIMUM_PEERS, path)
    )
    if not all(is_initial_peer(*each) for each in peers):
        raise invalid_record(path, "a 'name' or 'url' is not what it should be")
    return Joining(
        cluster_id=identity.cluster_id,
        member_id=identity.member_id,
        lineage=lineage,
        peers=peers,
    )


def member_identity_to_json(identity: MemberIdentity) -> dict[str, object]:
    """The ids of a member as a JSON object."""
    return {
        "member": format_id(identity.member_id),
        "cluster": format_id(identity.cluster_id),
    }


def member_identity_from_json(
    record: Mapping[str, object], path: str
) -> MemberIdentity:
    """
    The ids of a member in a JSON object.

    :raises DataDirectoryError: something is missing or invalid.
    """
    return MemberIdentity(
        MemberID(int(_matching_text(record, "member", _ETCD_ID, path), 16)),
        ClusterID(int(_matching_text(record, "cluster", _ETCD_ID, path), 16)),
    )


def pause_to_json(pause: Pause) -> dict[str, object]:
    """A pause as a JSON object."""
    assert pause.until_at.tzinfo is not None
    return {
        "until": pause.until_at.isoformat(),
        "by": pause.by,
        "reason": pause.reason,
    }


def pause_from_json(record: Mapping[str, object], path: str) -> Pause:
    """
    The pause in a JSON object.

    :raises DataDirectoryError: something is missing or invalid.
    """
    text = required_value(record, "until", str, path)
    try:
        until_at = datetime.fromisoformat(text)
    except ValueError as error:
        raise DataDirectoryError(f"{path}: not a time: {text!r}") from error
    if until_at.tzinfo is None:
        raise DataDirectoryError(f"{path}: a time without its offset: {text!r}")
    return Pause(
        until_at=until_at,
        by=required_value(record, "by", str, path),
        reason=required_value(record, "reason", str, path),
    )


def required_value(
    record: Mapping[str, object], key: str, kind: type[_V], path: str
) -> _V:
    """
    A value that a record must have.

    :param kind: the type that the value must have.
    :param path: the path of the record, for the error.
    :raises DataDirectoryError: the value is missing, or has another type.
    """
    value = record.get(key)
    # Not isinstance: True would count as an int.
    if type(value) is not kind:
        raise invalid_record(path, f"{key!r} is not a {kind.__name__}")
    return value


def _optional_value(
    record: Mapping[str, object], key: str, kind: type[_V], path: str
) -> _V | None:
    """A value that may be null; the key must be there."""
    if key in record and record[key] is None:
        return None
    return required_value(record, key, kind, path)


def _matching_text(
    record: Mapping[str, object], key: str, pattern: re.Pattern[str], path: str
) -> str:
    """A string that must match a pattern."""
    text = required_value(record, key, str, path)
    if not pattern.fullmatch(text):
        raise invalid_record(path, f"{key!r} is not what it should be")
    return text


def _object_list(
    record: Mapping[str, object], key: str, maximum: int, path: str
) -> Sequence[Mapping[str, object]]:
    """A list of 1 to ``maximum`` JSON objects."""
    objects = required_value(record, key, list, path)
    if not 1 <= len(objects) <= maximum:
        raise invalid_record(path, f"{key!r} has {len(objects)} entries")
    for each in objects:
        if not isinstance(each, dict):
            raise invalid_record(path, f"{key!r} has an entry that is no object")
    return objects
