"""Reads the code blocks of the manual, and the commands in them."""

from __future__ import annotations

import re
from pathlib import Path
from textwrap import dedent

from attrs import frozen

from tests.packaging.tree import ROOT

__all__ = ["DOCS", "Command", "blocks", "commands"]

DOCS = ROOT / "docs"


@frozen
class Command:
    """
    A line after a prompt, and the lines below it.

    ``...`` stands for anything in a line, and alone for any lines.
    """

    line: str
    shown: tuple[str, ...]

    def matches(self, printed: str) -> bool:
        """Whether this is what the example says is printed."""
        pattern = "".join(
            r"(.*\n)+"
            if line == "..."
            else re.escape(line + "\n").replace(r"\.\.\.", ".*")
            for line in self.shown
        )
        return re.fullmatch(pattern, printed) is not None


def _file_of(page: str) -> Path:
    if (path := DOCS / f"{page}.rst").exists():
        return path
    found = list(DOCS.rglob(f"{page}.rst"))
    assert len(found) == 1, f"the manual has {len(found)} pages named {page}"
    return found[0]


def blocks(page: str, language: str) -> list[str]:
    """The code blocks of a page, given by its path or by a unique name."""
    text = _file_of(page).read_text(encoding="utf-8")
    block = rf"^( *)\.\. code-block:: {language}\n((?:\1 .*\n|\n)+)"
    found = re.findall(block, text, re.MULTILINE)
    return [dedent(body).strip("\n") + "\n" for _, body in found]


def commands(block: str) -> list[Command]:
    """The commands of a console block, whose prompt is ``$`` or ``#``."""
    parts = re.split(r"^[$#] ", block.replace("\\\n", ""), flags=re.MULTILINE)[1:]
    return [Command(line, tuple(shown)) for line, *shown in map(str.splitlines, parts)]
