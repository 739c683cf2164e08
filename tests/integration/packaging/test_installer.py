"""install.sh and activate in a prefix. `tests.debian.test_installer` has the system."""

from __future__ import annotations

import os
import shutil
import signal
import subprocess
import tempfile
import threading
from pathlib import Path

from tests.harness.cases import SynchronousTestCase
from tests.harness.machines.disks import mount_disk
from tests.harness.manual.installing import script
from tests.harness.packaging.bundle import HOST
from tests.harness.packaging.environments import TIMEOUT, Outcome, must, run, workshop
from tests.harness.packaging.installer import (
    SCRIPT,
    ReleaseServer,
    publish,
    tiny_tarball,
)
from tests.options import long
from tests.packaging.tree import ROOT

PROGRAMS = """
cat chmod cp curl cut diff dirname flock getconf grep gzip ldd ln ls mkdir mv od
readlink rm rmdir sed sh sha256sum stat tail tar timeout touch tr uname wc wget
"""
"""All that the script may use for a prefix, except for the slow ``sync``."""
NOBODY = 65534


class InstallerTests(SynchronousTestCase):
    """Tiny releases, with the system's sh."""

    def setUp(self) -> None:
        """Publish version 2, and make an empty home."""
        self.top = Path(tempfile.mkdtemp(dir=workshop()))
        self.top.chmod(0o755)
        self.home, self.dist, self.bin = (self.top / n for n in ("home", "dist", "bin"))
        self.home.mkdir()
        self.bin.mkdir()
        for name in PROGRAMS.split():
            if found := self.which(name):
                (self.bin / name).symlink_to(found)
        self.prefix = self.home / "Ann's [own] files/e2d"
        self.tarball = tiny_tarball(self.dist, "2")
        self.env = {"PATH": str(self.bin), "HOME": str(self.home), "no_proxy": "*"}
        self.user: int | None = None

    def which(self, name: str) -> str | None:
        """The program to use for a name."""
        return shutil.which(name)

    def fake(self, name: str, body: str) -> None:
        """Replace a program with lines of shell."""
        (self.bin / name).unlink()
        (self.bin / name).write_text(f"#!/bin/sh\n{body}\n")
        (self.bin / name).chmod(0o755)

    def sh(self, *words: str | Path) -> Outcome:
        """Run the shell beside the release."""
        return run("sh", *words, cwd=self.dist, env=self.env, user=self.user)

    def install(self, *words: str | Path) -> Outcome:
        """Run the script for the prefix."""
        return self.sh("install.sh", "--prefix", self.prefix, *words)

    def install_old(self) -> None:
        """Install version 1."""
        must(self.install(tiny_tarball(self.top / "old", "1")))

    def version(self) -> str:
        """The installed version."""
        return must(run(self.prefix / "bin/e2d")).out.strip()

    def files(self) -> list[str]:
        """The names, inodes, modes and link targets in the home."""
        listed = must(run("find", self.home, "-printf", r"%p %i %m %l\n"))
        return sorted(listed.out.splitlines())

    def refused(self, reason: str, *words: str | Path, code: int = 1) -> None:
        """The script gives one line with this reason, and changes nothing."""
        before = self.files()
        done = self.install(*words)
        self.assertRegex(done.err, rf"\Ae2d: .*{reason}.*\n\Z")
        self.assertEqual((done.code, self.files()), (code, before))

    def serve(self) -> ReleaseServer:
        """Serve the release."""
        server = ReleaseServer(self.dist)
        self.addCleanup(server.close)
        return server

    def held_download(self) -> tuple[subprocess.Popen[str], threading.Event]:
        """A run in the middle of its download, and the event that lets it go on."""
        server, asked, released = self.serve(), threading.Event(), threading.Event()

        def hold(content: bytes) -> bytes:
            asked.set()
            released.wait()
            return content

        server.filter = hold
        # A shell cannot trap a signal that it inherits as ignored.
        command = [shutil.which("env"), "--default-signal=INT,HUP", "sh", SCRIPT]
        process = subprocess.Popen(
            [*command, "--prefix", self.prefix, server.url],
            env=self.env,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.PIPE,
            text=True,
            start_new_session=True,
        )
        self.addCleanup(process.__exit__, None, None, None)
        self.addCleanup(released.set)
        self.assertTrue(asked.wait(TIMEOUT))
        return process, released

    def test_next_commands(self) -> None:
        """The last line can be pasted, after an installation and after an upgrade."""
        for expected in ("2 run\n", "2 reexec\n"):
            last = must(self.install(self.tarball.name)).out.splitlines()[-1]
            self.assertEqual(self.sh("-c", last).out, expected)

    def with_lines(self, version: str, *lines: str) -> Path:
        """A tarball with only these lines of etcd."""
        check = (ROOT / "packaging/bundle/check-lines").read_text()
        more = {f"runtime/libexec/e2d/etcd/{line}/etcd": "" for line in lines}
        more |= {"PARTIAL": "", "libexec/check-lines": check}
        return tiny_tarball(self.top / version, version, more=more)

    def test_fewer_lines(self) -> None:
        """An upgrade may add a line of etcd, but takes none away."""
        must(self.install(self.with_lines("1", "3.6")))
        self.refused('make package ETCD="3.6 3.7"', self.with_lines("2", "3.7"))
        must(self.install(self.with_lines("3", "3.6", "3.7")))
        self.assertEqual(self.version(), "3")

    def test_agent(self) -> None:
        """Its commands begin with the agent's configuration."""
        _, commands = must(self.install("--agent", ".")).out.split("\n", 1)
        self.assertEqual(
            self.sh("-ec", commands).out,
            "2 init --agent --store s3://BUCKET/PATH/\n2 run -c node/e2d.yaml\n",
        )

    def test_manual(self) -> None:
        """The manual's commands leave a user's files in ~/.local as they were."""
        (self.home / ".local/bin").mkdir(parents=True)
        (self.home / ".local/bin/twistd").write_text("mine")
        before = self.files()
        must(self.sh("-c", script("install-in-prefix")))
        self.assertTrue((self.home / ".local/bin/etcdctl").is_symlink())
        must(self.sh("-c", script("remove-from-prefix")))
        self.assertEqual(self.files(), before)

    def test_piped(self) -> None:
        """It works from a pipe, and does nothing if its end is missing."""
        line = f"| sh -s -- --prefix=~/e2d {self.serve().url}/"
        self.sh("-c", f"sed '$s/;.*//' install.sh {line}")
        self.assertEqual(os.listdir(self.home), [])
        must(self.sh("-c", f"cat install.sh {line} && ~/e2d/bin/e2d"))

    def test_modes_and_owners(self) -> None:
        """Neither the umask nor the archive decides them."""
        must(self.sh("-c", "umask 077; sh install.sh --prefix ~/a/b ."))
        listed = run("find", self.home / "a", "!", "-type", "l", "-printf", "%m:%U ")
        uid = os.geteuid()
        self.assertEqual(set(listed.out.split()), {f"755:{uid}", f"644:{uid}"})

    def test_release_in_use(self) -> None:
        """An old release stays while its Python runs, and a user's folder for good."""
        self.install_old()
        (self.prefix / "releases/mine").mkdir()
        python = self.prefix / "releases/1-test/runtime/bin/python3"
        pipe = subprocess.PIPE
        with subprocess.Popen([python], stdin=pipe, stdout=pipe) as process:
            process.stdout.readline()
            must(self.install("."))
            self.assertEqual((self.version(), python.exists()), ("2", True))
        must(self.install("."))
        left = set(os.listdir(self.prefix / "releases"))
        self.assertEqual(left, {".e2d", "2-test", "mine"})

    def test_repair(self) -> None:
        """A second run replaces a damaged release."""
        must(self.install("."))
        (self.prefix / "current/bin/e2d").unlink()
        must(self.install("."))
        self.assertEqual(self.version(), "2")

    def test_linked_bin(self) -> None:
        """The prefix's bin may be a link to another place."""
        self.prefix.mkdir(parents=True)
        (self.prefix / "bin").symlink_to(self.home)
        self.install_old()
        must(self.install("."))
        self.assertEqual(self.version(), "2")

    def test_names_are_taken(self) -> None:
        """A user's files are never replaced."""
        for index, name in enumerate(("bin/e2d", "current", "releases/1/BUILD", "bin")):
            self.prefix = self.home / str(index)
            (self.prefix / name).parent.mkdir(parents=True)
            (self.prefix / name).write_text("1\n")
            self.refused("(move it away|File exists)", ".")

    def test_choice(self) -> None:
        """It takes this machine's file, and does not guess among versions."""
        other = tiny_tarball(self.dist, "3", "arm64" if HOST == "amd64" else "amd64")
        self.refused("not for this machine", other)
        must(self.install("."))
        self.assertEqual(self.version(), "2")
        tiny_tarball(self.dist, "4")
        self.refused("several versions", ".")

    def test_bad_arguments(self) -> None:
        """Each gets its own line."""
        self.refused("name a file", code=2)
        self.refused("only one", ".", ".", code=2)
        self.refused("unknown option", "--start", ".", code=2)
        self.refused("needs a directory", ".", "--prefix", code=2)
        self.refused("does not exist", "nothing")
        self.refused("not a deb", "SHA256SUMS")
        (deb := self.dist / f"e2d_2_{HOST}.deb").touch()
        self.refused("needs the tarball", deb)

    def test_bad_sums(self) -> None:
        """A wrong or missing sum leaves the installed version."""
        self.install_old()
        self.tarball.write_bytes(self.tarball.read_bytes() + b"\0")
        self.refused("does not match", ".")
        (self.dist / "SHA256SUMS").write_bytes(b"<html>\0\xff")
        self.refused("no sum", self.tarball)
        self.refused("no tarball", ".")
        (self.dist / "SHA256SUMS").unlink()
        self.refused("SHA256SUMS is missing", self.tarball)

    def test_bad_content(self) -> None:
        """A right sum is not enough."""
        self.install_old()
        tiny_tarball(self.dist, "2", more={"bin/e2d": "#!/lib/another-libc\n"})
        self.refused("does not run here", ".")
        tiny_tarball(self.dist, "2", more={"BUILD": "../1\n"})
        self.refused("damaged", ".")
        self.tarball.write_bytes(self.tarball.read_bytes()[:300] + bytes(4))
        publish(self.dist)
        self.refused("cannot unpack", ".")

    def test_transfers(self) -> None:
        """A missing, broken or oversized download is refused."""
        server = self.serve()
        must(self.install(f"{server.url}/{self.tarball.name}"))
        self.refused("404", f"{server.url}/nothing")
        server.filter = lambda content: content[:100]
        self.refused("cannot download", server.url)
        (self.dist / "SHA256SUMS").write_bytes(bytes(3_000_000))
        self.refused("larger than", server.url)

    def test_wget(self) -> None:
        """It stands in for curl."""
        if not self.which("wget"):
            self.skipTest("needs wget")
        (self.bin / "curl").unlink(missing_ok=True)
        self.test_transfers()

    def test_other_libc(self) -> None:
        """The line names what the system has."""
        self.fake("getconf", "echo glibc 2.27")
        self.refused("has 2.27", ".")
        self.fake("getconf", "exit 1")
        self.fake("ldd", "echo 'musl libc (x86_64)' >&2; exit 1")
        self.refused("has musl", ".")
        self.fake("getconf", "echo glibc 2.28")
        must(self.install("."))

    def test_other_machine(self) -> None:
        """There is no build for 32 bits."""
        done = run(
            "linux32", self.bin / "sh", SCRIPT, "--prefix", self.prefix, self.dist
        )
        self.assertRegex(done.err, r"\Ae2d: there are builds for .*\n\Z")

    def test_rights(self) -> None:
        """A user needs only the right to write to the prefix."""
        self.user = NOBODY if os.geteuid() == 0 else None
        self.home.chmod(0o555)
        self.refused("Permission denied", ".")
        self.home.chmod(0o777)
        must(self.install("."))

    def test_full_disk(self) -> None:
        """Too few bytes are noticed beforehand, and too few inodes at any step."""
        disk = mount_disk(self, self.home / "disk", 20)
        self.prefix = disk / "e2d"
        self.install_old()
        large = tiny_tarball(self.top / "large", "3", more={"x": "x" * 20_000_000})
        self.refused("not enough space", large)
        used = os.statvfs(disk).f_files - os.statvfs(disk).f_ffree
        for free in (0, 1, 2, 8, 20, 25):
            must(run("mount", "-o", f"remount,nr_inodes={used + free}", disk))
            self.refused("No space left", ".")

    def test_noexec(self) -> None:
        """The line names the option."""
        self.prefix = mount_disk(self, self.home / "disk", 20)
        must(run("mount", "-o", "remount,noexec", self.prefix))
        self.refused("noexec", ".")

    def test_interrupted(self) -> None:
        """Ctrl-C, a hangup and SIGTERM leave nothing."""
        for number in (signal.SIGINT, signal.SIGHUP, signal.SIGTERM):
            process, _ = self.held_download()
            os.killpg(process.pid, number)
            _, said = process.communicate(timeout=TIMEOUT)
            self.assertRegex(said, r"\Ae2d: interrupted.*\n\Z")
            self.assertEqual(process.returncode, 128 + number)
            self.assertEqual(os.listdir(self.home), [])

    def test_two_at_once(self) -> None:
        """The second is refused, also without flock, and the first finishes."""
        process, released = self.held_download()
        self.assertRegex(self.install(".").err, r"\Ae2d: another install.*\n\Z")
        (self.bin / "flock").unlink()
        self.assertRegex(self.install(".").err, r"\Ae2d: another install.*\n\Z")
        released.set()
        self.assertEqual((process.wait(TIMEOUT), self.version()), (0, "2"))

    def test_killed(self) -> None:
        """The next run removes what a killed one left."""
        process, _ = self.held_download()
        os.killpg(process.pid, signal.SIGKILL)
        process.wait(TIMEOUT)
        must(self.install("."))
        self.assertEqual(set(os.listdir(self.prefix)), {"bin", "current", "releases"})


class BashTests(InstallerTests):
    """The same where sh is bash, as on Red Hat's systems."""

    def which(self, name: str) -> str | None:
        """Take bash for sh."""
        return shutil.which("bash" if name == "sh" else name)


@long
class BusyBoxTests(InstallerTests):
    """The same with BusyBox's shell and programs."""

    def which(self, name: str) -> str | None:
        """Take BusyBox for all that it has."""
        if not (place := workshop() / "busybox").exists():
            must(run(SCRIPT.with_name("fetch-debs"), "bookworm", place, "busybox"))
        busybox = place / "bin/busybox"
        has_it = name in run(busybox, "--list").out.split()
        return str(busybox) if has_it else shutil.which(name)
