"""
Checks whether a version of etcd can open the data and work with the other members.

Pure. Etcd supports upgrades by one minor version at a time
(https://etcd.io/docs/v3.6/upgrades/upgrade_3_6/), but reports a mistake late or never:

- Skipped minor versions: a 3.6 among members of 3.4 writes requests into the log that
  they do not know. They panic on them, and again at each start: the cluster is lost. A
  cluster of one member can go from 3.4 to 3.6 directly.
- Downgrades: an etcd exits at once if it is older than the cluster version
  (mustDetectDowngrade of ``server/etcdserver/api/membership/downgrade.go``), and from
  3.6 on also if it is older than the storage version
  (``server/storage/schema/schema.go``). ``etcdctl downgrade`` lowers both first; 3.4
  has a flag instead, from 3.4.32 on
  (https://etcd.io/docs/v3.6/downgrades/downgrade_3_5/).
- Promoted learners: 3.5.1 to 3.5.19 do not write a learner's promotion into the
  database (https://github.com/etcd-io/etcd/issues/19557). 3.6 counts the learners
  there, and exits if there are too many. If there are fewer, it lists voters as
  learners until its first start after its next snapshot (SyncLearnerPromotionIfNeeded).
- Peer URLs: the same versions do not write a changed one either. After a switch to TLS,
  3.6 would call all members without it.
- Former members: a restore by etcdctl 3.4 leaves them in the database. They are members
  again to 3.6, which panics on their removal, and again at each start
  (https://github.com/etcd-io/etcd/issues/20967).
- Requests of version 2: members up to 3.5 publish their names by them. 3.7.0 to
  3.7.3 panic if one is in the log (``server/etcdserver/apply/apply.go``). From 3.6 on,
  etcd panics on such a request of a client (``apply_v2.go``), and 3.6 refuses a Raft
  snapshot with v2 keys (AssertNoV2StoreContent of ``server/storage/util.go``).
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from attrs import frozen

from e2d.advice import ELSEWHERE, Advice, Command
from e2d.advice.chart import NEWER_ETCD
from e2d.etcd.data.database import DataFormat
from e2d.model import ChildProblem, EtcdVersion, NodeName, ProblemKind
from e2d.model.etcd import MinorVersion, line_text

_DATABASE_HAS_MEMBERS: MinorVersion = (3, 6)
"""The first etcd version that reads its member list from the database."""

_WRITES_PROMOTIONS = EtcdVersion(3, 5, 26)
"""
The version that etcd's guide requires before an upgrade to 3.6.

This version repairs the member list in etcd's database: it records learner promotions
that earlier versions left out, and deletes removed members (changelog of 3.5).
"""

_REPAIR_MEMBERS = Advice(
    f"run etcd {_WRITES_PROMOTIONS} or a later 3.5 on every member first,"
    " and then run ",
    Command("e2d restart", where=ELSEWHERE),
    " on each",
)

REQUIRED_TO_UPGRADE = {(3, 5): _WRITES_PROMOTIONS, (3, 6): EtcdVersion(3, 6, 11)}
"""
The etcd release that all members need before an upgrade from each minor version.

For 3.6, see https://etcd.io/docs/v3.7/upgrades/upgrade_3_7/.
"""

WITHOUT_V2: MinorVersion = (3, 6)
"""The first version of etcd that has no ``--enable-v2``: see its CHANGELOG-3.6."""

_DOWNGRADE_FLAG = "next-cluster-version-compatible"
_SKIP_V2_CHECK = "write-only-skip-check"


@frozen
class PeerEtcd:
    """
    The etcd of another node that is alive.

    :param name: the name of the node.
    :param version: the version of its etcd.
    :param is_member: the node has a member's data.
    :param serves: its etcd serves, as a voter or a learner.
    """

    name: NodeName
    version: EtcdVersion
    is_member: bool
    serves: bool = False


def next_line(
    present: MinorVersion, cluster: MinorVersion, wanted: MinorVersion
) -> MinorVersion:
    """
    The minor version of etcd on which a member restarts, on its way to ``wanted``.

    :param cluster: the cluster version. A member ahead of it waits for the others.
    """
    major, minor = present
    if wanted < present:
        return major, minor - 1
    if wanted > present and cluster == present:
        return major, minor + 1
    return present


def panics_on_v2_member_requests(version: EtcdVersion) -> bool:
    """
    Whether an etcd version panics on the v2 requests in its WAL by which members up to
    3.5 publish their names.
    """
    return EtcdVersion(3, 7, 0) <= version < EtcdVersion(3, 7, 4)


def reads_members_from_database(version: EtcdVersion) -> bool:
    """
    Whether an etcd version takes its member list from the database.

    Only such a version needs that list compared with the log's, which is slow.
    """
    return version.line >= _DATABASE_HAS_MEMBERS


def upgrade_problem(
    version: EtcdVersion,
    data: DataFormat | None,
    peers: Iterable[PeerEtcd],
    *,
    max_learners: int,
    flags: Sequence[str],
) -> ChildProblem | None:
    """
    The reason not to start this version of etcd here yet, None if there is none.

    :param data: the format of the data; None if there is no data, or if it can't be
        read.
    :param peers: the other nodes that take part in the cluster.
    :param max_learners: how many learners this etcd accepts.
    :param flags: the flags that this etcd gets.
    """
    # The cluster version is that of the oldest member. If it is ours, an older etcd
    # that a peer reports is only installed, and does not run.
    is_cluster_version = data is not None and data.cluster_version == version.line
    skipped = None if is_cluster_version else _peer_version_problem(version, peers)
    if skipped is not None or data is None:
        return skipped
    if needed := newer_line_needed(version, data, flags):
        return _too_old_problem(version, needed)
    cluster = data.cluster_version
    if (
        cluster is not None
        and data.member_count > 1
        and _skips_minor_version(cluster, version)
    ):
        return _skipped_version_problem(
            f"the cluster runs etcd {line_text(cluster)}", cluster, version
        )
    problem = _data_format_problem(version, data, max_learners)
    return problem or _v2_problem(version, data, flags)


def unchecked_problem(
    version: EtcdVersion, data: DataFormat | None
) -> ChildProblem | None:
    """
    The reason why e2d cannot check existing data for an etcd version; None if it can.

    :param data: None if the database can't be read.
    """
    doubt = f"e2d cannot check whether etcd {version} can run on this data"
    if data is None:
        return version_problem(
            f"{doubt}: member/snap/db is unreadable", "check that file, and try again"
        )
    if data.v2.unread is None:
        return None
    return version_problem(
        f"{doubt}: {data.v2.unread}",
        "first restart the present etcd once with etcd.extraArgs {snapshot-count: 1},"
        " or see `e2d explain E2D-H22`",
    )


def _peer_version_problem(
    version: EtcdVersion, peers: Iterable[PeerEtcd]
) -> ChildProblem | None:
    """A problem if this etcd is more than one minor version ahead of another member."""
    oldest = min(peers, key=lambda peer: peer.version.line, default=None)
    if oldest is None or not _skips_minor_version(oldest.version.line, version):
        return None
    who = f"{oldest.name} runs etcd {oldest.version}"
    return _skipped_version_problem(who, oldest.version.line, version)


def _data_format_problem(
    version: EtcdVersion, data: DataFormat, max_learners: int
) -> ChildProblem | None:
    """
    A problem if this etcd would use stale members, learners or peer URLs from the
    database.
    """
    if reads_members_from_database(version) and data.has_other_members:
        return version_problem(
            f"etcd {version} would bring back former members: the member list in the"
            " database is out of date, as after a restore by etcd 3.4",
            _REPAIR_MEMBERS,
        )
    # With a storage version, 3.6 has run on this data before, and can run again.
    mistaken = data.promoted_count if data.storage_version is None else 0
    if version.line >= _DATABASE_HAS_MEMBERS and (
        mistaken or data.learner_count > max_learners
    ):
        return version_problem(
            f"etcd {version} would mistake voters for learners: up to 3.5.19, etcd"
            " does not record in its database that a learner was promoted",
            _REPAIR_MEMBERS,
        )
    stale = data.has_stale_schemes and data.member_count > 1
    if reads_members_from_database(version) and stale:
        return version_problem(
            f"etcd {version} would use the peer URLs from before the switch to TLS: up"
            " to 3.5.19, etcd does not record a new peer URL in its database",
            Advice(
                f"run etcd {_WRITES_PROMOTIONS} or a later 3.5 on every member first,"
                " and set each voter's peer URL again: ",
                Command("e2d etcdctl member update ID --peer-urls=URL"),
            ),
        )
    return None


def _v2_problem(
    version: EtcdVersion, data: DataFormat, flags: Sequence[str]
) -> ChildProblem | None:
    """A problem if the data has v2 API keys or requests that this etcd refuses."""
    clients = data.v2.client_requests and version.line >= WITHOUT_V2
    if clients or (data.v2.member_requests and panics_on_v2_member_requests(version)):
        reader = (data.cluster_version or (3, 5)) if clients else (3, 6)
        return version_problem(
            f"etcd's write-ahead log contains v2 API requests that etcd {version}"
            " cannot read",
            f"run etcd {line_text(reader)} here first, once with etcd.extraArgs"
            " {snapshot-count: 1}, so that etcd no longer needs to read those requests",
        )
    if data.v2.keys and version.line == (3, 6) and not gives_up_v2_keys(flags):
        return version_problem(
            f"the data contains v2 API keys or users, which etcd {version} refuses",
            "if they are no longer needed, set etcd.extraArgs"
            f" {{v2-deprecation: {_SKIP_V2_CHECK}}} on every member",
        )
    return None


def gives_up_v2_keys(flags: Sequence[str]) -> bool:
    """Whether the operator has told etcd that its v2 keys are no longer needed."""
    return any(flag.endswith(_SKIP_V2_CHECK) for flag in flags)


def newer_line_needed(
    version: EtcdVersion, data: DataFormat, flags: Sequence[str]
) -> MinorVersion | None:
    """The minor version that the data needs, if this etcd is too old; else None."""
    # Up to 3.5, etcd ignores the storage version.
    storage = data.storage_version if version.line >= _DATABASE_HAS_MEMBERS else None
    needed = max(filter(None, (version.line, data.cluster_version, storage)))
    return None if needed == version.line or _has_downgrade_flag(flags) else needed


def _has_downgrade_flag(flags: Sequence[str]) -> bool:
    """Whether the flags allow etcd 3.4 to run on data of etcd 3.5."""
    given = [flag.lstrip("-").partition("=") for flag in flags]
    return any(flag == _DOWNGRADE_FLAG and value != "false" for flag, _, value in given)


def _skips_minor_version(line: MinorVersion, version: EtcdVersion) -> bool:
    return version.line > (line[0], line[1] + 1)


def _skipped_version_problem(
    who: str, line: MinorVersion, version: EtcdVersion
) -> ChildProblem:
    major, minor = line
    return version_problem(
        f"{who}, so etcd {version} cannot be started here: etcd must be upgraded one"
        " minor version at a time",
        f"run etcd {major}.{minor + 1} on every member first",
    )


def _too_old_problem(version: EtcdVersion, line: MinorVersion) -> ChildProblem:
    major, minor = line
    previous = f"{major}.{minor - 1}"
    how: str = Advice(
        Command("e2d etcdctl downgrade enable", previous),
        ", which takes effect within seconds",
    )
    if line == (3, 5):
        how = f"etcd.extraArgs {{{_DOWNGRADE_FLAG}: true}}, in 3.4.32 or later"
    return version_problem(
        f"the data was written by etcd {line_text(line)}, and the installed etcd"
        f" {version} is older",
        Advice(
            f"run etcd {line_text(line)} here; a downgrade goes one minor version at a"
            f" time, first to {previous} with ",
            how,
        ),
        NEWER_ETCD,
    )


def version_problem(
    message: str, remedy: str, setting: str | None = None
) -> ChildProblem:
    """Build the problem report that says why a version of etcd cannot be started."""
    kind = ProblemKind.VERSION_UNFIT
    return ChildProblem(kind=kind, message=message, remedy=remedy, setting=setting)
