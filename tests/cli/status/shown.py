"""A status as a command receives and prints it."""

from __future__ import annotations

from e2d.cli.status.rendering import status_lines
from e2d.status.document import Status
from e2d.status.json_form import from_json
from e2d.status.report import Report
from tests.status.samples import sent


def received(report: Report) -> Status:
    """A status as a command receives it."""
    return from_json(Status, sent(report))


def shown(report: Report) -> str:
    """The status as it is printed."""
    return "\n".join(line.text for line in status_lines(received(report))) + "\n"
