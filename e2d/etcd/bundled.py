"""Finds the etcds that come with e2d's self-contained package."""

from __future__ import annotations

import os
import sys

from e2d.etcd.process.versions import LINES
from e2d.model.etcd import MinorVersion, line_text


def bundled_etcds(prefix: str = sys.prefix) -> dict[MinorVersion, str]:
    """The path of ``etcd`` for each line, oldest first. Its tools are beside it."""
    paths = {line: os.path.join(prefix, _below_prefix(line)) for line in LINES}
    return {line: path for line, path in paths.items() if os.path.lexists(path)}


def is_bundled(path: str) -> bool:
    """Whether a path names an etcd of this package, or of an earlier one."""
    return any(path.endswith(f"/{_below_prefix(line)}") for line in LINES)


def lasting_path(path: str) -> str:
    """The name of a bundled file that stays valid when the package is upgraded."""
    release = os.path.dirname(sys.prefix)
    # See packaging/bundle/activate.
    current = os.path.normpath(os.path.join(release, "../../current"))
    if os.path.realpath(current) != release:
        return path
    return os.path.join(current, os.path.relpath(path, release))


def _below_prefix(line: MinorVersion) -> str:
    return f"libexec/e2d/etcd/{line_text(line)}/etcd"
