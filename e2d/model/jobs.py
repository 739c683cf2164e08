"""Background jobs: work that may outlast one turn of the control loop."""

from __future__ import annotations

from enum import Enum

from attrs import frozen

from e2d.model.recovery import RestoreFailure


class JobKind(Enum):
    """The kind of a background job. A node runs at most one job of each kind."""

    RESTORE = "restore"
    """
    The job builds the data of a restored cluster, or deletes it if it is not needed.
    """
    SALVAGE = "salvage"
    """The job checks the database of damaged data, and stores its last writes."""
    CLAIM = "claim"
    """The job claims the snapshot store for one new or restored cluster."""
    COMPARE = "compare"
    """The job compares the keys of a restored cluster's members."""
    DRILL = "drill"
    """The job runs a drill of the newest backup."""
    DEFRAG = "defrag"
    """The job defragments this node's member."""


@frozen
class JobProgress:
    """
    The progress of a background job.

    :param stage: what it does now, in a few words, such as ``fetching 3fa2c1d0``.
    :param done_bytes: the bytes processed in this stage; None if not counted.
    :param total_bytes: the bytes to process in this stage; None if unknown.
    """

    stage: str
    done_bytes: int | None = None
    total_bytes: int | None = None


@frozen(kw_only=True)
class Job:
    """
    The state of the latest background job of one kind, running or ended.

    :param request: the value that says what the job is to do.
    :param since: when it began or, once it has ended, when that was; in seconds of the
        reactor's clock.
    :param result: what it returned; None while it runs, or if it failed.
    :param problem: why it failed, in a line; None if it did not.
    :param failure: ``problem`` in structured form, if a backup could not be read.
    :param failures: how often in a row jobs with this request have failed.
    :param last_problem: while a retry runs, why the attempt before it failed.
    """

    kind: JobKind
    request: object
    since: float
    progress: JobProgress
    running: bool = True
    result: object = None
    problem: str | None = None
    failure: RestoreFailure | None = None
    failures: int = 0
    last_problem: str | None = None
