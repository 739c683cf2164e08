"""
How much later a cluster of three serves when e2d founds it, than one of static flags.

From the exec of three ``e2d run`` (interpreter start included) on empty directories,
until each node is ready and lists three voters; beside it from the exec of three bare
etcds, with the very flags that e2d gave to its own, until each is healthy and lists
three voters. The two take turns, and are asked equally often. Aim: bare etcd plus one
second or less. The floor is that of ``start.py``, for each of the three.

Then a hundred clusters are formed with e2d in a row. One that has not come to be
within a minute, or whose nodes serve more than one cluster, makes it fail; what its
nodes said is printed.

``python benchmarks/cluster.py [--rounds 5] [--formations 100]``. The last line is JSON.
"""

from __future__ import annotations

import argparse
import contextlib
import http.client
import json
import os
import shutil
import signal
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from math import ceil
from pathlib import Path
from statistics import median
from typing import Any

from attrs import frozen
from start import FLOOR, command_line, remains, scratch, started

ROUNDS = 5
FORMATIONS = 100
SIZE = 3
AIM_SECONDS = 1.0
PATIENCE = 60.0
POLL = 0.02
KEY = "AAECAwQFBgcICQoLDA0ODw=="


class Unformed(Exception):
    """There was no cluster in time; says what each node said last."""


@frozen(kw_only=True)
class Ports:
    """Where a node is, on loopback."""

    client: int
    peer: int
    gossip: int
    api: int


NODES = tuple(
    Ports(client=base, peer=base + 1, gossip=base + 2, api=base + 3)
    for base in (27811, 27821, 27831)
)


def ask(port: int, path: str, body: str | None = None) -> tuple[int, dict[str, Any]]:
    """
    One request, a POST if it has a body.

    :return: status 0 while nobody answers; the answer, which is JSON.
    """
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=5)
    try:
        connection.request("GET" if body is None else "POST", path, body)
        response = connection.getresponse()
        return response.status, json.loads(response.read())
    except (OSError, ValueError, http.client.HTTPException):
        return 0, {}
    finally:
        connection.close()


def until_all(served: Callable[[Ports], bool], began: float) -> float:
    """
    Ask each node in turn, until it was served by each.

    :return: seconds since ``began``.
    :raises Unformed: a minute has passed.
    """
    for node in NODES:
        while not served(node):
            if time.perf_counter() - began > PATIENCE:
                raise Unformed(f"{node} did not serve in {PATIENCE:.0f} s")
            time.sleep(POLL)
    return time.perf_counter() - began


# -- e2d -----------------------------------------------------------------------


def served_by_e2d(node: Ports, size: int = SIZE) -> bool:
    """Whether it is ready, and lists as many voters as there should be."""
    if ask(node.api, "/readyz")[0] != http.HTTPStatus.OK:
        return False
    _, status = ask(node.api, "/status")
    members = (status["cluster"]["members"] if status else None) or ()
    voters = [each for each in members if each["started"] and each["role"] == "voter"]
    return len(voters) == size


def configurations(directory: Path) -> list[Path]:
    """The file of each node; each knows the next."""
    if shutil.which("etcd") is None:
        raise SystemExit("there is no etcd on PATH: make bench finds one")
    paths = []
    for number, node in enumerate(NODES):
        known = NODES[(number + 1) % SIZE].gossip
        path = directory / f"n{number}.yaml"
        path.write_text(
            "apiVersion: e2d.crit.sh/v1beta1\n"
            f"overrideName: n{number}\n"
            f"requiredClusterSize: {SIZE}\n"
            f"dataDir: {directory}/n{number}\n"
            f"clientAddr: 127.0.0.1:{node.client}\n"
            f"peerAddr: 127.0.0.1:{node.peer}\n"
            f"gossipAddr: 127.0.0.1:{node.gossip}\n"
            f"gossip: {{keys: [{KEY}]}}\n"
            f"discovery: {{initialPeers: ['127.0.0.1:{known}']}}\n"
            f"api: {{addr: '127.0.0.1:{node.api}'}}\n"
        )
        paths.append(path)
    return paths


def measure_e2d() -> tuple[float, list[list[str]]]:
    """
    Form a cluster with e2d.

    :return: seconds until it served everywhere, and the command lines of its etcds, in
        which the directory is ``{}``.
    :raises Unformed: it did not.
    """
    with scratch() as directory:
        commands = [
            [sys.executable, "-m", "e2d", "run", "-c", str(path)]
            for path in configurations(directory)
        ]
        with all_started(commands, directory) as began:
            try:
                seconds = until_all(served_by_e2d, began)
                is_one_cluster()
            except Unformed as error:
                told = "; ".join([str(error), *map(said, NODES)])
                raise Unformed(told) from error
            etcds = [etcd_of(directory / f"n{number}") for number in range(SIZE)]
    return seconds, [[w.replace(str(directory), "{}") for w in etcd] for etcd in etcds]


def is_one_cluster(nodes: Sequence[Ports] = NODES) -> None:
    """
    Whether all nodes serve the same one.

    :raises Unformed: they do not.
    """
    answers = [ask(node.client, "/v3/cluster/member/list", "{}")[1] for node in nodes]
    if len({each["header"]["cluster_id"] for each in answers}) > 1:
        raise Unformed("there is more than one cluster")


def said(node: Ports) -> str:
    """What a node wants next, and what it serves."""
    _, status = ask(node.api, "/status")
    if not status:
        return f"{node}: no answer"
    plan, member = status["plan"], status["cluster"]["member"]
    cluster = member["cluster_id"] if member is not None else None
    return f"{plan['kind']} {plan['code']} {plan['reason']} (cluster {cluster})"


def etcd_of(data_directory: Path) -> list[str]:
    """The command line of the etcd that runs on a directory."""
    (words,) = (
        words
        for words in map(command_line, remains(data_directory))
        if f"--data-dir={data_directory}" in words
    )
    return words


# -- bare etcd -----------------------------------------------------------------


def served_by_etcd(node: Ports, size: int = SIZE) -> bool:
    """Whether it is healthy, and lists as many voters as there should be."""
    code, health = ask(node.client, "/health")
    if code != http.HTTPStatus.OK or health.get("health") != "true":
        return False
    _, answer = ask(node.client, "/v3/cluster/member/list", "{}")
    members = answer.get("members", ())
    voters = [each for each in members if "name" in each and not each.get("isLearner")]
    return len(voters) == size


def measure_bare(commands: Sequence[Sequence[str]]) -> float:
    """Form a cluster of bare etcds: seconds until it served everywhere."""
    with scratch() as directory:
        words = [[w.replace("{}", str(directory)) for w in each] for each in commands]
        for number in range(SIZE):
            (directory / f"n{number}" / "e2d").mkdir(parents=True, mode=0o700)
        with all_started(words, directory) as began:
            return until_all(served_by_etcd, began)


@contextlib.contextmanager
def all_started(commands: Sequence[Sequence[str]], directory: Path) -> Iterator[float]:
    """
    Processes that are ended afterwards; together, for one alone takes its time.

    What is compiled once is kept, as on any machine: etcd was compiled before, too.

    :return: when the first was about to be executed.
    """
    with contextlib.ExitStack() as stack:
        began = time.perf_counter()
        kept = {k: v for k, v in os.environ.items() if k != "PYTHONDONTWRITEBYTECODE"}
        processes = [
            stack.enter_context(started(command, directory, kept))
            for command in commands
        ]
        try:
            yield began
        finally:
            for each in processes:
                each.kill()
            end_all(directory)


def end_all(directory: Path) -> None:
    """Kill what still runs on a directory, and wait until the ports are free again."""
    while pids := remains(directory):
        for pid in pids:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        time.sleep(POLL)


# -- results -------------------------------------------------------------------


def compare(rounds: int) -> dict[str, object]:
    """Both sides in turn."""
    _, commands = measure_e2d()  # once before it counts: nothing is cold then
    print(f"{Path(commands[0][0])}: {rounds} clusters of {SIZE} each, taking turns")
    ours, bare, floor = [], [], []
    for _ in range(rounds):
        bare.append(measure_bare(commands))
        floor.append(measure_bare([[*FLOOR, *each] for each in commands]))
        ours.append(measure_e2d()[0])
    extra, ratio = median(ours) - median(bare), median(ours) / median(bare)
    least, met = median(floor) - median(bare), extra <= AIM_SECONDS
    print(f"bare etcd: median {median(bare):.2f} s ({_spread(bare)})")
    print(f"e2d run:   median {median(ours):.2f} s ({_spread(ours)})")
    print(f"e2d adds {extra:.2f} s, {ratio:.2f} times bare etcd")
    print(f"floor: its libraries alone add {least:.2f} s")
    print(f"aim: {AIM_SECONDS:.1f} s or less: {'met' if met else 'MISSED'}")
    return {
        "bare_seconds": round(median(bare), 2),
        "e2d_seconds": round(median(ours), 2),
        "extra_seconds": round(extra, 2),
        "floor_extra_seconds": round(least, 2),
        "ratio": round(ratio, 2),
        "aim_met": met,
    }


def form(count: int) -> dict[str, object]:
    """One cluster after the other."""
    formed: list[float] = []
    for number in range(1, count + 1):
        try:
            formed.append(measure_e2d()[0])
        except Unformed as error:
            print(f"cluster {number} was not formed: {error}", flush=True)
    print(f"{len(formed)} of {count} clusters were formed")
    if len(formed) < count:
        raise Unformed(f"{count - len(formed)} of {count} were not")
    late = sorted(formed)[ceil(0.95 * len(formed)) - 1]
    print(f"median {median(formed):.2f} s, 95 % {late:.2f} s ({_spread(formed)})")
    return {
        "formations": count,
        "median_seconds": round(median(formed), 2),
        "late_seconds": round(late, 2),
    }


def _spread(seconds: Sequence[float]) -> str:
    return f"{min(seconds):.2f} to {max(seconds):.2f}"


def main() -> None:
    """Measure, and print."""
    parser = argparse.ArgumentParser(description="How soon a cluster serves.")
    parser.add_argument("--rounds", type=int, default=ROUNDS, help="of both sides")
    parser.add_argument(
        "--formations", type=int, default=FORMATIONS, help="of e2d alone, in a row"
    )
    given = parser.parse_args()
    try:
        result = compare(given.rounds) if given.rounds else {}
        result.update(form(given.formations) if given.formations else {})
    except Unformed as error:
        raise SystemExit(f"a cluster was not formed: {error}") from error
    print(json.dumps({"benchmark": "cluster", **result}))


if __name__ == "__main__":
    main()
