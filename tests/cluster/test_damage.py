"""When the only member restores its backups over damaged data."""

from __future__ import annotations

import json
from datetime import timedelta
from pathlib import Path

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.advice.problem import Problem
from e2d.cluster.conditions import SeemsLost
from e2d.cluster.damage import restoring_remedy
from e2d.cluster.recovery.commands import RecoveryCommand, preview
from e2d.cluster.recovery.documents import record_from_json, record_to_json
from e2d.cluster.recovery.steps import Salvage, Salvaged, StartJob
from e2d.cluster.situation import Situation
from e2d.cluster.steps import Halt, RestartMember, Wait
from e2d.model import (
    ClusterID,
    LogPosition,
    ProblemKind,
    RecoveryRecord,
    SnapshotSource,
    StoreAnswer,
    StoreState,
    Unreadable,
)
from e2d.model.codes import Code
from e2d.model.recovery import DamageRestore
from e2d.model.store import ClusterFolder
from e2d.status.report import RecoveryReport
from e2d.status.restore_notes import restore_notes
from tests.cluster.builders import (
    ALONE,
    CLUSTER_ID,
    HOLDS,
    LINEAGE,
    NOON,
    NOW,
    PAUSE,
    PENDING,
    SERVING,
    failed,
    member,
    member_ref,
    name,
    step,
    without_node,
)
from tests.cluster.restores import (
    DATA,
    PROPOSAL,
    REQUEST,
    SOURCE,
    store,
    with_empty,
    with_job,
)
from tests.options import slow
from tests.simulation.changed import load_changed

SECOND = timedelta(seconds=1)
CRASH = NOON - timedelta(minutes=5)
POLICY = evolve(ALONE, store="5d1f0a7b", restores_damaged=True)
RESTORES = StartJob(REQUEST)
BAD_WAL = Unreadable(reason="bad WAL", damaged=member_ref(1), written_at=CRASH)
SALVAGE = Salvage(
    folder=ClusterFolder(lineage=LINEAGE, generation=1, cluster_id=CLUSTER_ID),
    written_at=CRASH,
    is_certain=True,
)
CHECK = evolve(SALVAGE, is_certain=False)
INTACT = Salvaged(is_intact=True)


def damaged(*, written_at=CRASH, stored=None, newest=None, **changes):
    """A node whose etcd failed ten times on data that its backup of ``CRASH`` has."""
    answer = store(1, still_for=10.0, heartbeat_at=CRASH)
    child = failed(10, gave_up=True, kind=ProblemKind.DATA_CORRUPT)
    problem = evolve(child.problem, proves_damage=True)
    seen = evolve(
        without_node(without_node(PENDING, 2), 3),
        child=evolve(child, problem=problem, times_alike=3),
        data=evolve(HOLDS, members=(member(1),), written_at=written_at),
        lineage=LINEAGE,
        fresh_id=PROPOSAL.proposal_id,
        since={SeemsLost(): NOW - 1e6},
        store=evolve(
            answer,
            clusters=(evolve(answer.clusters[0], **(stored or {})),),
            newest=evolve(answer.newest, **(newest or {})),
        ),
    )
    seen = with_job(seen, evolve(SALVAGE, written_at=written_at), result=INTACT)
    return evolve(seen, **changes)


def with_child(seen=None, **changes):
    """Change how etcd has failed."""
    seen = seen or damaged()
    return evolve(seen, child=evolve(seen.child, **changes))


def restored_before(ago):
    """The record of a node that has restored damaged data before."""
    damage = DamageRestore(written_at=CRASH, at=NOON - ago)
    return RecoveryRecord(
        committed=evolve(
            PROPOSAL, generation=1, cluster_id=CLUSTER_ID, replaces=(), damage=damage
        )
    )


FAULT = evolve(damaged().child.problem, proves_damage=False)
LATE = damaged(written_at=CRASH + 61 * SECOND)
NO_LOG = damaged(written_at=NOON, stored={"heartbeat_at": NOON})
AGAIN = damaged(recovery_record=restored_before(timedelta(hours=23)))
GROWN = damaged(data=evolve(damaged().data, members=(member(1), member(2))))
STORED = Salvaged(is_intact=True, revision=9)
UNLISTED = with_job(damaged(), SALVAGE, result=STORED)
REFUSED = with_job(damaged(), SALVAGE, problem="access denied", failures=1)
AHEAD = damaged(data=evolve(damaged().data, damage="ahead"), child=PENDING.child)


class RestoreTests(SynchronousTestCase):
    """All conditions hold."""

    def test_fetches_first(self):
        """The backup is fetched while the data is still in place."""
        self.assertEqual(step(damaged(), POLICY), RESTORES)

    def test_damaged_wal(self):
        """E2d's own reading of the WAL needs no failure of etcd."""
        seen = damaged(data=BAD_WAL, child=PENDING.child)
        self.assertEqual(step(seen, POLICY), RESTORES)

    def test_truncated(self):
        """A fault address counts if the database is too short."""
        seen = damaged(data=evolve(damaged().data, is_truncated=True))
        self.assertEqual(step(with_child(seen, problem=FAULT), POLICY), RESTORES)

    def test_a_minute(self):
        """A minute of writes may be lost."""
        seen = damaged(written_at=CRASH + 60 * SECOND)
        self.assertEqual(step(seen, POLICY), RESTORES)

    def test_idle(self):
        """An old backup is enough if a recent heartbeat has no later write."""
        seen = damaged(
            stored={"revision": 8}, newest={"taken_at": CRASH - 9e4 * SECOND}
        )
        self.assertEqual(step(seen, POLICY), RESTORES)

    def test_next_day(self):
        """After a day it restores again."""
        seen = damaged(recovery_record=restored_before(timedelta(days=1)))
        self.assertEqual(step(seen, POLICY), RESTORES)

    def test_etcd_stays_down(self):
        """Another start would hide the damage, and cancel the download."""
        seen = with_job(with_child(retry_at=NOW), REQUEST, running=True)
        self.assertIn("restoring", step(seen, POLICY).reason)

    def test_proposal(self):
        """The proposal replaces the cluster, and records both times."""
        seen = with_job(damaged(), REQUEST, result=DATA)
        (proposal,) = step(seen, POLICY).record.promises
        self.assertEqual(
            (proposal.replaces, proposal.damage),
            ((CLUSTER_ID,), DamageRestore(written_at=CRASH, at=NOON)),
        )

    def test_clock_reset(self):
        """A clock that the power failure has reset does not shorten the day."""
        seen = damaged(now_at=NOON.replace(year=1970))
        (proposal,) = step(with_job(seen, REQUEST, result=DATA), POLICY).record.promises
        self.assertEqual(proposal.damage.at, CRASH)

    def test_own_claim(self):
        """The store's warning about the restore's own claim does not end it."""
        seen = damaged(newest={"warning": "generation 2 was begun"})
        self.assertEqual(step(seen, POLICY), RESTORES)

    def test_failed_fetch(self):
        """If the backup does not fit on the disk, the data stays in place."""
        seen = with_job(damaged(), REQUEST, problem="no room", failures=1)
        self.assertIn("no room", step(seen, POLICY).reason)

    def test_store_fails_meanwhile(self):
        """A download is not cancelled because one check of the store fails."""
        down = StoreAnswer(StoreState.UNCLEAR, "timed out")
        seen = with_job(damaged(store=down), REQUEST, running=True)
        self.assertIsInstance(step(seen, POLICY), Halt)

    def test_countdown(self):
        """It waits for an old heartbeat, and advises no recovery from this data."""
        seen = damaged(stored={"age_when_seen": 0.0})
        wait = step(with_job(seen, REQUEST, result=DATA), POLICY)
        self.assertIn("damaged", wait.reason)
        self.assertNotIn("--now", wait.remedy)

    def test_stopped(self):
        """``e2d recover --stop`` prevents the restore."""
        command = RecoveryCommand(by="uid 0", stop=True)
        record = preview(Situation(damaged(), POLICY), command).record
        self.assertIn("stopped", step(damaged(recovery_record=record), POLICY).reason)

    def test_stopped_with_damaged_wal(self):
        """The advised commands are not refused because the WAL is unreadable."""
        seen = damaged(data=BAD_WAL, child=PENDING.child)
        command = RecoveryCommand(by="uid 0", stop=True)
        record = preview(Situation(seen, POLICY), command).record
        halt = step(evolve(seen, recovery_record=record), POLICY)
        self.assertIn("stopped", halt.reason)

    def test_loss(self):
        """The status does not let equal times suggest that nothing was lost."""
        (note,) = restore_notes(RecoveryReport(damaged_written_at=CRASH))
        self.assertRegex(note.text, "Acknowledged writes.*same second")

    def test_stored_format(self):
        """The times are read from a record, and written back."""
        path = Path(__file__).parents[1] / "fixtures/recovery-after-damage.json"
        document = json.loads(path.read_text())
        record = record_from_json(document)
        self.assertEqual(
            record.committed.damage, DamageRestore(written_at=CRASH, at=NOON)
        )
        self.assertEqual(record_to_json(record), document)


class SalvageTests(SynchronousTestCase):
    """The writes in an intact database are stored before the restore."""

    def test_first(self):
        """No backup is fetched until the job has ended."""
        self.assertEqual(step(damaged(jobs={}), POLICY), StartJob(SALVAGE))
        seen = with_job(with_child(retry_at=NOW), SALVAGE, running=True)
        self.assertEqual(step(seen, POLICY).code, Code.RESTORING)

    def test_store_shows_them(self):
        """An earlier answer of the store would restore less."""
        self.assertIsInstance(step(UNLISTED, POLICY), Wait)
        listed = with_job(damaged(newest={"revision": 9}), SALVAGE, result=STORED)
        self.assertEqual(step(listed, POLICY), RESTORES)

    def test_refused(self):
        """It halts with the reason and both answers, and tries again."""
        halt = step(REFUSED, POLICY)
        self.assertIsInstance(halt, Halt)
        self.assertIn("access denied", halt.reason)
        self.assertRegex(halt.remedy, "retries.*e2d snapshot restore")
        later = with_job(damaged(), SALVAGE, problem="denied", failures=1, ago=5.0)
        self.assertEqual(step(later, POLICY), StartJob(SALVAGE))

    def test_unreadable(self):
        """A database that fails its checks is restored over."""
        seen = with_job(damaged(), SALVAGE, result=Salvaged(is_intact=False))
        self.assertEqual(step(seen, POLICY), RESTORES)

    def test_other_damage(self):
        """The result for an earlier damage does not count."""
        seen = damaged(written_at=CRASH + SECOND, jobs=damaged().jobs)
        self.assertIsInstance(step(seen, POLICY).request, Salvage)

    def test_check_decides(self):
        """After a fault address, e2d restores only if the database is damaged."""
        seen = with_child(problem=FAULT, retry_at=NOW)
        self.assertEqual(step(seen, POLICY), StartJob(CHECK))
        for outcome, wanted in (
            ({"result": Salvaged(is_intact=False)}, StartJob),
            ({"result": INTACT}, RestartMember),
            ({"problem": "Input/output error", "failures": 1}, Halt),
        ):
            self.assertIsInstance(
                step(with_job(seen, CHECK, **outcome), POLICY), wanted
            )

    def test_no_steps_by_hand(self):
        """From the first failure on the advice is to wait, unless e2d will not act."""
        first = with_child(times=1, times_alike=1, gave_up=False)
        self.assertIn("by itself", step(first, POLICY).remedy)
        self.assertIn("by itself", restoring_remedy(Situation(damaged(), POLICY)))
        self.assertIsNone(restoring_remedy(Situation(LATE, POLICY)))


class DatabaseAheadTests(SynchronousTestCase):
    """The examination has found damage on which etcd would start."""

    def test_halts(self):
        """By default an operator chooses between the database and the backup."""
        halt = step(AHEAD, evolve(POLICY, restores_damaged=False))
        self.assertEqual((halt.code, halt.reason), (Code.UNREADABLE, "ahead"))
        self.assertRegex(halt.remedy, "e2d recover.*e2d snapshot restore")

    def test_restores(self):
        """No start of etcd is needed to prove it."""
        self.assertEqual(step(AHEAD, POLICY), RESTORES)

    def test_no_start(self):
        """Nor is etcd started if the restore is refused."""
        halt = step(evolve(AHEAD, pause=PAUSE), POLICY)
        self.assertEqual(halt.code, Code.UNREADABLE)


class RefusalTests(SynchronousTestCase):
    """One condition fails, and the halt names it."""

    def refused(self, seen, words, **policy):
        """The node halts, and gives this reason."""
        halt = step(seen, evolve(POLICY, **policy))
        self.assertIsInstance(halt, Halt)
        self.assertIn(words, halt.reason.partition("recovery.onDamage")[2])

    def test_default(self):
        """Without the key, the node halts as ever."""
        halt = step(damaged(), evolve(POLICY, restores_damaged=False))
        self.assertEqual(
            halt.reason, "etcd failed 10 times in a row: port 2379 is in use"
        )

    def test_keeps_trying(self):
        """While it does not restore, etcd is started again."""
        seen = with_child(LATE, retry_at=NOW)
        self.assertIsInstance(step(seen, POLICY), RestartMember)

    def test_no_proof(self):
        """Other failures, a single one, and a possible disk error do not count."""
        full = failed(10, gave_up=True, kind=ProblemKind.DISK_FULL)
        self.refused(damaged(child=evolve(full, times_alike=10)), "does not prove")
        self.refused(with_child(times=2, times_alike=2), "does not prove")
        checked = with_job(damaged(), CHECK, result=INTACT)
        self.refused(with_child(checked, times_alike=2), "does not prove")
        self.refused(with_child(checked, problem=FAULT), "does not prove")
        denied = Unreadable(reason="permission denied")
        self.refused(damaged(data=denied, child=PENDING.child), "does not prove")

    def test_outage(self):
        """The heartbeats, or only the backups, ended long before the last write."""
        self.refused(LATE, "over a minute")
        self.refused(NO_LOG, "over a minute")

    def test_log_stored_after_the_crash(self):
        """The keys reach beyond the heartbeat, but the change log has no users."""
        later = CRASH + 120 * SECOND
        seen = damaged(written_at=later, newest={"taken_at": later - 5 * SECOND})
        self.refused(seen, f"users and roles after {CRASH:%F %T}")
        self.refused(seen, f"keys up to {later - 5 * SECOND:%F %T}")

    def test_one_write_after_the_log(self):
        """With a change log, one more revision is a client's write."""
        logged = {"source": SnapshotSource.up_to(SOURCE.name, 8), "revision": 8}
        seen = damaged(written_at=NOON, stored={"heartbeat_at": NOON}, newest=logged)
        self.refused(seen, "over a minute")

    def test_no_time(self):
        """The WAL's time is unknown, or older than a write that is in the backups."""
        self.refused(damaged(written_at=None), "not known")
        self.refused(damaged(written_at=CRASH - 61 * SECOND), "cannot be trusted")

    def test_clock_set_back(self):
        """The data has writes after the last heartbeat, but an earlier time."""
        idle = damaged(
            written_at=CRASH - 1800 * SECOND,
            stored={"revision": 8, "raft_index": 20},
            newest={"taken_at": CRASH - 9e4 * SECOND},
        )
        known = evolve(idle.data, revision=8, last_entry=LogPosition(term=2, index=20))
        self.assertEqual(step(evolve(idle, data=known), POLICY), RESTORES)
        for later in (
            evolve(known, revision=9),
            evolve(known, last_entry=LogPosition(term=2, index=21)),
        ):
            self.refused(evolve(idle, data=later), "cannot be trusted")

    def test_still_running(self):
        """An etcd that runs beside a damaged WAL still has all its data."""
        wait = step(damaged(data=BAD_WAL, child=SERVING), POLICY)
        self.assertNotEqual(wait, RESTORES)

    def test_once_a_day(self):
        """Also if the clock has gone back."""
        self.refused(AGAIN, "last day")
        self.refused(damaged(recovery_record=restored_before(-SECOND)), "last day")

    def test_other_members(self):
        """The file, the heartbeat, the data and the ring must all know one member."""
        self.refused(damaged(), "only member", required_size=3)
        self.refused(damaged(stored={"size": 3}), "only member")
        self.refused(damaged(stored={"voters": (member(2),)}), "only member")
        self.refused(damaged(stored={"voters": ()}), "only member")
        self.refused(GROWN, "only member")
        self.refused(with_empty(damaged(), 2), "only member")
        self.refused(damaged(data_holders=(name(2),)), "only member")

    def test_unheard_nodes(self):
        """Without a list in the data, discovery must have answered."""
        seen = damaged(
            data=BAD_WAL, child=PENDING.child, failed_discovery=(Problem("no DNS"),)
        )
        self.refused(seen, "ruled out", discovery_keys=("discovery.type",))

    def test_store(self):
        """The store must answer without doubt, and have a backup."""
        down = StoreAnswer(StoreState.UNCLEAR, "timed out")
        self.refused(damaged(store=down), "timed out")
        self.refused(damaged(store=evolve(damaged().store, doubt="a gap")), "a gap")
        self.refused(damaged(store=StoreAnswer(StoreState.EMPTY)), "no backup")

    def test_other_backup(self):
        """It must be of this cluster alone."""
        self.refused(damaged(newest={"cluster_id": ClusterID(5)}), "another cluster")
        self.refused(damaged(newest={"lineage": "f" * 16}), "another cluster")
        self.refused(damaged(newest={"is_shared": True}), "clone")
        self.refused(damaged(newest={"cluster_name": "other"}), "cluster.name")

    def test_automatic_restore_forbidden(self):
        """The conditions of any automatic restore hold."""
        self.refused(damaged(), "manual", restores_snapshots=False)
        self.refused(damaged(), "maxAge", max_backup_age=60.0)
        self.refused(damaged(pause=PAUSE), "paused")
        self.refused(damaged(aside_problem=Problem("a mount")), "a mount")
        self.refused(damaged(recovery_problem=Problem("no record")), "no record")


@slow
class MutantTests(SynchronousTestCase):
    """Without each condition, a restore would be due."""

    def caught(self, old, new, seen):
        """The mutant restores."""
        mutant = self.mutant(old, new)
        self.assertIsNotNone(mutant.damage_restore(Situation(seen, POLICY)))

    def mutant(self, old, new):
        """The rules, with other text."""
        wanted = ("cluster.damage",)
        (mutant,) = load_changed(old, wanted, [(wanted[0], old, new)], wanted).values()
        return mutant

    def test_old_listing(self):
        """The restore would take the backup from before the last writes."""
        mutant = self.mutant(">= job.result.revision", ">= 0")
        self.assertIsNone(mutant.salvage_first(Situation(UNLISTED, POLICY)))

    def test_heartbeat_alone(self):
        """Heartbeats go on while the backups fail."""
        self.caught("min(saved_at, newest.taken_at)", "saved_at", NO_LOG)

    def test_heartbeat_list_alone(self):
        """A member was added after the last heartbeat."""
        self.caught("(*stored.voters, *listed)", "stored.voters", GROWN)
