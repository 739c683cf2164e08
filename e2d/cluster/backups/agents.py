"""
The backup agents of one cluster, and which of them does what. Pure.

Note [Which agent writes]

Each agent has a key in etcd, with a short lease. The agent with the oldest key writes
the backups. If it fails, it records the failure in its key and keeps trying, and the
next agent writes as well. Two writers do no harm. So an agent that cannot write its
key, because etcd is full, simply ranks itself last.
"""

from __future__ import annotations

import json

from attrs import evolve, frozen

from e2d.advice import ELSEWHERE, Advice, Command
from e2d.cluster.etcd_keys import AGENTS, fields_in
from e2d.cluster.key_text import cited, is_abridged, word
from e2d.formats import fields as check
from e2d.model import ChangeLogState, MemberID, format_id
from e2d.model.peer_state import read_settings
from e2d.model.summary import Setting


@frozen(kw_only=True)
class Agent:
    """
    The state that a backup agent publishes in etcd for the other agents.

    :param member_id: the id of the member that the agent reads from.
    :param fails: whether it tries to write backups, and cannot; or gives way.
    :param gives_way: whether it leaves them to an agent with more cautious settings.
    :param settings: those that have a cautious value.
    """

    name: str
    member_id: MemberID
    fails: bool = False
    change_log: ChangeLogState | None = None
    gives_way: bool = False
    settings: tuple[Setting, ...] = ()

    def encode(self) -> bytes:
        """Encode the backup agent's state as the value of its etcd key."""
        record = {
            "name": self.name,
            "member": format_id(self.member_id),
            "fails": self.fails,
            "log": None if self.change_log is None else self.change_log.values(),
            **({"gives_way": True} if self.gives_way else {}),
            **({"settings": self.settings} if self.settings else {}),
        }
        return json.dumps(record, sort_keys=True).encode()

    @classmethod
    def decode(cls, value: bytes) -> Agent:
        """
        Decode a backup agent's state from the value of its etcd key.

        An undecodable agent counts as failing, so that no other agent relies on it.
        """
        record = fields_in(value)
        log = record.if_valid("log", ChangeLogState.from_values)
        if log is not None and log.unrestorable:
            log = evolve(log, unrestorable=_cited_problem(log.unrestorable))
        return cls(
            name=record.if_valid("name", word) or "unknown",
            member_id=MemberID(record.if_valid("member", check.etcd_id) or 0),
            fails=record.if_valid("fails", check.boolean) is not False,
            change_log=log,
            gives_way=record.if_valid("gives_way", check.boolean) is True,
            settings=record.if_valid("settings", read_settings) or (),
        )


def _cited_problem(problem: str) -> str:
    """Quote another agent's problem. Agents do not gossip their advice."""
    if not is_abridged(problem):
        return cited(AGENTS, problem)
    status = Command("e2d status", where=ELSEWHERE)
    where = " on the agent that writes the backups shows the whole text"
    return Advice(cited(AGENTS, problem), "; ", status, where)


@frozen
class OtherAgents:
    """
    The backup agents that registered before and after this agent, oldest first.

    :param own_settings: this agent's, as the others see them.
    :param any_has_encrypted: whether another agent encrypted when this one last saw it.
    """

    older: tuple[Agent, ...] = ()
    newer: tuple[Agent, ...] = ()
    own_settings: tuple[Setting, ...] = ()
    any_has_encrypted: bool = False

    @property
    def all(self) -> tuple[Agent, ...]:
        """All other backup agents, oldest first."""
        return self.older + self.newer

    @property
    def writer(self) -> Agent | None:
        """The other backup agent that writes the backups; None if this agent has to."""
        return next((agent for agent in self.older if not agent.fails), None)

    def any_drills(self, member_id: MemberID, leader: MemberID | None) -> bool:
        """
        Whether another backup agent, rather than this one, runs the drills.

        They are run by the oldest agent that reads from an etcd follower. If there is
        none, the oldest agent of all runs them. Other agents whose backups fail do not
        count.

        :param member_id: the member that this agent reads from.
        """
        if member_id != leader:
            return any(
                not agent.fails and agent.member_id != leader for agent in self.older
            )
        return bool(self.writer) or any(
            not agent.fails and agent.member_id != leader for agent in self.newer
        )
