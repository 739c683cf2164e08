"""
Reads the runbook, which is installed with e2d.

Its pages are reStructuredText with nothing but headings, paragraphs, lists and literal
blocks. Within a line they may have code, bold text, and links to other pages.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from textwrap import dedent
from typing import Literal

from attrs import frozen

from e2d.support.own_files import own_files

_LIST_ITEM = re.compile(r"(\*|#\.) +(.*)", re.DOTALL)
_HEADING = re.compile(r"(.*)\n(?:=+|-+)")
_MARKUP = re.compile(
    r"``(?P<code>[^`]+)``|\*\*(?P<bold>.+?)\*\*|(?P<problem>E2D-[HW]\d\d)"
    r"|:doc:`(?:(?P<words>[^`]+) <)?(?P<page>[^`<>]+)>?`"
)


@frozen
class Block:
    """
    A heading, paragraph, list or literal block in a page of the runbook.

    :param texts: a single text, or a list's items. Except in a literal block, they have
        markup: see `spans_of`.
    """

    kind: Literal["heading", "paragraph", "bullets", "steps", "literal"]
    texts: tuple[str, ...]


@frozen
class Span:
    """A piece of a line. The text of a ``link`` is a problem code."""

    kind: Literal["plain", "code", "bold", "link"]
    text: str


def read_pages() -> Mapping[str, str]:
    """Read the source text of all runbook pages, keyed and ordered by problem code."""
    return {
        name.removesuffix(".rst"): content.decode()
        for name, content in own_files().items()
        if name.startswith("E2D-")
    }


def title_of(source: str) -> str:
    """The title of a runbook page, without the problem code that precedes it."""
    return source.partition("\n")[0].partition(": ")[2]


def blocks_of(source: str) -> Iterator[Block]:
    """Parse a runbook page into its blocks, the title first."""
    for block in re.split(r"\n\s*\n", source.strip()):
        if heading := _HEADING.fullmatch(block):
            yield Block("heading", (heading[1],))
        elif first := _LIST_ITEM.fullmatch(block):
            items = re.split(r"\n(?:\*|#\.) +", first[2])
            kind: Literal["bullets", "steps"] = (
                "bullets" if first[1] == "*" else "steps"
            )
            yield Block(kind, tuple(map(_one_line, items)))
        elif block.startswith(" "):
            yield Block("literal", (dedent(block),))
        elif not block.startswith(".. code-block::"):
            yield Block("paragraph", (_one_line(block),))


def _one_line(text: str) -> str:
    """Join a text's lines. The two colons before a literal block show as one."""
    return re.sub("::$", ":", " ".join(text.split()))


def spans_of(text: str) -> Iterator[Span]:
    """Split a text of a `Block` at its markup."""
    end = 0
    for match in _MARKUP.finditer(text):
        yield Span("plain", text[end : match.start()])
        end = match.end()
        if match["code"]:
            yield Span("code", match["code"])
        elif match["bold"]:
            yield Span("bold", match["bold"])
        elif match["problem"]:
            yield Span("link", match["problem"])
        else:
            yield from _reference(match["page"], match["words"], text[: match.start()])
    yield Span("plain", text[end:])


def _reference(page: str, words: str | None, preceding: str) -> list[Span]:
    """Say where a link leads. Only the runbook is installed, not the whole manual."""
    target = Span("link", page)
    has_words = words not in (None, page)
    if not page.startswith("E2D-"):
        begins_sentence = not has_words and (not preceding or preceding.endswith(". "))
        article = "The" if begins_sentence else "the"
        target = Span("plain", f"{article} manual's page {page.lstrip('./')}")
    if has_words:
        return [Span("plain", f"{words} ("), target, Span("plain", ")")]
    return [target]
