"""The files of e2d that it reads, and does not import."""

from __future__ import annotations

from collections.abc import Mapping
from functools import cache
from pathlib import Path

_PATTERNS = ("api/page/page.*", "etcd/scratch/confine.py", "runbook/E2D-*")


@cache
def own_files() -> Mapping[str, bytes]:
    """All of them by name, as the first call found them: an upgrade replaces them."""
    package = Path(__file__).parents[1]
    paths = sorted(path for pattern in _PATTERNS for path in package.glob(pattern))
    return {path.name: path.read_bytes() for path in paths}
