"""Lets web frameworks serialize the values that e2db returns."""

from dataclasses import dataclass


def also_dataclass[Class: type](kind: Class) -> Class:
    """Declare an attrs class's fields to FastAPI and others that know dataclasses."""
    dataclass(init=False, repr=False, eq=False, match_args=False)(kind)
    return kind
