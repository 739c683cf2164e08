"""Which generations are rivals, so that neither has the newest backup."""

from datetime import timedelta
from math import inf
from pathlib import Path

from attrs import evolve

from twisted.internet.defer import succeed

from e2d.archive.cluster_choice import RIVAL
from e2d.archive.manifest import decode_heartbeat, encode_heartbeat, heartbeat_path
from e2d.archive.refusals import NotRestorable
from e2d.cluster.etcd_keys import encode_rivals, read_rivals
from e2d.model.etcd import DataEnd
from e2d.support.operations.keeping import begin_kept_generation
from tests.snapshots.writing.changes.cases import AWAY, PointCase
from tests.snapshots.writing.changes.logged import result

RELEASED = Path(__file__).parents[2] / "fixtures/released"


class RivalCase(PointCase):
    """The first generation has a heartbeat and a change log."""

    def setUp(self):
        """Write them."""
        super().setUp()
        self.saving.heartbeats.startService()
        self.log.write(5)
        self.first = self.folder()

    def folder(self):
        """The cluster's."""
        return result(self.saving.taker.observe()).folder

    def edit(self, folder, **changes):
        """Change a heartbeat."""
        path = heartbeat_path(folder)
        beat = decode_heartbeat(self.store.content[path], folder, ())
        self.store.content[path] = encode_heartbeat(evolve(beat, **changes), None)

    def goes_on(self, seconds=0, revision=999):
        """The first generation writes a heartbeat, by a clock so far ahead."""
        written_at = self.saving.wall_clock() + timedelta(seconds=seconds)
        self.edit(self.first, beat="x", revision=revision, written_at=written_at)

    def fail_reads(self, folder, times):
        """Fail so many reads of a heartbeat. Clearing the result ends the failures."""
        read, left = type(self.store).read, {heartbeat_path(folder): times}

        async def failing(store, name, consume):
            if left.get(name):
                left[name] -= 1
                raise AWAY
            return await read(store, name, consume)

        self.patch(type(self.store), "read", failing)
        return left

    def assert_rivals(self, *generations):
        """Without any, the cluster's own backup is the newest."""
        result(self.saving.save())
        self.assertEqual(self.log.survey().rivals, generations)
        if generations:
            self.assertIsNone(self.log.survey().newest)
            self.assertRaisesRegex(NotRestorable, "side by side", self.chosen, None)
        else:
            self.assertEqual(self.chosen(None).base.folder, self.folder())


class RestoredTests(RivalCase):
    """The second generation has a claim."""

    def test_both_wrote(self):
        """It does not matter that the restored cluster wrote last."""
        self.restored_as(2)
        self.goes_on()
        self.log.write(20)
        self.assert_rivals(1, 2)

    def test_clock_behind(self):
        """The clock of the cluster that went on may be wrong."""
        self.restored_as(2)
        self.goes_on(-3600)
        self.assert_rivals(1, 2)

    def test_last_writes(self):
        """A part of the change log does not count, however late it is."""
        self.restored_as(2)
        last = max(each for each in self.log.names() if each.folder == self.first)
        ended_at = last.ended_at + timedelta(hours=1)
        self.store.content[str(evolve(last, first=9, last=99, ended_at=ended_at))] = b""
        self.assert_rivals()

    def test_heartbeat_under_way(self):
        """One that arrives late, but was made before the restore, does not count."""
        self.restored_as(2)
        self.goes_on(-30)
        self.assert_rivals()

    def test_older_heartbeat(self):
        """Nor does one that comes back from an outdated copy."""
        self.restored_as(2)
        self.goes_on(-3600, revision=1)
        self.assert_rivals()

    def test_saved_by_hand(self):
        """A later snapshot counts without a heartbeat."""
        (old,) = self.saving.names()
        self.restored_as(2)
        new = evolve(old, revision=99, taken_at=self.saving.wall_clock())
        self.store.content |= {new.snapshot: b"x", new.manifest: b"{}"}
        self.assert_rivals(1, 2)

    def test_without_notes(self):
        """Then the clocks decide, with a tolerance."""
        self.restored_as(2)
        self.edit(self.folder(), follows=None)
        self.goes_on(30)
        self.assert_rivals()
        self.goes_on(90)
        self.assert_rivals(1, 2)

    def test_started_late(self):
        """The old cluster has gone on between the claim and the first heartbeat."""
        self.store.age = lambda name: succeed(10 if "head" in name else 600)
        self.restored_as(2)
        self.assert_rivals(1, 2)

    def test_stopped_by_the_claim(self):
        """Its members need a moment to see the claim."""
        self.store.age = lambda name: succeed(570 if "head" in name else 600)
        self.restored_as(2)
        self.assert_rivals()

    def test_move_settles_nothing(self):
        """A generation that the cluster begins by itself inherits the rival."""
        self.restored_as(2)
        self.goes_on()
        self.next_generation()
        self.assert_rivals(1, 3)

    def test_restore_settles(self):
        """An operator has chosen its source."""
        self.restored_as(2)
        self.goes_on()
        self.restored_as(3)
        self.assert_rivals()


class UnreadMoveTests(RivalCase):
    """A restored cluster begins a generation by itself while reads fail."""

    def setUp(self):
        """Restore it."""
        super().setUp()
        self.restored_as(2)

    def move(self, unread, times):
        """Begin the generation, and let the store work again."""
        failures = self.fail_reads(unread, times)
        result(self.saving.taker.generations.move(self.folder()))
        failures.clear()
        self.log.write(15)

    def test_one_error(self):
        """The rival is inherited."""
        self.goes_on()
        self.move(self.first, 1)
        self.assert_rivals(1, 3)

    def test_one_error_without_rival(self):
        """None is made up."""
        self.move(self.first, 1)
        self.assert_rivals()

    def test_never_readable(self):
        """Backups go on."""
        self.goes_on()
        self.fail_reads(self.first, inf)
        self.next_generation()
        result(self.saving.save())
        self.assertEqual(self.saving.names()[-1].folder.generation, 3)

    def test_unread_rival(self):
        """A generation whose heartbeat could not be read counts as a rival."""
        self.goes_on()
        self.move(self.first, inf)
        self.assert_rivals(1, 3)

    def test_unread_notes(self):
        """So does one that only the cluster's own heartbeat shows as a rival."""
        self.edit(self.folder(), follows={str(self.first): RIVAL})
        self.move(self.folder(), inf)
        self.assert_rivals(1, 3)


class UnreadNotesTests(RivalCase):
    """Reads fail while a generation writes its first heartbeat."""

    def keep(self, times):
        """Keep the second of two rivals."""
        self.restored_as(2)
        self.goes_on()
        keys = result(self.saving.taker.observe()).keys
        result(begin_kept_generation(self.saving.etcd, keys, 3))
        self.folder()
        failures = self.fail_reads(self.first, times)
        result(self.saving.heartbeats.beat())
        failures.clear()
        self.assert_rivals()
        self.log.write(15)

    def test_kept_one_error(self):
        """Any later heartbeat of the cluster that was given up reopens the choice."""
        self.keep(1)
        self.goes_on()
        self.edit(self.first, beat="y")
        self.assert_rivals(1, 3)

    def test_kept_unread(self):
        """Without notes the clocks show it."""
        self.keep(inf)
        self.goes_on(90)
        self.assert_rivals(1, 3)

    def test_notes_lost_later(self):
        """A new process that cannot read the notes does not renew the choice."""
        self.keep(0)
        self.goes_on(90)
        self.saving.pass_seconds(300)
        failures = self.fail_reads(self.folder(), inf)
        self.saving.taker.generations.doubt()
        result(self.saving.heartbeats.beat())
        failures.clear()
        self.assertEqual(self.log.survey().rivals, (1, 3))

    def test_restored_unread(self):
        """The claim makes the clocks decide."""
        failures = self.fail_reads(self.first, inf)
        self.restored_as(2)
        failures.clear()
        self.assert_rivals()
        self.goes_on(90)
        self.assert_rivals(1, 2)

    def test_restored_late(self):
        """A cluster that outlived the claim is noted without reading its heartbeat."""
        self.store.age = lambda name: succeed(10 if "head" in name else 600)
        failures = self.fail_reads(self.first, inf)
        self.restored_as(2)
        failures.clear()
        self.assert_rivals(1, 2)


class KeptTests(RivalCase):
    """An operator has kept one of two rivals."""

    def setUp(self):
        """Keep the restored cluster."""
        super().setUp()
        self.restored_as(2)
        self.second = self.folder()
        self.goes_on()
        self.keys = result(self.saving.taker.observe()).keys
        self.assertTrue(result(begin_kept_generation(self.saving.etcd, self.keys, 3)))
        result(self.saving.save())
        self.log.write(5)

    def test_settled(self):
        """Its backup is the newest, and it does not count as restored again."""
        self.assert_rivals()
        self.assertEqual(result(self.saving.taker.observe()).keys.moved_from, 2)

    def test_own_last_writes(self):
        """The change log of its last generation may still grow."""
        last = max(each for each in self.log.names() if each.folder == self.second)
        self.store.content[str(evolve(last, first=98, last=99))] = b""
        self.assert_rivals()

    def test_other_returns(self):
        """If the cluster that was given up writes again, it is a rival again."""
        self.edit(self.first, beat="y", written_at=self.saving.wall_clock())
        self.assert_rivals(1, 3)

    def test_outdated_command(self):
        """A second command that saw the same state changes nothing."""
        self.assertFalse(result(begin_kept_generation(self.saving.etcd, self.keys, 4)))
        self.assertEqual(self.folder().generation, 3)


class SetBackTests(RivalCase):
    """The store has writes that etcd lacks, and their cluster never writes again."""

    def check(self, **heartbeat):
        """Compare the store with etcd, as after a start."""
        self.edit(self.first, **heartbeat)
        self.saving.taker.generations.doubt()
        self.assertEqual(self.folder().generation, 2)

    def test_rival(self):
        """The new generation is not the newest backup."""
        self.check(revision=999)
        self.log.write(5)
        self.assert_rivals(1, 2)

    def test_one_error(self):
        """One failed read does not hide the heartbeat that is ahead."""
        self.fail_reads(self.first, 1)
        self.check(revision=999)
        self.log.write(5)
        self.assert_rivals(1, 2)

    def test_moves_again(self):
        """The rival is not forgotten if the generation ends without a backup."""
        self.check(revision=999)
        self.next_generation()
        self.assert_rivals(1, 3)

    def test_store_unread(self):
        """Nor if the store cannot be read for the first heartbeat."""
        self.check(revision=999)
        self.store.refused["read"] = AWAY
        result(self.saving.heartbeats.beat())
        self.store.refused.clear()
        self.log.write(5)
        self.assert_rivals(1, 2)

    def test_stored_format(self):
        """The key counts only in its generation."""
        value = (RELEASED / "rivals-1.json").read_bytes()
        folder = "11ea9e0000000000/000001-00000000000000c0"
        self.assertEqual(value.strip(), encode_rivals(2, [folder]))
        self.assertEqual(read_rivals(value, 2), (folder,))
        self.assertIsNone(read_rivals(value, 3))


class OvertakenTests(RivalCase):
    """Etcd has passed the backups and compacted its history when the store answers."""

    def setUp(self):
        """The change log goes beyond the heartbeat."""
        super().setUp()
        self.saving.heartbeats.stopService()
        self.log.write(3)
        self.log.kill(0)
        self.end = self.log.survey().clusters[-1].end
        for _ in range(50):
            self.saving.put()
        self.saving.forget_history()

    def boot(self, *, index, revision):
        """Return the generation of a new process, whose data ended so much earlier."""
        self.saving.first_end = DataEnd(
            index=self.end.index - index, revision=self.end.revision - revision
        )
        self.saving.restart()
        self.saving.pass_seconds(15)
        return self.folder().generation

    def test_rolled_back(self):
        """A sole voter that began behind the change log becomes a rival, once."""
        self.assertEqual(self.boot(index=1, revision=1), 2)
        self.saving.taker.generations.doubt()
        self.assert_rivals(1, 2)

    def test_database_lags(self):
        """After a power cut, only the Raft log has the last writes."""
        self.assertEqual(self.boot(index=0, revision=1), 1)

    def test_log_lags(self):
        """A database may be ahead of its Raft log."""
        self.assertEqual(self.boot(index=1, revision=0), 1)

    def test_own_writes(self):
        """What this process has stored since its start does not count."""
        self.boot(index=0, revision=0)
        self.saving.taker.generations.doubt()
        self.assertEqual(self.folder().generation, 1)

    def test_saved_since(self):
        """Nor does a snapshot that a command has saved before the first check."""
        result(self.saving.taker.take(result(self.saving.taker.read_state())))
        self.assertEqual(self.boot(index=0, revision=0), 1)

    def test_follower(self):
        """One of several voters may have been down, and have caught up."""
        (own,) = self.log.survey().clusters[-1].voters
        self.edit(self.first, members=(own, evolve(own, member_id=7, name="n2")))
        self.assertEqual(self.boot(index=1, revision=1), 1)
