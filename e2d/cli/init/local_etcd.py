"""Connects to this machine's etcd, and finds the settings of an agent for it."""

from __future__ import annotations

import os
from collections.abc import Awaitable, Callable, Iterator
from functools import partial

import yaml

from e2d.agent.client import AgentClient
from e2d.agent.coverage import v2_problem, version_problem
from e2d.cli.backups.access import store_threads
from e2d.cli.init.etcd_processes import LocalEtcd, number_in
from e2d.cli.init.etcd_routes import (
    SET_ADDRESS,
    SET_FILES,
    InitRefused,
    Route,
    find_routes,
)
from e2d.cli.init.service_needs import HIDDEN_FROM_SERVICE
from e2d.cli.terminal import Failed
from e2d.config.building import HostFacts
from e2d.config.endpoints import is_loopback
from e2d.config.keys import AGENT_KIND
from e2d.config.loading import load
from e2d.config.problems import ConfigurationError
from e2d.config.secret import Secret
from e2d.etcd.client.certificates import examine_certificates
from e2d.etcd.client.errors import HandshakeRefused
from e2d.etcd.client.session import Login
from e2d.interfaces import EtcdDenied, EtcdError, EtcdRefused, IDaemonReactor
from e2d.rpc import methods
from e2d.status.text import printable
from e2d.support.deadlines import within
from e2d.support.machine.clock import wall_clock
from e2d.support.machine.threads import SnapshotThreads
from e2d.undo.kubernetes_roots import served_roots

type _Keys = dict[str, object]

_READ_SECONDS = 60

_SEARCH_STEPS = 20
"""Limits the search for an unusual prefix of Kubernetes: each step counts keys."""

_SET_USER = (
    "e2d needs the role root: set ETCDCTL_USER and ETCDCTL_PASSWORD, or"
    " ETCDCTL_CERT and ETCDCTL_KEY, to those of such a user"
)


async def agent_settings(
    reactor: IDaemonReactor,
) -> tuple[dict[str, object], list[str], bool]:
    """
    Find this machine's etcd, and the settings with which a backup agent can connect to
    it. This does not change etcd's data.

    :return: the keys of the configuration that worked, lines for the operator, and
        whether Kubernetes uses this etcd.
    :raises Failed: with what was found, and what to do.
    """
    login = given_login()

    async def ask(client: AgentClient, notes: list[str]) -> tuple[_Keys, bool]:
        version = (await client.status()).version
        if v2 := await v2_problem(reactor, client, version):
            notes.append(f"the agent will report its backups as at risk, since {v2}")
        etcd = await _etcd_section(client, member, login, notes)
        return etcd, bool(await served_roots(client, steps=_SEARCH_STEPS))

    with store_threads(reactor) as pool:
        member, routes = await read_in(pool, find_routes)
        route, lines, answer = await first_working(pool, member, routes, login, ask)
    etcd, has_kubernetes = answer
    lines += [printable(f"Note: {note}.") for note in _limits(route)]
    return _keys_of(route) | etcd, lines, has_kubernetes


async def read_in[T](pool: SnapshotThreads, blocking: Callable[[], T]) -> T:
    """Read etcd's settings in a thread, with a time limit."""
    hangs = Failed(
        f"could not read etcd's settings within {_READ_SECONDS} s; check for a disk"
        " or a name server that hangs"
    )
    return await within(pool.reactor, _READ_SECONDS, pool.run(blocking), hangs)


def given_login() -> Login | None:
    """
    Read etcd's user and password from ``ETCDCTL_USER`` and ``ETCDCTL_PASSWORD``.

    As in etcdctl, the password may instead follow the user's name after a colon.
    """
    if not (user := os.environ.get("ETCDCTL_USER")):
        return None
    if not (password := os.environ.get("ETCDCTL_PASSWORD")):
        user, _, password = user.partition(":")
    if not (user and password and (user + password).isprintable()):
        raise Failed("set both ETCDCTL_USER and ETCDCTL_PASSWORD, to printable UTF-8")
    return Login(user, password=Secret(password))


async def first_working[T](
    pool: SnapshotThreads,
    member: LocalEtcd,
    routes: list[Route],
    login: Login | None,
    ask: Callable[[AgentClient, list[str]], Awaitable[T]],
) -> tuple[Route, list[str], T]:
    """
    Find the first route on which etcd has quorum, and grants the role root.

    :param ask: reads what the caller needs, and may add notes for the operator.
    :return: that route, lines for the operator, and the result of ``ask``.
    :raises Failed: with what was tried, and what to do.
    """
    failures = []
    remedy = f"check that it runs and has quorum, or {SET_ADDRESS}; {SET_FILES}"
    for route in routes:
        notes = await read_in(pool, partial(_file_problems, route))
        client = AgentClient(
            pool.reactor, pool.threads, route.address, tls=route.tls, login=login
        )
        using = f" with {route.tls.cert}" if route.tls and route.tls.cert else ""
        try:
            state = await _check(client)
            answer = await ask(client, notes)
        except EtcdError as error:
            failures += [f"tried {route.address}{using}: {error}", *notes]
            if isinstance(error, EtcdDenied):
                remedy = _SET_USER
            elif isinstance(error, HandshakeRefused):
                remedy = "check the key of its certificate, and its --cipher-suites"
        else:
            lines = [f"Found {member.title}: {state}."]
            lines.append(f"Connected to {route.address}{using}.")
            lines += [f"Note: {note}." for note in notes]
            return route, list(map(printable, lines)), answer
        finally:
            await client.close()
    raise InitRefused(f"cannot use {member.title}; {remedy}", *failures)


async def _check(client: AgentClient) -> str:
    """
    Check that etcd has quorum and that the client may take snapshots, and describe the
    member.
    """
    status = await client.status()
    if problem := version_problem(status.version):
        raise Failed(str(problem))
    names = {member.member_id: member.name for member in await client.members()}
    if status.member_id not in names:
        raise Failed(f"{client.endpoint} is a proxy; {SET_ADDRESS}")
    try:
        # Like a snapshot, this needs the role root (etcd's ``authMaintenanceServer``).
        # For a future revision it reads nothing.
        await client.call(methods.HASH_KV, {"revision": 1 << 62})
    except EtcdRefused as refusal:
        if "future revision" not in refusal.message:
            raise
    name = f"member {names[status.member_id]} in a cluster of {len(names)}"
    return ", ".join(
        [f"version {status.version}", name, *map(str.strip, status.errors)]
    )


async def _etcd_section(
    client: AgentClient, member: LocalEtcd, login: Login | None, notes: list[str]
) -> dict[str, object]:
    """
    Build the section ``etcd`` of an agent's configuration, if it needs one. Whatever
    could not be checked is added to ``notes``.
    """
    keys: dict[str, object] = {}
    if login is not None:
        keys["auth"] = {"user": login.user, "password": login.read_password()}
        if not await client.auth_enabled():
            notes.append("the password was not checked: etcd's authentication is off")
    if await client.gauge(b"etcd_server_quota_backend_bytes") is None:
        quota = number_in(member.flags.get("quota-backend-bytes", "0"))
        is_known = member.pid and not (member.obstacle or member.has_newer_file)
        if is_known and quota and quota > 0:
            keys["quotaBackendBytes"] = quota
        elif quota != 0 or not is_known:
            notes.append("etcd's quota is not known: set etcd.quotaBackendBytes")
    return {"etcd": keys} if keys else {}


def _keys_of(route: Route) -> dict[str, object]:
    keys: dict[str, object] = {"clientAddr": str(route.address)}
    if (tls := route.tls) is not None:
        keys["caCert"] = tls.ca
        if tls.cert is not None:
            keys["certs"] = {"client": {"cert": tls.cert, "key": tls.key}}
    return keys


def _file_problems(route: Route) -> list[str]:
    """The warnings that an agent would give about a route's TLS files. Blocks."""
    keys = {"kind": AGENT_KIND, "snapshot": {"file": "file:///-/"}, **_keys_of(route)}
    try:
        loaded = load(yaml.safe_dump(keys), source="", host=HostFacts(host_ip=None))
    except ConfigurationError as error:
        raise Failed(f"{error.problems[0].message}; {SET_ADDRESS}") from None
    findings = examine_certificates(loaded.configuration, wall_clock())
    return [f"{finding.path} {finding.problem}" for finding in findings]


def _limits(route: Route) -> Iterator[str]:
    """
    Yield warnings that the connection settings will not work on other machines, or
    under systemd.
    """
    if not is_loopback(route.address.host):
        yield "on each other machine, set clientAddr to the address of its own member"
    for path in (route.tls.ca, route.tls.cert, route.tls.key) if route.tls else ():
        if path and path.startswith(HIDDEN_FROM_SERVICE):
            yield f"e2d-agent.service cannot see {path}: use a file below /etc instead"
