"""``e2d etcdctl``: runs etcdctl with this cluster's endpoints and credentials."""

from __future__ import annotations

import os
import re
import shutil
import signal
import subprocess
from collections.abc import Container, Sequence
from itertools import chain, takewhile
from typing import TYPE_CHECKING

import click

from e2d.cli.daemon.access import (
    DaemonLocation,
    daemon_options,
    read_status,
    require_address,
    require_daemon_directory,
)
from e2d.cli.endpoints import load_for_client, member_url, members_of
from e2d.cli.terminal import Failed, NotForAgent, WrongUsage
from e2d.etcd.bundled import bundled_tool
from e2d.etcd.process.versions import LINES
from e2d.model.etcd import endpoints_of, line_text
from e2d.support.files import explain_error
from e2d.support.machine.executables import execution_failure

if TYPE_CHECKING:
    from e2d.status.document import Status
from e2d.config.configuration import Configuration
from e2d.config.needs import LOGIN

_REFUSED = b"authentication failed"
"""
The text of etcd's error for a wrong password: ``ErrGRPCAuthFailed`` in
``api/v3rpc/rpctypes/error.go``.
"""

_FLAGS_WITH_VALUE = {"endpoints", "cacert", "cert", "key", "user", "dial-timeout"}
_SWITCHES = {"insecure-transport", "insecure-skip-tls-verify"}
"""
The connection flags of etcdctl that take no value. Like `_FLAGS_WITH_VALUE`, they are
from the global options in ``etcdctl --help``.
"""

_RUN_PROGRAMS = {"lock", "watch"}
"""The commands of etcdctl that can run a program, which inherits their environment."""


@click.command(context_settings={"allow_interspersed_args": False})
@daemon_options
@click.argument("words", nargs=-1, required=True)
def etcdctl(where: DaemonLocation, words: Sequence[str]) -> None:
    """
    Run etcdctl on the voters, with this node's certificate and login.

    \b
    For example: e2d etcdctl endpoint health

    Flags of etcdctl go behind its command, and replace what e2d would set: --endpoints
    chooses a member; snapshot save otherwise uses this node's. The daemon must be
    running, unless it is a backup agent, whose own member is used. No proxy is used.
    The exit code is that of etcdctl.
    """  # noqa: D301 - click's mark of a paragraph that is not wrapped
    if "ETCDCTL_ENDPOINTS" in os.environ:
        raise WrongUsage("ETCDCTL_ENDPOINTS may name another cluster: unset it")
    given = _connection_flags(words)
    version = None
    try:
        status = read_status(where)
        if "endpoints" not in given:
            require_address(status)
        version = status.etcd.version
        path = where.config or _daemon_file(status)
        takes_one = tuple(words[:2]) == ("snapshot", "save")
        voters = () if takes_one else endpoints_of(members_of(status))
        urls = ",".join(voters) or status.etcd.client_url
    except NotForAgent as agent:
        path = agent.config
        urls = member_url(load_for_client(agent.config))
    flags = {"endpoints": urls}
    etcd_directory = ""
    logins: list[str] = []
    if where.config or os.path.isfile(path):
        configuration = load_for_client(where.config or path)
        _keep_auth_on(words, configuration)
        flags |= _tls_files(configuration)
        if logins := _logins(configuration):
            flags["user"] = logins[0]
        etcd_directory = os.path.dirname(configuration.etcd.binary or "")
    program = shutil.which("etcdctl", path=etcd_directory) or default_etcdctl(version)
    os.environ["NO_PROXY"] = _no_proxy(words[0], given.get("endpoints", [urls]))
    if len(logins) > 1 and "user" not in given and _is_refused(program, flags, given):
        flags["user"] = logins[1]
    signal.signal(signal.SIGPIPE, signal.SIG_DFL)  # Python ignores it
    try:
        os.execvpe(program, ["etcdctl", *words], _environment(flags, given))  # noqa: S606 - no shell
    except OSError as error:
        raise Failed(_why_not_run(program, etcd_directory, error)) from None


def _daemon_file(status: Status) -> str:
    require_daemon_directory(status, LOGIN)
    return status.node.config


def _why_not_run(program: str, etcd_directory: str, error: OSError) -> str:
    beside_etcd = execution_failure(program, etcd_directory)
    if failure := beside_etcd or execution_failure(program):
        return f"{failure}; {failure.remedy}"
    advice = "install it beside etcd.binary or in a directory on PATH"
    return f"could not run etcdctl: {error.strerror}; {advice}"


def _keep_auth_on(words: Sequence[str], configuration: Configuration) -> None:
    if (
        tuple(words[:2]) == ("auth", "disable")
        and configuration.certs.wants_passwords_only
    ):
        raise Failed(
            "anybody could then use etcd: first set certs.clientAuth: certificate on"
            " all nodes, and reload e2d"
        )


def _connection_flags(words: Sequence[str]) -> dict[str, list[str]]:
    """
    Find the flags among etcdctl's arguments that say how to reach etcd, and return the
    arguments of each flag by its name.
    """
    given: dict[str, list[str]] = {}
    remaining = takewhile(lambda word: word != "--", words)
    for word in remaining:
        name, equals, _ = word.removeprefix("--").partition("=")
        if word.startswith("--") and name in _FLAGS_WITH_VALUE | _SWITCHES:
            given.setdefault(name, []).append(word)
            if name in _FLAGS_WITH_VALUE and not equals:
                given[name].append(next(remaining, ""))
    return given


def _no_proxy(command: str, endpoints: Sequence[str]) -> str:
    """
    The ``NO_PROXY`` with which etcdctl reaches the members directly.

    That is all hosts, since ``--cluster`` finds more members. But a program that
    etcdctl runs may need its proxy. Go prefers this variable to ``no_proxy``:
    https://pkg.go.dev/golang.org/x/net/http/httpproxy#FromEnvironment

    :param endpoints: lists of URLs, perhaps with their flag.
    """
    if command not in _RUN_PROGRAMS:
        return "*"
    own = os.environ.get("NO_PROXY") or os.environ.get("no_proxy")
    addresses = re.sub(r"--endpoints[=,]|\w+://|/", "", ",".join(endpoints))
    return own if own == "*" else ",".join(filter(None, (own, addresses)))


def _environment(flags: dict[str, str], given: Container[str]) -> dict[str, str]:
    """
    The environment for etcdctl, with ``flags`` as ``ETCDCTL_*`` variables.

    Flags that the user has given are left out: etcdctl refuses to get a setting both
    ways.
    """
    ours = {
        f"ETCDCTL_{name.upper()}": value
        for name, value in flags.items()
        if name not in given
    }
    return ours | os.environ


def _is_refused(
    program: str, flags: dict[str, str], given: dict[str, list[str]]
) -> bool:
    """Whether etcd refuses the password. Other failures are left to the real run."""
    try:
        result = subprocess.run(  # noqa: S603 - no shell
            [program, "member", "list", *chain(*given.values())],
            env=_environment(flags, given),
            input=b"",
            capture_output=True,
            timeout=30,
            check=False,
        )
    except (OSError, subprocess.TimeoutExpired):
        return False
    # With an empty first line, etcdctl does not even try to log in.
    return flags["user"].partition(":")[2] == "" or _REFUSED in result.stderr


def default_etcdctl(version: str | None) -> str:
    """
    The etcdctl to run: the one bundled with this minor version of etcd, else the one on
    PATH, else the newest bundled one.
    """
    return (
        bundled_tool("etcdctl", version)
        or shutil.which("etcdctl")
        or bundled_tool("etcdctl", line_text(LINES[-1]))
        or "etcdctl"
    )


def _tls_files(configuration: Configuration) -> dict[str, str]:
    """The paths of the client's TLS files, by the names of etcdctl's flags."""
    from e2d.etcd.client.access import client_tls

    files: dict[str, str | None] = {}
    if configuration.tls_stage.uses_tls and (tls := client_tls(configuration)):
        cert, key = tls.client_certificate()
        files = {"cacert": tls.ca, "cert": cert, "key": key}
    return {name: os.path.abspath(path) for name, path in files.items() if path}


def _logins(configuration: Configuration) -> list[str]:
    """
    The ``user:password`` values for etcdctl's ``--user``, in the order in which the
    daemon tries them.
    """
    from e2d.etcd.client.access import etcd_login

    if login := etcd_login(configuration):
        try:
            return [f"{login.user}:{password}" for password in login.read_passwords()]
        except OSError as error:
            reason = explain_error(error, "etcd.auth", "read the password")
            raise Failed(reason) from None
        except ValueError as error:
            raise Failed(str(error)) from None
    return []
