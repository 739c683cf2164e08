"""
Groups Kubernetes deletions into incidents, and finds the revisions that undo them.

Note [Incidents]
----------------
A *cascade* is a deletion that somebody asked for, with those that Kubernetes derives
from it, however late: of the object's dependents, of all that is in a namespace or of
a CRD, of a service's Endpoints, and of a node's pods.
A routine deletion (see `e2d.undo.kubernetes.routine`) is in no cascade.
Cascades of similar objects that are created and deleted in turn are a *series*.
The other cascades are one *incident* if they are near in time, or overlap.
Those that would spoil the command of their neighbours form an incident of their own.
"""

from __future__ import annotations

import re
from bisect import bisect_left, bisect_right
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Sequence
from itertools import groupby, pairwise
from statistics import median_low
from typing import NamedTuple

from attrs import frozen

from e2d.undo.key_history import Moment
from e2d.undo.kubernetes.cascades import Cascade, find_cascades, left_to_kubernetes
from e2d.undo.kubernetes.deletions import (
    GRACE_SECONDS,
    HELM_TIMEOUT,
    INCIDENT_GAP_SECONDS,
    Deletion,
    Name,
)
from e2d.undo.kubernetes.keys import API_SERVICES, DEFINITIONS

LONG_RUN_SECONDS = 2 * GRACE_SECONDS
"""
Seconds after which a series of similar Kubernetes deletions counts as long-running.

Such a series may be unrelated to other deletions that happen at the same time.
"""

_MIN_SERIES_ROUNDS = 5
"""
The least number of rounds of creating and deleting similar Kubernetes objects that
count as regular churn.
"""

_UNUSUAL_AGE_FACTOR = 3
"""
The factor by which a deleted Kubernetes object must have outlived similar ones, for its
deletion not to count as regular churn.
"""

_MAX_EXCLUDED = 20
"""The limit on ``--exclude`` prefixes in a command: an operator must check each."""

_GENERATED_PART = re.compile(
    rb"[0-9a-f]{8}|[0-9]|(?<=[-.])(?:[a-z]*[0-9]|[bcdfghjklmnpqrstvwxz]{5}\b)"
)
"""
Matches the start of the generated part of a Kubernetes object's name.

That is a hash, a number, or the five consonants that ``generateName`` adds.
"""

_LAST_WORD = re.compile(rb"(?<=[-.])[a-z]*$")

type Series = dict[bytes, list[Deletion]]
"""The deletions of objects that regularly come and go, by the prefix of their keys."""


class _Step(NamedTuple):
    """The write that began or ended the deletion of a Kubernetes object."""

    at: Moment
    deletion: Deletion


@frozen(kw_only=True)
class Incident:
    """
    Deletions of Kubernetes objects that belong together, to be undone as a group.

    :param declared: the deletions whose objects an undo does not leave to Kubernetes.
    :param causes: the deletions that do not follow from another, the main one first.
    :param first: the group's first write. The revision before is the last good one.
    :param last: the write by which all its objects were deleted, or marked for
        deletion.
    :param excluded: key prefixes to leave out of the restore, so that unrelated
        deletions are not undone.
    :param strays: unrelated deletions that those prefixes do not cover.
    :param unsure: deletions after an encrypted put, which may have either edited the
        object or marked it for deletion.
    :param rotated: deletions at about the same time that are not in the group, as their
        objects were replaced at once.
    """

    deletions: Sequence[Deletion]
    declared: Sequence[Deletion]
    causes: Sequence[Deletion]
    first: Moment
    last: Moment
    excluded: Sequence[bytes]
    strays: Sequence[Deletion]
    unsure: Sequence[Deletion]
    rotated: Sequence[Deletion]

    def touches(self, first: Moment, last: Moment) -> bool:
        """
        Whether the incident overlaps a period, or is within ``INCIDENT_GAP_SECONDS`` of
        it.
        """
        return last.is_near(self.first, INCIDENT_GAP_SECONDS) and self.last.is_near(
            first, INCIDENT_GAP_SECONDS
        )

    def may_reach(self, first: Moment, last: Moment) -> bool:
        """Whether a part of it may lie in a period whose history is not known."""
        is_open = any(deletion.is_terminating for deletion in self.declared)
        is_later = last.revision > self.first.revision
        return (is_open and is_later) or self.touches(first, last)

    @property
    def terminating(self) -> list[Deletion]:
        """The deletions that keep this incident from being over."""
        return [deletion for deletion in self.deletions if deletion.is_terminating]

    @property
    def restored(self) -> list[Deletion]:
        """
        The deletions that undoing this incident reverses: those of Kubernetes objects
        that existed before it began.
        """
        first = self.first.revision
        return [
            deletion for deletion in self.declared if deletion.created.revision < first
        ]

    @property
    def inexact(self) -> dict[Deletion, Moment]:
        """
        Find the objects to which an undo would not give back their last working state.

        An undo returns to just before the incident's first write. These objects were
        created or edited after that point, or had already been stopped by then.

        :return: for each object's deletion, the write that ended its last working
            state.
        """
        first = self.first.revision
        restored = {deletion.name for deletion in self.restored}
        inexact = {}
        for deletion in self.declared:
            if deletion.is_generated or deletion.is_back:
                continue
            put = deletion.prepared or deletion.began
            is_newer = deletion.name not in restored or deletion.edited >= first
            is_kept = (
                deletion.name.is_release and not deletion.ended
            )  # by --keep-history
            if is_newer or is_kept:
                inexact[deletion] = (
                    put if put.revision > deletion.edited else deletion.began
                )
            elif put.revision < first and not deletion.is_encrypted:
                is_stopped = deletion.state and deletion.state.is_stopped
                if is_stopped or put.is_near(self.first, GRACE_SECONDS):
                    inexact[deletion] = put
        return inexact

    @property
    def replaced(self) -> list[Deletion]:
        """The deletions whose key holds a new object, and so need ``--overwrite``."""
        return [
            deletion
            for deletion in self.restored
            if deletion.is_replaced and not deletion.is_back
        ]

    @property
    def is_cut(self) -> bool:
        """
        Whether the incident is known to have begun before the oldest revision that was
        read. If so, no revision that was read can undo it.
        """
        return _is_cut(self.deletions) or all(
            deletion.is_cut for deletion in self.declared
        )

    @property
    def is_undone(self) -> bool:
        """
        Whether the incident's objects were restored. Those created after the deletions
        began, and those that a restored namespace gets at once, may have been replaced
        instead.
        """
        owners = {deletion.state.uid for deletion in self.deletions if deletion.state}
        spaces = {gone.name.name for gone in self.deletions if gone.name.is_namespace}
        names = {gone.name for gone in self.restored if gone.owner in owners}
        names |= {gone.name for gone in self.declared if not gone.is_generated}
        is_whole = all(
            gone.name.is_default and gone.name.namespace in spaces
            for gone in self.replaced
        ) and all(
            gone.is_back or gone.is_replaced
            for gone in self.declared
            if gone.name in names
        )
        return is_whole and any(deletion.is_back for deletion in self.deletions)


def group(
    deletions: Sequence[Deletion],
) -> tuple[list[Incident], Series, set[Deletion]]:
    """
    Group deletions of Kubernetes objects, to tell possible accidents from normal
    activity.

    See Note [Incidents].

    :return: the incidents, oldest first; the series of similar objects that are created
        and deleted in turn; and the routine deletions by controllers.
    """
    cascades = find_cascades(sorted(_without_derived(deletions), key=_began))
    _backdate_releases(cascades)
    requested = [cascade for cascade in cascades if not cascade.cause.is_pruned]
    routine = set(deletions)
    for cascade in requested:
        routine.difference_update(cascade.deletions)

    series, runs = _split_series(requested)
    groups = []
    mixed = []
    for run in runs:
        if _is_long_run(run):
            groups.append(run)
        else:
            mixed += run
    groups += [[cascade] for cascade in mixed if _is_cut(cascade.deletions)]

    steps = [step for cascade in cascades for step in _steps(_declared(cascade))]
    steps.sort(key=_revision)
    incidents = [_incident(members, steps, near=[]) for members in groups]
    uncut = [cascade for cascade in mixed if not _is_cut(cascade.deletions)]
    for near in _neighbours(uncut):
        parts = _split_rotations(near)
        incidents += [_incident(members, steps, near) for members in parts]
    incidents.sort(key=lambda incident: incident.first)
    return incidents, series, routine


def stem(name: Name) -> bytes:
    """
    The key prefix that similarly named Kubernetes objects share: the key without the
    name's generated part, or else without its last word.
    """
    match = _GENERATED_PART.search(name.name) or _LAST_WORD.search(name.name)
    if match is None:
        return name.key
    suffix = name.name[match.start() :]
    return name.key.removesuffix(suffix)


def _split_series(cascades: Iterable[Cascade]) -> tuple[Series, list[list[Cascade]]]:
    """
    Separate the regular churn of similarly named Kubernetes objects from other
    deletions.

    :return: the regular deletions by key prefix; and the other cascades, grouped by
        similar name and time.
    """
    by_name = defaultdict(list)
    for cascade in sorted(cascades, key=lambda cascade: _began(cascade.cause)):
        name = cascade.cause.name
        is_generated = bool(_GENERATED_PART.search(name.name))
        by_name[stem(name), is_generated].append(cascade)
    series: Series = {}
    runs = []
    for (prefix, _), similar in by_name.items():
        steady = _steady([cascade.cause for cascade in similar])
        if steady:
            series.setdefault(prefix, []).extend(steady)
            series[prefix].sort(key=_began)
        others = [cascade for cascade in similar if cascade.cause not in steady]
        runs += _neighbours(others)
    return series, runs


def _is_long_run(run: Sequence[Cascade]) -> bool:
    """
    Whether a series of similar Kubernetes deletions is numerous and long-lasting enough
    to look like a routine cleanup job. Deletions of Helm releases never are.
    """
    first = run[0].cause
    last = run[-1].cause
    if len(run) < _MIN_SERIES_ROUNDS or first.name.is_release:
        return False
    return not first.began.is_near(last.began, LONG_RUN_SECONDS)


def _without_derived(deletions: Sequence[Deletion]) -> Iterator[Deletion]:
    """Leave out the APIServices in a deleted CRD's API group, as an undo does."""
    names = (deletion.name for deletion in deletions)
    groups = {_api_group(name) for name in names if name.resource == DEFINITIONS}
    for deletion in deletions:
        is_service = deletion.name.resource == API_SERVICES
        if not (is_service and _api_group(deletion.name) in groups):
            yield deletion


def _api_group(name: Name) -> bytes:
    """The API group in the name of a CRD or an APIService."""
    _plural_or_version, _, api_group = name.name.partition(b".")
    return api_group


def _backdate_releases(cascades: Iterable[Cascade]) -> None:
    """
    For each deleted Helm release whose data is encrypted, date the deletion from the
    earlier write with which Helm began to uninstall it.

    :param cascades: changed in place.
    """
    for cascade in cascades:
        cause = cascade.cause
        put = cause.prepared
        if put and cause.name.is_release and put.is_near(cause.began, HELM_TIMEOUT):
            cause.began = put


def _is_cut(deletions: Sequence[Deletion]) -> bool:
    """Whether a deleted namespace was already terminating when the history begins."""
    return any(deletion.is_cut and deletion.name.is_namespace for deletion in deletions)


def _split_rotations(cascades: Sequence[Cascade]) -> Iterator[list[Cascade]]:
    """
    Group Kubernetes deletions, setting apart the namespaces in which every deleted
    object was immediately replaced, or can be generated again.
    """
    harmed = {b""}  # cluster-wide objects are never set apart
    for cascade in cascades:
        for deletion in cascade.deletions:
            is_harmless = deletion.is_rotated or deletion.is_generated
            if deletion.name.is_namespace or not is_harmless:
                harmed.add(deletion.name.namespace)
    parts = defaultdict(list)
    for cascade in cascades:
        kind = "harmed" if cascade.cause.name.namespace in harmed else "rotated"
        parts[kind].append(cascade)
    for part in parts.values():
        yield from _neighbours(part)


def _declared(cascade: Cascade) -> list[Deletion]:
    left = left_to_kubernetes(cascade.deletions) - {cascade.cause}
    return [deletion for deletion in cascade.deletions if deletion not in left]


def _prominence(cause: Deletion) -> tuple[bool, bool, int]:
    return not cause.name.is_namespace, cause.name.is_default, _began(cause)


def _began(deletion: Deletion) -> int:
    return deletion.began.revision


def _first_revision(cascade: Cascade) -> int:
    return min(map(_began, cascade.deletions))


def _revision(step: _Step) -> int:
    return step.at.revision


def _steps(deletions: Iterable[Deletion]) -> Iterator[_Step]:
    for deletion in deletions:
        yield _Step(deletion.began, deletion)
        if deletion.ended is not None and deletion.ended != deletion.began:
            yield _Step(deletion.ended, deletion)


def _steady(similar: Sequence[Deletion]) -> set[Deletion]:
    """
    Pick out the deletions of Kubernetes objects that are regular churn, such as that of
    a CI job.

    Such deletions alternate with creations, and the deleted objects were not unusually
    old.
    """
    similar = [deletion for deletion in similar if not deletion.is_back]
    rounds = _rounds(similar)
    quick_rounds = 1
    for batch, following in pairwise(rounds):
        if batch[-1].began.is_near(following[0].began, GRACE_SECONDS):
            quick_rounds += 1
    if quick_rounds < max(_MIN_SERIES_ROUNDS, len(rounds) // 2):
        return set()

    ages = {
        deletion: _began(deletion) - deletion.created.revision for deletion in similar
    }
    too_old = _UNUSUAL_AGE_FACTOR * median_low(ages[batch[0]] for batch in rounds)
    short_lived = {
        deletion
        for deletion in similar
        if ages[deletion] < too_old
        or deletion.created.is_near(deletion.began, GRACE_SECONDS)
    }
    # If a key used to be created again and now stays deleted, that is no churn.
    counts = Counter(deletion.name for deletion in similar)
    latest = {
        deletion.name: deletion for deletion in similar if counts[deletion.name] > 1
    }
    final = {deletion for deletion in latest.values() if not deletion.is_replaced}
    return short_lived - final


def _rounds(deletions: Sequence[Deletion]) -> list[list[Deletion]]:
    """
    Split ordered deletions of Kubernetes objects into rounds of creating and deleting.

    A new round begins wherever one of the objects was created between two deletions.
    """
    creations = sorted(deletion.created.revision for deletion in deletions)

    def creations_before(deletion: Deletion) -> int:
        return bisect_right(creations, _began(deletion))

    return [list(batch) for _, batch in groupby(deletions, creations_before)]


def _neighbours(cascades: Sequence[Cascade]) -> list[list[Cascade]]:
    """Group cascading deletions that overlap or are close in time."""
    reach = _reach(cascades)
    groups: list[list[Cascade]] = []
    end = 0
    for cascade in sorted(cascades, key=_first_revision):
        if _first_revision(cascade) > end:
            groups.append([])
        groups[-1].append(cascade)
        end = max(end, reach[cascade.cause])
    return groups


def _reach(cascades: Iterable[Cascade]) -> dict[Deletion, int]:
    """
    The revision up to which each cascading Kubernetes deletion extends, keyed by the
    deletion that caused it.

    Objects deleted long after the cause do not count, since finalizers can hang for
    long. If two cascades have writes close in time, both get the later of their two
    revisions.
    """
    steps = []  # each with the cause of its cascade
    reach = {}
    for cascade in cascades:
        cause = cascade.cause
        # Nobody waits for the pods of a node, which are collected a minute later.
        is_node = cause.name.resource == b"minions"
        seconds = INCIDENT_GAP_SECONDS if is_node else LONG_RUN_SECONDS
        prompt = [
            deletion
            for deletion in cascade.deletions
            if cause.began.is_near(deletion.began, seconds)
        ]
        reach[cause] = max(deletion.certain.revision for deletion in prompt)
        steps += [
            _Step(step.at, cause)
            for step in _steps(prompt)
            if step.deletion.began.is_near(step.at, GRACE_SECONDS)
        ]
    steps.sort(key=_revision)
    for earlier, later in pairwise(steps):
        if earlier.at.is_near(later.at, INCIDENT_GAP_SECONDS):
            furthest = max(reach[earlier.deletion], reach[later.deletion])
            reach[earlier.deletion] = furthest
            reach[later.deletion] = furthest
    return reach


def _incident(
    cascades: list[Cascade], steps: list[_Step], near: list[Cascade]
) -> Incident:
    """
    Combine related cascades into one incident.

    :param steps: the writes that began or ended a deletion, for all cascades in the
        history, sorted by revision.
    :param near: the cascades of about the same time, including any that are not part of
        this incident.
    """
    own = dict.fromkeys(
        deletion for cascade in cascades for deletion in cascade.deletions
    )
    deletions = sorted(own, key=lambda deletion: (_began(deletion), deletion.name))
    declared = {deletion for cascade in cascades for deletion in _declared(cascade)}
    causes = sorted((cascade.cause for cascade in cascades), key=_prominence)
    first = _beginning(deletions, causes)
    last = max(deletion.certain for deletion in deletions)

    # A restore of these revisions would also undo the other deletions among them.
    start = bisect_left(steps, first.revision, key=_revision)
    end = bisect_right(steps, last.revision, key=_revision)
    concurrent = dict.fromkeys(step.deletion for step in steps[start:end])
    others = [
        deletion
        for deletion in concurrent
        if deletion not in own and deletion.created.revision < first.revision
    ]
    excluded = _excluded_prefixes(own, others)

    only_secrets = all(deletion.name.resource == b"secrets" for deletion in own)
    apart = (cascade.cause for cascade in near if cascade.cause not in own)
    return Incident(
        deletions=deletions,
        declared=[deletion for deletion in deletions if deletion in declared],
        causes=causes,
        first=first,
        last=last,
        excluded=excluded,
        strays=[
            deletion
            for deletion in others
            if not deletion.name.key.startswith(excluded)
        ],
        unsure=[
            deletion
            for deletion in causes
            if _is_unsure(deletion, only_secrets=only_secrets)
        ],
        rotated=[
            deletion
            for deletion in apart
            if deletion.is_rotated and not deletion.is_back
        ],
    )


def _excluded_prefixes(
    own: Iterable[Deletion], others: Iterable[Deletion]
) -> tuple[bytes, ...]:
    """
    Choose a few ``--exclude`` prefixes to keep unrelated deletions (``others``) out of
    a restore. They match none of the deletions to undo (``own``).
    """
    own_keys = sorted(deletion.name.key for deletion in own)

    def matches_own(prefix: bytes) -> bool:
        index = bisect_left(own_keys, prefix)
        return index < len(own_keys) and own_keys[index].startswith(prefix)

    prefixes = set()
    for deletion in others:
        for prefix in (stem(deletion.name), deletion.name.key):
            if not matches_own(prefix):
                prefixes.add(prefix)
                break
    return tuple(sorted(prefixes)[:_MAX_EXCLUDED])


def _is_unsure(deletion: Deletion, *, only_secrets: bool) -> bool:
    """
    Whether e2d can only guess if the put before a Kubernetes object's deletion marked
    the object for deletion or edited it, because the value is encrypted.

    :param only_secrets: whether only Secrets were deleted along with it. If so, a put
        to a Helm release is not taken as proof of an uninstall.
    """
    if not (deletion.prepared and deletion.is_encrypted):
        return False
    is_uninstall = deletion.name.is_release and not (
        only_secrets or deletion.is_ambiguous
    )
    return not (
        is_uninstall and deletion.prepared.is_near(deletion.certain, GRACE_SECONDS)
    )


def _beginning(deletions: Sequence[Deletion], causes: Sequence[Deletion]) -> Moment:
    """
    The first write of an incident, before which an undo has to go back.

    It is the first deletion, or an earlier put that may have prepared one of
    ``causes``. Such a put counts only if going back so far loses no creation or edit.
    """
    start = deletions[0].began
    writes = []
    for deletion in deletions:
        if not deletion.is_generated:
            writes += [deletion.created.revision, deletion.edited]
    earlier = (revision for revision in writes if revision <= start.revision)
    last_to_keep = max(earlier, default=0)
    candidates = [start]
    for cause in causes:
        put = cause.prepared
        if put and put.revision > last_to_keep and put.is_near(start, GRACE_SECONDS):
            candidates.append(put)
    return min(candidates)
