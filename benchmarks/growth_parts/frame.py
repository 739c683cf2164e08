"""Scenes and their cases, and how these are measured and judged."""

from __future__ import annotations

import os
import resource
import time
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import AbstractContextManager
from pathlib import Path
from typing import Any, Protocol

from attrs import asdict, define, field, frozen

FACTOR = 10
"""The large size is so many times the usual one."""

SLACK = 1.5
"""Growth is flagged at so many times the job's."""

NOISE_SHARE, NOISE_SECONDS = 0.3, 0.05
"""What a time may vary by: a share of the fixed cost, and a few ticks of the kernel."""


class CaseFailed(Exception):
    """A case gave a wrong result, or did not finish."""


@frozen(kw_only=True)
class Options:
    """
    The shape of the data, apart from its size, and how cases are run.

    :param value_bytes: the size of a value.
    :param fanout: how many keys share a prefix.
    :param patience: seconds after which a command is given up.
    :param profiles: a directory for a profile of each command.
    """

    value_bytes: int
    fanout: int
    patience: float
    profiles: Path | None


class Stage(Protocol):
    """A scene that was built at one size."""

    def servers(self) -> Collection[int]:
        """The processes that work for the cases, such as etcd and the daemon."""


@frozen
class Case[S: Stage]:
    """
    One thing to time. Only ``run`` and ``peer`` count.

    :param check: whether the result of ``run`` is right.
    :param job: how many times the work must grow for ten times the size: 1 or 10.
    :param peer: a plainer way to do the same job.
    :param most: how many times the peer's time it may take.
    :param prepare: called before ``run``, and again before ``peer``.
    """

    name: str
    run: Callable[[S], Any]
    check: Callable[[S, Any], bool]
    job: int = FACTOR
    peer: Callable[[S], object] | None = None
    peer_name: str = ""
    most: float = 10
    prepare: Callable[[S], object] | None = None


@frozen
class Scene[S: Stage]:
    """
    Data that grows along one dimension, and the cases that run on it, in order.

    :param unit: what the size counts.
    :param least: a size at which a case has little but its fixed cost.
    :param build: makes the data at a size.
    """

    name: str
    unit: str
    least: int
    usual: int
    build: Callable[[int, Options], AbstractContextManager[S]]
    cases: Sequence[Case[S]]


@frozen
class Cost:
    """Processor seconds of a call with its commands, and of servers; and the wait."""

    own: float
    servers: float
    elapsed: float

    @property
    def total(self) -> float:
        """All processor seconds."""
        return self.own + self.servers


def _own_seconds() -> float:
    children = resource.getrusage(resource.RUSAGE_CHILDREN)
    return time.process_time() + children.ru_utime + children.ru_stime


def _seconds_of(pid: int) -> float:
    """With the children that have ended: fields 14 to 17 in proc_pid_stat(5)."""
    try:
        fields = Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2].split()
    except OSError:  # it has ended, and counts for its parent
        return 0
    return sum(map(int, fields[11:15])) / os.sysconf("SC_CLK_TCK")


def _timed[S: Stage](
    case: Case[S], call: Callable[[S], object], stage: S
) -> tuple[Cost, object]:
    if case.prepare:
        case.prepare(stage)
    servers = sum(map(_seconds_of, stage.servers()))
    own, began = _own_seconds(), time.perf_counter()
    result = call(stage)
    own, elapsed = _own_seconds() - own, time.perf_counter() - began
    servers = sum(map(_seconds_of, stage.servers())) - servers
    return Cost(round(own, 4), round(servers, 4), round(elapsed, 4)), result


def _work(costs: Sequence[Cost], index: int) -> float:
    """The seconds beyond those of the least size, but no fewer than the noise."""
    fixed = costs[0].total
    return max(costs[index].total - fixed, NOISE_SHARE * fixed, NOISE_SECONDS)


@define
class Row:
    """
    What was measured of a case.

    :param costs: at the least, the usual and the large size, as far as it came.
    :param peer_costs: likewise.
    """

    case: Case[Any]
    costs: list[Cost] = field(factory=list)
    peer_costs: list[Cost] = field(factory=list)
    failure: str | None = None

    def add(self, stage: Stage) -> None:
        """Measure the case and its peer at the next size."""
        cost, result = _timed(self.case, self.case.run, stage)
        self.costs.append(cost)
        if not self.case.check(stage, result):
            raise CaseFailed(f"a wrong result: {result!r:.600}")
        if self.case.peer:
            self.peer_costs.append(_timed(self.case, self.case.peer, stage)[0])

    @property
    def growth(self) -> float | None:
        """From the usual size to the large one, without the fixed cost."""
        if self.failure or len(self.costs) == 1:
            return None
        return round(_work(self.costs, 2) / _work(self.costs, 1), 1)

    @property
    def ratio(self) -> float | None:
        """To the peer at the large size, without the fixed cost of either."""
        if self.growth is None or not self.peer_costs:
            return None
        own = max(self.costs[2].total - self.costs[0].total, 0)
        return round(own / _work(self.peer_costs, 2), 1)

    @property
    def flags(self) -> list[str]:
        """What is wrong."""
        found = {
            f"FAILED: {self.failure}": self.failure,
            "GROWS": (self.growth or 0) > SLACK * self.case.job,
            "SLOW": (self.ratio or 0) > self.case.most,
        }
        return [flag for flag, applies in found.items() if applies]

    def line(self) -> str:
        """A line below `HEADING`."""
        times = "".join(f"{each.total:8.2f}" for each in self.costs)
        name = self.case.name
        text = (
            f"  {name}\n  {'':{_NAME_WIDTH}}"
            if len(name) > _NAME_WIDTH
            else f"  {name:{_NAME_WIDTH}}"
        )
        text += f"{times:24}"
        if self.growth is not None:
            large = self.costs[-1]
            text += f"{large.servers:8.2f}{large.elapsed:8.2f}"
            text += f"{self.growth:7.1f}{self.case.job:4}"
        if self.ratio is not None:
            peer = self.peer_costs[-1].total
            text += f"{self.ratio:7.1f} {self.case.peer_name} ({peer:.2f})"
        return "  ".join([text, *self.flags])

    def document(self) -> dict[str, object]:
        """For the line of JSON."""
        return {
            "costs": [asdict(each) for each in self.costs],
            "peer": self.case.peer_name or None,
            "peer_costs": [asdict(each) for each in self.peer_costs],
            "growth": self.growth,
            "ratio": self.ratio,
            "flags": self.flags,
        }


_NAME_WIDTH = 44
HEADING = (
    f"  {'':{_NAME_WIDTH}}   least   usual   large servers elapsed growth job  ratio"
)


def measure[S: Stage](
    scene: Scene[S], sizes: Sequence[int], options: Options
) -> Iterator[Row]:
    """Build a scene at each size, and run its cases. Rows come at the last size."""
    rows = [Row(case) for case in scene.cases]
    for turn, size in enumerate(sizes, 1):
        with scene.build(size, options) as stage:
            for row in rows:
                try:
                    if not row.failure:
                        row.add(stage)
                except CaseFailed as error:
                    row.failure = f"at {size:,} {scene.unit}: {error}"
                if turn == len(sizes):
                    yield row
