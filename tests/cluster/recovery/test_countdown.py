"""What E2D-W23 says about a countdown that is long, or stands still."""

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.cluster.recovery.choosing import choose
from e2d.cluster.recovery.countdown import countdown, state_to_report
from e2d.cluster.recovery.documents import state_from_json, state_to_json
from e2d.cluster.recovery.fencing import fences
from e2d.cluster.recovery.rules import what_recovery_awaits
from e2d.cluster.situation import Situation
from e2d.model import RecoveryState
from tests.cluster.builders import NOW, node, says, with_node
from tests.cluster.restores import POLICY, SOURCE, built, lost, store


class CountdownTests(SynchronousTestCase):
    """Empty nodes watch the heartbeat of a single voter."""

    def reason(self, asked_at=NOW, **changes):
        """That of the countdown."""
        answer = evolve(store(1, interval=10.0, **changes), asked_at=asked_at)
        seen = evolve(built(lost(store(1))), store=answer)
        return what_recovery_awaits(Situation(seen, POLICY)).reason

    def test_short(self):
        """The usual watch needs no explanation."""
        self.assertRegex(self.reason(is_logged=True), "in 30 s .* store; it will")

    def test_long(self):
        """The cause is named."""
        self.assertRegex(self.reason(), "in 3 m .* no current change log")
        self.assertRegex(self.reason(moved=True), "in 3 m .* after it seemed lost")
        self.assertIn("copied back", self.reason(moved=True))

    def test_reported(self):
        """The restorer's watch reaches the other nodes, less the age of its answer."""
        answer = evolve(store(1, interval=10.0, moved=True), asked_at=NOW - 7.0)
        state = state_to_report(Situation(lost(answer), POLICY))
        heard = state_from_json(state_to_json(state))
        self.assertEqual((heard.watch_seconds, heard.saw_writes), (173, True))

    def test_store_hangs(self):
        """Its last answer is old."""
        self.assertIn("countdown is suspended", self.reason(NOW - 31.0))

    def test_not_begun(self):
        """A still heartbeat counts for nothing until the cluster seems lost."""
        seen = evolve(built(lost(store(1))), store=store(1, still_for=900.0), since={})
        self.assertIn("in 3 m", what_recovery_awaits(Situation(seen, POLICY)).reason)

    def test_outdated_report(self):
        """Once all voters are replaced, the restorer's earlier watch is not shown."""
        state = RecoveryState(newest_backup=SOURCE.name, watch_seconds=3)
        said = evolve(says(store=POLICY.store), recovery=state)
        situation = Situation(with_node(lost(store(1, 2, 3)), node(4), said), POLICY)
        (restorer,) = (n for n in situation.recovery.others if n.state == state)
        choice = evolve(choose(situation), restorer=restorer)
        self.assertIsNone(countdown(situation, choice, fences(situation), 0.0))
        self.assertIn(
            "3 s", countdown(situation, choice, fences(situation), 9.0).reason
        )
