"""Lists the voters or agents that could write the backups, with their settings."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from attrs import frozen

from e2d.cluster.etcd_keys import same_stores
from e2d.cluster.membership.members import MemberView
from e2d.cluster.situation import Membership, Situation
from e2d.model.summary import Setting


@frozen(kw_only=True, eq=False)
class Writer:
    """
    A voter's node, or an agent, that has this node's ``snapshot.file``.

    :param settings: by key. This node's values stand in for those that it did not tell.
    :param is_live: False if the settings are the last report of an unreachable node.
    :param is_present: whether its member is fit, and its store is the cluster's.
    :param is_willing: whether it is present, and neither fails nor gives way.
    """

    name: str
    settings: Mapping[str, Setting]
    is_live: bool = True
    is_present: bool = True
    is_willing: bool = False


def writers(situation: Situation) -> list[Writer]:
    """This node, and then the others. Those that tell no settings are left out."""
    observation = situation.observation
    agents = observation.agents
    own = _by_key(agents.own_settings if agents else observation.settings)
    others = (
        Writer(
            name=agent.name,
            settings=own | _by_key(agent.settings),
            is_willing=not agent.fails,
        )
        for agent in (agents.all if agents else ())
        if agent.settings
    )
    return [
        writer
        for writer in (
            Writer(name=observation.local_name, settings=own),
            *others,
            *_other_voters(situation, own),
        )
        if writer.settings.get("snapshot.file") == own.get("snapshot.file")
    ]


def _other_voters(situation: Situation, own: dict[str, Setting]) -> Iterable[Writer]:
    membership = situation.membership
    if membership is None:
        return
    keys = situation.observation.keys
    own_stores = same_stores(
        situation.policy.store_id or "", keys.gateways if keys else ()
    )
    by_member = {peer.member_id: peer for peer in situation.peers if not peer.alive}
    for view in membership.voters:
        peer = view.peer or by_member.get(view.member_id)
        if view.local or peer is None or not (peer.state and peer.state.settings):
            continue
        offers_store = peer.state.offers_store
        has_store = offers_store or peer.state.store_id in own_stores
        is_fit_now = membership.can_coordinate(view) and is_fit(view, membership)
        yield Writer(
            name=peer.name,
            settings=own | _by_key(peer.state.settings),
            is_live=peer.alive,
            is_present=is_fit_now and has_store,
            is_willing=is_fit_now and offers_store,
        )


def _by_key(settings: Iterable[Setting]) -> dict[str, Setting]:
    return {setting.key: setting for setting in settings}


def is_fit(view: MemberView, membership: Membership) -> bool:
    """Whether a member has a quorum, is not about to restart, and is not far behind."""
    keys = membership.observation.keys
    if keys is not None and keys.restart.holder == view.member_id:
        return False
    state = view.state
    has_leader = view.answer is not None and view.answer.leader is not None
    # A node reports its voters if it has no quorum, and also for an ordered restore.
    is_alone = state and state.voter_list and not membership.situation.recovery.has_work
    if (view.asked and not has_leader) or is_alone or view.stalled:
        return False
    applied = [_applied(voter) for voter in membership.voters]
    return max(applied) - _applied(view) <= membership.policy.promote_gap


def _applied(view: MemberView) -> int:
    answer = view.answer
    if answer is None:
        return 0
    return answer.raft_applied_index or answer.raft_index
