"""A fake client of a daemon, and a status for it to show."""

from __future__ import annotations

from attrs import define, evolve, field

from twisted.internet.task import Clock

from e2d.cli.terminal import Unreachable
from e2d.status.document import Status, status_of
from tests.status.samples import full_report

RECOVERY_PREVIEW = {
    "action": "snapshot",
    "preview": [],
    "refusal": None,
    "premise": "seen",
    "replaces": [],
    "serial": 1,
    "order_id": None,
    "after_generation": None,
}
"""The answer of a daemon that would restore a snapshot."""


@define
class ShowingDaemon:
    """A client whose daemon has this status; None: it does not answer."""

    reactor: Clock = field(factory=Clock)
    shown: Status | None = None
    disk_seconds: int = 0

    async def status(self) -> Status:
        """Return `shown`."""
        if self.shown is None:
            raise Unreachable("no daemon")
        return self.shown


def status(state: str, **fields: object) -> Status:
    """Of a node that serves, during the second order."""
    usual = status_of(full_report())
    return evolve(usual, restart=evolve(usual.restart, state=state, **fields))
