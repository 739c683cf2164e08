"""
Renders the gossip ring for ``e2d status`` and ``e2d gossip members``. Pure.

Other nodes choose their names, so names are cleaned and cut before they are printed.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from e2d.cli.text import Line, Tone, aligned, format_list, truncated
from e2d.cluster.wording import duration_text
from e2d.status.ring_report import RingMemberReport, RingReport
from e2d.status.text import printable

NAME_WIDTH = 32
"""
The maximum number of characters shown of a node's name: enough for host names, and for
the names that e2d generates.
"""

ADDRESS_WIDTH = 64
"""
The maximum number of characters shown of a peer's address, which may be any host name.
This is enough for the longest IPv6 address with a port.
"""

MAX_SHOWN = 5
"""The maximum number of nodes that are named for each kind of gossip problem."""

SLOW_HEALTH_SCORE = 2
"""
The lowest gossip health score (0 is best) that the status reports as a problem.

1 is usual for a while after a restart, when a node has to refute that it is dead.
"""

NAMED_RANKS = ("suspect", "dead", "departed")
"""The gossip states whose nodes the status lists by name."""

RANKS = ("alive", *NAMED_RANKS, "left")

PRESENT_RANKS = ("alive", "suspect")

FOREIGN_KINDS = (
    ("of another cluster", ("e2d",)),
    ("running Go e2d", ("original",)),
    ("with missing or unreadable metadata", ("unreadable", "silent")),
)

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


def ring_lines(ring: RingReport) -> list[str]:
    """Summarize the gossip ring, and name the nodes that have a problem."""
    if ring.members is None:
        return [ring_summary(ring)]
    return [
        ring_summary(ring),
        *_missing_nodes(ring),
        *_foreign_nodes(ring),
        *ring_remarks(ring),
    ]


def ring_summary(ring: RingReport) -> str:
    """Count the nodes in each gossip state, or say why this node is not in the ring."""
    ranks = ring.ranks
    if ranks is None:
        reason = " yet" if ring.problem is None else f": {ring.problem}"
        return f"this node is not in the gossip ring{reason}"
    counts = [f"{ranks[rank]} {rank}" for rank in RANKS if ranks.get(rank)]
    sealed = "encrypted" if ring.encrypted else "not encrypted"
    return f"{', '.join(counts) or 'no nodes'}; {sealed}"


def ring_remarks(ring: RingReport) -> Iterator[str]:
    """
    Yield the gossip ring's problems other than the states of its nodes, such as
    unreachable peers and duplicate names.
    """
    unmet = [truncated(address, ADDRESS_WIDTH) for address in ring.unmet]
    if unmet:
        yield f"unreachable peers: {format_list(unmet, len(unmet), MAX_SHOWN)}"
    for clash in ring.clashes[:MAX_SHOWN]:
        doubt = "" if clash.ours else " (unless it has just moved there)"
        yield (
            f"two nodes use the name {truncated(clash.name, NAME_WIDTH)}: one at"
            f" {clash.held} and, {duration_text(clash.seconds_ago)} ago, one at"
            f" {clash.claimed}{doubt}"
        )
    if ring.health_score >= SLOW_HEALTH_SCORE:
        yield _health_text(ring)
    if ring.members is not None and ring.problem is not None:
        yield ring.problem


def node_name(member: RingMemberReport) -> str:
    """A node's name, made printable and shortened."""
    return truncated(member.name, NAME_WIDTH)


def _health_text(ring: RingReport) -> str:
    """
    Explain a poor gossip health score.

    Probes of nodes that are down raise the score too, and only answers lower it.
    """
    ranks = ring.ranks or {}
    score = f"health score is {ring.health_score}, 0 is best"
    late = f"gossip messages are late or lost ({score})"
    if ranks.get("alive", 0) <= 1 or any(map(ranks.get, NAMED_RANKS)):
        return f"{late}, which is usual while other nodes are unreachable"
    return f"this node or its network is slow: {late}"


def _absence(member: RingMemberReport) -> str:
    if member.unreachable_seconds is None:
        return f"in this state for {duration_text(member.for_seconds)}"
    return f"unreachable for {duration_text(member.unreachable_seconds)}"


def _missing_nodes(ring: RingReport) -> Iterator[str]:
    for rank in NAMED_RANKS:
        texts = [
            f"{node_name(member)} ({member.address}) {_absence(member)}"
            for member in ring.members or ()
            if member.rank == rank
        ]
        if texts:
            total = (ring.ranks or {}).get(rank, 0)
            yield f"{rank}: {format_list(texts, total, MAX_SHOWN)}"


def _foreign_nodes(ring: RingReport) -> Iterator[str]:
    present = [member for member in ring.members or () if member.rank in PRESENT_RANKS]
    for label, kinds in FOREIGN_KINDS:
        names = [
            node_name(member)
            for member in present
            if member.kind in kinds
            and (member.kind != "e2d" or member.own_cluster is False)
        ]
        if names:
            yield f"{label}: {format_list(names, len(names), MAX_SHOWN)}"


def member_lines(ring: RingReport, *, everybody: bool) -> list[Line]:
    """
    Render a table of the gossip ring's nodes, followed by a summary.

    :param everybody: whether to include nodes that left.
    """
    lines = [
        Line(printable(text)) for text in (ring_summary(ring), *ring_remarks(ring))
    ]
    if ring.members is None:
        return lines
    shown = [member for member in ring.members if everybody or member.rank != "left"]
    hidden = len(ring.members) - len(shown)
    if hidden:
        lines.append(Line(f"{hidden} left the gossip ring; --all shows them"))
    if ring.left_out:
        lines.append(Line(f"{ring.left_out} more are not shown: the list is too long"))
    return [*_table(shown), Line(""), *lines]


def _table(members: Sequence[RingMemberReport]) -> Iterator[Line]:
    rows = [(*COLUMNS, ""), *[(*_row(member), _note(member)) for member in members]]
    tones = [Tone.PLAIN, *[TONES.get(member.rank, Tone.PLAIN) for member in members]]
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
