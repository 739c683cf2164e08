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
import sys
from contextlib import suppress
from importlib import import_module
from threading import get_ident

from attrs import define, field

from e2d.config.configuration import Configuration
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


def may_use_tls(configuration: Configuration) -> bool:
    """Whether the daemon may load OpenSSL, or a plugin may need Twisted's HTTPS."""
    has_store = configuration.snapshot.file is not None
    return configuration.tls or has_store or configuration.discovery.is_asked


def install_small_reactor() -> None:
    """Install the reactor without OpenSSL, and so without ``connectSSL``."""
    import_without("twisted.internet.reactor", optional="OpenSSL")


@define(eq=False, repr=False)
class _Hider:
    """A finder for ``sys.meta_path`` that hides a module from its creator's thread."""

    _name: str
    _thread: int = field(factory=get_ident, init=False)

    def find_spec(self, name: str, _path: object, _target: object = None, /) -> None:
        """Fail for the hidden module, and leave the rest to the other finders."""
        if name == self._name and get_ident() == self._thread:
            raise ModuleNotFoundError(f"No module named {name!r}", name=name)


def import_without(name: str, *, optional: str) -> None:
    """
    Import the module ``name`` as if its optional dependency ``optional`` were not
    installed.

    Other threads can import the dependency meanwhile, and any code afterwards. If the
    module cannot be imported without it, the module is imported normally.
    """
    hider = _Hider(optional)
    sys.meta_path = [hider, *sys.meta_path]  # a new list: a thread may be in the old
    try:
        with suppress(ImportError):
            import_module(name)
    finally:
        sys.meta_path = [finder for finder in sys.meta_path if finder is not hider]
    import_module(name)


def clean_up_after_start() -> None:
    """
    Free the memory left over from imports, so that later imports can reuse it. Then
    enable the garbage collector, which ``e2d run`` disables during startup.
    """
    # attrs puts the source of each method that it generates there, 1.5 MB in all.
    linecache.clearcache()
    # One pass. By itself, the collector would examine all once for each generation.
    gc.collect()
    gc.enable()
