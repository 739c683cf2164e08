"""
Sends the frequent requests to S3 without most of botocore's work. All of it blocks.

Note [Quick requests]
---------------------
For each request, botocore's client works out the endpoint, the region and the headers
again. So it makes only the first request of each kind. If that succeeds, later ones
copy its address and headers, and use its HTTP session, which has the CAs, the proxies
and the time limits.

Only a plain success or a missing object is understood here. Any other outcome is handed
to the client as that of its own first attempt, which it then does not send. So botocore
alone follows redirects, repeats requests and reports errors, and no request is sent
more often than it would be without this module.
"""

from __future__ import annotations

import re
import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from hashlib import sha256
from http import HTTPStatus
from threading import local
from typing import Any, TypeAlias
from urllib.parse import quote, unquote_plus, urlsplit
from xml.etree.ElementTree import Element, ParseError, fromstring

from attrs import frozen
from botocore.auth import SIGV4_TIMESTAMP, SigV4Auth
from botocore.awsrequest import AWSPreparedRequest, AWSRequest, AWSResponse
from botocore.client import BaseClient
from botocore.credentials import Credentials
from botocore.endpoint import Endpoint
from botocore.exceptions import BotoCoreError, ClientError
from botocore.httpsession import URLLib3Session
from botocore.response import StreamingBody

_Fields: TypeAlias = dict[str, Any]
"""The arguments or the result of a call, with botocore's names."""

SMALL_BYTES = 64 * 1024
"""
The size in bytes up to which an object is sent without ``Expect: 100-continue``.

A server may refuse a larger object while it is sent, which would look like a network
error.
"""

_HEADERS = {"ContentMD5": "content-md5", "IfMatch": "if-match", "Range": "range"}
_QUERY = {
    "ContinuationToken": "continuation-token",
    "MaxKeys": "max-keys",
    "Prefix": "prefix",
    "StartAfter": "start-after",
}
_ARGUMENTS = {"Bucket", "Key", "Body", *_HEADERS, *_QUERY}

_NOT_COPIED = {
    *_HEADERS.values(),
    *("authorization", "x-amz-content-sha256", "x-amz-date", "x-amz-security-token"),
    *("amz-sdk-invocation-id", "amz-sdk-request", "content-length", "expect"),
}
_COPIED = {
    "user-agent",
    "x-amz-server-side-encryption",
    "x-amz-server-side-encryption-aws-kms-key-id",
}
"""Any further header might differ between requests, which then stay with botocore."""

_SIGNED_REGION = re.compile(r"AWS4-HMAC-SHA256 \S+/([^/]+)/s3/aws4_request,")
"""The usual signature. Directory buckets, for example, have another."""


@frozen(kw_only=True)
class _Template:
    """
    The parts that all requests of one kind share.

    :param url: up to the key or the query.
    :param signed: the headers that the signature covers, in lower case.
    :param unsigned: the other headers.
    """

    session: URLLib3Session
    method: str
    url: str
    region: str
    signed: Mapping[str, str]
    unsigned: Mapping[str, str]

    def request(
        self, arguments: _Fields, credentials: Credentials
    ) -> AWSPreparedRequest:
        """
        Build and sign a request. botocore's ``add_auth`` takes four times as long.

        https://docs.aws.amazon.com/AmazonS3/latest/API/sig-v4-header-based-auth.html
        """
        keys = credentials.get_frozen_credentials()  # renews them in time
        key = quote(arguments.get("Key", ""))
        query = "" if key else _listing_query(arguments)
        body = arguments.get("Body")
        headers = {**self.signed, **_renamed(arguments, _HEADERS)}
        digest = headers["x-amz-content-sha256"] = sha256(body or b"").hexdigest()
        now = headers["x-amz-date"] = time.strftime(SIGV4_TIMESTAMP, time.gmtime())
        if keys.token:
            headers["x-amz-security-token"] = keys.token
        names = sorted(headers)
        lines = [f"{name}:{' '.join(headers[name].split())}" for name in names]
        listed = ";".join(names)
        path = urlsplit(self.url).path + key or "/"
        canonical = "\n".join([self.method, path, query, *lines, "", listed, digest])
        signer = SigV4Auth(keys, "s3", self.region)
        dated = AWSRequest()
        dated.context["timestamp"] = now
        signature = signer.signature(signer.string_to_sign(dated, canonical), dated)
        headers["authorization"] = (
            f"AWS4-HMAC-SHA256 Credential={signer.scope(dated)},"
            f" SignedHeaders={listed}, Signature={signature}"
        )
        headers.update(self.unsigned)
        encoded = {name.title(): value.encode() for name, value in headers.items()}
        url = self.url + (key or f"?{query}")
        is_download = bool(key) and body is None
        return AWSPreparedRequest(self.method, url, encoded, body, is_download)


def _renamed(arguments: _Fields, names: Mapping[str, str]) -> dict[str, str]:
    return {new: str(arguments[old]) for old, new in names.items() if old in arguments}


def _listing_query(arguments: _Fields) -> str:
    query = {"list-type": "2", "encoding-type": "url", **_renamed(arguments, _QUERY)}
    return "&".join(f"{name}={quote(query[name], safe='')}" for name in sorted(query))


def _template_of(
    sent: AWSPreparedRequest, key: str, session: URLLib3Session
) -> _Template | None:
    """The template of a request that botocore has sent; None if it is unusual."""
    headers = {
        name.lower(): value.decode() if isinstance(value, bytes) else value
        for name, value in sent.headers.items()
    }
    region = _SIGNED_REGION.match(headers.get("authorization", ""))
    url = sent.url.partition("?")[0]
    copied = {name: headers[name] for name in headers.keys() - _NOT_COPIED}
    if region is None or not url.endswith(quote(key)) or copied.keys() - _COPIED:
        return None
    signer = SigV4Auth(None, "s3", region[1])
    signed = dict(signer.headers_to_sign(AWSRequest(url=url, headers=copied)))
    return _Template(
        session=session,
        method=sent.method,
        url=url.removesuffix(quote(key)),
        region=region[1],
        signed=signed,
        unsigned={name: copied[name] for name in copied.keys() - signed.keys()},
    )


class QuickClient:
    """
    Wraps botocore's client for one bucket. See Note [Quick requests].

    Its own results have only the fields that e2d uses.
    """

    def __init__(self, client: BaseClient, credentials: Credentials) -> None:
        self._client = client
        self._credentials = credentials
        self._templates: dict[str, _Template | None] = {}
        self._thread = local()
        client.meta.events.register("before-send.s3", self._before_attempt)
        client.meta.events.register("needs-retry.s3", self._after_attempt)

    def __getattr__(self, name: str) -> object:
        """Leave all other calls to botocore's client."""
        return getattr(self._client, name)

    def get_object(self, **arguments: object) -> _Fields:
        """Begin to download an object."""
        return self._call("get_object", arguments, _download)

    def put_object(self, **arguments: object) -> _Fields:
        """Write an object, whose ``Body`` is bytes."""
        return self._call("put_object", arguments, _written)

    def list_objects_v2(self, **arguments: object) -> _Fields:
        """List a page of objects."""
        return self._call("list_objects_v2", arguments, _listing)

    def _call(
        self,
        name: str,
        arguments: _Fields,
        parse: Callable[[AWSResponse], _Fields | None],
    ) -> _Fields:
        ordinary: Callable[..., _Fields] = getattr(self._client, name)
        if (
            arguments.keys() - _ARGUMENTS
            or len(arguments.get("Body", "")) > SMALL_BYTES
        ):
            return ordinary(**arguments)
        thread = self._thread
        outcome = None
        if template := self._templates.get(name):
            request = template.request(arguments, self._credentials)
            try:
                outcome = template.session.send(request)
            except BotoCoreError as error:
                outcome = error
            else:
                with suppress(ParseError, ValueError):
                    if (result := parse(outcome)) is not None:
                        self._refill_retry_quota(outcome)
                        return result
        vars(thread).update(outcome=outcome, is_watched=True)
        try:
            result = ordinary(**arguments)
            key = arguments.get("Key", "")
            self._templates[name] = _template_of(thread.sent, key, thread.session)
            return result
        finally:
            vars(thread).clear()

    def _refill_retry_quota(self, response: AWSResponse) -> None:
        """
        Report a success to botocore, which repeats requests only while enough succeed.

        See ``RetryQuotaChecker`` in its ``retries/standard.py``.
        """
        events = self._client.meta.events
        events.emit("after-call.s3", http_response=response, context={})

    def _before_attempt(self, request: AWSPreparedRequest, **_: object) -> object:
        """Note botocore's request, and supply its outcome if it was sent already."""
        state = vars(self._thread)
        if "is_watched" in state:  # an upload's part must not stay in memory
            state["sent"] = request
        outcome = state.pop("outcome", None)
        if isinstance(outcome, Exception):
            raise outcome
        return outcome

    def _after_attempt(self, endpoint: Endpoint, **_: object) -> None:
        self._thread.session = endpoint.http_session


def _download(response: AWSResponse) -> _Fields | None:
    if response.status_code == HTTPStatus.NOT_FOUND:
        error = _texts(_xml(response))
        if error.get("Code") == "NoSuchKey":
            raise ClientError({"Error": error}, "GetObject")
    headers = response.headers
    is_found = response.status_code in {HTTPStatus.OK, HTTPStatus.PARTIAL_CONTENT}
    if not is_found or "etag" not in headers:
        return None
    size = int(headers.get("content-length", ""))
    body = StreamingBody(response.raw, size)
    result = {"Body": body, "ContentLength": size, "ETag": headers["etag"]}
    if "content-range" in headers:
        result["ContentRange"] = headers["content-range"]
    return result


def _written(response: AWSResponse) -> _Fields | None:
    """S3 may report an error in the body of a response with the status 200."""
    is_written = response.status_code == HTTPStatus.OK and not response.content
    return {} if is_written else None


def _listing(response: AWSResponse) -> _Fields | None:
    root = _xml(response)
    page: _Fields = _texts(root)
    if response.status_code != HTTPStatus.OK or "Name" not in page:
        return None
    page["IsTruncated"] = page.get("IsTruncated") == "true"
    page["Contents"] = [_texts(entry) for entry in root.iterfind("{*}Contents")]
    for entry in page["Contents"]:
        entry["Size"] = int(entry.get("Size", ""))
        if page.get("EncodingType") == "url":
            entry["Key"] = unquote_plus(entry["Key"])
    return page


def _xml(response: AWSResponse) -> Element:
    return fromstring(response.content)  # noqa: S314 - the parser that botocore uses


def _texts(element: Element) -> dict[str, str]:
    """The text of each child of an XML element, by its name without the namespace."""
    return {child.tag.rpartition("}")[2]: child.text or "" for child in element}
