"""
The stable codes of all reasons to wait or to halt.

A code is the same in logs, status, metrics and documentation, and each has a page in
``docs/runbook``. A code is never used again for another reason.
"""

from __future__ import annotations

from enum import Enum


class Code(Enum):
    """
    W: time or another node may end it. H: a person has to. H05 is not used any more.
    """

    STARTING = "E2D-W01"
    """etcd runs and does not serve yet."""

    STOPPING = "E2D-W02"
    """etcd was told to stop."""

    BACKING_OFF = "E2D-W03"
    """etcd ended; the next start comes after a pause."""

    NOT_ANSWERING = "E2D-W04"
    """etcd runs and its health checks fail."""

    NO_QUORUM = "E2D-W05"
    """This member answers, a majority of the voters does not."""

    NOT_MOUNTED = "E2D-W06"
    """The data directory is empty although this host held a member."""

    PAUSED = "E2D-W07"
    """A person paused e2d, and the next step is one that a pause forbids."""

    DATA_NOT_READ = "E2D-W08"
    """The data directory has not been examined yet."""

    STEP_FAILED = "E2D-W09"
    """What was decided could not be done; it is tried again."""

    TURN_ABANDONED = "E2D-W10"
    """A turn of the loop broke on a defect of e2d; the next one is taken."""

    DENIED = "E2D-W11"
    """etcd serves, and does not allow e2d to ask."""

    NO_SPACE = "E2D-W12"
    """etcd takes no writes: its database has reached its quota."""

    LEARNER = "E2D-W13"
    """This member has no vote yet, and serves nobody until it has one."""

    LISTENING = "E2D-W14"
    """Others may hold this cluster, and not all of them were heard yet."""

    OTHERS = "E2D-W15"
    """Other nodes of this cluster are in the ring."""

    NAME_TAKEN = "E2D-W16"
    """Another node in the ring has this node's name."""

    ORIGINALS = "E2D-W17"
    """Nodes of the original e2d are in the ring, or may be."""

    AGREEING = "E2D-W18"
    """Nodes agree on a new cluster; the reason names those that are missing."""

    NOT_INVITED = "E2D-W19"
    """An empty node waits for a seat in the cluster that is there."""

    CHANGING = "E2D-W20"
    """A membership change is under way, or waits for its evidence."""

    NO_SEAT = "E2D-W21"
    """All seats are taken: this node is a spare."""

    LEADER_UNREACHED = "E2D-W22"
    """The leader cannot be asked which members it hears, so none counts as dead."""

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
    """This member is being defragmented, or waits for its turn."""

    CERTIFICATE = "E2D-W30"
    """A certificate is refused on a connection that the cluster needs."""

    MIXED_TLS = "E2D-W31"
    """Most members are reached by TLS and this one is not, or reversed."""

    CHECKING_STORE = "E2D-W32"
    """e2d has just started, and checks the store for a restore before etcd starts."""

    STANDS_STILL = "E2D-W45"
    """A turn of the loop does not end, so nothing is decided."""

    AGENT_WAITS = "E2D-W49"
    """A backup agent cannot use etcd, or has not been able to read the store."""

    INSTANCES_AWAITED = "E2D-W60"
    """A restore waits for discovery to confirm that the old instances are gone."""

    GAVE_UP = "E2D-H01"
    """etcd ended so often in a row that a person should look."""

    UNREADABLE = "E2D-H02"
    """There is data that cannot be understood."""

    LOST = "E2D-H03"
    """etcd once ran in this directory and its data is gone."""

    STILL_NOT_MOUNTED = "E2D-H04"
    """Ten minutes later the data is still missing."""

    MUST_LISTEN_FIRST = "E2D-H06"
    """Discovery lacks the key that says what to ask for."""

    STORE_UNCLEAR = "E2D-H07"
    """The snapshot store does not say whether it is empty."""

    SNAPSHOT_REQUIRED = "E2D-H09"
    """``recovery.requireSnapshot`` is set: an empty cluster is never founded."""

    VANISHED = "E2D-H10"
    """etcd runs on a data directory that is no longer there."""

    ELSEWHERE = "E2D-H12"
    """etcd was found running where an earlier configuration had its clients."""

    MEMBER_REMOVED = "E2D-H08"
    """This member was removed from its cluster for good."""

    CORRUPT = "E2D-H11"
    """etcd takes no writes: the data of its members differs."""

    NOT_ENOUGH = "E2D-H13"
    """Too few members with data for a quorum, for ten minutes."""

    TWO_LINEAGES = "E2D-H14"
    """There is data of two clusters under one name."""

    DATA_UNCLEAR = "E2D-H15"
    """A node's data is missing or unreadable, so nothing is founded."""

    DISAGREE = "E2D-H16"
    """Nodes differ in ``requiredClusterSize`` or in their store."""

    ADDRESS_TAKEN = "E2D-H17"
    """Two nodes have one peer address."""

    CLONE = "E2D-H18"
    """Two nodes claim one member."""

    ROLLED_BACK = "E2D-H19"
    """A member's log is older than it was, and its cluster cannot do without it."""

    KEYS_UNCLEAR = "E2D-H20"
    """Something that the cluster keeps of itself in etcd is not understood."""

    VERSION_UNFIT = "E2D-H22"
    """etcd is held: another version has to run first."""

    STORE_HOLDS = "E2D-H23"
    """The store of snapshots is not empty, and this node has no data."""

    RESTORE_FAILED = "E2D-H24"
    """A restore has failed, or cannot go on."""

    REPLACED = "E2D-H25"
    """This node has data of a cluster that a restore has replaced."""

    TWO_IN_STORE = "E2D-H26"
    """The store shows a second cluster of this lineage, and nothing has stopped it."""

    OTHER_CLUSTER = "E2D-H27"
    """A backup agent's etcd is not the one whose backups are in the store."""

    SEVERAL_MEMBERS = "E2D-H28"
    """A backup agent's address leads to more than one member."""

    STORE_EMPTIED = "E2D-H29"
    """The store is empty, but its old versions or its copy have backups."""

    APART = "E2D-H21"
    """Enough members with data, and for ten minutes their etcds reach no quorum."""
