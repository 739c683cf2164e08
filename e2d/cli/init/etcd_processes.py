"""
Finds the etcd members that run on this machine, and reads their settings. Blocks.

Note [Whose etcd]
-----------------
Any user can run a program named etcd, with flags that name root's files. So its
settings only count if it runs as root, as the user ``etcd``, or as the caller. Its name
is that of its executable, because a link to a setuid program would set any other name.
And it must really listen on the port that its settings name.
"""

from __future__ import annotations

import os
import pwd
import re
import time
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from itertools import pairwise

from attrs import evolve, field, frozen

from e2d.config.document import ListNode, MapNode, Node, Scalar, parse
from e2d.config.problems import ProblemLog
from e2d.etcd.certs.pem_files import read_pem
from e2d.etcd.process.command_line import LAUNCH_VARIABLE
from e2d.etcd.process.procfs import Processes, stat_in_root
from e2d.formats.text_files import text_of
from e2d.support.files import database_in
from e2d.support.machine.clock import wall_clock

_ETCD = re.compile(r"etcd([-_.]?v?\d.*)?")
_PROXIES = {"gateway", "grpc-proxy"}
_DATABASE = database_in("/")
_WAL = re.compile(r"/[0-9a-f]{16}-[0-9a-f]{16}\.wal$")
_FLAG = re.compile(r"-(?!\d)")
_UNIT = re.compile(r"(?m):/(?:[^/\n]+\.slice/)+([^/\n]+)\.service$")
_MAX_BYTES = 256 * 1024

_DEFAULTS = {"listen-client-urls": "http://localhost:2379"}
_SECTIONS = {"client-transport-security": "", "peer-transport-security": "peer-"}
"""
The sections of etcd's configuration file, each with the prefix of the matching flags:
see ``embed/config.go``.
"""

_FOR_TLS = re.compile(r".*(-file|auto-tls|client-cert-auth)")

_RENAMED = {
    "client-transport-security.allowed-hostname": "client-cert-allowed-hostname",
    "peer-transport-security.allowed-hostname": "peer-cert-allowed-hostname",
    "peer-transport-security.allowed-cn": "peer-cert-allowed-cn",
    "peer-transport-security.skip-client-san-verification": (
        "peer-skip-client-san-verification"
    ),
    "socket-options.reuse-address": "socket-reuse-address",
    "socket-options.reuse-port": "socket-reuse-port",
}
"""The flags of further keys in the sections of etcd's file."""


@frozen(kw_only=True)
class LocalEtcd:
    """
    An etcd member that runs on this machine, with its settings if they are known.

    :param title: tells the operator which one it is, and whose.
    :param flags: its settings by the names of etcd's flags, wherever they were given.
    :param obstacle: why its settings are not used; empty if they are.
    :param has_newer_file: whether its configuration file has changed since its start.
    """

    title: str
    pid: int | None = None
    flags: Mapping[str, str] = field(factory=dict)
    obstacle: str = ""
    is_run_by_e2d: bool = False
    has_newer_file: bool = False

    def __str__(self) -> str:
        """The etcd process's title, with its client URLs or why it cannot be used."""
        if self.obstacle:
            return f"{self.title} {self.obstacle}"
        return f"{self.title} at {self.flags.get('listen-client-urls')}"


class EtcdProcesses(Processes):
    """
    Finds the etcd members among this machine's processes, and reads their settings.
    """

    def members(self) -> list[LocalEtcd]:
        """
        The etcd members on this machine, without proxies and e2d's temporary etcds.
        """
        return list(filter(None, map(self._member, sorted(self._pids()))))

    def listens(self, pid: int, port: int) -> bool:
        """Whether a process listens on a TCP port in our network namespace."""
        return not self._files_of(pid).isdisjoint(self._listening_sockets(port))

    def path_here(self, pid: int, path: str) -> str | None:
        """
        Make a path of another process absolute; None if that path is not the same file
        for this process, as in a container.
        """
        with suppress(OSError):
            directory = os.path.normpath(os.path.join("/", self._cwd_of(pid)))
            theirs = stat_in_root(self._root_of(pid), directory, path)
            # Links stay as they are: tools that renew certificates change them.
            ours = os.path.join(directory, path)
            if os.path.samestat(theirs, os.stat(ours)):
                return ours
        return None

    def data_paths(self, pid: int) -> list[str]:
        """
        The database and the WAL's directory that an etcd has open, as it sees them.

        Deleted files are left out.
        """
        files = self._files_of(pid)
        databases = {path for path in files if path.endswith(_DATABASE)}
        return sorted(databases | set(map(os.path.dirname, filter(_WAL.search, files))))

    def program_here(self, pid: int) -> str | None:
        """The executable of a process; None if it is not at that path here."""
        return self.path_here(pid, self._link(f"{pid}/exe"))

    def variables(self, pid: int, names: Iterable[str]) -> dict[str, str]:
        """The values of those of these variables that a process has."""
        values = {name: self._environment_variable(pid, name) for name in names}
        return {name: value for name, value in values.items() if value}

    def unit_of(self, pid: int) -> str | None:
        """
        The service of systemd that exists to run an etcd; None if it has none.

        An etcd that cron or a shell has started is in their unit.
        """
        groups = os.fsdecode(self._read(f"{pid}/cgroup", _MAX_BYTES) or b"")
        if (unit := _UNIT.search(groups)) is None:
            return None
        is_main = self._environment_variable(pid, "SYSTEMD_EXEC_PID") == str(pid)
        return unit[1] if is_main or "etcd" in unit[1] else None

    def _member(self, pid: int) -> LocalEtcd | None:
        program = self._link(f"{pid}/exe") or self.describe(pid).name
        name = os.path.basename(program).removesuffix(" (deleted)")
        flags = self._flags_of(pid, name)
        if flags is None or flags.get("listen-peer-urls", "").endswith("://peer:0"):
            return None
        owner = re.search(rb"\nUid:\s(\d+)", self._read(f"{pid}/status", 4096) or b"")
        if owner is None or self.start_time(pid) is None:
            return None
        user = owner[1].decode()
        with suppress(KeyError):
            user = pwd.getpwuid(int(user)).pw_name
        member = LocalEtcd(title=f"{name} (pid {pid}, user {user})", pid=pid)
        if self._environment_variable(pid, LAUNCH_VARIABLE):
            return evolve(member, obstacle="is run by e2d", is_run_by_e2d=True)
        if int(owner[1]) not in {0, os.geteuid()} and user != "etcd":
            return evolve(member, obstacle="is another user's, so it is not trusted")
        try:
            settings, written_at = self._settings(pid, flags)
        except OSError as error:
            return evolve(member, obstacle=f"cannot be examined: {error}")
        # K3s writes its file after it has started.
        is_newer = bool(_ETCD.fullmatch(name)) and written_at > self._started_at(pid)
        return evolve(member, flags=_DEFAULTS | settings, has_newer_file=is_newer)

    def _started_at(self, pid: int) -> float:
        """When a process started, in seconds since 1970, rounded up."""
        since_boot = ((self.start_time(pid) or 0) + 1) / os.sysconf("SC_CLK_TCK")
        age = time.clock_gettime(time.CLOCK_BOOTTIME) - since_boot
        return wall_clock().timestamp() - age

    def _flags_of(self, pid: int, name: str) -> dict[str, str] | None:
        """The etcd flags of a process if it is an etcd member; otherwise None."""
        if _ETCD.fullmatch(name):
            arguments = self.command_line(pid)[1:]
            return flags_in(arguments) if _PROXIES.isdisjoint(arguments[:1]) else None
        # K3s embeds etcd, and writes its settings into the data directory:
        # ``ETCDConfig.ToConfigFile`` in its source.
        for path in self._files_of(pid) if name.startswith("k3s") else ():
            if path.endswith(_DATABASE):
                return {"config-file": f"{path.removesuffix(_DATABASE)}/config"}
        return None

    def _settings(
        self, pid: int, flags: dict[str, str]
    ) -> tuple[dict[str, str], float]:
        """
        The settings of an etcd process by the names of its flags, and when its file was
        last written, in seconds since 1970. Without a file, that is 0.

        A configuration file replaces flags and variables: see etcd's
        ``etcdmain/config.go``.
        """
        environment = self._read(f"{pid}/environ", _MAX_BYTES)
        if environment is None or not self._link(f"{pid}/exe"):
            raise OSError("no permission; run this command as root")
        pairs = re.findall(
            r"\0ETCD_([A-Z0-9_]+)=([^\0]+)", f"\0{os.fsdecode(environment)}"
        )
        # Of two variables with one name, Go takes the first.
        given = {name.lower().replace("_", "-"): text for name, text in reversed(pairs)}
        flags = given | flags
        if not (path := flags.get("config-file")):
            return flags, 0.0
        root = self._root_of(pid)
        directory = self._cwd_of(pid)
        inside = f"{root}/{os.path.join(directory, path)}"
        file = read_pem(inside)
        if file.content is None:
            raise OSError(f"its file {path} {file.problem}")
        if not os.path.samestat(os.stat(inside), stat_in_root(root, directory, path)):
            raise OSError(f"its file {path} is a link in a container")
        if (document := parse(text_of(file.content), ProblemLog(path))) is None:
            raise OSError(f"its file {path} is not valid YAML")
        flags = _flags_in_file(document) | {"config-file": path}
        return flags, os.stat(inside).st_mtime

    def _files_of(self, pid: int) -> set[str]:
        with suppress(OSError):
            numbers = os.listdir(f"{self._proc}/{pid}/fd")
            return {self._link(f"{pid}/fd/{number}") for number in numbers}
        return set()

    def _link(self, path: str) -> str:
        with suppress(OSError):
            return os.readlink(f"{self._proc}/{path}")
        return ""


def flags_in(arguments: Sequence[str]) -> dict[str, str]:
    """
    Parse etcd's Go-style flags. etcd has no positional arguments, so a word without a
    dash is a flag's value. So is a negative number.
    """
    flags = {}
    for word, following in pairwise([*arguments, "--end"]):
        if _FLAG.match(word):
            name, equals, value = word.lstrip("-").partition("=")
            if not equals:
                value = "true" if _FLAG.match(following) else following
            flags[name] = value
    return {name: value for name, value in flags.items() if value}


def is_on(flags: Mapping[str, str], name: str) -> bool:
    """Whether a Boolean flag is true, as Go's ``strconv.ParseBool`` reads it."""
    return flags.get(name, "").lower() not in {"", "0", "f", "false"}


def number_in(text: str) -> int | None:
    """The value of a numeric flag, which is octal after a 0; None if it is invalid."""
    with suppress(ValueError):
        return int(text, 8 if re.fullmatch(r"[+-]?0[\d_]+", text) else 0)
    return None


def _flags_in_file(document: MapNode) -> dict[str, str]:
    """
    The settings that etcd takes from its file.

    Go's JSON decoder matches keys in any case. It ignores unknown ones, such as a
    setting for TLS outside its section. A key of a section that has no known flag is
    named ``section.key``.
    """
    flags = {
        key: text for key, text in _values(document) if not _FOR_TLS.fullmatch(key)
    }
    for entry in document.entries:
        section = entry.key.lower()
        for key, text in _values(entry.node):
            if section in _SECTIONS and _FOR_TLS.fullmatch(key):
                flags[_SECTIONS[section] + key] = text
            else:
                flags[_RENAMED.get(f"{section}.{key}", f"{section}.{key}")] = text
    return flags


def _values(section: Node) -> Iterator[tuple[str, str]]:
    for entry in section.entries if isinstance(section, MapNode) else ():
        if text := _as_flag_value(entry.node):
            yield entry.key.lower(), text


def _as_flag_value(node: Node) -> str:
    match node:
        case ListNode(items=items):
            return ",".join(map(_as_flag_value, items))
        case Scalar(value=bool(value)):
            return str(value).lower()
        case Scalar(value=value) if value is not None:
            return str(node.whole_number or node.text)
        case _:
            return ""
