"""
Deletes many objects of S3 by one request.

https://docs.aws.amazon.com/AmazonS3/latest/API/API_DeleteObjects.html

Only merged objects of the change log, and the log of a replaced generation, are deleted
so. Expired backups are deleted one by one, because their order matters.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from itertools import batched

from botocore.exceptions import ClientError
from botocore.parsers import ResponseParserError

from e2d.interfaces import StoreError
from e2d.snapshots.stores.s3.client import Client, S3Call, S3Location

MAX_BATCH = 1000
"""The most keys that one request may name."""


async def delete_batches(
    ask: S3Call, place: S3Location, names: Sequence[str]
) -> set[str]:
    """Try to delete objects, and return the names that the server has confirmed."""
    keys = [place.prefix + name for name in names]
    gone: set[str] = set()
    with suppress(StoreError):  # a firewall may drop only this kind of request
        for batch in batched(keys, MAX_BATCH):
            gone |= await ask("remove objects", partial(_delete, place.bucket, batch))
    return {name for name in names if place.prefix + name in gone}


def _delete(bucket: str, keys: Sequence[str], client: Client) -> set[str]:
    objects = [{"Key": key} for key in keys]
    try:
        answer = client.delete_objects(Bucket=bucket, Delete={"Objects": objects})
    except (ClientError, ResponseParserError):
        return set()  # the server may lack the call: no reason to connect again
    return {entry.get("Key") for entry in answer.get("Deleted", ())}
