"""
How long the commands that restore a backup take, beside a script and the last release.

The backup is in a directory, compressed and encrypted: a snapshot, and a change log of
210 later writes. The script has the same state in one file. It runs ``openssl enc -d |
zstd -d``, and then ``etcdutl snapshot restore``. A drill and a node start etcd, so they
are compared with that script until its etcd takes a write. All take turns. The default
sizes give databases of 100 MB and 1 GB, or 200,000 and two million keys.

The data is one of these:

objects
    Values of 8 kB that compress as those of Kubernetes do.
history
    The same, but each key was written four times, so that compacting pays.
random
    Values of 100 kB that do not compress.
keys
    Numbered keys with values of 200 bytes, and one key with a lease.

``node`` is a single node that has lost its disk, until its first write. ``recovery.py``
measures a cluster of three. The last line is JSON.
"""

from __future__ import annotations

import argparse
import json
import os
import shutil
import sys
import time
from collections import defaultdict
from collections.abc import Sequence
from contextlib import closing
from functools import partial
from pathlib import Path
from random import Random
from statistics import median

sys.path.insert(1, str(Path(__file__).parent.parent))

from recovery import await_boot, until, writes
from remote_store import (
    Figures,
    add_log,
    configure,
    ports,
    put_random,
    save_snapshot,
    timed,
)
from sides.nodes import NEW, OLD, SIDES, etcd_line, program
from snapshot import fill, resident, run
from start import remains, scratch, started
from undo import connect

LOGGED_SECONDS = 7
CIPHER = "openssl enc -aes-256-ctr -pbkdf2 -pass file:secret"
SCRIPT = (
    f"{CIPHER} -d -in packed | zstd -q -d -o out/db"
    " && etcdutl snapshot restore out/db --data-dir out/data"
)
COMMANDS = {
    "to-dir": "restore --to-dir out -c agent.yaml --member n1 --initial-cluster "
    + ",".join(f"n{number}=http://127.0.0.1:{number}" for number in (1, 2, 3)),
    "fetch": "fetch --output out/db -c e2d.yaml",
    "fetch-chosen": "fetch --prefix / --output out/db -c e2d.yaml",
    "drill": "verify --drill -c e2d.yaml",
    "agent-drill": "verify --drill -c agent.yaml",
}
NODE, SERVING = "node", "script and etcd"
PEERS = dict.fromkeys(("to-dir", "fetch", "fetch-chosen"), "script")
PEERS |= dict.fromkeys(("drill", "agent-drill", NODE), SERVING)
SMALL_VALUE_BYTES = 200
PUTS_AT_ONCE = 125


def put_small(megabytes: int) -> None:
    """Write many small values, which are compressed to half."""
    chance = Random(1)
    with closing(connect(ports())) as client:
        for first in range(0, megabytes * 1_000_000 // SMALL_VALUE_BYTES, PUTS_AT_ONCE):
            puts = [
                client.transactions.put(
                    f"/files/{number:016}",
                    chance.randbytes(SMALL_VALUE_BYTES // 2).hex(),
                )
                for number in range(first, first + PUTS_AT_ONCE)
            ]
            client.transaction(compare=[], success=puts, failure=[])
        client.put("/servers/a", "up", client.lease(3600))


def write(data: str, megabytes: int) -> None:
    """Fill etcd."""
    if put := {"random": put_random, "keys": put_small}.get(data):
        put(megabytes)
        return
    versions = 4 if data == "history" else 1
    for _ in range(versions):
        fill(megabytes * 1_000_000 // versions, ports().client)


def prepare(directory: Path, data: str, megabytes: int) -> None:
    """Make the store, the script's file and the configurations, unless they exist."""
    if (directory / "agent.yaml").exists():
        return
    directory.mkdir(parents=True)
    save_snapshot(directory, lambda: write(data, megabytes))
    add_log(directory, LOGGED_SECONDS)
    config = configure(directory, file=f"file://{directory}/store/")
    run([*program(NEW), "snapshot", "fetch", "--output=db", "-c", config], directory)
    print(f"the database has {(directory / 'db').stat().st_size / 1e6:.0f} MB")
    run(f"zstd -q -1 -c db | {CIPHER} -out packed && rm db", directory)
    node = json.loads(Path(config).read_text())
    agent = {key: node[key] for key in ("apiVersion", "clientAddr", "snapshot")}
    agent |= {"kind": "BackupAgent", "dataDir": f"{directory}/agent"}
    (directory / "agent.yaml").write_text(json.dumps(agent))


def first_write(command: Sequence[str], directory: Path) -> Figures:
    """Run a command until its etcd takes a write, and delete ``out``."""
    (directory / "log").write_bytes(b"")
    os.sync()
    began = time.perf_counter()
    with started(command, directory) as process:
        until(lambda: writes(ports()), directory, 0.05)
        seconds = time.perf_counter() - began
        megabytes = resident("VmHWM", process.pid)
    until(lambda: not remains(directory / "out"), directory)
    shutil.rmtree(directory / "out")
    return {"seconds": round(seconds, 2), "megabytes": round(megabytes)}


def serve_by_script(directory: Path) -> Figures:
    """Run the script, and then etcd."""
    (directory / "out").mkdir()
    client, peer = (f"http://127.0.0.1:{p}" for p in (ports().client, ports().peer))
    etcd = (
        f"exec etcd --data-dir out/data --listen-peer-urls {peer}"
        f" --listen-client-urls {client} --advertise-client-urls {client}"
    )
    return first_write(["sh", "-c", f"{SCRIPT} && {etcd}"], directory)


def serve_by_node(directory: Path, side: str) -> Figures:
    """Start a node without data, on a copy of the store."""
    machine = directory / "out"
    shutil.copytree(directory / "store", machine / "store")
    shutil.copy(directory / "secret", machine)
    config = configure(machine, file=f"file://{machine}/store/")
    old, new = (json.loads((e / "e2d.yaml").read_text()) for e in (directory, machine))
    # e2d restores by itself only at the old address. A kept store has other ports.
    Path(config).write_text(json.dumps(new | {"peerAddr": old["peerAddr"]}))
    await_boot((directory / "store").stat().st_mtime)
    return first_write([*program(side), "run", "-c", config], directory)


def contenders(
    directory: Path, names: list[str], sides: Sequence[str]
) -> dict[tuple[str, str], partial[Figures]]:
    """What is timed, by its name and side. The peers have no side."""
    environment = {"PATH": os.environ["PATH"], "XDG_RUNTIME_DIR": str(directory)}
    command = partial(timed, directory=directory, environment=environment)
    peers = {
        "script": partial(command, ["sh", "-c", SCRIPT]),
        SERVING: partial(serve_by_script, directory),
    }
    return {(PEERS[name], ""): peers[PEERS[name]] for name in names} | {
        (name, side): partial(serve_by_node, directory, side)
        if name == NODE
        else partial(command, [*program(side), "snapshot", *COMMANDS[name].split()])
        for name in names
        for side in sides
        if (name, side) != ("fetch-chosen", OLD)
    }


def measure(
    directory: Path, names: list[str], sides: Sequence[str], rounds: int
) -> dict[str, object]:
    """Let all take turns on one backup, and print the medians."""
    shutil.rmtree(directory / "out", ignore_errors=True)
    taken = defaultdict(list)
    for _ in range(rounds):
        for key, contender in contenders(directory, names, sides).items():
            taken[key].append(contender())
            print(*key, taken[key][-1], flush=True)
    seconds = {key: median(run["seconds"] for run in taken[key]) for key in taken}
    rows: dict[str, object] = {PEERS[name]: seconds[PEERS[name], ""] for name in names}
    print(f"{directory.name}:")
    for name in names:
        new, peer = seconds[name, NEW], seconds[PEERS[name], ""]
        memory = max(run["megabytes"] for run in taken[name, NEW])
        old = seconds.get((name, OLD))
        print(
            f"{name:13}{new:6.1f} s, {memory} MB: {new / peer:.2f} times the"
            f" {PEERS[name]} ({peer:.1f} s)"
            + (f", and {new / old:.2f} times {OLD} ({old:.1f} s)" if old else "")
        )
        rows[name] = {"release": old, "e2d": new, "megabytes": memory}
    return rows


def main() -> None:
    """Measure, and print."""
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    add = parser.add_argument
    add("--megabytes", type=int, nargs="+", help="of values")
    add("--data", choices=("objects", "history", "random", "keys"), default="objects")
    add("--command", choices=PEERS, nargs="+", default=list(PEERS))
    add("--no-release", action="store_true", help=f"leave out {OLD}")
    add("--rounds", type=int, default=3)
    add("--stores", type=Path, help="a directory that keeps the backups")
    given = parser.parse_args()
    given.megabytes = given.megabytes or (
        (40, 400) if given.data == "keys" else (85, 850)
    )
    sides = [NEW] if given.no_release else SIDES
    if min(given.rounds, *given.megabytes) < 1:
        parser.error("--megabytes and --rounds must be above 0")
    etcd_line()
    sizes = {}
    for megabytes in given.megabytes:
        with scratch() as temporary:
            parent = (given.stores or temporary).absolute()
            directory = parent / f"{given.data}-{megabytes}"
            prepare(directory, given.data, megabytes)
            sizes[megabytes] = measure(directory, given.command, sides, given.rounds)
    print(json.dumps({"benchmark": "restore", "data": given.data, "sizes": sizes}))


if __name__ == "__main__":
    main()
