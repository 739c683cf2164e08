"""``e2d certs init``, ``generate`` and ``show``, which need no daemon."""

from __future__ import annotations

import os
import secrets
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from datetime import UTC, datetime, timedelta
from glob import glob
from typing import Any

import click
from attrs import evolve
from cryptography import x509

from e2d import config
from e2d.advice import ELSEWHERE, Advice, Command
from e2d.cli.certs.ca_rotation import rotate
from e2d.cli.certs.expiry import expiring, for_application, valid_for_option
from e2d.cli.certs.tls_migration import migration
from e2d.cli.config import file_or_default, load_or_refuse
from e2d.cli.options import config_option, path_option
from e2d.cli.terminal import Failed, WrongUsage, print_json
from e2d.cli.text import paragraph
from e2d.config.configuration import Configuration
from e2d.config.host_addresses import MissingAddress
from e2d.config.needs import CA, CERTIFICATES, Needs
from e2d.etcd.certs.leaves import Leaf, leaves_of
from e2d.etcd.certs.pem_files import (
    CertificateError,
    load_authority,
    locked,
    read_certificates,
    read_key,
    replace_files,
)
from e2d.model.trust import PEER_NAME
from e2d.pki.certificates import EXTENSION_ERRORS, common_name_of, names_of
from e2d.pki.chains import ca_id
from e2d.pki.issuing import (
    Authority,
    LeafKind,
    alt_name,
    certificate_pem,
    common_name,
    extend_authority,
    fingerprint,
    make_authority,
)
from e2d.pki.keys import DEFAULT_KEY_TYPE, KEY_TYPES, belongs_to, key_pem, key_type_of
from e2d.pki.renewal import USAGE_WORDS, usages_of
from e2d.status.text import format_days_left, format_time, printable

_DAYS = click.IntRange(1, 36500)

_OWN_USERS = ("etcd-client", "e2d")
"""
The names that e2d may have as a user of etcd: the default, and the name that ``e2d
init`` configures.
"""

_NOT_RENEWED = Advice(
    "If the client already runs, restart it once it has the new files.\n"
    "e2d will not renew a client's certificate: issue a new one before that day.\n"
    "A timer on the client can check it with ",
    Command("e2d certs show --cert-dir DIR --valid-for 30d", where=ELSEWHERE),
)

_directory_option = path_option(
    "--cert-dir",
    metavar="DIR",
    help="The directory with the certificates. Default: the current one.",
)
_config_option = config_option(
    "path", help="Take the file paths and host names from this configuration instead."
)
_key_option = click.option(
    "--key-type",
    type=click.Choice(list(KEY_TYPES)),
    metavar="TYPE",
    help=f"The type of key, one of {', '.join(KEY_TYPES)}. Default:"
    f" {DEFAULT_KEY_TYPE}.",
)


@click.group(commands=[migration, rotate])
def certs() -> None:
    """Create, show and rotate certificates."""


def _now() -> datetime:
    return datetime.now(tz=UTC)  # noqa: TID251 - a command, at the time of day


@contextmanager
def _issuing(ca_cert: str) -> Iterator[None]:
    try:
        with locked(ca_cert):
            yield
    except CertificateError as error:
        raise Failed(str(error)) from None


def _configuration(
    path: str | None, directory: str | None, needs: Needs = CERTIFICATES
) -> Configuration:
    """
    Load the configuration at ``path``. Without a path, make one for a node on loopback
    whose certificates are in ``directory``.
    """
    if path is None:
        ca, key = (os.path.join(directory or "", name) for name in ("ca.crt", "ca.key"))
        host = config.HostFacts(host_ip="127.0.0.1")
        plain = config.load("{}", source="", host=host).configuration
        return evolve(plain, ca_cert=ca, ca_key=key, certs=plain.certs.next_to(ca))
    if directory is not None:
        raise WrongUsage("give either -c or --cert-dir, not both")
    configuration = load_or_refuse(path, needs).configuration
    if not configuration.tls:
        raise WrongUsage(f"{path} has no caCert; add it, or give --cert-dir")
    return configuration


def _ca_files(configuration: Configuration) -> tuple[str, str]:
    if configuration.ca_cert is None or configuration.ca_key is None:
        raise WrongUsage(
            "the configuration has no caKey; use --cert-dir with the directory that"
            " contains ca.key"
        )
    return configuration.ca_cert, configuration.ca_key


def _report(path: str, certificate: x509.Certificate) -> None:
    names = ", ".join(names_of(certificate)) or certificate.subject.rfc4514_string()
    end = format_time(certificate.not_valid_after_utc)
    click.echo(printable(f"wrote {path}: {names}; valid until {end}"))


# -- init -------------------------------------------------------------------------


@certs.command()
@_directory_option
@_config_option
@_key_option
@click.option(
    "--days",
    type=_DAYS,
    default=3650,
    show_default=True,
    metavar="N",
    help="How many days the CA is valid.",
)
@click.option(
    "--force",
    is_flag=True,
    help="Replace an existing CA; copies of its files are kept.",
)
@click.option(
    "--renew", is_flag=True, help="Extend the CA's validity, keeping its key."
)
def init(
    *,
    cert_dir: str | None,
    path: str | None,
    key_type: str | None,
    days: int,
    force: bool,
    renew: bool,
) -> None:
    """
    Create a CA: ca.crt and ca.key.

    Create one CA for the whole cluster. Keep a copy of ca.key elsewhere: it is needed
    to decrypt the cluster's backups.
    """
    if renew and (force or key_type):
        raise WrongUsage(
            "--renew keeps the CA's key, so it cannot be used with --force or"
            " --key-type"
        )
    cert_path, key_path = _ca_files(_configuration(path, cert_dir, CA))
    if os.path.realpath(cert_path) == os.path.realpath(key_path):
        raise WrongUsage(
            f"caCert and caKey are both {cert_path}, so the key would be overwritten;"
            " use a separate file for the key"
        )
    with suppress(OSError):  # for the lock; writing says what is wrong
        os.makedirs(os.path.dirname(cert_path), 0o755)
    with _issuing(cert_path):
        if renew:
            _renew_ca(cert_path, key_path, timedelta(days))
            return
        existing = [file for file in (key_path, cert_path) if os.path.lexists(file)]
        if existing and not force:
            raise CertificateError(
                f"{existing[0]} already exists, and a cluster and its backups may"
                " depend on it; choose another --cert-dir, or replace it with --force"
            )
        key = KEY_TYPES[key_type or DEFAULT_KEY_TYPE]()
        certificate = make_authority(key, timedelta(days), _now()).certificate
        _keep_copies(existing)
        replace_files({key_path: key_pem(key), cert_path: certificate_pem(certificate)})
    _report(f"{cert_path} and {key_path}", certificate)


def _keep_copies(paths: Sequence[str]) -> None:
    suffix = f".aside-{_now():%Y%m%d}-{secrets.token_hex(4)}"
    for path in paths:
        try:
            os.link(path, path + suffix, follow_symlinks=False)
        except OSError as error:
            raise CertificateError(
                f"cannot keep a copy of {path}: {error.strerror}; move the file away"
                " and try again"
            ) from None
        _report_copies([path + suffix])


def _report_copies(paths: Sequence[str]) -> None:
    for path in paths:
        click.echo(printable(f"the old file is kept as {path}"))


def _renew_ca(cert_path: str, key_path: str, lifetime: timedelta) -> None:
    certificates = read_certificates(cert_path)
    key = read_key(key_path)
    own = [cert for cert in certificates if belongs_to(key, cert)]
    if not own or own[0].issuer != own[0].subject:
        raise CertificateError(
            f"{cert_path} cannot be renewed, because it contains no certificate that"
            f" is self-signed with {key_path}; ask its issuer for a new one"
        )
    renewed = extend_authority(Authority(own[0], key), lifetime, _now())
    others = [cert for cert in certificates if cert not in own]
    _keep_copies([cert_path])
    replace_files({cert_path: b"".join(map(certificate_pem, [renewed, *others]))})
    _report(cert_path, renewed)
    click.echo("Copy it to all nodes and clients, and restart the clients.")


# -- generate ---------------------------------------------------------------------


@certs.command()
@click.argument("kind", type=click.Choice(["all", "server", "peer", "client"]))
@_directory_option
@_config_option
@click.option(
    "--alt-names",
    metavar="A,B",
    multiple=True,
    help="Additional DNS names and IP addresses for the certificates.",
)
@path_option(
    "--out-dir",
    metavar="DIR",
    help="Issue for another host: write the files and a copy of ca.crt to DIR, and"
    " leave out this host's names.",
)
@click.option(
    "--client-cn",
    metavar="USER",
    help="The client certificate's common name, which is its etcd user; empty for"
    " none. Give each client its own: the default is e2d's.",
)
@click.option(
    "--json-gateway",
    is_flag=True,
    help="Make server.crt usable by etcd's JSON gateway, as certs.jsonGateway does.",
)
@_key_option
@click.option(
    "--days",
    type=_DAYS,
    metavar="N",
    help="How many days the certificates are valid. Default: certs.lifetime, a year.",
)
def generate(
    kind: str,
    *,
    cert_dir: str | None,
    path: str | None,
    out_dir: str | None,
    key_type: str | None,
    **options: Any,  # noqa: ANN401 - see `_with_options`
) -> None:
    """
    Issue certificates with new keys.

    The server and peer certificates name this host, all its addresses, loopback, and
    --alt-names. A certificate that is replaced keeps its names, its user and its key
    type; remove its file first to drop those. Copies of the old files are kept. A
    running etcd uses the new files at once, but many clients need a restart.
    """
    from e2d.discovery.host import available_addresses

    configuration = _with_options(_configuration(path, cert_dir), **options)
    if (
        isinstance(missing := configuration.address, MissingAddress)
        and not missing.is_named
        and kind != "client"
    ):
        lacks = "the certificates may lack this node's address"
        click.echo(f"warning: {lacks}: e2d would be {missing.reason}", err=True)
    cert_path, key_path = _ca_files(configuration)
    if not os.path.lexists(cert_path):
        init = Command("e2d certs init")
        raise Failed(
            Advice(
                f"{cert_path} does not exist; set --cert-dir to the CA's directory, or"
                " create a CA with ",
                init.with_options("--cert-dir", cert_dir) if cert_dir else init,
            )
        )
    if out_dir is not None and path is not None:
        raise WrongUsage("--out-dir cannot be used with -c; use it with --cert-dir")
    with _issuing(cert_path):
        authority = load_authority(cert_path, key_path, _now())
        # With the other two certificates, the client's is meant for e2d.
        own_users = (
            () if kind == "all" else _own_users(configuration, options["client_cn"])
        )
        if out_dir is not None:
            configuration = _with_options(_configuration(None, out_dir), **options)
            _warn_without_names(configuration, kind)
            _copy_ca(cert_path, configuration)
        leaves = leaves_of(configuration, None if out_dir else available_addresses())
        chosen = {
            leaf.files: leaf
            for leaf in leaves
            if kind in {"all", leaf.needs.kind.value}
        }
        for leaf in chosen.values():
            _generate(leaf, authority, key_type)
            if leaf.needs.kind is LeafKind.CLIENT:
                _warn_of_user(leaf, own_users)
    if kind == "client":
        click.echo(_NOT_RENEWED)


def _own_users(configuration: Configuration, asked: str | None) -> Sequence[str]:
    """
    The user names under which e2d itself may log in to etcd. In a node's directory, the
    client certificate shows the exact name.
    """
    files = configuration.certs
    if asked is None and files.client_common_name:
        return (files.client_common_name,)
    if os.path.exists(files.peer_cert or ""):
        with suppress(CertificateError):
            return (common_name_of(read_certificates(files.client_cert or "")[0]),)
    return _OWN_USERS


def _warn_of_user(leaf: Leaf, own_users: Sequence[str]) -> None:
    user = common_name_of(leaf.chain()[0])
    if user == PEER_NAME:
        risk = "the members' name, so it can use the peer port, which checks no roles"
    elif user and user in own_users:
        risk = "a name that e2d uses for itself, so it may have the role root"
    else:
        return
    warning = (
        f"warning: {leaf.files.cert} is for {user}, {risk}; give each client its own"
        " name with --client-cn"
    )
    click.echo(printable(warning), err=True)


def _generate(leaf: Leaf, authority: Authority, key_type: str | None) -> None:
    types = (key_type or "", *map(key_type_of, leaf.chain()[:1]), DEFAULT_KEY_TYPE)
    key = next(KEY_TYPES[name] for name in types if name in KEY_TYPES)()
    _report_copies(leaf.issue(authority, _now(), key))
    _report(leaf.files.cert, read_certificates(leaf.files.cert)[0])
    for name in leaf.needs.names:
        if not authority.may_certify(name):
            click.echo(
                f"warning: the CA may not certify {name.value}, so the certificate"
                " does not include that name",
                err=True,
            )


# Go e2d's short name for the command.
certs.add_command(
    click.Command(
        "gen", callback=generate.callback, params=generate.params, hidden=True
    )
)


def _warn_without_names(other_host: Configuration, kind: str) -> None:
    if kind != "client" and not (
        other_host.certs.alt_names or os.path.exists(other_host.certs.peer_cert or "")
    ):
        click.echo(
            "warning: without --alt-names the certificates are valid for loopback"
            " addresses only",
            err=True,
        )


def _copy_ca(source: str, destination: Configuration) -> None:
    cert_path, key_path = _ca_files(destination)
    if os.path.lexists(key_path):
        raise CertificateError(
            f"{key_path} exists; choose an --out-dir that does not contain a CA's key"
        )
    ours = read_certificates(source)
    theirs = read_certificates(cert_path) if os.path.lexists(cert_path) else ours
    if set(map(ca_id, ours)).isdisjoint(map(ca_id, theirs)):
        raise CertificateError(
            f"{cert_path} belongs to another CA; choose another --out-dir"
        )
    if os.path.lexists(cert_path):
        if theirs == ours:
            return
        _keep_copies([cert_path])
    replace_files({cert_path: b"".join(map(certificate_pem, ours))})


def _with_options(
    configuration: Configuration,
    *,
    alt_names: Sequence[str],
    client_cn: str | None,
    json_gateway: bool,
    days: int | None,
) -> Configuration:
    names = " ".join(alt_names).replace(",", " ").split()
    try:
        for name in names:
            alt_name(name)
    except ValueError as error:
        raise WrongUsage(f"--alt-names: {error}") from None
    try:
        if client_cn:
            common_name(client_cn)
    except ValueError:
        raise WrongUsage("--client-cn: give a name of at most 64 bytes") from None
    old = configuration.certs
    new = evolve(
        old,
        alt_names=(*old.alt_names, *names),
        client_common_name=old.client_common_name if client_cn is None else client_cn,
        json_gateway=json_gateway or old.json_gateway,
        lifetime=old.lifetime if days is None else timedelta(days).total_seconds(),
    )
    return evolve(configuration, certs=new)


# -- show -------------------------------------------------------------------------


@certs.command()
@_directory_option
@_config_option
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
@valid_for_option
def show(
    *,
    cert_dir: str | None,
    path: str | None,
    as_json: bool,
    valid_for: timedelta | None,
) -> None:
    """
    Show the names and the expiry of certificates, and what is wrong with them.

    The exit code is 1 if one of them would be refused now, or expires within
    --valid-for.
    """
    from e2d.etcd.client.certificates import certificate_paths, examine_certificates

    if cert_dir is None and not glob("*.crt"):
        path = file_or_default(path)
    configuration = _configuration(path, cert_dir)
    now = _now()
    if path is None:
        configuration = evolve(configuration, required_cluster_size=3)
    paths = certificate_paths(configuration)
    # A directory may hold the CA alone, or the files of a client.
    absent = [
        file
        for kind, file in paths.items()
        if kind != "ca" and path is None and not os.path.lexists(file)
    ]
    problems = [
        problem
        for problem in examine_certificates(configuration, now)
        if problem.path not in absent
    ]
    if valid_for is not None:
        problems += expiring(configuration, now, valid_for)
    problems = [for_application(problem, paths, absent) for problem in problems]
    shown = [
        document
        for kind, file in paths.items()
        for document in _documents(kind, file, now)
    ]
    if as_json:
        print_json({"certificates": shown, "problems": list(map(str, problems))})
    else:
        for document in shown:
            click.echo("\n".join(_lines(document)))
        for problem in problems:
            click.echo(
                printable(f"{'error' if problem.stops else 'warning'}: {problem}"),
                err=True,
            )
    if any(problem.stops for problem in problems):
        raise click.exceptions.Exit(1)


def _documents(kind: str, path: str, now: datetime) -> Iterator[dict[str, Any]]:
    """
    Describe a file's certificates as JSON: all of a CA's, and otherwise the first.

    Errors are ignored here, because the check of the certificates reports them.
    """
    with suppress(CertificateError, *EXTENSION_ERRORS):
        certificates = read_certificates(path)
        if kind != "ca":
            certificates = certificates[:1]  # the rest are its issuers
        for cert in certificates:
            usages = () if kind == "ca" else usages_of(cert)
            yield {
                "kind": kind,
                "path": path,
                "subject": cert.subject.rfc4514_string(),
                "issuer": cert.issuer.rfc4514_string(),
                "names": list(names_of(cert)),
                "usages": [USAGE_WORDS.get(use, use.dotted_string) for use in usages],
                "key_type": key_type_of(cert),
                "sha256": fingerprint(cert),
                "expires_at": f"{cert.not_valid_after_utc:%Y-%m-%dT%H:%M:%SZ}",
                "days_left": (cert.not_valid_after_utc - now) / timedelta(days=1),
            }


def _lines(document: dict[str, Any]) -> Iterator[str]:
    yield printable(document["path"])
    left = format_days_left(document["days_left"])
    rows = {
        "subject": f"{document['subject']}, key type {document['key_type']}",
        "issuer": document["issuer"],
        "names": ", ".join(document["names"]),
        "used as": " and ".join(document["usages"]),
        "expires": f"{document['expires_at']}: {left}",
        "sha256": document["sha256"],
    }
    for label, text in rows.items():
        if text:
            yield from paragraph(f"  {label}", printable(text), 11)
