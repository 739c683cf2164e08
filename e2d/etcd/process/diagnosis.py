"""
Finds out why etcd ended, from its exit status and its last log lines. Pure.

The patterns match logs of real etcds of each minor version, which are kept in
``tests/fixtures/etcd-logs``. At its default level, ``error``, etcd logs little. Then
the exit status has to do, and the message says so.
"""

from __future__ import annotations

import errno
import re
import signal as signals
from collections.abc import Collection, Sequence

from attrs import evolve, frozen

from e2d.advice import Advice, Command, converted
from e2d.advice.failure import Cause, Failure, cause_of
from e2d.etcd.process.log_lines import LogLevel, LogLine
from e2d.etcd.process.versions import GOOD_ETCD
from e2d.model import ChildProblem, EtcdVersion, ProblemKind
from e2d.model.limits import INODES_REMEDY, NO_INODES


@frozen(kw_only=True)
class Exit:
    """
    The exit status of a process. Both fields are None for an adopted process.

    :param code: its exit code.
    :param signal: the signal that killed it.
    """

    code: int | None = None
    signal: int | None = None


_QUOTE_LIMIT = 300

_MACHINE_FAULTS: dict[Cause | None, ProblemKind] = {
    Cause.NO_MEMORY: ProblemKind.EXITED,
    Cause.NO_DESCRIPTORS: ProblemKind.EXITED,
    Cause.NO_THREADS: ProblemKind.EXITED,
    Cause.FILE_TOO_LARGE: ProblemKind.EXITED,
    Cause.NO_SPACE: ProblemKind.DISK_FULL,
    Cause.READ_ONLY: ProblemKind.DISK_FAILED,
    Cause.DISK_ERROR: ProblemKind.DISK_FAILED,
    Cause.STALE_MOUNT: ProblemKind.DISK_FAILED,
}
"""
The causes that outrank the words around them. etcd says "failed to open database" for a
lack of memory, just as for damaged data.
"""

_DATA_DIR = "{data_dir}"
"""The placeholder for the data directory's path in the text of a remedy."""

_ETCD = "{etcd}"
"""The placeholder in a message for "etcd" with its version, if that is known."""

_FULL = "{full}"
"""The placeholder in a message for what the disk lacks: bytes or inodes."""

_LOG_REMEDY = f"see etcd's log for details: {_DATA_DIR}/e2d/etcd.log"
_FULL_REMEDY = (
    "free some space (etcd needs 150 MB for its log alone) or enlarge the disk. In"
    f" {_DATA_DIR}/e2d, etcd needs neither changes/ (the change log's spool) nor aside/"
    " (old data), drill/ or etcd.log.1"
)
_CORRUPT_REMEDY = Advice(
    "delete nothing, and check the disk. If the other members are serving, make this"
    " node rejoin as a new member: ",
    Command("mv", f"{_DATA_DIR}/member", f"{_DATA_DIR}/member.damaged"),
    "; if it is the only member, restore a snapshot: see `e2d explain E2D-H01`",
)

_BAD_CONTENT = (
    # A WAL record, or a row of the database, cannot be decoded.
    r"discovery failed error=proto:|unexpected block type|conflicting metadata"
    r"|unmarshal should never fail|wal: (?:slice bounds out of range|snapshot mismatch)"
    r"|failed to [uU]nmarshal (?:'?\w+pb\.|lease)|failed to parse member id"
    r"|couldn't read (?:removed )?members from backend|lease ID must be 8-byte"
    # The revisions in the database contradict each other.
    r"|invalid separator in bucket key|negative revision|invalid revision length"
    r"|unexpected smaller revision|range failed to find revision pair"
    # A page is invalid. bbolt takes each for an array of the greatest possible length.
    r"|has unexpected type/flags|invalid page type"
    r"|out of range \S+ with (?:length|capacity) \d{9}"
)
"""What etcd 3.4 to 3.7 say about a wrong byte that no checksum has caught."""

_BAD_VERSION = (
    r"^panic: (?:failed to validate (?:pre-release|metadata)|strconv\.ParseInt"
    r"|.* is not in dotted-tri format)"
)
"""The errors of go-semver. They quote bytes of the database, which may be a value."""

_PROOF_OF_DAMAGE = re.compile(
    rf"{_BAD_CONTENT}|{_BAD_VERSION}"
    r"|crc mismatch|invalid database|checksum error|file size too small"
    r"|freepages: failed to get all reachable pages"
    r"|Page expected to be|page \d+ already|snapshot file doesn't exist"
    r"|max entry size limit|wal: (?:snapshot|file) not found|unexpected EOF"
)
"""
The errors about the content of etcd's files. "unexpected fault address" is not among
them: a disk that fails to read a mapped page causes it too. Nor is a function's name,
which is in the trace of any crash.
"""


@frozen
class _Rule:
    """
    A pattern in log lines, and the problem that it shows.

    :param pattern: a regular expression, which is compiled at its first use.
    :param message: a template, with the pattern's groups and the ``{line}``.
    """

    pattern: str
    kind: ProblemKind
    message: str
    remedy: str

    def problem(self, *groups: object, line: str = "") -> ChildProblem:
        """
        Describe the failure of etcd that this log pattern stands for, with the matched
        groups and log line filled in.
        """
        message = self.message.format(*groups, line=_quote(line), etcd=_ETCD)
        is_corrupt = self.kind is ProblemKind.DATA_CORRUPT
        return ChildProblem(
            kind=self.kind,
            message=message,
            remedy=self.remedy,
            proves_damage=is_corrupt and _PROOF_OF_DAMAGE.search(line) is not None,
        )


def _quote(text: str) -> str:
    return text if len(text) <= _QUOTE_LIMIT else text[: _QUOTE_LIMIT - 3] + "..."


_REMOVED = _Rule(
    # At level error, 3.6 and 3.7 log only that the server stopped before it was ready.
    # Only a removal causes that line: an etcd that gets a signal does not log it.
    r"permanently removed|data-dir used by this member must be removed"
    r"|^listener failed error=server is stopping",
    ProblemKind.MEMBER_REMOVED,
    "this member was removed from the cluster, and its member ID cannot be used again",
    "this node can only join again as a new member, with an empty data directory",
)

_CERTIFICATE = _Rule(
    r"tls: |x509: |failed to find any PEM|could not load cert"
    r"|registerGateway failed",
    ProblemKind.CERTIFICATE,
    "a certificate or key can't be used: {line}",
    "check the files configured in caCert and certs",
)

LISTEN_RULES = {
    errno.EADDRINUSE: _Rule(
        r"listen \w+ (\S+): bind: address already in use",
        ProblemKind.PORT_IN_USE,
        "etcd can't listen on {0}: the port is in use",
        "stop the process that listens there (`ss -ltnp` shows it), or choose another"
        " clientAddr, peerAddr or metrics.addr",
    ),
    errno.EADDRNOTAVAIL: _Rule(
        r"listen \w+ (\S+): bind: cannot assign requested address",
        ProblemKind.ADDRESS_UNAVAILABLE,
        "etcd can't listen on {0}: this host has no such address",
        "correct clientAddr, peerAddr or metrics.addr, or add the address to this host",
    ),
    errno.EACCES: _Rule(
        r"listen \w+ (\S+): bind: permission denied",
        ProblemKind.PERMISSION_DENIED,
        "etcd is not permitted to listen on {0}",
        "choose a port above 1023, or give e2d CAP_NET_BIND_SERVICE",
    ),
}
"""
The rules that explain why etcd cannot listen, by the ``errno`` of ``bind``.

The group in each pattern is the address.
"""

_RULES = (
    _Rule(
        r"flocked by another process|file already locked|cannot lock",
        ProblemKind.DATA_LOCKED,
        "another process has the data directory open: {line}",
        Advice(
            "find it with ",
            Command("fuser -v", f"{_DATA_DIR}/member/snap/db"),
            " and stop it",
        ),
    ),
    _Rule(
        r"invalid downgrade|cannot be downgraded|lower than (?:the )?determined cluster"
        r"|(?:storage|cluster) version.*(?:newer|higher)"
        r"|error=version \"[\d.]+\" is not supported",
        ProblemKind.DATA_TOO_NEW,
        "the data was written by a newer etcd than this one: {line}",
        Advice(
            "install the etcd version that wrote it; etcd can be downgraded by one"
            " minor version at most, and only after ",
            Command("e2d etcdctl downgrade enable VERSION"),
        ),
    ),
    _Rule(
        r"disallowed (?:v2 WAL|custom content)|non-metadata legacy v2 request",
        ProblemKind.VERSION_UNFIT,
        "the data contains v2 API keys or requests, which {etcd} refuses",
        "install the previous etcd again, and see `e2d explain E2D-H22`",
    ),
    _Rule(
        r"incompatible with current running cluster",
        ProblemKind.VERSION_UNFIT,
        "the cluster runs another version of etcd, which this one cannot join",
        "install the etcd version that the other members run",
    ),
    _Rule(
        r"cluster ID mismatch|error validating peerURLs|member count is unequal"
        r"|couldn't find local name|has not been bootstrapped|unmatched member",
        ProblemKind.CLUSTER_MISMATCH,
        "the data directory or the initial members belong to another cluster: {line}",
        "compare the initial members and the data directory with the cluster's "
        "member list; don't delete data to make it start",
    ),
    _Rule(
        # From the corruption check at the start, which e2d turns on.
        r"found data inconsistency with peers",
        ProblemKind.DATA_CORRUPT,
        "the data differs from that of the other members: {line}",
        _CORRUPT_REMEDY,
    ),
    _Rule(
        r"cannot fetch cluster info from peer urls",
        ProblemKind.NOT_READY,
        "etcd could not join: none of the cluster's existing members answered",
        "start the other members, or check that their peer addresses can be reached",
    ),
    _CERTIFICATE,
    _Rule(
        r"permission denied|operation not permitted",
        ProblemKind.PERMISSION_DENIED,
        "etcd is not permitted to access its files: {line}",
        Advice(
            "make e2d's user the owner of the data directory: ",
            Command("chown -R USER", _DATA_DIR),
        ),
    ),
    _Rule(
        _BAD_VERSION,
        ProblemKind.DATA_CORRUPT,
        "the data is damaged: the database has an invalid version number",
        _CORRUPT_REMEDY,
    ),
    _Rule(
        r"crc mismatch|invalid database|freepages|Page expected to be|page \d+ already"
        r"|checksum error|failed to recover v3 backend|failed to open database"
        r"|unexpected fault address|is out of range|CORRUPT|corrupt|unexpected EOF"
        r"|snap: |wal: |walpb: |failed to (?:open|read|restore) WAL|fail to read WAL"
        rf"|{_BAD_CONTENT}",
        ProblemKind.DATA_CORRUPT,
        "the data is damaged: {line}",
        _CORRUPT_REMEDY,
    ),
    _Rule(
        r"flag provided but not defined: -+(\S+)",
        ProblemKind.BAD_FLAG,
        "{etcd} has no flag --{0}",
        "remove it from etcd.extraArgs, or install an etcd that has it",
    ),
    _Rule(
        r"invalid value .* for flag -+(\S+):",
        ProblemKind.BAD_FLAG,
        "{etcd} rejects the value of --{0}: {line}",
        "correct etcd.extraArgs",
    ),
    _Rule(
        r"failed to verify flags|conflicting environment variable|unknown level"
        r"|unrecognized level|[Uu]nrecognized feature gate|cannot specify both flags"
        r"|error setting (?:feature|flag)|unrecognized feature",
        ProblemKind.BAD_FLAG,
        "etcd refused its settings: {line}",
        "correct etcd.extraArgs or etcd.env",
    ),
)

# Reasons for an exit that etcd logs at a level below error.
_FATAL_WARNINGS = re.compile(
    r"failed to verify flags|permanently removed|flocked by another process"
    r"|must be removed|failed to start etcd"
)


def _may_explain_exit(line: LogLine) -> bool:
    return line.is_error or _FATAL_WARNINGS.search(line.message) is not None


def diagnose(
    ended: Exit,
    lines: Sequence[LogLine],
    data_dir: str,
    certificate_files: Collection[str] = (),
    *,
    disk_full: bool = False,
    no_inodes: bool = False,
    unwritable: Failure | None = None,
    version: EtcdVersion | None = None,
) -> ChildProblem:
    """
    The reason why etcd ended, in one line, and what to do about it.

    :param lines: the last lines of etcd's log since its start.
    :param data_dir: etcd's data directory.
    :param certificate_files: certificates and keys. Some errors about them have only
        the path in common.
    :param disk_full: the disk of the log is full, so the last lines may be missing.
    :param no_inodes: one of etcd's disks has free bytes, but no inodes.
    :param unwritable: why e2d cannot write to the data directory now, if it cannot.
    :param version: the version of etcd, None if it is not known.
    """
    lines = [line.without_keys() for line in lines]
    problem = _diagnose(ended, lines, certificate_files)
    if problem is None and disk_full:
        problem = _disk_full_problem(ended)
    if problem is None and unwritable is not None:
        problem = failure_problem(unwritable, "etcd exited, and could not log why")
    problem = problem or _unknown_problem(ended, lines)
    if no_inodes and problem.kind is ProblemKind.DISK_FULL:
        problem = evolve(problem, remedy=INODES_REMEDY)
    full = NO_INODES if no_inodes else "the disk is full"
    etcd = "this etcd" if version is None else f"etcd {version}"
    return evolve(
        problem,
        message=problem.message.replace(_ETCD, etcd).replace(_FULL, full),
        remedy=converted(
            problem.remedy, lambda text: text.replace(_DATA_DIR, data_dir)
        ),
    )


def _diagnose(
    ended: Exit,
    lines: Sequence[LogLine],
    certificate_files: Collection[str],
) -> ChildProblem | None:
    if ended.signal is not None:
        return _killed_problem(ended.signal)
    if ended.code == 0:
        return _exit_zero_problem(lines)
    # Fatal lines say most; the first of them comes before Go repeats it. Usage and
    # traces come next, and then the latest errors, which etcd may have survived.
    fatal = [line for line in lines if line.level is LogLevel.FATAL]
    text = [line for line in lines if line.level is None]
    errors = [line for line in reversed(lines) if _may_explain_exit(line)]
    for candidates in (fatal, text, errors):
        problem = _recognise(candidates, certificate_files)
        if problem is not None:
            return problem
    return None


def _recognise(
    lines: Sequence[LogLine], certificate_files: Collection[str]
) -> ChildProblem | None:
    if problem := _first_match((*LISTEN_RULES.values(), _REMOVED), lines):
        return problem
    for line in lines:
        if (cause := cause_of(line.text)) and cause in _MACHINE_FAULTS:
            return _machine_problem(cause, line.text)
    for line in lines:
        if any(path in line.text for path in certificate_files):
            return _CERTIFICATE.problem(line=line.text)
    return _first_match(_RULES, lines)


def _machine_problem(cause: Cause, line: str) -> ChildProblem:
    if cause is Cause.NO_SPACE:
        message = f"{_FULL}: {_quote(line)}"
        return ChildProblem(
            kind=ProblemKind.DISK_FULL, message=message, remedy=_FULL_REMEDY
        )
    failure = Failure(action="run", target=_DATA_DIR, error=_quote(line), cause=cause)
    return ChildProblem(
        kind=_MACHINE_FAULTS[cause],
        message=f"etcd exited, because {failure.reason}",
        remedy=failure.remedy or _LOG_REMEDY,
    )


def failure_problem(failure: Failure, symptom: str) -> ChildProblem:
    """Describe a failed call of e2d that keeps etcd from running."""
    kinds = {**_MACHINE_FAULTS, Cause.NO_PERMISSION: ProblemKind.PERMISSION_DENIED}
    return ChildProblem(
        kind=kinds.get(failure.cause, ProblemKind.EXITED),
        message=f"{symptom}: {failure}",
        remedy=failure.remedy or "fix this error; etcd cannot be started until then",
    )


def _first_match(
    rules: Sequence[_Rule], lines: Sequence[LogLine]
) -> ChildProblem | None:
    # The order of the rules counts, not that of the lines: the first are most certain.
    for rule in rules:
        for line in lines:
            match = re.search(rule.pattern, line.text)
            if match is not None:
                return rule.problem(*match.groups(), line=line.text)
    return None


def _exit_zero_problem(lines: Sequence[LogLine]) -> ChildProblem:
    # A removed member exits with 0, and 3.4 and 3.5 log no reason at level error. But a
    # wrapper, or an etcd that is process 1 of a container, exits with 0 after SIGTERM.
    # Only a log line proves a removal, because e2d never starts a removed member again.
    return _first_match([_REMOVED], lines) or ChildProblem(
        kind=ProblemKind.EXITED,
        message="etcd exited with code 0 and logged no reason, which happens when its"
        " member was removed from the cluster",
        remedy="check whether the cluster's member list still has this member; set"
        " EtcdLogLevel: info to make etcd log the reason",
    )


def _disk_full_problem(ended: Exit) -> ChildProblem:
    with_code = "" if ended.code is None else f" with code {ended.code}"
    return ChildProblem(
        kind=ProblemKind.DISK_FULL,
        message=f"{_FULL}: etcd exited{with_code} and had no room to log why",
        remedy=_FULL_REMEDY,
    )


def _unknown_problem(ended: Exit, lines: Sequence[LogLine]) -> ChildProblem:
    if ended.code in {126, 127}:
        return ChildProblem(
            kind=ProblemKind.BINARY_MISSING,
            message="etcd could not be executed",
            remedy=f"install etcd {GOOD_ETCD}, or correct etcd.binary",
        )
    errors = [line for line in lines if line.is_error] or list(lines)
    with_code = "" if ended.code is None else f" with code {ended.code}"
    if errors:
        return ChildProblem(
            kind=ProblemKind.EXITED,
            message=f"etcd exited{with_code}: {_quote(errors[-1].text)}",
            remedy=_LOG_REMEDY,
        )
    if ended.code is None:
        return ChildProblem(
            kind=ProblemKind.EXITED,
            message="etcd exited; its exit code is unknown, because an earlier e2d"
            " process started it",
            remedy=_LOG_REMEDY,
        )
    # 3.4 and 3.5 log settings that contradict each other only at level warn.
    return ChildProblem(
        kind=ProblemKind.BAD_FLAG,
        message=f"etcd exited{with_code} and logged nothing, which happens when it"
        " refuses its settings",
        remedy="check etcd.extraArgs and etcd.env; set EtcdLogLevel: info to make etcd"
        " log the reason",
    )


def _killed_problem(number: int) -> ChildProblem:
    try:
        name = signals.Signals(number).name
    except ValueError:
        name = f"signal {number}"
    remedy = _LOG_REMEDY
    if number == signals.SIGKILL:
        remedy = (
            "if nobody killed it, it ran out of memory: check dmesg | grep -i oom, and"
            " give the machine, service or container more memory"
        )
    return ChildProblem(
        kind=ProblemKind.KILLED, message=f"etcd was killed by {name}", remedy=remedy
    )
