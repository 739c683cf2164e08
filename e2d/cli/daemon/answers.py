"""Answers of the daemon that several commands read."""

from __future__ import annotations

from attrs import evolve, field, frozen
from attrs.validators import deep_iterable, matches_re

from e2d.cli.terminal import understood
from e2d.status.json_form import Document


@frozen(kw_only=True)
class RecoveryAnswer:
    """
    The daemon's answer to a recovery request or to its preview.

    See `e2d.api.documents.preview_document`.

    :param sent: the JSON that it was read from, for ``--json``.
    """

    action: str
    preview: tuple[str, ...]
    refusal: str | None
    premise: str
    order_id: str | None
    after_generation: int | None
    serial: int | None
    replaces: tuple[str, ...] = field(
        validator=deep_iterable(matches_re("[0-9a-f]{1,16}"))
    )
    sent: Document = field(factory=dict, metadata={"json": False})

    @classmethod
    def read(cls, sent: Document) -> RecoveryAnswer:
        """
        Parse the daemon's JSON answer to a recovery request.

        :raises NotUnderstood: the answer has another form.
        """
        return evolve(understood(cls, sent), sent=sent)

    def with_lines(self, lines: list[str]) -> RecoveryAnswer:
        """
        Copy the daemon's answer to a recovery request, adding lines to the preview that
        the operator sees.
        """
        return self.read({**self.sent, "preview": [*self.preview, *lines]})


@frozen
class RestartOrder:
    """
    The daemon's answer to a request for a rolling restart or defragmentation: the
    operation's ID, and whether this request started it.
    """

    order: int
    new: bool
