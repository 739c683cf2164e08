"""Shared by the ``e2d keys`` commands: quoting of keys, and a client of etcd."""

from __future__ import annotations

import os
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING

from e2d.advice import Advice, Command, quoted
from e2d.cli.terminal import Failed, WrongUsage, run_with_reactor
from e2d.cluster.maintenance.prefixes import escape_key, unescape_key

if TYPE_CHECKING:
    from e2d.config.configuration import Configuration
    from e2d.etcd.client.etcd_client import EtcdClient
    from e2d.interfaces import IDaemonReactor
    from e2d.support.machine.threads import SnapshotThreads


def word(key: bytes) -> str:
    """Escape and quote an etcd key, so that it can be pasted into a shell."""
    return quoted(escape_key(key))


def key_of(option: str, text: str) -> bytes:
    """Decode the value of an option into an etcd key, undoing the escapes of `word`."""
    try:
        return unescape_key(os.fsencode(text))
    except ValueError as error:
        raise WrongUsage(f"{option}: {error}") from None


def command_client(configuration: Configuration, pool: SnapshotThreads) -> EtcdClient:
    """Create a client of the etcd of a node, or of an agent."""
    from e2d.agent.client import CommandClient
    from e2d.etcd.client.building import make_client

    if configuration.is_agent:
        return make_client(configuration, pool, CommandClient)
    return make_client(configuration, pool)


def with_etcd[T](
    configuration: Configuration,
    work: Callable[[SnapshotThreads, EtcdClient], Awaitable[T]],
) -> T:
    """Run a coroutine with a client of the etcd that a configuration describes."""

    async def run(reactor: IDaemonReactor) -> T:
        from e2d.interfaces import EtcdDenied, EtcdError, EtcdUnavailable
        from e2d.support.machine.threads import SnapshotThreads

        pool = SnapshotThreads(reactor)
        pool.threads.start()
        client = command_client(configuration, pool)
        try:
            return await work(pool, client)
        except EtcdUnavailable as error:
            raise Failed(
                Advice(
                    f"{error}; run ",
                    Command("e2d status"),
                    ", or give the daemon's configuration with -c",
                )
            ) from None
        except EtcdDenied as error:
            raise Failed(
                f"{error}; set etcd.auth to a user who may use these keys"
            ) from None
        except EtcdError as error:
            raise Failed(str(error)) from None
        finally:
            await client.close()
            pool.stop()

    return run_with_reactor(run)
