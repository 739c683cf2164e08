"""
The warnings of the status.

A warning is about something that needs attention and does not stop the loop. Like a
plan that waits, it has a code with a page in ``docs/runbook``.
"""

from __future__ import annotations

from datetime import datetime

from attrs import frozen

from e2d.advice.problem import Problem
from e2d.model.codes import Code, Rank, urgency
from e2d.model.summary import NodeWarning


@frozen
class StatusWarning:
    """
    A warning in the status, with its code for ``e2d explain``.

    :param private_text: replaces the text on the control socket. It may name keys.
    :param since: when it first appeared, which the reporter fills in.
    :param is_choice: whether an operator may have chosen this, and can acknowledge it.
    :param drill: as in `NodeWarning`.
    :param is_quoted: likewise.
    """

    code: Code
    text: str
    private_text: str | None = None
    remedy: str | None = None
    since: datetime | None = None
    is_choice: bool = False
    drill: str | None = None
    is_quoted: bool = False

    def published(self, node: str | None = None) -> NodeWarning:
        """The public form of this warning, without the text that may name etcd keys."""
        return NodeWarning(
            self.code.value,
            self.text,
            self.remedy,
            node,
            self.since,
            drill=self.drill,
            is_quoted=self.is_quoted,
        )

    def __str__(self) -> str:
        """The warning as one line, as it appears in ``/status``."""
        return str(self.published())


def coded(code: Code, *found: Problem | str | None) -> list[StatusWarning]:
    """Create a status warning with this code for each problem or text."""
    problems = (Problem(one) if isinstance(one, str) else one for one in found)
    return [StatusWarning(code, one.text, remedy=one.remedy) for one in problems if one]


def choices(code: Code, *texts: str) -> list[StatusWarning]:
    """
    A warning for each text, of the kind that the setting ``acknowledged`` can hide.
    """
    return [StatusWarning(code, text, is_choice=True) for text in texts]


def display_order(warning: NodeWarning) -> tuple[tuple[Rank, int], bool, float]:
    """Sort the most urgent warning first, and the newest of equally urgent ones."""
    since = warning.since.timestamp() if warning.since else 0
    return urgency(warning.code), not warning.is_plan, -since
