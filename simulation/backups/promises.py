"""
Judges the newest state: against what the status promises, and after a quiet time.

Note [What takes time to notice]
--------------------------------
- A write is noticed at the next tick, so an idle log's lag may be short by one tick.
- A change of users or of a key file is noticed within `NOTICE_SECONDS`.
- Only the store tells a cluster of its clone. That takes two surveys and a heartbeat.
"""

from __future__ import annotations

from random import Random

from attrs import frozen

from simulation.backups.moves import write
from simulation.backups.oracle import Oracle, values_of
from simulation.backups.product import (
    KEEP_SECONDS,
    SURVEY_SECONDS,
    TICK_SECONDS,
    Promise,
)
from simulation.backups.questions import Answer, Refusal
from simulation.backups.truth import Life
from simulation.backups.world import Cluster, World

__all__ = ["Promises"]

NOTICE_SECONDS = 3.0
RIVAL_SECONDS = 2 * SURVEY_SECONDS + 5
QUIET_SECONDS = 95.0
"""A failed snapshot is tried again after a minute, and a survey has to see it."""

_OLD_LOG_SECONDS = KEEP_SECONDS + 4.5 * 86400


@frozen
class Promises:
    """Reports to an oracle."""

    _world: World
    _oracle: Oracle

    def check(self, random: Random) -> None:
        """Lose all machines, in thought only."""
        world = self._world
        is_noticed = world.now > world.key_changed_at + NOTICE_SECONDS
        ask = world.ask_as_new_node() if is_noticed else world.ask()
        answer = ask.recover() if random.choice([True, False]) else ask.restore(None)
        if isinstance(answer, Answer) or not answer.lacks_key:
            self._oracle.lives_of(answer, "the newest state")
        for cluster in world.clusters:
            promise = cluster.daemon.promise()
            if promise is not None and not self._has_new_rival(cluster.life):
                self._check_promise(cluster.life, promise, answer)

    def _rivals(self, life: Life) -> list[Life]:
        return [each for each in self._world.lives if each.overlaps(life)]

    def _has_new_rival(self, life: Life) -> bool:
        world = self._world
        return any(
            world.now
            < RIVAL_SECONDS + max(world.bucket.calm_since, e.wrote_at, life.wrote_at)
            for e in self._rivals(life)
            if e.wrote_at <= world.now
        )

    def _check_promise(
        self, life: Life, promise: Promise, answer: Answer | Refusal
    ) -> None:
        world, fail = self._world, self._oracle.fail
        said = f"{life.name} promises {promise.writes:.1f} s"
        rival = " beside a clone" if self._rivals(life) else ""
        if isinstance(answer, Refusal):
            kind = "wrong key" if answer.lacks_key else f"promised but refused{rival}"
            fail(kind, f"{said}: {answer.words}")
            return
        since = world.now - promise.writes - TICK_SECONDS - world.clock_errors.spread
        state = answer.state
        if since <= life.born_at and not rival:
            return  # all that this cluster has done counts as lost
        if not any(
            values_of(e) == values_of(state) for e in life.during(since, world.now)
        ):
            kind = "greater loss" if life.had(state) else f"wrong history{rival}"
            fail(kind, f"{said}, but a restore gives {answer.source}")
        since = min(since, world.now - promise.users - NOTICE_SECONDS)
        if not any(each.users == state.users for each in life.during(since, world.now)):
            fail(
                "users unsaved", f"{said}, users {promise.users:.1f} s: {answer.source}"
            )

    def settle(self, random: Random) -> None:
        """End all trouble. Then e2d has to answer, and not only to refuse."""
        world = self._world
        world.bucket.resume(world.now)
        world.wait(QUIET_SECONDS + world.snapshot_seconds)
        world.wait(self._seconds_to_record())
        write(world, random)
        world.wait(2.5)
        time = world.now
        world.wait(0.5)
        write(world, random)
        world.wait(2.5)
        for cluster in world.clusters:
            self._check_answered(cluster, time)
        if len(world.clusters) > 1:
            for answer in (world.ask().restore(None), world.ask().recover()):
                if isinstance(answer, Answer):
                    self._oracle.fail("clone takes over", f"newest: {answer.source}")
        self._check_old_logs()

    def _seconds_to_record(self) -> float:
        """Until no snapshot is under way, whose record would be one more write."""
        world = self._world
        last = max((each.at for each in world.captures.values()), default=0.0)
        return max(0.0, last + world.snapshot_seconds + 2 - world.now)

    def _check_answered(self, cluster: Cluster, time: float) -> None:
        world, oracle, life = self._world, self._oracle, cluster.life
        folder = cluster.daemon.folder
        if folder is None:
            oracle.fail("no answer", f"{life.name} has no lineage")
            return
        # A clone's history stays a candidate after its end, until a person chooses.
        is_forked = any(self._rivals(each) for each in world.lives)
        generation = folder.generation if is_forked else None
        if not is_forked and cluster.daemon.promise() is None:
            oracle.fail(
                "no promise", f"{life.name} does not say what a loss would cost"
            )
        then = life.at(time)
        answers = [
            (life.state, world.ask_as_new_node().restore(None, generation)),
            (then, oracle.at_revision(then.revision, folder.generation)),
        ]
        if not is_forked:
            answers.append((life.state, world.ask_as_new_node().recover()))
        if not world.clock_errors.spread:
            answers.append((then, oracle.at_time(time, generation)))
        for number, (true, answer) in enumerate(answers):
            if isinstance(answer, Refusal):
                if answer.words != "unsupported":
                    oracle.fail(
                        "no answer", f"{life.name}, question {number}: {answer.words}"
                    )
            elif (values_of(answer.state), answer.state.users) != (
                values_of(true),
                true.users,
            ):
                oracle.fail(
                    "stale answer", f"{life.name}, question {number}: {answer.source}"
                )

    def _check_old_logs(self) -> None:
        world = self._world
        if any(self._rivals(each) for each in world.lives):
            return
        for folder, lives in world.writers.items():
            is_old = all(world.now - each.ended_at > _OLD_LOG_SECONDS for each in lives)
            is_old &= world.now - world.clusters[0].life.born_at > _OLD_LOG_SECONDS
            if is_old and any(
                e.startswith(f"{folder}/changes/") for e in world.bucket.content
            ):
                self._oracle.fail("old log kept", f"{folder} still has its log")
