"""
Imports all modules that a daemon may need, before it starts.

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

from e2d.config.configuration import Configuration
from e2d.discovery.providers import BUILT_IN
from e2d.snapshots.opening import is_s3
from e2d.snapshots.plugins import is_own_azure
from e2d.support.machine.heap import clean_up_after_imports
from e2d.support.own_files import own_files

_ALWAYS = (
    "cryptography.hazmat.backends.openssl",  # which cryptography 43 imports late
    "e2d.discovery.host",
    "e2d.etcd.client.scrape",
    "e2d.etcd.process.launch_file",
    "e2d.etcd.scratch.tools",
    "e2d.rpc.channel",
)
_NODE = (
    "e2d.snapshots.restoring.restorer",  # also without a store, for ``e2d recover``
    "e2d.tap.tree",
)
_TLS = ("e2d.etcd.client.certificates", "e2d.etcd.client.endpoints")
_NODE_WITH_TLS = (
    "e2d.etcd.certs.building",
    "e2d.etcd.certs.gateway_user",
    "e2d.etcd.certs.peer_port",
    "e2d.etcd.certs.renewer",
)
_GOSSIP = ("e2d.etcd.data.stage_check", "e2d.gossip.building", "e2d.pki.derived_keys")
_BACKUPS = (
    "e2d.etcd.client.changes",
    "e2d.etcd.client.http2",
    "e2d.snapshots.restoring.drill.trial",
    "e2d.snapshots.restoring.from_store",
    "e2d.snapshots.writing.changes.service",
    "e2d.tap.backups.building",
    "e2d.tap.backups.tools",
)


def import_needed(configuration: Configuration) -> None:
    """Import the modules that a daemon with this configuration may ever need."""
    own_files()
    for name in _needed(configuration):
        import_module(name)
    for name in _adaptors(configuration):
        with suppress(Exception):  # its first use reports that
            import_module(name)
    clean_up_after_imports()


def check_installation(configuration: Configuration) -> None:
    """Import as `import_needed` does, but raise if any of the modules fails."""
    for name in (*_needed(configuration), *_adaptors(configuration)):
        import_module(name)


def can_import(configuration: Configuration) -> bool:
    """Whether the modules for a configuration are loaded, or can still be loaded."""
    is_loaded = sys.modules.keys() >= {
        *_needed(configuration),
        *_adaptors(configuration),
    }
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
        if url.startswith("az://") and is_own_azure(url):
            yield "e2d.snapshots.stores.azure.store"
        elif is_s3(url):
            yield "e2d.snapshots.stores.s3.store"
