"""The codes of warnings. Each has a page in ``docs/runbook``."""

from collections.abc import Iterable
from enum import Enum


class WarningCode(Enum):
    """
    The codes of warnings that do not make e2d wait or halt.

    They share the ``E2D-W`` numbering with the codes that say why e2d is waiting.
    """

    CONFIGURATION = "E2D-W33"
    ETCD = "E2D-W34"
    NOT_RECORDED = "E2D-W35"
    GOSSIP = "E2D-W36"
    UDP_BLOCKED = "E2D-W74"
    SIZE = "E2D-W37"
    BACKUP = "E2D-W38"
    RETENTION = "E2D-W39"
    DRILL = "E2D-W40"
    DISCOVERY = "E2D-W41"
    CERTIFICATE = "E2D-W42"
    API = "E2D-W43"
    LOG_STALLED = "E2D-W76"
    KEYS_DIFFER = "E2D-W44"
    DEFRAG = "E2D-W46"
    NEARLY_FULL = "E2D-W47"
    HOOK = "E2D-W48"
    SLOW_DISK = "E2D-W50"
    SLOW_LINK = "E2D-W51"
    LEADER_CHANGES = "E2D-W52"
    NO_TLS = "E2D-W53"
    NOT_ENCRYPTED = "E2D-W54"
    READABLE_SECRET = "E2D-W55"  # noqa: S105 - a code
    OPEN_PEER_PORT = "E2D-W56"
    NODE_FAILURE = "E2D-W57"
    VANISHED = "E2D-W58"
    PUBLIC_KEYS = "E2D-W59"
    APPEND_ONLY = "E2D-W61"
    COPY = "E2D-W62"
    NOT_MARKED = "E2D-W77"
    REFUSED_CLIENTS = "E2D-W64"
    CANNOT_SET_ASIDE = "E2D-W69"
    WIDE_ROLE = "E2D-W71"
    RUNNING_OUT = "E2D-W75"
    STALLED = "E2D-W72"
    SETTINGS_DIFFER = "E2D-W78"


STANDING = {
    WarningCode.CONFIGURATION.value,
    WarningCode.ETCD.value,
    WarningCode.NO_TLS.value,
    WarningCode.NOT_ENCRYPTED.value,
    WarningCode.READABLE_SECRET.value,
    WarningCode.OPEN_PEER_PORT.value,
    WarningCode.PUBLIC_KEYS.value,
    WarningCode.APPEND_ONLY.value,
    WarningCode.WIDE_ROLE.value,
    WarningCode.RUNNING_OUT.value,
    WarningCode.SETTINGS_DIFFER.value,
}
"""Warnings about settings, versions and capacity, which may stand for months."""


def is_acknowledged(code: str, text: str, acknowledged: Iterable[str]) -> bool:
    """Whether an entry has a warning's code, and no words or a part of its text."""
    entries = (entry.replace("`", "").partition(" ") for entry in acknowledged)
    return any(
        listed.removesuffix(":") == code and words.strip() in text.replace("`", "")
        for listed, _, words in entries
    )
