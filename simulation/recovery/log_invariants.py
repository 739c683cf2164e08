"""What must hold of the change log in a shared store, checked at each moment."""

from __future__ import annotations

from math import inf

from attrs import define, field

from e2d.archive.change_log import LogName
from e2d.archive.manifest import decode_heartbeat, decode_manifest, heartbeat_path
from e2d.archive.names import ClusterFolder, SnapshotName
from e2d.model import ClusterID, RestoreProposal, SurvivorSource
from simulation.cluster.backups import TICK_SECONDS
from simulation.cluster.daemon import Host
from simulation.cluster.simulation import WALL_ERROR, ClusterSimulation
from simulation.cluster.stores import SimulatedStore
from simulation.etcd.world import Write
from simulation.recovery.invariants import RecoveryInvariants

__all__ = ["LogInvariants"]

_REMEMBERED_SECONDS = 70.0
"""For how long a daemon may still act on a listing."""


@define(eq=False)
class LogInvariants:
    """
    A store *holds* a revision if its newest snapshot and an unbroken chain reach it.

    ``hole``
        What the store holds never shrinks. No object of the log, and no heartbeat's
        ``logged``, is beyond it.
    ``late``
        It holds each acknowledged write within ``limit``.
    ``lag``
        No node reports a lag that is more than a tick too low. The clocks of two
        writers may add their difference.
    ``short restore``
        A restored cluster has each write that the store held, unless a person chose
        otherwise. If the store has lied, at least those that the heartbeat knew of.
    ``fenced``
        The log of a cluster gets nothing that was written after it was replaced,
        unless the scenario allows an overlap. Earlier writes may still arrive from the
        spool of an old node.

    :ivar limit: in seconds; a story sets it while nothing is wrong.
    :ivar undamaged: while a story has damaged the log, what the store had before.
    :ivar held: the highest revision of each cluster that the store has ever held.
    """

    _simulation: ClusterSimulation
    _checks: RecoveryInvariants
    _store: SimulatedStore
    limit: float = field(default=inf, init=False)
    undamaged: dict[str, bytes] = field(factory=dict, init=False)
    held: dict[ClusterID, int] = field(factory=dict, init=False)
    _logged: dict[ClusterID, int] = field(factory=dict, init=False)
    _content: dict[str, bytes] = field(factory=dict, init=False)
    _unsaved: list[Write] = field(factory=list, init=False)
    _writes_seen: int = field(default=0, init=False)
    _committed_at: dict[ClusterID, float] = field(factory=dict, init=False)
    _lied_at: float = field(default=-inf, init=False)

    def look(self) -> None:
        """Check everything."""
        simulation, store = self._simulation, self._store
        self._unsaved += simulation.world.writes[self._writes_seen :]
        self._writes_seen = len(simulation.world.writes)
        if store.fault is not None:
            self._lied_at = simulation.now
        if store.truth.content != self._content and not self.undamaged:
            self._content = dict(store.truth.content)
            # A cluster that is kept goes on in another folder.
            last = {each.folder.cluster_id: each for each in store.backups()}
            for newest in last.values():
                self._check_chain(newest)
            self._check_saved()
        for cluster_id, proposal in self._checks.committed.items():
            if cluster_id not in self._committed_at:
                self._committed_at[cluster_id] = simulation.now
                self._check_restored(proposal)
        if self.behind() > self.limit:
            self._checks.violated("late", f"{self.behind():.2f} s are not in the store")
        for host in simulation.hosts:
            self._check_lag(host)

    def behind(self, cluster_id: ClusterID | None = None) -> float:
        """The age of the oldest unsaved write; by default of the latest cluster."""
        wanted = [cluster_id] if cluster_id else self._checks.opened[-1:]
        times = (each.at for each in self._unsaved if each.cluster_id in wanted)
        return self._simulation.now - next(times, self._simulation.now)

    def names(self, folder: ClusterFolder) -> list[LogName]:
        """The objects of a log by their first revision, the longer one first."""
        names = filter(None, map(LogName.parse, self._store.truth.content))
        own = (each for each in names if each.folder == folder)
        return sorted(own, key=lambda each: (each.first, -each.last))

    def logged(self, folder: ClusterFolder) -> int:
        """The revision that the heartbeat says the log has reached."""
        beat = self._store.truth.content.get(heartbeat_path(folder))
        return (beat and decode_heartbeat(beat, folder, ()).logged) or 0

    def _check_chain(self, newest: SnapshotName) -> None:
        folder, violated = newest.folder, self._checks.violated
        reached: int = decode_manifest(self._content[newest.manifest], ()).revision
        for each in self.names(folder):
            if each.first > reached + 1:
                violated("hole", f"{each} follows revision {reached}")
            reached = max(reached, each.last)
        logged = self._logged[folder.cluster_id] = self.logged(folder)
        known = max(self.held.get(folder.cluster_id, 0), logged)
        if reached < known:
            violated("hole", f"{folder} ends at {reached}, and had reached {known}")
        self.held[folder.cluster_id] = reached

    def _check_saved(self) -> None:
        saved = [
            w for w in self._unsaved if w.revision <= self.held.get(w.cluster_id, 0)
        ]
        self._unsaved = [each for each in self._unsaved if each not in saved]
        if self._checks.overlap is not None:
            return
        for cluster_id, at in self._committed_at.items():
            proposal = self._checks.committed[cluster_id]
            for write in saved:
                if write.cluster_id in proposal.replaces and write.at > at:
                    self._checks.violated("fenced", str(write))

    def _check_lag(self, host: Host) -> None:
        daemon, data = host.daemon, host.machine.mount.disk.etcd
        if daemon is None or daemon.paused_at is not None or data is None:
            return
        assert daemon.change_log is not None
        lag, truth = (
            daemon.change_log.report().lag_seconds,
            self.behind(data.cluster_id),
        )
        slack = TICK_SECONDS + 2 * WALL_ERROR * self._simulation.walls
        if lag is not None and lag < truth - slack and not self.undamaged:
            self._checks.violated("lag", f"{host.name} says {lag:.2f} s of {truth:.2f}")

    def _check_restored(self, proposal: RestoreProposal) -> None:
        source = proposal.source
        if isinstance(source, SurvivorSource):
            cluster_id, due = source.cluster_id, 0
        else:
            name = SnapshotName.parse(source.snapshot)
            assert name is not None
            cluster_id, due = name.folder.cluster_id, source.revision or 0
        if not (proposal.ordered and self._checks.chosen):
            lied = self._simulation.now - self._lied_at < _REMEMBERED_SECONDS
            due = max(due, (self._logged if lied else self.held).get(cluster_id, 0))
        built = (each.machine.mount.disk.restoring for each in self._simulation.hosts)
        data = next(e for e in built if e and e.cluster_id == proposal.cluster_id)
        keys = data.node.replica.store
        for write in self._simulation.world.writes:
            is_due = write.cluster_id == cluster_id and write.revision <= due
            if is_due and keys.get(write.key) is None:
                self._checks.violated("short restore", f"{source} lacks {write}")
