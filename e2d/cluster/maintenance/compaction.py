"""
When history is compacted before ``compactionInterval`` is over, and how much of it.

Note [As little as helps]
-------------------------
etcd does not report how many bytes a part of its history takes. So e2d compacts in
steps, and checks the bytes in use after each. There are few steps, because etcd reads
all keys in each one: a million keys take ten seconds. An early compaction omits the
last step, which is reserved for the repair of a full database.

An early compaction needs growth since the last one. So it does not loop if current keys
fill the database, and a database that is merely large keeps its history.

It waits during a pause or a recovery. It is skipped if nearly every revision has added
a key, because it would free nothing.
"""

from __future__ import annotations

from math import ceil, inf

from attrs import define, field

from e2d.cluster.guards import paused_anywhere, two_clusters
from e2d.cluster.maintenance.defrag import NEARLY_FULL_FRACTION, UNUSED_BYTES, report_of
from e2d.cluster.recovery.quarantine import is_quarantined
from e2d.cluster.situation import Membership, Situation
from e2d.model import MemberID, Revision

EARLY_COMPACTION_QUOTA_FRACTION = 0.7
"""The fraction of the quota that must be in use before history is compacted early."""

MIN_GROWTH_FRACTION = 0.05
"""
The database growth, as a fraction of the quota, after which e2d may again compact ahead
of schedule.
"""

EARLY_STEPS = (1 / 2, 1 / 2, 1 / 4)
"""
The fraction of the remaining revisions that each step of an early compaction keeps.

A sixteenth remains in the end.
"""

REPAIR_STEPS = (*EARLY_STEPS, 0.0)

NEW_KEYS_PER_REVISION = 0.9
"""
The number of new keys per revision at or above which a compaction would free little,
since most writes create keys instead of replacing values.
"""

DUMMY_MEMBER_ID = MemberID(1)
"""
A member id for a dummy alarm, which makes etcd recount its free pages.

Real ids are hashes, so no member has this id.
"""

SOON_SECONDS = 60.0
"""
The predicted seconds until a database is full, below which it is polled more often.
"""

FAST_POLLING_SECONDS = 15.0
"""
Seconds for which a quickly growing database is polled more often.

Bursts of writes have gaps, and the control loop's samples are five seconds apart.
"""


def first_kept(oldest: Revision, newest: Revision, keep: float) -> Revision:
    """
    The revision to compact at in order to keep the fraction ``keep`` of the history.
    """
    return Revision(newest - ceil(keep * (newest - oldest)))


def mostly_new_keys(*, added_keys: int, revisions: int) -> bool:
    """
    Whether recent revisions mostly added new keys, so that a compaction would probably
    free nothing.

    A transaction can add keys and overwrite others. So the repair of a full database
    does not rely on this estimate.
    """
    return added_keys >= NEW_KEYS_PER_REVISION * revisions


def smallest_quota(membership: Membership) -> int:
    """
    The smallest database quota of any member, in bytes.

    The alarm of any member, a learner too, stops the writes of all.
    """
    reports = (report_of(view, membership) for view in membership.members)
    own = membership.observation.space.quota_bytes
    return min([own, *(report.quota_bytes for report in reports if report)])


def may_compact_early(situation: Situation) -> bool:
    """
    Whether this node is responsible for compacting etcd's history ahead of schedule,
    and may do so now.
    """
    membership = situation.membership
    observation = situation.observation
    if membership is None or not membership.is_coordinator or observation.alarms != ():
        return False
    view = situation.recovery
    phases = (view.record.phase, *(node.state.record.phase for node in view.others))
    return not (
        # A snapshot stream keeps all pages in use, so no step would seem to help.
        observation.space.snapshot_open
        or paused_anywhere(situation)
        or two_clusters(situation)
        or is_quarantined(situation)
        or view.has_work
        or any(phases)
    )


def wants_recount(situation: Situation) -> bool:
    """
    Whether a database is large enough that etcd should recount its free pages, to see
    if a defragmentation is worthwhile. See `e2d.etcd.recount`.
    """
    membership = situation.membership
    if membership is None or not may_compact_early(situation):
        return False
    large = min(UNUSED_BYTES, NEARLY_FULL_FRACTION * smallest_quota(membership))
    answers = (view.answer for view in membership.members)
    return any(answer and answer.db_size_bytes >= large for answer in answers)


@define(eq=False)
class Filling:
    """Tracks how fast the database fills, to decide when to compact early."""

    _lowest: float = field(default=inf, init=False)
    _sampled: float = field(default=-inf, init=False)
    _used_bytes: int = field(default=0, init=False)
    _fast_until: float = field(default=-inf, init=False)

    def note(self, now: float, used_bytes: int, quota_bytes: int) -> None:
        """
        Record a sample of the database's bytes in use, unless a newer one is known.
        """
        then = self._sampled
        before = self._used_bytes
        if now < then:
            return
        self._sampled = now
        self._used_bytes = used_bytes
        self._lowest = min(self._lowest, used_bytes)
        rate = (used_bytes - before) / (now - then) if now > then else 0
        if rate > 0 and used_bytes + rate * SOON_SECONDS > quota_bytes:
            self._fast_until = now + FAST_POLLING_SECONDS

    def is_fast(self, now: float) -> bool:
        """Whether the database grows too fast for the usual polling interval."""
        return now < self._fast_until

    def is_due(self, quota_bytes: int) -> bool:
        """Whether the database is full enough, and grew enough, to compact early."""
        grown = self._lowest + MIN_GROWTH_FRACTION * quota_bytes
        return self._used_bytes >= max(
            EARLY_COMPACTION_QUOTA_FRACTION * quota_bytes, grown
        )

    def attempted(self) -> None:
        """Record an attempted early compaction, so that the next needs new growth."""
        self._lowest = self._used_bytes
