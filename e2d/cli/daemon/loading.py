"""Reads a configuration for a command, as the daemon would on this machine."""

from __future__ import annotations

import os
import sys
from contextlib import suppress

from e2d.advice import printable
from e2d.cli.daemon.files import service_file
from e2d.cli.terminal import WrongUsage, require_agent_command, warn_of_ignored
from e2d.config import ConfigurationError, Loaded, read_configuration
from e2d.config.needs import EVERYTHING, Needs
from e2d.config.original_flags import OriginalFlags
from e2d.host.facts import host_facts, this_host
from e2d.support.files import open_regular


def load(path: str | None, needs: Needs = EVERYTHING) -> Loaded:
    """
    Read a configuration as the daemon would here. Errors in settings that the command
    does not need are only warnings.

    :raises ConfigurationError: the needed keys have errors.
    """
    loaded = load_quietly(path, needs)
    if loaded.configuration.is_agent:
        require_agent_command(loaded.source)
    warn_of_ignored(loaded.ignored)
    return loaded


def load_quietly(path: str | None, needs: Needs) -> Loaded:
    """
    Read a configuration for a command, without warning of errors in settings that the
    command does not use.

    This is for a file with which no daemon has to start.

    :param needs: the settings that the command uses.
    """
    is_found = path is None or path == service_file()
    return read_configuration(
        path,
        opener=lambda name: open(name, "rb", opener=open_regular if is_found else None),
        standard_input=sys.stdin.buffer,
        host=this_host() if needs.addresses else host_facts("127.0.0.1"),
        original=OriginalFlags(environment=os.environ),
        needs=needs,
    )


def require_directory(path: str, directory: str, needs: Needs = EVERYTHING) -> None:
    """
    Check that a file which the user did not name means here what it does to its daemon.

    :param directory: the daemon's working directory, or a link to it.
    :raises WrongUsage: a needed path is relative, and the command runs elsewhere.
    """
    try:
        keys = list(filter(needs.uses, load_quietly(path, Needs(())).relative_keys))
    except ConfigurationError:
        return  # the command reads the file next, and reports that
    with suppress(OSError):
        if not keys or os.path.samefile(directory, "."):
            return
    where = "the daemon's working directory, and add -c FILE"
    with suppress(OSError):
        where = os.path.realpath(directory, strict=True)
    raise WrongUsage(
        printable(
            f"{path} has relative paths ({', '.join(keys)}), which would lead to other"
            f" files here than for the daemon: run this command in {where}"
        )
    )
