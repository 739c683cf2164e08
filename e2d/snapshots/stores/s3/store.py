"""
A store in a bucket of S3, or of a service with the same API.

Errors of botocore become a `StoreError`, with a line that says what to do.
"""

from __future__ import annotations

import re
from collections.abc import AsyncIterator, Callable, Generator, Iterator, Sequence
from contextlib import closing, contextmanager, suppress
from datetime import datetime
from enum import Enum, auto
from functools import partial
from http import HTTPStatus
from threading import Lock
from typing import Any, TypeVar

from attrs import define, field
from botocore.exceptions import (
    BotoCoreError,
    ClientError,
    ConnectTimeoutError,
    EndpointConnectionError,
    HTTPClientError,
    NoCredentialsError,
    NoRegionError,
    PartialCredentialsError,
    ProfileNotFound,
    SSLError,
)
from botocore.parsers import ResponseParserError

from zope.interface import implementer

from e2d.advice.target import VARIABLES_ADVICE
from e2d.archive.manifest import HEARTBEAT_NAME
from e2d.archive.names import ClusterFolder
from e2d.archive.retention import NO_ROOM_ADVICE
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
from e2d.snapshots.stores.s3.listing import list_page, location_in_use
from e2d.snapshots.stores.s3.notices import BucketNotices
from e2d.snapshots.stores.s3.session import shared_loader
from e2d.snapshots.stores.s3.versions import BucketVersions
from e2d.support.files import RunInPool

_MISSING = {"NoSuchKey", "404", "NotFound"}

_MISSING_RIGHTS = {
    "AssumeRole": (
        "allow the user of e2d's credentials to assume the role in snapshot.s3.role"
    ),
    "DeleteObject": "grant s3:DeleteObject to e2d's user or role",
    "GetObject": (
        "grant s3:GetObject to e2d's user or role, and s3:GetObjectVersion to read old"
        " versions"
    ),
    "HeadObject": "grant s3:GetObject to e2d's user or role",
    "ListObjects": "grant s3:ListBucket on the bucket to e2d's user or role",
    "ListObjectsV2": "grant s3:ListBucket on the bucket to e2d's user or role",
}
"""Advice for the operator, by the denied S3 operation. All others are writes."""

_DENIED = ("403", "AccessDenied")
_ENCRYPTION = "if the bucket requires encryption, set snapshot.s3.sse and kmsKeyId"
_KMS_RIGHTS = (
    "grant kms:GenerateDataKey and kms:Decrypt on the key to e2d's user or role"
)
_KMS_KEY = (
    "check that the KMS key (snapshot.s3.kmsKeyId) is enabled and in the bucket's"
    " region"
)
_CREDENTIALS = "check the credentials: AWS_ACCESS_KEY_ID, ~/.aws, or the host's role"
_REGION = "the bucket is in another region: set snapshot.s3.region"
_UNKNOWN_KEY = f"{_CREDENTIALS}; in GovCloud or China also set snapshot.s3.region"
_SERVER_TROUBLE = (
    "the S3 service has a problem, which is usually temporary; check its status if this"
    " continues"
)

_REMEDIES = {
    "301": _REGION,
    "307": _REGION,
    "500": _SERVER_TROUBLE,
    "502": _SERVER_TROUBLE,
    "503": _SERVER_TROUBLE,
    "504": _SERVER_TROUBLE,
    "AuthorizationHeaderMalformed": _REGION,
    "BadDigest": "the data was damaged in transit: try again",
    "ExpiredToken": _CREDENTIALS,
    "InternalError": _SERVER_TROUBLE,
    "InvalidAccessKeyId": _UNKNOWN_KEY,
    "InvalidBucketName": "correct the store's URL",
    "InvalidObjectState": "the object is archived: restore it in the bucket first",
    "InvalidToken": _UNKNOWN_KEY,
    "NoSuchBucket": "create the bucket, or correct the store's URL",
    "PermanentRedirect": _REGION,
    "QuotaExceeded": NO_ROOM_ADVICE,
    "RequestTimeTooSkewed": "correct this machine's clock",
    "ServiceUnavailable": _SERVER_TROUBLE,
    "SignatureDoesNotMatch": _CREDENTIALS,
    "SlowDown": _SERVER_TROUBLE,
}
"""
Advice for the operator, by S3's error code or HTTP status.

https://docs.aws.amazon.com/AmazonS3/latest/API/ErrorResponses.html
"""

_NETWORK = "check snapshot.s3.endpoint and the network connection to it"

_BOTO_REMEDIES: tuple[tuple[type[BotoCoreError], str], ...] = (
    (
        NoCredentialsError,
        "use an IAM role or the ~/.aws/credentials of e2d's user, or set"
        f" AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. {VARIABLES_ADVICE}",
    ),
    (PartialCredentialsError, _CREDENTIALS),
    (ProfileNotFound, "put it in ~/.aws of e2d's user, and run commands as that user"),
    (NoRegionError, "set snapshot.s3.region"),
    (
        SSLError,
        "set AWS_CA_BUNDLE to the CA that signed the server's certificate or, if no"
        " setting names other CAs, add it to the system's",
    ),
    (EndpointConnectionError, _NETWORK),
    (ConnectTimeoutError, _NETWORK),
    (HTTPClientError, "check the network and the status of the S3 service"),
)


@contextmanager
def as_store_error(url: str, action: str) -> Iterator[None]:
    """
    Turn errors of botocore into `StoreError`, or `ObjectMissing`.

    :param action: what is being done, as in "could not *write*".
    """
    try:
        yield
    except ClientError as error:
        details = error.response.get("Error", {})
        code = str(details.get("Code", ""))
        what = f"{_one_line(details.get('Message', ''))} ({_one_line(code)})"
        remedy = _remedy(code, error.operation_name, str(details.get("Message")))
        kind = ObjectMissing if code in _MISSING else StoreError
        if code in _DENIED and error.operation_name == "DeleteObject":
            kind = RemovalDenied
        raise kind(_error_line(url, action, what, remedy)) from None
    except (
        BotoCoreError,
        ResponseParserError,
        ValueError,
        OSError,  # a token's file is missing; a credential_process is missing or hangs
        RuntimeError,  # renewed credentials have expired already
    ) as error:
        remedies = [
            remedy for kind, remedy in _BOTO_REMEDIES if isinstance(error, kind)
        ]
        remedy = remedies[0] if remedies else None
        raise StoreError(_error_line(url, action, _one_line(error), remedy)) from None


def _remedy(code: str, operation: str, message: str) -> str | None:
    """Return advice for the operator about an S3 error; None if there is none."""
    if code not in _DENIED:
        return _KMS_KEY if code.startswith("KMS.") else _REMEDIES.get(code)
    if "kms:" in message.replace("aws:kms:", ""):
        return _KMS_RIGHTS
    if operation in _MISSING_RIGHTS:
        return _MISSING_RIGHTS[operation]
    if "explicit deny" in message:  # no further right would help
        return f"a policy forbids it: {_ENCRYPTION}"
    return f"grant s3:PutObject to e2d's user or role; {_ENCRYPTION}"


def _error_line(url: str, action: str, what: str, remedy: str | None) -> str:
    line = f"{url}: could not {action}: {what}"
    return f"{line}; {remedy}" if remedy else line


def _one_line(words: object) -> str:
    """Put a message into one line, and cut URLs after their host."""
    line = " ".join(str(words).split())
    return re.sub(r"(https?://[^/\s\"']+)/[^\s\"']*", r"\1", line)[:300].rstrip(".")


_T = TypeVar("_T")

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

    async def read(
        self,
        name: str,
        consume: Callable[[BlockingReader], _T],
        version: str | None = None,
    ) -> _T:
        """
        Download an object, by calling ``consume`` with a reader in a thread.

        :param version: the ID of an old version to read; None for the current version.
        """
        key = self._request_key(name) | ({"VersionId": version} if version else {})

        def content() -> Generator[bytes, None, None]:
            with self._using_client(f"read {name}") as client:
                yield from download(partial(client.get_object, **key), self._ranging)

        pieces = content()

        def opened() -> BlockingReader:
            next(pieces)
            return PieceReader(pieces)

        def consume_and_close(reader: BlockingReader) -> _T:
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

    async def ask(self, action: str, question: Callable[[Client], _T]) -> _T:
        """
        Call a function with the S3 client in a thread; raise `StoreError` on failure.

        :param action: what is done, as in "could not *write*".
        :param question: called with the client.
        """

        def work() -> _T:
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
