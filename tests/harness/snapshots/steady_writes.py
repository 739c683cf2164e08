"""
Writes to a cluster all the time, and notes when each write reached the store.

All times are of ``time.perf_counter``.
"""

from __future__ import annotations

import json
import re
import threading
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import partial
from itertools import count
from math import inf
from typing import Any
from urllib.parse import unquote

from attrs import frozen

from e2d.rpc.channel import GrpcChannel, open_channel
from e2d.rpc.errors import CallError
from e2d.rpc.methods import AUTHENTICATE, PUT, RANGE, Method
from tests.harness.nodes.cluster_node import Node
from tests.harness.stores.s3_proxy import Fault, FaultyProxy, spoil
from tests.harness.watching import until
from tests.options import scaled

__all__ = ["SteadyWriter", "WatchedStore", "Write", "meanwhile"]

PAUSE = 0.02

_HOLDS = re.compile(r"-([0-9a-f]{16})/(?:changes/)?([0-9]{20})-.*\.(?:log|json)$")
"""A segment or a manifest: its cluster, and its last revision."""


@contextmanager
def meanwhile(step: Callable[[], object], pause: float) -> Iterator[None]:
    """Repeat a step in a thread."""
    over, errors = threading.Event(), []

    def run() -> None:
        try:
            while not over.wait(pause):
                step()
        except Exception as error:  # noqa: BLE001 - raised in the test's thread
            errors.append(error)

    thread = threading.Thread(target=run)
    thread.start()
    try:
        yield
    finally:
        over.set()
        thread.join()
    if errors:
        raise errors[0]


@frozen(kw_only=True)
class Write:
    """A write that etcd has acknowledged."""

    key: bytes
    cluster_id: int
    revision: int
    answered: float


class SteadyWriter:
    """
    Writes one new key after the other, and tries the next node after each failure.

    It speaks gRPC: etcd's gateway refuses client certificates once there are users.
    """

    def __init__(
        self, channels: Sequence[GrpcChannel], auth: Mapping[str, str] | None = None
    ) -> None:
        self._channels = channels
        self._auth = auth
        self._token: tuple[tuple[str, str], ...] = ()
        self._failures = 0
        self._numbers = count()
        self.writes: list[Write] = []

    @classmethod
    def to(cls, nodes: Sequence[Node]) -> SteadyWriter:
        """A writer with the credentials of these nodes."""
        keys = nodes[0].keys
        tls = (
            {"ca": keys["caCert"], **keys["certs"]["client"]} if "certs" in keys else {}
        )
        channels = [open_channel("127.0.0.1", node.client, **tls) for node in nodes]
        return cls(channels, keys["etcd"].get("auth"))

    def connect(self, channels: Sequence[GrpcChannel]) -> None:
        """Use these for the next `writing`, which closes them."""
        self._channels = channels

    @contextmanager
    def writing(self) -> Iterator[None]:
        """Let it write meanwhile."""
        try:
            with meanwhile(self._write, PAUSE):
                self.next_write()
                yield
        finally:
            for each in self._channels:
                each.close()

    def next_write(self) -> Write:
        """Wait for a write that begins from now on."""
        known = len(self.writes) + 1
        return until("etcd takes a write", lambda: self.writes[known:], scaled(300))[0]

    def keys(self) -> set[bytes]:
        """Those of its keys that the cluster has."""
        every = {"key": b"steady/", "range_end": b"steady0", "keys_only": True}
        found = until("etcd answers", lambda: self._call(RANGE, every))
        return {each.key for each in found.kvs}

    def _write(self) -> None:
        key = b"steady/%08d" % next(self._numbers)
        if reply := self._call(PUT, {"key": key, "value": b"x" * 200}):
            self.writes.append(
                Write(
                    key=key,
                    cluster_id=reply.header.cluster_id,
                    revision=reply.header.revision,
                    answered=time.perf_counter(),
                )
            )

    def _call(self, method: Method, fields: dict[str, Any]) -> Any:  # noqa: ANN401 - protobuf
        call = self._channels[self._failures % len(self._channels)].call_blocking
        try:
            if self._auth and not self._token:
                user = {"name": self._auth["user"], "password": self._auth["password"]}
                self._token = (("token", call(AUTHENTICATE, user, 5.0, ()).token),)
            return call(method, fields, 2.0, self._token)
        except CallError:
            self._failures, self._token = self._failures + 1, ()
            return None


@frozen(kw_only=True)
class _Arrival:
    at: float
    node: Node
    cluster_id: int
    revision: int


class WatchedStore:
    """
    Gives each node a proxy of its own in front of its S3 service, from its next start.

    :ivar faults: what becomes of all requests of a node.
    :ivar requests: the kind and the URL of each.
    :ivar arrivals: the segments and snapshots that the store has taken.
    """

    def __init__(self, nodes: Sequence[Node]) -> None:
        self.faults: dict[Node, Fault] = {}
        self.requests: list[tuple[str, str]] = []
        self.arrivals: list[_Arrival] = []
        self._proxies = [self._proxy(each) for each in nodes]

    def _proxy(self, node: Node) -> FaultyProxy:
        snapshot = node.keys["snapshot"]
        proxy = FaultyProxy.to(snapshot["s3"]["endpoint"])
        proxy.otherwise = partial(self._handle, node)
        s3 = {**snapshot["s3"], "endpoint": proxy.endpoint}
        node.configure(snapshot={**snapshot, "s3": s3})
        return proxy

    def _handle(self, node: Node, asked: Any) -> None:  # noqa: ANN401 - of the proxy
        def note(path: str) -> None:
            found = _HOLDS.search(path)
            if found and asked.kind in {"write", "complete"}:
                # A snapshot may have later revisions than its name says.
                is_manifest = path.endswith(".json")
                last = (
                    json.loads(asked.content)["revision"] if is_manifest else found[2]
                )
                self.arrivals.append(
                    _Arrival(
                        at=time.perf_counter(),
                        node=node,
                        cluster_id=int(found[1], 16),
                        revision=int(last),
                    )
                )

        self.requests.append((asked.kind, unquote(asked.path)))
        self.faults.get(node, spoil(note))(asked)

    def arrival(self, write: Write) -> _Arrival | None:
        """The first object that has a write; None if there is none yet."""
        own = (each for each in self.arrivals if each.cluster_id == write.cluster_id)
        return next((each for each in own if each.revision >= write.revision), None)

    def stored_at(self, write: Write) -> float:
        """When the store had a write; infinite if it does not have it."""
        arrival = self.arrival(write)
        return inf if arrival is None else arrival.at

    def longest_wait(self, writes: Sequence[Write], end: float = inf) -> float:
        """The most seconds that a total loss could have cost, up to some time."""
        return max(min(end, self.stored_at(each)) - each.answered for each in writes)

    def close(self) -> None:
        """Stop the proxies."""
        for each in self._proxies:
            each.stop()
