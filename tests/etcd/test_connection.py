"""Tests of `e2d.etcd.client.connection`."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, cast

from attrs import define, field, frozen

from twisted.internet.defer import Deferred
from twisted.python.threadpool import ThreadPool
from twisted.trial.unittest import SynchronousTestCase

from e2d.config.secret import Secret
from e2d.etcd.client.connection import Connection, Timeouts
from e2d.etcd.client.session import SHARED_TOKEN_SECONDS, ClusterSessions, Login
from e2d.interfaces import EtcdDenied, EtcdUnavailable
from e2d.model import Address
from e2d.rpc import methods
from e2d.rpc.channel import GrpcChannel, OnReply
from simulation.network.reactor import MemoryDaemonReactor


@define(eq=False)
class SilentChannel:
    """A fake of `GrpcChannel` that answers when the test does."""

    calls: list[tuple[float, OnReply]] = field(factory=list)
    metadata: list[object] = field(factory=list)
    cancelled: int = 0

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


@frozen
class Reply:
    """An answer that can have a token."""

    token: str


class AtOnce:
    """A thread pool without threads."""

    def callInThreadWithCallback(
        self, done: Callable[[bool, Any], None], function: Callable[[], Any]
    ) -> None:
        """Call the function at once."""
        done(True, function())


class SilentConnection(Connection):
    """A connection with a fake channel."""

    channel: SilentChannel

    def _make_channel(self, *_target: object) -> GrpcChannel:
        return cast("GrpcChannel", self.channel)


class CallTests(SynchronousTestCase):
    """`Connection.call`."""

    def setUp(self) -> None:
        """Given a member that does not answer."""
        self.reactor = MemoryDaemonReactor()
        self.connection = SilentConnection(
            self.reactor,
            cast("ThreadPool", AtOnce()),
            Address("127.0.0.1", 2379),
            None,
            None,
            Timeouts(request=5.0),
        )
        self.connection.channel = self.channel = SilentChannel()
        self.call = Deferred.fromCoroutine(
            self.connection.call(methods.STATUS, {}, 5.0)
        )

    def test_no_answer(self) -> None:
        """The call ends after its time on the reactor's clock, and is cancelled."""
        self.reactor.advance(4.9)
        self.assertNoResult(self.call)
        self.reactor.advance(0.2)
        self.failureResultOf(self.call, EtcdUnavailable)
        self.assertEqual(self.channel.cancelled, 1)

    def test_a_pause(self) -> None:
        """
        While e2d is stopped, gRPC's clock goes on; its deadline must not end the call.
        """
        ((deadline, settled),) = self.channel.calls
        self.assertGreater(deadline, 60.0)
        settled(None, "", "well")
        self.assertEqual(self.successResultOf(self.call), "well")
        self.assertEqual(self.reactor.getDelayedCalls(), [])

    def test_tls_that_fails(self) -> None:
        """A TLS error is remembered until the member answers."""
        self.channel.calls[0][1]("UNAVAILABLE", "Tls handshake failed: why", None)
        self.failureResultOf(self.call, EtcdUnavailable)
        self.assertEqual(self.connection.tls_error, "Tls handshake failed: why")
        again = Deferred.fromCoroutine(self.connection.call(methods.STATUS, {}, 5.0))
        self.channel.calls[1][1](None, "", "well")
        self.successResultOf(again)
        self.assertEqual(self.connection.tls_error, "")


class LearnerTests(SynchronousTestCase):
    """Calls to a learner, in a cluster with etcd's auth on."""

    NOT_HERE = "etcdserver: rpc not supported for learner"

    def setUp(self) -> None:
        """Given a user, and connections to a learner and to a voter."""
        self.reactor = MemoryDaemonReactor()
        self.sessions = ClusterSessions()
        self.learner, self.voter = self.connect(), self.connect()

    def connect(self) -> SilentConnection:
        """A connection to one member."""
        connection = SilentConnection(
            self.reactor,
            cast("ThreadPool", AtOnce()),
            Address("127.0.0.1", 2379),
            None,
            Login("root", password=Secret("secret")),
            Timeouts(request=5.0),
            self.sessions,
        )
        connection.channel = SilentChannel()
        return connection

    def answer(
        self, member: SilentConnection, code: str | None, details: str = ""
    ) -> None:
        """Answer the last call, with an error or with a token."""
        member.channel.calls[-1][1](code, details, Reply(token=details))

    def ask(self, member: SilentConnection) -> Deferred[Any]:
        """Ask for the status."""
        return Deferred.fromCoroutine(member.call(methods.STATUS, {}, 5.0))

    def test_shares_its_token(self) -> None:
        """The learner gets a token that the voter issued already."""
        at_voter = self.ask(self.voter)
        self.answer(self.voter, None, "t1")
        self.answer(self.voter, None)
        self.successResultOf(at_voter)
        at_learner = self.ask(self.learner)
        self.answer(self.learner, "UNAVAILABLE", self.NOT_HERE)
        self.assertEqual(self.learner.channel.metadata[-1], (("token", "t1"),))
        self.answer(self.learner, None)
        self.successResultOf(at_learner)

    def test_shares_a_new_token(self) -> None:
        """
        An old token is renewed: a learner does not know tokens from before its start.
        """
        other = self.connect()
        for member, token in ((self.voter, "t1"), (other, "t2")):
            at_voter = self.ask(member)
            self.answer(member, None, token)
            self.answer(member, None)
            self.successResultOf(at_voter)
        self.reactor.advance(SHARED_TOKEN_SECONDS)
        at_learner = self.ask(self.learner)
        self.answer(self.learner, "UNAVAILABLE", self.NOT_HERE)
        self.answer(self.voter, None, "t3")
        self.assertEqual(self.learner.channel.metadata[-1], (("token", "t3"),))
        self.answer(self.learner, None)
        self.successResultOf(at_learner)

    def test_no_token(self) -> None:
        """
        Without any token the call is made all the same: before 3.5.28 it succeeds.
        """
        asked = self.ask(self.learner)
        self.answer(self.learner, "UNAVAILABLE", self.NOT_HERE)
        self.answer(self.voter, "UNAVAILABLE", "connection refused")
        self.assertEqual(self.learner.channel.metadata[-1], ())
        self.answer(self.learner, None)
        self.successResultOf(asked)

    def test_logs_in_once_it_is_a_voter(self) -> None:
        """Each call without a token tries to log in, as the learner may be promoted."""
        self.test_no_token()
        second = self.ask(self.learner)
        self.answer(
            self.learner, "UNAUTHENTICATED", "etcdserver: authentication failed"
        )
        self.failureResultOf(second, EtcdDenied)
