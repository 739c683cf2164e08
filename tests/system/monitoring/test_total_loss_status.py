"""What the status of a real node says about a total loss."""

from tests.harness.etcd.lines import newest
from tests.harness.nodes.clusters import FORMING
from tests.harness.snapshots.change_log import LogCase
from tests.harness.snapshots.restores import lose
from tests.harness.watching import until
from tests.options import long


@long
class SingleNodeTests(LogCase):
    """One node, whose restore has to watch the heartbeat first."""

    def test_wait_and_age(self) -> None:
        """The estimate has the wait, and the empty node knows the backup's age."""
        _, node = self.one(newest())

        def says(words):
            return words in " ".join(node.e2d("status", "--full").out.split())

        until("it promises", lambda: says("would take about 41 s"), FORMING)
        lose(node)
        node.start()
        until("it knows the age", lambda: says("newest change in the store"), FORMING)
        self.assertFalse(says("a total loss would cost"))
