"""
Lets a daemon go on with its old code after pip or dpkg has replaced the files.

Many modules are imported at their first use, such as a restore. Loading them ahead
would cost memory for good, so their compressed source is kept instead. The file of a
compiled module is held open. Libraries that every node needs are loaded soon after the
start.
"""

from __future__ import annotations

import os
import sys
import zlib
from collections.abc import Mapping
from contextlib import suppress
from importlib import import_module
from importlib.machinery import (
    EXTENSION_SUFFIXES,
    ExtensionFileLoader,
    ModuleSpec,
    SourceFileLoader,
)
from importlib.util import find_spec, spec_from_loader
from inspect import getmodulename
from typing import Any

from attrs import define, field

from twisted.application.service import Service
from twisted.internet.interfaces import IDelayedCall, IReactorTime
from twisted.logger import Logger

from e2d.support.deadlines import cancel_timer
from e2d.support.own_files import own_files

PRELOADED_MODULES = (
    "e2d.discovery.host",
    "e2d.rpc.channel",
    "e2d.etcd.client.scrape",
    "twisted.web.template",
)
"""
The modules that are imported soon after startup, before an upgrade can replace them.

They bring in gRPC and Twisted's HTTP client. Most nodes have loaded them by then.
"""

KEPT_LIBRARIES = (
    "cryptography",
    "hpack",
    "multipart",
    "prometheus_client",
    "treq",
)
"""
The libraries whose source the daemon keeps in memory, so that it can still import the
old code after a package upgrade has replaced the files.
"""

TLS_LIBRARIES = (
    "OpenSSL",
    "_cffi_backend",
    "service_identity",
    "twisted.internet",
    "twisted.protocols",
)
"""Also kept while Twisted's TLS is not loaded: a reload may add a hook with a URL."""

SKIPPED_PACKAGES = ("e2d.cli", "e2d.e2db", "e2d.undo")
"""
The packages whose source is not kept in memory, as no running daemon imports them.
"""

LIBRARIES_AFTER_SECONDS = 5.0
"""
The seconds after startup at which libraries are read into memory, in case of an
upgrade.

etcd usually serves by then.
"""

_SUFFIXES = (".py", *EXTENSION_SUFFIXES)
_SKIPPED_FOLDERS = ("/__pycache__", "/test")


class _KeptSource(SourceFileLoader):
    """Loads a module as its file was when this loader was made."""

    def __init__(self, name: str, path: str) -> None:
        super().__init__(name, path)
        self._packed = zlib.compress(super().get_data(path), level=0)

    def compress(self) -> None:
        """
        Compress the module's source in memory to about a third.

        This is a separate step, since doing it for all modules would delay the start.
        """
        self._packed = zlib.compress(self.get_data(self.path), level=1)

    def get_data(self, path: str) -> bytes:
        """Return the module's source from memory, or any other file from disk."""
        if path == self.path:
            return zlib.decompress(self._packed)
        return super().get_data(path)

    def path_stats(self, path: str) -> Mapping[str, Any]:
        """
        Return the source file's metadata, or raise ``OSError`` if it was replaced.

        After that error, Python neither reads nor writes bytecode.
        """
        stats = super().path_stats(path)
        if super().get_data(path) != self.get_data(path):
            raise OSError("the file was replaced")
        return stats


class _KeptExtension:
    """Holds a compiled module's file open, so that it outlasts its name."""

    def __init__(self, name: str, path: str) -> None:
        self._name = name
        self._path = path
        self._held = f"/proc/self/fd/{os.open(path, os.O_RDONLY)}"

    def loader(self) -> ExtensionFileLoader:
        """Prefer the file's own path, by which it finds the libraries beside it."""
        with suppress(OSError):
            if os.path.samefile(self._path, self._held):
                return ExtensionFileLoader(self._name, self._path)
        return ExtensionFileLoader(self._name, self._held)


@define(eq=False, repr=False)
class KeptCode(Service):
    """
    Serves imports from source kept in memory, so that an upgrade cannot mix versions.
    """

    _log = Logger()
    _clock: IReactorTime
    _loaders: dict[str, _KeptSource | _KeptExtension] = field(factory=dict, init=False)
    _timer: IDelayedCall | None = field(default=None, init=False)

    def startService(self) -> None:
        """
        Read e2d's source code into memory now, and that of its libraries soon. Later
        imports use that code, even if an upgrade has replaced the files.
        """
        super().startService()
        for earlier in [kept for kept in sys.meta_path if isinstance(kept, KeptCode)]:
            self._loaders |= earlier._loaders  # noqa: SLF001 - of the same class
            sys.meta_path.remove(earlier)
        sys.meta_path.insert(0, self)
        self._timer = self._clock.callLater(LIBRARIES_AFTER_SECONDS, self._keep_others)
        own_files()
        self.keep("e2d")

    def stopService(self) -> None:
        """
        Cancel the timer that would read the source code of e2d's libraries into memory.

        Source code that is already in memory is still used for imports, since other
        services stop later.
        """
        super().stopService()
        cancel_timer(self._timer)

    def find_spec(self, name: str, *_: object) -> ModuleSpec | None:
        """Return the import spec of a module that is kept, or None."""
        kept = self._loaders.get(name)
        loader = kept.loader() if isinstance(kept, _KeptExtension) else kept
        return None if loader is None else spec_from_loader(name, loader)

    def keep(self, name: str) -> None:
        """
        Read the source of a package's unimported modules into memory, if it exists.
        """
        if (spec := find_spec(name)) and spec.origin:
            self._keep(name, spec.origin.removesuffix("/__init__.py"))

    def _keep(self, name: str, path: str) -> None:
        with suppress(OSError):  # such as a file of another kind
            if path.endswith(_SUFFIXES):
                kind = _KeptSource if path.endswith(".py") else _KeptExtension
                if name not in sys.modules and name not in self._loaders:
                    self._loaders[name] = kind(name, path)
            elif name not in SKIPPED_PACKAGES and not path.endswith(_SKIPPED_FOLDERS):
                for entry in os.listdir(path):
                    inner = f"{name}.{getmodulename(entry) or entry}"
                    self._keep(inner.removesuffix(".__init__"), f"{path}/{entry}")

    def _keep_others(self) -> None:
        for name in PRELOADED_MODULES:
            import_module(name)
        has_tls = "twisted.internet.ssl" in sys.modules
        for name in KEPT_LIBRARIES + (() if has_tls else TLS_LIBRARIES):
            self.keep(name)
        for loader in self._loaders.values():
            if isinstance(loader, _KeptSource):
                loader.compress()
        self._log.debug("Kept the code that an upgrade may replace")
