"""
The values of the protocol that restores a cluster: see
docs/internals/recovery-protocol.rst.
"""

from __future__ import annotations

import re
from datetime import datetime
from enum import Enum

from attrs import field, frozen

from e2d.advice import Advice, Command, joined
from e2d.advice.recovery import restore_command
from e2d.model.bootstrap import InitialMember
from e2d.model.etcd import EtcdMember, LogPosition, LongLock
from e2d.model.identities import ClusterID, MemberID, NodeID, NodeName

ORIGINAL = "original"
"""The object name that stands for Go e2d's snapshot. No other object has this name."""

GIVEN_FILE = "file"
"""
The source name, in a restore, of a snapshot file that an operator's command has put
into the data directory.
"""

GIVEN_PATTERNS = (
    "given-snapshot.db",
    "given-snapshot.db.signatures",
    "given-snapshot.db.encrypted",
    ".given-snapshot.db.*.tmp",
)
"""
The file patterns, in ``e2d/``, of a snapshot that an operator supplied to restore.

They include the partial file that a killed e2d 1.1 has left.
"""


@frozen
class SnapshotSource:
    """
    A backup to restore.

    :param name: the name of the backup's files in the store, without their suffix; or
        ``original`` for the snapshot of Go e2d; or `GIVEN_FILE`. If the change log is
        to be replayed, ``@`` and the last revision in 20 digits follow. Names sort
        from old to new.
    """

    name: str

    @classmethod
    def up_to(cls, snapshot: str, revision: int) -> SnapshotSource:
        """
        Name a backup that consists of a snapshot and the change log up to a revision.
        """
        return cls(f"{snapshot}@{revision:020d}")

    @property
    def snapshot(self) -> str:
        """The name of the backup's snapshot, without any ``@revision`` suffix."""
        return self.name if self.revision is None else self.name.rpartition("@")[0]

    @property
    def revision(self) -> int | None:
        """The revision up to which the change log is replayed; None for no replay."""
        match = re.search("@([0-9]{20})$", self.name)
        return None if match is None else int(match[1])

    @property
    def version(self) -> str:
        """The short id by which commands and messages refer to the snapshot."""
        return self.snapshot.rpartition("-")[2]

    @property
    def arguments(self) -> tuple[str, ...]:
        """The command-line arguments that select the snapshot and these changes."""
        changes = () if self.revision is None else ("--revision", str(self.revision))
        return (self.version, *changes)

    @property
    def title(self) -> str:
        """A description of the snapshot and its replayed changes, for messages."""
        title = f"snapshot {self.version}"
        if self.revision is None:
            return title
        return f"{title} with the changes up to revision {self.revision}"


@frozen
class SurvivorSource:
    """
    The data of a stopped member on the restorer, as the source of a restore.

    :param last_entry: that member's `HoldsMember.newest_entry`.
    """

    cluster_id: ClusterID
    last_entry: LogPosition


@frozen(kw_only=True)
class RestoreRequest:
    """
    A request to build the data of a restored cluster's first member.

    :param name: the name of that member.
    :param order_id: the id of the `RecoveryOrder` that asks for the restore, from an
        operator or from e2d; None if e2d restores without one.
    :param above_revision: the highest revision that clients may have seen, as far as it
        is known. It grows while an old cluster serves, and ``==`` ignores it.
    :param above_index: likewise, the highest Raft index.
    :param old_serves: whether the cluster that is to be replaced still serves. The
        restore then makes all checks, also the slow ones. ``==`` ignores it.
    """

    source: SnapshotSource | SurvivorSource
    name: NodeName
    peer_url: str
    generation: int
    order_id: str | None = None
    above_revision: int = field(default=0, eq=False)
    above_index: int = field(default=0, eq=False)
    old_serves: bool = field(default=False, eq=False)


@frozen(kw_only=True)
class RestoredData:
    """
    The data of a restored cluster, complete on disk, but not moved into place yet.

    :param revision: the revision of the newest write in the source.
    :param first_revision: the revision at which the new cluster begins.
    :param old_members: the members that a snapshot lists; none for a survivor's data.
    :param too_large: why it would take no writes here, in a line; None if it fits.
    :param database_bytes: the size of its database file.
    :param as_of: up to when the source has all writes; None if that is not known.
    :param was_encrypted: whether the source was an encrypted backup; None if that is
        not known.
    :param revoked_leases: how many leases of sessions the restore has revoked.
    :param key_endings: the ends of keys that mark an application, as far as the
        source's history has them; None if it was not searched.
    :param wait_seconds: how long the old cluster must be down before etcd starts.
    :param long_locks: the locks that outlast that wait, the longest first.
    :param has_synchronous_patroni: whether its keys show Patroni's
        ``synchronous_mode`` in use.
    """

    cluster_id: ClusterID
    member_id: MemberID
    revision: int
    first_revision: int
    old_members: tuple[EtcdMember, ...] = ()
    too_large: str | None = None
    database_bytes: int = 0
    as_of: datetime | None = None
    was_encrypted: bool | None = None
    revoked_leases: int = 0
    key_endings: frozenset[bytes] | None = None
    wait_seconds: int = 0
    long_locks: tuple[LongLock, ...] = ()
    has_synchronous_patroni: bool = False


@frozen
class RestoreOffer:
    """
    An ``e2d snapshot restore`` that an operator can run.

    :param condition: when to run it, such as ``for generation 2``.
    """

    condition: str
    arguments: tuple[str, ...] = ()

    def advice(self, command: Command | None = None) -> str:
        """
        Word this suggested restore for the operator, as "<condition>, run <command>".

        :param command: by default, ``e2d snapshot restore`` with this object's
            arguments.
        """
        return Advice(
            f"{self.condition}, run ", command or restore_command(*self.arguments)
        )


@frozen
class FailureCause:
    """
    The cause of a failed restore, from which each node derives its advice to the
    operator.

    :param lacks_key: whether a decryption key is missing, which older backups need too.
    :param before_gap: if the change log has a gap, the command-line arguments that
        restore the last revision before it.
    :param nearest: for other damage, the arguments that restore a nearby revision.
    :param setting: what the remedy changes without naming it; see `e2d.advice.chart`.
    """

    lacks_key: bool = False
    before_gap: tuple[str, ...] = ()
    nearest: tuple[str, ...] = ()
    setting: str | None = None


@frozen
class RestoreFailure:
    """Why a backup cannot be restored, and the commands to run instead."""

    reason: str
    offers: tuple[RestoreOffer, ...] = ()
    cause: FailureCause = FailureCause()

    def __str__(self) -> str:
        """
        The reason why the restore failed, and the suggested commands, in one line.
        """
        return joined("; ", [self.reason, *(offer.advice() for offer in self.offers)])


@frozen(kw_only=True)
class DamageRestore:
    """
    The times of a restore that ``recovery.onDamage`` has caused.

    :param written_at: the last write to the damaged data.
    :param at: when the restore was proposed.
    """

    written_at: datetime
    at: datetime


@frozen(kw_only=True)
class RestoreProposal:
    """
    A node's proposal to replace the cluster with a restored one.

    :param proposal_id: 32 random hex digits.
    :param generation: the new cluster's generation.
    :param cluster_id: etcd's id of the new cluster.
    :param size: how many voters the new cluster is to have.
    :param nodes: the nodes that take part, the restorer first.
    :param replaces: the clusters that must never run again, the newest last.
    :param first_revision: the revision at which the new cluster begins; see
        `RestoredData`.
    :param ordered: whether the restore was requested, with a `RecoveryOrder`.
    :param assumed: whether the old cluster is only assumed to be gone, because voters
        are unreachable or an operator or discovery says so. It could come back.
    :param instances: the ids that the discovery provider has for the nodes' machines.
        Equality ignores them.
    :param as_of: the time up to which the restored data has all writes, if known.
        Equality ignores it, too.
    :param was_encrypted: as in `RestoredData`. Equality ignores it, too.
    :param scopes: where the provider found each machine, such as an account and a
        region, if known.
    :param known_voters: the old voters that an automatic restore knew of; None if an
        operator or an older e2d restored. Equality ignores them, too.
    :param wait_seconds: as in `RestoredData`; once committed, the part that is left.
    :param long_locks: as in `RestoredData`. Equality ignores both.
    :param damage: None unless the restore replaces damaged data. Equality ignores it.
    """

    proposal_id: str
    lineage: str
    generation: int
    cluster_id: ClusterID
    size: int
    nodes: tuple[InitialMember, ...]
    replaces: tuple[ClusterID, ...]
    source: SnapshotSource | SurvivorSource
    first_revision: int
    ordered: bool = False
    assumed: bool = False
    instances: tuple[tuple[NodeID, str], ...] = field(default=(), eq=False)
    as_of: datetime | None = field(default=None, eq=False)
    was_encrypted: bool | None = field(default=None, eq=False)
    scopes: tuple[tuple[str, str], ...] = field(default=(), eq=False)
    known_voters: tuple[MemberID, ...] | None = field(default=None, eq=False)
    wait_seconds: int = field(default=0, eq=False)
    long_locks: tuple[LongLock, ...] = field(default=(), eq=False)
    damage: DamageRestore | None = field(default=None, eq=False)

    @property
    def restorer(self) -> InitialMember:
        """
        The node that carries out this proposed restore, and alone may commit or
        withdraw it.
        """
        return self.nodes[0]

    def names(self, node_id: NodeID | None) -> bool:
        """Whether a node takes part in the proposed restore."""
        return any(node.node_id == node_id for node in self.nodes)


class OrderKind(Enum):
    """The kind of recovery that an operator, or e2d itself, has ordered."""

    SNAPSHOT = "snapshot"
    """Restore a backup, on the node that received the command."""
    SURVIVORS = "survivors"
    """Rebuild the cluster from the surviving member with the newest Raft log."""
    KEEP = "keep"
    """
    Of several clusters with the same name, keep one and set the others' data aside.
    """
    STOP = "stop"
    """Restore nothing until another recovery is ordered, or the quorum returns."""


@frozen(kw_only=True)
class RecoveryOrder:
    """
    An order to recover a cluster, from an operator or from ``recovery.mode: survivor``.

    :param order_id: 32 random hex digits.
    :param serial: higher than that of each order before; the highest counts.
    :param by: the operator who gave the order, such as ``uid 0``; None if e2d did.
    :param until_at: when it expires if no work on it has begun.
    :param generation: the newest committed generation when the order was given, or 0. A
        later generation ends the order.
    :param snapshot: what to restore, for `OrderKind.SNAPSHOT`; for
        `OrderKind.SURVIVORS`, a backup that has turned out to be newer than their data.
    :param lineage: the lineage of ``snapshot``; None if it is not known.
    :param cluster_id: whose data is to stay, for `OrderKind.SURVIVORS` and
        `OrderKind.KEEP`.
    :param replaces: the clusters whose data the operator agreed to give up. A clone has
        the ID of its original, which is then listed twice.
    :param gone: the names of the voters that the operator declared gone.
    :param now: whether not to wait for the old cluster's heartbeat.
    :param chosen: whether the operator chose that cluster, even if a backup is newer.
    :param problem: why the order before was given up, for `OrderKind.STOP`.
    :param cause: the cause of ``problem``. It is not compared.
    :param saw_twin: whether it is an order to stop because a cluster with these nodes'
        addresses or disks was alive elsewhere.
    """

    order_id: str
    kind: OrderKind
    serial: int
    by: str | None
    until_at: datetime
    generation: int
    snapshot: SnapshotSource | None = None
    lineage: str | None = None
    cluster_id: ClusterID | None = None
    replaces: tuple[ClusterID, ...] = ()
    gone: tuple[str, ...] = ()
    now: bool = False
    chosen: bool = False
    problem: str | None = None
    cause: FailureCause = field(default=FailureCause(), eq=False)
    saw_twin: bool = False


class RestorePhase(Enum):
    """The restorer's next task, once it has committed the restore."""

    INSTALL = "install"
    """
    The restore's next task is to move the restored data into etcd's data directory.
    """
    QUARANTINE = "quarantine"
    """
    Keep clients out until the volatile keys are deleted and, by default, a second voter
    has the data.
    """
    COMPARE = "compare"
    """Compare the keys of the joining members with those of the restored member."""


@frozen(kw_only=True)
class TwinSighting:
    """
    When a cluster with these nodes' addresses or disks was seen alive elsewhere.

    Both times come from that cluster's heartbeats, and not from this machine's clock.
    """

    cluster_id: ClusterID
    first_at: datetime
    last_at: datetime


@frozen(kw_only=True)
class RecoveryRecord:
    """
    A node's record of the restores that it has agreed to. The record is written to disk
    before it is gossiped.

    One node proposes a restore. Once all nodes that take part have agreed, it commits
    the proposal, which makes it final.

    :param promises: the proposals that this node has agreed to, its own included, as
        long as it does not know whether they were committed; the newest last.
    :param withdrawn: the ids of the last proposals that will never be committed.
    :param committed: the newest committed proposal that concerns this node.
    :param phase: the progress of that restore; None unless this node is the restorer,
        and has work left.
    :param order: the order that this node has accepted, if any.
    :param twin: None unless this node has halted as a twin, and has not reached a
        quorum since.
    """

    promises: tuple[RestoreProposal, ...] = ()
    withdrawn: tuple[str, ...] = ()
    committed: RestoreProposal | None = None
    phase: RestorePhase | None = None
    order: RecoveryOrder | None = None
    twin: TwinSighting | None = None


@frozen(kw_only=True)
class RecoveryState:
    """
    What a node gossips about its backups and its part in restoring the cluster.

    :param willing: whether the node has received an order to restore, and can agree to
        a proposal.
    :param lineage: the lineage on its disk; None if there is none.
    :param last_entry: the end of its member's Raft log; None unless etcd is stopped for
        a recovery.
    :param newest_backup: the name of the backup that it would restore automatically;
        None if there is none.
    :param has_backups: whether the node has no data, and its snapshot store is not
        empty.
    :param has_set_aside: whether the node has no data because e2d has set it aside.
    :param failures: how often in a row it has failed to restore.
    :param problem: the reason for the failure, in one line.
    :param last_problem: while it tries again, why the attempt before failed.
    :param quota_bytes: its etcd's database quota; None unless a restore was ordered.
    :param watch_seconds: the seconds for which the node must still watch the old
        cluster's heartbeat; None unless that concerns other nodes.
    :param saw_writes: whether the node saw the old cluster write after the cluster
        seemed lost.
    """

    record: RecoveryRecord = RecoveryRecord()
    willing: bool = False
    lineage: str | None = None
    last_entry: LogPosition | None = None
    newest_backup: str | None = None
    has_backups: bool = False
    has_set_aside: bool = False
    failures: int = 0
    problem: str | None = None
    cause: FailureCause = FailureCause()
    last_problem: str | None = None
    quota_bytes: int | None = None
    watch_seconds: int | None = None
    saw_writes: bool = False
