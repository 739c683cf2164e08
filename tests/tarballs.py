"""Unpacks the archives among the fixtures."""

from __future__ import annotations

import subprocess
from pathlib import Path

__all__ = ["extract"]


def extract(archive: Path, destination: Path) -> None:
    """
    Unpack an archive; its files belong to whoever runs the tests.

    ``tarfile`` needs a filter for that, which Python 3.11.2 of Debian 12 does not have.
    """
    destination.mkdir(parents=True, exist_ok=True)
    ours = ("--no-same-owner", "--no-same-permissions")
    subprocess.run(["tar", "-xf", archive, "-C", destination, *ours], check=True)  # noqa: S603, S607 - our fixtures
