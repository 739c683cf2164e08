"""
Visits every state that nodes can reach while they agree on a founding.

Note [What the search goes through]
-----------------------------------
Each node is a disk with a record. Another node may act on any record that a node ever
had, at any time, any number of times, or never. So messages are lost, late, doubled and
out of order, and nodes restart with nothing but their record. A node may lose patience
at any moment. It may propose any founding that names it, bind itself to any founding
that it hears of, or refuse to for ever. A disk may be lost, and its node comes back
empty, with its old name and another node id, unless the search goes by names.

It is a violation if two foundings were each started by a majority of their founders,
and one disk is a founder of both. Foundings without a common founder are not the
business of these rules: nodes are kept from them by what they hear before they propose
anything. It is also a violation if a majority started a founding of which some node is
free, because others rely on that too (`e2d.cluster.bootstrap.rivals`).

Note [Sizes]
------------
An operator may change ``requiredClusterSize`` while nodes agree. A node that is bound
stays bound, so the change affects only the number of founders of the next founding.

Note [Facts]
------------
`BootstrapRules` look at one founding at a time. So only this matters of what a node
said: for each founding, whether the node was bound to it, knew that it was committed,
or had withdrawn. That is a fact. States are kept as numbers because there are millions
of them; the rules get the values that the numbers stand for. The set of visited states
keeps hashes of 64 bits: among a few millions a collision is very unlikely.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from functools import cache
from itertools import combinations, product
from typing import NamedTuple

from attrs import define, field, frozen

from e2d.cluster.bootstrap.agreement import BootstrapRecords, BootstrapRules
from e2d.model import (
    BootstrapPhase,
    BootstrapProposal,
    BootstrapRecord,
    InitialMember,
    NodeID,
    NodeName,
)

__all__ = ["Alone", "EveryoneCounts", "Found", "Search", "report"]

NONE = -1


class Record(NamedTuple):
    """
    A node's record in numbers.

    :param founding: the number of the founding; or `NONE`.
    :param phase: 0 acknowledged, 1 committed, 2 started; or `NONE`.
    :param withdrawn: one bit for each founding.
    """

    founding: int
    phase: int
    withdrawn: int


class Fact(NamedTuple):
    """
    What a node once said of a founding; see Note [Facts].

    :param who: the number of its node id.
    :param told: `NONE`: not bound to it; 0: bound; 1: it also knew that it was
        committed.
    """

    who: int
    founding: int
    told: int
    withdrawn: bool


class State(NamedTuple):
    """
    One state of all nodes.

    :param nodes: for each node the number of its id, and its record.
    :param said: everything that was ever said.
    :param made: for each founding the numbers of its proposer and its founders.
    :param started: every founding that was started, with the founder.
    :param lost: how many disks were lost.
    """

    nodes: tuple[tuple[int, Record], ...]
    said: frozenset[Fact]
    made: tuple[tuple[int, tuple[int, ...]], ...]
    started: frozenset[tuple[int, int]]
    lost: int


_PHASES = (
    BootstrapPhase.ACKNOWLEDGED,
    BootstrapPhase.COMMITTED,
    BootstrapPhase.STARTED,
)
_FRESH = Record(NONE, NONE, 0)


@frozen(kw_only=True)
class Found:
    """
    The result of a search.

    :param states: how many states were visited.
    :param violation: the first state that must not exist; None: there is none.
    """

    states: int
    violation: State | None


class Alone(BootstrapRules):
    """A mutant: a node that withdrew is free at once."""

    def is_over(
        self,
        proposal: BootstrapProposal,
        record: BootstrapRecord,
        others: BootstrapRecords,
    ) -> bool:
        """It does not wait for a majority that withdrew."""
        withdrew = proposal.proposal_id in record.withdrawn
        return withdrew or super().is_over(proposal, record, others)


class EveryoneCounts(BootstrapRules):
    """A mutant: a node may start once it has heard that all founders are bound."""

    def is_committed(
        self,
        proposal: BootstrapProposal,
        record: BootstrapRecord,
        others: BootstrapRecords,
    ) -> bool:
        """It does not wait for the proposer's word."""
        counted = not self.not_acknowledged(proposal, others)
        return counted or super().is_committed(proposal, record, others)


@define(eq=False, kw_only=True)
class Search:
    """
    See Note [What the search goes through].

    :param nodes: how many nodes there are.
    :param foundings: how many foundings may be proposed in all.
    :param losses: how many disks may be lost.
    :param rules: the rules that are checked.
    :param by_name: whether a node that lost its disk comes back with the same id.
    :param sizes: the numbers of founders that a founding may have; see Note [Sizes].
    :param strict: whether it is also a violation that a majority starts a founding of
        which some node is free.
    """

    nodes: int
    foundings: int
    losses: int
    rules: type[BootstrapRules] = BootstrapRules
    by_name: bool = False
    sizes: tuple[int, ...] = (3,)
    strict: bool = True
    _after: dict[object, tuple[Record, ...]] = field(factory=dict, init=False)
    _answers: dict[object, Record] = field(factory=dict, init=False)

    def run(self, limit: int = 20_000_000) -> Found:
        """
        Search breadth first, so that a violation is found on one of the shortest ways.

        :raises OverflowError: there are more states than the limit.
        """
        first = State(
            nodes=tuple((slot, _FRESH) for slot in range(self.nodes)),
            said=frozenset(),
            made=(),
            started=frozenset(),
            lost=0,
        )
        seen = {hash(first)}
        waiting = deque([first])
        while waiting:
            state = waiting.popleft()
            if _has_two_clusters(state) or (self.strict and _begun_though_over(state)):
                return Found(states=len(seen), violation=state)
            for after in self._next(state):
                key = hash(after)
                if key not in seen:
                    seen.add(key)
                    waiting.append(after)
            if len(seen) > limit:
                raise OverflowError(limit)
        return Found(states=len(seen), violation=None)

    def _next(self, state: State) -> Iterator[State]:
        for slot, (me, record) in enumerate(state.nodes):
            if state.lost < self.losses:
                yield self._lose(state, slot)
            for after in (
                *self._records(me, record, state),
                *self._refusals(me, record, state),
            ):
                yield _step(state, slot, after, state.made)
            if not state.made and slot:
                continue  # all nodes are alike so far: it is the first who proposes
            if record.founding == NONE and len(state.made) < self.foundings:
                bound = Record(len(state.made), 0, record.withdrawn)
                for made in self._proposals(me, state):
                    yield _step(state, slot, bound, (*state.made, made))

    def _proposals(
        self, me: int, state: State
    ) -> Iterator[tuple[int, tuple[int, ...]]]:
        """Each founding that a node may propose."""
        others = [node_id for node_id, _ in state.nodes if node_id != me]
        for size in self.sizes:
            chances = list(combinations(others, size - 1))
            for chosen in chances if state.made else chances[:1]:
                yield me, tuple(sorted((me, *chosen)))

    def _records(self, me: int, record: Record, state: State) -> tuple[Record, ...]:
        """Every record that a node may have next."""
        if record.founding == NONE:
            return tuple(self._bindings(me, record, state))
        about = [
            fact
            for fact in state.said
            if fact.who != me and fact.founding in (record.founding, NONE)
        ]
        known = (me, record, frozenset(about), state.made[record.founding])
        if known not in self._after:
            self._after[known] = tuple(self._tried(me, record, about, state))
        return self._after[known]

    def _bindings(self, me: int, record: Record, state: State) -> Iterator[Record]:
        """Each founding to which a node may bind itself."""
        for fact in state.said:
            proposer, founders = state.made[fact.founding]
            if fact.who == proposer and me in founders and fact.told != NONE:
                after = self._asked(me, record, [fact], state, give_up=False)
                if after != record:
                    yield after

    def _refusals(self, me: int, record: Record, state: State) -> Iterator[Record]:
        """Each founding that names a node and to which it can never bind itself."""
        if record.phase == _PHASES.index(BootstrapPhase.STARTED):
            return
        for number in {fact.founding for fact in state.said if fact.told != NONE}:
            withdrawn = record.withdrawn >> number & 1
            _, founders = state.made[number]
            if number != record.founding and me in founders and not withdrawn:
                yield self._asked(me, record, [], state, give_up=False, refused=number)

    def _tried(
        self, me: int, record: Record, about: list[Fact], state: State
    ) -> set[Record]:
        said: dict[int, list[Fact]] = {}
        for fact in about:
            said.setdefault(fact.who, []).append(fact)
        after = set()
        for heard in product(*((None, *facts) for facts in said.values())):
            facts = [fact for fact in heard if fact is not None]
            for give_up in (False, True):
                after.add(self._asked(me, record, facts, state, give_up=give_up))
        after.discard(record)
        return after

    def _asked(
        self,
        me: int,
        record: Record,
        heard: list[Fact],
        state: State,
        *,
        give_up: bool,
        refused: int = NONE,
    ) -> Record:
        """The answer of the rules. They are pure, so each question is asked once."""
        question = (me, record, tuple(heard), state.made, give_up, refused)
        if (known := self._answers.get(question)) is not None:
            return known
        made = [
            self._founding(number, proposer, founders)
            for number, (proposer, founders) in enumerate(state.made)
        ]
        voices = {_id(fact.who): _voice(fact, made) for fact in heard}
        rules = self.rules(node_id=_id(me), may_bind=lambda _: True)
        after = rules.advance(
            _agreement(record, made),
            voices,
            proposal=None,
            give_up=give_up,
            refused=None if refused == NONE else made[refused],
        )
        return self._answers.setdefault(question, _record(after))

    def _founding(
        self, number: int, proposer: int, founders: tuple[int, ...]
    ) -> BootstrapProposal:
        """The value for a number. A node keeps its name, whatever disk it has."""
        return BootstrapProposal(
            proposal_id=f"{number}",
            cluster_name="e2d",
            lineage=f"{number}",
            generation=1,
            required_size=len(founders),
            proposer=_id(proposer),
            members=tuple(
                InitialMember(
                    node_id=_id(each),
                    name=NodeName(f"n{each % self.nodes}"),
                    peer_url=f"http://n{each % self.nodes}:2380",
                )
                for each in founders
            ),
        )

    def _lose(self, state: State, slot: int) -> State:
        me, _ = state.nodes[slot]
        fresh = me if self.by_name else me + self.nodes
        nodes = _with(state.nodes, slot, (fresh, _FRESH))
        return state._replace(nodes=nodes, lost=state.lost + 1)


def _step(
    state: State,
    slot: int,
    record: Record,
    made: tuple[tuple[int, tuple[int, ...]], ...],
) -> State:
    me, _ = state.nodes[slot]
    started = state.started
    if record.phase == _PHASES.index(BootstrapPhase.STARTED):
        started = started | {(record.founding, me)}
    return State(
        nodes=_with(state.nodes, slot, (me, record)),
        said=state.said.union(_facts(me, record)),
        made=made,
        started=started,
        lost=state.lost,
    )


@cache
def _facts(me: int, record: Record) -> frozenset[Fact]:
    facts = set()
    for founding in range(max(record.founding + 1, record.withdrawn.bit_length())):
        told = min(record.phase, 1) if record.founding == founding else NONE
        withdrawn = bool(record.withdrawn >> founding & 1)
        if told != NONE or withdrawn:
            facts.add(Fact(me, founding, told, withdrawn))
    return frozenset(facts)


def _with(
    nodes: tuple[tuple[int, Record], ...], slot: int, node: tuple[int, Record]
) -> tuple[tuple[int, Record], ...]:
    return (*nodes[:slot], node, *nodes[slot + 1 :])


# -- what the numbers stand for ---------------------------------------------------


def _id(number: int) -> NodeID:
    return NodeID(f"{number:016x}")


def _agreement(record: Record, made: list[BootstrapProposal]) -> BootstrapRecord:
    return BootstrapRecord(
        proposal=None if record.founding == NONE else made[record.founding],
        phase=None if record.phase == NONE else _PHASES[record.phase],
        withdrawn=tuple(
            f"{number}" for number in range(8) if record.withdrawn >> number & 1
        ),
    )


def _record(agreement: BootstrapRecord) -> Record:
    return Record(
        NONE if agreement.proposal is None else int(agreement.proposal.proposal_id),
        NONE if agreement.phase is None else _PHASES.index(agreement.phase),
        sum(1 << int(each) for each in agreement.withdrawn),
    )


def _voice(fact: Fact, made: list[BootstrapProposal]) -> BootstrapRecord:
    return BootstrapRecord(
        proposal=None if fact.told == NONE else made[fact.founding],
        phase=None if fact.told == NONE else _PHASES[fact.told],
        withdrawn=(f"{fact.founding}",) if fact.withdrawn else (),
    )


def _has_two_clusters(state: State) -> bool:
    """Whether majorities have started two foundings that share a founder."""
    founders = [state.made[number][1] for number in _begun(state)]
    pairs = combinations(founders, 2)
    return any(not set(one).isdisjoint(other) for one, other in pairs)


def _begun_though_over(state: State) -> bool:
    """Whether a majority started a founding of which some node is free."""
    begun = _begun(state)
    return any(
        fact.withdrawn and fact.told == NONE and fact.founding in begun
        for fact in state.said
    )


def _begun(state: State) -> list[int]:
    """The foundings that a majority has started."""
    counts = [0] * len(state.made)
    for founding, _ in state.started:
        counts[founding] += 1
    return [
        number
        for number, (_, founders) in enumerate(state.made)
        if counts[number] > len(founders) // 2
    ]


def report(search: Search, found: Found) -> str:
    """One line for people: the number of states and the result."""
    verdict = "two clusters" if found.violation else "never two clusters"
    return (
        f"{search.rules.__name__}{' by name' if search.by_name else ''}:"
        f" {search.nodes} nodes, {search.foundings} foundings of"
        f" {' or '.join(map(str, search.sizes))}, lost disks: {search.losses}:"
        f" {found.states} states, {verdict}"
    )
