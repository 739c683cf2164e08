"""Decides when background jobs start and are retried; `e2d.support.jobs` runs them."""

from __future__ import annotations

from typing import assert_never

from e2d.cluster.observation import Observation
from e2d.cluster.recovery.steps import (
    CompareKeys,
    DiscardRestore,
    JobRequest,
    Salvage,
    StartJob,
)
from e2d.model import FoundingClaim, Job, JobKind, RestoreClaim, RestoreRequest

RETRY_SECONDS = 5.0
"""Seconds before a failed job is first retried. Each further failure doubles them."""

_MAX_DOUBLINGS = 6
"""
The most times that a job's retry delay doubles.

The delay reaches five minutes, because a restore may fetch gigabytes each time.
"""


def kind_of(request: JobRequest) -> JobKind:
    """The kind of background job that carries out a request."""
    match request:
        case RestoreRequest() | DiscardRestore():
            return JobKind.RESTORE
        case RestoreClaim() | FoundingClaim():
            return JobKind.CLAIM
        case CompareKeys():
            return JobKind.COMPARE
        case Salvage():
            return JobKind.SALVAGE
        case _:
            assert_never(request)


def job_for(observation: Observation, request: JobRequest) -> Job | None:
    """
    The background job that was started for exactly this request, running or ended; None
    if there is none.
    """
    job = observation.jobs.get(kind_of(request))
    return job if job is not None and job.request == request else None


def start_when_due(observation: Observation, request: JobRequest) -> StartJob | None:
    """
    The step that starts a background job, if the job was not started yet or failed long
    enough ago; otherwise None.
    """
    job = job_for(observation, request)
    if job is None:
        return StartJob(request)
    pause = RETRY_SECONDS * 2.0 ** min(job.failures - 1, _MAX_DOUBLINGS)
    due = job.problem is not None and observation.now - job.since >= pause
    return StartJob(request) if due else None
