"""
Finds an address at which the cluster serves, by trying all at once.

Note [Probing an address]
-------------------------
Another cluster may listen at an address that a member advertises, so the first message
must tell nothing and get the cluster's id. Since 3.5.28 and 3.6.9, etcd answers neither
``Status`` nor ``MemberList`` without a login (etcd-io/etcd#21663, #21516). But its
refusal of a watch is a message with a header, on all versions. So the probe is a watch
of an empty range, without a token.

A linearizable read follows. A member that is cut off, removed or stuck does not answer
it. Etcd asks the quorum before it checks rights, so a denial is an answer too.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Sequence

from attrs import define, field

from e2d.e2db.errors import Unavailable
from e2d.e2db.kv.members import Members, join
from e2d.e2db.kv.runtime import Blocking, Event, Runtime
from e2d.e2db.kv.settings import Endpoint
from e2d.e2db.kv.threads import late
from e2d.rpc import methods
from e2d.rpc.channel import GrpcChannel
from e2d.rpc.errors import CallError, is_denial, one_line

_NO_KEYS = {"key": b"1", "range_end": b"0"}

_PAUSE_SECONDS = 0.1
"""
Seconds between two probes of one address, in the search for a serving etcd member.
"""

_LONG_OUTAGE_SECONDS = 30.0
_LONG_PAUSE_SECONDS = 1.0
"""
Seconds between two probes of one etcd address during a long outage. Idle connections
probe too, and each probe opens a new channel.
"""

_GRACE_SECONDS = 3.0
"""
Seconds for which a reconnecting client accepts only members with the cluster ID that it
knows. After that, it also accepts another cluster at an address that the application
gave.

The other cluster may be a restore of the known one, or an unrelated one at a former
member's address. The delay allows for a leader election, which takes up to two seconds
by default.
"""


class _AnotherCluster(Unavailable):
    """A member answers at an address, but it belongs to another cluster."""


@define(eq=False)
class Search:
    """
    Probes all addresses of a connection to find a member that serves. Thread-safe.

    Each address has at most one probe at a time.

    :param seconds: the timeout of each call of a probe.
    :param closed: the event that ends all probes.
    """

    _given: Sequence[Endpoint]
    _open: Callable[[Endpoint], GrpcChannel]
    _seconds: float
    _closed: Event
    _runtime: Blocking = field(factory=Blocking, init=False)
    _members: Members = field(factory=Members, init=False)
    _began: float = field(default=0.0, init=False)
    _until: float = field(default=0.0, init=False)
    _ended: Event = field(factory=Event, init=False)
    _found: tuple[Endpoint, GrpcChannel] | None = field(default=None, init=False)
    _failures: dict[Endpoint, str] = field(factory=dict, init=False)
    _is_foreign: dict[Endpoint, bool] = field(factory=dict, init=False)
    _probes: dict[Endpoint, threading.Thread] = field(factory=dict, init=False)
    _guard: threading.RLock = field(factory=late("RLock"), init=False)

    def begin(self, members: Members, seconds: float) -> Event:
        """
        Search for a serving etcd member until one is found, giving up no sooner than
        after ``seconds``. Return the event that is set when one is found.
        """
        now = self._runtime.now()
        with self._guard:
            if self._found is not None:
                return self._ended
            if self._ended.is_set:
                self._ended = Event()
            if now >= self._until:
                self._began = now
                self._failures = {}
                self._is_foreign = {}
            self._members = members
            self._until = max(self._until, now + seconds + _GRACE_SECONDS)
            for endpoint in self._candidates():
                if endpoint not in self._probes:
                    thread = threading.Thread(
                        target=self._run,
                        args=(endpoint,),
                        name="e2db-probe",
                        daemon=True,
                    )
                    thread.start()
                    self._probes[endpoint] = thread
            return self._ended

    def take(self) -> tuple[Endpoint, GrpcChannel] | None:
        """
        Take the serving etcd member that the search has found, if any: its address, and
        a channel that the caller must close.
        """
        with self._guard:
            found = self._found
            self._found = None
        return found

    def failures(self) -> str:
        """
        Describe why no serving etcd member was found at each address that was tried.
        """
        with self._guard:
            return "; ".join(
                f"{endpoint}: {self._failures.get(endpoint, 'no answer')}"
                for endpoint in self._candidates()
            )

    def other_cluster_address(self) -> Endpoint | None:
        """
        An address at which a different cluster answers, if there is one among those
        that were learned from etcd's member list and not given by the program.
        """
        with self._guard:
            learned = (
                endpoint
                for endpoint in self._members.addresses
                if endpoint not in self._given
            )
            return next(filter(self._is_foreign.get, learned), None)

    def close(self) -> None:
        """
        End the search for a serving etcd member: wake the waiters, close the channel,
        and join the threads.

        The connection must be closed already.
        """
        with self._guard:
            found = self.take()
            probes = list(self._probes.values())
        self._ended.set()
        if found is not None:
            _, channel = found
            channel.close()
        for probe in probes:
            join(probe)

    def _candidates(self) -> list[Endpoint]:
        return list(dict.fromkeys((*self._given, *self._members.addresses)))

    def _is_on(self) -> bool:
        return self._runtime.now() < self._until and not self._closed.is_set

    def _run(self, endpoint: Endpoint) -> None:
        while True:
            with self._guard:
                if not self._is_on() or endpoint not in self._candidates():
                    del self._probes[endpoint]
                    return
            try:
                self._try(endpoint)
            except (CallError, Unavailable, ValueError) as error:
                text = error.details if isinstance(error, CallError) else str(error)
                self._failures[endpoint] = one_line(text)
                self._is_foreign[endpoint] = isinstance(error, _AnotherCluster)
                is_long = self._runtime.now() > self._began + _LONG_OUTAGE_SECONDS
                pause = _LONG_PAUSE_SECONDS if is_long else _PAUSE_SECONDS
                self._runtime.run(self._runtime.wait(self._closed, pause))

    def _try(self, endpoint: Endpoint) -> None:
        # A probe that has lost runs to its end: gRPC 1.51 can leak the socket of a
        # channel that is closed while it connects.
        channel = self._open(endpoint)
        has_won = False
        try:
            with self._closed.calling(channel.close):
                self._check_cluster(endpoint, _cluster_id(channel, self._seconds))
                self._runtime.run(check_quorum(self._runtime, channel, self._seconds))
            with self._guard:
                if has_won := self._is_on():
                    self._found = (endpoint, channel)
                    self._until = 0.0
                    self._ended.set()
        finally:
            if not has_won:
                channel.close()

    def _check_cluster(self, endpoint: Endpoint, cluster_id: int) -> None:
        if cluster_id != self._members.cluster_id and not (
            endpoint in self._given
            and self._runtime.now() >= self._began + _GRACE_SECONDS
        ):
            raise _AnotherCluster("another cluster, or a restored one")


def _cluster_id(channel: GrpcChannel, seconds: float) -> int:
    """Get the cluster's ID without logging in; see Note [Probing an address]."""
    stream = channel.stream(methods.WATCH, {"create_request": _NO_KEYS}, (), seconds)
    try:
        message = stream.next_message()
    finally:
        stream.cancel()
    return 0 if message is None else int(message.header.cluster_id)


async def check_quorum(runtime: Runtime, channel: GrpcChannel, seconds: float) -> None:
    """Raise `CallError` unless a member serves; see Note [Probing an address]."""
    try:
        await runtime.call(channel, methods.RANGE, _NO_KEYS, seconds, ())
    except CallError as error:
        if not is_denial(error.details):
            raise
