"""Builds the services that record cluster events, and pass them to hooks."""

from __future__ import annotations

import os
import secrets
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from random import SystemRandom

from attrs import define, evolve, field, frozen

from twisted.internet.defer import Deferred, DeferredLock
from twisted.internet.threads import deferToThreadPool

from e2d.advice.target import Target
from e2d.cluster.situation import Situation
from e2d.config.configuration import Configuration
from e2d.config.sections.hooks import MAX_HOOKS, Hook
from e2d.hooks.command import CommandHook
from e2d.hooks.delivery import Send
from e2d.hooks.service import HookService
from e2d.interfaces import IDaemonReactor, ILoop
from e2d.model.events import EventKind
from e2d.status.document import status_of
from e2d.status.events.facts import backup_state, summarize
from e2d.status.events.log import EventLog
from e2d.status.findings import findings_of
from e2d.status.report import PlanReport, Report
from e2d.status.warnings import StatusWarning
from e2d.support.files import RunInPool
from e2d.support.machine.threads import DaemonThreadPool
from e2d.support.services import ResourceService, shielded
from e2d.support.tree import Feature


@define(eq=False, repr=False, kw_only=True)
class Hooks(Feature):
    """
    The daemon's service ``hooks``: it records events, and sends them to the hooks.

    A marker file lets the next e2d process know that backups were failing.
    """

    _events: EventLog
    _hooks: HookService
    _target: Callable[[], Target]
    _report: Callable[[], Report]
    _slowness: Callable[[], Sequence[StatusWarning] | None]
    _marker: Path
    _failed_at: datetime | None
    _in_thread: Callable[[Callable[[], None]], object]

    def record(self, situation: Situation, plan: PlanReport) -> None:
        """
        Record the cluster events found in one turn, and queue for the hooks those that
        this node must send.
        """
        status = status_of(self._report())
        summary = evolve(
            summarize(situation, plan, backup_state(status)),
            findings=findings_of(status),
            slowness=self._slowness(),
            failed_at=self._failed_at,
        )
        for event in self._events.record(summary):
            self._hooks.send(event.completed(self._target()))
            if event.event == EventKind.BACKUP_FAILED:
                self._in_thread(self._marker.touch)
            elif event.event == EventKind.BACKUP_RECOVERED:
                self._in_thread(self._marker.unlink)

    def reload(self, configuration: Configuration, /) -> None:
        """Replace the hooks that events are sent to; see `HookService.use`."""
        self._hooks.use(configuration.hooks)

    def report(self, report: Report) -> Report:
        """
        Add recent cluster events and the count of hook failures to the status report.
        """
        failures = self._hooks.failures
        return evolve(report, events=self._events.events, hook_failures=failures)

    def warnings(self) -> Iterator[StatusWarning]:
        """The warnings about hooks that are failing."""
        return self._hooks.warnings()


def make_hooks(
    reactor: IDaemonReactor,
    configuration: Configuration,
    loop: ILoop,
    target: Callable[[], Target],
    report: Callable[[], Report],
    slowness: Callable[[], Sequence[StatusWarning] | None],
) -> Hooks:
    """
    Create the feature that records events, and sends them to the hooks.

    :param report: builds the daemon's status; called once in a turn.
    :param slowness: returns the warnings about a slow etcd; None if not yet known.
    """
    # A separate pool: a file on a dead mount must hold up neither the loop nor a stop.
    pool = DaemonThreadPool(minthreads=0, maxthreads=MAX_HOOKS, name="hooks")
    sender = partial(sender_for, reactor, partial(deferToThreadPool, reactor, pool))
    hooks = HookService(
        clock=reactor,
        sender=sender,
        random=SystemRandom(),
        first_hooks=configuration.hooks,
    )
    marker = Path(configuration.data_dir, "e2d", "backup-failed")
    failed_at = None
    with suppress(OSError):
        failed_at = datetime.fromtimestamp(marker.stat().st_mtime, UTC)
    threads = ResourceService(pool.start, pool.stop_without_waiting)
    feature = Hooks(
        children={"threads": threads, "delivery": hooks},
        events=EventLog(configuration.cluster_name, secrets.token_hex(6)),
        hooks=hooks,
        target=target,
        report=report,
        slowness=slowness,
        marker=marker.absolute(),
        failed_at=failed_at,
        # Errors are ignored: they cost or repeat one event after a restart.
        in_thread=partial(pool.callInThreadWithCallback, lambda _worked, _result: None),
    )
    loop.follow(feature.record)
    return feature


@frozen(eq=False, repr=False)
class _OneThread:
    """
    Limits an event hook to one thread of the shared pool at a time.

    A call that was cancelled keeps the thread until it returns.
    """

    _run_in_pool: RunInPool
    _lock: DeferredLock = field(factory=DeferredLock)

    async def __call__[T](self, function: Callable[[], T], /) -> T:
        await self._lock.acquire()
        working = Deferred.fromCoroutine(self._run(function))
        try:
            return await shielded(working)
        finally:
            # After a cancellation, the attempt has been counted as failed already.
            working.addErrback(lambda _late: None)  # type: ignore[unused-awaitable]

    async def _run[T](self, function: Callable[[], T]) -> T:
        try:
            return await self._run_in_pool(function)
        finally:
            self._lock.release()


def sender_for(reactor: IDaemonReactor, run_in_pool: RunInPool, hook: Hook) -> Send:
    """Return the function that delivers a cluster event to a configured hook."""
    run_in_pool = _OneThread(run_in_pool)
    if hook.command:
        return CommandHook(reactor, run_in_pool, os.environ, hook.command).send
    from e2d.hooks.url import UrlHook  # treq need not delay etcd's start

    return UrlHook(reactor, run_in_pool, os.environ, hook).send
