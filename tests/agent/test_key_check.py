"""Tests of `e2d.agent.key_check`."""

from types import SimpleNamespace as Fields

from twisted.internet.defer import Deferred, execute, succeed
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from e2d.agent.key_check import KeyCheck
from e2d.snapshots.opening import store_of_file
from e2d.snapshots.writing.unlogged import UnloggedChanges

LAST = Fields(name="a/000001-0000000000000001/b")
STANDBY = Fields(
    agents=Fields(writer="another"),
    status=Fields(cluster_id=1),
    keys=Fields(lineage="a", generation=1, snapshot=LAST),
)


class StopTests(SynchronousTestCase):
    """A check is under way."""

    def test_hanging_store(self) -> None:
        """A stop does not wait for a read that never returns."""
        clock, reads = Clock(), []

        def hang(read):
            reads.append(read)
            return Deferred()

        unlogged = UnloggedChanges(
            clock=clock,
            wall_clock=None,
            client=None,
            store=store_of_file(self.mktemp(), hang),
            keys=lambda: Fields(identity=1),
            run_in_pool=execute,
            observe=None,
            users=None,
            cluster_name="e2d",
        )
        check = KeyCheck(
            clock=clock,
            loop=Fields(last_situation=lambda: Fields(observation=STANDBY)),
            unlogged=unlogged,
            check_certificates=list,
            load_keys=lambda: succeed(None),
        )
        check.startService()
        clock.advance(0)
        self.assertEqual(len(reads), 1)
        self.successResultOf(check.stopService())
        self.assertEqual(clock.getDelayedCalls(), [])
