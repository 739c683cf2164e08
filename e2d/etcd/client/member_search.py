"""
Gets etcd's member list from machines that may or may not be members.

Note [Which list counts]
------------------------
A member that was removed, or is cut off, still answers with the list that it last knew.
So a list counts only if a quorum has confirmed it. The members on any other list are
asked as well, since one of them may still be in the cluster.

A discovered address may belong to another cluster by now, and etcd does not know the
name of e2d's cluster. The first confirmed list therefore waits a moment for the other
machines, so that the caller can see if there are two clusters.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from contextlib import suppress

from attrs import define, field, frozen

from twisted.internet.defer import (
    CancelledError,
    Deferred,
    DeferredList,
    DeferredSemaphore,
)
from twisted.internet.interfaces import IDelayedCall, IReactorTime
from twisted.python.failure import Failure

from e2d.etcd.client.peers import usable_address
from e2d.interfaces import EtcdDenied, EtcdError, EtcdUnavailable, IEtcdClient
from e2d.model import Address, EtcdMember, EtcdStatus
from e2d.support.deadlines import cancel_timer

SEARCH_SECONDS = 20.0
"""
The time limit of a search for etcd's member list, in seconds.

It is long enough for two timeouts in a row: of a request to a member without quorum,
and then of requests to the members that it names.
"""

OTHERS_SECONDS = 1.0
"""
Seconds for which a search for etcd's member list still waits for other machines after a
quorum has confirmed one list. A dead machine costs this much time.
"""

MAX_AT_ONCE = 64
"""
The maximum number of concurrent connections in a search for etcd's member list. It is
well below the usual limit of 1024 open files.
"""

MAX_ADDRESSES = 2048
"""
The maximum number of addresses that are asked for etcd's member list. It is twice the
limit on the results of discovery.
"""


@frozen(kw_only=True)
class MemberList:
    """
    The cluster's member list, as the etcd at one address reported it.

    :param confirmed: whether a quorum has confirmed it; see Note [Which list counts].
    """

    address: Address
    status: EtcdStatus
    members: tuple[EtcdMember, ...]
    confirmed: bool


@frozen
class SearchResult:
    """
    The answers of the machines that were asked for etcd's member list.

    :param errors: the error of each address that gave no list.
    """

    lists: tuple[MemberList, ...]
    errors: dict[Address, EtcdError]


@define(eq=False, repr=False)
class MemberSearch:
    """
    A search for etcd's member list, which asks several machines in parallel.

    :param connect: makes a client, which the search closes.
    :param secure: whether those clients use TLS.
    """

    _clock: IReactorTime
    _connect: Callable[[Address], IEtcdClient]
    _secure: bool = field(kw_only=True)
    _lists: list[MemberList] = field(factory=list, init=False)
    _errors: dict[Address, EtcdError] = field(factory=dict, init=False)
    _questions: list[Deferred[None]] = field(factory=list, init=False)
    _asked: set[Address] = field(factory=set, init=False)
    _pending: set[Address] = field(factory=set, init=False)
    _slots: DeferredSemaphore = field(
        factory=lambda: DeferredSemaphore(MAX_AT_ONCE), init=False
    )
    _over: Deferred[None] = field(factory=Deferred, init=False)
    _timers: list[IDelayedCall] = field(factory=list, init=False)

    async def run(self, addresses: Iterable[Address]) -> SearchResult:
        """Ask these addresses for etcd's member list, for `SEARCH_SECONDS` at most."""
        self._end_in(SEARCH_SECONDS)
        self._ask_all(addresses)
        self._end_if_complete()
        try:
            await self._over
        finally:
            for timer in self._timers:
                cancel_timer(timer)
            for question in reversed(self._questions):  # first those without a slot
                question.cancel()
            await DeferredList(self._questions)
        return SearchResult(tuple(self._lists), self._errors)

    def _ask_all(self, addresses: Iterable[Address]) -> None:
        new = [
            address
            for address in dict.fromkeys(addresses)
            if address not in self._asked
        ]
        new = new[: MAX_ADDRESSES - len(self._asked)]
        self._asked.update(new)
        self._pending.update(new)
        for address in new:
            question = Deferred.fromCoroutine(self._ask(address))
            self._questions.append(question.addErrback(self._failed))

    def _failed(self, failure: Failure) -> None:
        if not failure.check(CancelledError) and not self._over.called:
            self._over.errback(failure)

    async def _ask(self, address: Address) -> None:
        self._errors[address] = EtcdUnavailable(str(address), "no answer in time")
        async with self._slots:
            client = self._connect(address)
            try:
                found = await _member_list(client, address)
            except EtcdError as error:
                self._errors[address] = error
            else:
                del self._errors[address]
                self._take(found)
            finally:
                with suppress(EtcdUnavailable):
                    await client.close()
        self._pending.discard(address)
        self._end_if_complete()

    def _take(self, found: MemberList) -> None:
        self._lists.append(found)
        listed = (
            usable_address(member.client_urls, secure=self._secure)
            for member in found.members
        )
        addresses = [address for address in listed if address is not None]
        if found.confirmed:
            self._pending.difference_update(addresses)
            self._end_in(OTHERS_SECONDS)
        elif not any(member_list.confirmed for member_list in self._lists):
            self._ask_all(addresses)

    def _end_if_complete(self) -> None:
        if not self._pending:
            self._end_in(0.0)

    def _end_in(self, seconds: float) -> None:
        if not self._over.called:
            self._timers.append(self._clock.callLater(seconds, self._end))

    def _end(self) -> None:
        if not self._over.called:
            self._over.callback(None)


async def _member_list(client: IEtcdClient, address: Address) -> MemberList:
    status = await client.status()
    try:
        members = await client.members()
        confirmed = True
    except (EtcdDenied, EtcdUnavailable) as error:
        # This user may not read the key that proves a quorum. But etcd checks that only
        # when a quorum has confirmed the read, so the member is up to date.
        confirmed = isinstance(error, EtcdDenied)
        members = await client.members_serializable()
    return MemberList(
        address=address, status=status, members=tuple(members), confirmed=confirmed
    )
