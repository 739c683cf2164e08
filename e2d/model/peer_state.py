"""The state that nodes of a cluster exchange directly, beyond the gossiped metadata."""

from __future__ import annotations

from enum import Enum

from attrs import field, frozen

from e2d.formats.peer_urls import usual_spellings
from e2d.model.bootstrap import BootstrapRecord, Invitation
from e2d.model.etcd import DataEnd, LogPosition, MinorVersion, line_text, parse_line
from e2d.model.gossip import MemberRef
from e2d.model.identities import ClusterID, MemberID, NodeID, NodeName
from e2d.model.maintenance import MaintenanceReport
from e2d.model.recovery import RecoveryState
from e2d.model.summary import MAX_SETTING_TEXT, NodeSummary, Setting
from e2d.model.trust import TrustReport

MAX_CONFIRMATIONS = 24
"""The most confirmations that are kept: one for the size, and one for each member."""

_MAX_VALUE = 400
"""The character limit of a value: enough for a size that names all members."""


@frozen(order=True)
class Confirmation:
    """
    A node's word that the value of a key in etcd is the wish of an operator.

    :param serial: of two confirmations of one key, the higher one counts.
    :param member_id: the member that a removal request names; 0 for the target size.
    """

    serial: int
    cluster_id: ClusterID
    member_id: MemberID
    value: str

    def values(self) -> list[object]:
        """Encode the confirmation as a list, for other nodes and for the disk."""
        return [self.serial, self.cluster_id, self.member_id, self.value]


def read_confirmations(values: object) -> tuple[Confirmation, ...]:
    """Decode confirmations, without the invalid ones."""
    if not isinstance(values, list):
        return ()
    return tuple(filter(None, map(_confirmation, values[:MAX_CONFIRMATIONS])))


def _confirmation(values: object) -> Confirmation | None:
    match values:
        case [int(serial), int(cluster), int(member), str(value), *_] if (
            abs(serial) < 2**63
            and 0 <= min(cluster, member) <= max(cluster, member) < 2**64
            and len(value) <= _MAX_VALUE
            and value.isascii()
        ):
            return Confirmation(serial, ClusterID(cluster), MemberID(member), value)
    return None


LINE_PENDING = (0, 0)
"""Stands for etcd's minor version in the moment until the program has told it."""

_MAX_SETTINGS = 200


def read_settings(values: object) -> tuple[Setting, ...]:
    """Decode a node's settings, without the invalid ones."""
    entries = values[:_MAX_SETTINGS] if isinstance(values, list) else ()
    return tuple(filter(None, map(_setting, entries)))


def _setting(values: object) -> Setting | None:
    match values:
        case [str(key), str(text), int(keeps), *_] if (
            max(len(key), len(text)) <= MAX_SETTING_TEXT and (key + text).isprintable()
        ):
            return Setting(key, text, keeps)
    return None


@frozen(kw_only=True)
class Admission:
    """
    What a cluster demands of a new member.

    :param quota_bytes: the least quota.
    :param line: the oldest minor version of etcd among the members; None if not known.
    """

    quota_bytes: int
    line: MinorVersion | None

    def values(self) -> list[object]:
        """Encode the demands as a list, for other nodes."""
        return [self.quota_bytes, self.line and line_text(self.line)]

    @classmethod
    def from_values(cls, values: object) -> Admission | None:
        """Decode another node's demands; None if they are invalid."""
        match values:
            case [int(quota), line, *_]:
                return cls(quota_bytes=quota, line=parse_line(str(line)))
            case _:
                return None


class DataKind(Enum):
    """What is in a node's data directory, in one word."""

    EMPTY = "empty"
    """The data directory is empty, and there is no record of any earlier data."""
    NEVER_WRITTEN = "unborn"
    """etcd was started, but never wrote anything."""
    HOLDS = "holds"
    """The data directory holds a member's data, in use by etcd or not."""
    LOST = "lost"
    """etcd once ran in the data directory, and its data is gone."""
    MISSING = "missing"
    """
    The data has been missing for a short time, perhaps as the disk is not mounted.
    """
    LONG_MISSING = "missed"
    """The data has been missing for so long that the node may join as a new member."""
    UNREADABLE = "unreadable"
    """The data directory has contents that e2d cannot read."""
    SWAPPING = "swapping"
    """e2d has begun to set the node's etcd data aside, and has not finished."""


@frozen(kw_only=True)
class SeenPosition:
    """
    A lower bound of how long a member's Raft log was when the member last answered.

    :param term: the member's term in the same answer.
    :param index: the index of an entry that was on its disk by then.
    """

    cluster_id: ClusterID
    member_id: MemberID
    term: int
    index: int


@frozen(kw_only=True)
class Voter:
    """
    A voter, as in etcd's list of members.

    :param name: None: it was never started.
    :param peer_urls: where the other members expect it, as a node advertises them.
    """

    member_id: MemberID
    name: str | None
    peer_urls: tuple[str, ...] = field(converter=usual_spellings)


@frozen(kw_only=True)
class VoterList:
    """
    The voters of a cluster, as far as a node knows.

    :param last: the log position at which the list was valid. Of two lists the later
        one counts; None: not known, so any other list counts more.
    """

    cluster_id: ClusterID
    last: LogPosition | None
    voters: tuple[Voter, ...]


@frozen
class ChangeLogState:
    """
    A node's report on how far the change log is behind etcd, and on what the backups
    lack.

    :param lag_seconds: an upper bound on the lag, rounded up so that it changes rarely;
        None unless this node writes the log.
    :param users_seconds: for how long a change of etcd's users, roles or authentication
        may have been without a snapshot, as in `e2d.model.summary.LossCost`.
    :param unrestorable: why the configured keys do not open the newest backup.
    :param is_on: False if the log is switched off.
    :param users_unknown: whether e2d cannot find out if users or roles have changed.
    """

    lag_seconds: int | None = None
    users_seconds: int | None = None
    unrestorable: str | None = None
    is_on: bool = True
    users_unknown: bool = False

    def values(self) -> list[object]:
        """Encode the state of the change log as a list, for other nodes."""
        lacks = [self.users_seconds, self.unrestorable and self.unrestorable[:200]]
        if self.users_unknown:
            lacks.append(True)
        first = self.lag_seconds if self.is_on else "off"
        return [first, *(lacks if any(lacks) else ())]

    @classmethod
    def from_values(cls, values: object) -> ChangeLogState | None:
        """
        Decode another node's report on the change log.

        :return: None if it is invalid.
        """
        if not isinstance(values, list) or not values:
            return None
        # A sender may leave out the trailing values, or append more.
        first, users, unrestorable, unknown = [*values, None, None, None][:4]
        lag, users = (
            seconds if isinstance(seconds, int) and 0 <= seconds <= 2**32 else None
            for seconds in (first, users)
        )
        if not (isinstance(unrestorable, str) and unrestorable.isprintable()):
            unrestorable = None
        state = cls(lag, users, unrestorable, first != "off", unknown is True)
        return state if first in (lag, "off") else None


@frozen(kw_only=True)
class PeerState:
    """
    The state that a node sends to each node of its cluster, periodically and at each
    change.

    :param data: the state of the sender's data directory; None if it is not known now.
    :param member: the member whose data it holds or held; None: none, or not known.
    :param required_size: its ``requiredClusterSize``.
    :param bootstrap_record: its record of proposals; None: it can't be read.
    :param store: a short hash of its snapshot store's URL; None if it offers none: see
        `e2d.cluster.announcement.NoStore`.
    :param paused: whether an operator has paused it.
    :param unanswered: etcd members that do not answer it.
    :param invitation: its offer to a node to join, if it is the coordinator.
    :param seen_positions: log positions of members that do not answer it now, or did
        not a moment ago.
    :param data_holders: some or all of the nodes that have reported to the sender that
        they hold data of the cluster; empty while the sender holds data itself.
    :param voter_list: the voters that it knows; sent while its etcd has no quorum.
    :param cannot_act: whether it can't change the membership though its etcd serves,
        since etcd denies it or its data directory is gone.
    :param max_learners: how many learners its etcd allows in the cluster.
    :param recovery: what it knows of recoveries; None: nothing.
    :param trust: its CA, and its part in a rotation; None: no TLS, or not known.
    :param instance_id: the id of the node's machine, as discovered since its e2d
        started.
    :param maintenance: its quota, and whether it can defragment.
    :param change_log: the state of the sender's change log, if it has one.
    :param summary: the sender's status, for other nodes to display; None if the report
        would be too long with it.
    :param confirmations: the confirmed values of e2d's keys.
    :param ignores_new_clients: whether its etcd answers only on old connections.
    :param copies_database: whether its etcd is receiving a snapshot or defragmenting.
    :param settings: its values of the shared keys.
    :param only_line: the minor version of its etcd, or `LINE_PENDING`; None if it can
        choose among several, or has none that works.
    :param admission: sent by the coordinator while it refuses a node.
    :param store_id: as in `e2d.cluster.policy.Policy`.
    :param spares: the nodes that wait only because the cluster has all its members;
        sent by the coordinator.
    :param data_end: where its data ends, until etcd serves; None from e2d 1.6.
    """

    data: DataKind | None
    member: MemberRef | None
    required_size: int
    bootstrap_record: BootstrapRecord | None
    store: str | None = None
    paused: bool = False
    unanswered: tuple[MemberID, ...] = ()
    invitation: Invitation | None = None
    seen_positions: tuple[SeenPosition, ...] = ()
    data_holders: tuple[NodeName, ...] = ()
    voter_list: VoterList | None = None
    cannot_act: bool = False
    max_learners: int = 1
    recovery: RecoveryState | None = None
    trust: TrustReport | None = None
    instance_id: str | None = None
    maintenance: MaintenanceReport | None = None
    change_log: ChangeLogState | None = None
    summary: NodeSummary | None = None
    confirmations: tuple[Confirmation, ...] = ()
    ignores_new_clients: bool = False
    copies_database: bool = False
    settings: tuple[Setting, ...] = ()
    only_line: MinorVersion | None = None
    admission: Admission | None = None
    store_id: str | None = None
    spares: tuple[NodeID, ...] = ()
    data_end: DataEnd | None = None

    @property
    def offers_store(self) -> bool:
        """Whether the sender has a snapshot store, and is willing to write to it."""
        return self.store is not None

    @property
    def has_store(self) -> bool:
        """Whether a snapshot store is configured on the sender, offered or not."""
        return self.offers_store or self.store_id is not None


@frozen(kw_only=True)
class PeerReport:
    """
    A node's gossiped state, with the sender's identity and a sequence number.

    Reports of one node are ordered by incarnation and then by sequence.

    :param incarnation: the node's incarnation in the ring when it made the report.
    :param sequence: rises with each report, also across restarts of e2d.
    :param cluster_name: the configured ``cluster.name``.
    :param state: None: the node's version doesn't send one.
    """

    node_id: NodeID
    name: NodeName
    incarnation: int
    sequence: int
    cluster_name: str
    state: PeerState | None = None
