"""Reads a backup's users, and checks before a restore that e2d could log in to it."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterator, Mapping
from contextlib import asynccontextmanager, suppress
from functools import partial
from typing import BinaryIO

from attrs import evolve, frozen

from e2d.archive.bbolt.reader import BboltError, open_database
from e2d.archive.database import AuthState
from e2d.archive.errors import ArchiveError
from e2d.cli.backups.access import make_fetcher
from e2d.cli.backups.options import KeyOptions
from e2d.cli.backups.output import progress_bar
from e2d.cli.daemon.loading import load_quietly
from e2d.config import needs
from e2d.config.configuration import Configuration
from e2d.config.problems import ConfigurationError
from e2d.config.sections.etcd import ROOT
from e2d.etcd.certs.pem_files import CertificateError, read_certificates
from e2d.etcd.client.access import declared_logins, etcd_login, own_etcd_tls
from e2d.etcd.data.wal import WalError
from e2d.etcd.scratch.passwords import accepts, roles_of
from e2d.etcd.scratch.server import WAY_INTO_RESTORED_DATA
from e2d.interfaces import EtcdError, StoreError
from e2d.pki.certificates import common_name_of
from e2d.snapshots.opening import make_store
from e2d.snapshots.reading.choosing import Backup
from e2d.snapshots.restoring.fetching import SnapshotFetcher
from e2d.support.deadlines import TimedOut, within
from e2d.support.files import database_in, open_regular, reader_of
from e2d.support.machine.threads import SnapshotThreads
from e2d.undo.temporary_files import UndoError, require_space_and, scratch_file

READ_ERRORS = (ArchiveError, StoreError, UndoError, OSError, BboltError)
"""What `fetched` and `read_users` may raise."""

_CHECK_SECONDS = 15.0
"""A large backup or a slow store must not hold up the preview of a recovery."""


@frozen
class Users:
    """A database's users and roles, by their names, as etcd encodes them."""

    auth: AuthState
    users: Mapping[bytes, bytes]
    roles: Mapping[bytes, bytes]


def read_users(file: BinaryIO) -> Users:
    """Read the users and roles from an etcd database file."""
    database = open_database(reader_of(file), whole=True)
    auth, users, roles = (
        dict(database.pairs(bucket)) for bucket in (b"auth", b"authUsers", b"authRoles")
    )
    return Users(AuthState.of_bucket(auth), users, roles)


@asynccontextmanager
async def fetched(fetcher: SnapshotFetcher, backup: Backup) -> AsyncIterator[BinaryIO]:
    """Fetch a backup's snapshot, which has its users, into a temporary file."""
    size = 0 if backup.manifest is None else backup.manifest.snapshot_bytes
    with scratch_file(size) as file, progress_bar("reading users", size) as show:
        grown = partial(require_space_and, show)
        await fetcher.write(evolve(backup, up_to=None), file, grown)
        file.flush()
        yield file


def needs_login_check(configuration: Configuration, auth: AuthState | None) -> bool:
    """
    Whether a restore depends on the passwords in a backup.

    :param auth: the backup's state of authentication; None if it is not known.
    """
    return (auth is None or auth.enabled) and not declared_logins(configuration)


def check_login(configuration: Configuration, restored: Users) -> list[str]:
    """A warning if e2d could not log in to data with these users. Blocks."""
    if not needs_login_check(configuration, restored.auth):
        return []
    try:
        problem = _login_problem(configuration, restored.users)
    except (EtcdError, CertificateError, WalError) as error:
        return [_unchecked(error)]
    if problem is None:
        return []
    return [
        f"WARNING: e2d's login to the restored data will fail, because {problem}."
        f" Nothing is restored then. First {WAY_INTO_RESTORED_DATA}."
    ]


def _login_problem(
    configuration: Configuration, users: Mapping[bytes, bytes]
) -> str | None:
    login = etcd_login(configuration)
    name = _name_in_certificate(configuration) if login is None else login.user
    if not name:
        return "the backup has authentication on, and etcd.auth is not set"
    if (user := users.get(name.encode())) is None:
        return f"the backup has no user {name!a}"
    if login is not None and not accepts(user, login):
        return (
            f"the password of {name!a} in the backup is not the one in {login.source}"
        )
    if ROOT.encode() not in roles_of(user):
        return f"the user {name!a} lacks the role root in the backup"
    return None


def _name_in_certificate(configuration: Configuration) -> str:
    """The user as which etcd treats e2d without a login; empty for none. Blocks."""
    tls = own_etcd_tls(configuration)
    cert = None if tls is None else tls.client_certificate()[0]
    return "" if cert is None else common_name_of(read_certificates(cert)[0])


def _unchecked(reason: object) -> str:
    return (
        "If the data has authentication on, e2d's login to it may fail. That was not"
        f" checked: {reason}."
    )


def stale_files(configuration: Configuration, current: Users) -> Iterator[str]:
    """Warn of each password that the restore would change to that of a file. Blocks."""
    for login in declared_logins(configuration):
        user = current.users.get(login.user.encode())
        with suppress(EtcdError):  # the daemon may be able to read it, and logs if not
            if user is not None and not accepts(user, login):
                yield (
                    f"WARNING: {login.source} does not have today's password of"
                    f" {login.user}. Update it first, or the restore changes that"
                    " password."
                )


async def check_recovery(
    config: str, pool: SnapshotThreads, *, from_backup: bool
) -> list[str]:
    """
    The warnings about passwords before ``e2d recover``. It takes a limited time.

    :param config: the daemon's configuration file.
    :param from_backup: whether the newest backup is restored, and no survivor's data.
    """
    if not config.startswith("/"):
        unknown = _unchecked("the daemon has no configuration file")
        return [unknown] if from_backup else []
    try:
        configuration = load_quietly(config, needs.UNDO).configuration
        if declared_logins(configuration):
            check = pool.run(lambda: _stale_for_member(configuration))
        elif from_backup:
            check = _check_newest(configuration, pool)
        else:
            return []
        return await within(pool.reactor, _CHECK_SECONDS, check)
    except TimedOut:
        return [_unchecked(f"its users were not read within {_CHECK_SECONDS:.0f} s")]
    except (ConfigurationError, *READ_ERRORS) as error:
        return [_unchecked(error)]


def _stale_for_member(configuration: Configuration) -> list[str]:
    """Run `stale_files` on this node's data, if it has any. Blocks."""
    with (
        suppress(FileNotFoundError),
        open(database_in(configuration.data_dir), "rb", opener=open_regular) as file,
    ):
        return list(stale_files(configuration, read_users(file)))
    return []


async def _check_newest(
    configuration: Configuration, pool: SnapshotThreads
) -> list[str]:
    if configuration.snapshot.file is None:
        return [_unchecked("snapshot.file is no longer set")]
    opening = KeyOptions(files=(), unsigned=False)
    store = make_store(configuration, pool.run)
    fetcher = await make_fetcher(configuration, opening, pool, store, only_to_open=True)
    backup, _point = await fetcher.choose_point(None)
    auth = None if backup.manifest is None else backup.manifest.auth
    if not needs_login_check(configuration, auth):
        return []
    async with fetched(fetcher, backup) as file:
        return check_login(configuration, read_users(file))
