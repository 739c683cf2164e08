"""
Fakes of the running daemon, for tests of the API and the commands.

They report what a test gave them, and record the commands that they get.
"""

from __future__ import annotations

from collections.abc import Sequence
from datetime import UTC, datetime

from attrs import define, evolve, field

from zope.interface import implementer

from e2d.cluster.etcd_keys import LastSnapshot
from e2d.interfaces import (
    ClusterChangeRefused,
    IClusterControl,
    IDaemonControl,
    IDaemonView,
    ISnapshotControl,
    SnapshotFailed,
)
from e2d.model import (
    ClusterID,
    DataKind,
    EtcdMember,
    EtcdRole,
    EtcdStatus,
    GossipState,
    MemberID,
    Pause,
    Revision,
    RingTraffic,
)
from e2d.status.report import (
    ChildReport,
    ClusterReport,
    Decision,
    LoopReport,
    NodeReport,
    PlanReport,
    Report,
)
from e2d.status.ring_report import RingMemberReport, RingReport
from e2d.status.timeline import Timeline

__all__ = [
    "FakeClusterControl",
    "FakeDaemon",
    "FakeSnapshotControl",
    "failed_report",
    "gossiping_report",
    "ring_member",
    "serving_report",
    "starting_report",
    "unnamed_node",
]

MEMBER = EtcdMember(
    member_id=MemberID(0x8E9E05C52164694D),
    name="n1",
    role=EtcdRole.VOTER,
    peer_urls=("http://127.0.0.1:2380",),
    client_urls=("http://127.0.0.1:2379",),
)


def serving_report() -> Report:
    """A single node that has served for two minutes and ten seconds."""
    return Report(
        at=datetime(2026, 1, 2, 3, 4, 5, tzinfo=UTC),
        node=NodeReport(
            name="n1",
            node_id="00000000000000a1",
            cluster_name="e2d",
            e2d_version="0.1.0",
            pid=4242,
            started_at=datetime(2026, 1, 2, 3, 1, 54, tzinfo=UTC),
            data_dir="/var/lib/e2d",
            config="/etc/e2d/config.yaml",
            socket="/run/e2d/e2d.sock",
        ),
        child=ChildReport(
            state="serving",
            pid=4243,
            version="3.5.16",
            binary="/usr/bin/etcd",
            adopted=False,
            for_seconds=130.0,
            starts=1,
            failures_in_a_row=0,
            client_url="http://127.0.0.1:2379",
            peer_url="http://127.0.0.1:2380",
        ),
        cluster=ClusterReport(
            status=EtcdStatus(
                cluster_id=ClusterID(0xCDF818194E3A8C32),
                member_id=MEMBER.member_id,
                leader=MEMBER.member_id,
                role=EtcdRole.VOTER,
                revision=Revision(12),
                raft_term=2,
                raft_index=15,
                raft_applied_index=15,
                version="3.5.16",
                db_size_bytes=20480,
                db_size_in_use_bytes=16384,
            ),
            members=(MEMBER,),
            alarms=(),
        ),
        data="holds member 8e9e05c52164694d",
        data_kind=DataKind.HOLDS,
        plan=PlanReport(
            kind="content",
            code=None,
            reason="etcd serves with quorum",
            remedy=None,
            steps=(),
            look_again_seconds=5.0,
        ),
        loop=LoopReport(
            turns=27,
            failures=0,
            last_success_at=datetime(2026, 1, 2, 3, 4, 4, tzinfo=UTC),
            last_success_age_seconds=1.0,
            problem=None,
        ),
        pause=None,
        safe_to_stop=False,
    )


def unnamed_node() -> NodeReport:
    """A node before the first turn of its loop."""
    return evolve(serving_report().node, name=None, node_id=None)


def starting_report() -> Report:
    """The same node three seconds after etcd's first start."""
    report = serving_report()
    return evolve(
        report,
        child=evolve(report.child, state="starting", for_seconds=3.0, version=None),
        cluster=ClusterReport(status=None, members=None, alarms=None),
        data="not read while etcd runs",
        plan=PlanReport(
            kind="wait",
            code="E2D-W01",
            reason="etcd has been starting for 3 s and does not serve yet",
            remedy=None,
            steps=(),
            look_again_seconds=1.0,
        ),
    )


def failed_report() -> Report:
    """The same node after etcd exited twice, four seconds before the third start."""
    problem = "127.0.0.1:2379 is in use by another process"
    remedy = "stop that process or change clientAddr"
    report = starting_report()
    return evolve(
        report,
        child=evolve(
            report.child,
            state="failed",
            pid=None,
            version="3.5.16",
            for_seconds=None,
            starts=2,
            failures_in_a_row=2,
            problem=problem,
            remedy=remedy,
            retry_in_seconds=4.0,
        ),
        data="empty",
        data_kind=DataKind.EMPTY,
        plan=PlanReport(
            kind="wait",
            code="E2D-W03",
            reason=problem,
            remedy=remedy,
            steps=(),
            look_again_seconds=4.0,
        ),
    )


def ring_member(
    name: str, rank: GossipState = GossipState.ALIVE, for_seconds: float = 7800.0
) -> RingMemberReport:
    """Another node of e2d in the ring that is not a member of etcd yet."""
    return RingMemberReport(
        name=name,
        local=False,
        address=f"10.0.0.{name[1:]}:7980",
        rank=rank.value,
        for_seconds=for_seconds,
        incarnation=2,
        kind="e2d",
        own_cluster=True,
        status="pending",
        node_id=f"00000000000000{name}",
        client_url=f"http://10.0.0.{name[1:]}:2379",
        peer_url=f"http://10.0.0.{name[1:]}:2380",
        e2d_version="0.1.0",
    )


def gossiping_report(*others: RingMemberReport) -> Report:
    """
    The serving node in a healthy ring.

    :param others: the other nodes in the ring, in the order of a report.
    """
    local = evolve(
        ring_member("n1", for_seconds=130.0),
        local=True,
        status="running",
        etcd_version="3.5.16",
        cluster_id="cdf818194e3a8c32",
        member_id="8e9e05c52164694d",
    )
    members = (local, *others)
    ring = RingReport(
        problem=None,
        for_seconds=131.0,
        ranks={
            rank.value: sum(each.rank == rank.value for each in members)
            for rank in GossipState
        },
        members=members,
        left_out=0,
        clashes=(),
        unmet=(),
        encrypted=True,
        health_score=0,
        queue_length=0,
        traffic=RingTraffic(
            packets_in=120,
            packets_out=130,
            bytes_in=12000,
            bytes_out=13000,
            packets_dropped={"label": 3, "early": 1},
            streams_in=4,
            streams_out=5,
            streams_failed={"timeout": 2},
            suspicions=1,
            refutations=0,
        ),
    )
    return evolve(serving_report(), ring=ring)


@implementer(IDaemonView, IDaemonControl)
@define(eq=False)
class FakeDaemon:
    """
    Returns the report that a test gave it, and records commands.

    :param current: the report.
    :param past: the decisions.
    :param stored: what `timeline` returns.
    :param is_alive: what `alive` returns.
    :param refusal: raised by each command, unless it is None.
    :param not_applied: what `restart_etcd` returns.
    :param told: every command with its sender, in order.
    """

    current: Report = field(factory=serving_report)
    past: tuple[Decision, ...] = ()
    is_alive: bool = True
    refusal: Exception | None = None
    not_applied: Sequence[str] = ()
    told: list[tuple[str, str]] = field(factory=list)
    stored: Timeline | None = None

    def report(self) -> Report:
        """Return `current`."""
        return self.current

    def decisions(self) -> Sequence[Decision]:
        """Return `past`."""
        return self.past

    def timeline(self) -> Timeline | None:
        """Return `stored`."""
        return self.stored

    def alive(self) -> bool:
        """Return `is_alive`."""
        return self.is_alive

    async def pause(self, pause: Pause) -> None:
        """Show the pause in the report."""
        self._obey("pause", pause.by)
        self.current = evolve(self.current, pause=pause)

    async def resume(self, by: str) -> Pause | None:
        """Remove the pause from the report."""
        self._obey("resume", by)
        ended = self.current.pause
        self.current = evolve(self.current, pause=None)
        return ended

    async def restart_etcd(self, by: str) -> Sequence[str]:
        """Show one more start in the report, and an etcd that serves."""
        self._obey("restart", by)
        child = self.current.child
        self.current = evolve(
            self.current,
            child=evolve(child, state="serving", starts=child.starts + 1, problem=None),
        )
        return self.not_applied

    def _obey(self, command: str, by: str) -> None:
        if self.refusal is not None:
            raise self.refusal
        self.told.append((command, by))


@implementer(IClusterControl)
@define(eq=False)
class FakeClusterControl:
    """
    Accepts requests for membership changes and records them.

    :param members: the names or ids of the members.
    :param refusal: why requests are refused; None: they are accepted.
    :param told: every request with its sender, in order.
    :ivar chosen: the members that the last `scale` chose to remove.
    """

    members: tuple[str, ...] = ("n1",)
    refusal: str | None = None
    told: list[tuple[str, str | int, str]] = field(factory=list)
    chosen: tuple[str, ...] = ()

    async def remove_member(self, member: str, by: str) -> str:
        """Record it, if there is such a member."""
        self._note("remove", self._known(member), by)
        return f"{member} is removed"

    async def replace_member(self, member: str, by: str) -> str:
        """Record it, if there is such a member."""
        self._note("replace", self._known(member), by)
        return f"{member} is removed when another node can take its seat"

    async def cancel_removal(self, member: str, by: str) -> str:
        """Record it, if there is such a member."""
        self._note("cancel", self._known(member), by)
        return f"{member} stays"

    def members_to_remove(
        self, size: int, chosen: Sequence[str]
    ) -> Sequence[EtcdMember]:
        """The chosen members, then the last ones of the list."""
        going = [*map(self._known, chosen), *reversed(self.members)]
        return [
            EtcdMember(
                member_id=MemberID(1 + self.members.index(name)),
                name=name,
                peer_urls=(),
                client_urls=(),
            )
            for name in [*dict.fromkeys(going)][: max(0, len(self.members) - size)]
        ]

    async def scale(self, size: int, by: str, chosen: Sequence[str] = ()) -> str:
        """Record it."""
        if size % 2 == 0:
            raise ClusterChangeRefused(f"{size} is even: give an odd number")
        self._note("scale", size, by)
        self.chosen = tuple(chosen)
        return f"the cluster is to have {size} members"

    def _known(self, member: str) -> str:
        if member not in self.members:
            raise ClusterChangeRefused(
                f"no member is called {member}: see `e2d status`"
            )
        return member

    def _note(self, command: str, what: str | int, by: str) -> None:
        if self.refusal is not None:
            raise ClusterChangeRefused(self.refusal)
        self.told.append((command, what, by))


@implementer(ISnapshotControl)
@define(eq=False)
class FakeSnapshotControl:
    """
    Has one snapshot. The first call takes it, and later ones find no changes.

    :param refusal: why no snapshot can be taken; None: it can.
    :ivar asked: how often one was requested.
    """

    refusal: str | None = None
    asked: int = 0

    def record_last(self) -> None:
        """It has recorded all."""

    async def save_changes(self, *, prune: bool = True) -> tuple[LastSnapshot, bool]:
        """Count the request."""
        self.asked += 1
        if self.refusal is not None:
            raise SnapshotFailed(self.refusal)
        newest = LastSnapshot(
            name="a/b/c-0badf00d",
            revision=12,
            taken_at=datetime(2026, 1, 2, 3, 4, 5, tzinfo=UTC),
            stored_bytes=4096,
            state="",
        )
        return newest, self.asked == 1
