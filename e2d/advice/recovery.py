"""Builds the restore commands that many messages recommend."""

from __future__ import annotations

from collections.abc import Sequence

from e2d.advice import Command
from e2d.advice.target import UNKNOWN_CONFIG


def gone_option(voters: Sequence[str]) -> tuple[str, ...]:
    """
    The ``--gone`` arguments that declare these voters permanently lost; empty if there
    are none.
    """
    return ("--gone", ",".join(voters)) if voters else ()


def restore_command(*arguments: str) -> Command:
    """The command that restores a backup."""
    return Command("e2d snapshot restore", *arguments, selector=UNKNOWN_CONFIG)


KEEP_LATER_WRITES = (
    "(if the preview names a --revision, add it to keep the later writes)"
)
"""Follows advice to name a snapshot, which is restored without the change log."""
