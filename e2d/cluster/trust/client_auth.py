"""
Decides when etcd asks clients for no certificate, for ``certs.clientAuth: password``.

See "Authentication comes before clients" in docs/internals/safety.rst.
"""

from __future__ import annotations

from e2d.cluster.observation import Observation
from e2d.cluster.recovery.quarantine import is_quarantined
from e2d.cluster.recovery.steps import StopEtcd
from e2d.cluster.situation import Situation
from e2d.cluster.trust.reloading import may_stop
from e2d.model import EtcdRole, Joining, Serving

_PROMOTION_SECONDS = 10.0
"""Seconds for which a new learner keeps running, since it may be about to vote."""


def allows_passwords_only(observation: Observation) -> bool:
    """Whether the configuration and etcd's release let clients omit a certificate."""
    return observation.auth is not None and observation.auth.allows_passwords_only


def joins_with_passwords_only(joining: Joining, situation: Situation) -> bool:
    """
    Whether a new member may start without asking for certificates.

    It has no database yet, so it needs the word of the node that invites it.
    """
    offers = (
        peer.state.invitation for peer in situation.peers if peer.alive and peer.state
    )
    return allows_passwords_only(situation.observation) and any(
        offer is not None and offer.joining == joining and offer.has_auth
        for offer in offers
    )


def is_client_auth_outdated(situation: Situation) -> bool:
    """Whether a restart would bring etcd into line with ``certs.clientAuth``."""
    observation = situation.observation
    is_allowed = allows_passwords_only(observation)
    if observation.runs_passwords_only:
        return not is_allowed
    is_open = observation.status is not None and not is_quarantined(situation)
    return is_allowed and is_open and not observation.lacks_auth


def restart_spare(situation: Situation) -> StopEtcd | None:
    """Bring a spare into line. It cannot take the lock, and no quorum needs it."""
    observation = situation.observation
    child, status = observation.child, observation.status
    is_spare = (
        isinstance(child, Serving)
        and observation.now - child.since >= _PROMOTION_SECONDS
        and status is not None
        and status.role is EtcdRole.LEARNER
    )
    if is_spare and is_client_auth_outdated(situation) and may_stop(situation):
        return StopEtcd(
            because="e2d restarts it to apply certs.clientAuth", only_if_startable=True
        )
    return None


def stop_unguarded(situation: Situation) -> StopEtcd | None:
    """
    Stop an etcd that asks for no certificate, if somebody has disabled authentication.

    Enabling it again may take long, or fail. So etcd first restarts with certificates.
    """
    if not situation.observation.is_unguarded:
        return None
    return StopEtcd(
        because="authentication was disabled, so anybody could use etcd; e2d restarts"
        " it so that it asks for client certificates again"
    )
