"""The Query APIs of EC2 and Auto Scaling: signed requests, retries and pages."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial
from http import HTTPStatus
from random import SystemRandom
from urllib.parse import urlencode
from xml.etree.ElementTree import Element

from attrs import define, field
from botocore.credentials import ReadOnlyCredentials

from twisted.internet.task import deferLater

from e2d.advice.failure import Cause, cause_of_code
from e2d.discovery.aws.answers import (
    error_code,
    is_throttled,
    is_transient,
    next_token,
    parse,
)
from e2d.discovery.aws.credentials import (
    BAD_CREDENTIALS,
    CredentialChain,
    credentials_refused,
    sign,
)
from e2d.discovery.aws.settings import find_endpoint
from e2d.discovery.context import ProviderContext
from e2d.discovery.http import Session, http_failure
from e2d.interfaces import DiscoveryFailed, DiscoveryRefused
from e2d.support.services import Backoff
from e2d.support.web import Reply

_VERSIONS = {"ec2": "2016-11-15", "autoscaling": "2011-01-01"}
_FORM_HEADERS = {"Content-Type": "application/x-www-form-urlencoded; charset=utf-8"}

ATTEMPTS = 4
RETRY = Backoff(initial=0.5, maximum=2.0, jitter=0.5)
"""
The backoff between attempts at one AWS request.

Requests are retried singly, so that earlier pages are not fetched again.
"""

RETRY_SECONDS = 5.0
"""
Seconds for which a failing AWS request is retried, unless it is only throttled.

The rest of the lookup's time is left for the fallback requests by instance id.
"""

MAX_PAGES = 100
"""
The maximum number of pages to fetch for one AWS action.

EC2 filters each page after cutting it, so large accounts have many empty pages.
"""

MAX_ITEMS = 10_000
"""The number of items beyond which no further page of an AWS action is fetched."""

# https://docs.aws.amazon.com/AWSEC2/latest/APIReference/errors-overview.html


class Region:
    """
    An AWS region's endpoints and credentials, kept between lookups.

    The constructor blocks.

    :raises DiscoveryFailed: the region has no endpoints.
    """

    def __init__(self, context: ProviderContext, name: str) -> None:
        self.name = name
        self.urls = {service: find_endpoint(service, name) for service in _VERSIONS}
        self.credentials = CredentialChain(context, name)


@define(eq=False, repr=False)
class QueryClient:
    """
    Makes the signed AWS requests of one discovery lookup.

    :ivar may_be_outage: whether a request has ended without an answer, or with an
        error other than throttling or a refusal. EC2 names no code for an outage.
    """

    _context: ProviderContext
    _session: Session
    region: Region
    may_be_outage: bool = field(default=False, init=False)
    _keys: ReadOnlyCredentials | None = field(default=None, init=False)

    async def describe[T](
        self,
        action: str,
        parameters: Mapping[str, str],
        read: Callable[[Element], list[T]],
    ) -> list[T]:
        """
        Call a paginated AWS action, and return the items of all its pages.

        :param action: as IAM names it, such as ``ec2:DescribeInstances``.
        :param read: finds the items of a page; called in a thread.
        :raises DiscoveryFailed: a page is missing.
        """

        def read_page(body: bytes) -> tuple[list[T], str]:
            try:
                root = parse(body)
                return read(root), next_token(root)
            except ValueError:
                raise DiscoveryFailed(
                    f"{action}: the answer is not a valid AWS response",
                    remedy="check the endpoint",
                ) from None

        all_items: list[T] = []
        for _ in range(MAX_PAGES):
            body = await self._call(action, parameters)
            items, token = await self._context.run_in_pool(partial(read_page, body))
            all_items += items
            if not token:
                return all_items
            if len(all_items) > MAX_ITEMS or token == parameters.get("NextToken"):
                break
            parameters = {**parameters, "NextToken": token}
        raise DiscoveryFailed(
            f"{action}: the answer has too many pages",
            remedy="make discovery.matches more specific",
        )

    async def _call(self, action: str, parameters: Mapping[str, str]) -> bytes:
        failures = 0
        has_renewed = False
        deadline = self._context.reactor.seconds() + RETRY_SECONDS
        while True:
            reply = await self._send(action, parameters)
            if reply.status == HTTPStatus.OK:
                return reply.body
            code = await self._context.run_in_pool(partial(error_code, reply.body))
            failures += 1
            is_busy = is_throttled(reply.status, code)
            has_time = is_busy or self._context.reactor.seconds() < deadline
            if cause_of_code(code) in BAD_CREDENTIALS | {Cause.ACCESS_DENIED}:
                # The credentials have expired, or an operator is about to change them.
                self.region.credentials.forget()
            if cause_of_code(code) in BAD_CREDENTIALS and not has_renewed:
                self._keys = None
                has_renewed = True
            elif is_transient(reply.status, code) and failures < ATTEMPTS and has_time:
                delay = RETRY.delay(failures, SystemRandom())
                await deferLater(self._context.reactor, delay)
            else:
                failed = _explain(action, reply.status, code)
                self.may_be_outage = not (
                    is_busy or isinstance(failed, DiscoveryRefused)
                )
                raise failed

    async def _send(self, action: str, parameters: Mapping[str, str]) -> Reply:
        if self._keys is None:
            self._keys = await self.region.credentials.keys()
        service, _, name = action.partition(":")
        url = self.region.urls[service]
        form = {"Action": name, "Version": _VERSIONS[service], **parameters}
        body = urlencode(form).encode()
        headers = sign(
            url,
            _FORM_HEADERS,
            body,
            keys=self._keys,
            service=service,
            region=self.region.name,
            now=self._context.utc_now(),
        )
        try:
            return await self._session.request(
                "POST", url, headers, body, what=f"{action} at {url}"
            )
        except DiscoveryFailed:
            self.may_be_outage = True
            raise


def _explain(action: str, status: int, code: str | None) -> DiscoveryFailed:
    message = f"{action}: {code or f'HTTP {status}'}"
    if cause_of_code(code) is Cause.ACCESS_DENIED:
        problem = f"{message}: {Cause.ACCESS_DENIED.words}"
        return DiscoveryRefused(problem, remedy=f"allow {action} in the IAM policy")
    return credentials_refused(message, code) or http_failure(message, status)
