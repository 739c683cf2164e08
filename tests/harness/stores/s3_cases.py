"""Test cases with a real bucket, directly or behind the proxy."""

from __future__ import annotations

import os
from itertools import repeat
from typing import Any

from twisted.internet import reactor  # noqa: TID251 - real sockets need a real one
from twisted.internet.defer import Deferred
from twisted.logger import formatEvent, globalLogPublisher
from twisted.trial.unittest import SkipTest

from e2d.config import HostFacts, load
from e2d.interfaces import ISnapshotStore, StoreError
from e2d.snapshots.stores.s3.client import S3Timeouts
from e2d.snapshots.stores.s3.store import open_s3_store
from e2d.support.machine.threads import SnapshotThreads
from tests.harness.cases import TestCase
from tests.harness.stores.s3_proxy import Fault, FaultyProxy
from tests.harness.stores.s3_server import CREDENTIALS, s3_missing, shared_s3

KINDS = ["begin", "part", "complete", "abort", "list", "size", "write", "read"]


class S3TestCase(TestCase):
    """
    A bucket of its own, and a pool of threads.

    :cvar missing: why there is no server.
    :cvar shared: starts it, or finds it running.
    """

    timeout = 120
    missing = staticmethod(s3_missing)
    shared = staticmethod(shared_s3)

    def setUp(self) -> None:
        """Start the pool, and the server if it is the first."""
        if why := self.missing():
            raise SkipTest(why)
        self.server = self.shared()
        self.bucket = self.server.bucket()
        self.patch(os, "environ", {**os.environ, **CREDENTIALS})
        self.pool = SnapshotThreads(reactor)
        self.pool.threads.start()
        self.addCleanup(self.pool.threads.stop)

    def drive(self, done: Deferred[None]) -> object:
        """Trial waits for it."""
        return done

    def open(
        self,
        path: str,
        timeouts: S3Timeouts = S3Timeouts(),  # noqa: B008 - it is frozen
        **options: Any,  # noqa: ANN401 - YAML
    ) -> ISnapshotStore:
        """A store in the bucket."""
        url = f"s3://{self.bucket}{path}"
        text = repr(
            {"snapshot": {"file": url, "s3": {**self.server.keys(), **options}}}
        )
        host = HostFacts(host_ip="127.0.0.1")
        made = load(text.replace("True", "true"), source="test", host=host)
        snapshots = made.configuration.snapshot
        return open_s3_store(url, snapshots, self.pool.run, timeouts)


async def refusal(doing: Any) -> str:  # noqa: ANN401 - a coroutine of any kind
    """The message with which it fails."""
    try:
        await doing
    except StoreError as error:
        return str(error)
    raise AssertionError("it was not refused")


class ProxiedTestCase(S3TestCase):
    """
    A bucket behind the proxy.

    :ivar logged: the lines of the log that name the bucket.
    """

    def setUp(self) -> None:
        """Start the proxy."""
        super().setUp()
        self.proxy = FaultyProxy.to(self.server.endpoint)
        self.addCleanup(self.proxy.stop)
        self.store = self.open("/etcd/", endpoint=self.proxy.endpoint)
        self.logged: list[str] = []
        globalLogPublisher.addObserver(self.observe)
        self.addCleanup(globalLogPublisher.removeObserver, self.observe)

    def observe(self, event: Any) -> None:  # noqa: ANN401 - an event of the log
        """Keep a line."""
        if self.bucket in (line := formatEvent(event)):
            self.logged.append(line)

    def always(self, fault: Fault) -> None:
        """For requests of all kinds."""
        self.proxy.faults = {kind: repeat(fault) for kind in [*KINDS, "remove"]}
