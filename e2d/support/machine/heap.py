"""
Keeps the daemon's memory small.

Note [One arena]
----------------
The GNU C library gives each thread an arena of its own, up to eight for each core, and
memory that is freed in one is of no use to another. An arena keeps about 3 MB once its
thread has handled a snapshot. The pools hand that work to any of their threads, so the
daemon would grow for hours. Its threads mostly take turns at the interpreter's lock, so
they lose nothing by sharing one arena.
"""

from __future__ import annotations

import ctypes
import gc
import linecache
import os

from attrs import define

from e2d.support.services import PeriodicService

TRIM_SECONDS = 15.0
"""The seconds between two returns of freed memory to the system."""

_C_LIBRARY = ctypes.CDLL(None)

_M_ARENA_MAX = -8
"""
The ``mallopt`` parameter that limits the number of arenas, from ``<malloc.h>``.

See ``man 3 mallopt``.
"""


def share_one_arena() -> None:
    """
    Make all threads share one malloc arena, to save memory.

    Call it before any thread starts. ``MALLOC_ARENA_MAX`` takes precedence.
    """
    mallopt = getattr(_C_LIBRARY, "mallopt", None)  # not every C library has it
    if mallopt is not None and "MALLOC_ARENA_MAX" not in os.environ:
        mallopt(_M_ARENA_MAX, 1)


@define(eq=False, repr=False, kw_only=True)
class HeapTrimmer(PeriodicService):
    """
    Returns freed memory to the system, such as the buffers of a snapshot.

    By itself, the GNU C library only shortens the heap's end: ``man 3 malloc_trim``.
    """

    async def _turn(self) -> float:
        if hasattr(_C_LIBRARY, "malloc_trim"):
            _C_LIBRARY.malloc_trim(ctypes.c_size_t(0))
        return TRIM_SECONDS


def clean_up_after_imports() -> None:
    """Free the memory that imports have left over."""
    # attrs puts the source of each method that it generates there, 1.5 MB in all.
    linecache.clearcache()
    gc.collect()
