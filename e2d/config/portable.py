"""
Applies ``portable: true``, which lets the same configuration directory be copied to
every node. For example, relative paths then start at that directory.
"""

from __future__ import annotations

import posixpath
import re

from attrs import evolve

from e2d.config.configuration import KEYS
from e2d.config.kinds import PATH
from e2d.config.problems import ProblemLog
from e2d.config.sections.hooks import Hook
from e2d.config.settings import Settings

SERVICE_DIRECTORY = "/etc/e2d"
SERVICE_DATA = "/var/lib/e2d"

_WITH_PATHS = {
    *(path for path, key in KEYS.items() if key.kind is PATH),
    *("snapshot.keyFiles", "hooks"),
} - {"etcd.binary"}


def resolve_paths(
    settings: Settings, directory: str | None, findings: ProblemLog
) -> None:
    """
    Make the paths of the settings absolute, and choose the data directory.

    :param directory: of the configuration file; None if it is not in a file.
    """
    if directory is None:
        if not settings.given("dataDir"):
            message = "`portable` needs a file's directory"
            findings.error(
                settings.place("portable"), "portable", message, "use -c FILE"
            )
        return
    for path in _WITH_PATHS & settings.values.keys():
        if not settings.places[path].origin:  # flags start at the working directory
            settings.values[path] = _resolved(settings.values[path], directory)
    # Outside the directory, so that a copy for another node has no member's data.
    data = SERVICE_DATA if directory == SERVICE_DIRECTORY else f"{directory}-data"
    settings.values.setdefault("dataDir", data)


def relative_keys(settings: Settings) -> tuple[str, ...]:
    """The keys whose paths start at the working directory, after `resolve_paths`."""
    stores = (
        key
        for key in ("snapshot.file", "snapshot.copy.file")
        if re.match("file://(?!/)", str(settings.get(key)))
    )
    paths = (
        key
        for key in sorted(_WITH_PATHS)
        if _resolved(settings.get(key), "/") != settings.get(key)
    )
    return tuple(key for key in (*stores, *paths) if not settings.broken(key))


def _resolved(value: object, directory: str) -> object:
    match value:
        case str():
            return posixpath.join(directory, value)
        case tuple():
            return tuple(_resolved(item, directory) for item in value)
        case Hook(url_file=str(path)):
            return evolve(value, url_file=posixpath.join(directory, path))
        case _:
            return value
