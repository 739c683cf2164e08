"""What this agent has to do about backups."""

from __future__ import annotations

from attrs import evolve

from e2d.archive.names import ClusterFolder
from e2d.cluster.backups.drills import DrillView
from e2d.cluster.observation import Observation
from e2d.snapshots.duties import SnapshotDuties


class AgentDuties(SnapshotDuties):
    """See Note [Which agent writes] in `e2d.cluster.backups.agents`."""

    def _recognized(self) -> Observation | None:
        """The last observation, if it is of the own cluster."""
        last = self._loop.last_situation()
        return last.observation if last and last.observation.keys else None

    def takes_snapshots(self) -> bool:
        """Whether no older agent does."""
        seen = self._recognized()
        return bool(seen and seen.agents and seen.agents.writer is None)

    def others_go_on(self) -> bool:
        """Whether an older agent writes. The writer cannot know who else is stopped."""
        return self._recognized() is not None and not self.takes_snapshots()

    def log_folder(self) -> ClusterFolder | None:
        """While etcd is away the writer keeps its position: the store may be, too."""
        last = self._loop.last_situation()
        if last is not None and last.observation.quorum:
            self._folder = self.served_folder() if self.takes_snapshots() else None
        return self._folder

    def may_prune(self) -> bool:
        """Not during an alarm: etcd can neither record a snapshot nor name a writer."""
        seen = self._recognized()
        return seen is not None and not seen.alarms and super().may_prune()

    def runs_drills(self) -> bool:
        """Whether no other agent is better placed."""
        seen = self._recognized()
        if seen is None or seen.agents is None or seen.status is None:
            return False
        return not seen.agents.any_drills(seen.status.member_id, seen.status.leader)

    def drill_view(self) -> DrillView | None:
        """A hash on the leader holds up its clients, as on the only voter."""
        view = super().drill_view()
        if view is not None and view.leads_others and self.runs_drills():
            return evolve(view, leads_others=False, is_only_voter=True)
        return view

    def is_own(self, folder: ClusterFolder) -> bool:
        """Whether the folder is of the cluster that was recognized."""
        own = self.served_folder()
        return own is not None and own.lineage == folder.lineage

    def folder_when_full(self) -> ClusterFolder | None:
        """During NOSPACE, a deleted lineage key cannot be put back."""
        seen = self._recognized()
        return self.served_folder() if seen and seen.only_full else None
