"""A test case for drills, with fakes of etcd's tools."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

from attrs import define, evolve

from twisted.internet.defer import Deferred
from twisted.internet.task import deferLater

from e2d.archive.manifest import Manifest, decode_manifest
from e2d.cluster.backups.drills import DrillSchedule, DrillView
from e2d.cluster.etcd_keys import DrillRecord
from e2d.etcd.data.database import read_applied_index, summarize_database
from e2d.etcd.data.first_index import _set_in_database
from e2d.etcd.scratch.tools import _raise_revision
from e2d.interfaces import JobFailed, Page
from e2d.model import EtcdStatus, EtcdVersion, RestoredData
from e2d.snapshots.reading.drill_marks import read_marks
from e2d.snapshots.reading.encryption_keys import SnapshotKeys
from e2d.snapshots.restoring.drill.history import DrillRecorder, PastDrill, past_drills
from e2d.snapshots.restoring.drill.room import Room
from e2d.snapshots.restoring.drill.service import DrillService
from e2d.snapshots.restoring.drill.trial import Drill
from e2d.snapshots.restoring.drill.workspace import remove_leftovers
from e2d.support.files import database_in
from e2d.support.jobs import JobRunner
from tests.archive.samples import REVISION
from tests.snapshots.saved import INTERVAL, NOON, Saving, at_once
from tests.snapshots.writing.cases import SavingCase
from tests.snapshots.writing.changes.logged import result

DELAY, PERIOD = 10, 400
PLENTY = Room(disk_bytes=1 << 40, memory_bytes=1 << 40)


@define(eq=False)
class Tools:
    """
    Tools whose scratch etcd answers as the saved member does.

    :ivar lasts: seconds that a restore takes.
    :ivar hash_error: is added to each hash.
    :ivar compactions: so many of the next hashes have another compact revision.
    """

    saving: Saving
    installed: bool = True
    lasts: float = 0.0
    hash_error: int = 0
    compactions: int = 0
    too_large: str | None = None
    revision: int = 0
    index: int = 0

    def with_memory(self, _size_bytes: int) -> Tools:
        """No program runs."""
        return self

    async def check(self, _version: str) -> EtcdVersion:
        """Fail unless they are installed."""
        if not self.installed:
            fault = "there is no etcdutl"
            raise JobFailed(f"{fault}: install it", fault=fault)
        return EtcdVersion(3, 6, 0)

    async def restore(
        self, snapshot, directory, _member=None, above_revision=None, **options
    ) -> RestoredData:
        """Copy the file. To raise its revision takes time."""
        database = Path(database_in(directory))
        database.parent.mkdir(parents=True)
        database.write_bytes(Path(snapshot).read_bytes())
        self.revision = old = summarize_database(snapshot).revision
        self.index = (
            max(options.get("above_index", 0), read_applied_index(snapshot)) + 1
        )
        _set_in_database(str(database), self.index)
        if above_revision is not None:
            await deferLater(self.saving.clock, self.lasts)
            self.revision = above_revision + 1
            _raise_revision(str(database), self.revision)
        return RestoredData(
            cluster_id=1, member_id=1, revision=old, first_revision=self.revision
        )

    async def nothing(self, *_arguments) -> dict:
        """There are no alarms, and nothing to clean up."""
        return {}

    has_alarms = alarms = compact = defragment = nothing

    async def page(self, *_range) -> Page:
        """Always the same count."""
        return Page(items=(), revision=self.revision, next_key=None, count=1)

    @asynccontextmanager
    async def boot(self, _directory: str, **_how: bool) -> AsyncIterator[Tools]:
        """This object is the client, too."""
        yield self

    async def set_passwords(self, _directory: str) -> dict[str, str]:
        """There are none."""
        return {}

    async def try_out(self, _client: Tools) -> str | None:
        """As the test says."""
        return self.too_large

    async def status(self) -> EtcdStatus:
        """The member's, with the numbers of the last restore."""
        status = await self.saving.etcd.status()
        return evolve(status, revision=self.revision, raft_index=self.index)

    async def hash_kv(self, revision: int) -> tuple[int, int]:
        """The member's, changed as the test says."""
        value, compacted = await self.saving.etcd.hash_kv(revision)
        if self.compactions:
            self.compactions -= 1
            return value + 1, compacted + 1
        return value + self.hash_error, compacted


class DrillCase(SavingCase):
    """A node that takes snapshots, and drills."""

    drill_interval: float = PERIOD
    is_agent = False
    copy = None
    _read_at: tuple | None = None

    def setUp(self) -> None:
        """The services are not started yet."""
        super().setUp()
        for _ in range(REVISION):  # keeps the keys of the sample database in order
            self.saving.put()
        self.tools, self.jobs = Tools(self.saving), JobRunner(self.saving.clock)
        self.room, self.keys, self.leads = PLENTY, SnapshotKeys(), False
        self.directory, self.member = Path(self.mktemp()).absolute(), "n1"

    def run_for(self, seconds: float, every: int | None = None) -> None:
        """Start the services, and let time pass."""
        saving, directory = self.saving, str(self.directory)
        drill = Drill(
            clock=saving.clock,
            store=self.store,
            tools=self.tools,
            run_in_pool=at_once,
            keys=lambda: self.keys,
            free_room=lambda: self.room,
            directory=directory,
            timeout=300,
            quota_bytes=1 << 30,
            is_agent=self.is_agent,
        )
        self.drills = DrillService(
            clock=saving.clock,
            wall_clock=saving.wall_clock,
            jobs=self.jobs,
            client=saving.etcd,
            snapshots=self.service,
            schedule=DrillSchedule(
                interval=self.drill_interval, every=every, delay=DELAY
            ),
            history=DrillRecorder(self.store),
            make_drill=lambda: drill,
            clean_up=lambda: at_once(lambda: remove_leftovers(directory)),
            view=self.view,
            copy=self.copy,
            is_responsible=lambda: saving.appointed,
        )
        self.start()
        self.drills.startService()
        self.addCleanup(lambda: self.successResultOf(self.drills.stopService()))
        saving.pass_seconds(seconds)

    def view(self) -> DrillView:
        """What the loop would see. The keys are read again only after a change."""
        state = self.saving.member.replica.store.revision, self.saving.taker._unrecorded
        if state != self._read_at:
            observing = Deferred.fromCoroutine(self.saving.taker.observe())
            self._etcd_keys = self.successResultOf(observing).keys
            self._read_at = state
        return DrillView(
            keys=self._etcd_keys,
            leads_others=self.leads,
            member=self.member,
            database_bytes=1,
        )

    def record(self) -> DrillRecord:
        """What etcd has."""
        return self.view().keys.drill

    def history(self) -> list[PastDrill]:
        """The drills that the store has a record of."""
        folder = self.saving.names()[0].folder
        return result(past_drills(self.store, folder, NOON))[0]

    def manifests(self) -> list[Manifest]:
        """All in the store, oldest first, with the marks of drills."""
        names = self.saving.names()
        marks = result(read_marks(self.store, names[0].folder))
        found = {n: decode_manifest(self.store.content[n.manifest], ()) for n in names}
        return [evolve(found[n], verified_at=marks.get(n.version)) for n in names]

    def write_for(self, intervals: int) -> None:
        """Cause a snapshot in each interval."""
        for _ in range(intervals):
            self.saving.put()
            self.saving.pass_seconds(INTERVAL)
