"""
Sends this node's newest report to each node of its cluster, over TCP.

Note [Lost reports]
    A report that was sent need not be stored. A receiver that does not know the sender
    yet drops it, and one that learns of the sender later may forget what it had. So
    each message also says which report of the receiver its sender has. A receiver that
    has a newer one sends it again, at growing intervals as long as it is missing. The
    node that learns of the other last also sends last, so after a join both have each
    other's report.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from attrs import define, field, frozen

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IDelayedCall, IReactorTime
from twisted.logger import Logger
from twisted.python.failure import Failure

from e2d.gossip.codec.direct_messages import ReportMessage, pack_report_message
from e2d.gossip.codec.reports import ReportVersion, version_of
from e2d.gossip.streams import StreamFailed
from e2d.model import NodeID, PeerReport
from e2d.support.deadlines import cancel_timer
from e2d.swim.messages import PeerAddress, UserMessage

MAX_TARGETS = 32
"""
The maximum number of nodes to which this node sends its report directly.

This is far more than a cluster has. Other nodes get the report by push/pull.
"""

RETRY_SECONDS = 1.0
LONGEST_RETRY_SECONDS = 8.0
"""
The maximum delay between attempts to send this node's report to a peer.

A node that was unreachable gets the newest report soon after it is back.
"""

RESEND_SECONDS = 0.5
"""
The initial delay before a report is sent again to a peer that lacks it.

Two nodes that join send at the same time: a missing report may be on its way already.
"""


@frozen
class ReportTarget:
    """
    A gossip peer to which this node sends its reports.

    :param name: its name in the ring.
    :param address: the address of its gossip port.
    """

    name: bytes
    address: PeerAddress
    node_id: NodeID


@define(eq=False, repr=False, kw_only=True)
class ReportSync:
    """
    Sends this node's newest report to its peers, one message at a time to each.

    :param send: sends a message by stream; raises `StreamFailed`.
    :param find_report: returns the newest report of a node that this one has.
    :param track_task: gets each message in progress, so that a stop can wait for it.
    """

    clock: IReactorTime
    send: Callable[[PeerAddress, UserMessage], Awaitable[None]]
    find_report: Callable[[NodeID], PeerReport | None]
    track_task: Callable[[Deferred[None]], None]
    log: Logger
    newest: PeerReport | None = field(default=None, init=False)
    _targets: dict[bytes, ReportTarget] = field(factory=dict, init=False)
    _senders: dict[bytes, _ReportSender] = field(factory=dict, init=False)
    _closed: bool = field(default=False, init=False)

    def publish(self, report: PeerReport) -> None:
        """
        Set this node's newest report, and send it to all peers that receive reports.
        """
        self.newest = report
        for sender in tuple(self._senders.values()):
            sender.report_changed()

    def set_target(self, name: bytes, target: ReportTarget | None) -> None:
        """
        Add, change or remove a peer to which this node's reports are sent.

        This call takes no longer with many peers, since an attacker may invent
        thousands.

        :param target: None removes the peer, because no such node is alive.
        """
        if target is None:
            self._targets.pop(name, None)
        else:
            self._targets[name] = target
        sender = self._senders.get(name)
        if sender is not None and sender.target != target:
            self.stop_sender(name)
        self._start_senders()

    def _start_senders(self) -> None:
        """
        Start sending reports to the peers that do not get them yet, up to a limit.
        """
        while not self._closed and len(self._senders) < MAX_TARGETS:
            # Only targets with a sender are skipped, so the search is short.
            active = self._senders
            waiting = (
                candidate
                for name, candidate in self._targets.items()
                if name not in active
            )
            target = next(waiting, None)
            if target is None:
                return
            sender = self._senders[target.name] = _ReportSender(self, target)
            sender.report_changed()

    def stop_sender(self, name: bytes) -> None:
        """
        Stop sending reports to a node that is gone, or has restarted and lost them.
        """
        sender = self._senders.pop(name, None)
        if sender is not None:
            sender.close()

    def handle_acknowledgement(
        self, name: bytes, version: ReportVersion | None
    ) -> None:
        """
        Handle a peer's notice of which version of this node's report it has; None means
        that it has none.
        """
        sender = self._senders.get(name)
        if sender is not None:
            sender.handle_acknowledgement(version)

    def is_outdated(self, version: ReportVersion | None) -> bool:
        """
        Whether a peer that has ``version`` of this node's report (None: no report)
        lacks the newest one.
        """
        newest = self.newest
        return newest is not None and (version is None or version < version_of(newest))

    def close(self) -> None:
        """Stop sending reports. Messages in progress are not aborted."""
        self._closed = True
        for name in tuple(self._senders):
            self.stop_sender(name)


@define(eq=False, repr=False)
class _ReportSender:
    """
    Sends this node's reports to one peer, and resends them if necessary.

    :ivar _resend_requested: the target lacks the newest report, which was not sent
        since.
    :ivar _resends: how often the same report was sent again.
    :ivar _failures: how many attempts in a row have failed.
    """

    _sync: ReportSync
    target: ReportTarget
    _sent_version: ReportVersion | None = field(default=None, init=False)
    _sent_at: float = field(default=0.0, init=False)
    _resend_requested: bool = field(default=False, init=False)
    _resends: int = field(default=0, init=False)
    _failures: int = field(default=0, init=False)
    _sending: bool = field(default=False, init=False)
    _timer: IDelayedCall | None = field(default=None, init=False)
    _closed: bool = field(default=False, init=False)

    def report_changed(self) -> None:
        """
        Send this node's newest report to the peer, unless it was sent already or a
        retry is scheduled.
        """
        newest = self._sync.newest
        if newest is None or version_of(newest) == self._sent_version:
            return
        self._resend_requested = False
        self._resends = 0
        if self._failures == 0:
            self._start_sending()

    def handle_acknowledgement(self, version: ReportVersion | None) -> None:
        """
        Resend this node's report if the peer acknowledges an older version, or none.

        See Note [Lost reports].
        """
        newest = self._sync.newest
        if newest is None:
            return
        if version == version_of(newest):
            self._sent_version = version
            self._resend_requested = False
            self._resends = self._failures = 0
            self._cancel_timer()
        elif self._sync.is_outdated(version):
            self._resend_requested = True
            self._resend()

    def close(self) -> None:
        """Stop sending reports to this peer, and cancel any retry."""
        self._closed = True
        self._cancel_timer()

    def _resend(self) -> None:
        """Send this node's report to the peer again, with exponential backoff."""
        if self._sending or self._timer is not None:
            return
        seconds = min(RESEND_SECONDS * 2.0**self._resends, LONGEST_RETRY_SECONDS)
        self._resends = min(self._resends + 1, 16)
        delay = self._sent_at + seconds - self._sync.clock.seconds()
        if delay > 0.0:
            self._schedule(delay)
        else:
            self._start_sending()

    def _schedule(self, seconds: float) -> None:
        self._timer = self._sync.clock.callLater(seconds, self._start_sending)

    def _cancel_timer(self) -> None:
        cancel_timer(self._timer)
        self._timer = None

    def _start_sending(self) -> None:
        self._cancel_timer()
        newest = self._sync.newest
        if self._closed or self._sending or newest is None:
            return
        self._sending = True
        self._resend_requested = False
        sending = Deferred.fromCoroutine(self._send(newest))
        done = sending.addErrback(self._sending_failed).addCallback(self._sending_done)
        self._sync.track_task(done)

    async def _send(self, report: PeerReport) -> bool:
        """
        Send this node's report to the peer.

        :return: whether that succeeded.
        """
        sync = self._sync
        target = self.target
        acknowledged = sync.find_report(target.node_id)
        message = ReportMessage(
            report=report,
            acknowledged=None if acknowledged is None else version_of(acknowledged),
        )
        try:
            await sync.send(
                target.address, UserMessage(payload=pack_report_message(message))
            )
        except StreamFailed:
            return False
        self._sent_version = version_of(report)
        self._sent_at = sync.clock.seconds()
        return True

    def _sending_failed(self, failure: Failure) -> bool:
        self._sync.log.failure(
            "This node's state could not be sent to a gossip peer", failure=failure
        )
        return False

    def _sending_done(self, succeeded: bool) -> None:
        self._sending = False
        if self._closed:
            return
        if not succeeded:
            seconds = min(RETRY_SECONDS * 2.0**self._failures, LONGEST_RETRY_SECONDS)
            self._failures = min(self._failures + 1, 16)
            self._schedule(seconds)
            return
        self._failures = 0
        self.report_changed()
        if self._resend_requested:
            self._resend()
