"""The suites of ``scripts/run-tests``: their tests, and the processes that run them."""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from pathlib import Path

from tests.options import CORES, LONG

__all__ = ["REAL", "Process", "Suite", "Unknown", "choose", "long_parts", "record"]

ROOT = Path(__file__).resolve().parents[1]
DURATIONS = ROOT / "tests/durations.json"

REAL = ("tests.integration", "tests.system", "tests.debian")
"""The packages whose tests start real processes."""

SMOKE = (
    "tests.system.clusters.test_smoke",
    "tests.integration.daemon.test_smoke",
    "tests.integration.daemon.test_kill_example",
)
"""The modules with real processes in the quick suite. Their classes set ``smoke``."""

RECOVERIES = ("tests.simulation.test_recoveries", "tests.simulation.test_maintenance")
"""These simulations form their own part of the long tests."""

MANUAL_BUILDERS = (
    "tests.debian.test_build",
    "tests.integration.packaging.test_manuals",
)
"""These test what other programs make of the manual, so they depend on every page."""

RELEASE_FILES = "build/release"
"""Only the release check builds there, so a resumed run finds its own packages."""

INSTANT_SECONDS = 0.05
"""A module that took no longer has skipped its tests, and can share a process."""

Process = tuple[str, ...]
"""The names that one process of trial runs."""


class Unknown(Exception):
    """A name stands for no tests. The message is one line."""


@dataclass(frozen=True, kw_only=True)
class Suite:
    """
    Tests, and how to run them. The options of ``scripts/run-tests`` explain the rest.

    :param processes: in the order in which they start.
    :param background: processes that only compute. They get the time that the others
        leave, and no second try.
    :param jobs: how many of ``processes`` run at once. Real processes wait for most of
        their time, so two fit on a core.
    :param variables: environment variables to set.
    :param before: commands that must succeed first. They do not get the variables.
    :param is_timed: whether each module's time is recorded as soon as it has passed.
    """

    processes: list[Process]
    background: list[Process] = field(default_factory=list)
    jobs: int = 2 * CORES
    variables: Mapping[str, str] = field(default_factory=dict)
    before: tuple[Process, ...] = ()
    is_timed: bool = False
    once: bool = False
    no_skips: bool = False
    limit: float = 15
    resume: Path | None = None


# -- modules ---------------------------------------------------------------------------


def _modules(*packages: str) -> list[str]:
    """The modules of tests in these packages, at any depth."""
    return [
        ".".join(path.relative_to(ROOT).with_suffix("").parts)
        for package in packages
        for path in sorted(ROOT.joinpath(*package.split(".")).rglob("test_*.py"))
    ]


def _folders(kind: str) -> list[str]:
    """The subjects of ``system`` or ``integration``."""
    return sorted(path.parent.name for path in ROOT.glob(f"tests/{kind}/*/__init__.py"))


def _subject(folder: str) -> list[str]:
    """The modules with real processes of one subject."""
    return _modules(f"tests.system.{folder}", f"tests.integration.{folder}")


def _units() -> list[str]:
    """The unit tests and the simulations."""
    return [name for name in _modules("tests") if not name.startswith(REAL)]


def _listed(file: str) -> list[str]:
    lines = (ROOT / "tests" / file).read_text().splitlines()
    return [line.split()[0] for line in lines if line.startswith("tests.")]


# -- durations -------------------------------------------------------------------------


def _durations() -> dict[str, dict[str, float]]:
    """For ``quick``, ``full`` and ``long``, the last seconds of each module."""
    with suppress(FileNotFoundError):
        recorded: dict[str, dict[str, float]] = json.loads(DURATIONS.read_bytes())
        return recorded
    return {}


def record(suite: str, seconds: Mapping[str, float]) -> None:
    """Record durations in a suite, and forget the modules that are gone."""
    recorded = _durations()
    known = {**recorded.get(suite, {}), **seconds}
    recorded[suite] = {e: round(known[e], 1) for e in _modules("tests") if e in known}
    DURATIONS.write_text(json.dumps(recorded, indent=1, sort_keys=True) + "\n")


def _longest_first(names: Iterable[str], suite: str) -> list[Process]:
    """A process for each name, but one for all modules that skip everything."""
    seconds = _durations().get(suite, {})
    names = list(names)
    instant = tuple(name for name in names if seconds.get(name, 1) < INSTANT_SECONDS)

    def duration(name: str) -> float:
        """The time of the name's module. A new module may be long."""
        found = (seconds[key] for key in seconds if f"{name}.".startswith(f"{key}."))
        return next(found, float("inf"))

    others = (name for name in names if name not in instant)
    processes = [(name,) for name in sorted(others, key=duration, reverse=True)]
    return [*processes, instant] if instant else processes


def _share(modules: list[str], suite: str, count: int) -> list[Process]:
    """
    At most ``count`` processes of about the same length, the longest first.

    Neighbours stay together, because most packages take as long to import as to run.
    """
    recorded = _durations().get(suite, {})
    seconds = {name: recorded.get(name, 1) + INSTANT_SECONDS for name in modules}
    length = sum(seconds.values()) / count
    shares: dict[int, list[str]] = {}
    begins = 0.0
    for name in modules:
        shares.setdefault(int((begins + seconds[name] / 2) / length), []).append(name)
        begins += seconds[name]
    return sorted(
        map(tuple, shares.values()),
        key=lambda names: sum(seconds[name] for name in names),
        reverse=True,
    )


# -- suites ----------------------------------------------------------------------------


def _quick() -> Suite:
    return Suite(
        processes=[*_share(_units(), "quick", CORES), *((name,) for name in SMOKE)],
        jobs=CORES + 1,
        variables={"E2D_QUICK": "1"},
        once=True,
    )


def _short() -> Suite:
    stories = [name for name in _modules("tests.system") if name.endswith("_story")]
    names = dict.fromkeys(stories + _listed("short.txt"))
    real = [name for name in names if name.startswith(REAL)]
    units = tuple(name for name in names if name not in real)
    return Suite(
        processes=_longest_first(real, "full"),
        background=[units] if units else [],
        variables={"E2D_QUICK": "0"},
    )


def _full() -> Suite:
    real = _longest_first(_modules("tests.system", "tests.integration"), "full")
    return Suite(
        processes=[("tests.debian",), *real],
        background=_share(_units(), "full", 8 * CORES),
        variables={"E2D_QUICK": "0"},
        limit=30,
    )


def _release() -> Suite:
    names = _listed("release.txt")
    # They share a process, which builds Debian's packages of both releases once.
    machines = tuple(
        name
        for name in names
        if name.startswith("tests.debian.") and not name.startswith(MANUAL_BUILDERS)
    )
    return Suite(
        before=(
            ("env", "-uMAKEFLAGS", ".ci/run"),
            ("scripts/fetch", "debian-12"),
            ("scripts/build-dist", f"--dest={RELEASE_FILES}"),
        ),
        processes=[machines, *((name,) for name in names if name not in machines)],
        variables={
            "E2D_LONG": "1",
            "E2D_SOAK_MINUTES": "12",
            "E2D_DIST": RELEASE_FILES,
        },
        once=True,
        no_skips=True,
        limit=45,
        resume=ROOT / "build/tests/release.json",
    )


def _debian() -> Suite:
    suite = _long(_modules("tests.debian"), jobs=CORES, limit=90)
    return replace(suite, resume=ROOT / "build/tests/debian.json")


def _long(names: Iterable[str], jobs: int = 2 * CORES, limit: float = 60) -> Suite:
    return Suite(
        processes=_longest_first(names, "long"),
        jobs=jobs,
        limit=limit,
        variables={"E2D_LONG": "1"},
        is_timed=True,
    )


def long_parts() -> dict[str, Suite]:
    """The parts of the long tests, by name. Each module is in one of them."""
    simulations = _modules("tests.simulation")
    packages = {".".join(name.split(".")[:2]) for name in _units()}
    units = sorted(packages - {"tests.simulation"})
    own_part = {*_folders("system"), "e2db", "packaging"}
    others = [
        f"tests.integration.{e}" for e in _folders("integration") if e not in own_part
    ]
    parts = {
        # Each long simulation spreads its seeds over all cores.
        "simulations": _long([e for e in simulations if e not in RECOVERIES], jobs=2),
        "recoveries": _long(RECOVERIES, jobs=2),
        "endurance": _long(_subject("endurance") + units, jobs=CORES),
        "e2db": _long(_subject("e2db"), jobs=CORES),
        "clusters": _long(_subject("clusters") + _modules(*others)),
        "large": _long(_subject("large"), limit=240),
    }
    for folder in _folders("system"):
        parts.setdefault(folder, _long(_subject(folder)))
    package = _long(_subject("packaging"), jobs=CORES, limit=90)
    return {**parts, "package": package, "debian": _debian()}


_SUITES = {
    "quick": _quick,
    "short": _short,
    "full": _full,
    "release": _release,
    "debian": _debian,
}


def _is_in_module(name: str) -> bool:
    """Whether a dotted name is that of a module, or begins with one."""
    return any(f"{name}.".startswith(f"{module}.") for module in _modules("tests"))


def _expand(word: str) -> list[str]:
    """The modules of a subject, a path or a package; else the test that is named."""
    subjects = sorted({*_folders("system"), *_folders("integration")})
    if word in subjects:
        return _subject(word)
    name, path = word, Path(word).resolve()
    if path.is_relative_to(ROOT / "tests") and path.exists():
        name = ".".join(path.relative_to(ROOT).with_suffix("").parts)
    if name.partition(".")[0] == "tests" and (_modules(name) or _is_in_module(name)):
        return _modules(name) or [name]
    raise Unknown(
        f"{word} names no tests: give a suite by itself ({', '.join(_SUITES)},"
        f" long-PART), names such as tests.model, or folders ({', '.join(subjects)})"
    )


def choose(words: list[str]) -> Suite:
    """The suite that a command line names, or a suite made of the tests it names."""
    if len(words) == 1 and words[0] in _SUITES:
        return _SUITES[words[0]]()
    if len(words) == 1 and words[0].startswith("long-"):
        part, parts = words[0].removeprefix("long-"), long_parts()
        if part not in parts:
            raise Unknown(f"the long tests have no part {part}: {', '.join(parts)}")
        return parts[part]
    names = dict.fromkeys(name for word in words for name in _expand(word))
    return Suite(
        processes=_longest_first(names, "long" if LONG else "full"),
        is_timed=LONG and names.keys() <= set(_modules(*REAL)),
        limit=60 if LONG else 15,
    )
