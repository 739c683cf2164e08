"""``scripts/run-tests``: its processes, its second tries and its output."""

from __future__ import annotations

import json
import os
import shutil
import sys

from tests.harness.packaging.environments import Outcome, must
from tests.harness.packaging.scripts import ScriptTestCase, copy_runner
from tests.packaging.tree import ROOT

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


SKIPS = f"{PASSES}    skip = 'takes root'"

NEVER_ENDS = """
import os, signal
os.kill(os.getppid(), signal.SIGINT)
signal.pause()
"""

STORY = f"""
from tests.stories import step
{PASSES}
    @step
    def leader_is_lost(self):
        raise KeyError("n1")

    def test_story(self):
        self.leader_is_lost()
"""


class RunnerTestCase(ScriptTestCase):
    """Runs a copy of the script on tests of its own."""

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
        return self.run_tests(*(words or ["tests.real"]))

    def run_tests(self, *words: str) -> Outcome:
        """Run the script, with the usual number of tests in each module."""
        script = copy_runner(self.directory)
        return self.run_here("env", "-uE2D_LONG", sys.executable, script, *words)

    def sometimes(self, name: str) -> str:
        """A module with a test that fails the first time."""
        return SOMETIMES.format(seen=str(self.directory / name))


class ResultTests(RunnerTestCase):
    """Failures are tried again, counted and named."""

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
        """A test gets no second try."""
        done = self.run_modules("--once", "tests.real", a=self.sometimes("a"), b=PASSES)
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
        done = self.run_modules("--no-skips", "--once", "tests.real", a=SKIPS, b=PASSES)
        self.assertIn("takes root", done.out)
        self.assertEqual(done.out.splitlines()[-1], "1 passed, 1 failed, 1 skipped")

    def test_all_skipped(self) -> None:
        """A process that ran no test says why."""
        self.assertIn("test_a: skipped: takes root\n", self.run_modules(a=SKIPS).out)

    def test_ctrl_c(self) -> None:
        """Unit tests end at once, and are not reported as failures."""
        self.write_modules("model", a=NEVER_ENDS)
        script = (sys.executable, copy_runner(self.directory), "tests.model")
        # A shell's background jobs, as in CI, inherit an ignored SIGINT.
        done = self.run_here("env", "--default-signal=INT", *script)
        self.assertEqual((done.code, done.out), (1, ""))
        self.assertIn("interrupted", done.err)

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

    def test_step(self) -> None:
        """The failure of a story names its step, and has the line that failed."""
        self.write_modules("real", story=STORY)
        shutil.copy(ROOT / "tests/harness/stories.py", self.directory / "tests")
        done = self.run_tests("--once", "tests.real")
        self.assertIn("in step leader_is_lost: KeyError: 'n1'", done.out)
        self.assertIn('raise KeyError("n1")', done.out)


class ChoiceTests(RunnerTestCase):
    """Names and recorded durations decide on the processes."""

    def setUp(self) -> None:
        """Two subjects with real processes, and unit tests."""
        super().setUp()
        self.write_modules("system/backups", a=PASSES, b=SKIPS, c=SKIPS)
        self.write_modules("integration/backups", a=PASSES)
        self.write_modules("integration/keys", a=PASSES)
        self.write_modules("debian", a=PASSES)
        self.durations = self.directory / "tests/durations.json"

    def listed(self, *words: str) -> list[str]:
        """Each process, without the common parts of its names."""
        printed = must(self.run_tests("--list", *words)).out
        return printed.replace("tests.", "").replace("test_", "").splitlines()

    def test_subject(self) -> None:
        """The name of a folder stands for its system and integration tests."""
        done = self.run_tests("backups")
        self.assertEqual(done.out.splitlines()[-1], "2 passed, 0 failed, 2 skipped")

    def test_paths(self) -> None:
        """A folder or a module can be named as the shell completes it."""
        keys = self.directory / "tests/integration/keys"
        for path in (f"{keys}/", f"{keys}/test_a.py"):
            self.assertEqual(self.listed(path), ["integration.keys.a"])

    def test_unknown(self) -> None:
        """One line has the names that exist."""
        for word in ("backup", "long-backup", "tests.sytem", "tests/system/test_x.py"):
            done = self.run_tests(word)
            self.assertEqual((done.code, done.err.count("\n")), (2, 1))
            self.assertIn("backups", done.err)

    def test_order(self) -> None:
        """New modules start first, then the longest. Skipped ones share a process."""
        seconds = zip("abc", (9, 0, 0), strict=True)
        full = {f"tests.system.backups.test_{name}": took for name, took in seconds}
        full["tests.integration.backups.test_a"] = 20
        self.durations.write_text(json.dumps({"full": full}))
        self.assertEqual(
            self.listed("backups", "keys"),
            [
                "integration.keys.a",
                "integration.backups.a",
                "system.backups.a",
                "system.backups.b system.backups.c",
            ],
        )

    def test_outdated_record(self) -> None:
        """A module that used to skip everything still runs its new test."""
        full = {f"tests.system.backups.test_{name}": 0 for name in "abc"}
        self.durations.write_text(json.dumps({"full": full}))
        done = self.run_tests("tests.system")
        self.assertEqual(done.out.splitlines()[-1], "1 passed, 0 failed, 2 skipped")

    def test_record(self) -> None:
        """Each module gets its own time, and the other suite keeps its record."""
        self.write_modules("system/slow", a=PASSES.replace("pass", "sum(range(10**8))"))
        self.durations.write_text(json.dumps({"quick": {"tests.test_a": 3}}))
        must(self.run_tests("--record", "full"))
        recorded = json.loads(self.durations.read_text())
        self.assertEqual(recorded["quick"], {"tests.test_a": 3})
        self.assertEqual(len(recorded["full"]), 7)
        self.assertGreater(recorded["full"]["tests.system.slow.test_a"], 0)

    def test_long_durations(self) -> None:
        """A long run records the modules that pass, and keeps the others' records."""
        self.write_modules("system/slow", a=PASSES, b=SKIPS, c=self.sometimes("c"))
        before = {"tests.system.backups.test_a": 7, "tests.system.test_gone": 1}
        self.durations.write_text(json.dumps({"long": before}))
        must(self.run_tests("long-slow"))
        self.assertEqual(
            list(json.loads(self.durations.read_text())["long"]),
            ["tests.system.backups.test_a", "tests.system.slow.test_a"],
        )

    def test_unit_tests_fail_at_once(self) -> None:
        """Beside real processes, which get a second try, they get none."""
        self.write_modules("model", a=self.sometimes("unit"))
        self.write_modules("system/clusters", a=self.sometimes("real"))
        self.assertEqual(
            self.run_tests("full").out.splitlines()[-3:-1],
            [
                "failed: tests.model.test_a.Tests.test_first_time",
                "unsteady: tests.system.clusters.test_a.Tests.test_first_time",
            ],
        )
