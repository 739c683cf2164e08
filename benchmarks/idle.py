"""
What e2d costs while it has nothing to do: memory and processor time, beside etcd's own.

After a minute on an empty directory, over a minute. The floor is an interpreter that
has only imported e2d's libraries and made one call to etcd, and then waits: gRPC's
threads do not.

``python benchmarks/idle.py [SECONDS]``. The last line is JSON.
"""

from __future__ import annotations

import contextlib
import json
import os
import subprocess
import sys
import time
import urllib.request
from collections.abc import Iterator
from pathlib import Path

from attrs import frozen
from start import (
    FIRST_IMPORTS,
    PATIENCE,
    POLL,
    PORTS,
    argument,
    configuration,
    first_put,
    remains,
    scratch,
    started,
)

SECONDS = 60.0

FLOOR = f"""{FIRST_IMPORTS}
import etcd3, prometheus_client, twisted.web.client, twisted.web.server
client = etcd3.client("127.0.0.1", {PORTS[0]})
client.get("a")
print(flush=True)
sys.stdin.read()
"""


@frozen(kw_only=True)
class Usage:
    """
    What a process has used so far.

    :param megabytes: resident now, 10^6 bytes each.
    :param seconds: of processor time, in user and system mode.
    """

    megabytes: float
    seconds: float


def usage(pid: int) -> Usage:
    """As ``/proc`` shows it."""
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2].split()
    ticks = int(fields[11]) + int(fields[12])
    resident = Path(f"/proc/{pid}/statm").read_text().split()[1]
    return Usage(
        megabytes=int(resident) * os.sysconf("SC_PAGE_SIZE") / 1e6,
        seconds=ticks / os.sysconf("SC_CLK_TCK"),
    )


def scrape() -> None:
    """Ask the API for its metrics: what it loads at the first question is loaded."""
    url = f"http://127.0.0.1:{PORTS[2]}/metrics"
    began = time.perf_counter()
    while True:  # the API may open later than etcd
        try:
            with urllib.request.urlopen(url, timeout=10) as answer:
                answer.read()
        except OSError:
            if time.perf_counter() - began > PATIENCE:
                raise
            time.sleep(POLL)
        else:
            return


@contextlib.contextmanager
def floor(program: str = FLOOR) -> Iterator[int]:
    """The pid of a process with nothing but the libraries. etcd has to run."""
    command = [sys.executable, "-c", program]
    with subprocess.Popen(
        command, stdin=subprocess.PIPE, stdout=subprocess.PIPE
    ) as process:
        assert process.stdout is not None
        if not process.stdout.readline():
            raise SystemExit("the floor could not be measured")
        yield process.pid


def main() -> None:
    """Measure, and print."""
    seconds = argument(__doc__, "seconds", SECONDS, "of idleness")
    with scratch() as directory:
        config = configuration(directory)
        command = [sys.executable, "-m", "e2d", "run", "-c", str(config)]
        with started(command, directory) as e2d:
            first_put(time.perf_counter())
            (etcd,) = remains(directory / "data")
            scrape()
            with floor() as libraries:
                time.sleep(seconds)
                before = [usage(pid) for pid in (e2d.pid, etcd, libraries)]
                time.sleep(seconds)
                after = [usage(pid) for pid in (e2d.pid, etcd, libraries)]
    report(before, after, seconds)


def report(before: list[Usage], after: list[Usage], seconds: float) -> None:
    """
    Print.

    :param before: of e2d, etcd and the floor, and so is ``after``.
    :param seconds: between the two.
    """
    e2d, etcd, least = (each.megabytes for each in after)
    e2d_percent, etcd_percent, least_percent = (
        100 * (new.seconds - old.seconds) / seconds
        for old, new in zip(before, after, strict=True)
    )
    print(f"idle for {seconds:.0f} s, after {seconds:.0f} s")
    print(f"e2d:  {e2d:6.1f} MB, {e2d_percent:.2f} % of one core")
    print(f"etcd: {etcd:6.1f} MB, {etcd_percent:.2f} % of one core")
    print(f"floor: {least:5.1f} MB, {least_percent:.2f} % for its libraries alone")
    print(f"e2d is {e2d / etcd:.2f} times as large as its etcd")
    result = {
        "benchmark": "idle",
        "e2d_megabytes": round(e2d, 1),
        "etcd_megabytes": round(etcd, 1),
        "floor_megabytes": round(least, 1),
        "memory_ratio": round(e2d / etcd, 2),
        "e2d_cpu_percent": round(e2d_percent, 2),
        "etcd_cpu_percent": round(etcd_percent, 2),
        "floor_cpu_percent": round(least_percent, 2),
    }
    print(json.dumps(result))


if __name__ == "__main__":
    main()
