"""Renders the gossip ring as a table for ``e2d gossip members``. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from e2d.cli.status.ring_summary import node_name, ring_remarks, ring_summary
from e2d.cli.text import Line, Tone, aligned, truncated
from e2d.cluster.wording import duration_text
from e2d.status.ring_report import RingMemberReport, RingReport
from e2d.status.text import printable

VERSION_WIDTH = 16
REASON_WIDTH = 60

UNKNOWN = "-"

COLUMNS = (
    "name",
    "rank",
    "for",
    "status",
    "address",
    "e2d",
    "etcd",
    "member",
    "cluster",
    "incarnation",
)

TONES = {
    "suspect": Tone.CAUTION,
    "dead": Tone.BAD,
    "departed": Tone.CAUTION,
}


def member_lines(ring: RingReport, *, everybody: bool) -> list[Line]:
    """
    Render a table of the nodes, followed by a summary of the ring.

    :param everybody: whether to include nodes that left.
    """
    lines = [
        Line(printable(text)) for text in (ring_summary(ring), *ring_remarks(ring))
    ]
    if ring.members is None:
        return lines
    shown = [each for each in ring.members if everybody or each.rank != "left"]
    hidden = len(ring.members) - len(shown)
    if hidden:
        lines.append(Line(f"{hidden} left the gossip ring; --all shows them"))
    if ring.left_out:
        lines.append(Line(f"{ring.left_out} more are not shown: the list is too long"))
    return [*_table(shown), Line(""), *lines]


def _table(members: Sequence[RingMemberReport]) -> Iterator[Line]:
    rows = [(*COLUMNS, ""), *[(*_row(each), _note(each)) for each in members]]
    tones = [Tone.PLAIN, *[TONES.get(each.rank, Tone.PLAIN) for each in members]]
    return map(Line, aligned(rows), tones)


def _row(member: RingMemberReport) -> Sequence[str]:
    return (
        node_name(member),
        member.rank,
        duration_text(member.for_seconds),
        _known(member.status),
        printable(member.address),
        _known(member.e2d_version),
        _known(member.etcd_version),
        _known(member.member_id),
        _known(member.cluster_id),
        str(member.incarnation),
    )


def _known(text: str | None) -> str:
    return UNKNOWN if text is None else truncated(text, VERSION_WIDTH)


def _note(member: RingMemberReport) -> str:
    if member.local:
        return "this node"
    if member.own_cluster is False:
        return "of another cluster"
    match member.kind:
        case "original":
            return "Go e2d"
        case "unreadable":
            reason = truncated(member.unreadable, REASON_WIDTH)
            return f"unreadable metadata: {reason}"
        case "silent":
            return "no metadata"
        case _:
            return ""
