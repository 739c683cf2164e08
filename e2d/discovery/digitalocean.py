"""
The discovery provider ``digitalocean/tags``, which finds droplets by their tag.

It follows https://github.com/digitalocean/openapi.

Note [Gone droplets]
    The API answers 404 for a droplet that was destroyed, and also for one of another
    team. So the id of an instance has its VPC in it, which belongs to one team. A 404
    only counts if this machine is listed, and is in the same VPC.
"""

from __future__ import annotations

import json
import math
import os
import re
from collections.abc import Collection, Sequence
from contextlib import suppress
from http import HTTPStatus
from ipaddress import ip_address
from typing import Any
from urllib.parse import urlencode

from zope.interface import implementer

from e2d.advice.failure import Failure
from e2d.discovery.context import ProviderContext
from e2d.discovery.http import Session, Web, base_url, http_failure
from e2d.discovery.service import MAX_INSTANCES
from e2d.formats.text_files import first_line, text_of
from e2d.interfaces import DiscoveryFailed, DiscoveryRefused, IDiscovery
from e2d.model import Address, Instance, InstanceState
from e2d.support.files import read_file
from e2d.support.web import Reply

API_URL = "https://api.digitalocean.com"
METADATA_URL = "http://169.254.169.254"
METADATA_SECONDS = 2.0

PAGE_SIZE = 200
"""The number of droplets to request per page: the most that the API allows."""

MAX_WAIT_SECONDS = 3600.0
"""
The longest time to wait after reaching DigitalOcean's rate limit.

A request counts against the rate limit for an hour.
"""

SCOPES = "droplet:read, tag:read and vpc:read"
"""
The scopes that the DigitalOcean API token needs.

The API's description names ``tag:read`` at ``tag_name``, and ``vpc:read`` at
``vpc_uuid``.
"""

TOKEN_VARIABLES = (
    "DIGITALOCEAN_ACCESS_TOKEN",
    "DIGITALOCEAN_TOKEN",
    "E2D_DO_ACCESS_TOKEN",
    "ACCESS_TOKEN",
)
"""
The environment variables that may hold the DigitalOcean API token.

They are the variables of doctl, of Terraform, and of both lines of Go e2d.
"""

_MALFORMED = (AttributeError, KeyError, RecursionError, TypeError, ValueError)


@implementer(IDiscovery)
class TaggedDroplets:
    """
    Discovers the DigitalOcean droplets with the first tag of ``discovery.matches``.
    """

    def __init__(self, context: ProviderContext) -> None:
        self._context = context
        self._web = Web(context)
        self._tag = context.settings.matches[0][0]
        self._own_id: int | None = None
        self._limited_until = -math.inf
        self.label = f"the droplets with the tag {self._tag}"

    async def discover(self, watched: Collection[str] = ()) -> Sequence[Instance]:
        """Look up the droplets with the configured tag; see `IDiscovery.discover`."""
        token = await self._context.run_in_pool(self._read_token)
        with self._web.session() as session:
            self._own_id = self._own_id or await self._ask_own_id(session)
            try:
                listed = await self._list(session, token)
                gone = [
                    Instance(None, instance_id, InstanceState.GONE)
                    for instance_id in _unlisted_neighbours(listed, watched)
                    if await self._get(
                        session, token, f"/{instance_id.partition('@')[0]}"
                    )
                    is None
                ]
            except _MALFORMED:
                raise DiscoveryFailed(
                    "the answer is not a valid response of DigitalOcean's API",
                    remedy="check DIGITALOCEAN_API_URL",
                ) from None
        return [*listed, *gone]

    def _read_token(self) -> str:
        """
        Read the DigitalOcean API token. This is done for each discovery lookup, since
        tokens expire.
        """
        path = self._context.settings.token_file
        environment = self._context.environment
        token = next(filter(None, map(environment.get, TOKEN_VARIABLES)), "")
        if path is not None:
            try:
                content = read_file(os.path.realpath(path), 4096) or b""
            except (OSError, ValueError) as error:
                raise DiscoveryRefused(
                    f"discovery.tokenFile can't be read: {error}",
                    remedy=Failure.of(
                        error, "read", path, "discovery.tokenFile"
                    ).remedy,
                ) from None
            token = first_line(content).strip() or text_of(content)  # after empty lines
        if not re.fullmatch("[!-~]+", token.strip()):
            where = (
                path
                or f"{TOKEN_VARIABLES[0]}, or the file that discovery.tokenFile names"
            )
            raise DiscoveryRefused(
                "there is no valid API token",
                remedy=f"put the token, and nothing else, into {where}",
            )
        return token.strip()

    async def _ask_own_id(self, session: Session) -> int | None:
        """
        Ask DigitalOcean's metadata service for the id of this droplet.

        :return: None on a machine that is not a droplet. It can still find the others.
        """
        url = self._context.environment.get("DIGITALOCEAN_METADATA_URL") or METADATA_URL
        if url == "none":
            return None
        url = base_url(url, "DIGITALOCEAN_METADATA_URL")
        with suppress(DiscoveryFailed, ValueError):
            reply = await session.request(
                "GET", f"{url}/metadata/v1/id", {}, seconds=METADATA_SECONDS
            )
            return int(reply.body[:32]) if reply.status == HTTPStatus.OK else None
        return None

    async def _list(self, session: Session, token: str) -> list[Instance]:
        found: dict[int, Instance] = {}
        totals = set()
        # By number: the link to the next page could lead the token elsewhere.
        for number in range(1, MAX_INSTANCES // PAGE_SIZE + 2):
            query = {"tag_name": self._tag, "per_page": PAGE_SIZE, "page": number}
            page = await self._get(session, token, f"?{urlencode(query)}")
            found |= {
                droplet["id"]: self._instance(droplet) for droplet in page["droplets"]
            }
            totals.add(page["meta"]["total"])
            if not (page.get("links") or {}).get("pages", {}).get("next"):
                if totals != {len(found)}:
                    raise DiscoveryFailed(
                        "the droplets changed while they were being listed",
                        remedy="the lookup has to be repeated",
                    )
                return list(found.values())
        raise DiscoveryFailed(
            f"more than {MAX_INSTANCES} droplets match",
            remedy="give the cluster a tag of its own",
        )

    def _instance(self, droplet: dict[str, Any]) -> Instance:
        networks = droplet["networks"]
        private = [
            network
            for network in networks.get("v4") or ()
            if network["type"] == "private"
        ]
        ipv6 = networks.get("v6") or []
        ordered = ipv6 + private if self._context.uses_ipv6 else private + ipv6
        hosts = [str(ip_address(network["ip_address"])) for network in ordered]
        is_running = droplet["status"] in {"new", "active"}
        return Instance(
            Address(hosts[0], self._context.port) if hosts else None,
            f"{droplet['id']:d}@{droplet.get('vpc_uuid') or ''}".removesuffix("@"),
            InstanceState.RUNNING if is_running else InstanceState.GOING,
            is_self=droplet["id"] == self._own_id,
        )

    async def _get(self, session: Session, token: str, rest: str) -> Any:  # noqa: ANN401 - JSON
        """
        Read a document below DigitalOcean's ``/v2/droplets``; None if the API says that
        there is none.
        """
        context = self._context
        base = base_url(
            context.environment.get("DIGITALOCEAN_API_URL") or API_URL,
            "DIGITALOCEAN_API_URL",
        )
        limited = DiscoveryFailed(
            "the API token has reached its rate limit",
            remedy="give e2d a token of its own",
        )
        if context.reactor.seconds() < self._limited_until:
            raise limited
        reply = await session.request(
            "GET", f"{base}/v2/droplets{rest}", {"Authorization": f"Bearer {token}"}
        )
        match reply.status:
            case HTTPStatus.OK:
                return dict(await context.run_in_pool(lambda: json.loads(reply.body)))
            case HTTPStatus.NOT_FOUND if (
                json.loads(reply.body[:4096])["id"] == "not_found"
            ):
                return None
            case HTTPStatus.UNAUTHORIZED:
                raise DiscoveryRefused(
                    "the API token is wrong or has expired", remedy="create a new one"
                )
            case HTTPStatus.FORBIDDEN:
                raise DiscoveryRefused(
                    "the API token lacks a scope", remedy=f"create one with {SCOPES}"
                )
            case HTTPStatus.TOO_MANY_REQUESTS:
                self._limited_until = context.reactor.seconds() + self._wait_seconds(
                    reply
                )
                raise limited
            case _:
                raise http_failure(f"{base} returned HTTP {reply.status}", reply.status)

    def _wait_seconds(self, reply: Reply) -> float:
        """
        The seconds to wait after a response that reports a rate limit.

        The per-minute limit sends ``Retry-After``; the hourly limit sends its reset
        time.
        """
        headers = reply.headers
        with suppress(KeyError, ValueError, OverflowError):
            if "retry-after" in headers:
                return min(int(headers["retry-after"]), MAX_WAIT_SECONDS)
            if headers["ratelimit-remaining"] == "0":
                now = self._context.utc_now().timestamp()
                return min(int(headers["ratelimit-reset"]) - now, MAX_WAIT_SECONDS)
        return 60.0


def _unlisted_neighbours(
    listed: Sequence[Instance], watched: Collection[str]
) -> list[str]:
    """
    The ids of droplets that are watched for termination and belong to this droplet's
    VPC, but are missing from ``listed``.

    Only for these does a 404 prove destruction; see Note [Gone droplets].
    """
    own_id = (
        next((droplet.instance_id for droplet in listed if droplet.is_self), None) or ""
    )
    pattern = f"[0-9]+@{re.escape(own_id.partition('@')[2])}"
    unlisted = set(watched) - {droplet.instance_id for droplet in listed}
    return sorted(
        instance_id
        for instance_id in unlisted
        if "@" in own_id and re.fullmatch(pattern, instance_id)
    )
