"""Schedules drills, and quotes their recorded reasons. Pure."""

from __future__ import annotations

from datetime import datetime

from attrs import frozen

from e2d.cluster.etcd_keys import (
    DRILL,
    ClusterKeys,
    DrillReason,
    DrillRecord,
    LastSnapshot,
)
from e2d.cluster.key_text import cited, has_omissions
from e2d.cluster.observation import Observation
from e2d.model import EtcdRole

_FIRST_RETRY_SECONDS = 60.0
_MAX_RETRY_SECONDS = 3600.0
_MAX_DOUBLINGS = 10


@frozen(kw_only=True)
class DrillView:
    """
    The state of a cluster with quorum, as far as a drill needs it.

    :param leads_others: whether this member is the leader, and not the only voter.
    :param member: the name of this member.
    """

    keys: ClusterKeys
    leads_others: bool
    member: str
    database_bytes: int
    etcd_version: str = ""
    all_answer: bool = True
    is_only_voter: bool = False

    @property
    def may_hash(self) -> bool:
        """
        Whether a drill may ask this member to hash its keys: not if it is the only
        voter and has a gigabyte or more.

        A hash holds up a member's writes for one to five seconds a gigabyte.
        """
        return not self.is_only_voter or self.database_bytes < 10**9


def drill_view(observation: Observation) -> DrillView | None:
    """The cluster's state for a drill; None unless etcd has a quorum here."""
    keys = observation.keys
    status = observation.status
    members = observation.members
    if keys is None or status is None or members is None:
        return None
    voters = [member for member in members if member.role is EtcdRole.VOTER]
    return DrillView(
        keys=keys,
        leads_others=status.leader == status.member_id and len(voters) > 1,
        member=str(observation.local_name),
        database_bytes=status.db_size_bytes,
        etcd_version=status.version,
        all_answer=None not in observation.answers.values(),
        is_only_voter=len(voters) == 1,
    )


@frozen(kw_only=True)
class DrillSchedule:
    """
    The schedule of drills.

    :param interval: seconds between two drills.
    :param every: the number of snapshots after which a drill is due early; None for
        never.
    :param delay: seconds for which a node must have known its cluster.
    """

    interval: float
    every: int | None
    delay: float

    def retry_seconds(self, attempts: int = 1) -> float:
        """
        Seconds to wait after ``attempts`` restore drills in a row failed or were
        skipped.
        """
        wait = _FIRST_RETRY_SECONDS * 2.0 ** min(attempts - 1, _MAX_DOUBLINGS)
        return min(wait, self.interval, _MAX_RETRY_SECONDS)

    def is_due(
        self, record: DrillRecord | None, last: LastSnapshot, now_at: datetime
    ) -> bool:
        """
        Whether a drill is due now.

        :param record: the result of the previous drill; None if there was none.
        """
        if record is None or record.ended_at is None:
            return True
        if record.store_problem or record.skipped:
            return abs(now_at - record.ended_at).total_seconds() >= self.retry_seconds()
        passed_at = record.verified_at or record.ended_at
        # A time far in the future comes from a wrong clock, and must not delay drills.
        age = abs(now_at - passed_at).total_seconds()
        taken = last.number - record.number
        return age >= self.interval or (self.every is not None and taken >= self.every)


def cited_reason(why: DrillReason) -> str:
    """Quote a drill's reason from etcd, and say where to find what is left out."""
    quotation = cited(DRILL, why.line)
    if has_omissions(why.line):
        quotation += "; the node that ran the drill has the whole text in its log"
    return quotation
