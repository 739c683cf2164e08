"""
The keys of e2d in etcd, below ``/.e2d/``: encoded and decoded. Pure.

Note [Keys of the cluster]

The keys are read in one range request, which proves a quorum, and are written by
transactions. A value that cannot be decoded has the cautious meaning: an unreadable
size is no size, and an unreadable change is a change under way. An unreadable size or
lineage is reported as well, since that is not the same as a missing one.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping
from datetime import UTC, datetime
from typing import TypeVar

from attrs import asdict, field, frozen

from e2d.cluster.restarts.record import RESTART, RestartRecord, read_restart
from e2d.model import (
    ClusterID,
    MemberID,
    NodeID,
    RestoreProposal,
    SnapshotSource,
    format_id,
    is_lineage,
)

__all__ = [
    "CHANGE",
    "DRILL",
    "JOINING",
    "LINEAGE",
    "MAX_SIZE",
    "PREFIX",
    "RANGE_END",
    "RESTORED",
    "SIZE",
    "SNAPSHOT",
    "VOLATILE",
    "VOLATILE_END",
    "VOLATILE_MARKER",
    "ClusterKeys",
    "DrillRecord",
    "JoiningRecord",
    "LastSnapshot",
    "RemovalRequest",
    "SizeInForce",
    "departed_key",
    "encode_change",
    "encode_drill",
    "encode_joining",
    "encode_lineage",
    "encode_removal_request",
    "encode_restored",
    "encode_size",
    "encode_snapshot",
    "leaving_key",
    "read_keys",
    "read_size",
    "removal_request_key",
]

PREFIX = b"/.e2d/"
RANGE_END = b"/.e2d0"
"""The end of the range that holds all of them."""

LINEAGE = b"/.e2d/lineage"
SIZE = b"/.e2d/size"
CHANGE = b"/.e2d/change"
JOINING = b"/.e2d/joining"
SNAPSHOT = b"/.e2d/snapshot"
DRILL = b"/.e2d/drill"
RESTORED = b"/.e2d/restored"
_LEAVING = b"/.e2d/leaving/"
_ASKED = b"/.e2d/asked/"
_DEPARTED = b"/.e2d/departed/"

VOLATILE = b"/_e2d/"
VOLATILE_END = b"/_e2d0"
"""The range of users' keys that a restore clears, as the original e2d does."""

VOLATILE_MARKER = b"/_e2d/snapshot"
"""Has the time of the last restore, in RFC 3339."""

MAX_VALUE_BYTES = 4096
"""Of one value, which holds a few names and numbers."""

MAX_SIZE = 9
"""
As for ``requiredClusterSize``: in a larger cluster each write waits for too many
members.
"""

MAX_GENERATION = 999_999
"""Names of snapshots have six digits for it."""

MAX_UNTAKEN = 64
"""Seats that were not taken are counted up to this number."""

_V = TypeVar("_V")


@frozen(kw_only=True)
class SizeInForce:
    """
    How many voters the cluster agreed to have.

    See "One target size" in docs/safety.rst.

    :param configured: the ``requiredClusterSize`` at the time of that decision: nodes
        that still have it propose nothing new.
    :param leaving: the members that a person chose to be removed first.
    """

    size: int
    configured: int
    leaving: frozenset[MemberID] = frozenset()


@frozen(kw_only=True)
class JoiningRecord:
    """
    The node that the one unstarted member was added for.

    See "A member has one owner" in docs/safety.rst.

    :param peer_url: its peer URL, which identifies the member in etcd's list.
    :param untaken_seats: how many seats in a row it did not take before, or gave up.
    :param given_up: whether it took the last one, which was removed because nobody
        could ask it.
    """

    node_id: NodeID
    peer_url: str
    untaken_seats: int = 0
    given_up: bool = False


@frozen(kw_only=True)
class RemovalRequest:
    """
    A person's request to remove a member.

    :param replace: whether to wait until another member has caught up.
    :param by: the person, as ``uid 0``.
    """

    replace: bool
    by: str


@frozen(kw_only=True)
class LastSnapshot:
    """
    The newest backup of the cluster.

    :param name: the name of its objects in the store, without their suffix.
    :param revision: the revision of the newest write in it.
    :param taken_at: in UTC.
    :param state: a short digest of users and members, which change without a revision.
    :param seconds: how long it took: the next one waits at least as long.
    :param number: counts the snapshots; 0 if an e2d took it that does not count.
    """

    name: str
    revision: int
    taken_at: datetime
    stored_bytes: int
    state: str
    seconds: int = 0
    number: int = 0

    @property
    def version(self) -> str:
        """The part of its name that a person gives in commands."""
        return self.name.rpartition("-")[2]


@frozen(kw_only=True)
class DrillRecord:
    """
    What the drills of a cluster have found.

    :param generation: of the cluster. A restored one inherits the key, and ignores it.
    :param ended_at: when the last drill ended, or was skipped.
    :param after: the version of its snapshot or, if it took none, of the newest.
    :param number: the number of that snapshot.
    :param verified: the version of the last backup that passed.
    :param problem: why a drill failed; None once another has passed.
    :param skipped: why the last drill was skipped; None if it was not.
    """

    generation: int
    ended_at: datetime | None = None
    after: str | None = None
    number: int = 0
    verified: str | None = None
    verified_at: datetime | None = None
    problem: str | None = None
    skipped: str | None = None


@frozen(kw_only=True)
class ClusterKeys:
    """
    All keys of e2d in etcd, at one moment.

    :param generation: how many clusters this lineage has had, this one included.
    :param restored: the cluster whose volatile keys were last cleared; None if none.
    :param size: None if nobody has written it yet.
    :param change: the change under way and the node that makes it, in a line; None if
        there is none.
    :param leaving: the members that were stopped cleanly and are to come back.
    :param departed: the nodes that are not to be invited again.
    :param snapshot: the newest backup; None if there is none, or it cannot be decoded.
    :param drill: None if this generation has had none.
    :param restart: the lock for restarts, and the last order for a rolling one.
    :param undecodable: `SIZE` and `LINEAGE` if their values cannot be decoded; `PREFIX`
        if there were too many keys to read.
    """

    lineage: str | None = None
    generation: int = 1
    restored: ClusterID | None = None
    size: SizeInForce | None = None
    change: str | None = None
    joining: JoiningRecord | None = None
    leaving: frozenset[MemberID] = frozenset()
    removal_requests: Mapping[MemberID, RemovalRequest] = field(factory=dict)
    departed: frozenset[NodeID] = frozenset()
    snapshot: LastSnapshot | None = None
    drill: DrillRecord | None = None
    restart: RestartRecord = RestartRecord()
    undecodable: frozenset[bytes] = frozenset()

    @property
    def drill_writes(self) -> int:
        """1 if a drill was recorded after the last snapshot, which needs no new one."""
        drill, last = self.drill, self.snapshot
        return int(
            drill is not None and last is not None and drill.after == last.version
        )


def leaving_key(member_id: MemberID) -> bytes:
    """The key that notes a clean stop of a member."""
    return _LEAVING + format_id(member_id).encode()


def removal_request_key(member_id: MemberID) -> bytes:
    """The key of a person's request to remove a member."""
    return _ASKED + format_id(member_id).encode()


def departed_key(node_id: NodeID) -> bytes:
    """The key of a node that is not to be invited again."""
    return _DEPARTED + node_id.encode()


def encode_lineage(lineage: str, generation: int = 1) -> bytes:
    """
    The value of `LINEAGE`. The generation is left out until a cluster is restored.
    """
    record: dict[str, object] = {"lineage": lineage}
    if generation > 1:
        record["generation"] = generation
    return _encode(record)


def encode_restored(proposal: RestoreProposal) -> bytes:
    """The value of `RESTORED`: the new cluster, and what it was made from."""
    source = proposal.source
    origin = source.name if isinstance(source, SnapshotSource) else "survivors"
    return _encode({"cluster": format_id(proposal.cluster_id), "from": origin})


def encode_size(size: SizeInForce) -> bytes:
    """The value of `SIZE`."""
    record: dict[str, object] = {"size": size.size, "configured": size.configured}
    if size.leaving:
        record["leaving"] = sorted(map(format_id, size.leaving))
    return _encode(record)


def encode_joining(joining: JoiningRecord) -> bytes:
    """The value of `JOINING`."""
    return _encode(
        {
            "node": joining.node_id,
            "url": joining.peer_url,
            "vain": joining.untaken_seats,
            "given_up": joining.given_up,
        }
    )


def encode_change(holder: NodeID, step: str) -> bytes:
    """The value of `CHANGE`: which node changes what."""
    return _encode({"node": holder, "step": step})


def encode_snapshot(snapshot: LastSnapshot) -> bytes:
    """The value of `SNAPSHOT`."""
    return _encode(
        {
            "name": snapshot.name,
            "revision": snapshot.revision,
            "taken_at": snapshot.taken_at.astimezone(UTC).isoformat(),
            "stored_bytes": snapshot.stored_bytes,
            "state": snapshot.state,
            "seconds": snapshot.seconds,
            **({"number": snapshot.number} if snapshot.number else {}),
        }
    )


def encode_drill(drill: DrillRecord) -> bytes:
    """The value of `DRILL`."""
    return _encode(
        {
            key: value.isoformat() if isinstance(value, datetime) else value
            for key, value in asdict(drill).items()
        }
    )


def encode_removal_request(asked: RemovalRequest) -> bytes:
    """The value of a person's request to remove a member."""
    return _encode({"replace": asked.replace, "by": asked.by})


def _encode(record: Mapping[str, object]) -> bytes:
    return json.dumps(record, sort_keys=True).encode()


def read_keys(pairs: Iterable[tuple[bytes, bytes]]) -> ClusterKeys:
    """
    Decode all keys; see Note [Keys of the cluster].

    :param pairs: keys and values.
    """
    found = dict(pairs)
    members = {key: value for key, value in found.items() if key.startswith(_ASKED)}
    asked = {
        member_id: _removal_request(value)
        for key, value in members.items()
        if (member_id := _member_of_key(key, _ASKED)) is not None
    }
    leaving = (
        _member_of_key(key, _LEAVING) for key in found if key.startswith(_LEAVING)
    )
    lineage, size = _lineage(found.get(LINEAGE)), read_size(found.get(SIZE))
    read = {LINEAGE: lineage, SIZE: size}
    return ClusterKeys(
        lineage=lineage,
        generation=_generation(found.get(LINEAGE)),
        restored=_restored(found.get(RESTORED)),
        size=size,
        change=_change(found.get(CHANGE)),
        joining=_joining(found.get(JOINING)),
        leaving=frozenset(each for each in leaving if each is not None),
        removal_requests=asked,
        departed=frozenset(
            NodeID(key.removeprefix(_DEPARTED).decode("ascii", "replace"))
            for key in found
            if key.startswith(_DEPARTED)
        ),
        snapshot=_snapshot(found.get(SNAPSHOT)),
        drill=_drill(found.get(DRILL), _generation(found.get(LINEAGE))),
        restart=read_restart(found.get(RESTART), _generation(found.get(LINEAGE))),
        undecodable=frozenset(
            key for key in read if key in found and read[key] is None
        ),
    )


def _json_object(value: bytes | None) -> Mapping[str, object]:
    if value is None or len(value) > MAX_VALUE_BYTES:
        return {}
    try:
        record = json.loads(value)
    except (ValueError, RecursionError):
        return {}
    return record if isinstance(record, dict) else {}


def _value(record: Mapping[str, object], key: str, kind: type[_V]) -> _V | None:
    value = record.get(key)
    if isinstance(value, str) and not value.isprintable():
        return None  # it could break a line of the log, and e2d never writes it
    return value if type(value) is kind else None


def _lineage(value: bytes | None) -> str | None:
    lineage = _value(_json_object(value), "lineage", str)
    # No disk can store any other value, so no node could join.
    return lineage if lineage is not None and is_lineage(lineage) else None


def _generation(value: bytes | None) -> int:
    """See `encode_lineage`."""
    generation = _value(_json_object(value), "generation", int) or 1
    return min(max(1, generation), MAX_GENERATION)


def _restored(value: bytes | None) -> ClusterID | None:
    number = _member_id((_value(_json_object(value), "cluster", str) or "").encode())
    return None if number is None else ClusterID(number)


def read_size(value: bytes | None) -> SizeInForce | None:
    """The size on record; None if there is none, or it cannot be decoded."""
    record = _json_object(value)
    size, configured = _value(record, "size", int), _value(record, "configured", int)
    if size is None or configured is None or not 1 <= size <= MAX_SIZE:
        return None
    leaving = _value(record, "leaving", list) or ()
    return SizeInForce(
        size=size,
        configured=configured,
        leaving=frozenset(
            member_id
            for each in leaving
            if isinstance(each, str)
            and (member_id := _member_id(each.encode("utf-8", "replace"))) is not None
        ),
    )


def _change(value: bytes | None) -> str | None:
    if value is None:
        return None
    record = _json_object(value)
    node, step = _value(record, "node", str), _value(record, "step", str)
    return f"node {node or 'unknown'}: {step or 'a change that is not understood'}"


def _joining(value: bytes | None) -> JoiningRecord | None:
    record = _json_object(value)
    node, url = _value(record, "node", str), _value(record, "url", str)
    if node is None or url is None:
        return None
    vain = min(max(0, _value(record, "vain", int) or 0), MAX_UNTAKEN)
    given_up = _value(record, "given_up", bool) or False
    return JoiningRecord(
        node_id=NodeID(node), peer_url=url, untaken_seats=vain, given_up=given_up
    )


def _snapshot(value: bytes | None) -> LastSnapshot | None:
    record = _json_object(value)
    name, state = _value(record, "name", str), _value(record, "state", str)
    revision = _value(record, "revision", int)
    stored_bytes = _value(record, "stored_bytes", int)
    taken_at = _time(record, "taken_at")
    if name is None or state is None or revision is None or stored_bytes is None:
        return None
    if taken_at is None:
        return None
    return LastSnapshot(
        name=name,
        revision=revision,
        taken_at=taken_at,
        stored_bytes=stored_bytes,
        state=state,
        seconds=max(0, _value(record, "seconds", int) or 0),
        number=max(0, _value(record, "number", int) or 0),
    )


def _drill(value: bytes | None, generation: int) -> DrillRecord | None:
    record = _json_object(value)
    if _value(record, "generation", int) != generation:
        return None
    return DrillRecord(
        generation=generation,
        ended_at=_time(record, "ended_at"),
        after=_value(record, "after", str),
        number=_value(record, "number", int) or 0,
        verified=_value(record, "verified", str),
        verified_at=_time(record, "verified_at"),
        problem=_value(record, "problem", str),
        skipped=_value(record, "skipped", str),
    )


def _time(record: Mapping[str, object], key: str) -> datetime | None:
    try:
        time = datetime.fromisoformat(_value(record, key, str) or "")
        return None if time.tzinfo is None else time.astimezone(UTC)
    except (ValueError, OverflowError):
        return None


def _removal_request(value: bytes) -> RemovalRequest:
    record = _json_object(value)
    return RemovalRequest(
        # An unreadable request removes no member before another has caught up.
        replace=_value(record, "replace", bool) is not False,
        by=_value(record, "by", str) or "somebody",
    )


def _member_of_key(key: bytes, room: bytes) -> MemberID | None:
    """The member that a key names; None if it is spelled differently from ours."""
    return _member_id(key.removeprefix(room))


def _member_id(word: bytes) -> MemberID | None:
    try:
        number = int(word, 16)
    except ValueError:
        return None
    known = 0 < number < 1 << 64 and format_id(MemberID(number)).encode() == word
    return MemberID(number) if known else None
