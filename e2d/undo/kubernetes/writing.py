"""Carries out a restore of Kubernetes objects: writes, waits, and looks again."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from contextlib import nullcontext, suppress
from datetime import UTC, datetime

from attrs import evolve

from twisted.internet.task import deferLater

from e2d.archive.errors import ArchiveError
from e2d.archive.rows import Selection
from e2d.cluster.maintenance.prefixes import escape_key
from e2d.interfaces import EtcdRefused, KeyValue, StoreError
from e2d.model import Revision
from e2d.support.services import for_each
from e2d.undo.history_reading import HistoryReader
from e2d.undo.kubernetes.envelope import (
    FAILED,
    Envelope,
    has_only_new_status,
    read_envelope,
)
from e2d.undo.kubernetes.keys import JOBS, PODS, WORKLOADS
from e2d.undo.kubernetes.order import Group, Order, Rank, uses_of
from e2d.undo.kubernetes.outcomes import Outcomes
from e2d.undo.kubernetes.transactions import Transactions
from e2d.undo.later_deletes import LaterDeletes
from e2d.undo.past import Past
from e2d.undo.putting_back import Fate, Writer
from e2d.undo.sources import Backups, ServingCluster
from e2d.undo.temporary_files import UndoError

SETTLE_SECONDS = 5
"""The time that controllers, API servers and kubelets get to react to a change."""

SPARE_SECONDS = 60
"""How long a pod is waited for beyond its grace period."""

FORGET_SECONDS = 90
"""
How long a kubelet may keep the dead containers of a deleted pod.

A pod with the same UID would get their exit status. They are collected every minute
(``ContainerGCPeriod`` in ``pkg/kubelet``).
"""

MAX_WAIT_SECONDS = 3600

_GROUPS_AT_ONCE = 16

_PASSES = 12
"""How often a deletion that is in progress is undone again."""


class ObjectWriter:
    """
    Writes the groups of an `Order`.

    :param later: is read again after each wait for pods.
    :param note: tells the operator what is waited for.
    """

    def __init__(
        self,
        cluster: ServingCluster,
        writer: Writer,
        order: Order,
        later: LaterDeletes,
        note: Callable[[str], None],
    ) -> None:
        self.order = order
        self._cluster = evolve(
            cluster, progress=lambda *_: nullcontext(lambda _done: None)
        )
        self._writer = writer
        self._later = later
        self._note = note
        self._objects = order.objects
        self._outcomes = Outcomes(order.objects, order.work)
        self._outcomes_read: int = cluster.revision
        self._transactions = Transactions(writer, order, self._outcomes, later)
        self._late = [group for group in order.groups if group.is_late]

    async def prepare(self, past: Past, backups: Backups | None) -> None:
        """Read the guarded objects, and the outcomes of Jobs, before the preview."""
        began = Revision(self._cluster.revision)
        work = set(self.order.work)
        async for key, seen in self._writer.read(sorted(self.order.guarded), began):
            item = seen or await self._writer.get(key)
            now = [item] if item else []
            value = item.value if item else None
            if key in work:  # the deletion may have made it fail
                value = self._objects.past_value(key) or value
            self._transactions.saved.add_past([(key, 0, 0, value)])
            self._transactions.saved.add_range((), now)
        # The preview must not say that these were changed, and are left.
        late = {key for group in self._late for key in group.keys} & self.order.guarded
        same = {
            old.key
            for old in map(self._objects.difference, self.order.guarded)
            if has_only_new_status(old.was, old.now)
        }
        self._objects.keep(lambda key: key not in late and key not in same)
        await self._read_outcomes(past.revision, backups)

    async def _read_outcomes(self, after: int, backups: Backups | None) -> None:
        if not self.order.work:
            return
        cluster = self._cluster
        revision = await self._writer.retried(cluster.client.revision)
        reader = HistoryReader(
            history=self._outcomes,
            cluster=evolve(cluster, revision=revision),
            backups=backups,
            wall_clock=lambda: datetime.fromtimestamp(cluster.clock.seconds(), UTC),
        )
        # Work that is not known to have finished is announced as unfinished.
        with suppress(ArchiveError, EtcdRefused, StoreError, UndoError):
            await reader.read(after + 1)
            self._outcomes_read = revision

    def finished(self) -> list[bytes]:
        """The Jobs and pods that have finished since the revision, as far as known."""
        planned = map(self._transactions.planned, self.order.work)
        return [old.key for old in planned if self._outcomes.finished(old.was or b"")]

    def missing(self) -> list[bytes]:
        """See `Transactions.missing`."""
        return self._transactions.missing()

    def risk(self) -> tuple[bytes, str] | None:
        """An object that cannot be restored safely while controllers run, and why."""
        for group in self.order.groups:
            if not self._transactions.fits(group):
                others = len(group.keys) - 1
                why = f"fits into no transaction with its {others:,} related objects"
                return group.keys[0], why
        return next(self.order.risks(), None)

    async def write(self, progress: Callable[[int], None]) -> None:
        """Write all but the late groups. Raises as `Writer.run` does."""
        early = [group for group in self.order.groups if not group.is_late]
        await self._end_workloads()
        if any(group.rank is Rank.DEFINITION for group in early):
            await self._write(list(filter(self._is_first, early)))
            await self._settle()  # an owner that is not served yet counts as deleted
        for batch in self._transactions.batches(early):
            await self._transactions.write(batch)
            progress(self._writer.done.writes)
        for _ in range(_PASSES if self.order.endangered else 0):
            await self._settle()
            before = self._transactions.writes
            await self._end_workloads()
            await self._write(list(self._exposed(early)))
            if self._transactions.writes == before:
                break

    def _is_first(self, group: Group) -> bool:
        """Whether a group is a CRD, or ends a deletion that could erase a volume."""
        is_ending = self.order.is_exposed(group.keys[0])
        return group.rank <= (Rank.VOLUME if is_ending else Rank.DEFINITION)

    def _exposed(self, groups: list[Group]) -> Iterator[Group]:
        """What a deletion in progress may have taken. A Job is put only once."""
        put = self._transactions.fates
        jobs = {key for key in put if self._objects.place(key).resource == JOBS}
        for group in groups:
            exposed = filter(self.order.is_exposed, group.keys)
            if keys := tuple(key for key in exposed if key not in jobs):
                yield evolve(group, keys=keys)

    async def finish(self) -> None:
        """Write the late groups, and check that Kubernetes keeps what was restored."""
        if pods := await self._write_late():
            self._note(
                f"waiting {FORGET_SECONDS} s until the kubelet has forgotten"
                f" {escape_key(pods[0].keys[0])}"
            )
            await deferLater(self._cluster.clock, FORGET_SECONDS)
            await self._writer.retried(self._later.follow)
            await self._write(pods)
        transactions = self._transactions
        if transactions.divided:
            self._note(
                "etcd's limits have separated owners from their dependants: check that"
                " Kubernetes has created none of them twice"
            )
        fates = dict.fromkeys(self.order.guarded, Fate.PUT_BACK) | transactions.fates
        put = [key for key in fates if fates[key] in {Fate.PUT_BACK, Fate.OVERWRITTEN}]
        if not put:
            return
        await self._settle()
        async for key, item in self._writer.read(sorted(put)):
            revision = transactions.revisions.get(key, self._cluster.revision)
            if self._is_lost(key, item, revision):
                transactions.record(Fate.LOST, [key])

    def _is_lost(self, key: bytes, item: KeyValue | None, revision: int) -> bool:
        value = self._transactions.planned(key).was
        if value is None or self._objects.cluster.is_transient(key):
            return False
        old = read_envelope(self._outcomes.revived(value))
        new = read_envelope(item.value if item else None)
        if old is None:
            return item is None or item.create_revision > revision
        if new is None or new.is_marked:
            is_pruned = old.expires or (old.kind == "Job" and bool(old.controller))
            return not (old.is_marked or is_pruned)
        has_failed = new.outcome == FAILED and not old.is_finished
        return new.uid != old.uid or (has_failed and key in self.order.work)

    async def _write(self, groups: Sequence[Group]) -> None:
        for batch in self._transactions.batches(groups):
            await self._transactions.write(batch)

    async def _settle(self) -> None:
        await deferLater(self._cluster.clock, SETTLE_SECONDS)

    async def _end_workloads(self) -> None:
        """
        Delete the late workloads that are replaced, or that are losing their pods.

        Kubernetes then ends their pods gracefully. See Note [Late groups].
        """
        objects = self._objects
        pods = defaultdict[str, list[Envelope]](list)
        for pod in (await self._pods(self._late)).values():
            pods[pod.controller].append(pod)
        resources = {b"controllerrevisions", *WORKLOADS} - {PODS}

        async def end(group: Group) -> None:
            now = {key: found for key in group.keys if (found := objects.now.get(key))}
            own = [pod for envelope in now.values() for pod in pods[envelope.uid]]
            is_running = own and not any(pod.is_marked for pod in own)
            if is_running and objects.recreated.isdisjoint(now):
                return
            keys = (key for key in now if objects.place(key).resource in resources)
            await self._transactions.delete(evolve(group, keys=tuple(keys)))

        await for_each(self._late, end, _GROUPS_AT_ONCE)

    async def _write_late(self) -> list[Group]:
        """Write groups as their pods stop; return those of pods that run once."""
        last: list[Group] = []
        clock = self._cluster.clock
        began = clock.seconds()
        fates = self._transactions.fates
        # For a group that could not be late, the stopped controllers have to wait.
        waiting = [
            group
            for group in self.order.groups
            if (group.is_late or group.uses)
            and Fate.RACED not in map(fates.get, group.keys)
        ]
        limit = 0
        while waiting:
            pods = await self._pods(waiting)
            stopping = {
                use: key
                for key, pod in pods.items()
                if pod.node
                and (pod.is_marked or {pod.uid, pod.controller} & self.order.abandoned)
                for use in uses_of(self._objects, key, pod)
            }
            blocked = set(stopping)
            free = (group for group in waiting if not group.uses & blocked)
            ready = [group for group in free if group.is_late]
            waiting = [group for group in waiting if group.uses & blocked]
            keys = {stopping[use] for group in waiting for use in group.uses & blocked}
            if keys and not limit:
                grace = max(pods[key].grace_seconds for key in keys)
                limit = min(grace + SPARE_SECONDS, MAX_WAIT_SECONDS)
                more = f" and {len(keys) - 1:,} more" if len(keys) > 1 else ""
                self._note(
                    f"waiting up to {limit} s until these pods have stopped:"
                    f" {escape_key(min(keys))}{more}"
                )
                if not all(pods[key].is_marked for key in keys):
                    self._note("kube-controller-manager must run to delete them")
            await self._settle()  # a controller has to see that its workload is gone
            if limit:
                await self._writer.retried(self._later.follow)
            if ready:
                await self._read_outcomes(self._outcomes_read, None)
                again = set(self.order.work).difference(self.finished())
                once = {
                    group
                    for group in ready
                    if group.keys[0] in again and self.order.runs_once(group.keys[0])
                }
                await self._write([group for group in ready if group not in once])
                last += (group for group in ready if group in once)
            if clock.seconds() - began > limit:
                break
        for group in waiting:
            self._transactions.record(Fate.RUNNING, group.keys)
        return last

    async def _pods(self, groups: Sequence[Group]) -> dict[bytes, Envelope]:
        """The pods that are now in the namespaces of some groups."""
        pods = {}

        def take(_then: Sequence[KeyValue], now: Sequence[KeyValue]) -> None:
            for item in now:
                if pod := read_envelope(item.value):
                    pods[item.key] = pod

        async def read() -> None:
            await self._cluster.client.revision()  # the pages are not linearizable
            for name in names:
                prefix = self._objects.cluster.key + b"%b/%b/" % (PODS, name)
                await self._cluster.read(Selection(prefix, is_prefix=True), None, take)

        place = self._objects.place
        if names := {place(key).namespace for group in groups for key in group.keys}:
            await self._writer.retried(read)
        return pods
