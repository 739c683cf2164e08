"""
The warnings of the status.

A warning is about something that needs attention and does not stop the loop. Like a
plan that waits, it has a code with a page in ``docs/runbook``.
"""

from __future__ import annotations

from collections.abc import Iterable
from datetime import datetime

from attrs import evolve, frozen

from e2d.cluster.codes import Code
from e2d.model.summary import NodeWarning
from e2d.model.warning_codes import STANDING, WarningCode


@frozen
class StatusWarning:
    """
    A warning in the status, with its code for ``e2d explain``.

    :param private_text: replaces the text on the control socket. It may name keys.
    :param since: when it first appeared, which the reporter fills in.
    :param is_choice: whether an operator may have chosen this, and can acknowledge it.
    """

    code: WarningCode | Code
    text: str
    private_text: str | None = None
    remedy: str | None = None
    since: datetime | None = None
    is_choice: bool = False

    def published(self, node: str | None = None) -> NodeWarning:
        """The public form of this warning, without the text that may name etcd keys."""
        return NodeWarning(self.code.value, self.text, self.remedy, node, self.since)

    def __str__(self) -> str:
        """The warning as one line, as it appears in ``/status``."""
        return str(self.published())


def coded(code: WarningCode | Code, *texts: str | None) -> list[StatusWarning]:
    """Create a status warning with this code for each text that is not None."""
    return [StatusWarning(code, text) for text in texts if text is not None]


def choices(code: WarningCode, *texts: str) -> list[StatusWarning]:
    """
    A warning for each text, of the kind that the setting ``acknowledged`` can hide.
    """
    return [StatusWarning(code, text, is_choice=True) for text in texts]


_OLD_PUBLIC_KEYS = (
    "snapshots are encrypted to public keys only,",
    "snapshots are sealed for public keys only,",
)
"""
The beginnings of older releases' warnings about encrypting only to public keys.

Up to 1.1.0, only these words distinguish that deliberate setting from a failure of the
backups.
"""

CONCERNS = {
    Code.NO_SPACE.value: "the database is full",
    WarningCode.NEARLY_FULL.value: "the database may run out of room",
    WarningCode.STALLED.value: "a member does not follow the leader",
    WarningCode.SLOW_DISK.value: "a disk is slow",
    WarningCode.SLOW_LINK.value: "a link is slow",
    WarningCode.LEADER_CHANGES.value: "the leader changes often",
    WarningCode.VANISHED.value: "backups have vanished from the store",
    WarningCode.BACKUP.value: "the backups need attention",
    WarningCode.DRILL.value: "the last drill of the backups did not pass",
    WarningCode.CERTIFICATE.value: "a certificate needs attention",
}
"""A short phrase for each warning code that means a risk, the most urgent first."""

FAILURE_URGENCY = len(CONCERNS) + 2
"""The `urgency` of a failure that does not put data at risk, such as that of a hook."""


def urgency(code: str) -> int:
    """
    The sort rank of a warning's code; lower is more urgent.

    First come halts, and then the risks in `CONCERNS`. Next are the codes that say what
    e2d waits for. Failures that put no data at risk follow, at `FAILURE_URGENCY`. The
    warnings in `STANDING` come last.
    """
    if code in CONCERNS:
        return 1 + list(CONCERNS).index(code)
    if code.startswith("E2D-H"):
        return 0
    if code in STANDING:
        return FAILURE_URGENCY + 1
    if any(code == known.value for known in WarningCode):
        return FAILURE_URGENCY
    return FAILURE_URGENCY - 1  # a wait


def display_order(warning: NodeWarning) -> tuple[int, bool, float]:
    """Sort the most urgent warning first, and the newest of equally urgent ones."""
    since = warning.since.timestamp() if warning.since else 0
    return urgency(warning.code), not warning.is_plan, -since


def for_display(warnings: Iterable[NodeWarning]) -> tuple[NodeWarning, ...]:
    """Sort warnings by urgency, and update the codes that older releases have sent."""
    current = (
        evolve(warning, code=WarningCode.PUBLIC_KEYS.value)
        if warning.text.startswith(_OLD_PUBLIC_KEYS)
        else warning
        for warning in warnings
    )
    return tuple(sorted(current, key=display_order))
