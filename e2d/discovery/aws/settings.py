"""Reads AWS settings from ``AWS_*`` variables, shared files and botocore's data."""

from __future__ import annotations

import re
from collections.abc import Mapping

from attrs import frozen
from botocore.configprovider import ConfiguredEndpointProvider
from botocore.endpoint_provider import EndpointProvider
from botocore.exceptions import BotoCoreError
from botocore.session import Session
from botocore.utils import (
    METADATA_BASE_URL,
    METADATA_BASE_URL_IPv6,
    resolve_imds_endpoint_mode,
)

from e2d.discovery.http import base_url
from e2d.interfaces import DiscoveryRefused

REGION = re.compile(r"[a-z0-9][a-z0-9-]{0,62}")
"""Matches a valid name of an AWS region, which becomes part of a host name."""


@frozen(kw_only=True)
class Settings:
    """
    The AWS settings that are known before any request is made.

    :param region: None to use the region of this instance.
    :param metadata_url: None if the metadata service must not be asked.
    """

    region: str | None
    metadata_url: str | None
    ca_file: str | None


def read_settings(environment: Mapping[str, str]) -> Settings:
    """
    Read the AWS region, the metadata service's URL and the CA bundle's path. Blocks.

    botocore reads the variables that it knows from the process's own environment.

    :raises DiscoveryFailed: the settings are unreadable or invalid.
    """
    try:
        session = Session()
        get = session.get_config_variable
        region = environment.get("AWS_REGION") or get("region") or None
        is_ipv6 = resolve_imds_endpoint_mode(session) == "ipv6"
        url = get("ec2_metadata_service_endpoint")
        ca_file = get("ca_bundle")
    except BotoCoreError as error:
        raise DiscoveryRefused(
            f"could not read the AWS settings: {error}",
            remedy="check the AWS_* variables and ~/.aws/config",
        ) from None
    if region is not None and not REGION.fullmatch(region):
        raise DiscoveryRefused(
            f"{region!r} is not an AWS region", remedy="correct AWS_REGION"
        )
    url = url or (METADATA_BASE_URL_IPv6 if is_ipv6 else METADATA_BASE_URL)
    is_off = environment.get("AWS_EC2_METADATA_DISABLED", "").lower() == "true"
    return Settings(
        region=region,
        metadata_url=None if is_off else _checked(url, "the metadata service"),
        ca_file=ca_file,
    )


def find_endpoint(service: str, region: str) -> str:
    """
    Find the endpoint URL that boto3 would use for an AWS service. Blocks.

    The large model of the service's API is not loaded.

    :raises DiscoveryFailed: there is no endpoint.
    """
    try:
        session = Session()
        get = session.get_config_variable
        url = ConfiguredEndpointProvider(
            session.full_config, session.get_scoped_config(), service
        ).provide()
        if not url or get("ignore_configured_endpoint_urls"):
            loader = session.get_component("data_loader")
            rules = EndpointProvider(
                loader.load_service_model(service, "endpoint-rule-set-1"),
                loader.load_data("partitions"),
            )
            url = rules.resolve_endpoint(
                Region=region,
                UseFIPS=bool(get("use_fips_endpoint")),
                UseDualStack=bool(get("use_dualstack_endpoint")),
            ).url
    except BotoCoreError as error:
        raise DiscoveryRefused(
            f"could not determine the AWS endpoint of {service}: {error}",
            remedy="check AWS_REGION and the endpoint settings",
        ) from None
    return _checked(url, service)


def _checked(url: str, service: str) -> str:
    return base_url(url, f"the endpoint of {service}") + "/"
