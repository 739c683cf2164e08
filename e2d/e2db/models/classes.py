"""Inspects the fields and the constructor of a dataclass or an attrs class."""

from __future__ import annotations

import dataclasses
import inspect
import re
import sys
from collections.abc import Container, Iterator, Mapping
from contextlib import contextmanager
from functools import partial
from types import GenericAlias
from typing import Any, TypeVar, get_args, get_origin, get_type_hints

import attrs

from e2d.e2db.errors import InvalidModel
from e2d.e2db.models.markers import as_marker
from e2d.e2db.models.values import Mismatch

if sys.version_info >= (3, 14):
    from annotationlib import Format, get_annotations

    _signature = partial(inspect.signature, annotation_format=Format.STRING)

    def _annotations(owner: type) -> dict[str, Any]:
        """
        The annotations of a class; as text, if one of them cannot be evaluated.

        ``Format.FORWARDREF`` would hide a marker whose name is not defined.
        """
        try:
            return get_annotations(owner)
        except (NameError, AttributeError):
            return get_annotations(owner, format=Format.STRING)

else:
    _annotations = inspect.get_annotations
    _signature = inspect.signature

type Hint = Any
"""A type hint: the object that an annotation evaluates to."""

_GENERATED_CONSTRUCTORS = ("__init__", "__create_fn__.<locals>.__init__")
"""
The qualified names of the constructors that attrs and dataclasses generate.

A constructor of another name only makes rows slower to load.
"""


def origin_of(hint: object) -> Hint:
    """A type without its arguments: ``list`` for ``list[int]``."""
    return get_origin(hint) or hint


def is_record(kind: object) -> bool:
    """Whether something is a dataclass or an attrs class."""
    return isinstance(kind, type) and (
        dataclasses.is_dataclass(kind) or attrs.has(kind)
    )


def parameters_of(kind: type) -> dict[str, str | None]:
    """Map each field of a class to its constructor's parameter; None if it has none."""
    _check_decorated(kind)
    parameters = {}
    for field in attrs.fields(kind) if attrs.has(kind) else dataclasses.fields(kind):
        if as_marker(field.default):
            raise InvalidModel(
                f"{kind.__name__}.{field.name} has a marker as its default:"
                " write it after the type, as in Annotated[str, e2db.Unique]"
            )
        parameters[field.name] = (
            getattr(field, "alias", field.name) if field.init else None
        )
    _check_inherited(kind, parameters)
    try:
        _signature(kind).bind(**dict.fromkeys(filter(None, parameters.values())))
    except TypeError as error:
        raise InvalidModel(
            f"{kind.__name__} can't be made from its fields alone: {error}"
        ) from None
    return parameters


def _check_decorated(kind: type) -> None:
    """
    Refuse a subclass that has annotations other than ``ClassVar``, but no dataclass or
    attrs decorator. They would not become fields.
    """
    for owner in filter(is_record, kind.__mro__):
        if vars(owner).keys() & {"__dataclass_fields__", "__attrs_attrs__"}:
            continue
        for name, hint in _annotations(owner).items():
            if not re.search(r"\bClassVar\b", str(hint)):
                decorator = "attrs.define" if attrs.has(owner) else "dataclass"
                raise InvalidModel(
                    f"{owner.__name__}.{name} is declared in a class without a"
                    f" decorator: put @{decorator} before {owner.__name__}"
                )


def _check_inherited(kind: type, stored: Container[str]) -> None:
    """
    Refuse a class with an inherited field that would not be stored.

    A decorator takes fields only from the bases that have the same decorator.
    """
    owners = {
        name: owner for owner in reversed(kind.__mro__) for name in _annotations(owner)
    }
    for name, owner in owners.items():
        if name not in stored and _is_meant_as_field(owner, name):
            raise InvalidModel(
                f"{owner.__name__}.{name} would not be stored: declare it as a field,"
                f" and give {kind.__name__} and its bases the same decorator"
            )


def _is_meant_as_field(owner: type, name: str) -> bool:
    if "__dataclass_fields__" in vars(owner):
        return any(field.name == name for field in dataclasses.fields(owner))
    try:
        return _has_marker(_evaluate(owner, name))
    except (Mismatch, RecursionError):
        return False


def _has_marker(hint: Hint) -> bool:
    hint = unaliased(hint)
    # Markers come last, and the type before them may be an alias that has no end.
    return bool(as_marker(hint)) or any(map(_has_marker, reversed(get_args(hint))))


def fields_without_default(kind: type) -> set[str]:
    """
    The names of the fields of a dataclass or attrs class that its constructor requires.
    """
    needed = {
        parameter.name
        for parameter in _signature(kind).parameters.values()
        if parameter.default is parameter.empty
    }
    return {
        name for name, parameter in parameters_of(kind).items() if parameter in needed
    }


def changes_arguments(kind: type) -> bool:
    """
    Whether a model class's constructor may store other values in the fields than those
    passed to it.
    """
    code = getattr(inspect.getattr_static(kind, "__init__"), "__code__", None)
    return (
        code is None
        or code.co_qualname not in _GENERATED_CONSTRUCTORS
        or hasattr(kind, "__post_init__")
        or hasattr(kind, "__attrs_post_init__")
        or (attrs.has(kind) and any(field.converter for field in attrs.fields(kind)))
    )


def hint_of(record: Hint, name: str) -> Hint:
    """The type of a field. The class may have arguments, as in ``Box[int]``."""
    for owner in origin_of(record).__mro__:
        if name in _annotations(owner):
            return _substitute(_evaluate(owner, name), _type_arguments(record, owner))
    raise Mismatch("has no type: annotate it")


def _evaluate(owner: type, name: str) -> Hint:
    """
    Evaluate one annotation of a class.

    The others are left alone: those of class variables need not be valid at run time.
    """
    names = {
        kind.__name__: kind for kind in (owner, *getattr(owner, "__type_params__", ()))
    }
    names |= {
        key: value for key, value in vars(owner).items() if isinstance(value, type)
    }
    with _names_are_known():
        return _resolve(_annotations(owner)[name], owner.__module__, names)


def is_alias(hint: Hint) -> bool:
    """Whether a hint was made by the statement ``type``. It may have arguments."""
    # By name, since typing_extensions has a class of its own before Python 3.15.
    return type(origin_of(hint)).__name__ == "TypeAliasType"


def unaliased(hint: Hint) -> Hint:
    """The type that an alias stands for. Any other hint is returned as it is."""
    if not is_alias(hint):
        return hint
    alias = origin_of(hint)
    with _names_are_known():
        names = {variable.__name__: variable for variable in alias.__type_params__}
        value = _resolve(alias.__value__, alias.__module__, names)
    unbound = GenericAlias(tuple, (value,)).__parameters__
    if not names or not (unbound or get_args(hint)):
        return unaliased(value)
    # The parameters come first, so that typing binds them in their declared order.
    template = GenericAlias(tuple, (*alias.__parameters__, value))
    try:
        bound = template[get_args(hint)]
    except TypeError:
        raise Mismatch(
            "has the wrong number of type arguments: give one for each parameter, as"
            f" in {alias.__name__}[{', '.join(names)}]"
        ) from None
    return unaliased(get_args(bound)[-1])


def _resolve(hint: Hint, module: str, names: Mapping[str, Hint]) -> Hint:
    """Evaluate the parts of a hint that are text, in a module and with more names."""
    alone = type("_", (), {"__annotations__": {"_": hint}, "__module__": module})
    return get_type_hints(alone, localns=names, include_extras=True)["_"]


@contextmanager
def _names_are_known() -> Iterator[None]:
    try:
        yield
    except (NameError, AttributeError, TypeError, SyntaxError) as error:
        raise Mismatch(
            f"has an unknown type ({error}):"
            " define or import it at the top level of the module"
        ) from None


def _type_arguments(record: Hint, owner: type) -> dict[Hint, Hint]:
    """
    Map the type variables of ``owner`` to the types that ``record`` gives them.

    :param owner: the record's class, or one of its bases.
    """
    kind = origin_of(record)
    given = dict(
        zip(getattr(kind, "__parameters__", ()), get_args(record), strict=False)
    )
    for base in vars(kind).get("__orig_bases__", kind.__bases__):
        if owner in origin_of(base).__mro__:
            return _type_arguments(_substitute(base, given), owner)
    return given


def _substitute(hint: Hint, given: Mapping[Hint, Hint]) -> Hint:
    if isinstance(hint, TypeVar):
        return given.get(hint, hint)
    variables = getattr(hint, "__parameters__", ()) if get_args(hint) else ()
    return (
        hint[tuple(given.get(variable, variable) for variable in variables)]
        if variables
        else hint
    )
