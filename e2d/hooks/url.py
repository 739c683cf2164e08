"""A hook that posts each event as JSON to a URL. Messages never show the URL."""

from __future__ import annotations

import json
from base64 import b64encode
from collections.abc import Mapping
from html import escape
from http import HTTPStatus
from urllib.parse import unquote_to_bytes, urlsplit

from attrs import field, frozen

from e2d.advice.failure import Cause, Failure, cause_of, cause_of_code
from e2d.config.secret import Secret
from e2d.config.sections.hooks import MAX_URL_LENGTH, Hook, url_problem
from e2d.formats.text_files import first_line
from e2d.hooks.delivery import HookFailed
from e2d.interfaces import IDaemonReactor
from e2d.status.events import Event, event_document, one_line
from e2d.support.connections import tls_problem
from e2d.support.files import RunInPool, open_regular
from e2d.support.web import RequestFailed, Servers

_SERVER = "the hook's host"
_URL = "the hook's URL"
_INVALID = "the URL is not valid"


def chat_text(event: Event) -> str:
    """
    Format an event as a chat message, escaped so that it cannot ping or hide a link.

    Slack reads ``<!channel>`` and ``<URL|label>``, and wants ``&``, ``<`` and ``>`` as
    entities (https://api.slack.com/reference/surfaces/formatting). Mattermost reads
    those too, and always Markdown and ``@channel``, which no field switches off
    (https://docs.mattermost.com/developers/integrate/slash-commands/slack).
    """
    line = f"{event.cluster} ({one_line(event.node)}): {event.text}"
    line = escape(line, quote=False)
    return line.replace("@", "@\N{ZERO WIDTH SPACE}").replace("](", "] (")


@frozen
class UrlHook:
    """A hook that posts each event as JSON to a URL."""

    _reactor: IDaemonReactor
    _run_in_pool: RunInPool
    _environment: Mapping[str, str] = field(repr=False)
    _hook: Hook

    async def send(self, event: Event) -> None:
        """
        Post the event as JSON to the hook's URL.

        :raises HookFailed: the status of the answer is not 2xx, or there is none.
        """
        if (url := self._hook.url) is None:
            url = Secret(await self._run_in_pool(lambda: read_url(self._hook)))
        plain, headers = _without_login(url)
        headers["Content-Type"] = "application/json"
        body = json.dumps({**event_document(event), "text": chat_text(event)}).encode()
        trusted = self._environment.get("SSL_CERT_FILE")
        with Servers(self._reactor, self._run_in_pool, trusted).session() as session:
            try:
                reply = await session.request("POST", plain, headers, body)
            except RequestFailed as error:
                raise _unanswered(error) from None
        if not HTTPStatus.OK <= reply.status < HTTPStatus.MULTIPLE_CHOICES:
            raise _rejected(reply.status)


def read_url(hook: Hook) -> str:
    """
    Read the URL from a hook's ``urlFile``. May block.

    :raises HookFailed: without the path, which may be a URL that lacks its scheme.
    """
    assert hook.url_file is not None
    try:
        with open(hook.url_file, "rb", opener=open_regular) as file:
            url = first_line(file.read(8 * MAX_URL_LENGTH)).partition("\r")[0].strip()
    except OSError as error:
        raise HookFailed(
            f"could not read its urlFile: {error.strerror}",
            remedy=Failure.of(error, "read", "that file", "urlFile").remedy,
        ) from None
    if problem := url_problem(url):
        reason = f"the first line of its urlFile {problem}"
        raise HookFailed(reason, remedy="correct that file")
    return url


def _without_login(url: Secret) -> tuple[str, dict[str, str]]:
    """Move a user and a password from the URL to the header of basic authentication."""
    parts = urlsplit(url.reveal())
    login, at, host = parts.netloc.rpartition("@")
    if not at:
        return url.reveal(), {}
    user, _, password = login.partition(":")
    token = b64encode(unquote_to_bytes(f"{user}:{password}")).decode()
    return parts._replace(netloc=host).geturl(), {"Authorization": f"Basic {token}"}


def _unanswered(error: RequestFailed) -> HookFailed:
    """
    Describe why a webhook request failed, without naming the host.

    Twisted's messages may name the host, which is the secret of some services.
    """
    cause = cause_of(error)
    setting = "SSL_CERT_FILE" if cause is Cause.NOT_TRUSTED else _URL
    remedy = cause.remedy(_SERVER, setting) if cause else f"check {_URL} and its server"
    reasons = [cause.words] if cause else []
    if error.__cause__ is None or tls_problem(error.__cause__):
        reasons.append(str(error))  # e2d's own words, or OpenSSL's
    elif cause is None:
        is_invalid = isinstance(error.__cause__, ValueError)
        reasons.append(_INVALID if is_invalid else "the server sent no complete answer")
    return HookFailed(": ".join(reasons), remedy=remedy)


def _rejected(status: int) -> HookFailed:
    """Describe an answer whose status is not 2xx."""
    answer = f"the server answered HTTP {status}"
    if (cause := cause_of_code(status)) is None:
        return HookFailed(answer, remedy=f"check {_URL}, and its server's log")
    return HookFailed(f"{answer}: {cause.words}", remedy=cause.remedy(_SERVER, _URL))
