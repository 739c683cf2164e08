"""
How long the recoveries take that have to wait, with the default intervals.

From the exec of the new daemons until the restorer has served a write:

``single``
    One node on an empty disk, at the old address.
``moved``
    Three nodes at new addresses. Discovery says that the old instances are gone.
``survivor``
    Two of three nodes are killed, and start again on empty disks, with
    ``recovery.mode: survivor``. Another node survives in each round.

The new daemons start 30 s or more after the loss, as on machines that have to boot.
The backup and the script of ``etcdutl`` beside it are those of ``recovery.py``.

Aims: 40 s with 100 MB and 45 s with 1 GB; for ``survivor``, 20 s with 100 MB.

``python benchmarks/outages.py [--case single moved survivor] [--megabytes 100 1000]
[--rounds 3]``. The last line is JSON.
"""

from __future__ import annotations

import argparse
import json
import re
import shutil
from collections.abc import Callable
from functools import partial
from itertools import product
from pathlib import Path
from statistics import median

from cluster import NODES, all_started, end_all, served_by_e2d
from recovery import (
    FIRST_WRITE,
    MEGABYTES,
    ROUNDS,
    LostCluster,
    await_boot,
    daemons,
    lose_cluster,
    now,
    restore_by_hand,
    restorer_writes,
    until,
    until_all_vote,
)
from start import scratch

AIMS = {
    "single": {100: 40, 1000: 45},
    "moved": {100: 40, 1000: 45},
    "survivor": {100: 20},
}
OLD_HOST, NEW_HOST = "127.0.0.2", "127.0.0.1"


def edit(command: list[str], pattern: str, replacement: str) -> None:
    """Change the configuration of a daemon."""
    path = Path(command[-1])
    path.write_text(re.sub(pattern, replacement, path.read_text()))


def single(machines: Path) -> list[list[str]]:
    """Configure one node."""
    command = daemons(machines)[0]
    edit(command, r"(requiredClusterSize|discovery): .*\n", "")
    return [command]


def fleet(host: str, machines: Path) -> list[list[str]]:
    """Configure three instances with this address. The earlier ones are gone."""
    commands = daemons(machines)
    for own, command in zip(NODES, commands, strict=True):
        instances = (
            {
                "address": f"{where}:{node.gossip}",
                "id": f"i-{where}-{node.gossip}",
                "state": "running" if where == host else "gone",
                "self": (where, node) == (host, own),
            }
            for where, node in product({OLD_HOST, host}, NODES)
        )
        answer = Path(command[-1]).with_suffix(".json")
        answer.write_text("\n".join(map(json.dumps, instances)))
        edit(command, "initialPeers: .*]", f"type: exec, command: [cat, {answer}]")
        edit(command, r"(peerAddr|gossipAddr): [\d.]+", rf"\1: {host}")
    return commands


def first_write(lost: LostCluster, commands: list[list[str]]) -> float:
    """Start daemons, and return the seconds until the cluster takes a write."""
    began = now()
    with all_started(commands, lost.machines):
        written = until(partial(restorer_writes, lost.machines), lost.machines)
        until_all_vote(served_by_e2d, lost.machines, len(lost.etcds))
        lost.check()
    return written - began


def is_backed_up(machines: Path) -> bool:
    """Whether the restored cluster's heartbeat has all voters and its change log."""
    paths = machines.glob("store/*/000002-*/head.json")
    beats = (json.loads(each.read_text()) for each in paths)
    return any(e.get("logged") and len(e["voters"]) == len(NODES) for e in beats)


def replace_majority(lost: LostCluster, survivor: int) -> float:
    """Bring the cluster back, and time the recovery from one of its members."""
    machines, commands = lost.machines, daemons(lost.machines)
    for command in commands:
        edit(command, "recovery: {", "recovery: {mode: survivor, ")
    with all_started(commands, machines):
        until_all_vote(served_by_e2d, machines)
        until(partial(is_backed_up, machines), machines, 0.2)
        del commands[survivor]
        for command in commands:
            data = Path(command[-1]).with_suffix("")
            end_all(data)
            shutil.rmtree(data)
        await_boot(now())
        (machines / "log").write_text("")
        return first_write(lost, commands)


CONFIGURE: dict[str, tuple[Callable[[Path], list[list[str]]], ...]] = {
    "single": (single, single),
    "moved": (partial(fleet, OLD_HOST), partial(fleet, NEW_HOST)),
    "survivor": (daemons, daemons),
}
"""The old nodes and the new ones."""


def measure(case: str, megabytes: int, rounds: int, logs: Path | None) -> object:
    """Let the script and e2d take turns on one backup."""
    old, new = CONFIGURE[case]
    by_hand, by_e2d = [], []
    with scratch() as directory:
        lost = lose_cluster(directory, megabytes, old)
        for number in range(rounds):
            by_hand.append(restore_by_hand(lost)[FIRST_WRITE])
            lost.replace_machines()
            if case == "survivor":
                by_e2d.append(replace_majority(lost, number % len(NODES)))
            else:
                by_e2d.append(first_write(lost, new(lost.machines)))
            if logs is not None:
                name = f"{megabytes}-{case}-{number}.log"
                shutil.copy(lost.machines / "log", logs / name)
    seconds, script, aim = median(by_e2d), median(by_hand), AIMS[case].get(megabytes)
    print(
        f"{case}, {megabytes} MB: {seconds:.1f} s ({min(by_e2d):.1f} to"
        f" {max(by_e2d):.1f}; aim: {aim}), {seconds / script:.1f} times the script's"
        f" {script:.1f} s",
        flush=True,
    )
    return {
        "case": case,
        "megabytes": megabytes,
        "seconds": round(seconds, 2),
        "ratio": round(seconds / script, 2),
        "aim_met": aim and seconds <= aim,
    }


def main() -> None:
    """Measure, and print."""
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--case", nargs="+", choices=AIMS, default=list(AIMS))
    parser.add_argument("--megabytes", type=int, nargs="+", help="those with an aim")
    parser.add_argument("--rounds", type=int, default=ROUNDS, help="of each")
    parser.add_argument("--logs", type=Path, help="a directory for the daemons' logs")
    given = parser.parse_args()
    if min(given.rounds, *(given.megabytes or MEGABYTES)) < 1:
        parser.error("--megabytes and --rounds must be above 0")
    if given.logs is not None and not given.logs.is_dir():
        parser.error(f"--logs: {given.logs} is no directory")
    cases = [
        measure(case, megabytes, given.rounds, given.logs)
        for case in given.case
        for megabytes in given.megabytes or AIMS[case]
    ]
    print(json.dumps({"benchmark": "outages", "cases": cases}))


if __name__ == "__main__":
    main()
