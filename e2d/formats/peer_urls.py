"""
The two spellings of a peer URL.

See Note [Exchanged addresses] in `e2d.cluster.membership.addresses`.
"""

from __future__ import annotations

from collections.abc import Iterable


def second_spelling(peer_url: str) -> str:
    """The same URL with a zero before its port, which etcd takes for another one."""
    return ":0".join(peer_url.rsplit(":", 1))


def usual_spelling(peer_url: str) -> str:
    """A URL in either spelling, as a node advertises it."""
    start, _, port = peer_url.rpartition(":0")
    return f"{start}:{port}" if start and port.isdecimal() else peer_url


def usual_spellings(peer_urls: Iterable[str]) -> tuple[str, ...]:
    """The usual spelling of each URL."""
    return tuple(map(usual_spelling, peer_urls))


def address_in(peer_url: str) -> str:
    """The host and port of a URL, which stay the same in a switch to TLS."""
    return usual_spelling(peer_url).partition("://")[2]
