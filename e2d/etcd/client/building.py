"""Builds clients of etcd from a configuration."""

from __future__ import annotations

from functools import partial

from e2d.config.configuration import Configuration
from e2d.etcd.client.access import (
    client_tls,
    etcd_login,
    own_etcd_address,
    own_etcd_tls,
)
from e2d.etcd.client.etcd_client import EtcdClient
from e2d.etcd.client.peers import EtcdPeers
from e2d.support.machine.threads import SnapshotThreads


def peers_of(configuration: Configuration) -> partial[EtcdPeers]:
    """Return a factory for `EtcdPeers` that uses this node's certificates and login."""
    return partial(
        EtcdPeers,
        tls=client_tls(configuration) if configuration.tls_stage.uses_tls else None,
        any_scheme=configuration.tls_stage.is_mixed,
        login=etcd_login(configuration),
    )


def make_client(
    configuration: Configuration,
    pool: SnapshotThreads,
    kind: type[EtcdClient] = EtcdClient,
) -> EtcdClient:
    """Create a client of this node's etcd, for use by a command-line tool."""
    # A reply takes four times its size in memory. 12 MiB hold the largest value that
    # etcd recommends (``recommendedMaxRequestBytes`` in its ``server.go``).
    is_raised = "max-request-bytes" in dict(configuration.etcd.extra_args)
    is_raised |= configuration.is_agent  # it does not know etcd's flags
    return kind(
        pool.reactor,
        pool.threads,
        own_etcd_address(configuration),
        tls=own_etcd_tls(configuration),
        login=etcd_login(configuration),
        grpc=() if is_raised else (("grpc.max_receive_message_length", 12 << 20),),
    )
