"""
The stable codes of all reasons to wait or to halt.

A code is the same in logs, status, metrics and documentation, and each has a page in
``docs/runbook``. A code is never used again for another reason.
"""

from __future__ import annotations

from enum import Enum


class Code(Enum):
    """
    The code of a reason why e2d waits (W) or halts (H).

    Time or another node may end a wait; a halt needs an operator. H05 is not used any
    more.
    """

    STARTING = "E2D-W01"
    """etcd runs and does not serve yet."""

    STOPPING = "E2D-W02"
    """etcd was told to stop."""

    BACKING_OFF = "E2D-W03"
    """etcd has exited, and is started again after a delay."""

    NOT_ANSWERING = "E2D-W04"
    """etcd runs and its health checks fail."""

    NO_QUORUM = "E2D-W05"
    """This member answers, a majority of the voters does not."""

    NOT_MOUNTED = "E2D-W06"
    """The data directory is empty although this host held a member."""

    PAUSED = "E2D-W07"
    """An operator has paused e2d, and the pause forbids the next step."""

    DATA_NOT_READ = "E2D-W08"
    """The data directory has not been examined yet."""

    STEP_FAILED = "E2D-W09"
    """A planned step has failed, and will be retried."""

    TURN_ABANDONED = "E2D-W10"
    """A bug in e2d aborted one turn of the control loop; the loop continues."""

    DENIED = "E2D-W11"
    """etcd serves, but denies e2d's requests."""

    NO_SPACE = "E2D-W12"
    """etcd takes no writes: its database has reached its quota."""

    LEARNER = "E2D-W13"
    """This member is a learner, and serves no clients until it is promoted."""

    LISTENING = "E2D-W14"
    """Other nodes may already run this cluster, and not all have been reached yet."""

    OTHERS = "E2D-W15"
    """Other nodes of this cluster are in the gossip ring."""

    NAME_TAKEN = "E2D-W16"
    """Another node in the gossip ring has this node's name."""

    ORIGINALS = "E2D-W17"
    """Nodes that run Go e2d are in the gossip ring, or may be."""

    AGREEING = "E2D-W18"
    """The nodes are agreeing to bootstrap a cluster, and some are still missing."""

    NOT_INVITED = "E2D-W19"
    """A node without data waits to be invited into the existing cluster."""

    CHANGING = "E2D-W20"
    """A membership change is under way, or waits until its cause is confirmed."""

    NO_SEAT = "E2D-W21"
    """The cluster already has all its members, so this node is a spare."""

    LEADER_UNREACHED = "E2D-W22"
    """The leader cannot be asked which members it reaches, so none counts as dead."""

    RESTORE_DUE = "E2D-W23"
    """The cluster is lost, and will be restored unless it shows a sign of life."""

    RESTORING = "E2D-W24"
    """A restore is under way."""

    QUARANTINED = "E2D-W25"
    """etcd runs, and keeps clients out for now."""

    RESTART_DUE = "E2D-W26"
    """etcd waits for its turn in a rolling restart, or has just had it."""

    CA_ROTATION = "E2D-W27"
    """A rotation of the CA waits for a node, or for the operator's next command."""

    CA_NOT_LOADED = "E2D-W28"
    """The CA file has changed, and a restart with it would cut this member off."""

    DEFRAGMENTING = "E2D-W29"
    """This member is being defragmented, or waits until it may be."""

    CERTIFICATE = "E2D-W30"
    """A certificate is refused on a connection that the cluster needs."""

    MIXED_TLS = "E2D-W31"
    """Most members use TLS and this member does not, or the other way round."""

    CHECKING_STORE = "E2D-W32"
    """e2d has just started, and checks the store for a restore before etcd starts."""

    STANDS_STILL = "E2D-W45"
    """A turn of the control loop hangs, so nothing is decided."""

    AGENT_WAITS = "E2D-W49"
    """A backup agent cannot use etcd, or has not been able to read the store."""

    INSTANCES_AWAITED = "E2D-W60"
    """A restore waits for discovery to confirm that the old instances are gone."""

    NO_NEW_CLIENTS = "E2D-W73"
    """etcd answers only on old connections."""

    NO_ADDRESS = "E2D-W63"
    """The host does not have the node's address yet."""

    NOT_ADDED = "E2D-W79"
    """A node is not added, because of its quota or its version of etcd."""

    GAVE_UP = "E2D-H01"
    """etcd has failed so many times in a row that an operator should investigate."""

    UNREADABLE = "E2D-H02"
    """The data directory has contents that e2d cannot read."""

    LOST = "E2D-H03"
    """etcd once ran in this directory and its data is gone."""

    STILL_NOT_MOUNTED = "E2D-H04"
    """The data directory of a former member is still empty after ten minutes."""

    MUST_LISTEN_FIRST = "E2D-H06"
    """
    No cluster is created, because discovery lacks the configuration key that says which
    nodes to look for.
    """

    STORE_UNCLEAR = "E2D-H07"
    """e2d cannot determine whether the snapshot store is empty."""

    SNAPSHOT_REQUIRED = "E2D-H09"
    """``recovery.requireSnapshot`` is set, so an empty cluster is never created."""

    VANISHED = "E2D-H10"
    """etcd runs on a data directory that is no longer there."""

    ELSEWHERE = "E2D-H12"
    """
    An already running etcd serves clients at an address that is no longer configured.
    """

    MEMBER_REMOVED = "E2D-H08"
    """This member was removed from its cluster for good."""

    CORRUPT = "E2D-H11"
    """etcd takes no writes: the data of its members differs."""

    NOT_ENOUGH = "E2D-H13"
    """For ten minutes, too few members have had data to form a quorum."""

    TWO_LINEAGES = "E2D-H14"
    """Nodes with the same cluster name have the data of two different etcd clusters."""

    DATA_UNCLEAR = "E2D-H15"
    """A node's data is missing or unreadable, so no new cluster is created."""

    DISAGREE = "E2D-H16"
    """Nodes differ in ``requiredClusterSize`` or in their store."""

    ADDRESS_TAKEN = "E2D-H17"
    """Two nodes have one peer address."""

    CLONE = "E2D-H18"
    """Two nodes claim to be the same etcd member."""

    ROLLED_BACK = "E2D-H19"
    """A member's Raft log was rolled back, and the cluster needs it for a quorum."""

    KEYS_UNCLEAR = "E2D-H20"
    """e2d cannot use its own keys in etcd."""

    VERSION_UNFIT = "E2D-H22"
    """etcd is not started, because another etcd version has to run first."""

    STORE_HOLDS = "E2D-H23"
    """The store of snapshots is not empty, and this node has no data."""

    RESTORE_FAILED = "E2D-H24"
    """A restore has failed, or cannot go on."""

    REPLACED = "E2D-H25"
    """This node has data of a cluster that a restore has replaced."""

    TWO_IN_STORE = "E2D-H26"
    """
    The snapshot store shows a second running cluster with the same backup history.
    """

    OTHER_CLUSTER = "E2D-H27"
    """A backup agent's etcd is not the one whose backups are in the store."""

    SEVERAL_MEMBERS = "E2D-H28"
    """A backup agent's address leads to more than one member."""

    STORE_EMPTIED = "E2D-H29"
    """
    The store is empty, but its old object versions or ``snapshot.copy`` have backups.
    """

    TWIN = "E2D-H30"
    """A cluster with these nodes' addresses or disks is alive in another network."""

    STORE_LEFT = "E2D-H31"
    """The cluster has moved its backups from this node's store to another one."""

    APART = "E2D-H21"
    """Enough members have data, but they have reached no quorum for ten minutes."""
