"""
What e2d costs, beside the last release in the same run.

Nodes have the configuration that ``e2d init`` writes for S3, with TLS and encryption.
S3 is SeaweedFS: run ``scripts/fetch seaweedfs`` first. These parts are measured after a
drill and a scrape. All but ``daemon`` run at the same time:

quiet
    Processor time of the two nodes of three that do not write the log, at 30 writes a
    second.
writer, agent
    Processor time of the node that does, and of an agent that does.
daemon
    Processor time of a single node with a directory, at 800 writes a second.
memory, memory-plain, memory-agent
    Mean resident memory of the three nodes; of an idle one without TLS or backups; and
    of the agent.
requests
    Requests of a single node to its store and its copy, at 30 writes a second. The
    copy's interval is --seconds, so that one round is counted.

In the others, the two sides take turns:

start, start-plain
    The time from the start of e2d's process to that of etcd's, on a single node that
    has data; and the same without TLS or backups.
fetch-unmerged, fetch-merged, fetch-large
    Processor time of ``snapshot fetch`` from the distant stores of ``remote_store.py``.
recovery
    The time until the first write after three nodes with 100 MB were lost. It counts
    from the start of the new nodes, 30 s after the loss.

For a first impression: ``--settle 0 --seconds 20 --scale 0.1 --rounds 1``.
The last line is JSON. The exit code is 1 if a part could not be measured.
"""

from __future__ import annotations

import argparse
import json
import os
import signal
import sys
from collections import defaultdict
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from statistics import median

sys.path.insert(1, str(Path(__file__).parent.parent))

from maintenance import ROOT, run
from sides import restore_times, starting, steady
from sides.nodes import NEW, OLD, SIDES, etcd_line, program, surviving
from start import scratch

from tests.harness.stores.s3_server import CREDENTIALS, s3_missing

UNITS = {
    "quiet": "% of a core",
    "writer": "% of a core",
    "agent": "% of a core",
    "daemon": "% of a core",
    "memory": "MB",
    "memory-plain": "MB",
    "memory-agent": "MB",
    "requests": "a minute",
    "start": "s",
    "start-plain": "s",
    "fetch-unmerged": "s of a core",
    "fetch-merged": "s of a core",
    "fetch-large": "s of a core",
    "recovery": "s",
}
"""The unit of each part's figures."""

SETTLING_SECONDS = 130
"""By then a busy log is merged each minute."""

SECONDS = 300
"""The default of ``snapshot.copy.interval``."""

FETCH = "fetch-"


def options() -> argparse.Namespace:
    """Read the command line."""
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    add = parser.add_argument
    add("--part", choices=UNITS, nargs="+", default=list(UNITS), metavar="PART")
    add("--settle", type=int, default=SETTLING_SECONDS, help="seconds not measured")
    add("--seconds", type=int, default=SECONDS, help="measured; best in whole minutes")
    add("--scale", type=float, default=1.0, help="of the data to fetch and restore")
    add("--rounds", type=int, default=3, help="of each start, fetch and recovery")
    add("--stores", type=Path, help="a directory that keeps the stores to fetch from")
    add("--prepare", action="store_true", help="only fill that directory")
    given = parser.parse_args()
    if min(given.seconds, given.scale, given.rounds) <= 0:
        parser.error("--seconds, --scale and --rounds must be above 0")
    if given.prepare and given.stores is None:
        parser.error("--prepare needs --stores")
    return given


def measure(given: argparse.Namespace) -> Iterator[tuple[str, str, float]]:
    """Yield the part, the side and a figure."""
    with surviving("running nodes"):
        parts = [part for part in steady.PARTS if part in given.part]
        yield from steady.measure(parts, given.settle, given.seconds)
    for part in given.part:
        with surviving(part), scratch() as directory:
            if part == "recovery":
                figures = restore_times.recoveries(given.scale, given.rounds)
            elif part in starting.PARTS:
                figures = starting.restarts(part, given.rounds)
            elif part.startswith(FETCH):
                kind = part.removeprefix(FETCH)
                kept = restore_times.prepared(
                    given.stores or directory, kind, given.scale
                )
                figures = restore_times.fetches(kept, given.rounds)
            else:
                continue
            for side, figure in figures:
                yield part, side, figure


def report(part: str, old: list[float], new: list[float]) -> dict[str, object]:
    """Print a row of the table, and return it for the JSON."""
    if not old or len(old) != len(new):
        print(f"{part:15} FAILED")
        return {}
    theirs, ours = median(old), median(new)
    ratio = ours / theirs
    more = ours - theirs
    print(
        f"{part:15}{theirs:8.2f}{ours:10.2f}{more:+8.2f} {UNITS[part]:12}{ratio:6.3f}"
    )
    return {
        "release": round(theirs, 3),
        "e2d": round(ours, 3),
        "ratio": round(ratio, 3),
        "difference": round(more, 3),
    }


def main() -> None:
    """Measure, and print."""
    given = options()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    os.environ.update(CREDENTIALS, PYTHONPATH=str(ROOT))
    etcd_line()
    if missing := s3_missing():
        raise SystemExit(missing)
    for side in SIDES:
        program(side)
    kinds = [part.removeprefix(FETCH) for part in given.part if part.startswith(FETCH)]
    if {*steady.PARTS, "recovery"}.intersection(given.part):
        run(str(ROOT / "scripts" / "build-load"))
    if given.prepare:
        for kind in kinds:
            print(restore_times.prepared(given.stores, kind, given.scale), flush=True)
        return
    taken: dict[tuple[str, str], list[float]] = defaultdict(list)
    with suppress(KeyboardInterrupt):
        for part, side, figure in measure(given):
            taken[part, side].append(figure)
    print(f"\n{OLD:>23}{NEW:>10}{'more':>8}{'ratio':>19}")
    rows = {
        part: report(part, taken[part, OLD], taken[part, NEW]) for part in given.part
    }
    print(json.dumps({"benchmark": "footprint", **rows}))
    sys.exit(0 if all(rows.values()) else 1)


if __name__ == "__main__":
    main()
