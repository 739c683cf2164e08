"""An answer of the API as a value, before anything of HTTP is added to it."""

from __future__ import annotations

import json
from http import HTTPStatus

from attrs import frozen

from e2d.status.json_form import Document

JSON = "application/json"
TEXT = "text/plain; charset=utf-8"


@frozen
class Answer:
    """
    A response, without the headers that all have.

    :param code: the HTTP status.
    :param content_type: the type of the body, with its charset.
    :param headers: further ones, by their names.
    :param document: the value of a body in JSON.
    """

    code: int
    content_type: str
    body: bytes
    headers: tuple[tuple[str, str], ...] = ()
    document: Document | None = None


def json_answer(document: Document, code: int = HTTPStatus.OK) -> Answer:
    """One line of JSON in ASCII. ``NaN`` and the like are errors."""
    text = json.dumps(document, allow_nan=False)
    return Answer(code, JSON, text.encode("ascii") + b"\n", document=document)


def error_answer(code: int, message: str) -> Answer:
    """
    A refusal: ``{"error": message}``.

    :param message: one line that says why.
    """
    return json_answer({"error": message}, code)
