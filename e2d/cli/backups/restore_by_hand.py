"""Restores a cluster from a backup, through the daemon or without one."""

from __future__ import annotations

import os
from contextlib import closing, suppress
from typing import TYPE_CHECKING

import click
from attrs import evolve, frozen

from twisted.internet.defer import CancelledError

from e2d.advice import Advice, Command
from e2d.api.documents import preview_document
from e2d.archive.signatures import sign_replacement
from e2d.cli.backups.origin import Origin
from e2d.cli.backups.output import progress_bar
from e2d.cli.backups.recover import RecoveryOptions, order_recovery
from e2d.cli.daemon.access import DaemonLocation, save_snapshot_first, socket_candidates
from e2d.cli.daemon.answers import RecoveryAnswer
from e2d.cli.daemon.client import DaemonClient
from e2d.cli.daemon.finding import find_daemon
from e2d.cli.daemon.following import Progress, follow_order
from e2d.cli.terminal import Failed, Unreachable, WrongUsage, understood
from e2d.cluster.recovery.commands import RecoveryCommand, RecoveryPreview
from e2d.etcd.data.examination import DirectoryExaminer
from e2d.interfaces import (
    ClusterChangeRefused,
    DataDirectoryError,
    JobFailed,
)
from e2d.model import GIVEN_FILE, ClusterID, Empty, Lost, Missing, SnapshotSource
from e2d.snapshots.reading.choosing import Backup
from e2d.snapshots.restoring.fetching import SnapshotFetcher
from e2d.snapshots.restoring.work_directory import WorkDirectory
from e2d.status.document import Status
from e2d.status.json_form import Document
from e2d.status.node_status import describe_data
from e2d.status.restore_notes import RESTART_CACHES
from e2d.status.text import printable
from e2d.support.files import explain_error
from e2d.tap.offline import OfflineNode, offline_node

if TYPE_CHECKING:
    from e2d.config.loading import Loaded
    from e2d.interfaces import IDaemonReactor

SERVICE_STATE_DIRECTORIES = ("/var/lib/e2d-host", "/var/lib/e2d")
"""
The usual values of systemd's ``$STATE_DIRECTORY``, which is not set in a shell: for the
packaged unit, and for a unit with ``StateDirectory=e2d``.
"""


async def fetch_given(
    fetcher: SnapshotFetcher,
    backup: Backup,
    work: WorkDirectory,
    *,
    for_daemon: bool = True,
) -> None:
    """
    Download a backup to the file `GIVEN_FILE` in the work directory, from which it is
    then restored.

    :param for_daemon: if not, the file is neither synced nor given a new checksum.
    """
    work.remove_given()
    total = None if backup.manifest is None else backup.manifest.snapshot_bytes
    with progress_bar("fetching", total or 0) as bar:

        def grown(done: int) -> None:
            work.require_space_to_fetch(done, total)
            bar(done)

        fetch = fetcher.fetch if for_daemon else fetcher.fetch_unsynced
        await fetch(backup, work.given_snapshot, grown)
    work.give_to_owner(work.given_snapshot)


@frozen(kw_only=True)
class RestoreByHand:
    """
    One run of ``e2d snapshot restore`` for a cluster that e2d manages.

    :param clients: lines for the preview, on applications, users and authentication.
    :param fetches_itself: whether the command downloads the backup, because that needs
        a file or keys that the daemon doesn't have.
    """

    _reactor: IDaemonReactor
    _loaded: Loaded
    _fetcher: SnapshotFetcher
    _backup: Backup
    _origin: Origin
    _clients: list[str]
    _fetches_itself: bool
    _options: RecoveryOptions

    async def run(self, config: str | None) -> Document:
        """
        Restore the backup, through the daemon if one runs, and return the outcome.

        :param config: the configuration file, by which the daemon is found.
        """
        daemon = self._find_daemon(config)
        click.echo(printable(self._origin.text), err=True)
        try:
            outcome = await (self._through(daemon) if daemon else self._offline())
        except (ClusterChangeRefused, DataDirectoryError, JobFailed) as error:
            raise Failed(str(error)) from None
        except OSError as error:
            reason = explain_error(error, self._work.data_directory, "restore into it")
            raise Failed(reason) from None
        return {"version": self._backup.title, **self._origin.document, **outcome}

    @property
    def _work(self) -> WorkDirectory:
        return WorkDirectory(os.path.abspath(self._loaded.configuration.data_dir))

    @property
    def _source(self) -> SnapshotSource:
        if self._fetches_itself:
            return SnapshotSource(GIVEN_FILE)
        return self._backup.source

    @property
    def _lineage(self) -> str | None:
        return None if self._backup.folder is None else self._backup.folder.lineage

    def _find_daemon(self, config: str | None) -> DaemonClient | None:
        try:
            candidates = socket_candidates(DaemonLocation(config, None))
            path, status = find_daemon(candidates)
        except (Unreachable, WrongUsage):  # none, or several of other directories
            return None
        data_dir = understood(Status, status).node.data_dir
        daemon = DaemonClient(path, self._reactor)
        return daemon if data_dir == self._work.data_directory else None

    async def _fetch(
        self, preview: RecoveryAnswer, *, beside_etcd: bool = False
    ) -> None:
        if not self._fetches_itself:
            return
        work = evolve(self._work, beside_etcd=beside_etcd)
        await fetch_given(self._fetcher, self._backup, work)
        was_encrypted = await self._fetcher.was_encrypted(self._backup)
        work.note_encryption(was_encrypted=was_encrypted)
        replaced = [ClusterID(int(cluster_id, 16)) for cluster_id in preview.replaces]
        keys = self._fetcher.keys.opening_keys.keys
        self._work.put_signatures(sign_replacement(replaced, keys))

    async def _through(self, daemon: DaemonClient) -> Document:
        status = await daemon.status()
        store = None if status.snapshots is None else status.snapshots.store
        if (
            not self._fetches_itself
            and store != self._loaded.configuration.snapshot.file
        ):
            # The configuration has changed since the daemon read it.
            return await evolve(self, fetches_itself=True)._through(daemon)  # noqa: SLF001 - of the same class
        body = {**self._options.body, "snapshot": self._source.name}
        if self._lineage is not None:
            body["lineage"] = self._lineage
        preview = await daemon.recover("recover/preview", body)
        preview = preview.with_lines(self._clients)
        if not self._options.confirm(preview):
            return preview.sent
        await self._fetch(preview, beside_etcd=status.ready)
        discard = self._work.remove_given
        try:
            if (await daemon.status()).ready:
                # The backup may be the oldest one that the retention keeps.
                await save_snapshot_first(daemon, prune=False)
        except (click.ClickException, CancelledError):
            discard()
            raise
        return await order_recovery(daemon, body, preview, discard)

    async def _offline(self) -> Document:
        work = self._work
        _require_no_data(work.data_directory)
        with work.locked():
            pass  # locking creates the directories, with the right owner
        try:
            async with offline_node(self._reactor, self._loaded) as node:
                return await self._restore_on(node)
        finally:
            with suppress(OSError):
                for entry in os.scandir(os.path.dirname(work.path)):
                    work.give_to_owner(entry.path)

    async def _restore_on(self, node: OfflineNode) -> Document:
        command = RecoveryCommand(
            by=f"uid {os.geteuid()}",
            snapshot=self._source,
            lineage=self._lineage,
            gone=self._options.gone,
            now=self._options.now,
        )
        preview = await node.orders.preview(command)
        shown = RecoveryAnswer.read(preview_document(preview)).with_lines(self._clients)
        if not self._options.confirm(shown):
            return shown.sent
        await self._fetch(shown)
        report = Progress().tell

        async def follow(taken: RecoveryPreview) -> Document:
            with closing(Progress()) as stages:
                generation = await node.carry_out(report, stages.report)
            return {
                **preview_document(taken),
                "generation": generation,
                "ready": False,
                "message": self._restored(generation),
            }

        async def withdraw(_taken: RecoveryPreview) -> str:
            generation = await node.take_back(report)
            if generation is None:
                return "the restore is cancelled, and nothing was restored"
            return f"too late to cancel: {self._restored(generation)}"

        return await follow_order(
            self._reactor,
            node.orders.order(command, preview.premise),
            follow,
            withdraw=withdraw,
            advice=Advice(
                "to cancel it, start e2d here and run ", Command("e2d recover --stop")
            ),
        )

    def _restored(self, generation: int) -> str:
        return (
            f"restored as generation {generation} in {self._work.data_directory}: start"
            " e2d on this node, and on the other nodes with empty data directories."
            f" {RESTART_CACHES}"
        )


def _require_no_data(directory: str) -> None:
    """
    Check that a directory has no etcd data, before a restore without the daemon.

    :raises ClusterChangeRefused: there is data, or may be.
    """
    of_service = next(filter(os.path.isdir, SERVICE_STATE_DIRECTORIES), None)
    data = DirectoryExaminer(
        path=directory,
        state_directory=os.environ.get("STATE_DIRECTORY", of_service),
    ).examine(0.0)
    if isinstance(data, Empty | Lost):
        return
    remedy = (
        "start e2d and run this command again, so that e2d can stop the other members"
        " first"
    )
    if isinstance(data, Missing):
        remedy = (
            "mount the data directory's disk; if the data is gone for good, remove that"
            " file"
        )
    raise ClusterChangeRefused(f"{directory}: {describe_data(data)}; {remedy}")
