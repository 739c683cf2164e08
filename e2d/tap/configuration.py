"""
Derives the planning policy from a configuration, and merges reloaded settings into it.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from hashlib import sha256

from attrs import AttrsInstance, evolve

from e2d.cluster.membership.ordinals import numbered_urls
from e2d.cluster.policy import Policy
from e2d.config.configuration import Configuration
from e2d.config.endpoints import HOST
from e2d.config.host_addresses import ChosenAddress, is_private, parse_ip
from e2d.config.keys import ALPHA, Applies, Key, keys_below, keys_of, sections_of
from e2d.config.sections.gossip import parse_ring_key
from e2d.config.sections.maintenance import OnNoSpace
from e2d.config.sections.membership import Eviction
from e2d.config.sections.recovery import OnDamage, RecoveryMode, ServeWhen
from e2d.config.sections.snapshot import store_id
from e2d.config.writing import cautious_keys
from e2d.model import Address, NodeKeys, NodeName, name_key

MAX_LABEL_LENGTH = 63
"""The length limit of a DNS label, since a member's name may be used as one."""


def name_from_host(host: str, digits: str) -> NodeName:
    """
    Make a member's name from the name of its host.

    Host names may repeat, above all in copies of an image. A node without data that has
    a member's name counts as that member's replacement. So random digits make the name
    unique.

    :param host: the host's name, with or without its domain.
    :param digits: random digits; empty for a node without a ring.
    """
    label = re.sub("[^a-z0-9]+", "-", host.partition(".")[0].lower()).strip("-")
    label = label[: MAX_LABEL_LENGTH - len(digits) - 1].strip("-")
    return NodeName("-".join(filter(None, (label, digits))) or "e2d")


def with_values_of[Section: AttrsInstance](
    running: Section, fresh: Section, takes: Callable[[Key[object]], bool]
) -> Section:
    """A section of the running configuration, with the fresh values of some keys."""
    keys = keys_of(type(running))
    changes = {name: getattr(fresh, name) for name in keys if takes(keys[name])}
    for name, section in sections_of(type(running)).items():
        taken = [takes(key) for key in keys_below(section)]
        if all(taken):  # it may be None on one side
            changes[name] = getattr(fresh, name)
        elif any(taken):
            parts = getattr(running, name), getattr(fresh, name)
            changes[name] = with_values_of(*parts, takes)
    return evolve(running, **changes)  # type: ignore[misc]  # mypy needs one class


def is_for_etcd(key: Key[object]) -> bool:
    """Whether a key is one of etcd's settings for its next start, or of e2d's login."""
    return key.applies is Applies.ETCD_START or key.parent == "etcd.auth"


def with_reloadable_changes(
    running: Configuration, fresh: Configuration
) -> Configuration:
    """
    The running configuration, with the changes that a running daemon can apply.

    New seeds wait for a restart if another changed setting needs one. With the new
    seeds, but without the new discovery provider or snapshot store, the node could miss
    the existing cluster and create another. So does adding the first seed or removing
    the last: it decides whether the node gossips, and whether it listens for peers
    before it creates a cluster.

    ``recovery.observe`` only pauses a node at its start, so nothing is left to apply
    when it is removed.
    """
    if not fresh.recovery.observe:
        running = evolve(running, recovery=evolve(running.recovery, observe=False))
    changed = with_values_of(
        running, fresh, lambda key: key.applies is not Applies.E2D_START
    )
    seeds = running.discovery.initial_peers
    if changed == fresh and seeds and fresh.discovery.initial_peers:
        return changed
    return evolve(changed, discovery=evolve(changed.discovery, initial_peers=seeds))


def with_ring_keys(
    running: Configuration, fresh: Configuration, current: NodeKeys | None
) -> Configuration:
    """
    The running configuration, with the gossip keys of ``fresh``, the reloaded one, if
    this node already uses those keys.

    An operator changes keys across the ring first, and then in the file.

    :param current: the keys that this node uses for gossip, if any.
    """
    keys = fresh.gossip_ring.keys
    names = [name_key(parse_ring_key(key.reveal())) for key in keys]
    if (
        current is None
        or current.primary not in names[:1]  # the file's first key is its primary
        or set(names) - {*current.names}
    ):
        return running
    return evolve(running, gossip_ring=evolve(running.gossip_ring, keys=keys))


def policy_of(configuration: Configuration) -> Policy:
    """Extract from a configuration the settings by which a node plans its next step."""
    discovery = configuration.discovery
    recovery = configuration.recovery
    listens_for = []
    if discovery.initial_peers:
        listens_for.append("discovery.initialPeers")
    if discovery.is_asked:
        listens_for.append("discovery.type")
    own, snapshot = configuration.address, configuration.snapshot
    peer_url = configuration.etcd_url(configuration.peer.advertise)
    is_named_by_host = (configuration.advertise or "").startswith(HOST)
    opened = configuration.open_addresses
    return Policy(
        required_size=configuration.required_cluster_size,
        peer_url=peer_url,
        numbered_urls=numbered_urls(peer_url) if is_named_by_host else (),
        switches_to_tls=configuration.tls_stage.is_mixed,
        cluster_name=configuration.cluster_name,
        discovery_keys=tuple(listens_for),
        unlisted_address=str(own.ip)
        if isinstance(own, ChosenAddress) and own.is_unlisted
        else None,
        open_addresses=tuple(map(str, opened)),
        has_open_peer_port=configuration.peer.listen in opened,
        creates_open=configuration.is_go_setup and not any(map(_is_public, opened)),
        stays_local=configuration.stays_local,
        bootstrap_timeout=discovery.bootstrap_timeout,
        evict_after=configuration.evict_after,
        keep_seat=configuration.membership.keep_seat,
        exit_when_removed=configuration.membership.on_eviction is Eviction.EXIT,
        joins_as_learner=configuration.membership.learners,
        spares=configuration.membership.spares,
        unsupported_discovery=()
        if discovery.type is None or discovery.is_asked
        else (f"discovery.type {discovery.type}",),
        allows_originals=configuration.gossip_ring.compat is not None,
        store=_store_fingerprint(snapshot.file),
        store_id=snapshot.file and store_id(snapshot.file, snapshot.s3),
        encryption_is_unset=bool(snapshot.file) and snapshot.encryption is None,
        starts_unencrypted=configuration.api_version == ALPHA,
        require_snapshot=recovery.require_snapshot,
        snapshot_interval=snapshot.shortest_interval,
        rare_snapshots=snapshot.interval is None,
        restores_snapshots=recovery.mode is not RecoveryMode.MANUAL,
        restores_from_survivors=recovery.mode is RecoveryMode.SURVIVOR,
        restores_damaged=recovery.on_damage is OnDamage.RESTORE,
        recovery_after=recovery.after,
        max_backup_age=recovery.max_age,
        serves_at_once=recovery.serve is ServeWhen.IMMEDIATELY,
        starts_paused=recovery.observe,
        defrag=configuration.maintenance.defrag,
        repairs_no_space=configuration.maintenance.on_no_space is OnNoSpace.REPAIR,
        cautious=cautious_keys(),
    )


def _is_public(address: Address) -> bool:
    """Whether the internet may reach a listener, as it may one on all addresses."""
    return not is_private(parse_ip(address.host))


def _store_fingerprint(store: str | None) -> str | None:
    """A short hash of a store's URL, which nodes compare without revealing the URL."""
    return None if store is None else sha256(store.encode()).hexdigest()[:16]
