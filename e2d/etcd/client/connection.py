"""
The connection to one member: it connects, reconnects and logs in when that is needed.

Note [Futures and threads]
--------------------------
A call is a gRPC future, which never blocks. It uses no thread while it waits, ends when
its Deferred is cancelled, and a member that hangs can't use up the thread pool. The
functions that block run in the pool: loading gRPC, reading credentials, and reading a
stream. A stream that waits for data uses one thread of the pool.

Note [New channel after a failure]
----------------------------------
After a failed attempt to connect, gRPC waits at least 100 ms, and longer each time. But
e2d must know at once when an etcd that was just started serves. So a channel that could
not connect is dropped, and the next call makes a new one, which connects immediately
and reads renewed credentials. Other calls and snapshots on the old channel may still
succeed. It is closed after the last of them, or gRPC would reconnect it every second
with the old certificate, until the garbage collector runs.

Note [Deadlines]
----------------
The deadline of a call is measured on the reactor's clock, which leaves out the time in
which e2d was stopped. gRPC's own clock goes on in that time. With a
deadline of gRPC's, a pending call would fail as soon as e2d continues, and a healthy
member would look dead.

Note [Is authentication on]
---------------------------
Without authentication a login fails with a code that etcd's alert
``etcdHighNumberOfFailedGRPCRequests`` counts. So e2d reads a key as nobody. That works
until authentication is on, and then fails with a code that the alert does not count.

The read has an invalid token, or etcd would take the user from the client certificate.
Before 3.4.28 and 3.5.10 etcd refuses such a token even without authentication. There a
header makes it ignore the certificate, at the price of a warning in its log. See
``AuthInfoFromCtx`` and ``AuthInfoFromTLS`` in its ``auth/store.go``.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Awaitable, Callable, Coroutine
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Any
from weakref import WeakSet

from attrs import define, evolve, field, frozen

from twisted.internet.defer import CancelledError, Deferred, DeferredLock
from twisted.internet.threads import deferToThreadPool
from twisted.python.failure import Failure
from twisted.python.threadpool import ThreadPool

from e2d.advice.failure import Cause, cause_of
from e2d.advice.failure import Failure as CallFailure
from e2d.etcd.client.errors import error_of
from e2d.etcd.client.session import ClusterSessions, Login, Session, first_accepted
from e2d.etcd.client.streams import SnapshotStream
from e2d.etcd.client.tls import ClientTLS
from e2d.interfaces import (
    EtcdDenied,
    EtcdError,
    EtcdRefused,
    EtcdUnavailable,
    IDaemonReactor,
)
from e2d.model import Address
from e2d.rpc import methods
from e2d.rpc.errors import (
    is_from_etcd,
    is_spurious_connect_failure,
    is_token_refusal,
    tls_error_in,
)
from e2d.rpc.methods import Fields, Metadata, Method, Reply
from e2d.support.deadlines import TimedOut, within
from e2d.support.files import refuse_pipes

if TYPE_CHECKING:
    from e2d.etcd.client.http2 import Http2Channel, Http2Stream
    from e2d.rpc.channel import GrpcChannel


GRPC_EXTRA_SECONDS = 3600.0
"""
Seconds by which gRPC's own deadline is later than e2d's deadline for a call.

See Note [Deadlines].
"""

_CLOSED = "e2d has closed this connection"

_PATIENT_CONNECT = (("grpc.min_reconnect_backoff_ms", 3_600_000),)
"""Despite its name, this is the time limit of an attempt to connect."""

PROBE_KEY = b"/.e2d/"
"""The etcd key for reads that only probe a member, and ignore the key's value."""

_NO_VALID_TOKEN = (("token", "e2d-asks-whether-authentication-is-on"),)
_NO_USER = (("grpcgateway-accept", "*/*"),)
_CHECKS_ALL_TOKENS = re.compile(r"3\.(4\.(1?\d|2[0-7])|5\.\d)\b")

type Redirect = Callable[[], Address | None]
"""
A function that returns the temporary address of this node's etcd, or None if etcd
listens at its usual address.
"""

type Call = Callable[[Method, Fields], Awaitable[Reply]]
"""Calls a method of etcd's API on one connection."""

type Guard = Callable[[Call], Awaitable[None]]
"""Raises `EtcdError` unless a connection leads to the expected etcd."""


class NoCredentials(EtcdUnavailable):
    """A certificate, key or password file could not be used."""


def no_redirect() -> None:
    """The ``Redirect`` of a member that is always at its usual address."""


@frozen(kw_only=True)
class Timeouts:
    """
    Time limits for the answers of a member, in seconds.

    :param request: for usual calls. Shorter than etcd's own 7 s, so that a call without
        quorum ends by this limit.
    :param slow: for calls that read or rewrite the whole database, if that is small.
    :param stall: between two pieces of a snapshot.
    :param login: for a login, which goes on after its callers have given up. Etcd
        finishes hashing the password even for a cancelled one (``Authenticate`` in its
        ``v3_server.go``), so repeated logins would pile up on a busy member.
    """

    request: float = 5.0
    slow: float = 600.0
    stall: float = 60.0
    login: float = methods.MAX_LOGIN_SECONDS


@define(eq=False, repr=False)
class Connection:
    """
    A gRPC connection to one etcd member, for calls and streams.

    It connects at the first call, and again after a connection was lost. It does not
    load gRPC before the first call.

    :param pool: runs already. Each stream that waits for data uses one of its threads.
        Stop it after `close`, not before.
    :param address: the address of the member's client API.
    :param tls: None for plain text.
    :param login: None if etcd has no users, or if the common name of the client
        certificate is the user.
    :param sessions: the sessions with the members of the cluster; this connection adds
        its own.
    :param redirect: lets the client follow this node's etcd into quarantine and back.
        It is asked before each call.
    :param grpc: channel arguments, which replace the usual ones.
    :param sockets: see `e2d.rpc.channel.open_channel`. Not for `open_http2`.
    :ivar tls_error: why TLS failed at the last call; empty if it did not.
    :ivar password_error: why the last login could not read its password file, or empty.
    :ivar login_failure: etcd's refusal of the password, until a login succeeds.
    """

    _reactor: IDaemonReactor
    _pool: ThreadPool
    _address: Address
    _tls: ClientTLS | None = None
    _login: Login | None = None
    _timeouts: Timeouts = field(factory=Timeouts)
    _sessions: ClusterSessions = field(factory=ClusterSessions)
    _redirect: Redirect = no_redirect
    _grpc: tuple[tuple[str, int], ...] = ()
    _sockets: str | None = None
    tls_error: str = field(default="", init=False)
    password_error: str = field(default="", init=False)
    login_failure: CallFailure | None = field(default=None, init=False)
    _channel: GrpcChannel | None = field(default=None, init=False)
    _channel_address: Address | None = field(default=None, init=False)
    _channel_lock: DeferredLock = field(factory=DeferredLock, init=False)
    _calls: Counter[GrpcChannel] = field(factory=Counter, init=False)
    _http2: Http2Channel | None = field(default=None, init=False)
    _guarded: Http2Channel | None = field(default=None, init=False)
    _http2_lock: DeferredLock = field(factory=DeferredLock, init=False)
    _session: Session | None = field(default=None, init=False)
    _cluster_id: int | None = field(default=None, init=False)
    _closed: bool = field(default=False, init=False)
    _snapshots: set[SnapshotStream] = field(factory=set, init=False)
    _streams: WeakSet[SnapshotStream] = field(factory=WeakSet, init=False)

    def __attrs_post_init__(self) -> None:
        self.log_in_as(self._login)

    def log_in_as(self, login: Login | None) -> None:
        """Use another etcd login from the next call on; with None, do not log in."""
        if self._session is not None:
            self._session.close()
        self._session = None
        self.password_error = ""
        self.login_failure = None
        if login is not None:
            log_in = partial(self._log_in, login)
            self._session = Session(self._reactor, log_in, self._sessions)

    def follow(self, redirect: Redirect) -> None:
        """Ask ``redirect`` before each call whether the member has another address."""
        self._redirect = redirect

    @property
    def current_endpoint(self) -> str:
        """The ``host:port`` at which the member is reached now, after any redirect."""
        return str(self._redirect() or self._address)

    @property
    def snapshot_open(self) -> bool:
        """Whether a snapshot is being read through this connection."""
        return bool(self._snapshots)

    def target(self) -> tuple[Address, ClientTLS | None]:
        """The address at which the member is reached now, and the TLS files to use."""
        address = self._redirect()
        tls = self._tls
        if address is None:
            return self._address, tls
        return address, None if tls is None else evolve(tls, advertised_host=None)

    async def call(
        self, method: Method, fields: Fields, seconds: float | None = None
    ) -> Reply:
        """
        Call a method of etcd's API, and return the reply.

        The call is repeated after an expired token or a spurious failure to connect.

        :param seconds: the time limit; by default that of usual calls.
        :raises EtcdUnavailable: the outcome is not known.
        :raises EtcdRefused: etcd refused.
        """
        seconds = seconds or self._timeouts.request
        try:
            return await self._call_as_user(method, fields, seconds)
        except EtcdUnavailable as error:
            if not is_spurious_connect_failure(error.reason):
                raise
        return await self._call_as_user(method, fields, seconds)

    async def _call_as_user(
        self, method: Method, fields: Fields, seconds: float
    ) -> Reply:
        session = self._session
        if session is None:
            return await self._call_once(method, fields, seconds, ())
        await self._open_channel()  # a new channel discards the token
        await self._within(self._timeouts.request, session.ensure_logged_in())
        used_token = session.token
        try:
            return await self._call_once(method, fields, seconds, session.metadata)
        except (EtcdUnavailable, CancelledError):
            session.doubt(used_token)
            raise
        except EtcdRefused as refusal:
            code, message = refusal.code, refusal.message
            # If auth was enabled meanwhile, etcd takes a call without a token for one
            # of the user whom the client certificate names.
            needs_login = used_token is None and isinstance(refusal, EtcdDenied)
            if not (needs_login or is_token_refusal(message)):
                raise
        try:
            await self._within(self._timeouts.request, session.renew(used_token))
        except NoCredentials as error:
            # Etcd has answered, so it must not count as unavailable.
            why = self.password_error or error.reason
            raise EtcdDenied(code, f"{message}; {why}") from error
        # Etcd checks the token before anything else, so it is safe to repeat the call.
        return await self._call_once(method, fields, seconds, session.metadata)

    async def auth_enabled(self) -> bool:
        """
        Whether authentication is enabled in etcd.

        See Note [Is authentication on].
        """
        version = (await self.call(methods.STATUS, {})).version
        nobody = _NO_USER if _CHECKS_ALL_TOKENS.match(version) else _NO_VALID_TOKEN
        fields = {"key": PROBE_KEY, "serializable": True, "count_only": True}
        try:
            await self._call_once(methods.RANGE, fields, self._timeouts.request, nobody)
        except EtcdDenied:
            return True
        return False

    async def ignores_new_connections(self, address: Address) -> bool:
        """
        Whether a new connection gets no answer in time, while this one does.

        :param address: one of the addresses at which the member listens.
        :raises EtcdUnavailable: a connection was rejected, or could not be tried.
        """
        fresh = evolve(self, address=address, login=None, grpc=_PATIENT_CONNECT)
        try:
            return not await fresh.answers() and await self.answers()
        finally:
            await fresh.close()

    async def answers(self) -> bool:
        """
        Whether the member answers a call in time, even if with a refusal.

        :raises EtcdUnavailable: the connection was rejected, or could not be tried.
        """
        await self._open_channel()
        call = self._call_once(methods.HEALTH, {}, self._timeouts.slow, ())
        try:
            with suppress(EtcdRefused):
                await within(self._reactor, self._timeouts.request, call)
        except TimedOut:
            return False
        return True

    async def open_snapshot(self) -> SnapshotStream:
        """
        Open a stream that downloads a snapshot from the etcd member.

        Etcd checks the login token only after it has accepted a stream, so a new token
        is fetched for each stream.
        """
        session = self._session
        if session is not None and (session.token or await self.auth_enabled()):
            await self._within(self._timeouts.stall, session.renew(session.token))
        metadata = () if session is None else session.metadata
        channel = await self._open_channel()
        stream = channel.stream(methods.SNAPSHOT, {}, metadata)
        self._calls[channel] += 1
        snapshot = SnapshotStream(
            self._reactor,
            self._pool,
            self.current_endpoint,
            stream,
            self._timeouts.stall,
            partial(self._end_snapshot, channel),
        )
        self._streams.add(snapshot)
        self._snapshots.add(snapshot)
        return snapshot

    async def open_http2(
        self, method: Method, guard: Guard | None = None
    ) -> Http2Stream:
        """
        Open a stream to etcd whose large messages can be read piece by piece.

        This does not log in: it uses the token of a call made just before.

        :param guard: checks each connection once. One that fails is closed.
        """
        channel = await self.http2_channel()
        if guard is not None and channel is not self._guarded:
            try:
                await guard(partial(self._call_http2, channel))
            except EtcdError as error:
                channel.abort(str(error))
                raise
            self._guarded = channel
        return channel.open(method, self._session.metadata if self._session else ())

    async def _call_http2(
        self, channel: Http2Channel, method: Method, fields: Fields
    ) -> Reply:
        metadata = self._session.metadata if self._session else ()
        call = channel.call(method, fields, metadata)
        return await self._within(self._timeouts.request, call)

    async def http2_channel(self) -> Http2Channel:
        """Return the connection for watches and metrics; connect if there is none."""
        address, tls = self.target()

        def make() -> Http2Channel:
            from e2d.etcd.client.http2 import Http2Channel  # noqa: PLC0415 - see there

            return Http2Channel(self._reactor, address, tls, self._timeouts.stall)

        async with self._http2_lock:
            if self._http2 is not None and self._http2.address != address:
                self._http2.abort("etcd has moved to another address")
            if self._http2 is None or self._http2.error is not None:
                self._check_not_closed()
                channel = await self._in_pool(make)
                await channel.connect()
                self._http2 = channel
        if self._closed:
            self._http2.abort(_CLOSED)
        return self._http2

    def watch_channel(self) -> Http2Channel | None:
        """
        The connection of the watches, if one of them has just got an answer.

        An idle one may have been dropped by a NAT. Behind a load balancer, it may also
        lead to a member that has been cut off since.
        """
        http2 = self._http2
        if http2 is None or http2.address != (self._redirect() or self._address):
            return None
        age = self._reactor.seconds() - http2.last_message_time
        return http2 if age < self._timeouts.request else None

    async def close(self) -> None:
        """Close the connection to etcd, with all its calls and streams. Idempotent."""
        self._closed = True
        if self._session is not None:
            self._session.close()
        if self._http2 is not None:
            self._http2.abort(_CLOSED)
        channels = {self._channel, *self._calls}
        self._channel = None
        self._calls.clear()
        for stream in tuple(self._streams):
            stream.stop()
        for channel in filter(None, channels):
            await self._in_pool(channel.close)

    # -- calls ------------------------------------------------------------------

    async def _call_once(
        self,
        method: Method,
        fields: Fields,
        seconds: float,
        metadata: Metadata,
    ) -> Reply:
        channel = await self._open_channel()

        def settled(code: str | None, details: str, reply: Reply) -> None:
            self._reactor.callFromThread(
                self._on_reply, answer, channel, code, details, reply
            )

        answer: Deferred[Reply] = Deferred(lambda _: cancel())
        cancel = channel.call(
            method, fields, seconds + GRPC_EXTRA_SECONDS, metadata, settled
        )
        self._calls[channel] += 1
        return await self._within(seconds, answer)

    async def _within[T](
        self, seconds: float, answer: Coroutine[Any, Any, T] | Deferred[T]
    ) -> T:
        try:
            return await within(self._reactor, seconds, answer)
        except TimedOut:
            reason = f"no answer within {seconds:g} s"
            raise EtcdUnavailable(self.current_endpoint, reason) from None

    async def _log_in(self, login: Login) -> str:
        self._check_not_closed()

        def authenticate(password: str) -> Awaitable[Reply]:
            fields: Fields = {"name": login.user, "password": password}
            seconds = self._timeouts.login
            return self._call_once(methods.AUTHENTICATE, fields, seconds, ())

        try:
            passwords = await self._in_pool(login.read_passwords)
        except NoCredentials as error:
            self.password_error = login.explain(error.__cause__ or error)
            raise
        self.password_error = ""
        try:
            reply = await first_accepted(passwords, authenticate)
        except EtcdRefused as error:
            if cause_of(error.message) is Cause.WRONG_PASSWORD:
                self.login_failure = CallFailure.of(
                    error.message, "log in as", login.user, login.source
                )
            raise
        self.login_failure = None
        before = self._cluster_id
        self._cluster_id = reply.header.cluster_id
        if before not in (None, self._cluster_id):
            self._sessions.forget_tokens()
        return str(reply.token)

    def _on_reply(
        self,
        answer: Deferred[Reply],
        channel: GrpcChannel,
        code: str | None,
        details: str,
        reply: Reply,
    ) -> None:
        broken = code == "UNAVAILABLE" and not is_from_etcd(details)
        if broken and self._channel is channel:
            self._channel = None
        self._end_call(channel)
        if code is None or broken:
            self.tls_error = tls_error_in(details)
        if answer.called:
            return  # cancelled meanwhile
        if code is None:
            answer.callback(reply)
        else:
            answer.errback(Failure(error_of(self.current_endpoint, code, details)))

    # -- the channel ------------------------------------------------------------

    async def _open_channel(self) -> GrpcChannel:
        async with self._channel_lock:
            self._check_not_closed()
            address, tls = self.target()
            if self._channel is None or self._channel_address != address:
                channel = await self._in_pool(lambda: self._make_channel(address, tls))
                self._check_not_closed()  # the garbage collector closes the new channel
                dropped = self._channel
                self._channel = channel
                self._channel_address = address
                if dropped is not None:
                    self._close_if_unused(dropped)
                if self._session is not None:
                    self._session.forget()
            return self._channel

    def _end_snapshot(self, channel: GrpcChannel, snapshot: SnapshotStream) -> None:
        if snapshot in self._snapshots:
            self._snapshots.remove(snapshot)
            self._end_call(channel)

    def _end_call(self, channel: GrpcChannel) -> None:
        self._calls -= Counter([channel])
        self._close_if_unused(channel)

    def _close_if_unused(self, channel: GrpcChannel) -> None:
        # `close` closes all channels, and the pool may have stopped since.
        if not (self._closed or channel is self._channel or channel in self._calls):
            self._pool.callInThread(channel.close)

    def _check_not_closed(self) -> None:
        if self._closed:
            raise EtcdUnavailable(self.current_endpoint, _CLOSED)

    def _make_channel(self, address: Address, tls: ClientTLS | None) -> GrpcChannel:
        # Imported late: gRPC takes longer to load than all the rest of e2d.
        from e2d.rpc.channel import (  # noqa: PLC0415
            open_channel,
            single_threaded_streams,
        )

        host = address.host
        port = address.port
        # Single-threaded streams are for snapshots.
        options = [*single_threaded_streams(), *self._grpc]
        make = partial(open_channel, host, port, sockets=self._sockets, options=options)
        if tls is None:
            return make()
        cert, key = tls.client_certificate()
        refuse_pipes(tls.ca, cert, key)
        return make(ca=tls.ca, cert=cert, key=key, name=tls.expected_name(host))

    async def _in_pool[T](self, blocking: Callable[[], T]) -> T:
        done = deferToThreadPool(self._reactor, self._pool, blocking)
        seconds = self._timeouts.request
        try:
            return await within(self._reactor, seconds, done)
        except TimedOut:
            raise EtcdUnavailable(
                self.current_endpoint,
                "the request timed out waiting for a free thread in e2d",
            ) from None
        except (OSError, ValueError) as problem:
            raise NoCredentials(
                self.current_endpoint, f"credentials: {problem}"
            ) from problem
