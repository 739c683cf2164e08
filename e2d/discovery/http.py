"""The HTTP(S) client of the cloud discovery providers. Connections last one lookup."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from urllib.parse import urlsplit

from attrs import frozen

from e2d.advice.failure import Cause, Failure, cause_of, cause_of_code, innermost_text
from e2d.discovery.context import ProviderContext
from e2d.interfaces import DiscoveryFailed, DiscoveryRefused
from e2d.support.deadlines import within
from e2d.support.web import Connections, Reply, RequestFailed, Servers

REQUEST_SECONDS = 10.0


def base_url(url: str, name: str) -> str:
    """
    Validate a configured base URL, and return it without trailing slashes.

    Messages show the URL, so it must not contain secrets.

    :param name: where it was configured.
    :raises DiscoveryFailed: it is malformed, or has a user or a query.
    """
    try:
        parts = urlsplit(url)
        is_usable = parts.hostname and parts.port != 0 and not set("@?#") & set(url)
    except ValueError:
        is_usable = False
    if not is_usable or not re.fullmatch(r"https?://[!-~]+", url):
        raise DiscoveryFailed(
            f"{name} can't be used",
            remedy="write it as https://HOST[:PORT], without a user, a password or a"
            " query",
        )
    return url.rstrip("/")


def _unanswered(what: str, server: str, error: RequestFailed) -> DiscoveryFailed:
    """The failure of a request that got no answer, with its cause and remedy."""
    if (cause := cause_of(error)) is None:
        return DiscoveryFailed(f"{what}: {error}")
    is_tls = cause is Cause.NOT_TRUSTED
    failure = Failure(
        action="reach",
        target=server,
        error=innermost_text(str(error)),
        cause=cause,
        setting="SSL_CERT_FILE (at AWS, AWS_CA_BUNDLE)"
        if is_tls
        else "the provider's endpoint or region",
    )
    return DiscoveryFailed(f"{what}: {failure.reason}", remedy=failure.remedy)


def http_failure(what: str, status: int) -> DiscoveryFailed:
    """
    The failure of a request that a cloud's API has answered with an error.

    :param what: says which request, and what the answer was.
    """
    if (cause := cause_of_code(status)) is None:
        return DiscoveryFailed(what)
    kind = DiscoveryFailed if cause is Cause.SERVER_TROUBLE else DiscoveryRefused
    remedy = cause.remedy("the cloud's API", "e2d's environment or this host's role")
    return kind(f"{what}: {cause.words}", remedy=remedy)


class Web:
    """
    The HTTP client of a discovery provider.

    :param ca_file: the CAs to trust; None for ``SSL_CERT_FILE``, or else the system's.
    """

    def __init__(self, context: ProviderContext, ca_file: str | None = None) -> None:
        self._context = context
        trusted = ca_file or context.environment.get("SSL_CERT_FILE")
        self._servers = Servers(context.reactor, context.run_in_pool, trusted)

    @contextmanager
    def session(self) -> Iterator[Session]:
        """
        Open an HTTP session for one discovery lookup, whose requests share connections.
        """
        with self._servers.session() as connections:
            yield Session(self._context, connections)


@frozen
class Session:
    """Makes the HTTP requests of one discovery lookup; see `Web.session`."""

    _context: ProviderContext
    _connections: Connections

    async def request(
        self,
        method: str,
        url: str,
        headers: Mapping[str, str],
        body: bytes | None = None,
        *,
        what: str = "",
        seconds: float = REQUEST_SECONDS,
    ) -> Reply:
        """
        Make an HTTP request, and return the response whatever its status is.

        :param what: its name in messages, if not the method and the URL.
        :raises DiscoveryFailed: there is no complete answer.
        """
        context = self._context
        with context.call(what or f"{method} {url}") as call:
            exchange = self._connections.request(method, url, headers, body)
            server = urlsplit(url).netloc
            late = DiscoveryFailed(
                f"{call.what}: {Cause.TIMED_OUT.words}: no answer in {seconds:g} s",
                remedy=Cause.TIMED_OUT.remedy(server),
            )
            try:
                reply = await within(context.reactor, seconds, exchange, late)
            except RequestFailed as failed:
                raise _unanswered(call.what, server, failed) from None
            call.outcome = f"HTTP {reply.status}"
            return reply
