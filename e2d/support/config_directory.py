"""Finds the directory that relative paths in a portable configuration refer to."""

import os
import re

from e2d.config.portable import SERVICE_DIRECTORY


def directory_of(path: str) -> str | None:
    """
    The canonical path of the directory that holds a configuration file. Blocks.

    :return: None if the path is a stream, such as a pipe.
    """
    directory = os.path.realpath(os.path.dirname(path))
    if not os.path.isfile(path) or re.fullmatch(r"/dev|/proc/\d+/fd", directory):
        return None
    if directory == os.path.realpath(SERVICE_DIRECTORY):
        return SERVICE_DIRECTORY
    return directory
