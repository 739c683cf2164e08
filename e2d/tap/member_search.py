"""
Finds a configured cluster's members as a client, without gossip or data directory.
"""

from __future__ import annotations

from collections.abc import Sequence

from e2d.config.configuration import Configuration
from e2d.discovery.building import provider_context
from e2d.discovery.providers import make_provider
from e2d.discovery.service import look_up
from e2d.etcd.client.access import client_tls, etcd_login
from e2d.etcd.client.etcd_client import EtcdClient
from e2d.etcd.client.member_search import MemberSearch, SearchResult
from e2d.etcd.client.peers import usable_address
from e2d.interfaces import DiscoveryFailed, IDaemonReactor
from e2d.model import Address, Instance, InstanceState
from e2d.support.machine.threads import SnapshotThreads


async def search_members(
    reactor: IDaemonReactor, configuration: Configuration, own_urls: Sequence[str]
) -> tuple[SearchResult, str | None]:
    """
    Search for the cluster's members by querying etcd on every discovered machine.

    Discovery gives the port of gossip, so that of ``clientAddr`` is used in its place.

    :param own_urls: the URLs of an etcd on this machine, which is asked too.
    :return: the answers, and why the provider failed, if it did.
    """
    instances, problem = await _discover(reactor, configuration)
    # A provider lists the machine that asks, even if it does not belong to the cluster.
    machines = [
        instance.address
        for instance in instances
        if instance.state is InstanceState.RUNNING
        or (instance.state is InstanceState.GOING and not instance.is_self)
    ]
    machines += configuration.discovery.initial_peers
    port = configuration.client.advertise.port
    addresses = [
        Address(machine.host, port) for machine in machines if machine is not None
    ]
    tls = client_tls(configuration) if configuration.tls_stage.uses_tls else None
    if (own := usable_address(own_urls, secure=tls is not None)) is not None:
        addresses.insert(0, own)
    pool = SnapshotThreads(reactor)
    login = etcd_login(configuration)
    search = MemberSearch(
        reactor,
        lambda address: EtcdClient(
            reactor, pool.threads, address, tls=tls, login=login
        ),
        secure=tls is not None,
    )
    pool.threads.start()
    try:
        return await search.run(addresses), problem
    finally:
        pool.stop()


async def _discover(
    reactor: IDaemonReactor, configuration: Configuration
) -> tuple[Sequence[Instance], str | None]:
    if not configuration.discovery.is_asked:
        return (), None
    threads, context = provider_context(reactor, configuration)
    threads.startService()
    try:
        source = await context.run_in_pool(lambda: make_provider(context))
        return await look_up(source, (), reactor), None
    except DiscoveryFailed as failed:
        return failed.seeds, f"discovery failed: {failed.reason}"
    finally:
        threads.stopService()
