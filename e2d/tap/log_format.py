"""Formats each log event as one line: text for people, JSON for machines."""

from __future__ import annotations

import json
from collections.abc import Callable
from datetime import UTC, datetime
from math import isfinite
from typing import TextIO

from twisted.logger import (
    FileLogObserver,
    FilteringLogObserver,
    ILogObserver,
    LogEvent,
    LogLevel,
    LogLevelFilterPredicate,
    formatEvent,
)

LINE_LIMIT = 16_384
"""
The maximum number of characters of a value in a log line. Longer values, which may
quote etcd or a peer, are truncated.
"""


def text_line(event: LogEvent) -> str:
    """Format a log event as ``time [level] namespace: message``, plus any traceback."""
    return (
        f"{_time(event)} [{_level(event)}] {_namespace(event)}:"
        f" {_message(event)}{_traceback(event)}\n"
    )


def json_line(event: LogEvent) -> str:
    """
    Format a log event as a line of JSON, with ``time``, ``level``, ``namespace``,
    ``message`` and the event's fields.

    Only fields with plain values are included, whether the format uses them or not.
    """
    fields = {
        key: _json_value(value)
        for key, value in event.items()
        if not key.startswith("log_")
        and key not in _RESERVED_FIELDS
        and isinstance(value, str | int | float | bool | None)
    }
    line: dict[str, object] = {
        "time": _time(event),
        "level": _level(event),
        "namespace": _namespace(event),
        "message": _message(event),
        **fields,
    }
    traceback = _traceback(event)
    if traceback:
        line["traceback"] = traceback.strip()
    return json.dumps(line, ensure_ascii=False, allow_nan=False, default=str) + "\n"


_RESERVED_FIELDS = frozenset(
    ("time", "level", "namespace", "message", "traceback", "isError", "system")
)


def _time(event: LogEvent) -> str:
    moment = datetime.fromtimestamp(event.get("log_time", 0.0), tz=UTC)
    return moment.isoformat(timespec="milliseconds").replace("+00:00", "Z")


def _level(event: LogEvent) -> str:
    level = event.get("log_level")
    return "info" if level is None else str(level.name)


def _namespace(event: LogEvent) -> str:
    return str(event.get("log_namespace", "-"))


def _message(event: LogEvent) -> str:
    # Escaped, so that quoted text can neither add lines nor control a terminal.
    return _printable(_truncated(formatEvent(event)))


def _printable(text: str) -> str:
    if text.isprintable():
        return text
    return "".join(
        char if char.isprintable() else char.encode("unicode_escape").decode("ascii")
        for char in text
    )


def _json_value(value: str | float | None) -> str | float | None:
    """Convert a log field to a value of limited length that JSON can represent."""
    if isinstance(value, str):
        return _truncated(value)
    if isinstance(value, float) and not isfinite(value):
        return str(value)
    return value


def _truncated(text: str) -> str:
    return text if len(text) <= LINE_LIMIT else text[:LINE_LIMIT] + "…"


def _traceback(event: LogEvent) -> str:
    failure = event.get("log_failure")
    if failure is None:
        return ""
    return "\n" + str(failure.getTraceback())[:LINE_LIMIT].rstrip()


def line_observer(
    stream: TextIO, line: Callable[[LogEvent], str], *, verbose: bool
) -> ILogObserver:
    """
    Create a log observer that writes events to a stream.

    :param line: `text_line` or `json_line`.
    :param verbose: whether to write debug messages too.
    """
    observer = FileLogObserver(stream, line)
    return FilteringLogObserver(observer, [log_levels(verbose=verbose)])


def log_levels(*, verbose: bool) -> LogLevelFilterPredicate:
    """Create the filter that decides which events are worth a line."""
    levels = LogLevelFilterPredicate(LogLevel.debug if verbose else LogLevel.info)
    if not verbose:
        # Such as "Starting factory", which helps only to debug Twisted.
        for namespace in ("twisted", "log_legacy"):
            levels.setLogLevelForNamespace(namespace, LogLevel.warn)
    return levels
