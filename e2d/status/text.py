"""Formats sizes and times, and makes text from others safe to show. Pure."""

from __future__ import annotations

from datetime import datetime

from e2d.advice import Advice, Command
from e2d.advice import printable as printable  # noqa: PLC0414 - its usual import
from e2d.cluster.restarts.record import UNUSED_SECONDS
from e2d.cluster.wording import duration_text
from e2d.cluster.wording import (
    format_size as format_size,  # noqa: PLC0414 - its usual import
)


def format_time(moment: datetime) -> str:
    """Format a time that is in UTC, as in ``2026-01-31 18:00:01 UTC``."""
    return f"{moment:%Y-%m-%d %H:%M:%S} UTC"


def format_days_left(days: float) -> str:
    """
    Format the time until an expiry: ``364 days left``, ``20 s left``, ``EXPIRED``.
    """
    if days < 0:
        return "EXPIRED"
    left = format_count(int(days), "day") if days >= 1 else duration_text(days * 86400)
    return f"{left} left"


def format_count(number: int, noun: str) -> str:
    """Format a number with a singular or plural noun: ``1 start``, ``2 starts``."""
    return f"{number} {noun}" if number == 1 else f"{number} {noun}s"


def turn_text(holder: str, *, answers: bool) -> str:
    """Say which member has reserved the turn to stop, and how that turn ends."""
    if not answers:
        return Advice(
            f"{holder} has the turn to stop, and is not back from its reboot; if it is"
            " gone for good, run ",
            Command("e2d member remove", holder),
        )
    return (
        f"{holder} has the turn to stop, until it has rebooted and caught up; an unused"
        f" turn expires after {UNUSED_SECONDS / 60:.0f} minutes"
    )
