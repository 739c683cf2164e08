"""``hooks``: the commands and URLs that get events."""

from __future__ import annotations

import re
from urllib.parse import urlsplit

from attrs import field, frozen

from e2d.config.document import ListNode, MapNode, Node, Scalar, is_null
from e2d.config.kinds import (
    PATH,
    Choice,
    CommandLine,
    Kind,
    ListOf,
    SecretText,
    Written,
)
from e2d.config.problems import InvalidValue, ProblemLog, suggestion_for
from e2d.config.secret import Secret
from e2d.model.events import EventKind

MAX_HOOKS = 16
"""The maximum number of hooks. All may run a process, or hold a connection, at once."""

MAX_URL_LENGTH = 4096


@frozen(kw_only=True)
class Hook:
    """
    A command or URL that e2d notifies of events in the cluster. It has exactly one of
    ``command``, ``url`` and ``url_file``.

    :param command: a program and its arguments, which may hold secrets.
    :param url_file: the path of a file whose first line is the URL.
    :param events: the kinds that it gets; none for all.
    """

    command: tuple[str, ...] = field(default=(), repr=False)
    url: Secret | None = None
    url_file: str | None = None
    events: tuple[EventKind, ...] = ()

    def wants(self, kind: str) -> bool:
        """
        Whether the hook is configured to be notified of cluster events of the given
        kind.
        """
        return not self.events or kind in self.events

    def label(self, number: int) -> str:
        """The hook's name in messages, given its number in the configured list."""
        # Arguments may be secret, and by mistake in the same word as the program.
        first_word = self.command[0] if self.command else ""
        program, space, _ = first_word.partition(" ")
        if not program or "://" in program:
            return f"hook {number} (a URL)"
        return f"hook {number} ({program}{' ...' if space else ''})"


def url_problem(url: str) -> str:
    """Why a text is not the URL of a hook, without repeating it; empty if it is one."""
    try:
        parts = urlsplit(url)
        has_host = bool(parts.hostname) and parts.port != 0
    except ValueError:
        has_host = False
    if has_host and len(url) <= MAX_URL_LENGTH and re.fullmatch("https?://[!-~]+", url):
        return ""
    return "must be like https://HOST[:PORT]/PATH, in ASCII and without spaces"


_PARTS: dict[str, tuple[str, Kind[object]]] = {
    "command": ("command", CommandLine()),
    "url": ("url", SecretText(words="a URL", check=url_problem)),
    "urlFile": ("url_file", PATH),
    "events": (
        "events",
        ListOf(item=Choice(choices=EventKind), what="events", single=True),
    ),
}
"""
The configuration keys of a hook, each with its attribute of `Hook` and its value type.
"""

_TARGETS = ("command", "url", "urlFile")
_EXAMPLE = "write `- command: [PROGRAM, ARGUMENT]` or `- url: https://...` for each"


def _mistake(name: str, node: Node) -> str:
    """
    Describe a common mistake in a hook's value; "" if there is none.

    The generic check would miss it, or quote a value that may be secret.
    """
    if name == "command" and isinstance(node, Scalar):
        return "must be a list, such as `[PROGRAM, ARGUMENT]`: no shell splits it"
    if name == "urlFile" and isinstance(node, Scalar) and "://" in node.text:
        return "must be the path of a file; give the URL itself as `url`"
    if isinstance(node, ListNode) and not node.items:
        return "is empty"
    return ""


class _HookKind(Kind[Hook]):
    words = "a mapping with `command`, `url` or `urlFile`"

    def parse(self, node: Node, key: str, findings: ProblemLog) -> Hook | None:
        if not isinstance(node, MapNode):
            raise InvalidValue(f"each item of `{key}` must be {self.words}", _EXAMPLE)
        values: dict[str, object] = {}
        given = [
            entry
            for entry in node.entries
            if entry.key not in _PARTS or not is_null(entry.node)
        ]
        for entry in given:
            path = f"{key}.{entry.key}"
            if entry.key not in _PARTS:
                # In braces, a URL without `url:` is read as a key.
                name = f" `{entry.key}`" if entry.key.isidentifier() else ""
                hint = suggestion_for(entry.key, _PARTS) or _EXAMPLE
                findings.error(entry.place, key, f"unknown key{name} in a hook", hint)
            elif mistake := _mistake(entry.key, entry.node):
                findings.error(entry.node.place, path, f"`{path}` {mistake}")
            else:
                attribute, kind = _PARTS[entry.key]
                values[attribute] = kind.read(entry.node, path, findings)
        if len(values) < len(given) or None in values.values():
            return None
        if sum(entry.key in _TARGETS for entry in given) != 1:
            raise InvalidValue(
                "a hook needs exactly one of `command`, `url` and `urlFile`"
            )
        return Hook(**values)  # type: ignore[arg-type] # each was read by its kind

    def write(self, value: object) -> Written:
        return {
            name: kind.write(getattr(value, attribute))
            for name, (attribute, kind) in _PARTS.items()
            if getattr(value, attribute)
        }

    def schema(self) -> dict[str, object]:
        null = {"type": "null"}
        return {
            "type": "object",
            "properties": {
                name: {"anyOf": [kind.schema(), null]}
                for name, (_, kind) in _PARTS.items()
            },
            "additionalProperties": False,
            "oneOf": [
                {"required": [name], "properties": {name: {"not": null}}}
                for name in _TARGETS
            ],
        }


class _HooksKind(ListOf[Hook]):
    def parse(
        self, node: Node, key: str, findings: ProblemLog
    ) -> tuple[Hook, ...] | None:
        if not isinstance(node, ListNode):  # it may be a URL, which no message shows
            raise InvalidValue(f"`{key}` must be {self.words}", _EXAMPLE)
        return super().parse(node, key, findings)


HOOKS = _HooksKind(item=_HookKind(), what="hooks", maximum=MAX_HOOKS)
