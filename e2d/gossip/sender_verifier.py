"""
Verifies the sender of a gossip message that came from an unexpected address.

Note [Hints]
    Any node can claim any name. So a message counts only if it comes from the address
    where its node gossips. Behind a router that translates addresses, none does. So a
    message from elsewhere is a hint that the node has something to say, and the node is
    asked, by a connection to its address in the ring. Forged hints make this node ask
    as well, but only at addresses of the ring, and within the limits below.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Awaitable, Callable

from attrs import define, field

from twisted.internet.interfaces import IDelayedCall, IReactorTime

from e2d.gossip.codec.direct_messages import pack_sent_query
from e2d.gossip.streams import StreamFailed
from e2d.swim.messages import Ack, Message, PeerAddress, UserMessage

MAX_REQUESTS = 16
REQUEST_WINDOW_SECONDS = 10.0
"""
The period in which a node is asked at most `MAX_REQUESTS` times to confirm messages.

Bootstrapping a cluster or changing a gossip key uses half of that allowance, all within
a second.
"""

MAX_NODES = 16
"""
The maximum number of nodes that are asked at once to confirm their messages.

A cluster has fewer nodes than this. The reports of any further nodes still arrive by
the periodic push/pull.
"""

MAX_QUERIES = 16
"""
The maximum number of concurrent queries that verify a direct message's sender.

Together with one push/pull for each node, half of the connections stay free for
everything else.
"""


@define(eq=False, repr=False)
class _NodeRequests:
    """
    The recent and pending requests that ask one node to confirm its messages.

    :ivar requested_at: the times of the latest requests.
    :ivar waiting_source: the source address of the latest unverified report that the
        node has not been asked about yet.
    :ivar current_source: the source address of the report that it is being asked about.
    """

    requested_at: deque[float] = field(factory=lambda: deque(maxlen=MAX_REQUESTS))
    waiting_source: PeerAddress | None = None
    current_source: PeerAddress | None = None
    timer: IDelayedCall | None = None

    def try_request(self, now: float) -> float:
        """
        Count a request to confirm a message, if the rate limit allows one.

        :return: 0 if the request is allowed now; else the seconds to wait.
        """
        if (
            len(self.requested_at) == MAX_REQUESTS
            and now < self.requested_at[0] + REQUEST_WINDOW_SECONDS
        ):
            return self.requested_at[0] + REQUEST_WINDOW_SECONDS - now
        self.requested_at.append(now)
        return 0.0

    def is_idle(self, now: float) -> bool:
        """Whether there is no recent, queued or running request to this peer."""
        window_ended = now >= self.requested_at[-1] + REQUEST_WINDOW_SECONDS
        return (
            window_ended and self.waiting_source is None and self.current_source is None
        )


@define(eq=False, repr=False)
class SenderVerifier:
    """
    Asks nodes to confirm messages that came in their name from other addresses.

    They are asked at once, within rate limits; see Note [Hints].

    :param push_pull: starts a push/pull with the node at an address.
    :param query: sends a question by stream; raises `StreamFailed`.
    """

    _clock: IReactorTime
    _push_pull: Callable[[PeerAddress], None]
    _query: Callable[[PeerAddress, UserMessage], Awaitable[Message]]
    _nodes: dict[PeerAddress, _NodeRequests] = field(factory=dict, init=False)
    _active_queries: int = field(default=0, init=False)

    def request_state(self, to: PeerAddress, source: PeerAddress) -> None:
        """
        Ask the node at ``to`` for its gossip state, because a report in its name came
        from an unexpected address.

        Requests to a node are rate-limited, and those that have to wait are combined
        into one.

        :param source: the address that the report came from.
        """
        node = self._node(to)
        if node is not None:
            node.waiting_source = source
            self._request_if_allowed(to, node)

    def exchange_ended(self, to: PeerAddress) -> PeerAddress | None:
        """
        Record that a gossip state exchange with a node has ended, successfully or not.

        :return: if the exchange was to verify a report that came in the node's name
            from an unexpected address, that address; otherwise None.
        """
        node = self._nodes.get(to)
        if node is None:
            return None
        source = node.current_source
        node.current_source = None
        self._request_if_allowed(to, node)
        return source

    async def has_sent(self, to: PeerAddress, fingerprint: bytes) -> bool:
        """
        Whether a node confirms that it sent the direct message with this fingerprint.
        """
        node = None if self._active_queries >= MAX_QUERIES else self._node(to)
        if node is None or node.try_request(self._clock.seconds()):
            return False
        self._active_queries += 1
        try:
            answer = await self._query(
                to, UserMessage(payload=pack_sent_query(fingerprint))
            )
        except StreamFailed:
            return False
        finally:
            self._active_queries -= 1
        return isinstance(answer, Ack)

    def close(self) -> None:
        """Cancel all waiting requests to verify the senders of gossip messages."""
        for node in self._nodes.values():
            node.waiting_source = None
            if node.timer is not None:
                node.timer.cancel()
                node.timer = None

    def _node(self, to: PeerAddress) -> _NodeRequests | None:
        """
        Get or create the record of the requests to one peer.

        :return: None if there is no room for a new record, because too many other peers
            have recent or pending requests.
        """
        if to not in self._nodes:
            now = self._clock.seconds()
            for address in [
                address for address, node in self._nodes.items() if node.is_idle(now)
            ]:
                del self._nodes[address]
            if len(self._nodes) >= MAX_NODES:
                return None
        return self._nodes.setdefault(to, _NodeRequests())

    def _request_if_allowed(self, to: PeerAddress, node: _NodeRequests) -> None:
        if (
            node.waiting_source is None
            or node.current_source is not None
            or node.timer is not None
        ):
            return
        seconds = node.try_request(self._clock.seconds())
        if seconds:
            node.timer = self._clock.callLater(seconds, self._retry, to, node)
            return
        node.current_source = node.waiting_source
        node.waiting_source = None
        self._push_pull(to)

    def _retry(self, to: PeerAddress, node: _NodeRequests) -> None:
        node.timer = None
        self._request_if_allowed(to, node)
