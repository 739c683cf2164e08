"""Tests the backup store for ``e2d init``, and makes it usable for the service."""

from __future__ import annotations

import os
import pwd
import re
import stat
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from e2d.archive.names import PERMIT, is_foreign
from e2d.cli.backups.access import store_threads
from e2d.cli.init.service_needs import HIDDEN_FROM_SERVICE, with_account
from e2d.cli.terminal import Failed, WrongUsage, print_note
from e2d.config import Configuration
from e2d.interfaces import IDaemonReactor, ISnapshotStore, RemovalDenied, StoreError

_TEST_OBJECT = "e2d-init"
_TEST_CONTENT = b"e2d init tests the store with this object. You may delete it.\n"

CLOSED_TO_SERVICE = (*HIDDEN_FROM_SERVICE, "/boot/", "/etc/", "/usr/")
"""
The directories that e2d's systemd units cannot write to, because they are hidden, or
``ProtectSystem`` makes them read-only.
"""

_USED = (
    "choose another --store. To add a machine or to restore, use the node/ directory of"
    " the first `e2d init`: new keys cannot open its backups"
)


def settings_for(url: str, out_dir: Path) -> dict[str, object]:
    """
    The ``snapshot`` settings for a store's URL or path, valid on every node.

    :raises StoreError: the user's AWS profile cannot be read.
    """
    path = url.removeprefix("file://")
    if not path:
        raise WrongUsage("--store is empty; give s3://bucket/path/, or a directory")
    if not re.match(r"[\w+.-]+:/", path):
        if Path(os.path.realpath(out_dir)).is_relative_to(os.path.realpath(path)):
            raise WrongUsage("the keys would be in the store; choose another --out-dir")
        url = f"file://{os.path.abspath(path)}"
    keys: dict[str, object] = {"file": with_account(url).removesuffix("/") + "/"}
    if re.fullmatch(r"(s3|https?)://[^@?]+", url):  # errors quote it: no secrets
        with suppress(ImportError):  # the store's first use reports it
            from e2d.cli.init.aws import s3_settings

            if s3 := s3_settings(url):
                keys["s3"] = s3
    return keys


async def try_store(reactor: IDaemonReactor, configuration: Configuration) -> str:
    """
    Check that the store is empty and usable, and say what was tested. For a new
    cluster, leave the permit for its first start there.

    :raises Failed: the store cannot be listed, written or read, or is not empty.
    """
    from e2d.snapshots.opening import make_store, unmounted
    from e2d.snapshots.reading.lost import look_elsewhere
    from e2d.snapshots.stores.adapters import try_upload
    from e2d.snapshots.writing.claiming import write_permit

    advice = "Nothing was written"
    is_new = _is_for_new_cluster(configuration)
    if is_new:
        advice += (
            ". If only the nodes can reach the store, give --store none, and then"
            " uncomment the sections snapshot and recovery in e2d.yaml"
        )
    with store_threads(reactor) as pool:
        store = make_store(configuration, pool.run)
        # A permit below the mount point would count whenever the mount is missing.
        if reason := await pool.run(lambda: unmounted(store.url)):
            raise Failed(f"{reason}. {advice}")
        try:
            await _require_empty(
                store, may_have_permit=not configuration.recovery.observe
            )
            lost = await look_elsewhere(store, None, reactor)
            if lost.places:
                raise Failed(
                    f"{store.url} has deleted backups (`e2d explain E2D-H29`); {_USED}"
                )
            if problem := lost.unchecked or lost.failure:
                print_note(str(problem))
            await try_upload(store, _TEST_OBJECT)
            tested = f"The store {store.url} is empty. {await _try_object(store)}."
            if is_new:
                await write_permit(store)
                tested += f" Left {PERMIT} there, which permits the first start."
        except StoreError as error:
            raise Failed(f"{error}. {advice}") from None
    return tested


def _is_for_new_cluster(configuration: Configuration) -> bool:
    """Whether a file of ``e2d init`` is neither an agent's nor one for a takeover."""
    return not (configuration.is_agent or configuration.recovery.observe)


async def _require_empty(store: ISnapshotStore, *, may_have_permit: bool) -> None:
    page = await store.objects_after("", 4)
    # An earlier `e2d init` has left a permit, if the operator has begun again.
    ignored = PERMIT if may_have_permit else None
    names = [stored.name for stored in page.objects if stored.name != ignored]
    if store.url.startswith("file://"):
        names += _closed_folders(Path(store.url.removeprefix("file://")))
    if not names:
        return
    advice = _USED
    if names in ([_TEST_OBJECT], [PERMIT]):
        advice = "an earlier `e2d init` has left it there: delete it"
    elif all(map(is_foreign, names)):
        advice = "give --store a new, empty folder, which may be inside this one"
    raise Failed(f"{store.url} is not empty: it has {names[0]}; {advice}")


def _closed_folders(directory: Path) -> Iterator[str]:
    """The folders that root sees to be empty, but the service's user may not read."""
    with suppress(OSError):
        for path in directory.iterdir():
            info = path.lstat()
            is_closed = stat.S_ISDIR(info.st_mode) and not service_may_list(info)
            if is_closed and path.name != "lost+found":
                yield f"{path.name}/"


def service_may_list(folder: os.stat_result) -> bool:
    """Whether a folder's mode lets the user ``e2d`` read and enter it."""
    needed = stat.S_IROTH | stat.S_IXOTH
    with suppress(KeyError):
        user = pwd.getpwnam("e2d")
        if folder.st_uid == user.pw_uid:
            needed = stat.S_IRUSR | stat.S_IXUSR
        elif folder.st_gid in os.getgrouplist("e2d", user.pw_gid):
            needed = stat.S_IRGRP | stat.S_IXGRP
    return folder.st_mode & needed == needed


async def _try_object(store: ISnapshotStore) -> str:
    """
    Write, read and delete an object, and say what worked.

    An object that stays would keep the nodes from creating a cluster. So none is
    written if the store refuses to delete it beforehand.
    """
    from e2d.snapshots.stores.objects import exists, read_document

    try:
        await store.remove(_TEST_OBJECT)
    except RemovalDenied as error:
        await exists(store, _TEST_OBJECT)
        print_note(str(error))
        return (
            "It accepts uploads, but FORBIDS DELETING, so it will grow without limit"
            " (`e2d explain E2D-W61`). Reading was not tested, since a test object"
            " would stay: test the first backup as keep/README says"
        )
    try:
        await store.write(_TEST_OBJECT, _TEST_CONTENT)
        if await read_document(store, _TEST_OBJECT) != _TEST_CONTENT:
            raise StoreError(f"{store.url} returns other data than it was given")
    finally:
        try:
            await store.remove(_TEST_OBJECT)
        except StoreError as error:
            raise Failed(f"{error}. Delete {_TEST_OBJECT} there yourself") from None
    return "Writing, reading and deleting work"


def prepare(configuration: Configuration) -> Iterator[str]:
    """
    Give e2d's systemd service write access to the backup store if possible, and yield
    notes on what the operator must still do.
    """
    url = configuration.snapshot.file
    if url is None:
        yield (
            "there are NO BACKUPS until you set the sections snapshot and recovery in"
            " e2d.yaml"
        )
        return
    if not url.startswith("file://"):
        return
    path = url.removeprefix("file://")
    yield f"all machines must share {path}, and it must survive their loss"
    if _is_for_new_cluster(configuration):
        yield (
            f"if the nodes' {path} is not this machine's, it lacks the permit: run"
            " `e2d recover --new-cluster` on one of them"
        )
    if f"{os.path.realpath(path)}/".startswith(CLOSED_TO_SERVICE):
        yield (
            f"the service CANNOT write to {path}, only `e2d run` can; for the service,"
            " begin again with a store below /mnt or /srv"
        )
    elif _give_to_service(path):
        yield f"{path} now belongs to the user e2d, who needs one uid on all machines"
    else:
        yield f"the service's user e2d must be able to write to {path} (not checked)"


def _give_to_service(path: str) -> bool:
    """
    Chown a directory to the user ``e2d``, and return whether that user now owns it.

    It is only changed if root owns it, and it is empty, not shared and not a link. The
    permit goes to that user too, who could not delete it in a sticky directory.
    """
    with suppress(KeyError, OSError):
        user = pwd.getpwnam("e2d")
        info = os.stat(path)
        is_shared = info.st_mode & (stat.S_IWGRP | stat.S_IWOTH)
        is_empty = set(os.listdir(path)) <= {"lost+found", PERMIT}
        is_link = os.path.realpath(path) != os.path.normpath(path)
        if info.st_uid == 0 and is_empty and not is_shared and not is_link:
            os.chown(path, user.pw_uid, user.pw_gid)
        with suppress(OSError):
            os.lchown(os.path.join(path, PERMIT), user.pw_uid, user.pw_gid)
        return os.stat(path).st_uid == user.pw_uid
    return False
