"""What running nodes use."""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Callable, Collection, Iterator
from contextlib import ExitStack
from statistics import mean

from attrs import define, field
from idle import usage
from start import scratch, started

from sides.nodes import (
    PATIENCE,
    SIDES,
    await_backups,
    await_logged,
    backups,
    in_bucket,
    init_agent,
    init_cluster,
    load,
    plain_node,
    put,
    start,
    surviving,
)
from tests.harness.nodes.daemon import Daemon
from tests.harness.stores.s3_proxy import FaultyProxy
from tests.harness.stores.s3_server import shared_s3

EARLY_DRILL = {"drill": {"delay": "5s"}}

LEAST_SHARE = 0.9
"""With less of the intended writes than this, a figure does not count."""


def processor_seconds(pid: int) -> float:
    """Read the clock that ``clock_getcpuclockid`` names, which is finer than ticks."""
    return time.clock_gettime(~pid << 3 | 2)


@define(eq=False)
class Scene:
    """
    The nodes of one cluster, of one side.

    :param rate: writes a second; 0 for a node without backups.
    :param proxies: those that count requests, by the name of their store.
    """

    nodes: list[Daemon]
    rate: int
    proxies: dict[str, FaultyProxy] = field(factory=dict)
    _writer: str | None = None
    _revision: int = 0
    _began: float = 0.0
    _before: list[float] = field(factory=list)
    _percents: list[float] = field(factory=list)
    _megabytes: list[float] = field(factory=list)
    _requests: dict[str, float] = field(factory=dict)
    _reached_rate: float = 0.0

    def start_writes(self, stack: ExitStack) -> None:
        """Start the client, as soon as there is a change log."""
        first = self.nodes[0]
        if self.rate:
            await_backups(self.nodes, "changes", "revision")
            stack.enter_context(started(load(first, f"-rate={self.rate}"), first.root))

    def warm_up(self) -> None:
        """Wait for a drill, and scrape: both load modules."""
        if self.rate:
            await_backups(self.nodes, "drill", "passed")
        for node in self.nodes:
            node.wait_ready(PATIENCE)
            node.get("/metrics")
        self._writer = self._find_writer()

    def _find_writer(self) -> str | None:
        names = (backups(node, "changes").get("writer") for node in self.nodes)
        return next(filter(None, names), None)

    def begin(self) -> None:
        """Begin to measure. Nobody asks e2d anything until the end."""
        self._revision = self.rate and put(self.nodes[0])
        for proxy in self.proxies.values():
            proxy.seen.clear()
        self._began = time.perf_counter()
        self._before = [processor_seconds(node.running.pid) for node in self.nodes]

    def end(self) -> None:
        """Read the meters."""
        seconds = time.perf_counter() - self._began
        for node, before in zip(self.nodes, self._before, strict=True):
            pid = node.running.pid
            self._percents.append(100 * (processor_seconds(pid) - before) / seconds)
            self._megabytes.append(usage(pid).megabytes)
        for store, proxy in self.proxies.items():
            for kind, count in sorted(Counter(proxy.seen).items()):
                self._requests[f"{store} {kind}"] = 60 * count / seconds
        if self.rate:
            self._reached_rate = (put(self.nodes[0]) - self._revision) / seconds

    def check(self) -> None:
        """Fail unless the nodes have done their work."""
        if self._reached_rate < LEAST_SHARE * self.rate:
            raise SystemExit(f"etcd took only {self._reached_rate:.0f} writes a second")
        if self.rate:
            await_logged(self.nodes)
        if self._find_writer() != self._writer:
            raise SystemExit("another node has taken over the change log")
        if self.proxies and "copy write" not in self._requests:
            raise SystemExit("nothing was copied")

    def details(self) -> str:
        """The figures of each node, and of each kind of request."""
        pairs = zip(self._percents, self._megabytes, strict=True)
        words = [f"{percent:.2f} % and {size:.1f} MB" for percent, size in pairs]
        words += [f"{kind} {count:.1f}" for kind, count in self._requests.items()]
        if self.rate:
            words.append(f"{self._writer} logs {self._reached_rate:.0f} writes/s")
        return ", ".join(words)

    def percent(self) -> float:
        """Of one core."""
        return mean(self._percents)

    def writer_percent(self) -> float:
        """The same, of the writer of the log."""
        names = [node.keys["overrideName"] for node in self.nodes]
        return self._percents[names.index(self._writer)]

    def quiet_percent(self) -> float:
        """The mean of the other nodes."""
        return (sum(self._percents) - self.writer_percent()) / (len(self.nodes) - 1)

    def megabytes(self) -> float:
        """Resident, at the end."""
        return mean(self._megabytes)

    def requests(self) -> float:
        """In a minute, to both stores."""
        return sum(self._requests.values())


def _cluster(stack: ExitStack, _seconds: int) -> Scene:
    return Scene(init_cluster(stack, 3, in_bucket() | EARLY_DRILL), 30)


def _agent(stack: ExitStack, _seconds: int) -> Scene:
    return Scene([init_agent(stack, in_bucket() | EARLY_DRILL)], 30)


def _directory(stack: ExitStack, _seconds: int) -> Scene:
    snapshot = {"file": f"file://{stack.enter_context(scratch())}/", **EARLY_DRILL}
    return Scene(init_cluster(stack, 1, snapshot), 800)


def _plain(stack: ExitStack, _seconds: int) -> Scene:
    return Scene([plain_node(stack)], 0)


def _copy(stack: ExitStack, seconds: int) -> Scene:
    proxies = {name: FaultyProxy.to(shared_s3().endpoint) for name in ("store", "copy")}
    for proxy in proxies.values():
        stack.callback(proxy.stop)
    store, copy = (in_bucket(endpoint=proxy.endpoint) for proxy in proxies.values())
    store["copy"] = copy | {"interval": f"{seconds}s"}
    return Scene(init_cluster(stack, 1, store | EARLY_DRILL), 30, proxies)


type _Builder = Callable[[ExitStack, int], Scene]
type _Turn = list[tuple[_Builder, str]]
type _Scenes = dict[tuple[_Builder, str], Scene]

PARTS: dict[str, tuple[_Builder, Callable[[Scene], float]]] = {
    "quiet": (_cluster, Scene.quiet_percent),
    "writer": (_cluster, Scene.writer_percent),
    "agent": (_agent, Scene.percent),
    "daemon": (_directory, Scene.percent),
    "memory": (_cluster, Scene.megabytes),
    "memory-plain": (_plain, Scene.megabytes),
    "memory-agent": (_agent, Scene.megabytes),
    "requests": (_copy, Scene.requests),
}


def _title(build: _Builder, side: str) -> str:
    return f"{' and '.join(part for part in PARTS if PARTS[part][0] is build)}, {side}"


def _start(stack: ExitStack, turn: _Turn, seconds: int) -> _Scenes:
    scenes = {}
    for build, side in turn:
        with surviving(_title(build, side)):
            scene = build(stack, seconds)
            for node in scene.nodes:
                start(node, side)
            scenes[build, side] = scene
    return scenes


def _for_all(scenes: _Scenes, step: Callable[[Scene], None]) -> None:
    """Take a step, and drop the scenes in which it fails."""
    for key in list(scenes):
        scene = scenes.pop(key)
        with surviving(_title(*key)):
            step(scene)
            scenes[key] = scene


def measure(
    parts: Collection[str], settling: int, seconds: int
) -> Iterator[tuple[str, str, float]]:
    """Yield the part, the side and its figure."""
    builders = dict.fromkeys(PARTS[part][0] for part in parts)
    wanted = [(build, side) for build in builders for side in SIDES]
    # At 800 writes a second, etcd and its client take a whole core.
    alone = [[key] for key in wanted if key[0] is _directory]
    for turn in ([key for key in wanted if key[0] is not _directory], *alone):
        yield from _measure_together(turn, parts, settling, seconds)


def _measure_together(
    turn: _Turn, parts: Collection[str], settling: int, seconds: int
) -> Iterator[tuple[str, str, float]]:
    with ExitStack() as stack:
        scenes = _start(stack, turn, seconds)
        _for_all(scenes, lambda scene: scene.start_writes(stack))
        settled = time.perf_counter() + settling
        _for_all(scenes, Scene.warm_up)
        if not scenes:
            return
        time.sleep(max(0, settled - time.perf_counter()))
        _for_all(scenes, Scene.begin)
        time.sleep(seconds)
        _for_all(scenes, Scene.end)
        for (build, side), scene in scenes.items():
            print(f"{_title(build, side)}: {scene.details()}", flush=True)
        _for_all(scenes, Scene.check)
        for (build, side), scene in scenes.items():
            for part in parts:
                if PARTS[part][0] is build:
                    with surviving(part):
                        yield part, side, PARTS[part][1](scene)
