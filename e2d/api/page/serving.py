"""
Renders the status page as an HTTP response, and caches it briefly.

The style sheet and the script are inside the page, so it has no URL that a proxy would
have to rewrite. The Content-Security-Policy allows these two by their hashes, and
nothing else but the page's own request for its next state.
"""

from __future__ import annotations

from base64 import b64encode
from hashlib import sha256
from http import HTTPStatus
from math import inf

from twisted.internet.interfaces import IReactorTime
from twisted.python.failure import Failure
from twisted.web.template import Tag, flatten

from e2d.api.answers import Answer, error_answer
from e2d.api.documents import without_keys
from e2d.api.page.layout import page_of
from e2d.api.page.runbook_page import runbook_page
from e2d.api.runbook import read_pages
from e2d.interfaces import IDaemonView
from e2d.support.own_files import own_files

CACHE_SECONDS = 2.0
"""
Seconds for which a rendered status page is cached for all browsers.

The control loop observes the cluster every five seconds.
"""

_HTML = "text/html; charset=utf-8"


class StatusPage:
    """Renders the status page from the daemon's last report, asking no etcd or node."""

    def __init__(self, clock: IReactorTime, view: IDaemonView) -> None:
        self._clock = clock
        self._view = view
        self._runbook = read_pages()
        self._style = own_files()["page.css"]
        self._script = own_files()["page.js"]
        policy = (
            f"default-src 'none'; style-src {_hash(self._style)};"
            f" script-src {_hash(self._script)}; connect-src 'self'; img-src data:;"
            " base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
        )
        self._headers = (
            ("content-security-policy", policy),
            ("referrer-policy", "no-referrer"),
        )
        self._body = b""
        self._rendered_at = -inf

    def runbook_answer(self, code: str) -> Answer:
        """A page of the runbook as an HTTP response."""
        if code not in self._runbook:
            message = "no such code; `e2d explain` lists all"
            return error_answer(HTTPStatus.NOT_FOUND, message)
        body = self._serialized(runbook_page(self._runbook[code]))
        return Answer(HTTPStatus.OK, _HTML, body, self._headers)

    def answer(self) -> Answer:
        """The status page as an HTTP response, at most `CACHE_SECONDS` old."""
        now = self._clock.seconds()
        if not 0 <= now - self._rendered_at < CACHE_SECONDS:
            report = without_keys(self._view.report())
            page = page_of(report, self._view.timeline(), self._runbook)
            self._body = self._serialized(page)
            self._rendered_at = now
        return Answer(HTTPStatus.OK, _HTML, self._body, self._headers)

    def _serialized(self, page: Tag) -> bytes:
        # Twisted would escape the two as text. No other text can contain a "<".
        return b"<!DOCTYPE html>\n" + (
            _flattened(page)
            .replace(b"</style>", self._style + b"</style>", 1)
            .replace(b"</script>", self._script + b"</script>", 1)
        )


def _flattened(page: Tag) -> bytes:
    """Serialize the page to HTML. This is synchronous, as the page has no Deferred."""
    pieces: list[bytes] = []
    done: list[Failure | None] = []
    flatten(None, page, pieces.append).addBoth(done.append)  # type: ignore[unused-awaitable]
    if done[0] is not None:
        done[0].raiseException()
    return b"".join(pieces)


def _hash(content: bytes) -> str:
    return f"'sha256-{b64encode(sha256(content).digest()).decode()}'"
