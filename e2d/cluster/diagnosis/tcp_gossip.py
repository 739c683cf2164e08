"""
Detects nodes that gossip by UDP, but whose state does not arrive by TCP.

Note [Heard, and silent]

UDP carries a node's liveness and metadata. Its full state, such as the contents of its
disk and the members it cannot reach, is too large for UDP and is exchanged by TCP. If a
firewall passes only UDP, gossip looks healthy. Yet no cluster is created, since a node
whose state is missing may hold one. Dead members are not removed either, since no other
node confirms that they are unreachable. So the message names the nodes whose state is
missing, and says that the gossip port needs both protocols.
"""

from __future__ import annotations

from collections.abc import Sequence

from e2d.advice import Advice, Command, on_nodes
from e2d.cluster.conditions import Condition, DeathUnconfirmed, NoTCPGossip
from e2d.cluster.membership.evidence import (
    others_are_stopping,
    unconfirmed_by,
)
from e2d.cluster.membership.members import title
from e2d.cluster.peers import list_with_states
from e2d.cluster.situation import Membership, Situation
from e2d.cluster.steps import Wait
from e2d.cluster.wording import list_names
from e2d.model import DataKind
from e2d.model.codes import Code

REPORTED_SECONDS = 45.0
"""
Seconds without a live node's state before a blocked TCP port is suspected.

Nodes exchange all they know every 30 s.
"""

_DATA_NOT_KNOWN = frozenset({None, DataKind.SWAPPING})
"""The states of a peer's disk which mean "not known yet, but known in a moment"."""

_REMEDY = (
    "check that the gossip port (7980 by default) is open between all nodes for TCP as"
    " well as UDP"
)


def tcp_gossip_conditions(situation: Situation) -> Sequence[Condition]:
    """Return a `NoTCPGossip` for each live node whose state has not arrived."""
    return tuple(
        NoTCPGossip(peer.node_id)
        for peer in situation.peers
        if peer.alive and peer.state is None
    )


def unknown_disks(situation: Situation) -> Wait | None:
    """
    Delay the creation of a new cluster until all live nodes have reported whether they
    have etcd data.

    This check is skipped for a single-node cluster, since any other node prevents its
    creation, whatever that node reports.

    :return: the reason to wait, or None.
    """
    silent = [
        peer for peer in situation.peers if peer.alive and peer.data in _DATA_NOT_KNOWN
    ]
    if not silent or situation.policy.required_size == 1:
        return None
    named = list_with_states(silent)
    lasted = [
        situation.observation.lasted(NoTCPGossip(peer.node_id)) or 0.0
        for peer in silent
    ]
    return Wait(
        code=Code.LISTENING,
        reason="waiting for these nodes to report whether they have data before"
        f" creating a new cluster: {named}",
        remedy=_REMEDY if max(lasted) >= REPORTED_SECONDS else None,
    )


def death_not_confirmed(membership: Membership) -> Wait | None:
    """
    Report a removal that waits for other nodes to confirm that the member is dead.
    """
    for view in membership.members:
        lasted = membership.observation.lasted(DeathUnconfirmed(view.member_id))
        patience = membership.eviction_delay(view.member_id)
        if lasted is None or lasted < patience or others_are_stopping(membership):
            continue
        names = [node.name for node in unconfirmed_by(view, membership)]
        named = list_names(names)
        return Wait(
            code=Code.CHANGING,
            reason=f"member {title(view.member)} has been unreachable through both"
            f" gossip and etcd for {patience:.0f} s, but it is not removed or replaced,"
            f" because that is not confirmed by {named}",
            remedy=Advice(
                "run ",
                Command("e2d status", where=on_nodes(names)),
                f" on {named} to see whether the member answers there; if it does not,"
                f" {_REMEDY}",
            ),
        )
    return None
