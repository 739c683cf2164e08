"""Chooses, records and installs the exact packages of conda-forge and PyPI."""

from __future__ import annotations

import json
import re
from configparser import ConfigParser
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from .stages import BUNDLE, CACHE, GLIBC, MACHINES, ROOT, host, run, say, sha256, stage

LOCKS = BUNDLE / "locks"
PYTHON = "3.15"
OPENSSL = "3.5"
"""It has long-term support, until April 2030."""

PLATFORMS = {"amd64": "linux-64", "arm64": "linux-aarch64"}

_HEADING = "# Written by scripts/build-dist --refresh-locks."
_UNUSED = re.compile(
    "_openmp_mutex|ca-certificates|ld_impl_.*|libedit|libgomp|libpython|libuuid"
    "|ncurses|python_abi|readline|tk|tzdata|zstd"
)
"""Python's package asks for these, but nothing that stays in the bundle needs them."""

_WHEELS = "--only-binary=:all:"


def _channel(arch: str) -> list[str]:
    return ["--override-channels", "-c", "conda-forge", "--platform", PLATFORMS[arch]]


def _create(arch: str, *arguments: str | Path) -> str:
    return run(
        *("micromamba", "create", "--yes", "--root-prefix", CACHE / "conda"),
        *_channel(arch),
        *arguments,
        CONDA_OVERRIDE_GLIBC="{}.{}".format(*GLIBC),
    )


def locked_conda(arch: str) -> list[str]:
    """Each package as ``SUBDIR/FILE#SHA256``."""
    return (LOCKS / f"conda-{arch}.txt").read_text().splitlines()[1:]


def install_conda(arch: str, packages: list[str], prefix: Path, *options: str) -> None:
    """Install exactly these packages. micromamba checks their sums."""
    settings = run("micromamba", "config", "list", "--all", "--json", "channel_alias")
    channel = json.loads(settings)["channel_alias"].rstrip("/") + "/conda-forge"
    with TemporaryDirectory() as work:
        explicit = Path(work, "explicit.txt")
        urls = [f"{channel}/{package}" for package in packages]
        explicit.write_text("\n".join(["@EXPLICIT", *urls, ""]))
        _create(arch, "-p", prefix, "-f", explicit, "--always-copy", *options)


def pip(python: Path, *arguments: str | Path) -> str:
    """Run pip."""
    quiet = ("--quiet", "--disable-pip-version-check")
    return run(python, "-I", "-m", "pip", *quiet, *arguments)


def wheel_options(arch: str) -> list[str]:
    """The options with which pip takes the wheels of an architecture."""
    tags = [*(f"_2_{minor}" for minor in range(GLIBC[1], 4, -1)), "2014"]
    platforms = [f"--platform=manylinux{tag}_{MACHINES[arch]}" for tag in tags]
    return [*platforms, _WHEELS, "--no-deps"]


@cache
def build_python() -> Path:
    """The bundle's Python for this machine, with pip, setuptools and docutils."""

    def fill(tree: Path) -> None:
        install_conda(host(), locked_conda(host()), tree / "env")
        options = ("--require-hashes", "--no-compile", "-r", LOCKS / "tools.txt")
        pip(tree / "env/bin/python3", "install", *options)

    inputs = [Path(__file__), LOCKS / "tools.txt", LOCKS / f"conda-{host()}.txt"]
    return stage("tools", [*inputs, str(CACHE)], fill) / "env/bin/python3"


def conda_builds(arch: str, wanted: str) -> list[dict[str, Any]]:
    """The builds that conda-forge has of a package, such as ``openssl=3.5``."""
    found = run("micromamba", "search", "--json", *_channel(arch), wanted)
    builds: list[dict[str, Any]] = json.loads(found)["result"]["pkgs"]
    return builds


def _needs_icu(package: dict[str, Any]) -> bool:
    return any(needed.startswith("icu ") for needed in package["depends"])


def _without_icu(arch: str, package: dict[str, Any]) -> dict[str, Any]:
    """For SQLite, a build of the same version without ICU's 16 MB, if there is one."""
    if package["name"] != "libsqlite" or not _needs_icu(package):
        return package
    builds = conda_builds(arch, f"libsqlite=={package['version']}")
    return max(builds, key=lambda build: (not _needs_icu(build), build["timestamp"]))


def _solve_conda(arch: str) -> list[str]:
    wanted = [f"python={PYTHON}", "libstdcxx", "pip"]
    if conda_builds(arch, f"openssl={OPENSSL}"):
        wanted.append(f"openssl={OPENSSL}")
    else:
        say(f"the channel has no OpenSSL {OPENSSL} for {arch}: locking its newest")
    answer = json.loads(_create(arch, "-n", "lock", "--dry-run", "--json", *wanted))
    packages = [_without_icu(arch, package) for package in answer["actions"]["LINK"]]
    return sorted(
        "{subdir}/{fn}#{sha256}".format_map(package)
        for package in packages
        if not _UNUSED.fullmatch(package["name"])
        and (package["name"] != "icu" or any(map(_needs_icu, packages)))
    )


def canonical(name: str) -> str:
    """The name of a Python distribution, normalized as in PEP 503."""
    return re.sub(r"[-_.]+", "-", name).lower()


def _solve_wheels(python: Path, requirements: list[str]) -> list[str]:
    report = pip(
        *(python, "install", "--dry-run", "--ignore-installed", "--report=-"),
        *(f"--constraint={ROOT}/tests/constraints.txt", _WHEELS, *requirements),
    )
    chosen = [entry["metadata"] for entry in json.loads(report)["install"]]
    pins = {canonical(entry["name"]): entry["version"] for entry in chosen}
    lines = {name: f"{name}=={version}" for name, version in sorted(pins.items())}
    with TemporaryDirectory() as work:
        for arch in MACHINES:
            pip(python, "download", "-d", work, *wheel_options(arch), *lines.values())
        for path in sorted(Path(work).iterdir()):
            name = canonical(path.name.partition("-")[0])
            lines[name] += f" \\\n    --hash=sha256:{sha256(path)}"
    return [*(f"# for {wanted}" for wanted in requirements), *lines.values()]


def refresh_locks() -> None:
    """Lock conda-forge's newest packages, and the wheels that the tests use."""
    setup = ConfigParser()
    setup.read(ROOT / "setup.cfg")
    requirements = setup["options"]["install_requires"].strip().splitlines()
    requirements += setup["options.extras_require"]["azure"].split()
    locks = {f"conda-{arch}": _solve_conda(arch) for arch in MACHINES}
    with TemporaryDirectory(dir=CACHE) as work:
        install_conda(host(), locks[f"conda-{host()}"], Path(work, "env"))
        python = Path(work, "env/bin/python3")
        locks["tools"] = _solve_wheels(python, ["docutils", "setuptools"])
        locks["wheels"] = _solve_wheels(python, requirements)
    for name, lines in locks.items():
        (LOCKS / f"{name}.txt").write_text("\n".join([_HEADING, *lines, ""]))
