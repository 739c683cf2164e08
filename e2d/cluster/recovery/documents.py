"""
Encodes and decodes the proposals, orders and records of recoveries as JSON.

The same documents are used on disk, in the snapshot store and in gossip.

They come from other nodes, so the decoders check every value. Unknown keys are ignored.
"""

from __future__ import annotations

import re
from collections.abc import Callable

from e2d.advice import cut, printable
from e2d.advice.encoding import encode_commands, with_commands
from e2d.cluster.etcd_keys import MAX_GENERATION, MAX_SIZE
from e2d.cluster.leases import LONGEST_WAIT
from e2d.formats import fields as check
from e2d.formats.fields import Fields, InvalidDocument
from e2d.model import (
    ClusterID,
    InitialMember,
    LogPosition,
    MemberID,
    NodeID,
    NodeName,
    OrderKind,
    RecoveryOrder,
    RecoveryRecord,
    RecoveryState,
    RestorePhase,
    RestoreProposal,
    SnapshotSource,
    SurvivorSource,
    format_id,
)
from e2d.model.etcd import LongLock
from e2d.model.instances import instance_fields, read_instance_id, read_scopes
from e2d.model.recovery import DamageRestore, FailureCause, TwinSighting

MAX_ITEMS = 32
"""The length limit of a list in a recovery document: more than a cluster has nodes."""

MAX_TEXT = 512
"""The maximum number of characters in a name, URL or message of a recovery document."""

TWIN_SEEN = "a cluster with these nodes' addresses or disks was alive elsewhere"
"""The reason in a twin's order to stop. A document has no other mark: never reword."""

_UNMARKED = re.compile("(?<=changes, run )[a-z0-9 -]{1,120} -c CONFIG")
"""
Matches the command that restores the state before a gap in the change log, which e2d
1.6 sends and stores without its backquotes.
"""

_number = check.number((1 << 64) - 1)
_generation = check.number(MAX_GENERATION)
_text = check.line(MAX_TEXT)
_random_id = check.matching("[0-9a-f]{32}", "32 hex digits")
_short_id = check.matching("[0-9a-f]{16}", "16 hex digits")
_hex = check.matching("[0-9a-f]{1,16}", "1 to 16 hex digits")
_lease = check.matching("[0-7]?[0-9a-f]{1,15}", "the ID of a lease")
_argument = check.matching("--[a-z]{1,20}|[0-9a-f]{1,20}", "an option or a number")
_cluster_id = check.converted(
    _hex, "a cluster id", lambda word: ClusterID(int(word, 16))
)
_member_id = check.converted(_hex, "a member id", lambda word: MemberID(int(word, 16)))
_phase = check.converted(_text, "a phase of a restore", RestorePhase)
_kind = check.converted(_text, "a kind of order", OrderKind)
_time = check.converted(_text, "a time with its offset from UTC", check.aware_time)
_snapshot = check.converted(_text, "the name of a snapshot", SnapshotSource)

type _Document = dict[str, object]


def as_text(message: str) -> str:
    """Make a message printable, and short enough for a recovery document."""
    return printable(cut(message, MAX_TEXT)) or "?"


def proposal_to_json(proposal: RestoreProposal) -> _Document:
    """Encode a proposed restore as a JSON object."""
    instances = {
        node: instance_fields(name, proposal.scopes)
        for node, name in proposal.instances
    }
    as_of = {"as_of": proposal.as_of.isoformat()} if proposal.as_of else {}
    known: _Document = {}
    if proposal.known_voters is not None:
        known["known_voters"] = [format_id(voter) for voter in proposal.known_voters]
    if proposal.was_encrypted is not None:
        known["encrypted"] = proposal.was_encrypted
    if proposal.wait_seconds:
        known["wait_seconds"] = proposal.wait_seconds
    if proposal.long_locks:
        known["long_locks"] = [
            {"lease": lock.lease, "ttl": lock.ttl_seconds}
            for lock in proposal.long_locks
        ]
    return {
        "id": proposal.proposal_id,
        "lineage": proposal.lineage,
        "generation": proposal.generation,
        "cluster": format_id(proposal.cluster_id),
        "size": proposal.size,
        "nodes": [
            {"node": node.node_id, "name": node.name, "url": node.peer_url}
            | instances.get(node.node_id, {})
            for node in proposal.nodes
        ],
        "replaces": [format_id(cluster_id) for cluster_id in proposal.replaces],
        "source": _source_to_json(proposal.source),
        "first_revision": proposal.first_revision,
        "ordered": proposal.ordered,
        "assumed": proposal.assumed,
        **as_of,
        **known,
        **({"damage": _damage_to_json(proposal.damage)} if proposal.damage else {}),
    }


def proposal_from_json(value: object) -> RestoreProposal:
    """
    Decode a proposed restore from JSON.

    :raises InvalidDocument: the value is not a valid proposal.
    """
    fields = Fields(value)
    proposal = RestoreProposal(
        proposal_id=fields.required("id", _random_id),
        lineage=fields.required("lineage", _short_id),
        generation=fields.required("generation", _generation),
        cluster_id=fields.required("cluster", _cluster_id),
        size=fields.required("size", check.number(MAX_SIZE)),
        nodes=fields.required("nodes", check.list_of(_node, MAX_ITEMS)),
        replaces=fields.required("replaces", check.list_of(_cluster_id, MAX_ITEMS)),
        source=fields.required("source", _source),
        first_revision=fields.required("first_revision", _number),
        ordered=fields.required("ordered", check.boolean),
        assumed=fields.required("assumed", check.boolean),
        as_of=fields.if_valid("as_of", _time),
        was_encrypted=fields.if_valid("encrypted", check.boolean),
        damage=fields.optional("damage", _damage),
        known_voters=fields.optional(
            "known_voters", check.list_of(_member_id, MAX_ITEMS)
        ),
        wait_seconds=min(fields.if_valid("wait_seconds", _number) or 0, LONGEST_WAIT),
        long_locks=fields.if_valid("long_locks", check.list_of(_lock, MAX_ITEMS)) or (),
        instances=tuple(
            (_node(node.document).node_id, instance_id)
            for node in fields.required("nodes", check.list_of(Fields))
            if (instance_id := node.optional("instance_id", read_instance_id))
        ),
        scopes=read_scopes(
            node.document for node in fields.required("nodes", check.list_of(Fields))
        ),
    )
    if not (proposal.nodes and proposal.size and proposal.generation):
        raise InvalidDocument("a proposed restore has no nodes, size or generation")
    if proposal.cluster_id in proposal.replaces:
        raise InvalidDocument("a proposed restore replaces its own cluster")
    return proposal


def record_to_json(record: RecoveryRecord) -> _Document:
    """Encode a node's recovery record as a JSON object."""
    return {
        "promises": [proposal_to_json(proposal) for proposal in record.promises],
        "withdrawn": list(record.withdrawn),
        "committed": _optional(record.committed, proposal_to_json),
        "phase": None if record.phase is None else record.phase.value,
        "order": _optional(record.order, _order_to_json),
        **({} if record.twin is None else {"twin": _twin_to_json(record.twin)}),
    }


def record_from_json(value: object) -> RecoveryRecord:
    """
    Decode a node's recovery record from JSON.

    :raises InvalidDocument: the value is not a valid record.
    """
    fields = Fields(value)
    record = RecoveryRecord(
        promises=fields.required(
            "promises", check.list_of(proposal_from_json, MAX_ITEMS)
        ),
        withdrawn=fields.required("withdrawn", check.list_of(_random_id, MAX_ITEMS)),
        committed=fields.optional("committed", proposal_from_json),
        phase=fields.optional("phase", _phase),
        order=fields.optional("order", _order),
        twin=fields.optional("twin", _twin),
    )
    if record.phase is not None and record.committed is None:
        raise InvalidDocument("'phase' is set, but no restore is committed")
    return record


def state_to_json(state: RecoveryState) -> _Document:
    """Encode the recovery state that a node reports to its peers as a JSON object."""
    watch = {"watch_seconds": state.watch_seconds, "saw_writes": state.saw_writes}
    last = {"last_attempt": _problem_to_json(state.last_problem, FailureCause())}
    return {
        **record_to_json(state.record),
        "lineage": state.lineage,
        "last_entry": _optional(state.last_entry, _position_to_json),
        "newest_backup": state.newest_backup,
        "willing": state.willing,
        "has_backups": state.has_backups,
        **({"set_aside": True} if state.has_set_aside else {}),
        "failures": state.failures,
        **_problem_to_json(state.problem, state.cause),
        **(last if state.last_problem else {}),
        **({} if state.quota_bytes is None else {"quota_bytes": state.quota_bytes}),
        **({} if state.watch_seconds is None else watch),
    }


def state_from_json(value: object) -> RecoveryState:
    """
    Decode the recovery state that a node reports to its peers.

    :raises InvalidDocument: the value is not a valid state.
    """
    fields = Fields(value)
    return RecoveryState(
        record=record_from_json(value),
        lineage=fields.optional("lineage", _short_id),
        last_entry=fields.optional("last_entry", _position),
        newest_backup=fields.optional("newest_backup", _text),
        willing=fields.document.get("willing") is True,
        has_backups=fields.required("has_backups", check.boolean),
        has_set_aside=fields.document.get("set_aside") is True,
        failures=fields.required("failures", _number),
        quota_bytes=fields.optional("quota_bytes", _number),
        watch_seconds=fields.optional("watch_seconds", _number),
        saw_writes=fields.document.get("saw_writes") is True,
        last_problem=fields.optional(
            "last_attempt", lambda last: _problem(Fields(last))
        ),
        problem=_problem(fields),
        cause=_cause(fields),
    )


def _order_to_json(order: RecoveryOrder) -> _Document:
    return {
        "id": order.order_id,
        "kind": order.kind.value,
        "serial": order.serial,
        "by": order.by,
        "until": order.until_at.isoformat(),
        "generation": order.generation,
        "snapshot": None if order.snapshot is None else order.snapshot.name,
        "cluster": _optional(order.cluster_id, format_id),
        "replaces": [format_id(cluster_id) for cluster_id in order.replaces],
        "gone": list(order.gone),
        "now": order.now,
        "chosen": order.chosen,
        "lineage": order.lineage,
        **_problem_to_json(order.problem, order.cause),
    }


def _order(value: object) -> RecoveryOrder:
    fields = Fields(value)
    order = RecoveryOrder(
        order_id=fields.required("id", _random_id),
        kind=fields.required("kind", _kind),
        serial=fields.required("serial", _number),
        by=fields.optional("by", _text),
        until_at=fields.required("until", _time),
        generation=fields.required("generation", _generation),
        snapshot=fields.optional("snapshot", _snapshot),
        cluster_id=fields.optional("cluster", _cluster_id),
        replaces=fields.required("replaces", check.list_of(_cluster_id, MAX_ITEMS)),
        gone=fields.required("gone", check.list_of(_text, MAX_ITEMS)),
        now=fields.required("now", check.boolean),
        chosen=fields.document.get("chosen") is True,
        lineage=fields.optional("lineage", _short_id),
        problem=_problem(fields),
        cause=_cause(fields),
        saw_twin=fields.document.get("problem") == TWIN_SEEN,
    )
    subject = order.snapshot if order.kind is OrderKind.SNAPSHOT else order.cluster_id
    if subject is None and order.kind is not OrderKind.STOP:
        raise InvalidDocument("an order names neither a snapshot nor a cluster")
    return order


def _damage_to_json(damage: DamageRestore) -> _Document:
    return {"written": damage.written_at.isoformat(), "at": damage.at.isoformat()}


def _damage(value: object) -> DamageRestore:
    fields = Fields(value)
    return DamageRestore(
        written_at=fields.required("written", _time), at=fields.required("at", _time)
    )


def _twin_to_json(twin: TwinSighting) -> _Document:
    return {
        "cluster": format_id(twin.cluster_id),
        "first": twin.first_at.isoformat(),
        "last": twin.last_at.isoformat(),
    }


def _twin(value: object) -> TwinSighting:
    fields = Fields(value)
    return TwinSighting(
        cluster_id=fields.required("cluster", _cluster_id),
        first_at=fields.required("first", _time),
        last_at=fields.required("last", _time),
    )


def _problem_to_json(problem: str | None, cause: FailureCause) -> _Document:
    if not problem:
        return {"problem": problem}
    return {
        "problem": problem[:],  # a plain string, without the commands
        "commands": encode_commands(problem),
        "lacks_key": cause.lacks_key,
        "before_gap": list(cause.before_gap),
        "nearest": list(cause.nearest),
        **({"setting": cause.setting} if cause.setting else {}),
    }


def _problem(fields: Fields) -> str | None:
    problem = fields.optional("problem", _text)
    if problem is None:
        return None
    marked = _UNMARKED.sub(r"`\g<0>`", problem)
    return with_commands(marked, fields.document.get("commands"))


def _cause(fields: Fields) -> FailureCause:
    arguments = check.list_of(_argument, MAX_ITEMS)
    return FailureCause(
        lacks_key=fields.optional("lacks_key", check.boolean) or False,
        before_gap=fields.optional("before_gap", arguments) or (),
        nearest=fields.optional("nearest", arguments) or (),
        setting=fields.optional("setting", _text),
    )


def _source_to_json(source: SnapshotSource | SurvivorSource) -> _Document:
    if isinstance(source, SnapshotSource):
        return {"snapshot": source.name}
    position = _position_to_json(source.last_entry)
    return {"cluster": format_id(source.cluster_id), **position}


def _source(value: object) -> SnapshotSource | SurvivorSource:
    fields = Fields(value)
    if "snapshot" in fields.document:
        return fields.required("snapshot", _snapshot)
    return SurvivorSource(fields.required("cluster", _cluster_id), _position(value))


def _position_to_json(position: LogPosition) -> _Document:
    return {"term": position.term, "index": position.index}


def _position(value: object) -> LogPosition:
    fields = Fields(value)
    return LogPosition(
        term=fields.required("term", _number), index=fields.required("index", _number)
    )


def _lock(value: object) -> LongLock:
    fields = Fields(value)
    return LongLock(
        lease=fields.required("lease", _lease),
        ttl_seconds=fields.required("ttl", _number),
    )


def _node(value: object) -> InitialMember:
    fields = Fields(value)
    return InitialMember(
        node_id=NodeID(fields.required("node", _short_id)),
        name=NodeName(fields.required("name", _text)),
        peer_url=fields.required("url", _text),
    )


def _optional[T, U](value: T | None, convert: Callable[[T], U]) -> U | None:
    return None if value is None else convert(value)
