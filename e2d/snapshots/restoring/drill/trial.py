"""Runs one drill: the steps of a real restore, with checks before and after them."""

from __future__ import annotations

import shutil
from collections.abc import Awaitable, Callable, Coroutine
from datetime import datetime
from functools import partial
from operator import attrgetter
from typing import Any

from attrs import evolve, field, frozen

from twisted.internet.defer import CancelledError, Deferred
from twisted.internet.interfaces import IReactorTime
from twisted.logger import Logger, LogPublisher

from e2d.advice import ELSEWHERE, Advice, Command
from e2d.advice.problem import Problem
from e2d.archive.errors import ArchiveError
from e2d.archive.names import SnapshotName
from e2d.cluster.etcd_keys import LastSnapshot
from e2d.cluster.wording import duration_text
from e2d.interfaces import (
    SCRATCH_MEMBER,
    IEtcdClient,
    IEtcdTools,
    ISnapshotStore,
    JobFailed,
    ReportProgress,
    StoreError,
)
from e2d.model import (
    GIVEN_FILE,
    JobProgress,
    RestoreRequest,
    Revision,
    SnapshotSource,
)
from e2d.model.etcd import parse_line
from e2d.snapshots.reading.backup_store import BackupStore
from e2d.snapshots.reading.choosing import Backup
from e2d.snapshots.reading.cluster_state import ClusterState
from e2d.snapshots.reading.drill_marks import MARKS_PATH, read_marks, with_mark
from e2d.snapshots.reading.encryption_keys import SnapshotKeys
from e2d.snapshots.reading.key_hash import compare_keys, compare_replayed
from e2d.snapshots.reading.outline import outline_of
from e2d.snapshots.restoring.drill.outcome import Outcome
from e2d.snapshots.restoring.drill.room import (
    RESERVE,
    DrillSkipped,
    NoEtcdToDrill,
    Room,
    etcd_bytes,
    room_to_boot,
    room_to_restore,
    room_to_write,
)
from e2d.snapshots.restoring.drill.workspace import Workspace
from e2d.snapshots.restoring.fetching import SnapshotFetcher
from e2d.snapshots.restoring.scanning import Scanner, ScanResult, check_beside
from e2d.snapshots.restoring.steps import RestoreSteps
from e2d.support.deadlines import calling_later
from e2d.support.files import RunInPool, database_in, explain_error
from e2d.support.services import Repeater
from e2d.support.thread_calls import ThreadCalls

_MAX_CAUSE_CHARACTERS = 200
"""Leaves room for the advice in the recorded reason of a skip."""

_WATCH_SECONDS = 1.0
"""Seconds between checks of free disk and memory during a drill."""


@frozen
class DrillResult:
    """
    A passed drill: a scratch etcd has served the backup with this node's settings.

    :param not_compared: why the restored keys were not compared with the original ones;
        None if they were, and are equal.
    :param seconds: the time taken to fetch, restore and start etcd, without the checks.
    :param objects: how many change log objects were fetched in that time.
    """

    backup: Backup
    revision: Revision
    not_compared: str | None
    seconds: float = 0.0
    objects: int = 0


@frozen(kw_only=True)
class Drill:
    """
    Tests backups by restoring them into a scratch etcd.

    :param keys: loads the keys; called in a thread.
    :param free_room: measures disk and memory; called in a thread.
    :param directory: is made for a drill, and deleted after it.
    :param timeout: seconds that a drill may take.
    :param is_agent: if so, this machine need not have an etcd that fits the data,
        and the steps are those of ``--to-dir``.
    :param pauses: see `Scanner`.
    """

    _clock: IReactorTime
    _store: ISnapshotStore
    _tools: IEtcdTools
    _run_in_pool: RunInPool
    _keys: Callable[[], SnapshotKeys]
    _free_room: Callable[[], Room]
    _directory: str
    _timeout: float
    _quota_bytes: int
    _is_agent: bool = False
    _pauses: bool = True
    _log: Logger = field(factory=Logger)

    async def check_possible(self, database_bytes: int, version: str) -> None:
        """Raise `DrillSkipped` if this node lacks encryption keys, room or tools."""
        try:
            if (await self._run_in_pool(self._keys)).only_seals:
                remedy = Advice(
                    "run ",
                    Command("e2d snapshot verify --drill", where=ELSEWHERE),
                    " on a machine with the private key, and set"
                    " snapshot.drill.enabled to false",
                )
                problem = "this node has no key that decrypts snapshots"
                raise DrillSkipped(Problem(problem, remedy))
            await self._check_tools(version)
            await self._require(room_to_restore(database_bytes))
        except (JobFailed, StoreError) as error:
            raise DrillSkipped(Problem.of(error)) from None

    async def _check_tools(self, version: str) -> None:
        """
        Check that the installed etcd and etcdutl can restore a backup.

        :param version: the version of the etcd that wrote the data; empty if not known.
        """
        line = parse_line(version) or (0, 0)
        try:
            installed = await self._tools.check(version)
            if not self._is_agent or installed.line >= line:
                return
            found = f"only etcd {installed}"
        except JobFailed as error:  # an agent checks its backups without etcd, too
            if not self._is_agent:
                raise
            # Without its advice, which is for a node.
            cause = (error.fault or Problem.of(error).text)[:_MAX_CAUSE_CHARACTERS]
            found = f"no working etcd for this data with its etcdutl ({cause})"
        remedy = (
            f"unpack {version or 'one'} from https://github.com/etcd-io/etcd/releases,"
            " and set etcd.binary to its etcd (without that key, e2d's self-contained"
            " package has 3.5 and later)"
        )
        problem = f"no drill runs, since e2d finds {found}"
        raise NoEtcdToDrill(Problem(problem, remedy))

    async def verify_newest(self, title: str) -> None:
        """
        Verify the newest backup without etcd, as ``e2d snapshot verify`` does.

        Raises the same errors as `run`.
        """

        async def verify() -> None:
            fetcher = await self._fetcher()
            backup, _ = await fetcher.choose_point(None)
            await fetcher.verify(backup, lambda _done: None)

        await self._within_limits(title, verify())

    async def run_on_copy(
        self,
        copy: ISnapshotStore,
        newest: LastSnapshot | None,
        wall_clock: Callable[[], datetime],
        report: ReportProgress,
        on_pass: Callable[[DrillResult], Awaitable[None]],
    ) -> bool:
        """
        Drill and mark the newest state in a copy of the store. Raises as `run` does.

        :param newest: the newest snapshot in the store itself.
        :param on_pass: is given the result, unless the copy was only verified.
        :return: False if the copy is too far behind for a test: it still lacks this
            cluster, or a change of the keys, of the users or of etcd's version. Also
            if the store, which tells that, cannot be read.
        """
        name = SnapshotName.parse(newest.name) if newest else None
        needs = attrgetter("auth", "etcd_version")
        behind = "it has not caught up yet"

        async def find_and_try() -> str | None:
            named = name and await BackupStore(copy).named_by_heartbeat(name.folder)
            if name is None or not (held := SnapshotName.parse(named or "")):
                await outline_of(copy)  # only a listing fails for a missing directory
                return behind
            old = await BackupStore(copy).manifest(held)
            try:
                new = await BackupStore(self._store).manifest(name)
            except StoreError as error:
                return f"snapshot.file cannot be read: {error}"
            if old and new and needs(old) != needs(new):
                return behind
            try:
                await evolve(self, store=copy).run_newest(wall_clock, report, on_pass)
            except ArchiveError as error:
                if held != name and error.failure.cause.lacks_key:
                    return behind
                raise JobFailed(self._with_repair(error, copy)) from None
            return None

        if why := await self._within_limits("snapshot.copy.file", find_and_try()):
            self._log.info("The copy is not drilled, since {why}", why=why)
        return why is None

    def _with_repair(self, error: ArchiveError, copy: ISnapshotStore) -> Problem:
        """Describe a fault of the copy, without the advice that is for a restore."""
        if error.failure.cause.lacks_key:
            return Problem(error.failure.reason)
        repair = Command("e2d snapshot copy --from", self._store.url, "--to", copy.url)
        remedy = Advice("to repair the copy, run ", repair)
        return Problem(error.fault or error.failure.reason, remedy)

    async def run_newest(
        self,
        wall_clock: Callable[[], datetime],
        report: ReportProgress,
        on_pass: Callable[[DrillResult], Awaitable[None]],
    ) -> None:
        """Drill and mark the newest state; the caller sets the limits."""
        fetcher = await self._fetcher()
        backup, _ = await fetcher.choose_point(None)
        try:
            await self._check_tools(backup.etcd_version)
        except NoEtcdToDrill:  # the store's drill has reported that
            await fetcher.verify(backup, lambda _done: None)
            return
        await on_pass(await self._restore_and_compare(fetcher, backup, report))
        self._log.info("The copy of {title} has passed its drill", title=backup.title)
        if backup.folder and (problem := await self.mark(backup, wall_clock())):
            self._log.warn("The copy's drill was not recorded: {why}", why=problem)

    async def run_stored(
        self, name: SnapshotName, state: ClusterState | None, report: ReportProgress
    ) -> DrillResult:
        """
        Find a backup in the store as a restore would, and `run` a drill on it.

        :param state: the live cluster's state, with a hash of its keys. If given, the
            change log is replayed up to the revision of that hash, and the result is
            compared with the hash.
        """

        async def find_and_try() -> DrillResult:
            fetcher = await self._fetcher()
            if state is None:
                backup = await fetcher.choose(str(name))
                return await self._restore_and_compare(fetcher, backup, report)
            expected = state.key_hash
            version = state.status.version
            assert expected is not None
            compare = partial(compare_replayed, expected=expected, version=version)
            source = SnapshotSource.up_to(str(name), expected.revision)
            backup = await fetcher.named(source.name)
            objects = len(
                await BackupStore(self._store).log(name.folder, name.revision)
            )
            result = await self._restore_and_compare(fetcher, backup, report, compare)
            return evolve(result, objects=objects)

        return await self._within_limits(name.version, find_and_try())

    async def _fetcher(self) -> SnapshotFetcher:
        keys = await self._run_in_pool(self._keys)
        return SnapshotFetcher(self._store, keys, run_in_pool=self._run_in_pool)

    async def run(
        self, fetcher: SnapshotFetcher, backup: Backup, report: ReportProgress
    ) -> DrillResult:
        """
        Test a backup by restoring it into a scratch etcd, and delete the scratch files.

        :raises JobFailed: the backup could not be restored in time, its keys differ
            from the original's, or etcd would not serve it on this node. The cause is a
            `StoreError` if the backup could not be read.
        :raises DrillSkipped: there is not enough disk space or memory.
        """
        await self._check_tools(backup.etcd_version)
        return await self._within_limits(
            backup.title, self._restore_and_compare(fetcher, backup, report)
        )

    async def mark(self, backup: Backup, at: datetime) -> str | None:
        """
        Record in the store that one of its backups has passed a restore drill.

        :return: why that failed; None if it did not.
        """
        assert backup.folder is not None
        try:
            marks = await read_marks(self._store, backup.folder)
            path = MARKS_PATH.format(backup.folder)
            await self._store.write(path, with_mark(marks, backup.title, at))
        except StoreError as error:
            return str(error)
        return None

    async def _within_limits[T](self, title: str, work: Coroutine[Any, Any, T]) -> T:
        try:
            return await self._watched(Deferred.fromCoroutine(work))
        except OSError as error:
            problem = explain_error(error, self._directory, "use it")
            raise DrillSkipped(problem) from None
        except (ArchiveError, StoreError, JobFailed) as error:
            is_titled = isinstance(error, ArchiveError) and error.title == title
            prefix = "" if is_titled else f"{title}: "
            raise JobFailed(Problem.of(error).after(prefix)) from error

    async def _watched[T](self, working: Deferred[T]) -> T:
        """Await a drill's work; cancel it on timeout, or if disk or memory runs low."""
        reasons: list[Exception] = []

        def give_up(reason: Exception) -> None:
            reasons.append(reason)
            if len(reasons) == 1:  # a second cancellation would hit the cleanup
                working.cancel()

        async def watch() -> float:
            try:
                await self._require(RESERVE)
            except DrillSkipped as error:
                give_up(error)
            return _WATCH_SECONDS

        limit = duration_text(self._timeout)
        late = JobFailed(
            Problem(
                f"the restore drill did not finish within {limit}",
                "check the snapshot store and the load of this node, or raise"
                " snapshot.drill.timeout",
            )
        )
        watcher = Repeater(clock=self._clock, turn=watch)
        watcher.start()
        try:
            with calling_later(self._clock, self._timeout, partial(give_up, late)):
                return await working
        except CancelledError:
            if reasons:
                raise reasons[0] from None
            raise
        finally:
            await watcher.stop()

    async def _require(self, needed: Room) -> None:
        try:
            (await self._run_in_pool(self._free_room)).require(needed)
        except OSError as error:
            problem = explain_error(error, self._directory, "use it")
            raise DrillSkipped(problem) from None

    async def _restore_and_compare(
        self,
        fetcher: SnapshotFetcher,
        backup: Backup,
        report: ReportProgress,
        compare: Callable[[IEtcdClient], Awaitable[str | None]] | None = None,
    ) -> DrillResult:
        total = None if backup.manifest is None else backup.manifest.snapshot_bytes

        def count(stage: str, done: int) -> None:
            report(JobProgress(f"{stage} {backup.title}", done, total))

        def on_fetched(done: int) -> None:  # no manifest says what the change log adds
            free = shutil.disk_usage(self._directory).free + done
            Room(disk_bytes=free, memory_bytes=None).require(room_to_restore(done))
            count("fetching", done)

        workspace = Workspace(self._directory)
        threads = ThreadCalls(self._run_in_pool)
        try:
            steps = self._steps(await threads.run(workspace.open), threads, report)
            snapshot = steps.snapshot
            await self._require(room_to_restore(total or 0))
            began = self._clock.seconds()
            revision = await fetcher.fetch_unsynced(backup, snapshot, on_fetched)
            seconds = self._clock.seconds() - began
            outcome = Outcome(revision)
            began = self._clock.seconds()
            found = await self._restore_unchanged(
                steps, outcome, backup.etcd_version, partial(count, "checking")
            )
            # A real restore walks the rows too, but does not pause.
            seconds += (self._clock.seconds() - began) / (2 if self._pauses else 1)
            steps = self._with_memory(steps, found)

            report(JobProgress(f"verifying the keys of {backup.title}"))
            async with steps.scratch_etcd(old_passwords=True) as client:
                await steps.disarm(client)
                await outcome.note_original(client)
                compare = compare or partial(compare_keys, manifest=backup.manifest)
                not_compared = await compare(client)

            began = self._clock.seconds()
            data = await evolve(steps, inspect=outcome.note_restored).from_snapshot(
                _request(backup, outcome), snapshot, backup.etcd_version, found
            )
            seconds += self._clock.seconds() - began
            await threads.run(partial(outcome.check, database_in(steps.restored), data))
            if data.too_large is not None:
                raise JobFailed(data.too_large)
            return DrillResult(backup, revision, not_compared, seconds)
        finally:
            await threads.all_ended()  # a copy that goes on would leave files
            await self._run_in_pool(workspace.close)

    async def _restore_unchanged(
        self,
        steps: RestoreSteps,
        outcome: Outcome,
        version: str,
        progress: Callable[[int], None],
    ) -> ScanResult:
        """Restore the snapshot for a scratch etcd, and examine it meanwhile."""

        async def check() -> ScanResult:
            found = await steps.scanner.check_pages(steps.snapshot, progress)
            await self._require(room_to_boot(found.index_bytes))
            if (await self._run_in_pool(self._free_room)).memory_bytes is None:
                self._log.warn("Cannot check the memory for a drill: no /proc/meminfo")
            await steps.run_in_pool(partial(outcome.read_original, steps.snapshot))
            return found

        path = steps.snapshot
        if (parse_line(version) or (0, 0)) < (3, 5):
            found = await check()  # first, since that tool needs as much memory as etcd
            await self._with_memory(steps, found).restore_to_scratch(path, version)
        else:
            found, _ = await check_beside(
                check(), steps.restore_to_scratch(path, version)
            )
        return found

    def _with_memory(self, steps: RestoreSteps, found: ScanResult) -> RestoreSteps:
        tools = self._tools.with_memory(etcd_bytes(found.index_bytes))
        return evolve(steps, tools=tools)

    def _steps(
        self, directory: str, threads: ThreadCalls, report: ReportProgress
    ) -> RestoreSteps:
        return RestoreSteps(
            run_in_pool=threads.run,
            scanner=Scanner(self._clock, threads.run, self._pauses, self._is_agent),
            tools=self._tools,
            directory=directory,
            require_space=lambda size: self._free_room().require(room_to_write(size)),
            progress=report,
            quota_bytes=self._quota_bytes,
            member=SCRATCH_MEMBER if self._is_agent else None,
            log=Logger(observer=LogPublisher()),  # no alarm of the cluster is cleared
        )


def _request(backup: Backup, outcome: Outcome) -> RestoreRequest:
    return RestoreRequest(
        source=SnapshotSource(GIVEN_FILE) if backup.copied else backup.source,
        name=SCRATCH_MEMBER.name,
        peer_url=SCRATCH_MEMBER.peer_url,
        generation=0,
        above_revision=outcome.above_revision,
        above_index=outcome.above_index,
        old_serves=True,
    )
