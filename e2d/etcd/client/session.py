"""
Logs in to members of an etcd cluster that has users, and keeps their tokens.

Note [Login to a learner]
-------------------------
A learner refuses logins, but from 3.5.28 on it also refuses its status to clients
without a token. It accepts a token that another member issued, because tokens are
replicated like writes. So a session whose login is refused takes a token from the
session with another member. If there is none, it makes its calls without a token.

Members keep tokens only in memory. A member that was started after a token was issued
does not know it, which is usual for a learner. So a shared token must be at most
`SHARED_TOKEN_SECONDS` old, and a session whose token is older logs in again first.
After a refused token all sessions log in again, but only once in that time.

The sessions log in all at once, and the wait for them is short, so that a member that
does not answer delays nobody. A login that takes longer goes on, and its token can be
shared the next time.

Note [Tokens of another cluster]
--------------------------------
A token ends with the Raft index of its login, and etcd waits until it has applied that
index before it checks the token (``isValidSimpleToken`` in its ``simple_token.go``). A
cluster that etcdutl or e2d 1.2 has restored counts from the start again, so it does not
refuse an old token: the call hangs (etcd#11377). A token is therefore forgotten with
its connection, and all tokens are forgotten when a member answers a login with another
cluster id than before.

gRPC may also connect again unnoticed. So a call without an answer puts its token in
doubt, and the next call tries to log in first. If that takes long, the old token is
used: without quorum nobody can log in, and the member must still tell its status.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Coroutine, Sequence
from contextlib import suppress
from json import detect_encoding
from typing import Any
from weakref import WeakSet

from attrs import define, field, frozen

from twisted.internet.defer import CancelledError, Deferred, FailureGroup, race
from twisted.internet.interfaces import IReactorTime
from twisted.logger import Logger
from twisted.python.failure import Failure

from e2d.config.secret import Secret
from e2d.formats.text_files import first_line
from e2d.interfaces import EtcdError, EtcdRefused
from e2d.rpc.errors import is_auth_disabled, is_learner_refusal
from e2d.rpc.methods import Metadata
from e2d.support.deadlines import TimedOut, within
from e2d.support.files import open_regular

SHARED_TOKEN_SECONDS = 10.0
"""The greatest age, in seconds, at which a login token is reused for another member."""

TOKEN_REQUEST_SECONDS = 0.9
"""
Seconds to wait for a login token from another etcd member, or for the renewal of a
token that may be invalid.

A call may wait this long twice. Both waits must fit into the 2 s that
`e2d.loop.etcd_queries` allows for reading another member's status.
"""

_MAX_PASSWORD = 4096


@frozen
class Login:
    """
    A user of etcd and its password.

    :param password_file: its first line is read at each login.
    :param password: used instead of the file.
    """

    user: str
    password_file: str | None = None
    password: Secret | None = None

    @property
    def source(self) -> str:
        """The file or the key that has the password, for messages."""
        return self.password_file or "etcd.auth.password"

    def read_password(self) -> str:
        """Read the password of the etcd user. Blocks."""
        return self.read_passwords()[0]

    def read_passwords(self) -> list[str]:
        """
        The passwords to try for the etcd user, in order. Blocks.

        The first line of the file comes first. A longer file is then tried as a whole,
        as e2d 1.1 sent it.

        :raises ValueError: the password is not text, which etcd's API needs.
        """
        if self.password is not None:
            return [self.password.reveal()]
        assert self.password_file is not None
        with open(self.password_file, "rb", opener=open_regular) as file:
            content = file.read(_MAX_PASSWORD)
        line = first_line(content)
        text = content.decode(detect_encoding(content), "replace")
        if not text.startswith(line):
            raise ValueError(
                f"{self.password_file} is not valid text: save it as UTF-8"
            )
        whole = text.removesuffix("\n").removesuffix("\r")
        return [line] if whole == line else [line, whole]

    def explain(self, error: BaseException) -> str:
        """Describe an error of `read_passwords`, with the name of the file."""
        if isinstance(error, OSError):
            return f"cannot read {self.password_file}: {error.strerror}"
        return str(error)


async def first_accepted[T](
    passwords: Sequence[str], authenticate: Callable[[str], Awaitable[T]]
) -> T:
    """Try passwords in turn, and return the first answer that is no refusal."""
    for password in passwords[:-1]:
        with suppress(EtcdRefused):
            return await authenticate(password)
    return await authenticate(passwords[-1])


class ClusterSessions(WeakSet["Session"]):
    """The sessions of one user with the members of one cluster."""

    def forget_tokens(self) -> None:
        """
        Discard the login tokens for all etcd members, so that each session logs in
        again.
        """
        for session in self:
            session.forget()


@define(eq=False, repr=False)
class Session:
    """
    The login to one etcd member: gets, keeps and renews its token.

    :param log_in: asks the member for a token, within a time limit; raises `EtcdError`.
    :param sessions: the sessions with the other members; this one adds itself.
    :ivar token: the token for calls to this member, None for none.
    """

    _clock: IReactorTime
    _log_in: Callable[[], Awaitable[str]]
    _sessions: ClusterSessions
    _log: Logger = field(factory=Logger)
    token: str | None = field(default=None, init=False)
    _auth_disabled: bool = field(default=False, init=False)
    _token_time: float | None = field(default=None, init=False)
    _next_logins: float = field(default=float("-inf"), init=False)
    _in_doubt: bool = field(default=False, init=False)
    _authentication: SingleFlight = field(init=False)
    _renewal: SingleFlight = field(init=False)

    def __attrs_post_init__(self) -> None:
        # Other sessions wait only for the first, so two sessions can't wait for each
        # other.
        self._authentication = SingleFlight(self._authenticate)
        self._renewal = SingleFlight(self._get_token)
        self._sessions.add(self)

    @property
    def metadata(self) -> Metadata:
        """The gRPC metadata for a call to etcd, with the login token."""
        return () if self.token is None else (("token", self.token),)

    async def ensure_logged_in(self) -> None:
        """
        Log in to etcd, unless the token is believed valid or authentication is off.

        :raises EtcdError: as for `renew`.
        """
        if self.token is None and not self._auth_disabled:
            await self.renew(None)
        elif self._in_doubt:
            renewal = self._renewal.join()
            with suppress(EtcdError, TimedOut):
                await within(self._clock, TOKEN_REQUEST_SECONDS, renewal)

    def forget(self) -> None:
        """
        Discard the login token, with which a call can hang on a restored cluster; see
        Note [Tokens of another cluster].
        """
        self.token = None
        self._token_time = None
        self._auth_disabled = self._in_doubt = False

    def doubt(self, used_token: str | None) -> None:
        """
        Mark a login token as possibly invalid, since a call with it got no answer.
        """
        if used_token is not None and used_token == self.token:
            self._in_doubt = True
            self._token_time = None

    async def renew(self, used_token: str | None) -> None:
        """
        Get a new login token, unless ``used_token`` has been replaced already.

        :raises EtcdError: etcd refused the login, or did not answer.
        """
        if self.token == used_token:
            self._token_time = None  # other sessions must not use a refused token
            await self._renewal.join()

    def close(self) -> None:
        """
        Stop sharing this session's etcd login token with the sessions of other members.
        Idempotent.
        """
        self._sessions.discard(self)

    async def _get_token(self) -> None:
        try:
            await self._authentication.join()
        except EtcdRefused as refusal:
            if not is_learner_refusal(refusal.message):
                raise
            shared = await self._get_shared_token()
            self.token = shared or (None if self._in_doubt else self.token)
            self._in_doubt = False

    async def _authenticate(self) -> None:
        try:
            token = await self._log_in()
        except EtcdRefused as refusal:
            if not is_auth_disabled(refusal.message):
                raise
            token = None
        self.token = token
        self._auth_disabled = token is None
        self._token_time = self._clock.seconds()
        self._in_doubt = False

    # -- tokens of other members ------------------------------------------------

    async def _get_shared_token(self) -> str | None:
        """
        A login token issued by another etcd member, since a learner refuses logins; see
        Note [Login to a learner].
        """
        others = [session for session in self._sessions if session is not self]
        if self.token is not None and self._clock.seconds() >= self._next_logins:
            self._next_logins = self._clock.seconds() + SHARED_TOKEN_SECONDS
            for session in others:
                session._token_time = None  # noqa: SLF001 - of the same class
        useless = {None, self.token}
        fresh = [
            session
            for session in others
            if session._has_fresh_token  # noqa: SLF001 - of the same class
            and session.token not in useless
        ]
        if fresh:
            return max(fresh, key=lambda session: session._token_time or 0.0).token  # noqa: SLF001 - likewise
        old = [session for session in others if not session._has_fresh_token]  # noqa: SLF001 - likewise
        requests = [Deferred.fromCoroutine(session._share_token()) for session in old]  # noqa: SLF001 - likewise
        for request in requests:
            request.addTimeout(TOKEN_REQUEST_SECONDS, self._clock)  # type: ignore[unused-awaitable]
        return await self._first_token(requests) if requests else None

    @property
    def _has_fresh_token(self) -> bool:
        issued = self._token_time
        return (
            issued is not None and self._clock.seconds() - issued < SHARED_TOKEN_SECONDS
        )

    async def _share_token(self) -> str:
        await self._authentication.join()
        if self.token is None:
            raise _NoToken
        return self.token

    async def _first_token(self, requests: list[Deferred[str]]) -> str | None:
        """The token from the first login request that succeeds; None if all fail."""
        try:
            _, token = await race(requests)
        except FailureGroup as group:
            for failure in group.failures:
                if not failure.check(*_TOKEN_REQUEST_ERRORS):
                    self._log.failure(
                        "Could not get an authentication token from etcd",
                        failure=failure,
                    )
            return None
        return token


class _NoToken(Exception):
    """
    Another member's session has no login token to share, because etcd's authentication
    is off there.
    """


_TOKEN_REQUEST_ERRORS = (EtcdError, _NoToken, TimedOut, CancelledError)


@define(eq=False, repr=False)
class SingleFlight:
    """
    Runs one attempt at a time, and gives its outcome to all callers.

    The attempt goes on when they cancel: the next caller may need its result.

    :param attempt: must end by itself, within a time limit.
    """

    _attempt: Callable[[], Coroutine[Any, Any, None]]
    _waiting: list[Deferred[None]] | None = field(default=None, init=False)

    def join(self) -> Deferred[None]:
        """
        Wait for the shared operation, such as a login, and start it unless it is
        already running.

        :return: its outcome; to cancel this does not affect the other callers.
        """
        outcome: Deferred[None] = Deferred()
        if self._waiting is not None:
            self._waiting.append(outcome)
            return outcome
        self._waiting = [outcome]
        attempt = Deferred.fromCoroutine(self._attempt())
        attempt.addBoth(self._finish)  # type: ignore[unused-awaitable]
        return outcome

    def _finish(self, outcome: Failure | None) -> None:
        waiting = self._waiting
        self._waiting = None
        for waiter in waiting or ():
            if not waiter.called:  # else it was cancelled
                waiter.callback(outcome)  # a failure takes the path of errors
