"""Other peers: their entries, and the packets that they receive."""

from __future__ import annotations

from attrs import evolve, frozen

from e2d.gossip.codec.metadata import encode_meta
from e2d.gossip.original.messages import StatusMessage, decode_status
from e2d.swim.effects import Peer
from e2d.swim.messages import MemberState, UserMessage, Versions
from e2d.swim.packets import Framing, unpack
from simulation.network.reactor import MemoryDatagramPort
from tests.gossip.rings import where
from tests.gossip.samples import META

AT = where("10.0.0.1")
METADATA = encode_meta(META)

FRAMING = Framing(label=b"e2d")


def peer(name: bytes = b"n1", **changes: object) -> Peer:
    """A peer that is alive."""
    made = Peer(
        name=name,
        address=AT,
        meta=METADATA,
        incarnation=3,
        state=MemberState.ALIVE,
        versions=Versions(protocol_min=1, protocol_max=5, protocol=2),
        since=5.0,
    )
    changed: Peer = evolve(made, **changes)
    return changed


@frozen
class Listening:
    """Receives the packets for a port."""

    port: MemoryDatagramPort
    heard: list[StatusMessage]

    def arrive(self, packet: bytes, source: tuple[str, int]) -> None:
        """Pass it on."""
        for message in unpack(packet, FRAMING).messages:
            if isinstance(message, UserMessage):
                self.heard.append(decode_status(message.payload))
        self.port.arrive(packet, source)
