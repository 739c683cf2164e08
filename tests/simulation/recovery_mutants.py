"""
Mutants of recoveries: one rule of docs/internals/recovery-protocol.rst is changed in each.

Where two rules keep the same promise, a mutant changes both: see Note [Rules that other
rules repeat] in `tests.simulation.cluster_mutants`.
"""

# ruff: noqa: E501 - lines of the sources, as they are there

from __future__ import annotations

from attrs import evolve, frozen

from simulation.cluster.parts import DaemonParts
from simulation.recovery.scenarios import SCENARIOS, RecoveryScenario
from tests.simulation.changed import Edit, load_changed
from tests.simulation.cluster_mutants import COPIED

__all__ = ["MUTANTS", "RecoveryMutant", "changed_parts"]

_BEHIND = "cluster.backups.behind"
_CHOOSING = "cluster.recovery.choosing"
_FENCING = "cluster.recovery.fencing"
_OLD = "cluster.recovery.old_members"
_ORDERS = "cluster.recovery.orders"
_PROMISES = "cluster.recovery.promises"
_PROPOSING = "cluster.recovery.proposing"
_QUARANTINE = "cluster.recovery.quarantine"
_TWINS = "cluster.diagnosis.twins"
_VIEW = "cluster.recovery.view"
_WATCHING = "cluster.recovery.watching"
_WITHDRAWING = "cluster.recovery.withdrawing"
_OBSERVE = "loop.observe"
_STEPS = "loop.recovery_steps"
_FIRST_WRITE = "support.operations.first_write"
_HISTORIES = "archive.cluster_choice"
_CHECK = "snapshots.reading.polling"
_CLAIMS = "snapshots.writing.claiming"
_HEARTBEATS = "snapshots.writing.heartbeats"
_SURVEY = "snapshots.reading.before_start"
_READING = "snapshots.reading.change_log"
_RECORDING = "snapshots.writing.changes.recording"
_LOG = "snapshots.writing.changes.service"
_UPKEEP = "snapshots.writing.changes.upkeep"

_COPIED = (
    *COPIED,
    _FIRST_WRITE,
    _STEPS,
    "loop.recovery_orders",
    "snapshots.writing.duties",
    _CHECK,
    _CLAIMS,
    _HEARTBEATS,
    _SURVEY,
    "archive.catalogue",
    "archive.change_log",
    "archive.contents",
    "archive.history",
    "archive.cluster_choice",
    "archive.remains",
    "archive.retention",
    "snapshots.reading.backup_store",
    "snapshots.reading.contents",
    "snapshots.reading.choosing",
    "snapshots.reading.outline",
    _READING,
    _RECORDING,
    _LOG,
    _UPKEEP,
    "snapshots.writing.changes.tidying",
)


@frozen
class RecoveryMutant:
    """
    A changed rule.

    :param name: what is wrong with it.
    :param caught: a scenario, its first seed that shows it, and the invariant that does.
    """

    name: str
    caught: tuple[str, int, str]
    edits: tuple[Edit, ...]

    def load(self) -> RecoveryScenario:
        """Its scenario, with the changed parts."""
        parts = changed_parts(self.name, self.edits)
        return evolve(SCENARIOS[self.caught[0]], parts=parts)


def changed_parts(name: str, edits: tuple[Edit, ...]) -> DaemonParts:
    """The parts of a daemon with changed sources."""
    modules = load_changed(name, _COPIED, edits, _COPIED)
    return DaemonParts(
        observer=modules["loop.observe"].Observer,
        queries=modules["loop.etcd_queries"].EtcdQueries,
        step_runner=modules["loop.act"].StepRunner,
        changer=modules["loop.membership_changes"].MembershipChanger,
        handover=modules["loop.handover"].Handover,
        service=modules["loop.service"].LoopService,
        recovery=modules[_STEPS].RecoveryRunner,
        orders=modules["loop.recovery_orders"].RecoveryOrders,
        duties=modules["snapshots.writing.duties"].SnapshotDuties,
        store_check=modules[_CHECK].StoreCheck,
        claims=modules[_CLAIMS].StoreClaims,
        heartbeats=modules[_HEARTBEATS].HeartbeatWriter,
        change_log=modules[_LOG].ChangeLogService,
        recorder=modules[_RECORDING].Recorder,
        upkeep=modules[_UPKEEP].LogUpkeep,
        log_reader=modules[_READING].LogReader,
    )


def _mutant(name: str, caught: tuple[str, int, str], *edits: Edit) -> RecoveryMutant:
    return RecoveryMutant(name, caught, edits)


def _never(module: str, condition: str) -> Edit:
    return (module, condition, "False")


def _always(module: str, condition: str) -> Edit:
    return (module, condition, "True")


_PEERS_FORBID_NOTHING = (_CHOOSING, "or _forbidden_by_peers(situation)", "")
_MAJORITY_IS_ENOUGH = (
    _FENCING,
    "any(voter.account not in accounts for voter in self.listed)",
    "not self.has_majority(accounts)",
)

MUTANTS = (
    # -- choose
    _mutant(
        "a backup is restored beside a node with data",
        ("one_disk_left", 0, "beside data"),
        _never(_CHOOSING, "peer.alive and cluster_exists(peer, is_over)"),
        _PEERS_FORBID_NOTHING,
        (
            _PROPOSING,
            "node.data in CAN_PROMISE",
            "node.data in CAN_PROMISE[:1] or view.has_work",
        ),
    ),
    _mutant(
        "a disk that is not mounted counts as empty",
        ("one_disk_left", 1, "beside data"),
        _PEERS_FORBID_NOTHING,
        _MAJORITY_IS_ENOUGH,
    ),
    _mutant(
        "any node's newest backup will do",
        ("local_stores", 0, "older cluster"),
        (_CHOOSING, "max(own_format or names)", "min(own_format or names)"),
    ),
    _mutant(
        "a listing is believed against the heartbeat",
        ("lying_store", 2, "older cluster"),
        ("archive.history", 'raise NotListed(named, "its heartbeat")', "return listed"),
    ),
    _mutant(
        "a founding needs no claim",
        ("lying_store", 1, "empty cluster"),
        _always("cluster.bootstrap.store", "job is not None and job.result is True"),
    ),
    _mutant(
        "any survivor's log will do",
        ("survivors", 1, "lost write"),
        (_CHOOSING, "max(logs,", "min(logs,"),
    ),
    _mutant(
        "a survivor is preferred to a newer backup",
        ("stale_survivor", 0, "unwanted"),
        (_PROPOSING, "prefer_backup(situation, data.revision)", "None"),
    ),
    _mutant(
        "uncommitted entries count against a backup",
        ("log_leader_cut_off", 0, "short restore"),
        _always(_ORDERS, "last.term >= max(term, stored.raft_term)"),
    ),
    _mutant(
        "mode manual is ignored",
        ("manual", 0, "unwanted"),
        _never(_CHOOSING, "not policy.restores_snapshots"),
    ),
    _mutant(
        "the age of a backup is ignored",
        ("too_old", 0, "unwanted"),
        _never(_CHOOSING, "_is_too_old(situation)"),
    ),
    _mutant(
        "a pause is ignored",
        ("paused", 0, "unwanted"),
        _never("cluster.guards", 'paused_anywhere(situation, "nothing is restored")'),
    ),
    # -- orders
    _mutant(
        "an order to stop is lost with its node",
        ("stopped", 0, "unwanted"),
        _never(_ORDERS, "order.kind is OrderKind.STOP and not _has_quorum(situation)"),
    ),
    _mutant(
        "an order goes on when those who were gone are back",
        ("majority_not_dead", 0, "unwanted"),
        _never(_ORDERS, "voter.name in order.gone"),
        _never(_ORDERS, "ours and situation.observation.quorum"),
    ),
    _mutant(
        "survivors give up a majority that is only silent",
        ("majority_away", 0, "unwanted"),
        (
            _ORDERS,
            "{Account.REPLACED, Account.GONE, Account.SILENT}",
            "{Account.REPLACED, Account.NAMED, None}",
        ),
        (_ORDERS, " or unaccounted(fences(situation))", ""),
        (
            _ORDERS,
            "replaces=(cluster_id,),",
            "replaces=(cluster_id,), gone=unaccounted(all_fences),",
        ),
    ),
    # -- prepare
    _mutant(
        "revisions are raised above those of the source only",
        ("majority_back", 0, "revision"),
        (_PROPOSING, "above_revision=view.highest_revision", "above_revision=0"),
    ),
    # -- fence
    _mutant(
        "a minority is a fence",
        ("minority_replaced", 0, "unwanted"),
        (_FENCING, "if any(voter.account not in", "if all(voter.account not in"),
    ),
    _mutant(
        "a majority of an old list is a fence",
        ("replacement_missed", 0, "unwanted"),
        _MAJORITY_IS_ENOUGH,
    ),
    _mutant(
        "an evicted survivor does not wait for its seeds",
        ("evicted_first", 0, "unwanted"),
        _never(_ORDERS, "why_survivors_may_be_missing(situation, fence)"),
    ),
    _mutant(
        "an overlooked member makes room",
        ("evicted_unaware", 0, "unwanted"),
        _never(_OLD, "was_overlooked(situation, successor)"),
    ),
    _mutant(
        "a former member blocks a restore",
        ("former_members", 0, "comeback"),
        _always(_CHOOSING, "not node.state.has_set_aside"),
    ),
    _mutant(
        "the restorer's own size counts",
        ("restorer_outdated", 0, "unwanted"),
        (_PROPOSING, "size=view.target_size", "size=situation.policy.required_size"),
    ),
    _mutant(
        "without a heartbeat nobody is fenced",
        ("minority_replaced", 1, "unwanted"),
        (_FENCING, "(*all_fences, *_fence_by_snapshot(situation))", "all_fences"),
        (_SURVEY, "if heartbeats[folder] is None:", "if False:"),
    ),
    _mutant(
        "silence counts without recovery.after",
        ("partition", 0, "unwanted"),
        (_WATCHING, "if None in silences:", "if False:"),
    ),
    _mutant(
        "a heartbeat that moves is ignored",
        ("partition_after", 0, "unwanted"),
        (_CHECK, " if heartbeats[folder] == self._last[folder]", ""),
    ),
    _mutant(
        "a heartbeat stands still during an outage",
        ("partition_outage", 1, "unwanted"),
        (_CHECK, "watch.since = None", "pass"),
    ),
    _mutant(
        "--now waits for a heartbeat from before the loss",
        ("hurried", 0, "unwanted"),
        _always(_WATCHING, "_outlives_quorum(situation, cluster)"),
    ),
    # -- promise
    _mutant(
        "the restorer does not wait for promises",
        ("set_back", 0, "promise"),
        (_PROPOSING, "_await_promises(situation, own) or ", ""),
    ),
    _mutant(
        "a node promises while its etcd runs",
        ("set_back", 0, "promise"),
        _never(_STEPS, "step.stops_etcd"),
    ),
    _mutant(
        "a member starts again after its promise",
        ("restorer_killed", 0, "promise"),
        (_VIEW, "reversed(self.record.promises)", "()"),
    ),
    _mutant(
        "a withdrawal frees nobody",
        ("restorer_killed", 0, "comeback"),
        _never(_PROMISES, "promised.proposal_id in view.withdrawn"),
    ),
    # -- claim
    _mutant(
        "a restore needs no claim",
        ("two_groups", 0, "revision"),
        (_PROPOSING, "else _claim(situation, proposal)", "else None"),
    ),
    _mutant(
        "a claim whose answer was lost is another's",
        ("lost_answers", 0, "comeback"),
        _never(_CLAIMS, 'existing == document["id"]'),
    ),
    _mutant(
        "a generation that was skipped can be claimed",
        ("generation_skipped", 0, "older cluster"),
        _never(_CLAIMS, "await self._has_later(claim)"),
    ),
    # -- commit
    _mutant(
        "a proposal is never withdrawn",
        ("back_at_the_claim", 0, "unwanted"),
        _never(_PROPOSING, "own is not None and wanted != own"),
    ),
    # -- quarantine
    _mutant(
        "the restored member starts open",
        ("in_place", 0, "single copy"),
        _never(
            _QUARANTINE, "situation.recovery.record.phase is RestorePhase.QUARANTINE"
        ),
    ),
    _mutant(
        "it opens without a second voter",
        ("in_place", 0, "single copy"),
        _always(_QUARANTINE, "len(membership.voters) > 1"),
    ),
    _mutant(
        "volatile keys stay",
        ("in_place", 0, "volatile"),
        (_FIRST_WRITE, "Delete(VOLATILE, VOLATILE_MARKER),", ""),
    ),
    _mutant(
        "keys beside the volatile ones are cleared",
        ("in_place", 0, "volatile"),
        (_FIRST_WRITE, "Delete(VOLATILE, ", "Delete(VOLATILE[:-1], "),
    ),
    # -- an interrupted command
    _mutant(
        "a committed restore counts as withdrawn",
        ("set_back_interrupted", 7, "unwanted"),
        _never(_WITHDRAWING, "view.committed_generation > given.after_generation"),
    ),
    # -- old members
    _mutant(
        "a claim does not stop an old member",
        ("cut_off", 0, "two clusters"),
        (_VIEW, "reversed(self.store.claims)", "()"),
    ),
    _mutant(
        "an old member starts before the store has answered",
        ("majority_back", 0, "two clusters"),
        ("cluster.guards", "or _claims_unread(situation)", ""),
    ),
    _mutant(
        "a claim that the store has missed is never made",
        ("late_claim", 0, "two clusters"),
        ("cluster.recovery.rules", "    claim_late,\n", ""),
        (_BEHIND, "*later[-1:], ", ""),
    ),
    _mutant(
        "a cluster prunes beside its successor",
        ("not_stopped", 0, "deleted"),
        _never("cluster.backups.snapshots", "other_generation(situation)"),
    ),
    _mutant(
        "the newer cluster ignores the heartbeat of the older",
        ("not_stopped", 0, "untold"),
        ("cluster.recovery.two_clusters", "return is_fork or 0 <", "return 0 <"),
    ),
    _mutant(
        "the restored cluster is the newest although the old one went on",
        ("staging_lost", 1, "untold"),
        (
            _HISTORIES,
            "return heartbeat.written_at > since or not is_known",
            "return False",
        ),
    ),
    _mutant(
        "a heartbeat that was under way makes a rival",
        ("late_heartbeat", 0, "unsettled"),
        (
            _HISTORIES,
            "return heartbeat.written_at > since or not is_known",
            "return True",
        ),
    ),
    _mutant(
        "a recovery from survivors chooses between rivals",
        ("staging_survivor", 1, "unwanted"),
        (_ORDERS, "clusters[-1].generation and not rivals", "clusters[-1].generation"),
    ),
    _mutant(
        "a choice does not reach the store",
        ("staging_kept_no_log", 1, "unsettled"),
        (
            _STEPS,
            "not await begin_kept_generation(self._client, keys, generation)",
            "False",
        ),
    ),
    _mutant(
        "a majority sets its data aside by itself",
        ("majority_back", 0, "unwanted"),
        _always(_OLD, "not fence.is_current"),
    ),
    # -- members that are cut off
    _mutant(
        "a new member does not say that it has no quorum",
        ("lost_after_joining", 1, "comeback"),
        (
            "cluster.announcement",
            "if known is None or",
            "if not (known and known.last) or",
        ),
    ),
    _mutant(
        "a member that has served never asks whether it was removed",
        ("removed_while_cut_off", 0, "comeback"),
        _never(_OBSERVE, "seconds_without_quorum(observation) >= UNSERVED_SECONDS"),
    ),
    _mutant(
        "a member without a quorum counts as removed",
        ("removed_while_cut_off", 0, "unwanted"),
        _always(
            _OBSERVE,
            "await self._queries.is_removed(data, _client_urls(data, self._peers))",
        ),
    ),
    # -- twins
    _mutant(
        "an address proves that its voter is gone",
        ("twin", 0, "unwanted"),
        _never(_WATCHING, "_needs_age(situation, cluster, all_fences)"),
    ),
    _mutant(
        "an old heartbeat needs no watch at all",
        ("twin_after_outage", 3, "unwanted"),
        (_WATCHING, "min(wanted, SHORTEST_WATCH)", "0.0"),
    ),
    _mutant(
        "the store's clock counts after an outage that was seen",
        ("twin_in_outage", 0, "unwanted"),
        (_CHECK, "if self.is_troubled:", "if False:"),
    ),
    _mutant(
        "a twin forgets the cluster that it saw",
        ("twin_waits", 0, "unwanted"),
        _never(_ORDERS, "has_lasting_twin(situation)"),
    ),
    _mutant(
        "a restart ends a twin's watch of three minutes",
        ("twin_restarts", 0, "unwanted"),
        (_WATCHING, "if view.sighting(stored.cluster_id):", "if False:"),
        (_WATCHING, "if view.sighting(old.cluster_id)", "if False"),
    ),
    _mutant(
        "a twin's ten minutes begin again after each interruption",
        ("twin_interrupted", 0, "unwanted"),
        (_TWINS, "if seen := current_sighting(situation):", "if seen := None:"),
    ),
    _mutant(
        "a twin measures the ten minutes by its own time of day",
        ("twin_replaces_rebooted", 0, "comeback"),
        (_TWINS, "view.stored[-1].heartbeat_at", "situation.observation.now_at"),
    ),
    _mutant(
        "a replacement that starts early halts for good",
        ("twin_replaces", 0, "comeback"),
        (_TWINS, "return _OVERLAP_INTERVALS *", "return 0.0 *"),
    ),
    # -- the permit for an empty cluster
    _mutant(
        "an empty store needs no permit",
        ("backups_hidden", 0, "empty cluster"),
        _always("cluster.bootstrap.store", "situation.recovery.store.has_permit"),
    ),
    _mutant(
        "the permit outlasts the first backup",
        ("backups_hidden", 0, "empty cluster"),
        _never(_HEARTBEATS, "not self._has_used_permit"),
    ),
    _mutant(
        "a permit that cannot be deleted stays valid",
        ("backups_hidden", 1, "empty cluster"),
        (_CLAIMS, 'await store.write(PERMIT, b"")', "pass"),
    ),
    # -- disks that are behind the store
    _mutant(
        "a rolled-back disk starts",
        ("image_alone", 0, "lost write"),
        ("cluster.guards", "or held_back(situation)", ""),
        _never(_BEHIND, "isinstance(halt, Halt)"),
    ),
    _mutant(
        "only the heartbeat counts, and not the change log after it",
        ("image_after_heartbeat", 0, "lost write"),
        (_SURVEY, "max(0, saved - heartbeat.revision)", "0"),
    ),
    _mutant(
        "one good voter releases a majority that is behind",
        ("image_of_majority", 0, "untold"),
        (_BEHIND, "2 * (1 + len(behind)) > size", "size == 1"),
    ),
    _mutant(
        "a voter that has started etcd is not behind",
        ("image_without_store", 0, "lost write"),
        (
            _OBSERVE,
            "has_served=isinstance(child, Serving)",
            "has_served=isinstance(child, Starting | Serving)",
        ),
    ),
    _mutant(
        "an etcd that started before the store answered goes on",
        ("image_without_store", 0, "untold"),
        _never(_BEHIND, "isinstance(halt, Halt)"),
    ),
    _mutant(
        "a follower halts like a sole voter",
        ("follower_first", 0, "unwanted"),
        _always(_BEHIND, "2 * (1 + len(behind)) > size"),
    ),
    _mutant(
        "a follower waits for a quorum that needs it",
        ("follower_first", 0, "comeback"),
        _never(_BEHIND, "len(behind) < len(voters)"),
    ),
    _mutant(
        "a follower without gossip never starts",
        ("follower_without_gossip", 0, "comeback"),
        _never(_BEHIND, "stored.alive_after is not None"),
    ),
    _mutant(
        "an old copy of a disk proves that its cluster is down",
        ("twin_from_image", 0, "unwanted"),
        _never(_WATCHING, "held_back(situation)"),
    ),
    # -- the holders of locks
    _mutant(
        "the restored etcd starts at once",
        ("lock_set_back", 0, "old holder"),
        _never(_QUARANTINE, "left > 0"),
    ),
    _mutant(
        "the old cluster stopped long before its heartbeat did",
        ("lock_in_place", 0, "old holder"),
        (_QUARANTINE, "last.still_for - last.interval", "last.still_for + 90"),
    ),
)
