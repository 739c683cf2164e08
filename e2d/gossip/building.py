"""Builds this node's gossip services from a configuration."""

from __future__ import annotations

import os
import secrets
from collections.abc import Callable, Iterable
from datetime import timedelta
from functools import partial
from random import SystemRandom
from typing import Protocol

from attrs import define

from twisted.internet.threads import deferToThreadPool
from twisted.logger import (
    FilteringLogObserver,
    Logger,
    LogLevel,
    LogLevelFilterPredicate,
    globalLogPublisher,
)

from e2d import __version__
from e2d.advice.problem import Problem
from e2d.config.configuration import Configuration
from e2d.config.endpoints import is_unspecified
from e2d.config.network import Listen
from e2d.config.sections.gossip import GossipProfile
from e2d.formats.text_files import text_of
from e2d.gossip.addresses import address_of, peer_address
from e2d.gossip.keys.configured import RingKeyError, configured_keys
from e2d.gossip.keys.derived import DerivedKeys
from e2d.gossip.keys.keyring import KeyringStore
from e2d.gossip.keys.service import RingKeysService
from e2d.gossip.local_node import LocalNode, RingSettings
from e2d.gossip.payloads import Payloads
from e2d.gossip.rejoin.peer_cache import PeerCacheFile
from e2d.gossip.rejoin.resolver import NameResolver
from e2d.gossip.rejoin.scheduler import RejoinScheduler, RejoinSettings
from e2d.gossip.rejoin.service import RejoinService
from e2d.gossip.service import GossipService, UnreachedPeers
from e2d.interfaces import IDaemonReactor
from e2d.model import Address, Announcement, NodeID, NodeName, NodeStatus
from e2d.support.files import RunInPool, open_regular
from e2d.support.machine.clock import wall_clock
from e2d.support.machine.threads import ShrinkingThreadPool
from e2d.support.services import ResourceService
from e2d.support.tree import Feature
from e2d.swim.encryption import Keyring
from e2d.swim.settings import LAN, LOCAL, WAN

MAX_THREADS = 2
"""
The most threads that decode gossip from TCP. More would only share the same cores.
"""

_ID_DIGITS = 16

_PLACEHOLDER_NAME = NodeName("0" * _ID_DIGITS)
"""
A stand-in for the node's name when the size of its gossip metadata is checked.

It is as long as the random name that a node gets if its host's name is too long.
"""

_KEY_FILE_BYTES = 64 * 1024
"""
The maximum number of bytes read from a key file. A private key has a few kB, gossip
keys less.
"""

_TIMINGS = {
    GossipProfile.LAN: LAN,
    GossipProfile.WAN: WAN,
    GossipProfile.LOCAL: LOCAL,
}

_LEVELS = {
    "debug": LogLevel.debug,
    "info": LogLevel.info,
    "warn": LogLevel.warn,
    "error": LogLevel.error,
}
"""
Twisted's log level for each value of ``MemberlistLogLevel``.

The other levels of Go's zap logger are higher than all of these.
"""

_LOOPBACK = "127.0.0.1"


class Lookups(Protocol):
    """The part of discovery that gossip uses."""

    @property
    def addresses(self) -> tuple[Address, ...] | None:
        """The gossip addresses of other machines; None if they are not known."""

    def missing(self) -> tuple[Problem, ...]:
        """The reasons why some addresses may be missing."""

    def subscribe(self, listener: Callable[[], None]) -> None:
        """Call ``listener`` after each change."""


@define(eq=False, repr=False, kw_only=True)
class Gossip(Feature):
    """
    The daemon's service ``gossip``.

    :param derived_keys: None unless the gossip key is derived from ``caKey``.
    """

    ring: GossipService
    keys: RingKeysService
    keyring: KeyringStore
    derived_keys: DerivedKeys | None
    _rejoining: RejoinService

    def reload(self, configuration: Configuration, /) -> None:
        """Replace the seed addresses, and contact them at once."""
        self._rejoining.use_seeds(configuration.discovery.initial_peers)
        self.ring.unreached_peers_changed()  # which wakes the loop


def make_gossip(
    reactor: IDaemonReactor,
    configuration: Configuration,
    lookups: Lookups | None,
    *,
    interfaces: Callable[[], Iterable[str]],
    skipped_seconds: Callable[[], float],
) -> Gossip:
    """
    Create the services by which this node takes part in the gossip ring.

    :param interfaces: returns the addresses of this machine.
    :param skipped_seconds: how many seconds the reactor's clock has left out so far.
    :raises MetadataTooLong: see `check_metadata_length`.
    """
    check_metadata_length(configuration)
    pool = ShrinkingThreadPool(minthreads=0, maxthreads=MAX_THREADS, name="gossip")
    in_pool: RunInPool = partial(deferToThreadPool, reactor, pool)
    settings = ring_settings(configuration)
    log = _gossip_logger(configuration.memberlist_log_level)
    directory = os.path.join(os.path.abspath(configuration.data_dir), "e2d")
    keyring = KeyringStore(
        clock=reactor,
        directory=directory,
        run_in_pool=in_pool,
        wall_clock=wall_clock,
        grace=timedelta(seconds=configuration.gossip_ring.key_grace),
        read_only=configuration.gossip_migrates,
        log=log,
    )

    async def read_keyring() -> Keyring | None:
        return await keyring.load(await in_pool(lambda: _read_keys(configuration)))

    ring = GossipService(
        reactor=reactor,
        run_in_pool=in_pool,
        settings=settings,
        read_keyring=read_keyring,
        random=SystemRandom(),
        nonce=secrets.token_bytes,
        paused_seconds=skipped_seconds,
        interfaces=interfaces,
        log=log,
    )
    keyring.subscribe(ring.use_keyring)
    keys = RingKeysService(
        clock=reactor,
        membership=ring,
        keyring_store=keyring,
        nonce=secrets.token_bytes,
        log=log,
    )
    rejoining = RejoinService(
        clock=reactor,
        wall_clock=wall_clock,
        gossip=ring,
        resolver=NameResolver(reactor, reactor.nameResolver),
        peer_file=PeerCacheFile(reactor, directory, in_pool, log),
        scheduler=RejoinScheduler(RejoinSettings(), settings.advertise, SystemRandom()),
        seeds=configuration.discovery.initial_peers,
        discovered=lambda: () if lookups is None else (lookups.addresses or ()),
        interfaces=interfaces,
        own_address=settings.advertise,
        label=settings.label,
        log=log,
    )
    _subscribe(rejoining, ring, lookups)
    threads = ResourceService(pool.start, pool.stop)
    return Gossip(
        children={"threads": threads, "ring": ring, "keys": keys, "rejoin": rejoining},
        ring=ring,
        keys=keys,
        keyring=keyring,
        derived_keys=_derived_keys(configuration, keyring, in_pool),
        rejoining=rejoining,
    )


def _subscribe(
    rejoining: RejoinService, ring: GossipService, lookups: Lookups | None
) -> None:
    def unreached_peers() -> UnreachedPeers:
        return UnreachedPeers(
            unreached_addresses=rejoining.unreached_addresses(),
            unreached_seeds=rejoining.unreached_seeds(),
            failed_discovery=() if lookups is None else lookups.missing(),
            unresolved=rejoining.unresolved(),
            sought=rejoining.sought(),
        )

    ring.subscribe_to_exchanges(rejoining.exchange_ended, unreached_peers)
    if lookups is not None:
        lookups.subscribe(rejoining.discovery_changed)
        lookups.subscribe(ring.unreached_peers_changed)  # which wakes the loop


def _derived_keys(
    configuration: Configuration, store: KeyringStore, run_in_pool: RunInPool
) -> DerivedKeys | None:
    ring = configuration.gossip_ring
    if configuration.ca_key is None or ring.keys or ring.keys_file is not None:
        return None
    return DerivedKeys(
        ring=ring,
        store=store,
        run_in_pool=run_in_pool,
        read_configured=lambda: _read_keys(configuration),
    )


def ring_settings(configuration: Configuration) -> RingSettings:
    """Extract the settings of the gossip ring from the configuration."""
    ring = configuration.gossip_ring
    stage = configuration.tls_stage
    migrates = configuration.gossip_migrates
    return RingSettings(
        listen=_numeric_address(configuration.gossip.listen),
        advertise=_numeric_address(configuration.gossip.advertise),
        uses_any_source=configuration.listen is Listen.ALL
        and is_unspecified(configuration.gossip.listen.host),
        timings=_TIMINGS[ring.profile],
        label=ring.label,
        cluster_name=configuration.cluster_name,
        client_url=configuration.etcd_url(configuration.client.advertise),
        peer_url=configuration.etcd_url(configuration.peer.advertise),
        e2d_version=__version__,
        compat=ring.compat,
        verify_incoming=not migrates,
        verify_outgoing=not migrates or stage.uses_tls,
    )


def check_metadata_length(
    configuration: Configuration, name: NodeName = _PLACEHOLDER_NAME
) -> None:
    """
    Check that this node's metadata fits into a gossip message.

    :param name: the node's name, if none is configured.
    :raises MetadataTooLong: it doesn't, so e2d must not start.
    """
    settings = ring_settings(configuration)
    announcement = Announcement(
        name=NodeName(configuration.override_name or name),
        node_id=NodeID("0" * _ID_DIGITS),
        status=NodeStatus.PENDING,
        etcd_version=None,
        data=None,
    )
    LocalNode(settings, announcement).check_metadata_size(Payloads(settings.compat))


def _numeric_address(address: Address) -> Address:
    """
    This node's gossip address with a numeric host, in canonical form.

    The protocol has no names; ``localhost`` is the only one that the configuration
    allows here. Other addresses are compared with this one.
    """
    host = _LOOPBACK if address.host == "localhost" else address.host
    return address_of(peer_address(host, address.port))


def _read_keys(configuration: Configuration) -> tuple[bytes, ...]:
    """Read the configured encryption keys for gossip. Blocks."""
    ring = configuration.gossip_ring
    ca_key = content = None
    # The CA's key is read only if no keys are configured: else it may be missing.
    if ring.keys_file is not None:
        written = _read_key_file("gossip.keysFile", ring.keys_file)
        content = text_of(written)
    elif configuration.ca_key is not None and not ring.keys:
        ca_key = _read_key_file("caKey", configuration.ca_key)
    return configured_keys(ring, ca_key=ca_key, keys_file=content)


def _read_key_file(key: str, path: str) -> bytes:
    try:
        with open(path, "rb", opener=open_regular) as file:
            return file.read(_KEY_FILE_BYTES)
    except OSError as error:
        raise RingKeyError(f"{key}: {path}: {error.strerror}") from None


def _gossip_logger(level: str) -> Logger:
    """The logger of gossip, filtered by ``MemberlistLogLevel``."""
    kept = LogLevelFilterPredicate(_LEVELS.get(level, LogLevel.critical))
    return Logger(
        namespace="e2d.gossip",
        observer=FilteringLogObserver(globalLogPublisher, [kept]),
    )
