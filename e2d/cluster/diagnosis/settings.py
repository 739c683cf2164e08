"""
Compares the settings on which all nodes should agree.

See "One outdated file harms only its own node" in docs/internals/safety.rst.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence

from e2d.cluster.conditions import Condition, SettingDiffers
from e2d.cluster.membership.members import MemberView
from e2d.cluster.restarts.rules import restart_under_way
from e2d.cluster.situation import Situation
from e2d.model.peer_state import NOT_SET, Difference, Setting, SettingValue

STORE_KEY = "snapshot.file"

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
    """Return a `SettingDiffers` for each difference, except in a rolling restart."""
    if restart_under_way(situation.observation):
        return ()
    return [SettingDiffers(difference) for difference in differences(situation)]


def is_lasting(difference: Difference, situation: Situation) -> bool:
    """Whether a difference has stood for too long to be a change that is under way."""
    lasted = situation.observation.lasted(SettingDiffers(difference))
    return lasted is not None and lasted >= ROLLOUT_SECONDS


def another_keeps_more(situation: Situation) -> bool:
    """
    Whether another node may keep backups that this node would delete.

    That is not known while a node that has just started lacks a member's report.
    """
    membership = situation.membership
    own = {setting.key: setting.keeps for setting in situation.observation.settings}
    members = () if membership is None or situation.has_listened else membership.members
    if own and any(not view.local and view.state is None for view in members):
        return True
    return any(
        setting.keeps > own.get(setting.key, setting.keeps)
        for settings in _settings_by_node(situation).values()
        for setting in settings
    )


def has_minority_store(situation: Situation) -> bool:
    """
    Whether more voters have another snapshot store than have this node's.

    In a tie, as while a voter restarts, the backups stay in the store that gets them.
    """
    membership = situation.membership
    own = _store_in(situation.observation.settings)
    if membership is None or own is None:
        return False
    others = [view for view in membership.voters if _store_of(view) not in (None, own)]
    votes = Counter(_store_of(view) for view in others)
    with_own = sum(view.local or _store_of(view) == own for view in membership.voters)
    most = max(votes.values(), default=0)
    if most != with_own:
        return most > with_own
    return any(map(_writes_log, others))


def _store_in(settings: Sequence[Setting]) -> str | None:
    texts = (setting.text for setting in settings if setting.key == STORE_KEY)
    return next((text for text in texts if text != NOT_SET), None)


def _store_of(view: MemberView) -> str | None:
    return None if view.state is None else _store_in(view.state.settings)


def _writes_log(view: MemberView) -> bool:
    log = None if view.state is None else view.state.change_log
    return log is not None and log.lag_seconds is not None
