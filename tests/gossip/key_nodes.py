"""Nodes of a ring whose keys are changed, with direct messages that may get lost."""

from __future__ import annotations

from collections.abc import Callable, Coroutine
from datetime import UTC, datetime, timedelta
from random import Random
from shutil import rmtree
from tempfile import mkdtemp
from typing import Any
from weakref import finalize

from attrs import define, evolve, field

from twisted.internet.defer import Deferred
from twisted.internet.task import Clock, deferLater
from twisted.logger import Logger
from zope.interface import implementer

from e2d.gossip.keys.keyring import KeyringStore
from e2d.gossip.keys.service import RingKeysService
from e2d.interfaces import IGossipRing, MessageUndelivered
from e2d.model import NodeName, RingView
from e2d.swim.encryption import Keyring
from simulation.contracts.membership import announcement
from simulation.membership import MemoryMembership, MemoryRing

__all__ = ["KeyNode", "KeyRing"]


NOON = datetime(2026, 1, 1, 12, tzinfo=UTC)
GRACE = timedelta(days=7)
LONGEST_DELAY = 2.0


async def at_once[T](function: Callable[[], T]) -> T:
    """There is no pool."""
    return function()


@implementer(IGossipRing)
@define(eq=False)
class LossyMembership:
    """The ring of one node, whose messages may be late or get lost."""

    _inner: MemoryMembership
    _clock: Clock
    _random: Random
    loss: float = 0.0

    def view(self) -> RingView:
        """What the ring is."""
        return evolve(self._inner.view(), encrypted=True)

    def subscribe(self, listener: Callable[[], None]) -> None:
        """As in any ring."""
        self._inner.subscribe(listener)

    def announce(self, said: Any) -> None:  # noqa: ANN401 - passed on
        """As in any ring."""
        self._inner.announce(said)

    async def send_message(self, to: NodeName, message: bytes) -> None:
        """Send a message; sometimes it is lost without an error."""
        if self.loss == 0.0:
            await self._inner.send_message(to, message)
            return
        await deferLater(self._clock, self._random.random() * LONGEST_DELAY)
        fate = self._random.random()
        if fate < self.loss / 2:
            raise MessageUndelivered(to, "lost")
        if fate >= self.loss:
            await self._inner.send_message(to, message)

    def subscribe_to_messages(
        self, listener: Callable[[NodeName | None, bytes], None]
    ) -> None:
        """As in any ring."""
        self._inner.subscribe_to_messages(listener)


@define(eq=False, kw_only=True)
class KeyNode:
    """
    A node with keys.

    :ivar keyring: the keyring that it currently uses.
    """

    name: NodeName
    ring: MemoryMembership
    lossy: LossyMembership
    holder: KeyringStore
    changes: RingKeysService
    keyring: Keyring
    up: bool = True


@define(eq=False)
class KeyRing:
    """All nodes, on one clock."""

    seed: int = 0
    make: type[RingKeysService] = RingKeysService
    clock: Clock = field(factory=Clock, init=False)
    random: Random = field(init=False)
    memory: MemoryRing = field(init=False)
    nodes: list[KeyNode] = field(factory=list, init=False)

    def __attrs_post_init__(self) -> None:
        self.random = Random(self.seed)
        self.memory = MemoryRing(self.clock)

    def wall_clock(self) -> datetime:
        """In step with the clock."""
        return NOON + timedelta(seconds=self.clock.seconds())

    def _directory(self) -> str:
        """An empty one, which goes away with the ring."""
        path = mkdtemp(prefix="e2d-keys-")
        finalize(self, rmtree, path, ignore_errors=True)
        return path

    def add(self, *configured: bytes, directory: str | None = None) -> KeyNode:
        """One node more, that is configured with these keys."""
        inner = self.memory.make_node()
        number = len(self.nodes) + 1
        name = NodeName(f"n{number}")
        inner.announce(announcement(name, number=number))
        lossy = LossyMembership(inner, self.clock, self.random)

        def take(keyring: Keyring) -> None:
            node.keyring = keyring

        holder = KeyringStore(
            clock=self.clock,
            directory=directory or self._directory(),
            run_in_pool=at_once,
            wall_clock=self.wall_clock,
            grace=GRACE,
            log=Logger(),
        )
        holder.subscribe(take)
        keyring = now(holder.load(configured))
        assert keyring is not None
        node = KeyNode(
            name=name,
            ring=inner,
            lossy=lossy,
            holder=holder,
            changes=self.make(
                clock=self.clock,
                membership=lossy,
                keyring_store=holder,
                nonce=self.random.randbytes,
                log=Logger(),
            ),
            keyring=keyring,
        )
        self.nodes.append(node)
        return node

    def kill(self, node: KeyNode) -> None:
        """It is gone without a word."""
        node.up = False
        self.memory.kill(node.ring)

    def unread(self) -> str | None:
        """Two nodes of which one cannot decrypt what the other encrypts, or None."""
        alive = [node for node in self.nodes if node.up]
        for sealing in alive:
            for opening in alive:
                if sealing.keyring.keys[0] not in opening.keyring.keys:
                    return f"{opening.name} cannot read {sealing.name}"
        return None


def now[T](work: Coroutine[Any, Any, T]) -> T:
    """What comes of something that takes no time."""
    results: list[T] = []
    done = Deferred.fromCoroutine(work)
    done.addCallback(results.append)  # type: ignore[unused-awaitable]
    (result,) = results
    return result
