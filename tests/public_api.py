"""
Records what the public modules export, and compares it with the code.

To record a release, run this in its source tree::

    PYTHONPATH=. .venv/bin/python -P tests/public_api.py VERSION

A record has one fact a line, and only those that no other record has. The objects are
inspected while they run, since attrs writes their constructors at that time.
"""

from __future__ import annotations

import ast
import dis
import inspect
import pkgutil
import re
import sys
from collections.abc import Iterator
from enum import Enum
from functools import cache
from importlib import import_module
from inspect import Parameter, Signature
from pathlib import Path
from types import ModuleType
from typing import Any, get_overloads

from zope.interface.interface import InterfaceClass, Method

RECORDS = Path(__file__).parent / "fixtures" / "public-api"

_PROTOCOLS = re.compile(
    r"__(a?(enter|exit|iter|next)|await|bool|call|contains|getitem|len|and|or|invert)__"
)
_VARIADIC = (Parameter.VAR_POSITIONAL, Parameter.VAR_KEYWORD)


def public_modules(tree: Path) -> set[str]:
    """The modules that ``python-api.rst`` lists before its first section."""
    page = (tree / "docs/reference/programming/python-api.rst").read_text()
    return set(re.findall(r"``(e2d(?:\.\w+)+)``", page.partition("\n---")[0]))


@cache
def _parsed(module: ModuleType) -> ast.Module:
    return ast.parse(inspect.getsource(module))


def exports(module: ModuleType) -> list[str]:
    """The names in ``__all__``, or else the public ones that the module defines."""
    if hasattr(module, "__all__"):
        return list(module.__all__)
    names = []
    for statement in _parsed(module).body:
        match statement:
            case ast.Assign([ast.Name(name)]) | ast.AnnAssign(ast.Name(name)):
                names.append(name)
            case ast.ClassDef() | ast.FunctionDef() | ast.AsyncFunctionDef():
                names.append(statement.name)
    return [name for name in names if not name.startswith("_")]


def describe(name: str, value: object) -> Iterator[str]:
    """The facts about an export and its members, each as ``NAME FORM``."""
    if isinstance(value, InterfaceClass):
        yield f"{name} interface"
        for key in value.names(all=True):
            if value[key].interface.__module__.startswith("e2d."):
                yield f"{name}.{key} {_form(value[key])}"
    elif inspect.isclass(value):
        yield from (f"{name} {form}" for form in _constructors(value))
        if issubclass(value, Exception):
            bases = (base.__name__ for base in value.__mro__[1:-2])
            yield from (f"{name} is {base}" for base in bases if base[0] != "_")
        yield from (f"{name}.{key} {form}" for key, form in _members(value).items())
    else:
        yield f"{name} {_form(value)}"


def _constructors(kind: type) -> list[str]:
    """The forms in which a class is called. Those of a library's class may vary."""
    function = kind.__new__ if issubclass(kind, tuple) else kind.__init__
    if getattr(function, "__module__", "").startswith(("e2d.", "namedtuple_")):
        return [_form(form, skip=1) for form in get_overloads(function) or [function]]
    return ["()" if issubclass(kind, Exception) else "exists"]


def _members(kind: type) -> dict[str, str]:
    found: dict[str, str] = {}
    for base in reversed(kind.__mro__):
        if not base.__module__.startswith("e2d."):
            continue
        found |= dict.fromkeys(inspect.get_annotations(base), "exists")
        if inspect.isfunction(constructor := vars(base).get("__init__")):
            steps = dis.get_instructions(constructor)
            stored = (step.argval for step in steps if step.opname == "STORE_ATTR")
            found |= dict.fromkeys(stored, "exists")
        for key, member in vars(base).items():
            found[key] = _form(getattr(base, key), skip=inspect.isfunction(member))
    return {
        key: form
        for key, form in found.items()
        if not key.startswith("_") or _PROTOCOLS.fullmatch(key)
    }


def _form(value: object, skip: int = 0) -> str:
    """A signature without types and the first ``skip`` parameters, or another form."""
    if isinstance(value, Enum) and isinstance(value.value, str):
        return f"= {value.value!r}"
    if isinstance(value, Method):
        value = _declaration(value)
    if not (inspect.isfunction(value) or inspect.ismethod(value)):
        return "exists"
    parameters = [
        Parameter(name, parameter.kind, default=_plain(parameter.default))
        for name, parameter in inspect.signature(value).parameters.items()
    ]
    prefix = "async" if inspect.iscoroutinefunction(value) else ""
    return prefix + str(Signature(parameters[skip:])).replace("Ellipsis", "...")


def _declaration(method: Method) -> object:
    """An interface's method as a function: zope forgets ``async`` and keywords."""
    module = sys.modules[method.interface.__module__]
    node: Any = _parsed(module)
    for name in (method.interface.__name__, method.__name__):
        node = next(child for child in node.body if getattr(child, "name", "") == name)
    scope = dict(vars(module))
    exec(ast.unparse(node), scope)  # noqa: S102 - our own source
    return scope[node.name]


def _plain(default: object) -> object:
    is_plain = type(default) in {bool, int, float, str, bytes, type(None)}
    return default if is_plain or default is Parameter.empty else ...


def _parameters(form: str) -> dict[str, Parameter]:
    function = eval(f"lambda {form.partition('(')[2][:-1]}: 0")  # noqa: S307 - our record
    return dict(inspect.signature(function).parameters)


def still_fits(old: str, new: str) -> bool:
    """Whether each use of the old form works with the new one."""
    if old == new:
        return True
    if "(" not in old or old.partition("(")[0] != new.partition("(")[0]:
        return False
    before = _parameters(old)
    now = _parameters(new)
    for position, (name, was) in enumerate(before.items()):
        if name not in now or was.default not in (was.empty, now[name].default):
            return False
        if now[name].kind not in (was.kind, was.POSITIONAL_OR_KEYWORD):
            return False
        if was.kind <= was.VAR_POSITIONAL and list(now).index(name) != position:
            return False
    added = (now[name] for name in now.keys() - before.keys())
    return all(new.default is not new.empty or new.kind in _VARIADIC for new in added)


def recorded(versions: str = "*") -> set[str]:
    """The facts of these releases, each as ``MODULE:NAME FORM``."""
    facts = set()
    for record in RECORDS.glob(f"{versions}.api"):
        for section in record.read_text().split("\n\n"):
            lines = section.splitlines()
            facts |= {f"{lines[0]}:{line}" for line in lines[1:]}
    return facts


def broken(facts: set[str]) -> list[str]:
    """The facts that no longer hold. A lost export stands for its members."""
    by_export: dict[str, list[str]] = {}
    for fact in facts:
        by_export.setdefault(re.findall(r"^[\w.]+:\w+", fact)[0], []).append(fact)
    found = []
    for export, promised in by_export.items():
        try:
            value = pkgutil.resolve_name(export)
        except (ImportError, AttributeError):
            found.append(export)
            continue
        module, _, name = export.partition(":")
        if name not in getattr(sys.modules[module], "__all__", [name]):
            found.append(f"{export} in __all__")
        present = [fact.split(" ", 1) for fact in describe(export, value)]
        for fact in promised:
            name, old = fact.split(" ", 1)
            if not any(key == name and still_fits(old, new) for key, new in present):
                found.append(fact)
    return sorted(found)


def record(version: str) -> None:
    """Write the record of the e2d in the current directory. Never replaces one."""
    known = recorded()
    sections = []
    for path in sorted(public_modules(Path())):
        module = import_module(path)
        assert Path(inspect.getfile(module)).is_relative_to(Path.cwd()), module
        facts = {
            fact
            for name in exports(module)
            for fact in describe(name, getattr(module, name))
            if f"{path}:{fact}" not in known
        }
        sections.append("\n".join([path, *sorted(facts)]))
    with (RECORDS / f"{version}.api").open("x") as file:
        file.write("\n\n".join(sections) + "\n")


if __name__ == "__main__":
    record(*sys.argv[1:])
