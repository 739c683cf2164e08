"""Reads the commands of docs/guide/setup/installing.rst."""

from __future__ import annotations

import re

from tests.packaging.tree import ROOT

__all__ = ["commands", "script"]


def commands(name: str) -> list[str]:
    """The commands of the block with this name, each on one line."""
    page = (ROOT / "docs/guide/setup/installing.rst").read_text(encoding="utf-8")
    (block,) = re.findall(rf":name: {name}\n\n((?: {{3}}.*\n)+)", page)
    return re.findall(r"(?m)^ {3}[$#] (.*)", re.sub(r"\\\n +", "", block))


def script(name: str) -> str:
    """The commands of a block as one line, which stops at the first that fails."""
    return " && ".join(commands(name))
