"""
``e2d config``: checks and shows configurations, and prints their schema.

``check`` also looks at what a configuration refers to on this machine: certificates,
keys, hooks, and the TLS of a cluster whose data is here.
"""

from __future__ import annotations

import json
import os
import sys
from collections.abc import Iterator
from datetime import UTC, datetime
from typing import TYPE_CHECKING

import click
from attrs import evolve

from e2d.advice import Advice
from e2d.cli.daemon.files import default_file, local_file, packaged_file, service_file
from e2d.cli.daemon.loading import load, require_directory
from e2d.cli.options import config_option
from e2d.cli.terminal import (
    WrongUsage,
    advise_for_file,
    completed,
    echo,
)
from e2d.config import (
    ConfigProblem,
    ConfigurationError,
    Loaded,
    show,
)
from e2d.config.needs import Needs
from e2d.config.portable import SERVICE_DATA
from e2d.config.sections.gossip import parse_ring_keys
from e2d.config.sections.snapshot import other_scheme
from e2d.formats.text_files import text_of
from e2d.model.codes import Code, is_acknowledged

if TYPE_CHECKING:
    from e2d.etcd.certs.leaves import Leaf
    from e2d.pki.renewal import Renewal


_WRONG_CONFIGURATION = 2

file_option = config_option(
    "path",
    help="The configuration file; - for standard input. Default: ./config.yaml, else "
    "the packaged service's file, else the running daemon's.",
)
json_option = click.option("--json", "as_json", is_flag=True, help="Print JSON.")


@click.group()
def config() -> None:
    """Check and show configurations."""


@config.command()
@file_option
@json_option
def check(path: str | None, *, as_json: bool) -> None:
    """
    List all errors of a configuration.

    Certificates, keys and hooks are checked as well if their files are on this machine.
    The exit code is 0 if the configuration can be used, and 2 if not.
    """
    from e2d.support.exposure import exposure_warnings

    errors: tuple[ConfigProblem, ...]
    warnings: tuple[ConfigProblem, ...] = ()
    notice = ""
    if path is None and not local_file():
        path = _announced(default_file(_running_or_unedited_file))
    try:
        loaded = load(path)
    except ConfigurationError as error:
        errors = error.problems
    else:
        notice = loaded.notice
        tls_errors, tls_warnings = _mixed_tls_problems(loaded)
        errors = (
            *_key_errors(loaded),
            *tls_errors,
            *_certificate_problems(loaded, errors=True),
        )
        warnings = (
            *_unacknowledged(loaded, *loaded.warnings, *exposure_warnings(loaded)),
            *_unacknowledged(loaded, *_slash_warnings(loaded)),
            *_certificate_problems(loaded, errors=False),
            *tls_warnings,
            *snapshot_warnings(loaded),
            *_password_warnings(loaded),
            *_hook_warnings(loaded),
            *_etcd_version_warnings(loaded),
            *_client_auth_warnings(loaded),
        )
        ca_key = loaded.configuration.ca_key
        named = [error for error in errors if ca_key and error.file_at_fault == ca_key]
        if named:
            # Certificates and snapshots would each report the same cause again.
            errors = tuple(problem for problem in errors if problem not in named[1:])
            warnings = tuple(one for one in warnings if one.file_at_fault != ca_key)
    if as_json:
        click.echo(_json_report(errors, warnings))
    else:
        _print_warnings(notice, warnings)
        click.echo(
            str(ConfigurationError(errors)) if errors else "ok", err=bool(errors)
        )
    if errors:
        sys.exit(_WRONG_CONFIGURATION)


@config.command("show")
@file_option
@json_option
def show_configuration(path: str | None, *, as_json: bool) -> None:
    """
    Print the effective configuration in the newest form.

    It contains all defaults and this host's addresses. Secrets are masked.
    """
    from e2d.config.writing import as_json_document

    try:
        loaded = load(file_or_default(path))
    except ConfigurationError as error:
        click.echo(str(error), err=True)
        sys.exit(_WRONG_CONFIGURATION)
    _print_warnings(loaded.notice, _unacknowledged(loaded, *loaded.warnings))
    if as_json:
        click.echo(json.dumps(as_json_document(loaded.configuration), indent=2))
    else:
        click.echo(show(loaded.configuration), nl=False)


@config.command()
@json_option
def schema(*, as_json: bool) -> None:  # noqa: ARG001 - it is JSON either way
    """Print the JSON Schema of configurations, for editors and other checkers."""
    from e2d.config.reference import schema as make_schema

    click.echo(json.dumps(make_schema(), indent=2))


def file_or_default(path: str | None) -> str | None:
    """
    The given configuration file, or else `default_file`. None stands for the file in
    the working directory too.

    Commands that destroy backups or a cluster must not fall back on a file elsewhere.

    :raises WrongUsage: several daemons run, and none has the packaged service's file;
        or as for `require_directory`.
    """
    if path is not None or local_file():
        return path
    return _announced(default_file(_running_file))


def _running_file() -> str | None:
    from e2d.cli.daemon.access import DaemonLocation, daemon_file

    return daemon_file(DaemonLocation(None, None), has_socket_option=False)


def _running_or_unedited_file() -> str | None:
    unedited = packaged_file()
    return _running_file() or (unedited if os.path.exists(unedited) else None)


def _announced(path: str | None) -> str | None:
    if path is not None:
        if path == service_file():
            require_directory(path, SERVICE_DATA if path == packaged_file() else "/")
        click.echo(f"reading {path}", err=True)
        advise_for_file(path)
    return path


def load_or_refuse(path: str | None, needs: Needs) -> Loaded:
    """
    Read a configuration with `load`, and end the command if it has errors.

    :raises WrongUsage: with a line for each error.
    """
    try:
        return load(path, needs)
    except ConfigurationError as error:
        raise WrongUsage(str(error)) from None


def _unacknowledged(
    loaded: Loaded, *warnings: ConfigProblem
) -> tuple[ConfigProblem, ...]:
    acknowledged = loaded.configuration.acknowledged
    return tuple(
        warning
        for warning in warnings
        if warning.code is None
        or not is_acknowledged(warning.code.value, warning.text, acknowledged)
    )


def _print_warnings(notice: str, warnings: tuple[ConfigProblem, ...]) -> None:
    """Print warnings to standard error."""
    if notice:
        click.echo(notice, err=True)
    for warning in warnings:
        code = f" ({warning.code.value})" if warning.code else ""
        echo(Advice("warning: ", warning, code), err=True)


def _json_report(
    errors: tuple[ConfigProblem, ...], warnings: tuple[ConfigProblem, ...]
) -> str:
    report = {
        "ok": not errors,
        "errors": [_problem_document(problem) for problem in errors],
        "warnings": [_problem_document(problem) for problem in warnings],
    }
    return json.dumps(report, indent=2)


def _problem_document(problem: ConfigProblem) -> dict[str, object]:
    place = problem.place
    return {
        "file": problem.source,
        "line": place.line or None if place else None,
        "column": place.column or None if place else None,
        "key": problem.key,
        "message": problem.message,
        "suggestion": problem.suggestion and completed(problem.suggestion),
        **({"code": problem.code.value} if problem.code else {}),
    }


def snapshot_warnings(loaded: Loaded) -> tuple[ConfigProblem, ...]:
    """
    Find problems with the key files of snapshots.

    They are only warnings, since the files may be on another machine.
    """
    snapshot = loaded.configuration.snapshot
    uses_keys = (snapshot.encryption, snapshot.key_files, snapshot.signing_key_file)
    if snapshot.file is None or not any(uses_keys):
        return ()
    from e2d.snapshots.reading.encryption_keys import KeyFileError, load_keys

    try:
        errors = load_keys(loaded.configuration, only_to_open=True).missing
    except KeyFileError as error:
        errors = (error,)
    return tuple(_problem(loaded, "snapshot", str(e), file=e.path) for e in errors)


def _slash_warnings(loaded: Loaded) -> Iterator[ConfigProblem]:
    """Say where the backups go if a store's URL may also name Go e2d's snapshot."""
    snapshot = loaded.configuration.snapshot
    urls = {"snapshot.file": snapshot.file, "snapshot.copy.file": snapshot.copy.file}
    for key, url in urls.items():
        if url is None or url.endswith("/") or other_scheme(url):
            continue
        from e2d.interfaces import StoreError
        from e2d.snapshots.opening import folder_url

        try:
            folder = folder_url(url)
        except (StoreError, ImportError, OSError) as error:
            where = f"e2d cannot tell here where the backups go: {error}"
            remedy = ""
        else:
            where = f"on this machine the backups go to {folder}"
            remedy = "write that URL, unless Go e2d's snapshot may have to be restored"
        message = f"`{key}` has no final slash, and {where}"
        problem = _problem(loaded, key, message, remedy)
        yield evolve(problem, code=Code.CONFIGURATION)


def _password_warnings(loaded: Loaded) -> Iterator[ConfigProblem]:
    """Find a password for etcd that is unusable here. Another machine may have it."""
    if (auth := loaded.configuration.etcd.auth) is None:
        return
    from e2d.etcd.authentication import declared_passwords
    from e2d.etcd.client.access import etcd_login, usable_passwords
    from e2d.interfaces import EtcdError

    try:
        if auth.enable:
            declared_passwords(loaded.configuration)
        elif login := etcd_login(loaded.configuration):
            usable_passwords(login)
    except EtcdError as error:
        yield _problem(loaded, "etcd.auth", f"etcd.auth: {error}")


def _hook_warnings(loaded: Loaded) -> Iterator[ConfigProblem]:
    """
    Yield a warning for each event hook whose program or URL file is unusable on this
    machine. These are not errors, since the configuration may be meant for another
    machine.
    """
    for number, hook in enumerate(loaded.configuration.hooks, start=1):
        from e2d.hooks.command import program_of
        from e2d.hooks.delivery import HookFailed
        from e2d.hooks.url import read_url

        try:
            if hook.command:
                program_of(hook.command, os.environ)
            elif hook.url_file is not None:
                read_url(hook)
        except HookFailed as error:
            yield _problem(loaded, "hooks", f"{hook.label(number)}: {error}")


def _etcd_version_warnings(loaded: Loaded) -> Iterator[ConfigProblem]:
    """Find an ``etcd.version`` that is not installed. Another machine may have it."""
    options = loaded.configuration.etcd
    if options.line is None:
        return
    from e2d.cli.version import etcd_version
    from e2d.etcd.bundled import bundled_etcds
    from e2d.model.etcd import parse_line

    if options.binary is None and options.line in bundled_etcds():
        return
    installed = etcd_version(options.binary or "etcd")
    if parse_line(installed or "") != options.line:
        yield _problem(
            loaded,
            "etcd.version",
            f"etcd.version is {options.version}, but"
            f" {options.binary or 'the etcd on PATH'} is"
            f" {installed or 'missing or does not answer'}",
            "install that version, or change etcd.version",
        )


def _client_auth_warnings(loaded: Loaded) -> Iterator[ConfigProblem]:
    """Find an etcd that needs certificates. Another machine may have a newer one."""
    from e2d.cli.version import installed_password_refusal

    if refusal := installed_password_refusal(loaded.configuration):
        yield _problem(loaded, "certs.clientAuth", refusal)


def _key_errors(loaded: Loaded) -> Iterator[ConfigProblem]:
    """
    Yield an error for a ``caKey`` or ``gossip.keysFile`` that is readable here but
    holds no valid key, since it would fail on any machine.
    """
    from e2d.etcd.certs.pem_files import read_pem
    from e2d.pki.keys import load_key

    def ring_keys(content: bytes) -> object:
        return parse_ring_keys(text_of(content))

    node = loaded.configuration
    ring = loaded.configuration.gossip_ring
    for key, path, parse in (
        ("caKey", node.ca_key, load_key),
        ("gossip.keysFile", ring.keys_file if ring.enabled else None, ring_keys),
    ):
        content = None if path is None else read_pem(path).content
        try:
            if content is not None:
                parse(content)
        except ValueError as error:
            remedy = "replace the file, or correct the path"
            yield _problem(loaded, key, f"{key} {path}: {error}", remedy, path)


def _certificate_problems(loaded: Loaded, *, errors: bool) -> Iterator[ConfigProblem]:
    """
    Find problems with the certificates: with ``errors`` those that would keep etcd here
    from serving, and otherwise the warnings.

    The configuration may be for another machine, so missing files are only warnings. So
    are files that can't be read, since e2d may run as another user.
    """
    from e2d.etcd.certs.pem_files import CertificateError
    from e2d.etcd.client.certificates import examine_certificates

    now = datetime.now(tz=UTC)  # noqa: TID251 - a command, at the time of day
    planned: dict[str, dict[str, bytes]] = {}
    replaced: dict[str, str] = {}
    failure = None
    try:
        for leaf, renewal, contents in _to_be_issued(loaded, now):
            path = leaf.files.cert
            planned[path] = contents
            if leaf.is_foreign():
                replaced[path] = (
                    f"e2d will replace {path} and keep a copy: {renewal.reason}"
                )
    except CertificateError as error:
        message = f"no certificate can be issued: {error}"
        failure = _problem(loaded, "caCert", message, file=error.path)
    if not errors:
        yield from (_problem(loaded, "caCert", text) for text in replaced.values())
        yield from filter(None, [failure])
    node = loaded.configuration
    # With both files of the CA here, this is the machine that has to issue the rest.
    issues_here = all(
        os.access(file or "", os.R_OK) for file in (node.ca_cert, node.ca_key)
    )
    for finding in examine_certificates(node, now, planned):
        is_unissued = issues_here and failure and not os.path.lexists(finding.path)
        is_known = (
            is_unissued or finding.path in planned or os.access(finding.path, os.R_OK)
        )
        if errors == bool(finding.stops and is_known):
            message = f"{finding.path} {finding.problem}"
            file = finding.caused_by or finding.path
            yield _problem(loaded, "caCert", message, finding.remedy, file)


def _to_be_issued(
    loaded: Loaded, now: datetime
) -> Iterator[tuple[Leaf, Renewal, dict[str, bytes]]]:
    """
    Yield each certificate that the daemon will issue, with the reason and the contents
    of its files.
    """
    from e2d.etcd.certs.leaves import leaves_of
    from e2d.etcd.certs.pem_files import load_authority

    node = loaded.configuration
    if node.ca_cert is None or node.ca_key is None or not os.path.exists(node.ca_cert):
        return
    authority = load_authority(node.ca_cert, node.ca_key, now)
    for leaf in leaves_of(node, None):
        if renewal := leaf.due(authority, now):
            yield leaf, renewal, leaf.contents(authority, now)


def _mixed_tls_problems(
    loaded: Loaded,
) -> tuple[list[ConfigProblem], list[ConfigProblem]]:
    """The errors and the warnings about the stage of the switch to TLS."""
    from e2d.etcd.data.membership import MAXIMUM_LOG_BYTES
    from e2d.etcd.data.stage_check import skipped_stage
    from e2d.interfaces import DataDirectoryError

    node = loaded.configuration
    try:
        refusal = skipped_stage(node.data_dir, node.tls_stage, MAXIMUM_LOG_BYTES)
    except DataDirectoryError as error:
        unchecked = _problem(loaded, "dataDir", str(error), "a start checks it again")
        return [], [unchecked] if node.gossip_ring.enabled else []
    return [_problem(loaded, "caCert", refusal)] if refusal else [], []


def _problem(
    loaded: Loaded, key: str, message: str, remedy: str = "", file: str | None = None
) -> ConfigProblem:
    return ConfigProblem(
        source=loaded.source,
        place=None,
        key=key,
        message=message,
        suggestion=remedy,
        file_at_fault=file,
    )
