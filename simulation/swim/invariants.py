"""
What must hold in every run of a simulated ring, checked while it runs.

Note [Bounds of a ring]
-----------------------
The simulations check these bounds for the profile ``lan``:

- After the network is repaired, no live node stays dead or suspect in any view for more
  than 45 seconds with up to 10 nodes, or 70 seconds with 200. That is the longer of a
  round of joins (30 seconds) and the longest suspicion, plus 15 seconds for two
  exchanges of states.
- A name stays reserved for its old address for 10 seconds after the node's death. All
  nodes usually know a new address 5 seconds later. If a node missed the death, it must
  first probe the old address, and the move can take 89 seconds with five nodes.
- All nodes see a killed node as dead within 10 probe intervals, plus the shortest
  suspicion, plus 5 seconds. That is 19 seconds with five nodes.
- A node that was suspended for a minute does not suspect the others because of that.
  Most nodes see it alive 5 seconds after it continues, and all do after the next
  exchange of states. Other news spreads as fast.
- Two nodes that cannot reach each other, but can reach the others, stay alive in every
  view.
"""

from __future__ import annotations

from collections import Counter

from attrs import define, field

from e2d.swim.effects import (
    Event,
    Peer,
    PeerCleared,
    PeerForgotten,
    PeerJoined,
    PeerLeft,
    PeerSuspected,
    PeerUpdated,
    SendPacket,
)
from e2d.swim.messages import ALIVE, DEAD, Alive, Dead, MemberState, PeerAddress
from e2d.swim.settings import retransmit_limit, suspicion_timeouts
from simulation.swim.simulation import (
    PropertyViolated,
    SimulatedHost,
    SwimSimulation,
    Watch,
    decode,
)

__all__ = ["DRIFT", "NoFalseSuspicion", "RingInvariants", "unconverged"]

DRIFT = 0.97
"""The clocks of hosts differ by less than this factor."""

COMPOUND_BYTES = 2
PART_BYTES = 2
SLACK_BYTES = 2
"""memberlist does not count the length of the first message in a packet."""

_CLAIMS = frozenset({ALIVE, DEAD})
"""Suspicions are not counted: a suspect is told of them with each probe, too."""

AGAIN = 2
"""
A broadcast that comes back is passed on again, and a peer that joins may repeat one.
"""

QUEUED_A_PEER = 2
"""Broadcasts per peer: a newer one replaces the older one at once."""


@define(eq=False)
class RingInvariants(Watch):
    """
    Must hold whatever faults happen. A violation is reported under these names:

    ``incarnation``
        A peer's own incarnation never falls while it runs.
    ``invention``
        Nobody hears of an incarnation that the peer never had.
    ``resurrection``
        A peer that was dead or left comes back at the same address only with a higher
        incarnation, unless it was forgotten meanwhile.
    ``rewind``
        News of a live peer is never older than what was known.
    ``haste``
        Nobody is declared dead before the shortest suspicion timeout has passed.
    ``self-doubt``
        A peer never considers itself suspect, dead or left unless it leaves.
    ``size``
        No packet is larger than the limit.
    ``chatter``
        The same broadcast is sent only as often as the size of the ring requires.
    ``memory``
        The queue of broadcasts is limited by the number of peers.
    """

    _simulation: SwimSimulation
    _own: dict[tuple[int, int], int] = field(factory=dict, init=False)
    _held: dict[tuple[int, int, bytes], Peer] = field(factory=dict, init=False)
    _suspected: dict[tuple[bytes, int], float] = field(factory=dict, init=False)
    _sent: dict[tuple[int, int, bytes], Counter[bytes]] = field(
        factory=dict, init=False
    )

    # -- Watch ----------------------------------------------------------------------

    def acted(self, host: SimulatedHost, now: float) -> None:
        """Check ``incarnation`` and ``memory``."""
        assert host.swim is not None
        own = host.swim.incarnation
        key = (host.number, host.run_number)
        if own < self._own.get(key, 0):
            self._violated("incarnation", host, f"fell to {own}")
        self._own[key] = own
        most = QUEUED_A_PEER * len(self._simulation.hosts) + 8
        if host.swim.queue_length > most:
            self._violated("memory", host, f"{host.swim.queue_length} broadcasts wait")

    def told(self, host: SimulatedHost, news: Event, now: float) -> None:
        """Check everything that is reported about peers."""
        match news:
            case PeerJoined(peer):
                self._about(host, peer)
                self._joined(host, peer)
            case PeerUpdated(peer=peer) | PeerCleared(peer):
                self._about(host, peer)
                self._went_on(host, peer)
            case PeerSuspected(peer=peer):
                self._about(host, peer)
                self._not_itself(host, peer)
                self._suspected.setdefault((peer.name, peer.incarnation), now)
            case PeerLeft(peer):
                self._about(host, peer)
                self._gone(host, peer, now)
            case PeerForgotten(peer):
                self._held.pop((host.number, host.run_number, peer.name), None)
            case _:
                pass

    def sent(self, host: SimulatedHost, packet: SendPacket, now: float) -> None:
        """Check ``size`` and ``chatter``."""
        settings = self._simulation.settings
        size = sum(len(part) + PART_BYTES for part in packet.parts) + COMPOUND_BYTES
        if size > settings.packet_bytes + SLACK_BYTES:
            self._violated("size", host, f"a packet of {size} bytes")
        limit = retransmit_limit(settings.retransmit_mult, len(self._simulation.hosts))
        for part in packet.parts:
            if part[0] not in _CLAIMS:
                continue
            claim = decode(part)
            assert isinstance(claim, Alive | Dead)
            sent = self._sent.setdefault(
                (host.number, host.run_number, claim.node), Counter()
            )
            sent[part] += 1
            if sent[part] > AGAIN * limit:
                self._violated("chatter", host, f"sends {claim} for ever")

    # -- each -----------------------------------------------------------------------

    def _about(self, host: SimulatedHost, peer: Peer) -> None:
        highest = max(
            each.highest for each in self._simulation.hosts if each.name == peer.name
        )
        if peer.incarnation > highest:
            self._violated("invention", host, f"{peer} never was beyond {highest}")

    def _joined(self, host: SimulatedHost, peer: Peer) -> None:
        key = (host.number, host.run_number, peer.name)
        self._sent.pop(key, None)
        held = self._held.get(key)
        if (
            held is not None
            and held.address == peer.address
            and peer.incarnation <= held.incarnation
        ):
            self._violated("resurrection", host, f"{held} is {peer}")
        self._held[key] = peer

    def _went_on(self, host: SimulatedHost, peer: Peer) -> None:
        key = (host.number, host.run_number, peer.name)
        held = self._held.get(key)
        if held is not None and peer.incarnation < held.incarnation:
            self._violated("rewind", host, f"{held} becomes {peer}")
        self._held[key] = peer

    def _not_itself(self, host: SimulatedHost, peer: Peer) -> None:
        if peer.name == host.name and not host.left:
            self._violated("self-doubt", host, f"considers itself {peer}")

    def _gone(self, host: SimulatedHost, peer: Peer, now: float) -> None:
        self._not_itself(host, peer)
        self._held[(host.number, host.run_number, peer.name)] = peer
        if peer.state is not MemberState.DEAD:
            return
        shortest = suspicion_timeouts(self._simulation.settings, 1).minimum
        since = self._suspected.get((peer.name, peer.incarnation))
        if since is None or now - since < shortest * DRIFT:
            self._violated("haste", host, f"{peer} dead, suspected at {since}")

    def _violated(self, name: str, host: SimulatedHost, detail: str) -> None:
        simulation = self._simulation
        raise PropertyViolated(
            name,
            f"seed {simulation.seed}, {simulation.now:.3f} s, {host.name.decode()}:"
            f" {detail}",
        )


@define(eq=False)
class NoFalseSuspicion(Watch):
    """
    While there are no faults, no live peer is suspect or dead.

    :param name: of the property.
    :param but: a peer that may be suspected; None: no one.
    """

    _simulation: SwimSimulation
    _name: str = "calm"
    _but: SimulatedHost | None = None

    def told(self, host: SimulatedHost, news: Event, now: float) -> None:
        """Check the suspicions and deaths."""
        match news:
            case PeerSuspected(peer=peer) | PeerLeft(peer):
                pass
            case _:
                return
        for other in self._simulation.hosts:
            if other is self._but:
                continue
            if other.name == peer.name and other.runs and not other.left:
                raise PropertyViolated(
                    self._name,
                    f"seed {self._simulation.seed}, {now:.3f} s,"
                    f" {host.name.decode()}: {peer} is well",
                )


def unconverged(
    simulation: SwimSimulation, passing_over: frozenset[bytes] = frozenset()
) -> str | None:
    """
    Why the peers do not form one ring.

    :param passing_over: names about which peers may be wrong.
    :return: None: all running peers hold exactly each other alive, with their current
        addresses and metadata.
    """
    living = [each for each in simulation.hosts if each.runs and not each.left]
    expected = {each.name: (each.address, each.meta) for each in living}
    for host in living:
        assert host.swim is not None
        seen: dict[bytes, tuple[PeerAddress, bytes]] = {}
        for peer in host.swim.peers():
            if peer.state is MemberState.SUSPECT and peer.name not in passing_over:
                return f"{host.name.decode()} suspects {peer.name.decode()}"
            if peer.state is MemberState.ALIVE:
                seen[peer.name] = (peer.address, peer.meta)
        wrong = sorted(
            name.decode()
            for name in (seen.keys() | expected.keys()) - passing_over
            if seen.get(name) != expected.get(name)
        )
        if wrong:
            return f"{host.name.decode()} is wrong about {', '.join(wrong)}"
    return None
