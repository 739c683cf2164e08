"""Receivers of events, for real daemons."""

from __future__ import annotations

import json
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from ssl import SSLContext
from threading import Thread
from typing import Any

SECRET = "T0PS3CRET"


def appending_to(path: Path) -> list[str]:
    """A hook's command that appends each event to a file."""
    return ["sh", "-c", 'cat >> "$0"', str(path)]


def events_in(path: Path) -> list[dict[str, Any]]:
    """The events that `appending_to` has written completely."""
    lines = path.read_text().split("\n")[:-1] if path.exists() else []
    return [json.loads(line) for line in lines]


class Webhook(ThreadingHTTPServer):
    """
    A server on loopback. Its URL has `SECRET` in it.

    :ivar status: what it answers.
    :ivar requests: the path, the headers and the JSON of each.
    """

    def __init__(self, tls: SSLContext | None = None) -> None:
        super().__init__(("127.0.0.1", 0), _Receiver)
        self.status = 200
        self.requests: list[tuple[str, Any, dict[str, Any]]] = []
        if tls is not None:
            self.socket = tls.wrap_socket(self.socket, server_side=True)
        scheme = "http" if tls is None else "https"
        self.url = f"{scheme}://127.0.0.1:{self.server_port}/hooks/{SECRET}"
        Thread(target=self.serve_forever, args=(0.02,), daemon=True).start()

    def close(self) -> None:
        """Stop listening."""
        self.shutdown()
        self.server_close()


class _Receiver(BaseHTTPRequestHandler):
    server: Webhook

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"]))
        status = self.server.status
        self.server.requests.append((self.path, self.headers, json.loads(body)))
        self.send_response(status)
        self.send_header("Location", self.server.url)
        self.send_header("Content-Length", "0")
        self.end_headers()

    def log_message(self, *_arguments: object) -> None:
        """Nothing is logged."""
