"""Loads the daemon's configuration, or ends the process."""

from __future__ import annotations

import os
import sys
from collections.abc import Mapping

from e2d.config.building import HostFacts
from e2d.config.loading import STANDARD_INPUT, Loaded, read_configuration
from e2d.config.original_flags import OriginalFlags
from e2d.config.problems import ConfigurationError
from e2d.host.facts import this_host
from e2d.support.files import open_regular

EXIT_FAILED = 1
EXIT_CONFIGURATION = 2


class CannotStart(SystemExit, Exception):
    """
    The services cannot start. The message is one line.

    Only for an ``Exception`` does twistd remove its pid file, and end the wait of its
    parent process. Only for a ``SystemExit`` does Python print no traceback.
    """


def exit_with(
    message: str, code: int, kind: type[SystemExit] = SystemExit
) -> SystemExit:
    """Print one line to standard error, and return a ``SystemExit`` to raise."""
    sys.stderr.write(f"e2d: {message}\n")
    sys.stderr.flush()
    ending = kind(message)
    ending.code = code
    return ending


def read_file(path: str | None, flags: Mapping[str, str], host: HostFacts) -> Loaded:
    """
    Read the configuration.

    :raises ConfigurationError: it has errors.
    """
    return read_configuration(
        path,
        opener=lambda name: open(name, "rb", opener=None if path else open_regular),
        standard_input=sys.stdin.buffer,
        host=host,
        original=OriginalFlags(flags=flags, environment=os.environ),
    )


def load(path: str | None, flags: Mapping[str, str]) -> Loaded:
    """
    Read and check the configuration.

    :param path: a file, ``-``, or None for the default places.
    :param flags: flags of Go e2d, by name.
    :raises SystemExit: 2, after a line for each problem on standard error, and their
        number if there are several. 1 if the file may only be late.
    """
    try:
        return read_file(path, flags, this_host(waited=0))
    except ConfigurationError as error:
        message = str(error)
        if len(error.problems) > 1:
            for problem in error.problems:
                sys.stderr.write(f"{problem}\n")
            message = f"{len(error.problems)} errors in the configuration"
        code = EXIT_FAILED if _may_be_late(path) else EXIT_CONFIGURATION
        raise exit_with(message, code) from None


def _may_be_late(path: str | None) -> bool:
    """Whether systemd should try again, since a mount may still bring the file."""
    if path is None or path == STANDARD_INPUT or "NOTIFY_SOCKET" not in os.environ:
        return False
    return not os.path.exists(path)
