"""Decides when to restart etcd for new TLS trust settings, which it reads only once."""

from __future__ import annotations

from e2d.cluster.conditions import NoQuorum
from e2d.cluster.recovery.steps import StopEtcd
from e2d.cluster.situation import Situation
from e2d.cluster.trust.peer_names import refused_nodes
from e2d.cluster.wording import list_names
from e2d.model import EtcdRole, Serving, Starting
from e2d.model.trust import CAFile

NO_QUORUM_SECONDS = 10.0
"""
Seconds without a quorum before etcd may restart for a new CA without the restart lock.

That is longer than an election, or one request that times out.
"""


def wants_reload(situation: Situation) -> bool:
    """Whether the CA file has changed, and etcd can be restarted with it."""
    file = situation.observation.ca_file
    return (
        file is not None and not file.report.loaded and not _obstacle(file, situation)
    )


def wants_open_port(situation: Situation) -> bool:
    """
    Whether etcd should be restarted so that it accepts a refused peer's certificate.
    """
    file = situation.observation.ca_file
    if file is None or not file.examined:
        return False
    return bool(refused_nodes(situation)) and not reload_warnings(situation)


def reload_warnings(situation: Situation) -> tuple[str, ...]:
    """
    Warnings that say why etcd is not restarted to load a changed CA file, or to accept
    a refused peer.
    """
    file = situation.observation.ca_file
    if file and file.defect and (refused := refused_nodes(situation)):
        return (
            (
                f"etcd's peer port may refuse {list_names(sorted(refused))}, but e2d"
                f" does not restart etcd to open it: {file.defect}"
            ),
        )
    obstacle = (
        None if file is None or file.report.loaded else _obstacle(file, situation)
    )
    if obstacle is None:
        return ()
    return (
        f"caCert has changed, but e2d does not restart etcd to load it: {obstacle}",
    )


def _obstacle(file: CAFile, situation: Situation) -> str | None:
    observation = situation.observation
    if file.defect is not None:
        return file.defect
    issuers = {
        peer.name: peer.state.trust.issuer if peer.state and peer.state.trust else None
        for peer in situation.peers
        if peer.alive and peer.member_id is not None
    }
    for name, issuer in issuers.items():
        if issuer is not None and issuer not in file.trusted:
            return (
                f"the file lacks the CA {issuer}, which {name} uses; add that CA to it"
            )
    size = len(observation.members or ()) or situation.policy.required_size
    if size == 1 or file.started_with is None:
        return None
    drops = file.started_with.keys() - file.trusted.keys()
    if drops and (not issuers or None in issuers.values()):
        return (
            f"the file lacks the CA {min(drops)}, which other members may use; add that"
            " CA to it"
        )
    if observation.quorum and file.report.issuer not in file.started_with:
        return f"the other members may not trust the CA {file.report.issuer} yet"
    return None


def reload_without_lock(situation: Situation) -> StopEtcd | None:
    """
    Restart etcd for new TLS trust settings without the restart lock, if it serves no
    clients anyway.

    This applies to a learner, a member without quorum, and a member whose CA has
    expired. The last may still have a quorum on old connections, but would refuse a
    restarted member.

    A member in quarantine is restarted only to make its peer port accept more
    certificates. It never gets the lock, and may be waiting for the very node whose
    certificate it refuses.
    """
    observation = situation.observation
    file = observation.ca_file
    child = observation.child
    status = observation.status
    opens = wants_open_port(situation)
    if file is None or not (opens or wants_reload(situation)):
        return None
    if not isinstance(child, Starting | Serving) or not may_stop(situation):
        return None
    expiry = (file.started_with or {}).get(file.report.issuer or "")
    if (
        (expiry is not None and expiry < observation.now_at.timestamp())
        or (status is not None and status.role is EtcdRole.LEARNER)
        or (observation.lasted(NoQuorum()) or 0.0) >= NO_QUORUM_SECONDS
        or (opens and child.quarantined)
    ):
        aim = "open its peer port" if opens else "load the changed CA file"
        return StopEtcd(because=f"e2d restarts it to {aim}", only_if_startable=True)
    return None


def may_stop(situation: Situation) -> bool:
    """Whether e2d is free to stop etcd, and would start it again."""
    observation = situation.observation
    return (
        not observation.cannot_act
        and observation.recovery_problem is None
        and situation.pause is None
        and not any(peer.paused for peer in situation.peers)
    )
