"""Runs a scratch etcd until it serves, and hands out its client."""

from __future__ import annotations

import os
import socket
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from contextlib import ExitStack, asynccontextmanager, contextmanager

from attrs import evolve, frozen

from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater

from e2d.config.etcd_flags import known_as
from e2d.config.sections.membership import MOST_SPARES
from e2d.etcd.client.etcd_client import EtcdClient
from e2d.etcd.process.binary import Binary
from e2d.etcd.process.command_line import EtcdSettings, max_learners
from e2d.etcd.scratch.programs import Program, ProgramRunner
from e2d.interfaces import (
    SCRATCH_MEMBER,
    EtcdDenied,
    EtcdError,
    EtcdUnavailable,
    IEtcdClient,
    JobFailed,
)
from e2d.model import Address, EtcdVersion

__all__ = ["ScratchServer"]

BOOT_SECONDS = 1800.0
"""Etcd reads all keys before it serves, which takes minutes for 8 GiB."""

_POLL_SECONDS = 0.05

_MAX_TLS_FAILURES = 20
"""In a row. A handshake may also fail because etcd listens before it serves."""

_FIXED_FLAGS = {
    "name": SCRATCH_MEMBER.name,
    # A socket in the private working directory: up to 3.5, the listener for peers
    # serves the API for clients, too.
    "listen-peer-urls": "unix://peer:0",
    "initial-advertise-peer-urls": SCRATCH_MEMBER.peer_url,
    "initial-cluster": f"{SCRATCH_MEMBER.name}={SCRATCH_MEMBER.peer_url}",
    # Without data etcd then fails, instead of serving an empty cluster.
    "initial-cluster-state": "existing",
    "heartbeat-interval": "10",
    "election-timeout": "100",
    "auto-compaction-retention": "0",
    "enable-grpc-gateway": "false",
    "unsafe-no-fsync": "true",
    "logger": "zap",
    "log-outputs": "stderr",
    "log-level": "error",
}

_KEPT_FLAGS = frozenset(
    {
        "cipher-suites",
        "client-cert-allowed-hostname",
        "client-crl-file",
        "max-request-bytes",
        "quota-backend-bytes",
        "tls-max-version",
        "tls-min-version",
    }
)
"""Those of ``etcd.extraArgs`` that say who may connect, and how large data may be."""


def _arguments(
    settings: EtcdSettings, version: EtcdVersion, directory: str, address: Address
) -> list[str]:
    tls, options = settings.client_tls, settings.options
    url = f"{'https' if tls else 'http'}://{address}"
    flags = {
        "data-dir": directory,
        "listen-client-urls": url,
        "advertise-client-urls": url,
        **_FIXED_FLAGS,
    }
    if tls is not None:
        flags["cert-file"], flags["key-file"] = tls.cert, tls.key
        flags["trusted-ca-file"], flags["client-cert-auth"] = tls.ca, "true"
    if options.quota_backend_bytes is not None:
        flags["quota-backend-bytes"] = str(options.quota_backend_bytes)
    learners = max_learners(evolve(settings, spares=MOST_SPARES), version)
    if learners > 1:
        flags["max-learners"] = str(learners)
    extra = dict(known_as(options.extra_args, version.line)[0])
    flags |= {
        flag: each for flag, each in extra.items() if flag in _KEPT_FLAGS and each
    }
    return [
        f"--{flag}={os.path.abspath(value) if flag.endswith('-file') else value}"
        for flag, value in flags.items()
    ]


@contextmanager
def _reserved_address() -> Iterator[Address]:
    """A port on loopback on which etcd can listen, and that the kernel gives nobody."""
    with ExitStack() as stack:
        try:
            holder = stack.enter_context(socket.socket())
            holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            holder.bind(("127.0.0.1", 0))
        except OSError as error:
            raise JobFailed(
                f"127.0.0.1 has no port for a scratch etcd: {error.strerror}"
            ) from None
        yield Address(*holder.getsockname())


@frozen(kw_only=True)
class ScratchServer:
    """
    Runs etcd on scratch directories.

    :param settings: of this node's own etcd.
    :param connect: makes a client with this node's certificate and login.
    """

    _clock: IReactorTime
    _runner: ProgramRunner
    _settings: EtcdSettings
    _connect: Callable[[Address], EtcdClient]

    @asynccontextmanager
    async def serving(
        self, etcd: Binary, directory: str, flags: Sequence[str] = ()
    ) -> AsyncIterator[IEtcdClient]:
        """See `IEtcdTools.boot`."""
        with _reserved_address() as address:
            arguments = _arguments(self._settings, etcd.version, directory, address)
            command = [etcd.path, *arguments, *flags]
            async with self._runner.running(command, directory) as program:
                client = self._connect(address)
                try:
                    await self._wait_until_serving(program, client)
                    yield client
                except EtcdError as error:
                    why = _explain(error, program)
                    raise JobFailed(f"the scratch etcd in {directory} {why}") from None
                finally:
                    await client.close()

    async def _wait_until_serving(self, program: Program, client: EtcdClient) -> None:
        deadline, tls_failures = self._clock.seconds() + BOOT_SECONDS, 0
        while True:
            try:
                # This goes through the log, so all entries before it are applied.
                # Unlike a read, it also works while the alarm CORRUPT is raised.
                await client.alarms()
            except EtcdUnavailable:
                tls_failures = tls_failures + 1 if client.tls_error else 0
                if (
                    program.exit_code is not None
                    or tls_failures > _MAX_TLS_FAILURES
                    or self._clock.seconds() > deadline
                ):
                    raise
                await deferLater(self._clock, _POLL_SECONDS)
            else:
                return


def _explain(error: EtcdError, program: Program) -> str:
    if program.exit_code is not None:
        return f"ended: {program.problem}"
    if isinstance(error, EtcdDenied):
        return (
            f"denied access: {error.message}; set etcd.auth to a user that has the role"
            " root in this data"
        )
    return f"failed: {error}"
