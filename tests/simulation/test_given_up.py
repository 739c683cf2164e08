"""The reason for which a node gives a rolling restart up reaches the other nodes."""

from __future__ import annotations

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.advice import ELSEWHERE, Advice, Command, commands_of
from e2d.interfaces import ConfigurationRefused
from e2d.loop.restarts import RestartRunner
from e2d.status.sentences import restart_reason
from simulation.cluster.parts import REAL_PARTS
from tests.options import slow
from tests.simulation.rolling import Roll, daemon

RESTART = Command("e2d restart", where=ELSEWHERE)


def shown_after(refusal: str) -> list[str]:
    """What each of three nodes shows after one has refused its configuration."""

    def refuse():
        raise ConfigurationRefused(refusal)

    def runner(**parts):
        return RestartRunner(**parts | {"reload_configuration": refuse})

    roll = Roll(3, parts=evolve(REAL_PARTS, restarts=runner))
    for host in roll.hosts:
        daemon(host).loop.summarize_with(daemon(host).view.summary)
    roll.order()
    roll.reach("ended")
    roll.run(15.0)
    return [restart_reason(daemon(host).view.report().restart) for host in roll.hosts]


@slow
class GivenUpTests(SynchronousTestCase):
    """Etcd's key has only a part of the reason."""

    def test_command(self) -> None:
        """All nodes show the advised command as e2d's own."""
        shown = shown_after(Advice("run ", RESTART, " on each"))
        self.assertEqual(list(map(commands_of, shown)), [[RESTART]] * 3)

    def test_long(self) -> None:
        """All nodes show the end of a text that is too long for the key."""
        shown = shown_after("x" * 400 + " so do this")
        self.assertEqual([text[-10:] for text in shown], ["so do this"] * 3)
