"""``e2d endpoints``: prints the client URLs of the voting members."""

from __future__ import annotations

import os
from collections.abc import Sequence
from typing import TYPE_CHECKING

import click
from attrs import evolve

from e2d.advice import ELSEWHERE, Advice, Command
from e2d.cli.config import file_or_default, json_option
from e2d.cli.daemon.access import (
    DaemonLocation,
    configured_candidates,
    require_address,
    require_daemon_directory,
    socket_candidates,
)
from e2d.cli.daemon.finding import SocketCandidate, find_daemon
from e2d.cli.daemon.loading import load_quietly
from e2d.cli.options import config_option
from e2d.cli.terminal import (
    Failed,
    Unreachable,
    WrongUsage,
    print_json,
    run_with_reactor,
    understood,
)
from e2d.config import ConfigurationError
from e2d.config.needs import DISCOVER, ENDPOINTS, LOGIN, Needs
from e2d.config.sections.certificates import ClientAuth
from e2d.model import EtcdMember, EtcdRole, MemberID, format_id
from e2d.model.etcd import endpoints_of
from e2d.status.document import Status
from e2d.status.health import lacks_address
from e2d.status.text import printable

if TYPE_CHECKING:
    from e2d.config.configuration import Configuration
    from e2d.etcd.client.member_search import MemberList, SearchResult

_MAX_NAMED = 3
"""The maximum number of machines that one error message lists."""


@click.command()
@config_option(
    help="The daemon's configuration file, or a client's; - for standard input."
)
@json_option
def endpoints(config: str | None, *, as_json: bool) -> None:
    """
    Print the client URLs of the voters, separated by commas.

    \b
    For example:
    NO_PROXY='*' etcdctl --endpoints "$(e2d endpoints)" endpoint health

    The daemon on this machine is asked first. Without one, or if -c names another file
    than the daemon's, the command finds the machines by the configuration's discovery.
    It asks their etcd on the port of clientAddr, with the configuration's client
    certificate, its etcd.auth, or both.

    Without quorum it prints the newest list that a member knows, and the exit code is
    1. The exit code is 3 if there is neither a daemon nor a discovery.
    """  # noqa: D301 - click's mark of a paragraph that is not wrapped
    given = None if config is None else load_for_client(config)
    members, is_confirmed = _find(config, given)
    urls = endpoints_of(members)
    if as_json:
        print_json({"endpoints": urls})
    else:
        click.echo(",".join(map(printable, urls)))
    if not is_confirmed:
        raise Failed(
            Advice(
                "no member that answers has quorum, so these endpoints may be out of"
                " date; run ",
                Command("e2d status", where=ELSEWHERE),
                " on a node",
            )
        )


def load_for_client(path: str | None) -> Configuration:
    """
    Read the settings that a client of etcd needs from a configuration file.

    :raises WrongUsage: these settings are not valid.
    """
    try:
        return load_quietly(path, ENDPOINTS).configuration
    except ConfigurationError as error:
        raise WrongUsage(str(error.problems[0])) from None


def member_url(agent: Configuration) -> str:
    """The URL of the member that a backup agent connects to."""
    return f"{'https' if agent.tls else 'http'}://{agent.client.listen}"


def _find(
    path: str | None, given: Configuration | None
) -> tuple[Sequence[EtcdMember], bool]:
    """
    Get etcd's member list from the local daemon, or else from the cluster's machines.

    :param path: the path of the configuration file that the user gave, if any.
    :param given: the configuration in that file.
    :return: the members, and whether a quorum has confirmed the list.
    """
    try:
        status = _daemon_status(path, given)
    except Unreachable as error:
        configuration = given or load_for_client(file_or_default(None))
        own = []
        if configuration.is_agent:
            own = [member_url(configuration)]
        elif not _has_discovery(configuration):
            raise Unreachable(
                Advice(
                    "without a daemon, give -c a file with discovery.initialPeers or"
                    " discovery.type; ",
                    error.message,
                )
            ) from None
    else:
        if status.cluster.members is not None and status.loop.problem is None:
            return members_of(status), True
        configuration = given or _daemon_file(status)
        own = [] if lacks_address(status) else [status.etcd.client_url]
        if not _has_discovery(configuration):
            require_address(status)
    from e2d.tap.member_search import search_members

    if configuration.etcd.auth is not None:  # etcd will say if it needs a certificate
        certs = evolve(configuration.certs, client_auth=ClientAuth.PASSWORD)
        configuration = evolve(configuration, certs=certs)
    _check_certificates(configuration)
    _check_password(configuration)
    result = run_with_reactor(
        lambda reactor: search_members(reactor, configuration, own)
    )
    member_list = _choose(*result, () if configuration.is_agent else own)
    return member_list.members, member_list.confirmed


def _daemon_status(path: str | None, given: Configuration | None) -> Status:
    """
    Read the status of the local daemon, if it belongs to the given configuration.

    :raises Unreachable: no daemon of the configuration's cluster answers.
    """
    candidates = _candidates(path, given)
    _socket, sent = find_daemon(candidates, has_socket_option=False)
    status = understood(Status, sent)
    if given is None or _is_same_file(path, status.node.config):
        return status
    # Two clusters may both have the default name and the packaged data directory.
    if _has_discovery(given):
        raise Unreachable("the daemon on this machine has another configuration")
    if status.node.cluster_name != given.cluster_name:
        name = printable(status.node.cluster_name)
        raise Unreachable(f"the daemon on this machine is in another cluster, {name}")
    return status


def _candidates(path: str | None, given: Configuration | None) -> list[SocketCandidate]:
    if given is None:
        return socket_candidates(DaemonLocation(None, None))
    data_dir = os.path.abspath(given.data_dir)
    # Links lead to any daemon. So does the packaged socket, if the data is not here.
    return [
        evolve(candidate, asked_for=path and os.path.abspath(path))
        for candidate in configured_candidates(path, data_dir, given.api.socket)
        if not candidate.linked
        and (candidate.data_dir is None or os.path.isdir(data_dir))
    ]


def _check_certificates(configuration: Configuration) -> None:
    """
    Check that the TLS files for connecting to etcd can be read.

    :raises WrongUsage: a file can't be read, so no member would answer.
    """
    from e2d.etcd.client.access import client_tls
    from e2d.support.files import open_regular

    if not configuration.tls_stage.uses_tls or not (tls := client_tls(configuration)):
        return
    pair = tls.client_certificate()
    if not all(map(os.path.exists, filter(None, pair))):
        pair = tls.cert, tls.key  # only a node has the peer's to fall back on
    for path in filter(None, (tls.ca, *pair)):
        try:
            os.close(open_regular(path, os.O_RDONLY))
        except OSError as error:
            raise WrongUsage(
                f"could not read {os.path.abspath(path)}: {error.strerror}; check"
                " caCert, and certs.client or client.crt and client.key beside it, or"
                " set etcd.auth if clients need only a password"
            ) from None


def _check_password(configuration: Configuration) -> None:
    """Raise `WrongUsage` if the password for etcd is unreadable or empty."""
    from e2d.etcd.client.access import etcd_login, usable_passwords
    from e2d.interfaces import EtcdError

    try:
        if login := etcd_login(configuration):
            usable_passwords(login)
    except EtcdError as error:
        raise WrongUsage(f"{error}; check etcd.auth") from None


def _has_discovery(configuration: Configuration) -> bool:
    discovery = configuration.discovery
    return bool(discovery.initial_peers) or discovery.is_asked


def _is_same_file(path: str | None, other: str) -> bool:
    return path is not None and os.path.realpath(path) == os.path.realpath(other)


def _daemon_file(status: Status) -> Configuration:
    if not os.path.isfile(status.node.config):
        raise Failed(
            Advice(
                "the daemon on this machine has no current member list; run ",
                Command("e2d status"),
                ", or give -c a file with the cluster's discovery",
            )
        )
    require_daemon_directory(status, Needs((*LOGIN.paths, *DISCOVER.paths)))
    return load_for_client(status.node.config)


def members_of(status: Status) -> list[EtcdMember]:
    """The members in a status; none if the daemon has no member list."""
    return [
        EtcdMember(
            member_id=MemberID(int(member.member_id, 16)),
            name=member.name,
            role=EtcdRole(member.role),
            client_urls=member.client_urls,
        )
        for member in status.cluster.members or ()
    ]


def _choose(
    result: SearchResult, discovery_problem: str | None, own: Sequence[str]
) -> MemberList:
    """
    Choose among the member lists that etcd servers returned: the newest that a quorum
    has confirmed, or else the newest.

    :param discovery_problem: why the lookup of machines failed, for the error if there
        is no list.
    :param own: the URLs of the local daemon's etcd; empty without a daemon.
    """
    lists = [answer for answer in result.lists if answer.confirmed] or result.lists
    if not lists:
        reason = _why_none(result, discovery_problem)
        if own:
            reason = Advice(
                "the daemon has no member list: run ",
                Command("e2d status"),
                ". Also, ",
                reason,
            )
        raise Failed(reason)
    clusters = {answer.status.cluster_id: answer.address for answer in lists}
    if len(clusters) > 1:
        places = sorted(
            f"{format_id(cluster_id)} at {address}"
            for cluster_id, address in clusters.items()
        )
        raise Failed(
            f"discovery leads to several clusters ({', '.join(places[:_MAX_NAMED])});"
            " narrow it to the machines of one"
        )
    return max(
        lists, key=lambda answer: (answer.status.raft_index, answer.status.raft_term)
    )


def _why_none(result: SearchResult, discovery_problem: str | None) -> str:
    from e2d.interfaces import EtcdDenied, EtcdUnavailable

    if not result.errors:
        problem = discovery_problem or "discovery finds no machines"
        return Advice(f"{problem}; check it with ", Command("e2d discover"))
    for address, error in result.errors.items():
        if isinstance(error, EtcdDenied):
            return f"etcd at {address}: {error}; set etcd.auth to a user of etcd"
    reasons = [
        str(error) if isinstance(error, EtcdUnavailable) else f"{address}: {error}"
        for address, error in result.errors.items()
    ]
    if len(reasons) > _MAX_NAMED:
        reasons[_MAX_NAMED:] = [f"and {len(reasons) - _MAX_NAMED} more"]
    return (
        f"no member answers ({'; '.join(filter(None, [discovery_problem, *reasons]))});"
        " check discovery, if any, clientAddr, and caCert with its client certificate"
    )
