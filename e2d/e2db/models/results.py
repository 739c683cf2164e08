"""Lets web frameworks serialize the values that e2db returns."""

from dataclasses import dataclass
from typing import TypeVar

_Class = TypeVar("_Class", bound=type)


def also_dataclass(kind: _Class) -> _Class:
    """Declare an attrs class's fields to FastAPI and others that know dataclasses."""
    dataclass(init=False, repr=False, eq=False, match_args=False)(kind)
    return kind
