"""Renders the sizes and the growth of the database for ``e2d status``. Pure."""

from __future__ import annotations

from collections.abc import Iterator

from e2d.cli.status.member_table import NAME_WIDTH
from e2d.cli.text import aligned, truncated
from e2d.status.document import Status
from e2d.status.report import MemberSpace
from e2d.status.sentences import space_outlook
from e2d.status.text import format_size


def database_rows(status: Status) -> Iterator[str]:
    """This member first, then all members if there are others."""
    member, space = status.cluster.member, status.space
    if member is not None:
        sizes = format_size(member.db_size_bytes)
        if member.db_size_in_use_bytes is not None:
            sizes += f", {format_size(member.db_size_in_use_bytes)} in use"
        if space is not None and space.quota_bytes is not None:
            sizes += f", quota {format_size(space.quota_bytes)}"
        yield f"{sizes}; revision {member.revision}"
    if space is None:  # an older daemon
        return
    if outlook := "; ".join(space_outlook(status, space)):
        yield outlook
    if space.defrag_frees_bytes is not None:
        gain = f"defragmenting would free {format_size(space.defrag_frees_bytes)}"
        yield f"{gain}; {space.defrag_waits_for or 'waiting for its turn'}"
    members = space.members or ()
    if len(members) > 1:
        yield from aligned([_row(each) for each in members])


def _row(member: MemberSpace) -> tuple[str, ...]:
    size, used, quota = member.size_bytes, member.in_use_bytes, member.quota_bytes
    return (
        truncated(member.name or member.member_id, NAME_WIDTH),
        "size not known" if size is None else format_size(size),
        "" if used is None else f"{format_size(used)} in use",
        "quota not known" if quota is None else f"quota {format_size(quota)}",
    )
