"""The refusals of ``scripts/build-dist``, and its cache."""

from __future__ import annotations

import platform
import shutil
import sys
from importlib import import_module
from pathlib import Path
from types import ModuleType

from twisted.trial.unittest import SkipTest

from tests.harness.cases import SynchronousTestCase
from tests.harness.packaging.bundle import HOST, bundle_folder
from tests.harness.packaging.environments import must, run
from tests.packaging.tree import ROOT


def step(name: str) -> ModuleType:
    """A module of the build."""
    sys.path.insert(0, str(ROOT / "packaging/bundle"))
    try:
        return import_module(f"bundling.{name}")
    finally:
        del sys.path[0]


Failed = step("stages").Failed


class BuildTestCase(SynchronousTestCase):
    """Has an empty directory."""

    def setUp(self) -> None:
        """Make it."""
        self.work = Path(self.mktemp()).absolute()
        self.work.mkdir()


class CommandTests(BuildTestCase):
    """A build that cannot succeed ends at once, with one line."""

    def refusal(self, *options: str) -> str:
        """That line, with no programs on PATH."""
        script = (sys.executable, ROOT / "scripts/build-dist")
        ended = run("env", f"PATH={self.work}", *script, *options)
        self.assertEqual((ended.code, ended.err.count("\n")), (1, 1), ended.err)
        return ended.err

    def test_options_of_the_other_target(self) -> None:
        """They are not ignored."""
        self.assertIn("make package", self.refusal("--agent"))
        self.assertIn("--format", self.refusal("--package", "--only=tarball"))

    def test_wrong_tag(self) -> None:
        """The tag must be the version."""
        self.assertIn("v0.0.1", self.refusal("--tag=v0.0.1"))

    def test_foreign_destination(self) -> None:
        """A directory with somebody's files is not replaced."""
        for name in ("bundle/amd64", "dist"):
            (self.work / name / "mine").mkdir(parents=True)
            self.assertIn(f"/{name} has", self.refusal(f"--dest={self.work}"))


class MachineTests(BuildTestCase):
    """The build looks at a machine that has only the test's programs."""

    def add(self, name: str, command: str) -> None:
        """Install a program."""
        (self.work / name).write_text(f"#!/bin/sh\n{command}\n")
        (self.work / name).chmod(0o755)

    def refusal(self, target: str) -> str:
        """The errors of a target."""
        make = (shutil.which("make"), "-C", ROOT, f"PYTHON={sys.executable}")
        ended = run("env", f"PATH={self.work}", *make, target)
        self.assertEqual(ended.code, 2)
        return ended.err

    def test_missing_tools(self) -> None:
        """Both targets name all tools that are old, broken or missing."""
        self.add("go", "echo go version go1.9.7 linux/amd64")
        self.add("micromamba", "exit 1")
        expected = r"Go 1\.27.*1\.9\.7.*\n.*micromamba 2.*not run.*\n.*readelf 2.*PATH"
        self.assertRegex(self.refusal("package"), expected)
        self.assertRegex(self.refusal("dist"), expected)

    def test_sufficient_tools(self) -> None:
        """The oldest version that works is not named."""
        self.add("go", "echo go version go1.27.0 linux/amd64")
        self.add("readelf", "echo GNU readelf version 2.30-123.el8")
        self.assertNotRegex(self.refusal("package"), "Go |readelf|Python")

    def test_newer_go(self) -> None:
        """Neither a package nor the etcd of the tests is built with it."""
        self.add("go", "echo go1.99.1")
        self.assertRegex(self.refusal("package"), r"Go 1\.27.*1\.99\.1.*GOTOOLCHAIN")
        path = f"PATH={self.work}:/usr/bin:/bin"
        ended = run("env", path, ROOT / "scripts/build-etcd", "3.7.5", self.work)
        self.assertEqual(ended.code, 1)
        self.assertRegex(ended.err, r"go1\.27.*1\.99\.1.*GOTOOLCHAIN")

    def native_format(self) -> str:
        """The format that ``make package`` would build."""
        code = "from bundling.machine import *; print(native_format())"
        python = ("env", f"PATH={self.work}", sys.executable, "-c", code)
        return must(run(*python, cwd=ROOT / "packaging/bundle")).out.strip()

    def test_format(self) -> None:
        """The package manager that has installed the C library decides."""
        self.add("dpkg-query", "echo not-installed")
        self.add("rpm", "echo /no/database")
        self.assertEqual(self.native_format(), "tarball")
        self.add("rpm", f"echo {self.work}")
        self.assertEqual(self.native_format(), "rpm")
        self.add("dpkg-query", "echo installed")
        self.assertEqual(self.native_format(), "deb")


class BinaryTests(BuildTestCase):
    """A library that needs more than the bundle and glibc 2.28 fails the build."""

    def compile(self, *options: str, code: str = "int answer;") -> None:
        """Make a library."""
        if not shutil.which("cc"):
            raise SkipTest("there is no C compiler")
        (self.work / "a.c").write_text(code)
        must(run("cc", "-shared", "-fPIC", "a.c", *options, cwd=self.work))

    def refusal(self, arch: str = HOST) -> str:
        """The message of the check."""
        check = step("runtime").check_binaries
        return str(self.assertRaises(Failed, check, self.work, arch))

    def test_newer_glibc(self) -> None:
        """gettid(2) came with glibc 2.30."""
        if platform.libc_ver()[1] < "2.30":
            raise SkipTest("this glibc is too old")
        self.compile(code="int gettid(void); int f(void) { return gettid(); }")
        self.assertIn("glibc 2.30", self.refusal())

    def test_missing_library(self) -> None:
        """It does not count that this machine has it."""
        self.compile("-Wl,--no-as-needed", "-lgcc_s")
        self.assertIn("libgcc_s", self.refusal())

    def test_search_path(self) -> None:
        """No library is looked for outside."""
        for path in ("/home/builder", "$ORIGIN/..", "$ORIGIN:"):
            self.compile(f"-Wl,-rpath,{path}")
            self.assertIn("outside", self.refusal())

    def test_architecture(self) -> None:
        """A cross-build has nothing of this machine."""
        self.compile()
        self.assertIn("not for", self.refusal("arm64" if HOST == "amd64" else "amd64"))


class ReleaseTests(BuildTestCase):
    """The other conditions of a release."""

    def test_faulty_etcd(self) -> None:
        """An etcd that e2d warns of is refused."""
        python = bundle_folder() / "runtime/bin/python3"
        check = step("application").check_releases
        error = self.assertRaises(Failed, check, python, ["3.7.4", "3.5.16"])
        self.assertIn("3.5.16", str(error))

    def test_size(self) -> None:
        """A file over 140 MB is refused, and the earlier files stay."""
        publish, file = step("release").publish_files, self.work / "a.deb"
        file.touch()
        publish([file], self.work / "dist", complete=False)
        must(run("truncate", "--size=140000001", file))
        self.assertRaises(Failed, publish, [file], self.work / "dist", complete=True)
        self.assertEqual((self.work / "dist/a.deb").stat().st_size, 0)
        self.assertIn("PARTIAL", (self.work / "dist/SHA256SUMS").read_text())

    def test_no_licence(self) -> None:
        """A component without a licence text is refused."""
        record = step("contents").record
        self.assertRaises(Failed, record, self.work, "pypi", "new", "1", {}, "MIT")


class CacheTests(BuildTestCase):
    """A stage runs again exactly when it has to."""

    def test_changed_source(self) -> None:
        """The content counts, but neither times nor bytecode."""
        source, runs = self.work / "source", []
        source.mkdir()
        for name, text in (("a", "1"), ("a", "1"), ("__pycache__", ""), ("a", "2")):
            (source / name).write_text(text)
            step("stages").stage("x", [source], runs.append, self.work)
        self.assertEqual([path.exists() for path in runs], [False, True])

    def test_failed_stage(self) -> None:
        """Half a result is not used."""
        stage, runs = step("stages").stage, []
        self.assertRaises(OSError, stage, "x", [], Path.read_text, self.work)
        stage("x", [], runs.append, self.work)
        self.assertEqual(len(runs), 1)
