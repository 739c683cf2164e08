"""
Lists worlds: a history, a fate for each machine, and the setting of the deciding nodes.

A world knows the truth. Nothing in it depends on e2d's code.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from enum import StrEnum
from itertools import chain, combinations_with_replacement, product
from string import ascii_lowercase

from attrs import evolve, frozen

from simulation.fencing.histories import (
    STRANGER,
    History,
    Machine,
    Record,
    Scope,
    histories,
)


class Fate(StrEnum):
    """What has become of a machine, as seen from the deciding nodes."""

    EMPTY = "empty"
    """An empty node has its address."""
    HERE = "here"
    """It is reachable, with its data."""
    SPARE = "spare"
    """It is reachable, was removed, and has set its data aside."""
    DEAD = "dead"
    """It will never run again, and nothing answers at its address."""
    AWAY = "away"
    """It has its data, but is cut off or switched off."""
    MOVED = "moved"
    """It is away at a new address, and an empty node has its old one."""


class Discovery(StrEnum):
    """How the deciding nodes look for others."""

    OLD_SEEDS = "old seeds"
    """The seeds are as old as the store's list."""
    ALL_SEEDS = "all voters are seeds"
    """The later voters were added to the seeds."""
    CLOUD = "cloud"
    """A provider truthfully lists the running and the terminated instances."""


@frozen(kw_only=True, cache_hash=True)
class Setting:
    """
    The configuration of the deciding nodes, and what they have seen before.

    :param required: their ``requiredClusterSize``.
    :param counts_silence: whether ``recovery.after`` is set.
    :param remembers: whether they have seen the unreachable voters with their data.
    :param heartbeat_moves: whether the old cluster can write to the store again.
    """

    required: int
    discovery: Discovery = Discovery.OLD_SEEDS
    counts_silence: bool = False
    remembers: bool = False
    heartbeat_moves: bool = False


type Fates = tuple[tuple[Machine, Fate], ...]


@frozen(kw_only=True)
class World:
    """
    All facts at the moment of a decision.

    :param newcomers: the number of empty nodes at addresses that nobody knows.
    """

    history: History
    fates: Fates
    setting: Setting
    newcomers: int = 0

    def having(self, *fates: Fate) -> list[Machine]:
        """The machines with one of these fates."""
        return [machine for machine, fate in self.fates if fate in fates]

    @property
    def nodes(self) -> int:
        """The number of deciding nodes."""
        known = self.having(Fate.EMPTY, Fate.HERE, Fate.SPARE, Fate.MOVED)
        return len(known) + self.newcomers

    @property
    def living(self) -> list[Machine]:
        """The voters that have their data, out of the deciding nodes' reach."""
        return self.having(Fate.AWAY, Fate.MOVED)

    @property
    def has_quorum(self) -> bool:
        """Whether those voters can serve clients."""
        voters = self.history.voters
        # A voter that has moved still reaches those that have stayed, but no others.
        are_connected = voters == 1 or bool(self.having(Fate.AWAY))
        return 2 * len(self.living) > voters and are_connected

    @property
    def has_current_survivor(self) -> bool:
        """Whether a deciding node has the true list of voters."""
        return any(not machine.is_behind for machine in self.having(Fate.HERE))

    def is_on_survivors_list(self, machine: Machine) -> bool:
        """Whether the newest log among the deciding nodes has this voter."""
        return machine.is_voter if self.has_current_survivor else machine.is_remembered

    def is_listed(self, machine: Machine) -> bool:
        """Whether any list of voters that the deciding nodes can read has it."""
        is_stored = machine.is_stored and self.history.record is not Record.NO_STORE
        return is_stored or self.is_on_survivors_list(machine)

    def is_discovered(self, machine: Machine, fate: Fate) -> bool:
        """Whether discovery names a machine."""
        match self.setting.discovery:
            case Discovery.OLD_SEEDS:
                return machine.is_stored
            case Discovery.ALL_SEEDS:
                return machine.is_stored or machine.is_voter
            case Discovery.CLOUD:
                return fate is not Fate.DEAD

    def __str__(self) -> str:
        history, setting = self.history, self.setting
        ordered = sorted(
            self.fates, key=lambda pair: (not pair[0].is_stored, not pair[0].is_voter)
        )
        named = list(zip(ascii_lowercase, ordered, strict=False))

        def those(test: Callable[[Machine], bool]) -> str:
            return "".join(name for name, (machine, _) in named if test(machine))

        parts = {
            f"{history.record}, written at size {history.stored_target} with voters": (
                those(lambda machine: machine.is_stored)
            ),
            "last restore by": those(lambda machine: machine.is_claimed),
            "behind:": those(lambda machine: machine.is_behind),
            "with voters": those(lambda machine: machine.is_remembered),
            "then": "/".join(history.story),
            "true voters": those(lambda machine: machine.is_voter),
            **{
                str(fate): "".join(name for name, pair in named if pair[1] is fate)
                for fate in Fate
            },
            "new empty nodes": self.newcomers,
            "requiredClusterSize": setting.required,
            "discovery:": setting.discovery,
            "recovery.after": setting.counts_silence and "set",
            "the nodes have": setting.remembers and "seen the living",
            "the heartbeat": setting.heartbeat_moves and "moves",
        }
        return ", ".join(f"{label} {value}" for label, value in parts.items() if value)


def worlds(scopes: Iterable[Scope]) -> Iterator[World]:
    """Yield each world of these scopes in which the deciding nodes have no quorum."""
    for history in dict.fromkeys(chain.from_iterable(map(histories, scopes))):
        sizes = {history.target, history.stored_target or history.target}
        for fates, required in product(_fates(history), sorted(sizes)):
            world = World(
                history=history, fates=fates, setting=Setting(required=required)
            )
            if _needs_decision(world):
                for staffed in _with_more_nodes(world):
                    yield from _in_each_setting(staffed)


def _fates(history: History) -> Iterator[Fates]:
    """Yield each way to give the machines fates. Equal machines are interchangeable."""
    groups = [
        [
            tuple((machine, fate) for fate in chosen)
            for chosen in combinations_with_replacement(
                _possible_fates(history, machine), count
            )
        ]
        for machine, count in Counter(history.machines).items()
    ]
    return (tuple(chain.from_iterable(parts)) for parts in product(*groups))


def _possible_fates(history: History, machine: Machine) -> tuple[Fate, ...]:
    lost = (Fate.EMPTY, Fate.DEAD)
    if machine.is_behind:
        return (Fate.HERE,)
    if not machine.is_voter:
        was_voter = machine.is_stored or machine.is_remembered
        return (*lost, Fate.SPARE) if was_voter else lost
    if history.has_survivors:
        return (*lost, Fate.AWAY, Fate.HERE)
    # A move outdates a list as a removal and an addition do, and costs as much.
    may_move = history.record is Record.HEARTBEAT and len(history.story) <= 1
    return (*lost, Fate.AWAY, Fate.MOVED) if may_move else (*lost, Fate.AWAY)


def _needs_decision(world: World) -> bool:
    history = world.history
    if not history.has_survivors:
        # Without data and backups, there is nothing to restore and nothing to harm.
        is_bare = history.record in {Record.NO_STORE, Record.BOOTSTRAP_CLAIM}
        return bool(world.living) or not is_bare
    here = world.having(Fate.HERE)
    return bool(here) and 2 * sum(each.is_voter for each in here) <= history.voters


def _with_more_nodes(world: World) -> Iterator[World]:
    """Yield the world with just enough nodes, and a total loss with other numbers."""
    required = world.setting.required
    needed = min(2, required) if world.history.has_survivors else required
    lacking = max(0, needed - world.nodes)
    enough = evolve(world, newcomers=lacking)
    yield enough
    if world.living or world.history.story:
        return
    if lacking and world.nodes:
        yield world
    yield evolve(enough, newcomers=lacking + 1)
    yield evolve(enough, fates=(*world.fates, (STRANGER, Fate.SPARE)))


def _in_each_setting(world: World) -> Iterator[World]:
    history, plain = world.history, world.setting
    settings = [plain, evolve(plain, discovery=Discovery.CLOUD)]
    if history.story and history.record is Record.NO_STORE:
        settings.append(evolve(plain, discovery=Discovery.ALL_SEEDS))
    # The next three have the same effect on lists of any age.
    if not history.story:
        settings.append(evolve(plain, counts_silence=True))
        if world.has_quorum and history.record is Record.HEARTBEAT:
            settings += [evolve(each, heartbeat_moves=True) for each in settings]
    if world.living and len(history.story) <= 1:
        settings.append(evolve(plain, remembers=True))
    return (evolve(world, setting=setting) for setting in settings)
