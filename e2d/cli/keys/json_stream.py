"""Prints JSON documents that may list millions of keys."""

from __future__ import annotations

import json
import sys
from collections.abc import Iterator

import click


def stream_json(document: object) -> None:
    """
    Print a line of JSON, in which an iterator is a list whose items are not held.

    A function is called for its value once all that precedes it is printed.
    """
    _write(document)
    click.echo()


def _write(value: object) -> None:
    write = sys.stdout.write
    if isinstance(value, dict):
        write("{")
        for place, (name, item) in enumerate(value.items()):
            write(f"{', ' if place else ''}{json.dumps(name)}: ")
            _write(item)
        write("}")
    elif isinstance(value, list | Iterator):
        write("[")
        for place, item in enumerate(value):
            write(", " if place else "")
            if isinstance(value, list):
                _write(item)
            else:
                write(json.dumps(item))
        write("]")
    else:
        write(json.dumps(value() if callable(value) else value))
