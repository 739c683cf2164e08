"""
A lookup of an Auto Scaling group of 500 instances, beside boto3 making the same calls.

The two take turns. The server is moto behind HTTPS in another process, with five pages
of instances. It remembers its answers, or its own time would hide that of the clients.
Aims: no more calls, no more time, and the reactor is never blocked for over 20 ms.

``python benchmarks/discovery.py [ROUNDS]``. The last line is JSON.
"""

from __future__ import annotations

import json
import multiprocessing
import os
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from itertools import pairwise
from multiprocessing.connection import Connection
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory
from time import perf_counter, process_time

import boto3
from botocore.client import BaseClient
from start import argument

from twisted.internet.task import LoopingCall, react
from twisted.internet.threads import deferToThreadPool

from e2d.config.sections.discovery import Discovery
from e2d.discovery.context import ProviderContext
from e2d.discovery.providers import make_provider
from e2d.discovery.service import look_up
from e2d.interfaces import IDaemonReactor
from e2d.support.machine.clock import wall_clock

__all__: list[str] = []

ROUNDS, INSTANCES = 10, 500


def serve(pipe: Connection) -> None:
    """Send an instance's environment, then on each message the count of new calls."""
    sys.path.insert(0, str(Path(__file__).resolve().parents[1]))
    # Imported here, so that the process that is measured is without moto.
    from tests.harness.clouds.aws import REGION, Answer, Asked, Cloud  # noqa: PLC0415

    answers: dict[frozenset[tuple[str, str]], Answer] = {}

    def remembered(asked: Asked) -> Answer:
        key = frozenset(asked.form.items())
        if key not in answers:
            answers[key] = cloud.ask(asked)
        return answers[key]

    with TemporaryDirectory() as directory:
        cloud = Cloud(Path(directory))
        own = cloud.group(10)[0]
        cloud.grow(INSTANCES)
        cloud.page, cloud.interfere = 10, remembered
        pipe.send({**cloud.variables(own), "AWS_DEFAULT_REGION": REGION})
        while pipe.recv():
            asked, cloud.asked = cloud.asked, []
            pipe.send(len(asked))


def ask_boto3(scaling: BaseClient, ec2: BaseClient) -> list[str]:
    """The addresses, by the same calls."""
    scaling.describe_auto_scaling_groups(AutoScalingGroupNames=["orders"])
    pages = ec2.get_paginator("describe_instances").paginate(
        Filters=[{"Name": "tag:aws:autoscaling:groupName", "Values": ["orders"]}],
        MaxResults=1000,
    )
    return list(pages.search("Reservations[].Instances[].PrivateIpAddress"))


@contextmanager
def ticking(pauses: list[float], clock: Callable[[], float]) -> Iterator[None]:
    """Add the longest time between two ticks of a timer of 1 ms, in ms."""
    ticks: list[float] = []
    timer = LoopingCall(lambda: ticks.append(clock()))
    timer.start(0.001)  # type: ignore[unused-awaitable]
    yield
    timer.stop()
    pauses.append(round(1000 * max(b - a for a, b in pairwise([*ticks, clock()])), 1))


async def measure(reactor: IDaemonReactor, pipe: Connection, rounds: int) -> None:
    """Take turns, and print the result."""
    context = ProviderContext(
        reactor=reactor,
        run_in_pool=partial(deferToThreadPool, reactor, reactor.getThreadPool()),
        utc_now=wall_clock,
        settings=Discovery(type="aws/autoscaling-group", matches=(("name", "orders"),)),
        port=7980,
        environment=os.environ,
    )
    seconds: dict[str, list[float]] = {"e2d": [], "boto3": []}
    calls: dict[str, int] = {}
    pauses: list[float] = []
    busy: list[float] = []  # without the time that other processes took

    @contextmanager
    def turn(name: str) -> Iterator[None]:
        began = perf_counter()
        yield
        seconds[name].append(perf_counter() - began)
        pipe.send(True)
        calls[name] = pipe.recv()

    with turn("e2d"), ticking(pauses, perf_counter), ticking(busy, process_time):
        provider = await context.run_in_pool(partial(make_provider, context))
        await look_up(provider, (), reactor)
    with turn("boto3"):
        clients = boto3.client("autoscaling"), boto3.client("ec2")
        ask_boto3(*clients)
    for _ in range(rounds):
        with turn("e2d"), ticking(pauses, perf_counter), ticking(busy, process_time):
            ours = await look_up(provider, (), reactor)
        with turn("boto3"):
            theirs = ask_boto3(*clients)
        assert len(ours) == INSTANCES
        assert sorted(each.address.host for each in ours if each.address) == sorted(
            theirs
        )
    # In the first turn the server had to work out its answers.
    medians = {name: median(each[1:]) for name, each in seconds.items()}
    ratio = medians["e2d"] / medians["boto3"]
    for name, each in medians.items():
        print(f"{name:6}{calls[name]} calls, {each * 1000:.0f} ms")
    print(f"ratio {ratio:.2f} (aim: 1)")
    for name, (first, *later) in (("clock", pauses), ("processor", busy)):
        print(f"longest pause, {name}: {max(later)} ms, at first {first} ms (aim: 20)")
    result = {"calls": calls, "seconds": medians, "ratio": ratio}
    print(json.dumps({**result, "pauses_ms": pauses, "processor_ms": busy}))


def main() -> None:
    """Start the server, and measure."""
    rounds = argument(__doc__, "rounds", ROUNDS, "lookups of each")
    for name in [each for each in os.environ if each.startswith("AWS_")]:
        del os.environ[name]
    pipe, other = multiprocessing.Pipe()
    server = multiprocessing.Process(target=serve, args=(other,))
    server.start()
    other.close()
    try:
        os.environ.update(pipe.recv(), no_proxy="*")
        react(measure, (pipe, rounds))
    finally:
        pipe.send(False)
        server.join()


if __name__ == "__main__":
    main()
