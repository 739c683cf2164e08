"""Finds the configuration file that a command reads without ``-c``."""

from __future__ import annotations

import os
import re
from collections.abc import Callable
from contextlib import suppress

from e2d.config.document import MAXIMUM_BYTES
from e2d.config.loading import DEFAULT_FILE
from e2d.config.original_flags import CREDENTIALS, OriginalFlags
from e2d.support.files import open_regular

ETC = "/etc"
"""
The directory under which the packaged service looks for its configuration; see
packaging/libexec/start.
"""


def default_file(running: Callable[[], str | None]) -> str | None:
    """
    The file that a command reads without ``-c``: that in the working directory, else
    the packaged service's, else that of the daemon or agent that is running.

    :param running: finds the last of these.
    """
    if _has_own_settings():
        return local_file()
    return service_file() or running()


def local_file() -> str | None:
    """The absolute path of the configuration file in the working directory, if any."""
    return os.path.abspath(DEFAULT_FILE) if os.path.lexists(DEFAULT_FILE) else None


def service_file() -> str | None:
    """The packaged service's file, unless there are settings that come before it."""
    if _has_own_settings():
        return None
    return next(filter(os.path.exists, _service_files()), None)


def _has_own_settings() -> bool:
    """Whether ``e2d run`` has settings in the working directory or the environment."""
    variables = OriginalFlags(environment=os.environ).texts.keys() - CREDENTIALS
    return bool(variables or local_file())


def packaged_file() -> str:
    """The file that the package installs, whether or not it has been edited."""
    return f"{ETC}/e2d/e2d.yaml"


def _service_files() -> list[str]:
    """The configuration files that the packaged service tries, in order."""
    older = [f"{ETC}/e2d/config.yaml", f"{ETC}/e2d.yaml"]
    with suppress(OSError), open(packaged_file(), "rb", opener=open_regular) as file:
        if re.search(rb"(?m)^requiredClusterSize: CHOOSE", file.read(MAXIMUM_BYTES)):
            return older
    return [packaged_file(), *older]
