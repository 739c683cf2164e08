"""Decides this node's backup tasks from its last observation of the cluster."""

from __future__ import annotations

from attrs import define, field, frozen

from e2d.archive.names import ClusterFolder
from e2d.cluster.backups.cautious import copies_in_place_of_writer, must_not_write
from e2d.cluster.backups.change_log import (
    log_is_written,
    should_write_log,
    snapshot_interval,
)
from e2d.cluster.backups.drills import DrillView, drill_view
from e2d.cluster.backups.inventory import Inventory
from e2d.cluster.backups.snapshots import (
    has_turn,
    heartbeat_content,
    may_prune,
    member_instances,
)
from e2d.cluster.damage import is_damaged
from e2d.cluster.diagnosis.quorum import seconds_without_quorum
from e2d.cluster.etcd_keys import SizeInForce
from e2d.cluster.instances import InstanceView
from e2d.cluster.recovery.quarantine import is_quarantined
from e2d.cluster.situation import Situation
from e2d.cluster.stopping import safe_to_stop
from e2d.interfaces import IGossipRing, ILoop
from e2d.model import Alarm, DataKind, StoreState
from e2d.model.etcd import DataEnd
from e2d.snapshots.reading.cluster_state import folder_of

_ELECTION_SECONDS = 2.0
"""The seconds that an election may take: etcd's longest timeout, by default."""


@frozen(kw_only=True)
class _Turn:
    """A node's part in the backups, by one situation."""

    writes_heartbeats: bool = False
    writes_log: bool = False
    refusal: str | None = "e2d has only just started: try again"


@define(eq=False, repr=False)
class SnapshotDuties:
    """
    Decides which backup tasks this node performs, from its last observation of the
    cluster.

    The rules are in `e2d.cluster.backups.snapshots`.
    """

    _loop: ILoop
    _ring: IGossipRing | None = None
    _folder: ClusterFolder | None = field(default=None, init=False)
    _judged: Situation | None = field(default=None, init=False)
    _turn: _Turn = field(factory=_Turn, init=False)
    _has_seen_keys: bool = field(default=False, init=False)
    _loss: Inventory | None = field(default=None, init=False)
    _loss_source: object = field(default=None, init=False)

    def _judge(self) -> _Turn:
        """Apply the rules once for each situation, since services ask every second."""
        last = self._loop.last_situation()
        if last is not None and last is not self._judged:
            self._has_seen_keys |= last.observation.keys is not None
            # An election changes nothing about the encryption of the last snapshot.
            is_election = self._has_seen_keys and last.observation.keys is None
            self._turn = _Turn(
                writes_heartbeats=has_turn(last, snapshot_interval(last)),
                writes_log=should_write_log(last),
                refusal=self._turn.refusal if is_election else must_not_write(last),
            )
            self._judged = last
        return self._turn

    def name(self) -> str:
        """This node's name; empty until the control loop has taken a turn."""
        last = self._loop.last_situation()
        return "" if last is None else last.observation.local_name

    def writes_heartbeats(self) -> bool:
        """Whether this node writes the cluster's heartbeats."""
        return self._judge().writes_heartbeats

    def takes_snapshots(self) -> bool:
        """Whether this node takes the cluster's snapshots."""
        return self.writes_heartbeats() and not self.refusal()

    def refusal(self) -> str | None:
        """Why this node must store no data now; None if it may."""
        return self._judge().refusal

    def makes_copy(self) -> bool:
        """Whether this node copies the backups to the second store."""
        last = self._loop.last_situation()
        return self.writes_heartbeats() or bool(
            last and copies_in_place_of_writer(last)
        )

    def snapshot_interval(self) -> float:
        """Seconds between two snapshots if the change log works; 0 if not known."""
        last = self._loop.last_situation()
        return 0.0 if last is None else snapshot_interval(last)

    def log_folder(self) -> ClusterFolder | None:
        """
        The store folder whose change log this node writes; None if it writes none.
        """
        last = self._loop.last_situation()
        if last is None or not self._judge().writes_log:
            self._folder = None
        else:  # during an election, the loop cannot read it
            observation = last.observation
            self._folder = (
                folder_of(observation.keys, observation.status) or self._folder
            )
        return self._folder

    def logged_folder(self) -> ClusterFolder | None:
        """The cluster's store folder, if any node writes the change log; else None."""
        last = self._loop.last_situation()
        if last is None or not log_is_written(last):
            return None
        return folder_of(last.observation.keys, last.observation.status)

    def serves(self) -> bool:
        """Whether this node's etcd serves clients, even without a known lineage."""
        last = self._loop.last_situation()
        return bool(last and last.observation.keys and not is_quarantined(last))

    def served_folder(self) -> ClusterFolder | None:
        """The cluster's store folder, if this member has quorum and serves clients."""
        last = self._loop.last_situation()
        if last is None or is_quarantined(last):
            return None
        return folder_of(last.observation.keys, last.observation.status)

    def has_left(self, folder: ClusterFolder) -> bool:
        """
        Whether this node no longer has a cluster's data, as when it was set aside.
        """
        last = self._loop.last_situation()
        if last is None or last.observation.agents is not None:
            return False
        local = last.recovery.local
        is_other = local.holds not in {None, folder.cluster_id}
        return is_other or local.data not in {None, DataKind.HOLDS}

    def lacks_data(self) -> bool | None:
        """Whether this node holds no usable data; None until its disk is read."""
        last = self._loop.last_situation()
        if last is None:
            return None
        return last.recovery.local.data is not DataKind.HOLDS or is_damaged(last)

    def first_end(self) -> DataEnd | None:
        """See `Observation`."""
        last = self._loop.last_situation()
        return None if last is None else last.observation.first_end

    def is_left_alone(self) -> bool:
        """Whether this node's etcd has lacked a quorum for longer than an election."""
        last = self._loop.last_situation()
        return (
            last is not None
            and seconds_without_quorum(last.observation) > _ELECTION_SECONDS
        )

    def has_peers(self) -> bool:
        """Whether the gossip ring has other nodes of this cluster."""
        last = self._loop.last_situation()
        return last is not None and any(peer.alive for peer in last.peers)

    def others_go_on(self) -> bool:
        """Whether other nodes go on with the backups when this one stops."""
        last = self._loop.last_situation()
        members = None if self._ring is None else self._ring.view().members
        return last is not None and safe_to_stop(last, members or ())

    def is_corrupt(self) -> bool | None:
        """Whether etcd has found that its members' data differ; None if not known."""
        last = self._loop.last_situation()
        if last is None or (alarms := last.observation.alarms) is None:
            return None
        return any(name == Alarm.CORRUPT for _, name in alarms)

    def cannot_read_store(self) -> bool:
        """Whether this node's last check of the snapshot store has failed."""
        last = self._loop.last_situation()
        store = None if last is None else last.observation.store
        return store is not None and store.state is StoreState.UNCLEAR

    def loss(self, unrecorded: bytes | None = None) -> Inventory | None:
        """
        Return the inventory if it records a loss; otherwise None.

        While etcd has no quorum, the previous result is returned.

        :param unrecorded: a newer encoded inventory, which etcd has refused to store.
        """
        if unrecorded and not self.takes_snapshots():
            unrecorded = None  # only the writer keeps it up to date
        last = self._loop.last_situation()
        keys = last.observation.keys if last else None
        if keys and (folder := self.served_folder()):
            source = (unrecorded or keys.inventory, folder)
            if source != self._loss_source:
                inventory = Inventory.decode(*source)
                self._loss = inventory if inventory and inventory.loss else None
                self._loss_source = source
        return self._loss

    def inventory(self) -> Inventory | None:
        """The cluster's inventory; None if it has none, or etcd has no quorum."""
        last = self._loop.last_situation()
        keys = last.observation.keys if last else None
        folder = self.served_folder()
        return Inventory.decode(keys.inventory, folder) if keys and folder else None

    def gateways(self) -> tuple[str, ...]:
        """The digests of the addresses that are known to lead to one store."""
        last = self._loop.last_situation()
        keys = last.observation.keys if last else None
        return keys.gateways if keys else ()

    def written_through(self) -> str | None:
        """The writer's `store_id` in the latest heartbeat that the loop knows of."""
        last = self._loop.last_situation()
        clusters = last.recovery.store.clusters if last else ()
        return clusters[-1].written_through if clusters else None

    def may_prune(self) -> bool:
        """Whether old snapshots may be removed from the store now."""
        last = self._loop.last_situation()
        return last is not None and may_prune(last)

    def heartbeat_content(self) -> object:
        """A value that changes when the heartbeat must be written ahead of schedule."""
        last = self._loop.last_situation()
        if last is None:
            return None
        # A clone learns from the next heartbeat that this cluster is still alive.
        stored = [
            (cluster.generation, cluster.raft_term)
            for cluster in last.recovery.store.clusters
        ]
        status = last.observation.status
        return heartbeat_content(last.observation), stored, status and status.raft_term

    def instances(self) -> InstanceView | None:
        """The members' cloud instance IDs, for the heartbeat; None if unknown."""
        return member_instances(self._loop.last_situation())

    def confirmed_size(self) -> SizeInForce | None:
        """The confirmed target size, for the heartbeat; None if unknown."""
        last = self._loop.last_situation()
        keys = last and last.observation.keys
        return keys.size if keys else None

    def runs_drills(self) -> bool:
        """Whether this node is responsible for starting restore drills."""
        return self.takes_snapshots()

    def drill_view(self) -> DrillView | None:
        """The cluster's state as drills need it; None if it is not known."""
        last = self._loop.last_situation()
        return None if last is None else drill_view(last.observation)
