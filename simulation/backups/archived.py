"""
Judges what e2d makes of a store whose earlier generations are unreadable.

The oracle is the same store while all of it is readable. But a rival that stored
nothing except heartbeats may go unnoticed.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from functools import partial
from random import Random

from attrs import define, field

from e2d.interfaces import BlockingReader, ObjectUnreadable
from simulation.backups.moves import MOVES
from simulation.backups.product import Parts
from simulation.backups.questions import Answer, Questions, Refusal
from simulation.backups.running import moves_of
from simulation.backups.world import World
from simulation.snapshot_store import MemorySnapshotStore

__all__ = ["ArchivingStore", "run_archived"]


_KINDS = ["restore", "restore", "by hand", "set back", "clone", "save", "auth"]


@define(eq=False)
class ArchivingStore(MemorySnapshotStore):
    """:ivar archived: the names of the objects that cannot be read."""

    archived: set[str] = field(factory=set)

    async def read[T](self, name: str, consume: Callable[[BlockingReader], T]) -> T:
        """See `ISnapshotStore.read`."""
        if name in self.archived:
            raise ObjectUnreadable(f"{name} is archived")
        return await super().read(name, consume)


def _generation(name: str) -> int:
    found = re.search(r"/(\d{6})[-.]", name)
    return int(found[1]) if found else 0


def _has_late_name(names: Iterable[str], newest: int) -> bool:
    """Whether an earlier generation stored data after the newest had begun to."""
    times = {name: re.findall(r"\d{8}T\d{6}Z", name) for name in names}
    own = [times[name] for name in times if times[name] and _generation(name) == newest]
    return any(times[name] > min(own) for name in times if _generation(name) < newest)


def _source(question: Callable[[], Answer | Refusal]) -> str | None:
    with suppress(ObjectUnreadable):
        if isinstance(answer := question(), Answer):
            return answer.source
    return None


def _violations(world: World, random: Random) -> Iterator[str]:
    content = world.bucket.content
    newest = max(
        (_generation(name) for name in world.captures if f"{name}.json" in content),
        default=0,
    )
    # A generation's claim is older than its folder.
    old = [
        name for name in content if _generation(name) + name.count("/") <= newest + 1
    ]
    archived = set(old[: random.choice([len(old), random.randint(0, len(old))])])
    readable = Questions(world.parts, content, world.all_keys)
    store = partial(ArchivingStore, archived=archived)
    cold = Questions(world.parts, content, world.all_keys, store)
    best = readable.restore(None)
    revision = best.revision if isinstance(best, Answer) else 1
    questions: dict[str, Callable[[Questions], Answer | Refusal]] = {
        "empty nodes": Questions.recover,
        "the newest": lambda ask: ask.restore(None),
        "its revision": lambda ask: ask.restore(revision),
        "the generation before": lambda ask: ask.restore(None, max(1, newest - 1)),
    }
    for name, question in questions.items():
        expected = _source(partial(question, readable))
        given = _source(partial(question, cold))
        if isinstance(best, Refusal) and "side by side" in best.words and not expected:
            if given and _has_late_name(content, newest):
                yield f"wrong state for {name}: {given}, beside a rival"
        elif given and given != expected:
            yield f"wrong state for {name}: {given} instead of {expected}"
        elif expected and not given and _generation(expected) == newest:
            yield f"needless refusal for {name}: {expected}"


def run_archived(seed: int, parts: Parts | None = None) -> list[str]:
    """Let clusters fill a store, and return the violations after each move."""
    random = Random(seed)
    world = World(parts or Parts(), random, ["none"])
    found: list[str] = []
    world.wait(2.5)
    for name, choices in moves_of(seed, random.sample(_KINDS, 3)):
        world.take_image()
        MOVES[name][1](world, Random(choices))
        world.wait(2.5)
        found += _violations(world, random)
    for cluster in list(world.clusters):
        world.lose(cluster)
    world.wait(60)
    return found
