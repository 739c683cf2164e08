"""Tests of `e2d.cli.program` and of finding the daemon, without a daemon."""

from __future__ import annotations

import gc
import json
import os
import shutil
import tempfile
from pathlib import Path

from click.testing import CliRunner, Result

from twisted.trial.unittest import SynchronousTestCase

from e2d.cli.daemon.access import DaemonLocation, socket_candidates
from e2d.cli.daemon.finding import SocketCandidate
from e2d.cli.program import COMMANDS, program
from e2d.cli.terminal import WrongUsage
from e2d.tap import daemon


class ProgramTests(SynchronousTestCase):
    """Commands that need no daemon, and their errors."""

    def invoke(self, *arguments: str) -> Result:
        """Run a command."""
        return CliRunner().invoke(program, arguments, prog_name="e2d")

    def assert_wrong(self, expected: str, *arguments: str) -> None:
        """Exit code 2, and the reason."""
        result = self.invoke(*arguments)
        self.assertEqual(result.exit_code, 2, result.output)
        self.assertIn(expected, result.output)

    def test_help(self) -> None:
        """The help lists every command."""
        result = self.invoke("--help")
        self.assertEqual(result.exit_code, 0)
        listed = [name for name in COMMANDS if f"\n  {name} " in result.output]
        self.assertEqual(listed, list(COMMANDS))

    def test_help_by_task(self) -> None:
        """The commands stand below their tasks, with the summaries in one column."""
        output = self.invoke("--help").output
        self.assertIn("\nSet up:\n  init        Write", output)
        self.assertIn("\nBack up and recover:\n  snapshot    Take", output)

    def test_unknown_command(self) -> None:
        """A command that does not exist is wrong usage."""
        self.assert_wrong("No such command 'stauts'", "stauts")

    def test_version(self) -> None:
        """The versions are also there for machines."""
        result = self.invoke("version", "--json")
        self.assertEqual(result.exit_code, 0)
        self.assertEqual(
            sorted(json.loads(result.output)),
            [
                "bundled_etcds",
                "e2d",
                "etcd",
                "etcd_binary",
                "etcd_library",
                "python",
                "twisted",
            ],
        )

    def test_completion(self) -> None:
        """The script completes ``e2d``."""
        self.assertIn("_E2D_COMPLETE", self.invoke("completion", "zsh").output)

    def test_completion_of_unknown_shell(self) -> None:
        """A shell that is not known is wrong usage."""
        self.assert_wrong("'tcsh' is not one of", "completion", "tcsh")

    def test_two_ends(self) -> None:
        """A pause can't have a length and an end."""
        self.assert_wrong(
            "give --for or --until, not both",
            *["pause", "--for", "1h", "--until", "2026-01-31T18:00:00Z"],
        )

    def test_bad_duration(self) -> None:
        """A wrong duration is refused, with an example of a right one."""
        self.assert_wrong(
            "'1x' is not a duration; write 90m or 12h", "pause", "--for", "1x"
        )

    def test_bad_time(self) -> None:
        """A time with two readings is refused."""
        self.assert_wrong("is ambiguous", "pause", "--until", "03/04/2026 18:00")

    def test_restart_asks(self) -> None:
        """Without a terminal to ask at, a restart needs --yes."""
        self.assert_wrong("add --yes", "restart", "--socket", self.mktemp())

    def test_bad_number(self) -> None:
        """At most a hundred decisions can be shown."""
        self.assert_wrong("not in the range", "why", "-n", "101")


class RunTests(SynchronousTestCase):
    """``e2d run`` starts the daemon with the right options."""

    def setUp(self) -> None:
        """Enable garbage collection afterwards, which the daemon would do itself."""
        self.addCleanup(gc.enable)

    def test_bad_format(self) -> None:
        """There are two forms of the log."""
        result = CliRunner().invoke(program, ["run", "--log-format", "xml"])
        self.assertEqual(result.exit_code, 2)

    def flags(self, *arguments: str) -> dict[str, str]:
        """The original e2d's flags that `e2d run` passes on."""
        handed: list[dict[str, str]] = []

        def run_foreground(
            _config: str | None, _format: str, _verbose: bool, flags: dict[str, str]
        ) -> int:
            handed.append(flags)
            return 0

        self.patch(daemon, "run_foreground", run_foreground)
        result = CliRunner().invoke(program, ["run", *arguments])
        self.assertEqual((result.exit_code, result.output), (0, ""))
        return handed[0]

    def test_flags_of_the_original(self) -> None:
        """Flags of the original e2d work, switches with and without a value."""
        self.assertEqual(self.flags("-c", "x.yaml"), {})
        self.assertEqual(
            self.flags(
                *("-n", "3", "--bootstrap-addrs=10.0.0.1,10.0.0.2", "--data-dir", "/d"),
                *("--snapshot-encryption=false", "--snapshot-compression"),
            ),
            {
                "required-cluster-size": "3",
                "bootstrap-addrs": "10.0.0.1,10.0.0.2",
                "data-dir": "/d",
                "snapshot-encryption": "false",
                "snapshot-compression": "true",
            },
        )
        self.assertEqual(self.flags("-n3"), {"required-cluster-size": "3"})

    def test_verbose_before_the_command(self) -> None:
        """Units of the original may have it there."""
        wanted: list[bool] = []
        self.patch(daemon, "run_foreground", lambda *how: wanted.append(how[2]) or 0)
        for arguments in (["-v", "run"], ["--verbose", "run"], ["run", "-v"], ["run"]):
            result = CliRunner().invoke(program, arguments)
            self.assertEqual((result.exit_code, result.output), (0, ""))
        self.assertEqual(wanted, [True, True, True, False])

    def test_misspelt_flag(self) -> None:
        """An unknown flag is refused, and a similar one suggested."""
        result = CliRunner().invoke(program, ["run", "--boostrap-addrs", "10.0.0.1"])
        self.assertEqual(result.exit_code, 2)
        self.assertIn("--bootstrap-addrs", result.output)


class CandidatesTests(SynchronousTestCase):
    """`socket_candidates`."""

    def setUp(self) -> None:
        """Given a configuration file, and no daemon that runs on this machine."""
        # Absolute and short: a path of a socket has an end.
        self.directory = Path(tempfile.mkdtemp(prefix="e2d-"))
        self.addCleanup(shutil.rmtree, self.directory)
        self.file = self.directory / "e2d.yaml"
        runtime = os.environ.pop("RUNTIME_DIRECTORY", None)
        if runtime is not None:
            self.addCleanup(os.environ.__setitem__, "RUNTIME_DIRECTORY", runtime)
        nowhere = {"XDG_RUNTIME_DIR": str(self.directory)}
        self.patch(os, "environ", {**os.environ, **nowhere})

    def candidates(self, text: str) -> list[SocketCandidate]:
        """The candidates for a command with a configuration file."""
        self.file.write_text(text)
        return socket_candidates(DaemonLocation(str(self.file), None))

    def test_named_socket(self) -> None:
        """A socket that is named is the only one tried."""
        found = socket_candidates(DaemonLocation(None, "/x/y.sock"))
        self.assertEqual(found, [SocketCandidate(path="/x/y.sock")])

    def test_configured_socket(self) -> None:
        """So is one that is configured."""
        found = self.candidates("api: {socket: /x/y.sock}")
        self.assertEqual(found, [SocketCandidate(path="/x/y.sock")])

    def test_data_directory(self) -> None:
        """The socket is in the data directory, or that of the packaged daemon."""
        data = self.directory / "data"
        data.mkdir()
        self.assertEqual(
            self.candidates(f"dataDir: {data}"),
            [
                SocketCandidate(path=f"{data}/e2d/e2d.sock", owner=os.getuid()),
                SocketCandidate(path="/run/e2d/e2d.sock", data_dir=str(data)),
            ],
        )

    def test_runtime_directory(self) -> None:
        """A command with the daemon's environment finds its runtime directory."""
        os.environ["RUNTIME_DIRECTORY"] = "/run/other"
        self.addCleanup(os.environ.pop, "RUNTIME_DIRECTORY")
        found = self.candidates("dataDir: /x")
        self.assertEqual(found[0], SocketCandidate(path="/run/other/e2d.sock"))

    def test_long_data_directory(self) -> None:
        """A directory below /tmp must be private to the owner of the data."""
        found = self.candidates("dataDir: /" + "x" * 100)
        private = [place for place in found if place.private_directory is not None]
        self.assertEqual([place.owner for place in private], [os.geteuid()])

    def test_bad_configuration(self) -> None:
        """A file that cannot be read is wrong usage, with its place."""
        error = self.assertRaises(WrongUsage, self.candidates, "dataDirr: /x")
        self.assertEqual(error.exit_code, 2)
        self.assertIn("e2d.yaml:1:1", error.message)

    def test_of_something_else(self) -> None:
        """If the default file is another program's, the message names two options."""
        (self.directory / "config.yaml").write_text("log: debug")
        self.addCleanup(os.chdir, os.getcwd())
        os.chdir(self.directory)
        error = self.assertRaises(
            WrongUsage, socket_candidates, DaemonLocation(None, None)
        )
        self.assertIn("-c FILE or --socket", str(error))

    def test_misspelt_beside_its_daemon(self) -> None:
        """A daemon that has rejected the default file is still found by it."""
        socket = self.directory / "e2d.sock"
        socket.touch()
        text = f"api: {{socket: {socket}}}\ncompactionIntervall: 10m"
        (self.directory / "config.yaml").write_text(text)
        self.addCleanup(os.chdir, os.getcwd())
        os.chdir(self.directory)
        first, *_ = socket_candidates(DaemonLocation(None, None))
        self.assertEqual(first.path, str(socket))

    def test_missing_configuration(self) -> None:
        """A file that is named and missing is wrong usage."""
        where = DaemonLocation(str(self.file), None)
        error = self.assertRaises(WrongUsage, socket_candidates, where)
        self.assertIn("there is no such file", error.message)
