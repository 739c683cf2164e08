"""
Imports all modules that a daemon may need, within the first second of its run.

pip and dpkg replace the files of a running daemon. A module that it imported after that
would be of another version, or missing. Commands share many modules with the daemon,
and import them late to start quickly. So they are listed here, and a test finds those
that are not.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator
from contextlib import suppress
from importlib import import_module
from itertools import chain

from attrs import define, field

from twisted.application.service import Service
from twisted.internet.interfaces import IDelayedCall, IReactorTime
from twisted.logger import Logger

from e2d.cluster.situation import Situation
from e2d.config.configuration import Configuration
from e2d.discovery.providers import BUILT_IN
from e2d.interfaces import ILoop
from e2d.model import Absent
from e2d.snapshots.plugins import is_own_azure
from e2d.status.report import PlanReport
from e2d.support.deadlines import cancel_timer
from e2d.support.machine.heap import clean_up_after_imports
from e2d.support.own_files import own_files

ETCD_START_SECONDS = 1.0
"""How long the imports wait for etcd's start, which they would delay by 0.3 s."""

_ALWAYS = (
    "e2d.api.metrics",
    "e2d.api.page.serving",
    "cryptography.hazmat.backends.openssl",  # which cryptography 43 imports late
    "e2d.discovery.host",
    "e2d.etcd.client.changes",
    "e2d.etcd.client.http2",
    "e2d.etcd.client.scrape",
    "e2d.etcd.process.launch_file",
    "e2d.etcd.scratch.tools",
    "e2d.hooks.url",  # a reload may add the first hook
    "e2d.rpc.channel",
    "e2d.snapshots.stores.azure.settings",  # a reload checks any store's URL
)
_NODE = (
    "e2d.snapshots.restoring.restorer",  # also without a store, for ``e2d recover``
    "e2d.tap.tree",
)
_TLS = ("e2d.etcd.client.certificates",)
_NODE_WITH_TLS = (
    "e2d.etcd.certs.building",
    "e2d.etcd.certs.gateway_user",
    "e2d.etcd.certs.peer_port",
    "e2d.etcd.certs.renewer",
)
_GOSSIP = ("e2d.etcd.data.stage_check", "e2d.gossip.building", "e2d.pki.derived_keys")
_BACKUPS = (
    "e2d.snapshots.restoring.drill.trial",
    "e2d.snapshots.restoring.from_store",
    "e2d.snapshots.writing.changes.service",
    "e2d.tap.backups.building",
    "e2d.tap.backups.tools",
)


@define(eq=False, repr=False, kw_only=True)
class Imports(Service):
    """Imports the remaining modules once etcd's process runs, or after a second."""

    _log = Logger()
    _clock: IReactorTime
    _configuration: Configuration
    _loop: ILoop
    _timer: IDelayedCall | None = field(default=None, init=False)

    def startService(self) -> None:
        """Import the adaptors at once: before etcd starts, the store has only 3 s."""
        super().startService()
        own_files()
        for name in _adaptors(self._configuration):
            with suppress(Exception):  # its first use reports that
                import_module(name)
        delay = 0.0 if self._configuration.is_agent else ETCD_START_SECONDS
        self._timer = self._clock.callLater(delay, self._import_rest)
        self._loop.follow(self._observe)

    def stopService(self) -> None:
        """Stop waiting for etcd."""
        super().stopService()
        cancel_timer(self._timer)

    def _observe(self, situation: Situation, _plan: PlanReport) -> None:
        has_etcd = not isinstance(situation.observation.child, Absent)
        if has_etcd and self._timer is not None and self._timer.active():
            self._timer.reset(0)

    def _import_rest(self) -> None:
        for name in _needed(self._configuration):
            with self._log.failuresHandled(
                "Cannot load {name}; reinstall e2d", name=name
            ):
                import_module(name)
        clean_up_after_imports()


def check_installation(configuration: Configuration) -> None:
    """Import all modules for a configuration, and raise if any of them fails."""
    for name in (*_needed(configuration), *_adaptors(configuration)):
        import_module(name)


def can_import(configuration: Configuration) -> bool:
    """Whether the modules for a configuration are loaded, or can still be loaded."""
    # One by one: listing the adaptors imports a module that backups need.
    names = chain(_needed(configuration), _adaptors(configuration))
    is_loaded = all(name in sys.modules for name in names)
    return is_loaded or _installation() == _FIRST_INSTALLATION


def _installation() -> tuple[int, int] | None:
    """The inode and ctime of this file, which each upgrade changes."""
    with suppress(OSError):
        stat = os.stat(__file__)
        return stat.st_ino, stat.st_ctime_ns
    return None


_FIRST_INSTALLATION = _installation()


def _needed(configuration: Configuration) -> Iterator[str]:
    yield from _ALWAYS
    yield from ("e2d.tap.agent",) if configuration.is_agent else _NODE
    if configuration.tls:
        yield from _TLS if configuration.is_agent else _TLS + _NODE_WITH_TLS
    if configuration.gossip_ring.enabled:
        yield from _GOSSIP
    if configuration.discovery.is_asked:
        yield "e2d.discovery.building"
    if configuration.snapshot.file is not None:
        yield from _BACKUPS
    if configuration.snapshot.copy.file is not None:
        yield "e2d.snapshots.copying"


def _adaptors(configuration: Configuration) -> Iterator[str]:
    """The modules for outside services. etcd starts even if their libraries fail."""
    if provider := BUILT_IN.get(configuration.discovery.type or ""):
        yield provider.partition(":")[0]
    snapshot = configuration.snapshot
    for url in filter(None, (snapshot.file, snapshot.copy.file)):
        from e2d.snapshots.opening import is_s3

        if url.startswith("az://") and is_own_azure(url):
            yield "e2d.snapshots.stores.azure.store"
        elif is_s3(url):
            yield "e2d.snapshots.stores.s3.store"
