"""
Forbids a new cluster while nodes that have become unreachable may have data, or may
have created a cluster. A node is *bound* to a proposal once it has agreed to create the
proposed cluster.

Note [Nodes that fell silent]

Gossip drops dead nodes within half a minute, but their last reports still count:

- A node whose data was *unclear* may have some. A disk that is not mounted may be
  mounted again, and the node may have been switched off for that. This node waits until
  the other one says that it is empty or that its data is gone; or until it holds data,
  which `e2d.cluster.memory.last_heard` then remembers. A node whose metadata cannot be
  decoded counts until it leaves.
- A node that was *bound* to a proposal may since have learned that all nodes are, so a
  cluster may exist. But often none was created, because instances died in their first
  minutes and were replaced under other names. So the node blocks a bootstrap until the
  proposal is known to have ended, or else for as long as an unreachable seed does:
  ``discovery.bootstrapTimeout``. The log then names the node.
- A node that had *not reported* yet could be in any of these states, and blocks a
  bootstrap for the same time.

Nodes do not relay these reports, because two nodes could keep an obsolete report alive
between them indefinitely. The reports are lost when e2d restarts.
"""

from __future__ import annotations

from collections.abc import Sequence

from e2d.cluster.conditions import Condition, PeerSilent
from e2d.cluster.observation import LastHeard, Observation
from e2d.cluster.peers import data_text, undecodable_members
from e2d.cluster.situation import Situation
from e2d.cluster.steps import Halt, Wait
from e2d.cluster.wording import list_names
from e2d.model import BootstrapProposal, DataKind, NodeName
from e2d.model.codes import Code


def silent_peers(situation: Situation) -> Halt | Wait | None:
    """
    Forbid a new cluster if a node that is now unreachable may have data.

    `e2d.cluster.bootstrap.rivals` handles the nodes that had agreed to a bootstrap.
    """
    unclear = [
        f"{peer.name} ({data_text(peer.state)})"
        for peer in situation.observation.last_heard
        if isinstance(peer.state, DataKind)
    ]
    if unclear:
        return Halt(
            code=Code.DATA_UNCLEAR,
            reason="no new cluster is created, because a node that is now unreachable"
            " had missing or unreadable data, which may still exist:"
            f" {list_names(unclear)}",
            remedy="mount or repair that node's disk and start the node; if it is"
            " permanently gone, restart e2d here to create a new, empty cluster",
        )
    unknown = [
        peer.name
        for peer in situation.observation.last_heard
        if peer.state is None
        and not has_waited_enough(situation, PeerSilent(peer.node_id))
    ]
    if unknown and situation.policy.required_size > 1:  # a cluster of one waits for all
        return Wait(
            code=Code.LISTENING,
            reason="waiting before creating a new cluster: these nodes became"
            " unreachable before they reported whether they have data:"
            f" {list_names(unknown)}",
            remedy="start those nodes; if they are permanently gone, restart e2d here",
        )
    return _not_understood(situation)


def _not_understood(situation: Situation) -> Wait | None:
    """
    Forbid a new cluster if nodes whose gossip e2d could not decode have become
    unreachable, since they may have a cluster already.
    """
    observation = situation.observation
    if undecodable_members(observation) or not observation.undecodable_nodes:
        return None
    named = list_names(observation.undecodable_nodes)
    if situation.policy.allows_originals:
        return Wait(
            code=Code.ORIGINALS,
            reason="no new cluster is created, because Go e2d nodes were in the gossip"
            " ring and their cluster may still exist, although they are unreachable"
            f" now: {named}",
            remedy="start those nodes; if their disks are permanently lost, restart"
            " e2d here to create a new, empty cluster",
        )
    return Wait(
        code=Code.OTHERS,
        reason="no new cluster is created, because nodes whose gossip e2d could not"
        " decode may belong to this cluster and may still exist, although they are"
        f" unreachable now: {named}",
        remedy="start those nodes and update e2d on them; if they are permanently"
        " gone, restart e2d here",
    )


def silence_conditions(observation: Observation) -> Sequence[Condition]:
    """
    Return a `PeerSilent` for each unreachable node that delays a bootstrap for a
    limited time.
    """
    return [
        PeerSilent(peer.node_id)
        for peer in observation.last_heard
        if not isinstance(peer.state, DataKind)
    ]


def peers_given_up(situation: Situation) -> tuple[NodeName, ...]:
    """
    The unreachable nodes that a bootstrap no longer waits for, although they may know
    of a cluster.
    """
    return tuple(
        peer.name
        for peer in situation.observation.last_heard
        if has_waited_enough(situation, PeerSilent(peer.node_id))
    )


def peers_awaited(situation: Situation) -> tuple[LastHeard, ...]:
    """The unreachable nodes that had agreed to a bootstrap and are still waited for."""
    return tuple(
        peer
        for peer in situation.observation.last_heard
        if isinstance(peer.state, BootstrapProposal)
        and not has_waited_enough(situation, PeerSilent(peer.node_id))
    )


def has_waited_enough(situation: Situation, condition: Condition) -> bool:
    """
    Whether ``condition`` has lasted for ``discovery.bootstrapTimeout``; never true for
    a cluster of one.
    """
    lasted = situation.observation.lasted(condition) or 0.0
    return (
        situation.policy.required_size > 1
        and lasted >= situation.policy.bootstrap_timeout
    )
