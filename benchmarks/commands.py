"""
The processor time of the commands that ask a running daemon one question.

``e2d status``, ``endpoints`` and ``why`` take turns with an interpreter that only
imports click, yaml and attrs. Aim: 3 times its processor time or less, in each round.

Each command finds the daemon by ``--socket`` (which ``endpoints`` lacks), by a small
file, and by a full one with TLS, discovery and backups in S3. The daemon is one
node that was started on the small file; the commands read the full one in its place.

``python benchmarks/commands.py [ROUNDS]``. The last line is JSON.
"""

from __future__ import annotations

import json
import resource
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from pathlib import Path
from statistics import median

from start import PATIENCE, argument, configuration, scratch, started

ROUNDS = 3
CALLS = 7
"""Of each command in a round."""

AIM_RATIO = 3.0
E2D = (sys.executable, "-m", "e2d")
PEER = (sys.executable, "-c", "import click, yaml, attrs")

FULL = """\
requiredClusterSize: 3
gossipAddr: 127.0.0.1:27804
caCert: pki/ca.crt
caKey: pki/ca.key
discovery:
  type: file
  file: peers.txt
  initialPeers: ['127.0.0.2:27804', '127.0.0.3:27804']
snapshot:
  file: s3://backups/production/
  s3: {endpoint: 'https://127.0.0.1:27805', region: eu-west-1}
  interval: 10m
  compression: true
  encryption: true
"""
"""What the full file has beyond the small one."""


def processor_seconds(command: Sequence[str]) -> float:
    """Run a command, which must succeed without a warning."""
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    ended = subprocess.run(command, capture_output=True, text=True, check=False)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    if ended.returncode or ended.stderr:
        raise SystemExit(f"{' '.join(command)}: {ended.stderr}")
    return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


def socket_when_ready(config: Path) -> str:
    """Wait until the daemon has its member list."""
    deadline = time.perf_counter() + PATIENCE
    while time.perf_counter() < deadline:
        command = [*E2D, "status", "--json", "-c", str(config)]
        ended = subprocess.run(command, capture_output=True, check=False)
        if ended.returncode == 0 and (status := json.loads(ended.stdout))["ready"]:
            return str(status["node"]["socket"])
    raise SystemExit(f"the daemon was not ready within {PATIENCE:.0f} s")


def measure(option: str, path: str) -> Iterator[tuple[str, float, float]]:
    """Each command that has the option, its median seconds, and those of the peer."""
    for name in ("status", "why", *(["endpoints"] if option == "-c" else [])):
        for words in ([name], [name, "--json"]):
            ours, peer = [], []
            for _ in range(CALLS):
                ours.append(processor_seconds([*E2D, *words, option, path]))
                peer.append(processor_seconds(PEER))
            yield " ".join(words), median(ours), median(peer)


def main() -> None:
    """Measure, and print."""
    rounds = argument(__doc__, "rounds", ROUNDS, f"of {CALLS} calls of each command")
    results: dict[str, list[tuple[float, float]]] = {}
    with scratch() as directory:
        config = configuration(directory)
        small = config.read_text()
        with started([*E2D, "run", "-c", str(config)], directory):
            ways = [
                ("--socket", "--socket", socket_when_ready(config), small),
                ("-c SMALL", "-c", str(config), small),
                ("-c FULL", "-c", str(config), small + FULL),
            ]
            for way, option, path, text in ways * rounds:
                config.write_text(text)
                for name, ours, peer in measure(option, path):
                    results.setdefault(f"{name} {way}", []).append((ours, peer))
    report(results)


def report(results: dict[str, list[tuple[float, float]]]) -> None:
    """Print the seconds of each command and of the peer, which are given by round."""
    ratios = {}
    for name, rounds in results.items():
        ratios[name] = [round(ours / peer, 2) for ours, peer in rounds]
        ours, peer = map(median, zip(*rounds, strict=True))
        times = ", ".join(f"{each:.2f}" for each in ratios[name])
        print(f"{name:26} {ours:.3f} s beside {peer:.3f} s: {times} times")
    met = max(map(max, ratios.values())) <= AIM_RATIO
    print(f"aim: {AIM_RATIO:.0f} times or less: {'met' if met else 'MISSED'}")
    print(json.dumps({"benchmark": "commands", "ratios": ratios, "aim_met": met}))


if __name__ == "__main__":
    main()
