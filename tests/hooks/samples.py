"""An event for hooks."""

from __future__ import annotations

from datetime import UTC, datetime

from e2d.status.events import Event

AT = datetime(2026, 1, 1, tzinfo=UTC)


def news(text: object) -> Event:
    """An event that may be dropped."""
    return Event(at=AT, event="leader-changed", text=str(text))
