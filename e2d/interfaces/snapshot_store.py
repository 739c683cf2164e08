"""A store of snapshots, such as a directory or an S3 bucket."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from datetime import datetime
from typing import Protocol

from attrs import field, frozen

from zope.interface import Attribute, Interface


class StoreError(Exception):
    """
    A call to the snapshot store failed, or it is not known whether it succeeded.

    The message says where, what is wrong, and what to do, in one line. e2d's own stores
    pass an `e2d.advice.problem.Problem` in its place.
    """


class ObjectMissing(StoreError):
    """The snapshot store has no such object."""


class ObjectUnreadable(StoreError):
    """
    The snapshot store refuses to send an object, and another attempt will not help.

    The object is archived, for example, or access to it or to its key is denied.
    """


class RemovalDenied(StoreError):
    """
    The snapshot store's access rules forbid e2d to remove an object, perhaps on
    purpose.
    """


@frozen
class StoredObject:
    """
    A completely written object in a snapshot store.

    :param name: relative to the store, with parts separated by ``/``.
    :param etag: as S3 lists it; other stores leave it out.
    """

    name: str
    size_bytes: int
    etag: str = field(default="", eq=False, repr=False, kw_only=True)


@frozen
class ObjectPage:
    """
    One page of the listing of a snapshot store.

    :param objects: in the order of their names.
    :param more: whether others may follow. Then this page has at least two objects.
    """

    objects: tuple[StoredObject, ...]
    more: bool = False


class BlockingReader(Protocol):
    """Reads an object of the snapshot store, in a thread that may block."""

    def read(self, size: int, /) -> bytes:
        """
        Read at most ``size`` bytes of the stored object; ``b""`` at the end, however
        often it is called.

        :raises StoreError: the connection broke off.
        """
        ...


class IUpload(Interface):
    """
    An object that is being uploaded to the snapshot store. It is invisible before
    `complete`.
    """

    async def write(piece: bytes) -> None:
        """Append bytes to the object that is being uploaded."""

    async def complete() -> None:
        """
        Finish the upload: make the object visible, and as durable as the snapshot store
        guarantees.
        """

    async def abort() -> None:
        """
        Abort the upload and delete what it wrote, as far as possible. Idempotent;
        raises nothing.

        If an object of that name existed before, either that or the new one must stay.
        """


class ISnapshotStore(Interface):
    """
    A store for backups, with named objects below one URL.

    Each coroutine may raise `StoreError`, and ends within a bounded time. Several nodes
    may use the store at once: incomplete objects are invisible.
    """

    url: str = Attribute("as it was configured, without credentials")

    async def objects() -> tuple[StoredObject, ...]:
        """
        List all objects in the snapshot store. e2d calls this only if a store has no
        `objects_after`.
        """

    async def objects_after(name: str, limit: int) -> ObjectPage:
        """
        List the snapshot store's objects whose names sort after ``name``, in all
        folders.

        :param name: need not be that of an object; "" for the beginning. A folder's
            name has its slash, without which SeaweedFS would skip the folder.
        :param limit: about how many are wanted; 4 or more.
        """

    async def original() -> StoredObject | None:
        """
        The snapshot that Go e2d wrote at the snapshot store's own URL; None if there is
        none.

        Its name is `e2d.model.recovery.ORIGINAL`. This e2d never writes it.
        """

    async def read[T](name: str, consume: Callable[[BlockingReader], T]) -> T:
        """
        Read an object of the snapshot store in a thread.

        :param consume: reads the object. Its result or exception is passed on.
        :raises ObjectMissing: there is no such object.
        :raises ObjectUnreadable: it is archived, or access to it is denied.
        """

    async def write(name: str, content: bytes) -> None:
        """
        Write a small object to the snapshot store, replacing any of the same name.
        """

    async def create(name: str, content: bytes) -> bool:
        """
        Write a small object to the snapshot store, unless there is one of that name.

        Of several calls at once, one succeeds. A store without conditional writes
        checks first and then writes, so there several may succeed.

        :return: False if the object exists. It may be the caller's own, written by an
            attempt whose answer was lost: its content tells.
        """

    async def upload(name: str, expected_bytes: int) -> IUpload:
        """
        Begin the upload of a large object to the snapshot store.

        :param expected_bytes: roughly its greatest possible length.
        """

    async def remove(name: str) -> None:
        """
        Delete an object from the snapshot store, if it exists.

        :raises RemovalDenied: e2d lacks the permission.
        """


class NoOldVersions(StoreError):
    """
    Old versions of the snapshot store's objects can't be listed: e2d lacks the right,
    or the server does not support it.
    """


@frozen(kw_only=True)
class ObjectVersion:
    """
    One write or deletion of an object in a snapshot store that keeps old versions.

    :param made_at: by the store's clock, perhaps in whole seconds.
    :param size_bytes: None for a deletion.
    """

    name: str
    version_id: str
    made_at: datetime
    size_bytes: int | None
    is_latest: bool


@frozen
class Period:
    """
    A span of time in a snapshot store's history. A moment has equal start and end; a
    span without an end lasts until now.
    """

    start: datetime
    end: datetime | None


@frozen
class VersionPage:
    """
    One page of the listing of a snapshot store's object versions.

    :param versions: in the order of their names, and of each name the newest first.
    :param following: the name and version that the next page follows; None at the end.
    """

    versions: Sequence[ObjectVersion]
    following: tuple[str, str | None] | None


class IOldVersions(Interface):
    """
    Reads old versions of a snapshot store's objects. A store's optional coroutine
    ``versions()`` returns this interface.
    """

    manual_way_back: str | None = Attribute(
        "How an operator restores old versions, once a listing has shown that e2d"
        " cannot; else None. Only the names in such a listing are in order."
    )
    unlisted: str | None = Attribute(
        "Which deleted objects the server may keep without listing them, once a listing"
        " has shown its kind; else None."
    )

    async def page(
        prefix: str, after: tuple[str, str | None], limit: int
    ) -> VersionPage:
        """
        List one page of the versions of the snapshot store's objects below a prefix.

        :param after: the name and version to continue after. Without a version, all
            versions of that name are skipped.
        :raises NoOldVersions: the versions can't be listed.
        """

    async def read[T](
        name: str, consume: Callable[[BlockingReader], T], version_id: str
    ) -> T:
        """
        Read one version of a stored object in a thread, like `ISnapshotStore.read`.
        """

    async def is_deleted(name: str) -> bool:
        """
        Whether the snapshot store reports an object as deleted when it is requested by
        name, as S3 does for a delete marker. Not all stores report that.
        """
