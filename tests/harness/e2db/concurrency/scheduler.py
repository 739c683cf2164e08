"""
Runs clients of one real etcd in one thread, on a virtual clock.

Etcd gets one request at a time, so a seed decides the order of all that happens.
"""

from __future__ import annotations

import heapq
import math
import types
from collections import Counter
from collections.abc import Callable
from contextlib import contextmanager, suppress
from contextvars import Context, copy_context
from itertools import count
from queue import SimpleQueue
from random import Random

from e2d import e2db
from e2d.e2db.kv.client import Client
from e2d.e2db.kv.connection import Connection
from e2d.e2db.kv.runtime import Event, Runtime
from e2d.e2db.kv.settings import Settings
from e2d.rpc.errors import CallError
from tests.harness.e2db.databases import PATIENCE

NETWORK_FAULTS = ("request lost", "reply lost", "request delayed")

_MAX_SECONDS = 3600


class Killed(BaseException):
    """Unwinds the tasks of a dead process, which can't send anything."""


@types.coroutine
def _suspend(register):
    yield register


class Scheduler:
    """
    The clock and the tasks.

    :ivar faults: how often each has happened.
    """

    def __init__(self, seed: int) -> None:
        self.random = Random(seed)
        self.now = 0.0
        self.faults = Counter()
        self._timers = []
        self._failures = []
        self._order = count()

    def later(self, seconds: float, function: Callable[[], object]) -> None:
        """Call a function."""
        if seconds < math.inf:
            when = self.now + max(0, seconds)
            heapq.heappush(self._timers, (when, next(self._order), function))

    def spawn(self, coroutine) -> None:
        """Start a task, which has a context of its own."""
        context = Context()

        def step():
            with suppress(StopIteration, Killed):
                context.run(coroutine.send, None)(step)

        self.later(0, step)

    async def wait(self, event: Event, seconds: float) -> None:
        """Suspend the task until an event is set, or some seconds have passed."""
        waiting = []

        def wake():
            if waiting:
                waiting.pop()()

        self.later(seconds, wake)
        with event.calling(lambda: self.later(0, wake)):
            await _suspend(waiting.append)

    async def sleep(self, seconds: float) -> None:
        """Suspend the task."""
        await self.wait(Event(), seconds)

    def run(self) -> None:
        """Go on until nothing is left to happen."""
        while self._timers:
            self.now, _, function = heapq.heappop(self._timers)
            assert self.now < _MAX_SECONDS, "it does not end"
            function()
            if self._failures:
                raise self._failures.pop(0)

    @contextmanager
    def checking(self):
        """End the run at a failed assertion. In its task, a kill could replace it."""
        try:
            yield
        except AssertionError as error:
            self._failures.append(error)
            raise

    def abandon(self) -> None:
        """Unwind the tasks of dead processes after a failure."""
        while self._timers:
            with suppress(AssertionError):
                self.run()


class Process(Runtime):
    """
    The runtime of one client. Its operations are awaited.

    :param send: gives a request to etcd, in the context of the task that made it.
    :param latency: the mean seconds of one way.
    :ivar next_fault: says which of `NETWORK_FAULTS` a call has, if any.
    :ivar hanging: the share of the faults that only a timeout shows.
    """

    def __init__(self, scheduler: Scheduler, send, latency: float = 0.02) -> None:
        self.scheduler = scheduler
        self.next_fault = lambda: None
        self.dead = False
        self.hanging = 0.1
        self._send = send
        self._latency = latency
        self._pause = 0

    def connect(self, database=e2db.Database, **options):
        """A database, which may be of a mutant's class."""
        connection = _Connection(self, Settings(follow_members=False, **options))
        return database(_Client(connection, self, self.scheduler.random))

    def now(self) -> float:
        """The virtual time."""
        return self.scheduler.now

    def run(self, coroutine):
        """Leave it to the task."""
        return coroutine

    async def wait(self, event, seconds) -> None:
        """Let the other tasks go on."""
        await self.scheduler.wait(event, seconds)
        if self.dead:
            raise Killed

    async def call(self, _channel, method, fields, seconds, _metadata):
        """Let the other tasks go on before the request arrives, and after."""
        scheduler, random = self.scheduler, self.scheduler.random
        await self._travel()
        if (fault := self.next_fault()) is None:
            try:
                return self._send(method, fields)
            finally:
                await self._travel()

        def arrive():
            with suppress(CallError):
                self._send(method, fields)

        scheduler.faults[fault] += 1
        noticed = seconds if random.random() < self.hanging else 0
        if fault == "reply lost":
            arrive()
        elif fault == "request delayed":
            context = copy_context()
            delay = random.random() * random.choice((2, 10, 100)) * self._latency
            scheduler.later(noticed + delay, lambda: context.run(arrive))
        await self.wait(Event(), noticed)
        raise CallError("UNAVAILABLE", fault)

    def stream(self, *_request):
        """Refuse a watch, which would need a thread. So a lock's contenders poll."""
        self._pause = 20 * self._latency
        raise e2db.Compacted

    def close(self) -> None:
        """As a channel it has nothing to close."""

    async def _travel(self) -> None:
        pause, self._pause = self._pause, 0
        await self.wait(
            Event(), pause + self.scheduler.random.expovariate(1 / self._latency)
        )


class _Connection(Connection):
    def __init__(self, process: Process, settings: Settings) -> None:
        super().__init__((), settings)
        self._process = process

    def channel(self):
        self.check_open()
        return self._process


class _Client(Client):
    def blocking(self) -> Client:
        """The thread that would renew a lease hands its coroutine over to a task."""
        process, handed = self.runtime, SimpleQueue()

        async def take_over():
            await handed.get(timeout=PATIENCE)

        process.scheduler.spawn(take_over())
        runtime = types.SimpleNamespace(
            run=handed.put, now=process.now, wait=process.wait, call=process.call
        )
        return Client(self.connection, runtime, self.random)
