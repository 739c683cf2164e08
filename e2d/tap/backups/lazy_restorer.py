"""
Builds the objects that restore etcd's data, from a configuration.

Most daemons never restore, so the parts are imported when they are needed.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from typing import TYPE_CHECKING

from attrs import define

from zope.interface import implementer

from e2d.config.configuration import Configuration
from e2d.etcd.process.command_line import EtcdSettings
from e2d.interfaces import IDaemonReactor, IRestorer, ReportProgress
from e2d.model import RestoredData, RestoreRequest
from e2d.snapshots.restoring.work_directory import WorkDirectory
from e2d.support.machine.threads import SnapshotThreads
from e2d.support.thread_calls import ThreadCalls
from e2d.tap.backups.tools import make_tools

if TYPE_CHECKING:
    from e2d.snapshots.restoring.from_store import StoredBackups
    from e2d.snapshots.restoring.restorer import Restorer


def make_restorer(
    reactor: IDaemonReactor, configuration: Configuration
) -> LazyRestorer:
    """Create the object that restores etcd's data. It needs no starting or stopping."""
    work = WorkDirectory(os.path.abspath(configuration.data_dir))
    return LazyRestorer(reactor, configuration, work)


@implementer(IRestorer)
@define(eq=False, repr=False)
class LazyRestorer:
    """
    Restores etcd's data, by creating a ``Restorer`` and a thread pool for each call.

    :param work: the directory in which the data is built.
    """

    _reactor: IDaemonReactor
    _configuration: Configuration
    work: WorkDirectory

    def reconfigure(self, configuration: Configuration) -> None:
        """Use the etcd settings and login of a new configuration for later restores."""
        self._configuration = configuration

    async def prepare(
        self, request: RestoreRequest, progress: ReportProgress
    ) -> RestoredData:
        """Build the restored data in a working directory; see `IRestorer.prepare`."""
        with self._restorer() as restorer:
            await restorer.check()
            return await restorer.prepare(request, progress)

    async def discard(self) -> None:
        """Delete the working files of a restore; see `IRestorer.discard`."""
        with self._restorer() as restorer:
            await restorer.discard()

    @contextmanager
    def _restorer(self) -> Iterator[Restorer]:
        from e2d.snapshots.restoring.restorer import Restorer

        reactor = self._reactor
        configuration = self._configuration
        pool = SnapshotThreads(reactor)
        threads = ThreadCalls(pool.run)
        pool.threads.start()
        try:
            yield Restorer(
                clock=reactor,
                threads=threads,
                tools=make_tools(configuration, pool, run_in_pool=threads.run),
                work=self.work,
                quota_bytes=EtcdSettings.from_configuration(
                    configuration, self.work.data_directory
                ).quota_bytes,
                stored=self._stored(threads),
            )
        finally:
            pool.stop()

    def _stored(self, threads: ThreadCalls) -> StoredBackups | None:
        if self._configuration.snapshot.file is None:
            return None
        from e2d.snapshots.opening import make_store
        from e2d.snapshots.reading.encryption_keys import load_keys
        from e2d.snapshots.restoring.from_store import StoredBackups

        return StoredBackups(
            threads=threads,
            work=self.work,
            store=make_store(self._configuration, threads.run),
            keys=partial(load_keys, self._configuration, only_to_open=True),
        )
