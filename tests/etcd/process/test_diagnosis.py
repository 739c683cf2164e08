"""Tests of `e2d.etcd.process.diagnosis`."""

from __future__ import annotations

import json
import signal
from pathlib import Path

from hypothesis import given
from hypothesis import strategies as st

from twisted.trial.unittest import SynchronousTestCase

from e2d.advice.failure import Failure
from e2d.etcd.process.diagnosis import Exit, diagnose
from e2d.etcd.process.log_lines import LogLevel, LogLine, parse_line
from e2d.model import ChildProblem, EtcdVersion, ProblemKind

_FIXTURES = Path(__file__).resolve().parents[2] / "fixtures" / "etcd-logs"
_EXITS = json.loads((_FIXTURES / "exits.json").read_text())

_KINDS = {
    "address": ProblemKind.ADDRESS_UNAVAILABLE,
    "bad-flag": ProblemKind.BAD_FLAG,
    "bad-level": ProblemKind.BAD_FLAG,
    "bad-setting": ProblemKind.BAD_FLAG,
    "bad-value": ProblemKind.BAD_FLAG,
    "cert-garbage": ProblemKind.CERTIFICATE,
    "cert-mismatch": ProblemKind.CERTIFICATE,
    "cert-missing": ProblemKind.CERTIFICATE,
    "count-mismatch": ProblemKind.CLUSTER_MISMATCH,
    "db-garbage": ProblemKind.DATA_CORRUPT,
    "db-page": ProblemKind.DATA_CORRUPT,
    "disk-full": ProblemKind.DISK_FULL,
    "disk-full-db": ProblemKind.DISK_FULL,
    "existing-alone": ProblemKind.NOT_READY,
    "io-error": ProblemKind.DISK_FAILED,
    "permission": ProblemKind.PERMISSION_DENIED,
    "permission-db": ProblemKind.PERMISSION_DENIED,
    "permission-new": ProblemKind.PERMISSION_DENIED,
    "port-client": ProblemKind.PORT_IN_USE,
    "port-metrics": ProblemKind.PORT_IN_USE,
    "port-peer": ProblemKind.PORT_IN_USE,
    "read-only": ProblemKind.DISK_FAILED,
    "removed": ProblemKind.MEMBER_REMOVED,
    "too-new": ProblemKind.DATA_TOO_NEW,
    "wal-crc": ProblemKind.DATA_CORRUPT,
    "wrong-name": ProblemKind.CLUSTER_MISMATCH,
}


# At their default level these end with code 0 and without a word.
_SILENT = {"removed-3.4-error", "removed-3.5-error"}


_DATA = "/var/lib/etcd"


def _diagnosed(name: str) -> ChildProblem:
    lines = (_FIXTURES / f"{name}.log").read_bytes().splitlines()
    said = [parse_line(line) for line in lines if line][-200:]
    return diagnose(Exit(code=_EXITS[name]), said, _DATA, ["/nonexistent/server.crt"])


class RealWordsTests(SynchronousTestCase):
    """`diagnose`, with logs of real etcds of each minor version."""

    def test_every_situation_is_recognised(self) -> None:
        """Each recorded exit is recognised, at level error as at level info."""
        seen = {name: _diagnosed(name).kind for name in _EXITS}
        wanted = {name: _KINDS[name.rsplit("-", 2)[0]] for name in _EXITS}
        wanted.update(dict.fromkeys(_SILENT, ProblemKind.EXITED))
        self.assertEqual(seen, wanted)
        self.assertGreater(len(seen), 100)

    def test_proof_of_damage(self) -> None:
        """Only the exits on damaged files prove damage."""
        proved = {name for name in _EXITS if _diagnosed(name).proves_damage}
        self.assertEqual(proved, {n for n in _EXITS if n.startswith(("db-", "wal-"))})

    def test_wrong_bytes(self) -> None:
        """Etcd said this about single wrong bytes. A value in its words is left out."""
        for line in (
            "panic: discovery failed error=proto: wrong wireType = 7 for field Type",
            "panic: failed to unmarshal mvccpb.KeyValue error=proto: illegal tag 0",
            "panic: failed to Unmarshal lease proto item; lease ID=0000000000000007",
            "panic: lease ID must be 8-byte",
            "panic: runtime error: index out of range [9] with length 2147483647",
            "panic: failed to validate pre-release: 1 hush",
        ):
            problem = diagnose(Exit(code=2), [parse_line(line.encode())], _DATA)
            self.assertTrue(problem.proves_damage, line)
            self.assertNotIn("hush", problem.message)

    def test_no_proof_of_damage(self) -> None:
        """A failing disk causes a fault address too, and an unknown error may."""
        for line in (
            b"unexpected fault address 0x7feed804a000",
            b"panic: runtime error: index out of range [3] with length 3",
            b'{"level":"panic","msg":"failed to open database","error":"bad message"}',
        ):
            problem = diagnose(Exit(code=2), [parse_line(line)], _DATA)
            self.assertFalse(problem.proves_damage)

    def test_names_no_key(self) -> None:
        """The status is public, so a quoted line loses fields with clients' keys."""
        for level, field in (("warn", "request"), ("fatal", "key"), ("warn", "detail")):
            said = {"level": level, "msg": "slow", field: "/hush", "error": "why"}
            line = parse_line(json.dumps(said).encode())
            problem = diagnose(Exit(code=1), [line], _DATA)
            self.assertEqual(problem.message, "etcd exited with code 1: slow error=why")

    def test_trace_is_no_proof(self) -> None:
        """Whatever ends etcd while it opens a large database leaves such a trace."""
        lines = [b"SIGABRT: abort", b"go.etcd.io/bbolt.(*DB).freepages(0xb8d25f98248)"]
        problem = diagnose(Exit(code=2), list(map(parse_line, lines)), _DATA)
        self.assertFalse(problem.proves_damage)

    def test_port_is_named(self) -> None:
        """The message has the address that is in use."""
        problem = _diagnosed("port-metrics-3.5-error")
        self.assertEqual(
            problem.message,
            "etcd can't listen on 127.0.0.1:22012: the port is in use",
        )
        self.assertIn("ss -ltnp", problem.remedy)

    def test_damage_is_quoted(self) -> None:
        """For damaged data the message quotes the error, not a trace of Go."""
        self.assertEqual(
            _diagnosed("db-page-3.5-error").message,
            "the data is damaged: panic: assertion failed: Page expected to be: 3, "
            "but self identifies as 18446744073709551615",
        )

    def test_flag_is_named(self) -> None:
        """The message has the unknown flag and the version of etcd."""
        line = parse_line(b"flag provided but not defined: -nonsense")
        problem = diagnose(Exit(code=2), [line], _DATA, version=EtcdVersion(3, 4, 23))
        self.assertEqual(problem.message, "etcd 3.4.23 has no flag --nonsense")
        self.assertIn("etcd.extraArgs", problem.remedy)
        recorded = _diagnosed("bad-flag-3.4-error")
        self.assertEqual(recorded.message, "this etcd has no flag --nonsense")

    def test_too_old_to_join(self) -> None:
        """A member without data gets the right version in its remedy, too."""
        line = parse_line(
            b'{"level":"fatal","msg":"discovery failed",'
            b'"error":"incompatible with current running cluster"}'
        )
        problem = diagnose(Exit(code=1), [line], _DATA)
        self.assertEqual(problem.kind, ProblemKind.VERSION_UNFIT)

    def test_silence_is_explained(self) -> None:
        """
        If etcd refused its settings without a log line, the remedy is a lower level.
        """
        problem = _diagnosed("bad-setting-3.5-error")
        self.assertIn("EtcdLogLevel: info", problem.remedy)

    def test_silence_on_a_full_disk(self) -> None:
        """On a full disk, an exit without a log line is explained by the disk."""
        problem = diagnose(Exit(code=1), [], _DATA, disk_full=True)
        self.assertEqual(problem.kind, ProblemKind.DISK_FULL)
        self.assertRegex(problem.message, "disk is full.*code 1")
        self.assertRegex(problem.remedy, f"{_DATA}/e2d.*spool")

    def test_no_inodes(self) -> None:
        """The kernel's "no space left" is not called a full disk if inodes ran out."""
        line = parse_line(b"open wal/0.tmp: no space left on device")
        problem = diagnose(Exit(code=1), [line], _DATA, no_inodes=True)
        self.assertRegex(problem.message, "^the file system has no inodes.*0.tmp")

    def test_no_descriptors(self) -> None:
        """A lack of descriptors is blamed on neither the data nor a certificate."""
        for text in (b"failed to open WAL", b"open /peer.crt"):
            line = parse_line(text + b": too many open files")
            problem = diagnose(Exit(code=1), [line], _DATA, ["/peer.crt"])
            self.assertIn("LimitNOFILE", problem.remedy)

    def test_no_memory(self) -> None:
        """The error outranks the words that etcd also has for damaged data."""
        line = parse_line(b"failed to open database: cannot allocate memory")
        problem = diagnose(Exit(code=2), [line], _DATA)
        self.assertEqual(problem.kind, ProblemKind.EXITED)
        self.assertRegex(problem.remedy, "^free some memory")

    def test_silence_on_a_read_only_disk(self) -> None:
        """It is not blamed on the settings."""
        failure = Failure.of("Read-only file system", "write to", _DATA)
        problem = diagnose(Exit(code=1), [], _DATA, unwritable=failure)
        self.assertEqual(problem.kind, ProblemKind.DISK_FAILED)
        self.assertIn(f"of {_DATA} read-write", problem.remedy)

    def test_no_threads(self) -> None:
        """Go's failure to start a thread names the limit of tasks."""
        line = parse_line(b"runtime: failed to create new OS thread (have 5 already)")
        self.assertIn("TasksMax", diagnose(Exit(code=2), [line], _DATA).remedy)

    def test_words_on_a_full_disk(self) -> None:
        """On a full disk, log lines still count first."""
        line = parse_line(b"listen tcp 127.0.0.1:1: bind: address already in use")
        problem = diagnose(Exit(code=1), [line], _DATA, disk_full=True)
        self.assertEqual(problem.kind, ProblemKind.PORT_IN_USE)

    def test_missing_certificate_is_named(self) -> None:
        """The message has the path of a missing certificate."""
        problem = _diagnosed("cert-missing-3.6-error")
        self.assertIn("/nonexistent/server.crt", problem.message)

    def test_newer_version_is_named(self) -> None:
        """The message has the version that wrote the data."""
        problem = _diagnosed("too-new-3.4-error")
        self.assertIn("determined-cluster-version=3.5", problem.message)

    def test_paths_are_real(self) -> None:
        """The remedy has the real path of the data directory."""
        remedies = [_diagnosed(name).remedy for name in _EXITS]
        self.assertEqual([line for line in remedies if set(line) & set("<>{}")], [])
        self.assertIn(
            "chown -R USER /var/lib/etcd", _diagnosed("permission-3.5-error").remedy
        )

    def test_one_line(self) -> None:
        """Every message and every remedy is one line of limited length."""
        for name in _EXITS:
            problem = _diagnosed(name)
            for text in (problem.message, problem.remedy):
                self.assertNotIn("\n", text)
                self.assertTrue(0 < len(text) < 400, text)


class StatusTests(SynchronousTestCase):
    """`diagnose`, with little or nothing in the log."""

    def test_ended_well_in_silence(self) -> None:
        """Exit code 0 alone does not prove a removal, after which etcd never starts."""
        old = LogLine(level=LogLevel.ERROR, message="address already in use")
        problem = diagnose(Exit(code=0), [old], _DATA)
        self.assertEqual(problem.kind, ProblemKind.EXITED)
        self.assertRegex(problem.message, "code 0.*removed")

    def test_removed_in_words_of_any_level(self) -> None:
        """A log line about a removal counts at any level."""
        for level in (LogLevel.INFO, LogLevel.WARN, LogLevel.ERROR):
            words = "the member has been permanently removed from the cluster"
            line = LogLine(level=level, message=words)
            problem = diagnose(Exit(code=0), [line], _DATA)
            self.assertEqual(problem.kind, ProblemKind.MEMBER_REMOVED)

    def test_killed(self) -> None:
        """For SIGKILL the remedy mentions a lack of memory."""
        problem = diagnose(Exit(signal=signal.SIGKILL), [], _DATA)
        self.assertEqual(problem.kind, ProblemKind.KILLED)
        self.assertEqual(problem.message, "etcd was killed by SIGKILL")
        self.assertIn("out of memory", problem.remedy)

    def test_killed_whatever_it_said_before(self) -> None:
        """An old error does not explain a signal."""
        old = LogLine(level=LogLevel.ERROR, message="no space left on device")
        problem = diagnose(Exit(signal=signal.SIGTERM), [old], _DATA)
        self.assertEqual(problem.message, "etcd was killed by SIGTERM")

    def test_unknown_signal(self) -> None:
        """A signal without a name is shown as a number."""
        problem = diagnose(Exit(signal=63), [], _DATA)
        self.assertIn("63", problem.message)

    def test_last_error_is_quoted(self) -> None:
        """An unknown error is quoted, with the exit code."""
        line = LogLine(
            level=LogLevel.FATAL, message="strange", fields=(("error", "very"),)
        )
        problem = diagnose(Exit(code=3), [line], _DATA)
        self.assertEqual(problem.kind, ProblemKind.EXITED)
        self.assertIn("code 3: strange error=very", problem.message)

    def test_last_words_before_old_errors(self) -> None:
        """A fatal line counts more than an older error."""
        old = LogLine(level=LogLevel.ERROR, message="x", fields=(("error", "EOF"),))
        full = LogLine(level=LogLevel.ERROR, message="no space left on device")
        last = LogLine(level=LogLevel.FATAL, message="walpb: crc mismatch")
        problem = diagnose(Exit(code=1), [full, old, last], _DATA)
        self.assertEqual(problem.kind, ProblemKind.DATA_CORRUPT)

    def test_other_data_than_the_others(self) -> None:
        """A difference that the corruption check finds is damaged data, too."""
        told = (("error", "a967587e8f535d8a found data inconsistency with peers"),)
        last = LogLine(level=LogLevel.FATAL, message="discovery failed", fields=told)
        problem = diagnose(Exit(code=1), [last], _DATA)
        self.assertEqual(problem.kind, ProblemKind.DATA_CORRUPT)
        self.assertIn(f"mv {_DATA}/member {_DATA}/member.damaged", problem.remedy)

    def test_end_of_an_adopted_etcd(self) -> None:
        """The message says that the exit status of an adopted etcd is not known."""
        problem = diagnose(Exit(), [], _DATA)
        self.assertIn("unknown", problem.message)

    def test_not_executable(self) -> None:
        """The exit codes of a failed execution point to the binary."""
        self.assertEqual(
            diagnose(Exit(code=127), [], _DATA).kind, ProblemKind.BINARY_MISSING
        )

    @given(st.integers(0, 255), st.lists(st.binary(max_size=300), max_size=20))
    def test_any_words(self, code: int, raw: list[bytes]) -> None:
        """Any log lines give a problem of one line."""
        problem = diagnose(Exit(code=code), [parse_line(each) for each in raw], _DATA)
        self.assertEqual(problem.message.splitlines(), [problem.message])
