"""``scripts/fetch``, with sources that download nothing."""

import re
import shutil
from pathlib import Path

from tests.harness.cases import SynchronousTestCase
from tests.harness.packaging.environments import Outcome, must, run
from tests.packaging.tree import ROOT

DEBIAN = 'test $3 != prometheus && mkdir -p "$2/usr/bin" && touch "$2/usr/bin/$3"'
"""A mirror that lacks Prometheus."""


class FetchTests(SynchronousTestCase):
    """A copy of the scripts, with an empty build/."""

    def setUp(self):
        """Debian's packages are empty files."""
        self.root = Path(self.mktemp()).absolute()
        self.scripts = self.root / "scripts"
        shutil.copytree(ROOT / "scripts", self.scripts, symlinks=True)
        (self.scripts / "fetch-debs").write_text(f"#!/bin/sh\n{DEBIAN}\n")

    def fetch(self, *words, **variables):
        """Run it, by default outside CI."""
        return run(self.scripts / "fetch", *words, env={"CI": "", **variables})

    def test_once(self):
        """A program that is there is not fetched again."""
        self.assertIn("trixie", must(self.fetch("promtool")).err)
        self.assertEqual(self.fetch("promtool"), Outcome(code=0, out="", err=""))

    def test_failure(self):
        """The missing program is named, and the others are still fetched."""
        done = self.fetch("prometheus", "promtool")
        self.assertEqual(done.code, 1)
        self.assertRegex(done.err, "prometheus: .* skipped")
        self.assertTrue((self.root / "build/promtool/usr/bin/promtool").exists())

    def test_optional(self):
        """Only CI insists on an optional program."""
        self.assertEqual(self.fetch("--optional", "prometheus").code, 0)
        self.assertEqual(self.fetch("--optional", "prometheus", CI="true").code, 1)

    def test_does_not_run(self):
        """A serf that was unpacked and cannot run is a failure."""
        self.assertEqual(self.fetch("serf").code, 1)

    def test_unknown_name(self):
        """It is refused in one line, before anything is fetched."""
        done = self.fetch("--optional", "promtool", "prom")
        self.assertEqual((done.code, done.err.count("\n")), (2, 1))
        self.assertFalse((self.root / "build").exists())

    def test_checksum(self):
        """An archive with other content is not unpacked."""
        (self.root / "package").mkdir()
        (self.root / "package/axe.min.js").touch()
        (self.root / "package/LICENSE").touch()
        shutil.make_archive(self.root / "other", "gztar", self.root, "package")
        curl = self.scripts / "curl"
        curl.write_text(
            f"#!/bin/sh\ncd '{self.root}'; cp other.* build/axe/package.tgz"
        )
        curl.chmod(0o755)
        done = self.fetch("axe", PATH=f"{self.scripts}:/usr/bin:/bin", LC_ALL="C")
        self.assertEqual(done.code, 1)
        self.assertIn("checksum", done.err)
        self.assertFalse((self.root / "build/axe/axe.min.js").exists())

    def test_link(self):
        """A command with the program in its name takes a destination."""
        must(run(self.scripts / "fetch-haproxy", self.root / "other place"))
        self.assertTrue((self.root / "other place/usr/bin/haproxy").exists())

    def test_names(self):
        """The Makefile asks for exactly the programs of the table."""
        listed = {line.split()[0] for line in self.fetch().err.splitlines()[1:]}
        targets = ("programs", "long-programs", "bench")
        commands = must(run("make", "-C", ROOT, "--dry-run", *targets)).out
        asked = re.findall(r"scripts/fetch (.*)", commands.replace("\\\n", ""))
        self.assertEqual(set(" ".join(asked).split()) - {"--optional"}, listed)
