"""
The facts of this host that a configuration depends on, for the daemon and commands.

Plugins need Twisted, so they are imported only for a name that is not built in.
"""

from __future__ import annotations

import os
import socket
from collections.abc import Iterable
from functools import partial
from math import inf

from attrs import evolve

from e2d.config.building import HostFacts
from e2d.config.host_addresses import AddressDecision
from e2d.formats.text_files import MAX_SECRET_BYTES, text_of
from e2d.host.address import choose_address
from e2d.support.config_directory import directory_of, issues_into


def host_facts(host_ip: str | None) -> HostFacts:
    """
    Describe this host for loading a configuration, as if ``host_ip`` were its only
    address.
    """
    return HostFacts(
        host_ip=host_ip,
        host_name=socket.gethostname(),
        has_store=_has_store,
        store_problem=_store_problem,
        discovery_types=_discovery_types,
        directory_of=directory_of,
        issues_into=issues_into,
        is_public_key=_is_public_key,
    )


def this_host(waited: float = inf) -> HostFacts:
    """
    Describe this host for loading a configuration: its real addresses and its plugins.

    :param waited: as for `choose_address`.
    """
    return evolve(
        host_facts(None), choose_address=partial(choose_address, waited=waited)
    )


def host_with(decision: AddressDecision) -> HostFacts:
    """Describe this host for loading a configuration, with its address decided."""
    return evolve(host_facts(None), choose_address=lambda _settings: decision)


def _is_public_key(path: str) -> bool:
    """Whether a file has PEM without a private key; False if it is unreadable."""
    if not os.path.isfile(path):  # to read a pipe would take the key out of it
        return False
    try:
        with open(path, "rb") as file:
            text = text_of(file.read(MAX_SECRET_BYTES))
    except OSError:
        return False
    return "-----BEGIN" in text and "PRIVATE KEY-----" not in text


def _has_store(scheme: str) -> bool:
    from e2d.snapshots.plugins import has_plugin

    return has_plugin(scheme)


def _store_problem(url: str) -> str | None:
    from e2d.snapshots.plugins import store_problem

    return store_problem(url)


def _discovery_types() -> Iterable[str]:
    from e2d.discovery.providers import plugins

    return plugins()
