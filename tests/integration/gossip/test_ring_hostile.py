"""Hostile clients of a peer's port do not keep the peer from the ring."""

from __future__ import annotations

import struct
from itertools import pairwise
from random import Random

from tests.harness.gossip.commanded import CALM, FAST, CommandedPeer, PeerRefused
from tests.harness.gossip.gopeers import GoPeer, PeerLine, on_newest_peer
from tests.harness.gossip.ourpeers import OurPeer
from tests.harness.gossip.peering import PeerTestCase, see_each_other
from tests.harness.gossip.spans import moment, passes
from tests.harness.gossip.strangers import SilentListener, Stranger, dial, shout
from tests.harness.watching import PATIENCE
from tests.options import scaled

STEADY = {**CALM, "tcp_timeout": 3.0}
"""Who has to run into the limit of a stream is not waited for long."""

UNLIMITED = {**CALM, "tcp_timeout": 3600.0}
"""Whatever ends did not end because its time was over."""

MIB = 1024 * 1024

PUSH_PULL = b"\x06"
MANY_PEERS = b"\x06\x83\xa5Nodes\xce\x7f\xff\xff\xff\xacUserStateLen\x00\xa4Join\xc3"
LARGE_STATE = b"\x06\x83\xa5Nodes\x00\xacUserStateLen\xce\x7f\xff\xff\xff\xa4Join\xc3"
LARGE_FRAME = struct.pack(">BI", 10, 0x7FFF_FFFF)
LARGE_MESSAGE = b"\x08\x81\xaaUserMsgLen\xce\x7f\xff\xff\xff"


class _AttackedTestCase(PeerTestCase):
    async def strangers(self, peer: CommandedPeer, count: int) -> list[Stranger]:
        """So many connections to a peer."""
        dialled = []
        for _ in range(count):
            stranger = await dial(peer.address)
            self.addCleanup(stranger.hang_up)
            dialled.append(stranger)
        return dialled

    async def is_well(self, a: GoPeer, x: OurPeer) -> None:
        """Both hear each other, nobody was suspected, and a newcomer gets in."""
        now = moment()
        for one, other in ((a, x), (x, a)):
            await one.event("ping", about=other.name, where=lambda e: e.at > now)
            await one.command("update-meta", data=b"news", seconds=scaled(20))
            updated = await other.event("update", about=one.name)
            self.assertEqual(updated["node"].meta, b"news")
            self.assertEqual(one.seen("leave"), [])
        self.assertEqual(x.seen("suspect") + x.seen("refuted"), [])
        newcomer = await self.peer(a.line, "newcomer", **STEADY)
        await newcomer.join(x.address)
        await see_each_other(a, x, newcomer)


@on_newest_peer
class StrangerTests(_AttackedTestCase):
    """Connections and packets of those who are no peers."""

    async def test_garbage(self, line: PeerLine) -> None:
        """What cannot be read is dropped, by stream and by packet."""
        a, x = await self.pair(line, STEADY)
        random = Random(1)
        shout(
            x.address, *(random.randbytes(random.randrange(1400)) for _ in range(500))
        )
        shout(x.address, *(bytes([kind]) + random.randbytes(40) for kind in range(256)))
        shout(x.address, *(random.randbytes(60_000) for _ in range(20)))
        strangers = await self.strangers(x, 60)
        for number, stranger in enumerate(strangers):
            stranger.say(bytes([number % 20]) + random.randbytes(1 << (number % 20)))
        for stranger in strangers:
            await stranger.ends(PATIENCE)
        await self.is_well(a, x)

    async def test_more_than_there_is(self, line: PeerLine) -> None:
        """Who announces gigabytes is turned away before they come."""
        a, x = await self.pair(line, UNLIMITED)
        before = x.resident_bytes()
        for announced in (MANY_PEERS, LARGE_STATE, LARGE_MESSAGE, LARGE_FRAME):
            for stranger in await self.strangers(x, 5):
                stranger.say(announced + bytes(MIB))
                await stranger.ends(PATIENCE)
        self.assertLess(x.resident_bytes() - before, 48 * MIB)
        await self.is_well(a, x)

    async def test_slow(self, line: PeerLine) -> None:
        """Who says one byte after the other, or none, runs into the time limit."""
        a, x = await self.pair(line, STEADY)
        strangers = await self.strangers(x, 20)
        for stranger in strangers[:10]:
            stranger.drip(PUSH_PULL + b"\x83\xa5Nodes", 0.05)
        for stranger in strangers:
            await stranger.ends(PATIENCE)
        failed = (await x.traffic())["streams_failed"]
        self.assertLessEqual(len(strangers), failed["timeout"])
        await self.is_well(a, x)

    async def test_many(self, line: PeerLine) -> None:
        """Two hundred connections that stay and say nothing: gossip goes on."""
        a, x = await self.pair(line, {**UNLIMITED, "disable_tcp_pings": True})
        strangers = await self.strangers(x, 200)
        await x.command("update-meta", data=b"of x", seconds=scaled(20))
        await a.command("update-meta", data=b"of a", seconds=scaled(20))
        await a.event("update", about="x")
        await x.event("update", about="a")
        failed = (await x.traffic())["streams_failed"]
        for stranger in strangers:
            stranger.hang_up()
        # Streams of the other peer may be held, or turned away, as well.
        self.assertIn(failed["too-many"], range(200 - 128, 200 - 128 + 20))
        await self.is_well(a, x)


@on_newest_peer
class SilentTests(_AttackedTestCase):
    """Who is joined, and is no peer."""

    async def test_silent(self, line: PeerLine) -> None:
        """To join who accepts and says nothing fails in time; others are joined."""
        a = await self.peer(line, "a", **STEADY)
        x = await self.ours("x", **STEADY)
        silent = SilentListener()
        self.addCleanup(silent.close)
        with self.assertRaisesRegex(PeerRefused, "timed out"):
            await x.join(silent.address)
        self.assertEqual(await x.join(silent.address, a.address), 1)
        await see_each_other(a, x)

    async def test_nobody(self, line: PeerLine) -> None:
        """To join where nobody listens fails at once."""
        a, x = await self.pair(line, {**FAST, "tcp_timeout": 3600.0})
        await a.kill()
        await x.event("leave", about="a")
        with self.assertRaisesRegex(PeerRefused, "refused"):
            await x.join(a.address)


@on_newest_peer
class CrowdTests(PeerTestCase):
    """Many on one address."""

    async def test_sixteen(self, line: PeerLine) -> None:
        """Eight and eight, with a key, are one ring, and nobody is suspected."""
        settings = {**CALM, "keys": [bytes(range(16))]}
        real = [await self.peer(line, f"a{n}", **settings) for n in range(8)]
        names = [f"x{n}" for n in range(8)]
        ours = await self.ours_in_one(*names, **settings)
        ring = [each for pair in zip(real, ours, strict=True) for each in pair]
        for one, other in pairwise(ring):
            await other.join(one.address)
        await see_each_other(*ring)
        await passes(7)  # each probes at least two
        for each in ring:
            self.assertEqual(each.seen("leave") + each.seen("suspect"), [])
            self.assertEqual(each.seen("conflict"), [])
