"""
Shares the lock and the progress of a rolling restart by gossip while etcd refuses
writes.

Note [The record under NOSPACE]
-------------------------------
The lock and the progress are one record, which is normally kept in an etcd key. Raising
a quota takes a rolling restart, so restarts must work while etcd refuses writes. A node
then writes the record into its own gossip report. Each node repeats the greatest value
that it has received, ordered by write count and then by bytes.

That replaces etcd's compare-and-swap. A holder of the lock acts only once all other
voters repeat its value. Two nodes that take the lock at the same moment cannot both see
that, because the one with the greater value never repeats the other's.

A gossiped value counts only as long as the etcd key still holds the value that it
replaces. When etcd accepts writes again, one node stores the gossiped value there, and
all nodes drop their copies.
"""

from __future__ import annotations

from collections.abc import Iterable

from attrs import define, evolve, field

from e2d.advice import Advice
from e2d.cluster.key_text import is_abridged
from e2d.cluster.observation import Observation
from e2d.cluster.peers import Peer
from e2d.cluster.restarts.record import (
    RestartRecord,
    encode_restart,
    read_restart,
    stored_reason,
)
from e2d.model.maintenance import ReportedRestart
from e2d.model.summary import GivenUp


@define(eq=False)
class ReportedRecord:
    """
    This node's gossiped copy of the restart record, used while etcd refuses writes.

    The copy is not on disk, since the other nodes have it too. This also keeps the
    whole reason for which this node gave an order up.
    """

    _own: ReportedRestart | None = field(default=None, init=False)
    _stored: RestartRecord = field(default=RestartRecord(), init=False)
    _ended: RestartRecord | None = field(default=None, init=False)

    def update(self, observation: Observation, peers: Iterable[Peer]) -> Observation:
        """
        Return the observation with the newest restart record, from etcd or gossip, and
        with the copy that this node is to gossip.
        """
        keys = observation.keys
        status = observation.status
        if keys is None or status is None or keys.restart.undecodable:
            return evolve(observation, reported_restart=self._own)
        self._stored = keys.restart
        reports = [
            peer.state.maintenance.restart
            for peer in peers
            if peer.alive
            and peer.cluster_id == status.cluster_id
            and peer.state
            and peer.state.maintenance
        ]
        # Repeating a lock promises that this member is available, which it is not
        # during a defragmentation.
        self._adopt([] if observation.space.defragmenting else reports)
        record = evolve(
            self._current(),
            stored=keys.restart.stored,
            unstored=self._own is not None,
            read_only=observation.only_full,
        )
        keys = evolve(keys, restart=record)
        return evolve(
            observation,
            keys=keys,
            reported_restart=self._own,
            given_up=self._given_up(record),
        )

    def note_written(self, record: RestartRecord) -> None:
        """
        Keep the reason of a record that this node has written, if that is its own
        `Advice`. A reason that was read from etcd is a plain string.
        """
        reason = record.ended
        if isinstance(reason, Advice) and is_abridged(stored_reason(reason)):
            self._ended = record

    def _given_up(self, record: RestartRecord) -> GivenUp | None:
        own = self._ended
        if own is None or own.ended is None:
            return None
        is_same = (own.generation, own.order) == (record.generation, record.order)
        return GivenUp(own.order, own.ended) if is_same else None

    def write(self, record: RestartRecord) -> bool:
        """
        Replace this node's gossiped copy of the rolling restart's state; False if that
        state has changed since it was read.
        """
        if record.writes != self._current().writes:
            return False
        self._own = ReportedRestart(self._stored.writes, encode_restart(record))
        return True

    def _adopt(self, reports: Iterable[ReportedRestart | None]) -> None:
        before = self._current()
        self._own = max(
            (
                report
                for report in (self._own, *reports)
                if report and self._counts(report)
            ),
            key=lambda report: (self._decode(report).writes, report.value),
            default=None,
        )
        current = self._current()
        # A cancellation must not be lost to a write of the same moment, even to etcd.
        if before.ended and current.order == before.order and not current.ended:
            self.write(evolve(current, ended=before.ended))

    def _counts(self, reported: ReportedRestart) -> bool:
        stored = self._stored.writes
        return reported.base == stored and self._decode(reported).writes > stored

    def _current(self) -> RestartRecord:
        return self._stored if self._own is None else self._decode(self._own)

    def _decode(self, reported: ReportedRestart) -> RestartRecord:
        return read_restart(reported.value, self._stored.generation)
