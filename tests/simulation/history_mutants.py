"""Faults that the choice of backups has had, put back into today's code."""

from __future__ import annotations

from collections.abc import Sequence

from attrs import asdict, frozen

from simulation.backups.product import Parts
from tests.simulation.changed import Edit, load_changed, modules_in

__all__ = ["MUTANTS", "NO_NEXT_BASE", "HistoryMutant"]

_HISTORY, _HISTORIES = "archive.history", "archive.cluster_choice"
_RETENTION = "archive.retention"
_RECORDING, _UPKEEP = (
    "snapshots.writing.changes.recording",
    "snapshots.writing.changes.upkeep",
)
_LAST_WRITES = "snapshots.writing.changes.last_writes"
_LEASES = "snapshots.writing.changes.leases"
_UNLOGGED = "snapshots.writing.unlogged"

_COPIED = (
    "archive.clock_steps",
    _HISTORY,
    _HISTORIES,
    "archive.remains",
    _RETENTION,
    *modules_in("snapshots", "reading.encryption_keys", "writing.changes.spool"),
    *modules_in("undo", "temporary_files"),
)


@frozen
class HistoryMutant:
    """
    :param kind: of the violation that it causes.
    :param moves: the kinds that it needs, besides writes and waits.
    :param seed: one that shows it, where the search begins.
    """

    name: str
    kind: str
    moves: Sequence[str]
    seed: int
    edits: Sequence[Edit]

    def load(self) -> Parts:
        """The changed parts."""
        parts = asdict(Parts(), recurse=False)
        homes = {k: each.__module__.removeprefix("e2d.") for k, each in parts.items()}
        modules = load_changed(self.name, _COPIED, self.edits, homes.values())
        return Parts(
            **{k: getattr(modules[homes[k]], e.__name__) for k, e in parts.items()}
        )


def _mutant(name: str, caught: tuple[str, str, int], *edits: Edit) -> HistoryMutant:
    kind, moves, seed = caught
    return HistoryMutant(name, kind, moves.split(", "), seed, edits)


NO_NEXT_BASE = _mutant(
    "the snapshot at which the log could be cut is pruned",
    ("old log kept", "days", 0),
    ("snapshots.writing.pruning", "{*needed.bases, needed.next_base}", "needed.bases"),
)
"""It takes weeks to show, so `simulation.backups.days` has to catch it."""

MUTANTS = (
    _mutant(
        "a pruned snapshot counts as vanished",
        ("false loss", "save, days", 2),
        (
            "snapshots.writing.vanished.comparison",
            "if old.name.version not in bases}",
            "if False}",
        ),
    ),
    # -- the wrong moment
    _mutant(
        "a snapshot's revision counts from its beginning",
        ("too late", "held saves", 2),
        (
            _HISTORY,
            "name.taken_at, manifest.ended_at,",
            "name.taken_at, name.taken_at,",
        ),
        (
            _HISTORY,
            "revision, ended)",
            "revision, (n for n in reversed(self.snapshots) if n.taken_at <= moment))",
        ),
    ),
    _mutant(
        "a time gets the last snapshot of its revision",
        ("later users", "users", 0),
        (_HISTORY, "revision, ended)", "revision, reversed(self.snapshots))"),
    ),
    _mutant(
        "a point may lack authentication",
        ("authentication off", "auth", 2),
        (_HISTORY, "if own and _lacks_auth(own, was_on):", "if False:"),
    ),
    _mutant(
        "a change of users is not noticed",
        ("users unsaved", "users", 3),
        (_UNLOGGED, "auth.revision > 1 and auth != self._saved_auth", "False"),
    ),
    _mutant(
        "the log remembers the TTL of a lease that has ended",
        ("wrong lease", "lease", 0),
        (_LEASES, "self._holders.get(key, lease) != lease", "False"),
    ),
    _mutant(
        "the search for a time stops at the first later one",
        ("right time hidden", "leap", 2),
        (
            _HISTORY,
            "marks += self._marks_in(names)",
            "for logged in names:\n"
            "                marks += self._contents.marks[logged]\n"
            "                if marks[-1].ended_at > moment: break",
        ),
    ),
    _mutant(
        "a time that is far behind is believed",
        ("right time hidden", "leap", 0),
        ("archive.clock_steps", "behind.add(mark)", "pass"),
    ),
    _mutant(
        "a step of the clock is stored only with a client's write",
        ("right time hidden", "leap", 2),
        ("snapshots.writing.changes.clock_watch", "await self._write(mark)", "pass"),
    ),
    _mutant(
        "users that etcd does not tell count as unchanged",
        ("users unsaved", "silent, users", 3),
        (_UNLOGGED, "users_unknown = state.auth is None", "users_unknown = False"),
    ),
    _mutant(
        "authentication is noticed only by the revision of the users",
        ("authentication off", "silent, auth", 3),
        (_UNLOGGED, "await self._look_for_auth(state.folder, self._last)", "pass"),
    ),
    _mutant(
        "a stop ends with the log that was written before etcd stopped",
        ("stop loses writes", "stop", 0),
        (
            _LAST_WRITES,
            "while start.revision < mark.revision:",
            "progress.stored = mark.revision\n        while False:",
        ),
    ),
    _mutant(
        "a stop gives a slow store four seconds",
        ("stop gives up", "stop", 2),
        (_LAST_WRITES, "seconds, work)", "4, work)"),
    ),
    # -- the wrong history
    _mutant(
        "the latest generation is the newest",
        ("clone takes over", "clone", 0),
        (_HISTORIES, "elif rivals := self.rivals():", "elif rivals := []:"),
    ),
    _mutant(
        "a rolled-back disk succeeds the generation whose writes it lacks",
        ("old disk takes over", "late store", 2),
        ("snapshots.writing.generations", "[folder] if lacks_writes else []", "[]"),
    ),
    _mutant(
        "a rolled-back disk that has overtaken the store goes on in its generation",
        ("old disk takes over", "late store", 10),
        ("snapshots.writing.generations", "self._began_behind(history, live)", "False"),
    ),
    _mutant(
        "a new address settles a rivalry",
        ("old disk takes over", "late store", 2),
        ("snapshots.writing.generations", "note, *rivals)", "note)"),
    ),
    _mutant(
        "a revision is that of the latest generation",
        ("ambiguous revision", "set back", 4),
        (_HISTORIES, "if len(having) > 1:", "if False:"),
    ),
    _mutant(
        "keys diff takes the cluster's own revision",
        ("undo: ambiguous revision", "set back", 3),
        ("undo.past", "generation is None and own > 1", "False"),
    ),
    _mutant(
        "keys diff believes any lineage in etcd",
        ("undo: wrong generation", "overwrite, set back", 11),
        ("undo.sources", "is_own_folder(on_disk,", "is_own_folder(None,"),
    ),
    _mutant(
        "a clone at another address stays in its original's folder",
        ("listed but refused", "clone", 27),
        (_HISTORIES, "or self._is_elsewhere(heartbeat)", ""),
    ),
    _mutant(
        "a bump is a mere gap",
        ("mixed histories", "by hand", 17),
        (_HISTORIES, " <= self.raft_index - raft_index", ""),
        (_HISTORIES, "or self.raft_term < heartbeat.raft_term", ""),
        (_HISTORIES, "or 0 < self.recorded_at < heartbeat.recorded_at", ""),
    ),
    _mutant(
        "any lineage in etcd is believed",
        ("no answer", "overwrite, save", 5),
        ("snapshots.writing.taking", "lambda: self._is_own(folder)", "lambda: True"),
    ),
    _mutant(
        "a snapshot is recorded in whatever etcd answers later",
        ("listed but refused", "unrecorded", 0),
        (
            "snapshots.writing.taking",
            "pending and pending.raft_term != raft_term",
            "False",
        ),
    ),
    _mutant(
        "a snapshot whose manifest cannot be read counts as known",
        ("listed but refused", "unrecorded", 0),
        ("snapshots.writing.generations", "= not live.is_full", "= False"),
    ),
    _mutant(
        "a heartbeat without a term is of any term",
        ("listed but refused", "unrecorded", 0),
        (_HISTORIES, "raft_term == live.raft_term", "raft_term in (0, live.raft_term)"),
    ),
    _mutant(
        "a heartbeat of another term vouches for a snapshot by its revision",
        ("listed but refused", "unrecorded", 0),
        (
            _HISTORIES,
            "live.is_full and revision <= named",
            "heartbeat and revision <= heartbeat.revision",
        ),
    ),
    # -- the wrong key
    _mutant(
        "the log keeps its data key",
        ("wrong key", "key", 3),
        (_RECORDING, "keys.identity != self._made_for or ", ""),
    ),
    _mutant(
        "other keys are not noticed",
        ("wrong key", "key", 0),
        (_UNLOGGED, "await self.compare_keys(self._last.name)", "pass"),
    ),
    # -- the size of the store
    _mutant(
        "each span keeps its snapshot",
        ("too many snapshots", "gaps", 2),
        (_RETENTION, "KEPT_SPANS = 3", "KEPT_SPANS = 1000"),
    ),
    _mutant(
        "the logs of earlier generations stay",
        ("old log kept", "restore, days", 3),
        (_UPKEEP, "if hours >= kept_hours(self._keep) and", "if False and"),
    ),
)
