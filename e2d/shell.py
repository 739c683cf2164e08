"""Makes commands for pasting, and reads those that a message has in backquotes."""

import re
import shlex
from collections.abc import Sequence

_QUOTED = r""""'"|(?<!\w)'[^'\n]*'?"""
_MARKED = re.compile(rf"(?<!\w)`((?:{_QUOTED}|[^`\n])*)((?<![ `])`(?!\w))?")
"""It also matches without the closing mark, so that no text is read twice."""

_ASKS_THIS_DAEMON = re.compile(
    r"^`e2d (recover(?= --(gone|keep) )|gossip keys use(?= \w)|etcdctl)"
)


def split(text: str) -> list[str]:
    """Prose and marked commands in turn, with their marks. Prose is first and last."""
    parts, end = [], 0
    for found in _MARKED.finditer(text):
        if found[2]:
            parts += [text[end : found.start()], found[0]]
            end = found.end()
    return [*parts, text[end:]]


def cut(text: str, limit: int) -> str:
    """At most so many characters. A command that does not fit is left out."""
    for found in _MARKED.finditer(text):
        if found[2] and found.start() < limit < found.end():
            return text[: found.start()]
    return text[:limit]


def for_daemon(text: str, *options: str) -> str:
    """Add options that select a daemon to the commands that are to run here."""
    parts = split(text)
    parts[1::2] = [
        _ASKS_THIS_DAEMON.sub(lambda found: command(found[0], *options), each)
        for each in parts[1::2]
    ]
    return "".join(parts)


def with_config(text: str, config: str) -> str:
    """Put the daemon's configuration file in place of CONFIG, if it has such a file."""
    is_file = config.startswith("/")
    return text.replace("-c CONFIG", command("-c", config)) if is_file else text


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


def keep_elsewhere(cluster: str) -> str:
    """As `keep`, but for another node: `for_daemon` leaves it as it is."""
    return command("e2d recover", f"--keep={cluster}")


def etcdctl(fixed: str, value: str) -> str:
    """A command for the voters, with the node's certificate."""
    return command(f"e2d etcdctl {fixed}", value)


def restore(*arguments: str) -> str:
    """The command that restores a backup. The daemon's file is shown for CONFIG."""
    return command("e2d snapshot restore", *arguments, "-c", "CONFIG")
