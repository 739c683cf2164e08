"""
Resolves the host names of gossip seeds and discovered nodes.

Note [Lookups that hang]
    Twisted looks names up in threads, and a thread that waits for a name server cannot
    be cancelled. After `LOOKUP_TIMEOUT_SECONDS` nobody waits for it any more. But a
    name whose lookup still hangs is not looked up again meanwhile, and when
    `MAX_LOOKUPS` hang, none is. So rounds of joins continue and do not fill the thread
    pool, which others need. Names take turns, so that hanging ones do not block the
    others for ever.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from itertools import count
from typing import ClassVar

from attrs import define, field, frozen

from twisted.internet.address import IPv4Address, IPv6Address
from twisted.internet.defer import Deferred, DeferredSemaphore, gatherResults
from twisted.internet.defer import TimeoutError as TimedOut
from twisted.internet.interfaces import (
    IAddress,
    IHostnameResolver,
    IHostResolution,
    IReactorTime,
    IResolutionReceiver,
)
from zope.interface import implementer

from e2d.config.endpoints import is_ip
from e2d.gossip.addresses import address_of, peer_address
from e2d.model import Address

LOOKUP_TIMEOUT_SECONDS = 5.0
"""
The timeout for resolving a peer's host name.

Stub resolvers retry after this time. A name that needs longer is looked up again later.
"""

MAX_ADDRESSES = 256
"""
The maximum number of IP addresses of one host name: the same as for cached peers.

All addresses of a name have to be reached, so a name with more is refused as a whole.
"""

MAX_LOOKUPS = 8
"""The maximum number of concurrent DNS lookups. The reactor has ten threads."""

MAX_NAMES_REMEMBERED = 4096

_MAX_LABEL_CHARACTERS = 63
_MAX_NAME_CHARACTERS = 253


@frozen
class ResolvedName:
    """
    A host name, with the IP addresses that it resolved to.

    :param configured: the name as configured or discovered.
    :param addresses: one or more IP addresses.
    """

    configured: Address
    addresses: tuple[Address, ...]


@frozen
class UnresolvedName:
    """
    A host name whose addresses could not be looked up.

    :param configured: the name as configured or discovered.
    :param reason: why, in one short phrase.
    """

    configured: Address
    reason: str
    addresses: ClassVar[tuple[Address, ...]] = ()


Resolution = ResolvedName | UnresolvedName


type _Hosts = tuple[str, ...]
"""The IP addresses of a host name."""


@define(eq=False, repr=False)
class NameResolver:
    """
    Resolves host names, with a limit of `LOOKUP_TIMEOUT_SECONDS` for each.

    :param resolver: the reactor's ``nameResolver``.
    """

    _clock: IReactorTime
    _resolver: IHostnameResolver
    _lookup_slots: DeferredSemaphore = field(
        factory=lambda: DeferredSemaphore(MAX_LOOKUPS), init=False
    )
    _last_lookups: dict[str, int] = field(factory=dict, init=False)
    _lookup_numbers: Iterator[int] = field(factory=lambda: count(1), init=False)
    _active_lookups: set[str] = field(factory=set, init=False)

    async def resolve_all(self, addresses: Iterable[Address]) -> tuple[Resolution, ...]:
        """
        Resolve the host names in these addresses, each once. IP addresses are kept.

        A name whose turn does not come within `LOOKUP_TIMEOUT_SECONDS` stays unresolved
        this time.

        :return: one result for each address, in their order. Errors are values.
        """
        addresses = tuple(addresses)
        deadline = self._clock.seconds() + LOOKUP_TIMEOUT_SECONDS
        names = sorted(
            dict.fromkeys(
                _normalised_name(address.host)
                for address in addresses
                if not is_ip(address.host)
            ),
            key=lambda name: self._last_lookups.get(name, 0),
        )
        answers = await gatherResults(
            [
                Deferred.fromCoroutine(self._look_up_in_turn(name, deadline))
                for name in names
            ]
        )
        hosts_by_name = dict(zip(names, answers, strict=True))
        return tuple(
            _resolution(address, (address.host,))
            if is_ip(address.host)
            else _resolution(address, hosts_by_name[_normalised_name(address.host)])
            for address in addresses
        )

    async def _look_up_in_turn(self, name: str, deadline: float) -> _Hosts | str:
        """
        Resolve a host name, within the limit on concurrent DNS lookups. Return its IP
        addresses or an error message.
        """
        async with self._lookup_slots:
            if self._clock.seconds() >= deadline:
                return (
                    "the DNS lookup is postponed, because earlier lookups took too long"
                )
            return await self._hosts_of(name)

    async def _hosts_of(self, name: str) -> _Hosts | str:
        if not _is_name(name):
            return "this is not a valid DNS name"
        if name in self._active_lookups:
            return "the DNS lookup is still in progress"
        if len(self._active_lookups) >= MAX_LOOKUPS:
            return "the DNS lookup is postponed, because too many lookups hang"
        try:
            hosts = await self._look_up(name)
        except TimedOut:
            return f"the DNS lookup timed out after {LOOKUP_TIMEOUT_SECONDS:g} seconds"
        if len(hosts) > MAX_ADDRESSES:
            return (
                f"the name resolves to more than {MAX_ADDRESSES} addresses: use a name"
                " with fewer"
            )
        return hosts or "the name resolves to no address: check its spelling and DNS"

    def _look_up(self, name: str) -> Deferred[_Hosts]:
        answer: Deferred[_Hosts] = Deferred()
        receiver = _Receiver(answer, lambda: self._active_lookups.discard(name))
        self._active_lookups.add(name)
        if len(self._last_lookups) >= MAX_NAMES_REMEMBERED:
            self._last_lookups.clear()
        self._last_lookups[name] = next(self._lookup_numbers)
        self._resolver.resolveHostName(receiver, name)
        return answer.addTimeout(LOOKUP_TIMEOUT_SECONDS, self._clock)


@implementer(IResolutionReceiver)
@define(eq=False, repr=False)
class _Receiver:
    """Collects the IP addresses that Twisted's resolver finds for a host name."""

    _answer: Deferred[_Hosts]
    _on_end: Callable[[], None]
    _hosts: dict[str, None] = field(factory=dict, init=False)

    def resolutionBegan(self, resolutionInProgress: IHostResolution) -> None:
        """Do nothing, as a lookup cannot be cancelled; see Note [Lookups that hang]."""

    def addressResolved(self, address: IAddress) -> None:
        """Collect an IP address of the host name, unless there are too many already."""
        if not isinstance(address, IPv4Address | IPv6Address):
            return
        if len(self._hosts) <= MAX_ADDRESSES and is_ip(address.host):
            self._hosts[address.host] = None

    def resolutionComplete(self) -> None:
        """Deliver the resolved addresses, even if nobody waits for them any more."""
        self._on_end()
        self._answer.callback(tuple(self._hosts))


def _is_name(name: str) -> bool:
    """
    Whether a string is a well-formed DNS name. Resolving others causes a codec error.
    """
    labels = name.split(".")
    return (
        name.isascii()
        and len(name) <= _MAX_NAME_CHARACTERS
        and all(0 < len(label) <= _MAX_LABEL_CHARACTERS for label in labels)
    )


def _normalised_name(host: str) -> str:
    return host.removesuffix(".").lower()


def _resolution(configured: Address, answer: _Hosts | str) -> Resolution:
    if isinstance(answer, str):
        return UnresolvedName(configured, answer)
    addresses = [address_of(peer_address(host, configured.port)) for host in answer]
    return ResolvedName(configured, tuple(dict.fromkeys(addresses)))
