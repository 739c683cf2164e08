"""Finds the credentials and the region with which S3 is reached. All of it blocks."""

from __future__ import annotations

import os
import re
from contextlib import suppress
from datetime import datetime
from functools import cache, partial
from typing import Any

import boto3
from botocore.config import Config
from botocore.credentials import (
    AssumeRoleCredentialFetcher,
    CredentialProvider,
    CredentialResolver,
    DeferredRefreshableCredentials,
)
from botocore.exceptions import BotoCoreError, NoCredentialsError
from botocore.loaders import Loader
from botocore.utils import BadIMDSRequestError, IMDSRegionProvider, parse_timestamp

from e2d.config.sections.snapshot import Snapshots
from e2d.snapshots.stores.s3.retries import OutageRetries
from e2d.support.aws_sessions import create_session

type Session = Any

_REGION_OF_ZONE = re.compile(r"[a-z]{2,8}(-[a-z]{1,16}){1,3}-[0-9]{1,2}")
"""
The pattern of the AWS region at the start of an availability zone's name.

It also fits a Local Zone, such as ``us-west-2-lax-1a``.
"""

shared_loader = cache(Loader)
"""
Return the process's one botocore loader, which caches the API models.

A restore opens the store again, perhaps after an upgrade of botocore's files.
"""


def open_session(
    url: str, region: str | None, options: Snapshots, config: Config, models: Loader
) -> tuple[Session, str | None]:
    """
    Create a boto3 session from the current environment and AWS configuration files.

    :param region: the configured one.
    :param config: for the client that assumes ``snapshot.s3.role``.
    :param models: keeps the descriptions of the APIs, which are slow to load.
    :return: the session, and the region; None for Amazon's global endpoint.
    :raises BotoCoreError: there are no credentials, or a file is damaged.
    """
    core = create_session(options.s3.profile)
    keys = {} if options.s3.profile else _spaces_keys(url)
    session = boto3.session.Session(botocore_session=core, **keys)
    _prepare(core, models)
    credentials = session.get_credentials()
    if credentials is None:
        raise NoCredentialsError
    # botocore itself reads only AWS_DEFAULT_REGION and the profile.
    region = region or os.environ.get("AWS_REGION") or session.region_name
    # Without a sign of a metadata service, a machine outside EC2 would wait for one.
    is_named = core.get_config_variable("ec2_metadata_service_endpoint")
    is_instance = credentials.method == "iam-role" or (
        is_named and options.s3.endpoint is None
    )
    if not region and is_instance:
        region = _instance_region(core)
    if region:
        # The role of a profile or of a web identity is assumed in the session's region.
        core.set_config_variable("region", region)
    if options.s3.role is None:
        return session, region or None
    fetcher = AssumeRoleCredentialFetcher(
        client_creator=partial(session.client, region_name=region, config=config),
        source_credentials=credentials,
        role_arn=options.s3.role,
        extra_args={"RoleSessionName": options.role_session_name or "e2d"},
    )
    return _session_with(_Role(fetcher), region or None, models), region or None


class _Role(CredentialProvider):  # type: ignore[misc]  # botocore has no types
    METHOD = "assume-role"

    def __init__(self, fetcher: AssumeRoleCredentialFetcher) -> None:
        super().__init__()
        self._fetcher = fetcher

    def load(self) -> DeferredRefreshableCredentials:
        """
        Return AWS credentials that assume the configured IAM role at first use, and
        again before they expire.
        """
        return DeferredRefreshableCredentials(
            method=self.METHOD, refresh_using=self._fetcher.fetch_credentials
        )


def _session_with(role: _Role, region: str | None, models: Loader) -> Session:
    """
    Create a boto3 session for an assumed AWS role. It must be a new one, since a
    session keeps its first credentials.

    :param models: botocore's loader of API descriptions.
    """
    core = create_session()
    session = boto3.session.Session(botocore_session=core, region_name=region)
    core.register_component("credential_provider", CredentialResolver([role]))
    _prepare(core, models)
    return session


def _prepare(core: Session, models: Loader) -> None:
    core.register_component("data_loader", models)
    core.register("needs-retry.sts", OutageRetries().pause)
    parsers = core.get_component("response_parser_factory")
    parsers.set_parser_defaults(timestamp_parser=_parse_timestamp)


def _parse_timestamp(value: object) -> object:
    """Parse an ISO timestamp quickly: botocore's parser takes half a listing's time."""
    if isinstance(value, str) and value.endswith("Z"):
        with suppress(ValueError):
            return datetime.fromisoformat(value)
    return parse_timestamp(value)


def _spaces_keys(url: str) -> dict[str, str]:
    """
    Read DigitalOcean Spaces credentials from the environment variables that
    DigitalOcean or Go e2d define.
    """
    get = os.environ.get
    key = get("SPACES_ACCESS_KEY") or get("E2D_DO_SPACES_KEY")
    secret = get("SPACES_SECRET_KEY") or get("E2D_DO_SPACES_SECRET")
    if url.startswith("s3://") or not key or not secret:
        return {}
    return {"aws_access_key_id": key, "aws_secret_access_key": secret}


def _instance_region(core: Session) -> str | None:
    """
    Ask EC2's metadata service for this instance's region; None if that fails.

    This takes two requests, of at most a second each unless AWS's settings allow more.
    """
    try:
        zone = IMDSRegionProvider(core).provide()  # without the zone's last letter
    except (BotoCoreError, BadIMDSRequestError):
        return None
    match = _REGION_OF_ZONE.match(zone or "")
    return None if match is None else match[0]
