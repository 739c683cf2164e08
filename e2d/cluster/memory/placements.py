"""Remembers on which cloud instances nodes ran, after gossip has dropped the nodes."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

from attrs import define, evolve, field

from e2d.cluster.instances import InstanceView, Placement
from e2d.cluster.observation import Observation
from e2d.cluster.peers import Peer
from e2d.cluster.situation import Situation
from e2d.model import Instance, InstanceState, MemberRef, NodeID

_MAX_NODES = 1024
"""How many nodes' instances are remembered: as many as discovery may list."""

_GENERATIONS = 2
"""
The number of newest generations whose recorded instance ids are used.

A restore must make sure that the newest one, and perhaps one more, no longer runs.
"""

FORGOTTEN_SECONDS = 15.0
"""
Seconds for which a cloud instance must be missing from the provider's answers before it
counts as terminated.

That is about four lookups. It is also half the time for which a restore watches the
heartbeat, so the other half is left for building the restored data. See
Note [Forgotten instances].
"""


@define(eq=False)
class Placements:
    """
    Tracks the cloud instance that each node last reported.

    After a restart of e2d, the heartbeats supply the instances.
    """

    _own_id: str | None = field(default=None, init=False)
    _reported: dict[NodeID, Placement] = field(factory=dict, init=False)
    _scopes: dict[str, str] = field(factory=dict, init=False)

    def update(
        self,
        situation: Situation,
        listed: Sequence[Instance],
        absences: Mapping[str, float],
    ) -> Observation:
        """
        Add to the observation which cloud instance each node is on, and which instances
        are terminated.

        :param listed: the instances that discovery lists now.
        :param absences: for each watched instance, the seconds for which discovery has
            not known it.
        :return: the observation with the instances, and without seeds that are gone.
        """
        own = (instance.instance_id for instance in listed if instance.is_self)
        self._own_id = next(own, self._own_id)
        self._record_peers(situation.peers)
        local = situation.recovery.local
        here = Placement(
            instance_id=self._own_id,
            member=local.member if local.holds else None,
            node_id=situation.observation.node_id,
            alive=True,
        )
        placements = (*_stored(situation), *self._reported.values(), here)
        reachable = {place.instance_id for place in placements if place.alive} - {None}
        ended = {
            instance for instance in listed if instance.state is InstanceState.GONE
        }
        remaining = [
            instance
            for instance in listed
            if instance not in ended and not instance.is_self
        ]
        placed = {place.instance_id for place in placements if place.instance_id}
        self._keep_scopes(situation, listed, placed)
        scope = next((instance.scope for instance in listed if instance.is_self), None)
        forgotten = {
            name for name in absences if scope and self._scopes.get(name) == scope
        }
        gone = {instance.instance_id for instance in ended if instance.instance_id}
        gone |= {name for name in forgotten if absences[name] >= FORGOTTEN_SECONDS}
        unlisted = absences.keys() - forgotten - reachable
        by_id = {
            instance.instance_id: instance
            for instance in listed
            if instance.instance_id
        }
        ending = {name for name in by_id if by_id[name].is_ending}
        undecided = placed - by_id.keys() - unlisted - reachable
        view = InstanceView(
            own_id=self._own_id,
            placements=placements,
            gone=frozenset(gone),
            ending=frozenset((ending | undecided) - gone),
            scopes=self._scopes,
            forgotten=frozenset(forgotten),
            unlisted=frozenset(unlisted),
            unreachable=tuple(
                instance.instance_id or str(instance.address)
                for instance in remaining
                if instance.instance_id not in reachable
            ),
        )
        vacated = {place.address for place in placements if view.is_gone(place)}
        vacated -= {place.address for place in placements if not view.is_gone(place)}
        vacated -= {instance.address for instance in remaining}
        seeds = situation.observation.unreached_seeds
        return evolve(
            situation.observation,
            instances=view,
            unreached_seeds=tuple(seed for seed in seeds if seed not in vacated),
        )

    def _keep_scopes(
        self, situation: Situation, listed: Sequence[Instance], placed: set[str]
    ) -> None:
        recovery = situation.recovery
        scopes = (
            *(pair for proposal in recovery.proposals for pair in proposal.scopes),
            *(pair for cluster in recovery.stored for pair in cluster.scopes),
            *self._scopes.items(),
            *((instance.instance_id, instance.scope) for instance in listed),
        )
        self._scopes = {
            name: scope for name, scope in scopes if scope and name in placed
        }

    def _record_peers(self, peers: Sequence[Peer]) -> None:
        reported = {
            key: evolve(place, alive=False) for key, place in self._reported.items()
        }
        # The live ones last: an earlier name of a node may still be in the ring.
        for peer in sorted(peers, key=lambda peer: peer.alive):
            if peer.alive or peer.state is not None:
                reported.pop(peer.node_id, None)
                reported[peer.node_id] = _placement(peer)
        self._reported = dict(list(reported.items())[-_MAX_NODES:])


def _placement(peer: Peer) -> Placement:
    member = None
    if peer.cluster_id is not None and peer.member_id is not None:
        member = MemberRef(cluster_id=peer.cluster_id, member_id=peer.member_id)
    return Placement(
        instance_id=None if peer.state is None else peer.state.instance_id,
        member=member,
        node_id=peer.node_id,
        address=peer.address,
        alive=peer.alive,
    )


def _stored(situation: Situation) -> Iterator[Placement]:
    for proposal in situation.recovery.proposals[-_GENERATIONS:]:
        for node_id, instance_id in proposal.instances:
            yield Placement(instance_id=instance_id, member=None, node_id=node_id)
    for cluster in situation.recovery.stored[-_GENERATIONS:]:
        for member_id, instance_id in cluster.instances:
            member = MemberRef(cluster_id=cluster.cluster_id, member_id=member_id)
            yield Placement(instance_id=instance_id, member=member)


def watched_instances(observation: Observation) -> list[str]:
    """
    The ids of the cloud instances that discovery should look up: those named in the
    snapshot store first, then the most recently seen.

    An instance is included if its node does not answer and a decision may be waiting
    for it, or if its account and region are not recorded yet.
    """
    view = observation.instances
    answers = observation.answers
    silent = {place.instance_id for place in view.placements}
    silent -= {place.instance_id for place in view.placements if place.alive}
    if observation.members is not None:
        joining = observation.keys and observation.keys.joining
        silent = {
            place.instance_id
            for place in view.placements
            if (place.member and answers.get(place.member.member_id, True) is None)
            or (joining and joining.node_id == place.node_id and not place.alive)
        }
    wanted = silent - (view.gone - view.forgotten)
    if view.own_id in view.scopes:
        alive = {place.instance_id for place in view.placements if place.alive}
        wanted |= alive - view.scopes.keys()
    ordered = sorted(view.placements, key=lambda place: place.address is None)
    names = dict.fromkeys(place.instance_id for place in reversed(ordered))
    return [name for name in names if name and name in wanted]
