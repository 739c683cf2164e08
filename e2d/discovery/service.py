"""
Asks the discovery provider for the cluster's machines, for as long as e2d runs.

Note [The last answer stands]
    If a lookup fails, the last successful one stays in force, also over a restart. Some
    of those nodes may be gone, but trying them only costs a connection. Forgetting them
    may keep a cluster from forming. An answer from disk may lack nodes, so it does not
    count as `DiscoveryService.has_answered`.

Note [A partial answer gives seeds]
    A lookup that fails may have found some machines. They are contacted and waited for
    until a lookup succeeds. They are not stored, and never part of `current`: a
    bootstrap or a fence that believed in a gone instance would not see the unlisted one
    to which its disk has moved.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Collection, Mapping, Sequence
from random import Random

from attrs import define, field

from twisted.internet.defer import CancelledError
from twisted.internet.interfaces import IReactorTime
from twisted.logger import Logger

from e2d.advice import Advice, Command
from e2d.advice.problem import Problem
from e2d.discovery.last_answer import LastAnswerFile
from e2d.interfaces import DiscoveryFailed, DiscoveryRefused, IDiscovery
from e2d.model import Address, Instance, InstanceState
from e2d.status.report import DiscoveryReport
from e2d.support.deadlines import within
from e2d.support.files import RunInPool
from e2d.support.services import Backoff, InterruptibleService

LOOKUP_TIMEOUT_SECONDS = 30.0
"""
The time limit of one discovery lookup.

A program or a cloud's API that takes longer is unlikely to answer at all.
"""

MAX_INSTANCES = 1024
"""The maximum number of machines in a discovery result: more than any cluster needs."""

MAX_WATCHED = 32
"""
The maximum number of cloud instances that discovery watches for termination.

This is more than the members of a cluster and of its predecessor.
"""

JITTER = 0.2
"""
The fraction by which the delay between discovery lookups varies at random.

It spreads the lookups of nodes that were started at the same time.
"""

FIRST_RETRY_SECONDS = 1.0

WATCH_INTERVAL_SECONDS = 5.0
"""Seconds between discovery lookups after an instance has become unreachable."""

WATCH_SECONDS = 300.0
"""
Seconds for which discovery lookups stay frequent after a cloud instance has become
unreachable.
"""


async def look_up(
    source: IDiscovery, watched: Collection[str], clock: IReactorTime
) -> Sequence[Instance]:
    """
    Run one discovery lookup with a timeout, and validate and sort its result.

    :raises DiscoveryFailed: it gave no usable answer.
    """
    late = DiscoveryFailed(
        f"the lookup timed out: no answer in {LOOKUP_TIMEOUT_SECONDS:g} seconds",
        remedy=Advice("run ", Command("e2d discover"), " to see which request hangs"),
    )
    answer = await within(clock, LOOKUP_TIMEOUT_SECONDS, source.discover(watched), late)
    instances = sorted(
        set(answer),
        key=lambda instance: (str(instance.address), instance.instance_id or ""),
    )
    if len(instances) > MAX_INSTANCES:
        raise DiscoveryFailed(
            f"discovery returned {len(instances)} machines, but the limit is"
            f" {MAX_INSTANCES}",
            remedy="narrow it to this cluster's machines",
        )
    states = {
        (instance.instance_id, instance.state)
        for instance in instances
        if instance.instance_id
    }
    own_ids = {instance.instance_id for instance in instances if instance.is_self}
    if len(states) > len(dict(states)) or len(own_ids) > 1:
        raise DiscoveryFailed(
            "discovery returned two states for one id, or two ids for this machine",
            remedy="fix the discovery source",
        )
    return instances


def _own_scope(instances: Sequence[Instance]) -> str | None:
    return next((instance.scope for instance in instances if instance.is_self), None)


@define(eq=False, repr=False, kw_only=True)
class DiscoveryService(InterruptibleService):
    """
    Periodically asks the discovery provider for the cluster's machines.

    :param make_source: makes the provider; blocks, and may raise `DiscoveryFailed`.
    :param interval: seconds from an answer to the next lookup.
    :ivar instances: None while they are not known; see Note [The last answer stands].
    """

    _run_in_pool: RunInPool
    _make_source: Callable[[], IDiscovery]
    _last_answer: LastAnswerFile
    _interval: float
    _random: Random
    _log: Logger = field(factory=Logger)
    _listeners: list[Callable[[], None]] = field(factory=list, init=False)
    instances: tuple[Instance, ...] | None = field(default=None, init=False)
    _seeds: tuple[Instance, ...] = field(default=(), init=False)
    _source: IDiscovery | None = field(default=None, init=False)
    _failures: int = field(default=0, init=False)
    _failure: DiscoveryFailed | None = field(default=None, init=False)
    _answered: float | None = field(default=None, init=False)
    _listed_at: float = field(default=-math.inf, init=False)
    _wanted_at: float = field(default=-math.inf, init=False)
    _watched: frozenset[str] = field(default=frozenset(), init=False)
    _watched_since: float = field(default=-math.inf, init=False)
    _absent_since: dict[str, float] = field(factory=dict, init=False)
    retry_seconds: float = field(init=False)

    @retry_seconds.default
    def _after_an_interval(self) -> float:
        return self._interval

    def subscribe(self, listener: Callable[[], None]) -> None:
        """
        Call ``listener`` whenever `instances`, `addresses`, `has_answered` or the ids
        in `absences` have changed.
        """
        self._listeners.append(listener)

    def _notify_listeners(self) -> None:
        for listener in self._listeners:
            listener()

    def missing(self) -> tuple[Problem, ...]:
        """The reasons why discovery has not yet found every peer's address, if any."""
        if not self.has_answered:
            return (self.problem or Problem("discovery has not answered yet"),)
        return tuple(
            Problem(f"{name} has no address yet") for name in self.without_address
        )

    @property
    def has_answered(self) -> bool:
        """Whether a discovery lookup has succeeded since e2d started."""
        return self._answered is not None

    def current(self) -> tuple[Instance, ...]:
        """The machines that the last discovery lookup found; empty if it failed."""
        is_fresh = self.has_answered and self._failure is None
        return (self.instances or ()) if is_fresh else ()

    def absences(self) -> Mapping[str, float]:
        """
        The seconds for which discovery has not listed each cloud instance that it
        watches for termination, by instance id.
        """
        absent = self._absent_since if self._failure is None else {}
        return {name: max(0.0, self._listed_at - absent[name]) for name in absent}

    @property
    def addresses(self) -> tuple[Address, ...] | None:
        """
        The addresses of the other discovered machines that are not gone; None if
        unknown.

        A machine that is shutting down may hold the cluster, so a new cluster has to
        wait for it.
        """
        if self.instances is None and not self._seeds:
            return None
        return tuple(
            instance.address
            for instance in self._known()
            if instance.address
            and instance.state is not InstanceState.GONE
            and not instance.is_self
        )

    @property
    def without_address(self) -> tuple[str, ...]:
        """The ids of the other running machines for which discovery has no address."""
        return tuple(
            instance.instance_id or "an instance"
            for instance in self._known()
            if not (instance.address or instance.is_self)
            and instance.state is InstanceState.RUNNING
        )

    @property
    def problem(self) -> Problem | None:
        """The error of the last discovery lookup; None if it succeeded."""
        failed = self._failure
        return failed.problem.after(self._label, ": ") if failed else None

    def report(self) -> DiscoveryReport:
        """Summarize the state of discovery for the node's status."""
        states = [instance.state for instance in self.instances or ()]
        answered = self._answered
        return DiscoveryReport(
            source=self._label,
            problem=None if self._failure is None else self._failure.problem,
            refused=isinstance(self._failure, DiscoveryRefused),
            age_seconds=None if answered is None else self._clock.seconds() - answered,
            instances={state.value: states.count(state) for state in InstanceState},
        )

    def look_up_now(self) -> None:
        """Start a discovery lookup now, skipping the interval or the retry delay."""
        self._repeater.wake()

    def look_up_after(self, seconds: float) -> bool:
        """
        Whether the last successful discovery lookup began at or after the time
        ``seconds`` on the reactor's clock.

        If it did not, request one lookup without delay.
        """
        if self._listed_at >= seconds:
            return True
        if self._wanted_at < seconds:
            self._wanted_at = seconds
            self.look_up_now()
        return False

    def watch(self, instance_ids: Collection[str]) -> None:
        """
        Set the cloud instances to check frequently for termination.

        They replace the instances that were watched before.
        """
        before = self._watched
        self._watched = frozenset(list(instance_ids)[:MAX_WATCHED])
        if self._unsettled() - before:
            since = self._watched_since
            self._watched_since = self._clock.seconds()
            if (
                self._watched_since - since >= WATCH_INTERVAL_SECONDS
                and not self._failures
            ):
                self._repeater.wake()

    @property
    def _label(self) -> str:
        return "discovery.type" if self._source is None else str(self._source.label)

    def _known(self) -> list[Instance]:
        """
        The machines of the last successful discovery lookup, plus any that a failed
        lookup found.

        See Note [A partial answer gives seeds].
        """
        last = self.instances or ()
        located = {seed.instance_id for seed in self._seeds if seed.address} - {None}
        kept = [
            instance
            for instance in last
            if instance.address or instance.instance_id not in located
        ]
        addresses = {instance.address for instance in kept}
        ids = {instance.instance_id for instance in kept}
        return kept + [
            seed
            for seed in self._seeds
            if (
                seed.address not in addresses
                if seed.address
                else seed.instance_id not in ids
            )
        ]

    def _gone(self) -> list[Instance]:
        return [
            instance
            for instance in self.instances or ()
            if instance.state is InstanceState.GONE
        ]

    def _unsettled(self) -> frozenset[str]:
        return self._watched - {instance.instance_id for instance in self._gone()}

    async def _turn(self) -> float:
        began = self._clock.seconds()
        try:
            await self._update()
        except DiscoveryFailed as failed:
            return self._lookup_failed(failed)
        except CancelledError:
            return self._interval
        except BaseException:
            self._failure = DiscoveryFailed(
                "a bug in e2d or in a discovery plugin",
                remedy="see the traceback in e2d's log",
            )
            raise
        self._listed_at = began
        wait = self._interval
        watching = self._clock.seconds() - self._watched_since
        if watching < (WATCH_SECONDS if self._unsettled() else WATCH_INTERVAL_SECONDS):
            wait = min(wait, WATCH_INTERVAL_SECONDS)
        return Backoff(initial=wait, maximum=wait, jitter=JITTER).delay(1, self._random)

    async def _update(self) -> None:
        if self._source is None:
            self._source = await self._run_in_pool(self._make_source)
            self.instances = await self._run_in_pool(
                lambda: self._last_answer.read(self._label)
            )
            if self.instances is not None:
                self._notify_listeners()
        watched = self._unsettled()
        answer = await look_up(self._source, watched, self._clock)
        # Clouds forget an instance some time after its end.
        listed = {None, *(instance.instance_id for instance in answer)}
        forgotten = [
            instance for instance in self._gone() if instance.instance_id not in listed
        ]
        found = (*answer, *forgotten[:MAX_WATCHED])
        is_same_scope = _own_scope(found) == _own_scope(self.current())
        since = self._absent_since if is_same_scope else {}
        self._absent_since = {
            name: since.get(name, self._clock.seconds()) for name in watched - listed
        }
        has_changed = found != self.instances or not self.has_answered or self._seeds
        if has_changed or self._failure is not None:
            running = sum(instance.state is InstanceState.RUNNING for instance in found)
            self._log.info(
                "Running machines found by discovery: {count}, from {label}",
                count=running,
                label=self._label,
            )
        self.instances = found
        self._answered = self._clock.seconds()
        self._failures = 0
        self._failure = None
        self._seeds = ()
        if has_changed or since.keys() != self._absent_since.keys():
            self._notify_listeners()
        if has_changed:
            await self._run_in_pool(lambda: self._last_answer.write(self._label, found))

    def _lookup_failed(self, failure: DiscoveryFailed) -> float:
        self._failures += 1
        before = self.problem
        self._failure = failure
        if self.problem != before:
            self._log.warn(
                "Could not look up other nodes: {problem}; e2d retries",
                problem=Advice(self._label, ": ", failure.with_output),
            )
        seeds = failure.seeds[:MAX_INSTANCES]
        if seeds and seeds != self._seeds:
            self._seeds = seeds
            self._notify_listeners()
        retry = Backoff(
            initial=min(FIRST_RETRY_SECONDS, self._interval),
            maximum=self._interval,
            jitter=JITTER,
        )
        return retry.delay(self._failures, self._random)
