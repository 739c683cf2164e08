"""
Lets a daemon go on with its old code after pip or dpkg has replaced the files.

Many modules are imported at their first use, such as a restore. Loading them ahead
would cost memory for good, so their compressed source is kept instead. Libraries that
are compiled, or too large for that, are loaded soon after the start.
"""

from __future__ import annotations

import os
import sys
import zlib
from collections.abc import Mapping
from contextlib import suppress
from importlib import import_module
from importlib.machinery import ModuleSpec, SourceFileLoader
from importlib.util import find_spec, spec_from_loader
from typing import Any

from attrs import define, field

from twisted.application.service import Service
from twisted.internet.interfaces import IDelayedCall, IReactorTime
from twisted.logger import Logger

from e2d.support.own_files import own_files

LOADED = (
    "e2d.discovery.host",
    "e2d.rpc.channel",
    "e2d.etcd.client.scrape",
    "twisted.web.template",
)
"""With gRPC, OpenSSL and cryptography's compiled part. Most nodes have them by then."""

KEPT = (
    "cryptography",
    "h2",
    "hpack",
    "hyperframe",
    "multipart",
    "prometheus_client",
    "treq",
)
"""Libraries of which some Python modules may be needed much later."""

NOT_KEPT = ("e2d.cli", "e2d.e2db", "e2d.undo")
"""No daemon imports them once it runs."""

LIBRARIES_AFTER_SECONDS = 5.0
"""etcd usually serves by then."""


class _KeptSource(SourceFileLoader):
    """Loads a module as its file was when this loader was made."""

    def __init__(self, name: str, path: str) -> None:
        super().__init__(name, path)
        self._packed = zlib.compress(super().get_data(path), level=0)

    def compress(self) -> None:
        """Shrink it to a third. For all modules, that would delay the start."""
        self._packed = zlib.compress(self.get_data(self.path), level=1)

    def get_data(self, path: str) -> bytes:
        """The kept source, or the file with the bytecode."""
        if path == self.path:
            return zlib.decompress(self._packed)
        return super().get_data(path)

    def path_stats(self, path: str) -> Mapping[str, Any]:
        """After an ``OSError``, Python neither reads nor writes bytecode."""
        stats = super().path_stats(path)
        if super().get_data(path) != self.get_data(path):
            raise OSError("the file was replaced")
        return stats


@define(eq=False, repr=False)
class KeptCode(Service):
    """Serves the imports of kept modules."""

    _log = Logger()
    _clock: IReactorTime
    _loaders: dict[str, _KeptSource] = field(factory=dict, init=False)
    _timer: IDelayedCall | None = field(default=None, init=False)

    def startService(self) -> None:
        """Keep e2d's files now, and the libraries soon."""
        super().startService()
        sys.meta_path.insert(0, self)
        self._timer = self._clock.callLater(LIBRARIES_AFTER_SECONDS, self._keep_others)
        own_files()
        self.keep("e2d")

    def stopService(self) -> None:
        """Imports are still served, since other services stop later."""
        super().stopService()
        if self._timer is not None and self._timer.active():
            self._timer.cancel()

    def find_spec(self, name: str, *_: object) -> ModuleSpec | None:
        """Called by Python for each import."""
        loader = self._loaders.get(name)
        return None if loader is None else spec_from_loader(name, loader)

    def keep(self, name: str) -> None:
        """Keep all that is not loaded yet of a package or module, if it exists."""
        if (spec := find_spec(name)) and spec.origin:
            self._keep(name, spec.origin.removesuffix("/__init__.py"))

    def _keep(self, name: str, path: str) -> None:
        with suppress(OSError):  # such as a file of another kind
            if path.endswith(".py"):
                if name not in sys.modules:
                    self._loaders[name] = _KeptSource(name, path)
            elif name not in NOT_KEPT and not path.endswith("__pycache__"):
                for entry in os.listdir(path):
                    inner = f"{name}.{entry}".removesuffix(".py")
                    self._keep(inner.removesuffix(".__init__"), f"{path}/{entry}")

    def _keep_others(self) -> None:
        for name in LOADED:
            import_module(name)
        for name in KEPT:
            self.keep(name)
        for loader in self._loaders.values():
            loader.compress()
        self._log.debug("Kept the code that an upgrade may replace")
