"""
Runs a scratch etcd, a temporary one on a copy of the data, and provides its client.

Note [No port]: it has a decrypted backup, with the users and passwords of that time. So
it listens only on Unix sockets in its own directory, which no other user can enter. It
still has the node's TLS, since a trial must show that e2d gets into the restored data.
The sockets' names are relative: etcd 3.4 takes no path in a URL, and the path of a
socket has at most 107 bytes (unix(7)). So e2d connects through ``/proc/self/fd``.
Later lines ignore the path in a peer URL, and bind an abstract socket that all can use.
If ``etcd.binary`` is a script that changes its directory, the sockets are there. Their
mode keeps others out, and a random name keeps two such etcds apart.
"""

from __future__ import annotations

import os
import re
import secrets
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager, suppress
from datetime import UTC, datetime, timedelta
from functools import partial

from attrs import evolve, frozen

from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater

from e2d.config.etcd_flags import known_as
from e2d.config.sections.membership import MOST_SPARES
from e2d.etcd.client.connection import NoCredentials
from e2d.etcd.client.etcd_client import EtcdClient
from e2d.etcd.client.tls import ClientTLS
from e2d.etcd.process.binary import Binary
from e2d.etcd.process.command_line import (
    NO_QUOTA,
    QUICK_ELECTION,
    EtcdSettings,
    TLSFiles,
    learner_flags,
    tls_flags,
)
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
from e2d.pki import issuing, keys
from e2d.pki.issuing import certificate_pem
from e2d.support.files import explain_error, write_file

BOOT_SECONDS = 1800.0
"""
Seconds that a temporary etcd may take until it serves.

Etcd reads all keys before it serves, which takes minutes for 8 GiB.
"""

WAY_INTO_RESTORED_DATA = (
    "set etcd.auth.enable and etcd.auth.rootPasswordFile, and reload e2d: a restore"
    " then sets root's password to the one in that file. Or set etcd.auth to a user"
    " that has the role root in this data, with the password that it had at the time"
)
"""The advice if e2d cannot log in to the data that it restores."""

_POLL_SECONDS = 0.05

_HOST = "127.0.0.1"
"""
The host in the name of a temporary etcd's Unix socket for clients.

Certificates are then checked as on loopback.
"""

_LISTEN_SECONDS = 120.0
"""
Seconds that a temporary etcd may take to create its sockets, before it reads data.
"""

_MAX_TLS_FAILURES = 20
"""
How many TLS handshakes in a row may fail while a temporary etcd starts.

A handshake may also fail because etcd listens before it serves.
"""

_FIXED_FLAGS = {
    "name": SCRATCH_MEMBER.name,
    "initial-advertise-peer-urls": SCRATCH_MEMBER.peer_url,
    "initial-cluster": f"{SCRATCH_MEMBER.name}={SCRATCH_MEMBER.peer_url}",
    # Without data etcd then fails, instead of serving an empty cluster.
    "initial-cluster-state": "existing",
    **QUICK_ELECTION,
    "auto-compaction-retention": "0",
    "enable-grpc-gateway": "false",
    "unsafe-no-fsync": "true",
    "logger": "zap",
    "log-outputs": "stderr",
    "log-level": "error",
}

_DROPPED_FLAGS = re.compile(r"tracing|memory-mlock|peer-cert-allowed-")
"""
Matches the flags of ``etcd.extraArgs`` that a temporary etcd does not get.

They need a connection or peers, or lock memory.
"""

_ACCESS_FLAGS = re.compile(r"crl-file|cert-allowed-|cipher-suites|^auth-token$")
"""
Matches etcd's flags that may rule out a certificate which e2d has made for it, or that
name keys for tokens, which a client with a certificate does not need.
"""

_KEY_FILE = re.compile(r"(?<=-key=)[^,]+")
"""
Matches the key paths in ``--auth-token``, as in ``jwt,pub-key=FILE,priv-key=FILE``.
"""


def _arguments(
    settings: EtcdSettings, version: EtcdVersion, directory: str, socket: Address
) -> list[str]:
    tls = settings.client_tls
    peer_tls = settings.peer_tls
    url = f"{'unixs' if tls else 'unix'}://{socket}"
    extra, gates = known_as(settings.options.extra_args, version.line)
    flags: dict[str, str | None] = {
        **{flag: on for flag, on in extra.items() if not _DROPPED_FLAGS.search(flag)},
        "data-dir": directory,
        "listen-client-urls": url,
        "advertise-client-urls": url,
        "listen-peer-urls": f"{'unixs' if peer_tls else 'unix'}://peer:0",
        **_FIXED_FLAGS,
        **NO_QUOTA,
    }
    if gates:
        flags["feature-gates"] = ",".join(f"{gate}={on}" for gate, on in gates.items())
    flags |= tls_flags("", tls) | tls_flags("peer-", peer_tls)
    flags |= learner_flags(evolve(settings, spares=MOST_SPARES), version)
    return [_argument(flag, value) for flag, value in flags.items()]


def _argument(flag: str, value: str | None) -> str:
    """
    Format a flag and its value as an argument for a temporary etcd.

    Paths are made absolute, since a scratch etcd has another working directory.
    """
    if value and flag.endswith("-file"):
        value = os.path.abspath(value)
    elif value and flag == "auth-token":
        value = _KEY_FILE.sub(lambda path: os.path.abspath(path[0]), value)
    return f"--{flag}" if value is None else f"--{flag}={value}"


@contextmanager
def _short_path(directory: str) -> Iterator[str]:
    """
    Yield a path to a directory that is short enough for the Unix sockets in it.

    See Note [No port].
    """
    try:
        descriptor = os.open(directory, os.O_PATH | os.O_DIRECTORY)
    except OSError as error:
        raise JobFailed(explain_error(error, directory, "start etcd")) from None
    try:
        yield f"/proc/self/fd/{descriptor}"
    finally:
        os.close(descriptor)


@frozen(kw_only=True)
class ScratchServer:
    """
    Runs temporary etcds on copies of the data, reachable only by Unix sockets.

    :param settings: the settings of this node's own etcd.
    :param connect: makes a client with this node's certificate and login.
    """

    _clock: IReactorTime
    _runner: ProgramRunner
    _settings: EtcdSettings
    _connect: Callable[..., EtcdClient]

    def as_root(self, directory: str) -> ScratchServer:
        """
        Return a copy of this object that connects to its temporary etcds as the user
        root. Blocks.

        A new CA and one certificate, which both etcd and its client use, are written to
        ``directory``.
        """
        now = datetime.now(UTC)  # noqa: TID251 - etcd checks it by the real clock
        make_key = keys.KEY_TYPES["p256"]
        day = timedelta(days=1)
        leaf = issuing.LeafRequest(
            subject=issuing.common_name("root"),
            usages=issuing.LeafKind.PEER.usages,
            names=(issuing.alt_name(_HOST),),
            lifetime=day,
        )
        key = make_key()
        ca = issuing.make_authority(make_key(), day, now)
        paths = {name: os.path.join(directory, name) for name in ("ca", "cert", "key")}
        write_file(paths["ca"], certificate_pem(ca.certificate))
        write_file(paths["cert"], certificate_pem(issuing.issue(leaf, key, ca, now)))
        write_file(paths["key"], keys.leaf_key_pem(key))
        tls = ClientTLS(ca=paths["ca"], cert=paths["cert"], key=paths["key"])
        connect = partial(self._connect, tls=tls, login=None)
        options = self._settings.options
        kept = [arg for arg in options.extra_args if not _ACCESS_FLAGS.search(arg[0])]
        settings = evolve(
            self._settings,
            client_tls=TLSFiles(**paths),
            peer_tls=None,
            options=evolve(options, extra_args=tuple(kept)),
        )
        return evolve(self, settings=settings, connect=connect)

    @asynccontextmanager
    async def serving(
        self, etcd: Binary, directory: str, *, alone: bool
    ) -> AsyncIterator[IEtcdClient]:
        """
        Run a temporary etcd on a directory, and yield its client once it serves.

        :param alone: whether etcd drops the other members. It then gets no peer
            certificate, since it has the ID of a member that they may know.
        """
        socket = Address(_HOST, secrets.randbits(16))
        settings = evolve(self._settings, peer_tls=None) if alone else self._settings
        command = [etcd.path, *_arguments(settings, etcd.version, directory, socket)]
        if alone:
            command.append("--force-new-cluster")
        async with self._runner.running(command, directory) as program:
            place = await self._find_socket(program, directory, socket)
            with _short_path(place) as sockets:
                client = self._connect(socket, sockets=sockets)
                try:
                    await self._wait_until_serving(program, client)
                    yield client
                except EtcdError as error:
                    reason = _explain(error, program)
                    raise JobFailed(
                        "the temporary etcd that e2d started on a copy of the data"
                        f" {reason}"
                    ) from None
                finally:
                    with suppress(OSError):
                        os.unlink(f"{sockets}/{socket}")
                    await client.close()

    async def _find_socket(
        self, program: Program, directory: str, socket: Address
    ) -> str:
        """Wait until etcd has made its socket or ended, and return the directory."""
        seconds = self._runner.time_limit(_LISTEN_SECONDS)
        deadline = self._clock.seconds() + seconds
        while program.exit_code is None:
            for place in (directory, *program.working_directories()):
                with suppress(OSError):
                    owner = os.lstat(f"{place}/{socket}").st_uid
                    if place == directory or owner == os.geteuid():
                        return place
            if self._clock.seconds() > deadline:
                raise JobFailed(
                    f"{directory}: the temporary etcd made no socket there within"
                    f" {seconds:.0f} s: check this machine's load, and if etcd.binary"
                    " is a script, let it keep the working directory"
                )
            await deferLater(self._clock, _POLL_SECONDS)
        return directory

    async def _wait_until_serving(self, program: Program, client: EtcdClient) -> None:
        deadline = self._clock.seconds() + BOOT_SECONDS
        tls_failures = 0
        while True:
            try:
                # This goes through the log, so all entries before it are applied.
                # Unlike a read, it also works while the alarm CORRUPT is raised.
                await client.alarms()
            except EtcdUnavailable as error:
                tls_failures = tls_failures + 1 if client.tls_error else 0
                if (
                    program.exit_code is not None
                    or isinstance(error, NoCredentials)
                    or tls_failures > _MAX_TLS_FAILURES
                    or self._clock.seconds() > deadline
                ):
                    raise
                await deferLater(self._clock, _POLL_SECONDS)
            else:
                return


def _explain(error: EtcdError, program: Program) -> str:
    if program.exit_code is not None:
        return f"exited: {program.problem}"
    if isinstance(error, EtcdDenied):
        return f"denied access: {error.message}; {WAY_INTO_RESTORED_DATA}"
    if isinstance(error, NoCredentials):
        return (
            f"failed: {error.reason}; if a password file is lost, write a new password"
            " into it: with etcd.auth.enable, a restore sets that one"
        )
    if isinstance(error, EtcdUnavailable):
        return f"failed: {error.reason}"
    return f"failed: {error}"
