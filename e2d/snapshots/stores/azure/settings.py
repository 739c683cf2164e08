"""Reads an ``az://`` URL, and finds its account's credentials. Needs no obstore."""

from __future__ import annotations

import configparser
import os
import re
from collections.abc import Mapping
from pathlib import Path

from e2d.advice.target import VARIABLES_ADVICE
from e2d.support.files import NotRegularFile, refuse_pipes

URL = re.compile(
    r"az://((?P<host>(?P<account>[a-z0-9]{3,24})(\.[a-z0-9-]{1,63}){1,8})/)?"
    r"(?P<container>[a-z0-9][a-z0-9-]{2,62})"
    r"(?P<path>(/[^/?#&\x00-\x20\x7f]+(?<!\.))*)/?"
)
"""
The pattern of an ``az://`` URL: an optional account host, a container and a path.

A container's name has no dot, so a first part with a dot is the account's host.
"""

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
"""
The pattern of valid values for each Azure setting.

obstore panics at a placeholder such as ``<tenant>``.
"""

_ALIASES = {
    "account": "account_name",
    "key": "account_key",
    "access_key": "account_key",
    "sas_key": "sas_token",
}
"""
The canonical names of settings that Microsoft's ``az`` and obstore name variously.
"""


def account_of(url: re.Match[str], environment: Mapping[str, str]) -> str | None:
    """The Azure storage account that the URL or else the environment names, if any."""
    return url["account"] or _known(environment).get("account_name")


def settings_for(url: re.Match[str], environment: Mapping[str, str]) -> dict[str, str]:
    """
    Build obstore's settings for an Azure store, with its credentials. Blocks.

    obstore adds the environment by itself. So the endpoint and the type of credentials
    are always named here, or one account would be reached with those of another.

    :raises ValueError: they are missing or malformed. The message has no secret.
    """
    settings = _known(environment)
    account = account_of(url, environment)
    if not account:
        raise ValueError(
            "no storage account is named; write the URL as"
            " az://ACCOUNT.blob.core.windows.net/CONTAINER/path/"
        )
    path = environment.get("E2D_AZURE_CREDENTIALS_FILE") or CREDENTIALS_FILE
    section = _known(_section(path, account))
    if section or settings.get("account_name", account) != account:
        settings = section
    elif "endpoint" in settings and "account_name" not in settings:
        raise ValueError("AZURE_STORAGE_ENDPOINT needs AZURE_STORAGE_ACCOUNT; set it")
    implied = (kind for name, kind in _CREDENTIAL_TYPES.items() if name in settings)
    if not settings.setdefault("credential_type", next(implied, "")):
        raise ValueError(
            "there are no credentials; set AZURE_STORAGE_KEY, AZURE_STORAGE_SAS_TOKEN"
            f" or AZURE_CREDENTIAL_TYPE=managed_identity below [{account}] in {path},"
            f" or as a variable. {VARIABLES_ADVICE}"
        )
    try:
        refuse_pipes(settings.get("federated_token_file"))
    except NotRegularFile as error:
        raise ValueError(f"cannot read {error.filename}: {error.strerror}") from None
    host = url["host"] or f"{account}.blob.core.windows.net"
    settings["endpoint"] = settings.get("endpoint", f"https://{host}").rstrip("/")
    for name, value in settings.items():
        if not re.fullmatch(_SETTINGS[name], value, re.ASCII):
            raise ValueError(
                f"the {name.upper()} of the credentials is malformed; correct it in"
                f" {path if section else 'the environment'}"
            )
    return {**settings, "account_name": account, "use_emulator": "false"}


def _known(variables: Mapping[str, str]) -> dict[str, str]:
    settings = {}
    for variable, value in variables.items():
        if named := re.fullmatch("azure_(storage_)?(.*)", variable.lower()):
            settings[_ALIASES.get(named[2], named[2])] = value.strip("\"' \n")
    return {
        name: value for name, value in settings.items() if value and name in _SETTINGS
    }


def _section(path: str, account: str) -> Mapping[str, str]:
    parser = configparser.ConfigParser(interpolation=None)
    try:
        refuse_pipes(path)
        parser.read_string(Path(path).read_text("utf-8-sig"))
    except OSError as error:
        if os.path.lexists(path):
            raise ValueError(f"cannot read {path}: {error.strerror}") from None
    except (configparser.Error, UnicodeError):  # their messages quote the file
        raise ValueError(
            f"{path} is malformed; write [ACCOUNT], and below it each NAME=VALUE once"
        ) from None
    return parser[account] if parser.has_section(account) else {}
