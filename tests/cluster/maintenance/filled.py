"""Builds clusters whose databases are filling up."""

from attrs import evolve

from e2d.model import DataKind, format_id
from e2d.model.maintenance import Space
from tests.cluster.builders import (
    cluster,
    holder,
    member_id,
    member_ref,
    says,
    status,
    with_node,
)

QUOTA = 1000
ROOM = 1 << 40


def seen_by(local=1, *, sizes=(990, 990, 990), in_use=990, alarms=(1, 2, 3), leader=3):
    """A cluster of three, as one of its nodes sees it."""
    answers = {
        member_id(number): evolve(
            status(number, leader=leader),
            db_size_bytes=size,
            db_size_in_use_bytes=min(size, in_use),
        )
        for number, size in enumerate(sizes, 1)
    }
    seen = evolve(
        cluster(leader=leader),
        status=answers.pop(member_id(local)),
        answers=answers,
        space=Space(quota_bytes=QUOTA, free_bytes=ROOM),
        alarms=tuple((format_id(member_id(each)), "NOSPACE") for each in alarms),
    )
    if local != 1:  # all that matters here of its peers is that each has reported
        other = evolve(holder(1), name="other")
        other = evolve(other, meta=evolve(other.meta, name="other", node_id="f" * 16))
        seen = with_node(seen, other, says(DataKind.HOLDS, member_ref(1)))
    return seen
