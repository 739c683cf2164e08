"""A configuration to compose a daemon from."""

from __future__ import annotations

from e2d.config import HostFacts, load
from e2d.config.configuration import Configuration

HOST = HostFacts(host_ip="10.0.0.9")


def configured(text: str) -> Configuration:
    """A checked configuration."""
    return load(text, source="test", host=HOST).configuration
