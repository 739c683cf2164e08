"""
How the cost of each command that reads or writes data grows with that data.

A scene grows along one dimension. It is built at a least size, a usual one, and ten
times that, and its cases run once at each. Each result is checked. Figures are
processor seconds of the command and its servers together; the columns "servers" and
"elapsed" are those of the large size.

The time at the least size is the fixed cost, which is mostly the start of Python. It is
left out of the growth, and of the ratio to a plain tool at the large size. GROWS marks
growth of over 1.5 times the job's, and SLOW a ratio over ten, or over the case's aim.

The last line is JSON. The exit code is 1 if a case failed.
"""

from __future__ import annotations

import argparse
import json
import re
import sys
from pathlib import Path
from typing import Any

from attrs import evolve

sys.path.append(str(Path(__file__).parent.parent))

from growth_parts import floods, kubernetes, leases, live, queries, stored
from growth_parts.frame import FACTOR, HEADING, Options, Row, Scene, measure

SCENES: list[Scene[Any]] = [
    *live.SCENES,
    *leases.SCENES,
    *kubernetes.SCENES,
    *stored.SCENES,
    *floods.SCENES,
    *queries.SCENES,
]


def arguments() -> argparse.Namespace:
    """Read the command line."""
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    add = parser.add_argument
    add("pattern", nargs="*", type=re.compile, help="of 'SCENE: CASE'; default: all")
    add("--list", action="store_true", help="only name the cases")
    add("--check", action="store_true", help="only run them, at the least size")
    add("--scale", type=float, default=1, help="times each usual size")
    add("--bytes", type=int, default=200, help="of a value")
    add("--fanout", type=int, default=100, help="keys that share a prefix")
    add("--patience", type=float, default=300, help="seconds for a command")
    add("--profiles", type=Path, help="write a profile of each command to this folder")
    given = parser.parse_args()
    if not all(e > 0 for e in (given.scale, given.bytes, given.fanout, given.patience)):
        parser.error("--scale, --bytes, --fanout and --patience must be above 0")
    if given.pattern and not chosen(given.pattern):
        parser.error("no case matches: see --list")
    return given


def chosen(patterns: list[re.Pattern[str]]) -> list[Scene[Any]]:
    """The scenes, with only the cases that match a pattern, if there are any."""

    def matches(name: str) -> bool:
        return not patterns or any(each.search(name) for each in patterns)

    scenes = (
        evolve(e, cases=[c for c in e.cases if matches(f"{e.name}: {c.name}")])
        for e in SCENES
    )
    return [each for each in scenes if each.cases]


def main() -> None:
    """Measure, and print."""
    given = arguments()
    scenes = chosen(given.pattern)
    if given.list:
        print(*(f"{e.name}: {c.name}" for e in scenes for c in e.cases), sep="\n")
        return
    options = Options(
        value_bytes=given.bytes,
        fanout=given.fanout,
        patience=given.patience,
        profiles=given.profiles and given.profiles.resolve(),
    )
    rows: dict[str, Row] = {}
    sizes = {}
    for scene in scenes:
        usual = max(scene.least, round(scene.usual * given.scale))
        larger = [] if given.check else [usual, FACTOR * usual]
        sizes[scene.name] = [scene.least, *larger]
        counts = ", ".join(f"{each:,}" for each in sizes[scene.name])
        print(f"{scene.name}: {counts} {scene.unit}\n{HEADING}", flush=True)
        for row in measure(scene, sizes[scene.name], options):
            rows[f"{scene.name}: {row.case.name}"] = row
            print(row.line(), flush=True)
    flagged = [name for name, row in rows.items() if row.flags]
    print(f"{len(flagged)} of {len(rows)} cases are flagged", *flagged, sep="\n  ")
    cases = {name: row.document() for name, row in rows.items()}
    result = {"sizes": sizes, "cases": cases, "aim_met": not flagged}
    print(json.dumps({"benchmark": "growth", **result}))
    sys.exit(any(row.failure for row in rows.values()))


if __name__ == "__main__":
    main()
