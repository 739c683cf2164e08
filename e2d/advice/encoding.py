"""
Encodes the commands that a message recommends, to be sent beside its text.

Each command is ``[offset, argv, selector, where]``. It counts only if the text has that
very command at that offset, so the list cannot change what a message says.
"""

from __future__ import annotations

from typing import Any

from e2d.advice import ELSEWHERE, HERE, Advice, Command, parts_of
from e2d.advice.target import map_texts

HEADER = "e2d-commands"
"""
The HTTP header with which a client asks for the commands that an answer recommends.
They are sent in the field `FIELD`.
"""

FIELD = "commands"

_MAX_NAME = 255


def encode_commands(message: str) -> list[object]:
    """
    Encode the commands that a message recommends as JSON values, to be sent beside its
    text.
    """
    encoded: list[object] = []
    offset = 0
    for part in parts_of(message):
        if isinstance(part, Command):
            where = part.where if isinstance(part.where, str) else part.where.value
            encoded.append([offset, list(part.argv), list(part.selector), where])
        offset += len(str(part))
    return encoded


def with_commands(text: str, encoded: object, *, is_foreign: bool = False) -> str:
    """
    Rebuild a received message that recommends shell commands, from its text and the
    result of `encode_commands`.

    Commands that do not match the text are ignored.

    :param is_foreign: whether the message comes from another node, which has added the
        options that select its own daemon. The commands are then not meant for this
        node.
    """
    parts: list[str | Command] = []
    end = 0
    for item in encoded if isinstance(encoded, list) else ():
        match item:
            case [int(offset), [_, *_] as argv, list(selector), where, *_] if all(
                isinstance(word, str) for word in (*argv, *selector)
            ):
                if not _is_name(where):
                    is_here = where == HERE.value and not is_foreign
                    where = HERE if is_here else ELSEWHERE
                command = Command("", *argv, where=where, selector=tuple(selector))
                if offset >= end and text.startswith(str(command), offset):
                    parts += [text[end:offset], command]
                    end = offset + len(str(command))
            case _:
                continue
    return Advice(*parts, text[end:]) if parts else text


def _is_name(where: object) -> bool:
    return isinstance(where, str) and where.isprintable() and len(where) <= _MAX_NAME


def document_commands(document: dict[str, Any]) -> list[object]:
    """
    Encode the commands that each message in a JSON object recommends, in the order of
    the object's strings.
    """
    commands: list[object] = []

    def collect(text: str) -> str:
        commands.append(encode_commands(text))
        return text

    map_texts(document, collect)
    return commands


def document_with_commands(
    document: dict[str, Any], encoded: list[object]
) -> dict[str, Any]:
    """
    Return a copy of a received JSON object in which each message again carries the
    shell commands that it recommends.

    :param encoded: those commands, which were sent separately, as `document_commands`
        encoded them.
    """
    rest = iter(encoded)
    return dict(map_texts(document, lambda text: with_commands(text, next(rest, None))))
