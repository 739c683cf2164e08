"""Fake gRPC channels, and a connection that uses them."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, cast

from attrs import define, field, frozen

from twisted.python.failure import Failure

from e2d.etcd.client.connection import Connection
from e2d.rpc.channel import GrpcChannel, GrpcStream, OnReply


@define(eq=False)
class SilentChannel:
    """A fake of `GrpcChannel` that answers when the test does."""

    calls: list[tuple[float, OnReply]] = field(factory=list)
    metadata: list[object] = field(factory=list)
    cancelled: int = 0
    closed: bool = False

    def call(
        self,
        _method: object,
        _fields: object,
        seconds: float,
        metadata: object,
        settled: OnReply,
    ) -> Callable[[], None]:
        """Record the call."""
        self.calls.append((seconds, settled))
        self.metadata.append(metadata)

        def cancel() -> None:
            self.cancelled += 1
            settled("CANCELLED", "cancelled", None)

        return cancel

    def stream(self, *_request: object) -> GrpcStream:
        """Start a stream that has no messages."""
        return GrpcStream(None)

    def close(self) -> None:
        """Record that the channel is closed."""
        self.closed = True


@frozen
class Header:
    """Says which cluster answers."""

    cluster_id: int


class AtOnce:
    """A thread pool without threads."""

    def callInThreadWithCallback(
        self,
        done: Callable[[bool, Any], None],
        function: Callable[..., Any],
        *args: object,
    ) -> None:
        """Call the function at once."""
        try:
            result = function(*args)
        except OSError:
            done(False, Failure())
        else:
            done(True, result)

    def callInThread(self, function: Callable[[], Any]) -> None:
        """Call the function at once."""
        function()


class SilentConnection(Connection):
    """A connection with a fake channel."""

    channel: SilentChannel

    def _make_channel(self, *_target: object) -> GrpcChannel:
        return cast("GrpcChannel", self.channel)
