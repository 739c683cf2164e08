"""Waits for messages between real peers."""

from __future__ import annotations

from tests.harness.gossip.commanded import CALM, CommandedPeer

OFTEN = {**CALM, "retransmit_mult": 10, "gossip_nodes": 4}
"""A broadcast of a user goes one hop, to peers by chance: often enough for all."""


async def hears(peer: CommandedPeer, data: bytes) -> None:
    """Until a peer has got a message."""
    await peer.event("user", where=lambda event: event["data"] == data)
