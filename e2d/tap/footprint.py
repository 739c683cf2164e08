"""Keeps libraries out of the daemon that it does not need."""

from __future__ import annotations

import gc
import linecache
import sys
from contextlib import suppress
from importlib import import_module
from threading import get_ident

from attrs import define, field

from e2d.config.configuration import Configuration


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
