"""
Encodes and stores the nodes' reports.

Metadata is small and goes to all nodes at each change. A report is as large as it needs
to be, and goes to one node at a time. A node reports only on itself, never on what it
heard from others.
"""

from __future__ import annotations

from typing import Any

from attrs import define, evolve, field

from e2d.gossip.codec.arrays import pack, read_bytes, read_number, read_text, unpack
from e2d.gossip.codec.peer_state import peer_state_values, read_peer_state
from e2d.model import NodeID, NodeName, PeerReport

MAX_REPORT_BYTES = 16 * 1024
"""
The maximum size of a node's encoded report.

It is far more than a report needs, and far less than would slow a push/pull down.
"""

_MAX_REPORTS = 1024
"""
The maximum number of nodes whose reports are kept: more than any ring has.

Reports with further node ids are ignored.
"""

_ID_BYTES = 8
_REQUIRED_COUNT = 5
_OPTIONAL_COUNT = 1
"""The number of optional fields in a report: the first format lacked ``PeerState``."""


def encode_report(report: PeerReport) -> bytes:
    """
    Encode a report.

    Parts are left out until the report fits, in this order: the summary, the invitation
    for another node to join, the list of voters, and the state of restores. A report is
    only too long with dozens of members, or very long names and URLs, which no real
    cluster has.
    """
    packed = _pack(report)
    for part in ("summary", "invitation", "voter_list", "recovery"):
        if len(packed) > MAX_REPORT_BYTES and report.state is not None:
            without: dict[str, Any] = {part: None}
            report = evolve(report, state=evolve(report.state, **without))
            packed = _pack(report)
    assert len(packed) <= MAX_REPORT_BYTES
    return packed


def _pack(report: PeerReport) -> bytes:
    values: list[object] = [
        bytes.fromhex(report.node_id),
        report.incarnation,
        report.sequence,
        report.name,
        report.cluster_name,
    ]
    if report.state is not None:
        values.append(peer_state_values(report.state))
    return pack(values)


def decode_report(data: bytes) -> PeerReport:
    """
    Decode the report of a gossip peer.

    :raises PayloadError: it is invalid, or has another format.
    """
    values = unpack(
        data, _REQUIRED_COUNT, MAX_REPORT_BYTES, optional_count=_OPTIONAL_COUNT
    )
    node_id, incarnation, sequence, name, cluster_name, state = values
    return PeerReport(
        node_id=NodeID(read_bytes(node_id, "the node id", _ID_BYTES).hex()),
        incarnation=read_number(incarnation, "the incarnation"),
        sequence=read_number(sequence, "the sequence"),
        name=NodeName(read_text(name, "the name")),
        cluster_name=read_text(cluster_name, "the cluster's name"),
        state=None if state is None else read_peer_state(state),
    )


type ReportVersion = tuple[int, int]
"""The sort key of a node's reports: the SWIM incarnation, then the sequence number."""


def version_of(report: PeerReport) -> ReportVersion:
    """
    A report's sort key, which is greater for a newer report of the same node.

    The SWIM incarnation number counts first. When a node restarts, its sequence numbers
    may start anew, but the ring makes it choose a higher incarnation than the one that
    others remember.
    """
    return (report.incarnation, report.sequence)


@define(eq=False, repr=False)
class LatestReports:
    """Keeps the newest report of each node, whatever order reports arrive in."""

    _reports: dict[NodeID, PeerReport] = field(factory=dict, init=False)

    def all(self) -> tuple[PeerReport, ...]:
        """The newest report of each node, ordered by node id."""
        return tuple(self._reports[node_id] for node_id in sorted(self._reports))

    def is_new(self, report: PeerReport) -> bool:
        """Whether a report is newer than the one stored for the same node."""
        stored = self._reports.get(report.node_id)
        return stored is None or version_of(report) > version_of(stored)

    def store(self, report: PeerReport) -> bool:
        """
        Store a report if it is newer than the one stored for the same node.

        :return: whether it is newer, and there was room for it.
        """
        has_room = report.node_id in self._reports or len(self._reports) < _MAX_REPORTS
        if not has_room or not self.is_new(report):
            return False
        self._reports[report.node_id] = report
        return True

    def get(self, node_id: NodeID) -> PeerReport | None:
        """The newest report received from a node, or None."""
        return self._reports.get(node_id)

    def forget(self, node_id: NodeID, name: NodeName) -> None:
        """
        Drop the report of a node that the gossip ring has forgotten under this name.

        A report that came under another name since then is kept.
        """
        stored = self._reports.get(node_id)
        if stored is not None and stored.name == name:
            del self._reports[node_id]

    def node_joined(self, node_id: NodeID, incarnation: int) -> None:
        """
        Drop a node's stored report if the node has joined the gossip ring with a
        different incarnation number.

        Incarnations may have started from 1 again, and a new report must not look old.
        A report with the same incarnation arrived before the ring's news of the join,
        and is kept.
        """
        stored = self._reports.get(node_id)
        if stored is not None and stored.incarnation != incarnation:
            del self._reports[node_id]
