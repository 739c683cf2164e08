"""Compares the keys that ``e2d keys diff`` or ``restore`` selects with their past."""

from __future__ import annotations

from contextlib import suppress
from datetime import datetime
from math import inf

from attrs import define, evolve, field

from e2d.advice import quoted
from e2d.archive.rows import Selection
from e2d.cli.backups.output import progress_bar
from e2d.cli.backups.session import Session
from e2d.cli.key_access import word
from e2d.cli.terminal import WrongUsage, print_note
from e2d.cluster.etcd_keys import KUBERNETES_SUFFIX
from e2d.cluster.maintenance.prefixes import escape_key
from e2d.interfaces import EtcdDenied, EtcdRefused
from e2d.model import Revision
from e2d.undo.comparison import Comparison, Kind
from e2d.undo.kubernetes.derived import deleted_with, derived, of_api_server
from e2d.undo.kubernetes.envelope import (
    Envelope,
    has_only_new_status,
    is_marked,
    read_envelope,
    was_marked_since,
)
from e2d.undo.kubernetes.keys import VOLUMES, Kubernetes
from e2d.undo.kubernetes.objects import Objects
from e2d.undo.kubernetes.routine import Deletes
from e2d.undo.kubernetes_roots import MARKER, roots_near
from e2d.undo.past import Past
from e2d.undo.span import SpanEnd


@define(eq=False)
class ComparedKeys:
    """
    Compares the selected keys with their state at a past revision or time.

    For Kubernetes, ``comparison`` is an instance of `Objects`. The "span" is the range
    of revisions from that past one to ``--until``.

    :param looks_around: whether to also read the Kubernetes objects that may refer to
        the selected ones, or be referred to by them.
    :param replaces: whether the restore may delete a namespace. All namespaces are then
        read, since a namespace can own objects in any other.
    :ivar existed: whether any of the keys existed at the past revision.
    :ivar routine: how many deletes ``--until`` does not undo because they are routine.
    :ivar derived: the other objects that differ, but are left to Kubernetes.
    :ivar overdue: the objects that Kubernetes deleted after the span, because of it.
    :ivar changed: the keys that were changed during the span, and still differ.
    :ivar later: the other keys that were deleted after the span.
    :ivar released: the PersistentVolumes that ``--until`` leaves out, since they had no
        PersistentVolumeClaim.
    :ivar excluded: the objects that differ, but that ``--exclude`` leaves out.
    :ivar spared: the objects that even ``--overwrite`` leaves alone.
    :ivar edited: set in the result of `at`, which serves to undo an earlier restore:
        the keys that differ from what that restore wrote, apart from ``spared``.
    """

    _session: Session
    selection: Selection
    _looks_around: bool = field(default=True, kw_only=True)
    _replaces: bool = field(default=False, kw_only=True)
    comparison: Comparison = field(init=False)
    past: Past = field(init=False)
    existed: bool = field(init=False)
    routine: int = field(default=0, init=False)
    derived: list[bytes] = field(factory=list, init=False)
    overdue: list[bytes] = field(factory=list, init=False)
    changed: list[bytes] = field(factory=list, init=False)
    later: list[bytes] = field(factory=list, init=False)
    released: list[bytes] = field(factory=list, init=False)
    excluded: list[bytes] = field(factory=list, init=False)
    spared: set[bytes] = field(factory=set, init=False)
    edited: set[bytes] = field(factory=set, init=False)
    _scope: Selection = field(init=False)

    async def read(
        self, wanted: int | datetime, generation: int | None, until: int | None
    ) -> None:
        """
        Compare the selected keys with their state at a past revision or time.

        :param until: if given, keep only the keys that were deleted up to this
            revision.
        """
        selection = self.selection
        if until and isinstance(selection, Kubernetes):
            self._looks_around = True  # for the owners
        await self._compare(wanted, generation)
        objects = self.comparison
        if isinstance(selection, Kubernetes) and isinstance(objects, Objects):
            await self._check_names(selection, objects)
        if until is not None:
            await self._narrow(until, generation)
        if isinstance(objects, Objects):
            keys = (old.key for kind in Kind for old in objects.differences(kind))
            selected = filter(evolve(selection, excluded=()).has, keys)
            self.excluded = [key for key in selected if not selection.has(key)]
        if self._scope is not selection or selection.excluded:
            objects.keep(selection.has)
        if self._looks_around and isinstance(objects, Objects):
            self._leave_derived(objects)

    def _leave_derived(self, objects: Objects) -> None:
        """Drop what Kubernetes derives, unless its key or its resource was named."""
        place = objects.cluster.place
        if place(self.selection.key):
            return
        keys = {old.key for kind in Kind for old in objects.differences(kind)}
        found = derived(objects, set(filter(place, keys)))
        self.derived = sorted(found)
        objects.keep(lambda key: key not in found)

    async def at(self, revision: int, *, overwrite: bool) -> ComparedKeys:
        """
        Prepare to undo the ``e2d keys restore`` that began at ``revision``: compare the
        keys which that restore wrote with their state before it.
        """
        assert self._session.cluster is not None
        if revision <= self.past.revision:
            raise WrongUsage(f"--back-to must be after revision {self.past.revision}")
        other = ComparedKeys(self._session, self.selection, replaces=True)
        await other._compare(revision, self._session.cluster.generation)
        first = self.comparison

        def was_written(key: bytes) -> bool:
            old = first.past_value(key)
            before_restore = other.comparison.past_value(key)
            if old is None or old == before_restore or _is_back(old, before_restore):
                return False
            return (
                overwrite
                or before_restore is None
                or was_marked_since(old, before_restore)
            )

        other.comparison.keep(was_written)
        changed = {old.key for old in first.differences(Kind.CHANGED)}
        if isinstance(first, Objects):
            other.spared = {key for key in changed if not first.is_same(key)}
        other.edited = {
            old.key
            for old in map(first.difference, changed - other.spared)
            if not has_only_new_status(old.was, old.now)
        }
        return other

    async def _compare(self, wanted: int | datetime, generation: int | None) -> None:
        if cluster := await self._surroundings(wanted):
            try:
                await self._read_objects(cluster, wanted, generation)
            except EtcdDenied as error:
                if isinstance(self.selection, Kubernetes):
                    raise
                print_note(f"cannot check the references between objects: {error}")
            else:
                return
        self._scope = self.selection
        self.comparison = keys = Comparison(progress_bar)
        self.past = await self._session.compare(self._scope, wanted, generation, keys)
        self.existed = keys.has_past()

    async def _read_objects(
        self, cluster: Kubernetes, wanted: int | datetime, generation: int | None
    ) -> None:
        selection = self.selection
        self._scope = scope = _covering(selection, cluster)
        self.comparison = objects = Objects(cluster, decodes=self._looks_around)
        self.past = await self._session.compare(scope, wanted, generation, objects)
        objects.complete()
        self.existed = any(map(selection.has, objects.then)) or (
            selection.has(scope.key) and objects.has_past()
        )

    async def _check_names(self, selection: Kubernetes, objects: Objects) -> None:
        """
        Refuse a selection that includes the keys of a second Kubernetes cluster, or
        names an unknown namespace.
        """
        for key in filter(selection.has, {*objects.then, *objects.now}):
            if key.endswith(KUBERNETES_SUFFIX, len(selection.key)):
                other = escape_key(key.removesuffix(MARKER))
                raise WrongUsage(
                    f"another cluster has its keys below {word(selection.key)}: add "
                    + quoted("--exclude", other)
                )
        for name in selection.namespaces:
            namespace = Kubernetes(selection.key, namespaces=(name,))
            if not any(map(namespace.has, objects.then)):
                await self._session.require_namespace(
                    namespace,
                    f"at {self.past.title}: check its name, and the time or revision",
                )

    async def _surroundings(self, wanted: int | datetime) -> Kubernetes | None:
        """
        Select the Kubernetes objects that can refer to the selected keys, or be
        referred to by them; None if there are none to check.
        """
        selection = self.selection
        if isinstance(selection, Kubernetes):
            names = () if self._replaces else selection.namespaces
            return evolve(
                selection, namespaces=names, excluded=(), is_wide=self._looks_around
            )
        if not self._looks_around:
            return None
        roots: set[bytes] = set()
        with suppress(EtcdRefused):  # compacted, or the user may not read all keys
            roots = await roots_near(self._session.client, selection, None)
            if not roots and isinstance(wanted, int):
                roots = await roots_near(
                    self._session.client, selection, Revision(wanted)
                )
        if len(roots) > 1:
            print_note(
                "cannot check the objects of several Kubernetes clusters at once"
            )
        if len(roots) != 1:
            return None
        cluster = Kubernetes(roots.pop(), is_wide=True)
        place = cluster.place(selection.key)
        if place is None:
            return cluster
        reaches_all = selection.is_prefix or self._replaces or place.resource in VOLUMES
        if reaches_all and not place.namespace:
            return cluster
        return evolve(cluster, namespaces=(place.namespace,))

    async def _narrow(self, until: int, generation: int | None) -> None:
        if until < self.past.revision:
            raise WrongUsage(f"--until is before revision {self.past.revision}")
        end = SpanEnd(self.past.revision)
        last = await self._session.compare(self._scope, until, generation, end)
        if last.generation != self.past.generation:
            raise WrongUsage(
                "the cluster was moved or restored between revisions"
                f" {self.past.revision} and {until}: give an --until from before that,"
                " or only --namespace or --prefix"
            )
        objects = self.comparison
        if isinstance(self.selection, Kubernetes) and isinstance(objects, Objects):
            objects.keep(self._deleted(objects, end).__contains__)
        else:
            self.comparison.keep(
                lambda key: end.lacks(key) and objects.past_value(key) is not None
            )
        changed = objects.differences(Kind.CHANGED)
        self.spared = {old.key for old in changed if _is_back(old.was, old.now)}

    def _deleted(self, objects: Objects, end: SpanEnd) -> set[bytes]:
        then = dict(objects.then)
        deletes = Deletes(objects.cluster)
        in_span, at_end = _split(objects, self.past.revision, end)
        deleted = deleted_with(objects, at_end, in_span)
        for key in deleted:
            if (envelope := then[key]) and objects.was_orphan(key):
                then[key] = envelope._replace(controller="", is_derived=False)
            deletes.add(key, then[key])
        self.overdue = sorted(deleted - in_span - objects.now.keys())
        for old in objects.as_written():
            key = old.key
            is_other = self.selection.has(key) and key not in deleted
            if is_other and not deletes.is_routine(key, then[key]):
                if old.now is None:
                    self.later.append(key)
                elif end.past_value(key) and not has_only_new_status(old.was, old.now):
                    self.changed.append(key)
        routine = {key for key in deleted if deletes.is_routine(key, then[key])}
        routine |= of_api_server(objects, deleted)
        self.routine = sum(map(self.selection.has, routine))
        released = filter(objects.was_released, deleted - routine)
        self.released = sorted(filter(self.selection.has, released))
        return deleted.difference(routine, self.released)


def _split(
    objects: Objects, begin: int, end: SpanEnd
) -> tuple[set[bytes], dict[bytes, Envelope | None]]:
    """The objects that a span deleted or marked, and those that may have followed."""
    in_span = set()
    at_end = {}
    for key, envelope in objects.then.items():
        value = end.past_value(key)
        was_marked = envelope and envelope.is_marked
        if value is None or (is_marked(value) and not was_marked):
            in_span.add(key)
        elif not was_marked and objects.modified.get(key, inf) > begin:
            at_end[key] = read_envelope(value) if value else envelope
    return in_span, at_end


def _covering(selection: Selection, cluster: Kubernetes) -> Selection:
    """
    The etcd keys to read in order to cover both the user's ``selection`` and the
    Kubernetes objects in ``cluster``. A selection by key or prefix may include keys
    that are not Kubernetes objects.
    """
    if isinstance(selection, Kubernetes) or cluster.namespaces:
        return cluster
    return Selection(min(selection.key, cluster.key, key=len), is_prefix=True)


def _is_back(was: bytes | None, now: bytes | None) -> bool:
    old = read_envelope(was)
    new = read_envelope(now)
    return bool(old and new and old.uid == new.uid and not new.is_marked)
