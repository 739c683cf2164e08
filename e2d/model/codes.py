"""
The one table of the codes of waits, halts and warnings, and of how each is treated.

A code is the same in logs, status, metrics and documentation, and each has a page in
``docs/runbook``. A code is never used again for another reason. H05 is not used any
more.
"""

from __future__ import annotations

from collections.abc import Iterable
from enum import Enum, IntEnum, StrEnum
from functools import partial
from typing import Self

from attrs import frozen


class Rank(IntEnum):
    """How urgent a code is; lower is more urgent."""

    HALT = 0
    """e2d has stopped acting, and needs an operator."""
    RISK = 1
    """The data or the service is at risk."""
    WAIT = 2
    """e2d waits, and time or another node may end that."""
    FAILURE = 3
    """Something fails that puts no data at risk, such as a hook."""
    SETTING = 4
    """A setting, a version or a capacity, which may stand for months."""


class Severity(StrEnum):
    """Which alert a code raises if it keeps the cluster from being healthy."""

    NONE = "none"
    """It is no fault, since an operator has asked for it."""
    WARNING = "warning"
    CRITICAL_LATER = "critical-after-1h"
    CRITICAL = "critical"


@frozen
class Traits:
    """
    How the status treats a code.

    :param is_plan: whether it can be the reason why the control loop waits or halts.
    :param usual_seconds: for how long a bootstrap, a join or a restore may wait so.
    :param looks_lost: whether the cluster may look lost to the node, which may then
        advise a restore.
    :param needs_members: whether an error at a member's ports can explain it.
    :param needs_gossip: whether an error of gossip can, even if nothing looks lost.
    :param spoils_health: whether the cluster is not called healthy while it stands.
    :param severity: the label ``urgency`` of the metric ``e2d_fault``.
    :param in_headline: whether the first line may quote it beside the word "healthy".
    :param is_gossiped: whether the node tells the other nodes of it.
    :param is_relayed: whether their ``e2d status`` prints it.
    :param about_cluster: whether each node warns of the same thing, in its own words.
    :param about_backups: whether it puts the backups in doubt.
    :param is_logged: whether the reporter logs it, because no service does.
    :param topic: what it warns of in a few words, for the page and for events.
    """

    rank: Rank
    is_plan: bool = False
    usual_seconds: float = 0
    looks_lost: bool = False
    needs_members: bool = False
    needs_gossip: bool = False
    spoils_health: bool = True
    severity: Severity = Severity.WARNING
    in_headline: bool = True
    is_gossiped: bool = True
    is_relayed: bool = True
    about_cluster: bool = False
    about_backups: bool = False
    is_logged: bool = False
    topic: str = ""


_halt = partial(Traits, Rank.HALT, is_plan=True, severity=Severity.CRITICAL)
_risk = partial(Traits, Rank.RISK)
_wait = partial(Traits, Rank.WAIT, is_plan=True)
_failure = partial(Traits, Rank.FAILURE)
_setting = partial(
    Traits, Rank.SETTING, spoils_health=False, in_headline=False, is_relayed=False
)


class Code(Enum):
    """
    The code of a halt (H), or of a wait or a warning (W). Its value is its text.

    :ivar traits: how the status treats it.
    """

    _value_: str
    traits: Traits

    def __new__(cls, text: str, traits: Traits) -> Self:
        """Make a member from a row of the table."""
        code = object.__new__(cls)
        code._value_ = text
        code.traits = traits
        return code

    @property
    def value(self) -> str:
        """The code as it is shown, such as ``E2D-W05``."""
        return self._value_

    # -- risks, the most urgent first -----------------------------------------------

    NO_SPACE = (
        "E2D-W12",
        _risk(is_plan=True, severity=Severity.CRITICAL, topic="the database is full"),
    )
    DENIED = "E2D-W11", _risk(is_plan=True, topic="etcd refuses e2d's requests")
    # It has this node's error, which a warning about the same members only guesses at.
    NODE_DOWN = "E2D-W85", _risk()
    # Each node finds this itself.
    NO_CLIENT_SERVED = (
        "E2D-W87",
        _risk(
            severity=Severity.CRITICAL,
            is_gossiped=False,
            is_logged=True,
            topic="no member can be reached at its client URL",
        ),
    )
    NEARLY_FULL = (
        "E2D-W47",
        _risk(about_cluster=True, topic="the database may run out of room"),
    )
    STALLED = (
        "E2D-W72",
        _risk(is_logged=True, topic="a member does not follow the leader"),
    )
    CRASHES = "E2D-W93", _risk(is_logged=True, topic="etcd crashes often")
    SLOW_DISK = "E2D-W50", _risk(topic="a disk is slow")
    SLOW_LINK = "E2D-W51", _risk(topic="a link is slow")
    LEADER_CHANGES = (
        "E2D-W52",
        _risk(about_cluster=True, topic="the leader changes often"),
    )
    BACKUPS_VANISHED = (
        "E2D-W58",
        _risk(
            about_cluster=True,
            about_backups=True,
            topic="backups have vanished from the store",
        ),
    )
    VOTERS_OUTDATED = (
        "E2D-W84",
        _risk(is_logged=True, topic="the store has an outdated list of voters"),
    )
    BACKUP = "E2D-W38", _risk(about_backups=True, topic="the backups need attention")
    DRILL = "E2D-W40", _risk(about_backups=True, topic="the last drill did not pass")
    CERTIFICATE_FAULT = "E2D-W42", _risk(topic="a certificate needs attention")
    NO_RESTORE_TOOL = (
        "E2D-W92",
        _risk(is_logged=True, topic="a program for restores is missing"),
    )

    # -- other failures -------------------------------------------------------------

    # The other nodes show the error that they get themselves.
    UNREACHABLE = "E2D-W80", _failure(is_gossiped=False, is_logged=True)
    CLOCK = "E2D-W81", _failure(is_logged=True)
    # Each node finds this itself.
    OLD_RELEASE = "E2D-W94", _failure(is_gossiped=False, is_logged=True)
    NOT_RECORDED = "E2D-W35", _failure()
    GOSSIP = "E2D-W36", _failure()
    UDP_BLOCKED = "E2D-W74", _failure(is_logged=True)
    SIZE = "E2D-W37", _failure(spoils_health=False)
    RETENTION = "E2D-W39", _failure()
    DISCOVERY = "E2D-W41", _failure()
    API = "E2D-W43", _failure(spoils_health=False)
    LOG_STALLED = "E2D-W76", _failure()
    KEYS_DIFFER = "E2D-W44", _failure()
    DEFRAG = "E2D-W46", _failure()
    HOOK = "E2D-W48", _failure()
    NODE_FAILURE = "E2D-W57", _failure()
    COPY = "E2D-W62", _failure()
    NOT_MARKED = "E2D-W77", _failure()
    CANNOT_SET_ASIDE = "E2D-W69", _failure(spoils_health=False)
    # See Note [Anybody can be refused].
    REFUSED_CLIENTS = (
        "E2D-W64",
        _failure(spoils_health=False, in_headline=False, is_gossiped=False),
    )

    # -- failures that no node reports; see `e2d.status.findings.finders` ------------

    TOO_FEW_VOTERS = "E2D-W86", _failure(topic="it has too few voters")
    NOT_KNOWN = "E2D-W88", _failure(topic="its health is not known")
    NOT_SERVING = "E2D-W89", _failure()
    NO_USABLE_BACKUPS = (
        "E2D-W90",
        _failure(severity=Severity.CRITICAL_LATER, topic="the backups need attention"),
    )

    # -- settings -------------------------------------------------------------------

    CONFIGURATION = "E2D-W33", _setting()
    ETCD = "E2D-W34", _setting()
    NO_TLS = "E2D-W53", _setting()
    NOT_ENCRYPTED = "E2D-W54", _setting()
    READABLE_SECRET = "E2D-W55", _setting()
    OPEN_PEER_PORT = "E2D-W56", _setting()
    PUBLIC_KEYS = "E2D-W59", _setting()
    APPEND_ONLY = "E2D-W61", _setting(is_relayed=True)
    # Each node checks the roles itself.
    WIDE_ROLE = "E2D-W71", _setting(is_gossiped=False)
    RUNNING_OUT = "E2D-W75", _setting(in_headline=True, is_relayed=True, is_logged=True)
    # Each node compares the settings itself.
    SETTINGS_DIFFER = "E2D-W78", _setting(is_gossiped=False, is_logged=True)
    # Each node knows this itself.
    CA_STEP_DONE = "E2D-W82", _setting(is_gossiped=False)
    # Each node finds this itself, and may have acknowledged it.
    STORE_DROPPED = (
        "E2D-W91",
        _setting(
            spoils_health=True,
            severity=Severity.CRITICAL_LATER,
            is_gossiped=False,
            is_logged=True,
            topic="it is no longer backed up",
        ),
    )

    # -- waits and halts ------------------------------------------------------------

    STARTING = "E2D-W01", _wait(looks_lost=True, needs_members=True)
    """etcd runs and does not serve yet."""

    STOPPING = "E2D-W02", _wait()
    """etcd was told to stop."""

    BACKING_OFF = "E2D-W03", _wait()
    """etcd has exited, and is started again after a delay."""

    # A member that was removed exits meanwhile.
    NOT_ANSWERING = "E2D-W04", _wait(usual_seconds=2, needs_members=True)
    """etcd runs and its health checks fail."""

    # An election, or a restart, is usual. The alert is only a warning if another node
    # serves, which a node that is cut off cannot know.
    NO_QUORUM = (
        "E2D-W05",
        _wait(
            usual_seconds=10,
            looks_lost=True,
            needs_members=True,
            severity=Severity.CRITICAL,
        ),
    )
    """This member answers, a majority of the voters does not."""

    NOT_MOUNTED = "E2D-W06", _wait()
    """The data directory is empty although this host held a member."""

    PAUSED = "E2D-W07", _wait(severity=Severity.NONE, topic="e2d is paused")
    """An operator has paused e2d, and the pause forbids the next step."""

    DATA_NOT_READ = "E2D-W08", _wait()
    """The data directory has not been examined yet."""

    STEP_FAILED = "E2D-W09", _wait()
    """A planned step has failed, and will be retried."""

    TURN_ABANDONED = "E2D-W10", _wait()
    """A bug in e2d aborted one turn of the control loop; the loop continues."""

    LEARNER = "E2D-W13", _wait(usual_seconds=60)
    """This member is a learner, and serves no clients until it is promoted."""

    # Nodes that start together wait so.
    LISTENING = "E2D-W14", _wait(usual_seconds=15, needs_gossip=True)
    """Other nodes may already run this cluster, and not all have been reached yet."""

    OTHERS = "E2D-W15", _wait(needs_gossip=True)
    """Other nodes of this cluster are in the gossip ring."""

    NAME_TAKEN = "E2D-W16", _wait()
    """Another node in the gossip ring has this node's name."""

    ORIGINALS = "E2D-W17", _wait()
    """Nodes that run Go e2d are in the gossip ring, or may be."""

    AGREEING = "E2D-W18", _wait(usual_seconds=15, needs_gossip=True)
    """The nodes are agreeing to bootstrap a cluster, and some are still missing."""

    NOT_INVITED = "E2D-W19", _wait(usual_seconds=60, looks_lost=True)  # one by one
    """A node without data waits to be invited into the existing cluster."""

    CHANGING = "E2D-W20", _wait(usual_seconds=30)  # etcd and gossip are not in step
    """A membership change is under way, or waits until its cause is confirmed."""

    NO_SEAT = "E2D-W21", _wait(severity=Severity.NONE)
    """The cluster already has all its members, so this node is a spare."""

    LEADER_UNREACHED = "E2D-W22", _wait(needs_members=True)
    """The leader cannot be asked which members it reaches, so none counts as dead."""

    RESTORE_DUE = "E2D-W23", _wait(looks_lost=True, severity=Severity.CRITICAL)
    """The cluster is lost, and will be restored unless it shows a sign of life."""

    RESTORING = "E2D-W24", _wait()
    """A restore is under way."""

    QUARANTINED = "E2D-W25", _wait()
    """etcd runs, and keeps clients out for now."""

    RESTART_DUE = "E2D-W26", _wait()
    """etcd waits for its turn in a rolling restart, or has just had it."""

    CA_ROTATION = "E2D-W27", _wait()
    """A rotation of the CA waits for a node or a file."""

    CA_NOT_LOADED = "E2D-W28", _wait()
    """The CA file has changed, and a restart with it would cut this member off."""

    DEFRAGMENTING = "E2D-W29", _wait()
    """This member is being defragmented, or waits until it may be."""

    CERTIFICATE = "E2D-W30", _wait()
    """A certificate is refused on a connection that the cluster needs."""

    MIXED_TLS = "E2D-W31", _wait()
    """Most members use TLS and this member does not, or the other way round."""

    CHECKING_STORE = "E2D-W32", _wait(usual_seconds=10)
    """e2d has just started, and checks the store for a restore before etcd starts."""

    STANDS_STILL = "E2D-W45", _wait()
    """A turn of the control loop hangs, so nothing is decided."""

    AGENT_WAITS = "E2D-W49", _wait()
    """A backup agent cannot use etcd, or has not been able to read the store."""

    INSTANCES_AWAITED = "E2D-W60", _wait(looks_lost=True)
    """A restore waits for discovery to confirm that the old instances are gone."""

    NO_NEW_CLIENTS = "E2D-W73", _wait()
    """etcd answers only on old connections."""

    NO_ADDRESS = "E2D-W63", _wait()
    """The host does not have the node's address."""

    NOT_ADDED = "E2D-W79", _wait()
    """A node is not added, because of its quota or its version of etcd."""

    GAVE_UP = "E2D-H01", _halt()
    """etcd has failed so many times in a row that an operator should investigate."""

    UNREADABLE = "E2D-H02", _halt()
    """The data directory has contents that e2d cannot read."""

    LOST = "E2D-H03", _halt(looks_lost=True)
    """etcd once ran in this directory and its data is gone."""

    STILL_NOT_MOUNTED = "E2D-H04", _halt()
    """The data directory of a former member is still empty after ten minutes."""

    MUST_LISTEN_FIRST = "E2D-H06", _halt()
    """
    No cluster is created, because discovery lacks the configuration key that says which
    nodes to look for.
    """

    STORE_UNCLEAR = "E2D-H07", _halt()
    """e2d cannot determine whether the snapshot store is empty."""

    SNAPSHOT_REQUIRED = "E2D-H09", _halt()
    """``recovery.requireSnapshot`` is set, and the empty store has no permit."""

    VANISHED = "E2D-H10", _halt()
    """etcd runs on a data directory that is no longer there."""

    ELSEWHERE = "E2D-H12", _halt()
    """
    An already running etcd serves clients at an address that is no longer configured.
    """

    MEMBER_REMOVED = "E2D-H08", _halt()
    """This member was removed from its cluster for good."""

    CORRUPT = "E2D-H11", _halt()
    """etcd takes no writes: the data of its members differs."""

    NOT_ENOUGH = "E2D-H13", _halt(looks_lost=True, needs_members=True)
    """For ten minutes, too few members have had data to form a quorum."""

    TWO_LINEAGES = "E2D-H14", _halt()
    """Nodes with the same cluster name have the data of two different etcd clusters."""

    DATA_UNCLEAR = "E2D-H15", _halt()
    """A node's data is missing or unreadable, so no new cluster is created."""

    DISAGREE = "E2D-H16", _halt()
    """Nodes differ in ``requiredClusterSize`` or in their store."""

    ADDRESS_TAKEN = "E2D-H17", _halt()
    """Two nodes have one peer address."""

    CLONE = "E2D-H18", _halt()
    """Two nodes claim to be the same etcd member."""

    ROLLED_BACK = "E2D-H19", _halt()
    """A member's Raft log was rolled back, and the cluster needs it for a quorum."""

    KEYS_UNCLEAR = "E2D-H20", _halt()
    """e2d cannot use its own keys in etcd."""

    VERSION_UNFIT = "E2D-H22", _halt()
    """etcd is not started, because another etcd version has to run first."""

    STORE_HOLDS = "E2D-H23", _halt(looks_lost=True)
    """The store of snapshots is not empty, and this node has no data."""

    RESTORE_FAILED = "E2D-H24", _halt()
    """A restore has failed, or cannot go on."""

    REPLACED = "E2D-H25", _halt()
    """This node has data of a cluster that a restore has replaced."""

    TWO_IN_STORE = "E2D-H26", _halt(about_backups=True)
    """
    The snapshot store shows a second running cluster with the same backup history.
    """

    OTHER_CLUSTER = "E2D-H27", _halt()
    """A backup agent's etcd is not the one whose backups are in the store."""

    SEVERAL_MEMBERS = "E2D-H28", _halt()
    """A backup agent's address leads to more than one member."""

    STORE_EMPTIED = "E2D-H29", _halt(looks_lost=True)
    """
    The store is empty, but its old object versions or ``snapshot.copy`` have backups.
    """

    TWIN = "E2D-H30", _halt()
    """A cluster with these nodes' addresses or disks is alive in another network."""

    STORE_LEFT = "E2D-H31", _halt()
    """The cluster has moved its backups from this node's store to another one."""

    DATA_ELSEWHERE = "E2D-H32", _halt()
    """The data directory is empty, and the node has run one level above or below it."""

    NOT_PROTECTED = "E2D-H33", _halt()
    """A new cluster would serve other hosts without TLS or ``insecure``."""

    APART = "E2D-H21", _halt(needs_members=True)
    """Enough members have data, but they have reached no quorum for ten minutes."""

    ENCRYPTION_NOT_CHOSEN = "E2D-H34", _halt()
    """A new cluster would have a store, and nothing says whether to encrypt backups."""


_BY_TEXT = {code.value: code for code in Code}
_RISKS = [code.value for code in Code if code.traits.rank is Rank.RISK]


def traits_of(text: str) -> Traits:
    """The traits of a code as another node sent it, which may be a newer e2d."""
    if text in _BY_TEXT:
        return _BY_TEXT[text].traits
    return _halt() if text.startswith("E2D-H") else _wait()


def is_setting(text: str) -> bool:
    """Whether a code is that of a warning which may stand for months."""
    return traits_of(text).rank is Rank.SETTING


def urgency(text: str) -> tuple[Rank, int]:
    """The sort key of a code; lower is more urgent."""
    return traits_of(text).rank, _RISKS.index(text) if text in _RISKS else 0


def is_acknowledged(code: str, text: str, acknowledged: Iterable[str]) -> bool:
    """Whether an entry has a warning's code, and no words or a part of its text."""
    entries = (entry.replace("`", "").partition(" ") for entry in acknowledged)
    return any(
        listed.removesuffix(":") == code and words.strip() in text.replace("`", "")
        for listed, _, words in entries
    )
