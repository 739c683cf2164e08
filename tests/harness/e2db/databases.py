"""Connections of e2db to real etcds, each test in a namespace of its own."""

from __future__ import annotations

import atexit
from contextlib import ExitStack
from dataclasses import dataclass
from functools import cache
from typing import Annotated
from uuid import uuid4

from e2d import e2db
from e2d.e2db.kv.settings import split_endpoint
from e2d.e2db.testing import temporary_etcd
from e2d.rpc import methods
from e2d.rpc.channel import open_channel
from tests.harness.cases import TestCase
from tests.harness.etcd.etcds import EtcdLine, Etcds
from tests.harness.etcd.lines import newest
from tests.options import scaled

PATIENCE = round(scaled(120))
"""Seconds for what must happen. Only a test that fails waits so long."""

QUICK = {"heartbeat-interval": "10", "election-timeout": "100"}
"""A single member elects itself soon, and grants leases of one second."""


@dataclass
class User:
    """The model of the manual."""

    id: Annotated[int, e2db.PrimaryKey(auto=True)]
    email: Annotated[str, e2db.Unique]
    role: Annotated[str, e2db.Index] = "user"
    age: Annotated[int, e2db.Index] = 0


class RawEtcd:
    """An etcd as tests look at it, without e2db. It may be given as an endpoint."""

    def __init__(self, etcds: Etcds | str) -> None:
        if isinstance(etcds, str):
            self.endpoint = etcds
        else:
            self.etcds, self.endpoint = etcds, str(etcds.nodes[0].client)
        with e2db.connect(self.endpoint, timeout=PATIENCE) as db:
            db.counter("ready").get()
        self._channel = open_channel(*split_endpoint(self.endpoint)[1:])

    def call(self, method, **fields):
        """Make a call of etcd's API."""
        return self._channel.call_blocking(method, fields, PATIENCE, ())

    def items(self, prefix: bytes) -> dict[bytes, bytes]:
        """The keys with a prefix, and their values."""
        reply = self.call(methods.RANGE, key=prefix, range_end=prefix + b"\xff")
        return {each.key: each.value for each in reply.kvs}

    def put(self, key: bytes, value: bytes) -> int:
        """Write a key, and return the revision."""
        return self.call(methods.PUT, key=key, value=value).header.revision

    def compact(self) -> None:
        """Forget all history."""
        self.call(methods.COMPACT, revision=self.put(b"/compacted", b""), physical=True)

    def expire(self, prefix: bytes) -> None:
        """End the leases of the keys with a prefix, as time would."""
        reply = self.call(methods.RANGE, key=prefix, range_end=prefix + b"\xff")
        for lease in {each.lease for each in reply.kvs} - {0}:
            self.call(methods.LEASE_REVOKE, ID=lease)


@cache
def etcd_of(line: EtcdLine) -> RawEtcd:
    """One member for all tests of a process."""
    stack = ExitStack()
    atexit.register(stack.close)
    return RawEtcd(stack.enter_context(temporary_etcd(line.binary("etcd"))))


class DatabaseTestCase(TestCase):
    """Has a new namespace, whose keys begin with ``prefix``."""

    def setUp(self) -> None:
        """Choose the namespace."""
        self.namespace = uuid4().hex[:12]
        self.prefix = f"/e2db/{self.namespace}/".encode()

    def connect(self, line: EtcdLine | None = None, **options) -> e2db.Database:
        """Another connection, by default to the newest line. Sets ``etcd``."""
        self.etcd = etcd_of(line or newest())
        options = {"namespace": self.namespace, "timeout": PATIENCE, **options}
        db = e2db.connect(self.etcd.endpoint, **options)
        self.addCleanup(db.close)
        return db

    def assert_refused(self, kind, words: str, function, /, *args, **kwargs):
        """A call raises an error of one line, with some words in it."""
        error = self.assertRaises(kind, lambda: function(*args, **kwargs))
        self.assertIn(words, str(error))
        self.assertNotIn("\n", str(error))
        return error
