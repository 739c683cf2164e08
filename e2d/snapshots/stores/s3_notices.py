"""Logs what answers reveal about a bucket, which needs no further right."""

from __future__ import annotations

import json
from collections.abc import Mapping

from attrs import define, field

from twisted.logger import Logger


@define(eq=False, repr=False)
class BucketNotices:
    """
    Warns once of each property of a bucket that costs money or safety.

    :param url: the store's, as configured.
    :param prefix: the beginning of its keys.
    """

    _url: str
    _prefix: str
    _log: Logger = field(factory=Logger)
    _lacks_conditions: bool = field(default=False, init=False)
    _is_versioned: bool = field(default=False, init=False)

    def note_removal(self, answer: Mapping[str, object]) -> None:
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
        rule = {
            "ID": "e2d",
            "Status": "Enabled",
            "Filter": {"Prefix": self._prefix},
            "NoncurrentVersionExpiration": {"NoncurrentDays": 1},
            "Expiration": {"ExpiredObjectDeleteMarker": True},
        }
        self._log.warn(
            "{url}: the bucket is versioned, so removed snapshots still take space. Add"
            " this lifecycle rule, unless the bucket has one like it: {rule}",
            url=self._url,
            rule=json.dumps(rule),
        )

    def note_no_conditions(self) -> None:
        """Note that the store has refused or ignored ``If-None-Match``."""
        if not self._lacks_conditions:
            self._log.warn(
                "{url}: the snapshot store does not support conditional writes."
                " Backups work, but the store cannot stop two separated groups of"
                " nodes from creating or restoring a cluster at the same moment",
                url=self._url,
            )
        self._lacks_conditions = True
