"""
Google Cloud Storage's old versions, which e2d can find but not read.

They are listed oldest first, and without delete markers:
https://cloud.google.com/storage/docs/xml-api/get-bucket-list
"""

from __future__ import annotations

from typing import Any

from e2d.advice import ELSEWHERE, Advice, Command

SOFT_DELETED = (
    "e2d cannot list Google's soft-deleted objects; if backups were deleted, restore"
    " them as https://cloud.google.com/storage/docs/use-soft-deleted-objects shows"
)

OWN_HEADER = "x-guploader-uploadid"
"""
Shows that even an empty listing is Google's:
https://cloud.google.com/storage/docs/xml-api/reference-headers#xguploaderuploadid
"""


def translate_versions(
    response_dict: dict[str, Any], customized_response_dict: dict[str, Any], **_: object
) -> None:
    """Mark a listing in Google's format, and give its markers Amazon's names."""
    body = response_dict["body"]
    if b"<Generation>" in body or b"<NextGenerationMarker>" in body:
        customized_response_dict["IsGoogle"] = True
        body = body.replace(b"NextGenerationMarker>", b"NextVersionIdMarker>")
        response_dict["body"] = body.replace(b"NextMarker>", b"NextKeyMarker>")


def way_back(bucket: str, prefix: str) -> Advice:
    """Say how to restore old versions with Google's own tool."""
    objects = f"gs://{bucket}/{prefix}**"
    return Advice(
        "to bring backups back in Google Cloud Storage, stop e2d unless the cluster"
        " works, run ",
        Command("gcloud storage ls --all-versions", objects, where=ELSEWHERE),
        ", and restore the last good version of each object, as"
        " https://cloud.google.com/storage/docs/using-versioned-objects shows",
    )
