"""
Remembers the addresses of peers, in memory and in ``<dataDir>/e2d/peers.json``, so that
a partitioned ring can merge again.

Note [When peers are forgotten]
    Cloud addresses are reused: a machine that answered here once may belong to another
    cluster by now. So an address is forgotten when no peer with our label has answered
    there for 24 hours. Only time during which this e2d ran and tried to reach it
    counts; that time is stored with the address. So neither a jump of the wall clock
    nor a week without this node makes all peers look silent. A single step counts for
    at most `LONGEST_STEP_SECONDS`. The time of the latest answer is stored as well, but
    only for people.

    A partition that lasts longer is healed by seeds and discovery, which are contacted
    for ever.

Note [Which peers count as answering]
    Peers with which this node exchanged states, and peers that the ring considers
    alive: all members probe these continuously, under the same label.
"""

from __future__ import annotations

import json
import os
from datetime import datetime
from ipaddress import ip_address

from attrs import define, evolve, field, frozen

from twisted.internet.defer import DeferredLock
from twisted.internet.interfaces import IReactorTime
from twisted.logger import Logger

from e2d.formats import fields as check
from e2d.formats.fields import Fields, InvalidDocument, Mismatch
from e2d.gossip.addresses import address_of, peer_address
from e2d.model import Address, NodeName
from e2d.support.files import (
    RunInPool,
    explain_error,
    make_directory,
    read_json,
    set_aside,
    write_file,
)

MAX_PEERS = 256
"""
The maximum number of cached peer addresses: more than any gossip ring of e2d has.

The limit keeps the file small.
"""

FORGET_SECONDS = 24 * 3600.0
"""
Seconds without an answer after which a cached peer address is forgotten.

See Note [When peers are forgotten].
"""

LONGEST_STEP_SECONDS = 300.0
"""
The maximum seconds that one update adds to a cached peer's silence.

This is ten rounds of join attempts. If two updates are further apart, this node was not
trying to reach the peer all that time.
"""

REPLACEABLE_SECONDS = 120.0
"""
Seconds of silence after which a peer may be evicted from a full cache.

This is four rounds of join attempts, in each of which all live peers count as having
answered.
"""

MAX_NAME_CHARACTERS = 255
"""The maximum length of a cached peer's name. No node of e2d has a longer one."""

_VERSION = 1
_MAX_PORT = 65535


@frozen(kw_only=True)
class CachedPeer:
    """
    A cached address at which a gossip peer answered.

    :param name: the name of the peer, None if it is unknown.
    :param answered_at: the time of its latest answer by the wall clock, for people.
    :param unanswered_seconds: for how long this node has tried to reach it since.
    """

    address: Address
    name: NodeName | None
    answered_at: datetime
    unanswered_seconds: float = 0.0


@define(eq=False, repr=False)
class PeerCache:
    """
    A cache of the addresses at which peers of this gossip ring have answered.

    :param label: the ring's label, None for none.
    :param own_address: the gossip address of this node, which is never remembered.
    """

    _label: str | None
    _own_address: Address
    _peers: dict[Address, CachedPeer] = field(factory=dict, init=False)

    def peer_answered(
        self, address: Address, name: NodeName | None, at: datetime
    ) -> bool:
        """
        Cache the address of a gossip peer that has answered; see Note [Which peers
        count as answering].

        If the cache is full, the new peer replaces the one that has been silent for
        longest, if that is more than `REPLACEABLE_SECONDS`. Peers that answer are never
        replaced, however many new ones come.

        :param address: its address. One that cannot be connected to is ignored.
        :param name: None keeps the known name.
        :param at: the current time.
        :return: whether the set of addresses changed.
        """
        assert at.tzinfo is not None
        usable = _usable_address(address.host, address.port)
        if usable is None or usable == self._own_address:
            return False
        before = self._peers.get(usable)
        if before is None and not self._make_room():
            return False
        if name is None and before is not None:
            name = before.name
        self._peers[usable] = CachedPeer(
            address=usable, name=_name_if_short(name), answered_at=at
        )
        return before is None

    def count_unanswered(self, seconds: float) -> tuple[Address, ...]:
        """
        Add to the time for which each cached gossip peer has not answered, and forget
        the peers that reach `FORGET_SECONDS`.

        :param seconds: the time since the previous call, or since this node began.
        :return: the forgotten addresses.
        """
        step = min(max(seconds, 0.0), LONGEST_STEP_SECONDS)
        aged = [
            evolve(peer, unanswered_seconds=peer.unanswered_seconds + step)
            for peer in self._peers.values()
        ]
        self._peers = {
            peer.address: peer
            for peer in aged
            if peer.unanswered_seconds < FORGET_SECONDS
        }
        return tuple(peer.address for peer in aged if peer.address not in self._peers)

    def addresses(self) -> tuple[Address, ...]:
        """All cached addresses of gossip peers, the most recently answering first."""
        return tuple(peer.address for peer in self.peers())

    def peers(self) -> tuple[CachedPeer, ...]:
        """All cached gossip peers, the most recently answering first."""
        return tuple(sorted(self._peers.values(), key=_silence_order))

    def to_document(self) -> dict[str, object]:
        """Convert the peer cache to JSON for its file; see `from_document`."""
        return {
            "version": _VERSION,
            "label": self._label,
            "peers": [_peer_document(peer) for peer in self.peers()],
        }

    @classmethod
    def from_document(
        cls, document: object, *, label: str | None, own_address: Address, at: datetime
    ) -> PeerCache:
        """
        Load the cache of gossip peers' addresses from the JSON in its file.

        :param document: any value that JSON can contain.
        :param label: the label of the gossip ring, if it has one.
        :param at: the current time. It replaces any cached timestamp that is in the
            future.
        :raises InvalidDocument: the JSON is not the result of `to_document` for this
            label.
        """
        cache = cls(label, own_address)
        for entry in _read_entries(Fields(document), label):
            peer = _read_peer(entry, at)
            if peer.address != own_address and peer.unanswered_seconds < FORGET_SECONDS:
                cache._peers[peer.address] = peer
        return cache

    def _make_room(self) -> bool:
        """
        Make room for one more gossip peer in a full address cache, by evicting one that
        does not answer.

        :return: whether there is room.
        """
        if len(self._peers) < MAX_PEERS:
            return True
        most_silent = max(self._peers.values(), key=_silence_order)
        if most_silent.unanswered_seconds <= REPLACEABLE_SECONDS:
            return False
        del self._peers[most_silent.address]
        return True


def _silence_order(peer: CachedPeer) -> tuple[float, float, str]:
    """
    A sort key that puts the gossip peer that answered most recently first. The wall
    clock only breaks ties.
    """
    return peer.unanswered_seconds, -peer.answered_at.timestamp(), str(peer.address)


def _name_if_short(name: NodeName | None) -> NodeName | None:
    return None if name is None or len(name) > MAX_NAME_CHARACTERS else name


def _peer_document(peer: CachedPeer) -> dict[str, object]:
    return {
        "host": peer.address.host,
        "port": peer.address.port,
        "name": peer.name,
        "answeredAt": peer.answered_at.isoformat(),
        "unansweredSeconds": round(peer.unanswered_seconds, 3),
    }


def _read_entries(fields: Fields, label: str | None) -> tuple[Fields, ...]:
    if fields.document.get("version") != _VERSION:
        raise InvalidDocument("this e2d cannot read that version of the file")
    if fields.document.get("label") != label:
        raise InvalidDocument("it belongs to a gossip ring with another label")
    return fields.required("peers", check.list_of(Fields, MAX_PEERS))


def _read_peer(entry: Fields, at: datetime) -> CachedPeer:
    host = entry.required("host", check.string)
    port = entry.required("port", check.integer)
    address = _usable_address(host, port)
    if address is None:
        raise InvalidDocument("a peer has an invalid address")
    name = entry.required("name", check.nullable(check.string))
    return CachedPeer(
        address=address,
        name=_name_if_short(None if name is None else NodeName(name)),
        answered_at=min(entry.required("answeredAt", check.aware_time), at),
        unanswered_seconds=entry.required("unansweredSeconds", _seconds),
    )


def _usable_address(host: str, port: int) -> Address | None:
    """
    Normalize a peer's address, or return None if no peer can have that address.

    Other nodes may claim any address.
    """
    try:
        ip = ip_address(host)
    except ValueError:
        return None
    unreachable = ip.is_unspecified or ip.is_multicast
    if unreachable or "%" in host or not 0 < port <= _MAX_PORT:
        return None
    return address_of(peer_address(host, port))


def _seconds(value: object) -> float:
    # NaN fails the comparison.
    if isinstance(value, int | float) and not isinstance(value, bool) and value >= 0:
        return float(min(value, FORGET_SECONDS))
    raise Mismatch("a number of seconds")


FILE_NAME = "peers.json"

MAX_FILE_BYTES = 1024 * 1024
"""
The maximum size of the file of cached peer addresses.

Enough for `MAX_PEERS` peers with the longest names, all characters escaped.
"""

CHANGE_WRITE_SECONDS = 60.0
"""
The minimum seconds between writes of the peer cache when its addresses change.

This keeps an unstable ring from causing constant writes.
"""

REGULAR_WRITE_SECONDS = 600.0
"""
Seconds between writes of the peer cache while its addresses stay the same.

These writes save how long each peer has been silent, since a peer is forgotten after 24
hours of silence. A crash loses up to this much of the counted time.
"""


@define(eq=False, repr=False)
class PeerCacheFile:
    """
    Stores a `PeerCache` on disk, as far as the disk allows it.

    The ring does not depend on the file. So nothing here raises an error; new problems
    are logged.

    :param directory: the directory of the file. The first write creates it; its parent
        exists.
    :param run_in_pool: runs blocking functions.
    """

    _clock: IReactorTime
    _directory: str
    _run_in_pool: RunInPool
    _log: Logger = field(factory=Logger)
    _lock: DeferredLock = field(factory=DeferredLock, init=False)
    _last_attempt: float | None = field(default=None, init=False)
    _written_addresses: frozenset[Address] = field(default=frozenset(), init=False)
    _problem: str | None = field(default=None, init=False)

    async def load(
        self, *, label: str | None, own_address: Address, at: datetime
    ) -> PeerCache:
        """
        Read the cached peer addresses of this gossip ring from disk.

        If the file is invalid or belongs to another ring, it is renamed to
        ``peers.json.aside``, replacing an older one, and the cache is empty.

        :param own_address: the gossip address of this node.
        :param at: the current time.
        """
        try:
            document = await self._run_in_pool(self._read)
            if document is None:
                return PeerCache(label, own_address)
            cache = PeerCache.from_document(
                document, label=label, own_address=own_address, at=at
            )
        except OSError as error:
            reason = str(
                explain_error(error, self._path, "read the saved peer addresses")
            )
        except InvalidDocument as error:
            reason = f"{self._path}: {error}"
        except (ValueError, RecursionError):
            reason = f"{self._path}: it is not JSON, or is too large"
        else:
            self._last_attempt = self._clock.seconds()
            self._written_addresses = frozenset(cache.addresses())
            return cache
        await self._set_aside_unreadable(reason)
        return PeerCache(label, own_address)

    async def save_if_due(self, cache: PeerCache) -> None:
        """
        Write the cache of peers' addresses to disk if a write is due. Call this often.

        Changed addresses are written at most once in `CHANGE_WRITE_SECONDS`. Otherwise
        the cache is written every `REGULAR_WRITE_SECONDS`, to save how long each peer
        has been silent.
        """
        if self._is_due(cache) and not self._lock.locked:
            await self.save(cache)

    async def save(self, cache: PeerCache) -> None:
        """
        Write the cached addresses of gossip peers to disk. If that succeeds, they are
        on disk when this returns.
        """
        content = json.dumps(cache.to_document(), indent=1).encode() + b"\n"
        assert len(content) <= MAX_FILE_BYTES
        addresses = frozenset(cache.addresses())
        await self._lock.acquire()
        try:
            self._last_attempt = self._clock.seconds()
            await self._run_in_pool(lambda: self._write(content))
        except OSError as error:
            self._write_failed(
                str(explain_error(error, self._path, "save the peer addresses"))
            )
        else:
            self._write_succeeded(addresses)
        finally:
            self._lock.release()

    @property
    def _path(self) -> str:
        return os.path.join(self._directory, FILE_NAME)

    def _is_due(self, cache: PeerCache) -> bool:
        if frozenset(cache.addresses()) != self._written_addresses:
            return self._is_past(CHANGE_WRITE_SECONDS)
        return bool(self._written_addresses) and self._is_past(REGULAR_WRITE_SECONDS)

    def _is_past(self, seconds: float) -> bool:
        return (
            self._last_attempt is None
            or self._clock.seconds() - self._last_attempt >= seconds
        )

    def _read(self) -> object:
        return read_json(self._path, MAX_FILE_BYTES)

    def _write(self, content: bytes) -> None:
        make_directory(self._directory)
        write_file(self._path, content)

    async def _set_aside_unreadable(self, reason: str) -> None:
        outcome = await self._run_in_pool(lambda: set_aside(self._path))
        self._log.warn(
            "Ignoring the saved peer addresses: {reason}; {why}. e2d still looks for"
            " peers through discovery and discovery.initialPeers",
            reason=reason,
            why=outcome,
        )

    def _write_failed(self, problem: str) -> None:
        if problem != self._problem:
            self._log.error("{problem}; e2d retries", problem=problem)
        self._problem = problem

    def _write_succeeded(self, addresses: frozenset[Address]) -> None:
        if self._problem is not None:
            self._log.info(
                "Peer addresses are being saved again in {path}", path=self._path
            )
        self._problem = None
        self._written_addresses = addresses
