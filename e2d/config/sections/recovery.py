"""``recovery``: what happens when the cluster is lost."""

from __future__ import annotations

from enum import Enum

from attrs import frozen

from e2d.config.keys import Shared, key
from e2d.config.kinds import Boolean, Choice
from e2d.config.quantities import Duration
from e2d.model.summary import Cautious


class RecoveryMode(Enum):
    """What e2d may do by itself when a cluster is lost."""

    MANUAL = "manual"
    SNAPSHOT = "snapshot"
    SURVIVOR = "survivor"


class OnDamage(Enum):
    """What the only member does if its data is damaged."""

    HALT = "halt"
    RESTORE = "restore"


class ServeWhen(Enum):
    """When a restored cluster lets clients in."""

    REDUNDANT = "redundant"
    IMMEDIATELY = "immediately"


@frozen(kw_only=True)
class Recovery:
    """The settings for recovering a lost cluster."""

    mode: RecoveryMode = key(
        "recovery.mode",
        Choice(choices=RecoveryMode),
        default=RecoveryMode.SNAPSHOT,
        shared=Shared.YES,
        cautious=Cautious.SLOWER_RESTORE,
        about="`manual` never restores by itself; `snapshot` does when every node is"
        " empty, a snapshot exists and the old cluster can't come back; `survivor`"
        " also restores from the remaining members if a majority is gone.",
    )
    after: float | None = key(
        "recovery.after",
        Duration(),
        default=None,
        none_word="never",
        shared=Shared.YES,
        cautious=Cautious.SLOWER_RESTORE,
        about="How long the old cluster must be unreachable before it counts as lost.",
    )
    on_damage: OnDamage = key(
        "recovery.onDamage",
        Choice(choices=OnDamage),
        default=OnDamage.HALT,
        about="What the only member does if its data is damaged. `restore` restores"
        " the newest backup if that loses at most a minute of writes, and at most once"
        " a day.",
    )
    require_snapshot: bool = key(
        "recovery.requireSnapshot",
        Boolean(),
        default=False,
        shared=Shared.YES,
        about="Create an empty cluster only if the empty store has a permit, which "
        "`e2d init`, the cloud modules and `e2d recover --new-cluster` write. The "
        "first two also set this key.",
    )
    max_age: float | None = key(
        "recovery.maxAge",
        Duration(minimum=1.0),
        default=None,
        none_word="none",
        shared=Shared.YES,
        about="Older snapshots are restored only if an operator says so.",
    )
    serve: ServeWhen = key(
        "recovery.serve",
        Choice(choices=ServeWhen),
        default=ServeWhen.REDUNDANT,
        shared=Shared.YES,
        cautious=Cautious.SLOWER_RESTORE,
        about="When a restored cluster lets clients in: once two members hold the "
        "data, or at once.",
    )
    observe: bool = key(
        "recovery.observe",
        Boolean(),
        default=False,
        about="Start paused: e2d shows what it would do, but does nothing until you "
        "resume it. Removing the key needs no restart. Unless you resume e2d, the "
        "pause then lasts until its next start.",
    )
