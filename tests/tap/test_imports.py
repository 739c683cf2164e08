"""A daemon imports nothing after its start, since an upgrade replaces the files."""

from __future__ import annotations

import ast
import re
import subprocess
import sys
from collections.abc import Iterator
from functools import cache
from importlib import import_module
from pkgutil import iter_modules

from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from e2d.support.loop_state import LoopState
from e2d.tap import imports as daemon_imports
from tests.options import slow
from tests.packaging.tree import ROOT
from tests.tap.samples import configured

_NAMED = {
    ".".join(path.relative_to(ROOT).with_suffix("").parts): path
    for path in ROOT.glob("e2d/**/*.py")
}
SOURCES = {
    name.removesuffix(".__init__"): path
    for name, path in _NAMED.items()
    if not name.startswith(("e2d.cli", "e2d.e2db", "e2d.undo"))
}

PROGRAM = """
import sys, e2d.tap.daemon, twisted.internet.reactor
from tests.tap.samples import configured
e2d.tap.imports.check_installation(configured(sys.argv[1]))
print(*sys.modules)
"""

TLS = "caCert: ca.crt\n"
STORES = "snapshot: {file: 's3://a/', copy: {file: 'file:///b/'}}\n"

AT_THE_START = {"e2d.api.systemd", "e2d.tap.twistd"}
"""The first tree needs them, or none does."""

FOR_TLS = {
    "e2d.etcd.certs",
    "e2d.etcd.certs.building",
    "e2d.etcd.certs.ca_directory",
    "e2d.etcd.certs.gateway_user",
    "e2d.etcd.certs.peer_port",
    "e2d.etcd.certs.pem_files",
    "e2d.etcd.certs.renewer",
    "e2d.etcd.client.certificates",
}
FOR_GOSSIP = {
    "e2d.discovery.building",
    "e2d.etcd.data.stage_check",
    "e2d.gossip.building",
}
FOR_STORES = {
    "e2d.snapshots.opening",
    "e2d.snapshots.reading.encryption_keys",
    "e2d.snapshots.restoring.from_store",
    "e2d.snapshots.stores.wrappers",
    "e2d.tap.backups.building",
}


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


def not_loaded(configuration: str) -> set[str]:
    """The modules that a daemon's functions import, but that it has not loaded."""
    command = [sys.executable, "-c", PROGRAM, configuration]
    loaded = set(subprocess.check_output(command, text=True, cwd=ROOT).split())  # noqa: S603
    wanted = {name for module in loaded for name, _late in imports_of(module)}
    wanted |= {f"e2d.model.{name}" for name in import_module("e2d.model")._MODULES}
    return wanted - loaded - AT_THE_START


class CoverageTests(SynchronousTestCase):
    """If one of these fails, add the module to a list in `e2d.tap.imports`."""

    maxDiff = None

    @slow
    def test_all_features(self) -> None:
        """A node with all features has loaded all that it can import."""
        ring = "caKey: ca.key\ndiscovery: {type: dns, name: etcd.test}"
        self.assertEqual(not_loaded(TLS + STORES + ring), {"e2d.tap.agent"})

    @slow
    def test_no_features(self) -> None:
        """A plain node lacks only the modules of features that are off."""
        off = FOR_TLS | FOR_GOSSIP | FOR_STORES
        self.assertEqual(not_loaded("{}"), {"e2d.tap.agent", *off})

    @slow
    def test_tls_without_store(self) -> None:
        """With TLS, a node reads etcd's metrics over HTTP/2, even without backups."""
        needed = {"e2d.etcd.client.http2", *FOR_TLS}
        self.assertEqual(not_loaded(TLS + "caKey: ca.key") & needed, set())

    @slow
    def test_agent(self) -> None:
        """An agent lacks only the modules of a node."""
        agent = "apiVersion: e2d.crit.sh/v1beta1\nkind: BackupAgent\n"
        self.assertEqual(
            not_loaded(agent + TLS + STORES),
            {"e2d.etcd.data.stage_check", "e2d.tap.tree"},
        )

    def test_other_files(self) -> None:
        """If this fails, use `own_files`. The other two read no file."""
        finds_files = re.compile(r"__file__|importlib.*resources|pkgutil.*get_data")
        found = {e for e in SOURCES if finds_files.search(SOURCES[e].read_text())}
        self.assertEqual(
            found,
            {"e2d.etcd.data.breadcrumb", "e2d.support.own_files", "e2d.tap.imports"},
        )


class UpgradeTests(SynchronousTestCase):
    """Another version is installed."""

    @slow
    def test_broken_library(self) -> None:
        """A daemon starts without its store's library, but is not replaced by one."""
        self.patch(daemon_imports, "_adaptors", lambda _configuration: ["e2d.broken"])
        clock = Clock()
        service = daemon_imports.Imports(
            clock=clock, configuration=configured("{}"), loop=LoopState(clock, None)
        )
        service.startService()
        service.stopService()
        self.assertEqual(clock.getDelayedCalls(), [])
        self.assertRaises(
            ImportError, daemon_imports.check_installation, configured("{}")
        )

    def test_replaced_files(self) -> None:
        """A waiting daemon can then only reload features whose modules it has."""
        configuration = configured("{}")
        self.patch(daemon_imports, "_ALWAYS", ())
        self.patch(daemon_imports, "_NODE", ("e2d.not_loaded",))
        self.assertTrue(daemon_imports.can_import(configuration))
        self.patch(daemon_imports, "_FIRST_INSTALLATION", (0, 0))
        self.assertFalse(daemon_imports.can_import(configuration))
        self.patch(daemon_imports, "_NODE", ("e2d.tap",))
        self.assertTrue(daemon_imports.can_import(configuration))

    def test_first_store(self) -> None:
        """The refusal of a first store does not itself import the stores' code."""
        configuration = configured(STORES)
        self.patch(daemon_imports, "_BACKUPS", ("e2d.not_loaded",))
        self.patch(daemon_imports, "_FIRST_INSTALLATION", (0, 0))
        name = "e2d.snapshots.opening"
        self.addCleanup(sys.modules.__setitem__, name, import_module(name))
        sys.modules[name] = None  # importing it fails
        self.assertFalse(daemon_imports.can_import(configuration))
