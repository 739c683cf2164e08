"""Input that is far larger than usual: requests on one connection, and unknown keys."""

from __future__ import annotations

import socket
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager

from growth_parts.frame import Case, CaseFailed, Options, Scene
from growth_parts.sites import Setup, Site, command, new_site

_REQUEST = b"GET /metrics HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n"
_ANSWER = b"HTTP/1.1 200 OK\r\n"

FAIR = 100
"""So many requests of one client may be answered while another client waits."""


def pipeline(site: Site) -> int:
    """Send all requests at once. Return how many pass a request of a second client."""
    address, patience = ("127.0.0.1", site.node.api), site.options.patience
    with (
        socket.create_connection(address, patience) as connection,
        connection.makefile("rb") as lines,
        ThreadPoolExecutor(2) as pool,
    ):
        pool.submit(connection.sendall, _REQUEST * site.size)
        other, passed = None, 0
        for _ in range(site.size):
            if _ANSWER not in lines:
                raise CaseFailed("the connection was closed")
            other = other or pool.submit(site.node.get, "/livez")
            passed += not other.done()
    return passed


def add_unknown_keys(site: Site) -> None:
    """Write ``unknown.yaml``."""
    keys = "".join(f"clientAddr{number}: 1\n" for number in range(site.size))
    (site.node.root / "unknown.yaml").write_text(site.node.config.read_text() + keys)


CASES = [
    Case("pipelined requests for /metrics", pipeline, lambda _, passed: passed <= FAIR),
    command(
        "config check -c unknown.yaml",
        "clientAddr0",
        prepare=add_unknown_keys,
        code=2,
    ),
]


def build(size: int, options: Options) -> AbstractContextManager[Site]:
    """An empty node."""
    return new_site(size, Setup(), options)


SCENES = [Scene("floods", "requests or keys", 2, 490, build, CASES)]
