"""Which state a revision or a time gives, and what the store keeps for that."""

from functools import partial

from attrs import evolve

from twisted.internet.defer import Deferred
from twisted.logger import capturedLogs, formatEvent

from e2d.archive.cluster_choice import Histories
from e2d.archive.errors import KeyMissing
from e2d.archive.manifest import decode_heartbeat, encode_heartbeat, heartbeat_path
from e2d.archive.packing import OpeningKeys
from e2d.archive.recipients import Passphrase
from e2d.archive.refusals import NotRestorable
from e2d.archive.retention import KEPT_SPANS, RetentionPolicy
from e2d.cluster.backups.scheduling import Reason
from e2d.interfaces import EtcdUnavailable
from e2d.model import RestoreClaim, SnapshotSource
from e2d.model.changes import Changes
from e2d.snapshots.reading.change_log import LogReader
from e2d.snapshots.reading.contents import answer, contents_of
from e2d.snapshots.reading.encryption_keys import SnapshotKeys
from e2d.snapshots.reading.outline import catalogue_in
from e2d.snapshots.restoring.fetching import SnapshotFetcher
from e2d.snapshots.writing.changes.upkeep import log_bases
from e2d.snapshots.writing.claiming import StoreClaims
from e2d.snapshots.writing.pruning import Pruner
from tests.archive.passphrases import lower_scrypt_cost
from tests.cluster.restores import PROPOSAL
from tests.options import slow, thorough
from tests.snapshots.saved import OURS
from tests.snapshots.writing.changes.cases import AWAY, PointCase, sealing
from tests.snapshots.writing.changes.logged import result


def phrase(words):
    """A passphrase as the only key."""
    key = Passphrase(words, bytes(16))
    opening = OpeningKeys(keys=(key,))
    return SnapshotKeys(recipients=(key,), opening_keys=opening, passphrases=(key,))


class MomentTests(PointCase):
    """Never later than asked for."""

    def test_overlapping_snapshots(self) -> None:
        """Two had begun by then, and hold what was written while the store hung."""
        self.log.write(3)
        self.store.delays["upload"] = lambda: self.saving.after(4.5)
        for _ in range(2):
            state = result(self.saving.taker.observe())
            Deferred.fromCoroutine(self.saving.taker.take(state))
            self.saving.pass_seconds(1)
        moment, revision = self.saving.wall_clock(), self.revision
        self.log.write(8)
        self.assertEqual(self.log.restorable(moment), revision)

    def test_many_overlapping(self) -> None:
        """However many were still running, none gives its users to that time."""
        self.log.write(3)
        [first] = self.saving.names()
        self.store.delays["upload"] = lambda: self.saving.after(4.5)
        for _ in range(6):
            state = result(self.saving.taker.observe())
            Deferred.fromCoroutine(self.saving.taker.take(state))
            self.saving.pass_seconds(0.1)
        self.saving.pass_seconds(2)
        moment = self.saving.wall_clock()
        self.saving.pass_seconds(8)
        self.assertEqual(self.chosen(moment).base, first)

    def test_in_hole(self) -> None:
        """An earlier state is not given for one that is known and lost."""
        self.log.write(3)
        lost, moment = self.log.names()[-1], self.saving.wall_clock()
        self.log.write(3)
        result(self.saving.save())
        del self.store.content[str(lost)]
        self.assertRaisesRegex(NotRestorable, "in a hole", self.chosen, moment)

    def test_same_revision_later(self) -> None:
        """A snapshot of an idle cluster has the users of its own time."""
        self.log.write(3)
        [first], moment = self.saving.names(), self.saving.wall_clock()
        self.saving.etcd.users += 1
        self.saving.pass_seconds(5)
        self.assertEqual(len(self.saving.names()), 2)
        self.assertEqual(self.chosen(moment).base, first)

    def test_users_unsaved(self) -> None:
        """Their change counts as unsaved until a snapshot has it."""
        self.saving.pass_seconds(10)
        self.store.refusal = AWAY
        self.saving.etcd.users += 1
        self.saving.pass_seconds(30)
        self.assertIn(self.saving.service.report().users_unsaved_seconds, range(30, 33))
        self.store.refusal = None
        self.saving.pass_seconds(65)
        self.assertIsNone(self.saving.service.report().users_unsaved_seconds)

    def test_record_deleted(self) -> None:
        """A snapshot follows at once, since the status goes by that record."""
        self.saving.pass_seconds(10)
        result(self.saving.etcd.delete(b"/.e2d/snapshot", None))
        self.saving.pass_seconds(3)
        self.assertIsNotNone(result(self.saving.taker.observe()).last_snapshot)

    @slow
    def test_users_never_rest(self) -> None:
        """Neither they nor deletes of the record keep etcd busy with snapshots."""
        for _ in range(500):
            self.saving.etcd.users += 1
            result(self.saving.etcd.delete(b"/.e2d/snapshot", None))
            self.saving.pass_seconds(1)
        self.assertLess(self.saving.etcd.sent, 25)

    def test_lease_granted_again(self) -> None:
        """The log has the TTL of each time, also if another node saw the end."""
        history, asked, plain = self.log.history, [], self.log.history.changes
        reader, logged = LogReader(self.store, SnapshotKeys()), []

        async def changes(first, last, take):
            return await plain(first, last, lambda e: take(Changes(e.changes, lease)))

        async def granted_ttl(_lease):
            asked.append(ttl)
            return ttl

        history.changes, history.granted_ttl = changes, granted_ttl
        self.log.start(1)
        for writer, ttl in (0, 5), (0, 5), (0, 0), (0, 7), (1, 0), (1, 9), (0, 9):
            self.log.writers, lease = {writer}, [7] if ttl else []
            self.saving.pass_seconds(2)
            self.log.write(1)
            result(reader.read(self.log.names()[-1], logged.append))
        ttls = [part.leases.get(7) for each in logged for part in reader.open(each)]
        self.assertEqual((ttls, asked), ([5, 5, None, 7, None, 9, 9], [5, 7, 9, 9]))


class GenerationTests(PointCase):
    """A generation without a claim."""

    def setUp(self) -> None:
        """The first one has a heartbeat."""
        super().setUp()
        self.saving.heartbeats.startService()
        self.log.write(5)
        self.first = result(self.saving.taker.observe()).folder

    def test_successor(self) -> None:
        """Its clock may be behind, as that of a disk image is."""
        self.saving.off = -3600.0
        self.next_generation()
        self.assertEqual(self.chosen(None).base.folder.generation, 2)

    def test_parent_lives(self) -> None:
        """One more heartbeat shows that, and then each has to be named."""
        self.next_generation()
        name = f"{self.first}/head.json"
        self.store.content[name] = self.store.content[name].replace(
            b'"beat": "', b'"beat": "x'
        )
        refusal = self.assertRaises(NotRestorable, self.chosen, None)
        self.assertEqual([each.generation for each in refusal.choices], [1, 2])
        self.assertEqual(self.chosen(None, 1).base.folder, self.first)
        self.assertEqual(
            (self.log.survey().newest, self.log.survey().rivals), (None, (1, 2))
        )
        _, second = self.log.survey().clusters
        self.assertEqual(second.backup_at, self.log.names()[-1].ended_at)

    def test_kept_beside_clone(self) -> None:
        """After a restore, neither of two rivals is taken for the cluster's past."""
        self.next_generation()
        moment = self.saving.wall_clock()
        self.log.write(30)
        name = heartbeat_path(self.first)
        beat = decode_heartbeat(self.store.content[name], self.first, ())
        beat = evolve(beat, beat="x", written_at=self.saving.wall_clock())
        self.store.content[name] = encode_heartbeat(beat, None)
        self.restored_as(3)
        self.assertEqual(self.chosen(None).base.folder.generation, 3)
        self.assertRaisesRegex(NotRestorable, "at that time", self.chosen, moment)
        contents = contents_of(self.store, result(catalogue_in(self.store)))
        own, _earlier = result(answer(Histories(contents).last_line))
        self.assertEqual({each.folder.generation for each in own}, {3})

    def test_same_generation(self) -> None:
        """The command that names one of two such clusters includes its change log."""
        self.saving.pass_seconds(2)
        (own,) = self.saving.names()
        other = evolve(own, folder=evolve(self.first, cluster_id=1), version="0" * 8)
        self.store.content |= {other.snapshot: b"x", other.manifest: b"{}"}
        error = self.assertRaises(NotRestorable, self.chosen, self.revision)
        self.assertEqual(
            [each.arguments for each in error.choices],
            [["00000000"], [own.version, "--revision", str(self.revision)]],
        )

    def test_other_address(self) -> None:
        """The only voter may be a copy there, although it is not behind the store."""
        generations, found = self.saving.taker.generations, []
        with capturedLogs() as events:
            for address in ("here:2380", "here:2380", "there:2380", "there:2380"):
                generations.checked, generations.address = None, address
                result(self.saving.heartbeats.beat())
                found.append(generations.checked.generation)
        self.assertEqual(found, [1, 1, 2, 2])
        self.assertIn("as generation 2", "".join(map(formatEvent, events)))

    def test_far_ahead(self) -> None:
        """A watch from so far back would hold up etcd, and may never end."""
        self.log.kill(0)
        self.log.history.store.revision += 2_000_000
        self.saving.etcd.skipped += 2_000_000
        self.log.history.changes = lambda *_: Deferred()
        taker = evolve(self.saving.taker, changes=self.log.history)
        self.assertEqual(result(taker.observe()).folder, self.first)

    def test_parent_writes_on(self) -> None:
        """Its log shows that before its next heartbeat does."""
        self.next_generation()
        last = max(each for each in self.log.names() if each.folder == self.first)
        self.store.content[str(evolve(last, first=99, last=99))] = b""
        self.assertRaisesRegex(NotRestorable, "side by side", self.chosen, None)

    @slow
    def test_parent_unread(self) -> None:
        """A failure to read its heartbeat makes no rival of it."""
        self.store.refused["read"] = AWAY
        self.next_generation()
        self.store.refused.clear()
        self.log.write(130)
        self.assertEqual(self.chosen(None).base.folder.generation, 2)

    def test_late_upload(self) -> None:
        """Another node's old segments do not make the parent look alive."""
        self.log.writers = {1}
        self.log.start(1)
        self.log.write(3)
        self.log.nodes[1]._repeaters["upload"].stop()
        self.log.write(3)
        self.log.writers = {0}
        self.next_generation()
        self.log.nodes[1]._repeaters["upload"].start()
        self.log.write(3)
        self.assertEqual(self.log.survey().rivals, ())

    def test_checked_once(self) -> None:
        """Services that begin together share one check of the store."""
        self.saving.taker.generations.checked = None
        self.store.calls.clear()
        self.successResultOf(self.saving.taker.observe())
        one_check = list(self.store.calls)
        self.saving.taker.generations.checked = None
        self.store.delays["objects"] = lambda: self.saving.after(0.01)
        self.store.calls.clear()
        calls = [Deferred.fromCoroutine(self.saving.taker.observe()) for _ in range(3)]
        self.assertEqual(self.store.calls, ["objects"])
        self.store.delays.clear()
        self.saving.pass_seconds(0.02)
        folders = {self.successResultOf(each).folder for each in calls}
        self.assertEqual(folders, {self.saving.taker.generations.checked})
        self.assertEqual(self.store.calls, one_check)

    def test_nearest(self) -> None:
        """A revision just before a generation is not sent to the one before that."""
        self.log.history.store.revision += 1000
        self.saving.forget_history()
        self.log.write(5)
        first = self.saving.names()[-1].revision
        [choice] = self.assertRaises(NotRestorable, self.chosen, first - 3).choices
        self.assertEqual((choice.revision, choice.generation), (first, 2))

    def test_bump(self) -> None:
        """More revisions than Raft has entries are no mere gap."""
        self.log.history.store.revision += 1000
        self.saving.forget_history()
        self.log.write(5)
        self.assertEqual(self.chosen(None).base.folder.generation, 2)

    @thorough
    def test_old_log_expires(self) -> None:
        """It stays until the next generation's log covers the time that is kept."""
        self.begin(keep=3600.0)
        self.log.write(3)
        self.next_generation()
        kept = []
        for _ in range(4):
            result(self.saving.save())
            self.saving.pass_seconds(3600)
            kept.append(self.log.names()[0].folder.generation)
        self.assertEqual(kept, [1, 1, 2, 2])


class UnrecordedTests(PointCase):
    """After an election, neither etcd nor the heartbeat knows the newest snapshot."""

    def generation(self, *, is_logged: bool, is_full: bool, errors: int = 0) -> int:
        """The one in which the backups go on, if so many reads of a manifest fail."""
        saving = self.saving
        saving.heartbeats.startService()
        saving.pass_seconds(2)
        saving.heartbeats.stopService()
        self.log.write(3)
        saving.pass_seconds(3)
        saving.service.stopService()
        self.log.kill(0)
        if not is_logged:
            saving.put()
        saving.raise_alarm("NOSPACE")
        taker = evolve(saving.taker)
        self.assertTrue(result(taker.take(result(taker.read_state()))).unrecorded)
        if not is_full:
            (cluster,) = saving.world.clusters.values()
            cluster.append(saving.member, lambda replica: replica.alarms.clear())
        status = type(saving.etcd).status

        async def after_election(client):
            before = await status(client)
            return evolve(before, raft_term=before.raft_term + 1)

        self.patch(type(saving.etcd), "status", after_election)
        self.fail_reads(errors, "Z-")
        return result(evolve(saving.taker).read_state()).folder.generation

    def fail_reads(self, count: int, part: str) -> None:
        """Let the next reads of objects fail whose names have this part."""
        read, failures = type(self.store).read, [AWAY] * count

        async def failing(store, name, consume):
            if failures and part in name:
                raise failures.pop()
            return await read(store, name, consume)

        self.patch(type(self.store), "read", failing)

    def test_passing_error(self) -> None:
        """The manifest is read again."""
        self.assertEqual(self.generation(is_logged=True, is_full=False, errors=1), 1)

    def test_unreadable(self) -> None:
        """The new generation is a successor, so nobody has to choose."""
        self.assertEqual(self.generation(is_logged=True, is_full=False, errors=3), 2)
        self.saving.heartbeats.startService()
        result(self.saving.taker.take(result(self.saving.taker.read_state())))
        result(self.saving.heartbeats.beat())
        answer = self.log.survey()
        self.assertEqual((len(answer.clusters), answer.rivals), (2, ()))
        self.assertIsNone(answer.doubt)
        self.assertIn("/000002-", answer.newest.source.name)

    def test_unreadable_and_full(self) -> None:
        """The backups go on."""
        self.assertEqual(self.generation(is_logged=True, is_full=True, errors=3), 1)

    def test_recorded(self) -> None:
        """A snapshot that etcd has recorded is not read, so no read has to succeed."""
        self.log.write(3)
        self.fail_reads(100, "/")
        state = result(evolve(self.saving.taker).read_state())
        self.assertEqual(state.folder.generation, 1)

    def test_beyond_log(self) -> None:
        """The disk may have been rolled back to before the snapshot."""
        self.assertEqual(self.generation(is_logged=False, is_full=False), 2)

    def test_logged(self) -> None:
        """The log ends at the snapshot's revision, and matches etcd."""
        self.assertEqual(self.generation(is_logged=True, is_full=False), 1)

    def test_full(self) -> None:
        """A new generation would need a write, so it would stop the backups."""
        self.assertEqual(self.generation(is_logged=False, is_full=True), 1)


class RollbackTests(PointCase):
    """The cluster is lost before a restore has written anything but its claim."""

    def claim(self, revision, **others):
        """An operator has restored the first snapshot up to a revision."""
        [first] = self.saving.names()
        source = SnapshotSource.up_to(str(first), revision)
        proposal = evolve(PROPOSAL, lineage=OURS, source=source, ordered=True)

        async def keys():
            return SnapshotKeys()

        claim = evolve(RestoreClaim.of(proposal), **others)
        result(StoreClaims(self.store, keys).claim(claim))

    def test_not_undone(self) -> None:
        """Both states are offered, and none is restored automatically."""
        self.log.write(5)
        self.claim(self.revision - 2)
        refusal = self.assertRaises(NotRestorable, self.chosen, None)
        before, again = refusal.choices
        self.assertEqual((before.generation, again.revision), (1, self.revision - 2))
        self.assertIsNone(self.log.survey().newest)

    def test_withdrawn_keeps_spool(self) -> None:
        """A former writer still uploads what it has recorded."""
        self.log.write(3)
        self.claim(self.revision, withdrawn=True)
        self.store.refusal = AWAY
        self.log.write(5)
        self.log.writers = set()
        self.saving.pass_seconds(3)
        self.store.refusal = None
        self.saving.pass_seconds(5)
        self.assertEqual(self.log.restorable(), self.revision)

    def test_no_rollback(self) -> None:
        """A restore of the newest state needs no question, nor a withdrawn one."""
        self.log.write(5)
        self.claim(self.revision)
        self.assertEqual(self.chosen(None).revision, self.revision)
        self.claim(self.revision - 2, withdrawn=True)
        self.assertEqual(self.chosen(None).revision, self.revision)


class KeyTests(PointCase):
    """The keys are changed."""

    def setUp(self) -> None:
        """The cost of a passphrase does not matter here."""
        super().setUp()
        lower_scrypt_cost(self)

    def newest(self, keys):
        """The revision that these keys alone restore."""
        fetcher = SnapshotFetcher(self.store, keys)
        backup, _ = result(fetcher.choose_point(None))
        return result(fetcher.verify(backup, bool))

    def change(self, old, new, between=lambda: None) -> None:
        """The old keys open all that is stored, until the new ones do."""
        self.log.keys = self.saving.keys = old
        self.log.write(5)
        before = self.newest(old)
        self.log.keys = self.saving.keys = new
        self.store.refused["upload"] = AWAY
        between()
        self.log.write(5)
        self.assertGreaterEqual(self.newest(old), before)
        self.assertIn("have changed", self.saving.service.report().unrestorable)
        self.store.refused.clear()
        result(self.saving.save())
        self.log.write(3)
        self.assertEqual(self.newest(new), self.revision)
        self.assertIsNone(self.saving.service.report().unrestorable)

    def test_unsigned_snapshot(self) -> None:
        """One that the passphrase decrypts but has not signed is replaced at once."""
        keys = self.log.keys = self.saving.keys = phrase("words")
        name = result(self.saving.save())
        content = self.store.content
        content[name.manifest] = content[name.manifest].replace(b"_signature", b"")
        restarted = evolve(self.saving.taker.unlogged)
        result(restarted.compare_keys(str(name)))
        self.assertIs(restarted.reason, Reason.KEYS)
        self.assertIsNotNone(restarted.unrestorable)
        self.assertRaises(KeyMissing, self.newest, keys)

    def test_passphrase(self) -> None:
        """All have the same name."""
        self.change(phrase("old"), phrase("new"))

    def restart(self) -> None:
        """With the spool that it had."""
        self.log.kill(0)
        self.log.start(0)

    def test_restart(self) -> None:
        """The new e2d has never seen the old one."""
        self.change(phrase("old"), phrase("new"), self.restart)

    def test_restart_while_waiting(self) -> None:
        """The segments in the spool go on waiting."""
        self.change(
            phrase("old"), phrase("new"), lambda: (self.log.write(3), self.restart())
        )

    def test_restart_without_etcd(self) -> None:
        """Then the store tells which keys the last snapshot has."""

        class Down:
            async def status(self):
                raise EtcdUnavailable("n1", "it is down")

        self.log.keys = self.saving.keys = sealing(b"a")
        self.log.write(5)
        before = self.revision
        self.log.keys = self.saving.keys = sealing(b"b")
        self.store.refused["upload"] = AWAY
        self.log.write(5)
        self.saving.appointed, self.log.writers = False, set()
        self.saving.taker = evolve(self.saving.taker, client=Down())
        self.restart()
        self.saving.pass_seconds(3)
        self.assertEqual(self.newest(sealing(b"a")), before)

    @slow
    def test_writers_overlap(self) -> None:
        """The one with the old keys goes on behind the other's first snapshot."""
        old, new = sealing(b"a"), sealing(b"b")
        self.log.keys = self.saving.keys = old
        self.log.write(130)
        self.log.nodes[0]._recorder._keys = lambda: old
        self.log.nodes[0]._taker = evolve(self.saving.taker, keys=lambda: old)
        self.log.keys = self.saving.keys = new
        self.saving.pass_seconds(0.3)
        self.log.writers = {0, 1}
        self.log.start(1)
        for _ in range(40):
            self.saving.put()
            self.saving.pass_seconds(0.1)
        self.log.writers = {1}
        self.log.write(5)
        self.assertEqual(self.newest(new), self.revision)
        taken = self.saving.etcd.sent
        self.log.write(130)
        self.assertEqual(self.saving.etcd.sent, taken)

    def test_writer_without_the_duty(self) -> None:
        """It takes the snapshot that its segments wait for."""
        self.saving.appointed = False
        self.log.keys = self.saving.keys = phrase("new")
        self.log.write(6)
        self.assertEqual(self.newest(phrase("new")), self.revision)

    @slow
    def test_signing_key(self) -> None:
        """A merge joins segments of both keys, and the new one needs only its own."""
        old, new = sealing(b"a"), sealing(b"b")
        self.log.keys = self.saving.keys = old
        self.log.write(10)
        trusted = new.trusted_keys + old.trusted_keys  # as after a rotation of the CA
        self.log.keys = self.saving.keys = evolve(new, trusted_keys=trusted)
        self.log.write(130)
        self.assertEqual(self.newest(new), self.revision)


@slow
class GapTests(PointCase):
    """Gaps recur."""

    def warnings(self, events):
        """Those about gaps."""
        return [each for each in map(formatEvent, events) if "has a gap" in each]

    def test_bounded(self) -> None:
        """Only the newest spans keep their snapshots, and the gaps are counted."""
        policy = RetentionPolicy(last=2, hourly=0, daily=0, weekly=0)
        pruner = Pruner(self.store, policy, partial(log_bases, self.store))
        self.saving.may_prune = False
        with capturedLogs() as events:
            for _ in range(6):
                self.gap()
                self.log.write(65)
                result(pruner.prune(self.saving.names()[-1]))
        self.assertEqual(len(self.saving.names()), KEPT_SPANS)
        self.assertEqual(
            (self.log.nodes[0].report().gaps, len(self.warnings(events))), (6, 6)
        )

    def test_in_another_spool(self) -> None:
        """A second writer reports no gap where the first one has the changes."""
        self.log.start(1)
        self.log.writers = {0, 1}
        self.log.write(3)
        self.log.nodes[1]._repeaters["record"].stop()
        self.store.refusal = AWAY
        self.log.write(10)
        self.saving.forget_history()
        with capturedLogs() as events:
            self.log.nodes[1]._repeaters["record"].start()
            self.log.write(2)
            self.store.refusal = None
            self.log.write(130)
        self.assertEqual(self.warnings(events), [])
        self.assertEqual(self.log.nodes[1].report().gaps, 0)
