"""Logs changes in the gossip ring, and warnings about invalid input."""

from __future__ import annotations

from attrs import define, field

from twisted.internet.interfaces import IReactorTime
from twisted.logger import Logger

from e2d.gossip.addresses import address_of
from e2d.gossip.member_table import name_of
from e2d.model import Address
from e2d.swim.effects import (
    Event,
    PauseDetected,
    Peer,
    PeerCleared,
    PeerForgotten,
    PeerJoined,
    PeerLeft,
    PeerSuspected,
    ReachedByStream,
    Refuted,
)
from e2d.swim.errors import Fault
from e2d.swim.messages import MemberState

REPEAT_SECONDS = 600.0
"""
Seconds after which a gossip warning is logged again, for later readers of the log.
"""

MAX_REMEMBERED = 256
"""
The maximum number of distinct gossip warnings that are logged in `REPEAT_SECONDS`.

The limit keeps forged source addresses from flooding the log.
"""

_REMEDIES: dict[str, str] = {
    **dict.fromkeys(Fault, "; this is harmless unless that is a node of this cluster"),
    Fault.SEALED: "; all nodes need the same key: if it was changed while this node was"
    " down, put the new one in gossip.keys and restart e2d",
    Fault.LABEL: "; all nodes of a cluster need the same cluster.name and gossip.label",
}


@define(eq=False, repr=False)
class RateLimitedWarnings:
    """
    Warns about addresses with which gossip fails, without flooding the log.

    Each pair of address and kind of warning is logged once in a while. Beyond
    `MAX_REMEMBERED` pairs, new ones are not logged.
    """

    _clock: IReactorTime
    _log: Logger
    _last_logged: dict[tuple[str, str], float] = field(factory=dict, init=False)

    def warn(self, source: Address, kind: str, reason: str) -> None:
        """
        Log a warning about gossip with ``source``, unless it was logged recently.

        :param source: its port changes with each connection and does not count.
        :param kind: a word that distinguishes warnings of one host.
        :param reason: one line, without any received bytes.
        """
        now = self._clock.seconds()
        key = (source.host, kind)
        last_logged = self._last_logged.get(key)
        if last_logged is not None and now - last_logged < REPEAT_SECONDS:
            return
        if last_logged is None and not self._has_room(now):
            return
        self._last_logged[key] = now
        self._log.warn(
            "Gossip with {host} port {port}: {reason}",
            host=source.host,
            port=source.port,
            reason=reason + _REMEDIES.get(kind, ""),
        )

    def _has_room(self, now: float) -> bool:
        if len(self._last_logged) >= MAX_REMEMBERED:
            self._last_logged = {
                key: at
                for key, at in self._last_logged.items()
                if now - at < REPEAT_SECONDS
            }
        return len(self._last_logged) < MAX_REMEMBERED


def log_event(event: Event, own_name: bytes, log: Logger) -> None:
    """
    Log a gossip event if it is a change of state.

    Events that come with each packet are not logged. Invalid input causes a warning
    elsewhere.

    :param own_name: the name of this node, whose own joining and leaving is not logged.
    """
    match event:
        case PeerJoined(peer) | PeerLeft(peer) if peer.name == own_name:
            pass
        case PeerJoined() | PeerCleared() | PeerForgotten() | PeerLeft():
            _log_peer(event.peer, _describe(event), log)
        case PeerSuspected(peer=peer, by=by):
            _log_peer(
                peer, f"does not answer gossip, as reported by {name_of(by)}", log
            )
        case ReachedByStream(peer=peer) if peer.stream_only_probes > 1:
            pass  # if it lasts, the status warns
        case ReachedByStream():
            _log_peer(
                event.peer,
                "answers gossip over TCP but not over UDP, because of a firewall or"
                " packet loss; open the gossip port for UDP in both directions",
                log,
            )
        case Refuted():
            log.info(
                "The gossip ring had wrong information about this node, and this node"
                " has corrected it (incarnation {incarnation})",
                incarnation=event.incarnation,
            )
        case PauseDetected():
            log.info(
                "Gossip on this node was suspended for {seconds} s; other nodes are"
                " not suspected for their silence during that time",
                seconds=round(event.seconds, 1),
            )
        case _:
            pass


def _describe(event: PeerJoined | PeerCleared | PeerForgotten | PeerLeft) -> str:
    match event:
        case PeerJoined():
            return "is in the gossip ring"
        case PeerCleared():
            return "answers gossip again"
        case PeerForgotten():
            return "has been gone for a long time, and is dropped from the gossip ring"
        case PeerLeft():
            if event.peer.state is MemberState.LEFT:
                return "left the gossip ring cleanly"
            return (
                "is declared dead in the gossip ring, because it did not answer for"
                " too long"
            )


def _log_peer(peer: Peer, what: str, log: Logger) -> None:
    log.info(
        "{member} at {address} {how}",
        member=name_of(peer.name),
        address=str(address_of(peer.address)),
        how=what,
    )
