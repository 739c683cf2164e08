"""
The old versions in a bucket.

https://docs.aws.amazon.com/AmazonS3/latest/API/API_ListObjectVersions.html
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from heapq import merge
from http import HTTPStatus
from typing import Any

from attrs import frozen
from botocore.exceptions import ClientError

from zope.interface import implementer

from e2d.interfaces.snapshot_store import (
    ORIGINAL,
    IOldVersions,
    NoOldVersions,
    ObjectVersion,
    StoreError,
    VersionsDenied,
)
from e2d.snapshots.stores.s3_client import Client, S3Call, S3Location

_NO_SUCH_CALL = {
    HTTPStatus.BAD_REQUEST,
    HTTPStatus.NOT_FOUND,
    HTTPStatus.METHOD_NOT_ALLOWED,
    HTTPStatus.NOT_IMPLEMENTED,
}


@implementer(IOldVersions)
@frozen
class BucketVersions:
    """The versions of the objects of an `S3Store`."""

    _url: str
    _place: S3Location
    _ask: S3Call
    read: Callable[..., Awaitable[Any]]

    async def page(
        self, prefix: str, after: tuple[str, str | None], limit: int
    ) -> tuple[Sequence[ObjectVersion], tuple[str, str | None] | None]:
        """See `IOldVersions.page`."""
        name, version_id = after
        start = {"KeyMarker": name and self._key(name), "VersionIdMarker": version_id}
        answer = await self._answer(
            "list_object_versions",
            Prefix=self._key(prefix),
            MaxKeys=limit,
            **{key: value for key, value in start.items() if value},
        )
        if _status(answer) == HTTPStatus.FORBIDDEN:
            raise VersionsDenied(
                f"{self._url}: may not list old versions; grant s3:ListBucketVersions"
                " on the bucket to e2d's user or role"
            )
        if "Name" not in answer:
            raise NoOldVersions(f"{self._url}: the server cannot list old versions")
        # The client separates writes from deletions, and so loses their order.
        found = merge(
            map(self._version, answer.get("Versions", ())),
            map(self._version, answer.get("DeleteMarkers", ())),
            key=lambda v: (v.name, not v.is_latest, -v.made_at.timestamp()),
        )
        if not answer.get("IsTruncated"):
            return list(found), None
        last = self._name(answer.get("NextKeyMarker", ""))
        following = (last, answer.get("NextVersionIdMarker") or None)
        if last < name or following == after:
            raise StoreError(
                f"{self._url}: the listing of old versions does not advance: check the"
                " S3 service"
            )
        return list(found), following

    async def is_deleted(self, name: str) -> bool:
        """See `IOldVersions.is_deleted`. Amazon sends the header, and Ceph does not."""
        answer = await self._answer("head_object", Key=self._key(name))
        headers = answer["ResponseMetadata"]["HTTPHeaders"]
        return bool(headers.get("x-amz-delete-marker") == "true")

    async def are_kept(self) -> bool | None:
        """See `IOldVersions.are_kept`."""
        answer = await self._answer("get_bucket_versioning")
        return "Status" in answer if _status(answer) == HTTPStatus.OK else None

    async def _answer(self, call: str, **arguments: object) -> Any:  # noqa: ANN401 - boto3's
        """The answer to a call, even if the server denies or lacks that call."""

        def ask(client: Client) -> object:
            try:
                return getattr(client, call)(Bucket=self._place.bucket, **arguments)
            except ClientError as error:
                if _status(error.response) not in (
                    HTTPStatus.FORBIDDEN,
                    *_NO_SUCH_CALL,
                ):
                    raise
                # This raises if the cause is the bucket or the credentials.
                client.list_objects_v2(
                    Bucket=self._place.bucket, Prefix=self._key("~"), MaxKeys=1
                )
                return error.response

        return await self._ask("list old versions", ask)

    def _version(self, entry: dict[str, Any]) -> ObjectVersion:
        return ObjectVersion(
            name=self._name(entry["Key"]),
            version_id=entry.get("VersionId") or "null",
            made_at=entry["LastModified"],
            size_bytes=entry.get("Size"),
            is_latest=entry.get("IsLatest", False),
        )

    def _key(self, name: str) -> str:
        return (name == ORIGINAL and self._place.original) or self._place.prefix + name

    def _name(self, key: str) -> str:
        is_original = key == self._place.original
        return ORIGINAL if is_original else key.removeprefix(self._place.prefix)


def _status(answer: dict[str, Any]) -> object:
    return answer.get("ResponseMetadata", {}).get("HTTPStatusCode")
