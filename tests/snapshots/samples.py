"""The parts of a node that make its backups."""

from types import SimpleNamespace

from attrs import evolve

from e2d.model import ChangeLogState
from e2d.snapshots.feature import Backups
from e2d.status.report import SnapshotReport


def parts(log=None, situation=None, copy=None, **own):
    """Those of a node before its first turn. It has a change log if one is given."""
    report = evolve(SnapshotReport(store="file:///b/", interval=60), **own)
    changes = SimpleNamespace(
        report=lambda: log,
        state=lambda: ChangeLogState(2),
        is_writing=False,
        gaps=log and (log.gaps or 0),
        problem=log and log.problem,
        merge_problem=log and log.merge_problem,
    )
    return Backups(
        last_writes=None,
        store_check=None,
        claims=None,
        timeline=None,
        clean_up=None,
        reconnect=None,
        taker=SimpleNamespace(
            inventory=None,
            only_seals=report.blind,
            unlogged=SimpleNamespace(unrestorable=report.unrestorable),
        ),
        loop=SimpleNamespace(last_situation=lambda: situation),
        snapshots=SimpleNamespace(
            report=lambda: report,
            problem=report.problem,
            prune_problem=report.prune_problem,
        ),
        log_wait=None,
        checks=None,
        heartbeats=SimpleNamespace(problem=None),
        drills=None,
        changes=log and changes,
        copy=copy and SimpleNamespace(report=lambda: copy, problem=copy.problem),
    )
