"""Real descriptors of processes, also with a Python that was built without them."""

from __future__ import annotations

import ctypes
import os
from unittest.mock import patch

from twisted.trial.unittest import SynchronousTestCase

_SYS_PIDFD_OPEN = 434
"""The same on amd64 and arm64: see Linux's include/uapi/asm-generic/unistd.h."""


def _pidfd_open(pid: int) -> int:
    descriptor = ctypes.CDLL(None, use_errno=True).syscall(_SYS_PIDFD_OPEN, pid, 0)
    if descriptor < 0:
        raise OSError(ctypes.get_errno(), "pidfd_open")
    return descriptor


def provide_pidfd_open(test: SynchronousTestCase) -> None:
    """Give this test ``os.pidfd_open``, which conda-forge's Python lacks."""
    if not hasattr(os, "pidfd_open"):
        added = patch.object(os, "pidfd_open", _pidfd_open, create=True)
        added.start()
        test.addCleanup(added.stop)
