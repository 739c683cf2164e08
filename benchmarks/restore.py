"""
How long the commands take that restore a backup, beside a script and release 1.3.0.

The backup is in a directory, compressed and encrypted: a snapshot, and a change log of
210 later writes. The script has the same state in one file. It runs ``openssl enc -d |
zstd -d``, and then ``etcdutl snapshot restore``. All take turns. The default sizes
give databases of 100 MB and 1 GB.

The data is one of these:

objects
    Values of 8 kB that compress as those of Kubernetes do.
history
    The same, but each key was written four times, so that compacting pays.
random
    Values of 100 kB that do not compress.

``footprint.py --part recovery`` measures the daemon's restore. The last line is JSON.
"""

from __future__ import annotations

import argparse
import json
import os
import shutil
import sys
from collections import defaultdict
from pathlib import Path
from statistics import median

sys.path.insert(1, str(Path(__file__).parent.parent))

from remote_store import add_log, configure, ports, put_random, save_snapshot, timed
from sides.nodes import NEW, OLD, SIDES, etcd_line, program
from snapshot import fill, run
from start import scratch

LOGGED_SECONDS = 7
CIPHER = "openssl enc -aes-256-ctr -pbkdf2 -pass file:secret"
SCRIPT = (
    f"{CIPHER} -d -in packed | zstd -q -d -o out/db"
    " && etcdutl snapshot restore out/db --data-dir out/data"
)
COMMANDS = {
    "to-dir": "restore --to-dir out --initial-cluster n=http://127.0.0.1:1"
    " -c agent.yaml",
    "fetch": "fetch --output out/db -c e2d.yaml",
    "drill": "verify --drill -c e2d.yaml",
    "agent-drill": "verify --drill -c agent.yaml",
}


def write(data: str, megabytes: int) -> None:
    """Fill etcd."""
    if data == "random":
        put_random(megabytes)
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


def measure(directory: Path, names: list[str], rounds: int) -> dict[str, object]:
    """Let all take turns on one backup, and print the medians."""
    environment = {"PATH": os.environ["PATH"], "XDG_RUNTIME_DIR": str(directory)}
    shutil.rmtree(directory / "out", ignore_errors=True)
    commands = {("script", ""): ["sh", "-c", SCRIPT]} | {
        (name, side): [*program(side), "snapshot", *COMMANDS[name].split()]
        for name in names
        for side in SIDES
    }
    taken = defaultdict(list)
    for _ in range(rounds):
        for key, command in commands.items():
            figures = timed(command, directory, environment)
            print(*key, figures, flush=True)
            taken[key].append(figures["seconds"])
    script = median(taken["script", ""])
    print(f"{directory.name}: the script takes {script:.1f} s")
    rows: dict[str, object] = {"script": script}
    for name in names:
        old, new = median(taken[name, OLD]), median(taken[name, NEW])
        print(
            f"{name:12}{new:6.1f} s: {new / script:.2f} times the script, and"
            f" {new / old:.2f} times {OLD} ({old:.1f} s)"
        )
        rows[name] = {"release": old, "e2d": new}
    return rows


def main() -> None:
    """Measure, and print."""
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    add = parser.add_argument
    add("--megabytes", type=int, nargs="+", default=(85, 850), help="of values")
    add("--data", choices=("objects", "history", "random"), default="objects")
    add("--command", choices=COMMANDS, nargs="+", default=list(COMMANDS))
    add("--rounds", type=int, default=3)
    add("--stores", type=Path, help="a directory that keeps the backups")
    given = parser.parse_args()
    if min(given.rounds, *given.megabytes) < 1:
        parser.error("--megabytes and --rounds must be above 0")
    etcd_line()
    sizes = {}
    for megabytes in given.megabytes:
        with scratch() as temporary:
            parent = (given.stores or temporary).absolute()
            directory = parent / f"{given.data}-{megabytes}"
            prepare(directory, given.data, megabytes)
            sizes[megabytes] = measure(directory, given.command, given.rounds)
    print(json.dumps({"benchmark": "restore", "data": given.data, "sizes": sizes}))


if __name__ == "__main__":
    main()
