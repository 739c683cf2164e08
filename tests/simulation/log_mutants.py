"""Mutants of the change log, and of the restores that use it."""

from __future__ import annotations

from tests.simulation.changed import Edit
from tests.simulation.recovery_mutants import RecoveryMutant

__all__ = ["LOG_MUTANTS"]

_CHAIN = "archive.change_log"
_HISTORY = "archive.history"
_ORDERS = "cluster.recovery.orders"
_READING = "snapshots.reading.change_log"
_RECORDING = "snapshots.writing.changes.recording"
_SERVICE = "snapshots.writing.changes.service"
_UPKEEP = "snapshots.writing.changes.upkeep"
_SURVEY = "snapshots.reading.before_start"


def _mutant(name: str, caught: tuple[str, int, str], *edits: Edit) -> RecoveryMutant:
    return RecoveryMutant(name, caught, edits)


LOG_MUTANTS = (
    # -- restoring
    _mutant(
        "the restore ignores the log",
        ("log_total_loss", 0, "short restore"),
        (_SURVEY, "if point.revision > manifest.revision", "if False"),
    ),
    _mutant(
        "the restore ends at a hole, and says nothing",
        ("log_damaged", 0, "short restore"),
        (_HISTORY, "if beyond:", "if False:"),
        (
            _HISTORY,
            "reached < logged",
            "reached < logged and not beyond",
        ),
    ),
    _mutant(
        "the heartbeat's logged is ignored",
        ("log_damaged", 1, "short restore"),
        (_HISTORY, "reached < logged", "False"),
    ),
    _mutant(
        "the replay ends at a damaged object, and says nothing",
        ("log_damaged", 2, "short restore"),
        (
            _READING,
            "if replay.revision < replay.target:",
            "if setattr(replay, 'target', replay.revision):",
        ),
    ),
    _mutant(
        "the chain jumps a hole",
        ("log_mended", 1, "hole"),
        (_CHAIN, " or part.name.first > end + 1", ""),
    ),
    _mutant(
        "a restore under Patroni's synchronous_mode is automatic",
        ("log_patroni", 0, "unwanted"),
        (_ORDERS, "or not data.has_synchronous_patroni", "or True"),
    ),
    # -- survivors
    _mutant(
        "the order of survivor mode counts as an operator's under Patroni",
        ("log_patroni_survivor", 0, "unwanted"),
        (_ORDERS, " and view.order.by is not None", ""),
    ),
    _mutant(
        "a survivor is compared with the snapshot only",
        ("log_survivor_mode", 0, "short restore"),
        (
            _SURVEY,
            "backup_revision=saved",
            "backup_revision=newest.revision if newest else 0",
        ),
    ),
    _mutant(
        "a survivor is preferred to a log with a hole",
        ("log_survivor_damage", 0, "short restore"),
        (_HISTORY, "log.last if log else 0", "0"),
    ),
    _mutant(
        "a survivor is preferred to a log with a hole, in a large store",
        ("log_survivor_damage", 3, "short restore"),
        (_SURVEY, "if outline.is_whole else None", "if True else None"),
        (_SURVEY, "except LogBroken:", "except ():"),
    ),
    _mutant(
        "a survivor is preferred to a log whose end is gone",
        ("log_survivor_damage", 2, "short restore"),
        (_HISTORY, "max(in_heartbeat, ", "max("),
    ),
    _mutant(
        "only the heartbeat's term is compared with a survivor's",
        ("log_new_term", 0, "short restore"),
        (_ORDERS, "max(term, stored.raft_term)", "stored.raft_term"),
    ),
    _mutant(
        "a segment has no term",
        ("log_new_term", 0, "short restore"),
        (_RECORDING, "end, run.mark)", "end)"),
    ),
    _mutant(
        "the term of a snapshot is ignored",
        ("snapshot_new_term", 0, "unwanted"),
        (_HISTORY, "SeenTerm(manifest.raft_term)", "SeenTerm()"),
    ),
    # -- writing
    _mutant(
        "the new writer starts at the present revision",
        ("log_handovers", 2, "hole"),
        (
            _SERVICE,
            "return max(ends, key=lambda position: position.revision,"
            " default=snapshot)",
            "return evolve(snapshot, revision=(await self._recorder.mark()).revision)"
            " if ends else snapshot",
        ),
    ),
    _mutant(
        "the segments after a gap are uploaded before the snapshot",
        ("log_gap", 3, "hole"),
        (_SERVICE, "if needs_snapshot and not await", "if False and not await"),
    ),
    _mutant(
        "a segment whose upload has failed is dropped",
        ("log_outage", 2, "hole"),
        (_SERVICE, "        del waiting[: len(segments)]\n", ""),
        (
            _SERVICE,
            "await self._uploader.write(",
            "del waiting[: len(segments)]; await self._uploader.write(",
        ),
    ),
    _mutant(
        "a segment waits for the next minute",
        ("log_total_loss", 0, "late"),
        (
            _SERVICE,
            'header.end\n        self._repeaters["upload"].wake()',
            "header.end",
        ),
    ),
    _mutant(
        "a merge removes its parts first",
        ("log_total_loss", 0, "hole"),
        (
            _UPKEEP,
            "end = part.name.last\n",
            "end = part.name.last\n                await self._remove(parts)\n",
        ),
    ),
    # -- the lag
    _mutant(
        "an idle log has no lag while etcd does not answer",
        ("log_survivor_mode", 8, "lag"),
        (_SERVICE, "max(0.0, age - self._interval)", "0.0"),
    ),
    _mutant(
        "the lag counts from the recording",
        ("log_outage", 0, "lag"),
        (
            _SERVICE,
            "self._lag(stored)",
            "self._lag(self._position.mark if self._position else stored)",
        ),
    ),
)
