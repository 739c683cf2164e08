"""Finds the directory at which the paths of a portable configuration start."""

import os

from e2d.config.portable import SERVICE_DIRECTORY


def directory_of(path: str) -> str | None:
    """The absolute directory of a file; None for a pipe. Blocks."""
    if not os.path.isfile(path):
        return None
    directory = os.path.dirname(os.path.abspath(path))
    # Commands must find the service's data by every name of its directory.
    if os.path.realpath(directory) == os.path.realpath(SERVICE_DIRECTORY):
        return SERVICE_DIRECTORY
    return directory
