"""
Compares the settings on which all nodes should agree.

See "One outdated file harms only its own node" in docs/internals/safety.rst.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence

from e2d.cluster.conditions import Condition, SettingDiffers, SettingsUnknown
from e2d.cluster.etcd_keys import ClusterKeys, fields_in
from e2d.cluster.membership.members import MemberView
from e2d.cluster.policy import Policy
from e2d.cluster.restarts.rules import restart_under_way
from e2d.cluster.situation import Situation
from e2d.model.peer_state import Difference, Setting, SettingValue

STORE_KEYS = ("snapshot.file", "snapshot.s3.endpoint")

NO_STORE_MARKS = {None, "snapshot.file"}
"""
The gossiped store identifiers which mean that a node takes no snapshots.

An older e2d sent ``snapshot.file`` for any store.
"""

ROLLOUT_SECONDS = 600.0
"""
Seconds for which nodes may differ in the same way before that is a warning.

Each node that a rolling change reaches starts them again.
"""


def _settings_by_node(situation: Situation) -> dict[str, Sequence[Setting]]:
    settings: dict[str, Sequence[Setting]] = {
        peer.name: peer.state.settings
        for peer in situation.peers
        if peer.alive and peer.state is not None
    }
    observation = situation.observation
    return settings | {observation.local_name: observation.settings}


def differences(situation: Situation) -> list[Difference]:
    """The differences among the live nodes. A node that tells no value has none."""
    by_node = _settings_by_node(situation)
    if len(set(filter(None, by_node.values()))) <= 1:
        return []
    nodes: dict[str, dict[str, list[str]]] = {}
    for name, settings in sorted(by_node.items()):
        for setting in settings:
            nodes.setdefault(setting.key, {}).setdefault(setting.text, []).append(name)
    return [_difference(key, texts) for key, texts in nodes.items() if len(texts) > 1]


def _difference(key: str, nodes_by_text: Mapping[str, list[str]]) -> Difference:
    values = [SettingValue(text, tuple(names)) for text, names in nodes_by_text.items()]
    return Difference(key, tuple(sorted(values, key=lambda value: -len(value.nodes))))


def settings_conditions(situation: Situation) -> Sequence[Condition]:
    """The conditions to time. A difference counts only outside a rolling restart."""
    found = () if restart_under_way(situation.observation) else differences(situation)
    return [*map(SettingDiffers, found), *_unknown_settings(situation)]


def is_lasting(difference: Difference, situation: Situation) -> bool:
    """Whether a difference has stood for too long to be a change that is under way."""
    lasted = situation.observation.lasted(SettingDiffers(difference))
    return lasted is not None and lasted >= ROLLOUT_SECONDS


def another_keeps_more(situation: Situation) -> bool:
    """
    Whether another node may keep backups that this node would delete.

    That is not known of a member's node that is away. It is awaited for ``keepSeat``.
    """
    observation = situation.observation
    own = {setting.key: setting.keeps for setting in observation.settings}
    if any(
        (observation.lasted(unknown) or 0.0) < situation.policy.keep_seat
        for unknown in _unknown_settings(situation)
    ):
        return True
    return any(
        setting.keeps > own.get(setting.key, setting.keeps)
        for settings in _settings_by_node(situation).values()
        for setting in settings
    )


def _unknown_settings(situation: Situation) -> list[SettingsUnknown]:
    membership = situation.membership
    if membership is None or not situation.observation.settings:
        return []
    return [
        SettingsUnknown(view.member_id)
        for view in membership.members
        if not view.local and view.state is None
    ]


def has_minority_store(situation: Situation) -> bool:
    """
    Whether more voters have another snapshot store than have this node's.

    In a tie, as while a voter restarts, the backups stay in the store that etcd's
    inventory names.
    """
    own = situation.policy.store_id
    others = [peer.state.store_id for peer in situation.peers if peer.state]
    if own is None or set(others) <= {own} or not (membership := situation.membership):
        return False
    stores = (_store_of(view, situation.policy) for view in membership.voters)
    votes = Counter(store for store in stores if store not in NO_STORE_MARKS)
    most = max(votes.values(), default=0)
    if votes[own] < most:
        return True
    tied = {store for store, count in votes.items() if count == most} - {own}
    return bool(tied) and _recorded_store(situation.observation.keys) in tied


def _store_of(view: MemberView, policy: Policy) -> str | None:
    """A voter's store. e2d 1.4 and older tell only a mark of its URL."""
    state = view.state
    if view.local:
        return policy.store_id
    if state is None:
        return None
    return state.store_id or (
        policy.store_id if state.store == policy.store else state.store
    )


def _recorded_store(keys: ClusterKeys | None) -> str:
    return str(fields_in(keys.inventory if keys else None).document.get("store"))
