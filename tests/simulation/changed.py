"""Loads copies of modules under their own names, with pieces of text replaced."""

from __future__ import annotations

import sys
from collections.abc import Iterable, Mapping, Sequence
from importlib import import_module
from importlib.abc import Loader, MetaPathFinder
from importlib.machinery import ModuleSpec
from itertools import count
from pathlib import Path
from types import ModuleType

import e2d

__all__ = ["Edit", "changed_source", "load_changed", "modules_in"]

Edit = tuple[str, str, str]
"""A module, a text that occurs in it once, and the text that replaces it."""

_SOURCES = Path(e2d.__path__[0])
_SERIAL = count(1)


def load_changed(
    name: str, copied: Sequence[str], edits: Iterable[Edit], wanted: Iterable[str]
) -> Mapping[str, ModuleType]:
    """
    Load copies of modules of e2d that import each other and share all other modules.

    Modules are named below e2d: ``cluster.membership.removal``.

    :param name: of the mutant, for messages about edits that do not apply.
    :param copied: the modules to copy.
    :param wanted: the modules to return.
    """
    package = f"e2d_mutant_{next(_SERIAL)}"
    finder = _Finder(package, name, copied, tuple(edits))
    sys.meta_path.insert(0, finder)
    try:
        modules = {each: import_module(f"{package}.{_flat(each)}") for each in wanted}
    finally:
        sys.meta_path.remove(finder)
    assert finder.applied, f"{name}: nothing that is changed was loaded"
    return modules


def modules_in(room: str, *but: str) -> tuple[str, ...]:
    """All modules of a package of e2d, and of those in it, without some."""
    names = (
        ".".join(path.relative_to(_SOURCES).with_suffix("").parts)
        for path in sorted((_SOURCES / room).rglob("*.py"))
        if path.name != "__init__.py"
    )
    return tuple(name for name in names if name.removeprefix(f"{room}.") not in but)


def changed_source(name: str, module: str, edits: Iterable[Edit]) -> str:
    """The source of a module after those of a mutant's edits that apply to it."""
    source = _path(module).read_text()
    for where, old, new in edits:
        if module == where:
            assert source.count(old) == 1, f"{name}: not once in {module}: {old!r}"
            source = source.replace(old, new)
    return source


def _path(module: str) -> Path:
    return _SOURCES.joinpath(*module.split(".")).with_suffix(".py")


def _flat(module: str) -> str:
    """Its name in the package of a mutant, which has no packages in it."""
    return module.replace(".", "_")


class _Finder(MetaPathFinder, Loader):
    """Loads the modules of one mutant."""

    def __init__(
        self,
        package: str,
        name: str,
        copied: Sequence[str],
        edits: Sequence[Edit],
    ) -> None:
        self._package = package
        self._name = name
        self._copied = {_flat(each): each for each in copied}
        self._edits = edits
        self.applied = False

    def find_spec(
        self,
        fullname: str,
        _path: Sequence[str] | None,
        _target: ModuleType | None = None,
    ) -> ModuleSpec | None:
        """Find the package of the mutant and the modules in it."""
        package, _, module = fullname.partition(".")
        if package != self._package:
            return None
        spec = ModuleSpec(fullname, self, is_package=not module)
        spec.origin = fullname
        return spec

    def exec_module(self, module: ModuleType) -> None:
        """Compile the changed source."""
        flat = module.__name__.partition(".")[2]
        if not flat:
            return
        name = self._copied[flat]
        source = changed_source(self._name, name, self._edits)
        self.applied |= any(where == name for where, *_ in self._edits)
        for flat, each in self._copied.items():
            source = source.replace(
                f"from e2d.{each} import", f"from {self._package}.{flat} import"
            )
            parent, _, last = each.rpartition(".")
            source = source.replace(
                f"from e2d.{parent} import {last}\n",
                f"import {self._package}.{flat} as {last}\n",
            )
        code = compile(source, str(_path(name)), "exec")
        exec(code, module.__dict__)  # noqa: S102 - ours
