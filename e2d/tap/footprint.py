"""Keeps libraries out of the daemon that it does not need."""

from __future__ import annotations

import gc
import linecache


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
