"""Lists the objects of an S3 bucket, however its server divides them into pages."""

from __future__ import annotations

from collections.abc import Iterator
from http import HTTPStatus
from typing import Any

from botocore.exceptions import ClientError

from e2d.interfaces import ObjectPage, StoredObject
from e2d.snapshots.stores.s3.client import Client, S3Location

_REFUSED = {HTTPStatus.BAD_REQUEST, HTTPStatus.FORBIDDEN, HTTPStatus.NOT_FOUND}


def list_page(
    client: Client, place: S3Location, after: str, limit: int, below: str = ""
) -> ObjectPage:
    """
    List one page of an S3 bucket's objects whose names sort after ``after``. Blocks.

    This may take several requests. A server may send fewer keys than were asked for, or
    none, although it has more. It may also ignore ``StartAfter``, repeat keys, or not
    sort them.

    :param below: list only the names with this prefix.
    """
    start = place.prefix + after if after and after >= below else ""
    found: list[StoredObject] = []
    is_sorted = True
    more = False
    for page in _pages(client, place.bucket, place.prefix + below, start, limit):
        for entry in page.get("Contents", ()):
            name = entry["Key"].removeprefix(place.prefix)
            # Web consoles make such an empty object for each folder.
            if name > after and not name.endswith("/"):
                is_sorted = is_sorted and (not found or found[-1].name < name)
                etag = entry.get("ETag", "").strip('"')
                found.append(StoredObject(name, entry["Size"], etag=etag))
        more = page.get("IsTruncated", False)
        if len(found) > limit or (more and is_sorted and 2 * len(found) > limit):
            found = _by_name(found)[: limit + 1]
            if is_sorted:
                break
    found = _by_name(found)
    return ObjectPage(tuple(found[:limit]), more or len(found) > limit)


def _by_name(found: list[StoredObject]) -> list[StoredObject]:
    unique = {stored.name: stored for stored in found}
    return [unique[name] for name in sorted(unique)]


def _pages(
    client: Client, bucket: str, prefix: str, after: str, size: int
) -> Iterator[dict[str, Any]]:
    """
    Yield the server's pages of the keys that have a prefix and follow ``after``.

    A server that gives no continuation token is asked again with the older call:
    https://docs.aws.amazon.com/AmazonS3/latest/API/API_ListObjects.html
    """
    for call, start, resume in (
        (client.list_objects_v2, "StartAfter", "ContinuationToken"),
        (client.list_objects, "Marker", "Marker"),
    ):
        position = {start: after} if after else {}
        while True:
            page = call(Bucket=bucket, Prefix=prefix, MaxKeys=size, **position)
            if "Name" not in page:  # it would look like an empty bucket
                raise ValueError(
                    "the server is not an S3 service: check snapshot.s3.endpoint"
                )
            if not page.get("IsTruncated"):
                yield page
                return
            following = page.get(f"Next{resume}")
            if resume == "Marker" and not following and page.get("Contents"):
                following = page["Contents"][-1]["Key"]
            if not following:
                break
            yield page
            if following == position.get(resume):  # the server repeats a page
                break
            position[resume] = following
    raise ValueError("the listing does not advance: check the S3 service")


def location_in_use(client: Client, place: S3Location) -> S3Location:
    """
    Choose an S3 store's key prefix: the URL's path as written if objects are stored
    there, else the normalized path.

    A server or an access policy may refuse the path as written. That path then counts
    as empty, but only if the normalized path can be listed, which shows that neither
    the credentials nor the bucket caused the refusal. Blocks.
    """
    literal = place.literal
    if literal is None:
        return place
    try:
        in_use = _first_key(client, literal, literal.prefix) is not None or (
            literal.original is not None
            and _first_key(client, literal, literal.original) == literal.original
        )
    except ClientError as error:
        status = error.response.get("ResponseMetadata", {}).get("HTTPStatusCode")
        if status not in _REFUSED:
            raise
        _first_key(client, place, place.prefix)
        return place
    return literal if in_use else place


def _first_key(client: Client, place: S3Location, prefix: str) -> str | None:
    """
    The first S3 object key that has exactly this prefix, if any.

    Some servers normalize the prefix like a path, and list other keys.
    """
    for page in _pages(client, place.bucket, prefix, "", 1):
        for entry in page.get("Contents", ()):
            return entry["Key"] if entry["Key"].startswith(prefix) else None
    return None
