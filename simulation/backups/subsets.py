"""
Judges what e2d makes of any part of a store, as other tools copy it.

The oracle has the truth of a `World`, and parses names and JSON by itself.

Note [A second refusal]
-----------------------
An offer is checked by names, sizes and its last object of the log. So one that leads
through a truncated object may be refused again, with an offer that works. The parts
of a truncated merged object are used only if they replace all of it.
"""

from __future__ import annotations

import json
import re
from collections.abc import AsyncIterator, Iterator, Sequence
from random import Random

from attrs import define, field, frozen

from e2d.archive.names import ClusterFolder
from e2d.interfaces import StoredObject
from e2d.model.recovery import RestoreOffer
from simulation.backups.moves import MOVES
from simulation.backups.oracle import Oracle
from simulation.backups.product import Parts
from simulation.backups.questions import Answer, Questions, Refusal
from simulation.backups.running import Outcome, moves_of
from simulation.backups.truth import Life
from simulation.backups.world import World
from simulation.snapshot_store import MemorySnapshotStore

__all__ = ["run_subsets"]

type Objects = dict[str, bytes]
type Position = tuple[int, int]
"""A generation and a revision."""

_NOWHERE = (0, 0)
_COPIES = 25
_FOR_AN_OPERATOR = re.compile("authentication|has begun|side by side")
_WITNESS = re.compile("according to|heartbeat|change log")
_KINDS = ["restore", "restore", "compact", "auth", "set back", "held saves", "users"]


@define(eq=False)
class _RecordedWorld(World):
    """:ivar moments: the store before and after each write."""

    moments: list[Objects] = field(factory=list, init=False)

    def _note_write(self, life: Life, name: str) -> None:
        super()._note_write(life, name)
        content = self.bucket.content
        if not self.moments or name not in self.moments[-1]:
            self.moments.append({key: content[key] for key in content if key != name})
        self.moments.append(dict(content))


class _VersionedStore(MemorySnapshotStore):
    """A store that is searched folder by folder, as a bucket with old versions is."""

    async def landmarks(self) -> AsyncIterator[ClusterFolder | StoredObject]:
        places = (
            ClusterFolder.parse("/".join(stored.name.split("/")[:2])) or stored
            for stored in await self.objects()
        )
        for place in dict.fromkeys(places):
            yield place


@frozen
class _Copy:
    """:param torn: the object that was being copied, under the name that it has."""

    whole: Objects
    torn: Objects = field(factory=dict)

    @property
    def objects(self) -> Objects:
        return self.whole | self.torn


def _copy(moments: Sequence[Objects], random: Random) -> _Copy:
    """One or two passes, of which any part has arrived, with heartbeats of any age."""
    source = random.choice([{}, {}, random.choice(moments)]) | random.choice(moments)
    for name, content in random.choice([{}, random.choice(moments)]).items():
        if name.endswith("head.json"):
            source[name] = content
    names = sorted(source, key=lambda name: (name.count("/"), name))
    if random.choice([True, True, False]):
        random.shuffle(names)
    lacking = random.choice([0, 1, 2, random.randint(0, len(names))])
    whole = {name: source[name] for name in names[: max(0, len(names) - lacking)]}
    if not whole or random.choice([True, False]):
        return _Copy(whole)
    name, content = whole.popitem()
    place, slash, base = name.rpartition("/")
    rsync, rclone = f"{place}{slash}.{base}.Xy12Ab", f"{name}.0badf00d.partial"
    name = random.choice([name, name, name, rsync, rclone])
    return _Copy(whole, {name: content[: random.randrange(len(content) - 2)]})


def _small_first(source: Objects) -> _Copy:
    """The heartbeats are missing, and of the snapshots only the oldest has arrived."""
    late = sorted(name for name in source if name.endswith((".snap", "head.json")))[1:]
    return _Copy({name: source[name] for name in source if name not in late})


def _position(name: str) -> Position:
    found = re.search(r"/\.?(\d{6})[-.](?:.*[/.@](\d{20}))?", name)
    return (int(found[1]), int(found[2] or 0)) if found else _NOWHERE


def _logs(objects: Objects, folder: str) -> Iterator[range]:
    for name in objects:
        if found := re.fullmatch(rf"{folder}/changes/(\d+)-(\d+)-\w+\.log", name):
            yield range(int(found[2]), int(found[1]) + 1)


def _best(world: World, copy: _Copy) -> Position:
    """The newest state that the whole objects give."""
    best = _NOWHERE
    for name, capture in world.captures.items():
        if {f"{name}.snap", f"{name}.json"} <= copy.whole.keys():
            folder = name.rpartition("/")[0]
            logged = set[int]().union(*_logs(copy.whole, folder))
            for torn in _logs(copy.torn, folder):
                if not logged.issuperset(torn):
                    logged.difference_update(torn)
            revision = capture.state.revision
            while revision + 1 in logged:
                revision += 1
            best = max(best, (_position(name)[0], revision))
    return best


def _documents(copy: _Copy) -> Iterator[tuple[str, dict[str, object]]]:
    for name, content in copy.whole.items():
        if name.endswith(".json"):
            yield name, json.loads(content)


def _known(copy: _Copy) -> Position:
    """The newest state that the source is proved to have had."""
    found = [_position(name) for name in copy.objects if not name.endswith(".snap")]
    for name, document in _documents(copy):
        revision = document.get("logged" if "head" in name else "revision")
        found.append((_position(name)[0], int(str(revision or 0))))
        found += [_position(str(document.get(key))) for key in ("snapshot", "source")]
    return max((position for position in found if position[1]), default=_NOWHERE)


def _reached(answer: Answer) -> Position:
    return answer.folder.generation, answer.revision


@frozen
class _Judge:
    """Asks about one copy."""

    _world: World
    _oracle: Oracle
    _copy: _Copy

    @property
    def _ask(self) -> Questions:
        objects = self._copy.objects
        # rsync, whose temporary names begin with a dot, writes to no bucket.
        is_bucket = len(objects) % 2 and not any("/." in name for name in objects)
        kind = _VersionedStore if is_bucket else MemorySnapshotStore
        return Questions(self._world.parts, objects, self._world.all_keys, kind)

    def _fail(self, kind: str, result: Answer | Refusal) -> None:
        words = result.source if isinstance(result, Answer) else result.words
        torn = [f"{name} (torn)" for name in self._copy.torn]
        self._oracle.fail(kind, "\n  ".join([words, *sorted(self._copy.whole), *torn]))

    def check_copy(self) -> None:
        """Commands and empty nodes give or offer the newest state."""
        automatic = self._ask.recover()
        if isinstance(automatic, Answer) and self._lacks_heartbeat(automatic):
            self._fail("restored from a part", automatic)
        for result in (self._ask.restore(None), automatic):
            if isinstance(result, Answer):
                self._check_answer(result)
            elif self._lacks_witness(result):
                self._fail("no witness", result)
            given = max(map(_reached, self._given(result)), default=_NOWHERE)
            if given < _best(self._world, self._copy):
                self._fail("newest not offered", result)

    def check_crash(self) -> None:
        """A cluster that dies at any moment comes back, unless a choice is open."""
        best, result = _best(self._world, self._copy), self._ask.recover()
        if isinstance(result, Answer):
            if result.warning and max(map(_position, self._copy.whole)) <= best:
                self._fail("false alarm", result)
        elif best != _NOWHERE and not _FOR_AN_OPERATOR.search(result.words):
            self._fail("needless halt", result)

    def _lacks_witness(self, refusal: Refusal) -> bool:
        """Whether it does not say what, in a cluster's folder, shows a loss."""
        whole = self._copy.whole
        inside = _Copy({name: whole[name] for name in whole if name.count("/") > 1})
        is_short = _known(inside) > _best(self._world, self._copy)
        words = refusal.words
        is_explained = _WITNESS.search(words) or _FOR_AN_OPERATOR.search(words)
        return is_short and not self._copy.torn and not is_explained

    def _lacks_heartbeat(self, answer: Answer) -> bool:
        inside = (name for name in self._copy.objects if name.count("/") > 1)
        folders = {"/".join(name.split("/")[:2]) for name in inside}
        latest = (folder for folder in folders if folder >= str(answer.folder))
        return any(f"{folder}/head.json" not in self._copy.whole for folder in latest)

    def _check_answer(self, answer: Answer) -> None:
        if _reached(answer) < _known(self._copy):
            self._fail("less than is known", answer)
        is_followed = max(map(_position, self._copy.whole)) > _reached(answer)
        if (is_followed or self._lacks_heartbeat(answer)) and not answer.warning:
            self._fail("no warning", answer)

    def _given(
        self, result: Answer | Refusal, condition: str = "", depth: int = 0
    ) -> Iterator[Answer]:
        """The states that an operator gets who pastes each offer."""
        if isinstance(result, Answer):
            self._oracle.lives_of(result, "a copy")
            if self._drops_auth(result) and "WITHOUT" not in condition:
                self._fail("authentication off", result)
            yield result
            return
        for offer in result.offers:
            pasted = self._ask.paste(offer.arguments)
            if isinstance(pasted, Refusal) and (depth or not self._is_past_tear(offer)):
                self._fail("offer fails", Refusal(words=f"{result}\n{pasted}"))
            else:
                yield from self._given(pasted, condition + offer.condition, depth + 1)

    def _is_past_tear(self, offer: RestoreOffer) -> bool:
        """See Note [A second refusal]."""
        named = re.search(r"--revision (\d+)", " ".join(offer.arguments))
        torn = _logs(self._copy.torn, ".*")
        return any(not named or int(named[1]) > revisions[-1] for revisions in torn)

    def _drops_auth(self, answer: Answer) -> bool:
        """Whether a manifest shows that it was switched on before that revision."""
        base = self._world.captures[str(answer.base)]
        return not answer.state.users.is_enabled and any(
            capture.state.users.is_enabled
            and capture.life is base.life
            and base.state.revision < capture.state.revision < answer.revision
            for name, capture in self._world.captures.items()
            if f"{name}.json" in self._copy.whole
        )


def run_subsets(seed: int, parts: Parts | None = None) -> Outcome:
    """Let clusters fill a store, and judge some copies and some moments of it."""
    random = Random(seed)
    world = _RecordedWorld(
        parts or Parts(), random, [random.choice(["none", "secret"])]
    )
    story = []
    world.wait(2.5)
    for name, choices in moves_of(seed, ["save", *random.sample(_KINDS, 3)]):
        world.take_image()
        story.append(MOVES[name][1](world, Random(choices)))
        world.wait(2.5)
    moments = list(world.moments)
    world.lose(world.clusters[0])
    world.wait(60)
    oracle = Oracle(world)
    for _ in range(_COPIES):
        _Judge(world, oracle, _copy(moments, random)).check_copy()
    _Judge(world, oracle, _small_first(moments[-1])).check_copy()
    for moment in [*moments[:6], *random.choices(moments, k=_COPIES // 2)]:
        _Judge(world, oracle, _Copy(moment)).check_crash()
    return Outcome(story, list(oracle.found.values()))
