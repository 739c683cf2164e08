"""A test case that sends raw requests to the API's sites."""

from __future__ import annotations

from datetime import UTC, datetime
from typing import Any

from twisted.internet.task import Clock
from twisted.logger import LogLevel, LogPublisher, globalLogPublisher
from twisted.trial.unittest import SynchronousTestCase

from e2d.api.control_commands import node_commands
from e2d.api.http_server import ApiSite
from e2d.api.resources import PathResource, ReadHandlers, command_pages, read_pages
from simulation.fake_daemon import FakeDaemon
from tests.api.exchange import Connection, Response, parse

NOW = datetime(2026, 1, 2, 3, 4, 5, tzinfo=UTC)

MALFORMED = {"error": "the request is malformed"}


class ChannelTestCase(SynchronousTestCase):
    """A site to read, and one with commands. Neither may log anything."""

    def setUp(self) -> None:
        """Make both sites, and observe the log."""
        self.clock = Clock()
        daemon = FakeDaemon()
        reads = read_pages(ReadHandlers(daemon).by_path())
        self.public = ApiSite(PathResource(reads), self.clock)
        acts = command_pages(node_commands(daemon, lambda: NOW))
        self.private = ApiSite(PathResource({**reads, **acts}), self.clock)
        self.said: list[Any] = []
        publisher: LogPublisher = globalLogPublisher
        publisher.addObserver(self.hear)
        self.addCleanup(publisher.removeObserver, self.hear)
        self.addCleanup(self.assert_silent)

    def hear(self, event: dict[str, Any]) -> None:
        """Note log events, except those for developers and about commands."""
        if event["log_level"] is not LogLevel.debug and "command" not in event:
            self.said.append(event)

    def assert_silent(self) -> None:
        """Nothing was logged."""
        self.assertEqual(self.said, [])

    def send(self, data: bytes) -> Response:
        """Send bytes, and parse the answer."""
        return parse(Connection(self.public).open().send(data))
