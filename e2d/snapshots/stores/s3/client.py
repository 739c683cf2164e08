"""Connects to S3 by ``boto3``, and uploads large objects in parts."""

from __future__ import annotations

import base64
import hashlib
import posixpath
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from io import BytesIO
from typing import Any, Protocol
from urllib.parse import urlsplit

from attrs import define, evolve, field, frozen
from botocore.awsrequest import AWSRequest
from botocore.config import Config
from botocore.loaders import Loader
from botocore.session import Session
from botocore.utils import determine_content_length, get_environ_proxies

from twisted.internet.defer import Deferred
from zope.interface import implementer

from e2d.config.sections.snapshot import S3Options, Snapshots
from e2d.interfaces import IUpload, ObjectMissing, StoreError
from e2d.snapshots.stores.s3 import google
from e2d.snapshots.stores.s3.retries import OutageRetries
from e2d.snapshots.stores.s3.session import open_session
from e2d.snapshots.stores.stalls import OUTAGE_SECONDS
from e2d.support.aws_sessions import configured_s3_endpoint

type Client = Any
"""An S3 client. It is untyped, because botocore makes its classes at run time."""

_DEFAULT_KEY = "etcd.snapshot"
"""The object key that Go e2d uses if the URL has none."""


@frozen(kw_only=True)
class S3Timeouts:
    """
    The timeouts and the number of attempts for requests to S3.

    :param connect: the seconds allowed for connecting.
    :param answer: the seconds allowed between two pieces of a response.
    :param attempts: how often a request is tried at least, before it counts as failed.
    :param outage: the seconds for which it is repeated after a temporary failure.
    """

    connect: float = 10.0
    answer: float = 60.0
    attempts: int = 3
    outage: float = OUTAGE_SECONDS


@frozen(kw_only=True)
class S3Location:
    """
    The location of a snapshot store in S3: its bucket, key prefix and endpoint.

    :param prefix: the beginning of all keys: empty, or with a slash at its end.
    :param original: the key of the snapshot that Go e2d would write; None if there can
        be no such object.
    :param endpoint: None for Amazon's.
    :param literal: the location before its path was normalised, if the path has an
        empty part, ``.`` or ``..``. S3 does not normalise keys, and neither did earlier
        versions of e2d.
    """

    bucket: str
    prefix: str
    original: str | None = None
    endpoint: str | None = None
    region: str | None = None
    literal: S3Location | None = None

    @classmethod
    def from_url(cls, url: str, options: S3Options) -> S3Location:
        """
        Parse a store's URL into its bucket, key prefix, endpoint and region.

        :param url: ``s3://bucket[/path]`` or ``https://host/bucket[/path]``.
            The path is read like a file's; a percent sign stands for itself.
        """
        scheme, _, rest = url.partition("://")
        endpoint = options.endpoint
        region = options.region
        if scheme != "s3":
            host, _, rest = rest.partition("/")
            endpoint = endpoint or f"{scheme}://{host}"
            # Such services accept any: https://docs.digitalocean.com/products/spaces/
            region = region or "us-east-1"
        bucket, slash, path = rest.partition("/")
        if not slash:
            path = _DEFAULT_KEY
        place = cls(bucket=bucket, prefix="", endpoint=endpoint, region=region)
        meant = place._at(_clean(path))
        literal = place._at(path)
        return meant if meant == literal else evolve(meant, literal=literal)

    def _at(self, path: str) -> S3Location:
        if path.endswith("/") or not path:
            return evolve(self, prefix=path)
        return evolve(self, prefix=f"{path}.e2d/", original=path)


def _clean(path: str) -> str:
    """
    Normalize a path to have no empty parts, ``.`` or ``..``. A folder's path ends with
    a slash.
    """
    cleaned = posixpath.normpath(f"/{path}").lstrip("/")
    is_folder = path.rpartition("/")[2] in {"", ".", ".."}
    return f"{cleaned}/" if cleaned and is_folder else cleaned


_MAX_IDLE_CONNECTIONS = 64
"""
The size of the S3 client's connection pool.

It exceeds the number of a store's threads, or requests would have to connect again.
That is slow with TLS, because urllib3 loads all CAs for each connection.
"""

_SMALL_BYTES = 64 * 1024
"""
The size in bytes up to which an object is sent without ``Expect: 100-continue``.

A server may refuse a larger object while it is sent, which would look like a network
error.
"""

_ADDRESSING_STYLES = {None: "auto", True: "path", False: "virtual"}
"""
The addressing style of botocore for each value of ``snapshot.s3.pathStyle``.

``auto`` is ``virtual`` at Amazon, and ``path`` elsewhere.
"""


_NO_HOST = "host.invalid"
"""A name that never resolves: RFC 6761, section 6.4."""


def connect(
    url: str,
    place: S3Location,
    options: Snapshots,
    timeouts: S3Timeouts,
    models: Loader,
) -> Client:
    """
    Create an S3 client with the credentials that are available now. Blocks.

    :param models: as for `open_session`.
    """
    config = Config(
        connect_timeout=timeouts.connect,
        read_timeout=timeouts.answer,
        max_pool_connections=_MAX_IDLE_CONNECTIONS,
        retries={"mode": "standard", "total_max_attempts": timeouts.attempts},
        s3={"addressing_style": _ADDRESSING_STYLES[options.s3.path_style]},
        # Other services lack the newest checksums, so e2d sends Content-MD5 instead.
        request_checksum_calculation="when_required",
        response_checksum_validation="when_required",
    )
    session, region = open_session(url, place.region, options, config, models)
    make = partial(session.client, "s3", region_name=region)
    server = place.endpoint or configured_s3_endpoint(
        Session(profile=options.s3.profile)
    )
    if server and "_" in (urlsplit(server).hostname or ""):
        client = _with_underscore(make, server, config)
    else:
        client = make(endpoint_url=place.endpoint, config=config)
    _request_encryption(client, options.s3)
    events = client.meta.events
    events.register("needs-retry.s3", OutageRetries(timeouts.outage).pause)
    events.register("before-sign.s3.PutObject", _send_at_once)
    events.register("before-sign.s3.DeleteObjects", _check_by_md5)
    events.register("before-parse.s3.ListObjectVersions", google.translate_versions)
    return client


def _with_underscore(make: Callable[..., Client], url: str, config: Config) -> Client:
    """
    Create a client for a host such as ``shop_s3``, which botocore would refuse.

    The client is given another name, and each request gets the real one before it is
    signed.
    """
    parts = urlsplit(url)

    def rename(request: AWSRequest, **_: object) -> None:
        request.url = request.url.replace(_NO_HOST, parts.netloc, 1)

    client = make(
        endpoint_url=parts._replace(netloc=_NO_HOST).geturl(),
        config=config.merge(Config(proxies=get_environ_proxies(url))),
    )
    client.meta.events.register("before-sign.s3", rename)
    return client


def _send_at_once(request: AWSRequest, **_: object) -> None:
    """Remove ``Expect: 100-continue`` from a small S3 upload, to save a round trip."""
    if determine_content_length(request.data) <= _SMALL_BYTES:
        del request.headers["Expect"]


def _check_by_md5(request: AWSRequest, **_: object) -> None:
    """
    Replace botocore's checksum by ``Content-MD5``, which all servers accept.

    Some accept no other: https://github.com/ovh/public-cloud-roadmap/issues/763
    """
    for name in [name for name in request.headers if "-checksum-" in name.lower()]:
        del request.headers[name]
    request.headers["Content-MD5"] = content_md5(request.body)


def _request_encryption(client: Client, options: S3Options) -> None:
    """
    Add the headers of ``snapshot.s3.sse`` to each request that begins an object.

    S3 refuses them in others:
    https://docs.aws.amazon.com/AmazonS3/latest/dev/KMSUsingRESTAPI.html
    """
    if options.sse is None:
        return
    arguments = {"ServerSideEncryption": options.sse.value}
    if options.kms_key_id is not None:
        arguments["SSEKMSKeyId"] = options.kms_key_id

    def add(params: dict[str, object], **_: object) -> None:
        params.update(arguments)

    for operation in ("PutObject", "CreateMultipartUpload"):
        client.meta.events.register(f"provide-client-params.s3.{operation}", add)


_PART_BYTES = 8 * 1024 * 1024
_MAX_PARTS = 10_000
"""
The maximum number of parts that S3 allows in a multipart upload.

https://docs.aws.amazon.com/AmazonS3/latest/userguide/qfacts.html
"""

_MAX_BUFFERED_BYTES = 32 * 1024 * 1024
"""
The maximum number of bytes that an S3 multipart upload holds in memory, in parts that
are being filled or sent.
"""

_MAX_PENDING_PARTS = 2
"""
How many parts of an S3 upload are sent at once: one is hashed while the server writes
the other.
"""


class S3Call(Protocol):
    """A callable that runs a function with the S3 client in a thread: `S3Store.ask`."""

    async def __call__[T](self, action: str, question: Callable[[Client], T], /) -> T:
        """Call ``question`` with the S3 client; raise `StoreError` if that fails."""
        ...


def part_bytes(expected_bytes: int) -> int:
    """Choose a multipart upload's part size, so that twice the expected size fits."""
    return max(_PART_BYTES, 2 * expected_bytes // _MAX_PARTS)


def content_md5(content: bytes | bytearray) -> str:
    """The header ``Content-MD5``, by which the store checks what it received."""
    digest = hashlib.md5(content, usedforsecurity=False).digest()
    return base64.b64encode(digest).decode()


class _Part(BytesIO):
    """One part of a multipart upload, which reports progress as the client reads it."""

    on_read: Callable[[], None]

    def read(self, size: int | None = -1, /) -> bytes:
        """Read bytes of an upload's part, and report that the upload makes progress."""
        self.on_read()
        return super().read(size)


@implementer(IUpload)
@define(eq=False, repr=False)
class MultipartUpload:
    """
    Uploads an object to S3 in parts. The object appears only on completion.

    :param url: the store's URL, for messages.
    :param key: the arguments of botocore that name the object.
    :param upload_id: the store's ID of this upload.
    :param part_bytes: the size of all parts except the last.
    :ivar blocks_sent: rises for as long as the network takes data.
    """

    _call: S3Call
    _url: str
    _name: str
    _key: dict[str, Any]
    _upload_id: str
    _part_bytes: int
    blocks_sent: int = field(default=0, init=False)
    _buffer: _Part = field(factory=_Part, init=False)
    _pending: deque[Deferred[str]] = field(factory=deque, init=False)
    _etags: list[str] = field(factory=list, init=False)
    _sent_bytes: int = field(default=0, init=False)
    _is_cut: bool = field(default=False, init=False)
    _width: int = field(default=1, init=False)

    def widen(self) -> None:
        """
        Send twice as many parts of an S3 upload at once, for a caller that can spare
        the memory.
        """
        self._width = 2

    async def write(self, piece: bytes) -> None:
        """
        Append bytes to an S3 multipart upload, and send each part once it is full.
        """
        rest = memoryview(piece)
        while rest:
            room = self._part_bytes - self._buffer.tell()
            self._buffer.write(rest[:room])
            rest = rest[room:]
            if self._buffer.tell() == self._part_bytes:
                self._send()
                # Fill the next part while others are sent.
                at_once = self._width * _MAX_BUFFERED_BYTES // self._part_bytes - 1
                most = self._width * _MAX_PENDING_PARTS
                await self._wait_for_parts(max(0, min(at_once, most)))

    async def complete(self) -> None:
        """Complete an S3 multipart upload, and check the size of the stored object."""
        if self._buffer.tell() or not self._sent_bytes:
            self._send()
        await self._wait_for_parts(0)
        is_new = False
        with suppress(StoreError):
            is_new = await self._stored_bytes() is None
        try:
            await self._call(f"write {self._name}", self._complete_parts)
        except StoreError:
            # It may have succeeded, and only the answer was lost. But the size
            # does not tell a new object from the one that it was to replace.
            kept = await self._stored_bytes() if is_new else None
            if kept is None:
                raise
        else:
            kept = await self._stored_bytes()
        if kept != self._sent_bytes:
            self._is_cut = is_new
            raise StoreError(
                f"{self._url}: the store kept {kept or 0} of the {self._sent_bytes}"
                f" bytes of {self._name}; if this happens again, use another snapshot"
                " store"
            )

    async def abort(self) -> None:
        """
        Abort the multipart upload, and delete a new object that the store truncated.
        """
        while self._pending:
            # A part that arrives after the abort would stay in the bucket.
            with suppress(StoreError):
                await self._pending.popleft()
        with suppress(StoreError):
            await self._call(
                f"abort the upload of {self._name}",
                lambda client: client.abort_multipart_upload(
                    **self._key, UploadId=self._upload_id
                ),
            )
        # Any other object may be the only copy: it has replaced one, or another node
        # has already removed the segments that it merges.
        if self._is_cut:
            with suppress(StoreError):
                await self._call(
                    f"remove {self._name}",
                    lambda client: client.delete_object(**self._key),
                )

    def _send(self) -> None:
        """
        Begin to send the buffered bytes as the next part of an S3 multipart upload.
        """
        part = self._buffer
        self._buffer = _Part()
        part.on_read = self._count_block
        number = len(self._etags) + len(self._pending) + 1
        self._sent_bytes += part.tell()
        part.seek(0)

        def send(client: Client) -> str:
            answer = client.upload_part(
                **self._key,
                UploadId=self._upload_id,
                PartNumber=number,
                # A file is sent in blocks, each with the socket's time limit. Bytes
                # would have that limit as a whole, and fail with a slow store.
                Body=part,
                ContentMD5=content_md5(part.getvalue()),
            )
            return str(answer["ETag"])

        sending = self._call(f"write {self._name}", send)
        self._pending.append(Deferred.fromCoroutine(sending))

    def _count_block(self) -> None:
        self.blocks_sent += 1

    async def _wait_for_parts(self, most_pending: int) -> None:
        """
        Wait until at most ``most_pending`` parts of the upload are still being sent.
        """
        while len(self._pending) > most_pending:
            self._etags.append(await self._pending.popleft())

    def _complete_parts(self, client: Client) -> None:
        parts = [
            {"PartNumber": number, "ETag": tag}
            for number, tag in enumerate(self._etags, 1)
        ]
        client.complete_multipart_upload(
            **self._key, UploadId=self._upload_id, MultipartUpload={"Parts": parts}
        )

    async def _stored_bytes(self) -> int | None:
        """
        The size in bytes of an upload's target object in S3; None if it does not exist.
        """
        try:
            return await self._call(
                f"read {self._name}",
                lambda client: int(client.head_object(**self._key)["ContentLength"]),
            )
        except ObjectMissing:
            return None
