"""Prints the modules of unit tests that ``make test`` shortens, for the Makefile."""

import re
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]

SHORTENING = re.compile(
    rb"^from (hypothesis|tests.options .*(examples|thorough))", re.MULTILINE
)
"""The imports with which a module does less in the quick run."""

ELSEWHERE = {"integration", "simulation"}
"""The Makefile runs these folders whole."""


def shortened() -> list[str]:
    """The names of the modules, sorted."""
    modules = (
        path.relative_to(ROOT).with_suffix("").parts
        for path in ROOT.glob("tests/**/test_*.py")
        if SHORTENING.search(path.read_bytes())
    )
    return sorted(".".join(parts) for parts in modules if parts[1] not in ELSEWHERE)


if __name__ == "__main__":
    print(*shortened())  # noqa: T201 - make reads it
