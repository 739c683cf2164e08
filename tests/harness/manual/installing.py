"""Reads the commands of the pages on installing and on containers."""

from __future__ import annotations

import re

from tests.packaging.tree import ROOT

__all__ = ["commands", "script"]

_PAGES = ("guide/setup/installing", "guide/setup/containers", "reference/packages")


def commands(name: str) -> list[str]:
    """The commands of the block with this name, each on one line."""
    pages = (ROOT / f"docs/{each}.rst" for each in _PAGES)
    page = "".join(each.read_text(encoding="utf-8") for each in pages)
    (block,) = re.findall(rf":name: {name}\n\n((?: {{3}}.*\n)+)", page)
    return re.findall(r"(?m)^ {3}[$#] (.*)", re.sub(r"\\\n +", "", block))


def script(name: str) -> str:
    """The commands of a block as one line, which stops at the first that fails."""
    return " && ".join(commands(name))
