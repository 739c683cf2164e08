"""
Gives the backups to a node with the cautious settings, while the nodes differ. Pure.

Note [Giving way]

One ranking serves all duties: the keys in the order of `Cautious`. A node gives way if
one that ranks higher is willing to write. It then offers no store, as if that failed,
and an agent reports a failure. So all nodes skip it, and count the same turns. The
best of the willing nodes never gives way, whatever values it lacks.

Only encryption is never given up for a willing node, since a backup in the clear cannot
be taken back. Nor does time end it. After an encrypted snapshot, ``false`` only counts
once the cluster has all its voters, and none of them encrypts. Heartbeats go on
meanwhile, or the cluster would look lost. For a file without that key, see
`e2d.cluster.backups.encryption`.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence

from e2d.advice.problem import Problem, printed
from e2d.cluster.backups.encryption import LastBackup, last_backup, missing_choice
from e2d.cluster.backups.writers import Writer, writers
from e2d.cluster.diagnosis.settings import STORE_KEYS, awaited, has_minority_store
from e2d.cluster.situation import Situation
from e2d.cluster.wording import list_names
from e2d.model.summary import Cautious

_ENCRYPTION = "snapshot.encryption"
_COPY = "snapshot.copy.file"


def is_outranked(situation: Situation, *, is_late: bool) -> bool:
    """
    Whether a willing node has more cautious settings: see Note [Giving way].

    :param is_late: whether snapshots are overdue. Then only encryption counts.
    """
    own, *others = writers(situation)
    if is_late:
        return any(writer.is_willing for writer in _only_they_encrypt(own, others))
    if all(writer.settings == own.settings for writer in others):
        return False
    tied = [own, *others]
    for cautious, key in situation.policy.cautious:
        if key in STORE_KEYS or key not in own.settings:
            continue  # the store has a vote of its own
        votes = Counter(writer.settings[key].text for writer in tied)
        ranks = {
            writer: (
                _caution(writer, cautious, key, situation),
                votes[writer.settings[key].text],
            )
            for writer in tied
        }
        if any(ranks[writer] > ranks[own] and writer.is_willing for writer in tied):
            return True
        tied = [writer for writer in tied if ranks[writer] == ranks[own]]
    return False


def _caution(writer: Writer, cautious: Cautious, key: str, situation: Situation) -> int:
    """How cautious a value is, before the majority is asked."""
    if cautious is Cautious.SIGNED:  # one of these keys is enough
        declared = situation.policy.cautious
        return any(_is_on(writer, path) for kind, path in declared if kind is cautious)
    if cautious in {Cautious.ENCRYPTED, Cautious.ON}:
        return _is_on(writer, key)
    return writer.settings[key].keeps


def _is_on(writer: Writer, key: str) -> bool:
    return key in writer.settings and writer.settings[key].is_on


def _only_they_encrypt(own: Writer, others: Sequence[Writer]) -> list[Writer]:
    if _is_on(own, _ENCRYPTION):
        return []
    return [writer for writer in others if _is_on(writer, _ENCRYPTION)]


def _last_backup(situation: Situation) -> LastBackup:
    observation = situation.observation
    if observation.keys is None or observation.status is None:
        return LastBackup.NOT_READ
    cluster_id = observation.status.cluster_id
    return last_backup(observation.keys, cluster_id, observation.store)


def _is_switched_off(own: Writer, situation: Situation) -> bool:
    is_off = _ENCRYPTION in own.settings and not _is_on(own, _ENCRYPTION)
    return is_off and not has_minority_store(situation)


def _absent_one_may_encrypt(situation: Situation, others: Sequence[Writer]) -> bool:
    """Whether an agent that encrypted is gone, or a voter is missing or silent."""
    if (agents := situation.observation.agents) is not None:
        return agents.any_has_encrypted
    if (membership := situation.membership) is None:
        return False
    names = {writer.name for writer in others}
    return len(membership.voters) < membership.size or any(
        not view.local and view.state is None and view.member.name not in names
        for view in membership.voters
    )


def _switching_off_waits(situation: Situation) -> Problem | None:
    """Why ``snapshot.encryption: false`` does not end the cluster's encryption yet."""
    own, *others = writers(situation)
    if not _is_switched_off(own, situation):
        return None
    if _last_backup(situation) in {LastBackup.CLEAR, LastBackup.ABSENT}:
        return None
    is_off = "snapshot.encryption is off on this node, and"
    known = _only_they_encrypt(own, others)
    if failing := [writer.name for writer in known if writer.is_present]:
        return Problem(f"{is_off} on for {list_names(failing)}, where the store fails")
    if not (known or _absent_one_may_encrypt(situation, others)):
        return None
    remedy = "start or replace that node, or set snapshot.encryption to true here"
    if situation.observation.agents is not None:
        remedy += "; to end the encryption on purpose, restart this agent"
    return Problem(f"{is_off} may be on for a node that is away", remedy)


def _refusal(situation: Situation) -> Problem | None:
    policy = situation.policy
    if not policy.encryption_is_unset:
        return _switching_off_waits(situation)
    last = _last_backup(situation)
    return missing_choice(last, starts_unencrypted=policy.starts_unencrypted)


def willing_to_encrypt(situation: Situation) -> list[str]:
    """The nodes that take the backups because this one would not encrypt them."""
    own, *others = writers(situation)
    if not _is_switched_off(own, situation):
        return []
    return [one.name for one in _only_they_encrypt(own, others) if one.is_willing]


def encryption_wait(situation: Situation) -> Problem | None:
    """
    Why no node writes backups, while that is for the sake of encryption.

    If etcd or the store does not answer, that error is the better explanation.
    """
    if willing_to_encrypt(situation) or _last_backup(situation) is LastBackup.NOT_READ:
        return None
    refusal = _refusal(situation)
    return refusal and refusal.after("no backups are written, because ")


def must_not_write(situation: Situation) -> str | None:
    """Why this node must not store data, since it would not encrypt it; else None."""
    if willing := willing_to_encrypt(situation):
        return (
            f"snapshot.encryption is off on this node, but on for {list_names(willing)}"
        )
    return printed(_refusal(situation))


def copies_in_place_of_writer(situation: Situation) -> bool:
    """Whether this node makes the copy, because the willing nodes have none."""
    own, *others = writers(situation)
    copying = [
        writer
        for writer in (own, *others)
        if writer.is_present and _is_on(writer, _COPY)
    ]
    return (
        min(copying, key=lambda writer: writer.name, default=None) is own
        and not any(writer.is_willing for writer in copying)
        and is_outranked(situation, is_late=False)
        and not has_minority_store(situation)
    )


def another_keeps_more(situation: Situation) -> bool:
    """
    Whether another voter or agent may keep backups that this node would delete.

    That is not known of a voter that is away.
    """
    own, *others = writers(situation)
    voters = situation.membership.voters if situation.membership else ()
    return bool(awaited(situation) & {view.member_id for view in voters}) or any(
        writer.is_live and writer.settings[key].keeps > setting.keeps
        for writer in others
        for key, setting in own.settings.items()
    )
