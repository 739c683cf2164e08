"""Pastes a printed command into real shells, and tells what the program receives."""

from __future__ import annotations

import os
import subprocess
import tempfile
from typing import Any

import click

from e2d.cli.program import program

ODD_NAMES = ("$(id)", "`id`", "-n", "it's", 'a"b', "a;b", "*", "~", "#a", "a\\b", "é")
"""``overrideName`` allows them all."""

ODD_PATH = "/srv/it's  $HOME; (a, b). c"


def arguments(line: str) -> list[str]:
    """The words that ``sh`` and ``bash`` make of a command; the program is not run."""
    with tempfile.TemporaryDirectory() as directory:
        os.mkdir(os.path.join(directory, "found-by-a-pattern"))
        (printed,) = {
            subprocess.check_output(
                [shell, "-c", f"printf '%s\\0' {line}"], cwd=directory
            )
            for shell in ("sh", "bash")
        }
    return os.fsdecode(printed).split("\0")[:-1]


def parameters(line: str) -> dict[str, Any]:
    """What e2d's own parser makes of those words."""
    return parsed(arguments(line))


def parsed(argv: list[str]) -> dict[str, Any]:
    """What e2d's own parser makes of a command that is split already."""
    found, words = subcommand(argv)
    assert not isinstance(found, click.Group), argv
    return dict(found.make_context("e2d", words).params)


def subcommand(argv: list[str]) -> tuple[Any, list[str]]:
    """The command of e2d that the first words name, and the other words."""
    name, *words = argv
    assert name == "e2d", argv
    found: Any = program
    while words and isinstance(found, click.Group):
        found = found.get_command(click.Context(found), words.pop(0))
        assert found is not None, argv
    return found, words
