"""
Learns the addresses of the members.

Note [Following the members]
----------------------------
A thread of each connection lists the members every few seconds, so a program that makes
no call follows them too. The list is only a list of candidates: nothing connects to
them until the member in use fails. Then `e2d.e2db.kv.search` finds one that serves.

``Client.Sync`` of etcd's Go client replaces its endpoints with the list, and so loses a
balancer or a tunnel. Here the given addresses always stay candidates. It also has to
skip learners (etcd-io/etcd#13853). Here they are kept: a learner loses each search, and
may be the only voter before the next list.
"""

from __future__ import annotations

import queue
import threading
import weakref
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from ipaddress import ip_address
from itertools import islice

from attrs import frozen

from e2d.e2db.errors import UsageError
from e2d.e2db.kv.settings import Endpoint, split_endpoint
from e2d.e2db.kv.threads import new_queue
from e2d.rpc.methods import Reply

MAX_ADDRESSES = 32
"""
The maximum number of etcd member addresses that a connection remembers.

Searching for a member takes one thread per address, and etcd advises at most seven
members.
"""

_MAX_URL_LENGTH = 300
"""The maximum number of characters in a member's URL. A host name has at most 253."""

_JOIN_SECONDS = 1.0
"""
Seconds to wait for a thread to end. Threads end as soon as their channels are closed,
so this matters only on a busy machine.
"""


@frozen
class Members:
    """The addresses that the members of a cluster advertise, and that may be tried."""

    cluster_id: int = 0
    addresses: tuple[Endpoint, ...] = ()

    def updated(self, reply: Reply, given: Sequence[Endpoint]) -> Members:
        """
        The member addresses that are known after etcd's reply to ``MemberList``.

        :param given: the endpoints that the program specified when it connected.
        """
        cluster_id = reply.header.cluster_id
        if not cluster_id:  # etcd's gRPC proxy lists itself, without a header
            return Members()
        ca = next((endpoint.ca for endpoint in given if endpoint.ca is not None), None)
        urls = (url for member in reply.members for url in member.clientURLs)
        listed = list(dict.fromkeys(islice(_parse(urls, ca), MAX_ADDRESSES)))
        known = (*given, *(self.addresses if cluster_id == self.cluster_id else ()))
        # Behind a tunnel, a member's loopback is not ours. The id does not protect from
        # what listens here: all etcds that run with the default flags have the same.
        if _on_loopback(known).isdisjoint(_on_loopback(listed)):
            listed = [
                endpoint for endpoint in listed if not _is_loopback(endpoint.host)
            ]
        return Members(cluster_id, tuple(listed))

    def differ_from(self, given: Sequence[Endpoint]) -> bool:
        """
        Whether client addresses were learned from etcd's member list, and differ from
        the ``given`` ones that the application connected with.

        If not, it is enough to try the given addresses in turn.
        """
        return bool(self.addresses) and set(self.addresses) != set(given)


def _parse(urls: Iterable[str], ca: str | None) -> Iterator[Endpoint]:
    """
    Parse the etcd members' URLs, skipping invalid ones. Only HTTPS URLs are kept if
    ``ca`` is given, and only HTTP URLs otherwise.
    """
    for url in urls:
        with suppress(UsageError):
            scheme, host, port = split_endpoint(url[:_MAX_URL_LENGTH])
            if len(url) <= _MAX_URL_LENGTH and scheme == ("https" if ca else "http"):
                yield Endpoint(host, port, ca)


def _is_loopback(host: str) -> bool:
    """Whether a host means the machine of whoever connects to it."""
    try:
        address = ip_address(host)
    except ValueError:
        return host.rstrip(".").rpartition(".")[2] == "localhost"
    return address.is_loopback or address.is_unspecified


def _on_loopback(addresses: Iterable[Endpoint]) -> set[tuple[str, int]]:
    return {
        ("127.0.0.1" if endpoint.host == "localhost" else endpoint.host, endpoint.port)
        for endpoint in addresses
        if _is_loopback(endpoint.host)
    }


class Follower:
    """
    A thread that repeatedly calls a function with an object. It refers to the object
    weakly, and ends when the object is garbage collected.
    """

    def __init__[Owner](
        self, owner: Owner, work: Callable[[Owner], float], pause: float
    ) -> None:
        """
        Start a thread that calls ``work(owner)`` repeatedly, first after ``pause``
        seconds.

        :param work: returns the next pause.
        """
        self._stop = new_queue()  # safe in the garbage collector
        self._thread = threading.Thread(
            target=_repeat,
            args=(weakref.ref(owner, self._stop.put), work, pause, self._stop),
            name="e2db-members",
            daemon=True,
        )
        self._thread.start()

    def stop(self) -> None:
        """Stop the thread, and wait briefly for it to end."""
        self._stop.put(None)
        join(self._thread)


def _repeat[Owner](
    reference: Callable[[], Owner | None],
    work: Callable[[Owner], float],
    pause: float,
    stop: queue.SimpleQueue[object],
) -> None:
    while True:
        with suppress(queue.Empty):
            stop.get(timeout=pause)
            return
        if (owner := reference()) is None:
            return
        pause = work(owner)
        del owner


def join(thread: threading.Thread) -> None:
    """Wait briefly for a thread that was asked to end."""
    if thread is not threading.current_thread():
        thread.join(_JOIN_SECONDS)
