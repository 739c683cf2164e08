"""
Compares the settings on which all nodes should agree.

See "One outdated file harms only its own node" in docs/internals/safety.rst.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence

from e2d.advice.masking import masked_values
from e2d.cluster.conditions import Condition, SettingDiffers, SettingsUnknown
from e2d.cluster.etcd_keys import ClusterKeys, fields_in, same_stores
from e2d.cluster.membership.members import MemberView
from e2d.cluster.policy import Policy
from e2d.cluster.restarts.rules import restart_under_way
from e2d.cluster.situation import Situation
from e2d.model import MemberID
from e2d.model.store import ClusterFolder
from e2d.model.summary import Difference, Setting, SettingValue

STORE_KEYS = ("snapshot.file", "snapshot.s3.endpoint")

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
    if _endpoints_may_differ(situation):
        nodes.pop("snapshot.s3.endpoint", None)
    return [_difference(key, texts) for key, texts in nodes.items() if len(texts) > 1]


def _difference(key: str, nodes_by_text: Mapping[str, list[str]]) -> Difference:
    # The status is public, and flags are masked as in `e2d config show`.
    shown = masked_values if key == "etcd.extraArgs" else str
    values = [
        SettingValue(shown(text), tuple(names)) for text, names in nodes_by_text.items()
    ]
    return Difference(key, tuple(sorted(values, key=lambda value: -len(value.nodes))))


def settings_conditions(situation: Situation) -> Sequence[Condition]:
    """The conditions to time. A difference counts only outside a rolling restart."""
    found = () if restart_under_way(situation.observation) else differences(situation)
    return [*map(SettingDiffers, found), *_unknown_settings(situation)]


def is_lasting(difference: Difference, situation: Situation) -> bool:
    """Whether a difference has stood for too long to be a change that is under way."""
    lasted = situation.observation.lasted(SettingDiffers(difference))
    return lasted is not None and lasted >= ROLLOUT_SECONDS


def awaited(situation: Situation) -> set[MemberID]:
    """The members whose settings have been unknown for less than ``keepSeat``."""
    return {
        unknown.member_id
        for unknown in _unknown_settings(situation)
        if (situation.observation.lasted(unknown) or 0.0) < situation.policy.keep_seat
    }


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

    The store that etcd's inventory names wins a tie. It also gets the votes of the
    nodes that are awaited: an outdated node may serve before it hears of the others.
    See also Note [One store, several endpoints].
    """
    keys = situation.observation.keys
    own, votes = _one_name(situation.policy.store_id, keys), _votes(situation)
    if own is None or votes.keys() <= {own}:
        return False
    recorded = _one_name(_recorded_store(keys), keys)
    ranks = {store: (count, store == recorded) for store, count in votes.items()}
    return max(ranks.values()) > ranks.get(own, (0, False))


def _one_name(store: str | None, keys: ClusterKeys | None) -> str | None:
    """The same digest for all endpoints that are known to lead to one store."""
    return store and min(same_stores(store, keys.gateways if keys else ()))


def _endpoints_may_differ(situation: Situation) -> bool:
    """
    Whether the members have several endpoints, which all lead to one store.

    A spare cannot take part in that check. It leaves the warning to the members.
    """
    keys = situation.observation.keys
    states = [peer.state for peer in situation.peers if peer.alive and peer.state]
    stores = {state.store_id for state in states if state.member and state.store_id}
    if keys is None:
        return len(stores) > 1
    stores.update(filter(None, [situation.policy.store_id]))
    return len(stores) > 1 and stores.issubset(keys.gateways)


def _votes(situation: Situation) -> Counter[str | None]:
    voters = situation.membership.voters if situation.membership else ()
    keys, unheard = situation.observation.keys, awaited(situation)
    stores = (
        _recorded_store(keys)
        if view.member_id in unheard
        else _store_of(view, situation.policy)
        for view in voters
    )
    return Counter(_one_name(store, keys) for store in stores if store)


def _store_of(view: MemberView, policy: Policy) -> str | None:
    if view.local:
        return policy.store_id
    return None if view.state is None else view.state.store_id


def has_dropped_store(situation: Situation) -> bool:
    """
    Whether the cluster had a snapshot store, and no live node has one now.

    Only a daemon creates the inventory, so ``e2d snapshot save`` does not count. A
    restore brings along the inventory of another cluster, while a move keeps its own.
    """
    keys, status = situation.observation.keys, situation.observation.status
    others = (one.state.has_store for one in situation.peers if one.alive and one.state)
    if (
        situation.policy.store
        or any(others)
        or not (status and keys and keys.inventory)
    ):
        return False
    folder = ClusterFolder.parse(str(fields_in(keys.inventory).document.get("folder")))
    return folder is not None and (
        folder.cluster_id == status.cluster_id
        or (keys.moved_from or keys.generation) <= folder.generation < keys.generation
    )


def _recorded_store(keys: ClusterKeys | None) -> str | None:
    store = fields_in(keys.inventory if keys else None).document.get("store")
    return store if isinstance(store, str) else None
