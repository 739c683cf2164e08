"""
Finds clients in etcd's log that are refused again and again because of a certificate.

Note [Anybody can be refused]
    A stranger can cause these lines. So only the address is taken from them, and the
    warning has no part in the verdict, and is not gossiped.
"""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Iterator
from datetime import datetime
from enum import StrEnum

from attrs import define, field

from twisted.internet.interfaces import IReactorTime
from twisted.logger import Logger

from e2d.advice import Advice
from e2d.advice.certificates import issue_for_client
from e2d.etcd.process.log_lines import LogLine
from e2d.model.codes import Code
from e2d.status.text import format_time
from e2d.status.warnings import StatusWarning

LASTING_SECONDS = 30.0
_LASTING_COUNT = 3
"""Fewer or briefer refusals are a scan, or a mistake in a command that was typed."""

QUIET_SECONDS = 300.0
"""
Seconds without a refusal after which a client is forgotten.

gRPC clients wait up to 144 seconds between attempts:
https://github.com/grpc/grpc/blob/master/doc/connection-backoff.md
"""

MAX_CLIENTS = 1000
"""Further clients only cause a warning. If they displaced others, none would last."""

_NAMED_PER_END = 3
"""A warning names this many of the oldest clients, and as many of the newest."""

_LOG = "<dataDir>/e2d/etcd.log"
_OVERFLOW = StatusWarning(
    Code.REFUSED_CLIENTS,
    "connections to etcd fail from too many addresses to track, so a refused client of"
    " yours may not be named",
    remedy=f'look for "rejected connection" in {_LOG}, and block strangers in your'
    " firewall",
)

_MESSAGES = ("rejected connection on client endpoint", "rejected connection")
"""
Etcd's warnings of a failed handshake. That of 3.4 does not say on which port.

https://github.com/etcd-io/etcd/blob/v3.7.4/server/embed/config_logging.go
"""


class _Reason(StrEnum):
    """Why etcd refuses a client."""

    OTHER_CA = "the certificate is from another CA"
    TOO_EARLY = "the certificate is not valid yet"
    EXPIRED = "the certificate has expired"
    UNFIT = "the certificate is not valid for a client"
    DISTRUST = "the client does not trust etcd's certificate"


_REASONS = {
    r"x509: certificate signed by unknown": _Reason.OTHER_CA,
    r"x509: certificate has expired.* is before ": _Reason.TOO_EARLY,
    r"x509: certificate has expired": _Reason.EXPIRED,
    r"x509: ": _Reason.UNFIT,
    r"^remote error: tls: (bad|unknown) certificate": _Reason.DISTRUST,
    # Seen with OpenSSL 3.0 and TLS 1.3, where Go cannot decrypt the client's alert.
    r"^local error: tls: bad record MAC": _Reason.DISTRUST,
}
"""
The reason for each error of Go's ``crypto/x509`` and ``crypto/tls``; the first counts.

Probes and port scans cause other errors, since they neither send nor check
certificates.
"""


@define(kw_only=True)
class _Client:
    """The refusals of one address for one reason. Seconds are the reactor's."""

    first_at: datetime
    last_at: datetime
    first: float
    last: float
    count: int = 0

    @property
    def is_lasting(self) -> bool:
        is_long = self.last - self.first >= LASTING_SECONDS
        return is_long and self.count >= _LASTING_COUNT


@define(eq=False)
class Refusals:
    """
    The clients that this node's etcd has refused lately.

    :param ca_key: the path of the CA's key, if this node has it.
    """

    _clock: IReactorTime
    _utc_now: Callable[[], datetime]
    _ca_key: str | None = None
    _log: Logger = field(factory=lambda: Logger(namespace=__name__))
    _clients: dict[tuple[_Reason, str], _Client] = field(factory=dict, init=False)
    _lasted_until: dict[_Reason, float] = field(factory=dict, init=False)
    _overflows_until: float = field(default=float("-inf"), init=False)

    def observe(self, line: LogLine) -> None:
        """Count a line of etcd's log if it is a refusal; log when refusals begin."""
        reason = _reason_in(line)
        host = (line.field("remote-addr") or "").rpartition(":")[0].strip("[]")
        if reason is None or not host:
            return
        self._forget_quiet()
        now, at = self._clock.seconds(), self._utc_now()
        # Each is added again, so that the one that has been quiet longest comes first.
        client = self._clients.pop((reason, host), None)
        if len(self._clients) == MAX_CLIENTS:
            if now >= self._overflows_until:
                self._log.warn("{reason}", reason=str(_OVERFLOW))
            self._overflows_until = now + QUIET_SECONDS
            return
        client = client or _Client(first_at=at, last_at=at, first=now, last=now)
        client.last, client.last_at = now, at
        client.count += 1
        self._clients[reason, host] = client
        if client.is_lasting:
            before = self._lasted_until.get(reason)
            self._lasted_until[reason] = now
            if before is None or now - before >= QUIET_SECONDS:
                self._log.warn("{reason}", reason=str(self._warning(reason)))

    def warnings(self) -> Iterator[StatusWarning]:
        """One warning for each reason of lasting refusals, and one for an overflow."""
        self._forget_quiet()
        yield from filter(None, map(self._warning, self._lasted_until))
        if self._clock.seconds() < self._overflows_until:
            yield _OVERFLOW

    def _forget_quiet(self) -> None:
        while self._clients:
            key, client = next(iter(self._clients.items()))
            if self._clock.seconds() - client.last < QUIET_SECONDS:
                return
            del self._clients[key]

    def _warning(self, reason: _Reason) -> StatusWarning | None:
        lasting = sorted(
            (client.first_at, host, client.last_at)
            for (why, host), client in self._clients.items()
            if why == reason and client.is_lasting
        )
        if not lasting:
            return None
        firsts, hosts, lasts = zip(*lasting, strict=True)
        named = ", ".join(hosts)
        if rest := hosts[_NAMED_PER_END:-_NAMED_PER_END]:
            named = ", ".join(hosts[:_NAMED_PER_END] + hosts[-_NAMED_PER_END:])
            named += f" and {len(rest)} more (see {_LOG})"
        return StatusWarning(
            Code.REFUSED_CLIENTS,
            f"connections to etcd from {named} have failed since"
            f" {format_time(firsts[0])}, most recently at {format_time(max(lasts))}:"
            f" {reason}",
            remedy=self._remedy(reason),
        )

    def _remedy(self, reason: _Reason) -> str:
        if reason is _Reason.DISTRUST:
            return (
                "give it this cluster's ca.crt and restart it, and check that"
                " server.crt has the name that it connects to"
            )
        if reason is _Reason.TOO_EARLY:
            return "check the clocks of this node and of the machine that issued it"
        directory, name = os.path.split(os.path.abspath(self._ca_key or ""))
        return Advice(
            "if that is a client of yours, give it a new certificate and restart it,"
            " because it may not read new files while it runs. Issue one with ",
            issue_for_client(directory if name == "ca.key" else None),
        )


def _reason_in(line: LogLine) -> _Reason | None:
    if line.message not in _MESSAGES:
        return None
    error = line.field("error") or ""
    return next((why for text, why in _REASONS.items() if re.search(text, error)), None)
