"""
How long ``e2d keys top`` and ``diff`` take, and what other clients notice of them.

The node is that of ``undo.py``, with 500,000 keys. The peer is ``etcdctl get --prefix``
of the same keys. Each command writes to a file. ``diff`` compares all keys after a
tenth was deleted, and ``restore`` puts that tenth back. ``top`` and ``diff`` also run
without access to etcd's file, where they read small pages, as among large values.

Meanwhile etcd's Go client sends 200 requests a second, half of them writes. Its longest
request during each command stands beside the longest while nothing else is done.

Aims: twice the time of etcdctl, and no request above 100 ms.

``python benchmarks/keys.py [--keys 500000] [--bytes 200] [--rounds 3]``. The last line
is JSON.
"""

from __future__ import annotations

import json
import os
import subprocess
from collections import defaultdict
from contextlib import closing
from pathlib import Path
from statistics import median

from maintenance import ROOT, SLOW_SECONDS, Request, client, noticed, now, run
from recovery import E2D, logged_revision, until
from undo import FIRST, PREFIX, connect, filled, options

KEYS = 500_000
AIM = 2.0
ENDPOINT = f"127.0.0.1:{FIRST.client}"

type Span = tuple[float, float]


def timed(directory: Path, command: list[str], expected: str) -> Span:
    """When a command began and ended. Its output must have the expected text."""
    path = directory / "output"
    os.sync()
    with path.open("wb") as file:
        began = now()
        done = subprocess.run(command, stdout=file, stderr=subprocess.PIPE, check=False)
        ended = now()
    if done.returncode or expected.encode() not in path.read_bytes():
        raise SystemExit(f"{command} did not print {expected!r}: {done.stderr!r}")
    path.unlink()
    return began, ended


def one_round(config: Path, keys: int) -> dict[str, Span]:
    """Run each command once. Afterwards the keys are as before."""
    directory, no_file = config.parent, config.with_name("no-file.yaml")
    no_file.write_text(config.read_text().replace("/data\n", "/none\n"))

    def e2d(path: Path, expected: str, *words: str) -> Span:
        command = [*E2D, "keys", *words, "--prefix=/o", "-c", str(path)]
        return timed(directory, command, expected)

    get = ["etcdctl", f"--endpoints={ENDPOINT}", "--command-timeout=5m", "get"]
    spans = {
        "nothing": timed(directory, ["sleep", "3"], ""),
        "etcdctl": timed(directory, [*get, "--prefix", "/o"], f"/{keys - 1:09}\n"),
        "top": e2d(config, f" {keys:,} ", "top"),
        "top, small pages": e2d(no_file, f" {keys:,} ", "top"),
    }
    with closing(connect(FIRST)) as etcd:
        mistake = etcd.delete_prefix(PREFIX)
    revision = mistake.header.revision
    until(lambda: logged_revision(FIRST) >= revision, directory, 0.2)
    at = f"--revision={revision - 1}"
    sums = f" {mistake.deleted:,} deleted, 0 changed, 0 added"
    return spans | {
        "diff": e2d(config, sums, "diff", at),
        "diff, small pages": e2d(no_file, sums, "diff", at),
        "diff --to": e2d(config, sums, "diff", at, f"--to={revision}"),
        "history --values": e2d(
            config, "was: ", "history", f"--since={revision}", "--values"
        ),
        "restore": e2d(config, f"back {mistake.deleted:,} ", "restore", at, "--yes"),
    }


def main() -> None:
    """Measure, and print."""
    given = options(__doc__, KEYS)
    run(str(ROOT / "scripts" / "build-load"))
    with filled(given.keys, given.bytes) as (config, _):
        path = config.with_name("requests")
        with client(path, [ENDPOINT]):
            rounds = [one_round(config, given.keys) for _ in range(given.rounds)]
        lines = [Request(**json.loads(each)) for each in path.read_text().splitlines()]
    taken, longest = defaultdict(list), defaultdict(list)
    for spans in rounds:
        for name, (began, ended) in spans.items():
            taken[name].append(ended - began)
            longest[name].append(noticed(lines, began, ended).longest)
    seconds = {name: round(median(each), 2) for name, each in taken.items()}
    ratios = {name: round(e / seconds["etcdctl"], 2) for name, e in seconds.items()}
    for name, each in seconds.items():
        waits = ", ".join(f"{1000 * wait:.0f}" for wait in longest[name])
        print(f"{name:17} {each:6.2f} s {ratios[name]:5.2f} times; longest: {waits} ms")
    print(f"aims: {AIM} times for top and diff, and {1000 * SLOW_SECONDS:.0f} ms")
    worst = max(max(longest[name]) for name in longest.keys() - {"nothing", "etcdctl"})
    result = {
        "benchmark": "keys",
        "keys": given.keys,
        "seconds": seconds,
        "ratios": ratios,
        "longest_requests": longest,
        "aim_met": max(ratios["top"], ratios["diff"]) <= AIM and worst <= SLOW_SECONDS,
    }
    print(json.dumps(result))


if __name__ == "__main__":
    main()
