"""Lays text out in lines, paragraphs and tables for a terminal. Pure."""

from __future__ import annotations

import re
from collections import deque
from collections.abc import Iterable, Iterator, Sequence
from enum import Enum
from textwrap import wrap

from attrs import frozen

from e2d.advice import Advice, Command, cut, spans
from e2d.status.text import printable

WIDTH = 80
"""The width of the output in columns, which every terminal has."""

_STAND_IN = re.compile("\1\0*")
"""
Matches the placeholder, of equal length, that replaces a piece of code while a text is
wrapped.
"""


class Tone(Enum):
    """Whether a line is good or bad news, which decides its colour."""

    PLAIN = "plain"
    GOOD = "good"
    BAD = "bad"
    CAUTION = "caution"


@frozen
class Line:
    """One line of output, without the newline, and the tone that decides its colour."""

    text: str
    tone: Tone = Tone.PLAIN


def truncated(text: object, limit: int) -> str:
    """
    Make a text printable, and cut it if it is too long: ``a-very-long-na...``.

    :param text: as for `printable`.
    :param limit: the greatest length in characters.
    """
    clean = printable(text)
    return clean if len(clean) <= limit else cut(clean, limit - 3) + "..."


def format_list(texts: Sequence[str], total: int, shown: int) -> str:
    """
    List the first of some texts: ``a, b and 3 more``.

    :param texts: the known texts.
    :param total: how many there are, including unknown ones.
    :param shown: how many to list at most.
    """
    first = texts[:shown]
    more = total - len(first)
    return ", ".join(first) + (f" and {more} more" if more > 0 else "")


def paragraph(label: str, text: str, indent: int) -> list[str]:
    """
    Put a label beside a text that is wrapped to `WIDTH` columns.

    :param indent: the column at which the text begins.
    """
    # Commands are not wrapped, because each half would run when it is pasted.
    code: deque[str | Command] = deque()
    prose = ""
    for piece, is_code in spans(printable(text)):
        if is_code:
            code.append(piece)
            prose += "\1".ljust(len(str(piece)), "\0")
        else:
            prose += str(piece)
    lines: list[str] = []
    wrapped = wrap(
        prose, WIDTH - indent, break_long_words=False, break_on_hyphens=False
    )
    for line in wrapped or [""]:
        first, *others = _STAND_IN.split(line)
        rest = [part for other in others for part in (code.popleft(), other)]
        lines.append(Advice(("" if lines else label).ljust(indent), first, *rest))
    return lines


def section(
    label: str, texts: Iterable[str], tone: Tone = Tone.PLAIN, *, indent: int = 10
) -> Iterator[Line]:
    """
    Wrap texts as paragraphs, with the label beside the first. Without texts, the label
    is left out too.
    """
    for number, text in enumerate(texts):
        for line in paragraph("" if number else label, text, indent):
            yield Line(line, tone)


def aligned(rows: Sequence[Sequence[str]]) -> list[str]:
    """Align the columns of a table. All rows must have the same number of cells."""
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    return ["  ".join(map(str.ljust, row, widths)).rstrip() for row in rows]
