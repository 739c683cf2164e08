"""Builds peer discovery from a configuration, for the daemon and ``e2d discover``."""

from __future__ import annotations

import os
from collections.abc import Callable
from functools import partial
from random import SystemRandom

from twisted.application.service import IService
from twisted.internet.threads import deferToThreadPool

from e2d.config.configuration import Configuration
from e2d.discovery.context import ProviderContext
from e2d.discovery.last_answer import LastAnswerFile
from e2d.discovery.providers import make_provider
from e2d.discovery.service import DiscoveryService
from e2d.interfaces import IDaemonReactor
from e2d.support.machine.clock import wall_clock
from e2d.support.machine.threads import DaemonThreadPool
from e2d.support.services import ResourceService


def provider_context(
    reactor: IDaemonReactor, configuration: Configuration
) -> tuple[IService, ProviderContext]:
    """
    Prepare what a provider of peer discovery needs to look up machines.

    :return: a service that runs a separate thread pool, and the provider's settings and
        dependencies, which include that pool.
    """
    # A separate pool, so that a hanging provider holds up neither gossip nor a stop.
    pool = DaemonThreadPool(minthreads=0, maxthreads=2, name="discovery")
    threads = ResourceService(pool.start, pool.stop_without_waiting)
    context = ProviderContext(
        reactor=reactor,
        run_in_pool=partial(deferToThreadPool, reactor, pool),
        utc_now=wall_clock,
        settings=configuration.discovery,
        port=configuration.gossip.advertise.port,
        uses_ipv6=":" in configuration.gossip.advertise.host,
        environment=os.environ,
    )
    return threads, context


def discovery_parts(
    reactor: IDaemonReactor,
    configuration: Configuration,
    directory: str,
    on_change: Callable[[], None],
) -> tuple[tuple[IService, ...], DiscoveryService]:
    """
    Create the services that discover peers.

    :param directory: where the provider's last answer is kept.
    :return: all services in starting order, and the one that queries the provider.
    """
    threads, context = provider_context(reactor, configuration)
    lookups = DiscoveryService(
        clock=reactor,
        run_in_pool=context.run_in_pool,
        make_source=partial(make_provider, context),
        last_answer=LastAnswerFile(directory),
        interval=configuration.discovery.interval,
        random=SystemRandom(),
        on_change=on_change,
    )
    return (threads, lookups), lookups
