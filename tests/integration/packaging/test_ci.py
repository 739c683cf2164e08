"""``.ci/run`` and its cache."""

from __future__ import annotations

import os
import re
import shutil
from pathlib import Path

from tests.harness.packaging.environments import Outcome, must, run
from tests.harness.packaging.scripts import ScriptTestCase
from tests.packaging.tree import ROOT

PASSED = 'echo "3 passed, 0 failed, 1 skipped"'


class RunTests(ScriptTestCase):
    """``.ci/run``, with a ``make`` that says what the tests want it to."""

    def ci(self, body: str, *variables: str, uid: int = 1000) -> Outcome:
        """Run a copy of it, for it leaves its logs beside itself."""
        shutil.copytree(ROOT / ".ci", self.directory / ".ci")
        self.command("make", body)
        self.command("id", f"echo {uid}")
        self.command("apt-get", "true")
        cache = f"CI_CACHE={self.directory}/cache"
        return self.run_here("env", cache, *variables, self.directory / ".ci/run")

    def last_line(self, outcome: Outcome) -> str:
        """What a machine reads."""
        return outcome.out.splitlines()[-1]

    def test_sums_the_runs(self) -> None:
        """The last line counts the tests of both runs."""
        done = self.ci(PASSED, uid=0)
        self.assertEqual(self.last_line(done), "6 passed, 0 failed, 2 skipped")
        self.assertNotIn("needs root", done.out)
        self.assertEqual(done.code, 0)

    def test_slow_tests(self) -> None:
        """CI includes the tests that a developer's ``make test`` leaves out."""
        done = self.ci(f'echo "$2 with slow tests: $SLOW_TESTS"; {PASSED}')
        self.assertIn("test with slow tests: 1", done.out.splitlines())

    def test_without_root(self) -> None:
        """The output says that the package was not tested."""
        self.assertIn("needs root", must(self.ci(PASSED)).out)

    def test_failures(self) -> None:
        """Each failed test counts, and so do the four other steps that fail."""
        done = self.ci('echo "7 passed, 4 failed, 1 skipped"; exit 1')
        self.assertEqual(self.last_line(done), "14 passed, 12 failed, 2 skipped")
        self.assertEqual(done.code, 1)

    def test_takes_the_last_sum(self) -> None:
        """A test may print what looks like a sum."""
        done = self.ci(f'echo "0 passed, 9 failed, 0 skipped"; {PASSED}')
        self.assertEqual(self.last_line(done), "6 passed, 0 failed, 2 skipped")

    def test_no_sum_is_a_failure(self) -> None:
        """A run that crashed proved nothing."""
        done = self.ci('case "$2" in test*) echo Segmentation fault; exit 139;; esac')
        self.assertEqual(self.last_line(done), "0 passed, 2 failed, 0 skipped")
        self.assertEqual(done.code, 1)

    def test_check_fails_the_whole(self) -> None:
        """Every test passed, and the style did not."""
        done = self.ci(f'{PASSED}; test "$2" != check')
        self.assertEqual(self.last_line(done), "6 passed, 1 failed, 2 skipped")
        self.assertIn("ci: make check failed", done.out)
        self.assertEqual(done.code, 1)

    def test_failure_after_the_sum(self) -> None:
        """A run that fails although its tests passed counts as one failure."""
        done = self.ci(f'{PASSED}; test "$2" != test-short')
        self.assertEqual(self.last_line(done), "6 passed, 1 failed, 2 skipped")

    def test_failed_preparation(self) -> None:
        """A machine without Python counts as one failure."""
        done = self.ci("true", "PYTHON=missing")
        self.assertEqual(self.last_line(done), "0 passed, 1 failed, 0 skipped")

    def test_lists_the_unsteady(self) -> None:
        """A test that failed once is named right before the sum."""
        done = self.ci(f'echo "unsteady: tests.a"; {PASSED}')
        self.assertEqual(
            done.out.splitlines()[-2:],
            ["unsteady: tests.a", "6 passed, 0 failed, 2 skipped"],
        )
        self.assertEqual(done.code, 0)


class CacheTests(ScriptTestCase):
    """``.ci/cached``, in clones whose etcd is a line of text."""

    def setUp(self) -> None:
        """The cache does not exist yet."""
        super().setUp()
        self.cache = self.directory / "cache"

    def clone(self, name: str, recipe: str = "3.7.4") -> Path:
        """A checkout with this script for building etcd."""
        clone = self.directory / name
        shutil.copytree(ROOT / ".ci", clone / ".ci")
        (clone / "scripts").mkdir()
        (clone / "scripts/build-etcd").write_text(recipe)
        return clone

    def cached(self, clone: Path, then: str = "true") -> Outcome:
        """Build etcd unless it is there, and print the clone that built it."""
        build = f"mkdir build/etcd 2>/dev/null && echo {clone.name} >build/etcd/by"
        script = (clone / ".ci/cached", "programs")
        command = ("sh", "-c", f"{build}; cat build/etcd/by; {then}")
        return run(*script, *command, env={"CI_CACHE": str(self.cache)})

    def builder(self, clone: Path) -> str:
        """The clone that built the etcd which this one gets."""
        must(self.cached(clone))
        return (clone / "build/etcd/by").read_text().strip()

    def test_next_clone(self) -> None:
        """It gets its own copy: changing that does not change the cache."""
        self.builder(self.clone("first"))
        self.assertEqual(self.builder(second := self.clone("second")), "first")
        (second / "build/etcd/by").write_text("changed")
        self.assertEqual(self.builder(self.clone("third")), "first")

    def test_other_inputs(self) -> None:
        """A changed script builds again, and its result replaces the old one."""
        self.builder(self.clone("first"))
        self.assertEqual(self.builder(self.clone("second", "3.7.5")), "second")
        self.assertEqual(len(list(self.cache.rglob("by"))), 1)

    def test_failed_command(self) -> None:
        """Its exit code is passed on, and what it left is not kept."""
        self.assertEqual(self.cached(self.clone("first"), "exit 3").code, 3)
        self.assertEqual(self.builder(self.clone("second")), "second")

    def test_older_directory(self) -> None:
        """A directory from before a change is not kept as the result of that change."""
        self.builder(first := self.clone("first"))
        (first / "scripts/build-etcd").write_text("3.7.5")
        self.builder(first)
        self.assertEqual(self.builder(self.clone("second", "3.7.5")), "second")

    def test_completed_later(self) -> None:
        """A line of etcd that the first run could not get is kept from the second."""
        self.builder(self.clone("first"))
        must(self.cached(self.clone("second"), "mkdir build/etcd/3.7"))
        third = must(self.cached(self.clone("third"), "test -d build/etcd/3.7"))
        self.assertNotIn("saved", third.out)

    def test_expiry(self) -> None:
        """An old result is made again, because some downloads are not pinned."""
        self.builder(self.clone("first"))
        os.utime(next(self.cache.glob("etcd/*.made")), (0, 0))
        self.assertEqual(self.builder(self.clone("second")), "second")

    def test_unusable(self) -> None:
        """A cache that cannot be written is reported, and the command succeeds."""
        self.cache.touch()
        self.assertIn("CI_CACHE", must(self.cached(self.clone("first"))).err)

    def test_all_programs(self) -> None:
        """The cache has each program that CI fetches."""
        commands = must(run("make", "-C", ROOT, "--dry-run", "short-programs")).out
        [fetched] = re.findall(r"fetch --optional (.*)", commands)
        [kept] = re.findall(
            r"(?m)^programs=\((.*)\)", (ROOT / ".ci/cached").read_text()
        )
        expected = {"etcd", *fetched.replace("debian-13", "debian").split()}
        self.assertEqual(set(kept.split()), expected)
