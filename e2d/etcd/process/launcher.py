"""
Starts the etcd process, or finds one that an earlier e2d left running.

Note [Start on a full disk]: an etcd that has data can start on a full disk, serve reads
and compact. So it is started even if e2d can't write etcd's log, or the file that
records which process was launched. A later e2d finds the process without that file: see
Note [Without a record] of `e2d.etcd.process.launch_record`. The first start of a new
member does fail, because its data has yet to be written.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence

from attrs import define, evolve, field, frozen

from twisted.internet.defer import Deferred, succeed
from twisted.logger import Logger

from e2d.advice import Advice, Command
from e2d.etcd.data.database import DataFormat, read_data_format
from e2d.etcd.data.line import recorded_line
from e2d.etcd.data.record_store import RecordStore
from e2d.etcd.process.binary import Binary, BinaryFinder, LaunchFailed
from e2d.etcd.process.child import Child, OnExit, adopt, setsid_command, spawn
from e2d.etcd.process.choice import BinaryChooser
from e2d.etcd.process.command_line import (
    EtcdSettings,
    PeerAccess,
    election_seconds,
    etcd_arguments,
    etcd_environment,
    flags_in,
    max_learners,
    max_learners_in,
    passwords_only_in,
    peer_access_in,
    quota_bytes_in,
)
from e2d.etcd.process.crashes import CrashHistory
from e2d.etcd.process.gateway import gateway_can_work, gateway_in, gateway_warnings
from e2d.etcd.process.launch_file import LaunchFile
from e2d.etcd.process.launch_record import (
    LaunchRecord,
    Orphan,
    find_orphan,
    settings_warning,
)
from e2d.etcd.process.log_file import open_log
from e2d.etcd.process.preflight import (
    bind_obstacle,
    data_in_use_problem,
    disk_problem,
    join_obstacle,
    start_obstacle,
)
from e2d.etcd.process.procfs import Processes
from e2d.etcd.process.upgrades import (
    PeerEtcd,
    panics_on_v2_member_requests,
    reads_members_from_database,
    unchecked_problem,
    upgrade_problem,
)
from e2d.etcd.process.v2_keys import takeover_problem
from e2d.etcd.process.versions import (
    is_supported,
    password_refusal,
    version_refusal,
    version_warnings,
)
from e2d.interfaces import DataDirectoryError, IDaemonReactor
from e2d.model import (
    ChildProblem,
    EtcdMember,
    EtcdStart,
    EtcdVersion,
    InitialState,
    NodeName,
    ProblemKind,
)
from e2d.model.etcd import MinorVersion
from e2d.model.peer_state import LINE_PENDING
from e2d.model.trust import TrustedCAs
from e2d.support.files import RunInPool

_RESTART_FAILS = "etcd is running, but a restart would fail: "

_OOM_SCORE_INCREASE = 100
"""The increase of e2d's ``oom_score_adj``, so that Linux kills e2d before etcd."""


def log_path(data_dir: str) -> str:
    """The path of etcd's log: ``<dataDir>/e2d/etcd.log``."""
    return os.path.join(data_dir, "e2d", "etcd.log")


def _check_takeover(data_dir: str, command: Sequence[str]) -> None:
    """Check data that has no sign of an etcd that e2d started on it. Blocks."""
    is_new = not (os.path.exists(log_path(data_dir)) or recorded_line(data_dir))
    if is_new and (problem := takeover_problem(data_dir, command)):
        raise LaunchFailed(problem)


def _read_cas(path: str) -> TrustedCAs | None:
    # Imported late: only a node with TLS needs it.
    from e2d.etcd.certs import pem_files  # noqa: PLC0415

    return pem_files.read_trusted(path)


def os_error_problem(error: OSError) -> ChildProblem:
    """
    Describe an unexpected error of the operating system that kept etcd from starting.
    """
    return disk_problem(error, "an operating system error prevented etcd's start")


@frozen(kw_only=True)
class PreparedLaunch:
    """
    A start of etcd that is checked and recorded, and ready for `Launcher.execute`.

    :param output: a descriptor of etcd's log file; `close` closes it.
    """

    launch: LaunchRecord
    environment: Mapping[str, str]
    output: int

    def close(self) -> None:
        """Close the descriptor of etcd's log file. Call this only once."""
        with contextlib.suppress(OSError):  # the descriptor is closed even then
            os.close(self.output)


@define(eq=False, repr=False)
class Launcher:
    """
    Starts the etcd process, or finds it.

    A start is `prepare`, `execute`, `record_pid`; `remove_record` follows the end of
    the process.

    :param environment: e2d's own; etcd inherits few variables of it.
    :param make_id: returns 16 or more random hexadecimal digits, new each time.
    :param peers: returns the other nodes of the cluster, as far as they are known.
    :param may_restrict: says whether a start restricts the peer port; None: never.
    :ivar version: the version of the running etcd, or else of the one that would be
        started. None until the binary was asked.
    :ivar last_started: the version of the etcd that was last started or adopted.
    :ivar trusted_cas: the CAs of the etcd that was last started or adopted, if known.
    :ivar failures: what the last start could not write, or why the next would fail.
    """

    _reactor: IDaemonReactor
    _records: RecordStore
    _run_in_pool: RunInPool
    settings: EtcdSettings
    _environment: Mapping[str, str]
    _make_id: Callable[[], str]
    crash_history: CrashHistory
    _peers: Callable[[], Iterable[PeerEtcd]] = tuple
    _processes: Processes = field(factory=Processes)
    _may_restrict: Callable[[EtcdStart], Awaitable[bool]] | None = None
    trusted_cas: TrustedCAs | None = field(default=None, init=False)
    version: EtcdVersion | None = field(default=None, init=False)
    _command: tuple[str, ...] | None = field(default=None, init=False)
    last_started: EtcdVersion | None = field(default=None, init=False)
    failures: list[str] = field(factory=list, init=False)
    _file: LaunchFile = field(init=False)
    _binary_finder: BinaryFinder = field(init=False)
    _chooser: BinaryChooser = field(init=False)
    _ordered_line: MinorVersion | None = field(default=None, init=False)
    _version_request: Deferred[None] = field(factory=lambda: succeed(None), init=False)
    _setsid_command: tuple[str, ...] = field(factory=setsid_command, init=False)
    _log: Logger = field(factory=Logger, init=False)

    def __attrs_post_init__(self) -> None:
        self._file = LaunchFile(self._records)
        self._binary_finder = BinaryFinder(self._reactor, self._environment)
        self._chooser = BinaryChooser(
            self._binary_finder, self._run_in_pool, self.settings
        )

    def reconfigure(self, settings: EtcdSettings) -> None:
        """Use other settings from the next start of etcd on."""
        before = self.wanted_line
        self.settings = settings
        self._chooser.settings = settings
        if self._command is None and self.wanted_line != before:
            self._version_request.cancel()
            self.request_version()

    @property
    def binary(self) -> str:
        """The path of this node's etcd, or a name that is searched on PATH."""
        if self._chooser.chooses and self._command:
            return self._command[0]
        return self._chooser.name_for(self.version.line if self.version else None)

    @property
    def wanted_line(self) -> MinorVersion | None:
        """The minor version in ``etcd.version``; None if unset or without effect."""
        return self.settings.options.line if self._chooser.chooses else None

    @property
    def only_line(self) -> MinorVersion | None:
        """The minor version of etcd; see `e2d.model.peer_state.PeerState`."""
        if self._chooser.chooses:
            return None
        if self.version is None:
            return None if self._version_request.called else LINE_PENDING
        return self.version.line

    def allow_upgrade(self) -> None:
        """Let etcd's next start, and no later one, move towards ``etcd.version``."""
        self._ordered_line = self.wanted_line

    @property
    def max_learners(self) -> int:
        """The running etcd's ``--max-learners``, or else the value for a start now."""
        if self._command is None:
            return max_learners(self.settings, self.version)
        return max_learners_in(self._command)

    @property
    def peer_access(self) -> PeerAccess | None:
        """
        Which certificates etcd's peer port accepts; None unless etcd runs with known
        flags.
        """
        return peer_access_in(self._command, self.settings) if self._command else None

    @property
    def runs_passwords_only(self) -> bool:
        """Whether the running etcd has TLS, but asks clients for no certificate."""
        return passwords_only_in(self._command or ())

    @property
    def password_refusal(self) -> str | None:
        """Why etcd asks for certificates although the settings say otherwise."""
        return (
            password_refusal(self.version)
            if self.settings.wants_passwords_only
            else None
        )

    @property
    def has_gateway(self) -> bool:
        """Whether the running etcd has its JSON gateway on, as it has by default."""
        return gateway_in(self._command or ())

    @property
    def quota_bytes(self) -> int:
        """
        The database quota on the running etcd's command line, or else the configured
        quota.
        """
        running = quota_bytes_in(self._command) if self._command else 0
        return running if running > 0 else self.settings.quota_bytes

    @property
    def election_seconds(self) -> float:
        """The running etcd's election timeout, or else the configured timeout."""
        configured = dict(self.settings.options.extra_args)
        return election_seconds(flags_in(self._command or ()) or configured)

    @property
    def warnings(self) -> Sequence[str]:
        """
        Warnings of how this node's etcd differs from its settings or its peers, one
        line each.
        """
        gateway = gateway_warnings(self.settings, self._command or ())
        lines = self._chooser.warnings(self.version, self._peers())
        return (*gateway, *lines)

    def request_version(self) -> None:
        """
        Ask the etcd binary for its version in the background, before a start needs it.
        """
        # Errors are ignored here: the start finds them again and reports them.
        request = Deferred.fromCoroutine(self._chooser.for_data(self.settings.data_dir))
        known = request.addCallback(self._set_intended_version)
        self._version_request = known.addErrback(lambda _: None)

    def _set_intended_version(self, binary: Binary) -> None:
        """
        Note the version of the etcd that would be started, unless one runs already.

        This lets the nodes of a new cluster agree on a version before any starts.
        """
        if self._command is None:
            self._set_version(binary.version)

    async def cancel_version_request(self) -> None:
        """
        Cancel the background run of ``etcd --version``; return when its process is
        gone.
        """
        self._version_request.cancel()
        await self._version_request

    async def _find_binary(self, start: EtcdStart) -> Binary:
        """
        Choose the binary with which to start etcd.

        If a requested upgrade fails its checks, a warning is logged and etcd stays on
        its current minor version.
        """
        await self._version_request
        ordered = self._ordered_line
        self._ordered_line = None
        still_wanted = ordered is not None and ordered == self.wanted_line
        is_restored = start.quarantined
        if still_wanted and not is_restored and await self._chooser.has_data():
            try:
                binary = await self._checked_binary(start, ordered)
                await self._chooser.record(self.settings.data_dir, binary.version.line)
            except (LaunchFailed, DataDirectoryError) as error:
                self._log.warn(
                    "etcd keeps its minor version: {reason}", reason=str(error)
                )
        return await self._chooser.for_start(start, self._peers())

    async def _checked_binary(
        self, start: EtcdStart, wanted: MinorVersion | None
    ) -> Binary:
        """
        Find the etcd binary for a restart, and check that it accepts data and flags.

        :param wanted: the minor version to move towards; None keeps the present one.
        """
        if wanted is None:
            binary = await self._chooser.for_data(self.settings.data_dir)
        else:
            running = {
                str(peer.name): peer.version for peer in self._peers() if peer.serves
            }
            if self.version is not None:
                running["this node"] = self.version
            binary = await self._chooser.for_upgrade(wanted, running)
        self._require_allowed(binary.version)
        written, unchecked = await self._read_data(binary.version)
        last = self.last_started
        # An etcd that was adopted without a record may be of any line.
        moves = last.line != binary.version.line if last else self._command is not None
        if unchecked and moves:
            raise LaunchFailed(unchecked)
        command = await self._checked_command(binary, start, written)
        await self._binary_finder.check_flags(binary, command[1:])
        return binary

    def _require_allowed(self, version: EtcdVersion) -> None:
        refused = version_refusal(
            version,
            cluster_size=self.settings.cluster_size,
            allowed=self.settings.options.allow_version,
        )
        if refused is not None:
            raise LaunchFailed(refused)

    async def next_version(self, settings: EtcdSettings) -> EtcdVersion | None:
        """
        The etcd that an operator's restart with these settings would start; None if
        none fits. It may still be refused.
        """
        chooser = BinaryChooser(self._binary_finder, self._run_in_pool, settings)
        wanted = settings.options.line if chooser.chooses else None
        try:
            if wanted is None:
                return (await chooser.for_data(settings.data_dir)).version
            return (await chooser.for_upgrade(wanted, {})).version
        except LaunchFailed:
            return None

    async def restart_problem(self, *, upgrade: bool = False) -> str | None:
        """
        The reason why a restart of the running etcd would fail; None if none is seen.
        """
        start = EtcdStart(
            name=NodeName("any"), peers=(), token="", state=InitialState.EXISTING
        )
        try:
            await self._checked_binary(start, self.wanted_line if upgrade else None)
            problem = await self._run_in_pool(self._new_port_problem)
        except LaunchFailed as error:
            problem = error.problem
        if problem is None:
            return None
        return Advice(f"{problem.message}; ", problem.remedy)

    async def join_problem(
        self, voters: Sequence[EtcdMember], size_bytes: int
    ) -> str | None:
        """
        The reason why this node could not replace one of these voters, whose data has
        this size; None if it could.
        """
        settings = self.settings
        peers = tuple((NodeName(voter.name), voter.peer_urls[0]) for voter in voters)
        start = EtcdStart(
            name=NodeName("any"), peers=peers, token="", state=InitialState.EXISTING
        )
        lines = {
            peer.version.line for peer in self._peers() if peer.name in dict(peers)
        }
        try:
            binary = await self._chooser.for_start(start, self._peers())
            self._require_allowed(binary.version)
            if binary.version.line not in lines:
                return (
                    f"etcd is {binary.version} here, but no voter runs the same minor"
                    " version"
                )
            if self._command is not None:
                return None  # it runs as a learner
            command = await self._checked_command(binary, evolve(start, peers=()), None)
            await self._binary_finder.check_flags(binary, command[1:])
        except LaunchFailed as error:
            return Advice(f"{error.problem.message}; ", error.problem.remedy)
        urls = [url for _name, url in peers]
        return await self._run_in_pool(
            lambda: join_obstacle(settings, urls, size_bytes, self._processes)
        )

    def _new_port_problem(self) -> ChildProblem | None:
        """
        Try to bind the configured ports that the running etcd does not use yet. Return
        the problem that prevents it, or None. Blocks.
        """
        running = " ".join(self._command or ())
        wanted = self.settings.listen_addresses
        new = [
            address
            for address in wanted
            if running and f":{address.port}" not in running
        ]
        return bind_obstacle(new, self._processes)

    def _set_version(self, version: EtcdVersion) -> None:
        """Remember etcd's version, and log its known defects if it has changed."""
        if version != self.version:
            self.version = version
            for warning in filter(
                None, (*version_warnings(version), self.password_refusal)
            ):
                self._log.warn("{reason}", reason=warning)

    async def prepare(self, start: EtcdStart) -> PreparedLaunch:
        """
        Check that etcd can start, write the launch record and open the log.

        See Note [Start on a full disk].

        :raises LaunchFailed: etcd can't start; nothing is left behind.
        :raises OSError: likewise.
        """
        binary = await self._find_binary(start)
        self._set_version(binary.version)
        self._require_allowed(binary.version)
        settings = self.settings
        addresses = settings.listen_addresses
        if start.quarantined:
            addresses = (*addresses, settings.quarantine_address)
        obstacle = await self._run_in_pool(
            lambda: start_obstacle(settings.data_dir, addresses, self._processes)
        )
        if obstacle is not None:
            raise LaunchFailed(obstacle)
        restricts = self._may_restrict is not None and await self._may_restrict(start)
        written, unchecked = await self._read_data(binary.version)
        command = await self._checked_command(
            binary, start, written, restricts_peers=restricts
        )
        await self._run_in_pool(lambda: _check_takeover(settings.data_dir, command))
        if unchecked is not None:  # a refusal would keep a member down for a doubt
            self._log.warn("{reason}; starting it anyway", reason=unchecked.message)
        tls = settings.peer_tls or settings.client_tls
        self.trusted_cas = (
            None if tls is None else await self._run_in_pool(lambda: _read_cas(tls.ca))
        )
        launch = LaunchRecord(
            trusted_cas=self.trusted_cas,
            launch_id=self._make_id(),
            boot_id=self._processes.boot_id(),
            version=str(binary.version),
            command=command,
            start=start,
            crashes=self.crash_history.crashes,
        )
        self._file.launch_id = launch.launch_id
        self._command = launch.command
        self.version = binary.version  # a reload may have set another meanwhile
        self.last_started = binary.version
        self.failures.clear()
        await self._write_record_if_possible(launch, binary.version.line)
        return PreparedLaunch(
            launch=launch,
            environment=etcd_environment(self._environment, settings, launch.launch_id),
            output=await self._open_log(launch),
        )

    async def _read_data(
        self, version: EtcdVersion
    ) -> tuple[DataFormat | None, ChildProblem | None]:
        """
        Read the format of etcd's data directory, to check that etcd ``version`` can run
        on it.

        :return: the format, or None if there is no readable database; and the reason
            why the data could not be fully checked, if any.
        """
        data_dir = self.settings.data_dir
        log = panics_on_v2_member_requests(version)
        compare = reads_members_from_database(version)
        written = await self._run_in_pool(
            lambda: read_data_format(data_dir, read_log=log, compare_members=compare)
        )
        has_data = await self._chooser.has_data()
        unchecked = unchecked_problem(version, written) if has_data else None
        return written, unchecked

    async def _checked_command(
        self,
        binary: Binary,
        start: EtcdStart,
        written: DataFormat | None,
        *,
        restricts_peers: bool = False,
    ) -> tuple[str, ...]:
        """
        Build etcd's command line, and check that its version fits the data and peers.

        :raises LaunchFailed: this version of etcd cannot be started yet.
        """
        settings = self.settings
        version = binary.version
        if written is not None and written.storage_version is not None:
            # Learners beyond the configured spares may be removed already, but the
            # removal has not reached this data, and etcd counts what it finds.
            settings = evolve(
                settings, spares=max(settings.spares, written.learner_count)
            )
        if password_refusal(version):
            start = evolve(start, passwords_only=False)
        gateway = start.passwords_only or await self._run_in_pool(
            lambda: gateway_can_work(settings, version)
        )
        settings = evolve(settings, gateway=gateway, restricts_peers=restricts_peers)
        settings = evolve(settings, is_script=await self._run_in_pool(binary.is_script))
        command = (binary.path, *etcd_arguments(settings, start, version))
        initial_members = {name for name, _ in start.peers}
        problem = upgrade_problem(
            version,
            written,
            [
                peer
                for peer in self._peers()
                if peer.is_member or peer.name in initial_members
            ],
            max_learners=max_learners_in(command),
            flags=command[1:],
        )
        if problem is not None:
            raise LaunchFailed(problem)
        return command

    async def _write_record_if_possible(
        self, launch: LaunchRecord, line: MinorVersion
    ) -> None:
        try:
            await self._chooser.record(self.settings.data_dir, line)
        except DataDirectoryError as error:
            self._continue_on_existing_data(
                launch, error, "etcd's version can't be recorded on disk"
            )
        try:
            await self._file.write(launch)
        except (DataDirectoryError, OSError) as error:
            self._continue_on_existing_data(
                launch, error, "etcd's start can't be recorded on disk"
            )

    async def _open_log(self, launch: LaunchRecord) -> int:
        path = log_path(self.settings.data_dir)
        try:
            return await self._run_in_pool(lambda: open_log(path))
        except OSError as error:
            self._continue_on_existing_data(launch, error, "etcd's log can't be opened")
        return os.open(os.devnull, os.O_WRONLY | os.O_CLOEXEC)

    def _continue_on_existing_data(
        self, launch: LaunchRecord, error: DataDirectoryError | OSError, what: str
    ) -> None:
        """
        Handle a write error before etcd's start: only warn if the cluster exists
        already, else fail the start.

        See Note [Start on a full disk].
        """
        if launch.start.state is not InitialState.EXISTING:
            raise LaunchFailed(disk_problem(error, what)) from error
        self._note_failure(
            f"{what}: {error}; etcd was started anyway, on its existing data"
        )

    def _note_failure(self, text: str) -> None:
        self.failures.append(text)
        self._log.warn("{reason}", reason=text)

    def execute(self, prepared: PreparedLaunch, on_exit: OnExit) -> Child:
        """
        Start the etcd process of a prepared launch.

        :raises LaunchFailed: no process could be made.
        """
        command = (*self._setsid_command, *prepared.launch.command)
        try:
            child = spawn(
                self._reactor,
                self._processes,
                command,
                prepared.environment,
                prepared.output,
                on_exit,
            )
        except OSError as error:
            raise LaunchFailed(
                ChildProblem(
                    kind=ProblemKind.EXITED,
                    message=f"could not start a process for etcd: {error}",
                    remedy="raise the limits on processes and memory",
                )
            ) from error
        self._prefer_for_oom_kill(child.pid)
        return child

    async def record_pid(self, prepared: PreparedLaunch, child: Child) -> None:
        """Add etcd's pid to the launch record, which saves a later e2d a search."""
        start_time = self._processes.start_time(child.pid)
        try:
            await self._file.write(prepared.launch.with_process(child.pid, start_time))
        except (DataDirectoryError, OSError) as error:
            self._log.warn(
                "etcd's pid could not be recorded on disk: {reason}", reason=str(error)
            )

    async def remove_record(self) -> None:
        """Delete the file that describes etcd's start, after that etcd has ended."""
        try:
            await self._file.remove()
        finally:
            self._command = None
            self.failures.clear()

    async def adopt(self, on_exit: OnExit) -> tuple[Child, LaunchRecord | None] | None:
        """
        Find an etcd that an earlier e2d left running on our data, and watch it.

        :return: the process and, if known, how it was started; None if there is none.
        :raises LaunchFailed: a process that no e2d started uses the data.
        :raises OSError: the processes can't be listed.
        """
        launch = await self._file.read()
        data_dir = self.settings.data_dir
        found = await self._run_in_pool(
            lambda: find_orphan(launch, data_dir, self._processes)
        )
        self.crash_history.resume(launch, still_runs=found is not None)
        if found is None:
            return None
        if not isinstance(found, Orphan):
            raise LaunchFailed(data_in_use_problem(data_dir, found))
        child = adopt(
            self._reactor, self._processes, found.pid, found.start_time, on_exit
        )
        if child is None:
            return None
        self._file.launch_id = found.launch_id
        self._prefer_for_oom_kill(None)
        launch = found.launch
        self.trusted_cas = None if launch is None else launch.trusted_cas
        self._command = () if launch is None else launch.command
        self.last_started = None if launch is None else launch.release
        return child, launch

    async def compare_settings(self, launch: LaunchRecord | None) -> str | None:
        """
        Compare the settings of an adopted etcd with those that it would get now.

        This asks the binary for its version, which may take a while. May be cancelled.

        :param launch: how the running etcd was started, None if that is not known.
        :return: a line for the operator if the settings differ or are unknown. Problems
            that would make a restart fail go to `failures` instead.
        """
        data_dir = self.settings.data_dir
        running = launch.release if launch and self._chooser.chooses else None
        if running is not None and await self._chooser.has_data():
            # New members take their line from the version that this node announces.
            self._set_version(running)
            with contextlib.suppress(DataDirectoryError):  # the next start reports it
                await self._chooser.record(data_dir, running.line)
        try:
            binary = await self._chooser.for_data(data_dir)
        except LaunchFailed as error:
            self._note_failure(Advice(_RESTART_FAILS, error))
            return None
        self._set_version(running or binary.version)
        if not is_supported(binary.version):
            self._note_failure(
                f"{_RESTART_FAILS}the installed etcd {binary.version} is not supported;"
                " install a supported version"
            )
            return None
        if launch is None:
            return Advice(
                "etcd is running with unknown settings: run ",
                Command("e2d restart"),
                " to apply the current configuration",
            )
        return settings_warning(launch, self.settings, binary.path, binary.version)

    def _prefer_for_oom_kill(self, pid: int | None) -> None:
        try:
            self._processes.prefer_for_oom_kill(pid, _OOM_SCORE_INCREASE)
        except (OSError, ValueError) as error:
            self._log.debug(
                "Could not adjust the OOM scores of e2d and etcd: {reason}",
                reason=str(error),
            )
