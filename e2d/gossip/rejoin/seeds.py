"""
Tracks which seeds and discovered addresses this node has reached.

An address is reached when this node has exchanged states (push/pull) with a peer there.

Note [Names with several addresses]
    A name may stand for several machines, and the one that does not answer may hold the
    cluster's data. So each address of a name has to be reached. Our own address counts
    as reached, which says nothing about the others.

Note [Addresses of this machine]
    Debian gives a machine's name the address 127.0.1.1, where a node that listens on
    another address does not answer. A loopback address always leads to this machine. So
    with our port it is our own address, unless we advertise a loopback address
    ourselves: then all other nodes are on this machine, too.

    Other systems give the name all addresses of the machine's interfaces, bridges
    included. So if a name contains our own address, those of our interfaces where
    nobody else answers count as reached, too. Without our own address beside it, none
    does: it may move from machine to machine, and a seed with such an address means the
    other nodes.

Note [IPv4 and IPv6]
    A node gossips on one address, but its name often has two, one of IPv4 and one of
    IPv6. Nobody ever answers at the other one. So if all addresses of one family are
    reached, the unreached ones of the other are ignored if there are not more of them:
    each may be a second address of a reached node. There is an exception for an address
    where a peer gossips or did, as far as the ring or this node knows: a peer can
    answer there. A name for some machines with IPv4 only and as many with IPv6 only is
    not supported: these do not reach each other and cannot form a ring.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator

from attrs import define, field, frozen

from e2d.config.endpoints import is_loopback
from e2d.gossip.rejoin.resolver import Resolution, ResolvedName, UnresolvedName
from e2d.model import Address


@define(eq=False, repr=False)
class JoinAttempt:
    """
    The attempts to join a gossip peer at one address. Times are seconds of the
    reactor's clock.

    :ivar first_seen: when the address became known.
    :ivar asked_at: the time of the latest attempt, None for none.
    :ivar pending: whether its result is still missing.
    :ivar answered_at: the time of the answer, None if the latest attempt got none.
    :ivar problem: why the latest attempt failed.
    :ivar asked_between_rounds_at: the time of the latest attempt between two rounds.
    """

    first_seen: float
    asked_between_rounds_at: float = float("-inf")
    asked_at: float | None = None
    pending: bool = False
    answered_at: float | None = None
    problem: str | None = None

    @property
    def order_key(self) -> float:
        """A sort key that puts the least recently contacted address first."""
        return float("-inf") if self.asked_at is None else self.asked_at

    def seconds_since_asked(self, now: float) -> float:
        """
        Seconds since the latest attempt to join a gossip address or, without any
        attempt, since the address became known.
        """
        return now - (self.first_seen if self.asked_at is None else self.asked_at)


@frozen
class NamedAddress(Address):
    """
    One of several IP addresses of a host name, together with that name.

    :param name: the name as configured or discovered.
    """

    name: str

    def __str__(self) -> str:
        """
        Show the host name with the IP address, as the configuration has only the name.
        """
        return f"{Address(self.name, self.port)} ({Address(self.host, self.port)})"


@frozen
class SeedChange:
    """
    A notice that a gossip seed or a discovered address stopped answering, or answers
    again.

    :param seed: as configured or discovered; a `NamedAddress` if its name has several.
    :param problem: why it does not answer, None if it does.
    """

    seed: Address
    problem: str | None


@define(eq=False, repr=False)
class SeedTracker:
    """
    Tracks which gossip seeds and discovered addresses this node has reached.

    :param own_address: the gossip address of this node.
    :param find_attempt: returns the attempts to reach an address, if there are any.
    :param has_had_peer: whether a peer gossips or did at an address, as far as the ring
        or this node knows.
    """

    _own_address: Address
    _find_attempt: Callable[[Address], JoinAttempt | None]
    _has_had_peer: Callable[[Address], bool]
    _resolved: dict[Address, Resolution] = field(factory=dict, init=False)
    _interfaces: frozenset[str] = field(default=frozenset(), init=False)
    _last_reported: dict[Address, bool] = field(factory=dict, init=False)

    def update(self, resolved: Iterable[Resolution], interfaces: Iterable[str]) -> None:
        """
        Replace the tracked gossip seeds with newly resolved ones.

        :param interfaces: the addresses of this machine.
        """
        self._resolved = {resolution.configured: resolution for resolution in resolved}
        self._interfaces = frozenset(interfaces)

    @property
    def addresses(self) -> frozenset[Address]:
        """The IP addresses of all gossip seeds whose names could be resolved."""
        return frozenset(
            address
            for resolution in self._resolved.values()
            for address in resolution.addresses
        )

    def is_own(self, address: Address) -> bool:
        """
        Whether a gossip address is this node's own.

        A loopback address with this node's port counts too, unless the node's own
        address is a loopback address. See Note [Addresses of this machine].
        """
        own = self._own_address
        if address == own:
            return True
        is_loopback_only = is_loopback(address.host) and not is_loopback(own.host)
        return is_loopback_only and address.port == own.port

    def problem(self, address: Address) -> str | None:
        """
        The error of the latest attempt to contact an address; None if there is none
        yet.
        """
        attempt = self._find_attempt(address)
        return None if attempt is None else attempt.problem

    def all_reached(self) -> bool:
        """Whether this node has exchanged gossip state with every seed."""
        return all(
            isinstance(resolution, ResolvedName) and not self._missing(resolution)
            for resolution in self._resolved.values()
        )

    def unreached(self, more_seeds: Iterable[Address]) -> tuple[Address, ...]:
        """
        The gossip seeds with which this node has not exchanged state, whether or not it
        has tried to, in stable order.

        A peer that was reached and then lost counts as not reached, since it may have
        news that no other node has.

        :param more_seeds: further seeds, whose host names may not have been resolved
            yet.
        """
        seeds = dict.fromkeys((*more_seeds, *self._resolved))
        return tuple(
            address for seed in seeds for address in self._unreached_addresses_of(seed)
        )

    def unresolved(self) -> list[UnresolvedName]:
        """The gossip seeds whose names could not be looked up."""
        return [
            one for one in self._resolved.values() if isinstance(one, UnresolvedName)
        ]

    def unanswered(self) -> set[Address]:
        """The gossip seeds that did not answer the latest attempt to join them."""
        return {
            seed
            for resolution in self._resolved.values()
            for seed in self._problems(resolution)
        }

    def changes(self) -> tuple[SeedChange, ...]:
        """
        The gossip seeds that stopped or resumed answering since the last call, for the
        log.

        A seed that answers the first attempt is no change: the ring reports the new
        member.
        """
        last_reported = self._last_reported
        self._last_reported = {}
        changes = []
        for resolved in self._resolved.values():
            problems = self._problems(resolved)
            for seed, reached in self._reached_by_address(resolved):
                problem = problems.get(seed)
                was_reached = last_reported.get(seed, True)
                is_reached = reached or (problem is None and was_reached)
                self._last_reported[seed] = is_reached
                if is_reached is not was_reached:
                    changes.append(SeedChange(seed, problem))
        return tuple(changes)

    def _unreached_addresses_of(self, seed: Address) -> Iterator[Address]:
        resolved = self._resolved.get(seed)
        if isinstance(resolved, ResolvedName):
            for address in self._missing(resolved):
                yield _display_address(resolved, address)
        else:
            yield seed

    def _reached_by_address(
        self, resolved: Resolution
    ) -> Iterator[tuple[Address, bool]]:
        """
        Yield each IP address of a gossip seed, and whether it has been reached.

        Addresses that Note [IPv4 and IPv6] ignores are left out.
        """
        if isinstance(resolved, UnresolvedName):
            yield resolved.configured, False
            return
        missing = self._missing(resolved)
        for address in resolved.addresses:
            reached = self._is_reached(address)
            if reached or address in missing:
                yield _display_address(resolved, address), reached

    def _problems(self, resolved: Resolution) -> dict[Address, str]:
        """The known errors of a gossip seed's unreached addresses, by address."""
        if isinstance(resolved, UnresolvedName):
            return {resolved.configured: resolved.reason}
        problems = {
            address: self.problem(address) for address in self._missing(resolved)
        }
        if None in problems.values() and len(_families(resolved)) > 1:
            return {}  # a node may still answer at its address of the other family
        return {
            _display_address(resolved, address): _describe_problem(
                resolved, address, problem
            )
            for address, problem in problems.items()
            if problem is not None
        }

    def _missing(self, resolved: ResolvedName) -> tuple[Address, ...]:
        """
        The IP addresses of a gossip seed that must still answer before the seed counts
        as reached.

        An address that has failed and never had a peer is excused in two cases: the
        seed is this node and the address is local, or the seed's other address family
        is enough. See Note [IPv4 and IPv6], and the module's other notes.
        """
        missing = [
            address for address in resolved.addresses if not self._is_reached(address)
        ]
        if not missing:
            return ()
        failed = {
            address
            for address in missing
            if self.problem(address) is not None and not self._has_had_peer(address)
        }
        if any(map(self.is_own, resolved.addresses)):
            own_interfaces = {
                address for address in failed if address.host in self._interfaces
            }
            missing = [address for address in missing if address not in own_interfaces]
        if failed.issuperset(missing) and _one_family_is_enough(resolved, missing):
            return ()
        return tuple(missing)

    def _is_reached(self, address: Address) -> bool:
        """
        Whether a gossip address is this node's own, or that of a peer with which this
        node has exchanged state.
        """
        attempt = self._find_attempt(address)
        has_answered = attempt is not None and attempt.answered_at is not None
        return self.is_own(address) or has_answered


def _families(resolved: ResolvedName) -> tuple[frozenset[Address], ...]:
    """
    Group a host name's IP addresses into IPv4, then IPv6, omitting an empty group.
    """
    ipv6 = frozenset(address for address in resolved.addresses if ":" in address.host)
    families = (frozenset(resolved.addresses) - ipv6, ipv6)
    return tuple(family for family in families if family)


def _one_family_is_enough(resolved: ResolvedName, missing: Iterable[Address]) -> bool:
    """
    Whether a gossip seed's host name counts as reached by its IPv4 or its IPv6
    addresses alone.

    All addresses of one family must be reached, and the other family must not have
    more. See Note [IPv4 and IPv6].
    """
    families = _families(resolved)
    reached = [len(family) for family in families if family.isdisjoint(missing)]
    return bool(reached) and max(reached) >= max(map(len, families))


def _display_address(resolved: ResolvedName, address: Address) -> Address:
    """
    A gossip seed's address for messages: its name, plus the IP address if it has
    several.
    """
    seed = resolved.configured
    if len(resolved.addresses) == 1:
        return seed
    return NamedAddress(address.host, address.port, seed.host)


def _describe_problem(resolved: ResolvedName, address: Address, problem: str) -> str:
    """
    Prefix the error of contacting a gossip seed with the IP address, if the seed is
    displayed by its host name alone.
    """
    is_name = resolved.configured.host != address.host
    return (
        f"{address}: {problem}" if is_name and len(resolved.addresses) == 1 else problem
    )
