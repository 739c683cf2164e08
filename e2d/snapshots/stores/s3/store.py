"""A store in a bucket of S3, or of a service with the same API."""

from __future__ import annotations

from collections.abc import (
    AsyncIterator,
    Callable,
    Generator,
    Iterator,
    Sequence,
)
from contextlib import closing, contextmanager, suppress
from datetime import datetime
from enum import Enum, auto
from functools import partial
from http import HTTPStatus
from threading import Lock
from typing import Any

from attrs import define, field
from botocore.exceptions import (
    ClientError,
)

from zope.interface import implementer

from e2d.archive.manifest import HEARTBEAT_NAME
from e2d.archive.names import ClusterFolder
from e2d.config.sections.snapshot import Snapshots
from e2d.interfaces import (
    ORIGINAL,
    BlockingReader,
    ISnapshotStore,
    IUpload,
    ObjectMissing,
    ObjectPage,
    RemovalDenied,
    StoredObject,
    StoreError,
)
from e2d.snapshots.stores.ages import measure_age
from e2d.snapshots.stores.listing import all_objects
from e2d.snapshots.stores.objects import PieceReader, read_in_pool
from e2d.snapshots.stores.s3.batches import delete_batches
from e2d.snapshots.stores.s3.client import (
    Client,
    MultipartUpload,
    S3Location,
    S3Timeouts,
    connect,
    content_md5,
    part_bytes,
)
from e2d.snapshots.stores.s3.downloads import download
from e2d.snapshots.stores.s3.errors import as_store_error
from e2d.snapshots.stores.s3.listing import list_page, location_in_use
from e2d.snapshots.stores.s3.notices import BucketNotices
from e2d.snapshots.stores.s3.session import shared_loader
from e2d.snapshots.stores.s3.versions import BucketVersions
from e2d.support.files import RunInPool

_MAX_CONFLICTS = 5
"""
How often a conditional write is repeated after 409, which means that another request
for the object was under way (``IfNoneMatch`` in boto3's reference of ``put_object``).
"""


def open_s3_store(
    url: str,
    options: Snapshots,
    run_in_pool: RunInPool,
    timeouts: S3Timeouts = S3Timeouts(),  # noqa: B008 - it is frozen
) -> S3Store:
    """
    Create an S3 snapshot store that connects when it is first used.

    The exception is a URL whose path has an empty part, ``.`` or ``..``; see
    `S3Location.literal`. Then this blocks while it asks the bucket which spelling of
    the path is in use.

    :raises StoreError: the bucket did not answer that request.
    """
    place = S3Location.from_url(url, options.s3)
    make_client = partial(connect, url, place, options, timeouts, shared_loader())
    if place.literal is not None:
        with as_store_error(url, "list"), closing(make_client()) as client:
            place = location_in_use(client, place)
    notices = BucketNotices(url, place)
    return S3Store(url, place, make_client, run_in_pool, notices)


@implementer(ISnapshotStore)
@define(eq=False, repr=False)
class S3Store:
    """
    A snapshot store that keeps its objects in an S3 bucket, below a prefix.

    :param url: as configured.
    :param connect: makes the client; called in a thread, and again after a failure.
    """

    url: str
    _location: S3Location
    _connect: Callable[[], Client]
    _run_in_pool: RunInPool
    _notices: BucketNotices
    _client: Client | None = field(default=None, init=False)
    _connecting: Lock = field(factory=Lock, init=False)
    _ranging: Lock = field(factory=Lock, init=False)
    _has_tried_condition: bool = field(default=False, init=False)
    _versions: BucketVersions = field(init=False)

    def __attrs_post_init__(self) -> None:
        self._versions = BucketVersions(self.url, self._location, self.ask, self.read)

    async def objects(self) -> tuple[StoredObject, ...]:
        """List all objects below the store's prefix in the bucket."""
        return await all_objects(self)

    async def objects_after(self, name: str, limit: int) -> ObjectPage:
        """List one page of the objects whose names sort after ``name``."""
        return await self.objects_below("", name, limit)

    async def objects_below(self, prefix: str, name: str, limit: int) -> ObjectPage:
        """List one page of the objects that have a prefix and sort after ``name``."""
        return await self.ask(
            "list",
            lambda client: list_page(client, self._location, name, limit, prefix),
        )

    async def original(self) -> StoredObject | None:
        """Return the snapshot that Go e2d wrote at the configured key, if any."""
        if self._location.original is None:
            return None
        try:
            answer = await self.ask(
                "read", lambda client: client.head_object(**self._request_key(ORIGINAL))
            )
        except ObjectMissing:
            return None
        return StoredObject(ORIGINAL, answer["ContentLength"])

    async def age(self, name: str) -> float | None:
        """Measure an object's age in seconds; see `e2d.snapshots.stores.ages`."""
        return await measure_age(self, name, self._modified_at)

    async def _modified_at(self, name: str) -> datetime | None:
        answer = await self.ask(
            f"read {name}", lambda client: client.head_object(**self._request_key(name))
        )
        modified_at: datetime | None = answer.get("LastModified")
        return modified_at

    def without_ranges(self) -> S3Store:
        """Turn off parallel range downloads to save memory, and return this store."""
        self._ranging.acquire(blocking=False)
        return self

    async def read[T](
        self,
        name: str,
        consume: Callable[[BlockingReader], T],
        version: str | None = None,
    ) -> T:
        """
        Download an object, by calling ``consume`` with a reader in a thread.

        :param version: the ID of an old version to read; None for the current version.
        """
        key = self._request_key(name) | ({"VersionId": version} if version else {})

        def content() -> Generator[bytes]:
            with self._using_client(f"read {name}") as client:
                yield from download(partial(client.get_object, **key), self._ranging)

        pieces = content()

        def opened() -> BlockingReader:
            next(pieces)
            return PieceReader(pieces)

        def consume_and_close(reader: BlockingReader) -> T:
            with closing(pieces):
                return consume(reader)

        return await read_in_pool(self._run_in_pool, opened, consume_and_close)

    async def write(self, name: str, content: bytes) -> None:
        """Write a small object in one request, replacing any of the same name."""
        request = self._put_request(name, content)
        await self.ask(f"write {name}", lambda client: client.put_object(**request))
        if name.endswith(f"/{HEARTBEAT_NAME}") and not self._has_tried_condition:
            # Only a store that ignores the condition accepts the same write again. That
            # cannot harm a heartbeat, which is replaced all the time.
            self._has_tried_condition = True
            with suppress(StoreError):
                put = await self.ask(f"write {name}", partial(_put_if_absent, request))
                if put is not _Put.EXISTS:
                    self._notices.note_no_conditions()

    async def create(self, name: str, content: bytes) -> bool:
        """
        Write an object unless it exists, and return whether it was written.

        Some servers ignore ``If-None-Match: *``, so a HEAD request comes first.
        """
        key = self._request_key(name)
        try:
            await self.ask(f"read {name}", lambda client: client.head_object(**key))
        except ObjectMissing:
            request = self._put_request(name, content)
        else:
            return False
        put = await self.ask(f"write {name}", partial(_put_if_absent, request))
        if put is _Put.WRITTEN_WITHOUT_CONDITION:
            self._notices.note_no_conditions()
        return put is not _Put.EXISTS

    async def upload(self, name: str, expected_bytes: int) -> IUpload:
        """Begin a multipart upload of a large object to the S3 bucket."""
        answer = await self.ask(
            f"write {name}",
            lambda client: client.create_multipart_upload(**self._request_key(name)),
        )
        return MultipartUpload(
            call=self.ask,
            url=self.url,
            name=name,
            key=self._request_key(name),
            upload_id=answer["UploadId"],
            part_bytes=part_bytes(expected_bytes),
        )

    async def remove(self, name: str) -> None:
        """Delete an object from the bucket. A missing object is not an error."""
        # The message does not name the object. So if the bucket forbids removals, it is
        # the same each time, and logged once.
        # Google Cloud Storage answers 404 if there is no such object.
        with suppress(ObjectMissing):
            answer = await self.ask(
                "remove objects",
                lambda client: client.delete_object(**self._request_key(name)),
            )
            await self._notices.note_removal(answer, self.ask)

    async def remove_at_once(self, names: Sequence[str]) -> set[str]:
        """Delete objects in batches if the server can, and return the deleted names."""
        # SeaweedFS lets a batch pass a bucket policy that denies deletions.
        await self.remove(names[0])
        return {names[0]} | await delete_batches(self.ask, self._location, names[1:])

    async def versions(self) -> BucketVersions:
        """Return an interface to the old versions of the bucket's objects."""
        return self._versions

    def landmarks(self) -> AsyncIterator[ClusterFolder | StoredObject]:
        """
        Yield the folders and claims of a bucket whose delete markers slow a listing.

        See `BucketVersions.landmarks`.
        """
        return self._versions.landmarks()

    async def ask[T](self, action: str, question: Callable[[Client], T]) -> T:
        """
        Call a function with the S3 client in a thread; raise `StoreError` on failure.

        :param action: what is done, as in "could not *write*".
        :param question: called with the client.
        """

        def work() -> T:
            with self._using_client(action) as client:
                return question(client)

        return await self._run_in_pool(work)

    def reconnect(self) -> None:
        """Make the next S3 request look up the credentials and the region again."""
        client = self._client
        self._client = None
        if client is not None:
            client.close()  # only idle connections; requests under way go on

    @contextmanager
    def _using_client(self, action: str) -> Iterator[Client]:
        """
        Provide the S3 client to a ``with`` block, and discard the client if the block
        fails.

        Nearly any store error discards it, since old credentials or a wrong region show
        as many different errors. The exceptions are a missing object and a denied
        deletion: a bucket that is meant to keep everything denies every deletion.

        :param action: what the block does, for error messages.
        """
        try:
            with as_store_error(self.url, action):
                yield self._get_client()
        except (ObjectMissing, RemovalDenied):
            raise
        except StoreError:
            self.reconnect()
            raise

    def _get_client(self) -> Client:
        with self._connecting:
            client = self._client
            if client is None:
                client = self._client = self._connect()
            return client

    def _put_request(self, name: str, content: bytes) -> dict[str, Any]:
        key = self._request_key(name)
        return {**key, "Body": content, "ContentMD5": content_md5(content)}

    def _request_key(self, name: str) -> dict[str, Any]:
        key = f"{self._location.prefix}{name}"
        if name == ORIGINAL and self._location.original is not None:
            key = self._location.original
        return {"Bucket": self._location.bucket, "Key": key}


class _Put(Enum):
    """The outcome of a conditional write to S3."""

    WRITTEN = auto()
    EXISTS = auto()
    WRITTEN_WITHOUT_CONDITION = auto()


def _put_if_absent(request: dict[str, Any], client: Client) -> _Put:
    conflicts = 0
    while True:
        try:
            client.put_object(**request, IfNoneMatch="*")
        except ClientError as error:
            match error.response.get("ResponseMetadata", {}).get("HTTPStatusCode"):
                case HTTPStatus.PRECONDITION_FAILED:
                    return _Put.EXISTS
                case HTTPStatus.NOT_IMPLEMENTED:
                    client.put_object(**request)
                    return _Put.WRITTEN_WITHOUT_CONDITION
                case HTTPStatus.CONFLICT if conflicts < _MAX_CONFLICTS:
                    conflicts += 1
                    continue
                case _:
                    raise
        return _Put.WRITTEN
