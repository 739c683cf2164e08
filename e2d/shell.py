"""Makes, finds and completes the commands in messages, for pasting. Pure."""

import re
import shlex
from collections.abc import Sequence

_WORD = r"""(?:'[^']*'|"'"|[^\s';`])+(?<![.,:)])"""
_SWITCH = r"--(?:abort|drill|json-gateway|now|renew|rolling|stop|unsigned)\b"
_ARGUMENT = rf" (?:{_SWITCH}|-[\w-]+ (?!-){_WORD}|(?=[-/'A-Z]|[a-f]*\d){_WORD})"
_GROUP = "certs|config|gossip keys|gossip|keys|member|snapshot"
_COMMAND = re.compile(
    r"\b(e2d etcdctl [^;,`]*(?<!\.)"
    rf"|e2d (?:status|explain|recover|resume|defrag|restart|(?:{_GROUP}) [a-z]+"
    rf"|(?:[a-z]+ )?[a-z]+(?= -))\b(?:{_ARGUMENT})*"
    rf"|(?:mv|rm|chown|fuser|kill)(?:{_ARGUMENT})+)"
)
_ASKS_DAEMON = re.compile(
    r"e2d recover(?= --(gone|keep) (?!\S+\s+on\s))|keys use(?= [\da-f]{8})|e2d etcdctl"
)
"""A command that is followed by "on" is meant for another node."""


def split(text: str) -> list[str]:
    """Prose and commands in turn. The first and the last part are prose."""
    return _COMMAND.split(text)


def for_daemon(text: str, *options: str) -> str:
    """Add options that select a daemon to the commands that are to run here."""
    return _ASKS_DAEMON.sub(lambda found: command(found[0], *options), text)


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


def etcdctl(fixed: str, value: str) -> str:
    """A command for the voters, with the node's certificate."""
    return command(f"e2d etcdctl {fixed}", value)


def restore(*arguments: str) -> str:
    """The command that restores a backup. The daemon's file is shown for CONFIG."""
    return command("e2d snapshot restore", *arguments, "-c", "CONFIG")
