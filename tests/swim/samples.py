"""Settings with which a peer only gossips or only probes, and its source."""

from __future__ import annotations

from attrs import evolve

from e2d.swim.messages import Source
from e2d.swim.settings import LAN
from tests.swim.rings import SELF

GOSSIPING = evolve(LAN, probe_interval=1000.0)

PROBING = evolve(LAN, gossip_interval=1000.0)
OURS = Source(address=SELF, name=b"a")
