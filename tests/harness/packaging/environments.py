"""
Makes virtual environments to install e2d into, offline, with the packages of this one.
"""

from __future__ import annotations

import atexit
import os
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterable, Mapping
from functools import cache
from importlib import metadata
from importlib.util import cache_from_source
from pathlib import Path

from attrs import frozen

from tests.options import scaled
from tests.packaging.tree import ROOT, lines, setup_cfg

__all__ = [
    "Environment",
    "Outcome",
    "editable",
    "git_url",
    "installed",
    "must",
    "pip",
    "run",
    "source_copy",
    "wheel",
    "workshop",
]

_MADE_HERE = shutil.ignore_patterns(
    ".*", "build", "dist", "_trial_temp*", "*.egg-info", "__pycache__",
    "*dropin.cache*",
)  # fmt: skip
OFFLINE = ("-q", "--no-deps", "--no-index", "--no-build-isolation")
TIMEOUT = scaled(300)


@frozen(kw_only=True)
class Outcome:
    """How a command ended."""

    code: int
    out: str
    err: str


def run(
    *command: str | Path,
    cwd: Path | str = "/",
    user: int | None = None,
    env: Mapping[str, str] | None = None,
    seconds: float = TIMEOUT,
) -> Outcome:
    """
    Run a command to its end, from another directory than the source tree's.

    :param user: run it as this user, which takes root.
    """
    clean = {
        name: value
        for name, value in os.environ.items()
        if not name.startswith(("PYTHON", "PIP_"))
    }
    done = subprocess.run(
        [str(each) for each in command],
        cwd=cwd,
        user=user,
        env={**clean, "PIP_DISABLE_PIP_VERSION_CHECK": "1", **(env or {})},
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        timeout=seconds,
        check=False,
    )
    return Outcome(code=done.returncode, out=done.stdout, err=done.stderr)


def must(outcome: Outcome) -> Outcome:
    """The outcome of a command that the test needs to have succeeded."""
    assert outcome.code == 0, outcome.out + outcome.err
    return outcome


def pip(*arguments: str | Path) -> None:
    """Run pip, and insist that it succeeds."""
    must(run(sys.executable, "-m", "pip", *arguments))


@cache
def workshop() -> Path:
    """A directory that any user can reach, removed at the end of the run."""
    path = Path(tempfile.mkdtemp(prefix="e2d-packaging-"))
    path.chmod(0o755)
    atexit.register(shutil.rmtree, path, ignore_errors=True)
    return path


def _not_the_project(directory: str, names: list[str]) -> set[str]:
    """At the top, ``data`` is of ``make run``; further down it is a package."""
    kept_data = {"data"} if Path(directory) == ROOT else set()
    return _MADE_HERE(directory, names) | kept_data


def source_copy(name: str) -> Path:
    """A copy of the source tree, for builds leave their traces in it."""
    path = workshop() / name
    shutil.copytree(ROOT, path, symlinks=True, ignore=_not_the_project)
    return path


@cache
def wheel() -> Path:
    """The wheel of this tree, built once."""
    place = workshop() / "wheels"
    pip("wheel", *OFFLINE, "-w", place, source_copy("wheel-source"))
    (built,) = place.glob("*.whl")
    return built


@cache
def git_url() -> str:
    """The URL of a repository with this tree, uncommitted changes included."""
    source = source_copy("repository")
    author = ("-c", "user.name=test", "-c", "user.email=test@localhost")
    for step in (["init"], ["add", "."], [*author, "commit", "-m", "e2d"]):
        must(run("git", *step, cwd=source, env={"GIT_CONFIG_GLOBAL": os.devnull}))
    return source.as_uri()


def needed(requirements: Iterable[str]) -> dict[str, metadata.Distribution]:
    """The installed distributions that these requirements need, by name."""
    found: dict[str, metadata.Distribution] = {}
    waiting = list(requirements)
    while waiting:
        requirement = waiting.pop()
        name = re.split(r"[^A-Za-z0-9._-]", requirement.strip())[0].lower()
        if name in found or "extra ==" in requirement:
            continue
        try:
            found[name] = metadata.distribution(name)
        except metadata.PackageNotFoundError:
            continue  # its marker does not apply here
        waiting.extend(found[name].requires or ())
    return found


@cache
def packages() -> Path:
    """A site-packages with what e2d needs, pip and setuptools, but without e2d."""
    place = workshop() / "packages"
    place.mkdir()
    wanted = lines(setup_cfg(), "options", "install_requires")
    for distribution in needed([*wanted, "pip", "setuptools"]).values():
        for file in distribution.files or ():
            # What lies outside (../../bin/twistd) is left.
            if file.parts[0] == ".." or file.suffix == ".pyc":
                continue
            # After a legacy install this lists sources that were not installed.
            if not Path(file.locate()).exists():
                continue
            target = place / file
            target.parent.mkdir(parents=True, exist_ok=True)
            _copy_with_bytecode(str(distribution.locate_file(file)), str(target))
    return place


def _copy_with_bytecode(source: str, target: str) -> None:
    """Copy a file. Its bytecode stays valid, because the copy keeps its time."""
    shutil.copy2(source, target)
    if source.endswith(".py") and os.path.exists(cache_from_source(source)):
        compiled = Path(cache_from_source(target))
        compiled.parent.mkdir(exist_ok=True)
        shutil.copy(cache_from_source(source), compiled)


@frozen
class Environment:
    """
    A virtual environment without e2d, which shares no file with this one.

    :param path: where it is.
    """

    path: Path

    @classmethod
    def make(cls, name: str, interpreter: str = sys.executable) -> Environment:
        """
        Make one.

        :param interpreter: a Python of the same version as this one.
        """
        path = workshop() / name
        must(run(interpreter, "-m", "venv", "--without-pip", path))
        environment = cls(path)
        site = environment.site_packages
        for each in packages().iterdir():
            if each.name == "twisted":  # The only one that e2d adds a file to.
                shutil.copytree(each, site / each.name, copy_function=os.link)
            else:
                (site / each.name).symlink_to(each)
        twistd = path / "bin" / "twistd"
        twistd.write_text(
            f"#!{path}/bin/python\nfrom twisted.scripts.twistd import run\nrun()\n"
        )
        twistd.chmod(0o755)
        return environment

    @property
    def python(self) -> Path:
        """Its interpreter."""
        return self.path / "bin" / "python"

    @property
    def site_packages(self) -> Path:
        """Where its packages are."""
        version = f"python{sys.version_info.major}.{sys.version_info.minor}"
        return self.path / "lib" / version / "site-packages"

    def install(self, *what: str | Path) -> None:
        """Install with pip, from nothing but what is named."""
        self.pip("install", "--no-compile", *OFFLINE, *what)

    def pip(self, *arguments: str | Path) -> None:
        """Run its own pip, and insist that it succeeds."""
        must(self.run("python", "-m", "pip", *arguments))

    def also_from(self, place: Path) -> None:
        """Let it find packages in one more directory, as Debian's does."""
        (self.site_packages / "more.pth").write_text(f"{place}\n")

    def run(
        self, script: str, *arguments: str | Path, user: int | None = None
    ) -> Outcome:
        """Run one of its commands from the root directory."""
        return run(self.path / "bin" / script, *arguments, user=user)


def editable(name: str) -> Environment:
    """An environment with an editable install of a copy of the tree."""
    environment = Environment.make(name)
    environment.install("-e", source_copy(f"{name}-source"))
    return environment


@cache
def installed() -> Environment:
    """An environment with the wheel, for all tests that do not change it."""
    environment = Environment.make("installed")
    environment.install(wheel())
    return environment
