"""What the snapshot store holds, as far as decisions depend on it."""

from __future__ import annotations

import re
from collections.abc import Container, Mapping
from datetime import datetime
from enum import Enum

from attrs import asdict, field, frozen

from e2d.advice.problem import Problem, printed
from e2d.model.etcd import DataEnd, EtcdMember
from e2d.model.identities import ClusterID, MemberID, Revision
from e2d.model.limits import ReplacedBackups
from e2d.model.recovery import RestoreOffer, RestoreProposal, SnapshotSource

SNAPSHOT_SUFFIX = ".snap"
MANIFEST_SUFFIX = ".json"
MARK_SUFFIX = ".bookmark"
"""A mark sorts first, since e2d 1.6 expects a snapshot right after its manifest."""

TIME_FORMAT = "%Y%m%dT%H%M%SZ"
_FOLDER = re.compile(r"([0-9a-f]{16})/([0-9]{6})-([0-9a-f]{16})")
_NAME = re.compile(r"([0-9]{20})-([0-9]{8}T[0-9]{6}Z)-([0-9a-f]{8})")

SHARED_LOG = (
    "a clone or a rolled-back disk also used this generation of the backups. Its last"
    " minutes may have the writes of either cluster: check the data."
)
"""
The warning shown before using a backup that two clusters may have written to, such as a
cluster and its clone.
"""


class StoreState(Enum):
    """Whether the snapshot store has anything to restore."""

    EMPTY = "empty"
    """A full listing found nothing, except perhaps bootstrap claims and the permit."""
    HOLDS = "holds"
    """The snapshot store has objects, whether e2d understands them or not."""
    UNCLEAR = "unclear"
    """The snapshot store did not answer, which never counts as empty."""


@frozen(kw_only=True)
class NewestBackup:
    """
    The newest backup in the store. For a backup of Go e2d, only ``source`` is known.

    :param stored_bytes: the size of its snapshot.
    """

    source: SnapshotSource
    lineage: str | None = None
    cluster_id: ClusterID | None = None
    cluster_name: str | None = None
    revision: int | None = None
    taken_at: datetime | None = None
    stored_bytes: int = 0
    is_shared: bool = False
    is_encrypted: bool = False
    warning: str | None = field(default=None, eq=False)


@frozen(kw_only=True)
class StoredCluster:
    """
    What the snapshot store says about one cluster, mostly in its heartbeat.

    :param voters: the voters in the heartbeat; empty if no heartbeat can be read.
    :param is_on_loopback: whether it advertised only URLs on loopback.
    :param instances: the cloud instance ids of those voters that have one.
    :param scopes: where each instance was found, such as an account and a region, if
        that is known.
    :param size: its target size; None if it is not known.
    :param revision: the highest revision in the cluster's heartbeat and backups.
    :param backup_revision: the revision that its snapshots or change log are known to
        have reached, even if that revision cannot be restored; 0 if the cluster has
        neither.
    :param backup_at: the time of its last snapshot or segment; None if it has neither.
    :param backup_term: the newest Raft term of its backups, as far as the heartbeat may
        not know it; else 0. None if that cannot be read, or a node's first check has
        skipped it. It is only read for the latest cluster with a snapshot.
    :param raft_term: the Raft term at the cluster's last heartbeat; 0 if it is not
        known.
    :param raft_index: likewise, the Raft index.
    :param end: what a majority of its voters had at least; None without a heartbeat
        whose signature passes.
    :param cluster_name: None if it is not known.
    :param interval: seconds between two heartbeats; None if it is not known.
    :param is_logged: whether its change log was up to date at its last heartbeat.
    :param moved: whether this e2d has seen the heartbeat change.
    :param still_for: seconds for which this e2d has seen the heartbeat unchanged, with
        no failure of the store in between.
    :param age_when_seen: the heartbeat's age in seconds when ``still_for`` began, by
        the store's clock; 0 if that is not known, or an outage may explain it.
    :param written_after: when the store was last asked and still had the previous
        heartbeat; None if that was not seen, or the store has failed since.
    :param alive_after: like ``written_after``, but ignoring changes of the heartbeat
        that a copied or damaged file could explain.
    :param last_write_at: the latest time at which the cluster's keys can have changed;
        None if it is not known. It comes from that cluster's clock, so it is never used
        to permit an action.
    :param write_seen_at: when this node's checks first showed ``last_write_at``.
    :param heartbeat_at: the time in its heartbeat; None if it has none. This is also
        from that cluster's clock.
    :param written_through: a digest of the store's address, as the heartbeat's writer
        has it; None if it is not known.
    """

    lineage: str
    generation: int
    cluster_id: ClusterID
    voters: tuple[EtcdMember, ...] = ()
    is_on_loopback: bool = False
    instances: tuple[tuple[MemberID, str], ...] = ()
    scopes: tuple[tuple[str, str], ...] = ()
    size: int | None = None
    revision: int = field(default=0, eq=False)
    backup_revision: int = 0
    backup_term: int | None = field(default=0, eq=False)
    backup_at: datetime | None = field(default=None, eq=False)
    raft_term: int = 0
    raft_index: int = field(default=0, eq=False)
    end: DataEnd | None = field(default=None, eq=False)
    cluster_name: str | None = None
    interval: float | None = None
    is_logged: bool = False
    has_snapshot: bool = field(default=False, eq=False)
    moved: bool = False
    still_for: float = field(default=0.0, eq=False)
    age_when_seen: float = field(default=0.0, eq=False)
    written_after: float | None = field(default=None, eq=False)
    alive_after: float | None = field(default=None, eq=False)
    last_write_at: datetime | None = field(default=None, eq=False)
    write_seen_at: float | None = field(default=None, eq=False)
    heartbeat_at: datetime | None = field(default=None, eq=False)
    written_through: str | None = field(default=None, eq=False)


@frozen(kw_only=True)
class RestoreClaim:
    """
    The claim of one restore to a generation.

    :param proposal: the planned restore; None if the object cannot be understood.
    :param withdrawn: whether the restorer says that it will never commit the restore.
    """

    lineage: str
    generation: int
    proposal: RestoreProposal | None
    withdrawn: bool = False

    @classmethod
    def of(cls, proposal: RestoreProposal) -> RestoreClaim:
        """Build the claim of a proposed restore."""
        return cls(
            lineage=proposal.lineage, generation=proposal.generation, proposal=proposal
        )


@frozen(kw_only=True)
class FoundingClaim:
    """
    The claim of one bootstrap to an empty snapshot store.

    :param number: 1 for the first claim, and one more after each withdrawn one.
    """

    number: int
    proposal_id: str

    @property
    def name(self) -> str:
        """The name of the claim's object in the snapshot store."""
        return f"founding-{self.number:06d}.json"


@frozen(kw_only=True)
class Elsewhere:
    """
    Backups that the snapshot store lacks, but that exist as old object versions in its
    bucket, or in ``snapshot.copy``.

    :param ways: for each of these places, advice on how to get the backups back.
    :param problem: why a place did not answer. Such a place is never assumed to be
        empty.
    :param unchecked: why old versions cannot be listed at all.
    :param heartbeat_at: the time in the heartbeat that copying back would bring.
    """

    places: tuple[str, ...] = ()
    ways: tuple[str, ...] = ()
    folders: tuple[ClusterFolder, ...] = ()
    problem: Problem | None = None
    unchecked: str | None = None
    heartbeat_at: datetime | None = None

    @property
    def failure(self) -> str | None:
        """``problem`` in one line."""
        return printed(self.problem)

    @property
    def clusters(self) -> tuple[StoredCluster, ...]:
        """The clusters that have backups only elsewhere, the latest generation last."""
        return tuple(StoredCluster(**asdict(folder)) for folder in sorted(self.folders))


def replaced_backups(
    sizes: Mapping[ClusterFolder, int],
    unmarked: Container[ClusterFolder],
    *,
    is_partial: bool = False,
) -> ReplacedBackups | None:
    """
    Sum up a store's folders; None if it has one generation, or two lineages.

    :param unmarked: the folders that have more than marked snapshots. The others
        were pruned already, and are left out.
    """
    latest = max((folder.generation for folder in sizes), default=0)
    old = [folder for folder in sizes if folder.generation < latest]
    old = [folder for folder in old if is_partial or folder in unmarked]
    if not old or len({folder.lineage for folder in sizes}) > 1:
        return None
    old.sort(key=sizes.__getitem__, reverse=True)
    return ReplacedBackups(
        generations=tuple(dict.fromkeys(folder.generation for folder in old)),
        stored_bytes=sum(sizes[folder] for folder in old),
        is_partial=is_partial,
    )


@frozen
class StoreAnswer:
    """
    The result of the last check of the snapshot store's contents.

    While the store's state cannot be determined, ``clusters``, ``claims`` and the time
    are those of its last answer.

    :param words: what the store holds, or why that is not known, in one line.
    :param newest: the newest backup; None if there is none, or an operator must choose.
    :param doubt: why ``newest`` is None although the store holds something, in one
        line.
    :param problem: the fields of ``doubt`` or, if the store has failed, of ``words``.
    :param advice: the restore to run, if the only doubt is a missing encryption key.
    :param choices: the backed-up states that an operator can choose from instead.
    :param only_seals: whether this node has only public keys for the backups.
    :param rivals: the generations that have written to the store at the same time.
    :param unlisted: if the only doubt is a missing backup: its name, or as much of the
        name's beginning as is known.
    :param has_lost: whether the doubt is a lost snapshot or a lost file of the change
        log.
    :param asked_at: when the store was asked, in seconds of the reactor's clock.
    :param unasked_for: the seconds from the previous check's start to ``asked_at``.
    :param watched_for: the seconds for which the store has answered without a failure.
    :param is_partial: whether the first check is unfinished, and has read only
        ``claims``.
    :param has_permit: whether the store is empty, and has an unused permit for a new
        cluster.
    :param elsewhere: where there are backups that the store lacks.
    :param unmounted: why the check may have read the wrong disk, as when the store's
        volume is not mounted.
    :param left_for: the store that the cluster has moved its backups to, if this store
        is marked as left. That is also a ``doubt``.
    :param left_for_endpoint: that store's ``snapshot.s3.endpoint``, if it has one.
    :param replaced: the size of the earlier generations, for the status.
    """

    state: StoreState
    words: str = ""
    newest: NewestBackup | None = field(default=None, kw_only=True)
    doubt: str | None = field(default=None, kw_only=True)
    problem: Problem | None = field(default=None, kw_only=True, eq=False)
    advice: RestoreOffer | None = field(default=None, kw_only=True)
    choices: tuple[RestoreOffer, ...] = field(default=(), kw_only=True, eq=False)
    only_seals: bool = False
    rivals: tuple[int, ...] = field(default=(), kw_only=True)
    unlisted: str | None = field(default=None, kw_only=True)
    has_lost: bool = field(default=False, kw_only=True, eq=False)
    clusters: tuple[StoredCluster, ...] = field(default=(), kw_only=True)
    claims: tuple[RestoreClaim, ...] = field(default=(), kw_only=True)
    foundings: tuple[FoundingClaim, ...] = field(default=(), kw_only=True)
    has_permit: bool = field(default=False, kw_only=True)
    elsewhere: Elsewhere = field(default=Elsewhere(), kw_only=True)
    unmounted: str | None = field(default=None, kw_only=True)
    left_for: str | None = field(default=None, kw_only=True)
    left_for_endpoint: str | None = field(default=None, kw_only=True)
    replaced: ReplacedBackups | None = field(default=None, kw_only=True, eq=False)
    is_partial: bool = field(default=False, kw_only=True)
    asked_at: float = field(default=0.0, kw_only=True, eq=False)
    watched_for: float = field(default=0.0, kw_only=True, eq=False)
    unasked_for: float = field(default=0.0, kw_only=True, eq=False)

    @property
    def finding(self) -> Problem:
        """``words``, with the remedy apart if the store has failed."""
        has_failed = self.state is StoreState.UNCLEAR
        return self.problem if has_failed and self.problem else Problem(self.words)

    @property
    def error(self) -> Problem | None:
        """Why the check has failed, or may have missed backups; None if neither."""
        if self.state is StoreState.UNCLEAR:
            return self.finding
        return Problem(self.unmounted) if self.unmounted else self.elsewhere.problem

    @property
    def left_remedy(self) -> str:
        """How to switch to the store that the cluster has moved its backups to."""
        keys = f"snapshot.file to {self.left_for}"
        if self.left_for_endpoint:
            keys += f" and snapshot.s3.endpoint to {self.left_for_endpoint}"
        return f"set {keys} on all nodes, and restart e2d"

    def heartbeat_name(self, lineage: str | None) -> str | None:
        """The ``cluster.name`` in the last heartbeat of a lineage."""
        names = {cluster.lineage: cluster.cluster_name for cluster in self.clusters}
        return names.get(lineage or "")

    def name_problem(self, own: str) -> str | None:
        """
        Why nodes with the ``cluster.name`` ``own`` do not restore the newest backup.

        The heartbeat's name counts too. A restore does not fence a cluster of another
        name, which may be the same one after it was renamed.
        """
        if (newest := self.newest) is None:
            return None
        for name in (self.heartbeat_name(newest.lineage), newest.cluster_name):
            if name not in (None, own):
                return f"the newest backup has cluster.name {name!a}, not {own!a}"
        return None

    def is_older_than(self, max_age: float | None, now_at: datetime) -> bool:
        """Whether there is a newest backup, and it may exceed ``recovery.maxAge``."""
        if max_age is None or self.newest is None:
            return False
        taken_at = self.newest.taken_at
        return taken_at is None or (now_at - taken_at).total_seconds() > max_age


# -- names of backups: see `e2d.archive.names` ---------------------------------------


def parse_time(text: str) -> datetime | None:
    """Parse digits in the form of `TIME_FORMAT`; None if there is no such time."""
    try:
        return datetime.fromisoformat(text)
    except ValueError:
        return None


def is_snapshot_file(name: str) -> bool:
    """Whether a file in any folder is named like the snapshot of a backup."""
    return _NAME.fullmatch(name.removesuffix(SNAPSHOT_SUFFIX)) is not None


@frozen(kw_only=True, order=True)
class ClusterFolder:
    """
    The folder of one cluster's backups.

    :param lineage: 16 hex digits. A cluster that is restored from a snapshot keeps the
        lineage of the cluster that the snapshot is of.
    """

    lineage: str
    generation: int
    cluster_id: ClusterID

    def __str__(self) -> str:
        """The path of a cluster's backup folder, relative to the snapshot store."""
        return f"{self.lineage}/{self.generation:06d}-{self.cluster_id:016x}"

    @classmethod
    def parse(cls, text: str) -> ClusterFolder | None:
        """
        Parse the path of a backup folder in the store; None if it has another form.
        """
        match = _FOLDER.fullmatch(text)
        if match is None:
            return None
        lineage, generation, cluster_id = match.groups()
        return cls(
            lineage=lineage,
            generation=int(generation),
            cluster_id=ClusterID(int(cluster_id, 16)),
        )


@frozen(kw_only=True, order=True)
class SnapshotName:
    """
    The name of one backup. Names are ordered from old to new.

    :param revision: etcd's revision right before the snapshot, which holds at least
        this one.
    :param taken_at: when the snapshot was taken, in UTC and whole seconds.
    :param version: 8 random hex digits, by which commands name the backup.
    """

    folder: ClusterFolder
    revision: Revision
    taken_at: datetime
    version: str

    def __str__(self) -> str:
        """The backup's path relative to the snapshot store, without the suffix."""
        time = self.taken_at.strftime(TIME_FORMAT)
        return f"{self.folder}/{self.revision:020d}-{time}-{self.version}"

    @property
    def snapshot(self) -> str:
        """The name of the store object that holds this backup's etcd snapshot."""
        return f"{self}{SNAPSHOT_SUFFIX}"

    @property
    def manifest(self) -> str:
        """
        The name of the store object that holds this backup's manifest, which describes
        the snapshot.
        """
        return f"{self}{MANIFEST_SUFFIX}"

    @property
    def mark(self) -> str:
        """The name of the store object that says that an operator wants this backup."""
        return f"{self}{MARK_SUFFIX}"

    @classmethod
    def parse(cls, text: str) -> SnapshotName | None:
        """
        Parse a backup's path without its suffix; None if e2d writes no such names.
        """
        place, _, name = text.rpartition("/")
        folder = ClusterFolder.parse(place)
        match = _NAME.fullmatch(name)
        if folder is None or match is None:
            return None
        revision, time, version = match.groups()
        taken_at = parse_time(time)
        if taken_at is None:
            return None
        return cls(
            folder=folder,
            revision=Revision(int(revision)),
            taken_at=taken_at,
            version=version,
        )
