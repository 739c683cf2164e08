"""Says what a generation of a cluster holds, for an operator who has to choose one."""

from __future__ import annotations

from attrs import frozen

from e2d.cluster.situation import Situation
from e2d.cluster.wording import duration_text, list_names
from e2d.model import ClusterID, StoredCluster, format_id


@frozen(kw_only=True)
class Generation:
    """
    What is known of one cluster of a lineage. None is "not known".

    :param names: of its voters, or else of the nodes that have restored it.
    :param idle_seconds: since its last write, at least.
    :param peer_url: one of them, where a clone may have the same ID and names.
    """

    cluster_id: ClusterID
    number: int | None
    names: tuple[str, ...]
    revision: int | None
    idle_seconds: float | None = None
    peer_url: str | None = None
    lacks_backup: bool = False

    def __str__(self) -> str:
        """A phrase for messages."""
        facts = (
            self.number and f"generation {self.number}",
            self.revision and f"at revision {self.revision}",
            self.idle_seconds is not None
            and f"last write {duration_text(self.idle_seconds)} ago",
            self.lacks_backup and "no snapshot yet",
        )
        known = ", ".join(map(str, filter(None, facts))) or "not in the snapshot store"
        where = f" on {list_names(self.names)}" if self.names else ""
        where += f" at {self.peer_url}" if self.peer_url else ""
        return f"cluster {format_id(self.cluster_id)}{where} ({known})"

    @property
    def title(self) -> str:
        """The cluster and its nodes, for advice. It does not change with each write."""
        clone = self.peer_url and f"generation {self.number} at {self.peer_url}"
        nodes = "; ".join(filter(None, (list_names(self.names), clone)))
        return f"cluster {format_id(self.cluster_id)} ({nodes or 'nodes unknown'})"


def generation_of(situation: Situation, cluster_id: ClusterID) -> Generation:
    """Describe a cluster by its heartbeat, or else by the restore that has made it."""
    view, keys = situation.recovery, situation.observation.keys
    # A clone, or a restore by etcd's own tool, may give several generations one id.
    same = [c for c in reversed(view.store.clusters) if c.cluster_id == cluster_id]
    if keys is not None and cluster_id == view.local.holds:
        same.sort(key=lambda each: each.generation != keys.generation)
    if same:
        return stored_generation(situation, same[0])
    restores = (*view.proposals, *view.claimed)
    made = next((each for each in restores if each.cluster_id == cluster_id), None)
    nodes = view.holders(cluster_id) if made is None else made.nodes
    return Generation(
        cluster_id=cluster_id,
        names=tuple(sorted(each.name for each in nodes)),
        number=None if made is None else made.generation,
        revision=None if made is None else made.first_revision,
    )


def stored_generation(situation: Situation, stored: StoredCluster) -> Generation:
    """Describe a cluster by what the store has of it."""
    written_at, now_at = stored.last_write_at, situation.observation.now_at
    ids = [each.cluster_id for each in situation.recovery.store.clusters]
    urls = [url for each in stored.voters for url in each.peer_urls]
    return Generation(
        peer_url=min(urls, default=None) if ids.count(stored.cluster_id) > 1 else None,
        cluster_id=stored.cluster_id,
        names=tuple(sorted(each.name for each in stored.voters)),
        number=stored.generation,
        revision=stored.revision,
        lacks_backup=not stored.backup_revision,
        idle_seconds=(now_at - written_at).total_seconds() if written_at else None,
    )


def may_be_alive(situation: Situation) -> str:
    """The warning for a restore that does not wait for the next heartbeat."""
    view = situation.recovery
    ages = [view.store.watched_for, *(each.still_for for each in view.stored)]
    idle = (stored_generation(situation, each).idle_seconds for each in view.stored)
    silence = duration_text(max(0.0, min([*ages, *filter(None, idle)])))
    return (
        "WARNING: the old cluster may still be running, cut off from this node. It may"
        f" have written to the snapshot store as recently as {silence} ago, and --now"
        " does not wait for its next write. Check that its machines are off."
    )
