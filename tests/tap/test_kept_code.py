"""The code that a daemon keeps for the time after an upgrade."""

from __future__ import annotations

import ast
import compileall
import os
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator
from functools import cache
from importlib import import_module
from importlib.util import find_spec
from pathlib import Path
from pkgutil import iter_modules

from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from e2d.tap.kept_code import (
    KEPT_LIBRARIES,
    PRELOADED_MODULES,
    SKIPPED_PACKAGES,
    KeptCode,
)
from tests.options import slow
from tests.packaging.tree import ROOT

_NAMED = {
    ".".join(path.relative_to(ROOT).with_suffix("").parts): path
    for path in ROOT.glob("e2d/**/*.py")
}
SOURCES = {
    name.removesuffix(".__init__"): path
    for name, path in _NAMED.items()
    if not name.startswith(SKIPPED_PACKAGES)
}

AT_THE_START = {
    "e2d.api.systemd": {"sdnotify"},
    "e2d.snapshots.stores.s3.store": {"boto3", "botocore"},
    "e2d.snapshots.stores.s3.client": {"boto3", "botocore"},
    "e2d.tap.composition": {"automat"},
    "e2d.tap.diagnosis": {"automat"},
    "e2d.tap.maintenance": {"automat"},
    "e2d.tap.ring": {"msgpack"},
    "e2d.tap.rotation": {"automat"},
}
"""Late imports that a configuration needs at once or never, and their libraries."""

WITH_BACKUPS = "zstandard"
"""Loaded at the start with a store. Otherwise a recovery loads it, all at once."""


@cache
def submodules(module: str) -> set[str]:
    """The names of a package's modules; none for a plain module."""
    folders = getattr(import_module(module), "__path__", [])
    return {each.name for each in iter_modules(folders)}


def imports(node: ast.AST, *, late: bool = False) -> Iterator[tuple[str, bool]]:
    """The modules that code imports, and whether it does so in a function."""
    match node:
        case ast.If(ast.Name("TYPE_CHECKING")):
            return
        case ast.Import(names):
            yield from ((each.name, late) for each in names)
        case ast.ImportFrom(module, names):
            inner = {each.name for each in names} & submodules(module)
            yield from ((f"{module}.{each}", late) for each in inner)
            yield module, late
        case ast.Call(ast.Name("import_module"), [ast.Constant(name)]):
            yield name, late
        case ast.FunctionDef() | ast.AsyncFunctionDef() | ast.Lambda():
            late = True
    for child in ast.iter_child_nodes(node):
        yield from imports(child, late=late)


@cache
def imports_of(module: str) -> set[tuple[str, bool]]:
    """The `imports` of a module of the daemon; none for others."""
    path = SOURCES.get(module)
    return set(imports(ast.parse(path.read_bytes()))) if path else set()


@cache
def brought_by(module: str) -> frozenset[str]:
    """The modules outside the daemon's own that come with an import."""
    if module not in SOURCES:
        return frozenset([module])
    early = (name for name, late in imports_of(module) if not late)
    return frozenset().union(*map(brought_by, early))


class CoverageTests(SynchronousTestCase):
    """New code must not read a file that an upgrade may have replaced."""

    @slow
    def test_late_imports(self) -> None:
        """If this fails, add the library to `KEPT_LIBRARIES` or `PRELOADED_MODULES`."""
        first = (
            "e2d.tap.startup.daemon",
            "e2d.api.service",
            "twisted.internet.reactor",
            *PRELOADED_MODULES,
        )
        program = f"import sys, {', '.join(first)}; print(*sys.modules)"
        command = [sys.executable, "-c", program]
        loaded = subprocess.check_output(command, text=True, cwd=ROOT).split()  # noqa: S603
        covered = {*sys.stdlib_module_names, *KEPT_LIBRARIES, WITH_BACKUPS}
        found = {
            name: {e.partition(".")[0] for e in brought_by(name) - {*loaded}} - covered
            for module in SOURCES
            for name, late in imports_of(module)
            if late
        }
        self.maxDiff = None
        self.assertEqual({e: found[e] for e in found if found[e]}, AT_THE_START)

    def test_other_files(self) -> None:
        """If this fails, use `own_files`. The breadcrumb only looks for a device."""
        finds_files = re.compile(r"__file__|importlib.*resources|pkgutil.*get_data")
        found = {e for e in SOURCES if finds_files.search(SOURCES[e].read_text())}
        self.assertEqual(found, {"e2d.etcd.data.breadcrumb", "e2d.support.own_files"})


class KeptCodeTests(SynchronousTestCase):
    """`KeptCode`."""

    def setUp(self) -> None:
        """A kept package, of which nothing is loaded."""
        self.site = Path(self.mktemp()).absolute()
        self.file = self.site / "upgraded/late.py"
        self.file.parent.mkdir(parents=True)
        self.file.with_name("__init__.py").touch()
        self.file.write_text("VERSION = 1")
        self.clock = Clock()
        self.kept = KeptCode(self.clock)
        self.patch(sys, "path", [str(self.site), *sys.path])
        self.patch(sys, "meta_path", [self.kept, *sys.meta_path])
        self.patch(sys, "dont_write_bytecode", False)
        for name in ("upgraded", "upgraded.late"):
            self.addCleanup(sys.modules.pop, name, None)
        self.kept.keep("upgraded")

    def test_removed(self) -> None:
        """A module loads while pip has taken the package away."""
        shutil.rmtree(self.site)
        self.assertEqual(import_module("upgraded.late").VERSION, 1)

    def test_new_bytecode(self) -> None:
        """The next version's bytecode is not used, even with the same size and time."""
        before = self.file.stat().st_mtime
        self.file.write_text("VERSION = 2")
        os.utime(self.file, (before, before))
        compileall.compile_dir(self.site, quiet=2)
        self.assertEqual(import_module("upgraded.late").VERSION, 1)

    def test_writes_no_old_bytecode(self) -> None:
        """The next version would take it for its own."""
        self.file.write_text("VERSION = 2")
        import_module("upgraded.late")
        self.assertEqual(list(self.site.rglob("late*.pyc")), [])

    @slow
    def test_compiled(self) -> None:
        """A compiled module loads from the old file after that was replaced."""
        compiled = Path(shutil.copy(find_spec("_cffi_backend").origin, self.site))
        program = (
            "import pathlib, sys; from e2d.tap.kept_code import KeptCode;"
            "file = pathlib.Path(sys.argv[1]); sys.path.insert(0, str(file.parent));"
            "kept = KeptCode(None); sys.meta_path.insert(0, kept);"
            "kept.keep('_cffi_backend'); file.unlink(); file.touch();"
            "import _cffi_backend; print(_cffi_backend.__file__)"
        )
        command = [sys.executable, "-c", program, compiled]
        self.assertIn(b"/proc/self/fd/", subprocess.check_output(command, cwd=ROOT))  # noqa: S603

    def test_not_installed(self) -> None:
        """A library that is missing, or has renamed its module, is left out."""
        self.kept.keep("_renamed_backend")
        self.assertIsNone(self.kept.find_spec("_renamed_backend"))

    def test_stop(self) -> None:
        """No timer is left, and the services that stop later still get old code."""
        self.kept.startService()
        self.kept.stopService()
        self.file.unlink()
        self.assertEqual(import_module("upgraded.late").VERSION, 1)
        self.assertEqual(self.clock.getDelayedCalls(), [])
