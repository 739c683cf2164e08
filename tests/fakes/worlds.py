"""Machines to run fake etcds on, and the starts that tests of them need."""

from __future__ import annotations

from collections.abc import Coroutine
from random import Random
from typing import Any

from twisted.internet.defer import Deferred
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from e2d.model import (
    ChildFailed,
    EtcdRole,
    EtcdStart,
    InitialState,
    MemberID,
    NodeName,
    ProblemKind,
    Serving,
)
from simulation.etcd.member import RULES, member_id_of
from simulation.etcd.server import WorldServer
from simulation.etcd.world import EtcdWorld

_TOKEN = "f1"


def founding(name: str, *names: str, token: str = _TOKEN) -> EtcdStart:
    """The start of a founder of a cluster."""
    return _start(name, names, token, InitialState.NEW)


def joining(name: str, *names: str) -> EtcdStart:
    """The start of a new member of a cluster that exists."""
    return _start(name, names, "", InitialState.EXISTING)


def _start(
    name: str, names: tuple[str, ...], token: str, state: InitialState
) -> EtcdStart:
    peers = tuple((NodeName(each), f"http://{each}:2380") for each in names)
    return EtcdStart(name=NodeName(name), peers=peers, token=token, state=state)


def founder_id(name: str, token: str = _TOKEN) -> MemberID:
    """The id of a founder."""
    return member_id_of([f"http://{name}:2380"], token, None)


class WorldCase(SynchronousTestCase):
    """
    Machines on which nothing runs.

    :cvar names: of the machines.
    :cvar line: the release line of their etcds.
    """

    names: tuple[str, ...] = ("n1", "n2", "n3", "n4")
    line = (3, 5)

    def setUp(self) -> None:
        """Make the machines."""
        self.clock = Clock()
        self.clock.advance(1000)
        self.world = EtcdWorld(self.clock, Random(1), RULES[self.line])
        self.servers: dict[str, WorldServer] = {}
        for name in self.names:
            self.world.add(name)
            self.servers[name] = self.world.server(name)

    def done[T](self, work: Coroutine[Any, Any, T]) -> T:
        """The result of a call that succeeds at once."""
        return self.successResultOf(Deferred.fromCoroutine(work))

    def start(self, start: EtcdStart) -> None:
        """Start etcd."""
        self.done(self.servers[start.name].start(start))

    def restart(self, *names: str) -> None:
        """Start etcds with data; their flags do not matter."""
        for name in names:
            self.start(founding(name, name, token="whatever"))

    def found(self, *names: str) -> None:
        """Start a cluster and wait until it serves."""
        for name in names:
            self.start(founding(name, *names))
        self.settle()

    def settle(self) -> None:
        """Wait longer than any start and election takes."""
        self.clock.pump([0.5] * 12)

    def failed(self, name: str) -> ChildFailed:
        """The state of an etcd that failed."""
        state = self.servers[name].state()
        assert isinstance(state, ChildFailed), state
        return state

    def problem(self, name: str) -> ProblemKind:
        """Why an etcd exited."""
        return self.failed(name).problem.kind

    def serves(self, name: str) -> bool:
        """Whether etcd serves there."""
        return isinstance(self.servers[name].state(), Serving)

    def voters(self, name: str) -> list[str]:
        """The names of the voters in the linearizable member list."""
        members = self.done(self.world.client(name).members())
        return sorted(m.name for m in members if m.role is EtcdRole.VOTER)

    def add_learner(self, name: str, through: str) -> MemberID:
        """Add a learner to the member list."""
        client = self.world.client(through)
        added = self.done(client.add_learner([f"http://{name}:2380"]))
        return added.member_id
