"""Tests of `e2d.etcd.client.session`."""

from __future__ import annotations

from attrs import define, field

from twisted.internet.defer import CancelledError, Deferred
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from e2d.etcd.client.session import (
    SHARED_TOKEN_SECONDS,
    TOKEN_REQUEST_SECONDS,
    ClusterSessions,
    Session,
)
from e2d.interfaces import EtcdDenied, EtcdRefused, EtcdUnavailable

WRONG = EtcdDenied("UNAUTHENTICATED", "etcdserver: authentication failed")
OFF = EtcdRefused("FAILED_PRECONDITION", "etcdserver: authentication is not enabled")
LEARNS = EtcdRefused("UNAVAILABLE", "etcdserver: rpc not supported for learner")
SILENT = EtcdUnavailable("127.0.0.1:2379", "no answer within 5 s")


@define(eq=False)
class FakeMember:
    """
    A fake of a member's login.

    :ivar answer: a token or an error, returned at once; None to let the login wait.

    :ivar waiting: the logins that wait.

    :ivar logins: the number of logins.
    """

    answer: str | Exception | None = None
    waiting: list[Deferred[str]] = field(factory=list)
    logins: int = 0

    async def log_in(self) -> str:
        """Answer, or wait."""
        self.logins += 1
        if isinstance(self.answer, Exception):
            raise self.answer
        if self.answer is not None:
            return self.answer
        waiting: Deferred[str] = Deferred()
        self.waiting.append(waiting)
        return await waiting


class SessionTests(SynchronousTestCase):
    """`Session`."""

    def setUp(self) -> None:
        """Given sessions with a learner and a voter."""
        self.clock = Clock()
        self.sessions = ClusterSessions()
        self.fake_voter, self.session = self.member("t1")
        self.fake_learner, self.learner = self.member(LEARNS)

    def member(self, answer: str | Exception | None) -> tuple[FakeMember, Session]:
        """Another member, and a session with it."""
        fake = FakeMember(answer)
        return fake, Session(self.clock, fake.log_in, self.sessions)

    def renewal(self, session: Session, used: str | None = None) -> Deferred[None]:
        """Start to renew a token, as after a refused call."""
        return Deferred.fromCoroutine(session.renew(used))

    def renew(self, session: Session, used: str | None = None) -> str | None:
        """Renew a token; return the new one."""
        self.successResultOf(self.renewal(session, used))
        return session.token

    # -- its own token ------------------------------------------------------------

    def test_begin(self) -> None:
        """It logs in once, and uses the token."""
        self.assertEqual(self.session.metadata, ())
        for _ in range(2):
            self.successResultOf(
                Deferred.fromCoroutine(self.session.ensure_logged_in())
            )
        self.assertEqual(self.session.metadata, (("token", "t1"),))
        self.assertEqual(self.fake_voter.logins, 1)

    def test_auth_is_off(self) -> None:
        """If etcd's auth is off, it logs in again only after a refused call."""
        self.fake_voter.answer = OFF
        for _ in range(2):
            self.successResultOf(
                Deferred.fromCoroutine(self.session.ensure_logged_in())
            )
        self.assertEqual((self.session.token, self.fake_voter.logins), (None, 1))
        self.fake_voter.answer = "t1"
        self.assertEqual(self.renew(self.session), "t1")

    def test_renewed_meanwhile(self) -> None:
        """A call that was refused with an older token uses the newer one."""
        self.renew(self.session)
        self.fake_voter.answer = "t2"
        self.assertEqual(self.renew(self.session, "t1"), "t2")
        self.assertEqual(self.renew(self.session, "t1"), "t2")
        self.assertEqual(self.fake_voter.logins, 2)

    def test_wrong_password(self) -> None:
        """
        A refused login is an error for all waiting calls; the next call logs in again.
        """
        self.fake_voter.answer = None
        calls = [self.renewal(self.session) for _ in range(4)]
        self.fake_voter.waiting[0].errback(WRONG)
        for each in calls:
            self.assertIs(self.failureResultOf(each, EtcdDenied).value, WRONG)
        self.assertEqual(self.fake_voter.logins, 1)
        self.assertEqual(self.renew_with("t2"), "t2")

    def renew_with(self, token: str) -> str | None:
        """Renew a token after the member accepts logins."""
        self.fake_voter.answer = token
        return self.renew(self.session)

    def test_one_is_cancelled(self) -> None:
        """A cancelled call does not cancel the login for the others."""
        self.fake_voter.answer = None
        first, second = self.renewal(self.session), self.renewal(self.session)
        first.cancel()
        self.failureResultOf(first, CancelledError)
        self.fake_voter.waiting[0].callback("t2")
        self.successResultOf(second)
        self.assertEqual((self.session.token, self.fake_voter.logins), ("t2", 1))

    def test_many_wait(self) -> None:
        """Thousands of calls can wait for one login."""
        self.fake_voter.answer = None
        calls = [self.renewal(self.session) for _ in range(2000)]
        self.fake_voter.waiting[0].callback("t2")
        for each in calls:
            self.successResultOf(each)

    # -- tokens of other members --------------------------------------------------

    def test_shared(self) -> None:
        """A fresh token of another session is used without another login."""
        self.renew(self.session)
        self.clock.advance(SHARED_TOKEN_SECONDS - 1.0)
        self.assertEqual(self.renew(self.learner), "t1")
        self.assertEqual(self.fake_voter.logins, 1)

    def test_all_are_old(self) -> None:
        """If all tokens are old, another session logs in again."""
        other, second = self.member("t2")
        self.renew(self.session)
        self.renew(second)
        self.clock.advance(SHARED_TOKEN_SECONDS)
        self.fake_voter.answer = other.answer = "t3"
        self.assertEqual(self.renew(self.learner), "t3")

    def test_refused(self) -> None:
        """The other tokens may be from before the learner's start too."""
        other, second = self.member("t2")
        self.renew(self.session)
        self.renew(second)
        refused = self.renew(self.learner)
        self.fake_voter.answer, other.answer = "t3", "t4"
        new = self.renew(self.learner, refused)
        self.assertEqual({new, self.renew(self.learner, new)}, {"t3", "t4"})
        self.assertEqual((self.fake_voter.logins, other.logins), (2, 2))

    def test_refused_and_the_only_one(self) -> None:
        """It is renewed at once, but a learner that refuses all causes few logins."""
        self.renew(self.session)
        self.renew(self.learner)
        self.fake_voter.answer = "t2"
        self.assertEqual(self.renew(self.learner, "t1"), "t2")
        self.fake_voter.answer = "t3"
        self.assertEqual(self.renew(self.learner, "t2"), "t2")
        self.assertEqual(self.fake_voter.logins, 2)
        self.clock.advance(SHARED_TOKEN_SECONDS)
        self.assertEqual(self.renew(self.learner, "t2"), "t3")

    def test_refused_where_it_was_given(self) -> None:
        """A token that its own member refused is not shared."""
        self.renew(self.session)
        self.fake_voter.answer = SILENT
        self.failureResultOf(self.renewal(self.session, "t1"), EtcdUnavailable)
        self.assertIsNone(self.renew(self.learner))

    def test_shared_only_once(self) -> None:
        """A shared token is not shared again: it is as old as where it came from."""
        self.renew(self.session)
        self.clock.advance(SHARED_TOKEN_SECONDS - 1.0)
        self.renew(self.learner)
        self.fake_voter.answer = "t2"
        self.clock.advance(1.0)
        _, second = self.member(LEARNS)
        self.assertEqual(self.renew(second), "t2")

    def test_after_its_promotion(self) -> None:
        """A learner that was promoted logs in itself, and shares its token."""
        self.renew(self.session)
        self.renew(self.learner)
        self.fake_voter.answer = SILENT
        self.fake_learner.answer = "t5"
        self.clock.advance(SHARED_TOKEN_SECONDS)
        _, next_one = self.member(LEARNS)
        self.assertEqual(self.renew(next_one), "t5")
        self.assertEqual(self.learner.token, "t5")

    def test_two_learners(self) -> None:
        """A learner's session keeps its token when another one finds none."""
        self.renew(self.session)
        self.renew(self.learner)
        self.clock.advance(SHARED_TOKEN_SECONDS)
        self.fake_voter.answer = SILENT
        _, second = self.member(LEARNS)
        self.assertIsNone(self.renew(second))
        self.assertEqual((self.learner.token, self.session.token), ("t1", "t1"))

    def test_only_learners(self) -> None:
        """Two learners do not wait for each other."""
        self.session.close()
        self.fake_learner.answer = None
        other, second = self.member(None)
        calls = [self.renewal(each) for each in (self.learner, second)]
        for fake in (self.fake_learner, other, self.fake_learner):
            fake.waiting[-1].errback(LEARNS)
        for each in calls:
            self.successResultOf(each)
        self.assertEqual((self.learner.token, second.token), (None, None))
        self.assertEqual(self.clock.getDelayedCalls(), [])

    def test_all_others_are_silent(self) -> None:
        """If no other member answers, all calls go on without a token, soon."""
        self.fake_voter.answer = None
        others = [self.member(None) for _ in range(15)]
        calls = [self.renewal(self.learner) for _ in range(4)]
        self.clock.advance(TOKEN_REQUEST_SECONDS)
        for each in calls:
            self.successResultOf(each)
        self.assertIsNone(self.learner.token)
        self.assertEqual([fake.logins for fake, _ in others], [1] * 15)
        self.assertEqual(self.clock.getDelayedCalls(), [])

    def test_nothing_is_shared(self) -> None:
        """If there is no new token, the old one stays, as it may still be valid."""
        self.renew(self.session)
        self.renew(self.learner)
        self.clock.advance(SHARED_TOKEN_SECONDS)
        self.fake_voter.answer = SILENT
        self.assertEqual(self.renew(self.learner, "t1"), "t1")

    def test_one_other_is_silent(self) -> None:
        """A member that does not answer does not delay the token of another."""
        others = [self.member(None) for _ in range(3)]
        self.assertEqual(self.renew(self.learner), "t1")
        self.assertEqual([len(fake.waiting) for fake, _ in others], [1] * 3)

    def test_another_is_slow(self) -> None:
        """A token that came too late is used the next time."""
        self.fake_voter.answer = None
        first = self.renewal(self.learner)
        self.clock.advance(TOKEN_REQUEST_SECONDS)
        self.successResultOf(first)
        self.fake_voter.waiting[0].callback("t2")
        self.assertEqual(self.renew(self.learner), "t2")
        self.assertEqual(self.fake_voter.logins, 1)

    def test_another_is_logging_in(self) -> None:
        """Several learners wait for a login that is under way."""
        self.fake_voter.answer = None
        _, second = self.member(LEARNS)
        calls = [self.renewal(each) for each in (self.session, self.learner, second)]
        self.fake_voter.waiting[0].callback("t2")
        for each in calls:
            self.successResultOf(each)
        self.assertEqual((self.learner.token, second.token), ("t2", "t2"))
        self.assertEqual(self.fake_voter.logins, 1)

    def test_nobody_waits(self) -> None:
        """A cancelled call does not cancel the login of the other session."""
        self.renew(self.session)
        self.clock.advance(SHARED_TOKEN_SECONDS)
        self.fake_voter.answer = None
        waiting = self.renewal(self.learner)
        waiting.cancel()
        self.failureResultOf(waiting, CancelledError)
        self.assertEqual(self.session.token, "t1")
        self.fake_voter.waiting[0].callback("t2")
        self.assertEqual((self.session.token, self.learner.token), ("t2", "t2"))
        self.assertEqual(self.clock.getDelayedCalls(), [])

    def test_auth_is_switched_on(self) -> None:
        """
        If auth was off at another member, that member is asked again, but not at once.
        """
        self.fake_voter.answer = OFF
        self.assertIsNone(self.renew(self.learner))
        self.fake_voter.answer = "t1"
        self.assertIsNone(self.renew(self.learner))
        self.clock.advance(SHARED_TOKEN_SECONDS)
        self.assertEqual(self.renew(self.learner), "t1")

    def test_auth_is_off_at_some(self) -> None:
        """If auth is off only at some members, the token of another counts."""
        fakes = [self.member(OFF) for _ in range(3)]
        self.assertEqual(self.renew(self.learner), "t1")
        _, second = self.member(LEARNS)
        self.assertEqual(self.renew(second), "t1")
        self.assertEqual([fake.logins for fake, _ in fakes], [1] * 3)

    def test_no_other_sessions(self) -> None:
        """Without other sessions there is no token."""
        alone = Session(self.clock, FakeMember(LEARNS).log_in, ClusterSessions())
        self.assertIsNone(self.renew(alone))

    def test_closed(self) -> None:
        """A closed session does not share its token."""
        self.renew(self.session)
        self.session.close()
        self.assertIsNone(self.renew(self.learner))

    def test_defect(self) -> None:
        """An unexpected error is logged, and the other sessions still count."""
        broken, _session = self.member(KeyError("a defect"))
        self.fake_voter.answer = SILENT
        self.assertIsNone(self.renew(self.learner))
        self.assertEqual(len(self.flushLoggedErrors(KeyError)), 1)
        self.assertEqual(broken.logins, 1)
