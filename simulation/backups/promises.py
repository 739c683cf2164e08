"""
Judges the newest state: against what the status promises, and after a quiet time.

Note [What takes time to notice]
--------------------------------
- A write is noticed at the next tick, so an idle log's lag may be short by one tick.
- A change of users or of a key file is noticed within `NOTICE_SECONDS`.
- Where etcd does not tell its users, the status says so. Authentication is noticed.
- Only the store tells a cluster of its clone. That takes two surveys and a heartbeat.
- A clone that has ended cannot be told from one that is cut off, nor an earlier
  generation that runs again from the original beside a clone. So the choice stays open.
- A cluster that lacks another's writes may ask for an operator, too.
- Two clusters may begin the same generation at once. Then a snapshot has to be named.
- While users are unsaved, the newest state may lack authentication. Then it is enough
  that the refusal offers that state by name.
- Until a heartbeat is signed with a new secret, only a command restores the cluster.
"""

from __future__ import annotations

from math import inf
from random import Random

from attrs import frozen

from simulation.backups.moves import write
from simulation.backups.oracle import NOTICE_SECONDS, Oracle, values_of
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

RIVAL_SECONDS = 2 * SURVEY_SECONDS + 5
QUIET_SECONDS = 95.0
"""A failed snapshot is tried again after a minute, and a survey has to see it."""

_HEARTBEAT_RETRY_SECONDS = 6.0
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
        by_itself = random.choice([True, False]) and not self._has_old_signature()
        answer = ask.recover() if by_itself else ask.restore(None)
        clusters = [each for each in world.clusters if not self._has_new_rival(each)]
        if isinstance(answer, Answer) or not answer.lacks_key:
            self._oracle.lives_of(answer, "the newest state")
        for cluster in clusters:
            if (promise := cluster.daemon.promise()) is None:
                continue
            if isinstance(answer, Refusal) and not answer.lacks_key:
                answer = ask.restore_without_auth() or answer
            self._check_promise(cluster.life, promise, answer)

    def _has_old_signature(self) -> bool:
        """Whether the store's trouble may have kept the heartbeat from a new secret."""
        world = self._world
        is_troubled = world.now < world.bucket.calm_since + _HEARTBEAT_RETRY_SECONDS
        return is_troubled and world.key_names[-1].startswith("secret ")

    def _is_forked(self, cluster: Cluster) -> bool:
        """Whether another cluster has written elsewhere since its folder was begun."""
        stays, own = self._world.stays, cluster.daemon.folder
        begun = min((e.first for e in stays if e.folder == own), default=inf)
        return any(
            each.life is not cluster.life and each.folder != own and each.last >= begun
            for each in stays
        )

    def _has_new_rival(self, cluster: Cluster) -> bool:
        world, life = self._world, cluster.life
        rivals = [e for e in world.lives if e.overlaps(life) and e.wrote_at < inf]
        firsts = [each.wrote_at for each in rivals]
        if any(each.fits_store for each in (life, *rivals)):  # they part first
            firsts += [
                each.first for each in world.stays if each.life in (life, *rivals)
            ]
        if not (firsts or life.lacks_writes or self._is_forked(cluster)):
            return False
        since = max(world.bucket.calm_since, life.wrote_at, *firsts)
        return world.now < since + RIVAL_SECONDS

    def _check_promise(
        self, life: Life, promise: Promise, answer: Answer | Refusal
    ) -> None:
        world, fail = self._world, self._oracle.fail
        said = f"{life.name} promises {promise.writes:.1f} s"
        if isinstance(answer, Refusal):
            kind = "wrong key" if answer.lacks_key else "promised but refused"
            fail(kind, f"{said}: {answer.words}")
            return
        since = world.now - promise.writes - TICK_SECONDS
        state = answer.state
        if since <= life.born_at:
            return  # all that this cluster has done counts as lost
        if values_of(state) not in map(values_of, life.during(since, world.now)):
            kind = "greater loss" if life.had(state) else "wrong history"
            fail(kind, f"{said}, but a restore gives {answer.source}")
        since = min(since, world.now - promise.users - NOTICE_SECONDS)
        users = [recent.users for recent in life.during(since, world.now)]
        if promise.users_unknown and world.now < life.silent_until + NOTICE_SECONDS:
            if all(had.is_enabled for had in users) and not state.users.is_enabled:
                fail("authentication off", f"{said}: {answer.source}")
        elif state.users not in users:
            fail("users unsaved", f"{said}, users {promise.users:.1f}: {answer.source}")

    def settle(self, random: Random) -> None:
        """End all trouble. Then e2d has to answer, and not only to refuse."""
        world = self._world
        world.bucket.resume(world.now)
        for life in world.lives:
            life.silent_until = min(life.silent_until, world.now)
        world.wait(QUIET_SECONDS + 2 * world.snapshot_seconds)
        self._keep_if_asked()
        write(world, random)
        world.wait(2.5)
        time = world.now
        world.wait(0.5)
        write(world, random)
        world.wait(2.5)
        for cluster in world.clusters:
            if not self._shares_generation(cluster):
                self._check_answered(cluster, time)
        if len(world.clusters) > 1:
            for answer in (world.ask().restore(None), world.ask().recover()):
                if isinstance(answer, Answer) and not self._has_fenced_others(answer):
                    self._oracle.fail("clone takes over", f"newest: {answer.source}")
        elif not self._is_forked(world.clusters[0]):
            self._check_old_logs()

    def _keep_if_asked(self) -> None:
        """An operator keeps the only cluster, if it has a reason to ask."""
        world = self._world
        first, *others = world.clusters
        survey = first.daemon.survey
        has_reason = first.life.lacks_writes or self._is_forked(first)
        if has_reason and not others and survey and survey.rivals:
            world.keep(first)
            world.wait(QUIET_SECONDS + 2 * world.snapshot_seconds)

    def _shares_generation(self, cluster: Cluster) -> bool:
        """See Note [What takes time to notice]."""
        own, world = cluster.daemon.folder, self._world
        others = (e.folder for e in world.stays if e.life.overlaps(cluster.life))
        return any(own and e != own and e.generation == own.generation for e in others)

    def _has_fenced_others(self, answer: Answer) -> bool:
        """A real daemon stops once e2d has restored a later generation than its own."""
        world, own = self._world, answer.folder.generation
        folders = [each.daemon.folder for each in world.clusters]
        others = [each.generation for each in folders if each and each != answer.folder]
        is_alone = len(others) == len(folders) - 1 and max(others) < own
        return is_alone and own in world.claimed

    def _check_answered(self, cluster: Cluster, time: float) -> None:
        world, oracle, life = self._world, self._oracle, cluster.life
        folder, then = cluster.daemon.folder, life.at(time)
        assert folder is not None
        generation = folder.generation if self._is_forked(cluster) else None
        answers = {
            "newest": (life.state, world.ask_as_new_node().restore(None, generation)),
            "revision": (then, oracle.at_revision(then.revision, folder.generation)),
        }
        if generation is None:
            answers["recovery"] = life.state, world.ask_as_new_node().recover()
            if cluster.daemon.promise() is None:
                oracle.fail("no promise", f"{life.name} does not say what a loss costs")
        error = world.clock_error if cluster is world.clusters[0] else 0.0
        timed = oracle.at_time(time + error, generation)
        if isinstance(timed, Answer) or world.clock_errors.is_right_at(time):
            answers["time"] = then, timed
        for what, (true, answer) in answers.items():
            if isinstance(answer, Refusal):
                oracle.fail("no answer", f"{life.name}, {what}: {answer.words}")
            elif values_of(answer.state) != values_of(true):
                oracle.fail("stale answer", f"{life.name}, {what}: {answer.source}")
            elif answer.state.users != true.users:
                oracle.fail("stale users", f"{life.name}, {what}: {answer.source}")

    def _check_old_logs(self) -> None:
        world = self._world
        horizon = world.now - _OLD_LOG_SECONDS
        if world.clusters[0].life.born_at > horizon:
            return
        for folder in world.writers:
            is_old = all(e.last < horizon for e in world.stays if e.folder == folder)
            prefix = f"{folder}/changes/"
            if is_old and any(each.startswith(prefix) for each in world.bucket.content):
                self._oracle.fail("old log kept", f"{folder} still has its log")
