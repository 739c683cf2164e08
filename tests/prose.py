"""Notes which pages a test process reads, so that a changed page voids no other."""

from __future__ import annotations

import os
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]

VARIABLE = "PROSE_LOG"
"""Names the file that gets a line for each page that is read."""

_SUFFIXES = (".md", ".rst", ".dot", ".svg", ".png")


def is_prose(name: str) -> bool:
    """Whether a file of the project is a page or a picture for people."""
    return name.endswith(_SUFFIXES) and not name.startswith(("e2d/", "tests/"))


def note_reads() -> None:
    """From now on, write the pages that this process reads to the log, if any."""
    if not (log := os.environ.get(VARIABLE)):
        return

    def hook(event: str, arguments: tuple[object, ...]) -> None:
        if event != "open" or not str(arguments[0]).endswith(_SUFFIXES):
            return
        if sys._getframe(1).f_globals.get("__name__") == "shutil":
            return  # a copy of the whole tree, to build a package from
        path = Path(str(arguments[0])).resolve()
        if path.is_relative_to(ROOT):
            with open(log, "a") as file:
                file.write(f"{path.relative_to(ROOT)}\n")

    sys.addaudithook(hook)
