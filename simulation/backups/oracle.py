"""
Judges the answers for times and revisions, the listing, and the size of the store.

Note [What cannot be known]
---------------------------
- A time is a reading of the writer's clock, so it may mean any moment at which a clock
  passed it. That does not excuse one wrong time between right ones in the log.
- But a snapshot may have the revision of a misdated write. One revision with two times
  is also what a pause looks like, so a time may then be refused if the clock was wrong
  by less than `_PAUSE_SECONDS`. An answer must still be right.
- A lease that has ended tells its TTL to nobody. So the log may have whatever etcd
  answered for that ID after the key was written; without an answer, an earlier TTL.
- Only snapshots have users. Until one is stored that was taken after ``auth enable``,
  the store cannot know of it; the status counts that time as unsaved. If it is switched
  off again before e2d has looked and could write to the store, it leaves no other
  trace than a new user would.
- A clone at the same address that has all that is stored looks like a restart. Until
  the next heartbeat both clusters write to one folder, which then has two histories.
  Each state that it gives must still be a true one.
- The same holds for a cluster that has passed the end of the log and has compacted
  it, before its daemon could compare the two.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from math import inf
from random import Random

from attrs import define, field, frozen

from e2d.archive.names import ClusterFolder
from e2d.cluster.backups.inventory import Inventory
from e2d.cluster.etcd_keys import INVENTORY
from simulation.backups.product import RETENTION
from simulation.backups.questions import Answer, Refusal, Span, Undone
from simulation.backups.states import State
from simulation.backups.truth import Life
from simulation.backups.world import LINEAGE_ID, Cluster, Leap, Stop, World, date_of

__all__ = ["Oracle", "Violation", "values_of"]

EXACT_SECONDS = 5.0
"""A state that is not said to be early has all writes up to so long before its time."""

NOTICE_SECONDS = 3.0
"""A change of users or of a key file is noticed within this time."""

GONE_LEASE_SECONDS = 61

SPARE_SNAPSHOTS = 3 + 1
"""Beyond the retention: the first of each of three spans, and the heartbeat's."""

_PAUSE_SECONDS = 600.0
_ROUNDING = 1e-4


@frozen
class Violation:
    """A broken invariant."""

    kind: str
    words: str


def values_of(state: State) -> Mapping[bytes, bytes]:
    """The clients' keys."""
    return {k: item.value for k, item in state.keys.items() if k.startswith(b"k")}


@define(eq=False)
class Oracle:
    """Asks questions, and keeps the first violation of each kind."""

    _world: World
    found: dict[str, Violation] = field(factory=dict, init=False)
    _listed: tuple[object, Sequence[Span]] = field(default=(None, ()), init=False)
    _checked: object = field(default=None, init=False)

    def fail(self, kind: str, words: str) -> None:
        """Note a violation."""
        self.found.setdefault(
            kind, Violation(kind, f"at {self._world.now:.1f}: {words}")
        )

    def check(self, random: Random) -> None:
        """Ask about some points near the last changes, and about the listing."""
        world = self._world
        if self._checked is not self._spans():
            self._checked = self._spans()
            self._check_listing(random)
        self._check_size()
        self._check_no_loss()
        if world.taken_unasked:
            self.fail("old disk takes over", f"newest: {world.taken_unasked[0]}")
        while world.stops:
            self._check_stop(world.stops.pop())
        while world.clear_times:
            self._check_clear(*world.clear_times.pop())
        life = random.choice([*world.lives, world.lives[-1]])
        near = random.choice(random.choice([life.past, life.past[-6:]]))
        time = min(world.now, near.at + random.choice([-2.5, -0.05, 0.05, 1.5, 6.0]))
        self.at_time(time)
        revision = random.choice(life.past).state.revision
        if random.choice([True, False]):
            self.at_revision(revision, None)
        else:
            cluster = random.choice(world.clusters)
            self._check_undo(cluster, random.choice([revision, time]))

    # -- any answer -------------------------------------------------------------------

    def lives_of(self, answer: Answer | Refusal, asked: str) -> list[Life]:
        """The clusters of the history that an answer names which had that state."""
        if isinstance(answer, Refusal):
            if answer.chosen and not self._is_shared(answer.chosen):
                self.fail("chosen but not fetched", f"{asked}: {answer.words}")
            return []
        state, writers = answer.state, self._world.writers.get(answer.folder, [])
        lives = [each for each in writers if each.had(state)]
        if not lives or state.revision != answer.revision:
            self.fail("false state", f"{asked}: no cluster had {answer.source}")
            return []
        if not any(e.state.users == state.users for life in lives for e in life.past):
            self.fail("false users", f"{asked}: {answer.source} has {state.users}")
        for lease in {each.lease for each in state.keys.values()} - {0}:
            if state.leases.get(lease, 0) not in self._ttls(lives, state, lease):
                ttl = state.leases.get(lease)
                self.fail(
                    "wrong lease", f"{asked}: {answer.source}: {lease} has TTL {ttl}"
                )
        return lives

    def _ttls(self, lives: Sequence[Life], state: State, lease: int) -> Iterator[int]:
        """See Note [What cannot be known]."""
        written = min(e.modified for e in state.keys.values() if e.lease == lease)
        for life in lives:
            yield life.reached[state.revision].state.leases[lease]
            since = life.reached[written].at
            told = (each for one in self._world.lives for each in one.told_ttls)
            ttls = {ttl for at, each, ttl in told if each == lease and at >= since}
            yield from (each or GONE_LEASE_SECONDS for each in ttls)
            if 0 in ttls:
                before = (e.state.leases for e in life.past if e.at < since)
                yield from (each[lease] for each in before if lease in each)

    def _check_auth(
        self, answer: Answer, lives: Sequence[Life], first: float, last: float
    ) -> None:
        """It was asked for a point between two times."""
        later = {e.life for _, e in self._world.stored(answer.folder) if e.at > last}
        if not answer.state.users.is_enabled and all(
            life in later
            and all(e.users.is_enabled for e in life.during(first, last))
            and self._world.bucket.calm_seconds(*life.time_with_auth(last))
            > NOTICE_SECONDS
            for life in lives
        ):
            self.fail("authentication off", f"it was on at {last:.2f}: {answer.source}")

    def _doubts_auth(self, folder: ClusterFolder, revision: int) -> bool:
        """Whether it was switched on between the snapshots around a revision."""
        stored = dict(self._world.stored(folder))
        before = [each for each in stored.values() if each.state.revision <= revision]
        after = (e.at for k, e in stored.items() if k > f"{folder}/{revision + 1:020d}")
        last = min(after, default=self._world.now)
        return any(
            not base.state.users.is_enabled
            and any(each.users.is_enabled for each in life.during(base.at, last))
            for base in before[-1:]
            + [e for e in before if e.state.revision == revision]
            for life in self._world.writers[folder]
        )

    def _is_shared(self, folder: ClusterFolder | None) -> bool:
        """Whether a cluster could not know that its folder was taken: see the Note."""
        lives = [each.life for each in self._world.stays if each.folder == folder]
        return folder in self._world.compacted_forks or any(
            one.fits_store and one.born_at >= other.born_at and one.overlaps(other)
            for one in lives
            for other in lives
        )

    # -- times and revisions ----------------------------------------------------------

    def at_time(self, time: float, generation: int | None = None) -> Answer | Refusal:
        """Ask for a time, and judge the answer."""
        world, asked = self._world, f"time {time:.2f}"
        answer = world.ask().restore(date_of(time), generation)
        lives = self.lives_of(answer, asked)
        if isinstance(answer, Refusal) or not lives:
            return answer
        if self._is_shared(answer.folder):
            return answer  # the times may be those of the other cluster
        errors, state = world.clock_errors, answer.state
        last = errors.last_showing(time + _ROUNDING)
        reached = min(each.reached[state.revision].at for each in lives)
        if reached > last:
            self.fail("too late", f"{asked}: {answer.source} is of {reached:.2f}")
        moments = (
            e for life in lives for e in life.past if e.state.users == state.users
        )
        made = min((each.at for each in moments), default=0.0)
        if made > last:
            self.fail(
                "later users", f"{asked}: {answer.source} has those of {made:.2f}"
            )
        due = errors.first_showing(time - EXACT_SECONDS) - _ROUNDING
        if answer.is_exact and all(e.at(due).revision > state.revision for e in lives):
            self.fail("too early", f"{asked}: {answer.source} is said to be exact")
        self._check_auth(
            answer,
            lives,
            errors.first_showing(time) - _ROUNDING,
            errors.last_showing(time),
        )
        return answer

    def _check_clear(self, leap: Leap, time: float) -> None:
        """The log has right times on both sides of this one."""
        folder = leap.folder
        answer = self.at_time(time, folder.generation)
        then = leap.life.at(time)
        if isinstance(answer, Refusal):
            may_be_pause = abs(leap.error) < _PAUSE_SECONDS and any(
                each.state.revision == leap.revision
                for _, each in self._world.stored(folder)
            )
            if not (may_be_pause or self._doubts_auth(folder, then.revision)):
                self.fail("right time hidden", f"time {time:.2f}: {answer.words}")
        elif values_of(answer.state) != values_of(then):
            self.fail("right time hidden", f"time {time:.2f}: {answer.source}")

    def at_revision(self, revision: int, generation: int | None) -> Answer | Refusal:
        """Ask for a revision, and judge the answer."""
        asked = f"revision {revision} of generation {generation}"
        answer = self._world.ask().restore(revision, generation)
        lives = self.lives_of(answer, asked)
        if isinstance(answer, Refusal) or not lives:
            return answer
        folders = self._folders_with(revision)
        if answer.revision != revision or generation not in (
            None,
            answer.folder.generation,
        ):
            self.fail("other revision", f"{asked}: {answer.source}")
            return answer
        if answer.folder not in folders and not self._is_shared(answer.folder):
            self.fail("not listed", f"{asked}: {answer.source}")
        if generation is None and self._has_other(revision, values_of(answer.state)):
            self.fail("ambiguous revision", f"{asked}: {answer.source}")
        moments = (
            e for life in lives for e in life.past if e.state.revision == revision
        )
        if not any(each.state.users == answer.state.users for each in moments):
            at = lives[0].reached[revision].at
            self._check_auth(answer, lives, at, at)
        return answer

    def _folders_with(self, revision: int) -> set[ClusterFolder]:
        """Those in which the listing shows a revision."""
        world = self._world
        return {e.folder for e in self._spans() if e.first <= revision <= e.last} | {
            folder
            for folder in world.writers
            if any(e.state.revision == revision for _, e in world.stored(folder))
        }

    def _has_other(
        self, revision: int, values: Mapping[bytes, bytes], latest: float = inf
    ) -> bool:
        """Whether the store has a history in which a revision has other values."""
        return any(
            all(
                values_of(life.reached[revision].state) != values
                for life in self._world.writers[folder]
                if revision in life.reached
            )
            for folder in self._folders_with(revision)
            if folder.generation <= latest and not self._is_shared(folder)
        )

    def _check_undo(self, cluster: Cluster, wanted: float) -> None:
        life = cluster.life
        world, asked = self._world, f"keys diff in {life.name} for {wanted}"
        past = world.ask().undo(
            life, cluster.disk, wanted if isinstance(wanted, int) else date_of(wanted)
        )
        if not isinstance(past, Undone):
            return
        own = past.own_generation
        if not cluster.disk.allows(LINEAGE_ID, own):
            self.fail("undo: wrong generation", f"{asked}: it believes {own}")
        # A disk that was set back has a generation once its daemon has seen the store.
        is_settled = any(
            each.life is life and each.folder.generation == own for each in world.stays
        )
        moments = (
            e.reached[past.revision] for e in world.lives if past.revision in e.reached
        )
        times = [each.at for each in moments if values_of(each.state) == past.values]
        if not times:
            self.fail("undo: false state", f"{asked}: revision {past.revision}")
        elif self._is_shared(past.timed_by):
            return  # as in `at_time`
        elif not isinstance(wanted, int):
            if min(times) > world.clock_errors.last_showing(wanted + _ROUNDING):
                self.fail("undo: too late", f"{asked}: it is of {min(times):.2f}")
        elif (
            is_settled
            and not past.is_unchecked
            and self._has_other(wanted, past.values, own)
        ):
            self.fail("undo: ambiguous revision", asked)

    # -- the store --------------------------------------------------------------------

    def _spans(self) -> Sequence[Span]:
        names = list(self._world.bucket.content)
        if names != self._listed[0]:
            self._listed = names, self._world.ask().spans()
        return self._listed[1]

    def _check_stop(self, stop: Stop) -> None:
        """The store has the last writes, or the daemon had a reason and has said so."""
        answer = stop.restored
        if self._is_shared(stop.folder):
            return
        if not stop.said_complete:
            if stop.was_calm:
                self.fail("stop gives up", f"at revision {stop.state.revision}")
        elif isinstance(answer, Refusal):
            self.fail("stop loses writes", answer.words)
        elif values_of(answer.state) != values_of(stop.state):
            self.fail(
                "stop loses writes", f"{answer.source}, not {stop.state.revision}"
            )
        elif answer.state.users != stop.state.users:
            self.fail("stop loses users", answer.source)

    def _check_listing(self, random: Random) -> None:
        """What is listed can be fetched, and each folder has one history."""
        world = self._world
        states = {f: [e.state for _, e in world.stored(f)] for f in world.writers}
        spans = [each for each in self._spans() if not self._is_shared(each.folder)]
        for span in random.sample(spans, min(1, len(spans))):
            inside = random.randint(span.first, span.last)
            revision = random.choice([span.first, inside, span.last, span.last])
            answer = self.at_revision(revision, span.folder.generation)
            if isinstance(answer, Answer):
                states[answer.folder].append(answer.state)
            elif not self._doubts_auth(span.folder, revision):
                self.fail("listed but refused", f"{revision} of {span}: {answer.words}")
        for folder, stored in states.items():
            if not self._is_shared(folder) and not any(
                all(map(life.had, stored)) for life in world.writers[folder]
            ):
                self.fail("mixed histories", f"{folder} has states of several clusters")

    def _check_no_loss(self) -> None:
        """Only e2d removes backups here, so no cluster warns that some vanished."""
        for cluster in self._world.clusters:
            item = cluster.life.state.keys.get(INVENTORY)
            if item and (folder := cluster.daemon.folder):
                inventory = Inventory.decode(item.value, folder)
                if inventory and inventory.loss:
                    self.fail("false loss", inventory.loss)

    def _check_size(self) -> None:
        """Once a daemon has had the chance to prune after its own snapshot."""
        world = self._world
        for cluster in world.clusters:
            folder, since = cluster.daemon.folder, cluster.daemon.prunes_since
            stored = [] if folder is None else list(world.stored(folder))
            if not stored or since is None:
                continue
            _, newest = max(stored, key=lambda each: each[0])
            # Those that commands were still taking wait for the next pruning.
            stored = [(k, e) for k, e in stored if e.at < newest.at or e is newest]
            days = {date_of(capture.at).date() for _, capture in stored}
            daily = min(len(days), RETENTION.daily + 1)  # one is the log's next base
            most = RETENTION.last + daily - 1 + SPARE_SNAPSHOTS
            is_pruned = max(since, world.bucket.calm_since) <= newest.at
            if (
                newest.taker is cluster.process.store
                and is_pruned
                and len(stored) > most
            ):
                self.fail("too many snapshots", f"{folder} has {len(stored)}")
