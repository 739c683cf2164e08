"""A simulated cluster whose changes one or two nodes log to a store in memory."""

from functools import partial
from random import Random
from types import SimpleNamespace

from attrs import evolve

from twisted.internet.defer import Deferred

from e2d.archive.change_log import LogName
from e2d.cluster.etcd_keys import LINEAGE
from e2d.interfaces import EtcdRefused
from e2d.model.changes import Change, Changes
from e2d.snapshots.reading.before_start import StoreSurvey
from e2d.snapshots.reading.encryption_keys import SnapshotKeys
from e2d.snapshots.restoring.fetching import SnapshotFetcher
from e2d.snapshots.writing.changes import service
from e2d.snapshots.writing.changes.last_writes import LastWrites
from e2d.snapshots.writing.changes.recording import Recorder
from e2d.snapshots.writing.changes.spool import Spool, Uploader
from e2d.snapshots.writing.changes.upkeep import LogUpkeep
from tests.snapshots.saved import Saving, at_once


def result(coroutine):
    """Of a coroutine that waits for nothing."""
    found = []
    Deferred.fromCoroutine(coroutine).addBoth(found.append)
    return found[0].raiseException() if hasattr(found[0], "value") else found[0]


class History:
    """
    The changes of the simulated etcd: one row for each revision.

    :ivar row: of each revision. Another one stands for another history.
    :ivar rows: those of some revisions, in its place.
    """

    def __init__(self, saving):
        """Of this cluster."""
        (cluster,) = saving.world.clusters.values()
        (self._node,) = cluster.nodes.values()
        self.rows, self.watches = {}, 0
        self.row = b"\n\x01k\x20\x01*\x01v"

    @property
    def store(self):
        """Its keys."""
        return self._node.replica.store

    async def revision(self):
        """See `IChangeSource`."""
        return self.store.revision

    async def term(self):
        """See `IChangeSource`."""
        return self._node.term

    async def changes(self, first, last, take):
        """See `IChangeSource`; 50 revisions at most."""
        self.watches += 1
        if first < self.store.compacted:
            raise EtcdRefused("OUT_OF_RANGE", "required revision has been compacted")
        revisions = range(first, min(last, first + 50) + 1)
        for each in revisions:
            for row in self.rows.get(each, [self.row]):
                await take(Changes([Change(each, False, row)], []))
        return revisions[-1]

    async def has_history(self, revision):
        """See `IChangeSource`."""
        return revision >= self.store.compacted


class Logging:
    """
    It has its first snapshot, and takes no others by itself for a day.

    :ivar writers: the numbers of the nodes that hold themselves responsible.
    """

    def __init__(
        self,
        directory,
        keys=SnapshotKeys(),  # noqa: B008 - frozen
        keep=86400.0,
        code=service,
        interval=86400.0,
    ):
        """Start node 0."""
        self.saving = Saving(interval=interval)
        self.store, self.keys, self._keep = self.saving.store, keys, keep
        self._directory, self._code, self._folders = directory, code, {}
        self.history, self.writers, self.nodes = History(self.saving), {0}, {}
        self.saving.pass_seconds(5)
        self.saving.founded()
        self.saving.service.startService()
        self.saving.pass_seconds(2)
        self.start(0)

    def start(self, number):
        """Start e2d on a node, with the spool that it had."""
        saving, spool = self.saving, Spool(f"{self._directory}-{number}")
        common = {"wall_clock": saving.wall_clock, "run_in_pool": at_once}
        self.nodes[number] = self._code.ChangeLogService(
            client=saving.etcd,
            clock=saving.clock,
            store=self.store,
            recorder=Recorder(
                clock=saving.clock,
                source=self.history,
                spool=spool,
                keys=lambda: self.keys,
                nonce=Random(number).randbytes,
                **common,
            ),
            spool=spool,
            upkeep=LogUpkeep(
                store=self.store,
                keys=lambda: self.keys,
                may_prune=lambda: saving.may_prune,
                keep=self._keep,
                **common,
            ),
            taker=saving.taker,
            snapshots=saving.service,
            folder=partial(self._folder, number),
            interval=1.0,
            **common,
        )
        self.nodes[number].startService()

    async def stop(self, number):
        """SIGTERM, as for an agent. Returns whether it says that the store has all."""
        saving = self.saving
        changes = self.nodes.pop(number)
        spool = Spool(changes._spool.directory, prefix="last-")
        last_writes = LastWrites(
            clock=saving.clock,
            store=self.store,
            etcd=self.history,
            database=None,
            has_crashed=bool,
            store_fails=bool,
            recorder=evolve(changes._recorder, spool=spool),
            spool=spool,
            uploader=Uploader(saving.clock, self.store, spool, at_once),
            upkeep=changes._upkeep,
            run_in_pool=at_once,
            taker=saving.taker,
            snapshots=saving.service,
            changes=changes,
            duties=SimpleNamespace(
                serves=bool,
                served_folder=partial(self._folder, number),
                logged_folder=lambda: None,
                others_go_on=bool,
                is_corrupt=bool,
                has_left=lambda _folder: False,
            ),
        )
        await last_writes.stopService()
        changes.stopService()
        return await last_writes.finish()

    def kill(self, number):
        """Its timers never fire again."""
        for each in self.nodes.pop(number)._repeaters.values():
            each.stop()

    def _folder(self, number):
        if number not in self.writers:
            return None
        # Each tick asks, and only the lineage's record changes the folder.
        record = self.history.store.get(LINEAGE)
        if record not in self._folders:
            self._folders[record] = result(self.saving.taker._read_state()).folder
        return self._folders[record]

    def write(self, seconds, each=1):
        """Write so many keys in each of these seconds."""
        for _ in range(seconds):
            for _ in range(each):
                self.saving.put()
            self.saving.pass_seconds(1)

    def names(self):
        """The objects of the log."""
        return sorted(filter(None, map(LogName.parse, self.store.content)))

    def restorable(self, wanted=None):
        """The revision that a command would restore, once it has checked all."""
        fetcher = SnapshotFetcher(self.store, self.keys, allow_unsigned=True)
        backup, _ = result(fetcher.choose_point(wanted))
        return result(fetcher.verify(backup, lambda _done: None))

    def survey(self):
        """What a node without data makes of the store."""
        return result(StoreSurvey(self.store, SnapshotKeys()).run())[0]
