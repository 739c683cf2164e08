"""The interfaces for the slow parts of a restore, which run as background jobs."""

from __future__ import annotations

from collections.abc import Callable

from zope.interface import Interface

from e2d.advice.problem import Problem
from e2d.model import (
    FoundingClaim,
    JobProgress,
    RestoreClaim,
    RestoredData,
    RestoreRequest,
)
from e2d.model.recovery import RestoreFailure

type ReportProgress = Callable[[JobProgress], None]
"""A callback for the progress of a background job. It may be called in any thread."""


class JobFailed(Exception):
    """
    A background job, such as a restore, failed. The message says where, what is wrong
    and what to do, in a line.

    :param fault: only what is wrong, if the text of the message goes on to advise.
    """

    def __init__(
        self,
        message: Problem | str,
        failure: RestoreFailure | None = None,
        fault: str | None = None,
    ) -> None:
        super().__init__(message)
        self.failure = failure
        self.fault = fault


class IRestorer(Interface):
    """
    Builds the data of a new cluster in ``<dataDir>/e2d/restoring/member``.

    It never touches ``<dataDir>/member``: `IEtcdDataDirectory.install_restored` does.
    A call that is cancelled ends when its processes and threads have.
    """

    async def prepare(
        request: RestoreRequest, progress: ReportProgress
    ) -> RestoredData:
        """
        Restore etcd's data under a fresh cluster token, test it by starting etcd on a
        copy, and sync it to disk.

        :raises JobFailed: the restore failed, or the data would not serve here; nothing
            of the attempt is left on disk. Data that is only too large is no failure.
        """

    async def discard() -> None:
        """
        Delete a restore's working files, if they exist: ``<dataDir>/e2d/restoring``,
        and a snapshot that an operator supplied.

        :raises JobFailed: the disk failed.
        """


class IClaims(Interface):
    """
    Uses the snapshot store to decide which nodes may create or restore the cluster, if
    several groups cannot reach each other.
    """

    async def claim(claim: FoundingClaim | RestoreClaim) -> bool:
        """
        Create a claim, or mark it as withdrawn. Idempotent.

        :return: False if another proposal holds this claim or, for a restore, the claim
            to one of the next few generations.
        :raises JobFailed: the store failed; the claim may have been made.
        """
