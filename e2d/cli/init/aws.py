"""
Asks botocore what it takes from this user's variables and profile. All of it blocks.

https://docs.aws.amazon.com/sdkref/latest/guide/feature-ss-endpoints.html
"""

from __future__ import annotations

import os

from botocore.config import Config
from botocore.session import Session

from e2d.config.sections.snapshot import Snapshots
from e2d.interfaces import StoreError
from e2d.snapshots.stores.s3.errors import as_store_error
from e2d.snapshots.stores.s3.session import open_session, shared_loader
from e2d.support.aws_sessions import configured_s3_endpoint

_PATH_STYLES = {"path": True, "virtual": False}

_KEYS = ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY")
_ROLE_OR_KEY = (
    "Give the service a permanent key, or leave the key out if each machine has a role."
)


def s3_settings(url: str) -> dict[str, object]:
    """
    The keys of ``snapshot.s3`` that say what the variables and the profile say.

    :raises StoreError: the profile is missing or damaged.
    """
    core = Session()
    keys: dict[str, object] = {}
    with as_store_error(url, "read the AWS profile"):
        setting = core.get_config_variable
        if isinstance(core.get_scoped_config().get("s3"), str):  # botocore would crash
            raise StoreError("in your AWS profile, indent the settings below `s3 =`")
        if url.startswith("s3://"):  # any other URL names its server
            keys["endpoint"] = configured_s3_endpoint(core)
            keys["region"] = os.environ.get("AWS_REGION") or setting("region")
        style = (setting("s3") or {}).get("addressing_style", "auto")
        keys["pathStyle"] = _PATH_STYLES.get(style)
    return {key: value for key, value in keys.items() if value not in (None, "")}


def variables_used() -> dict[str, str]:
    """The settings for which ``snapshot.s3`` has no key, as variables."""
    setting = Session().get_config_variable
    switches = filter(setting, ("use_fips_endpoint", "use_dualstack_endpoint"))
    variables = {f"AWS_{name.upper()}": "true" for name in switches}
    if bundle := setting("ca_bundle") or os.environ.get("REQUESTS_CA_BUNDLE"):
        variables["AWS_CA_BUNDLE"] = os.path.abspath(bundle)
    return variables


def credentials_used(url: str, options: Snapshots) -> tuple[str, tuple[str, ...]]:
    """
    Say where the credentials came from, and name the variables that can replace them.

    :raises StoreError: there are none any more.
    """
    with as_store_error(url, "find the credentials"):
        session, _ = open_session(
            url, options.s3.region, options, Config(), shared_loader()
        )
    credentials = session.get_credentials()
    # The names are each provider's METHOD in botocore's credentials.py.
    match credentials.method:
        case "iam-role" | "container-role":
            return "You used this machine's role. Each machine needs such a role.", ()
        case "explicit":
            names = ("SPACES_ACCESS_KEY", "SPACES_SECRET_KEY")
            return "You used the key in your variables.", names
        case "env" | "shared-credentials-file" | "config-file" if credentials.token:
            source = "a temporary key, which will expire"
        case "env":
            source = "the key in your variables"
        case method:
            source = f"the AWS profile {session.profile_name} ({method})"
    return f"You used {source}. {_ROLE_OR_KEY}", _KEYS
