"""
What clients notice of ``e2d defrag``, beside ``etcdctl defrag --cluster``.

Each side gets a new cluster of three nodes with the same keys and values, of which half
are deleted and compacted. One client of etcd's library for Go (``load/main.go``) knows
all endpoints. It sends 200 requests a second, puts and linearizable gets in turn, and
does not wait for the answers. A request that fails is sent again, and its time counts
from the schedule until it has succeeded. An attempt may take 5 s, as with etcdctl.

A request is slow if it takes over 100 ms, and a slow second is one in which a slow
request was due. The requests count from the start of the command until 2 s after its
end. The baseline is the time before, when nothing is done.

A transfer of leadership only sometimes loses a write, so rounds differ. The ratios are
those of the worst longest requests, and of the slow seconds of all rounds together.
The last line is JSON.
"""

from __future__ import annotations

import argparse
import contextlib
import json
import os
import shutil
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Iterator, Sequence
from pathlib import Path

from attrs import asdict, frozen
from cluster import (
    NODES,
    Unformed,
    all_started,
    ask,
    configurations,
    served_by_e2d,
    until_all,
)
from start import scratch

ROOT = Path(__file__).resolve().parent.parent
LOAD = str(ROOT / "build" / "load" / "load")
ENDPOINTS = [f"127.0.0.1:{node.client}" for node in NODES]
MEGABYTES = 500
ROUNDS = 1
TIMEOUT_SECONDS = 5.0
"""The default of etcdctl's ``--command-timeout``. The library itself has none."""
SLOW_SECONDS = 0.1
REST_SECONDS = 3.0
BASELINE_SECONDS = 10.0
AFTER_SECONDS = 2.0
PATIENCE = 600.0
AIM = 0.2


@frozen(kw_only=True)
class Request:
    """
    A line of the client.

    :param kind: ``put``, ``get``, or ``event`` for the arrival of a put at the watch.
    :param due: when it was to be sent, in seconds since 1970.
    :param errors: one for each attempt that failed.
    """

    kind: str
    due: float
    seconds: float
    errors: list[str]


@frozen(kw_only=True)
class Noticed:
    """
    What the client noticed in a span of time.

    :param failed: the requests that had to be sent again.
    :param errors: how many attempts failed with each error.
    :param latest_event: the longest time from a put to its event; None without a watch.
    """

    seconds: float
    requests: int
    longest: float
    slow_seconds: int
    slow_requests: int
    failed: int
    errors: dict[str, int]
    latest_event: float | None


def noticed(lines: Sequence[Request], began: float, ended: float) -> Noticed:
    """Sum up the requests that were due between two times."""
    due = [each for each in lines if began <= each.due < ended]
    requests = [each for each in due if each.kind != "event"]
    events = [round(each.seconds, 3) for each in due if each.kind == "event"]
    slow = [each for each in requests if each.seconds > SLOW_SECONDS]
    return Noticed(
        seconds=round(ended - began, 1),
        requests=len(requests),
        longest=round(max(each.seconds for each in requests), 3),
        slow_seconds=len({int(each.due - began) for each in slow}),
        slow_requests=len(slow),
        failed=sum(bool(each.errors) for each in requests),
        errors=dict(Counter(error for each in requests for error in each.errors)),
        latest_event=max(events, default=None),
    )


def now() -> float:
    """The time on the clock that the client uses."""
    return time.clock_gettime(time.CLOCK_REALTIME)


def run(*command: str) -> None:
    """Run a command, which has to succeed."""
    ended = subprocess.run(
        command, capture_output=True, text=True, timeout=PATIENCE, check=False
    )
    if ended.returncode:
        raise SystemExit(f"{' '.join(command)} failed:\n{ended.stdout}{ended.stderr}")


def sizes() -> list[tuple[int, int]]:
    """For each member the bytes of its database file, and those in use."""
    answers = [ask(node.client, "/v3/maintenance/status", "{}")[1] for node in NODES]
    return [(int(each["dbSize"]), int(each["dbSizeInUse"])) for each in answers]


@contextlib.contextmanager
def fragmented(megabytes: int) -> Iterator[Path]:
    """A cluster whose database is half unused, and the directory that it runs in."""
    later = (time.localtime().tm_hour + 12) % 24  # so that e2d waits for the command
    keys = f"maintenance: {{window: '{later:02}:00-{later:02}:01'}}\n"
    with scratch() as directory:
        commands = []
        for path in configurations(directory):
            path.write_text(path.read_text() + keys)
            commands.append([sys.executable, "-m", "e2d", "run", "-c", str(path)])
        with all_started(commands, directory) as began:
            until_all(served_by_e2d, began)
            run(LOAD, f"-fill={megabytes * 1_000_000}", *ENDPOINTS)
            os.sync()
            time.sleep(REST_SECONDS)
            yield directory


@contextlib.contextmanager
def client(path: Path, words: Sequence[str]) -> Iterator[None]:
    """Send requests meanwhile. At the end all have succeeded, and are in a file."""
    with (
        path.open("wb") as file,
        subprocess.Popen([LOAD, *words], stdin=subprocess.PIPE, stdout=file) as process,
    ):
        try:
            yield
            process.communicate(timeout=PATIENCE)
        finally:
            process.kill()
    if process.returncode:
        raise SystemExit(f"the client ended with {process.returncode}")


def command_of(side: str, directory: Path) -> list[str]:
    """What defragments all members."""
    if side == "e2d":
        config = str(directory / "n0.yaml")
        return [sys.executable, "-m", "e2d", "defrag", "--yes", "-c", config]
    flags = [f"--endpoints={ENDPOINTS[0]}", f"--command-timeout={PATIENCE:.0f}s"]
    return ["etcdctl", *flags, "defrag", "--cluster"]


def measure(side: str, options: argparse.Namespace) -> tuple[Noticed, Noticed]:
    """What the client notices while nothing is done, and of one side's command."""
    flags = [f"-timeout={options.timeout}s", f"-watch={options.watch}"]
    with fragmented(options.megabytes) as directory:
        path = directory / "requests"
        with client(path, [*flags, *ENDPOINTS]):
            rested = now()
            time.sleep(BASELINE_SECONDS)
            size, in_use = sizes()[0]
            began = now()
            run(*command_of(side, directory))
            time.sleep(AFTER_SECONDS)
            ended = now()
        left = max(each for each, _ in sizes())
        lines = [Request(**json.loads(each)) for each in path.read_text().splitlines()]
        if options.logs:
            keep_logs(directory, options.logs / f"{side}-{began:.0f}")
    print(
        f"{side}: {size / 1e6:.0f} MB, {in_use / 1e6:.0f} in use, {left / 1e6:.0f} left"
    )
    if left > (size + in_use) / 2:
        raise SystemExit(f"{side} did not defragment all members")
    return noticed(lines, rested, began), noticed(lines, began, ended)


def keep_logs(directory: Path, target: Path) -> None:
    """Copy the log of the nodes, and the client's requests."""
    target.mkdir(parents=True)
    for name in ("log", "requests"):
        shutil.copy(directory / name, target)


def show(what: str, seen: Noticed) -> None:
    """Print a line, and one for each kind of error."""
    event = f", latest event {seen.latest_event:.3f} s" if seen.latest_event else ""
    print(
        f"  {what}, {seen.seconds:.1f} s: longest request {seen.longest:.3f} s,"
        f" {seen.slow_seconds} slow seconds; of {seen.requests} requests"
        f" {seen.slow_requests} slow and {seen.failed} failed{event}",
        flush=True,
    )
    for error, count in seen.errors.items():
        print(f"    {count} x {error}")


def compare(what: str, ours: float, theirs: float) -> bool:
    """Print the ratio of a figure, and return whether it meets the aim."""
    met = ours <= AIM * theirs
    ratio = f"{ours / theirs:.2f} times" if theirs else "no ratio"
    print(
        f"{what}: e2d {ours:g}, etcdctl {theirs:g}, {ratio}"
        f" (aim: {AIM}, {'met' if met else 'missed'})"
    )
    return met


def report(megabytes: int, found: dict[str, list[Noticed]]) -> None:
    """Print the ratios, and all figures as JSON."""
    sides = found["e2d"], found["etcdctl"]
    longest = [max(each.longest for each in side) for side in sides]
    slow = [sum(each.slow_seconds for each in side) for side in sides]
    result = {
        "benchmark": "maintenance",
        "megabytes": megabytes,
        "longest_aim_met": compare("longest request in seconds", *longest),
        "slow_aim_met": compare("slow seconds", *slow),
        **{name: [asdict(each) for each in spans] for name, spans in found.items()},
    }
    print(json.dumps(result))


def main() -> None:
    """Measure, and print."""
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--megabytes", type=int, default=MEGABYTES, help="of the file")
    parser.add_argument("--rounds", type=int, default=ROUNDS, help="of both sides")
    parser.add_argument(
        "--timeout", type=float, default=TIMEOUT_SECONDS, help="of an attempt, seconds"
    )
    parser.add_argument("--watch", action="store_true", help="also watch the puts")
    parser.add_argument("--logs", type=Path, help="a directory to keep the logs in")
    options = parser.parse_args()
    run(str(ROOT / "scripts" / "build-load"))
    found: dict[str, list[Noticed]] = {"baseline": [], "etcdctl": [], "e2d": []}
    for side in ("etcdctl", "e2d") * options.rounds:
        try:
            baseline, during = measure(side, options)
        except Unformed as error:
            raise SystemExit(f"a cluster was not formed: {error}") from error
        show("nothing done", baseline)
        show("defragmenting", during)
        found["baseline"].append(baseline)
        found[side].append(during)
    report(options.megabytes, found)


if __name__ == "__main__":
    main()
