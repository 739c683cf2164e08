"""
Keeps a cluster without TLS away from the network, unless ``insecure`` permits it.

A bootstrap needs that permission, and so does a restore that may open a cluster that
served on loopback. Otherwise a restart, a join and a restore go on as the cluster was,
so that an upgrade or a disaster does not wait for a new setting.
"""

from __future__ import annotations

from e2d.cluster.policy import Policy
from e2d.cluster.situation import Situation
from e2d.cluster.steps import Halt, Wait
from e2d.model import SnapshotSource, StoredCluster
from e2d.model.codes import Code
from e2d.model.recovery import ORIGINAL

_PERMIT = "add `insecure: true` to the configuration of each node, and restart e2d"


def plaintext_bootstrap(policy: Policy) -> Halt | None:
    """Halt if a new cluster would serve other hosts without TLS or permission."""
    if not policy.open_addresses or policy.creates_open:
        return None
    return Halt(
        code=Code.NOT_PROTECTED,
        reason=f"no new cluster is created, because {_exposure(policy)}",
        remedy="use `e2d init` for a configuration with TLS (in Compose, run the"
        f" service init); or, to run without TLS, {_PERMIT}",
    )


def belongs_on_loopback(situation: Situation) -> bool:
    """Whether the node has to move to loopback, where the stored cluster served."""
    if not (situation.policy.stays_local and _would_restore_open(situation)):
        return False
    last = _last_cluster(situation)
    return last is not None and last.is_on_loopback


def plaintext_restore(
    situation: Situation, source: SnapshotSource | None
) -> Halt | Wait | None:
    """
    Delay or forbid a restore that would open a cluster that served on loopback.

    :param source: the backup to restore; None if none is chosen yet.
    """
    if belongs_on_loopback(situation):
        return Wait(
            code=Code.LISTENING,
            reason="waiting to move to loopback, where the backed-up cluster served",
        )
    if not _would_restore_open(situation):
        return None
    policy, last = situation.policy, _last_cluster(situation)
    if last is not None and last.is_on_loopback:
        cause = "the backed-up cluster served only on loopback"
    elif last is None and policy.stays_local and source and source.name != ORIGINAL:
        cause = "e2d cannot tell whether the backed-up cluster served only on loopback"
    else:
        return None
    return Halt(
        code=Code.NOT_PROTECTED,
        reason=f"nothing is restored, because {cause}, and now {_exposure(policy)}",
        remedy="set clientAddr and peerAddr to addresses on loopback, or set caCert and"
        f" caKey for TLS, and restart e2d; or, to run without TLS, {_PERMIT}",
    )


def _would_restore_open(situation: Situation) -> bool:
    """
    Whether this empty node would serve other hosts.

    A client port that the file names may have been open all along: behind a published
    port, it is advertised on loopback.
    """
    policy = situation.policy
    is_open = policy.open_addresses if policy.stays_local else policy.has_open_peer_port
    return bool(is_open) and not situation.recovery.held


def _last_cluster(situation: Situation) -> StoredCluster | None:
    """The newest generation in the store whose voters are known."""
    stored = reversed(situation.recovery.stored)
    return next((cluster for cluster in stored if cluster.voters), None)


def _exposure(policy: Policy) -> str:
    return (
        f"anyone who can reach {' or '.join(policy.open_addresses)} could read and"
        " change all data without TLS"
    )
