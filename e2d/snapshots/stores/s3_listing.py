"""Lists the objects in a bucket. All of it blocks."""

from __future__ import annotations

from http import HTTPStatus

from botocore.exceptions import ClientError

from e2d.interfaces import ObjectPage, StoredObject, StoreError
from e2d.snapshots.stores.s3_client import Client, S3Location

_REFUSED = {HTTPStatus.BAD_REQUEST, HTTPStatus.FORBIDDEN, HTTPStatus.NOT_FOUND}


def list_page(
    client: Client, url: str, place: S3Location, after: str, limit: int
) -> ObjectPage:
    """
    See `ISnapshotStore.objects_after`.

    A server may answer with fewer keys than were asked for, even with none, and have
    more. One that ignores ``StartAfter`` or does not sort is listed as far as needed.
    """
    start = {"StartAfter": f"{place.prefix}{after}"} if after else {}
    pages = client.get_paginator("list_objects_v2").paginate(
        Bucket=place.bucket,
        Prefix=place.prefix,
        PaginationConfig={"PageSize": limit},
        **start,
    )
    found: list[StoredObject] = []
    is_sorted, more = True, False
    for page in pages:
        if "Name" not in page:
            # It is no listing, and would otherwise look like an empty bucket.
            raise StoreError(
                f"{url}: the server is not an S3 service: check snapshot.s3.endpoint"
            )
        for each in page.get("Contents", ()):
            name = each["Key"].removeprefix(place.prefix)
            # Web consoles make such an empty object for each folder.
            if name > after and not name.endswith("/"):
                is_sorted = is_sorted and (not found or found[-1].name < name)
                found.append(StoredObject(name, each["Size"]))
        more = page.get("IsTruncated", False)
        if more and not page.get("NextContinuationToken"):
            raise StoreError(
                f"{url}: the listing stopped after {len(found)} objects although there"
                " are more: check the S3 service"
            )
        if len(found) > limit or (more and is_sorted and 2 * len(found) > limit):
            found = sorted(found, key=lambda each: each.name)[: limit + 1]
            if is_sorted:
                break
    found.sort(key=lambda each: each.name)
    return ObjectPage(tuple(found[:limit]), more or len(found) > limit)


def location_in_use(client: Client, place: S3Location) -> S3Location:
    """
    Choose `S3Location.literal` if anything is stored there, else the location itself.

    A server may refuse such a path, and a policy may allow only the clean one. That
    counts as nothing only if the clean one can be listed, which shows that neither the
    credentials nor the bucket are the cause.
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
    """The first key that really has this prefix: some servers clean the prefix."""
    pages = client.get_paginator("list_objects_v2").paginate(
        Bucket=place.bucket, Prefix=prefix, PaginationConfig={"PageSize": 1}
    )
    for page in pages:
        if "Name" not in page:
            raise ValueError(
                "the server is not an S3 service: check snapshot.s3.endpoint"
            )
        for each in page.get("Contents", ()):
            return each["Key"] if each["Key"].startswith(prefix) else None
    return None
