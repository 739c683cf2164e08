"""What the backup commands do differently for an etcd that e2d does not run."""

from __future__ import annotations

import secrets

from e2d.advice import Command
from e2d.agent.client import CommandClient
from e2d.agent.identity import own_lineage
from e2d.archive.manifest import ClusterHeartbeat
from e2d.archive.names import ClusterFolder
from e2d.cli.backups.applications import REVOKE_SESSIONS
from e2d.cli.backups.swapping import EtcdSetup
from e2d.cli.init.distributions import Distribution
from e2d.cli.terminal import Failed, print_note
from e2d.cluster.leases import LONGEST_WAIT
from e2d.etcd.bundled import bundled_tool
from e2d.etcd.client.etcd_client import EtcdClient
from e2d.etcd.scratch.tools import ADDED_REVISIONS
from e2d.interfaces import EtcdUnavailable, ISnapshotStore
from e2d.model.etcd import parse_line
from e2d.snapshots.reading.backup_store import BackupStore
from e2d.snapshots.reading.choosing import Backup
from e2d.snapshots.reading.outline import catalogue_in
from e2d.status.text import printable

_STEPS = """\
Nothing was restored, because a backup agent does not run etcd. On one member, run
{build}
It builds that member's data, and prints the next steps.{container}

Or restore by hand. Fetch the backup once:
  {fetch}
Copy the file to each member, and run this there with the member's own --name,
--initial-advertise-peer-urls and --initial-cluster (copy etcdutl too, if need be):
  {restore}
Before etcd 3.5.10, use a later etcdutl 3.5. Delete the file: it is not encrypted.
{swap}
Only after a restore by hand: Restart any client that last logged in with a password \
before the restore, such as Patroni: etcd may never answer its old token."""

_IN_CONTAINER = """
Run it in a container that has etcd's volume, and ETCD_DATA_DIR set to etcd's data."""

_RESET = """\
Nothing was restored, because a backup agent does not run etcd. On one server, run
{build}
It builds a snapshot that {name} can restore, and prints the next steps."""

_SHRINK = """\
The file has history that may exceed etcd's quota, and etcd then refuses writes. So once
all members have logged "finished scheduled compaction", run with your etcdctl options:
  NO_PROXY='*' etcdctl defrag --cluster --command-timeout 10m &&
    NO_PROXY='*' etcdctl alarm disarm"""


async def recognize(client: EtcdClient, store: ISnapshotStore) -> ClusterFolder | None:
    """
    Find the latest folder in the store with backups of this etcd cluster.

    From then on, a `CommandClient` refuses any other cluster.

    :return: None if the store has no backups.
    :raises Failed: the backups in the store are from another cluster.
    """
    catalogue = await catalogue_in(store)
    folders = sorted({*catalogue.folders, *catalogue.with_heartbeat})
    saved = {folder.lineage for folder in catalogue.folders or folders}
    latest = {folder.lineage: folder for folder in folders if folder.lineage in saved}
    lineage = await own_lineage(client, latest)
    if latest and lineage is None:
        raise Failed(
            f"etcd at {client.endpoint} is not the cluster whose backups are in"
            f" {store.url}: it was wiped or replaced, or clientAddr leads to another"
            " etcd; see `e2d explain E2D-H27`"
        )
    if isinstance(client, CommandClient):
        client.lineage = lineage
    return latest[lineage] if lineage else None


async def recognize_if_up(client: EtcdClient, store: ISnapshotStore) -> None:
    """
    Check that the store's backups are from this etcd cluster.

    If etcd does not answer, only print a note. Backup commands must still work then,
    since etcd may be down because the backups have filled its disk.
    """
    try:
        await recognize(client, store)
    except EtcdUnavailable as error:
        print_note(f"cannot check that the backups are from this cluster: {error}")


async def last_heartbeat(
    store: ISnapshotStore, backup: Backup
) -> ClusterHeartbeat | None:
    """
    The heartbeat of the latest generation of a backup's lineage that has one.

    None if there is none, or if the backup is a file outside the store.
    """
    if backup.folder is None or backup.copied:
        return None
    folders = (await catalogue_in(store)).with_heartbeat
    same = [folder for folder in folders if folder.lineage == backup.folder.lineage]
    return await BackupStore(store).heartbeat(max(same, default=backup.folder))


def initial_cluster(heartbeat: ClusterHeartbeat | None) -> str:
    """
    The value of etcd's ``--initial-cluster`` for the voters that a cluster last
    recorded in the store, except those that never started.
    """
    voters = (
        [voter for voter in heartbeat.members if voter.started] if heartbeat else []
    )
    return ",".join(
        sorted(f"{voter.name}={url}" for voter in voters for url in voter.listed_urls)
    )


async def restore_steps(
    store: ISnapshotStore, backup: Backup, given: list[str], distribution: Distribution
) -> str:
    """
    Write instructions for restoring a backup by hand, with a command for each member in
    the last heartbeat.

    :param given: the command line arguments to repeat in the suggested e2d commands.
    """
    build = Command("e2d snapshot restore", *given, "--to-dir", "restored.etcd")
    if distribution.program:
        reset = build.with_options("--cluster-reset")
        return _RESET.format(build=reset, name=distribution.name)
    heartbeat = await last_heartbeat(store, backup)
    bump = ADDED_REVISIONS + (
        heartbeat.revision if heartbeat else 0
    )  # beyond earlier bumps
    # No earlier attempt has left such a file, and no old member has such a token.
    name = f"e2d-{secrets.token_hex(4)}"
    flags = ["--data-dir", "restored.etcd", "--bump-revision", str(bump)]
    flags += ["--mark-compacted", "--initial-cluster-token", name]
    tool = bundled_tool("etcdutl", backup.etcd_version) or "etcdutl"
    restore = Command("", tool, "snapshot", "restore", f"{name}.db", *flags)
    members = heartbeat.members if heartbeat else ()
    lines: list[str] = []
    for member in members:
        if not member.started:
            continue
        flags = ["--name", member.name, "--initial-cluster", initial_cluster(heartbeat)]
        flags += ["--initial-advertise-peer-urls", ",".join(member.listed_urls)]
        lines.append(printable(f"# on {member.name}:"))
        lines.append(printable(restore.with_options(*flags).line))
    fetch = Command("e2d snapshot fetch", *given, "--output", f"{name}.db")
    line = parse_line(backup.etcd_version)
    setup = EtcdSetup(distribution=distribution, wait_seconds=LONGEST_WAIT)
    return _STEPS.format(
        build=build,
        container=_IN_CONTAINER if setup.is_container else "",
        fetch=fetch.line,
        restore="\n  ".join(lines) or restore.line,
        swap="\n".join(
            setup.steps("restored.etcd", name, line, _SHRINK, REVOKE_SESSIONS)
        ),
    )
