"""Clients delete and overwrite the keys below ``/.e2d/`` of simulated clusters."""

from __future__ import annotations

from collections.abc import Callable
from datetime import UTC, datetime

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.archive.names import ClusterFolder
from e2d.cluster import etcd_keys as keys
from e2d.cluster.etcd_keys import LINEAGE, encode_lineage
from e2d.cluster.restarts.record import RESTART, RestartRecord, encode_restart
from e2d.interfaces import Put
from e2d.loop.identity import first_identity
from e2d.model import ClusterID, MemberID, NodeID, Pause
from simulation.recovery.run import RecoveryRun
from simulation.recovery.scenarios import RecoveryScenario
from simulation.swim.simulation import PropertyViolated
from tests.options import long, slow, thorough
from tests.simulation.damaged import Damaged
from tests.simulation.recovery_mutants import changed_parts
from tests.simulation.trying import some_seeds

OTHER = "f" * 16


def overwritten(run: RecoveryRun) -> None:
    """Each kind of wrong value is replaced, and never believed."""
    cluster = Damaged.restored(run)
    cluster.watch_announcements()
    cluster.delete_all()
    cluster.expect_kept()
    for value in (
        b"nonsense",
        encode_lineage(OTHER, 7),
        encode_lineage(cluster.own.lineage, 1),
        encode_lineage(cluster.own.lineage, 10**9),
    ):
        cluster.put(LINEAGE, value)
        cluster.expect_kept()


def raised(run: RecoveryRun) -> None:
    """A higher generation is accepted, and is kept from then on."""
    cluster = Damaged.restored(run)
    cluster.own = evolve(cluster.own, generation=3)
    cluster.put(LINEAGE, encode_lineage(cluster.own.lineage, 3))
    cluster.expect_kept()
    cluster.delete_all()
    cluster.expect_kept()


def while_stopped(run: RecoveryRun) -> None:
    """The key changes while no e2d runs; they come back paused."""
    cluster = Damaged.restored(run)
    cluster.own = evolve(cluster.own, generation=3)
    cluster.put(LINEAGE, encode_lineage(cluster.own.lineage, 3))
    cluster.expect_kept()
    pause = Pause(until_at=datetime.max.replace(tzinfo=UTC), by="uid 0")
    for host in run.hosts:
        run.simulation.kill(host)
        host.machine.mount.disk.pause = pause
    cluster.put(LINEAGE, encode_lineage(OTHER))
    run.switch_on(run.hosts)
    cluster.expect_kept()
    for host in run.hosts:
        host.machine.mount.disk.pause = None


def without_records(run: RecoveryRun) -> None:
    """The key is deleted before an upgrade: the generation is that of the restore."""
    cluster = Damaged.restored(run)
    for host in run.hosts:
        run.simulation.kill(host)
        host.machine.mount.disk.identity = None
    cluster.delete_all()
    run.switch_on(run.hosts)
    cluster.expect_kept()


def disks_disagree(run: RecoveryRun) -> None:
    """A node that comes with another lineage on record starts no fight."""
    cluster = Damaged.restored(run)
    host = run.random.choice(run.hosts)
    run.simulation.kill(host)
    cluster.put(LINEAGE, encode_lineage(OTHER))
    run.simulation.run(10.0)
    host.machine.mount.disk.identity = evolve(cluster.own, lineage=OTHER)
    run.switch_on([host])
    cluster.expect_kept()


def one_wrong_disk(run: RecoveryRun) -> None:
    """It converts nobody, also if an older e2d has written the key."""
    cluster = Damaged.restored(run)
    for host in run.hosts[:2]:
        run.simulation.kill(host)
        host.machine.mount.disk.identity = evolve(cluster.own, lineage=OTHER)
        run.switch_on([host])
        cluster.expect_kept()
        cluster.done(cluster.client.delete(keys.PUT_BACK, keys.PUT_BACK + b"\0"))
        run.simulation.run(10.0)


def upgraded_beside_wrong_key(run: RecoveryRun) -> None:
    """The only e2d that runs has no record yet, and finds another lineage."""
    host = run.form()[-1]
    assert run.store is not None
    cluster = Damaged(run, run.store.backups()[-1].folder)
    for damage in (lambda: None, cluster.delete_all):
        for each in run.hosts:
            run.simulation.kill(each)
        host.machine.mount.disk.identity = None
        damage()
        cluster.put(LINEAGE, encode_lineage(OTHER))
        run.switch_on([host])
        run.simulation.run(20.0)
        run.switch_on(each for each in run.hosts if each is not host)
        cluster.expect_kept()


def mirrored(run: RecoveryRun) -> None:
    """All keys get the values of another cluster."""
    cluster = Damaged.restored(run)
    cluster.watch_announcements()
    stranger = MemberID(0xABC)
    snapshot = keys.LastSnapshot(
        name=f"{OTHER}/000002-{1:016x}/x",
        revision=10**12,
        taken_at=datetime(2999, 1, 1, tzinfo=UTC),
        stored_bytes=1,
        state="x",
        seconds=10**6,
    )
    values = {
        LINEAGE: encode_lineage(OTHER, 2),
        keys.PUT_BACK: keys.encode_put_back(ClusterID(1), OTHER),
        keys.SIZE: keys.encode_size(keys.SizeInForce(size=5, configured=5)),
        keys.RESTORED: b'{"cluster": "1", "from": "survivors"}',
        keys.SNAPSHOT: keys.encode_snapshot(snapshot),
        keys.CHANGE: keys.encode_change(NodeID("a" * 16), "add a member"),
        RESTART: encode_restart(RestartRecord(generation=2, holder=stranger)),
        keys.leaving_key(stranger): b"",
        keys.removal_request_key(stranger): b"{}",
        keys.departed_key(NodeID("a" * 16)): b"",
    }
    cluster.done(cluster.client.transact([], [Put(*e) for e in values.items()], []))
    cluster.expect_kept()
    cluster.delete_all()
    cluster.expect_kept()


def crowded(run: RecoveryRun) -> None:
    """More keys than e2d reads come before the lineage."""
    cluster = Damaged.restored(run)
    puts = [Put(b"/.e2d/a%d" % number, b"") for number in range(8100)]
    for first in range(0, len(puts), 100):
        cluster.done(cluster.client.transact([], puts[first : first + 100], []))
    cluster.put(LINEAGE, encode_lineage(OTHER))
    cluster.expect_kept()
    cluster.delete_all()


class IdentityTests(SynchronousTestCase):
    """A cluster keeps its lineage, its generation and its backups."""

    def holds(self, story: Callable[[RecoveryRun], None]) -> None:
        """No invariant is violated."""
        for seed in some_seeds(1, 10):
            RecoveryScenario(story).run(seed)

    @thorough
    def test_overwritten(self) -> None:
        """See `overwritten`."""
        self.holds(overwritten)

    @thorough
    def test_raised(self) -> None:
        """See `raised`."""
        self.holds(raised)

    @thorough
    def test_while_stopped(self) -> None:
        """See `while_stopped`."""
        self.holds(while_stopped)

    @thorough
    def test_without_records(self) -> None:
        """See `without_records`."""
        self.holds(without_records)

    @thorough
    def test_disks_disagree(self) -> None:
        """See `disks_disagree`."""
        self.holds(disks_disagree)

    @thorough
    def test_one_wrong_disk(self) -> None:
        """See `one_wrong_disk`."""
        self.holds(one_wrong_disk)

    @slow
    def test_upgraded_beside_wrong_key(self) -> None:
        """See `upgraded_beside_wrong_key`."""
        self.holds(upgraded_beside_wrong_key)

    def test_upgrade_keeps_the_folder(self) -> None:
        """Backups stay where an older e2d wrote them, whatever the bootstrap said."""
        own = ClusterFolder(lineage=OTHER, generation=2, cluster_id=ClusterID(1))
        last = keys.LastSnapshot(
            name=f"{own}/{7:020d}-20260101T115500Z-0badf00d",
            revision=7,
            taken_at=datetime(2026, 1, 1, tzinfo=UTC),
            stored_bytes=1,
            state="x",
        )
        found = keys.ClusterKeys(lineage=OTHER, generation=2, snapshot=last)
        self.assertEqual(first_identity(found, own.cluster_id, "a" * 16), own)

    @long
    def test_crowded(self) -> None:
        """See `crowded`."""
        RecoveryScenario(crowded).run(0)

    @thorough
    def test_mirrored(self) -> None:
        """See `mirrored`."""
        self.holds(mirrored)


@thorough
class IdentityMutantTests(SynchronousTestCase):
    """The stories notice a rule that is left out."""

    def caught(
        self, story: Callable[[RecoveryRun], None], module: str, old: str, new: str
    ) -> None:
        """The story fails with the edit."""
        parts = changed_parts(old, ((module, old, new),))
        scenario = RecoveryScenario(story, parts=parts)
        violation = self.assertRaises(PropertyViolated, scenario.run, 1)
        self.assertEqual(violation.property, "identity")

    def test_key_is_believed(self) -> None:
        """The disk does not count."""
        self.caught(overwritten, "loop.observe", "believed_keys(keys, own)", "keys")

    def test_record_is_not_read(self) -> None:
        """Only the memory of the process counts."""
        old = " or await self._directory.identity()"
        self.caught(while_stopped, "loop.observe", old, "")

    def test_nobody_gives_way(self) -> None:
        """Nodes whose disks disagree overwrite each other for ever."""
        old = "believed_keys(keys, own)"
        unmarked = "believed_keys(evolve(keys, put_back=None), own)"
        new = f"{old} if keys.lineage == own.lineage else {unmarked}"
        self.caught(disks_disagree, "loop.observe", old, new)
