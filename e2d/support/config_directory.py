"""Finds the directories that a configuration's relative and default paths refer to."""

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


def issues_into(directory: str, ca_cert: str) -> bool:
    """
    Whether a node's certificates belong in ``directory``, not beside its CA. Blocks.

    They stay where they are, so that a command finds them even if its user may write
    where the daemon may not. The first ones go beside the CA if they can.
    """
    beside = os.path.dirname(ca_cert) or "."
    if any(os.path.lexists(f"{beside}/{kind}.crt") for kind in ("server", "peer")):
        return False
    is_read_only = os.path.exists(ca_cert) and not os.access(beside, os.W_OK)
    return is_read_only or os.path.isdir(directory)
