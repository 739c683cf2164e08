"""
Keeps e2d from taking over a member that has keys in etcd's v2 API. Blocks.

e2d does not serve that API, and no backup contains its keys. They are not in the
database either: etcd rebuilds them at each start from its newest Raft snapshot and the
requests in the WAL. This module does the same for their names. It does not evaluate a
request's conditions, so it counts a write that may have failed, but no such deletion.
"""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from pathlib import Path

from attrs import define, field

from e2d.advice import printable
from e2d.etcd.data.line import cluster_line, has_data
from e2d.etcd.data.membership import (
    MAXIMUM_SNAPSHOT_BYTES,
    newest_snapshot_membership,
    read_v2_requests,
    v2_children,
)
from e2d.etcd.data.wal import WalError, bytes_value, integer_field, protobuf_fields
from e2d.etcd.process.upgrades import WITHOUT_V2, gives_up_v2_keys, version_problem
from e2d.model import ChildProblem

# The fields of Request in api/etcdserverpb/etcdserver.proto of etcd 3.6.
_METHOD = 2
_PATH = 3
_IS_DIRECTORY = 5
_CONDITIONS = (6, 7)
_EXPIRES = 9
_IS_RECURSIVE = 12
_TIME = 15

_KEYS = "/1/"
"""The directory of the v2 store that has the users' keys: etcd's StoreKeysPrefix."""

_SHOWN_CHARACTERS = 80


def takeover_problem(data_dir: str, flags: Sequence[str]) -> ChildProblem | None:
    """
    The reason not to start etcd on data that e2d has never run; None if there is none.

    :param flags: the flags that etcd gets.
    """
    try:
        if gives_up_v2_keys(flags) or not _may_have_v2(data_dir):
            return None
        found = _sign_of_keys(Path(data_dir, "member"))
    except (OSError, WalError, ValueError, RecursionError) as error:
        return version_problem(
            "e2d cannot check whether the data has keys in etcd's v2 API:"
            f" {printable(str(error))}",
            "make sure that e2d may read all of the data, or run the former etcd once"
            " with --snapshot-count=1: see `e2d explain E2D-H22`",
        )
    if found is None:
        return None
    return version_problem(
        f"the data has keys in etcd's v2 API ({found}), which e2d would neither serve"
        " nor back up",
        "under the former etcd, move the application of those keys to the v3 API, and"
        " delete them: see `e2d explain E2D-H22`",
    )


def _may_have_v2(data_dir: str) -> bool:
    """Whether there is data, and an etcd that has the v2 API may have written it."""
    if not has_data(data_dir):
        return False
    line = cluster_line(data_dir)
    return line is None or line < WITHOUT_V2


def _sign_of_keys(member: Path) -> str | None:
    """What shows that a member has v2 keys; None if it has none."""
    try:
        keys = _v2_keys(member)
    except WalError:
        sizes = (path.stat().st_size for path in member.glob("snap/*.snap"))
        if max(sizes, default=0) > MAXIMUM_SNAPSHOT_BYTES:
            return "too many to list"
        raise
    return f"such as {printable(min(keys)[:_SHOWN_CHARACTERS])}" if keys else None


def _v2_keys(member: Path) -> list[str]:
    saved = newest_snapshot_membership(str(member / "snap"))
    store = _Store()
    if saved is not None:
        store.load(saved.v2_root)
    after = 0 if saved is None else saved.index
    read_v2_requests(str(member / "wal"), after, store.apply)
    return store.keys()


@define(eq=False, repr=False)
class _Store:
    """
    The names in etcd's v2 store, without the values.

    :ivar _expiries: when each key expires, in seconds since 1970; at most 0 for never.
    :ivar _now: the time up to which the leader has let keys expire.
    """

    _expiries: dict[str, float] = field(factory=dict)
    _now: float = 0

    def load(self, node: object) -> None:
        """Add the keys at and below a node of a Raft snapshot."""
        if isinstance(node, dict) and node.get("Children") is None:
            expires_at = datetime.fromisoformat(str(node.get("ExpireTime")))
            self._expiries[str(node.get("Path"))] = expires_at.timestamp()
        for child in v2_children(node).values():
            self.load(child)

    def apply(self, request: bytes) -> None:
        """Apply a request from the WAL: see ``etcdserver/apply_v2.go`` of etcd 3.5."""
        fields = dict(protobuf_fields(request))
        path = bytes_value(fields.get(_PATH)).decode(errors="replace")
        method = fields.get(_METHOD)
        if method == b"PUT" and not fields.get(_IS_DIRECTORY):
            self._expiries[path] = integer_field(fields, _EXPIRES) / 1e9
        elif method == b"POST":  # etcd names the new key below that directory
            self._expiries[f"{path}/"] = 0
        elif method == b"DELETE" and not any(map(fields.get, _CONDITIONS)):
            was_key = self._expiries.pop(path, None) is not None
            if not was_key and fields.get(_IS_RECURSIVE):
                self._delete_below(f"{path}/")
        elif method == b"SYNC":
            self._now = integer_field(fields, _TIME) / 1e9

    def _delete_below(self, directory: str) -> None:
        for path in [path for path in self._expiries if path.startswith(directory)]:
            del self._expiries[path]

    def keys(self) -> list[str]:
        """The users' keys that have not expired."""
        return [
            f"/{path.removeprefix(_KEYS)}"
            for path, expires in self._expiries.items()
            if path.startswith(_KEYS) and not 0 < expires <= self._now
        ]
