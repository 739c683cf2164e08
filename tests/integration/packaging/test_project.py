"""The scripts of the project: their output and their exit codes."""

from __future__ import annotations

import os
import re
import shutil
import sys

from tests.harness.cases import SynchronousTestCase
from tests.harness.packaging.environments import Outcome, run
from tests.harness.packaging.scripts import ScriptTestCase
from tests.packaging.tree import ROOT


class ContinuousIntegrationTests(ScriptTestCase):
    """``.ci/run``, with a ``make`` that says what the tests want it to."""

    def ci(self, body: str, uid: int = 1000) -> Outcome:
        """Run a copy of it, for it leaves its logs beside itself."""
        (self.directory / ".ci").mkdir()
        script = shutil.copy(ROOT / ".ci" / "run", self.directory / ".ci" / "run")
        self.command("make", body)
        self.command("id", f"echo {uid}")
        self.command("apt-get", "true")
        return self.run_here(script)

    def last_line(self, outcome: Outcome) -> str:
        """What a machine reads."""
        return outcome.out.splitlines()[-1]

    def test_sums_the_runs(self) -> None:
        """The last line counts the tests of all runs."""
        done = self.ci('echo "PASSED (skips=2, successes=5)"')
        self.assertEqual(self.last_line(done), "15 passed, 0 failed, 6 skipped")
        self.assertEqual(done.code, 0)

    def test_root_tests_the_package(self) -> None:
        """That is a fourth run."""
        done = self.ci('echo "PASSED (successes=5)"', uid=0)
        self.assertEqual(self.last_line(done), "20 passed, 0 failed, 0 skipped")

    def test_counts_errors_as_failures(self) -> None:
        """An error is not less than a failure. Four other steps fail, too."""
        done = self.ci(
            'echo "FAILED (skips=1, failures=1, errors=3, successes=7)"; exit 1'
        )
        self.assertEqual(self.last_line(done), "21 passed, 16 failed, 3 skipped")
        self.assertEqual(done.code, 1)

    def test_takes_the_last_verdict(self) -> None:
        """A test may print what looks like a verdict."""
        done = self.ci('echo "FAILED (errors=9)"; echo "PASSED (successes=1)"')
        self.assertEqual(self.last_line(done), "3 passed, 0 failed, 0 skipped")

    def test_no_verdict_is_a_failure(self) -> None:
        """A run that crashed proved nothing."""
        done = self.ci('case "$2" in test*) echo Segmentation fault; exit 139;; esac')
        self.assertEqual(self.last_line(done), "0 passed, 3 failed, 0 skipped")
        self.assertEqual(done.code, 1)

    def test_check_fails_the_whole(self) -> None:
        """Every test passed, and the style did not."""
        done = self.ci(
            'echo "PASSED (successes=3)"; case "$*" in *check) exit 1;; esac'
        )
        self.assertEqual(self.last_line(done), "9 passed, 1 failed, 0 skipped")
        self.assertIn("ci: make check failed", done.out)
        self.assertEqual(done.code, 1)

    def test_failure_after_the_verdict(self) -> None:
        """A run that fails although its tests passed counts as one failure."""
        done = self.ci('echo "PASSED (successes=3)"; test "$2" != test-seeds')
        self.assertEqual(self.last_line(done), "9 passed, 1 failed, 0 skipped")

    def test_failed_preparation(self) -> None:
        """A machine without Python counts as one failure."""
        self.ci("true")
        done = self.run_here("env", "PYTHON=missing", self.directory / ".ci/run")
        self.assertEqual(self.last_line(done), "0 passed, 1 failed, 0 skipped")

    def test_lists_the_unsteady(self) -> None:
        """What failed once is told right before the sum of what was run."""
        done = self.ci('echo "unsteady: tests.a"; echo "2 passed, 0 failed, 1 skipped"')
        self.assertEqual(
            done.out.splitlines()[-2:],
            ["unsteady: tests.a", "6 passed, 0 failed, 3 skipped"],
        )
        self.assertEqual(done.code, 0)


SOMETIMES = """
from pathlib import Path
from twisted.trial.unittest import SynchronousTestCase

class Tests(SynchronousTestCase):
    def test_first_time(self):
        seen = Path({seen!r})
        if not seen.exists():
            seen.touch()
            self.fail("the first time")

    def test_always(self):
        pass

    def test_never(self):
        pass

    test_never.skip = "for a reason"
"""

FIRST_LOG = "build/tests/tests.system.test_a.log"

PASSES = """
from twisted.trial.unittest import SynchronousTestCase

class Tests(SynchronousTestCase):
    def test_always(self):
        pass
"""


class RunTestsTests(ScriptTestCase):
    """``scripts/run-tests``, on tests of its own."""

    def write_modules(self, folder: str, **modules: str) -> None:
        """Write modules of these texts into a package of tests."""
        package = self.directory / "tests" / folder
        package.mkdir(parents=True)
        for each in (package, package.parent):
            (each / "__init__.py").touch()
        for name, text in modules.items():
            (package / f"test_{name}.py").write_text(text)

    def run_modules(self, *words: str, **modules: str) -> Outcome:
        """Run modules of these texts."""
        self.write_modules("real", **modules)
        shutil.copy(ROOT / "tests/options.py", self.directory / "tests")
        (self.directory / "scripts").mkdir()
        script = shutil.copy(ROOT / "scripts/run-tests", self.directory / "scripts")
        return self.run_here(sys.executable, script, *(words or ["tests.real"]))

    def sometimes(self, name: str) -> str:
        """A module with a test that fails the first time."""
        return SOMETIMES.format(seen=str(self.directory / name))

    def test_what_failed_once(self) -> None:
        """It is run again, and listed when it passes."""
        done = self.run_modules(a=self.sometimes("a"))
        self.assertEqual(
            done.out.splitlines()[-2:],
            [
                "unsteady: tests.real.test_a.Tests.test_first_time",
                "2 passed, 0 failed, 1 skipped",
            ],
        )
        self.assertEqual(done.code, 0)

    def test_what_failed_twice(self) -> None:
        """It has failed, be it a test or a module that cannot be imported."""
        broken = SOMETIMES.replace("seen.touch()", "pass").format(seen="/nowhere")
        done = self.run_modules(a=broken, b="import nothing_of_that_name")
        self.assertEqual(done.out.splitlines()[-1], "1 passed, 2 failed, 1 skipped")
        self.assertIn("failed twice: tests.real.test_a.Tests.test_first_time", done.out)
        self.assertIn("failed twice: tests.real.test_b", done.out)
        self.assertEqual(done.code, 1)

    def test_files(self) -> None:
        """Only a module that failed keeps its files."""
        self.run_modules("--once", "tests.real", a=self.sometimes("a"), b=PASSES)
        kept = [
            e.name for e in (self.directory / "build/tests").iterdir() if e.is_dir()
        ]
        self.assertEqual(kept, ["tests.real.test_a"])

    def test_folders(self) -> None:
        """A package includes its folders, with a process for each module."""
        self.write_modules("system/clusters", a=PASSES, b=PASSES)
        done = self.run_modules("tests.system")
        self.assertEqual(done.out.count(" s of CPU  tests.system.clusters.test_"), 2)
        self.assertEqual(done.out.splitlines()[-1], "2 passed, 0 failed, 0 skipped")

    def test_too_many_by_chance(self) -> None:
        """Four that failed once are a failure."""
        done = self.run_modules(**{name: self.sometimes(name) for name in "abcd"})
        self.assertEqual(done.out.splitlines()[-1], "8 passed, 1 failed, 4 skipped")
        self.assertEqual(done.code, 1)

    def test_once(self) -> None:
        """A whole package is one process, and its test gets no second try."""
        done = self.run_modules(
            "--whole", "--once", "tests.real", a=self.sometimes("a"), b=PASSES
        )
        self.assertEqual(done.out.count(" s of CPU  tests."), 1)
        self.assertEqual(
            done.out.splitlines()[-2:],
            [
                "failed: tests.real.test_a.Tests.test_first_time",
                "2 passed, 1 failed, 1 skipped",
            ],
        )
        self.assertEqual(done.code, 1)

    def test_no_skips(self) -> None:
        """Where each test has to pass, a skipped one is a failure."""
        skips = f"{PASSES}    skip = 'takes root'"
        done = self.run_modules("--no-skips", "--once", "tests.real", a=skips, b=PASSES)
        self.assertIn("takes root", done.out)
        self.assertEqual(done.out.splitlines()[-1], "1 passed, 1 failed, 1 skipped")

    def test_one_cluster_for_each_core(self) -> None:
        """On one core, clusters take turns, and other modules run beside them."""
        cores = os.sched_getaffinity(0)
        self.addCleanup(os.sched_setaffinity, 0, cores)
        os.sched_setaffinity(0, {min(cores)})
        os.mkfifo(self.directory / "pipe")
        self.write_modules(
            "system",
            a=f"open('pipe').close()\n{PASSES}",
            b=f"assert 'PASSED' in open({FIRST_LOG!r}).read()\n{PASSES}",
        )
        done = self.run_modules(
            *("--jobs=2", "--once", "--limit=1", "tests.system", "tests.real"),
            c=f"open('pipe', 'w').close()\n{PASSES}",
        )
        self.assertEqual(done.out.splitlines()[-1], "3 passed, 0 failed, 0 skipped")


class BuildGopeerTests(ScriptTestCase):
    """``scripts/build-gopeer``, in a tree of its own, with a Go that builds nothing."""

    GO = """
case "$1" in
    env) echo go1.{minor}.1 ;;
    get) {get} ;;
    build) touch gopeer && chmod +x gopeer && echo built >>"{log}" ;;
esac
"""

    def setUp(self) -> None:
        """A copy of the script and of the program, and Debian's sources unpacked."""
        super().setUp()
        program = "tests/harness/gossip/gopeer"
        shutil.copytree(ROOT / program, self.directory / program)
        (self.directory / "scripts").mkdir()
        shutil.copy(ROOT / "scripts" / "build-gopeer", self.directory / "scripts")
        (self.directory / "build" / "gocode").mkdir(parents=True)
        self.log = self.directory / "log"
        self.log.touch()

    def go(self, minor: int = 26, get: str = "true") -> str:
        """What a Go does whose proxy answers, or does not."""
        return self.GO.format(minor=minor, get=get, log=self.log)

    def build(self) -> Outcome:
        """Run it."""
        return self.run_here(self.directory / "scripts" / "build-gopeer")

    def built(self) -> list[str]:
        """Which lines there are."""
        found = (self.directory / "build" / "gopeer").glob("*/gopeer")
        return sorted(each.parent.name for each in found)

    def test_builds_once(self) -> None:
        """Both lines, and then nothing until the program changes."""
        self.command("go", self.go())
        self.assertEqual(self.build().code, 0)
        self.assertEqual(self.built(), ["0.2", "0.7"])
        self.assertEqual(self.build(), Outcome(code=0, out="", err=""))
        self.assertEqual(self.log.read_text(), "built\n" * 2)
        more = self.directory / "tests/harness/gossip/gopeer/more.go"
        more.write_text("package main\n")
        self.assertEqual(self.build().code, 0)
        self.assertEqual(self.log.read_text(), "built\n" * 4)

    def test_does_without_the_proxy(self) -> None:
        """Debian's line needs none; of the other it says where to look."""
        self.command("go", self.go(get="echo no network >&2; exit 1"))
        done = self.build()
        self.assertEqual(done.code, 0)
        self.assertEqual(self.built(), ["0.2"])
        log = self.directory / "build/gopeer/0.7/build.log"
        self.assertIn(
            f"could not be built (see {log}): its tests are skipped", done.err
        )
        self.assertIn("no network", log.read_text())

    def test_builds_what_its_go_can(self) -> None:
        """Go 1.24 gets the last release that asks for no more."""
        self.command("go", self.go(minor=24))
        self.assertEqual(self.build().code, 0)
        self.assertEqual(self.built(), ["0.2", "0.5"])

    def test_fetches_go(self) -> None:
        """An older Go is left alone, and Debian's unpacked."""
        self.command("go", self.go(minor=19))
        newer = self.command("newer", self.go(minor=24))
        fetch = self.directory / "scripts" / "fetch-debs"
        fetch.write_text(
            f'#!/bin/sh\nmkdir -p "$2/usr/lib/go-1.24/bin"\n'
            f'cp {newer} "$2/usr/lib/go-1.24/bin/go"\n'
        )
        fetch.chmod(0o755)
        done = self.build()
        self.assertEqual(done.code, 0)
        self.assertIn("with go1.24.1", done.err)
        self.assertEqual(self.built(), ["0.2", "0.5"])

    def test_fails_without_debians_line(self) -> None:
        """Who asked for the peers learns that there are none."""
        self.command("go", 'test "$1" = env && echo go1.26.1')
        self.assertEqual(self.build().code, 1)
        self.assertEqual(self.built(), [])

    def test_fails_without_go(self) -> None:
        """One line says what to install."""
        self.command("go", "exit 1")
        fetch = self.directory / "scripts" / "fetch-debs"
        fetch.write_text("#!/bin/sh\nexit 1\n")
        fetch.chmod(0o755)
        done = self.build()
        self.assertEqual(done.code, 1)
        self.assertIn("apt-get install golang-go", done.err)


class MakeVenvTests(ScriptTestCase):
    """``scripts/make-venv``."""

    def test_says_what_is_missing(self) -> None:
        """Without Python, one line names the package to install."""
        script, dest = ROOT / "scripts" / "make-venv", self.directory / "venv"
        self.command("apt-get", "exit 1")
        done = self.run_here("env", "PYTHON=python3.nonexistent", script, dest)
        self.assertEqual(done.code, 1)
        self.assertEqual(
            done.err,
            "venv: python3.nonexistent is missing: install it "
            "(apt-get install python3)\n",
        )

    def test_refuses_an_old_python(self) -> None:
        """The line says which is needed."""
        self.command("python3", 'test "$1" = --version && echo Python 3.9.2')
        done = self.run_here(ROOT / "scripts" / "make-venv", self.directory / "venv")
        self.assertEqual(done.code, 1)
        self.assertIn("Python 3.9.2 is too old, 3.11 is needed", done.err)


class MakefileTests(SynchronousTestCase):
    """``make``."""

    def test_lists_its_targets(self) -> None:
        """Typed alone it explains itself, and does nothing."""
        done = run("make", "-C", ROOT, "--no-print-directory")
        named = {line.split()[1] for line in done.out.splitlines()}
        wanted = {"run", "test", "check", "bench", "docs", "clean", "deb"}
        self.assertEqual(wanted - named, set())

    def assert_each_module_once(self, *targets: str) -> None:
        """Together they name each module of tests once, itself or by a package."""
        done = run("make", "-C", ROOT, "--dry-run", *targets)
        named = re.findall(r"\btests\.[\w.]+", done.out)
        for path in ROOT.glob("tests/**/test_*.py"):
            module = ".".join(path.relative_to(ROOT).with_suffix("").parts)
            found = [each for each in named if f"{module}.".startswith(f"{each}.")]
            self.assertEqual(len(found), 1, (module, found))

    def test_parts_of_the_long_run(self) -> None:
        """Each module is in one of them."""
        self.assert_each_module_once("test-long")

    def test_runs_of_ci(self) -> None:
        """And in one of these."""
        self.assert_each_module_once("test", "test-integration", "deb-test-short")
