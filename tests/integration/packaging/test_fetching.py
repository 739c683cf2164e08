"""The scripts that fetch etcd and packages, on systems and servers that tests make."""

from __future__ import annotations

import os
import shutil
import signal
import subprocess
import sys
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Event, Thread
from typing import BinaryIO

from e2d.etcd.data.database import read_data_format
from e2d.etcd.process.versions import LINES, version_warnings
from e2d.model import EtcdVersion
from tests.harness.etcd.etcds import Etcds
from tests.harness.etcd.lines import line_at_hand
from tests.harness.packaging.environments import TIMEOUT, Outcome, run
from tests.harness.packaging.scripts import ScriptTestCase
from tests.harness.watching import until
from tests.integration.packaging.etcd_releases import NEWEST, RELEASES, publish
from tests.packaging.tree import ROOT

TOOLS = "awk cat chmod cp dirname grep id mkdir mktemp prlimit rm sort timeout touch"


class Request(SimpleHTTPRequestHandler):
    """Sends a file, as the server is told to."""

    server: Server

    def copyfile(self, source: BinaryIO, outputfile: BinaryIO) -> None:
        """An archive can pause or end after its first bytes."""
        if self.path.endswith(".tar.gz"):
            outputfile.write(source.read(50))
            self.server.transfers += 1
            self.server.may_go_on.wait()
            if self.server.breaks:
                return
        outputfile.write(source.read())

    def log_message(self, *_: object) -> None:
        """Be quiet."""


class Server(ThreadingHTTPServer):
    """Serves a directory on loopback."""

    def __init__(self, directory: Path) -> None:
        super().__init__(("127.0.0.1", 0), partial(Request, directory=directory))
        self.transfers, self.breaks, self.may_go_on = 0, False, Event()
        self.may_go_on.set()
        Thread(target=self.serve_forever, args=[0.01]).start()

    def close(self) -> None:
        """End all transfers, and stop."""
        self.breaks = True
        self.may_go_on.set()
        self.shutdown()
        self.server_close()


class SystemTestCase(ScriptTestCase):
    """Copies of the scripts, with their own /etc and a PATH without apt or curl."""

    def setUp(self) -> None:
        """Fedora, and a server with the newest release."""
        super().setUp()
        self.scripts = shutil.copytree(ROOT / "scripts", self.directory / "scripts")
        for path in ("/etc/os-release", "/etc/apt/sources", "/usr/share/keyrings"):
            self.replace(path, f"{self.directory}{path}")
        for tool in TOOLS.split():
            (self.directory / "bin" / tool).symlink_to(shutil.which(tool))
        self.write("etc/os-release", "ID=fedora\n")
        self.dest = self.directory / "build/etcd"
        self.archive = self.release(NEWEST)
        self.server = Server(self.directory / "served")
        self.addCleanup(self.server.close)
        self.environment = {
            "PATH": str(self.directory / "bin"),
            "FETCH_ETCD_URL": f"http://127.0.0.1:{self.server.server_port}",
            "no_proxy": "*",
        }
        self.script = [sys.executable, self.scripts / "fetch-etcd"]

    def replace(self, old: str, new: str) -> None:
        """Change a constant in the copies."""
        for script in self.scripts.glob("fetch-*"):
            script.write_text(script.read_text().replace(old, new))

    def write(self, name: str, text: str) -> Path:
        """Write a file of this system."""
        path = self.directory / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        return path

    def etcd(self, place: str, version: str) -> Path:
        """A directory of programs that print this version."""
        text = f"#!/bin/sh\necho etcd Version: {version}\n"
        for name in ("etcd", "etcdctl", "etcdutl"):
            self.write(f"{place}/{name}", text).chmod(0o755)
        return self.directory / place

    def release(self, line: str) -> Path:
        """Put a release on the server."""
        programs = self.etcd("programs", RELEASES[line])
        return publish(self.directory / "served", line, programs)

    def become(self, system: str, suite: str) -> None:
        """Be a system with an apt that prints its sources, and fails."""
        self.write("etc/os-release", f"ID={system}\nVERSION_CODENAME={suite}\n")
        self.write("etc/apt/sources.list", f"deb file:/{system} {suite} main\n")
        self.command("apt-get", 'cat "${APT_CONFIG%/*}"/etc/sources.list.d/*; exit 1')
        self.command("dpkg", "exit 1")

    def run_here(self, *command: str | Path) -> Outcome:
        """Run a command on this system."""
        return run(*command, cwd=self.directory, env=self.environment)

    def fetch(self, *arguments: str) -> Outcome:
        """Run ``fetch-etcd``."""
        return self.run_here(*self.script, *arguments)

    def assert_takes(self, done: Outcome, line: str) -> None:
        """It has printed the directory of this line."""
        expected = (0, f"{self.dest}/{line}/usr/bin\n")
        self.assertEqual((done.code, done.out), expected, done.err)


class DownloadTests(SystemTestCase):
    """etcd's own release."""

    def start(self) -> subprocess.Popen[str]:
        """Start ``fetch-etcd``, and wait until a transfer has paused."""
        self.server.may_go_on.clear()
        pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
        child = subprocess.Popen(self.script, env=self.environment, text=True, **pipes)
        self.addCleanup(child.communicate)
        self.addCleanup(child.kill)
        until("a transfer", lambda: self.server.transfers > 0)
        return child

    def finish(self, child: subprocess.Popen[str]) -> Outcome:
        """Wait for its end."""
        out, err = child.communicate(timeout=TIMEOUT)
        return Outcome(code=child.returncode, out=out, err=err)

    def assert_fails(self, done: Outcome, reason: str) -> None:
        """One line gives the reason, and nothing is left."""
        said = [e for e in done.err.splitlines() if "etcd: downloading" not in e]
        self.assertEqual((done.code, done.out, len(said)), (1, "", 1), done.err)
        self.assertIn(reason, said[0])
        self.assertEqual(list(self.dest.glob("3*")), [])

    def test_releases(self) -> None:
        """Each supported line has one, newest first, and e2d warns of none."""
        versions = [EtcdVersion(*map(int, e.split("."))) for e in RELEASES.values()]
        self.assertEqual(tuple(each.line for each in versions), LINES[::-1])
        self.assertEqual([each for each in versions if version_warnings(each)], [])

    def test_downloads_once(self) -> None:
        """All programs are unpacked, and the tests' run then says only which etcd."""
        self.assert_takes(self.fetch(), NEWEST)
        place = self.dest / NEWEST / "usr/bin"
        self.assertEqual(sorted(os.listdir(place)), ["etcd", "etcdctl", "etcdutl"])
        again = self.fetch("--all")
        self.assertEqual(again.err, f"etcd: using {RELEASES[NEWEST]} at {place}\n")

    def test_wrong_checksum(self) -> None:
        """An archive that was changed is not unpacked."""
        self.archive.write_bytes(self.archive.read_bytes() + b"\0")
        self.assert_fails(self.fetch(), "does not match SHA256SUMS")

    def test_no_checksum(self) -> None:
        """A login page is no list of checksums."""
        self.archive.with_name("SHA256SUMS").write_text("<html>Log in</html>")
        self.assert_fails(self.fetch(), "SHA256SUMS does not list etcd-v")

    def test_missing(self) -> None:
        """The line names the file that the server lacks."""
        self.archive.unlink()
        self.assert_fails(self.fetch(), f"{self.archive.name}: File not found")

    def test_no_url(self) -> None:
        """A mirror must be a URL."""
        self.environment["FETCH_ETCD_URL"] = "mirror"
        self.assert_fails(self.fetch(), "unknown url type")

    def test_broken_transfer(self) -> None:
        """It is not mistaken for a wrong checksum, and the next run succeeds."""
        self.server.breaks = True
        self.assert_fails(self.fetch(), "the transfer ended after 50 bytes")
        self.server.breaks = False
        self.assert_takes(self.fetch(), NEWEST)

    def test_silent_server(self) -> None:
        """The script gives up."""
        self.replace("SILENCE_SECONDS = 30", "SILENCE_SECONDS = 0.2")
        self.server.may_go_on.clear()
        self.assert_fails(self.fetch(), "timed out")

    def test_failed_write(self) -> None:
        """Half a program, as on a full disk, is removed."""
        self.environment["PYTHONDONTWRITEBYTECODE"] = "1"
        done = self.run_here("prlimit", "--fsize=10", *self.script)
        self.assert_fails(done, f"{self.dest}: File too large")

    def test_does_not_run(self) -> None:
        """Such an etcd is not kept."""
        publish(self.directory / "served", NEWEST, self.etcd("programs", "none"))
        self.assert_fails(self.fetch(), "does not run on this machine")

    def test_other_architecture(self) -> None:
        """The line says what to do instead."""
        self.replace("platform.machine()", "'riscv64'")
        self.assert_fails(self.fetch(), f"for riscv64: put etcd {NEWEST} on PATH")

    def test_interrupt(self) -> None:
        """Ctrl-C leaves neither files nor a traceback."""
        child = self.start()
        child.send_signal(signal.SIGINT)
        done = self.finish(child)
        self.assertEqual((done.code, done.err.count("\n")), (130, 1))
        self.assertEqual(list(self.dest.glob("3*")), [])

    def test_remains(self) -> None:
        """Files of a killed run, and a damaged etcd, are replaced."""
        self.write(f"build/etcd/{NEWEST}.part/tree/usr/bin/etcd", "")
        self.write(f"build/etcd/{NEWEST}/usr/bin/etcd", "")
        self.assert_takes(self.fetch(), NEWEST)

    def test_two_at_once(self) -> None:
        """The second run waits for the download of the first."""
        first, second = self.start(), self.start()
        self.assertIn("waiting for another run", second.stderr.readline())
        self.server.may_go_on.set()
        self.assert_takes(self.finish(first), NEWEST)
        self.assert_takes(self.finish(second), NEWEST)
        self.assertEqual(self.server.transfers, 1)


class ChoiceTests(SystemTestCase):
    """Which etcd is taken."""

    def debian(self, **versions: str) -> None:
        """Be Debian 12, whose mirror has these versions, by suite."""
        self.become("debian", "bookworm")
        for suite, version in versions.items():
            self.etcd(f"{suite}/usr/bin", version)
        self.write("scripts/fetch-debs", '#!/bin/sh\nmkdir -p "$2"; cp -rT $1 "$2"\n')

    def write_data(self, name: str) -> None:
        """Let a real etcd 3.4 write a data directory."""
        etcds = Etcds(line_at_hand("3.4"))
        self.addCleanup(etcds.close)
        etcds.found(1)
        data = etcds.directory / "n1"
        read = partial(read_data_format, str(data), read_log=False)
        until("a version", lambda: (found := read()) and found.cluster_version)
        etcds.nodes[0].kill()
        (self.directory / name).symlink_to(data)

    def test_path_first(self) -> None:
        """It wins over a newer one below build/etcd."""
        self.etcd("build/etcd/3.6/usr/bin", "3.6.1")
        place = self.etcd("bin", "3.5.21")
        done = self.fetch("--config=")
        self.assertEqual(done.out, f"{place}\n")
        self.assertEqual(done.err, f"etcd: using 3.5.21 on PATH: {place}/etcd\n")
        self.assertEqual(os.listdir(self.dest), ["3.6"])

    def test_newest_at_hand(self) -> None:
        """It wins over an unsupported etcd on PATH, and over all that needs a fetch."""
        self.debian(trixie="3.5.16")
        self.etcd("bin", "3.3.25")
        self.etcd("build/etcd/3.4/usr/bin", "3.4.23")
        self.etcd("build/etcd/3.6/usr/bin", "3.6.1")
        self.assert_takes(self.fetch(), "3.6")

    def test_newest_package(self) -> None:
        """Debian 12 gets that of Debian 13, and its own only for the tests."""
        self.debian(trixie="3.5.16", bookworm="3.4.23")
        self.assert_takes(self.fetch(), "3.5")
        self.assertFalse((self.dest / "3.4").exists())
        self.assert_takes(self.fetch("--all"), "3.5")
        self.assertTrue((self.dest / "3.4").exists())

    def test_package_does_not_run(self) -> None:
        """The older one is taken."""
        self.debian(trixie="none", bookworm="3.4.23")
        self.assert_takes(self.fetch(), "3.4")

    def test_no_package(self) -> None:
        """Then Debian gets the release too."""
        self.debian()
        self.assert_takes(self.fetch(), NEWEST)

    def test_ubuntu(self) -> None:
        """Its apt is not asked."""
        self.become("ubuntu", "noble")
        done = self.fetch("--all")
        self.assert_takes(done, NEWEST)
        self.assertNotIn("packages", done.err)

    def test_data_keeps_its_line(self) -> None:
        """Newer etcds on PATH, at hand or in a package would upgrade ./data."""
        self.write_data("data")
        self.debian(trixie="3.5.16", bookworm="3.4.23")
        self.etcd("bin", "3.5.21")
        self.etcd("build/etcd/3.6/usr/bin", "3.6.1")
        self.assert_takes(self.fetch("--config="), "3.4")
        self.assert_takes(self.fetch("--config=-"), "3.4")

    def test_unreadable_data(self) -> None:
        """No line is guessed for data whose database is damaged."""
        self.write("data/member/wal/0.wal", "")
        self.write("data/member/snap/db", "damaged")
        done = self.fetch("--config=")
        self.assertEqual((done.code, done.out), (1, ""))
        self.assertRegex(done.err, "^etcd: cannot tell which etcd .*\n$")

    def test_unreachable_data(self) -> None:
        """Nor for a directory that cannot be entered. This fails for root, too."""
        (self.directory / "data").mkdir()
        (self.directory / "data/member").symlink_to("member")
        done = self.fetch("--config=")
        self.assertEqual((done.code, done.out), (1, ""))
        self.assertRegex(done.err, "^etcd: .*data/member.*\n$")

    def test_configured_data(self) -> None:
        """The configuration says which directory counts."""
        self.write_data("other")
        self.release("3.4")
        head = "apiVersion: e2d.crit.sh/v1beta1\nkind: Configuration\n"
        self.write("e2d.yaml", f"{head}dataDir: other\n")
        self.assert_takes(self.fetch("--config="), NEWEST)
        self.assert_takes(self.fetch("--config=e2d.yaml"), "3.4")

    def test_bad_configuration(self) -> None:
        """It is reported before anything is fetched."""
        done = self.fetch("--config=missing.yaml")
        self.assertEqual((done.code, done.err.count("\n")), (2, 1), done.err)
        self.assertIn("missing.yaml", done.err)


class BuildTests(ScriptTestCase):
    """``scripts/fetch-etcd --build``."""

    def build(self, *lines: str) -> Outcome:
        """Run it where these lines are unpacked already."""
        for line in lines:
            binary = self.command("etcd", f"echo etcd Version: {line}.99")
            place = self.directory / "lines" / line / "usr" / "bin"
            place.mkdir(parents=True)
            shutil.copy(binary, place)
        fetch = ROOT / "scripts" / "fetch-etcd"
        return self.run_here(fetch, "--build", self.directory / "lines")

    def test_does_without_what_go_cannot_build(self) -> None:
        """Without a line that no distribution has the other lines are tested."""
        self.command("go", "echo no network >&2; exit 1")
        done = self.build("3.4", "3.5")
        self.assertEqual(done.code, 0)
        self.assertEqual(done.out, f"{self.directory / 'bin'}\n")
        log = self.directory / "lines" / "build-3.7.log"
        self.assertIn(f"etcd: 3.7 could not be built (see {log}): skipped", done.err)
        self.assertNotIn("no network", done.err)

    def test_builds_once(self) -> None:
        """What was built is not built again."""
        self.command("go", f"touch {self.directory / 'called'}; exit 1")
        done = self.build("3.4", "3.5", "3.7")
        self.assertEqual(done.code, 0)
        self.assertFalse((self.directory / "called").exists())


class OtherDistributionTests(SystemTestCase):
    """``fetch-debs`` and ``make-venv`` outside Debian."""

    def fetch_debs(self, system: str, suite: str) -> str:
        """What is said, or apt is asked, on a system whose own suite is noble."""
        self.become(system, "noble")
        return self.run_here(self.scripts / "fetch-debs", suite, "dest", "serf").err

    def test_debians_suite(self) -> None:
        """Ubuntu's mirror is not asked for it, and Debian's only with its keyring."""
        (line,) = self.fetch_debs("ubuntu", "trixie").splitlines()
        self.assertIn("install debian-archive-keyring", line)
        self.write("usr/share/keyrings/debian-archive-keyring.gpg", "")
        self.assertIn("/debian\nSuites: trixie", self.fetch_debs("ubuntu", "trixie"))

    def test_own_suite(self) -> None:
        """Ubuntu has pip's wheel in universe."""
        wanted = "URIs: file:/ubuntu\nSuites: noble\nComponents: main universe\n"
        self.assertIn(wanted, self.fetch_debs("ubuntu", "noble"))

    def test_unknown_mirror(self) -> None:
        """Debian's mirror is not asked for the suite of another system."""
        (line,) = self.fetch_debs("other", "noble").splitlines()
        self.assertIn("no mirror of Debian or Ubuntu for noble", line)

    def test_no_ensurepip(self) -> None:
        """Without apt, the advice does not name it."""
        python = self.command("python3", 'case "$2" in *ensurepip*) exit 1; esac')
        self.environment["PYTHON"] = str(python)
        done = self.run_here(self.scripts / "make-venv", "venv")
        self.assertEqual(done.code, 1)
        self.assertIn("has no module ensurepip", done.err)
        self.assertNotIn("apt", done.err)
