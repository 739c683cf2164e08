"""Makes the snapshot store of a configuration."""

from __future__ import annotations

import os
import re
from collections.abc import Callable
from contextlib import suppress
from copy import copy
from functools import cache

from attrs import evolve

from e2d.advice.masking import masked_query
from e2d.advice.problem import Problem
from e2d.config.configuration import Configuration
from e2d.config.sections.snapshot import CopyS3Options, other_scheme
from e2d.interfaces import ISnapshotStore, StoreError
from e2d.snapshots.plugins import open_plugin
from e2d.snapshots.stores.azure.settings import URL, account_of
from e2d.snapshots.stores.directory import DirectoryStore
from e2d.snapshots.stores.wrappers import LazyStore
from e2d.support.files import RunInPool
from e2d.support.machine.mounts import missing_mount

_KEY_START = r"(?<![\w./@=-])snapshot\."
"""Begins the name of a key, wherever it stands in a message, but not within a path."""

_OTHER_SERVER = (
    ". To copy to another server, give -c a configuration with the old one in"
    " snapshot.s3, the new one in snapshot.copy.s3, and no snapshot.copy.file"
)


def make_store(
    configuration: Configuration,
    run_in_pool: RunInPool,
    *,
    for_ticks: bool = False,
    by_ranges: bool = True,
) -> LazyStore:
    """
    Make the snapshot store that the setting ``snapshot.file`` names. It must be set.

    The store is opened at its first use, so that etcd starts even if the store hangs.

    :param for_ticks: whether a `DirectoryStore` may reuse file names from an earlier
        listing. Other stores ignore it.
    :param by_ranges: whether an S3 store may download parts of a large object in
        parallel, which is faster but takes 32 MiB of memory.
    """
    url = configuration.snapshot.file
    assert url is not None

    def open_store() -> ISnapshotStore:
        if url.startswith("file://"):
            if url == configuration.snapshot.copy.file and (problem := unmounted(url)):
                raise StoreError(problem)  # only the backups may go below the mount
            root, original = _paths_of(url)
            data_dir = configuration.data_dir
            return DirectoryStore(
                url, root, original, run_in_pool, data_dir, for_ticks=for_ticks
            )
        if other_scheme(url) is not None:
            return open_plugin(url, run_in_pool)
        # Imported late, since that takes 25 MB and a quarter of a second.
        from e2d.snapshots.stores.s3.store import open_s3_store

        store = open_s3_store(url, configuration.snapshot, run_in_pool)
        return store if by_ranges else store.without_ranges()

    return LazyStore(masked_query(url), run_in_pool, open_store)


def at_url(configuration: Configuration, url: str) -> Configuration:
    """
    Return the configuration with another store URL as its ``snapshot.file``.

    This lets `make_store` open any store, such as the second one that backups are
    copied to.
    """
    snapshot = configuration.snapshot
    if url != snapshot.file and snapshot.copy.s3 != CopyS3Options():
        snapshot = evolve(snapshot, s3=snapshot.copy.s3)
    return evolve(configuration, snapshot=evolve(snapshot, file=url))


def make_store_at(
    configuration: Configuration, url: str, run_in_pool: RunInPool
) -> LazyStore:
    """
    Create the snapshot store for any URL.

    Its errors name the configuration keys that apply to that URL.
    """
    if url == configuration.snapshot.file:
        return make_store(configuration, run_in_pool)
    has_s3 = configuration.snapshot.copy.s3 != CopyS3Options()
    keys = "file|retention|s3" if has_s3 else "file|retention"

    def rename(text: str) -> str:
        if url != configuration.snapshot.copy.file:
            text = re.sub(f"{_KEY_START}file", "the URL", text)
        return re.sub(f"{_KEY_START}(?={keys})", "snapshot.copy.", text)

    async def run[T](function: Callable[[], T]) -> T:
        try:
            return await run_in_pool(function)
        except StoreError as error:
            renamed = copy(error)
            problem = Problem.of(error).converted(rename)
            renamed.args = (problem if problem.remedy else problem.text,)
            raise renamed from None

    return make_store(at_url(configuration, url), run)


def make_copy_store(
    configuration: Configuration, run_in_pool: RunInPool
) -> LazyStore | None:
    """
    Create the second store, to which backups are copied; None if ``snapshot.copy.file``
    is not set.
    """
    url = configuration.snapshot.copy.file
    return None if url is None else make_store_at(configuration, url, run_in_pool)


def for_target(configuration: Configuration, source: str, target: str) -> Configuration:
    """
    Return the configuration with which the target of a copy is opened.

    In a move to another server, both stores may have the URL in ``snapshot.file``. Then
    ``snapshot.copy.s3`` applies to the target, unless it belongs to a regular copy.
    """
    snapshot = configuration.snapshot
    if source == target and snapshot.copy.file is None:
        return evolve(configuration, snapshot=evolve(snapshot, file=None))
    return configuration


def require_apart(configuration: Configuration, source: str, target: str) -> None:
    """
    Check that two URLs name separate snapshot stores. Blocks.

    :raises StoreError: they name the same store, or one is inside the other.
    """
    sides = (configuration, source), (for_target(configuration, source, target), target)
    outer, inner = sorted(_canonical_location(*side) for side in sides)
    if inner.startswith(outer):
        hint = _OTHER_SERVER if source == target and is_s3(source) else ""
        raise StoreError(
            f"{source} and {target} are the same store, or one is inside the other:"
            f" copy to another location{hint}"
        )


def _canonical_location(configuration: Configuration, url: str) -> str:
    """The canonical form of a store's URL, for comparisons. It ends with a slash."""
    if url.startswith("file://"):
        return os.path.join(os.path.realpath(_paths_of(url)[0]), "")
    if is_s3(url):
        with suppress(ImportError):  # the store's first use reports it
            from e2d.snapshots.stores.s3.client import S3Location

            options = at_url(configuration, url).snapshot.s3
            place = S3Location.from_url(url, options)
            return f"{place.endpoint}".rstrip("/") + f"/{place.bucket}/{place.prefix}"
    if azure := URL.fullmatch(url):
        url = f"az://{account_of(azure, os.environ)}/{url[azure.start('container') :]}"
    return url.rstrip("/") + "/"


def folder_url(url: str) -> str:
    """The URL of the folder with a built-in store's backups. Blocks."""
    if url.startswith("file://"):
        with suppress(FileNotFoundError, NotADirectoryError):
            os.stat(url.removeprefix("file://"))  # a hidden directory is not missing
        return f"file://{_paths_of(url)[0]}/"
    from e2d.snapshots.stores.s3.client import S3Location

    place = S3Location.from_url(url, CopyS3Options())
    return f"{place.endpoint or 's3:/'}/{place.bucket}/{place.prefix}"


def unmounted(url: str) -> str | None:
    """The reason to think that a ``file://`` store is not mounted, if any. Blocks."""
    path = url.removeprefix("file://")
    return None if path == url else missing_mount(path)


def is_s3(url: str) -> bool:
    """Whether a store's URL is accessed through the S3 API, and needs botocore."""
    return not url.startswith("file://") and other_scheme(url) is None


def _paths_of(url: str) -> tuple[str, str | None]:
    """
    The root directory of a ``file://`` store, and the path at which Go e2d would keep
    its snapshot, if any. Blocks.
    """
    rest = url.removeprefix("file://")
    path = os.path.abspath(rest)
    if rest.endswith("/") or _is_own_directory(path):
        return path, None
    # Go e2d writes its snapshot to a file with the configured name.
    return f"{path}.e2d", path


@cache
def _is_own_directory(path: str) -> bool:
    """
    Whether backups go into the configured path itself, rather than into ``PATH.e2d``
    beside it.

    The answer is cached. Otherwise it could change when a mount is lost, and later
    backups would go to another directory.

    :raises StoreError: the answer is on a volume that is not mounted yet.
    """
    exists = os.path.exists(path) or os.path.isdir(f"{path}.e2d")
    if not exists and (problem := missing_mount(path)):
        raise StoreError(problem)
    return os.path.isdir(path) and not os.path.isdir(f"{path}.e2d")


def store_of_file(path: str, run_in_pool: RunInPool) -> ISnapshotStore:
    """
    Open a file's parent directory as a store, to read the file as a stored object.
    """
    return DirectoryStore(
        path, os.path.dirname(os.path.abspath(path)), None, run_in_pool
    )
