"""
Lists of names and quantities, as messages show them. Pure.

Some quantities change while a problem stays the same. They are recognized by the forms
that this module gives them, since a message may quote another node, which sends text.
"""

from __future__ import annotations

import re
from collections.abc import Iterable

MAX_NAMES = 8
"""How many names one message lists at most, so that the line stays readable."""


def list_names(names: Iterable[str], most: int = MAX_NAMES) -> str:
    """
    Join the first names with commas, and say how many more there are.

    :param most: how many are named.
    """
    all_names = list(names)
    named = ", ".join(all_names[:most])
    left_out = len(all_names) - most
    return named if left_out <= 0 else f"{named} and {left_out} more"


_UNITS = (("d", 86400), ("h", 3600), ("m", 60), ("s", 1))


def duration_text(seconds: float) -> str:
    """
    Format a duration in its two largest units: ``2 m 10 s``, ``3 d``, ``0 s``.

    :param seconds: a negative number counts as 0.
    """
    rest = max(0, round(seconds))
    parts: list[tuple[int, str]] = []
    for unit, length in _UNITS:
        amount, rest = divmod(rest, length)
        if amount or parts:
            parts.append((amount, unit))
    return " ".join(f"{amount} {unit}" for amount, unit in parts[:2] if amount) or "0 s"


times_text = "{} times".format
at_revision = "at revision {}".format
countdown = "({} s left)".format

_CHANGING = re.compile(
    r"\b\d+ [dhms](?: \d+ [hms])?\b|\b"
    + times_text(r"\d+")
    + rf"\b|(?<=, {at_revision('')})\d+"
)
_TENS_LEFT = re.compile(re.escape(countdown("N")).replace("N", r"(\d*)\d"))


def without_changing_numbers(message: str) -> str:
    """Remove durations, counts and revisions, so that repetitions compare equal."""
    return _CHANGING.sub("", message)


def without_numbers(message: str) -> str:
    """Remove all words with digits, such as a snapshot's name in a library's error."""
    return " ".join(word for word in message.split() if not re.search(r"\d", word))


def without_progress(message: str) -> str:
    """Remove durations and sizes, but keep the tens of seconds of a `countdown`."""
    words = re.sub(r"[\d.]+ (?:[dhms]|[kMGT]?B)\b ?", "", message)
    return words + "".join(_TENS_LEFT.findall(message))


def format_size(size_bytes: float) -> str:
    """Format a size in powers of 1000, as in ``20.5 kB``."""
    for unit in ("B", "kB", "MB", "GB"):
        if size_bytes < 1000:  # noqa: PLR2004 - kilo
            return f"{size_bytes:.1f} {unit}".replace(".0 ", " ")
        size_bytes /= 1000
    return f"{size_bytes:.1f} TB"


def mebibytes(size_bytes: float) -> str:
    """A quota in the unit that it is usually configured in: ``12 MiB``."""
    return f"{size_bytes / (1024 * 1024):.0f} MiB"
