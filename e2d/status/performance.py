"""
Detects a slow disk, slow peer links and frequent elections from etcd's metrics. Pure.

Note [Round trips]
------------------
etcd probes each peer every 4 s on two connections, and records the moving average of
each every 30 s (``rafthttp/probing_status.go``). One long stall keeps an average high
for minutes, although it falls to less than half with each record. The average of a
dead peer stays as it was, and is recorded every 5 s. Neither is a slow link.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator, Sequence
from datetime import datetime
from itertools import islice, pairwise

from attrs import define, field, frozen

from e2d.cluster.observation import Observation
from e2d.cluster.peers import Peer
from e2d.cluster.wording import list_names, times_text
from e2d.formats.histograms import Histogram, Metrics
from e2d.model import MemberID
from e2d.model.codes import Code
from e2d.model.limits import Usage
from e2d.status.warnings import StatusWarning

_SYNCS = "etcd_disk_wal_fsync_duration_seconds"
_COMMITS = "etcd_disk_backend_commit_duration_seconds"
_ROUND_TRIPS = "etcd_network_peer_round_trip_time_seconds"
_LEADERS = "etcd_server_leader_changes_seen_total"
_WRITES = ("etcd_mvcc_put_total", "etcd_mvcc_delete_total")
_SIZE = "etcd_mvcc_db_total_size_in_bytes"
_STARTED = "process_start_time_seconds"
_DESCRIPTORS = ("process_open_fds", "process_max_fds")
_QUOTA = ("etcd_mvcc_db_total_size_in_use_in_bytes", "etcd_server_quota_backend_bytes")
METRICS = (
    *(_SYNCS, _COMMITS, _ROUND_TRIPS, _LEADERS, _SIZE, _STARTED),
    *_WRITES,
    *_DESCRIPTORS,
    *_QUOTA,
)
"""The names of the etcd metrics that are scraped. etcd 3.4 to 3.7 have them all."""

_RESERVED_DESCRIPTORS = 150
"""Etcd keeps these from clients: ``reservedInternalFDNum`` in its embed/etcd.go."""

SAMPLE_SECONDS = 15
STALE_SECONDS = 60
"""The age after which a scrape of etcd's metrics says nothing about the present."""

_SCRAPES_PER_MINUTE = 60 // SAMPLE_SECONDS
_SCRAPES_PER_HALF_MINUTE = _SCRAPES_PER_MINUTE // 2
_SCRAPES_PER_HOUR = 60 * _SCRAPES_PER_MINUTE

# etcd's FAQ asks that 99 % of syncs and commits take less than 10 and 25 ms. These
# limits are ten times that.
_SLOW_SYNC_SECONDS = 0.1
_SLOW_COMMIT_SECONDS = 0.25
_SLOW_SHARE = 0.01
"""The fraction of a healthy disk's syncs or commits that may be slow."""

_TRIPS_PER_ELECTION = 10
"""The number of round trips that an election timeout should span (etcd's "Tuning")."""

_MAX_ROUND_TRIP_RECORDS = 4
"""
The maximum number of round trip times that etcd's metrics record for a live peer in a
little over 30 s. For a dead peer they record more.
"""

_SLOW_LINK_PERIODS = 3
"""
The number of successive round trip measurements, 30 s apart, that must be slow before a
peer link counts as slow.
"""

_MANY_LEADER_CHANGES = 4
"""
The number of recent leader changes that causes a warning.

A rolling restart or a defragmentation changes the leader once or twice.
"""

_LEADER_MINUTES = 10
"""The length of the window in which leader changes are counted."""

_DISK_REMEDY = "stop other work on that disk, or give etcd a faster one"


@frozen
class Sample:
    """
    etcd's performance between two scrapes. A figure that was not measured is None.

    :param writes_per_second: puts and deletes, also those within transactions. The
        deletion of a range counts once.
    :param sync_seconds: an upper bound of the 99th percentile of WAL syncs.
    :param round_trip_seconds: the round trip time to the slowest peer.
    :param leader_changes: the number of leader changes in the last ten minutes.
    """

    at: datetime
    writes_per_second: float | None
    sync_seconds: float | None
    database_bytes: int | None
    round_trip_seconds: float | None = None
    leader_changes: int = 0


@define(eq=False)
class Performance:
    """
    Keeps recent scrapes of the local etcd's metrics, and derives performance samples
    and warnings from them.

    :ivar samples: the samples of the last hour, oldest first.
    :ivar warnings: None until the running etcd has been watched for long enough.
    :ivar _syncs: the durations of disk syncs in the last scrape intervals that had any,
        newest first. They do not expire, because e2d's own queries make etcd sync
        unless it is stuck.
    :ivar _members: the members' names, which are also needed without a quorum.
    :ivar _peers: the names of the members that answer, by ID.
    :ivar _slow: the disk operations that are slow now: "syncs", "commits" or both.
    """

    samples: deque[Sample] = field(factory=lambda: deque(maxlen=_SCRAPES_PER_HOUR))
    warnings: Sequence[StatusWarning] | None = None
    _scrapes: list[Metrics] = field(factory=list)
    _syncs: list[Histogram] = field(factory=list)
    _scraped_at: float = 0.0
    _members: set[str] = field(factory=set)
    _peers: dict[MemberID, str] = field(factory=dict)
    _slow: set[str] = field(factory=set)
    _name: str | None = None

    def add(self, metrics: Metrics | None, now: float, at: datetime) -> None:
        """
        Record a scrape of etcd's metrics.

        :param metrics: None if etcd has not answered, and empty if it is down.
        """
        seconds = now - self._scraped_at
        old = self._scrapes[-1] if self._scrapes else {}
        restarted = metrics is not None and _has_restarted(old, metrics)
        if restarted or seconds > STALE_SECONDS:
            self._scrapes = []
            self._syncs = []
            self._slow = set()
        if not metrics:
            return
        window = _LEADER_MINUTES * _SCRAPES_PER_MINUTE
        self._scrapes = [*self._scrapes[-window:], metrics]
        self._scraped_at = now
        if len(self._scrapes) == 1:
            return
        syncs = Histogram.between(old, metrics, _SYNCS)
        if syncs is not None:
            self._syncs.insert(0, syncs)
            del self._syncs[_SCRAPES_PER_MINUTE:]
        self.samples.append(self._sample(syncs, seconds, at))

    def usage(self) -> Iterator[Usage]:
        """Yield etcd's use of its descriptors and its quota, at the last scrape."""
        metrics = self._scrapes[-1] if self._scrapes else {}
        for name, used, most, reserved in (
            ("etcd_descriptors", *_DESCRIPTORS, _RESERVED_DESCRIPTORS),
            ("quota_bytes", *_QUOTA, 0),
        ):
            if used in metrics and (limit := int(metrics.get(most, 0)) - reserved) > 0:
                # The count of descriptors includes some of those that etcd keeps.
                yield Usage(name, min(int(metrics[used]), limit), limit)

    def judge(
        self, observation: Observation, nodes: Sequence[Peer], election: float
    ) -> None:
        """
        Update the warnings about a slow disk, slow links and frequent leader changes.

        :param election: etcd's election timeout in seconds.
        """
        self._remember_members(observation)
        name = self._name or observation.local_name
        changes = self._leader_changes()
        is_unstable = changes >= _MANY_LEADER_CHANGES
        warnings = []

        faults = list(self._disk_faults())
        if is_unstable:
            faults += self._stalls(election / 2)
        if faults:
            warnings.append(_disk_warning(name, faults[0]))

        links = self._slow_links(election / _TRIPS_PER_ELECTION)
        if links:
            warnings.append(_link_warning(name, links))

        if is_unstable:
            warnings.append(
                _leader_warning(changes, name, warnings, nodes, self._members)
            )

        has_watched_enough = len(self._scrapes) > 2 * _SCRAPES_PER_MINUTE
        self.warnings = warnings if warnings or has_watched_enough else None

    def _remember_members(self, observation: Observation) -> None:
        """Note the members' names and which members answer, if etcd has listed them."""
        members = observation.members
        if members is None:
            return
        self._members = {member.name for member in members if member.name}
        silent = {
            member_id
            for member_id, answer in observation.answers.items()
            if answer is None
        }
        self._peers = {
            member.member_id: member.name
            for member in members
            if member.member_id not in silent
        }

    def _periods(
        self, name: str, count: int, step: int = 1, label: str = ""
    ) -> list[Histogram]:
        """
        A metric's histograms for its last ``count`` periods with data, newest first.

        :param step: the length of a period, in scrapes.
        """
        # The scrapes at which one period ends and the next begins, newest first.
        boundaries = self._scrapes[::-step]
        # Some periods have no data, so search twice as many as are wanted.
        searched = islice(pairwise(boundaries), 2 * count)
        histograms = (Histogram.between(old, new, name, label) for new, old in searched)
        with_data = (histogram for histogram in histograms if histogram is not None)
        return list(islice(with_data, count))

    def _round_trips(self, peer: MemberID, count: int) -> list[Histogram]:
        """
        Histograms of etcd's round trip times to a peer, one for each of up to ``count``
        recent half minutes, newest first.
        """
        label = f'To="{peer:x}"'
        return self._periods(_ROUND_TRIPS, count, _SCRAPES_PER_HALF_MINUTE, label)

    def _sample(self, syncs: Histogram | None, seconds: float, at: datetime) -> Sample:
        """
        Compute etcd's performance between the last two scrapes of its metrics.

        :param syncs: the durations of the WAL syncs in that time, if known.
        :param seconds: the time between the two scrapes.
        """
        old = self._scrapes[-2]
        new = self._scrapes[-1]
        writes = sum(max(0, new.get(name, 0) - old.get(name, 0)) for name in _WRITES)
        round_trips = [
            period.mean for peer in self._peers for period in self._round_trips(peer, 1)
        ]
        return Sample(
            at=at,
            writes_per_second=writes / seconds,
            sync_seconds=None if syncs is None else syncs.upper_bound(_SLOW_SHARE),
            database_bytes=int(new[_SIZE]) if _SIZE in new else None,
            round_trip_seconds=max(round_trips, default=None),
            leader_changes=self._leader_changes(),
        )

    def _disk_faults(self) -> Iterator[str]:
        """
        Yield a description of etcd's WAL syncs if they are slow, and likewise of its
        backend commits.
        """
        syncs = self._syncs[: self._periods_to_check("syncs")]
        if fault := self._check_disk("syncs", syncs, _SLOW_SYNC_SECONDS):
            yield fault
        commits = self._periods(_COMMITS, self._periods_to_check("commits"))
        if fault := self._check_disk("commits", commits, _SLOW_COMMIT_SECONDS):
            yield fault

    def _periods_to_check(self, operation: str) -> int:
        """
        The number of recent scrapes of etcd's metrics that decide whether a disk
        operation is slow.

        An operation counts as slow after a minute of high latency, and as normal again
        after half a minute of low latency.
        """
        if operation in self._slow:
            return _SCRAPES_PER_HALF_MINUTE
        return _SCRAPES_PER_MINUTE

    def _check_disk(
        self, operation: str, periods: Sequence[Histogram], limit: float
    ) -> str | None:
        """Record whether a disk operation is slow, and if so, describe how slow."""
        bad = [period for period in periods if period.share_over(limit) > _SLOW_SHARE]
        needed = 1 if operation in self._slow else _SCRAPES_PER_MINUTE
        if len(bad) < needed:
            self._slow.discard(operation)
            return None
        self._slow.add(operation)
        newest = bad[0]
        bound = newest.exceeded_by(_SLOW_SHARE)
        percent = 100 * newest.share_over(bound)
        return (
            f"{percent:.0f} % of its {operation} take over"
            f" {_milliseconds(bound)} (average: {_milliseconds(newest.mean)})"
        )

    def _stalls(self, limit: float) -> Iterator[str]:
        """
        Describe long WAL syncs, if at least half of the leader changes coincided with
        them.

        A leader sends no heartbeat while it syncs, so rare stalls can cause elections.
        """
        changes = 0.0
        is_stalled = False
        for old, new in pairwise(self._scrapes):
            syncs = Histogram.between(old, new, _SYNCS)
            was_stalled = is_stalled
            is_stalled = bool(syncs and syncs.share_over(limit))
            # A scrape may lie between a stall and its effect.
            if is_stalled or was_stalled:
                changes += _leader_count(new) - _leader_count(old)
        if changes >= self._leader_changes() / 2:
            yield (
                f"{changes:.0f} leader changes in the last {_LEADER_MINUTES} minutes"
                f" coincided with syncs that took over {_milliseconds(limit)}"
            )

    def _slow_links(self, limit: float) -> dict[str, float]:
        """
        The round trip times that have exceeded a limit for a minute, by peer name.

        See Note [Round trips].
        """
        links = {}
        for peer, name in self._peers.items():
            means = []
            for period in self._round_trips(peer, _SLOW_LINK_PERIODS):
                is_alive = period.count <= _MAX_ROUND_TRIP_RECORDS
                all_are_high = period.share_over(limit / 2) == 1
                if is_alive and all_are_high and period.mean > limit:
                    means.append(period.mean)
            # After a single stall, the average halves with each record.
            is_steady = all(newer > older / 2 for newer, older in pairwise(means))
            if len(means) == _SLOW_LINK_PERIODS and is_steady:
                links[name] = means[0]
        return links

    def _leader_changes(self) -> int:
        """The number of leader changes between the oldest and the newest scrape."""
        if not self._scrapes:
            return 0
        return int(_leader_count(self._scrapes[-1]) - _leader_count(self._scrapes[0]))


class AgentPerformance(Performance):
    """
    The performance checks of a backup agent, which warns only of a slow disk.

    The other checks need the election timeout and the gossip ring.
    """

    def judge(
        self, observation: Observation, nodes: Sequence[Peer], election: float
    ) -> None:
        """
        Update the backup agent's warning that etcd's disk is slow.

        The warning names the etcd member, which may be on another machine than the
        agent.

        :param election: etcd's election timeout in seconds.
        """
        status = observation.status
        for member in observation.members or ():
            if status and member.member_id == status.member_id:
                self._name = member.name
        if observation.members and not self._periods(_SYNCS, _SCRAPES_PER_HALF_MINUTE):
            self._syncs = []  # idle, not stuck: an agent's queries cause no syncs
        super().judge(observation, nodes, election)
        if self.warnings:
            self.warnings = [
                warning for warning in self.warnings if warning.code is Code.SLOW_DISK
            ]


def _leader_count(metrics: Metrics) -> float:
    return metrics.get(_LEADERS, 0)


def _has_restarted(old: Metrics, new: Metrics) -> bool:
    """
    Whether etcd restarted between two scrapes, which resets its counters.

    A step of the clock looks the same.
    """
    return old.get(_STARTED) != new.get(_STARTED)


def _milliseconds(seconds: float) -> str:
    return f"{1000 * seconds:.0f} ms"


def _disk_warning(name: str, fault: str) -> StatusWarning:
    return StatusWarning(
        Code.SLOW_DISK,
        f"the disk of {name} is slow: {fault}",
        remedy=_DISK_REMEDY,
    )


def _link_warning(name: str, links: dict[str, float]) -> StatusWarning:
    qualifier = "up to " if len(links) > 1 else ""
    return StatusWarning(
        Code.SLOW_LINK,
        f"the link from {name} to {list_names(links)} is slow: a round trip takes"
        f" {qualifier}{_milliseconds(max(links.values()))}",
        remedy="check their CPU load and the network between them; if they are meant"
        " to be that far apart, raise etcd's heartbeat interval and election timeout",
    )


def _leader_warning(
    changes: int,
    name: str,
    own: Sequence[StatusWarning],
    nodes: Sequence[Peer],
    members: set[str],
) -> StatusWarning:
    """
    Build a warning about frequent leader changes, which names the likely cause.

    :param changes: the number of recent leader changes.
    :param name: this node's name.
    :param own: this node's other warnings, such as that of a slow disk.
    """
    summaries = {
        node.name: node.state.summary for node in nodes if node.alive and node.state
    }

    def nodes_with(code: Code) -> list[str]:
        names: list[str] = [
            node
            for node, summary in summaries.items()
            if summary and summary.has_warning(code.value)
        ]
        if any(warning.code is code for warning in own):
            names.append(name)
        return sorted(names)

    text = f"the leader has changed {times_text(changes)} in {_LEADER_MINUTES} minutes"
    if names := nodes_with(Code.SLOW_DISK):
        text += f", and the likely cause is the slow disk of {list_names(names)}"
        remedy = _DISK_REMEDY
    elif nodes_with(Code.SLOW_LINK):
        text += ", and the likely cause is a slow link"
        remedy = "check the network between the members"
    else:
        text += ", and no node reports a slow disk or link"
        remedy = (
            "look for restarts and defragmentations (e2d transfers the leadership"
            " before them), then for lost packets and overloaded processors"
        )
        # A node measures only while its etcd serves.
        measured = {
            node
            for node, summary in summaries.items()
            if summary and summary.serving_since
        }
        if names := sorted(members - measured - {name}):
            text += f" (no measurements from {list_names(names)})"
    return StatusWarning(Code.LEADER_CHANGES, text, remedy=remedy)
