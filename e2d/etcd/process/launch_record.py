"""
The record of a start of etcd, by which a later e2d finds the process again.

It is written twice: before the start, with a launch id that etcd gets in its
environment, and after the start, with the pid. If e2d is killed in between, the launch
id is enough to find the process.

Note [Without a record]: the record can be lost, old, or never written, because the disk
was full when etcd was started. So an etcd without a matching record is ours too if it
has any launch id in its environment, uses our data directory and runs as our user. Such
a process was started by an e2d for this directory, and this e2d holds the lock of the
directory, so it is the only one now. The settings of that etcd are read from its
arguments.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence

from attrs import evolve, frozen

from e2d.advice import Advice, Command
from e2d.etcd.bundled import is_bundled
from e2d.etcd.process.command_line import (
    LAUNCH_VARIABLE,
    SNAPSHOT_COUNT_FLAG,
    EtcdSettings,
    PeerAccess,
    address_flags,
    etcd_arguments,
    flags_in,
    passwords_only_in,
    peer_access_in,
    quarantine_host,
)
from e2d.etcd.process.gateway import gateway_in
from e2d.etcd.process.procfs import Processes, RunningProcess
from e2d.etcd.process.versions import is_supported
from e2d.formats.fields import Fields, list_of, typed
from e2d.model import AddressDrift, EtcdStart, EtcdVersion, InitialState, NodeName
from e2d.model.trust import TrustedCAs

# The flags of etcd that an `EtcdStart` becomes.
_START_FLAGS = (
    "name",
    "initial-cluster",
    "initial-cluster-token",
    "initial-cluster-state",
)

_text = typed(str, "a string that is not empty", bool)
_number = typed(int, "a positive whole number", lambda number: number > 0)
_time = typed(int, "seconds since 1970", lambda number: 0 <= number < 2**63)


@frozen
class Crashes:
    """
    The last unexpected ends of etcd; see `e2d.etcd.process.crashes`.

    :param times: in seconds since 1970, the oldest first.
    """

    times: tuple[int, ...] = ()
    last_cause: str | None = None


@frozen(kw_only=True)
class LaunchRecord:
    """
    The record of one start of etcd, by which a later e2d finds the process.

    :param launch_id: random; etcd has it in its environment.
    :param boot_id: identifies the boot of the machine.
    :param version: the version of the binary, as text; None if it is not known.
    :param command: the program and its arguments.
    :param trusted_cas: what its CA file held; None without TLS, or if not known.
    :param pid: None until the process was started.
    :param start_time: when the process started, in clock ticks since the boot.
    :param crashes: those before this start.
    """

    launch_id: str
    boot_id: str
    version: str | None
    command: tuple[str, ...]
    start: EtcdStart
    trusted_cas: TrustedCAs | None = None
    pid: int | None = None
    start_time: int | None = None
    crashes: Crashes = Crashes()

    @property
    def release(self) -> EtcdVersion | None:
        """The version of the started etcd as numbers; None if it is not known."""
        match = re.fullmatch(r"(\d{1,4})\.(\d{1,4})\.(\d{1,4})", self.version or "")
        return None if match is None else EtcdVersion(*map(int, match.groups()))

    def with_process(self, pid: int, start_time: int | None) -> LaunchRecord:
        """A copy of this launch record, with the pid and start time of the process."""
        return evolve(self, pid=pid, start_time=start_time)

    def to_record(self) -> dict[str, object]:
        """Encode this record of etcd's start as a JSON object."""
        return {
            "launch_id": self.launch_id,
            "boot_id": self.boot_id,
            "version": self.version,
            "command": list(self.command),
            "start": {
                "name": self.start.name,
                "peers": [list(peer) for peer in self.start.peers],
                "token": self.start.token,
                "state": self.start.state.value,
            },
            **({"trusted_cas": dict(self.trusted_cas)} if self.trusted_cas else {}),
            "pid": self.pid,
            "start_time": self.start_time,
            "crashed_at": list(self.crashes.times),
            "last_crash": self.crashes.last_cause,
        }

    @classmethod
    def from_command(
        cls, launch_id: str, boot_id: str, command: tuple[str, ...]
    ) -> LaunchRecord | None:
        """
        Rebuild a launch record from a running etcd's arguments; None if they are not as
        e2d writes them.

        :param command: the command line; an interpreter before the program is ignored.
        """
        first_flag = next(
            (at for at, argument in enumerate(command) if argument.startswith("--")), 0
        )
        flags = flags_in(command)
        try:
            name, peers, token, state = (flags[flag] for flag in _START_FLAGS)
            start = EtcdStart(
                name=NodeName(_text(name)),
                peers=tuple(_peer(peer) for peer in peers.split(",")),
                token=token,
                state=InitialState(state),
                quarantined=_is_quarantined(command),
                passwords_only=passwords_only_in(command),
            )
        except (KeyError, ValueError):
            return None
        return cls(
            launch_id=launch_id,
            boot_id=boot_id,
            version=None,
            command=command[max(0, first_flag - 1) :],
            start=start,
        )

    @classmethod
    def from_record(cls, record: Mapping[str, object]) -> LaunchRecord | None:
        """
        Decode the record of etcd's start from a JSON object; None if it is invalid.
        """
        try:
            fields = Fields(record)
            command = fields.required("command", list_of(_text))
            return cls(
                launch_id=fields.required("launch_id", _text),
                boot_id=fields.required("boot_id", _text),
                version=fields.required("version", _text),
                command=command,
                start=_start(fields.required("start", Fields), command),
                trusted_cas=_trusted_cas(record.get("trusted_cas")),
                pid=fields.optional("pid", _number),
                start_time=fields.optional("start_time", _number),
                crashes=Crashes(
                    fields.if_valid("crashed_at", list_of(_time)) or (),
                    fields.if_valid("last_crash", _text),
                ),
            )
        except ValueError:
            return None


@frozen(kw_only=True)
class Orphan:
    """
    An etcd that an earlier e2d started here, and that still runs.

    :param start_time: in clock ticks since the boot.
    :param launch_id: the launch id in its environment.
    :param launch: how it was started, None if that is not known.
    """

    pid: int
    start_time: int
    launch_id: str
    launch: LaunchRecord | None


def find_orphan(
    launch: LaunchRecord | None, data_dir: str, processes: Processes
) -> Orphan | RunningProcess | None:
    """
    Find the process that uses our data directory. Blocks.

    :param launch: what e2d recorded when it last started etcd; None if there is no
        record.
    :return: an `Orphan` if an e2d started the process, a `RunningProcess` if not, None
        if no process uses the data.
    :raises OSError: the processes can't be listed.
    """
    orphan = find_by_pid(launch, data_dir, processes)
    if orphan is None:
        orphan = _find_by_environment(launch, data_dir, processes)
    return processes.user_of_data_dir(data_dir) if orphan is None else orphan


def find_by_pid(
    launch: LaunchRecord | None, data_dir: str, processes: Processes
) -> Orphan | None:
    """Find the process that a launch record names, if it still runs. Blocks."""
    if launch is None or launch.pid is None or launch.start_time is None:
        return None
    if launch.boot_id != processes.boot_id():
        return None
    same = processes.start_time(launch.pid) == launch.start_time
    if not same or not processes.uses_data_dir(launch.pid, data_dir):
        return None
    return Orphan(
        pid=launch.pid,
        start_time=launch.start_time,
        launch_id=launch.launch_id,
        launch=launch,
    )


def _find_by_environment(
    launch: LaunchRecord | None, data_dir: str, processes: Processes
) -> Orphan | None:
    """
    Find an etcd that an earlier e2d started, by the launch ID in its environment.

    See Note [Without a record].
    """
    recorded = None if launch is None else launch.launch_id
    candidates = []
    for pid, launch_id in processes.started_on_data_dir(
        LAUNCH_VARIABLE, data_dir
    ).items():
        start_time = processes.start_time(pid)
        if start_time is not None:
            # The oldest process is the one that e2d started: a wrapper is older than
            # the etcd that it runs.
            candidates.append((launch_id != recorded, start_time, pid, launch_id))
    if not candidates:
        return None
    _, start_time, pid, launch_id = min(candidates)
    if launch_id != recorded:
        command = processes.command_line(pid)
        launch = LaunchRecord.from_command(launch_id, processes.boot_id(), command)
    return Orphan(pid=pid, start_time=start_time, launch_id=launch_id, launch=launch)


def address_drift(launch: LaunchRecord, settings: EtcdSettings) -> AddressDrift | None:
    """
    Compare the addresses of a running etcd with the settings.

    :return: the addresses in use that differ; None if none does, or if the running
        etcd's are not known.
    """
    present = flags_in(launch.command)
    wanted = address_flags(settings, launch.start)
    changed = {flag for flag, url in wanted.items() if present.get(flag, url) != url}
    clients = "listen-client-urls"
    peers = "listen-peer-urls"
    advertised = "initial-advertise-peer-urls"
    if clients not in changed and not changed & {peers, advertised}:
        return None
    return AddressDrift(
        client_url=present.get("advertise-client-urls") if clients in changed else None,
        peer_url=present.get(advertised) if changed & {peers, advertised} else None,
    )


def settings_warning(
    launch: LaunchRecord, settings: EtcdSettings, binary: str, version: EtcdVersion
) -> str | None:
    """
    A warning if a running etcd has other settings than one started now.

    :param binary: the path of the binary that would be started now.
    :param version: the version of that binary.
    :return: one line, None if nothing differs.
    """
    if launch.version is not None and launch.version != str(version):
        return Advice(
            f"etcd {launch.version} is still running, but {version} is installed:"
            " restart to apply (",
            Command("e2d restart"),
            ")",
        )
    assert is_supported(version), version
    running = next(iter(launch.command), "")
    if launch.version is not None and is_bundled(binary) and is_bundled(running):
        binary = running  # a new package has the same release in another directory
    # The certificate decides this, and `gateway_warnings` reports a missing gateway.
    settings = evolve(settings, gateway=gateway_in(launch.command))
    # The peer port has a warning of its own, too.
    access = peer_access_in(launch.command, settings)
    settings = evolve(settings, restricts_peers=access is PeerAccess.RESTRICTED)

    # No setting decides whether a start is checked for corruption.
    def command(*, checked: bool) -> set[str]:
        start = evolve(launch.start, checked=checked)
        return {binary, *etcd_arguments(settings, start, version)}

    wanted = command(checked=True)
    unchecked = command(checked=False)
    present = set(launch.command)
    changed = min(present ^ wanted, present ^ unchecked, key=len)
    flags = list(
        dict.fromkeys(argument.partition("=")[0] for argument in sorted(changed))
    )
    # The default count is worth no restart. Scripts and older releases go without it.
    given = {*flags_in(launch.command), *dict(settings.options.extra_args)}
    if SNAPSHOT_COUNT_FLAG not in given:
        flags = [flag for flag in flags if flag != f"--{SNAPSHOT_COUNT_FLAG}"]
    if not flags:
        return None
    return Advice(
        "etcd is running with settings that differ from the configuration"
        f" ({', '.join(flags[:5])}): restart to apply (",
        Command("e2d restart"),
        ")",
    )


def _is_quarantined(command: Sequence[str]) -> bool:
    flags = flags_in(command)
    host = quarantine_host(flags.get("data-dir", ""))
    return f"://{host}:" in flags.get("listen-client-urls", "")


def _start(fields: Fields, command: Sequence[str]) -> EtcdStart:
    peers = fields.required("peers", list_of(list_of(_text, 2, 2)))
    return EtcdStart(
        name=NodeName(fields.required("name", _text)),
        peers=tuple((NodeName(name), url) for name, url in peers),
        token=fields.required("token", _text),
        state=InitialState(fields.required("state", _text)),
        quarantined=_is_quarantined(command),
        passwords_only=passwords_only_in(command),
    )


def _trusted_cas(value: object) -> TrustedCAs | None:
    if isinstance(value, dict) and all(isinstance(end, int) for end in value.values()):
        return value
    return None


def _peer(text: str) -> tuple[NodeName, str]:
    name, _, url = text.partition("=")
    return NodeName(_text(name)), _text(url)
