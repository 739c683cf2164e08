"""
What a burst of large values and a huge delete cost the daemon, the commands and etcd.

One node has its backups in a directory. e2d is held (SIGSTOP) during each
change, so that all of it falls between two turns of the change log. The peer is
``etcdctl watch`` of the same revisions.

Aims: no gap, the daemon grows by 64 MB at most, and a command stays under 200 MB.

``python benchmarks/large_changes.py [--values 300] [--keys 2000000]``. The last line is
JSON.
"""

from __future__ import annotations

import argparse
import json
import os
import signal
import subprocess
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from itertools import pairwise
from pathlib import Path

from idle import usage
from recovery import E2D, logged_revision, until, writes
from snapshot import resident
from start import command_line, configuration, remains, scratch, started
from undo import FIRST, OPERATIONS, connect, transaction

AIM_GROWTH = 64
AIM_COMMAND = 200

type Figures = dict[str, float]


def put_values(count: int) -> None:
    """Each has a megabyte that does not compress."""
    with closing(connect(FIRST)) as client:
        for number in range(count):
            client.put(f"/large/{number}", os.urandom(1_000_000))


def put_keys(count: int) -> None:
    """Their names are random, like UUIDs."""

    def write(first: int) -> None:
        some = range(min(OPERATIONS, count - first))
        keys = (b"/many/" + os.urandom(16).hex().encode() for _ in some)
        client.kvstub.Txn(transaction((each, b"x") for each in keys))

    with closing(connect(FIRST)) as client, ThreadPoolExecutor(8) as pool:
        list(pool.map(write, range(0, count, OPERATIONS)))


def delete_keys(_count: int) -> None:
    """In one revision. etcd carries it out even if the request times out."""
    endpoint = f"--endpoints=127.0.0.1:{FIRST.client}"
    words = ["del", "--prefix", "/many/", "--command-timeout=5m"]
    subprocess.run(["etcdctl", endpoint, *words], capture_output=True, check=False)


def settled(directory: Path) -> int:
    """Wait until the log has all, and return a revision behind it."""
    until(lambda: writes(FIRST), directory)
    with closing(connect(FIRST)) as client:
        revision = int(client.put("mark", "").header.revision)
    until(lambda: logged_revision(FIRST) >= revision, directory, 0.2)
    return revision


def peak_of(directory: Path, *words: str) -> float:
    """The most megabytes of a command."""
    command, memory = [*E2D, *words, "-c", "e2d.yaml"], 0.0
    with subprocess.Popen(command, cwd=directory, stdout=subprocess.DEVNULL) as process:
        while process.poll() is None:
            with suppress(SystemExit):  # it has just ended
                memory = resident("VmHWM", process.pid)
            time.sleep(0.02)
    if process.returncode:
        raise SystemExit(f"{command} has failed")
    return memory


def peak_of_etcdctl(revision: int) -> float:
    """The most megabytes of a watch, until it begins to print."""
    endpoint = f"--endpoints=127.0.0.1:{FIRST.client}"
    command = ["etcdctl", endpoint, "watch", "--prefix", "/", f"--rev={revision}"]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as process:
        assert process.stdout is not None
        process.stdout.readline()
        memory = resident("VmHWM", process.pid)
        process.terminate()
    return memory


def measure(
    count: int, prepare: Callable[[int], object], change: Callable[[int], None]
) -> Figures:
    """Megabytes, and seconds of etcd's processor time."""
    with scratch() as directory:
        config = configuration(directory)
        (directory / "store").mkdir()
        url = f"file://{directory}/store/"
        store = f"snapshot: {{file: '{url}', encryption: false, interval: 24h}}\n"
        config.write_text(config.read_text() + store)
        with started([*E2D, "run", "-c", str(config)], directory) as daemon:
            settled(directory)
            flag = f"--data-dir={directory}/data"
            [etcd] = (each for each in remains(directory) if flag in command_line(each))
            idle = resident("VmRSS", daemon.pid)
            prepare(count)
            first = settled(directory) + 1
            daemon.send_signal(signal.SIGSTOP)
            try:
                change(count)
                until(lambda: writes(FIRST), directory)
                times = [usage(etcd).seconds]
            finally:
                daemon.send_signal(signal.SIGCONT)
            began = time.perf_counter()
            last = settled(directory)
            found = {"seconds to store": time.perf_counter() - began}
            times.append(usage(etcd).seconds)
            found["daemon's growth"] = resident("VmHWM", daemon.pid) - idle
            found["etcdctl watch"] = peak_of_etcdctl(first)
            times.append(usage(etcd).seconds)
            found["history"] = peak_of(directory, "keys", "history", "--prefix=/")
            times.append(usage(etcd).seconds)
            fetch = ["snapshot", "fetch", f"--revision={last}", "--output=past.db"]
            found["fetch"] = peak_of(directory, *fetch)
            found["gaps"] = len(list(directory.glob("store/*/*/*.snap"))) - 1
    for name, (before, after) in zip(
        ("log", "etcdctl", "history"), pairwise(times), strict=True
    ):
        found[f"etcd's seconds for {name}"] = after - before
    found["ratio"] = found["daemon's growth"] / found["etcdctl watch"]
    return {name: round(each, 2) for name, each in found.items()}


def main() -> None:
    """Measure, and print."""
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--values", type=int, default=300, help="of 1 MB each")
    parser.add_argument("--keys", type=int, default=2_000_000, help="in one delete")
    given = parser.parse_args()
    if min(given.values, given.keys) < 1:
        parser.error("--values and --keys are at least 1")
    values = measure(given.values, lambda _count: None, put_values)
    delete = measure(given.keys, put_keys, delete_keys)
    print(f"{'':28} {'values':>8} {'delete':>8}")
    for name in values:
        print(f"{name:28} {values[name]:8.2f} {delete[name]:8.2f}")
    aim_met = all(
        not each["gaps"]
        and each["daemon's growth"] <= AIM_GROWTH
        and max(each["history"], each["fetch"]) < AIM_COMMAND
        for each in (values, delete)
    )
    result = {"values": values, "delete": delete, "aim_met": aim_met}
    print(json.dumps({"benchmark": "large_changes", **result}))


if __name__ == "__main__":
    main()
