"""Describes the generations of a cluster to an operator who has to choose one."""

from __future__ import annotations

from collections.abc import Iterator

from attrs import evolve, frozen

from e2d.cluster.situation import Situation
from e2d.cluster.wording import at_revision, duration_text, list_names
from e2d.model import (
    ClusterID,
    HoldsMember,
    RestoreProposal,
    SnapshotSource,
    StoredCluster,
    format_id,
)
from e2d.model.store import SnapshotName


@frozen(kw_only=True)
class Generation:
    """
    The facts that an operator is shown about one generation of a cluster.

    None stands for an unknown value.

    :param names: the names of its voters, or else of the nodes that restored it.
    :param revision: according to the store or a restore. The cluster may be further.
    :param idle_seconds: a lower bound on the age of the last write known to the store.
    :param own_revision: the revision of this node's data, if that is of this cluster.
    :param backup_revision: 0 if it has no backup.
    :param peer_url: one voter's URL, given if a clone may have the same ID and names.
    """

    cluster_id: ClusterID
    number: int | None
    names: tuple[str, ...]
    revision: int | None
    idle_seconds: float | None = None
    peer_url: str | None = None
    own_revision: int | None = None
    backup_revision: int | None = None

    def __str__(self) -> str:
        """Describe the cluster, its nodes and its revision in a phrase for messages."""
        known = ", ".join(self._facts()) or "not in the snapshot store"
        where = f" on {list_names(self.names)}" if self.names else ""
        if self.peer_url:
            where += f" at {self.peer_url}"
        return f"cluster {format_id(self.cluster_id)}{where} ({known})"

    def _facts(self) -> Iterator[str]:
        if self.number:
            yield f"generation {self.number}"
        own = self.own_revision
        if own is not None and own > (self.revision or 0):
            yield f"{at_revision(own)} or later by this node's data"
        elif self.revision:
            yield f"{at_revision(self.revision)} or later"
            if self.idle_seconds is not None:
                yield f"last known write {duration_text(self.idle_seconds)} ago"
        if self.backup_revision == 0:
            yield "no snapshot yet"
        elif own and self.backup_revision and own > self.backup_revision:
            yield f"backups seen only up to revision {self.backup_revision}"

    @property
    def title(self) -> str:
        """
        The cluster's ID and node names, as a label that stays the same while the
        revision grows.
        """
        clone = self.peer_url and f"generation {self.number} at {self.peer_url}"
        nodes = "; ".join(filter(None, (list_names(self.names), clone)))
        return f"cluster {format_id(self.cluster_id)} ({nodes or 'nodes unknown'})"


def generation_of(situation: Situation, cluster_id: ClusterID) -> Generation:
    """
    Collect what is known about a cluster, for messages.

    The sources are this node's data, and the cluster's heartbeat or else the restore
    that created it.
    """
    view = situation.recovery
    keys = situation.observation.keys
    # A clone, or a restore by etcd's own tool, may give several generations one id.
    same = [
        cluster
        for cluster in reversed(view.store.clusters)
        if cluster.cluster_id == cluster_id
    ]
    if keys is not None and cluster_id == view.local.holds:
        same.sort(key=lambda cluster: cluster.generation != keys.generation)
    own = view.own_revision if cluster_id == view.local.holds else None
    if same:
        return evolve(stored_generation(situation, same[0]), own_revision=own)
    restores = (*view.proposals, *view.claimed)
    origin = next(
        (proposal for proposal in restores if proposal.cluster_id == cluster_id), None
    )
    nodes = view.holders(cluster_id) if origin is None else origin.nodes
    return Generation(
        cluster_id=cluster_id,
        names=tuple(sorted(node.name for node in nodes)),
        number=None if origin is None else origin.generation,
        revision=None if origin is None else origin.first_revision,
        own_revision=own,
    )


def unrestored_writes(situation: Situation, restore: RestoreProposal) -> str:
    """Describe the writes that this node's cluster has and a restore lacks."""
    writes = "the writes that only the old cluster has"
    own = situation.recovery.own_revision or 0
    restored = _restored_revision(situation, restore)
    if restored is not None and own > restored:  # the WAL may have even more
        return f"{writes} (about {own - restored} or more on this node)"
    return f"{writes} (e2d cannot count them)"


def _restored_revision(situation: Situation, restore: RestoreProposal) -> int | None:
    """The revision of a restored backup; None unless it is of this node's cluster."""
    source = restore.source
    if isinstance(source, SnapshotSource):
        # Revisions of another cluster, or of a plain file, cannot be compared.
        name = SnapshotName.parse(source.snapshot)
        if name and name.folder.cluster_id == situation.recovery.local.holds:
            return source.revision or name.revision
    return None


def was_overlooked(situation: Situation, restore: RestoreProposal) -> bool:
    """
    Whether an automatic restore did not know of this node's voter, which has newer
    data than was restored, or cannot rule that out.

    The list of voters was outdated then, and nobody has decided to give that data up.
    """
    local = situation.recovery.local
    if restore.known_voters is None or restore.names(local.node_id):
        return False
    if local.member is None or local.member.member_id in restore.known_voters:
        return False
    voters = () if local.voter_list is None else local.voter_list.voters
    if voters and all(voter.member_id != local.member.member_id for voter in voters):
        return False  # a learner is on no list, however recent that is
    source = restore.source
    if isinstance(source, SnapshotSource):
        own = situation.recovery.own_revision
        restored = _restored_revision(situation, restore)
        return restored is not None and (own is None or own > restored)
    data = situation.observation.data
    last = data.newest_entry if isinstance(data, HoldsMember) else None
    is_source = source.cluster_id == local.holds
    return is_source and (last is None or last > source.last_entry)


def stored_generation(situation: Situation, stored: StoredCluster) -> Generation:
    """Describe a cluster from its records in the snapshot store."""
    written_at = stored.last_write_at
    now_at = situation.observation.now_at
    ids = [cluster.cluster_id for cluster in situation.recovery.store.clusters]
    urls = [url for voter in stored.voters for url in voter.peer_urls]
    return Generation(
        peer_url=min(urls, default=None) if ids.count(stored.cluster_id) > 1 else None,
        cluster_id=stored.cluster_id,
        names=tuple(sorted(voter.name for voter in stored.voters)),
        number=stored.generation,
        revision=stored.revision,
        backup_revision=stored.backup_revision,
        idle_seconds=(now_at - written_at).total_seconds() if written_at else None,
    )


def may_be_alive(situation: Situation) -> str:
    """
    The warning that ``--now`` restores while the old cluster may still be running.
    """
    view = situation.recovery
    ages = [view.store.watched_for, *(cluster.still_for for cluster in view.stored)]
    idle = (
        stored_generation(situation, cluster).idle_seconds for cluster in view.stored
    )
    silence = duration_text(max(0.0, min([*ages, *filter(None, idle)])))
    return (
        "WARNING: the cluster to be replaced may still be running, cut off from this"
        f" node. It may have written to the snapshot store as recently as {silence}"
        " ago, and --now does not wait for its next write. Check that its machines are"
        " off."
    )
