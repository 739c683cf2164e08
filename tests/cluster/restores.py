"""Input for the decisions of a recovery, in the manner of `tests.cluster.builders`."""

from __future__ import annotations

from e2d.model import ClusterID, RestoreProposal, SnapshotSource
from tests.cluster.builders import CLUSTER_ID, LINEAGE, founding

NEW_CLUSTER = ClusterID(0xC2)
SOURCE = SnapshotSource(
    f"{LINEAGE}/000001-{CLUSTER_ID:016x}/{7:020d}-20260101T115500Z-0badf00d"
)
PROPOSAL = RestoreProposal(
    proposal_id="f00d" * 8,
    lineage=LINEAGE,
    generation=2,
    cluster_id=NEW_CLUSTER,
    size=3,
    nodes=founding(1, 2, 3).members,
    replaces=(CLUSTER_ID,),
    source=SOURCE,
    first_revision=1_000_000_007,
)
