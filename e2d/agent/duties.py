"""Decides which backup tasks fall to this agent."""

from __future__ import annotations

from attrs import evolve

from e2d.archive.names import ClusterFolder
from e2d.cluster.backups.drills import DrillView
from e2d.cluster.observation import Observation
from e2d.snapshots.writing.duties import SnapshotDuties


class AgentDuties(SnapshotDuties):
    """
    Decides which backup tasks fall to this agent, and which to the other agents.

    See Note [Which agent writes] in `e2d.cluster.backups.agents`.
    """

    def _recognized(self) -> Observation | None:
        """
        The state of etcd that the backup agent last observed; None unless that etcd was
        recognized as the cluster that the agent backs up.
        """
        last = self._loop.last_situation()
        return last.observation if last and last.observation.keys else None

    def takes_snapshots(self) -> bool:
        """Whether this agent writes the backups, because no older agent does."""
        observation = self._recognized()
        return bool(
            observation and observation.agents and observation.agents.writer is None
        )

    def others_go_on(self) -> bool:
        """
        Whether backups continue if this backup agent stops, because an older agent
        writes them.

        This is False for the agent that writes them, since it cannot know whether the
        agents that would take over are being stopped, too.
        """
        return self._recognized() is not None and not self.takes_snapshots()

    def log_folder(self) -> ClusterFolder | None:
        """
        The store folder to which this backup agent writes the change log; None if it is
        not the agent that writes the log.

        While etcd is unreachable the result stays as it was. The writer must not forget
        how far it has got, since the store may be unreachable too.
        """
        last = self._loop.last_situation()
        if last is not None and last.observation.quorum:
            self._folder = self.served_folder() if self.takes_snapshots() else None
        return self._folder

    def may_prune(self) -> bool:
        """
        Whether this backup agent may delete old backups now.

        It may not during an etcd alarm, when etcd can record neither a new snapshot nor
        which agent writes the backups.
        """
        observation = self._recognized()
        return (
            observation is not None and not observation.alarms and super().may_prune()
        )

    def runs_drills(self) -> bool:
        """
        Whether this backup agent runs the test restores. They fall to the oldest
        working agent that reads from an etcd follower, or else to the oldest of all.
        """
        observation = self._recognized()
        if (
            observation is None
            or observation.agents is None
            or observation.status is None
        ):
            return False
        return not observation.agents.any_drills(
            observation.status.member_id, observation.status.leader
        )

    def drill_view(self) -> DrillView | None:
        """
        The state of the cluster by which test restores are scheduled; None if it is not
        known.

        If this backup agent must run them although its etcd is the leader, that etcd is
        reported as the only voter. Hashing the keys holds up clients on a leader, as it
        does on an only voter.
        """
        view = super().drill_view()
        if view is not None and view.leads_others and self.runs_drills():
            return evolve(view, leads_others=False, is_only_voter=True)
        return view

    def is_own(self, folder: ClusterFolder) -> bool:
        """
        Whether a folder of the store belongs to the cluster that this agent backs up.
        """
        own = self.served_folder()
        return own is not None and own.lineage == folder.lineage

    def folder_when_full(self) -> ClusterFolder | None:
        """
        The cluster's folder in the backup store while etcd is out of space; None at
        other times.

        This case is special because the etcd key that identifies the cluster's backups
        cannot be written again during NOSPACE, if it was deleted.
        """
        observation = self._recognized()
        return self.served_folder() if observation and observation.only_full else None
