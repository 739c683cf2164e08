"""Which tests each command runs, and the variables that change it."""

import json
import re
import shutil
import sys
from pathlib import Path

from twisted.trial.runner import ErrorHolder, TestLoader

from tests.harness.cases import SynchronousTestCase
from tests.harness.packaging.environments import must, run
from tests.packaging.tree import ROOT

UNSET = ("env", *(f"-uE2D_{name}" for name in ("LONG", "QUICK", "TIME_SCALE", "ETCD")))
REAL = ("tests.integration.", "tests.system.", "tests.debian.")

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


def named_by(target):
    """The names of tests that a target of the Makefile runs."""
    done = must(run("make", "-C", ROOT, "--dry-run", target))
    return set(re.findall(r"\btests\.[\w.]+", done.out))


def module_of(test):
    """The module in the full name of a test."""
    return test.rsplit(".", 2)[0]


class SelectionTests(SynchronousTestCase):
    """``trial`` and the Makefile agree."""

    def reasons(self, name, *variables, root=ROOT):
        """For each test that a name stands for, why it is skipped, or None."""
        done = run(*UNSET, *variables, sys.executable, "-c", REASONS, name, cwd=root)
        return json.loads(must(done).out)

    def test_trial_tests(self):
        """``trial tests`` runs what ``make test`` runs, and CI runs what it skips."""
        reasons = self.reasons("tests")
        running = {module_of(test) for test, why in reasons.items() if why is None}
        self.assertEqual(
            {name for name in running if name.startswith(REAL)},
            {name for name in named_by("test") if name.startswith(REAL)},
        )
        for target in ("test-seeds", "test-integration"):
            left = {module_of(t) for t, why in reasons.items() if target in str(why)}
            self.assertTrue(left)
            self.assertEqual(left - named_by(target), set())

    def test_named(self):
        """A module that is named runs whole."""
        for name in (
            "tests.system.clusters.test_spares",
            "tests.simulation.test_mutants",
        ):
            self.assertEqual(set(self.reasons(name).values()), {None})

    def test_without_etcd(self):
        """All modules load, and the smoke tests say what is missing."""
        root = Path(self.mktemp()).absolute()
        shutil.copytree(ROOT / "tests", root / "tests")
        for path in ROOT.iterdir():
            if path.name not in {"tests", "build"}:
                (root / path.name).symlink_to(path)
        self.reasons("tests", "PATH=/nowhere", root=root)
        smoke = [name for name in named_by("test") if name.startswith(REAL)]
        trial = (sys.executable, "-m", "twisted.trial", "--temp-directory=skipped")
        done = must(run(*UNSET, "PATH=/nowhere", *trial, *smoke, cwd=root))
        self.assertRegex(done.out, r"(?s)no etcd.*PASSED \(skips=\d+\)")

    def test_release(self):
        """Each name in ``tests/release.txt`` exists."""
        names = named_by("test-release")
        self.assertTrue(names)
        loaded = [test for name in names for test in TestLoader().loadByName(name)]
        self.assertEqual([test for test in loaded if isinstance(test, ErrorHolder)], [])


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

    def test_time_scale(self):
        """It multiplies a limit."""
        self.assertEqual(self.evaluate("scaled(4)", "E2D_TIME_SCALE=2.5").out, "10.0\n")

    def test_bad_values(self):
        """One line names the variable."""
        for variable in ("E2D_LONG=maybe", "E2D_TIME_SCALE=0", "E2D_TIME_SCALE=slow"):
            done = self.evaluate("LONG", variable)
            self.assertEqual(done.code, 1)
            self.assertRegex(done.err, f"^{variable} .*\n$")
