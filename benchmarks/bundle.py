"""
The tarball of ``make dist`` beside the same e2d and libraries from pip.

The two take turns, with the same etcd: ``e2d run`` until the first put on an empty
directory, and then ``e2d status``. pip's side has ``$PYTHON``, or else this Python.
Aim: the tarball is no slower.

Also the time from the file to the first put, by install.sh. Aim: 60 s or less.

It builds the tarball first; ``E2D_DIST=build`` takes that of an earlier ``make dist``.

``python benchmarks/bundle.py [ROUNDS]``. The last line is JSON.
"""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from statistics import median

from commands import processor_seconds, socket_when_ready
from start import argument, configuration, first_put, scratch, started

ROOT = Path(__file__).resolve().parent.parent
ARCH = "arm64" if os.uname().machine == "aarch64" else "amd64"
ROUNDS = 15
CALLS = 5
"""Of ``e2d status`` in a round."""

AIM_SECONDS = 60.0


def run(*command: str | Path) -> None:
    """Run a command that must succeed."""
    if subprocess.run(command, stdout=subprocess.DEVNULL, check=False).returncode:
        raise SystemExit(f"{' '.join(map(str, command))} failed")


def build_tarball(work: Path) -> Path:
    """The tarball, with install.sh beside it."""
    if given := os.environ.get("E2D_DIST"):
        work = ROOT / given
    else:
        options = (f"--arch={ARCH}", "--only=tarball", f"--dest={work}")
        run(sys.executable, ROOT / "scripts/build-dist", *options)
    for tarball in work.glob(f"dist/e2d-*-linux-{ARCH}.tar.gz"):
        return tarball
    raise SystemExit(f"{work}/dist has no tarball: run make dist")


def install_with_pip(work: Path) -> Path:
    """The ``e2d`` of a new virtual environment."""
    source, venv = work / "source", work / "venv"
    for name in ("e2d", "twisted"):
        shutil.copytree(ROOT / name, source / name)
    for name in ("setup.cfg", "pyproject.toml", "README.md", "LICENSE"):
        shutil.copy(ROOT / name, source)
    python = os.environ.get("PYTHON", sys.executable)
    run("env", f"PYTHON={python}", ROOT / "scripts/make-venv", venv)
    pip = (venv / "bin/python", "-m", "pip", "install", "--compile")
    run(*pip, "-c", ROOT / "tests/constraints.txt", source)
    return venv / "bin/e2d"


def measure(e2d: Path) -> Iterator[tuple[str, float]]:
    """Start a node and ask for its status: names and seconds."""
    with scratch() as directory:
        config = configuration(directory)
        began = time.perf_counter()
        with started([str(e2d), "run", "-c", str(config)], directory) as daemon:
            yield "start", first_put(began)
            socket_when_ready(config)
            # Nanoseconds: see Documentation/scheduler/sched-stats.rst of Linux.
            used = Path(f"/proc/{daemon.pid}/schedstat").read_text().split()[0]
            yield "ready, processor", int(used) / 1e9
            for _ in range(CALLS):
                began = time.perf_counter()
                seconds = processor_seconds([str(e2d), "status", "-c", str(config)])
                yield "status", time.perf_counter() - began
                yield "status, processor", seconds


def report(results: dict[str, dict[str, list[float]]], serving: float) -> None:
    """Print the medians of each measure and side."""
    ratios = {}
    for name, sides in results.items():
        ours, peer = median(sides["tarball"]), median(sides["pip"])
        ratios[name] = round(ours / peer, 2)
        print(f"{name:18} {ours:.3f} s beside {peer:.3f} s: {ratios[name]:.2f} times")
    print(f"from the file to a serving node: {serving:.1f} s")
    met = max(ratios["start"], ratios["status"]) <= 1 and serving <= AIM_SECONDS
    print(f"aim: no slower, and {AIM_SECONDS:.0f} s: {'met' if met else 'MISSED'}")
    result = {"ratios": ratios, "serving_seconds": round(serving, 1), "aim_met": met}
    print(json.dumps({"benchmark": "bundle", **result}))


def main() -> None:
    """Measure, and print."""
    rounds = argument(__doc__, "rounds", ROUNDS, "of both sides")
    results: dict[str, dict[str, list[float]]] = {}
    with scratch() as work:
        tarball, prefix = build_tarball(work), work / "prefix"
        sides = {"pip": install_with_pip(work), "tarball": prefix / "bin/e2d"}
        # install.sh would wait for the files above to reach the disk.
        os.sync()
        began = time.perf_counter()
        run("sh", tarball.with_name("install.sh"), "--prefix", prefix, tarball)
        installing = time.perf_counter() - began
        etcds = (prefix / "current/bin/etcdctl").resolve().parent
        os.environ["PATH"] = f"{etcds}:{os.environ['PATH']}"
        os.environ["XDG_RUNTIME_DIR"] = str(work)
        serving = installing + dict(measure(sides["tarball"]))["start"]
        for side in list(sides) * rounds:
            for name, seconds in measure(sides[side]):
                results.setdefault(name, {}).setdefault(side, []).append(seconds)
    report(results, serving)


if __name__ == "__main__":
    main()
