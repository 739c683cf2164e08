"""
The HTTP resources that serve the paths of the API.

A `ReadPage` answers GET requests, on TCP and on the control socket. A `CommandPage`
answers POST requests, on the control socket only.
"""

from __future__ import annotations

import re
from collections.abc import Awaitable, Callable, Mapping
from functools import cached_property
from http import HTTPStatus
from typing import TYPE_CHECKING, Protocol
from urllib.parse import unquote_to_bytes

from attrs import define, evolve, frozen

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater
from twisted.logger import Logger, LogLevel
from twisted.python.failure import Failure
from twisted.web.resource import Resource
from twisted.web.server import NOT_DONE_YET, Request

from e2d.advice import encoding
from e2d.advice.target import Target
from e2d.api.answers import TEXT, Answer, error_answer, json_answer
from e2d.api.documents import (
    decisions_document,
    readiness_document,
    status_document,
    without_keys,
)
from e2d.api.http_server import peer_of
from e2d.api.request_parsing import BadRequest
from e2d.interfaces import (
    ClusterChangeRefused,
    Command,
    ConfigurationRefused,
    DataDirectoryError,
    IDaemonView,
    KeyChangeRefused,
    SnapshotFailed,
)
from e2d.model.etcd import endpoints_of
from e2d.status.document import target_of
from e2d.status.events import event_document
from e2d.status.json_form import Document
from e2d.status.report import Report

if TYPE_CHECKING:
    from e2d.api.page.serving import StatusPage

type ReadHandler = Callable[[str], Answer]
"""A function that answers a GET request, given its ``Accept`` header."""

type Refresh = Callable[[], Awaitable[None]]
"""Updates the figure of what is not backed up. It ends soon, and never fails."""

_SHOW_LOSS = ("/status", "/metrics")

INDEX = """\
This is e2d, which runs or backs up an etcd member. Its pages:

/           in a browser, the status of the whole cluster
/status     this node, its etcd, the cluster and gossip, and e2d's next step (JSON)
/decisions  the last decisions, and the facts behind them (JSON)
/events     the last events, such as a new leader or a failed backup (JSON)
/endpoints  the client URLs of the cluster's voters (JSON)
/healthz    200 while e2d itself works, otherwise 503
/readyz     200 while etcd serves here with quorum (an agent: backups are current)
/metrics    metrics for Prometheus
"""


@define(eq=False, repr=False)
class ReadHandlers:
    """
    Answers GET requests from the daemon's current state.

    :param view: never blocks and never fails.
    """

    _view: IDaemonView

    def by_path(self) -> Mapping[str, ReadHandler]:
        """The handlers of all GET requests, by URL path."""
        return {
            "/": self.index,
            "/status": self.status,
            "/decisions": self.decisions,
            "/events": self.events,
            "/endpoints": self.endpoints,
            "/healthz": self.healthz,
            "/readyz": self.readyz,
            "/metrics": self.metrics,
        }

    def index(self, _accept: str) -> Answer:
        """Respond with a plain-text list of the API's paths."""
        return Answer(HTTPStatus.OK, TEXT, INDEX.encode())

    def status(self, _accept: str) -> Answer:
        """Respond with the status of this node, which names no etcd key."""
        report = without_keys(self._view.report())
        return _answer_for_daemon(report, status_document(report))

    def private_status(self, _accept: str) -> Answer:
        """
        Respond with the node's status for clients of the control socket. Unlike in the
        public status, warnings and locks may name etcd keys.
        """
        report = self._view.report()
        warnings = tuple(
            evolve(warning, text=warning.private_text or warning.text)
            for warning in report.warnings
        )
        return _answer_for_daemon(
            report, status_document(evolve(report, warnings=warnings))
        )

    def decisions(self, _accept: str) -> Answer:
        """Respond with the control loop's recent decisions, oldest first."""
        return _answer_for_daemon(
            self._view.report(), decisions_document(self._view.decisions())
        )

    def events(self, _accept: str) -> Answer:
        """Respond with the recent events, oldest first."""
        report = self._view.report()
        return _answer_for_daemon(
            report, {"events": list(map(event_document, report.events))}
        )

    def endpoints(self, _accept: str) -> Answer:
        """Respond with the cluster's client URLs, if a quorum has confirmed them."""
        report = self._view.report()
        members = report.cluster.members if report.loop.problem is None else None
        urls = None if members is None else list(endpoints_of(members))
        return json_answer({"endpoints": urls}, _status_code(urls is not None))

    def healthz(self, _accept: str) -> Answer:
        """Respond with whether the daemon itself works, regardless of etcd."""
        problem = self._view.report().loop.problem
        document = {"alive": problem is None, "reason": problem}
        return json_answer(document, _status_code(problem is None))

    def readyz(self, _accept: str) -> Answer:
        """Respond with whether this node's etcd serves clients."""
        report = self._view.report()
        return _answer_for_daemon(
            report, readiness_document(report), _status_code(report.ready)
        )

    def metrics(self, accept: str) -> Answer:
        """Respond with the metrics in the format that ``accept`` asks for."""
        content_type, body = self._metrics(accept)
        return Answer(HTTPStatus.OK, content_type, body)

    @cached_property
    def _metrics(self) -> Callable[[str], tuple[str, bytes]]:
        # Loading Prometheus' library takes 50 ms, which must not delay etcd's start.
        from e2d.api.metrics import ReportCollector  # noqa: PLC0415

        return ReportCollector(self._view).exposition


def _answer_for_daemon(
    report: Report, document: Document, code: int = HTTPStatus.OK
) -> Answer:
    """
    Make a JSON response in which suggested ``e2d`` commands have the options needed to
    reach the daemon that made ``report``.
    """
    return json_answer(target_of(report).complete_all(document), code)


def _status_code(is_ok: bool) -> int:
    return HTTPStatus.OK if is_ok else HTTPStatus.SERVICE_UNAVAILABLE


class Page(Protocol):
    """An HTTP resource that answers the requests for one path of the API."""

    @property
    def methods(self) -> tuple[str, ...]:
        """The HTTP methods that this page accepts, in upper case."""

    def render(self, request: Request) -> bytes | int:
        """
        Answer an HTTP request for this resource's path.

        :return: the body, or ``NOT_DONE_YET``, as ``Resource.render`` does.
        """


class PathResource(Resource):
    """
    The API's root resource, which routes each HTTP request by its path.

    Its errors repeat nothing of the request.

    :param pages: all pages by their paths. ``*`` gets the POSTs that no other gets.
    """

    isLeaf = True

    def __init__(self, pages: Mapping[str, Page]) -> None:
        super().__init__()
        self._pages = {path.encode("ascii"): page for path, page in pages.items()}
        methods = {method: None for page in pages.values() for method in page.methods}
        self._methods = tuple(methods)

    def render(self, request: Request) -> bytes | int:
        """Dispatch a request to its page; 405 for a wrong method, 404 for no page."""
        path = unquote_to_bytes(request.path)
        fallback = self._pages.get(b"*") if request.method == b"POST" else None
        page = self._pages.get(path, fallback)
        methods = self._methods if page is None else page.methods
        if request.method.decode("latin-1") not in methods:
            allowed = ", ".join(methods)
            request.setHeader("allow", allowed)  # HTTP demands it with a 405
            message = f"method not allowed; use {allowed}"
            return send(request, error_answer(HTTPStatus.METHOD_NOT_ALLOWED, message))
        if page is not None:
            return page.render(request)
        if not path:
            message = "the request target must be a path, such as /status"
            return send(request, error_answer(HTTPStatus.BAD_REQUEST, message))
        return send(
            request,
            error_answer(HTTPStatus.NOT_FOUND, "no such path; GET / lists the paths"),
        )


def header_of(request: Request, name: bytes) -> str:
    """A request header as text, whatever its bytes are; empty if it is missing."""
    values = request.requestHeaders.getRawHeaders(name) or [b""]
    return values[-1].decode("latin-1")


@frozen
class ReadPage:
    """
    A read-only page of the API, which answers GET and HEAD requests.

    :param handler: makes the answer.
    """

    _handler: ReadHandler
    _refresh: Refresh | None = None
    methods = ("GET", "HEAD")

    def render(self, request: Request) -> bytes | int:
        """Answer the request with the handler's response."""
        accept = header_of(request, b"accept")
        if (refresh := self._refresh) is None:
            return send(request, self._handler(accept))

        async def answer() -> Answer:
            await refresh()
            return self._handler(accept)

        return send_later(request, Deferred.fromCoroutine(answer()))


_HTML = re.compile(r"text/html(?!.*;q=0(\.0*)?$)(;.*)?")
"""
Matches an item of an ``Accept`` header that accepts HTML.

The weight 0 means "not acceptable" (RFC 9110, 12.4.2).
"""

_POLL_SECONDS = 0.05


@frozen
class FrontPage:
    """
    Answers ``/``: the status page for a browser, and the list of paths for others.

    ``/?runbook=CODE`` is a page of the runbook.

    :param index: answers clients that do not ask for HTML.
    """

    _clock: IReactorTime
    _view: IDaemonView
    _index: Page
    _refresh: Refresh | None = None
    methods = ("GET", "HEAD")

    def render(self, request: Request) -> bytes | int:
        """
        Serve the status page to browsers, in about a second. Other clients get a list
        of the API's paths.
        """
        if codes := (request.args or {}).get(b"runbook"):
            code = codes[0].decode("latin-1")
            return send(request, self._status_page.runbook_answer(code))
        request.setHeader("vary", "Accept")
        wanted = header_of(request, b"accept").lower().replace(" ", "").split(",")
        if not any(map(_HTML.fullmatch, wanted)):
            return self._index.render(request)
        return send_later(request, Deferred.fromCoroutine(self._answer()))

    async def _answer(self) -> Answer:
        # Wait for the backup listing: without JavaScript, the page is never updated.
        while (timeline := self._view.timeline()) and timeline.is_pending:
            await deferLater(self._clock, _POLL_SECONDS)
        if self._refresh is not None:
            await self._refresh()
        return self._status_page.answer()

    @cached_property
    def _status_page(self) -> StatusPage:
        from e2d.api.page.serving import StatusPage  # noqa: PLC0415 - after etcd starts

        return StatusPage(self._clock, self._view)


def send_later(request: Request, answering: Deferred[Answer]) -> int:
    """Send a response when its Deferred fires, unless the client has disconnected."""
    disconnected: list[Failure] = []
    request.notifyFinish().addErrback(disconnected.append)  # type: ignore[unused-awaitable]

    def finish(answer: Answer) -> None:
        body = send(request, answer)
        if not disconnected:
            request.write(body)
            request.finish()

    answering.addCallback(finish).addErrback(request.processingFailed)  # type: ignore[unused-awaitable]
    return NOT_DONE_YET


class CommandPage:
    """
    An HTTP resource that runs a control command. The command continues if the client
    disconnects.
    """

    methods = ("POST",)
    _log = Logger()

    def __init__(self, command: Command, target: Callable[[], Target]) -> None:
        self._name, self._run = command
        self._target = target

    def render(self, request: Request) -> int:
        """
        Start the requested control command, and respond when the command has ended.
        """
        answering = Deferred.fromCoroutine(self._answer(request))
        return send_later(request, answering.addErrback(self._handle_defect))

    async def _answer(self, request: Request) -> Answer:
        pid, uid = peer_of(request)
        by = f"uid {uid}"
        assert request.content is not None
        body = request.content.read()
        is_poll = request.path.startswith(b"/wait/")
        self._log.emit(
            LogLevel.debug if is_poll else LogLevel.info,
            "{by} (pid {pid}) asks to {command}",
            by=by,
            pid=pid,
            command=self._name,
        )
        try:
            document = await self._run(body, by)
            return json_answer(self._target().complete_all(document))
        except BadRequest as error:
            return error_answer(HTTPStatus.BAD_REQUEST, str(error))
        except (ClusterChangeRefused, ConfigurationRefused, KeyChangeRefused) as error:
            return self._failed(error, LogLevel.warn, HTTPStatus.CONFLICT)
        except (DataDirectoryError, SnapshotFailed) as error:
            return self._failed(error, LogLevel.error, HTTPStatus.INTERNAL_SERVER_ERROR)

    def _failed(self, error: Exception, level: LogLevel, code: int) -> Answer:
        self._log.emit(
            level,
            "Could not {command}: {reason}",
            command=self._name,
            reason=str(error),
        )
        return error_answer(code, self._target().complete(str(error)))

    def _handle_defect(self, failure: Failure) -> Answer:
        self._log.failure("Could not {command}", failure=failure, command=self._name)
        message = (
            "e2d failed because of a bug: report it with the traceback in e2d's log"
        )
        return error_answer(HTTPStatus.INTERNAL_SERVER_ERROR, message)


def read_pages(
    handlers: Mapping[str, ReadHandler], refresh: Refresh | None = None
) -> dict[str, Page]:
    """Wrap each handler of GET requests in an HTTP resource, keyed by URL path."""
    return {
        path: ReadPage(handler, refresh if path in _SHOW_LOSS else None)
        for path, handler in handlers.items()
    }


def command_pages(
    commands: Mapping[str, Command], target: Callable[[], Target] = Target
) -> dict[str, Page]:
    """Wrap each control command in an HTTP resource, keyed by URL path."""
    return {path: CommandPage(command, target) for path, command in commands.items()}


def send(request: Request, answer: Answer) -> bytes:
    """
    Set the status and headers of a response.

    :return: the body, for the caller to return or to write. It is empty for HEAD, whose
        ``Content-Length`` is still that of GET.
    """
    if answer.document is not None and header_of(request, encoding.HEADER.encode()):
        commands = encoding.document_commands(answer.document)
        answer = json_answer({**answer.document, encoding.FIELD: commands}, answer.code)
    request.setResponseCode(answer.code)
    request.setHeader("content-type", answer.content_type)
    request.setHeader("content-length", str(len(answer.body)))
    # A browser that was lured to this address must not cache answers or guess types.
    request.setHeader("cache-control", "no-store")
    request.setHeader("x-content-type-options", "nosniff")
    request.setHeader("server", "e2d")
    for name, value in answer.headers:
        request.setHeader(name, value)
    return b"" if request.method == b"HEAD" else answer.body
