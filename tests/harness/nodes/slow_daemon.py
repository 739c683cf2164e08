"""A fake daemon for real commands to talk to."""

from __future__ import annotations

import json
import threading
from http.server import BaseHTTPRequestHandler
from socketserver import ThreadingUnixStreamServer
from typing import Any

from tests.status.samples import full_report, sent

STATUS = sent(full_report())
ORDER = {
    "action": "survivors",
    "preview": [],
    "refusal": None,
    "premise": "p",
    "replaces": [],
    "order_id": "a1",
    "serial": 1,
    "after_generation": 0,
}


class SlowDaemon(ThreadingUnixStreamServer):
    """
    Has one answer for each path, and knows no others, as an older daemon.

    :param held: the path whose answer waits for ``release``.
    :ivar posted: the bodies of the commands so far, by path.
    """

    daemon_threads = True

    def __init__(self, socket: str, held: str, answers: dict[str, Any]) -> None:
        super().__init__(socket, _Request)
        self.held, self.answers = held, {"/status": STATUS, **answers}
        self.posted: dict[str, bytes] = {}
        self.reached, self.release = threading.Event(), threading.Event()

    def handle_error(self, *_request: object) -> None:
        """A command that has left gets no answer."""


class _Request(BaseHTTPRequestHandler):
    server: SlowDaemon

    def do_POST(self) -> None:
        length = int(self.headers.get("content-length", 0))
        self.server.posted[self.path] = self.rfile.read(length)
        if self.path == self.server.held:
            self.server.reached.set()
            self.server.release.wait()
        self.do_GET()

    def do_GET(self) -> None:
        answer = self.server.answers.get(self.path)
        body = json.dumps(answer or {}).encode()
        self.send_response_only(404 if answer is None else 200)
        self.send_header("content-length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)
