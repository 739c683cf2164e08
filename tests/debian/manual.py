"""Follows docs/reference/packages.rst."""

from __future__ import annotations

import re

from tests.debian.hosts import Host, package
from tests.docs.pages import blocks
from tests.packaging.tree import ROOT

_, *_PARTS = re.split(
    r"(?m)^(.+)\n-+$", (ROOT / "docs/reference/packages.rst").read_text()
)
_SECTIONS = dict(zip(_PARTS[::2], _PARTS[1::2], strict=True))


def commands(section: str) -> list[str]:
    """The commands that a section shows."""
    return re.findall(r"(?m)^ +# (.*)", _SECTIONS[section])


def follow(host: Host, section: str, deb: str | None = None) -> str:
    """Type the commands of a section, beside a package; what they printed."""
    return host.sh("\n".join([f"cd $(dirname {deb or package()})", *commands(section)]))


def configuration() -> str:
    """The configuration for hosts 15, 16 and 17."""
    (block,) = blocks("packages", "yaml")
    return block.replace("10.0.2.", "10.77.0.")


def released_configuration() -> str:
    """The same for e2d 1.6, which created an open cluster without ``insecure``."""
    return configuration().replace("insecure: true\n", "")
