"""Says in the preview of a restore what changes for etcd's users and clients."""

from __future__ import annotations

from collections.abc import Container, Iterator, Mapping
from contextlib import suppress
from functools import partial
from typing import BinaryIO

from e2d.archive.bbolt.reader import BboltError
from e2d.archive.database import AuthState
from e2d.cli.backups.applications import (
    KUBERNETES,
    PATRONI,
    Applications,
    applications_in,
    member_has,
    preview_lines,
)
from e2d.cli.backups.logins import (
    READ_ERRORS,
    Users,
    check_login,
    fetched,
    needs_login_check,
    read_users,
    stale_files,
)
from e2d.cli.backups.output import progress_bar
from e2d.cli.terminal import Failed
from e2d.cluster.wording import list_names
from e2d.config.configuration import Configuration
from e2d.etcd.client.access import declared_logins, etcd_login
from e2d.etcd.client.building import make_client
from e2d.etcd.data.database import read_auth_enabled
from e2d.interfaces import (
    EtcdError,
    EtcdUnavailable,
)
from e2d.model.tls_stage import TLSStage
from e2d.snapshots.reading.choosing import Backup
from e2d.snapshots.restoring.fetching import SnapshotFetcher
from e2d.support.files import database_in, open_regular
from e2d.support.machine.threads import SnapshotThreads
from e2d.undo.sources import look_at_cluster

_CHOSEN_KEYS = (
    "WARNING: this file has only chosen keys, and is not a whole backup. All other"
    " keys, and all users and roles, will be gone."
)


async def describe_clients(
    configuration: Configuration,
    pool: SnapshotThreads,
    fetcher: SnapshotFetcher,
    backup: Backup,
    path: str | None,
) -> list[str]:
    """
    Describe how a restore would change etcd's users, roles and authentication, and
    what it means for Kubernetes and Patroni.

    An error becomes one of the lines, since it does not prevent the restore.

    :param path: the backup's file; None if it is in the store.
    :raises Failed: a file of chosen keys would switch authentication off.
    """
    auth = None if backup.manifest is None else backup.manifest.auth
    lines = []
    database = database_in(configuration.data_dir)
    kubernetes = await pool.run(partial(member_has, KUBERNETES, configuration.data_dir))
    patroni = await pool.run(partial(member_has, PATRONI, configuration.data_dir))
    client = make_client(configuration, pool)
    current = None
    folder = None
    warnings = []
    own = {login.user.encode() for login in declared_logins(configuration)}
    try:
        try:
            folder = (await look_at_cluster(pool.reactor, client, progress_bar)).folder
            # etcd's API does not show whether a password differs.
            with open(database, "rb", opener=open_regular) as file:
                current = _read_steady(file)
        except (EtcdError, OSError, BboltError) as error:
            reason = (
                "etcd is not serving" if isinstance(error, EtcdUnavailable) else error
            )
            lines.append(f"Users and roles were not compared with today's: {reason}.")
        is_same = current and (current.auth, folder) == (auth, backup.folder)
        must_check = current or needs_login_check(configuration, auth)
        if auth is None or (must_check and not is_same):
            async with fetched(fetcher, backup) as file:
                restored, in_backup = read_users(file), applications_in(file)
            warnings = check_login(configuration, restored)
            kubernetes = kubernetes or in_backup.kubernetes
            patroni = patroni or in_backup.patroni
            auth = restored.auth
            if current is not None:
                lines += _differences("Users", current.users, restored.users, own)
                lines += _differences("Roles", current.roles, restored.roles)
    except READ_ERRORS as error:
        lines.append(f"WARNING: cannot read the snapshot's users and roles: {error}")
    finally:
        await client.close()
    warnings += await pool.run(partial(_check_file, configuration, auth, path))
    lines = lines or [f"{'Other users' if own else 'Users'} and roles stay the same."]
    lines = [*preview_lines(Applications(kubernetes, patroni)), *lines]
    warnings += stale_files(configuration, current) if current else []
    return [*lines, _describe_auth(configuration, current, auth), *warnings]


def chosen_keys_warning(auth: AuthState) -> list[str]:
    """
    The warning for a file from ``e2d snapshot fetch --prefix``, if it is one.

    Only such a file has no revision of its users: etcd stores one when it first starts.
    """
    return [] if auth.revision else [_CHOSEN_KEYS]


def _check_file(
    configuration: Configuration, auth: AuthState | None, path: str | None
) -> list[str]:
    """
    Warn of a file of chosen keys, or refuse it if it would switch authentication off.

    Scripts restore such files, and nobody reads their previews. This blocks.
    """
    if path is None:
        return []
    with suppress(OSError, BboltError), open(path, "rb", opener=open_regular) as file:
        auth = auth or read_users(file).auth  # there was no room to unpack it
    warning = [] if auth is None else chosen_keys_warning(auth)
    declared = configuration.etcd.auth
    if not warning or (declared and declared.enable):
        return warning
    is_on = read_auth_enabled(configuration.data_dir)
    if is_on is None:  # a spare, or a node that has lost its data
        is_on = etcd_login(configuration) is not None
    if is_on:
        raise Failed(
            "this file has only chosen keys and no users, so restoring it would switch"
            " authentication off: first set etcd.auth.enable and"
            " etcd.auth.rootPasswordFile on every node, and reload e2d"
        )
    return warning


def _describe_auth(
    configuration: Configuration, current: Users | None, auth: AuthState | None
) -> str:
    declared = configuration.etcd.auth
    if declared and declared.enable and not (auth and auth.enabled):
        return "Authentication will be on, because etcd.auth.enable is set."
    if auth is None:
        return "WARNING: authentication may be OFF after the restore."
    if current is not None and current.auth.enabled == auth.enabled:
        return f"Authentication stays {'on' if auth.enabled else 'off'}."
    on = "Authentication will be on."
    return on if auth.enabled else _describe_off(configuration, current)


def _describe_off(configuration: Configuration, current: Users | None) -> str:
    """Say who has access without authentication, which is on today or may be."""
    if configuration.tls_stage < TLSStage.TLS:
        return "WARNING: authentication will be OFF: anybody can read and write."
    access = "anybody with a client certificate can read and write."
    if current or configuration.etcd.auth:
        return f"WARNING: authentication will be OFF: {access}"
    return f"Authentication by etcd's users is off in this backup: {access}"


def _read_steady(file: BinaryIO) -> Users:
    """
    Read the users and roles of a database that etcd is writing.

    They are read twice and must match, since a page may be torn.
    """
    if (users := read_users(file)) != read_users(file):
        raise BboltError("they are being changed")
    return users


def _differences(
    kind: str,
    current: Mapping[bytes, bytes],
    restored: Mapping[bytes, bytes],
    left_out: Container[bytes] = (),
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
        ordered = sorted(name for name in names if name not in left_out)
        if shown := [name[:64].decode(errors="replace") for name in ordered]:
            yield f"{kind} that {change}: {list_names(shown)}"
