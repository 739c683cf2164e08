"""
What a backup agent costs, and how soon another one takes over.

The agents have the default intervals, beside etcds that do not sync.

idle
    Memory and processor time of a lone agent with a directory as its store, after a
    snapshot, a change, a drill and a scrape. Beside it are a daemon with
    the same backups; the floor of ``idle.py`` with the libraries of backups; and an
    agent with TLS, S3 and a passphrase, if ``scripts/fetch seaweedfs`` was run.
processor
    All processor time of that lone agent at 700 puts of 256 bytes a second, beside the
    daemon's. Aim: 3 % of one core.
takeover
    Three agents run beside three members. The time from SIGKILL of the writing agent
    until the store has a write that was made after it. In three more rounds, the
    agent's member is the leader and is killed too. Aim: 15 s at worst.

``python benchmarks/agent.py [SECONDS]``. The last line is JSON.
"""

from __future__ import annotations

import json
import shutil
import sys
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from statistics import median
from typing import Any

from cluster import ask
from continuous import PATIENCE, POLL, STEADY, WARM_SECONDS, Figures, Node, judge
from idle import FLOOR, floor, usage
from maintenance import ROOT, run
from start import PORTS, PUT, argument, configuration, scratch

sys.path.append(str(Path(__file__).parent.parent))

from tests.harness.etcd.etcds import EtcdLine, Etcds
from tests.harness.nodes.agents import Agent
from tests.harness.stores.s3_server import CREDENTIALS, s3_missing, shared_s3
from tests.harness.watching import get, until

SECONDS = 40.0
ROUNDS = 3
AIM_PERCENT = 3.0
AIM_SECONDS = 15.0

EARLY_DRILL = {"drill": {"delay": "5s"}}

BACKUP_FLOOR = f"import zstandard{FLOOR}"


@contextmanager
def running_agents(
    size: int, snapshot: Mapping[str, object], *, secure: bool = False
) -> Iterator[tuple[Etcds, list[Agent]]]:
    """
    A new cluster, and an agent beside each member.

    :param snapshot: that section of the configuration.
    """
    line = EtcdLine("on PATH", Path(str(shutil.which("etcd"))).parent)
    with ExitStack() as stack:
        etcds = stack.enter_context(closing(Etcds(line, secure)))
        etcds.found(size)
        (etcds.directory / "store").mkdir()
        snapshot = {"file": f"file://{etcds.directory}/store/", **snapshot}
        agents = [Agent(etcds, each, snapshot=snapshot) for each in etcds.nodes]
        for each in agents:
            stack.callback(each.close)
            each.start(env=CREDENTIALS)
        for each in agents:
            each.await_code(None)
        yield etcds, agents


def put(port: int) -> int:
    """Write a key as soon as etcd takes it, and return the revision."""

    def attempt() -> int:
        return int(ask(port, "/v3/kv/put", PUT)[1].get("header", {}).get("revision", 0))

    return until("etcd takes a write", attempt, PATIENCE, POLL)


def await_stored(node: Node, revision: int) -> None:
    """Wait until the store has a revision. It asks no agent, which would cost time."""

    def is_stored() -> bool:
        return any(each.name.last >= revision for each in node.log())

    until(f"the store has revision {revision}", is_stored, PATIENCE, POLL)


def await_backups(api_port: int, part: str, name: str, least: int) -> None:
    """Wait until a number in the status of backups is so large."""

    def is_reached() -> bool:
        backups: dict[str, Any] = ask(api_port, "/status")[1].get("snapshots") or {}
        return ((backups.get(part) or {}).get(name) or 0) >= least

    until(f"{part}.{name} is {least}", is_reached, PATIENCE, 5 * POLL)


def warm_up(api_port: int, revision: int) -> None:
    """Wait for a change and a drill, and scrape: these load more modules."""
    await_backups(api_port, "changes", "revision", revision)
    await_backups(api_port, "drill", "passed", 1)
    get(api_port, "/metrics", PATIENCE)


def percents(pids: Mapping[str, int], seconds: float) -> dict[str, float]:
    """Of one core, that each process takes from now on."""
    before = {name: usage(pid).seconds for name, pid in pids.items()}
    time.sleep(seconds)
    return {
        name: 100 * (usage(pid).seconds - before[name]) / seconds
        for name, pid in pids.items()
    }


@contextmanager
def secure_agent(directory: Path) -> Iterator[int]:
    """The process id of an idle agent with TLS, S3 and a passphrase."""
    server, passphrase = shared_s3(), directory / "passphrase"
    passphrase.write_text("correct horse battery staple\n")
    snapshot = {
        "file": f"s3://{server.bucket()}/prod/",
        "s3": server.keys(),
        "encryption": True,
        "passphraseFile": str(passphrase),
        **EARLY_DRILL,
    }
    with running_agents(1, snapshot, secure=True) as (etcds, (agent,)):
        await_backups(agent.api, "changes", "revision", 1)
        answer = json.loads(etcds.etcdctl("put", "a", "1", "--write-out=json"))
        warm_up(agent.api, answer["header"]["revision"])
        yield agent.running.pid


def measure_idle(directory: Path, pids: Mapping[str, int], seconds: float) -> Figures:
    """The part ``idle``."""
    figures: Figures = {}
    with ExitStack() as stack:
        pids = {**pids, "floor": stack.enter_context(floor(BACKUP_FLOOR))}
        if missing := s3_missing():
            print(f"TLS, S3 and a passphrase are not measured: {missing}")
        else:
            pids["tls_s3_agent"] = stack.enter_context(secure_agent(directory))
        time.sleep(seconds / 4)
        for name, percent in percents(pids, seconds).items():
            megabytes = figures[f"{name}_megabytes"] = usage(pids[name]).megabytes
            figures[f"{name}_idle_percent"] = percent
            print(f"idle {name}: {megabytes:.1f} MB, {percent:.2f} % of one core")
    own = figures["agent_megabytes"]
    print(f"  the agent has {own:.1f} MB")
    return figures


def measure_processor(
    guarded: Node, managed: Node, pids: Mapping[str, int], seconds: float
) -> Figures:
    """The part ``processor``."""
    with guarded.client(*STEADY), managed.client(*STEADY):
        time.sleep(WARM_SECONDS)
        first = guarded.revision()
        used = percents(pids, seconds)
        last = guarded.revision()
    await_stored(guarded, last)
    rate, own = (last - first) / seconds, used["agent"]
    print(f"at {rate:.0f} writes a second, the daemon takes {used['daemon']:.2f} %")
    return {
        "writes_per_second": rate,
        "agent_busy_percent": own,
        "daemon_busy_percent": used["daemon"],
        "processor_aim_met": judge(
            f"  the agent takes {own:.2f} %", AIM_PERCENT, own <= AIM_PERCENT
        ),
    }


def measure_costs(seconds: float) -> Figures:
    """The parts that share a lone agent and a daemon."""
    with scratch() as directory:
        configuration(directory)  # it also compiles e2d, as an installation does
        managed = Node(directory, PORTS[0])
        with (
            running_agents(1, EARLY_DRILL) as (etcds, (agent,)),
            managed.running(EARLY_DRILL) as daemon,
        ):
            guarded = Node(etcds.directory, agent.client)
            warm_up(agent.api, put(guarded.port))
            warm_up(PORTS[2], put(managed.port))
            pids = {"agent": agent.running.pid, "daemon": daemon}
            idle = measure_idle(directory, pids, seconds)
            return idle | measure_processor(guarded, managed, pids, seconds)


def writer_among(agents: Sequence[Agent]) -> Agent:
    """The agent that stores a new write."""
    revision = put(agents[0].client)

    def find() -> Agent | None:
        return next((e for e in agents if e.stored_revision() >= revision), None)

    return until("an agent writes", find, PATIENCE, 5 * POLL)


def make_leader(chosen: Agent, agents: Sequence[Agent]) -> None:
    """Move etcd's leadership to the member of an agent."""

    def leads() -> bool:
        _, status = ask(chosen.client, "/v3/maintenance/status", "{}")
        own: str = status["header"]["member_id"]
        if status.get("leader") == own:
            return True
        request = json.dumps({"targetID": own})
        for each in agents:  # all but the leader refuse
            ask(each.client, "/v3/maintenance/transfer-leadership", request)
        return False

    until("the writer's member leads", leads, PATIENCE, POLL)


def take_over(etcds: Etcds, agents: Sequence[Agent], *, with_leader: bool) -> float:
    """The seconds of one round. Afterwards, everything runs again."""
    writer = writer_among(agents)
    survivor = next(each for each in agents if each is not writer)
    if with_leader:
        make_leader(writer, agents)
        await_stored(Node(etcds.directory, writer.client), put(writer.client))
    began = time.perf_counter()
    writer.kill()
    if with_leader:
        writer.member.kill()
    await_stored(Node(etcds.directory, survivor.client), put(survivor.client))
    seconds = time.perf_counter() - began
    if with_leader:
        writer.member.start()
    writer.start()
    writer.await_code(None)
    return seconds


def measure_takeover() -> Figures:
    """The part ``takeover``."""
    figures: Figures = {}
    with running_agents(3, {}) as (etcds, agents):
        for name, with_leader in (("takeover", False), ("takeover_with_leader", True)):
            times = [
                take_over(etcds, agents, with_leader=with_leader) for _ in range(ROUNDS)
            ]
            listed = ", ".join(f"{each:.1f}" for each in times)
            figures[f"{name}_seconds"] = median(times)
            figures[f"{name}_worst_seconds"] = worst = max(times)
            figures[f"{name}_aim_met"] = judge(
                f"{name}: {listed} s", AIM_SECONDS, worst <= AIM_SECONDS
            )
    return figures


def main() -> None:
    """Measure, and print."""
    seconds = argument(__doc__, "seconds", SECONDS, "of idleness, and of writes")
    run(str(ROOT / "scripts" / "build-load"))
    figures = measure_costs(seconds) | measure_takeover()
    met = all(each for name, each in figures.items() if name.endswith("aim_met"))
    rounded = {k: round(v, 2) if type(v) is float else v for k, v in figures.items()}
    print(json.dumps({"benchmark": "agent", **rounded, "aim_met": met}))


if __name__ == "__main__":
    main()
