"""Tests of `e2d.cluster.recovery.cautious`."""

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.cluster.recovery import cautious
from e2d.cluster.recovery.orders import can_open
from e2d.cluster.situation import Situation
from e2d.config.writing import shared_settings
from e2d.model import DataKind
from tests.cluster.builders import (
    THREE,
    cluster,
    dead,
    holder,
    pending,
    says,
    with_node,
)
from tests.config.loading import beta, loaded

BOLD = evolve(
    THREE, serves_at_once=True, restores_from_survivors=True, recovery_after=600.0
)


def beside(keys: str, *, is_dead: bool = False, data=DataKind.HOLDS) -> Situation:
    """Node 2 has these keys in ``recovery``. Node 3 tells none."""
    text = f"snapshot: {{file: 's3://b/'}}\nrecovery: {{{keys}}}"
    state = evolve(says(data), settings=shared_settings(loaded(beta(text))))
    seen = with_node(cluster(), holder(2), state)
    return Situation(dead(seen, 2) if is_dead else seen, BOLD)


def followed(situation: Situation) -> tuple:
    """The values on which node 1 acts."""
    return (
        cautious.serves_at_once(situation),
        cautious.restores_from_survivors(situation),
        cautious.recovery_after(situation),
    )


class CautiousTests(SynchronousTestCase):
    """This node has the boldest values."""

    def test_agreed(self) -> None:
        """They apply if no live node differs."""
        same = beside("serve: immediately, mode: survivor, after: 10m")
        for situation in same, beside("", is_dead=True):
            self.assertEqual(followed(situation), (True, True, 600.0))

    def test_differing(self) -> None:
        """One node with the defaults is enough."""
        self.assertEqual(followed(beside("")), (False, False, None))

    def test_spare(self) -> None:
        """It does not hold up the survivors, but counts after a total loss."""
        spare = beside("", data=DataKind.EMPTY)
        self.assertEqual(followed(spare), (True, True, 600.0))
        (state,) = (peer.state for peer in spare.peers if peer.name == "n2")
        empty = with_node(pending(2, 3), holder(2), state)
        self.assertEqual(followed(Situation(empty, BOLD)), (False, False, None))

    def test_alone(self) -> None:
        """One node of three is enough for a restore only if it serves at once."""
        self.assertTrue(can_open(Situation(pending(), BOLD)))
        self.assertFalse(can_open(Situation(pending(), THREE)))

    def test_longest_wait(self) -> None:
        """A shorter one changes nothing."""
        found = [followed(beside(f"after: {text}"))[2] for text in ("5m", "5400.5s")]
        self.assertEqual(found, [600.0, 5400.5])
