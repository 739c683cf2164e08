"""The new cluster that ``e2d snapshot restore`` makes on this node."""

from __future__ import annotations

import os
from collections.abc import Awaitable, Callable, Iterable, Mapping
from functools import partial
from typing import TYPE_CHECKING, Any

import click
from attrs import frozen

from e2d.archive.errors import ArchiveError
from e2d.cli.daemon_access import DaemonLocation, socket_candidates
from e2d.cli.rendering import Line, Tone
from e2d.cli.terminal import Unreachable, WrongUsage
from e2d.cli.text import format_time, printable
from e2d.etcd.data.examination import DirectoryExaminer
from e2d.etcd.scratch.restore_tool import restore_tool_candidates
from e2d.files import sync_directory
from e2d.interfaces import FirstMember, JobFailed, StoreError
from e2d.model import (
    GIVEN_FILE,
    DataState,
    Empty,
    GossipState,
    HoldsMember,
    Lost,
    Missing,
    NodeName,
    RestoreRequest,
    Revision,
    SnapshotSource,
    Unreadable,
    format_id,
)
from e2d.snapshots.fetching import Backup, SnapshotFetcher
from e2d.snapshots.old_cluster import OldCluster, watch_seconds
from e2d.tap.configuration import default_name, etcd_url
from e2d.tap.restoring import make_restorer

if TYPE_CHECKING:
    from e2d.config.configuration import Configuration
    from e2d.interfaces import IDaemonReactor
    from e2d.tap.backups import SnapshotThreads

__all__ = ["NewCluster"]

PACKAGED_STATE_DIRECTORY = "/var/lib/e2d"
"""``$STATE_DIRECTORY`` of the packaged systemd unit, which a shell does not have."""


@frozen(kw_only=True)
class NewCluster:
    """What is made of a snapshot, and where."""

    configuration: Configuration
    data_directory: str
    member: FirstMember

    @classmethod
    def of(cls, configuration: Configuration) -> NewCluster:
        """
        Make sure that a snapshot can be restored on this node.

        :raises click.ClickException: it can't, with what to do.
        """
        directory = os.path.abspath(configuration.data_dir)
        peer_url = etcd_url(configuration, configuration.peer.advertise)
        examiner = DirectoryExaminer(
            path=directory,
            state_directory=os.environ.get("STATE_DIRECTORY", PACKAGED_STATE_DIRECTORY),
            peer_url=peer_url,
        )
        refused = _why_not(examiner.examine(0.0), directory)
        if refused is not None:
            raise click.ClickException(refused)
        etcd = configuration.etcd.binary or "etcd"
        if not restore_tool_candidates(etcd, os.environ.get("PATH", os.defpath)):
            raise click.ClickException(
                "there is no etcdutl, which restores snapshots, beside etcd or on PATH:"
                " install it (Debian: apt install etcd-client)"
            )
        name = configuration.override_name or default_name(configuration)
        return cls(
            configuration=configuration,
            data_directory=directory,
            member=FirstMember(name=NodeName(name), peer_url=peer_url),
        )

    async def unused_peer_urls(
        self, reactor: IDaemonReactor, config: str | None
    ) -> frozenset[str]:
        """
        List the peer URLs at which no etcd runs, as the daemon of this node knows.

        :param config: the configuration file, by which the daemon is found.
        :return: only this node's own if no daemon runs here.
        :raises click.ClickException: another node has data.
        """
        from e2d.cli.daemon_client import find_daemon

        own = frozenset((self.member.peer_url,))
        try:
            _, status = await find_daemon(
                reactor, socket_candidates(DaemonLocation(config, None))
            )
        except (Unreachable, WrongUsage):  # none, or several of other directories
            return own
        if status["node"]["data_dir"] != self.data_directory:
            return own
        return own.union(_peer_urls_without_data(status))

    async def watch_old_cluster(
        self, pool: SnapshotThreads, backup: Backup
    ) -> OldCluster | None:
        """
        Begin to watch the cluster of a backup, if the store has its heartbeat.

        :raises StoreError: the heartbeats could not be read.
        """
        from e2d.tap.backups import make_store

        if backup.folder is None or self.configuration.snapshot.file is None:
            return None
        store = make_store(self.configuration, pool.run)
        try:
            return await OldCluster.watch(store, pool.reactor, backup.folder.lineage)
        except StoreError as error:
            if not backup.copied:
                raise
            # The file is perhaps all that is left.
            why = printable(str(error))
            click.echo(
                f"warning: it is not known whether the old cluster serves: {why}",
                err=True,
            )
            return None

    def preview(self, backup: Backup, old: OldCluster | None) -> list[Line]:
        """Describe the snapshot, and which members must never run again."""
        title, manifest = printable(backup.title), backup.manifest
        if manifest is None:
            return [Line(f"snapshot {title}, written by another program"), _WARNING]
        taken = format_time(manifest.taken_at)
        lines = [
            Line(
                f"snapshot {title} of cluster {printable(manifest.cluster_name)},"
                f" revision {manifest.revision}, taken at {taken}"
            )
        ]
        return [*lines, *([] if old is None else _member_lines(old)), _WARNING]

    async def restore(
        self,
        pool: SnapshotThreads,
        fetcher: SnapshotFetcher,
        backup: Backup,
        progress: Callable[[int], None],
        confirm_lost: Callable[[], Awaitable[None]],
    ) -> Revision:
        """Restore the snapshot, and put it in its place if the old cluster is lost."""
        restorer = make_restorer(pool.reactor, self.configuration)
        work = restorer.work
        request = RestoreRequest(
            source=SnapshotSource(GIVEN_FILE),
            name=self.member.name,
            peer_url=self.member.peer_url,
            generation=0,
        )
        try:
            with work.locked():
                try:
                    await restorer.discard()
                    await fetcher.fetch_unsynced(backup, work.given_snapshot, progress)
                    data = await restorer.prepare(request, lambda _progress: None)
                    await confirm_lost()
                    os.rename(f"{work.path}/member", f"{self.data_directory}/member")
                    sync_directory(self.data_directory)
                finally:
                    await restorer.discard()
        except JobFailed as error:
            raise StoreError(str(error)) from None
        return Revision(data.revision)

    def lost_check(
        self, old: OldCluster | None, unused: frozenset[str]
    ) -> Callable[[], Awaitable[None]]:
        """Make the check that the old cluster is lost, and say how long it takes."""
        if old is None:
            return _nothing_to_check
        seconds = 0.0
        if _may_serve(old, unused):
            seconds = watch_seconds(self.configuration.snapshot.interval)
            click.echo(
                f"watching for {seconds:.0f} s whether the old cluster still serves",
                err=True,
            )
        return partial(old.confirm_lost, seconds)


async def _nothing_to_check() -> None:
    """There is no heartbeat to watch."""


def _may_serve(old: OldCluster, unused: frozenset[str]) -> bool:
    try:
        return old.may_serve(unused)
    except ArchiveError:
        return True


def _peer_urls_without_data(status: Mapping[str, Any]) -> Iterable[str]:
    """
    The peer URLs of the nodes that are heard, if none but this one has data.

    :param status: the daemon's.
    :raises click.ClickException: another node has data.
    """
    heard = [
        each
        for each in (status["gossip"] or {}).get("members") or ()
        if not each["local"]
        and each["own_cluster"] is not False
        and each["rank"] in (GossipState.ALIVE.value, GossipState.SUSPECT.value)
    ]
    for each in heard:
        if each["cluster_id"] is not None:
            raise click.ClickException(
                f"node {printable(each['name'])} has data of cluster"
                f" {printable(each['cluster_id'])}: nothing is restored, as this node"
                " joins that cluster. To replace the cluster, stop e2d there first"
            )
    return [each["peer_url"] for each in heard if each["peer_url"] is not None]


def _member_lines(old: OldCluster) -> list[Line]:
    try:
        last = old.last_heartbeat()
    except ArchiveError as error:
        return [
            Line(f"its members are not known: {printable(str(error))}", Tone.CAUTION)
        ]
    if last is None:
        return []
    members = ", ".join(
        f"{printable(each.name)} ({printable(', '.join(each.peer_urls))})"
        for each in last.members
    )
    seen = format_time(last.written_at)
    return [Line(f"its members: {members}; last seen with quorum at {seen}")]


_WARNING = Line(
    "Writes after the snapshot are lost. If an old member still runs, or is started"
    " again, there are two clusters.",
    Tone.CAUTION,
)


def _why_not(data: DataState, directory: str) -> str | None:
    """Why nothing can be restored into a data directory; None: it can."""
    match data:
        case Empty() | Lost():
            member = os.path.join(directory, "member")
            if os.path.isdir(member) and os.listdir(member):
                return f"{member} is not empty: stop e2d and move it away"
            return None
        case HoldsMember():
            return (
                f"{directory} holds data of member {format_id(data.member_id)}: e2d"
                " starts etcd on it. To restore an older state, stop e2d and move the"
                " data directory away"
            )
        case Missing():
            return (
                f"{directory} is empty, and this host held a member: mount its disk; if"
                f" the data is gone for good, remove {data.breadcrumb}"
            )
        case Unreadable():
            return data.reason
        case _:
            return (
                f"{directory}: e2d is about to start etcd here, see e2d status; nothing"
                " is restored"
            )
