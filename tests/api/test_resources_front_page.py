"""Tests of `FrontPage`: who gets the status page, and with which headers."""

import re
from base64 import b64encode
from hashlib import sha256

from attrs import evolve

from twisted.internet.defer import Deferred
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from e2d.api.http_server import ApiSite
from e2d.api.resources import FrontPage, PathResource, ReadHandlers, read_pages
from e2d.status.timeline import Timeline
from simulation.fake_daemon import FakeDaemon
from tests.api.exchange import Connection, parse
from tests.harness.watching import loads
from tests.options import slow

BROWSER = "text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8"


class FrontPageTests(SynchronousTestCase):
    """``GET /``."""

    def setUp(self):
        """Given a daemon."""
        self.daemon, self.clock = FakeDaemon(), Clock()
        self.serve()

    def serve(self, *, refresh=None):
        """Make the site."""
        pages = read_pages(ReadHandlers(self.daemon).by_path(), refresh)
        pages["/"] = FrontPage(self.clock, self.daemon, pages["/"], refresh)
        self.site = ApiSite(PathResource(pages), self.clock)

    def raw(self, accept=BROWSER, path="/"):
        """The whole answer."""
        head = f"GET {path} HTTP/1.1\r\nHost: localhost\r\nAccept: {accept}\r\n\r\n"
        return Connection(self.site).open().send(head.encode("latin-1"))

    def get(self, **request):
        """The same, parsed."""
        return parse(self.raw(**request))

    def test_browser(self):
        """A browser gets the page."""
        response = self.get()
        self.assertEqual(response.headers["content-type"], "text/html; charset=utf-8")
        self.assertIn(b"The cluster is healthy", response.body)

    def test_runbook(self):
        """A query selects a page of the runbook, which has the same policy."""
        response = self.get(path="/?runbook=E2D-W05")
        self.assertIn(b"<h1>E2D-W05: no quorum</h1>", response.body)
        policy = "content-security-policy"
        self.assertEqual(response.headers[policy], self.get().headers[policy])

    def test_unknown_code(self):
        """The error repeats nothing of the request."""
        for code in ("E2D-W00", "%ff", "page.js", ""):
            response = self.get(path=f"/?runbook={code}")
            self.assertEqual(response.code, 404)
            self.assertIn(b"no such code;", response.body)

    def test_refreshed(self):
        """Only the pages that show the possible loss wait for the log's writer."""
        for path in ("/", "/status", "/metrics"):
            asked = Deferred()
            self.serve(refresh=lambda asked=asked: asked)
            client = Connection(self.site).open()
            head = f"GET {path} HTTP/1.1\r\nHost: localhost\r\nAccept: {BROWSER}"
            self.assertEqual(client.send(f"{head}\r\n\r\n".encode()), b"")
            self.assertIn(b"200 OK", self.raw(path="/readyz"))
            asked.callback(None)
            self.assertIn(b"200 OK", client.transport.value())

    def test_others(self):
        """Other clients get the list of paths."""
        for accept in (
            "*/*",
            "",
            "text/plain",
            "text/html;q=0",
            "text/html; q=0.0",
            "\xff",
        ):
            body = self.get(accept=accept).body
            self.assertTrue(body.startswith(b"This is e2d"), accept)

    def test_policy(self):
        """It allows the page's own style sheet and script, and nothing from outside."""
        head, _, body = self.raw().partition(b"\r\n\r\n")
        style, script = (
            b64encode(
                sha256(
                    re.search(rb"(?s)<%b[^>]*>(.*?)</%b>" % (name, name), body)[1]
                ).digest()
            )
            for name in (b"style", b"script")
        )
        self.assertIn(
            b"Content-Security-Policy: default-src 'none'; style-src 'sha256-%b';"
            b" script-src 'sha256-%b'; connect-src 'self'; img-src data:; base-uri"
            b" 'none'; form-action 'none'; frame-ancestors 'none'" % (style, script),
            head.split(b"\r\n"),
        )
        self.assertEqual(re.findall(rb'\b(?:href|src)="([^"]*)"', body), [b"data:,"])

    def test_shared(self):
        """However many browsers ask, the page is made once in two seconds."""
        first, report = self.get().body, self.daemon.current
        self.daemon.current = evolve(report, node=evolve(report.node, name="renamed"))
        self.clock.advance(1.9)
        self.assertEqual(self.get().body, first)
        self.clock.advance(0.1)
        self.assertIn(b"renamed", self.get().body)

    def test_first_listing(self):
        """The answer waits for it, so that the page is whole without JavaScript."""
        self.daemon.stored = Timeline(is_pending=True)
        connection = Connection(self.site).open()
        request = b"GET / HTTP/1.1\r\nHost: localhost\r\nAccept: text/html\r\n\r\n"
        self.assertEqual(connection.send(request), b"")
        self.daemon.stored = Timeline()
        self.clock.advance(0.05)
        self.assertEqual(parse(connection.transport.value()).code, 200)

    @slow
    def test_loaded_late(self):
        """Loading the page does not delay the start of etcd."""
        self.assertFalse(loads("e2d.api.service", "e2d.api.page.serving"))
