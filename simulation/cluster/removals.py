"""
Whether members of a simulated cluster are removed too early.

Note [When a member counts as replaced]
---------------------------------------
A member may be removed after thirty seconds of silence if a live node has its name or
its URL and reports that it is empty or has lost its data. This is so for a machine that
was replaced, for a machine on which another disk was mounted over the one with the
data, and for a machine that is configured with the address of another one that is away.
A directory that only misses its data reports that for a while before it counts. The
node that acts can neither know what is on disks that are not mounted nor ask a machine
that is off, so none of that protects the member. A node that can't read its disk
reports nothing new: its last report counts. Without such a node the member is dead at
most.

A node that is frozen or down counts as alive until the ring has settled without it. It
need not always be the same node: the rule asks for *a* live node, so one may take over
from another that is not missed yet. See "Removal needs evidence" in
docs/internals/safety.rst.

Note [A removal is judged when it is sent]
------------------------------------------
A removal may take effect some seconds after it was sent, when its sender has given up
and the member is back. That breaks no rule: a change is not sent if the state that it
was compared with is over a second old, and the member list is read again after a lost
answer. Nobody can call a request back, and etcd makes its own checks when it arrives.
So the knowledge at the time of sending decides whether the member may be removed. What
must hold after every change, such as quorum, is checked when the removal takes effect.
"""

from __future__ import annotations

from attrs import define, field, frozen

from e2d.cluster.policy import Policy
from e2d.model import EtcdMember, EtcdRole, MemberID, Missing
from simulation.cluster.daemon import Host
from simulation.cluster.simulation import ClusterSimulation, keys_of, size_of
from simulation.etcd.member import FakeEtcd, MembershipChange
from simulation.etcd.raft import FakeConsensus
from simulation.swim.simulation import PropertyViolated

__all__ = ["RemovalChecks", "Replacements"]


@define
class _Vacancy:
    """
    How long a node has been without data.

    :param since: when it was first without data.
    :param last: when it was last seen so.
    :param missing: whether another disk should have been there then.
    """

    since: float
    last: float
    missing: bool


@define(eq=False)
class Replacements:
    """Records which running nodes have had no data, and for how long."""

    _simulation: ClusterSimulation
    _vacancies: dict[int, _Vacancy] = field(factory=dict, init=False)

    def look(self) -> None:
        """Look at each host. Call it at each moment."""
        now = self._simulation.now
        for host in self._simulation.hosts:
            before = self._vacancies.get(host.number)
            missed = self._simulation.ring.missed
            known = before is not None and now - before.last <= missed
            if known and before is not None and _cannot_tell(host):
                before.last = now
            elif _is_vacant(host):
                self._vacancies[host.number] = _Vacancy(
                    since=before.since if known and before is not None else now,
                    last=now,
                    missing=_misses(host),
                )

    def known_for(self, member: EtcdMember, policy: Policy) -> float | None:
        """
        See Note [When a member counts as replaced].

        :return: for how many seconds its replacement may have been known; None: it has
            none.
        """
        vacancies = [
            vacancy
            for host in self._simulation.hosts
            if (vacancy := self._vacancies.get(host.number)) is not None
            and _has_place(host, member)
        ]
        now, since = self._simulation.now, None
        for vacancy in sorted(vacancies, key=lambda each: -each.last):
            until = now if since is None else min(since, now)
            if until - vacancy.last <= self._simulation.ring.missed:
                began = _counts_from(vacancy, policy)
                since = began if since is None else min(since, began)
        return None if since is None else now - since


def _counts_from(vacancy: _Vacancy, policy: Policy) -> float:
    return vacancy.since + (policy.missing_patience if vacancy.missing else 0.0)


def _is_up(host: Host) -> bool:
    daemon = host.daemon
    return daemon is not None and not daemon.dead and daemon.paused_at is None


def _cannot_tell(host: Host) -> bool:
    """Whether the daemon runs, but can't even read the id of its disk."""
    return _is_up(host) and host.machine.mount.disk.failing is not None


def _is_vacant(host: Host) -> bool:
    """Whether the daemon runs, and its disk has no data of any member."""
    disk = host.machine.mount.disk
    return (
        _is_up(host)
        and disk.failing is None
        and disk.pending_start is None
        and (disk.etcd is None or not disk.etcd.node.log)
    )


def _misses(host: Host) -> bool:
    """Whether another disk should be mounted there."""
    mount = host.machine.mount
    return isinstance(mount.disk.state(mount.breadcrumb), Missing)


def _has_place(host: Host, member: EtcdMember) -> bool:
    """Whether a host has the member's address, or once had its data."""
    mount = host.machine.mount
    lived, crumb = mount.disk.last_member, mount.breadcrumb
    were: set[MemberID | None] = {
        None if lived is None else lived.member_id,
        None if crumb is None else crumb.member_id,
    }
    peer_url = f"http://10.0.0.{host.address}:2380"
    return peer_url in member.peer_urls or member.member_id in were


DRIFT = 0.98
"""Part of a period that must have passed: clocks are a little fast or slow."""

LOOKED = 3.0
"""Seconds between an event and the observations before and after it."""


@frozen
class _Objection:
    """
    Why a removal is wrong.

    :param violated: the name of the property.
    """

    violated: str
    why: str


@define(eq=False)
class RemovalChecks:
    """
    Checks ``haste`` and ``seat`` of `simulation.cluster.invariants`.

    :ivar _heard: when each member last took part.
    :ivar _began: since when it has taken part without a gap.
    :ivar _back: when it last began to, and when it had taken part before that.
    :ivar _sent: objections to removals that are on their way; None: there is none.
    """

    _simulation: ClusterSimulation
    _replacements: Replacements = field(init=False)
    _heard: dict[MemberID, float] = field(factory=dict, init=False)
    _began: dict[MemberID, float] = field(factory=dict, init=False)
    _back: dict[MemberID, tuple[float, float]] = field(factory=dict, init=False)
    _sent: dict[MemberID, _Objection | None] = field(factory=dict, init=False)

    def __attrs_post_init__(self) -> None:
        self._replacements = Replacements(self._simulation)

    def look(self) -> None:
        """Look at each member. Call it at each moment."""
        now = self._simulation.now
        for consensus in self._simulation.world.clusters.values():
            leader = consensus.leader
            for member_id, node in consensus.nodes.items():
                if leader is not None and _takes_part(consensus, node, leader):
                    if member_id not in self._began:
                        self._back[member_id] = now, self._heard.get(member_id, 0.0)
                        self._began[member_id] = now
                    self._heard[member_id] = now
                elif leader is not None:
                    self._began.pop(member_id, None)
        self._replacements.look()

    def heard(self, member_id: MemberID) -> float:
        """When a member last took part; 0: never."""
        return self._heard.get(member_id, 0.0)

    def sent(self, member_id: MemberID) -> None:
        """See Note [A removal is judged when it is sent]."""
        for consensus in self._simulation.world.clusters.values():
            if consensus.leader is None:
                continue
            member_list = consensus.nodes[consensus.leader].replica.member_list
            member = member_list.find(member_id)
            if member is not None:
                size = size_of(consensus) or self._simulation.size
                surplus = len(member_list.voters()) > size
                self._sent[member_id] = self._objection_to(member, surplus, consensus)

    def check(
        self,
        change: MembershipChange,
        member: EtcdMember,
        size: int,
        consensus: FakeConsensus,
    ) -> None:
        """
        Check a removal that took effect.

        :param size: that was in force.
        :raises PropertyViolated: it was too early.
        """
        if member.member_id in self._sent:
            objection = self._sent.pop(member.member_id)
        else:
            surplus = len(change.voters_before) > size
            objection = self._objection_to(member, surplus, consensus)
        if objection is not None:
            raise PropertyViolated(
                objection.violated,
                f"seed {self._simulation.seed}, {self._simulation.now:.3f} s:"
                f" {change.told}; {objection.why}",
            )

    def _objection_to(
        self, member: EtcdMember, surplus: bool, consensus: FakeConsensus
    ) -> _Objection | None:
        if surplus or member.role is not EtcdRole.VOTER or not member.started:
            return None
        policy = self._simulation.policy
        silent = self._simulation.now - self._last_heard(member.member_id) + LOOKED
        patience = policy.evict_after
        replaced = self._replacements.known_for(member, policy)
        if replaced is not None and replaced + LOOKED >= policy.replaced_after * DRIFT:
            patience = policy.replaced_after
        if silent < patience * DRIFT:
            return _Objection("haste", f"silent for {silent:.1f} of {patience}")
        keys = keys_of(consensus)
        if (
            keys is not None
            and member.member_id in keys.leaving
            and patience == policy.evict_after
            and silent < policy.keep_seat * DRIFT
        ):
            return _Objection("seat", f"silent for {silent:.1f}")
        return None

    def _last_heard(self, member_id: MemberID) -> float:
        """A member may come back just after its removal was sent."""
        back, before = self._back.get(member_id, (0.0, 0.0))
        if self._simulation.now - back < LOOKED:
            return before
        return self.heard(member_id)


def _takes_part(consensus: FakeConsensus, node: FakeEtcd, leader: MemberID) -> bool:
    follows = node.answers and consensus.leader_seen_by(node) == leader
    return follows and node.keeps_up(consensus.clock.seconds())
