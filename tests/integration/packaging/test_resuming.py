"""``scripts/run-tests --resume``, which ``make test-release`` uses."""

import json
import shutil
import sys
from pathlib import Path

from tests.harness.cases import SynchronousTestCase
from tests.harness.packaging.environments import must, run
from tests.harness.packaging.scripts import copy_runner
from tests.packaging.tree import ROOT

MODULE = """
import os, signal, time, unittest
from pathlib import Path

def kill():
    os.kill(os.getppid(), signal.SIGKILL)

def interrupt():
    os.kill(os.getppid(), signal.SIGINT)
    while "waiting" not in Path("errors").read_text():
        time.sleep(0.01)

class Tests(unittest.TestCase):
    def test_it(self):
        os.chdir(Path(__file__).parent.parent)
        with open("ran", "a") as ran:
            ran.write({name!r})
        turn = Path("ran").read_text().count({name!r})
        {body}
"""

KILLS = "if turn == 1: kill()"


class ResumeTests(SynchronousTestCase):
    """A repository whose tests interrupt their own run."""

    def setUp(self):
        """The script, and a product of one file."""
        self.root = Path(self.mktemp()).absolute()
        copy_runner(self.root)
        shutil.copy(ROOT / ".gitignore", self.root)
        for name in ("e2d/code.py", "NEWS.md", "README.md"):
            self.write(name, "")
        must(run("git", "init", cwd=self.root))
        must(run("git", "add", ".", cwd=self.root))

    def write(self, name, text):
        """Write a file of the repository."""
        (self.root / name).parent.mkdir(parents=True, exist_ok=True)
        (self.root / name).write_text(text)

    def start(self, **bodies):
        """Run one module for each body of a test."""
        for name, body in bodies.items():
            self.write(f"tests/test_{name}.py", MODULE.format(name=name, body=body))
        return self.resume()

    def resume(self, *variables):
        """Run the same command again; the lines that it printed."""
        # A shell's background jobs, as in CI, inherit an ignored SIGINT.
        env = ("env", "--default-signal=INT", *variables)
        line = 'exec "$0" scripts/run-tests --jobs=1 --limit=1 --resume=kept tests'
        done = run(*env, "sh", "-c", f"{line} 2>errors", sys.executable, cwd=self.root)
        return done.out.splitlines()

    def ran(self):
        """The letters of the modules that have run, in order."""
        return (self.root / "ran").read_text()

    def test_goes_on(self):
        """Only the rest runs, and the sum and the time are those of both parts."""
        self.start(a="pass", b=KILLS)
        kept = json.loads((self.root / "kept").read_text())
        self.assertGreater(kept["seconds"], 0)
        self.write("kept", json.dumps({**kept, "seconds": 7200}))
        *_, took, total = self.resume("E2D_TIME_SCALE=7")
        self.assertEqual((self.ran(), total), ("abb", "2 passed, 0 failed, 0 skipped"))
        self.assertRegex(took, r"took 2:\d\d:\d\d; interruptions: 1")
        self.resume()
        self.assertEqual(self.ran(), "abbab")  # a complete run is not resumed

    def test_changed_prose(self):
        """Only its readers run again, also after a complete run. A copy is no read."""
        copies = "import shutil; shutil.copy('NEWS.md', 'copy')"
        self.start(a="Path('NEWS.md').read_text()", b=copies, c="open('README.md')")
        self.write("NEWS.md", "changed")
        self.assertEqual(self.resume()[-1], "3 passed, 0 failed, 0 skipped")
        self.assertEqual(self.ran(), "abca")

    def test_prose_changed_while_running(self):
        """The run fails only if a test had read it."""
        edits = "os.system('cat ran >NEWS.md')"
        lines = self.start(a="Path('README.md').read_text()", b=edits)
        self.assertEqual(lines[-1], "2 passed, 0 failed, 0 skipped")
        lines = self.start(a="Path('NEWS.md').read_text()", b=edits)
        self.assertEqual(lines[-1], "2 passed, 1 failed, 0 skipped")

    def test_release(self):
        """CI and the build come first, and read all prose. Their failure is final."""
        scripts = {
            ".ci/run": "printf C$E2D_LONG >>ran; test ! -e broken",
            "scripts/fetch": "",
            "scripts/build-dist": "printf D >>ran",
        }
        for name, line in scripts.items():
            self.write(name, f"#!/bin/sh\n{line}")
            (self.root / name).chmod(0o755)
        self.write("tests/release.txt", "tests.debian.test_a")
        self.write("tests/debian/__init__.py", "")
        module = MODULE.format(name="a", body="pass").replace(
            ".parent)", ".parent.parent)"
        )
        self.write("tests/debian/test_a.py", module)
        command = ("env", "-uE2D_LONG", sys.executable, "scripts/run-tests", "release")
        must(run(*command, cwd=self.root))
        self.write("NEWS.md", "changed")
        must(run(*command, cwd=self.root))
        self.write("broken", "")
        self.assertEqual(run(*command, cwd=self.root).code, 1)
        self.assertEqual(self.ran(), "CDaCDC")

    def test_ctrl_c(self):
        """A module that ends after Ctrl-C runs again, although it said it passed."""
        self.start(a="if turn == 1: interrupt()")
        self.resume()
        self.assertEqual(self.ran(), "aa")

    def test_failure_is_kept(self):
        """Ctrl-C during the second try does not hide that the first one failed."""
        self.start(a="assert turn > 1; turn == 2 and interrupt()")
        self.assertIn("unsteady: tests.test_a.Tests.test_it", self.resume())
        self.assertEqual(self.ran(), "aaa")

    def test_changed_code(self):
        """No result counts after a change, even an uncommitted one."""
        self.start(a="pass", b=KILLS)
        self.write("e2d/code.py", "changed")
        self.assertIn("starting over", self.resume()[0])
        self.assertEqual(self.ran(), "abab")

    def test_other_changes(self):
        """A new module, a setting and a damaged record each start the run over."""
        self.start(a="kill()")
        self.write("e2d/new.py", "")
        self.assertIn("changed", self.resume()[0])
        self.assertIn("changed", self.resume("E2D_SCENES=other")[0])
        self.write("kept", "{")
        self.assertIn("damaged", self.resume()[0])

    def test_changed_while_running(self):
        """The run fails. With the change undone, only the earlier results count."""
        lines = self.start(a="pass", b="if turn == 1: os.remove('e2d/code.py')")
        self.assertEqual(lines[-1], "2 passed, 1 failed, 0 skipped")
        self.write("e2d/code.py", "")
        self.resume()
        self.assertEqual(self.ran(), "abb")

    def test_without_git(self):
        """Nothing is kept where a change could not be noticed."""
        shutil.rmtree(self.root / ".git")
        self.start(a=KILLS)
        self.assertIn("cannot be resumed", (self.root / "errors").read_text())
        self.assertFalse((self.root / "kept").exists())
