"""Makes all commands that e2d prints with a value, so that they can be pasted. Pure."""

import re
import shlex
from collections.abc import Sequence

_WORD = r"""(?:'[^']*'|"'"|[^\s';])+"""
WHOLE_COMMAND = re.compile(
    rf"e2d etcdctl [^;,]*|"
    rf"\b(?:e2d(?: [a-z]+){{1,3}}|mv|rm|chown|fuser|kill)(?: -[\w-]+ (?!-){_WORD}"
    rf"| (?=[-/']|[a-f]*\d){_WORD})+"
)
"""Finds them in a message. They are not wrapped, because each half would run."""


def command(fixed: str, *values: str, adding: Sequence[str] = ()) -> str:
    """Fixed words, then quoted values. Options are added before a ``--``, or last."""
    end = values.index("--") if "--" in values else len(values)
    return f"{fixed} {shlex.join([*values[:end], *adding, *values[end:]])}".strip()


def with_gone(fixed: str, names: Sequence[str]) -> str:
    """A command with ``--gone`` for these voters, if there are any."""
    return command(fixed, "--gone", ",".join(names)) if names else fixed


def keep(cluster_or_node: str) -> str:
    """The command that chooses between two clusters."""
    return command("e2d recover --keep", cluster_or_node)


def etcdctl(fixed: str, value: str) -> str:
    """A command for the voters, with the node's certificate."""
    return command(f"e2d etcdctl {fixed}", value)


def restore(*arguments: str) -> str:
    """The command that restores a backup. The daemon's file is shown for CONFIG."""
    return command("e2d snapshot restore", *arguments, "-c", "CONFIG")
