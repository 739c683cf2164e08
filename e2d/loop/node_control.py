"""Carries out an operator's commands about this node: pause, resume and restart."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import nullcontext
from datetime import datetime

from attrs import define, field

from twisted.logger import Logger
from zope.interface import implementer

from e2d.advice import Advice
from e2d.cluster.policy import Policy, pause_in_force
from e2d.cluster.restarts.reservation import reserved_by_other
from e2d.cluster.stopping import member_serves
from e2d.interfaces import (
    ConfigurationRefused,
    IDaemonControl,
    IEtcdDataDirectory,
    IEtcdServer,
)
from e2d.loop.observe import Observer
from e2d.loop.restarts import TrialReload, restart_refusal
from e2d.model import Pause
from e2d.status.text import turn_text
from e2d.support.loop_state import LoopState


@implementer(IDaemonControl)
@define(eq=False, repr=False, kw_only=True)
class NodeControl:
    """
    Carries out an operator's commands to pause, to resume, and to restart etcd.

    It only records the pause or stops etcd. The control loop does the rest.
    """

    _wall_clock: Callable[[], datetime]
    _loop: LoopState
    _observer: Observer
    _server: IEtcdServer
    _directory: IEtcdDataDirectory
    _policy: Policy
    _reload_configuration: TrialReload = lambda: nullcontext(())
    _log: Logger = field(factory=Logger)

    async def pause(self, pause: Pause) -> None:
        """Record a pause of e2d's automatic actions; see `IDaemonControl.pause`."""
        await self._directory.record_pause(pause)
        self._log.info(
            "Paused until {until} by {by}: {reason}",
            until=pause.until_at.isoformat(),
            by=pause.by,
            reason=pause.reason or "no reason given",
        )
        self._loop.wake()

    async def resume(self, by: str) -> Pause | None:
        """
        End an operator's pause of e2d's automatic actions, if any, and return that
        pause; see `IDaemonControl.resume`.
        """
        # Read from disk, since the loop may not have observed the pause yet.
        recorded = await self._observer.pause()
        now_at = self._wall_clock()
        ended = pause_in_force(recorded, now_at, self._policy)
        if ended is None:
            return None
        # Record an expired pause: with recovery.observe, no record means "paused".
        await self._directory.record_pause(Pause(until_at=now_at, by=by))
        self._log.info("Resumed by {by}", by=by)
        self._loop.wake()
        return ended

    async def restart_etcd(self, by: str) -> Sequence[str]:
        """
        Reload the configuration, and stop etcd so that the control loop starts it
        again.

        See `IDaemonControl.restart_etcd`.

        :param by: who asked for the restart, for the log.
        :return: the changed settings that need a restart of e2d itself.
        """
        async with self._reload_configuration() as not_applied:
            if refusal := await restart_refusal(self._server, upgrade=True):
                raise ConfigurationRefused(refusal)
            self._respect_turn()  # one may have begun during the trial start
        self._log.info("Restart of etcd requested by {by}", by=by)
        self._server.allow_upgrade()
        self._server.reset_failures()
        await self._server.stop()
        self._loop.decisions.show_restart()
        self._loop.wake()
        return not_applied

    def _respect_turn(self) -> None:
        """Refuse during another node's turn, unless a majority serves without both."""
        situation = self._loop.last_situation()
        membership = None if situation is None else situation.membership
        holder = reserved_by_other(membership)
        if membership is None or holder is None:
            return
        serving = sum(
            member_serves(view, membership)
            for view in membership.voters
            if not view.local and view is not holder
        )
        if serving <= len(membership.voters) // 2:
            raise ConfigurationRefused(
                Advice(
                    "etcd was not restarted, because the quorum needs it: ",
                    turn_text(holder.member.name, answers=holder.answer is not None),
                )
            )
