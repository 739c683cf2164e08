"""Finds the etcds that come with e2d's self-contained package."""

from __future__ import annotations

import os
import sys

from e2d.etcd.process.versions import LINES
from e2d.model.etcd import MinorVersion, line_text, parse_line
from e2d.support.machine.executables import BUNDLED_ETCD


def bundled_etcds() -> dict[MinorVersion, str]:
    """
    The path of the bundled ``etcd`` of each minor version, oldest first.

    The tools of each version are in the same directory.
    """
    paths = {line: os.path.join(sys.prefix, _below_prefix(line)) for line in LINES}
    return {line: path for line, path in paths.items() if os.path.lexists(path)}


def bundled_tool(name: str, version: str | None) -> str | None:
    """
    The path of the bundled ``etcdctl`` or ``etcdutl`` for an etcd version; None if that
    minor version is not bundled.
    """
    line = parse_line(version or "")
    etcd = None if line is None else bundled_etcds().get(line)
    return etcd and lasting_path(os.path.join(os.path.dirname(etcd), name))


def is_bundled(path: str) -> bool:
    """Whether a path names an etcd bundled with this or an earlier release of e2d."""
    return any(path.endswith(f"/{_below_prefix(line)}") for line in LINES)


def lasting_path(path: str) -> str:
    """
    Rewrite the path of a file in e2d's self-contained package to go through the link
    ``current``, so that it stays valid after an upgrade.

    The path is unchanged if that link does not lead to the running release.
    """
    release = os.path.dirname(sys.prefix)
    # See packaging/bundle/activate.
    current = os.path.normpath(os.path.join(release, "../../current"))
    if os.path.realpath(current) != release:
        return path
    return os.path.join(current, os.path.relpath(path, release))


def _below_prefix(line: MinorVersion) -> str:
    return BUNDLED_ETCD.format(line_text(line))
