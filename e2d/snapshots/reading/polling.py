"""Polls the snapshot store in the background, and tracks when heartbeats change."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Mapping
from contextlib import suppress
from datetime import datetime

from attrs import define, evolve, field

from twisted.internet.interfaces import IReactorTime
from twisted.logger import Logger

from e2d.advice.problem import Problem
from e2d.archive.errors import ArchiveError
from e2d.archive.manifest import ClusterHeartbeat, heartbeat_path
from e2d.archive.names import ClusterFolder, SnapshotName
from e2d.archive.refusals import Alternative
from e2d.interfaces import ISnapshotStore, StoreError
from e2d.model import NewestBackup, RestoreClaim, StoreAnswer, StoreState
from e2d.model.store import Elsewhere
from e2d.snapshots.reading.before_start import Heartbeats, StoreSurvey
from e2d.snapshots.reading.encryption_keys import SnapshotKeys
from e2d.snapshots.reading.lost import (
    deleted_after,
    lacks_backups,
    look_elsewhere,
    newer_in_copy,
)
from e2d.snapshots.stores.adapters import AdaptedStore
from e2d.support.services import start_logged

CHECK_SECONDS = 10.0
"""Seconds between two checks of a snapshot store that is empty or unreadable."""

NOT_EMPTY_CHECK_SECONDS = 60.0
"""
Seconds between two checks of a snapshot store that is not empty. A node that waits to
join a cluster usually finds the store in that state.
"""

EMPTY_VALID_SECONDS = 30.0
"""
Seconds for which a check that found the store empty stays valid: another node may write
to the store.
"""

_VERSION_ATTEMPTS = 3
"""
How many times the listing of old object versions may fail before it is skipped.

A server whose listing of old versions is broken must not prevent every restore.
"""

_STALLED_SECONDS = 5.0
"""The maximum seconds that one slow check of the store adds to a heartbeat's age."""

_FRESH_SECONDS = 2.0
"""The age is not asked of a heartbeat that arrived between two checks this close."""

_MAX_AGE_SECONDS = 365 * 24 * 3600.0
"""The greatest age of a heartbeat to believe: a store without times may give 1970."""

type _Times = Mapping[ClusterFolder, datetime]


@define(eq=False, repr=False)
class _HeartbeatWatch:
    """
    Tracks, on this node's clock, when each cluster's heartbeat changes.

    :ivar since: since when the store answers; None if it has just failed.
    :ivar changed_at: when each heartbeat was first seen with its present content.
    :ivar written_after: when each was last seen with its previous content. See
        `StoredCluster`, also for ``alive_after``.
    :ivar ages: each heartbeat's age at ``changed_at``, once that is settled.
    :ivar is_troubled: whether the store has failed or hung since the last update.
    :ivar in_copy_at: the time in a heartbeat that was seen in a newer copy.
    """

    since: float | None = None
    in_copy_at: datetime | None = None
    changed_at: dict[ClusterFolder, float] = field(factory=dict)
    ages: dict[ClusterFolder, float] = field(factory=dict)
    is_troubled: bool = False
    moved: set[ClusterFolder] = field(factory=set)
    written_after: dict[ClusterFolder, float | None] = field(factory=dict)
    alive_after: dict[ClusterFolder, float | None] = field(factory=dict)
    _advanced_after: dict[ClusterFolder, float | None] = field(factory=dict)
    _writes: dict[ClusterFolder, tuple[datetime | None, float]] = field(factory=dict)
    _last: Mapping[ClusterFolder, object] = field(factory=dict)
    _last_asked_at: float | None = None

    def leave_out(self, seconds: float) -> None:
        """
        Exclude the seconds in which the store hung from the age of all heartbeats.

        The store may have hung for their writers, too.
        """
        self.is_troubled |= seconds > 0
        if self.since is not None and seconds > 0:
            self.since += seconds
            self.changed_at = {
                folder: changed_at + seconds
                for folder, changed_at in self.changed_at.items()
            }

    def update(self, stored: Heartbeats, asked_at: float, now: float) -> None:
        """Record the heartbeats that were just read, and note which have changed."""
        # Whether one was signed again by ``rekey`` does not count.
        heartbeats = {
            folder: file and (file.if_valid() or file)
            for folder, file in stored.items()
        }
        known = heartbeats.keys() & self._last.keys()
        same = {folder for folder in known if heartbeats[folder] == self._last[folder]}
        self.moved = (self.moved & known) | (known - same)
        if self.since is None:
            # The old cluster may not have reached the store either.
            self.since = now
            self._last_asked_at = None
            same = set()
            self.alive_after.clear()
        self.changed_at = {
            folder: self.changed_at[folder] if folder in same else now
            for folder in heartbeats
        }
        self.ages = {folder: self.ages[folder] for folder in same & self.ages.keys()}
        if self.is_troubled:  # an old heartbeat may only show that the store was down
            self.ages = dict.fromkeys(heartbeats, 0.0) | self.ages
            self.is_troubled = False
        self.written_after = {
            folder: self.written_after.get(folder)
            if folder in same
            else self._last_asked_at
            for folder in known
        }
        self._note_life(_times(self._last), _times(heartbeats))
        self._last = heartbeats
        self._last_asked_at = asked_at

    def note_write(
        self, folder: ClusterFolder, written_at: datetime | None, now: float
    ) -> float:
        """
        Remember the time of a cluster's last write, as the snapshot store reports it.

        :param written_at: that time, by the cluster's own clock.
        :return: when this node first saw that value, on the same clock as ``now``.
        """
        known, seen_at = self._writes.get(folder, (None, now))
        if known != written_at:
            seen_at = now
        self._writes[folder] = (written_at, seen_at)
        return seen_at

    def _note_life(self, before: _Times, times: _Times) -> None:
        """
        Record which clusters are alive, judging by their heartbeats' timestamps.

        A cluster counts as alive when its timestamp advances. But if the timestamp is
        no later than the newest in ``before``, or was seen in the copy, the heartbeat
        may only have been copied into the store. Then it must advance a second time.

        :param before: each cluster's timestamp as it was known before this check.
        :param times: each cluster's timestamp now.
        """
        for folder, written_at in times.items():
            if written_at > before.get(folder, written_at):
                is_new = max(before.values()) < written_at != self.in_copy_at
                earlier = self._advanced_after.get(folder)
                self.alive_after[folder] = self._last_asked_at if is_new else earlier
                self._advanced_after[folder] = self._last_asked_at


def _times(heartbeats: Mapping[ClusterFolder, object]) -> _Times:
    return {
        folder: heartbeat.written_at
        for folder, heartbeat in heartbeats.items()
        if isinstance(heartbeat, ClusterHeartbeat)
    }


@define(eq=False, repr=False, kw_only=True)
class StoreCheck:
    """
    Checks in the background what the snapshot store holds, so that the node's control
    loop never waits for the store.

    :param on_change: called when a check's result differs from the previous one.
    :param keys: loads the keys that check signatures.
    :param copy: the second store, ``snapshot.copy.file``, to which backups are copied.
    :param lacks_data: whether this node may need a restore; None if not known yet.
        Only if so is the newest backup compared with the copy, which may hang.
    :param unmounted: returns a reason to suspect that the store's disk is not mounted,
        or None; see `StoreAnswer.unmounted`.
    """

    _clock: IReactorTime
    _store: ISnapshotStore
    _on_change: Callable[[], None]
    _keys: Callable[[], Awaitable[SnapshotKeys]]
    _copy: ISnapshotStore | None = None
    _lacks_data: Callable[[], bool | None] = lambda: True
    _unmounted: Callable[[], Awaitable[str | None]] | None = None
    _log: Logger = field(factory=Logger)
    _watch: _HeartbeatWatch = field(factory=_HeartbeatWatch, init=False)
    _answer: StoreAnswer | None = field(default=None, init=False)
    _answered_at: float = field(default=0.0, init=False)
    _asked_at: float | None = field(default=None, init=False)
    _has_answered: bool = field(default=False, init=False)
    _asking: bool = field(default=False, init=False)
    _elsewhere: Elsewhere = field(factory=Elsewhere, init=False)
    _elsewhere_until: float = field(default=0.0, init=False)
    _compared: NewestBackup | None = field(default=None, init=False)
    _compared_until: float = field(default=0.0, init=False)
    _in_copy: tuple[Problem | None, Elsewhere] = field(init=False)
    _version_failures: int = field(default=0, init=False)

    def current_answer(
        self, max_age: float = NOT_EMPTY_CHECK_SECONDS
    ) -> StoreAnswer | None:
        """
        Return the result of the last store check, if it is still valid.

        Begins another check if one is due.

        :param max_age: seconds after which a check is due at the latest.
        """
        now = self._clock.seconds()
        state = None if self._answer is None else self._answer.state
        if state is StoreState.EMPTY and now - self._answered_at >= EMPTY_VALID_SECONDS:
            self._answer = None
        pause = NOT_EMPTY_CHECK_SECONDS if state is StoreState.HOLDS else CHECK_SECONDS
        due = self._asked_at is None or now - self._asked_at >= min(pause, max_age)
        is_uncompared = self._to_compare(self._answer) not in (None, self._compared)
        if (due or (is_uncompared and self._lacks_data())) and not self._asking:
            self._asked_at = now
            self._asking = True
            message = "Could not check the snapshot store because of a bug"
            start_logged(self._update_answer(), self._log, message)  # type: ignore[unused-awaitable]
        return self._answer and self._unless_behind_copy(self._answer)

    async def _update_answer(self) -> None:
        try:
            answer = await self._with_elsewhere(await self._check_store())
            await self._compare_with_copy(answer.newest)
        finally:
            self._asking = False
        before = self._answer
        self._answer = answer
        self._answered_at = self._clock.seconds()
        if answer != before:
            self._on_change()

    async def _with_elsewhere(self, answer: StoreAnswer) -> StoreAnswer:
        if not lacks_backups(answer):
            return await self._unless_superseded(answer)
        is_empty = answer.state is StoreState.EMPTY
        # Only for an empty store does a decision depend on it.
        if is_empty or self._clock.seconds() >= self._elsewhere_until:
            elsewhere = await look_elsewhere(
                self._store, self._copy, self._clock, answer
            )
            if elsewhere.unchecked not in (None, self._elsewhere.unchecked):
                self._log.warn("e2d {unchecked}", unchecked=elsewhere.unchecked)
            self._elsewhere = elsewhere
            self._elsewhere_until = self._clock.seconds() + NOT_EMPTY_CHECK_SECONDS
        return evolve(answer, elsewhere=self._elsewhere)

    async def _unless_superseded(self, answer: StoreAnswer) -> StoreAnswer:
        """
        Return ``answer``, without its newest backup if a later generation had backups
        that were deleted.

        This is checked only when the newest backup is in another folder than last time.
        """
        newest = answer.newest
        name = SnapshotName.parse(newest.source.snapshot) if newest else None
        last = self._answer
        checked = last.newest.source.name if last and last.newest else ""
        if not newest or not name or checked.startswith(f"{name.folder}/"):
            return answer
        doubt, elsewhere = await deleted_after(self._store, name, newest.taken_at)
        self._version_failures = self._version_failures + 1 if elsewhere.failure else 0
        if elsewhere.problem is not None:
            if self._version_failures < _VERSION_ATTEMPTS:
                return _unclear(elsewhere.problem, answer)
            self._log.warn(
                "Cannot check for deleted backups: {why}", why=elsewhere.failure
            )
            return answer
        if doubt is None:
            if elsewhere.unchecked not in (None, self._elsewhere.unchecked):
                self._log.info("e2d {unchecked}", unchecked=elsewhere.unchecked)
            self._elsewhere = elsewhere
            self._elsewhere_until = 0.0
            return answer
        return _doubted(answer, name.folder, doubt, elsewhere)

    def _to_compare(self, answer: StoreAnswer | None) -> NewestBackup | None:
        matters = self._copy is not None and self._lacks_data() is not False
        return answer.newest if answer and matters else None

    def _unless_behind_copy(self, answer: StoreAnswer) -> StoreAnswer:
        """Return ``answer`` without its newest backup if the copy may be newer."""
        if (newest := self._to_compare(answer)) is None:
            return answer
        if newest != self._compared:
            waiting = Problem("it has not been compared with its copy yet")
            return evolve(_unclear(waiting, answer), is_partial=True)
        doubt, elsewhere = self._in_copy
        return _doubted(answer, _folder(newest), doubt, elsewhere) if doubt else answer

    async def _compare_with_copy(self, newest: NewestBackup | None) -> None:
        if newest is None or self._copy is None or not self._lacks_data():
            return
        folder = _folder(newest)
        is_old = self._clock.seconds() >= self._compared_until
        # A check that has passed stays valid, so the copy cannot interrupt a restore.
        if newest != self._compared or (is_old and self._in_copy[0]):
            self._in_copy = await newer_in_copy(
                self._store, self._copy, self._clock, folder, newest.revision or 0
            )
            if heartbeat_at := self._in_copy[1].heartbeat_at:
                self._watch.in_copy_at = heartbeat_at
            self._compared = newest
            self._compared_until = self._clock.seconds() + NOT_EMPTY_CHECK_SECONDS

    def _publish_claim(self, claim: RestoreClaim) -> None:
        """
        Tell the control loop at once about a restore's claim, since reading the rest of
        the store may hang.

        This only applies while the store's state is still unclear.
        """
        before = self._answer or StoreAnswer(StoreState.UNCLEAR, is_partial=True)
        if before.state is StoreState.UNCLEAR and claim not in before.claims:
            self._answer = _with_claims(before, [claim])
            self._on_change()

    async def _check_store(self) -> StoreAnswer:
        asked_at = self._clock.seconds()
        watch = self._watch
        claims: list[RestoreClaim] = []

        def take_claim(claim: RestoreClaim) -> None:
            claims.append(claim)
            self._publish_claim(claim)

        try:
            # First, since the mount may arrive just after a listing that found nothing.
            unmounted = await self._unmounted() if self._unmounted else None
            # etcd waits only briefly for the first answer, and needs no Raft term.
            survey = StoreSurvey(
                self._store,
                await self._keys(),
                take_claim,
                reads_term=self._has_answered,
            )
            answer, heartbeats = await survey.run()
        except (StoreError, ArchiveError) as error:
            watch.since = None
            watch.is_troubled = True
            # A claim stops an old member, whatever became of the rest of the look.
            return _with_claims(_unclear(Problem.of(error), self._answer), claims)
        self._has_answered = True
        now = self._clock.seconds()
        watch.leave_out(now - asked_at - _STALLED_SECONDS)
        watch.update(heartbeats, asked_at, now)
        assert watch.since is not None
        await self._ask_ages(filter(heartbeats.get, heartbeats), now)
        watch.leave_out(self._clock.seconds() - now - _STALLED_SECONDS)
        clusters = (
            evolve(
                cluster,
                moved=folder in watch.moved,
                still_for=max(0.0, asked_at - watch.changed_at[folder]),
                age_when_seen=watch.ages.get(folder, 0.0),
                written_after=watch.written_after.get(folder),
                alive_after=watch.alive_after.get(folder),
                write_seen_at=watch.note_write(folder, cluster.last_write_at, now),
            )
            for folder, cluster in zip(heartbeats, answer.clusters, strict=True)
        )
        return evolve(
            answer,
            clusters=tuple(clusters),
            unmounted=unmounted,
            asked_at=asked_at,
            unasked_for=asked_at - self._answer.asked_at if self._answer else 0.0,
            watched_for=max(0.0, asked_at - watch.since),
        )

    async def _ask_ages(self, folders: Iterable[ClusterFolder], read_at: float) -> None:
        """
        Ask the store once for the age of each heartbeat that may have stopped.

        If a heartbeat was replaced since it was read, the age is only too low. Asking
        may write to the store, so a node that sees each heartbeat arrive does not ask.
        """
        watch = self._watch
        for folder in folders:
            seen_at = watch.changed_at[folder]
            has_just_moved = folder in watch.moved and seen_at == read_at
            after = watch.written_after.get(folder)
            is_fresh = after is not None and seen_at - after < _FRESH_SECONDS
            if folder not in watch.ages and not has_just_moved and not is_fresh:
                watch.ages[folder] = 0.0
                with suppress(StoreError):  # the heartbeat is watched instead
                    age = await AdaptedStore(self._store).age(heartbeat_path(folder))
                    watched = self._clock.seconds() - seen_at
                    if age is not None and watched < age < _MAX_AGE_SECONDS:
                        watch.ages[folder] = age - watched


def _folder(backup: NewestBackup) -> ClusterFolder | None:
    name = SnapshotName.parse(backup.source.snapshot)
    return name.folder if name else None


def _doubted(
    answer: StoreAnswer,
    folder: ClusterFolder | None,
    doubt: Problem,
    elsewhere: Elsewhere,
) -> StoreAnswer:
    generation = folder.generation if folder else None
    left = Alternative("what is left in the store", generation=generation).offer
    answer = evolve(answer, newest=None, doubt=str(doubt), problem=doubt)
    return evolve(answer, choices=(left,), elsewhere=elsewhere)


def _with_claims(answer: StoreAnswer, claims: Iterable[RestoreClaim]) -> StoreAnswer:
    """Add claims to an answer, replacing any to the same lineage and generation."""
    known = {
        (claim.generation, claim.lineage): claim for claim in (*answer.claims, *claims)
    }
    return evolve(answer, claims=tuple(known[key] for key in sorted(known)))


def _unclear(problem: Problem, last: StoreAnswer | None) -> StoreAnswer:
    answer = StoreAnswer(StoreState.UNCLEAR, str(problem), problem=problem)
    if last is None:
        return answer
    return evolve(
        answer, clusters=last.clusters, claims=last.claims, asked_at=last.asked_at
    )
