"""
Lists each pinned version that has a newer release, and each that could not be checked.

It asks through go, micromamba, pip, npm and git, so their settings for mirrors apply.
It fails if a bundled etcd, Python, C library or wheel with its own TLS is behind, or a
source gives no answer.
"""

from __future__ import annotations

import json
import re
import sys
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import cache, partial

from bundling.etcds import LINES, RELEASES
from bundling.locks import OPENSSL, PYTHON, canonical, conda_builds, locked_conda
from bundling.machine import GO
from bundling.stages import MACHINES, ROOT, Failed, run

_SERVER = "go.etcd.io/etcd/server/v3"
_WHEELS_WITH_TLS = ("cryptography", "grpcio", "obstore")
"""These contain OpenSSL, BoringSSL and rustls."""

_RELEASE = re.compile(r"\d+(\.\d+)*(\.post\d+)?")


@dataclass(frozen=True)
class Pin:
    """
    A version that a file of the project names.

    :ivar releases: asks for the published versions. None if there is no way to ask.
    :ivar series: the minor version that the pin should stay in, if any.
    :ivar is_urgent: users have no other way to get its updates.
    """

    name: str
    version: str
    releases: Callable[[], list[str]] | None
    series: str = ""
    is_urgent: bool = False


def _found(pattern: str, *globs: str) -> list[tuple[str, str]]:
    """The names and versions in some files."""
    texts = [path.read_text() for glob in globs for path in ROOT.glob(glob)]
    if not (found := re.findall(pattern, "\n".join(texts))):
        sys.exit(f"outdated: {globs[0]} has changed: adapt '{pattern}' in {__file__}")
    return sorted(set(found))


@cache
def _module(path: str) -> list[str]:
    return run("go", "list", "-m", "-versions", path).replace(" v", " ").split()[1:]


def _toolchains() -> list[str]:
    return re.findall(r"-go([\d.]+)\.linux", " ".join(_module("golang.org/toolchain")))


def _tags(repository: str) -> list[str]:
    url = f"https://github.com/{repository}"
    listed = run("git", "ls-remote", "--tags", "--refs", url, GIT_TERMINAL_PROMPT="0")
    return re.findall(r"refs/tags/v(\S+)", listed)


def _etcds(line: str) -> list[str]:
    """The releases of a line, and of those that e2d does not know yet."""
    # Before 3.5, the releases were no versions of a Go module.
    found = _module(_SERVER) if line in LINES else _tags("etcd-io/etcd")
    newest = line == LINES[-1]
    return [each for each in found if newest or each.startswith(f"{line}.")]


def _conda(arch: str, name: str) -> list[str]:
    return [build["version"] for build in conda_builds(arch, name)]


def _npm(name: str) -> list[str]:
    return run("npm", "view", name, "version").split()


@cache
def _newest_wheels(names: tuple[str, ...]) -> dict[str, str]:
    """What pip would install. After a failure, it is not asked again for each name."""
    options = ("--quiet", "--dry-run", "--no-deps", "--ignore-installed", "--report=-")
    try:
        report = run(sys.executable, "-m", "pip", "install", *options, *names)
    except Failed:
        return {}
    chosen = [entry["metadata"] for entry in json.loads(report)["install"]]
    return {canonical(entry["name"]): entry["version"] for entry in chosen}


def _pypi(names: tuple[str, ...], name: str) -> list[str]:
    return _newest_wheels(names).get(canonical(name), "").split()


def _bundled() -> Iterator[Pin]:
    for line, version in RELEASES.items():
        yield Pin(f"etcd {line}", version, partial(_etcds, line), line, line in LINES)
    yield Pin("Go", GO, _toolchains)
    for arch in MACHINES:
        for name, version in re.findall(
            r"/(\S+)-(\S+)-\S+#", "\n".join(locked_conda(arch))
        ):
            series = {"openssl": OPENSSL, "python": PYTHON}.get(name, "")
            releases = partial(_conda, arch, name)
            yield Pin(f"{name} ({arch})", version, releases, series, name != "pip")


def _others() -> Iterator[Pin]:
    # The bundle's wheels are among the constraints: see tests/packaging/test_locks.py.
    # A version for older Pythons is behind on purpose.
    wheels = _found(r"(?m)^(\S+)==(\S+)(?: ; \S+ >= \S+)?$", "tests/constraints.txt")
    wheels += _found(r'from_pypi \S+ "([\w-]+)\S*==(\S+)"', "scripts/fetch")
    names = tuple(name for name, _ in wheels)
    for name, version in wheels:
        releases = partial(_pypi, names, name)
        yield Pin(name, version, releases, is_urgent=name in _WHEELS_WITH_TLS)
    for name, version in _found(r"(nfpm)_version=v(\S+)", "scripts/build-packages"):
        yield Pin(name, version, partial(_module, "github.com/goreleaser/nfpm/v2"))
    for name, version in _found(r" ([a-z][a-z-]+)=(\d+\.[\d.]+|\d\d)", "scripts/fetch"):
        yield Pin(f"{name} (tests)", version, partial(_conda, "amd64", name))
    for name, version in _found(r"from_npm.*? (\S+) (\d+\.[\d.]+)", "scripts/fetch"):
        yield Pin(name, version, partial(_npm, name))
    workflows = ".github/workflows/*.yml"
    for name, version in _found(r"uses: (\S+)@v?(\S+)", workflows):
        yield Pin(name, version, partial(_tags, name))
    images = r"(?:docker\.io/\S+/|image: |runs-on: )([a-z-]+)[:-](\S+)"
    for name, version in _found(images, "packaging/Containerfile", workflows):
        yield Pin(f"{name} (image)", version, None)


def _numbers(version: str) -> list[int]:
    return [*map(int, re.findall(r"\d+", version))]


def _compare(pin: Pin, releases: list[str]) -> tuple[str, bool]:
    """What there is to say of a pin, and whether that fails the command."""
    final = sorted(filter(_RELEASE.fullmatch, releases), key=_numbers)
    prefix = pin.series and f"{pin.series}."
    fitting = [version for version in final if version.startswith(prefix)]
    if not fitting or not _RELEASE.fullmatch(pin.version):
        return f"not checked: found no release {pin.series}".strip(), True
    own, newest = _numbers(pin.version), _numbers(fitting[-1])
    # A pin such as 1.27 stands for all its patch releases.
    if newest[: len(own)] > own or not pin.version.startswith(prefix):
        return f"newer: {fitting[-1]}", pin.is_urgent
    if pin.series and final[-1] != fitting[-1]:
        return f"newest of {pin.series}; there is {final[-1]}", False
    return "", False


def _check(pin: Pin) -> tuple[str, bool]:
    """Ask for the releases of a pin, and compare."""
    if pin.releases is None:
        return "not checked: see its publisher", False
    try:
        return _compare(pin, pin.releases())
    except Failed as error:
        return f"not checked: {error}", True
    except FileNotFoundError as error:
        return f"not checked: {error.filename} is not on PATH", True


def main() -> None:
    """Print a line for each finding. Those that fail the command begin with a star."""
    pins, failures = [*_bundled(), *_others()], 0
    for pin in pins:
        finding, fails = _check(pin)
        failures += fails
        if finding:
            mark = "*" if fails else " "
            print(f"{mark} {pin.name:38} {pin.version:12} {finding}", flush=True)
    print(f"{len(pins)} pins, of which {failures} (*) need attention")
    sys.exit(1 if failures else 0)


if __name__ == "__main__":
    main()
