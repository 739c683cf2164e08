"""
Holds calls against an IAM policy, by action, resource and conditions.

The actions, resources and keys are those of AWS's "Service Authorization Reference". A
call or a policy that uses anything else raises an exception, and so is never allowed.
"""

from __future__ import annotations

import operator
from collections.abc import Iterator, Mapping, Sequence
from fnmatch import fnmatchcase
from typing import Any
from urllib.parse import parse_qsl, unquote, urlsplit

from attrs import frozen

_OPERATORS = {
    "Bool": operator.eq,
    "StringEquals": operator.eq,
    "StringLike": fnmatchcase,
}

_S3_ACTIONS = {
    ("GET", "bucket", "list-type"): "ListBucket",
    ("HEAD", "bucket"): "ListBucket",
    ("GET", "bucket", "uploads"): "ListBucketMultipartUploads",
    ("GET", "bucket", "versions"): "ListBucketVersions",
    ("GET", "bucket", "versioning"): "GetBucketVersioning",
    ("GET", "bucket", "lifecycle"): "GetLifecycleConfiguration",
    ("GET", "object"): "GetObject",
    ("HEAD", "object"): "GetObject",
    ("GET", "object", "versionId"): "GetObjectVersion",
    ("HEAD", "object", "versionId"): "GetObjectVersion",
    ("PUT", "object"): "PutObject",
    ("POST", "object", "uploads"): "PutObject",
    ("PUT", "object", "uploadId"): "PutObject",
    ("POST", "object", "uploadId"): "PutObject",
    ("GET", "object", "uploadId"): "ListMultipartUploadParts",
    ("DELETE", "object", "uploadId"): "AbortMultipartUpload",
    ("DELETE", "object"): "DeleteObject",
}
"""See "Required permissions for Amazon S3 API operations"."""

_S3_ARGUMENTS = {
    "continuation-token", "delimiter", "encoding-type", "key-marker", "max-keys",
    "max-uploads", "partNumber", "prefix", "start-after", "upload-id-marker",
    "version-id-marker",
}  # fmt: skip


@frozen
class Call:
    """The right that a request needs, and its condition keys."""

    action: str
    resource: str = "*"
    keys: tuple[tuple[str, str], ...] = ()


def s3_call(method: str, url: str) -> Call:
    """The right for a request to S3 that has the bucket in its path."""
    parts = urlsplit(url)
    query = dict(parse_qsl(parts.query, keep_blank_values=True))
    path = unquote(parts.path).strip("/")
    target = "object" if "/" in path else "bucket"
    action = _S3_ACTIONS[method, target, *sorted(query.keys() - _S3_ARGUMENTS)]
    has_prefix = action in {"ListBucket", "ListBucketVersions"} and "prefix" in query
    keys = (("s3:prefix", query["prefix"]),) if has_prefix else ()
    return Call(f"s3:{action}", f"arn:aws:s3:::{path}", keys)


@frozen
class Right:
    """One action on one resource, out of a statement."""

    action: str
    resource: str
    conditions: tuple[tuple[str, str, tuple[str, ...]], ...]

    def allows(self, call: Call) -> bool:
        """Whether it covers a call. A condition on a missing key is false."""
        keys = dict(call.keys)
        return (
            fnmatchcase(call.action, self.action)
            and fnmatchcase(call.resource, self.resource)
            and all(
                key in keys and any(_OPERATORS[test](keys[key], v) for v in values)
                for test, key, values in self.conditions
            )
        )


def rights_of(policy: Mapping[str, Any]) -> Iterator[Right]:
    """The rights that a policy gives."""
    for statement in policy["Statement"]:
        assert statement["Effect"] == "Allow", statement
        conditions = tuple(
            (test, key, _listed(values))
            for test, keys in statement.get("Condition", {}).items()
            for key, values in keys.items()
        )
        for action in _listed(statement["Action"]):
            for resource in _listed(statement["Resource"]):
                yield Right(action, resource, conditions)


def _listed(value: str | Sequence[str]) -> tuple[str, ...]:
    return (value,) if isinstance(value, str) else tuple(value)
