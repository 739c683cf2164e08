"""
Gets AWS credentials from botocore's provider chain, and signs requests with them.

The chain blocks, and can't be cancelled. It runs in one thread of its own that nobody
joins, so a source that hangs neither fills the pool nor delays the end of e2d.
"""

from __future__ import annotations

from collections.abc import Mapping
from datetime import UTC, datetime
from threading import Thread
from typing import Any

from attrs import define, field
from botocore.auth import SIGV4_TIMESTAMP, SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.config import Config
from botocore.credentials import ReadOnlyCredentials
from botocore.exceptions import ClientError, NoCredentialsError, PartialCredentialsError

from twisted.internet.defer import Deferred

from e2d.advice.failure import Cause, cause_of_code
from e2d.discovery.aws.answers import ERROR_CODE, is_transient
from e2d.discovery.context import ProviderContext
from e2d.interfaces import DiscoveryFailed, DiscoveryRefused
from e2d.support.aws_sessions import ProcessHung, create_session
from e2d.support.deadlines import within
from e2d.support.files import NotRegularFile

WAIT_SECONDS = 15.0
"""
Seconds to wait for AWS credentials: half of the time limit of a lookup.

Credentials that arrive later are used for the next lookup.
"""

BAD_CREDENTIALS = {Cause.WRONG_CREDENTIALS, Cause.REQUEST_EXPIRED, Cause.WRONG_TIME}


def sign(
    url: str,
    headers: Mapping[str, str],
    body: bytes,
    *,
    keys: ReadOnlyCredentials,
    service: str,
    region: str,
    now: datetime,
) -> dict[str, str]:
    """
    Sign a POST request with AWS Signature Version 4, and return its headers.

    This is like botocore's ``add_auth``, but signs for a given time.
    """
    timestamp = now.astimezone(UTC).strftime(SIGV4_TIMESTAMP)
    sent = {**headers, "X-Amz-Date": timestamp}
    if keys.token:
        sent["X-Amz-Security-Token"] = keys.token
    request = AWSRequest("POST", url, sent, body)
    request.context["timestamp"] = timestamp
    signer = SigV4Auth(keys, service, region)
    text = signer.string_to_sign(request, signer.canonical_request(request))
    names = signer.signed_headers(signer.headers_to_sign(request))
    return {
        **sent,
        "Authorization": f"AWS4-HMAC-SHA256 Credential={signer.scope(request)},"
        f" SignedHeaders={names}, Signature={signer.signature(text, request)}",
    }


@define(eq=False, repr=False)
class CredentialChain:
    """Finds AWS credentials, and renews them before they expire."""

    _context: ProviderContext
    _region: str
    _credentials: Any = field(default=None, init=False)
    _is_busy: bool = field(default=False, init=False)
    _waiting: list[Deferred[Any]] = field(factory=list, init=False)

    def forget(self) -> None:
        """Discard the cached credentials after AWS has rejected them."""
        self._credentials = None

    async def keys(self) -> ReadOnlyCredentials:
        """
        Get the current AWS credentials.

        :raises DiscoveryFailed: no credentials are available now.
        """
        waiting: Deferred[Any] = Deferred(self._waiting.remove)
        self._waiting.append(waiting)
        if not self._is_busy:
            Thread(target=self._work, name="credentials", daemon=True).start()
            self._is_busy = True
        with self._context.call("credentials") as call:
            late = DiscoveryFailed(
                f"could not get AWS credentials: no answer in {WAIT_SECONDS:g} s",
                remedy="check the instance metadata service or the AWS profile",
            )
            result = await within(self._context.reactor, WAIT_SECONDS, waiting, late)
            if isinstance(result, DiscoveryFailed):
                call.outcome = "none"
                raise result
            keys, call.outcome = result
            return keys

    def _work(self) -> None:
        result: object
        try:
            credentials = self._credentials or _search(self._region)
            result = _checked(credentials.get_frozen_credentials()), credentials.method
        except Exception as error:  # noqa: BLE001 - for junk, botocore raises anything
            credentials = None
            result = _explain(error)
        self._context.reactor.callFromThread(self._finish, credentials, result)

    def _finish(self, credentials: object, result: object) -> None:
        self._credentials = credentials
        self._is_busy = False
        waiting = self._waiting
        self._waiting = []
        for waiter in waiting:
            waiter.callback(result)


def _search(region: str) -> Any:  # noqa: ANN401 - botocore has no types
    session = create_session()
    session.set_config_variable("region", region)
    session.set_config_variable("sts_regional_endpoints", "regional")
    session.set_config_variable("ec2_metadata_v1_disabled", True)
    session.set_default_client_config(
        Config(connect_timeout=5, read_timeout=5, retries={"total_max_attempts": 2})
    )
    credentials = session.get_credentials()
    if credentials is None:
        raise NoCredentialsError
    return credentials


def _checked(keys: ReadOnlyCredentials) -> ReadOnlyCredentials:
    text = keys.access_key + keys.secret_key + (keys.token or "")
    if not (text.isascii() and text.isprintable()):
        raise ValueError("they do not fit into a header")
    return keys


def credentials_refused(message: str, code: str | None) -> DiscoveryRefused | None:
    """The error for a code by which AWS refuses credentials; None for other codes."""
    cause = cause_of_code(code)
    if cause is None or cause not in BAD_CREDENTIALS:
        return None
    remedy = "check the credentials and this host's clock"  # which spoils a signature
    return DiscoveryRefused(f"{message}: {cause.words}", remedy=remedy)


def _explain(error: Exception) -> DiscoveryFailed:
    """
    Convert an error in getting AWS credentials into a discovery error with advice.

    botocore's text is left out where it may quote a source, and with it a secret.
    """
    if isinstance(error, NoCredentialsError):
        return DiscoveryRefused(
            "no AWS credentials were found",
            remedy="give the instance a role, or set AWS_ACCESS_KEY_ID and"
            " AWS_SECRET_ACCESS_KEY",
        )
    if isinstance(error, PartialCredentialsError):
        return DiscoveryRefused(str(error))
    if isinstance(error, ProcessHung | NotRegularFile):
        return DiscoveryFailed(str(error))
    if isinstance(error, ClientError):
        code = str(error.response.get("Error", {}).get("Code"))
        status = error.response.get("ResponseMetadata", {}).get("HTTPStatusCode", 0)
        if ERROR_CODE.fullmatch(code) and not is_transient(status, code):
            message = f"sts:{error.operation_name}: {code}"
            return credentials_refused(message, code) or DiscoveryRefused(
                message,
                remedy="check the role's trust policy, and the identity that assumes"
                " it",
            )
    return DiscoveryFailed(
        f"could not get AWS credentials ({type(error).__name__})",
        remedy="for details run aws sts get-caller-identity as e2d's user",
    )
