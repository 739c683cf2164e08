"""
Finds what ``e2d init`` took from its user's environment to reach the store. The service
has neither those variables nor ``~/.aws``. All of it blocks.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterator, Mapping
from contextlib import suppress

from attrs import frozen

from e2d.config import Configuration
from e2d.config.portable import SERVICE_DIRECTORY
from e2d.snapshots.stores.azure import settings as azure_settings
from e2d.support.machine.host_cas import cas_in, host_ca_file

SECRET = "SECRET"  # noqa: S105 - printed in the place of one

HIDDEN_FROM_SERVICE = ("/home/", "/root/", "/run/user/", "/tmp/", "/var/tmp/")  # noqa: S108 - compared
"""
The directories that ``ProtectHome`` and ``PrivateTmp`` hide from e2d's systemd units.
"""

STORE_CA = "pki/store-ca.crt"
_CA_VARIABLES = ("AWS_CA_BUNDLE", "SSL_CERT_FILE")
_PATH_VARIABLES = (*_CA_VARIABLES, "SSL_CERT_DIR", "AZURE_FEDERATED_TOKEN_FILE")

_AZURE_SECRETS = {
    "account_key": "AZURE_STORAGE_KEY",
    "sas_token": "AZURE_STORAGE_SAS_TOKEN",
    "client_secret": "AZURE_CLIENT_SECRET",
}
_AZURE_NAMES = {
    "account_name": "AZURE_STORAGE_ACCOUNT",
    "endpoint": "AZURE_STORAGE_ENDPOINT",
}


@frozen(kw_only=True)
class ServiceNeeds:
    """
    What the service needs beside ``e2d.yaml`` to reach the store.

    :param credentials: says which were used, which it needs, and which it cannot see.
    :param variables: for its environment, with `SECRET` in the place of each secret.
    :param files: contents for ``node/``, by path.
    """

    credentials: str
    variables: Mapping[str, str]
    files: Mapping[str, bytes]


def service_needs(configuration: Configuration) -> ServiceNeeds | None:
    """The needs for a store that was just tried; None for a directory, or no store."""
    from e2d.snapshots.opening import is_s3

    url = configuration.snapshot.file
    if url is None or url.startswith("file://"):
        return None
    if is_s3(url):
        from e2d.cli.init.aws import credentials_used, variables_used

        credentials, secrets = credentials_used(url, configuration.snapshot)
        variables = dict.fromkeys(secrets, SECRET) | variables_used()
    elif variables := dict(_azure_variables(url)):
        credentials = (
            "It needs credentials like yours. The AZURE_ lines may also go into"
            f" {azure_settings.CREDENTIALS_FILE}, below"
            f" [{variables['AZURE_STORAGE_ACCOUNT']}]."
        )
    else:
        credentials = "Give it the credentials and settings that the plugin reads."
    if "AWS_CA_BUNDLE" not in variables:
        names = filter(os.environ.get, ("SSL_CERT_FILE", "SSL_CERT_DIR"))
        variables |= {name: os.environ[name] for name in names}
    files = {}
    for name in variables.keys() & _CA_VARIABLES:
        if cas := _private_cas(variables[name]):
            files[f"node/{STORE_CA}"] = "\n".join([*cas, ""]).encode()
            variables[name] = f"{SERVICE_DIRECTORY}/{STORE_CA}"
    for name in filter(variables.get, _PATH_VARIABLES):
        variables[name], warning = _path_for_service(name, variables[name])
        credentials += warning
    variables |= _proxy_variables()
    return ServiceNeeds(credentials=credentials, variables=variables, files=files)


def _path_for_service(name: str, value: str) -> tuple[str, str]:
    """A variable's value with absolute paths, and a sentence for each hidden one."""
    given = value.split(":") if name == "SSL_CERT_DIR" else [value]
    paths = [os.path.abspath(path) for path in given if path]
    return ":".join(paths), "".join(
        f" It CANNOT see {path}: put that below {SERVICE_DIRECTORY}, and change {name}."
        for path in paths
        if f"{path}/".startswith(HIDDEN_FROM_SERVICE)
        or f"{os.path.realpath(path)}/".startswith(HIDDEN_FROM_SERVICE)
    )


def proxy_notes(configuration: Configuration) -> Iterator[str]:
    """Tell a user who has a proxy that a cloud's discovery does not use it."""
    kind = configuration.discovery.type or ""
    if kind.startswith(("aws/", "digitalocean/")) and _proxy_variables():
        yield (
            f"discovery by {kind} IGNORES your proxy variables: each machine must"
            " reach the cloud's API directly"
        )


def _private_cas(path: str) -> list[str]:
    """A file's CAs; none for the system's file, of which a copy would grow old."""
    is_system = os.path.realpath(path) == os.path.realpath(host_ca_file({}) or "/")
    return [] if is_system else cas_in(path)


def _proxy_variables() -> dict[str, str]:
    variables = {
        name: re.sub(r"(?s)^(\w+://)?.*@", rf"\1{SECRET}@", value)
        for name, value in sorted(os.environ.items())
        if value and re.fullmatch("(?i)(https?|all|no)_proxy", name)
    }
    return variables if variables.keys() - {"no_proxy", "NO_PROXY"} else {}


def with_account(url: str) -> str:
    """Put the environment's account into a short ``az://`` URL; leave others alone."""
    place = azure_settings.URL.fullmatch(url)
    if place is None or place["host"]:
        return url
    settings = _azure_settings(url)
    # An emulator's endpoint has a port and a path, which such a URL cannot express.
    host = settings.get("endpoint", "").removeprefix("https://")
    full = azure_settings.URL.fullmatch(url.replace("//", f"//{host}/", 1))
    if full and (full["host"], full["account"]) == (host, settings["account_name"]):
        return full[0]
    return url


def _azure_settings(url: str) -> dict[str, str]:
    """The settings of e2d's own Azure store; none if it cannot open this URL."""
    from e2d.snapshots.plugins import is_own_azure

    if (place := azure_settings.URL.fullmatch(url)) and is_own_azure(url):
        with suppress(ValueError):  # the store's first use reports it
            return azure_settings.settings_for(place, os.environ)
    return {}


def _azure_variables(url: str) -> Iterator[tuple[str, str]]:
    for name, value in sorted(_azure_settings(url).items()):
        if name in _AZURE_SECRETS:
            yield _AZURE_SECRETS[name], SECRET
        elif name != "use_emulator" and value != f"https://{url.split('/')[2]}":
            yield _AZURE_NAMES.get(name, f"AZURE_{name.upper()}"), value
