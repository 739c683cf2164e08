"""
A gRPC channel to one member. Importing this module loads gRPC: do it in a thread.

Note [Use of etcd3]
-------------------
The methods of ``etcd3`` block a thread for each call, can't be cancelled, and know
neither learners nor linearizable member lists. In 0.13 they also treat their only
endpoint as failed for 300 s after one error. So e2d uses only two things, which 0.12
and 0.13 have in common: the constructor of the client, which reads the credentials and
makes the channel, and the generated messages.
"""

from __future__ import annotations

import operator
import os
import sys
from collections.abc import Callable, Sequence
from functools import partial
from pkgutil import resolve_name
from threading import Lock
from typing import Any

from attrs import define, field

# gRPC's C core writes to standard error, which is e2d's log: silence it.
os.environ.setdefault("GRPC_VERBOSITY", "NONE")

import etcd3
import grpc

from e2d.rpc.errors import CallError
from e2d.rpc.messages import message_class
from e2d.rpc.methods import Fields, Metadata, Method, Reply

_MEBIBYTE = 1024 * 1024
_OPTIONS = [
    # A page of 10,000 keys of a few hundred bytes; a snapshot's chunk is 32 KiB.
    ("grpc.max_receive_message_length", 64 * _MEBIBYTE),
    # etcd has its own limit, --max-request-bytes. Nothing larger could be read back.
    ("grpc.max_send_message_length", 64 * _MEBIBYTE),
    # One channel is one member: no proxy, no retries, no shared connection.
    ("grpc.enable_http_proxy", 0),
    ("grpc.enable_retries", 0),
    ("grpc.service_config_disable_resolution", 1),
    ("grpc.use_local_subchannel_pool", 1),
    # Reconnect soon to an etcd that does not listen yet.
    ("grpc.initial_reconnect_backoff_ms", 100),
    ("grpc.min_reconnect_backoff_ms", 3000),
    ("grpc.max_reconnect_backoff_ms", 1000),
    # Notice a member that disappeared; etcd allows one ping in 5 s.
    ("grpc.keepalive_time_ms", 10_000),
    ("grpc.keepalive_timeout_ms", 5_000),
    ("grpc.http2.max_pings_without_data", 0),
    # Limit what is received before it is read; gRPC would increase it more and more.
    ("grpc.http2.bdp_probe", 0),
    ("grpc.http2.lookahead_bytes", _MEBIBYTE),
]

type OnReply = Callable[[str | None, str, Reply], None]
"""
A callback for the end of a gRPC call. It gets the name of the status (None for
success), its text, and the reply.
"""

type Run = Callable[[Callable[[], Any]], Any]
"""Calls a function that takes gRPC's locks, in any thread, and returns its result."""


@define(eq=False, repr=False)
class GrpcStream:
    """The messages with which etcd answers one request, read one at a time."""

    _call: Reply
    _run: Run = operator.call
    _reading: Lock = field(factory=Lock, init=False)

    def next_message(self) -> Reply | None:
        """
        Block until there is another message; return None after the last one.

        Messages are received only when this is called, so the reader sets the pace.

        :raises CallError: the stream ended with an error, or was cancelled.
        """
        try:
            with self._reading:
                return None if (call := self._call) is None else next(call)
        except StopIteration:
            return None
        except grpc.RpcError as error:
            raise CallError(_status_name(error), error.details() or "") from None

    def cancel(self) -> None:
        """End the gRPC stream and a pending `next_message`. Thread-safe."""
        self._run(lambda: _cancel(self._call))

    def discard(self) -> None:
        """Like `cancel`, and drop gRPC's object, whose ``__del__`` takes a lock too."""

        def drop() -> None:
            _cancel(self._call)
            self._call = None

        self._run(drop)

    def release(self) -> None:
        """
        Drain the last events of a cancelled stream, so that gRPC frees it. Blocks for a
        moment.

        gRPC has no public call for that: see ``_SingleThreadedRendezvous`` in its
        ``_channel.py``. A stream that gRPC's own thread reads is left as it is.
        """
        take_event = getattr(self._call, "_consume_next_event", None)
        due = getattr(getattr(self._call, "_state", None), "due", None)
        with self._reading:
            while take_event is not None and due:
                take_event()


@define(eq=False, repr=False)
class GrpcChannel:
    """A gRPC channel to one etcd member."""

    _client: Reply
    _channel: Reply
    _run: Run = operator.call

    def call(
        self,
        method: Method,
        fields: Fields,
        seconds: float,
        metadata: Metadata,
        on_reply: OnReply,
    ) -> Callable[[], None]:
        """
        Start a gRPC call to etcd. Does not block.

        :param seconds: gRPC's deadline.
        :param on_reply: called once, in a thread of gRPC.
        :return: a function that cancels the call.
        :raises ValueError: the channel is closed.
        """
        procedure = self._procedure(method)
        request = message_class(method.request)(**fields)

        def start() -> Reply:
            future = procedure.future(request, timeout=seconds, metadata=metadata)
            future.add_done_callback(lambda done: _report_reply(done, on_reply))
            return future

        return partial(self._run, partial(_cancel, self._run(start)))

    def call_blocking(
        self,
        method: Method,
        fields: Fields,
        seconds: float,
        metadata: Metadata,
    ) -> Reply:
        """
        Make a gRPC call to etcd, and block until its reply.

        :raises CallError: the call failed.
        :raises ValueError: the channel is closed.
        """
        request = message_class(method.request)(**fields)
        call = partial(self._procedure(method), timeout=seconds, metadata=metadata)
        try:
            return self._run(partial(call, request))
        except grpc.RpcError as error:
            raise CallError(_status_name(error), error.details() or "") from None

    def stream(
        self,
        method: Method,
        fields: Fields,
        metadata: Metadata,
        seconds: float | None = None,
    ) -> GrpcStream:
        """
        Start a streaming gRPC call to etcd. Does not block.

        For etcd, a watch is a stream in both directions. E2d sends a single request and
        closes its own half, which needs no sending thread; etcd goes on watching.

        :param seconds: gRPC's deadline, if it has one.
        :raises ValueError: the channel is closed.
        """
        procedure = self._channel.unary_stream(
            method.path,
            request_serializer=message_class(method.request).SerializeToString,
            response_deserializer=message_class(method.response).FromString,
        )
        request = message_class(method.request)(**fields)
        start = partial(procedure, request, timeout=seconds, metadata=metadata)
        return GrpcStream(self._run(start), self._run)

    def has_lost_connection(self) -> bool:
        """
        Whether the next call would connect again. Does not block.

        gRPC's public call for that needs a thread: see ``_poll_connectivity`` in its
        ``_channel.py``. Where the private one has changed, the answer is no.
        """
        try:
            check = self._channel._channel.check_connectivity_state  # noqa: SLF001 - see above
            state = self._run(lambda: check(False))
        except (AttributeError, TypeError):
            return False
        except ValueError:  # it is closed
            return True
        return bool(state != grpc.ChannelConnectivity.READY.value[0])

    def close(self) -> None:
        """End all gRPC calls and close the connection. May block for a moment."""
        if not sys.is_finalizing():  # it would wait for a thread that no longer runs
            self._run(self._client.close)

    def _procedure(self, method: Method) -> Reply:
        return self._channel.unary_unary(
            method.path,
            request_serializer=message_class(method.request).SerializeToString,
            response_deserializer=message_class(method.response).FromString,
        )


def single_threaded_streams() -> list[tuple[str, int]]:
    """
    The gRPC options to read a stream's messages in the thread that uses them, which
    halves their cost.

    gRPC frees such a stream, and its socket, only when a thread has taken its last
    events. So one that is cancelled needs `GrpcStream.release`. If gRPC lacks the
    private names for that, there are no options, and its own thread reads the streams.
    """
    try:
        name = resolve_name(
            "grpc.experimental:ChannelOptions"
        ).SingleThreadedUnaryStream
        resolve_name("grpc._channel:_SingleThreadedRendezvous._consume_next_event")
        state = resolve_name("grpc._channel:_RPCState")((), None, None, None, None)
    except (ImportError, AttributeError, TypeError):
        return []
    return [(name, 1)] if hasattr(state, "due") else []


def open_channel(
    host: str,
    port: int,
    *,
    ca: str | None = None,
    cert: str | None = None,
    key: str | None = None,
    name: str | None = None,
    sockets: str | None = None,
    options: Sequence[tuple[str, int]] = (),
    run: Run = operator.call,
) -> GrpcChannel:
    """
    Read the credentials and make a channel, which connects at its first call.

    :param ca: the path of the CA certificates; None for no TLS.
    :param cert: the path of the client's certificate.
    :param key: the path of its key.
    :param name: what etcd's certificate must name, if that is not the host.
    :param sockets: a directory in which ``host:port`` is the name of a Unix socket, as
        etcd makes it for ``unix://host:port``; None for TCP.
    :param options: more of gRPC's channel arguments.
    :param run: for a program whose signal handlers may raise exceptions.
    :raises OSError: a file can't be read.
    :raises ValueError: a file does not have valid credentials.
    """
    target = f"[{host}]" if ":" in host else host
    override = [] if name in (None, host) else [("grpc.ssl_target_name_override", name)]
    if sockets is not None:
        target = f"unix:{sockets}/{target}"
        override = [("grpc.ssl_target_name_override", name or host)]
    client = etcd3.client(
        host=target,
        port=port,
        ca_cert=ca,
        cert_cert=cert,
        cert_key=key,
        grpc_options=list(dict([*_OPTIONS, *override, *options]).items()),
    )
    return GrpcChannel(client, client.channel, run)


def _cancel(future: Reply) -> None:
    # At exit, Python may have stopped a thread that holds the call's lock.
    if future is not None and not sys.is_finalizing():
        future.cancel()


def _report_reply(future: Reply, on_reply: OnReply) -> None:
    try:
        reply = future.result()
    except grpc.RpcError as error:
        on_reply(_status_name(error), error.details() or "", None)
    except grpc.FutureCancelledError:
        on_reply("CANCELLED", "cancelled", None)
    else:
        on_reply(None, "", reply)


def _status_name(error: Reply) -> str:
    code = error.code()
    return "UNKNOWN" if code is None else str(code.name)
