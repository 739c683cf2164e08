"""The rows of the status about a recovery, and about jobs."""

from __future__ import annotations

from e2d.cli.text import format_size, with_config
from e2d.cluster.wording import duration_text
from e2d.status.document import Status
from e2d.status.report import JobReport


def recovery_rows(status: Status) -> list[str]:
    """Nothing for a cluster that was never restored."""
    recovery, rows = status.recovery, []
    if (recovery.generation or 1) > 1:
        rows.append(
            f"the cluster was restored; this is generation {recovery.generation}"
        )
    if recovery.problem is not None:
        rows.append(f"the last recovery was given up: {recovery.problem}")
    elif recovery.order is not None:
        rows.append(f"ordered by {recovery.by or 'recovery.mode'}: {recovery.order}")
    if recovery.waits_for not in (None, status.plan.reason):
        rows += filter(None, (recovery.waits_for, recovery.remedy))
    return [with_config(each, status.node.config) for each in rows]


def job_row(job: JobReport) -> str:
    """How far a job is."""
    text = f"{job.kind}, for {duration_text(job.for_seconds)}: {job.stage}"
    if job.done_bytes is not None:
        text += f", {format_size(job.done_bytes)}"
    if job.total_bytes is not None:
        text += f" of {format_size(job.total_bytes)}"
    return text
