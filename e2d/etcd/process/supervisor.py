"""
The supervisor of this node's etcd process: the implementation of `IEtcdServer`.

It connects the parts. `e2d.etcd.process.lifecycle` is the state machine,
`e2d.etcd.process.launcher` starts the process or finds one that runs already,
`e2d.etcd.process.health` probes it, and `e2d.etcd.process.diagnosis` finds out why it
ended. The supervisor never restarts etcd by itself: after a failure its state says when
another start is worth trying.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Sequence
from functools import partial
from random import Random
from typing import Self

from attrs import define

from twisted.internet.defer import CancelledError, Deferred
from twisted.internet.interfaces import IReactorTime
from twisted.logger import Logger
from twisted.python.failure import Failure
from zope.interface import implementer

from e2d.advice import Advice, Command
from e2d.etcd.process.binary import LaunchFailed
from e2d.etcd.process.child import Child
from e2d.etcd.process.command_line import (
    EtcdSettings,
    hidden_levels,
    settings_warnings,
    stop_timeout_seconds,
)
from e2d.etcd.process.diagnosis import Exit, diagnose
from e2d.etcd.process.health import HealthChecker, Probe
from e2d.etcd.process.launch_record import LaunchRecord, address_drift
from e2d.etcd.process.launcher import (
    Launcher,
    PreparedLaunch,
    log_path,
    os_error_problem,
)
from e2d.etcd.process.lifecycle import (
    LifecycleInputs,
    SupervisedProcess,
    SupervisionLimits,
    build_lifecycle,
)
from e2d.etcd.process.log_file import LogFile, LogFollower
from e2d.etcd.process.log_lines import LogLevel, LogLine
from e2d.etcd.process.preflight import DiskState, disk_state
from e2d.etcd.process.procfs import is_database_open
from e2d.etcd.process.versions import version_warnings
from e2d.interfaces import IDaemonReactor, IEtcdServer
from e2d.model import (
    Absent,
    Address,
    ChildFailed,
    ChildState,
    EtcdStart,
    EtcdVersion,
    MemberID,
    ProblemKind,
    Serving,
    Starting,
    format_id,
)
from e2d.model.etcd import MinorVersion
from e2d.model.trust import TrustedCAs
from e2d.support.deadlines import finishes_within
from e2d.support.files import RunInPool
from e2d.support.services import Backoff, shielded

_LINES_KEPT = 200
_LOG_READ_SECONDS = 2.0
_COMPARISON_END_SECONDS = 2.0

_PLAINTEXT_AT_TLS_SERVER = "grpc: Server.Serve failed to complete security handshake"
"""
The log line which shows that etcd wrongly treats plaintext connections as TLS.

After some starts, etcd 3.4.23 gives the plaintext connections of a port with both
schemes to its gRPC server for TLS. Its own gateway then causes this line at once.
"""


@implementer(IEtcdServer)
class EtcdSupervisor:
    """
    Starts, adopts, watches and stops the etcd of this node.

    :param probe: asks etcd for its status, through its client API.
    :param run_in_pool: runs blocking functions.
    :param expected_member: returns the member whose data the directory holds, None if
        it is not known.
    :param on_log_line: called with each line of etcd's log.
    """

    _log = Logger()

    def __init__(
        self,
        reactor: IDaemonReactor,
        probe: Probe,
        run_in_pool: RunInPool,
        launcher: Launcher,
        *,
        random: Random,
        expected_member: Callable[[], MemberID | None] = lambda: None,
        on_log_line: Callable[[LogLine], None] = lambda _line: None,
        backoff: Backoff | None = None,
        limits: SupervisionLimits | None = None,
    ) -> None:
        limits = limits or SupervisionLimits()
        self._clock: IReactorTime = reactor
        self._settings = launcher.settings
        self._run_in_pool = run_in_pool
        self._settings_warning: str | None = None
        self._comparison: Deferred[None] | None = None
        self._stop_count = 0
        self._last_lines: deque[LogLine] = deque(maxlen=_LINES_KEPT)
        self._log_follower = LogFollower(
            reactor,
            LogFile(log_path(self._settings.data_dir)),
            run_in_pool,
            self._keep_line,
            on_any_line=on_log_line,
            hidden=lambda: hidden_levels(self._settings),
        )
        self._launcher = launcher
        self._process = SupervisedProcess(
            clock=reactor,
            health=HealthChecker(reactor, probe, limits.health_check_seconds),
            limits=limits,
            backoff=backoff or Backoff(),
            random=random,
            diagnose=self._start_diagnosis,
            clean_up=self._start_cleanup,
            expected_member=expected_member,
            log=self._log,
        )
        self._lifecycle = build_lifecycle(self._process)

    def _keep_line(self, line: LogLine) -> None:
        """Keep a line of etcd's log, but let no long trace displace a fatal error."""
        lines = self._last_lines
        if len(lines) < _LINES_KEPT or lines[0].level is not LogLevel.FATAL:
            lines.append(line)

    def state(self) -> ChildState:
        """The present state of the etcd process."""
        return self._process.state

    def has_crashed(self) -> bool:
        """Whether etcd has ended uncleanly, and has not served since."""
        return self._process.has_crashed

    def quarantine_address(self) -> Address | None:
        """The address of an etcd in quarantine; None unless one is running."""
        quarantined = self._process.child is not None and self._process.quarantined
        return self._settings.quarantine_address if quarantined else None

    def version(self) -> EtcdVersion | None:
        """
        The version of the running etcd, or else of the etcd that would be started; None
        until that is known.
        """
        return self._launcher.version

    def trusted_cas(self) -> TrustedCAs | None:
        """
        The CAs that the running etcd loaded at its start; None if they are not known.
        """
        return self._launcher.trusted_cas

    def quota_bytes(self) -> int:
        """The configured size limit of etcd's database, in bytes."""
        return self._settings.quota_bytes

    def running_quota_bytes(self) -> int:
        """The quota that etcd was started with, which a reload does not change."""
        return self._launcher.quota_bytes

    def election_seconds(self) -> float:
        """The election timeout that etcd was started with."""
        return self._launcher.election_seconds

    def max_learners(self) -> int:
        """The running etcd's ``--max-learners``, or else the value for a start now."""
        return self._launcher.max_learners

    def runs_passwords_only(self) -> bool:
        """Whether the running etcd has TLS, but asks clients for no certificate."""
        return self._launcher.runs_passwords_only

    def allows_passwords_only(self) -> bool:
        """Whether the settings want passwords only, and etcd's release is safe then."""
        return (
            self._settings.wants_passwords_only and not self._launcher.password_refusal
        )

    def refuses_plaintext(self) -> bool:
        """
        Whether the running etcd should serve HTTP and HTTPS, but serves only HTTPS.
        """
        settings = self._settings
        # With this flag gRPC makes all handshakes, so any client can cause the line.
        split = "listen-client-http-urls" in dict(settings.options.extra_args)
        if settings.migration is None or split:
            return False
        return any(_PLAINTEXT_AT_TLS_SERVER in line.text for line in self._last_lines)

    def warnings(self) -> Sequence[str]:
        """
        Warnings for the operator about etcd's process and settings, one line each.
        """
        return tuple(filter(None, (*self._launcher.warnings, self._settings_warning)))

    def failures(self) -> Sequence[str]:
        """The failures of etcd's process, one line each."""
        lines = (
            *self._launcher.failures,
            self._launcher.password_refusal,
            self._foreign_member_warning(),
            self._process.stop_problem,
        )
        return tuple(line for line in lines if line is not None)

    def standing_warnings(self) -> Sequence[str]:
        """The lasting warnings about etcd's settings and its version's known bugs."""
        version = self._launcher.version
        known_bugs = () if version is None else version_warnings(version)
        return (*settings_warnings(self._settings), *known_bugs)

    def _foreign_member_warning(self) -> str | None:
        """A warning if another member answers at the address of our etcd."""
        if self._process.foreign_member is None:
            return None
        who = f"member {format_id(self._process.foreign_member)}"
        where = self.quarantine_address() or self._settings.client.listen
        remedy = "stop the process that listens there (`ss -ltnp` shows it)"
        if self._process.adopted:
            remedy = Advice(
                "etcd is not running with the configured addresses: run ",
                Command("e2d restart"),
                " to apply them",
            )
        return Advice(
            f"etcd {who} answers on {where}, but is not this node's member; ", remedy
        )

    async def restart_problem(self, *, upgrade: bool = False) -> str | None:
        """
        The reason why a restart of the running etcd would fail; None if none is seen.
        """
        return await self._launcher.restart_problem(upgrade=upgrade)

    def allow_upgrade(self) -> None:
        """Let etcd's next start, and no later one, move towards ``etcd.version``."""
        self._launcher.allow_upgrade()

    def wanted_line(self) -> MinorVersion | None:
        """The minor version in ``etcd.version``; None if unset or without effect."""
        return self._launcher.wanted_line

    def only_line(self) -> MinorVersion | None:
        """The minor version of etcd; see `e2d.model.peer_state.PeerState`."""
        return self._launcher.only_line

    def binary(self) -> str:
        """The path of this node's etcd, or a name that is searched on PATH."""
        return self._launcher.binary

    def reconfigure(self, settings: EtcdSettings) -> None:
        """
        Use other settings from the next start on; a running etcd is not touched.

        :param settings: must name the same data directory.
        """
        assert settings.data_dir == self._settings.data_dir
        self._settings = settings
        self._launcher.reconfigure(settings)

    def subscribe(self, listener: Callable[[], None]) -> None:
        """Call ``listener`` after each change of the etcd process's `state`."""
        self._process.listeners.append(listener)

    def reset_failures(self) -> None:
        """Reset the count of etcd's consecutive failures, and allow a start at once."""
        self._lifecycle.reset_failures()

    async def adopt(self) -> bool:
        """Find an etcd that an earlier e2d left running, and watch it from now on."""
        if not await self._begin_attempt():
            return False
        async with _StartAttempt(self._lifecycle, self._log) as attempt:
            await self._adopt_running(attempt)
        if isinstance(self._process.state, Starting | Serving):
            return True
        self._launcher.request_version()
        return False

    async def _adopt_running(self, attempt: _StartAttempt) -> None:
        adopted = await self._launcher.adopt(self._lifecycle.exited)
        if adopted is None:
            return
        child, launch = adopted
        pid = child.pid
        attempt.succeeded = True
        self._watch(child, launch, adopted=True)
        self._log.info("Adopted the etcd that was already running (pid {pid})", pid=pid)
        if not self._process.stop_requested:
            self._start_comparison(launch)
        await self._log_follower.start(f"/proc/{pid}/fd/2")

    async def start(self, start: EtcdStart) -> None:
        """Execute etcd, or adopt one that an earlier e2d started on this data."""
        if not await self._begin_attempt():
            return
        async with _StartAttempt(self._lifecycle, self._log) as attempt:
            try:
                prepared = await self._launcher.prepare(start)
            except LaunchFailed as error:
                if error.problem.kind is not ProblemKind.DATA_LOCKED:
                    raise
                await self._adopt_running(attempt)
                return
            child = await self._execute(prepared, attempt)
            if child is not None:
                await self._launcher.record_pid(prepared, child)

    async def _begin_attempt(self) -> bool:
        """
        Begin to start or adopt etcd, once the cleanup after the last stop has ended.

        :return: False if another stop was requested in the meantime.
        """
        assert isinstance(self._process.state, Absent | ChildFailed)
        stops = self._stop_count
        if self._process.is_cleaning_up:
            await self._process.wait_for_cleanup()
        if self._stop_count != stops:
            return False
        self._lifecycle.prepare()
        return True

    async def _execute(
        self, prepared: PreparedLaunch, attempt: _StartAttempt
    ) -> Child | None:
        try:
            await self._log_follower.stop()
            self._last_lines.clear()
            await self._log_follower.start()
            if self._process.stop_requested:
                return None
            child = self._launcher.execute(prepared, self._lifecycle.exited)
            attempt.succeeded = True
            self._watch(child, prepared.launch, adopted=False)
            return child
        finally:
            prepared.close()
            if not attempt.succeeded:
                await self._log_follower.stop()

    def _watch(
        self, child: Child, launch: LaunchRecord | None, *, adopted: bool
    ) -> None:
        """Start supervising an etcd process that was just started, or found running."""
        limit = self._process.limits.stop_seconds
        self._process.stop_seconds = limit or stop_timeout_seconds(self._settings)
        drift = address_drift(launch, self._settings) if adopted and launch else None
        starting = Starting(
            pid=child.pid,
            since=self._clock.seconds(),
            adopted=adopted,
            address_drift=drift,
            quarantined=launch is not None and launch.start.quarantined,
        )
        self._lifecycle.spawned(child, starting)

    async def stop(self) -> None:
        """
        Stop etcd with SIGTERM, and SIGKILL after a time limit; return when the process
        is gone.
        """
        self._stop_count += 1
        gone = self._process.wait_for_cleanup()
        state = self._process.state
        self._lifecycle.terminate()
        if isinstance(state, Serving) and state.quarantined:
            await self._hurry_stop(gone)
        else:
            await gone
        await self._launcher.cancel_version_request()

    async def _hurry_stop(self, gone: Deferred[None]) -> None:
        is_open = partial(is_database_open, self._settings.data_dir)
        killing = Deferred.fromCoroutine(
            self._process.kill_once_closed(lambda: self._run_in_pool(is_open))
        )
        try:
            await gone
        finally:
            killing.addErrback(lambda failure: failure.trap(CancelledError)).cancel()

    def _start_comparison(self, launch: LaunchRecord | None) -> None:
        # In the background: health checks must not wait for the binary's answer.
        comparing = Deferred.fromCoroutine(self._launcher.compare_settings(launch))
        self._comparison = comparing.addCallbacks(
            self._on_compared, self._on_comparison_failed
        )

    def _on_compared(self, warning: str | None) -> None:
        self._settings_warning = warning
        if warning is not None:
            self._log.warn("{reason}", reason=warning)

    def _on_comparison_failed(self, failure: Failure) -> None:
        if not failure.check(CancelledError):
            self._log.failure(
                "The running etcd's settings could not be compared with the"
                " configuration because of a bug in e2d. etcd keeps running; if you"
                " have changed its settings, run {restart}",
                restart=Command("e2d restart"),
                failure=failure,
            )

    def _cancel_comparison(self) -> None:
        if self._comparison is not None:
            self._comparison.cancel()
        self._settings_warning = None

    async def _wait_for_comparison(self) -> None:
        comparing = self._comparison
        self._comparison = None
        if comparing is None:
            return
        if not await finishes_within(
            self._clock, _COMPARISON_END_SECONDS, shielded(comparing)
        ):
            self._log.warn(
                "The process etcd --version hangs and can't be stopped; e2d continues"
                " without it"
            )

    def _start_cleanup(self) -> None:
        self._cancel_comparison()
        cleanup = Deferred.fromCoroutine(self._clean_up())
        cleanup.addErrback(self._on_cleanup_failed).addCallback(self._on_cleaned_up)  # type: ignore[unused-awaitable]

    async def _clean_up(self) -> None:
        await self._wait_for_comparison()
        await self._log_follower.stop()
        await self._launcher.remove_record()

    def _on_cleanup_failed(self, failure: Failure) -> None:
        self._log.failure("The cleanup after etcd exited failed", failure=failure)

    def _on_cleaned_up(self, _: object) -> None:
        self._lifecycle.cleaned_up()

    def _start_diagnosis(self, ended: Exit) -> None:
        self._cancel_comparison()
        # The timeout ends only the waiting. The reading itself goes on until it ends.
        read: Deferred[DiskState | None] = Deferred()
        reading = Deferred.fromCoroutine(self._read_log_to_end())
        reading.addErrback(self._on_log_unreadable).addCallback(read.callback)  # type: ignore[unused-awaitable]
        read.addTimeout(_LOG_READ_SECONDS, self._clock)  # type: ignore[unused-awaitable]
        read.addBoth(self._finish_diagnosis, ended)  # type: ignore[unused-awaitable]

    async def _read_log_to_end(self) -> DiskState:
        """Read the rest of etcd's log, and look at its disks."""
        await self._log_follower.stop()
        return await self._run_in_pool(lambda: disk_state(self._settings.data_dir))

    def _on_log_unreadable(self, failure: Failure) -> None:
        # The diagnosis then uses the lines that were read before.
        self._log.failure("etcd's log could not be read", failure=failure)

    def _finish_diagnosis(self, disk: DiskState | Failure | None, ended: Exit) -> None:
        disk = disk if isinstance(disk, DiskState) else DiskState()
        files = [self._settings.client_tls, self._settings.peer_tls]
        paths = [path for tls in files if tls for path in (tls.ca, tls.cert, tls.key)]
        problem = diagnose(
            ended,
            tuple(self._last_lines),
            self._settings.data_dir,
            paths,
            disk_full=disk.is_full,
            no_inodes=disk.lacks_inodes,
            unwritable=disk.unwritable,
            version=self._launcher.version,
        )
        served = isinstance(self._process.state, Serving)
        self._launcher.crash_history.note_exit(ended, problem, served=served)
        self._lifecycle.diagnosed(problem)


@define(eq=False, repr=False)
class _StartAttempt:
    """
    A context manager around starting or adopting etcd. It tells the supervisor's state
    machine if the attempt fails or is cancelled.

    :param succeeded: whether there is an etcd process now. From then on an ``OSError``
        is only logged.
    """

    _lifecycle: LifecycleInputs
    _log: Logger
    succeeded: bool = False

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self, kind: object, error: BaseException | None, trace: object
    ) -> bool:
        if self.succeeded:
            if isinstance(error, OSError):
                self._log.warn(
                    "etcd is running, but an error occurred right after its start:"
                    " {reason}",
                    reason=str(error),
                )
            return isinstance(error, OSError)
        if isinstance(error, LaunchFailed):
            self._lifecycle.start_failed(error.problem)
            return True
        if isinstance(error, OSError):
            self._lifecycle.start_failed(os_error_problem(error))
            return True
        self._lifecycle.start_cancelled()
        return False
