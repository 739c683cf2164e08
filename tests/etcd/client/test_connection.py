"""Tests of `e2d.etcd.client.connection`."""

from __future__ import annotations

from typing import Any, cast

from attrs import frozen

from twisted.internet.defer import Deferred
from twisted.python.threadpool import ThreadPool
from twisted.trial.unittest import SynchronousTestCase

from e2d.config.secret import Secret
from e2d.etcd.client.connection import Timeouts
from e2d.etcd.client.session import (
    SHARED_TOKEN_SECONDS,
    TOKEN_REQUEST_SECONDS,
    ClusterSessions,
    Login,
)
from e2d.interfaces import EtcdDenied, EtcdUnavailable
from e2d.model import Address
from e2d.rpc import methods
from simulation.network.reactor import MemoryDaemonReactor
from tests.etcd.client.channels import AtOnce, Header, SilentChannel, SilentConnection


@frozen
class Reply:
    """An answer that can have a token."""

    token: str
    header: Header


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

    def drop_channel(self) -> None:
        """Make the first call fail to connect."""
        self.channel.calls[0][1]("UNAVAILABLE", "Connection refused", None)
        self.failureResultOf(self.call, EtcdUnavailable)

    def test_no_answer(self) -> None:
        """The call ends after its time on the reactor's clock, and is cancelled."""
        self.reactor.advance(4.9)
        self.assertNoResult(self.call)
        self.reactor.advance(0.2)
        self.failureResultOf(self.call, EtcdUnavailable)
        self.assertEqual(self.channel.cancelled, 1)
        self.assertFalse(self.channel.closed)

    def test_a_pause(self) -> None:
        """
        While e2d is stopped, gRPC's clock goes on; its deadline must not end the call.
        """
        ((deadline, settled),) = self.channel.calls
        self.assertGreater(deadline, 60.0)
        settled(None, "", "well")
        self.assertEqual(self.successResultOf(self.call), "well")
        self.assertEqual(self.reactor.getDelayedCalls(), [])

    def test_dropped_channel(self) -> None:
        """It is closed after its last call, so that it does not keep reconnecting."""
        other = Deferred.fromCoroutine(self.connection.call(methods.STATUS, {}))
        self.drop_channel()
        self.assertFalse(self.channel.closed)
        self.channel.calls[1][1](None, "", "well")
        self.assertEqual(self.successResultOf(other), "well")
        self.assertTrue(self.channel.closed)

    def test_snapshot_outlasts_its_channel(self) -> None:
        """A dropped channel stays open until its last snapshot is closed."""
        first = self.successResultOf(self.connection.open_snapshot())
        second = self.successResultOf(self.connection.open_snapshot())
        self.drop_channel()
        for _ in range(2):
            self.successResultOf(first.close())
        self.assertFalse(self.channel.closed)
        self.successResultOf(second.close())
        self.assertTrue(self.channel.closed)

    def test_close_with_a_dropped_channel(self) -> None:
        """The channel is closed although it is still in use."""
        self.successResultOf(self.connection.open_snapshot())
        self.drop_channel()
        self.successResultOf(self.connection.close())
        self.assertTrue(self.channel.closed)

    def test_redirect(self) -> None:
        """The channel to the earlier address is closed."""
        self.channel.calls[0][1](None, "", "well")
        self.connection.channel = SilentChannel()
        self.connection.follow(lambda: Address("127.128.0.1", 2379))
        Deferred.fromCoroutine(self.connection.call(methods.STATUS, {}))
        self.assertTrue(self.channel.closed)
        self.assertFalse(self.connection.channel.closed)

    def test_tls_that_fails(self) -> None:
        """A TLS error is remembered until the member answers."""
        self.channel.calls[0][1]("UNAVAILABLE", "Tls handshake failed: why", None)
        self.failureResultOf(self.call, EtcdUnavailable)
        self.assertEqual(self.connection.tls_error, "Tls handshake failed: why")
        again = Deferred.fromCoroutine(self.connection.call(methods.STATUS, {}, 5.0))
        self.channel.calls[1][1](None, "", "well")
        self.successResultOf(again)
        self.assertEqual(self.connection.tls_error, "")


class LoginTestCase(SynchronousTestCase):
    """A cluster with etcd's auth on."""

    NOT_HERE = "etcdserver: rpc not supported for learner"

    def setUp(self) -> None:
        """Given a user, and connections to a learner and to a voter."""
        self.reactor = MemoryDaemonReactor()
        self.sessions = ClusterSessions()
        self.cluster_id = 1
        self.redirect: Address | None = None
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
            lambda: self.redirect,
        )
        connection.channel = SilentChannel()
        return connection

    def answer(
        self, member: SilentConnection, code: str | None, details: str = ""
    ) -> None:
        """Answer the last call, with an error or with a token."""
        reply = Reply(details, Header(self.cluster_id))
        member.channel.calls[-1][1](code, details, reply)

    def ask(self, member: SilentConnection) -> Deferred[Any]:
        """Ask for the status."""
        return Deferred.fromCoroutine(member.call(methods.STATUS, {}, 5.0))


class SlowLoginTests(LoginTestCase):
    """A member that needs longer to check a password than a call waits."""

    def test_late_answer(self) -> None:
        """Calls give up in time, but their one login goes on, and its token is used."""
        for _ in range(4):
            asked = self.ask(self.voter)
            self.reactor.advance(5.0)
            self.failureResultOf(asked, EtcdUnavailable)
        self.assertEqual(len(self.voter.channel.calls), 1)
        self.answer(self.voter, None, "late")
        self.ask(self.voter)
        self.assertEqual(self.voter.channel.metadata, [(), (("token", "late"),)])

    def test_renewal(self) -> None:
        """A call whose token has expired gives up in time too."""
        asked = self.ask(self.voter)
        self.answer(self.voter, None, "old")
        self.answer(self.voter, "UNAUTHENTICATED", "etcdserver: invalid auth token")
        self.reactor.advance(5.0)
        self.failureResultOf(asked, EtcdUnavailable)
        self.assertEqual(self.voter.channel.cancelled, 0)

    def test_snapshot(self) -> None:
        """A snapshot waits longer, since each needs a login of its own."""
        self.ask(self.voter)
        self.answer(self.voter, None, "old")
        self.answer(self.voter, None)
        opening = Deferred.fromCoroutine(self.voter.open_snapshot())
        self.reactor.advance(30.0)
        self.assertNoResult(opening)
        self.reactor.advance(30.0)
        self.failureResultOf(opening, EtcdUnavailable)

    def test_never_answered(self) -> None:
        """In the end another login is tried."""
        asked = self.ask(self.voter)
        self.reactor.pump([5.0, 115.0])
        self.failureResultOf(asked, EtcdUnavailable)
        self.ask(self.voter)
        self.assertEqual(len(self.voter.channel.calls), 2)


class OldTokenTests(LoginTestCase):
    """Note [Tokens of another cluster]."""

    def setUp(self) -> None:
        """Given two members at which e2d has logged in."""
        super().setUp()
        self.other = self.connect()
        for member in (self.voter, self.other):
            self.assert_logs_in(member, "old")

    def assert_logs_in(self, member: SilentConnection, token: str) -> None:
        """The next call logs in first, and uses the new token."""
        asked = self.ask(member)
        self.assertEqual(member.channel.metadata[-1], ())
        self.answer(member, None, token)
        self.assertEqual(member.channel.metadata[-1], (("token", token),))
        self.answer(member, None)
        self.successResultOf(asked)

    def time_out(self, member: SilentConnection) -> None:
        """Make a call that gets no answer."""
        asked = self.ask(member)
        self.reactor.advance(5.0)
        self.failureResultOf(asked, EtcdUnavailable)

    def test_lost_connection(self) -> None:
        """A token ends with its connection, even if the next login is slow."""
        asked = self.ask(self.voter)
        self.answer(self.voter, "UNAVAILABLE", "connection refused")
        self.failureResultOf(asked, EtcdUnavailable)
        self.time_out(self.voter)
        self.assertEqual(self.voter.channel.metadata[-1], ())

    def test_quarantine(self) -> None:
        """At another address there is another etcd."""
        self.redirect = Address("127.128.0.1", 2379)
        self.assert_logs_in(self.voter, "new")

    def test_no_answer(self) -> None:
        """After a call that hung, the next one logs in."""
        self.time_out(self.voter)
        self.assert_logs_in(self.voter, "new")

    def test_cancelled(self) -> None:
        """So it does if the caller had a shorter time limit."""
        asked = self.ask(self.voter)
        asked.cancel()
        self.failureResultOf(asked)
        self.assert_logs_in(self.voter, "new")

    def test_no_quorum(self) -> None:
        """While nobody can log in, the old token still gets the status."""
        self.time_out(self.voter)
        asked = self.ask(self.voter)
        self.reactor.advance(TOKEN_REQUEST_SECONDS)
        self.assertEqual(self.voter.channel.metadata[-1], (("token", "old"),))
        self.answer(self.voter, None)
        self.successResultOf(asked)

    def test_another_cluster(self) -> None:
        """Once one member is of a new cluster, no old token is sent to any."""
        self.time_out(self.voter)
        self.cluster_id = 2
        self.assert_logs_in(self.voter, "new")
        self.assert_logs_in(self.other, "newer")

    def test_now_a_learner(self) -> None:
        """A learner that hung on a token does not get it again."""
        self.time_out(self.voter)
        self.time_out(self.other)
        asked = self.ask(self.voter)
        self.answer(self.voter, "UNAVAILABLE", self.NOT_HERE)
        self.answer(self.other, "UNAVAILABLE", "connection refused")
        self.answer(self.learner, "UNAVAILABLE", "connection refused")
        self.assertEqual(self.voter.channel.metadata[-1], ())
        self.answer(self.voter, None)
        self.successResultOf(asked)


class LearnerTests(LoginTestCase):
    """Calls to a learner."""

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
