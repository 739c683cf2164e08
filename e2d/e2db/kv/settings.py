"""The options of a connection, and the checks of arguments."""

from __future__ import annotations

import math
import os
import pathlib
import re
import ssl
from collections.abc import Sequence
from contextlib import suppress
from urllib.parse import quote, urlsplit

from attrs import evolve, field, frozen

from e2d.e2db.errors import UsageError
from e2d.support.files import refuse_pipes
from e2d.support.machine.host_cas import host_ca_file

type Path = str | os.PathLike[str]

_CLIENT_PORT = 2379
_MAX_NAME_LENGTH = 255
_MAX_TIMEOUT_SECONDS = 86400

_ENDPOINT = re.compile(r"(https?://)?(\[[\w:.%-]+\]|[\w.-]+)(:\d+)?/?", re.IGNORECASE)


@frozen(kw_only=True)
class Settings:
    """
    The options of an e2db connection to etcd; `e2d.e2db.connections.Options` explains
    them.

    ``max_txn_ops`` and ``max_request_bytes`` have the same defaults as etcd's
    ``--max-txn-ops`` and ``--max-request-bytes``.
    """

    namespace: str = "default"
    timeout: float = 15.0
    follow_members: bool = True
    ca_cert: Path | None = None
    cert_cert: Path | None = None
    cert_key: Path | None = None
    user: str | None = None
    password: str | None = field(default=None, repr=False)
    keys: Sequence[str | bytes] = field(default=(), repr=False)
    max_txn_ops: int = 128
    max_request_bytes: int = 1536 * 1024
    max_sort_bytes: int = 64 * 1024 * 1024

    def __attrs_post_init__(self) -> None:
        key_segment("namespace", self.namespace)
        check_seconds("timeout", self.timeout, 0.001, _MAX_TIMEOUT_SECONDS)
        if type(self.follow_members) is not bool:
            raise UsageError("follow_members must be True or False")
        check_count("max_txn_ops", self.max_txn_ops, 8)
        check_count("max_request_bytes", self.max_request_bytes, 1)
        check_count("max_sort_bytes", self.max_sort_bytes, 1)
        _check_path("ca_cert", self.ca_cert)
        _check_path("cert_cert", self.cert_cert)
        _check_path("cert_key", self.cert_key)
        if (self.cert_cert is None) != (self.cert_key is None):
            raise UsageError("give both cert_cert and cert_key, or neither")
        if {type(self.user), type(self.password)} not in ({str}, {type(None)}):
            raise UsageError("give both user and password as text, or neither")

    def with_absolute_paths(self) -> Settings:
        """The same settings, whatever the working directory is later."""
        if self.cert_cert is None or self.cert_key is None:
            return self
        cert, key = _absolute(self.cert_cert), _absolute(self.cert_key)
        return evolve(self, cert_cert=cert, cert_key=key)


def _absolute(path: Path) -> str:
    """Make a path absolute, but keep its symbolic links: a renewal may change them."""
    try:
        return str(pathlib.Path(path).absolute())
    except FileNotFoundError:
        raise UsageError(f"can't use {path}: the working directory is gone") from None


def _check_path(name: str, path: object) -> None:
    """
    Refuse an option that is neither a path nor None.

    The error does not show the value, which may be the content of a key's file.
    """
    text = os.fspath(path) if isinstance(path, os.PathLike) else path
    if path is not None and not (isinstance(text, str) and text and text.isprintable()):
        raise UsageError(f"{name} must be the path of a PEM file, or None")


@frozen
class Endpoint:
    """
    Where a member serves clients.

    :param ca: the path of the CA certificates; None for no TLS.
    """

    host: str
    port: int
    ca: str | None

    def __str__(self) -> str:
        host = f"[{self.host}]" if ":" in self.host else self.host
        return f"{host}:{self.port}"


def parse_endpoints(given: str | Sequence[str], settings: Settings) -> list[Endpoint]:
    """Read a list of addresses, or a text with commas between them."""
    texts = given.split(",") if isinstance(given, str) else given
    if not isinstance(texts, list | tuple) or not texts:
        raise UsageError('give at least one endpoint, such as "127.0.0.1:2379"')
    if not all(isinstance(text, str) for text in texts):
        raise UsageError('each endpoint must be text, such as "127.0.0.1:2379"')
    return [_parse_endpoint(text.strip(), settings) for text in texts]


def _parse_endpoint(text: str, settings: Settings) -> Endpoint:
    scheme, host, port = split_endpoint(text)
    has_files = settings.ca_cert is not None or settings.cert_cert is not None
    if scheme == "http" and has_files:
        raise UsageError(
            f"{text} does not use TLS, but TLS is configured: write https://, or give "
            "no certificates"
        )
    return Endpoint(
        host, port, _checked_ca(settings) if has_files or scheme == "https" else None
    )


def split_endpoint(text: str) -> tuple[str, str, int]:
    """Split an endpoint into its scheme, which may be empty, its host and its port."""
    if "@" in text:
        raise UsageError("an endpoint contains credentials: use user= and password=")
    with suppress(ValueError):
        url = urlsplit(text if "://" in text else f"//{text}")
        host = url.hostname or ""
        if _ENDPOINT.fullmatch(text) and not host.isdigit() and url.port != 0:
            return url.scheme, host, url.port or _CLIENT_PORT
    raise UsageError(
        f"{text!r} is not an endpoint: write host:port, or https://host:port"
    )


def _checked_ca(settings: Settings) -> str:
    """
    Check that all TLS files can be loaded, and return the path of the CA file.

    gRPC would not say what is wrong with them.
    """
    ca = settings.ca_cert or host_ca_file(os.environ)
    if ca is None:
        raise UsageError("this system has no CA certificates: give ca_cert")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    files = f"ca_cert {ca}"
    try:
        refuse_pipes(ca)
        context.load_verify_locations(ca)
        if settings.cert_cert is not None:
            files = f"cert_cert {settings.cert_cert} with cert_key {settings.cert_key}"
            refuse_pipes(settings.cert_cert, settings.cert_key)
            context.load_cert_chain(settings.cert_cert, settings.cert_key, password="")
    except OSError as error:
        raise UsageError(
            f"can't use {files} ({error.strerror}): give PEM files without a password"
        ) from None
    return _absolute(ca)


def key_segment(what: str, name: object) -> bytes:
    """
    Encode a name, such as a table's, as one path segment of an etcd key. Slashes are
    escaped, so that no name's keys lie under another's.
    """
    if not isinstance(name, str) or not 0 < len(name) <= _MAX_NAME_LENGTH:
        raise UsageError(
            f"the name of the {what} must be text of 1 to {_MAX_NAME_LENGTH} characters"
        )
    return quote(name, safe="", errors="surrogatepass").encode()


def check_seconds(name: str, value: object, least: float, most: float) -> float:
    """Refuse an argument that is not a number of seconds between two limits."""
    if (
        isinstance(value, bool)
        or not isinstance(value, int | float)
        or not least <= value <= most
    ):
        raise UsageError(
            f"{name} must be seconds from {least:g} to {most:g}, not {value!r}"
        )
    return value


def check_timeout(timeout: float | None) -> float:
    """Check a timeout in seconds, and return it. None becomes infinity."""
    return (
        math.inf if timeout is None else check_seconds("timeout", timeout, 0, math.inf)
    )


def check_count(name: str, value: object, least: int) -> int:
    """Refuse an argument that is not a whole number, or too small."""
    if not isinstance(value, int) or value < least:
        raise UsageError(
            f"{name} must be a whole number of at least {least}, not {value!r}"
        )
    return value
