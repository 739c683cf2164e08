"""Builds clusters whose databases are fragmented."""

from attrs import evolve

from e2d.model import DataKind
from e2d.model.maintenance import MaintenanceReport, Space
from tests.cluster.builders import cluster, holder, member_ref, says, with_node

MB = 1_000_000
QUOTA = 2000 * MB


def fragmented(size=500, used=250, *, voters=3, leader=2, **space):
    """A cluster whose members all have these megabytes, as node 1 sees it."""
    seen = cluster(voters, leader=leader)
    sizes = {"db_size_bytes": size * MB, "db_size_in_use_bytes": used * MB}
    for number in range(2, voters + 1):
        seen = reporting(seen, number, ready=True)
    return evolve(
        seen,
        status=evolve(seen.status, **sizes),
        answers={who: evolve(each, **sizes) for who, each in seen.answers.items()},
        space=Space(**{"quota_bytes": QUOTA, "free_bytes": 9000 * MB, **space}),
    )


def reporting(seen, number, **report):
    """Let another node say this of its maintenance."""
    said = MaintenanceReport(quota_bytes=QUOTA, **report)
    state = evolve(says(DataKind.HOLDS, member_ref(number)), maintenance=said)
    return with_node(seen, holder(number), state)


def with_record(seen, record):
    """Set the restart record."""
    return evolve(seen, keys=evolve(seen.keys, restart=record))
