"""
Mutants of the protocol core: one rule is changed, and an invariant must notice it.

A mutant is a copy of the modules of `e2d.swim` that have behaviour, loaded under a name
of its own with one piece of text replaced. Values (messages, effects, settings) are
shared.
"""

# ruff: noqa: E501 - lines of the sources, as they are there

from __future__ import annotations

from typing import cast

from attrs import field, frozen

from simulation.swim.scenario import RingScenario
from simulation.swim.simulation import DriverSettings, MakeSwim
from tests.simulation.changed import Edit, load_changed

__all__ = ["DRIVING_MUTANTS", "MUTANTS", "Mutant"]

_COPIED = tuple(
    f"swim.{each}"
    for each in (
        *("broadcasts", "lifeguard", "member_state", "members", "probes", "protocol"),
        *("push_pull", "settings", "timers"),
    )
)

STORM = RingScenario(size=5)
HEAVY = RingScenario(size=4, fault_rate=0.4)
QUIET = RingScenario(size=5, fault_seconds=0.0)
LARGE = RingScenario(size=30, fault_seconds=0.0)


@frozen(kw_only=True)
class Mutant:
    """
    A changed rule.

    :param name: what is wrong with it.
    :param defect: the defect of the original that it repeats: see ``cluster_mutants``.
    :param properties: the invariants of which one must notice it.
    :param scenario: the scenario in which it is tried.
    :param took: how many seeds it took when it was listed.
    """

    name: str
    module: str
    old: str
    new: str
    properties: frozenset[str] = field(converter=frozenset)
    scenario: RingScenario = STORM
    took: int = 1
    defect: str | None = None

    @property
    def edits(self) -> tuple[Edit, ...]:
        """The module, the old text and the new text."""
        return ((self.module, self.old, self.new),)

    def load(self) -> MakeSwim:
        """Load the changed protocol core."""
        changed = load_changed(self.name, _COPIED, self.edits, ["swim.protocol"])
        return cast("MakeSwim", changed["swim.protocol"].Swim)


MUTANTS = (
    Mutant(
        name="a claim of the same incarnation is believed again",
        module="swim.member_state",
        old="""elif message.incarnation > record.entry.incarnation:
            self._apply_alive""",
        new="""elif message.incarnation >= record.entry.incarnation:
            self._apply_alive""",
        properties={"resurrection", "chatter", "haste", "convergence", "detection"},
    ),
    Mutant(
        name="an older suspicion counts",
        module="swim.member_state",
        old="""        record = self._members.get(message.node)
        if record is None or message.incarnation < record.entry.incarnation:
            return
        if record.suspicion is not None:""",
        new="""        record = self._members.get(message.node)
        if record is None:
            return
        if record.suspicion is not None:""",
        properties={
            "rewind",
            "chatter",
            "haste",
            "calm",
            "convergence",
            "aftermath",
            "invention",
        },
        took=2,
    ),
    Mutant(
        name="nothing is refuted",
        module="swim.member_state",
        old="""        if not self._raise_incarnation(incarnation):
            return
""",
        new="        return\n",
        properties={"convergence", "calm", "self-doubt", "move", "aftermath"},
    ),
    Mutant(
        name="refuted without a higher incarnation",
        module="swim.member_state",
        old="        raised = max(self._incarnation, above) + 1\n",
        new="        raised = max(self._incarnation, above)\n",
        properties={"convergence", "move", "aftermath", "chatter"},
    ),
    Mutant(
        name="a suspect has no time to refute",
        module="swim.lifeguard",
        old="""        return self._started_at + remaining_suspicion_time(
            self._timeouts, len(self._accusers) - 1
        )
""",
        new="        return self._started_at + 0.1\n",
        properties={"haste"},
    ),
    Mutant(
        name="confirmations do not hasten",
        module="swim.lifeguard",
        old="""        self._accusers.add(accuser)
        return True
""",
        new="        return True\n",
        properties={"detection"},
        scenario=LARGE,
    ),
    Mutant(
        name="a suspect is never found dead",
        module="swim.member_state",
        old="""        self._timers.set(SuspicionEnds(record.name), record.suspicion.deadline)
        self._emit""",
        new="        self._emit",
        properties={"detection", "convergence", "move"},
        scenario=RingScenario(size=3),  # in a larger ring, confirmations set the timer
    ),
    Mutant(
        name="deaths are told nobody",
        module="swim.member_state",
        old="""        self._gossip.broadcast(message, done)
        state = MemberState.LEFT""",
        new="        state = MemberState.LEFT",
        properties={"leave", "convergence", "move", "detection"},
    ),
    Mutant(
        name="who leaves is held for dead",
        module="swim.member_state",
        old="state = MemberState.LEFT if message.sender == message.node else MemberState.DEAD",
        new="state = MemberState.DEAD",
        properties={"leave", "haste"},
    ),
    Mutant(
        name="a broadcast is sent for ever",
        module="swim.broadcasts",
        old="        if count + 1 >= transmissions:\n",
        new="        if False:\n",
        properties={"chatter"},
    ),
    Mutant(
        name="packets are filled without looking at their size",
        module="swim.broadcasts",
        old="            if needed <= room_bytes:\n",
        new="            if True:\n",
        properties={"size"},
        scenario=RingScenario(size=60, fault_seconds=0.0),
    ),
    Mutant(
        name="the dead are forgotten at once",
        module="swim.members",
        old="""        return record.gone and record.since < since and not own
""",
        new="        return record.gone and not own\n",
        properties={"leave", "detection", "convergence", "resurrection", "invention"},
        took=4,
    ),
    Mutant(
        name="a state makes others dead at once",
        module="swim.push_pull",
        old="""                suspect = Suspect(incarnation=incarnation, node=node, sender=own_name)
                self._states.handle_suspect(suspect, now)""",
        new="""                dead = Dead(incarnation=incarnation, node=node, sender=own_name)
                self._states.handle_dead(dead, now)""",
        properties={"haste"},
    ),
    Mutant(
        name="the name of a dead peer is kept for ever",
        module="swim.member_state",
        old="""            return now - record.since > self._settings.dead_node_reclaim_time
""",
        new="            return False\n",
        properties={"replacement", "move"},
    ),
    Mutant(
        name="any claim takes over a name",
        module="swim.member_state",
        old="            if self._may_change_address(record, now):\n",
        new="            if True:\n",
        properties={"convergence", "move", "chatter", "calm", "aftermath", "rewind"},
        scenario=HEAVY,
        took=2,
    ),
    Mutant(
        name="other metadata under the same incarnation",
        defect="metadata is changed in place",
        module="swim.member_state",
        old="""        if not self._raise_incarnation(0):
            return
""",
        new="",
        properties={"update", "convergence"},
    ),
    Mutant(
        name="pauses are not noticed",
        module="swim.timers",
        old="if earliest is not None and now - earliest > self._late_after:",
        new="if False:",
        properties={"haste", "calm", "convergence", "aftermath", "bystanders"},
        scenario=QUIET,
        took=2,
    ),
    Mutant(
        name="nobody else is asked to probe",
        module="swim.probes",
        old="""        for record in self._members.choose_random(
            self._settings.indirect_checks, can_help
        ):""",
        new="        for record in ():",
        properties={"bystanders"},
        scenario=QUIET,
    ),
)

DRIVING_MUTANTS = (
    (
        "who was lost is never asked again",
        RingScenario(size=5, driver=DriverSettings(rejoin=None)),
        frozenset({"convergence", "move"}),
    ),
)
