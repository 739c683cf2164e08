"""Says in the preview of a restore what changes for etcd's users and clients."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from functools import partial
from typing import BinaryIO

from attrs import evolve, frozen

from e2d.archive.bbolt.reader import BboltError, open_database
from e2d.archive.database import AuthState
from e2d.archive.errors import ArchiveError
from e2d.cli.backups.applications import (
    KUBERNETES,
    PATRONI,
    Applications,
    applications_in,
    member_has,
    preview_lines,
)
from e2d.cli.backups.output import progress_bar
from e2d.cluster.wording import list_names
from e2d.config.configuration import Configuration
from e2d.etcd.client.building import make_client
from e2d.interfaces import (
    EtcdError,
    EtcdUnavailable,
    StoreError,
)
from e2d.snapshots.reading.choosing import Backup
from e2d.snapshots.restoring.fetching import SnapshotFetcher
from e2d.support.files import database_in, reader_of
from e2d.support.machine.threads import SnapshotThreads
from e2d.undo.sources import look_at_cluster
from e2d.undo.temporary_files import UndoError, require_space, scratch_file


@frozen
class _Users:
    """A database's users and roles, by their names, as etcd encodes them."""

    auth: AuthState
    users: Mapping[bytes, bytes]
    roles: Mapping[bytes, bytes]


async def describe_clients(
    configuration: Configuration,
    pool: SnapshotThreads,
    fetcher: SnapshotFetcher,
    backup: Backup,
) -> list[str]:
    """
    Describe how a restore would change etcd's users, roles and authentication, and
    what it means for Kubernetes and Patroni.

    An error becomes one of the lines, since it does not prevent the restore.
    """
    auth = None if backup.manifest is None else backup.manifest.auth
    lines = []
    database = database_in(configuration.data_dir)
    kubernetes = await pool.run(partial(member_has, KUBERNETES, configuration.data_dir))
    patroni = await pool.run(partial(member_has, PATRONI, configuration.data_dir))
    client = make_client(configuration, pool)
    current = None
    folder = None
    try:
        try:
            folder = (await look_at_cluster(pool.reactor, client, progress_bar)).folder
            # etcd's API does not show whether a password differs.
            with open(database, "rb") as file:
                current = _read_steady(file)
        except (EtcdError, OSError, BboltError) as error:
            reason = (
                "etcd is not serving" if isinstance(error, EtcdUnavailable) else error
            )
            lines.append(f"Users and roles were not compared with today's: {reason}.")
        if auth is None or (
            current and (current.auth, folder) != (auth, backup.folder)
        ):
            restored, in_backup = await _fetch(fetcher, backup)
            kubernetes = kubernetes or in_backup.kubernetes
            patroni = patroni or in_backup.patroni
            auth = restored.auth
            if current is not None:
                lines += _differences("Users", current.users, restored.users)
                lines += _differences("Roles", current.roles, restored.roles)
    except (ArchiveError, StoreError, UndoError, OSError, BboltError) as error:
        lines.append(f"WARNING: cannot read the snapshot's users and roles: {error}")
    finally:
        await client.close()
    lines = lines or ["Users and roles stay the same."]
    lines = [*preview_lines(Applications(kubernetes, patroni)), *lines]
    return [*lines, _describe_auth(configuration, current, auth)]


def _describe_auth(
    configuration: Configuration, current: _Users | None, auth: AuthState | None
) -> str:
    declared = configuration.etcd.auth
    if declared and declared.enable and not (auth and auth.enabled):
        return "Authentication will be on, because etcd.auth.enable is set."
    if auth is None:
        return "WARNING: authentication may be OFF after the restore."
    if current is not None and current.auth.enabled == auth.enabled:
        return f"Authentication stays {'on' if auth.enabled else 'off'}."
    off = "WARNING: authentication will be OFF: anybody can read and write."
    return "Authentication will be on." if auth.enabled else off


async def _fetch(
    fetcher: SnapshotFetcher, backup: Backup
) -> tuple[_Users, Applications]:
    """Read a snapshot's users, and which applications it holds."""
    size = 0 if backup.manifest is None else backup.manifest.snapshot_bytes
    with scratch_file(size) as file, progress_bar("reading users", size) as show:

        def grown(done: int) -> None:
            require_space(0)
            show(done)

        await fetcher.write(evolve(backup, up_to=None), file, grown)
        file.flush()
        return read_users(file), applications_in(file)


def _read_steady(file: BinaryIO) -> _Users:
    """
    Read the users and roles of a database that etcd is writing.

    They are read twice and must match, since a page may be torn.
    """
    if (users := read_users(file)) != read_users(file):
        raise BboltError("they are being changed")
    return users


def read_users(file: BinaryIO) -> _Users:
    """Read the users and roles from an etcd database file."""
    database = open_database(reader_of(file), whole=True)
    auth, users, roles = (
        dict(database.pairs(bucket)) for bucket in (b"auth", b"authUsers", b"authRoles")
    )
    return _Users(AuthState.of_bucket(auth), users, roles)


def _differences(
    kind: str, current: Mapping[bytes, bytes], restored: Mapping[bytes, bytes]
) -> Iterator[str]:
    for change, names in (
        ("come back", restored.keys() - current.keys()),
        ("go away", current.keys() - restored.keys()),
        (
            "are changed",
            {
                name
                for name in current.keys() & restored.keys()
                if current[name] != restored[name]
            },
        ),
    ):
        if shown := [name[:64].decode(errors="replace") for name in sorted(names)]:
            yield f"{kind} that {change}: {list_names(shown)}"
