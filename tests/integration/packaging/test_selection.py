"""Which tests each command runs, and the variables that change it."""

import json
import shutil
import sys
from pathlib import Path

from twisted.trial.runner import ErrorHolder, TestLoader

from tests.harness.cases import SynchronousTestCase
from tests.harness.packaging.environments import must, run
from tests.packaging.tree import ROOT
from tests.suites import REAL, long_parts

UNSET = (
    *("env", "-uSLOW_TESTS"),
    *(f"-uE2D_{name}" for name in ("LONG", "QUICK", "TIME_SCALE", "ETCD")),
)

REASONS = """
import json, sys, unittest
from twisted.trial.runner import ErrorHolder, TestLoader

def reasons(test):
    if isinstance(test, unittest.TestSuite):
        return {name: why for part in test for name, why in reasons(part).items()}
    assert not isinstance(test, ErrorHolder), test
    return {test.id(): test.getSkip()[1]}

print(json.dumps(reasons(TestLoader().loadByNames(sys.argv[1:], recurse=True))))
"""
"""Loads tests as trial does, and prints why each is skipped."""


def named_by(suite):
    """The names of tests that a suite runs."""
    script = (sys.executable, ROOT / "scripts/run-tests")
    return must(run(*UNSET, *script, "--list", suite)).out.split()


def module_of(test):
    """The module in the full name of a test."""
    return test.rsplit(".", 2)[0]


def skip_reasons(name, *variables, root=ROOT):
    """For each test that a name stands for, why it is skipped, or None."""
    done = run(*UNSET, *variables, sys.executable, "-c", REASONS, name, cwd=root)
    return json.loads(must(done).out)


class SelectionTests(SynchronousTestCase):
    """``trial`` and ``scripts/run-tests`` agree."""

    def test_trial_tests(self):
        """``trial tests`` runs what ``make test`` runs, and ``full`` has the rest."""
        reasons = skip_reasons("tests")
        running = {module_of(test) for test, why in reasons.items() if why is None}
        self.assertEqual(
            {name for name in running if name.startswith(REAL)},
            {name for name in named_by("quick") if name.startswith(REAL)},
        )
        left = {module_of(t) for t, why in reasons.items() if "test-full" in str(why)}
        self.assertTrue(left)
        self.assertEqual(left - set(named_by("full")), set())

    def test_named(self):
        """A module that is named runs whole."""
        for name in (
            "tests.system.clusters.test_spares",
            "tests.simulation.test_mutants",
        ):
            self.assertEqual(set(skip_reasons(name).values()), {None})

    def test_without_etcd(self):
        """All modules load, and the smoke tests say what is missing."""
        root = Path(self.mktemp()).absolute()
        shutil.copytree(ROOT / "tests", root / "tests")
        for path in ROOT.iterdir():
            if path.name not in {"tests", "build"}:
                (root / path.name).symlink_to(path)
        skip_reasons("tests", "PATH=/nowhere", root=root)
        smoke = [name for name in named_by("quick") if name.startswith(REAL)]
        trial = (sys.executable, "-m", "twisted.trial", "--temp-directory=skipped")
        done = must(run(*UNSET, "PATH=/nowhere", *trial, *smoke, cwd=root))
        self.assertRegex(done.out, r"(?s)no etcd.*PASSED \(skips=\d+\)")


class ListTests(SynchronousTestCase):
    """The suites leave no test out, and name none that is gone."""

    def test_lists(self):
        """Each name in ``tests/release.txt`` and ``tests/short.txt`` exists."""
        for suite in ("release", "short"):
            names = named_by(suite)
            self.assertTrue(names)
            loaded = [test for name in names for test in TestLoader().loadByName(name)]
            self.assertEqual([e for e in loaded if isinstance(e, ErrorHolder)], [])

    def assert_each_module_once(self, processes):
        """Together they name each module of tests once, itself or by a package."""
        named = [name for names in processes for name in names]
        for path in ROOT.glob("tests/**/test_*.py"):
            module = ".".join(path.relative_to(ROOT).with_suffix("").parts)
            found = [name for name in named if f"{module}.".startswith(f"{name}.")]
            self.assertEqual(len(found), 1, (module, found))

    def test_parts_of_the_long_run(self):
        """Each module is in one of them."""
        parts = long_parts().values()
        self.assert_each_module_once(e for part in parts for e in part.processes)

    def test_full(self):
        """The full suite has each module once."""
        self.assert_each_module_once([named_by("full")])

    def test_stories(self):
        """Each folder of system tests that are not long has a story in CI."""
        reasons = skip_reasons("tests.system")
        folders = {test.split(".")[2] for test, why in reasons.items() if why is None}
        self.assertIn("clusters", folders)
        stories = {f"tests.system.{folder}.test_story" for folder in folders}
        self.assertEqual(stories - set(named_by("short")), set())


class VariableTests(SynchronousTestCase):
    """`tests.options`."""

    def evaluate(self, expression, *variables):
        """The outcome of printing an expression with these variables."""
        program = f"from tests.options import *; print({expression})"
        return run(*UNSET, *variables, sys.executable, "-c", program, cwd=ROOT)

    def test_long(self):
        """Zero, "no" and nothing do not mean yes."""
        values = ("0", "", "no", "1", "yes", "10")
        found = [self.evaluate("LONG", f"E2D_LONG={value}").out for value in values]
        self.assertEqual(found, ["False\n"] * 3 + ["True\n"] * 3)

    def test_slow(self):
        """Only the quick run skips a slow test, and not when CI asks for it."""
        skipped = "hasattr(slow(lambda: None), 'skip')"
        settings = ([], ["E2D_QUICK=1"], ["E2D_QUICK=1", "SLOW_TESTS=1"])
        found = [self.evaluate(skipped, *variables).out for variables in settings]
        self.assertEqual(found, ["False\n", "True\n", "False\n"])

    def test_time_scale(self):
        """It multiplies a limit."""
        self.assertEqual(self.evaluate("scaled(4)", "E2D_TIME_SCALE=2.5").out, "10.0\n")

    def test_bad_values(self):
        """One line names the variable."""
        for variable in ("E2D_LONG=maybe", "E2D_TIME_SCALE=0", "E2D_TIME_SCALE=slow"):
            done = self.evaluate("LONG", variable)
            self.assertEqual(done.code, 1)
            self.assertRegex(done.err, f"^{variable} .*\n$")
