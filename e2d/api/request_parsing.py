"""
Parses the bodies of commands to the control socket.

Everybody who can write to the socket may give commands. Bodies are still checked
strictly, because parts of them are kept on disk and shown in logs and on terminals.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from functools import partial
from typing import NoReturn

from e2d.archive.names import SnapshotName
from e2d.cluster.etcd_keys import MAX_SIZE
from e2d.cluster.membership.requests import size_problem
from e2d.cluster.recovery.commands import RecoveryCommand
from e2d.cluster.recovery.documents import MAX_ITEMS
from e2d.cluster.recovery.withdrawing import GivenOrder
from e2d.config.sections.gossip import parse_ring_key
from e2d.formats import fields as check
from e2d.formats.fields import Fields, InvalidDocument, Mismatch
from e2d.interfaces import ORIGINAL
from e2d.model import GIVEN_FILE, KeyName, Pause, SnapshotSource, is_lineage
from e2d.model.trust import Stage
from e2d.status.document import BackupGoal
from e2d.status.json_form import from_json

DEFAULT_PAUSE_SECONDS = 3600.0
"""
The length of a pause of e2d if the operator specifies none.

A pause always ends, so that a forgotten one does not disable e2d for ever.
"""

MAX_PAUSE_SECONDS = 30 * 24 * 3600.0
"""
The maximum length of a pause of e2d, which is longer than any maintenance.

A pause can be extended by another one.
"""

MAX_REASON_LENGTH = 500
"""
The maximum characters in an operator's reason for pausing e2d. The status shows it in
one line.
"""

MAX_MEMBER_LENGTH = 255
"""The maximum characters in a member's name or ID. Host names are shorter."""

RFC3339 = re.compile(
    r"[0-9]{4}-[0-9]{2}-[0-9]{2}[Tt ][0-9]{2}:[0-9]{2}:[0-9]{2}"
    r"(?:\.[0-9]{1,9})?(?:[Zz]|[+-][0-9]{2}:[0-9]{2})"
)

_key_name = check.matching("[0-9a-f]{8}", "the 8 hex digits that identify a gossip key")
_milliseconds = check.typed(int, "milliseconds", lambda count: 0 <= count < 1 << 53)
_goal = check.converted(
    check.typed(dict, "an object"), "a goal", partial(from_json, BackupGoal)
)
_member = check.line(MAX_MEMBER_LENGTH)
_lineage = check.typed(str, "16 hex digits", is_lineage)
_snapshot = check.typed(
    str,
    "the whole name of a backup, without suffix",
    lambda name: (
        name in (ORIGINAL, GIVEN_FILE)
        or SnapshotName.parse(SnapshotSource(name).snapshot)
    ),
)
_reason = check.typed(
    str,
    f"one line of at most {MAX_REASON_LENGTH} printable characters",
    lambda text: len(text) <= MAX_REASON_LENGTH and text.isprintable(),
)


class BadRequest(Exception):
    """The body of a request is not valid. The message is one line for the client."""


def parse_wait(body: bytes) -> tuple[BackupGoal | None, float]:
    """
    Parse an ``e2d wait`` request into the revision whose backup it awaits, if any, and
    the seconds that it has waited so far.
    """
    with _request(body, "goal", "waited_ms") as fields:
        goal = fields.optional("goal", _goal)
        return goal, (fields.optional("waited_ms", _milliseconds) or 0) / 1000


def parse_caller(body: bytes) -> int:
    """Parse the number that identifies one run of ``e2d wait --reserve``."""
    with _request(body, "caller") as fields:
        return fields.required("caller", check.integer)


def parse_snapshot(body: bytes) -> bool:
    """Parse whether a requested snapshot may cause the removal of older ones."""
    with _request(body, "prune") as fields:
        return fields.get("prune", check.boolean, default=True)


def parse_pause(body: bytes, *, now_at: datetime, by: str) -> Pause:
    """
    Parse a request to pause e2d.

    :param body: a JSON object with ``until`` (RFC 3339) or ``seconds``, and ``reason``.
        All are optional.
    :param now_at: an aware datetime.
    :param by: who asks for the pause.
    :raises BadRequest: the body is not valid.
    """
    with _request(body, "until", "seconds", "reason") as fields:
        until_at = _end_of_pause(fields, now_at)
        return Pause(until_at=until_at, by=by, reason=fields.get("reason", _reason, ""))


def parse_empty(body: bytes) -> None:
    """
    Check that a request body is empty, or an empty JSON object.

    :raises BadRequest: there is something in it.
    """
    with _request(body):
        pass


def parse_key(body: bytes) -> bytes:
    """
    Parse a gossip key: an object with ``key``, in base64 or hexadecimal.

    :raises BadRequest: there is no valid key. The message does not repeat it.
    """
    with _request(body, "key") as fields:
        key = fields.required(
            "key", check.typed(str, "a string in base64 or hexadecimal")
        )
    try:
        return parse_ring_key(key)
    except ValueError as error:
        raise BadRequest(f"key {error}") from None


def parse_key_name(body: bytes) -> KeyName:
    """
    Parse the name of a gossip key: an object with ``name``.

    :raises BadRequest: there is no valid name.
    """
    with _request(body, "name") as fields:
        return KeyName(fields.required("name", _key_name))


def parse_member(body: bytes) -> str:
    """
    Parse the name or ID of a member: an object with ``member``.

    :raises BadRequest: there is no valid name or ID.
    """
    with _request(body, "member") as fields:
        return fields.required("member", _member)


def parse_stage(body: bytes) -> Stage:
    """
    Parse a step in a rotation of the CA: an object with ``step``.

    :raises BadRequest: there is no such step.
    """
    stages = {stage.word: stage for stage in Stage}
    step = check.typed(str, "trust, issue, drop or old", lambda word: word in stages)
    with _request(body, "step") as fields:
        return stages[fields.required("step", step)]


def parse_size(body: bytes) -> tuple[int, tuple[str, ...]]:
    """
    Parse a request to scale the cluster: an object with ``size`` and maybe ``remove``.

    :return: the size, and the names or IDs of members to remove for it.
    :raises BadRequest: a cluster can't have this size, or a name or ID is not valid.
    """
    with _request(body, "size", "remove") as fields:
        size = fields.required("size", check.integer)
        problem = size_problem(size)
        if problem is not None:
            raise BadRequest(problem)
        return size, fields.get("remove", check.list_of(_member, MAX_SIZE), ())


def parse_recovery(body: bytes, by: str) -> tuple[RecoveryCommand, str | None]:
    """
    Parse an operator's command to recover the cluster. The body has the fields of
    `RecoveryCommand`, all optional.

    :param by: who gave the command.
    :return: the command, and the field ``premise`` if it was sent: the fingerprint of
        the preview that the operator confirmed.
    :raises BadRequest: the body is not valid.
    """
    keys = ("snapshot", "lineage", "keep", "stop", "gone", "now", "premise")
    with _request(body, *keys) as fields:
        snapshot = fields.get("snapshot", _snapshot, None)
        command = RecoveryCommand(
            by=by,
            snapshot=None if snapshot is None else SnapshotSource(snapshot),
            lineage=fields.get("lineage", _lineage, None),
            keep=fields.get("keep", _member, None),
            stop=fields.get("stop", check.boolean, default=False),
            gone=fields.get("gone", check.list_of(_member, MAX_ITEMS), ()),
            now=fields.get("now", check.boolean, default=False),
        )
        if (snapshot is not None) + (command.keep is not None) + command.stop > 1:
            raise BadRequest("give at most one of snapshot, keep and stop")
        return command, fields.get("premise", check.string, None)


def parse_given_order(body: bytes) -> GivenOrder:
    """
    Parse a body that identifies an operator's earlier request to recover the cluster,
    as ``/recover`` returned it.

    :raises BadRequest: the body is not valid.
    """
    with _request(body, "order_id", "serial", "after_generation") as fields:
        return GivenOrder(
            order_id=fields.required("order_id", check.string),
            serial=fields.required("serial", check.integer),
            after_generation=fields.required("after_generation", check.integer),
        )


def parse_restart_order(body: bytes) -> int:
    """
    Parse the number that identifies a rolling restart: an object with ``order``.

    :raises BadRequest: the body is not valid.
    """
    with _request(body, "order") as fields:
        return fields.required("order", check.integer)


def parse_time(text: str) -> datetime:
    """
    Parse an RFC 3339 time.

    :return: an aware datetime in UTC.
    :raises BadRequest: it is no such time, or has no UTC offset.
    """
    problem = f"{text[:40]!a} is not an RFC 3339 time such as 2026-01-31T18:00:00Z"
    if not RFC3339.fullmatch(text):
        raise BadRequest(problem)
    try:
        return datetime.fromisoformat(text.upper()).astimezone(UTC)
    except (ValueError, OverflowError):
        raise BadRequest(problem) from None


def _end_of_pause(fields: Fields, now_at: datetime) -> datetime:
    until = fields.optional("until", check.typed(str, "a string with an RFC 3339 time"))
    seconds = fields.optional("seconds", _seconds)
    if until is None:
        return now_at + timedelta(seconds=seconds or DEFAULT_PAUSE_SECONDS)
    if seconds is not None:
        raise BadRequest("give until or seconds, not both")
    until_at = parse_time(until)
    if until_at <= now_at:
        raise BadRequest(
            f"the end of the pause is in the past: this node's time is {now_at:%FT%TZ}"
        )
    _check_length((until_at - now_at).total_seconds())
    return until_at


def _seconds(value: object) -> float:
    if isinstance(value, bool) or not isinstance(value, int | float) or value < 1:
        raise Mismatch("a number, at least 1")
    _check_length(value)
    return float(value)


def _check_length(seconds: float) -> None:
    if seconds > MAX_PAUSE_SECONDS:
        raise BadRequest(
            f"a pause can last at most {MAX_PAUSE_SECONDS / 86400:.0f} days:"
            " pause again when it ends"
        )


@contextmanager
def _request(body: bytes, *allowed: str) -> Iterator[Fields]:
    """
    Parse a JSON request body, and provide its fields to a ``with`` block.

    Unknown keys, and fields that the block finds invalid, raise `BadRequest`.
    """
    try:
        text = body.decode("utf-8") if body.strip() else "{}"
        parsed = json.loads(text, parse_constant=_refuse_constant)
    except (ValueError, RecursionError):
        raise BadRequest("the request body must be JSON in UTF-8") from None
    if not isinstance(parsed, dict):
        raise BadRequest("the request body must be a JSON object")
    unknown = sorted(parsed.keys() - allowed)
    if unknown:
        raise BadRequest(f"the request has the unknown key {unknown[0][:40]!a}")
    try:
        yield Fields(parsed)
    except InvalidDocument as error:
        raise BadRequest(str(error)) from None


def _refuse_constant(name: str) -> NoReturn:
    raise ValueError(name)
