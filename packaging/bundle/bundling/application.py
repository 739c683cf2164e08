"""Makes the part that all architectures share: e2d, its launchers and its manuals."""

from __future__ import annotations

import runpy
from collections.abc import Iterable
from functools import cache
from pathlib import Path

from .etcds import LINES, RELEASES
from .locks import PYTHON, build_python
from .runtime import SITE, compile_bytecode, install_wheels, make_runtime
from .stages import (
    BUNDLE,
    CODE,
    ROOT,
    Failed,
    copy,
    epoch,
    host,
    merge,
    remove,
    run,
    stage,
)

VERSION: str = runpy.run_path(str(ROOT / "e2d/__init__.py"))["__version__"]

_SOURCES = "e2d twisted setup.cfg pyproject.toml README.md LICENSE"
_MANUAL_SOURCES = "scripts/build-manuals docs/tools/config_reference.py"
_FILES = {
    "libexec": "packaging/libexec",
    "libexec/activate": "packaging/bundle/activate",
    "libexec/check-lines": "packaging/bundle/check-lines",
    "libexec/start-agent": "packaging/agent/start-agent",
    "licenses/e2d/LICENSE": "LICENSE",
    "runtime/libexec/e2d/launch.py": "packaging/bundle/launch.py",
    "share/e2d/alerts.yml": "docs/alerts.yml",
    "share/e2d/dashboard.json": "docs/dashboard.json",
    "share/e2d/e2d-agent.service": "packaging/agent/e2d-agent.service",
    "share/e2d/e2d-agent.yaml": "packaging/agent/e2d.yaml",
    "share/e2d/e2d-copy.service": "packaging/e2d-copy.service",
    "share/e2d/e2d-copy.timer": "packaging/e2d-copy.timer",
    "share/e2d/e2d.service": "packaging/e2d.service",
    "share/e2d/e2d.sysusers": "packaging/e2d.sysusers",
    "share/e2d/e2d.yaml": "packaging/e2d.yaml",
    "share/e2d/needrestart.conf": "debian/needrestart/e2d.conf",
}
_MANUALS = {
    "man/*.1": "man/man1",
    "man/*.5": "man/man5",
    "completions/e2d": "bash-completion/completions",
    "completions/_e2d": "zsh/site-functions",
    "completions/e2d.fish": "fish/vendor_completions.d",
}
_CACHE_PLUGINS = "from twisted import plugin, plugins; plugin.getCache(plugins)"
_IMPORT_ALL = """
import importlib, pkgutil, e2d

for module in pkgutil.walk_packages(e2d.__path__, "e2d."):
    if not module.name.endswith("__main__"):
        importlib.import_module(module.name)
"""
_PRINT_WARNINGS = """
import sys
from e2d.etcd.process.versions import is_supported, version_warnings
from e2d.model import EtcdVersion

for release in sys.argv[1:]:
    version = EtcdVersion(*map(int, release.split(".")))
    unsupported = [f"etcd {release} is not supported"]
    print(*(version_warnings(version) if is_supported(version) else unsupported))
"""


def check_releases(python: Path, releases: Iterable[str]) -> None:
    """Fail if the e2d of this Python warns of one of these releases of etcd."""
    if warnings := run(python, "-IBc", _PRINT_WARNINGS, *releases).strip():
        first = warnings.splitlines()[0]
        raise Failed(f"{first}: change RELEASES in scripts/fetch-etcd")


def _add_manuals(python: Path, work: Path, tree: Path) -> None:
    tools = build_python().parent.parent / f"lib/python{PYTHON}/site-packages"
    for name in _MANUAL_SOURCES.split():
        copy(ROOT / name, work / name)
    run(
        *(python, "-s", work / "scripts/build-manuals", work),
        PYTHONPATH=f"{work}:{tools}",
        SOURCE_DATE_EPOCH=str(epoch()),
    )
    for pattern, directory in _MANUALS.items():
        for path in work.glob(pattern):
            copy(path, tree / "share" / directory / path.name)


def _fill_code(tree: Path) -> None:
    work = tree / "work"
    # setuptools writes into the tree that it builds.
    for name in _SOURCES.split():
        copy(ROOT / name, work / "source" / name)
    install_wheels(tree / SITE, "--no-deps", "--no-index", work / "source")
    compile_bytecode(tree)
    for part in (make_runtime(host()), tree):
        merge(part / "runtime", work / "runtime")
    python = work / "runtime/bin/python3"
    check_releases(python, [RELEASES[line] for line in LINES])
    run(python, "-IBc", _CACHE_PLUGINS)
    plugins = f"{SITE}/twisted/plugins/dropin.cache"
    (tree / plugins).write_bytes((work / plugins).read_bytes())
    run(python, "-X", "save_methods", "-IBc", _IMPORT_ALL)
    copy(work / SITE / "attr/compiled", tree / SITE / "attr/compiled")
    _add_manuals(python, work / "manuals", tree)
    remove(tree, "work")


@cache
def make_code() -> Path:
    """A tree with e2d's modules, and everything that is generated from them."""
    sources = [ROOT / name for name in f"{_SOURCES} {_MANUAL_SOURCES}".split()]
    words = [make_runtime(host()).name, str(RELEASES), str(epoch())]
    return stage("e2d", [CODE, *sources, *words], _fill_code)


@cache
def make_files() -> Path:
    """A tree with the launchers, the units and the manual."""
    sources = {target: ROOT / source for target, source in _FILES.items()}
    for pattern in (ROOT / "debian/e2d.docs").read_text().split():
        sources |= {f"share/doc/e2d/{p.name}": p for p in sorted(ROOT.glob(pattern))}
    launcher = (BUNDLE / "launcher").read_text()

    def fill(tree: Path) -> None:
        for target, source in sources.items():
            copy(source, tree / target)
        news = tree / "share/doc/e2d/NEWS.md"
        news.write_text(news.read_text().replace("](docs/", "]("))
        (tree / "bin").mkdir()
        for name in ("e2d", "twistd"):
            (tree / "bin" / name).write_text(launcher.replace("@NAME@", name))
            (tree / "bin" / name).chmod(0o755)

    return stage("files", [CODE, launcher, *sources.values()], fill)
