"""Clients write the keys that remove voters, in simulated clusters."""

from __future__ import annotations

import json
from collections.abc import Callable

from twisted.trial.unittest import SynchronousTestCase

from e2d.archive.manifest import heartbeat_path
from e2d.cluster.etcd_keys import SIZE, removal_request_key
from e2d.model import MemberID
from simulation.recovery.run import RecoveryRun
from simulation.recovery.scenarios import RecoveryScenario
from simulation.swim.simulation import PropertyViolated
from tests.options import thorough
from tests.simulation.damaged import SETTLED, Damaged
from tests.simulation.recovery_mutants import changed_parts
from tests.simulation.trying import some_seeds

Story = Callable[[RecoveryRun], None]
CONFIRMED = "cluster.membership.confirmed"


def formed(run: RecoveryRun) -> Damaged:
    """A cluster of three."""
    run.form()
    assert run.store is not None
    return Damaged(run, run.store.backups()[-1].folder)


def members(cluster: Damaged) -> set[MemberID]:
    """The members that etcd lists."""
    (consensus,) = cluster.run.simulation.world.clusters.values()
    assert consensus.leader is not None
    listed = consensus.nodes[consensus.leader].replica.member_list.members()
    return {each.member_id for each in listed}


def restart_all(run: RecoveryRun) -> None:
    """All e2ds lose their memory at once."""
    for host in run.hosts:
        run.simulation.kill(host)
    run.switch_on(run.hosts)
    run.simulation.run(SETTLED)


def smaller_size(run: RecoveryRun) -> None:
    """No voter goes, and the backups record the real size."""
    cluster = formed(run)
    before = members(cluster)
    cluster.put(SIZE, b'{"size":1,"configured":3}')
    run.simulation.run(2 * SETTLED)
    cluster.expect("the members", members(cluster), before)
    assert run.store is not None
    heartbeat = run.store.truth.content[heartbeat_path(cluster.own)]
    cluster.expect("the size in the heartbeat", json.loads(heartbeat)["size"], 3)


def removal_request(run: RecoveryRun) -> None:
    """The member stays, and an operator deletes the request."""
    cluster = formed(run)
    before = members(cluster)
    cluster.put(removal_request_key(max(before)), b'{"replace":false}')
    run.simulation.run(SETTLED)
    cluster.expect("the members", members(cluster), before)
    daemon = run.hosts[0].daemon
    assert daemon is not None
    cluster.done(daemon.requests.cancel_removal(f"{max(before):x}", "uid 0"))


def larger_size(run: RecoveryRun) -> None:
    """A lost member is replaced, also after all e2ds have restarted."""
    cluster = formed(run)
    before = members(cluster)
    cluster.put(SIZE, b'{"size":9,"configured":3}')
    restart_all(run)
    run.replace(run.hosts[-1:])
    run.simulation.run(4 * SETTLED)
    cluster.expect("new members", len(members(cluster) - before), 1)


def command_outlives_its_node(run: RecoveryRun) -> None:
    """The node that took a command dies, and the others restart before they act."""
    cluster = formed(run)
    before = members(cluster)
    *others, taker = run.hosts
    assert taker.daemon is not None
    cluster.done(taker.daemon.requests.replace_member(f"{min(before):x}", "uid 0"))
    run.simulation.run(3.0)
    for host in run.hosts:
        run.simulation.kill(host)
    run.switch_on([*others, *run.add(1)])
    run.simulation.run(3 * SETTLED)
    cluster.expect("the old members", members(cluster) & before, before - {min(before)})
    run.switch_on([taker])


@thorough
class ConfirmedKeysTests(SynchronousTestCase):
    """Each story holds, and fails without the rule that it is about."""

    def check(self, story: Story, *mutants: tuple[str, str, str]) -> None:
        """Run a story as e2d is, and then with each edit."""
        for seed in some_seeds(1, 10):
            RecoveryScenario(story).run(seed)
        for edit in mutants:
            scenario = RecoveryScenario(story, parts=changed_parts(edit[1], (edit,)))
            violation = self.assertRaises(PropertyViolated, scenario.run, 1)
            self.assertEqual(violation.property, "identity")

    def test_smaller_size(self) -> None:
        """See `smaller_size`."""
        self.check(
            smaller_size,
            (CONFIRMED, "stored == agreed_size(membership, confirmed)", "True"),
            ("snapshots.writing.duties", "keys.size if keys else None", "None"),
        )

    def test_removal_request(self) -> None:
        """See `removal_request`."""
        self.check(
            removal_request, (CONFIRMED, "if member_id not in unconfirmed", "if True")
        )

    def test_larger_size(self) -> None:
        """See `larger_size`."""
        self.check(larger_size, (CONFIRMED, "values(), *saved]", "values()]"))

    def test_command_outlives_its_node(self) -> None:
        """See `command_outlives_its_node`."""
        self.check(
            command_outlives_its_node,
            (CONFIRMED, "for peer in membership.peers:", "for peer in ():"),
        )
