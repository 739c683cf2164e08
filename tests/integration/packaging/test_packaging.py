"""e2d is built and installed in all ways in which people install it."""

from __future__ import annotations

import os
import shutil
import sys
import tarfile
import zipfile
from pathlib import Path

from twisted.trial.unittest import SkipTest

from e2d import __version__
from tests.harness.cases import SynchronousTestCase
from tests.harness.etcd.lines import newest
from tests.harness.manual.installing import commands, script
from tests.harness.nodes.daemon import DaemonTestCase
from tests.harness.packaging.environments import (
    Environment,
    editable,
    git_url,
    installed,
    must,
    run,
    source_copy,
    wheel,
    workshop,
)
from tests.options import long

NOBODY = 65534
NO_FILE = "e2d: /nonexistent/e2d.yaml: there is no such file\n"
LISTED = "    e2d              Deploys and keeps alive etcd.\n"


def reachable_python() -> str:
    """
    An interpreter of this version that a user without any rights can run.

    :raises SkipTest: there is none.
    """
    version = f"python{sys.version_info.major}.{sys.version_info.minor}"
    for candidate in (os.path.realpath(sys.executable), f"/usr/bin/{version}"):
        try:
            if run(candidate, "-c", "pass", user=NOBODY).code == 0:
                return candidate
        except OSError:
            continue
    raise SkipTest(f"user {NOBODY} can reach no {version}")


class BuildTests(SynchronousTestCase):
    """What is in the files that are published."""

    def test_wheel_holds_e2d_and_its_plugin_only(self) -> None:
        """Tests, docs and debian/ would become top-level packages of every user."""
        names = zipfile.ZipFile(wheel()).namelist()
        strangers = [
            name
            for name in names
            if not name.startswith(("e2d/", f"e2d-{__version__}.dist-info/"))
        ]
        self.assertEqual(strangers, ["twisted/plugins/e2d_plugin.py"])
        self.assertIn("e2d/py.typed", names)
        self.assertIn("e2d/cluster/__init__.py", names)
        self.assertIn("e2d/runbook/E2D-W14.rst", names)

    def test_sdist_can_be_tested_and_packaged(self) -> None:
        """It holds what `make test`, `make docs` and Debian need."""
        source = source_copy("sdist-source")
        build = "import setuptools.build_meta as b; print(b.build_sdist('.'))"
        name = must(run(sys.executable, "-c", build, cwd=source)).out.split()[-1]
        with tarfile.open(source / name) as archive:
            held = {each.split("/", 1)[-1] for each in archive.getnames()}
        wanted = {
            "LICENSE", "Makefile", "NEWS.md", "README.md", "debian/control",
            "docs/index.rst", "e2d/py.typed", "pyproject.toml", "scripts/fetch-etcd",
            "setup.cfg", "tests/packaging/test_tree.py",
            "twisted/plugins/e2d_plugin.py",
        }  # fmt: skip
        self.assertEqual(wanted - held, set())


class InstallTests(SynchronousTestCase):
    """twistd finds the plugin, whichever way it came."""

    def test_ordinary_install(self) -> None:
        """``pip install``, Twisted and e2d in one directory."""
        environment = installed()
        self.assertIn(LISTED, environment.run("twistd", "--help").out)
        self.assertTrue((environment.path / "bin" / "e2d").exists())

    def test_uninstall_leaves_twisted_whole(self) -> None:
        """The two share a directory, and only one of them goes."""
        environment = Environment.make("uninstalled")
        before = sorted(environment.site_packages.glob("twisted/**/*.py"))
        environment.install(wheel())
        environment.pip("uninstall", "-q", "-y", "e2d")
        after = sorted(environment.site_packages.glob("twisted/**/*.py"))
        self.assertEqual(after, before)
        self.assertEqual(environment.run("twistd", "--version").code, 0)

    def test_editable_install(self) -> None:
        """``pip install -e``: a path, for Twisted does not see an import hook."""
        environment = editable("editable")
        self.assertIn(LISTED, environment.run("twistd", "--help").out)

    def test_read_only_site_packages(self) -> None:
        """Twisted can't write its plugin cache there, and lists e2d all the same."""
        root = os.geteuid() == 0
        interpreter = reachable_python() if root else sys.executable
        environment = Environment.make("read-only", interpreter)
        environment.install(wheel())
        for folder, _, _ in os.walk(environment.site_packages):
            Path(folder).chmod(0o555)
        done = environment.run("twistd", "--help", user=NOBODY if root else None)
        cache = environment.site_packages / "twisted" / "plugins" / "dropin.cache"
        self.assertEqual((done.code, cache.exists()), (0, False), done.err)
        self.assertIn(LISTED, done.out)

    def test_debian_style_install(self) -> None:
        """The plugin in a directory of its own beside Twisted's, as apt lays it out."""
        environment = Environment.make("debian-style")
        place = workshop() / "dist-packages"
        shutil.unpack_archive(wheel(), place, "zip")
        environment.also_from(place)
        self.assertIn(LISTED, environment.run("twistd", "--help").out)


class RunTests(DaemonTestCase):
    """What pip installed runs a real etcd, outside a checkout."""

    def assert_runs(self, environment: Path) -> None:
        """Each command of the manual serves a write, and stops cleanly."""
        daemon = self.daemon(newest())
        daemon.variables = {"PYTHONPATH": ""}
        (daemon.root / "e2d-venv").symlink_to(environment)
        for command in commands("run-installed"):
            daemon.start(f"exec {command}", program=("sh", "-c"))
            daemon.wait_ready()
            self.assertEqual(daemon.etcdctl("put", "by", command).out, "OK\n")
            self.assertEqual((daemon.stop(), daemon.remains()), (0, []))

    def follow_manual(self, block: str) -> Path:
        """Install with the commands of the manual, from PyPI; the environment."""
        home = workshop() / block
        home.mkdir()
        variables = {
            **{k: v for k, v in os.environ.items() if k.startswith("PIP_")},
            "HOME": str(home),
            "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}",
            "URL": git_url(),
        }
        source = source_copy(f"{block}-source")
        must(run("sh", "-c", script(block), cwd=source, env=variables))
        shutil.rmtree(source)
        return home / "e2d-venv"

    def test_wheel(self) -> None:
        """The wheel is complete."""
        self.assert_runs(installed().path)

    @long
    def test_wheels_from_pypi(self) -> None:
        """The declared requirements suffice, and install without an index."""
        self.assert_runs(self.follow_manual("install-from-wheels"))

    @long
    def test_git_url(self) -> None:
        """Pip builds e2d from a repository."""
        self.assert_runs(self.follow_manual("install-from-git"))


class ExitCodeTests(SynchronousTestCase):
    """A missing configuration is wrong usage, however e2d is started."""

    def test_e2d_run(self) -> None:
        """``e2d run`` ends with 2, without a traceback."""
        environment = installed()
        done = environment.run("e2d", "run", "-c", "/nonexistent/e2d.yaml")
        self.assertEqual((done.code, done.err), (2, NO_FILE))

    def test_twistd(self) -> None:
        """``twistd -n e2d`` ends with 2, without a traceback."""
        environment = installed()
        done = environment.run(
            "twistd", "-n", "--pidfile=", "e2d", "-c", "/nonexistent/e2d.yaml"
        )
        self.assertEqual((done.code, done.err), (2, NO_FILE))
