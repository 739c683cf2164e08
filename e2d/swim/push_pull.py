"""
Push/pull: two gossip peers exchange their full states by TCP.

This makes up for missed gossip, and merges two rings into one. The peer that answers
sends its state before it merges the other's, so that no peer gets back what it has just
sent.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import TYPE_CHECKING

from attrs import define, evolve, field

from e2d.swim.effects import Effect, ExchangeState, MergeRefused, StateMerged
from e2d.swim.identity import Identity
from e2d.swim.member_state import StateUpdates
from e2d.swim.members import MemberList, MemberRecord
from e2d.swim.messages import (
    Alive,
    Dead,
    MemberState,
    PeerAddress,
    PushPull,
    PushPullEntry,
    Suspect,
    Versions,
)
from e2d.swim.settings import Settings, scaled_push_pull_interval
from e2d.swim.timers import PushPullDue, Timers

if TYPE_CHECKING:
    from random import Random


_NO_VERSIONS = Versions(protocol_min=0, protocol_max=0, protocol=0)
"""
The protocol versions that are assumed for a peer that sends none.

memberlist also counts them as 0, and refuses such a peer.
"""

_MAX_VERSION = 255


def version_conflict(
    remote: Iterable[PushPullEntry], local: Iterable[MemberRecord]
) -> str | None:
    """
    Describe the protocol version conflict that keeps two rings from merging, if any.

    Every peer that is alive has to understand the versions that all others speak, the
    dead included. That is memberlist's rule.

    :param remote: the peers of the other ring.
    :param local: the members of ours.
    """
    peers = [(entry.node, entry.state, entry.versions) for entry in remote]
    peers += [(record.name, record.state, record.versions) for record in local]
    alive = [
        versions
        for _, state, versions in peers
        if versions is not None and state is MemberState.ALIVE
    ]
    common_protocols = range(
        max((supported.protocol_min for supported in alive), default=0),
        min((supported.protocol_max for supported in alive), default=_MAX_VERSION) + 1,
    )
    common_delegates = range(
        max((supported.delegate_min for supported in alive), default=0),
        min((supported.delegate_max for supported in alive), default=_MAX_VERSION) + 1,
    )
    for node, _, versions in peers:
        current = versions or _NO_VERSIONS
        if current.protocol not in common_protocols:
            return (
                f"{_text(node)} uses the incompatible version {current.protocol} of"
                " the gossip protocol"
            )
        if current.delegate not in common_delegates:
            return (
                f"{_text(node)} uses the incompatible version {current.delegate} of"
                " memberlist's delegate protocol"
            )
    return None


def _text(name: bytes) -> str:
    return name.decode("utf-8", "backslashreplace")


@define(eq=False, repr=False)
class PushPullSync:
    """
    Schedules full state exchanges (push/pull) with peers, and merges their results.

    :param members: the member list, which is sent.
    :param states: applies what is received.
    :param emit: receives effects.
    """

    _settings: Settings
    _identity: Identity
    _members: MemberList
    _states: StateUpdates
    _timers: Timers
    _random: Random
    _emit: Callable[[Effect], None]
    user_state: bytes = field(default=b"", init=False)

    def start(self, now: float) -> None:
        """
        Schedule the first gossip state exchange at a random time, to spread out peers
        that started together.
        """
        delay = self._random.random() * self._settings.push_pull_interval
        self._timers.set(PushPullDue(), now + delay)

    def push_pull_random(self, now: float) -> None:
        """
        Exchange gossip state with a random live peer, and schedule the next exchange.
        """
        interval = scaled_push_pull_interval(self._settings, len(self._members))
        self._timers.set(PushPullDue(), now + interval)
        for record in self._members.choose_random(1, _is_alive):
            self._push_pull(record.address, join=False)

    def schedule_after_pause(self, now: float) -> None:
        """
        Schedule an early state exchange after this process was suspended.

        A peer that was away for long has been forgotten by the ring. It does not hear
        of its own death, nor of anything else, until it contacts the others.
        """
        self._timers.set(PushPullDue(), now + self._settings.settle_after_pause)

    def join(self, addresses: Iterable[PeerAddress]) -> None:
        """
        Exchange gossip state with every peer at these addresses that is not known to be
        alive.
        """
        skipped = {
            _without_ipv4_mapping(record.address)
            for record in self._members
            if not record.gone
        }
        skipped.add(_without_ipv4_mapping(self._identity.address))
        for address in addresses:
            plain = _without_ipv4_mapping(address)
            if plain not in skipped:
                skipped.add(plain)
                self._push_pull(address, join=True)

    def push_pull(self, addresses: Iterable[PeerAddress]) -> None:
        """Exchange gossip state with the peers at these addresses, alive or not."""
        own = _without_ipv4_mapping(self._identity.address)
        for address in addresses:
            if _without_ipv4_mapping(address) != own:
                self._push_pull(address, join=True)

    def local_state(self, *, join: bool) -> PushPull:
        """This node's full gossip state: all members, and the application's payload."""
        peers = tuple(record.entry for record in self._members)
        return PushPull(join=join, peers=peers, user_state=self.user_state)

    def handle_reply(
        self, exchange: ExchangeState, remote: PushPull, now: float
    ) -> None:
        """
        Merge the gossip state that a peer sent in reply to ours. If this push/pull was
        a join and the two states disagreed, exchange them again.

        After a network partition, each side believes that the other's nodes are dead.
        The first exchange lets those nodes refute this with a higher incarnation
        number. The second fetches their refutations at once, instead of waiting until
        an exchange happens to reach that side.
        """
        join = exchange.state.join
        before = self._states.incarnation
        merged = self.merge(remote, exchange.to, now, join=join)
        if not merged or not join:
            return
        if self._states.incarnation != before or self._has_disputed_member(remote):
            self._push_pull(exchange.to, join=False)

    def merge(
        self, remote: PushPull, source: PeerAddress, now: float, *, join: bool
    ) -> bool:
        """
        Merge a peer's full gossip state into the member list, or refuse all of it.

        :param join: whether one of the two nodes is joining.
        :return: whether it was merged.
        """
        peers = tuple(self._with_port(peer) for peer in remote.peers)
        refusal = version_conflict(peers, self._members)
        if refusal is not None:
            self._emit(MergeRefused(source=source, join=join, reason=refusal))
            return False
        for peer in peers:
            self._merge_entry(peer, now)
        self._emit(StateMerged(source=source, join=join, user_state=remote.user_state))
        return True

    def _push_pull(self, to: PeerAddress, *, join: bool) -> None:
        self._emit(ExchangeState(to=to, state=self.local_state(join=join)))

    def _merge_entry(self, peer: PushPullEntry, now: float) -> None:
        incarnation = peer.incarnation
        node = peer.node
        match peer.state:
            case MemberState.ALIVE:
                self._states.handle_alive(_alive_message(peer), now)
            case MemberState.SUSPECT | MemberState.DEAD:
                # As in memberlist, a remote "dead" only makes the peer a suspect here,
                # so that it has the chance to refute.
                own_name = self._identity.name
                suspect = Suspect(incarnation=incarnation, node=node, sender=own_name)
                self._states.handle_suspect(suspect, now)
            case MemberState.LEFT:
                self._states.handle_dead(
                    Dead(incarnation=incarnation, node=node, sender=node), now
                )

    def _with_port(self, peer: PushPullEntry) -> PushPullEntry:
        address = self._identity.with_port(peer.address)
        return peer if address is peer.address else evolve(peer, address=address)

    def _has_disputed_member(self, remote: PushPull) -> bool:
        return not all(map(_is_alive, self._records_alive_in(remote)))

    def _records_alive_in(self, remote: PushPull) -> Iterator[MemberRecord]:
        for peer in remote.peers:
            record = self._members.get(peer.node)
            if peer.state is MemberState.ALIVE and record is not None:
                yield record


def _is_alive(record: MemberRecord) -> bool:
    return record.state is MemberState.ALIVE


def _alive_message(peer: PushPullEntry) -> Alive:
    return Alive(
        incarnation=peer.incarnation,
        node=peer.node,
        address=peer.address,
        meta=peer.meta,
        versions=peer.versions,
    )


_IPV4_MAPPED_PREFIX = bytes(10) + b"\xff\xff"


def _without_ipv4_mapping(address: PeerAddress) -> PeerAddress:
    """Convert an IPv4-mapped IPv6 address to IPv4; leave others unchanged."""
    return PeerAddress(address.host.removeprefix(_IPV4_MAPPED_PREFIX), address.port)
