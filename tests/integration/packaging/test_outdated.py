"""``make outdated``, with the real go, git and pip, and sources in a directory."""

from __future__ import annotations

import json
import re
import runpy
import shutil
import sys
from zipfile import ZipFile

from twisted.trial.unittest import SkipTest

from tests.harness.packaging.environments import must, run
from tests.harness.packaging.scripts import ScriptTestCase
from tests.packaging.tree import ROOT

RELEASES = runpy.run_path(str(ROOT / "scripts/fetch-etcd"))["RELEASES"]


class OutdatedTests(ScriptTestCase):
    """The report on the project's own pins."""

    def publish_module(self, path: str, *versions: str) -> None:
        """Add a Go module to the proxy."""
        directory = self.directory / "proxy" / path / "@v"
        directory.mkdir(parents=True)
        (directory / "list").write_text("".join(f"v{each}\n" for each in versions))
        for each in versions:
            (directory / f"v{each}.info").write_text(f'{{"Version": "v{each}"}}')
            (directory / f"v{each}.mod").write_text(f"module {path}\n")

    def publish_action(self, name: str, tag: str) -> None:
        """Make a repository with a tag."""
        git = ("git", "-C", self.directory / name, "-c", "user.name=A")
        must(run("git", "init", self.directory / name))
        must(run(*git, "-c", "user.email=a@b", "commit", "--allow-empty", "-m", "A"))
        must(run(*git, "tag", tag))

    def report(self, wheels: str = "") -> str:
        """The output of the command, which must fail."""
        variables = {
            "PATH": f"{self.directory}/bin:/usr/bin:/bin",
            "GOPROXY": f"file://{self.directory}/proxy",
            "GOSUMDB": "off",
            "GOMODCACHE": f"{self.directory}/modules",
            "GIT_CONFIG_COUNT": "1",
            "GIT_CONFIG_KEY_0": f"url.{self.directory}/.insteadOf",
            "GIT_CONFIG_VALUE_0": "https://github.com/",
            "PIP_NO_INDEX": "1",
            "PIP_FIND_LINKS": wheels,
        }
        make = ("make", "-C", ROOT, f"PYTHON={sys.executable}", "outdated")
        done = run(*make, env=variables)
        self.assertEqual(done.code, 2, done.err)
        return done.out

    def test_report(self) -> None:
        """A pin is listed if it is behind or unchecked, with a star if that matters."""
        if (go := shutil.which("go")) is None:
            raise SkipTest("needs go")
        self.command("go", f'exec {go} "$@"')
        known = (RELEASES["3.5"], RELEASES["3.7"], "3.7.100-rc.1", "3.99.0")
        self.publish_module("go.etcd.io/etcd/server/v3", "3.6.99", "3.6.100", *known)
        self.publish_action("actions/checkout", "v99.0.1")
        builds = {"pkgs": [{"version": each} for each in ("3.5.99", "4.0.0")]}
        self.command("micromamba", f"echo '{json.dumps({'result': builds})}'")
        self.command("npm", "exit 1")
        report = self.report()
        self.assertNotIn("etcd 3.5", report)
        for line in (
            r"\* etcd 3\.6 .* newer: 3\.6\.100",
            r"  etcd 3\.7 .* there is 3\.99\.0",
            r"\* openssl \(amd64\) .* newer: 3\.5\.99",
            r"\* openssl \(arm64\) .* newer: 3\.5\.99",
            r"  actions/checkout .* newer: 99\.0\.1",
            r"\* actions/cache .* not checked: git failed.*",
            r"\* Twisted .* not checked.*",
            r"\* patroni .* not checked.*",
            r"\* axe-core .* not checked: npm failed.*",
            r"  debian \(image\) .* not checked.*",
        ):
            self.assertRegex(report, f"(?m)^{line}$")

    def test_wheels(self) -> None:
        """Of the wheels, only one with its own TLS library gets a star."""
        constraints = (ROOT / "tests/constraints.txt").read_text()
        for name in (*re.findall(r"(?m)^(\S+)==", constraints), "patroni"):
            stem = f"{name.replace('-', '_')}-9999"
            with ZipFile(self.directory / f"{stem}-py3-none-any.whl", "w") as wheel:
                metadata = f"Metadata-Version: 2.1\nName: {name}\nVersion: 9999\n"
                wheel.writestr(f"{stem}.dist-info/METADATA", metadata)
                wheel.writestr(f"{stem}.dist-info/WHEEL", "Wheel-Version: 1.0\n")
        for program in ("go", "micromamba", "npm"):
            self.command(program, "exit 1")
        report = self.report(str(self.directory))
        self.assertRegex(report, r"(?m)^\* cryptography .* newer: 9999$")
        self.assertRegex(report, r"(?m)^  attrs .* newer: 9999$")
