"""Lays text out in lines, paragraphs and tables for a terminal. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from enum import Enum
from textwrap import wrap

from attrs import frozen

from e2d import shell
from e2d.status.text import printable

WIDTH = 80
"""In columns; every terminal has that many."""

_OLDER_COMMAND = re.compile(r"e2d (?:recover|snapshot restore) [-\d][^;`]*")
"""Older nodes do not mark their commands. Half of one of these could do harm."""


class Tone(Enum):
    """Whether a line is good or bad news, which decides its colour."""

    PLAIN = "plain"
    GOOD = "good"
    BAD = "bad"
    CAUTION = "caution"


@frozen
class Line:
    """One line, without the newline."""

    text: str
    tone: Tone = Tone.PLAIN


def truncated(text: object, limit: int) -> str:
    """
    Make a text printable, and cut it if it is too long: ``a-very-long-na...``.

    :param text: as for `printable`.
    :param limit: the greatest length in characters.
    """
    clean = printable(text)
    return clean if len(clean) <= limit else f"{clean[: limit - 3]}..."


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
    parts = shell.split(text)
    parts[1::2] = [command.replace(" ", "\0") for command in parts[1::2]]
    text = _OLDER_COMMAND.sub(lambda found: found[0].replace(" ", "\0"), "".join(parts))
    lines = wrap(text, WIDTH - indent, break_long_words=False, break_on_hyphens=False)
    labels = [label, *[""] * len(lines)]
    return [
        f"{each:<{indent}}{line}".replace("\0", " ")
        for each, line in zip(labels, lines or [""], strict=False)
    ]


def section(
    label: str, texts: Iterable[str], tone: Tone = Tone.PLAIN, *, indent: int = 10
) -> Iterator[Line]:
    """Printable paragraphs, with the label beside the first; nothing without any."""
    for number, text in enumerate(texts):
        for line in paragraph("" if number else label, printable(text), indent):
            yield Line(line, tone)


def aligned(rows: Sequence[Sequence[str]]) -> list[str]:
    """The lines of a table, whose rows all have as many cells."""
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    return ["  ".join(map(str.ljust, row, widths)).rstrip() for row in rows]
