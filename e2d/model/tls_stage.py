"""The stages by which a running cluster gets from plaintext to TLS."""

from __future__ import annotations

from enum import IntEnum


class TLSStage(IntEnum):
    """How far a node is. Nodes reach each other if they are at most one stage apart."""

    PLAINTEXT = 0

    ACCEPT = 1
    """It still uses plaintext, and works with those who use TLS."""

    PREFER = 2
    """It uses TLS, and still works with those who use plaintext."""

    TLS = 3

    @property
    def word(self) -> str:
        """Its name for people and in JSON."""
        return self.name.lower()

    @property
    def is_mixed(self) -> bool:
        """Whether clients are served both with and without TLS."""
        return self in {TLSStage.ACCEPT, TLSStage.PREFER}

    @property
    def uses_tls(self) -> bool:
        """Whether the peer URL has TLS, and e2d's calls to other members."""
        return self >= TLSStage.PREFER

    @property
    def scheme(self) -> str:
        """Of the peer URL, and of the client URL in gossip and in the status."""
        return "https" if self.uses_tls else "http"
