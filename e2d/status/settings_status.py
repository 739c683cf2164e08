"""Describes the settings in which nodes differ, and those that have just changed."""

from __future__ import annotations

from collections.abc import Iterator

from e2d.cluster.wording import list_names
from e2d.model.codes import Code
from e2d.model.summary import BACKUP_KEYS, Difference, NodeWarning
from e2d.status.report import SettingsReport
from e2d.status.warnings import StatusWarning

_MEANWHILE = {
    "snapshot.file": "only the store of most voters gets the backups",
    "snapshot.s3.endpoint": "an endpoint that most voters have gets all backups, until"
    " e2d has seen that all lead to one store",
    "snapshot.encryption": "only a node that encrypts writes backups",
    BACKUP_KEYS: "a node with the keys of most voters writes the backups",
    "snapshot.continuous.enabled": "a node without the change log deletes no backups",
    "snapshot.retention.": "a node that keeps fewer backups deletes none",
    "snapshot.copy.retention.": "a node that keeps fewer backups deletes none",
    "snapshot.continuous.keep": "a node that keeps fewer backups deletes none",
    "etcd.quotaBackendBytes": "the lowest quota can stop all writes",
    "compactionInterval": "the leader's value applies",
}
"""What a difference in the keys with such a beginning means."""


def describe_difference(difference: Difference) -> str:
    """Name the key, its values, and the nodes that have each."""
    values = "; ".join(
        f"{value.value} on {list_names(value.nodes)}" for value in difference.values
    )
    effects = (
        f", so {effect}"
        for start, effect in _MEANWHILE.items()
        if difference.key.startswith(start)
    )
    return f"nodes differ in {difference.key} ({values}){''.join(effects)}"


def difference_warning(difference: Difference) -> StatusWarning:
    """The warning about a difference that no change is about to end."""
    return StatusWarning(
        Code.SETTINGS_DIFFER,
        describe_difference(difference),
        remedy="give all nodes the same value, and restart e2d on those that you"
        " change, one at a time",
        is_choice=True,
    )


def dropped_store_warning() -> StatusWarning:
    """The warning that the cluster had a snapshot store, and has none now."""
    return StatusWarning(
        Code.STORE_DROPPED,
        "the cluster is no longer backed up, because snapshot.file is not set",
        remedy="set it again and restart e2d; if you want no backups, add"
        f" {Code.STORE_DROPPED.value} to the setting acknowledged",
        is_choice=True,
    )


def reminder(keys: tuple[str, ...]) -> str:
    """The reminder after a change of these keys."""
    return (
        f"{list_names(keys)} changed on this node: also update the copy of the"
        " configuration from which new nodes are made, such as keep/node"
    )


def settings_rows(
    settings: SettingsReport, warnings: tuple[NodeWarning, ...]
) -> Iterator[str]:
    """The status lines on settings, without those that the warnings have already."""
    warned = {warning.text for warning in warnings}
    for text in map(describe_difference, settings.differences):
        if text not in warned:
            yield text
    # While nodes differ, this node's value may be the wrong one.
    differing = {difference.key for difference in settings.differences}
    if agreed := tuple(key for key in settings.changed if key not in differing):
        yield reminder(agreed)
