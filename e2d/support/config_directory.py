"""Finds the directory at which the paths of a portable configuration start."""

import os
import re

from e2d.config.portable import SERVICE_DIRECTORY


def directory_of(path: str) -> str | None:
    """The same for every name of that directory; None for a stream. Blocks."""
    directory = os.path.realpath(os.path.dirname(path))
    if not os.path.isfile(path) or re.fullmatch(r"/dev|/proc/\d+/fd", directory):
        return None
    if directory == os.path.realpath(SERVICE_DIRECTORY):
        return SERVICE_DIRECTORY
    return directory
