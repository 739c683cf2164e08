"""Runs a range of seeds, and prints the fewest moves for each kind of violation."""

from __future__ import annotations

import sys
from argparse import ArgumentParser

from simulation.backups.moves import MOVES
from simulation.backups.running import moves_of, run, shortened


def main() -> int:
    """Returns the exit code."""
    parser = ArgumentParser(prog="python -m simulation.backups", description=__doc__)
    parser.add_argument("first", type=int, help="the first seed")
    parser.add_argument("count", type=int, nargs="?", default=1)
    parser.add_argument(
        "--moves", nargs="+", default=[], choices=MOVES, help="only these"
    )
    parser.add_argument("--stories", type=int, default=1, help="for each kind")
    options = parser.parse_args()
    seeds: dict[str, list[int]] = {}
    for seed in range(options.first, options.first + options.count):
        moves = moves_of(seed, options.moves)
        for kind in run(seed, moves).kinds:
            seeds.setdefault(kind, []).append(seed)
            if len(seeds[kind]) <= options.stories:
                sys.stdout.write(
                    f"seed {seed}, {kind}\n{shortened(seed, moves, kind)}\n\n"
                )
                sys.stdout.flush()
    for kind, found in sorted(seeds.items()):
        sys.stdout.write(f"{kind}: {len(found)} seeds, such as {found[:10]}\n")
    return 1 if seeds else 0


if __name__ == "__main__":
    sys.exit(main())
