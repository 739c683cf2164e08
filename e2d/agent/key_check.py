"""
Checks that a standby agent could decrypt the backups that the active agent writes.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import suppress

from attrs import define, field

from e2d.advice.problem import Problem
from e2d.cluster.backups.snapshots import own_snapshot
from e2d.interfaces import ILoop, StoreError
from e2d.snapshots.writing.unlogged import UnloggedChanges
from e2d.support.services import InterruptibleService

_SAME_KEYS = "give all agents the same passphrase or key files"

_CHECK_SECONDS = 10.0


@define(eq=False, repr=False, kw_only=True)
class KeyCheck(InterruptibleService):
    """
    Checks periodically that a standby agent's keys can decrypt the newest snapshot.

    :param unlogged: compares the agent's keys with a snapshot's manifest, and reads
        each manifest once. Only this service may use it.
    :param check_certificates: logs new faults in the certificates; called at each
        check.
    """

    _loop: ILoop
    _unlogged: UnloggedChanges
    _check_certificates: Callable[[], object]
    _load_keys: Callable[[], Awaitable[object]]
    _unreadable: Problem | None = field(default=None, init=False)

    @property
    def problem(self) -> Problem | None:
        """
        The fault that the last check found in this agent's encryption keys, if any.
        """
        if self._unreadable or self._unlogged.unrestorable is None:
            return self._unreadable
        return Problem("this agent's keys do not open the newest snapshot", _SAME_KEYS)

    async def _turn(self) -> float:
        """Check keys and certificates, and return the seconds until the next check."""
        self._check_certificates()
        situation = self._loop.last_situation()
        observation = None if situation is None else situation.observation
        if (
            observation
            and observation.agents
            and observation.agents.writer
            and (last := own_snapshot(observation))
        ):
            self._unreadable = await self._why_unreadable()
            with suppress(StoreError):  # the status has that already
                await self._unlogged.compare_keys(last.name)
        else:
            self._unlogged.forget()
            self._unreadable = None
        return _CHECK_SECONDS

    async def _why_unreadable(self) -> Problem | None:
        try:
            await self._load_keys()
        except StoreError as error:
            problem = Problem.of(error)
            return Problem(problem.text, problem.remedy or _SAME_KEYS)
        return None
