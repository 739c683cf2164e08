"""``e2d etcdctl``."""

from __future__ import annotations

import os
import shutil
import signal
from collections.abc import Sequence
from typing import TYPE_CHECKING

import click

from e2d.cli.daemon.access import DaemonLocation, daemon_options, read_status
from e2d.cli.endpoints import load_for_client, member_url, members_of
from e2d.cli.terminal import Failed, NotForAgent, WrongUsage
from e2d.etcd.bundled import bundled_tool
from e2d.etcd.process.versions import LINES
from e2d.model.etcd import endpoints_of, line_text
from e2d.support.files import explain_error

if TYPE_CHECKING:
    from e2d.config.configuration import Configuration


@click.command(context_settings={"allow_interspersed_args": False})
@daemon_options
@click.argument("words", nargs=-1, required=True)
def etcdctl(where: DaemonLocation, words: Sequence[str]) -> None:
    """
    Run etcdctl on the voters, with this node's certificate and login.

    \b
    For example: e2d etcdctl endpoint health

    Flags of etcdctl go behind its command, and replace what e2d would set: --endpoints
    chooses a member. The daemon must be running, unless it is a backup agent, whose own
    member is used. The exit code is that of etcdctl.
    """  # noqa: D301 - click's mark of a paragraph that is not wrapped
    if "ETCDCTL_ENDPOINTS" in os.environ:
        raise WrongUsage("ETCDCTL_ENDPOINTS may name another cluster: unset it")
    version = None
    try:
        status = read_status(where)
        version = status.etcd.version
        path = status.node.config
        urls = ",".join(endpoints_of(members_of(status))) or status.etcd.client_url
    except NotForAgent as agent:
        path, urls = agent.config, member_url(load_for_client(agent.config))
    flags, program = {"endpoints": urls}, None
    given = {each.partition("=")[0] for each in words}
    if where.config or os.path.isfile(path):
        configuration = load_for_client(where.config or path)
        flags |= _credentials(configuration)
        beside = os.path.dirname(configuration.etcd.binary or "")
        program = shutil.which("etcdctl", path=beside)
    program = program or _default_program(version)
    ours = {
        f"ETCDCTL_{name.upper()}": value
        for name, value in flags.items()
        if f"--{name}" not in given
    }
    signal.signal(signal.SIGPIPE, signal.SIG_DFL)  # Python ignores it
    try:
        os.execvpe(program, ["etcdctl", *words], ours | os.environ)  # noqa: S606 - no shell
    except OSError as error:
        advice = "install it beside etcd.binary or in a directory on PATH"
        raise Failed(f"could not run etcdctl: {error.strerror}; {advice}") from None


def _default_program(version: str | None) -> str:
    """The etcdctl of etcd's bundled line, else of PATH, else of the newest line."""
    return (
        bundled_tool("etcdctl", version)
        or shutil.which("etcdctl")
        or bundled_tool("etcdctl", line_text(LINES[-1]))
        or "etcdctl"
    )


def _credentials(configuration: Configuration) -> dict[str, str]:
    """By the names of etcdctl's flags."""
    from e2d.etcd.client.access import client_tls, etcd_login

    files: dict[str, str | None] = {}
    if configuration.tls_stage.uses_tls and (tls := client_tls(configuration)):
        cert, key = tls.client_certificate()
        files = {"cacert": tls.ca, "cert": cert, "key": key}
    flags = {name: os.path.abspath(path) for name, path in files.items() if path}
    if login := etcd_login(configuration):
        try:
            flags["user"] = f"{login.user}:{login.read_password()}"
        except OSError as error:
            why = explain_error(error, "etcd.auth", "read the password")
            raise Failed(why) from None
        except ValueError as error:
            raise Failed(str(error)) from None
    return flags
