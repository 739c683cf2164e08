"""Turns the errors of botocore into a `StoreError` with their cause and remedy."""

from __future__ import annotations

import re
from collections.abc import (
    Container,
    Iterator,
)
from contextlib import contextmanager

from attrs import evolve
from botocore.exceptions import (
    BotoCoreError,
    ClientError,
    NoCredentialsError,
    NoRegionError,
    PartialCredentialsError,
    ProfileNotFound,
)
from botocore.parsers import ResponseParserError

from e2d.advice.failure import Cause, Failure, cause_of_code, innermost_text
from e2d.advice.problem import Problem
from e2d.advice.target import VARIABLES_ADVICE
from e2d.archive.retention import NO_ROOM_ADVICE
from e2d.interfaces import (
    ObjectMissing,
    ObjectUnreadable,
    RemovalDenied,
    StoreError,
)

_MISSING = {"NoSuchKey", "404", "NotFound"}

_MISSING_RIGHTS = {
    "AssumeRole": (
        "allow the user of e2d's credentials to assume the role in snapshot.s3.role"
    ),
    "DeleteObject": "grant s3:DeleteObject to e2d's user or role",
    "GetObject": (
        "grant s3:GetObject to e2d's user or role, and s3:GetObjectVersion to read old"
        " versions"
    ),
    "HeadObject": "grant s3:GetObject to e2d's user or role",
    "ListObjects": "grant s3:ListBucket on the bucket to e2d's user or role",
    "ListObjectsV2": "grant s3:ListBucket on the bucket to e2d's user or role",
}
"""Advice for the operator, by the denied S3 operation. All others are writes."""

_DENIED = ("403", "AccessDenied")
_UNREADABLE = (
    *_DENIED,
    "InvalidObjectState",
    "KMS.DisabledException",
    "KMS.KMSInvalidStateException",
    "KMS.NotFoundException",
)
_ENCRYPTION = "if the bucket requires encryption, set snapshot.s3.sse and kmsKeyId"
_KMS_RIGHTS = (
    "grant kms:GenerateDataKey and kms:Decrypt on the key to e2d's user or role"
)
_KMS_KEY = (
    "check that the KMS key (snapshot.s3.kmsKeyId) is enabled and in the bucket's"
    " region"
)
_CREDENTIALS = "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, ~/.aws, or the host's role"
_REGION = "the bucket is in another region: set snapshot.s3.region"
_UNKNOWN_KEY = (
    f"check the credentials in {_CREDENTIALS}; in GovCloud or China also set"
    " snapshot.s3.region"
)

_REMEDIES = {
    "301": _REGION,
    "307": _REGION,
    "AuthorizationHeaderMalformed": _REGION,
    "BadDigest": "the data was damaged in transit: try again",
    "InvalidAccessKeyId": _UNKNOWN_KEY,
    "InvalidBucketName": "correct the store's URL",
    "InvalidObjectState": "the object is archived: restore it in the bucket first",
    "InvalidToken": _UNKNOWN_KEY,
    "PermanentRedirect": _REGION,
    "QuotaExceeded": NO_ROOM_ADVICE,
}
"""
Advice that only applies to S3, by its error code or HTTP status. `Cause` has the rest.

https://docs.aws.amazon.com/AmazonS3/latest/API/ErrorResponses.html
"""

_SETUP_REMEDIES: dict[type[Exception], str] = {
    NoCredentialsError: "use an IAM role or the ~/.aws/credentials of e2d's user, or"
    f" set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. {VARIABLES_ADVICE}",
    PartialCredentialsError: f"check the credentials in {_CREDENTIALS}",
    ProfileNotFound: "put it in ~/.aws of e2d's user, and run commands as that user",
    NoRegionError: "set snapshot.s3.region",
}


@contextmanager
def as_store_error(url: str, action: str) -> Iterator[None]:
    """
    Turn errors of botocore into `StoreError`, or `ObjectMissing`.

    :param action: what is being done, as in "could not *write*".
    """
    tried = f"{url}: could not {action}"
    try:
        yield
    except ClientError as error:
        code = str(error.response.get("Error", {}).get("Code", ""))
        kind = ObjectMissing if code in _MISSING else StoreError
        if code in _DENIED and error.operation_name == "DeleteObject":
            kind = RemovalDenied
        if code in _UNREADABLE and error.operation_name == "GetObject":
            kind = ObjectUnreadable
        raise kind(_refusal(error, code).after(f"{tried}: ")) from None
    except (
        BotoCoreError,
        ResponseParserError,
        ValueError,
        OSError,  # a token's file is missing; a credential_process is missing or hangs
        RuntimeError,  # renewed credentials have expired already
    ) as error:
        details = getattr(error, "kwargs", {})
        if server := details.get("proxy_url") or details.get("endpoint_url"):
            server = _one_line(server)
            why = _no_answer(error, server, _setting_of(server, url, details))
            raise StoreError(why.after(f"{tried} at {server}: ")) from None
        problem = f"{tried}: {_one_line(error)}"
        remedy = _SETUP_REMEDIES.get(type(error))
        raise StoreError(Problem(problem, remedy)) from None


def _refusal(error: ClientError, code: str) -> Problem:
    """Why S3 has answered with an error, and the remedy."""
    message = _one_line(error.response.get("Error", {}).get("Message", ""))
    cause = cause_of_code(code)
    failure = Failure(
        action="use",
        target="the S3 service",
        error=innermost_text(f"{code}: {message}" if message else code),
        cause=cause,
        setting="snapshot.file" if cause is Cause.NO_BUCKET else _CREDENTIALS,
    )
    details = str(error.response.get("Error", {}).get("Message"))
    remedy = _remedy(code, error.operation_name, details)
    return Problem(failure.reason, remedy or failure.remedy)


def _no_answer(error: Exception, server: str, setting: str) -> Problem:
    """Why a request got no answer, and the remedy. Botocore's own text hides that."""
    failure = Failure.of(error, "reach", server, setting)
    failure = evolve(failure, error=_one_line(failure.error))
    if failure.cause is Cause.NOT_TRUSTED:
        cas = "AWS_CA_BUNDLE or, if no setting names other CAs, among the system's"
        failure = evolve(failure, setting=cas)
    remedy = failure.remedy or f"check the network, the S3 service and {setting}"
    return Problem(failure.reason, remedy)


def _setting_of(server: str, url: str, details: Container[str]) -> str:
    """The setting from which a server's name comes."""
    if "proxy_url" in details:
        return "HTTPS_PROXY or HTTP_PROXY"
    if url.startswith(server):
        return "snapshot.file"
    is_amazon = server.endswith(".amazonaws.com")
    return "snapshot.s3.region" if is_amazon else "snapshot.s3.endpoint"


def _remedy(code: str, operation: str, message: str) -> str | None:
    """Return advice for the operator about an S3 error; None if there is none."""
    if code == "SignatureDoesNotMatch" and operation == "AssumeRole":
        # Unlike S3, STS also answers so if the time of the signature is wrong.
        return f"check the credentials in {_CREDENTIALS}, and this host's clock"
    if code not in _DENIED:
        return _KMS_KEY if code.startswith("KMS.") else _REMEDIES.get(code)
    if "kms:" in message.replace("aws:kms:", ""):
        return _KMS_RIGHTS
    if operation in _MISSING_RIGHTS:
        return _MISSING_RIGHTS[operation]
    if "explicit deny" in message:  # no further right would help
        return f"a policy forbids it: {_ENCRYPTION}"
    return f"grant s3:PutObject to e2d's user or role; {_ENCRYPTION}"


def _one_line(words: object) -> str:
    """Put a message into one line, and leave only the scheme and the host of URLs."""
    line = " ".join(str(words).split())
    url = r"(https?://)(?:[^/\s\"']*@)?([^/\s\"']+)[^\s\"']*"
    return re.sub(url, r"\1\2", line)[:300].rstrip(".")
