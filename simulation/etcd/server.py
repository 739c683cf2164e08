"""
Two fakes of `IEtcdServer`.

Both are needed. `FakeEtcdServer` changes its state when a test says so, and no etcd is
behind it. `WorldServer` reports on a process of `simulation.etcd.world`, which starts,
serves and fails on the clock.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from attrs import define, evolve, field

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime
from zope.interface import implementer

from e2d.cluster.quota import DEFAULT_QUOTA_BYTES
from e2d.etcd.process.diagnosis import Exit, diagnose
from e2d.interfaces import IEtcdServer
from e2d.model import (
    Absent,
    ChildFailed,
    ChildProblem,
    ChildState,
    EtcdStart,
    EtcdVersion,
    ProblemKind,
    Serving,
    Starting,
    Stopping,
)
from e2d.support.services import Backoff
from simulation.etcd.process import FakeProcess, Machine, World

__all__ = ["MISSED_SECONDS", "FakeEtcdServer", "WorldServer"]

FIRST_PID = 1000
VERSION = EtcdVersion(3, 5, 16)


@implementer(IEtcdServer)
@define(eq=False)
class FakeEtcdServer:
    """
    An etcd server that starts, serves and exits when a test says so.

    :param on_start: called before each start; a test puts data on disk there.
    :param left_behind: the state of an etcd that `adopt` finds; None: there is none.
    """

    _clock: IReactorTime
    on_start: Callable[[EtcdStart], None] = lambda _start: None
    left_behind: Starting | Serving | None = None
    started: list[EtcdStart] = field(factory=list, init=False)
    would_fail: str | None = field(default=None, init=False)
    stops: int = field(default=0, init=False)
    _state: ChildState = field(factory=Absent, init=False)
    _times: int = field(default=0, init=False)
    _listeners: list[Callable[[], None]] = field(factory=list, init=False)

    # -- IEtcdServer ----------------------------------------------------------------

    def state(self) -> ChildState:
        """See `IEtcdServer.state`."""
        return self._state

    def version(self) -> EtcdVersion | None:
        """See `IEtcdServer.version`."""
        return VERSION if self.started else None

    def wanted_line(self) -> None:
        """There is no other line to choose."""

    def allow_upgrade(self) -> None:
        """See `wanted_line`."""

    async def restart_problem(self, *, upgrade: bool = False) -> str | None:
        """See `IEtcdServer.restart_problem`."""
        return self.would_fail

    def quota_bytes(self) -> int:
        """See `IEtcdServer.quota_bytes`."""
        return DEFAULT_QUOTA_BYTES

    def max_learners(self) -> int:
        """See `IEtcdServer.max_learners`."""
        return 1

    def warnings(self) -> Sequence[str]:
        """See `IEtcdServer.warnings`."""
        return ()

    def failures(self) -> Sequence[str]:
        """See `IEtcdServer.failures`."""
        return ()

    def standing_warnings(self) -> Sequence[str]:
        """See `IEtcdServer.standing_warnings`."""
        return ()

    def subscribe(self, listener: Callable[[], None]) -> None:
        """See `IEtcdServer.subscribe`."""
        self._listeners.append(listener)

    async def adopt(self) -> bool:
        """See `IEtcdServer.adopt`."""
        if self.left_behind is None:
            return False
        self._become(evolve(self.left_behind, adopted=True))
        return True

    async def start(self, start: EtcdStart) -> None:
        """See `IEtcdServer.start`."""
        assert isinstance(self._state, Absent | ChildFailed), self._state
        self.started.append(start)
        self.on_start(start)
        pid = FIRST_PID + len(self.started)
        self._become(
            Starting(
                pid=pid, since=self._clock.seconds(), quarantined=start.quarantined
            )
        )

    async def stop(self) -> None:
        """See `IEtcdServer.stop`."""
        if isinstance(self._state, Starting | Serving):
            self.stops += 1
        if not isinstance(self._state, Absent):
            self._become(Absent())

    def reset_failures(self) -> None:
        """See `IEtcdServer.reset_failures`."""
        self._times = 0
        if isinstance(self._state, ChildFailed):
            now = self._clock.seconds()
            self._become(evolve(self._state, times=0, retry_at=now, gave_up=False))

    # -- for tests ------------------------------------------------------------------

    def serve(self) -> None:
        """Let etcd serve clients."""
        assert isinstance(self._state, Starting)
        self._times = 0
        self._become(
            Serving(
                pid=self._state.pid,
                since=self._clock.seconds(),
                adopted=self._state.adopted,
                quarantined=self._state.quarantined,
            )
        )

    def fail(
        self,
        kind: ProblemKind = ProblemKind.EXITED,
        *,
        retry_in: float = 1.0,
        gave_up: bool = False,
    ) -> None:
        """Let etcd exit by itself."""
        self._times += 1
        self._become(
            ChildFailed(
                times=self._times,
                problem=ChildProblem(
                    kind=kind, message="etcd ended", remedy="look at its log"
                ),
                retry_at=self._clock.seconds() + retry_in,
                gave_up=gave_up,
            )
        )

    def _become(self, state: ChildState) -> None:
        self._state = state
        for listener in self._listeners:
            listener()


MISSED_SECONDS = 30.0
"""A process that is stopped for so long fails its health checks."""

_STEADY_SECONDS = 60.0
_TRIES = 10
_LOCKED = ChildProblem(
    kind=ProblemKind.DATA_LOCKED,
    message="another process has the data directory open",
    remedy="find it with fuser and end it",
)


@implementer(IEtcdServer)
@define(eq=False)
class WorldServer:
    """The server of one daemon, on a machine of `simulation.etcd.world`."""

    _world: World
    _machine: Machine
    _backoff: Backoff = field(factory=Backoff)
    _state: ChildState = field(factory=Absent, init=False)
    _process: FakeProcess | None = field(default=None, init=False)
    _adopted: bool = field(default=False, init=False)
    _served_at: float | None = field(default=None, init=False)
    _times: int = field(default=0, init=False)
    _asked: bool = field(default=False, init=False)
    _stopping: list[Deferred[None]] = field(factory=list, init=False)
    _listeners: list[Callable[[], None]] = field(factory=list, init=False)

    def abandon(self) -> None:
        """
        Its daemon was killed: etcd keeps running, and no listener is called any more.
        """
        self._listeners.clear()
        if self._process is not None and self._look in self._process.listeners:
            self._process.listeners.remove(self._look)
        self._process = None

    # -- IEtcdServer ----------------------------------------------------------------

    def state(self) -> ChildState:
        """See `IEtcdServer.state`."""
        return self._state

    def version(self) -> EtcdVersion | None:
        """See `IEtcdServer.version`."""
        return self._world.rules.version if self._asked else None

    def wanted_line(self) -> None:
        """There is no other line to choose."""

    def allow_upgrade(self) -> None:
        """See `wanted_line`."""

    async def restart_problem(self, *, upgrade: bool = False) -> str | None:
        """See `IEtcdServer.restart_problem`."""
        return None

    def quota_bytes(self) -> int:
        """See `IEtcdServer.quota_bytes`."""
        return self._machine.quota_bytes

    def max_learners(self) -> int:
        """See `IEtcdServer.max_learners`."""
        return self._world.rules.max_learners

    def warnings(self) -> Sequence[str]:
        """See `IEtcdServer.warnings`."""
        return ()

    def failures(self) -> Sequence[str]:
        """See `IEtcdServer.failures`."""
        return ()

    def standing_warnings(self) -> Sequence[str]:
        """See `IEtcdServer.standing_warnings`."""
        return ()

    def subscribe(self, listener: Callable[[], None]) -> None:
        """See `IEtcdServer.subscribe`."""
        self._listeners.append(listener)

    async def adopt(self) -> bool:
        """See `IEtcdServer.adopt`."""
        self._asked = True
        if self._machine.process is None or self._process is not None:
            return False
        self._watch(self._machine.process, adopted=True)
        return True

    async def start(self, start: EtcdStart) -> None:
        """See `IEtcdServer.start`."""
        assert isinstance(self._state, Absent | ChildFailed), self._state
        self._asked = True
        if self._machine.process is not None:
            self._fail(_LOCKED)
        else:
            self._watch(self._world.execute(self._machine, start), adopted=False)

    async def stop(self) -> None:
        """See `IEtcdServer.stop`."""
        if self._process is None:
            self._become(Absent())
            return
        gone: Deferred[None] = Deferred()
        self._stopping.append(gone)
        if not isinstance(self._state, Stopping):
            now = self._world.clock.seconds()
            self._become(Stopping(pid=self._process.pid, since=now))
            self._process.terminate()
        await gone

    def reset_failures(self) -> None:
        """See `IEtcdServer.reset_failures`."""
        self._times = 0
        if isinstance(self._state, ChildFailed):
            now = self._world.clock.seconds()
            self._become(evolve(self._state, times=0, retry_at=now, gave_up=False))

    # -- inside ---------------------------------------------------------------------

    def _watch(self, process: FakeProcess, *, adopted: bool) -> None:
        self._process, self._adopted, self._served_at = process, adopted, None
        process.listeners.append(self._look)
        self._look()

    def _look(self) -> None:
        process = self._process
        if process is None:
            return
        if not process.running:
            self._end(process)
        elif isinstance(self._state, Stopping):
            return
        elif process.serving:
            self._serves(process)
        else:
            self._become(
                Starting(
                    pid=process.pid,
                    since=process.since,
                    adopted=self._adopted,
                    quarantined=process.quarantined,
                )
            )

    def _serves(self, process: FakeProcess) -> None:
        now = self._world.clock.seconds()
        if self._served_at is None:
            self._served_at = now
        paused_since = process.paused_since
        silent_since = None
        if paused_since is not None and now - paused_since >= MISSED_SECONDS:
            silent_since = paused_since + MISSED_SECONDS
        elif paused_since is not None:
            self._world.clock.callLater(MISSED_SECONDS, self._look)
        self._become(
            Serving(
                pid=process.pid,
                since=self._served_at,
                adopted=self._adopted,
                answering=silent_since is None,
                silent_since=silent_since,
                quarantined=process.quarantined,
            )
        )

    def _end(self, process: FakeProcess) -> None:
        self._process = None
        if isinstance(self._state, Stopping):
            self._become(Absent())
            stopping, self._stopping = self._stopping, []
            for gone in stopping:
                gone.callback(None)
            return
        now = self._world.clock.seconds()
        if self._served_at is not None and now - self._served_at >= _STEADY_SECONDS:
            self._times = 0
        self._fail(process.ended or diagnose(Exit(code=0), (), "/var/lib/etcd"))

    def _fail(self, problem: ChildProblem) -> None:
        self._times += 1
        gave_up = self._times >= _TRIES
        delay = self._backoff.delay(self._times, self._world.random)
        if gave_up:
            delay = self._backoff.maximum
        self._become(
            ChildFailed(
                times=self._times,
                problem=problem,
                retry_at=self._world.clock.seconds() + delay,
                gave_up=gave_up,
            )
        )

    def _become(self, state: ChildState) -> None:
        if state == self._state:
            return
        self._state = state
        for listener in tuple(self._listeners):
            listener()
