"""
A proxy in front of an S3 service on loopback, which makes requests fail as tests wish.
"""

from __future__ import annotations

import http.client
import re
import time
from collections.abc import Callable, Iterator
from contextlib import suppress
from datetime import timedelta
from email.utils import format_datetime
from functools import cache
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Event, Thread
from urllib.parse import unquote, urlsplit

from attrs import define, field
from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from e2d.support.machine.clock import wall_clock
from tests.harness.machines.network import HERE, Machine
from tests.harness.stores.s3_server import CREDENTIALS, REGION
from tests.options import scaled

__all__ = [
    "FaultyProxy",
    "answer",
    "cut",
    "date_ahead",
    "demand_encryption",
    "forward",
    "hang",
    "ignore_condition",
    "lose_answer",
    "only_for",
    "outage",
    "redirect",
    "refuse",
    "spoil",
    "unlist",
    "with_header",
]

_KINDS = [
    ("begin", r"POST [^?]+\?uploads"),
    ("role", r"POST /$"),
    ("batch", r"POST [^?]+\?delete"),
    ("part", r"PUT .*[?&]partNumber="),
    ("complete", r"POST .*[?&]uploadId="),
    ("abort", r"DELETE .*[?&]uploadId="),
    ("list", r"GET .*[?&]list-type="),
    ("versions", r"GET .*[?&]versions\b"),
    ("rules", r"GET .*[?&]lifecycle\b"),
    ("size", r"HEAD "),
    ("write", r"PUT "),
    ("read", r"GET "),
    ("remove", r"DELETE "),
]
"""What a request is for, by its method and URL; the first that matches."""


class _Handler(BaseHTTPRequestHandler):
    """One connection of a client."""

    protocol_version = "HTTP/1.1"
    server: _Server

    def handle(self) -> None:
        """A client may be killed at any time."""
        with suppress(ConnectionError):
            super().handle()

    def handle_any(self) -> None:
        """Read a whole request, and do with it what is planned."""
        self.content = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        asked = f"{self.command} {self.path}"
        self.kind = kind = next(kind for kind, form in _KINDS if re.match(form, asked))
        proxy = self.server.proxy
        proxy.seen.append(kind)
        next(proxy.faults.get(kind, iter(())), proxy.otherwise)(self)

    do_GET = do_PUT = do_POST = do_HEAD = do_DELETE = handle_any

    def ask(self) -> tuple[http.client.HTTPResponse, bytes]:
        """
        Have the store do it.

        Signatures cover the headers, ``Host`` too, so none is changed.
        """
        store = http.client.HTTPConnection(self.server.proxy.behind, timeout=scaled(60))
        store.putrequest(
            self.command, self.path, skip_host=True, skip_accept_encoding=True
        )
        for name, value in self.headers.items():
            store.putheader(name, value)
        store.endheaders(self.content)
        response = store.getresponse()
        content = response.read()
        store.close()
        return response, content

    def sign_without(self, pattern: str) -> None:
        """Drop the headers whose names match, and sign the request as it is now."""
        dropped = f"(?i){pattern}|authorization|x-amz-date|content-length|expect"
        kept = {n: v for n, v in self.headers.items() if not re.match(dropped, n)}
        url = f"http://{self.headers['Host']}{self.path}"
        request = AWSRequest(self.command, url, kept, self.content)
        keys = CREDENTIALS["AWS_ACCESS_KEY_ID"], CREDENTIALS["AWS_SECRET_ACCESS_KEY"]
        S3SigV4Auth(Credentials(*keys), "s3", REGION).add_auth(request)
        self.headers = request.headers
        self.headers["Content-Length"] = str(len(self.content))

    def give(self, status: int, headers: dict[str, str], content: bytes) -> None:
        """Answer."""
        self.send_response_only(status)
        for name, value in headers.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(content)

    def log_message(self, *_: object) -> None:
        """Nobody reads it."""


type Fault = Callable[[_Handler], None]


def forward(asked: _Handler) -> None:
    """No fault."""
    response, content = asked.ask()
    asked.give(response.status, _headers(response, content), content)


def _headers(response: http.client.HTTPResponse, content: bytes) -> dict[str, str]:
    headers = dict(response.getheaders())
    if headers.pop("Transfer-Encoding", None):
        headers["Content-Length"] = str(len(content))
    return headers


def answer(status: int, content: bytes, **headers: str) -> Fault:
    """The store is not asked."""

    def fault(asked: _Handler) -> None:
        named = {name.replace("_", "-"): value for name, value in headers.items()}
        named["Content-Length"] = str(len(content))
        asked.give(status, named, b"" if asked.command == "HEAD" else content)

    return fault


def refuse(status: int, code: str, words: str = "No.") -> Fault:
    """As S3 says it: with ``code``."""
    content = f"<Error><Code>{code}</Code><Message>{words}</Message></Error>"
    return answer(status, content.encode(), Content_Type="application/xml")


def redirect(region: str) -> Fault:
    """The bucket is in another region."""
    content = (
        b"<Error><Code>PermanentRedirect</Code><Message>Elsewhere.</Message></Error>"
    )
    return answer(301, content, x_amz_bucket_region=region)


def hang(asked: _Handler) -> None:
    """There is no answer while the test lasts."""
    asked.server.proxy.over.wait()
    asked.close_connection = True


def lose_answer(asked: _Handler) -> None:
    """The store does it, and nobody hears of it."""
    asked.ask()
    asked.close_connection = True


def cut(asked: _Handler) -> None:
    """Half of the answer comes."""
    response, content = asked.ask()
    asked.give(
        response.status, _headers(response, content), content[: len(content) // 2]
    )
    asked.close_connection = True


def unlist(pattern: str) -> Fault:
    """A listing looks complete, and lacks the objects whose names match."""

    def kept(entry: re.Match[str]) -> str:
        return "" if re.search(pattern, unquote(entry[1])) else entry[0]

    def fault(asked: _Handler) -> None:
        response, content = asked.ask()
        entries = r"(?s)<Contents>.*?<Key>(.*?)</Key>.*?</Contents>"
        listing = re.sub(entries, kept, content.decode())
        count = f"<KeyCount>{listing.count('<Contents>')}"
        listing = re.sub(r"<KeyCount>\d+", count, listing)
        answer(response.status, listing.encode())(asked)

    return fault


def only_for(part: str, fault: Fault) -> Fault:
    """A fault for the objects that have this in their names."""
    return lambda asked: (fault if part in asked.path else forward)(asked)


def outage(seconds: float, fault: Fault) -> Fault:
    """A fault that ends some seconds after the first request has met it."""
    began = cache(time.perf_counter)

    def passing(asked: _Handler) -> None:
        is_over = began() + seconds < time.perf_counter()
        (forward if is_over else fault)(asked)

    return passing


def spoil(spoiling: Callable[[str], object]) -> Fault:
    """
    The store says that all is well, and it is not.

    :param spoiling: is given the URL's path when the store has done what it was asked.
    """

    def fault(asked: _Handler) -> None:
        response, content = asked.ask()
        spoiling(unquote(urlsplit(asked.path).path))
        asked.give(response.status, _headers(response, content), content)

    return fault


def with_header(name: str, value: str) -> Fault:
    """The store's answer has one header more."""

    def fault(asked: _Handler) -> None:
        response, content = asked.ask()
        headers = {**_headers(response, content), name: value}
        asked.give(response.status, headers, content)

    return fault


def date_ahead(asked: _Handler) -> None:
    """The proxy sets ``Date``, as nginx does, and its clock is a minute ahead."""
    ahead = wall_clock() + timedelta(minutes=1)
    with_header("Date", format_datetime(ahead, usegmt=True))(asked)


def ignore_condition(asked: _Handler) -> None:
    """A conditional write replaces the object."""
    asked.sign_without("if-none-match")
    forward(asked)


_SSE = "x-amz-server-side-encryption"


def demand_encryption(sse: str, key_id: str | None = None) -> Fault:
    """
    A bucket whose policy denies new objects without these headers; for all kinds.

    Other requests must not have them, and no ETag is the MD5 of the content:
    https://docs.aws.amazon.com/AmazonS3/latest/dev/KMSUsingRESTAPI.html, and ``ETag``
    in https://docs.aws.amazon.com/AmazonS3/latest/API/API_Object.html
    """
    denied = refuse(
        403,
        "AccessDenied",
        "User: e2d is not authorized to perform: s3:PutObject on resource: backups"
        " with an explicit deny in a resource-based policy",
    )

    def mirrored(text: str) -> str:
        return re.sub("[0-9a-f]{32}", lambda digest: digest[0][::-1], text)

    def fault(asked: _Handler) -> None:
        given = asked.headers[_SSE], asked.headers[f"{_SSE}-aws-kms-key-id"]
        if asked.kind in {"write", "begin"}:
            if given != (sse, key_id):
                return denied(asked)
        elif any(given):
            return refuse(400, "InvalidArgument")(asked)
        if asked.kind == "complete":
            asked.content = mirrored(asked.content.decode()).encode()
        if tag := asked.headers["If-Match"]:
            asked.headers.replace_header("If-Match", mirrored(tag))
        asked.sign_without(_SSE)
        response, content = asked.ask()
        headers = {
            name: mirrored(value) if name.lower() == "etag" else value
            for name, value in _headers(response, content).items()
        }
        return asked.give(response.status, headers, content)

    return fault


class _Server(ThreadingHTTPServer):
    daemon_threads = True
    proxy: FaultyProxy


@define(eq=False)
class FaultyProxy:
    """
    It runs until `stop`.

    :param behind: the store's host and port.
    :param machine: on whose loopback it listens.
    :param port: 0 for any free one.
    :ivar faults: what becomes of the next requests of each kind.
    :ivar otherwise: what becomes of the others.
    :ivar seen: the kinds of all requests.
    """

    behind: str
    _machine: Machine = HERE
    _port: int = 0
    faults: dict[str, Iterator[Fault]] = field(factory=dict, init=False)
    otherwise: Fault = field(default=forward, init=False)
    seen: list[str] = field(factory=list, init=False)
    over: Event = field(factory=Event, init=False)
    _server: _Server = field(init=False)

    def __attrs_post_init__(self) -> None:
        with self._machine.entered():
            self._server = _Server(("127.0.0.1", self._port), _Handler)
        self._server.proxy = self
        Thread(target=self._server.serve_forever, args=(0.05,), daemon=True).start()

    @classmethod
    def to(cls, endpoint: str) -> FaultyProxy:
        """In front of the store with this URL."""
        return cls(urlsplit(endpoint).netloc)

    @property
    def endpoint(self) -> str:
        """Its URL."""
        return f"http://127.0.0.1:{self._server.server_port}"

    def stop(self) -> None:
        """Whoever still waits is let go."""
        self.over.set()
        self._server.shutdown()
        self._server.server_close()
