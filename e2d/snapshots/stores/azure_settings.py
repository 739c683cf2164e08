"""Reads an ``az://`` URL, and finds its account's credentials. Needs no obstore."""

from __future__ import annotations

import configparser
import os
import re
from collections.abc import Mapping
from pathlib import Path

URL = re.compile(
    r"az://((?P<host>(?P<account>[a-z0-9]{3,24})(\.[a-z0-9-]{1,63}){1,8})/)?"
    r"(?P<container>[a-z0-9][a-z0-9-]{2,62})"
    r"(?P<path>(/[^/?#&\x00-\x20\x7f]+(?<!\.))*)/?"
)
"""A container's name has no dot, so a first part with one is the account's host."""

CREDENTIALS_FILE = "/etc/e2d/azure-credentials"

_CREDENTIAL_TYPES = {
    "account_key": "access_key",
    "sas_token": "sas_token",
    "federated_token_file": "workload_identity",
    "client_secret": "client_secret",
}
"""obstore's ``credential_type``, by the setting that implies it."""

_SETTINGS = {
    **dict.fromkeys((*_CREDENTIAL_TYPES, "credential_type"), ".+"),
    **dict.fromkeys(("account_name", "client_id", "tenant_id"), r"[\w.-]+"),
    **dict.fromkeys(
        ("endpoint", "authority_host", "msi_endpoint"),
        r"https?://([\w.-]+|\[[\w:]+\])(:\d+)?(/[\w./-]*)?",
    ),
}
"""The pattern of each value. obstore panics at a placeholder such as ``<tenant>``."""

_ALIASES = {
    "account": "account_name",
    "key": "account_key",
    "access_key": "account_key",
    "sas_key": "sas_token",
}
"""Microsoft's ``az`` and obstore have several names for these."""


def account_of(url: re.Match[str], environment: Mapping[str, str]) -> str | None:
    """The storage account of a store, if one is named."""
    return url["account"] or _known(environment).get("account_name")


def settings_for(url: re.Match[str], environment: Mapping[str, str]) -> dict[str, str]:
    """
    The settings of obstore for a store. Blocks.

    obstore adds the environment by itself. So the endpoint and the type of credentials
    are always named here, or one account would be reached with those of another.

    :raises ValueError: they are missing or malformed. The message has no secret.
    """
    found = _known(environment)
    account = account_of(url, environment)
    if not account:
        raise ValueError(
            "no storage account is named; write the URL as"
            " az://ACCOUNT.blob.core.windows.net/CONTAINER/path/"
        )
    path = environment.get("E2D_AZURE_CREDENTIALS_FILE") or CREDENTIALS_FILE
    section = _known(_section(path, account))
    if section or found.get("account_name", account) != account:
        found = section
    elif "endpoint" in found and "account_name" not in found:
        raise ValueError("AZURE_STORAGE_ENDPOINT needs AZURE_STORAGE_ACCOUNT; set it")
    implied = (kind for name, kind in _CREDENTIAL_TYPES.items() if name in found)
    if not found.setdefault("credential_type", next(implied, "")):
        raise ValueError(
            "there are no credentials; set AZURE_STORAGE_KEY, AZURE_STORAGE_SAS_TOKEN"
            f" or AZURE_CREDENTIAL_TYPE=managed_identity below [{account}] in {path}"
        )
    host = url["host"] or f"{account}.blob.core.windows.net"
    found["endpoint"] = found.get("endpoint", f"https://{host}").rstrip("/")
    for name, value in found.items():
        if not re.fullmatch(_SETTINGS[name], value, re.ASCII):
            raise ValueError(
                f"the {name.upper()} of the credentials is malformed; correct it in"
                f" {path if section else 'the environment'}"
            )
    return {**found, "account_name": account, "use_emulator": "false"}


def _known(variables: Mapping[str, str]) -> dict[str, str]:
    found = {}
    for variable, value in variables.items():
        if named := re.fullmatch("azure_(storage_)?(.*)", variable.lower()):
            found[_ALIASES.get(named[2], named[2])] = value.strip("\"' \n")
    return {name: value for name, value in found.items() if value and name in _SETTINGS}


def _section(path: str, account: str) -> Mapping[str, str]:
    parser = configparser.ConfigParser(interpolation=None)
    try:
        parser.read_string(Path(path).read_text("utf-8-sig"))
    except OSError as error:
        if os.path.lexists(path):
            raise ValueError(f"cannot read {path}: {error.strerror}") from None
    except (configparser.Error, UnicodeError):  # their messages quote the file
        raise ValueError(
            f"{path} is malformed; write [ACCOUNT], and below it each NAME=VALUE once"
        ) from None
    return parser[account] if parser.has_section(account) else {}
