"""
What it costs to write backups, beside earlier releases that run at the same time.

All intervals are the defaults. S3 is SeaweedFS: run ``scripts/fetch-seaweedfs`` first.

requests
    The requests to S3 of three idle daemons. Aim: half of those of 1.1.0.
agent
    The processor time of an agent with S3 and a passphrase, at 30 writes a second.
    Aim: half of that of 1.1.0.
daemon
    The processor time of a daemon with a directory, at 800 writes a second. Aim: less
    than that of 1.0.0.

The parts run at the same time. The last line is JSON.
"""

from __future__ import annotations

import argparse
import json
import shutil
import sys
import time
from collections import Counter
from collections.abc import Callable
from contextlib import ExitStack, closing
from pathlib import Path

from agent import await_backups, put
from attrs import frozen
from continuous import WRITERS, Figures, judge
from idle import usage
from maintenance import LOAD, ROOT, run
from start import started

sys.path.append(str(Path(__file__).parent.parent))

from tests.harness.agents import Agent
from tests.harness.clusters import KEY, Cluster
from tests.harness.daemon import Daemon
from tests.harness.etcds import EtcdLine, Etcds
from tests.harness.releases import install
from tests.harness.s3_proxy import FaultyProxy
from tests.harness.s3_server import CREDENTIALS, s3_missing, shared_s3

COMMITS = {"1.0.0": "5d52910", "1.1.0": "254e059"}

SETTLING_SECONDS = 130.0
"""By then a busy log is merged each minute, and an idle one is left alone."""

NO_DRILL = {"drill": {"delay": "1h"}}

Meter = Callable[[], Counter[str]]
"""Returns what was used so far, by kind."""


def etcd_line() -> EtcdLine:
    """The etcd on PATH."""
    if (binary := shutil.which("etcd")) is None:
        raise SystemExit("there is no etcd on PATH: make bench finds one")
    return EtcdLine("on PATH", Path(binary).parent)


def start(stack: ExitStack, node: Daemon, commit: str | None) -> None:
    """Run a release on a node; None for this e2d."""
    stack.callback(node.close)
    node.configure(api={**node.keys["api"], "socket": str(node.root / "api.sock")})
    install(node, commit)
    node.start(env=CREDENTIALS)


def in_bucket(endpoint: str) -> dict[str, object]:
    """The section ``snapshot`` for a new bucket."""
    server = shared_s3()
    options = {**server.keys(), "endpoint": endpoint}
    return {"file": f"s3://{server.bucket()}/prod/", "s3": options, **NO_DRILL}


def idle_cluster(stack: ExitStack, commit: str | None) -> Meter:
    """The part ``requests``."""
    proxy = FaultyProxy.to(shared_s3().endpoint)
    stack.callback(proxy.stop)
    cluster = Cluster(
        etcd_line(),
        healthCheckInterval=None,
        evictAfter=None,
        gossip={"keys": [KEY]},
        snapshot=in_bucket(proxy.endpoint),
    )
    nodes = cluster.prepare(3)
    for node in nodes:
        start(stack, node, commit)
    for node in nodes:
        await_backups(node.api, "newest", "revision", 1)
    return lambda: Counter(proxy.seen)


def under_load(stack: ExitStack, node: Daemon, rate: int) -> Meter:
    """Write to a node's etcd. At the end, its log must have kept up."""
    await_backups(node.api, "changes", "revision", 1)
    command = [LOAD, WRITERS, f"-rate={rate}", node.endpoint]
    stack.enter_context(started(command, node.root))
    stack.callback(
        lambda: await_backups(node.api, "changes", "revision", put(node.client))
    )
    return lambda: Counter(processor=round(1000 * usage(node.running.pid).seconds))


def busy_agent(stack: ExitStack, commit: str | None) -> Meter:
    """The part ``agent``."""
    etcds = stack.enter_context(closing(Etcds(etcd_line())))
    etcds.found(1)
    passphrase = etcds.directory / "passphrase"
    passphrase.write_text("correct horse battery staple\n")
    snapshot = in_bucket(shared_s3().endpoint)
    snapshot |= {"encryption": True, "passphraseFile": str(passphrase)}
    agent = Agent(etcds, etcds.nodes[0], snapshot=snapshot)
    start(stack, agent, commit)
    return under_load(stack, agent, 30)


def busy_daemon(stack: ExitStack, commit: str | None) -> Meter:
    """The part ``daemon``."""
    daemon = Daemon(etcd_line())
    (daemon.root / "store").mkdir()
    daemon.configure(snapshot={"file": f"file://{daemon.root}/store/", **NO_DRILL})
    start(stack, daemon, commit)
    return under_load(stack, daemon, 800)


@frozen
class Part:
    """
    One comparison with a release.

    :param aim: the highest ratio to that release.
    :param factor: turns what the meter counts in a second into the unit.
    """

    begin: Callable[[ExitStack, str | None], Meter]
    release: str
    aim: float
    unit: str
    factor: float


PARTS = {
    "requests": Part(idle_cluster, "1.1.0", 0.5, "an hour", 3600),
    "agent": Part(busy_agent, "1.1.0", 0.5, "% of one core", 0.1),
    "daemon": Part(busy_daemon, "1.0.0", 1.0, "% of one core", 0.1),
}


def report(name: str, ours: Counter[str], old: Counter[str], seconds: float) -> Figures:
    """Print what this e2d and the release have used in a part."""
    part = PARTS[name]
    scale = part.factor / seconds
    for who, used in (("this e2d", ours), (part.release, old)):
        kinds = ", ".join(f"{kind} {scale * used[kind]:.4g}" for kind in sorted(used))
        print(f"{name}, {who}: {kinds} {part.unit}")
    ratio = ours.total() / old.total()
    met = judge(f"  {ratio:.2f} times as much", part.aim, ratio <= part.aim)
    return {
        name: round(scale * ours.total(), 2),
        f"{name}_release": round(scale * old.total(), 2),
        f"{name}_ratio": round(ratio, 3),
        f"{name}_aim_met": met,
    }


def main() -> None:
    """Measure, and print."""
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    add = parser.add_argument
    add("--part", choices=PARTS, nargs="+", default=list(PARTS), help="all by default")
    add("--minutes", type=int, default=2, help="that are measured")
    options = parser.parse_args()
    if options.part != ["daemon"] and (missing := s3_missing()):
        raise SystemExit(missing)
    run(str(ROOT / "scripts" / "build-load"))
    seconds = 60 * options.minutes
    with ExitStack() as stack:
        meters = {
            (name, commit): PARTS[name].begin(stack, commit)
            for name in options.part
            for commit in (None, COMMITS[PARTS[name].release])
        }
        time.sleep(SETTLING_SECONDS)
        before = {side: meter() for side, meter in meters.items()}
        time.sleep(seconds)
        used = {side: meter() - before[side] for side, meter in meters.items()}
    figures: Figures = {}
    for name in options.part:
        old = used[name, COMMITS[PARTS[name].release]]
        figures |= report(name, used[name, None], old, seconds)
    met = all(figures[f"{name}_aim_met"] for name in options.part)
    print(json.dumps({"benchmark": "writing", **figures, "aim_met": met}))


if __name__ == "__main__":
    main()
