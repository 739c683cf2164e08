"""Warns of costly or unsafe settings of a bucket that S3's responses reveal."""

from __future__ import annotations

import json
from collections.abc import Mapping
from contextlib import suppress
from math import inf

from attrs import define, field
from botocore.exceptions import ClientError

from twisted.logger import Logger

from e2d.interfaces import StoreError
from e2d.snapshots.stores.s3.client import Client, S3Call, S3Location

_ADVISED_DAYS = 14
"""
The recommended days to keep old object versions.

This is enough to notice a deletion, holidays included.
"""

_FEWEST_DAYS = 4

_UNKNOWN = (
    ", unless the bucket has one like it (e2d needs s3:GetLifecycleConfiguration to"
    " check that)"
)


@define(eq=False, repr=False)
class BucketNotices:
    """
    Warns once of each setting of an S3 bucket that raises costs or endangers backups.

    :param url: the store's, as configured.
    """

    _url: str
    _place: S3Location
    _log: Logger = field(factory=Logger)
    _lacks_conditions: bool = field(default=False, init=False)
    _is_versioned: bool = field(default=False, init=False)

    async def note_removal(self, answer: Mapping[str, object], ask: S3Call) -> None:
        """
        Notice versioning by the delete marker in the answer to ``DeleteObject``.

        A marker with the version ``null`` means that versioning is suspended. The
        version in the answer to a write proves nothing: Cloudflare R2 always sends one.

        https://docs.aws.amazon.com/AmazonS3/latest/userguide/DeleteMarker.html,
        https://www.backblaze.com/apidocs/s3-delete-object
        """
        is_kept = answer.get("DeleteMarker") and answer.get("VersionId") != "null"
        if self._is_versioned or not is_kept:
            return
        self._is_versioned = True
        days = None
        with suppress(StoreError):
            days = await ask("read the lifecycle rules", self._days_kept)
        if days is None or days == inf:
            self._advise_rule(_UNKNOWN if days is None else "")
        elif days < _FEWEST_DAYS:
            self._log.warn(
                "{url}: a lifecycle rule has NoncurrentDays {days}, so a deletion"
                " before a weekend may be permanent when it is noticed. Raise it to"
                " {advised}",
                url=self._url,
                days=days,
                advised=_ADVISED_DAYS,
            )

    def _days_kept(self, client: Client) -> float | None:
        """
        The days after which a bucket's lifecycle rules delete all of the store's old
        versions; infinite if never, None if not known.
        """
        try:
            answer = client.get_bucket_lifecycle_configuration(
                Bucket=self._place.bucket
            )
        except ClientError as error:
            code = error.response.get("Error", {}).get("Code")
            return inf if code == "NoSuchLifecycleConfiguration" else None
        days = inf
        for rule in answer.get("Rules", ()):
            conditions = dict(rule.get("Filter", {}))
            prefix = conditions.pop("Prefix", rule.get("Prefix", ""))
            applies = self._place.prefix.startswith(prefix) and not conditions
            if applies and rule.get("Status") == "Enabled":
                expiration = rule.get("NoncurrentVersionExpiration", {})
                days = min(days, expiration.get("NoncurrentDays", inf))
        return days

    def _advise_rule(self, unless: str) -> None:
        rule = {
            "ID": "e2d",
            "Status": "Enabled",
            "Filter": {"Prefix": self._place.prefix},
            "NoncurrentVersionExpiration": {"NoncurrentDays": _ADVISED_DAYS},
            "Expiration": {"ExpiredObjectDeleteMarker": True},
        }
        self._log.warn(
            "{url}: the bucket is versioned, so removed snapshots still take space. Add"
            " this lifecycle rule{unless}: {rule}",
            unless=unless,
            url=self._url,
            rule=json.dumps(rule),
        )

    def note_no_conditions(self) -> None:
        """
        Warn once that the S3 server has refused or ignored a conditional write
        (``If-None-Match``).
        """
        if not self._lacks_conditions:
            self._log.warn(
                "{url}: the snapshot store does not support conditional writes."
                " Backups work, but the store cannot stop two separated groups of"
                " nodes from creating or restoring a cluster at the same moment",
                url=self._url,
            )
        self._lacks_conditions = True
