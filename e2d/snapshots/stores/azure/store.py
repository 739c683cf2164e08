"""
A store in a container of Azure Blob Storage, reached by obstore.

https://learn.microsoft.com/rest/api/storageservices/blob-service-rest-api
"""

from __future__ import annotations

import os
import re
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager, suppress
from datetime import datetime, timedelta
from functools import partial
from itertools import chain, islice
from threading import Lock
from typing import Any, NoReturn

import obstore
from attrs import define, field
from obstore.exceptions import BaseError
from obstore.store import AzureStore as Client

from zope.interface import implementer

from e2d.advice.failure import Cause, cause_of, cause_of_code
from e2d.advice.problem import Problem
from e2d.interfaces.snapshot_store import (
    BlockingReader,
    ISnapshotStore,
    IUpload,
    NoOldVersions,
    ObjectMissing,
    ObjectPage,
    ObjectUnreadable,
    RemovalDenied,
    StoredObject,
    StoreError,
)
from e2d.snapshots.stores.ages import measure_age
from e2d.snapshots.stores.azure.settings import URL, settings_for
from e2d.snapshots.stores.listing import all_objects
from e2d.snapshots.stores.objects import PieceReader, read_in_pool
from e2d.snapshots.stores.stalls import OUTAGE_SECONDS
from e2d.support.files import RunInPool

_BLOCK_BYTES = 1024 * 1024
"""
The smallest size in bytes of the blocks of an upload to Azure.

It is small, because only a finished block shows that the store does not hang.
"""

_MAX_BLOCKS = 50_000
"""
The most blocks that Azure allows in one blob.

https://learn.microsoft.com/rest/api/storageservices/put-block-list
"""

_MAX_DOWNLOAD = timedelta(hours=6)
_REMOVE = "remove objects"

_CREDENTIALS = "the AZURE_* variables or the credentials file"
_REMEDIES = {
    "AuthenticationFailed": (
        "check the credentials, their expiry, and this machine's clock"
    ),
    "AuthorizationPermissionMismatch": (
        "grant the role Storage Blob Data Contributor, or a SAS token the rights rwdl"
    ),
    "BlobArchived": "rehydrate the blob first",
}
"""
Advice that only applies to Azure, by its error code. `Cause` has the rest.

https://learn.microsoft.com/rest/api/storageservices/blob-service-error-codes
"""

_SETTINGS = {
    Cause.ACCESS_DENIED: _CREDENTIALS,
    Cause.WRONG_CREDENTIALS: _CREDENTIALS,
    Cause.NOT_TRUSTED: "SSL_CERT_FILE, or among the system's",
    Cause.NO_BUCKET: "snapshot.file",
}
"""The setting that a cause's remedy names, unless that is the account's address."""


class _Exists(StoreError):
    """
    A conditional write to Azure was refused because the blob exists already.

    Other conflicts, such as a container that is being deleted, are failures.
    """


_KINDS = {
    "BlobAlreadyExists": _Exists,
    "BlobArchived": ObjectUnreadable,
    "BlobNotFound": ObjectMissing,
    "ConditionNotMet": _Exists,
}


def _store_error(url: str, action: str, text: str) -> StoreError:
    """
    Translate an error of obstore, which has Azure's status and code only in its text.

    An answer may quote a signature, so nothing else of it is repeated.
    """

    def find(pattern: str) -> str:
        return found[1] if (found := re.search(pattern, text)) else ""

    removal = find(r"\(code: (\d{3})\)")  # of the one request in a batch
    status = removal or find(r"status code: (\d{3})")
    code = find(r"<Code>(\w{1,64})</Code>") or find(r"(AADSTS\d{1,9})")
    kind = ObjectMissing if removal == "404" else _KINDS.get(code, StoreError)
    is_denied = removal in {"403", "409"} or code == "AuthorizationPermissionMismatch"
    if action == _REMOVE and is_denied:
        kind = RemovalDenied
    server = "the identity service" if "token request" in text else "the server"
    cause = None
    if status:
        what = f"{server} answered {status} {code}".strip()
        cause = cause_of_code(code, status)
    elif detail := find(r"InvalidCertificate\(\s*(\w+)") or find(r"(No CA cert\w+)"):
        what = f"cannot verify the certificate of {server} ({detail})"
        cause = Cause.EXPIRED if detail.startswith("Expired") else Cause.NOT_TRUSTED
    elif "HTTP error" in text:
        detail = find(r"(dns error|Connection\w+|TimedOut)") or "connection failed"
        what = f"{server} did not answer ({detail})"
        cause = cause_of(detail) or cause_of(text)
    else:
        what = re.sub(r"\?\S+", "", text.partition("\n")[0])[:200]
    remedy = "check the account's settings and credentials, and the network"
    if cause is not None:
        what = f"{cause.words}: {what}"
        setting = _SETTINGS.get(cause, "the account's address")
        remedy = cause.remedy("the storage account", setting)
    problem = f"{url}: could not {action}: {what}"
    return kind(Problem(problem, _REMEDIES.get(code, remedy)))


@implementer(ISnapshotStore)
@define(eq=False, repr=False)
class AzureStore:
    """
    A snapshot store that keeps its objects as Azure block blobs, below a path. It
    connects when it is first used.

    :param url: one that `e2d.snapshots.plugins.store_problem` accepts.
    :param answer_seconds: how long the server may be silent, in each of three attempts.
    :param outage_seconds: the sum of the pauses between them. By default, obstore makes
        all three within 0.3 s.
    """

    url: str
    _run_in_pool: RunInPool
    _answer_seconds: float = 60.0
    _outage_seconds: float = OUTAGE_SECONDS
    _client: Client | None = field(default=None, init=False)
    _connecting: Lock = field(factory=Lock, init=False)

    async def objects(self) -> tuple[StoredObject, ...]:
        """List all blobs below the store's path."""
        return await all_objects(self)

    async def objects_after(self, name: str, limit: int) -> ObjectPage:
        """
        List one page of the blobs whose names sort after ``name``.

        Azure begins at ``startFrom``; a server that ignores it is filtered.
        """

        def page(client: Client) -> list[StoredObject]:
            blobs = chain.from_iterable(client.list(offset=name or None, chunk_size=1))
            later = islice((blob for blob in blobs if blob["path"] > name), limit + 1)
            return [StoredObject(blob["path"], blob["size"]) for blob in later]

        found = await self._ask("list", page)
        if found != sorted(found, key=lambda stored: stored.name):
            raise StoreError(
                f"{self.url}: the listing is not sorted; use a path that only e2d"
                " writes to, in an account without a hierarchical namespace"
            )
        return ObjectPage(tuple(found[:limit]), len(found) > limit)

    async def original(self) -> StoredObject | None:
        """Return None: Azure has no snapshot of Go e2d, which could not write there."""
        return None

    async def read[T](self, name: str, consume: Callable[[BlockingReader], T]) -> T:
        """
        Download a blob, by calling ``consume`` with a reader in a thread.

        A broken download is resumed, unless the blob has been replaced.
        """

        def pieces(stream: obstore.BytesStream) -> Iterator[bytes]:
            with self._translating(f"read {name}"):
                yield from map(bytes, stream)

        def opened() -> BlockingReader:
            with self._translating(f"read {name}"):
                return PieceReader(pieces(self._connect().get(name).stream(256 * 1024)))

        return await read_in_pool(self._run_in_pool, opened, consume)

    async def write(self, name: str, content: bytes) -> None:
        """Write a small blob, replacing any of the same name."""
        await self._ask(f"write {name}", lambda client: client.put(name, content))

    async def create(self, name: str, content: bytes) -> bool:
        """Write a blob unless it exists (``If-None-Match: *``); False if it does."""
        try:
            await self._ask(
                f"write {name}", lambda client: client.put(name, content, mode="create")
            )
        except _Exists:
            return False
        return True

    async def upload(self, name: str, expected_bytes: int) -> IUpload:
        """Begin to upload a large blob in blocks, four at a time."""
        ask = partial(self._ask, f"write {name}")
        size = max(_BLOCK_BYTES, 2 * expected_bytes // _MAX_BLOCKS)
        begin = partial(obstore.open_writer, buffer_size=size, max_concurrency=4)
        return _Upload(name, ask, await ask(lambda client: begin(client, name)))

    async def remove(self, name: str) -> None:
        """Delete a blob. A missing blob is not an error."""
        with suppress(ObjectMissing):
            await self._ask(_REMOVE, lambda client: client.delete(name))

    async def age(self, name: str) -> float | None:
        """Measure a blob's age in seconds; see `e2d.snapshots.stores.ages`."""
        return await measure_age(self, name, self._modified_at)

    async def _modified_at(self, name: str) -> datetime:
        blob = await self._ask(f"read {name}", lambda client: client.head(name))
        return blob["last_modified"]

    async def versions(self) -> NoReturn:
        """Raise `NoOldVersions`, since obstore cannot list old versions of blobs."""
        raise NoOldVersions(
            f"{self.url}: e2d cannot list Azure's soft-deleted blobs and old versions;"
            " if backups were deleted, undelete them in Azure"
        )

    def reconnect(self) -> None:
        """Make the next request to Azure read the credentials again."""
        self._client = None

    async def _ask[T](self, action: str, question: Callable[[Client], T]) -> T:
        def work() -> T:
            with self._translating(action):
                return question(self._connect())

        return await self._run_in_pool(work)

    @contextmanager
    def _translating(self, action: str) -> Iterator[None]:
        """
        Convert the errors of obstore in a ``with`` block into `StoreError`.

        Any failure may be due to old credentials, so they are then read again.
        """
        try:
            yield
        except (BaseError, OSError, ValueError) as error:
            failure = _store_error(self.url, action, str(error))
            if type(failure) is StoreError:
                self.reconnect()
            raise failure from None

    def _connect(self) -> Client:
        with self._connecting:
            client = self._client = self._client or self._new_client()
            return client

    def _new_client(self) -> Client:
        place = URL.fullmatch(self.url)
        assert place is not None
        try:
            settings: Any = settings_for(place, os.environ)
        except ValueError as error:
            raise StoreError(f"{self.url}: {error}") from None
        pause = timedelta(seconds=self._outage_seconds / 2)
        return Client(
            place["container"],
            prefix=place["path"] or None,
            config=settings,
            client_options={
                "allow_http": settings["endpoint"].startswith("http:"),
                "connect_timeout": timedelta(seconds=10),
                "read_timeout": timedelta(seconds=self._answer_seconds),
                "timeout": _MAX_DOWNLOAD,
            },
            retry_config={
                "max_retries": 2,
                "retry_timeout": _MAX_DOWNLOAD,
                "backoff": {"init_backoff": pause, "max_backoff": pause, "base": 2},
            },
        )


def _try_block(name: str, client: Client) -> None:
    unused = f"{name}-{os.urandom(8).hex()}"  # a blob's uncommitted blocks are limited
    writer = obstore.open_writer(client, unused, buffer_size=1, max_concurrency=1)
    writer.write(b"\n")
    writer.write(b"")  # waits for the answer


@implementer(IUpload)
@define(eq=False, repr=False)
class _Upload:
    """An upload of a blob in blocks, which are invisible until they are committed."""

    _name: str
    _ask: Callable[[Callable[[Client], object]], Awaitable[object]]
    _writer: obstore.WritableFile | None

    async def write(self, piece: bytes) -> None:
        """Append bytes to the blob that is being uploaded."""
        writer = self._writer
        assert writer is not None
        await self._ask(lambda _: writer.write(piece))

    async def probe(self) -> None:
        """
        Test write access to Azure by sending a whole block of a blob: a small write
        would only be buffered.
        """
        await self._ask(partial(_try_block, self._name))

    async def complete(self) -> None:
        """Commit the uploaded blocks, which makes the blob visible."""
        writer = self._writer
        assert writer is not None
        await self._ask(lambda _: writer.close())

    async def abort(self) -> None:
        """
        Abandon the upload. Azure has no call for that, but drops blocks after a week.
        """
        self._writer = None
