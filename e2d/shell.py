"""Deprecated. Kept for programs that import it; e2d itself uses `e2d.advice`."""

import warnings
from collections.abc import Sequence

from e2d.advice import HERE, Command, older, parts_of, quoted
from e2d.advice.recovery import gone_option, restore_command

warnings.warn("e2d.shell is deprecated: use shlex", DeprecationWarning, stacklevel=2)


def split(text: str) -> list[str]:
    """
    Split a message into alternating prose and commands, which keep their backquotes.
    The first and the last part are prose.
    """
    return older.split(text)


def cut(text: str, limit: int) -> str:
    """
    Shorten a message to ``limit`` characters, leaving out a command that would be cut.
    """
    start = 0
    for number, part in enumerate(split(text)):
        if number % 2 and start < limit < start + len(part):
            return text[:start]
        start += len(part)
    return text[:limit]


def for_daemon(text: str, *options: str) -> str:
    """
    Add options such as ``--socket`` to the commands that a message recommends for this
    node.
    """
    result = ""
    for part in parts_of(older.read(text)):
        if isinstance(part, Command) and part.where is HERE and not part.selector:
            result += str(part.with_options(*options))
        else:
            result += str(part)
    return result


def with_config(text: str, config: str) -> str:
    """
    Replace the placeholder ``CONFIG`` in a message's commands with the daemon's
    configuration file, if there is one.
    """
    is_file = config.startswith("/")
    return text.replace("-c CONFIG", quoted("-c", config)) if is_file else text


def command(fixed: str, *values: str, adding: Sequence[str] = ()) -> str:
    """
    Build a shell command from fixed words and values, which are quoted.

    :param adding: options, which go before a ``--``, or last.
    """
    rest = Command("", *values).with_options(*adding).line
    return f"{fixed} {rest}".strip()


def with_gone(fixed: str, names: Sequence[str]) -> str:
    """Append ``--gone`` with the named voters, if any, to the command ``fixed``."""
    return command(fixed, *gone_option(names))


def keep(cluster_or_node: str) -> str:
    """The ``e2d recover --keep`` command, which chooses between two clusters."""
    return command("e2d recover --keep", cluster_or_node)


def keep_elsewhere(cluster: str) -> str:
    """
    The ``e2d recover --keep`` command to run on another node. `for_daemon` does not add
    this node's options to it.
    """
    return command("e2d recover", f"--keep={cluster}")


def etcdctl(fixed: str, value: str) -> str:
    """
    Build an ``e2d etcdctl`` command line, which reaches the voters with the node's
    certificate.

    :param fixed: the first arguments, which are used as they are.
    :param value: the last argument, which is quoted for the shell.
    """
    return command(f"e2d etcdctl {fixed}", value)


def restore(*arguments: str) -> str:
    """
    The ``e2d snapshot restore`` command line, with the placeholder ``CONFIG`` for the
    configuration file.
    """
    return restore_command(*arguments).line
