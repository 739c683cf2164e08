"""The private names of gRPC: see `tests.test_private_names`."""

from __future__ import annotations

import contextlib
import os
from pathlib import Path
from types import SimpleNamespace

import grpc._channel

from e2d.rpc.channel import GrpcChannel, open_channel, single_threaded_streams
from e2d.rpc.methods import STATUS, WATCH
from tests.harness.etcd.lines import newest
from tests.harness.nodes.daemon import PATIENCE, DaemonTestCase
from tests.harness.watching import until


def sockets() -> set[str]:
    """The sockets of this process."""
    found = set()
    for path in Path("/proc/self/fd").iterdir():
        with contextlib.suppress(FileNotFoundError):
            found.add(os.readlink(path))
    return {each for each in found if each.startswith("socket:")}


class GrpcTests(DaemonTestCase):
    """Channels to a real etcd."""

    def connect(self) -> GrpcChannel:
        """Start a node, and open a channel as the daemon does."""
        self.node = self.serving(newest())
        options = single_threaded_streams()
        channel = open_channel("127.0.0.1", self.node.client, options=options)
        self.addCleanup(channel.close)
        return channel

    def assert_stream_is_freed(self) -> None:
        """A stream can be read, and leaves no socket after it is cancelled."""
        channel, before = self.connect(), sockets()
        stream = channel.stream(WATCH, {"create_request": {"key": b"a"}}, (), PATIENCE)
        self.assertTrue(stream.next_message().created)
        opened = sockets() - before
        self.assertTrue(opened)
        stream.cancel()
        stream.release()
        channel.close()
        until("the socket is closed", lambda: not opened & sockets(), PATIENCE)

    def test_events_present(self) -> None:
        """e2d reads a stream in its own thread, and takes the last events."""
        self.assertEqual(single_threaded_streams(), [("SingleThreadedUnaryStream", 1)])
        self.assert_stream_is_freed()

    def test_events_gone(self) -> None:
        """The thread of gRPC does both."""
        self.patch(grpc._channel, "_SingleThreadedRendezvous", object)
        self.assertEqual(single_threaded_streams(), [])
        self.assert_stream_is_freed()

    def test_state_changed(self) -> None:
        """The same holds if gRPC keeps the pending events in another way."""
        self.patch(grpc._channel, "_RPCState", lambda *_: object())
        self.assertEqual(single_threaded_streams(), [])

    def test_connectivity_present(self) -> None:
        """A lost connection is noticed before the next call."""
        channel = self.connect()
        channel.call_blocking(STATUS, {}, PATIENCE, ())
        self.assertFalse(channel.has_lost_connection())
        self.node.stop()
        until("the loss is noticed", channel.has_lost_connection, PATIENCE)

    def test_connectivity_gone(self) -> None:
        """The connection counts as intact, and calls work."""
        public = SimpleNamespace(unary_unary=self.connect()._channel.unary_unary)
        channel = GrpcChannel(None, public)
        self.assertFalse(channel.has_lost_connection())
        self.assertTrue(channel.call_blocking(STATUS, {}, PATIENCE, ()).version)
