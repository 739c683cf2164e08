"""Finds out from the history whether Jobs and pods finished after a revision."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable
from math import inf

from e2d.archive.rows import split_row
from e2d.model.changes import Change
from e2d.undo.key_history import KeyHistory
from e2d.undo.kubernetes.envelope import SUCCEEDED, Envelope, read_envelope
from e2d.undo.kubernetes.keys import JOBS, PODS
from e2d.undo.kubernetes.objects import Objects
from e2d.undo.kubernetes.status import (
    as_pending,
    as_succeeded,
    completions,
    with_status_of,
)


class Outcomes(KeyHistory):
    """
    A history that keeps only how some Jobs and pods ended.

    :param work: their keys.
    :ivar _ends: by UID, the first finished version's revision, outcome and value.
    :ivar _marked: by UID, when it or a pod of it was first marked or disrupted.
    :ivar _successes: by a Job's UID, its pods that succeeded.
    """

    def __init__(self, objects: Objects, work: Iterable[bytes]) -> None:
        super().__init__(objects.cluster, values=False)
        self._uids = {found.uid for key in work if (found := objects.either(key))}
        self._prefixes = tuple(
            objects.cluster.key + resource + b"/" for resource in (JOBS, PODS)
        )
        self._ends: dict[str, tuple[int, str, bytes]] = {}
        self._marked = defaultdict[str, float](lambda: inf)
        self._successes = defaultdict[str, set[str]](set)
        for envelope in filter(None, (*objects.then.values(), *objects.now.values())):
            self._note_success(envelope)

    def add(self, changes: Iterable[Change]) -> None:
        """Record changes, in any order."""
        for revision, _is_delete, row in changes:
            key, value, _lease = split_row(row)
            envelope = read_envelope(value) if key.startswith(self._prefixes) else None
            if envelope is None:
                continue
            self._note_success(envelope)
            if envelope.is_marked or envelope.is_disrupted:
                for uid in self._uids & {envelope.uid, envelope.controller}:
                    self._marked[uid] = min(self._marked[uid], revision)
            if envelope.is_finished and envelope.uid in self._uids:
                end = (revision, envelope.outcome, value)
                self._ends[envelope.uid] = min(end, self._ends.get(envelope.uid, end))

    def _note_success(self, envelope: Envelope) -> None:
        if envelope.outcome == SUCCEEDED and envelope.controller in self._uids:
            self._successes[envelope.controller].add(envelope.uid)

    def finished(self, value: bytes) -> bytes | None:
        """
        A Job or pod with the status in which it ended; None if it did not finish.

        A Job that failed by the deletion of its pods has not finished, nor has a pod
        that stopped because it was deleted.
        """
        envelope = read_envelope(value)
        if envelope is None or envelope.uid not in self._uids:
            return None
        is_job = envelope.kind == "Job"
        if envelope.uid in self._ends:
            revision, outcome, last = self._ends[envelope.uid]
            is_complete = is_job and outcome == SUCCEEDED
            if is_complete or revision < self._marked[envelope.uid]:
                return with_status_of(value, last)
        if is_job and len(self._successes[envelope.uid]) >= completions(value):
            return as_succeeded(value)
        return None

    def revived(self, value: bytes) -> bytes:
        """The value with which a deleted Job or pod comes back."""
        envelope = read_envelope(value)
        starts = envelope is not None and envelope.may_run
        return self.finished(value) or (as_pending(value) if starts else value)
