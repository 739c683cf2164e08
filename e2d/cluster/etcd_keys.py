"""
Encodes and decodes e2d's own keys in etcd, below ``/.e2d/``. Pure.

Note [Keys of the cluster]

The keys are read in one range request, which proves a quorum, and are written by
transactions. A value that cannot be decoded is interpreted cautiously: an unreadable
cluster size counts as not set, and an unreadable record of a membership change counts
as a change under way. An unreadable size is reported as well, since that is not the
same as a missing one. For values that are shown, see `e2d.cluster.key_text`.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping, Sequence
from datetime import UTC, datetime, timedelta

from attrs import asdict, field, frozen

from e2d.advice.problem import Problem
from e2d.cluster.key_text import cited, count, operator, word
from e2d.cluster.restarts.record import RESTART, RestartRecord, read_restart
from e2d.cluster.wording import without_numbers
from e2d.formats import fields as check
from e2d.formats.fields import Fields, InvalidDocument
from e2d.model import (
    ClusterID,
    MemberID,
    NodeID,
    RestoreProposal,
    SnapshotSource,
    format_id,
    is_lineage,
)

PREFIX = b"/.e2d/"
RANGE_END = b"/.e2d0"
"""The exclusive end of the etcd key range that holds all of e2d's own keys."""

AGENTS = b"/.e2d/agents/"
LINEAGE = b"/.e2d/lineage"
PUT_BACK = b"/.e2d/put-back"
SIZE = b"/.e2d/size"
CHANGE = b"/.e2d/change"
JOINING = b"/.e2d/joining"
SNAPSHOT = b"/.e2d/snapshot"
INVENTORY = b"/.e2d/inventory"
GATEWAYS = b"/.e2d/gateways"
CLOCK = b"/.e2d/clock"
DRILL = b"/.e2d/drill"
DELETES = b"/.e2d/deletes"
RESTORED = b"/.e2d/restored"
MOVED = b"/.e2d/moved"
RIVALS = b"/.e2d/rivals"
PATRONI = b"/.e2d/patroni"
_LEAVING = b"/.e2d/leaving/"
_ASKED = b"/.e2d/asked/"
_DEPARTED = b"/.e2d/departed/"

INITIALIZE_SUFFIX = b"/initialize"
LEADER_SUFFIX = b"/leader"
FAILOVER_SUFFIX = b"/failover"
SYNC_SUFFIX = b"/sync"
"""The ends of Patroni's keys: see ``AbstractDCS`` in its source."""

KUBERNETES_SUFFIX = b"/namespaces/kube-system"
"""The end of a key that each API server creates."""

KUBERNETES_MARKERS = (
    b"/registry" + KUBERNETES_SUFFIX,
    b"/kubernetes.io" + KUBERNETES_SUFFIX,
)
"""That key below the usual prefix, and below OpenShift's."""

VOLATILE = b"/_e2d/"
VOLATILE_END = b"/_e2d0"
"""The exclusive end of the volatile keys, which are the same as in Go e2d."""

VOLATILE_MARKER = b"/_e2d/snapshot"
"""The etcd key that holds the time of the last restore, in RFC 3339."""

MAX_VALUE_BYTES = 4096
"""The size limit for a value of e2d's own etcd keys, each a few names and numbers."""

MAX_SIZE = 9
"""
The largest target number of voters, as for ``requiredClusterSize``.

In a larger cluster each write waits for too many members.
"""

MAX_GENERATION = 999_999
"""The highest generation: snapshot names have six digits for it."""

# A jump beyond both of these would use up the generations that restores need.
_MAX_RAISE = 1000
_PLAUSIBLE_GENERATION = 100_000

MAX_UNTAKEN = 64
"""The highest value of the counter of a node's consecutive failures to join."""

SHOWN_FOR = timedelta(hours=1)
"""For how long the status shows a mass delete."""

# e2d never writes another text, which could break a line of the log.
printable_text = check.typed(str, "a printable text", str.isprintable)
# Near the year 1 or 9999, arithmetic with a time overflows.
_time = check.converted(
    check.matching("[1-8][ -~]*", "a time"), "a time", check.utc_time
)
_snapshot_seconds = check.number(86400)
# Commands take a revision of up to 18 digits.
_revision = check.number(10**18 - 1)
# No disk can store any other value, so no node could join.
_lineage = check.typed(str, "a lineage", is_lineage)


@frozen(kw_only=True)
class SizeInForce:
    """
    The target size, as recorded in etcd.

    See "One target size" in docs/internals/safety.rst.

    :param configured: the value of ``requiredClusterSize`` when the target was set.
        Nodes that are still configured with this value do not try to change the target.
    :param leaving: the members that an operator chose to be removed first.
    """

    size: int
    configured: int
    leaving: frozenset[MemberID] = frozenset()


@frozen(kw_only=True)
class JoiningRecord:
    """
    A record in etcd that says which node may start a member that was added but has not
    started yet.

    See "A member has one owner" in docs/internals/safety.rst.

    :param peer_url: its peer URL, which identifies the member in etcd's list.
    :param untaken_seats: how many times in a row the node has failed to join.
    :param given_up: whether the node did start its last member, which was then removed
        because no other node could query it.
    """

    node_id: NodeID
    peer_url: str
    untaken_seats: int = 0
    given_up: bool = False


@frozen(kw_only=True)
class RemovalRequest:
    """
    An operator's request to remove a member.

    :param replace: whether to wait until another member has caught up.
    :param by: the operator, as ``uid 0``.
    """

    replace: bool
    by: str


@frozen(kw_only=True)
class LastSnapshot:
    """
    The newest backup of the cluster.

    :param name: the name of its objects in the store, without their suffix.
    :param revision: the revision of the newest write in it.
    :param taken_at: when the snapshot was taken, in UTC.
    :param state: a short digest of users and members, which change without a revision.
    :param seconds: the snapshot's duration. The next snapshot waits at least as long.
    :param number: the snapshot's sequence number; 0 if the e2d that took it does not
        number snapshots.
    :param etcd_minor: the minor version of etcd that its data has; 0 if not known.
    :param in_use_bytes: the bytes in use in the source member's database; 0 if unknown.
    :param is_encrypted: None if e2d 1.5 or older has taken it.
    """

    name: str
    revision: int
    taken_at: datetime
    stored_bytes: int
    state: str
    seconds: int = 0
    number: int = 0
    etcd_minor: int = 0
    in_use_bytes: int = 0
    is_encrypted: bool | None = None

    @property
    def version(self) -> str:
        """
        The last part of the snapshot's name, by which commands refer to the snapshot.
        """
        return self.name.rpartition("-")[2]


@frozen
class DrillReason:
    """
    Why a drill failed or was skipped.

    :param line: the reason as it is recorded, which begins with ``on NODE:``.
    :param own: the problem, if this node ran the drill. It is not recorded, since text
        from etcd is never taken for advice.
    :ivar kind: equal for reasons of one node that differ only in their numbers.
    """

    line: str
    own: Problem | None = field(default=None, eq=False)
    kind: tuple[str, str] = field(init=False, eq=False, repr=False)

    @kind.default
    def _kind(self) -> tuple[str, str]:
        node, _, reason = self.line.partition(": ")
        return node, without_numbers(reason)

    def __str__(self) -> str:
        return self.line


@frozen(kw_only=True)
class DrillRecord:
    """
    The results of a cluster's drills, as recorded in etcd.

    :param generation: the cluster's generation. A restored cluster inherits this record
        with the old number, and ignores it.
    :param ended_at: when the last drill ended, or was skipped.
    :param after: the version of the last drill's snapshot or, if it took none, of the
        newest snapshot.
    :param number: the number of that snapshot.
    :param verified: the version of the last backup that passed.
    :param keys_compared: whether its keys were compared with the cluster's; None if
        an older e2d ran the drill.
    :param store_problem: why a drill of the main store failed; None once another has
        passed.
    :param copy_problem: why the drill of ``snapshot.copy`` failed; None once that has
        passed.
    :param skipped: why the last drill was skipped; None if it was not.
    :param failed_without_etcd: whether the last failure was of a check without etcd.
    :param time_percent: how long the last restore that passed took, in percent of
        `e2d.cluster.backups.change_log.expected_restore_seconds`.
    """

    generation: int
    ended_at: datetime | None = None
    after: str | None = None
    number: int = 0
    verified: str | None = None
    verified_at: datetime | None = None
    keys_compared: bool | None = None
    store_problem: DrillReason | None = None
    skipped: DrillReason | None = None
    time_percent: int | None = None
    copy_problem: DrillReason | None = None
    failed_without_etcd: bool = False

    @property
    def problem(self) -> DrillReason | None:
        """Why a drill failed, of the main store or else of the copy."""
        return self.store_problem or self.copy_problem


@frozen(kw_only=True)
class MassDelete:
    """
    The last time that the cluster lost most of its keys, as recorded in etcd.

    :param lineage: with ``generation``, the cluster in which it happened. A restored or
        mirrored cluster inherits this record, and ignores it.
    :param node: the node that has noticed it, and tells its hooks. It is never shown.
    :param at: when ``last_revision`` was recorded in the change log.
    :param first_revision: that of the first delete.
    :param keys_left: the number of keys after the last delete, without e2d's own.
    """

    lineage: str
    generation: int
    node: str
    at: datetime
    first_revision: int
    last_revision: int
    keys_before: int
    keys_left: int

    def is_recent(self, now: datetime) -> bool:
        """Whether the notice is still shown. Its writer's clock may be ahead."""
        return abs(now - self.at) < SHOWN_FOR


@frozen(kw_only=True)
class ClusterKeys:
    """
    The decoded values of all keys that e2d keeps in etcd, at one moment.

    :param overruled: the lineage and generation in etcd, if they are to be rewritten.
    :param put_back: the value of `PUT_BACK`, which says which cluster wrote the
        lineage.
    :param restored: the cluster for which a restore last cleared the volatile keys;
        None if none.
    :param moved_from: the generation that this one continues, if only moves to other
        addresses have raised the generation since.
    :param restored_as_of: the time of the backup that this generation was restored
        from, if known.
    :param restored_encrypted: whether that backup was encrypted, if known.
    :param restored_at: the time of the restore. `read_keys` cannot know that.
    :param kubernetes_restored_at: the same time, if Kubernetes uses the data.
    :param patroni: what the restore has to tell Patroni's owner, with its time.
    :param size: the target size; None if it has not been written yet.
    :param size_overruled: whether ``size`` is not what etcd has. See Note [Confirmed
        keys] in `e2d.cluster.membership.confirmed`.
    :param stored_size: the size that etcd has, if it is overruled.
    :param unconfirmed_requests: the members whose removal requests are ignored.
    :param change: the membership change under way and the node that makes it, in a
        line; None if there is none.
    :param leaving: the members that were stopped cleanly and are to come back.
    :param departed: the nodes that are not to be invited to join again.
    :param snapshot: the newest backup; None if there is none, or it cannot be decoded.
    :param inventory: the value of `INVENTORY`: see `e2d.cluster.backups.inventory`.
    :param gateways: the digests of the addresses that lead to one snapshot store: see
        `e2d.snapshots.writing.gateways`.
    :param drill: the results of drills; None if this generation has had none.
    :param mass_delete: the last one of this generation, however old.
    :param restart: the lock for restarts, and the last order for a rolling restart.
    :param unusable: `SIZE` if its value cannot be decoded; `CHANGE` if it has no
        lease; `PREFIX` if there were too many keys to read.
    """

    lineage: str | None = None
    generation: int = 1
    overruled: tuple[str | None, int] | None = None
    put_back: bytes | None = None
    restored: ClusterID | None = None
    moved_from: int | None = None
    restored_as_of: datetime | None = None
    restored_encrypted: bool | None = None
    restored_at: datetime | None = field(default=None, eq=False)
    kubernetes_restored_at: datetime | None = field(default=None, eq=False)
    patroni: Mapping[str, datetime] = field(factory=dict)
    size: SizeInForce | None = None
    size_overruled: bool = False
    stored_size: SizeInForce | None = None
    unconfirmed_requests: frozenset[MemberID] = frozenset()
    change: str | None = None
    joining: JoiningRecord | None = None
    leaving: frozenset[MemberID] = frozenset()
    removal_requests: Mapping[MemberID, RemovalRequest] = field(factory=dict)
    departed: frozenset[NodeID] = frozenset()
    snapshot: LastSnapshot | None = None
    inventory: bytes | None = None
    gateways: tuple[str, ...] = ()
    drill: DrillRecord | None = None
    mass_delete: MassDelete | None = None
    restart: RestartRecord = RestartRecord()
    unusable: frozenset[bytes] = frozenset()

    @property
    def drill_writes(self) -> int:
        """
        The number of etcd writes since the last snapshot that only recorded a drill.

        The number is 0 or 1. Such a write does not call for a new snapshot.
        """
        drill = self.drill
        last = self.snapshot
        return int(
            drill is not None and last is not None and drill.after == last.version
        )


def continues(own: tuple[str, int], found: tuple[str | None, int]) -> bool:
    """
    Whether ``found`` has ``own``'s lineage, and the same or a plausible later
    generation.
    """
    own_lineage, own_generation = own
    lineage, generation = found
    limit = max(own_generation + _MAX_RAISE, _PLAUSIBLE_GENERATION)
    return lineage == own_lineage and own_generation <= generation <= limit


def agent_key(lease: int) -> bytes:
    """The etcd key under which the backup agent with this lease registers."""
    return AGENTS + b"%016x" % lease


def leaving_key(member_id: MemberID) -> bytes:
    """The key that notes a clean stop of a member."""
    return _LEAVING + format_id(member_id).encode()


def removal_request_key(member_id: MemberID) -> bytes:
    """The etcd key of an operator's request to remove a member."""
    return _ASKED + format_id(member_id).encode()


def departed_key(node_id: NodeID) -> bytes:
    """The etcd key which marks a node that must not be invited to join again."""
    return _DEPARTED + node_id.encode()


def encode_lineage(lineage: str, generation: int = 1) -> bytes:
    """Encode the value of the key `LINEAGE`. A generation of 1 is left out."""
    record: dict[str, object] = {"lineage": lineage}
    if generation > 1:
        record["generation"] = generation
    return _encode(record)


def encode_put_back(cluster_id: ClusterID, lineage: str | None) -> bytes:
    """
    Encode the value of the etcd key `PUT_BACK`, which records that a node of this
    cluster has ``lineage`` on its disk.
    """
    return _encode({"cluster": format_id(cluster_id), "lineage": lineage})


def encode_restored(proposal: RestoreProposal) -> bytes:
    """Encode the id and the source of a restored cluster for the key `RESTORED`."""
    source = proposal.source
    origin = source.name if isinstance(source, SnapshotSource) else "survivors"
    record: dict[str, object] = {
        "cluster": format_id(proposal.cluster_id),
        "from": origin,
    }
    if proposal.as_of is not None:
        record.update(as_of=proposal.as_of.isoformat(), generation=proposal.generation)
    if proposal.was_encrypted is not None:
        record.update(encrypted=proposal.was_encrypted, generation=proposal.generation)
    return _encode(record)


def encode_moved(generation: int, moved_from: int) -> bytes:
    """Encode for the key `MOVED` that only moves have led to a generation."""
    return _encode({"generation": generation, "from": moved_from})


def encode_rivals(generation: int, folders: Iterable[str]) -> bytes:
    """
    Encode for the key `RIVALS` the backup folders that a generation does not succeed.

    :param folders: none if an operator has chosen to keep this cluster.
    """
    return _encode({"generation": generation, "folders": sorted(folders)})


def encode_size(size: SizeInForce) -> bytes:
    """Encode the cluster's target size for the key `SIZE`."""
    record: dict[str, object] = {"size": size.size, "configured": size.configured}
    if size.leaving:
        record["leaving"] = sorted(map(format_id, size.leaving))
    return _encode(record)


def encode_joining(joining: JoiningRecord) -> bytes:
    """Encode the record of the joining node for the key `JOINING`."""
    return _encode(
        {
            "node": joining.node_id,
            "url": joining.peer_url,
            "vain": joining.untaken_seats,
            "given_up": joining.given_up,
        }
    )


def encode_change(holder: NodeID, step: str) -> bytes:
    """Encode a membership change, and the node that makes it, for the key `CHANGE`."""
    return _encode({"node": holder, "step": step})


def encode_snapshot(snapshot: LastSnapshot) -> bytes:
    """Encode the record of the newest snapshot for the key `SNAPSHOT`."""
    encrypted = snapshot.is_encrypted
    return _encode(
        {
            "name": snapshot.name,
            "revision": snapshot.revision,
            "taken_at": snapshot.taken_at.astimezone(UTC).isoformat(),
            "stored_bytes": snapshot.stored_bytes,
            "state": snapshot.state,
            "seconds": snapshot.seconds,
            **({"number": snapshot.number} if snapshot.number else {}),
            **({"etcd_minor": snapshot.etcd_minor} if snapshot.etcd_minor else {}),
            **({"in_use": snapshot.in_use_bytes} if snapshot.in_use_bytes else {}),
            **({} if encrypted is None else {"encrypted": encrypted}),
        }
    )


def encode_drill(drill: DrillRecord) -> bytes:
    """Encode the results of drills for the key `DRILL`."""
    record = asdict(drill, recurse=False) | {"problem": drill.problem}
    del record["store_problem"]
    for key, value in record.items():
        if isinstance(value, datetime):
            record[key] = value.isoformat()
        elif isinstance(value, DrillReason):
            record[key] = value.line
    return _encode(record)


def encode_mass_delete(record: MassDelete) -> bytes:
    """Encode a mass delete for the key `DELETES`."""
    return _encode(asdict(record) | {"at": record.at.astimezone(UTC).isoformat()})


def encode_removal_request(asked: RemovalRequest) -> bytes:
    """Encode an operator's request to remove a member as an etcd value."""
    return _encode({"replace": asked.replace, "by": asked.by})


def _encode(record: Mapping[str, object]) -> bytes:
    return json.dumps(record, sort_keys=True).encode()


def read_keys(pairs: Iterable[tuple[bytes, bytes]]) -> ClusterKeys:
    """
    Decode all of e2d's own keys in etcd; see Note [Keys of the cluster].

    :param pairs: keys and values.
    """
    values = dict(pairs)
    requests = _by_member(values, _ASKED)
    lineage = fields_in(values.get(LINEAGE)).if_valid("lineage", _lineage)
    size = read_size(values.get(SIZE))
    generation = _generation(values.get(LINEAGE))
    moved_from = read_moved(values.get(MOVED), generation)
    restore = _own_restore(values.get(RESTORED), moved_from or generation)
    return ClusterKeys(
        lineage=lineage,
        generation=generation,
        put_back=values.get(PUT_BACK),
        restored=_restored(values.get(RESTORED)),
        moved_from=moved_from,
        restored_as_of=restore.if_valid("as_of", _time),
        restored_encrypted=restore.if_valid("encrypted", check.boolean),
        patroni=read_patroni(values.get(PATRONI), _restored(values.get(RESTORED))),
        size=size,
        change=_change(values.get(CHANGE)),
        joining=_joining(values.get(JOINING)),
        leaving=frozenset(_by_member(values, _LEAVING)),
        removal_requests={
            member_id: _removal_request(requests[member_id]) for member_id in requests
        },
        departed=frozenset(
            NodeID(key.removeprefix(_DEPARTED).decode("ascii", "replace"))
            for key in values
            if key.startswith(_DEPARTED)
        ),
        snapshot=_snapshot(values.get(SNAPSHOT)),
        inventory=values.get(INVENTORY),
        gateways=_gateways(values.get(GATEWAYS)),
        drill=_drill(values.get(DRILL), generation),
        mass_delete=_mass_delete(values.get(DELETES), lineage, generation),
        restart=read_restart(values.get(RESTART), generation),
        unusable=frozenset({SIZE} if SIZE in values and size is None else ()),
    )


def fields_in(value: bytes | None) -> Fields:
    """
    Parse an etcd value as a JSON object. A missing or invalid value has no fields.
    """
    try:
        return Fields({} if value is None else check.parse_json(value, MAX_VALUE_BYTES))
    except InvalidDocument:
        return Fields({})


_MAX_GATEWAYS = 100
"""How many addresses fit into `GATEWAYS`. One that is still in use is added again."""


def encode_gateways(stores: Sequence[str]) -> bytes:
    """Encode the value of `GATEWAYS`, without the first ones if it is too long."""
    return json.dumps({"stores": stores[-_MAX_GATEWAYS:]}).encode()


def _gateways(value: bytes | None) -> tuple[str, ...]:
    return fields_in(value).if_valid("stores", check.list_of(printable_text)) or ()


def same_stores(store_id: str, gateways: Sequence[str]) -> set[str]:
    """The digests of all addresses that are known to lead to the same store as one."""
    return set(gateways) if store_id in gateways else {store_id}


def _generation(value: bytes | None) -> int:
    """Decode the generation from the value of the key `LINEAGE`; 1 by default."""
    generation = fields_in(value).if_valid("generation", check.integer) or 1
    return min(max(1, generation), MAX_GENERATION)


def read_moved(value: bytes | None, generation: int) -> int | None:
    """Decode `ClusterKeys.moved_from`; None if the value is of another generation."""
    record = fields_in(value)
    first = record.if_valid("from", check.integer) or 0
    is_own = record.if_valid("generation", check.integer) == generation
    return first if is_own and 0 < first < generation else None


def read_rivals(value: bytes | None, generation: int) -> tuple[str, ...] | None:
    """Decode the folders in `RIVALS`; None if the value is of another generation."""
    record = fields_in(value)
    is_own = record.if_valid("generation", check.integer) == generation
    return record.if_valid("folders", check.list_of(printable_text)) if is_own else None


def _restored(value: bytes | None) -> ClusterID | None:
    number = fields_in(value).if_valid("cluster", check.etcd_id)
    return None if number is None else ClusterID(number)


def _own_restore(value: bytes | None, generation: int) -> Fields:
    """
    Parse what the etcd key `RESTORED` says of the backup that this cluster began with.

    A value of another generation is ignored, since a restore with etcd's own tools
    keeps the value from an earlier restore.
    """
    record = fields_in(value)
    is_own = record.if_valid("generation", check.integer) == generation
    return record if is_own else Fields({})


def encode_patroni(cluster: ClusterID, at: datetime) -> bytes:
    """Encode for the key `PATRONI` when a restore has cancelled a switchover."""
    return _encode({"cluster": format_id(cluster), "switchover": at.isoformat()})


def read_patroni(value: bytes | None, cluster: ClusterID | None) -> dict[str, datetime]:
    """Decode the key `PATRONI`, unless it came back from an earlier cluster."""
    record = fields_in(value if _restored(value) == cluster else None)
    at = record.if_valid("switchover", _time)
    return {"switchover": at} if at and cluster else {}


def read_restore_time(value: bytes) -> datetime | None:
    """Decode the value of `VOLATILE_MARKER`; None if it is invalid."""
    return Fields({"at": value.decode("ascii", "replace")}).if_valid("at", _time)


def read_size(value: bytes | None) -> SizeInForce | None:
    """Decode the cluster's target size; None if the value is missing or invalid."""
    record = fields_in(value)
    size = record.if_valid("size", check.integer)
    configured = record.if_valid("configured", check.number(MAX_SIZE))
    if size is None or configured is None or not 1 <= size <= MAX_SIZE:
        return None
    ids = record.if_valid("leaving", check.list_of(_member_id)) or ()
    return SizeInForce(
        size=size, configured=configured, leaving=frozenset(filter(None, ids))
    )


def _change(value: bytes | None) -> str | None:
    if value is None:
        return None
    record = fields_in(value)
    node = record.if_valid("node", printable_text)
    step = record.if_valid("step", printable_text)
    return cited(CHANGE, f"node {node or 'unknown'}: {step or 'an unknown change'}")


def _joining(value: bytes | None) -> JoiningRecord | None:
    record = fields_in(value)
    node = record.if_valid("node", printable_text)
    url = record.if_valid("url", printable_text)
    if node is None or url is None:
        return None
    failed_joins = min(max(0, record.if_valid("vain", check.integer) or 0), MAX_UNTAKEN)
    given_up = record.if_valid("given_up", check.boolean) or False
    return JoiningRecord(
        node_id=NodeID(node),
        peer_url=url,
        untaken_seats=failed_joins,
        given_up=given_up,
    )


def _snapshot(value: bytes | None) -> LastSnapshot | None:
    record = fields_in(value)
    try:
        return LastSnapshot(
            name=record.required("name", word),
            revision=record.required("revision", count),
            taken_at=record.required("taken_at", _time),
            stored_bytes=record.required("stored_bytes", count),
            state=record.required("state", printable_text),
            seconds=record.if_valid("seconds", _snapshot_seconds) or 0,
            number=record.if_valid("number", count) or 0,
            etcd_minor=record.if_valid("etcd_minor", count) or 0,
            in_use_bytes=record.if_valid("in_use", count) or 0,
            is_encrypted=record.if_valid("encrypted", check.boolean),
        )
    except InvalidDocument:
        return None


def _drill(value: bytes | None, generation: int) -> DrillRecord | None:
    record = fields_in(value)
    if record.if_valid("generation", check.integer) != generation:
        return None
    problem = record.if_valid("problem", _drill_reason)
    copy_problem = record.if_valid("copy_problem", _drill_reason)
    if (without_etcd := record.if_valid("failed_without_etcd", check.boolean)) is None:
        # The records of earlier releases say it only in words.
        without_etcd = "verifying the backup without etcd" in str(problem)
    return DrillRecord(
        generation=generation,
        ended_at=record.if_valid("ended_at", _time),
        after=record.if_valid("after", printable_text),
        number=record.if_valid("number", count) or 0,
        verified=record.if_valid("verified", word),
        verified_at=record.if_valid("verified_at", _time),
        keys_compared=record.if_valid("keys_compared", check.boolean),
        store_problem=None if problem == copy_problem else problem,
        failed_without_etcd=without_etcd,
        copy_problem=copy_problem,
        skipped=record.if_valid("skipped", _drill_reason),
        time_percent=record.if_valid("time_percent", check.number(1_000_000)),
    )


def _drill_reason(value: object) -> DrillReason:
    return DrillReason(printable_text(value))


def _mass_delete(
    value: bytes | None, lineage: str | None, generation: int
) -> MassDelete | None:
    record = fields_in(value)
    try:
        found = MassDelete(
            lineage=record.required("lineage", _lineage),
            generation=record.required("generation", count),
            node=record.required("node", printable_text),
            at=record.required("at", _time),
            first_revision=record.required("first_revision", _revision),
            last_revision=record.required("last_revision", _revision),
            keys_before=record.required("keys_before", count),
            keys_left=record.required("keys_left", count),
        )
    except InvalidDocument:
        return None
    is_own = (found.lineage, found.generation) == (lineage, generation)
    has_fallen = found.keys_left < found.keys_before
    is_sound = has_fallen and found.first_revision <= found.last_revision
    return found if is_own and is_sound else None


def _removal_request(value: bytes) -> RemovalRequest:
    record = fields_in(value)
    return RemovalRequest(
        # An unreadable request removes no member before another has caught up.
        replace=record.if_valid("replace", check.boolean) is not False,
        by=record.if_valid("by", operator) or "somebody",
    )


def _by_member(values: Mapping[bytes, bytes], prefix: bytes) -> dict[MemberID, bytes]:
    """The values of the keys that consist of a prefix and a member id, by member id."""
    return {
        member_id: value
        for key, value in values.items()
        if key.startswith(prefix)
        and (member_id := _member_id(key.removeprefix(prefix).decode("latin-1")))
    }


def _member_id(word: object) -> MemberID | None:
    """Parse a member id; None unless it is spelled exactly as e2d writes ids."""
    try:
        return MemberID(check.etcd_id(word))
    except InvalidDocument:
        return None
