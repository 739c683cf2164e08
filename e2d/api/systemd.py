"""Notifies systemd of readiness and status, and feeds its watchdog."""

from __future__ import annotations

import re
import socket
from collections.abc import Callable, Sequence

from attrs import define, field

from twisted.internet.defer import Deferred
from twisted.logger import Logger

from e2d.advice import converted, cut
from e2d.interfaces import IDaemonView
from e2d.status.document import status_of, target_of
from e2d.status.headline import headline
from e2d.status.report import Decision, Report
from e2d.support.services import InterruptibleService

NOTIFY_SECONDS = 1.0
"""Seconds between notifications to systemd, unless half the watchdog time is less."""

STEADY_SECONDS = 5.0
"""Seconds between two reports while the node is ready and decides nothing new."""

MAX_STATUS_LENGTH = 500
"""
The maximum characters in the status line that is sent to systemd.

systemd drops notifications of more than 4096 bytes.
"""


def status_line(report: Report) -> str:
    """The status in one line, for ``systemctl status``."""
    line = target_of(report).complete(headline(status_of(report)))
    line = converted(line, lambda text: re.sub(r"\s", " ", text))
    return (
        line if len(line) <= MAX_STATUS_LENGTH else cut(line, MAX_STATUS_LENGTH) + "…"
    )


@define(eq=False, repr=False)
class NotifySocket:
    """
    Sends notifications to systemd without blocking.

    The socket stays open, so the watchdog is fed even if descriptors run out.

    :param address: ``NOTIFY_SOCKET``: a path, or ``@`` and an abstract name.
    """

    _address: str
    _socket: socket.socket = field(
        factory=lambda: socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM), init=False
    )

    def __call__(self, lines: str) -> None:
        """
        Send lines to systemd as one notification.

        :raises OSError: it was not sent. If systemd hangs, the kernel only keeps a few
            notifications for it.
        """
        address = re.sub("^@", "\0", self._address)
        self._socket.sendto(
            lines.encode(errors="replace"), socket.MSG_DONTWAIT, address
        )


@define(eq=False, repr=False, kw_only=True)
class SystemdNotifier(InterruptibleService):
    """
    Notifies systemd as sd_notify(3) describes, if ``NOTIFY_SOCKET`` is set.

    READY is sent once, when etcd first serves with quorum. Until then the unit stays
    "activating", without a time limit, and STATUS says what the node waits for. An
    agent sends it at once: nothing should wait for its etcd or its store.

    systemd merges a reload into the job that starts the unit, and sends no signal
    (``job_install`` in its src/core/job.c). So until READY, a changed configuration is
    read unasked: it may be what the node is waiting for.

    The watchdog is fed while the reactor runs and the loop's turns stay within their
    own time limits. So no remote failure makes systemd kill the daemon.

    A notification that could not be sent is repeated.

    :param notify: sends one notification, like `NotifySocket`; raises ``OSError``.
    :param watchdog: ``WATCHDOG_USEC`` in seconds; None if there is no watchdog.
    :param reload_if_changed: reloads the configuration if its file has changed.
    :param is_replaced: whether the daemon goes on after this service has stopped.
    """

    _view: IDaemonView
    _notify: Callable[[str], object]
    _watchdog: float | None
    _reload_if_changed: Callable[[], None]
    _is_replaced: Callable[[], bool] = lambda: False
    _ready: bool = field(default=False, init=False)
    _sent_status: str = field(default="", init=False)
    _steady_until: float = field(default=0.0, init=False)
    _decisions: Sequence[Decision] = field(default=(), init=False)
    _last_accepted: bool = field(default=True, init=False)
    _log: Logger = field(factory=Logger, init=False)

    def stopService(self) -> Deferred[None]:
        """Tell systemd that the daemon stops on purpose."""
        if not self._is_replaced():
            self._send("STOPPING=1")
        return super().stopService()

    async def _turn(self) -> float:
        """Notify systemd, and return the seconds until the next notification."""
        if not self._ready:
            self._reload_if_changed()
        ready, status = self._state()
        lines = []
        if ready and not self._ready:
            lines.append("READY=1")
        if status != self._sent_status:
            lines.append(f"STATUS={status}")
        if self._watchdog is not None and self._view.alive():
            lines.append("WATCHDOG=1")
        if lines and self._send("\n".join(lines)):
            self._ready = self._ready or ready
            self._sent_status = status
        return (
            NOTIFY_SECONDS
            if self._watchdog is None
            else min(NOTIFY_SECONDS, self._watchdog / 2)
        )

    def _state(self) -> tuple[bool, str]:
        """Whether the unit is ready, and its status line."""
        now = self._clock.seconds()
        decisions = self._view.decisions()
        is_steady = now < self._steady_until and decisions == self._decisions
        if is_steady and self._last_accepted:
            return True, self._sent_status
        report = self._view.report()
        self._decisions = decisions
        self._steady_until = now + STEADY_SECONDS if report.ready else now
        return report.ready or report.agent is not None, status_line(report)

    def _send(self, lines: str) -> bool:
        """
        Send a notification to systemd.

        :return: whether it was sent.
        """
        try:
            self._notify(lines)
        except OSError as error:
            if self._last_accepted:
                self._log.warn(
                    "Cannot send a notification to systemd, so `systemctl status` may"
                    " be out of date; e2d retries: {error}",
                    error=str(error),
                )
            self._last_accepted = False
            return False
        self._last_accepted = True
        return True
