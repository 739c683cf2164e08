"""Where e2d's own programs are, and why one that is installed cannot be run."""

from __future__ import annotations

import os
import shutil
from contextlib import suppress

from e2d.advice.failure import Cause, Failure

BUNDLED_ETCD = "libexec/e2d/etcd/{}/etcd"
"""The etcd of a minor version, below the self-contained package's ``sys.prefix``."""

_NOEXEC = getattr(os, "ST_NOEXEC", 0)
"""The flag of statvfs(3). Only Linux has it, and commands also run elsewhere."""


def execution_failure(name: str, search_path: str | None = None) -> Failure | None:
    """
    Why a program cannot be executed; None if it can, or does not exist. Blocks.

    ``shutil.which`` takes such a program for missing.

    :param name: a path, or a name that is searched in ``search_path``, or else on PATH.
    """
    path = shutil.which(name, os.F_OK, search_path)
    if path is None or os.access(path, os.X_OK):
        return None
    cause = Cause.NOT_EXECUTABLE
    with suppress(OSError):
        if os.statvfs(path).f_flag & _NOEXEC:
            cause = Cause.NOEXEC_MOUNT
    return Failure(action="run", target=path, cause=cause)
