"""
Why etcd runs and has no quorum: which voters are missing, and which have moved.

Note [The newest list]

The data that etcd was started on names the members at that time. It becomes old while
etcd runs: a list that a quorum has proved since is newer. And a member that was down
while others were replaced has an old list, and would wait for members that were
removed. So a node without quorum reports its list of voters, and how far its log was at
that time. The list with the latest position counts, as in raft: the later term, then
the later entry.

A change that breaks the quorum, as ``etcdctl member add`` can, is never confirmed by a
quorum. So without a quorum, the list that the local member has applied also counts.

Note [Who reaches whom]

Voters connect to the addresses in etcd's member list, and answer on incoming
connections. So a voter whose address changed can still communicate with the voters that
kept theirs. One unmoved voter is enough: it forms a quorum with enough moved voters,
each of which then corrects its address in the list. If all voters have moved, none can
reach another, and the list cannot be changed without a quorum. If the leader is a moved
voter, the other moved voters receive nothing from it. They take part again once the
leader is a voter that all of them reach, which a clean stop of the current leader
brings about. If so many have moved that none of them reaches a majority, only an
unmoved voter can be elected, and only if its log is not behind.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from attrs import define, evolve, field, frozen

from e2d.advice import Advice, Command
from e2d.advice.recovery import gone_option
from e2d.cluster.conditions import Condition, NoQuorum
from e2d.cluster.observation import Observation
from e2d.cluster.peers import Peer, data_text
from e2d.cluster.recovery.fencing import fences, unaccounted
from e2d.cluster.situation import Situation
from e2d.cluster.steps import Halt
from e2d.cluster.wording import list_names
from e2d.formats.peer_urls import address_in
from e2d.model import (
    DataKind,
    DataState,
    EtcdMember,
    EtcdRole,
    EtcdStatus,
    HoldsMember,
    LogPosition,
    MemberID,
    NodeStatus,
    Serving,
    Starting,
    Voter,
    VoterList,
)
from e2d.model.codes import Code

_UNKNOWN_POSITION = LogPosition(term=0, index=0)


@define(eq=False)
class OwnVoterList:
    """
    Tracks the newest list of voters that this node knows at first hand.

    See Note [The newest list].
    """

    _known: VoterList | None = field(default=None, init=False)

    def update(
        self,
        *,
        data: DataState | None,
        held: HoldsMember | None,
        status: EtcdStatus | None,
        members: Iterable[EtcdMember] | None,
        unproved: Iterable[EtcdMember] | None = None,
    ) -> VoterList | None:
        """
        Update the known list of voters from the latest look at etcd and the disk, and
        return the list.

        :param data: the state of the data directory, if known.
        :param held: the local member as it was read from disk, if any.
        :param members: etcd's member list, as confirmed by a quorum; None if there is
            none.
        :param unproved: the local member's own member list, which no quorum has
            confirmed.
        :return: None if nothing is known, or this node has no etcd data any more.
        """
        if data is not None and not isinstance(data, HoldsMember):
            self._known = None
        elif held is not None and held.members:
            self._take(held)
        if status is not None and members is not None:
            last = LogPosition(term=status.raft_term, index=status.raft_index)
            self._known = VoterList(
                cluster_id=status.cluster_id, last=last, voters=_voters(members)
            )
        elif status is not None and unproved is not None:
            self._take_applied(status, _voters(unproved))
        return self._known

    def _take_applied(self, status: EtcdStatus, voters: tuple[Voter, ...]) -> None:
        known = self._known
        if known is None or known.cluster_id != status.cluster_id or not voters:
            return
        # The term of the status may be later than that of any entry in the log.
        last = evolve(_newness(known), index=status.raft_applied_index or 0)
        if last >= _newness(known) and set(voters) != set(known.voters):
            self._known = evolve(known, last=last, voters=voters)

    def _take(self, data: HoldsMember) -> None:
        known = self._known
        voters = _voters(data.members)
        candidate = VoterList(
            cluster_id=data.cluster_id, last=data.last_entry, voters=voters
        )
        if (
            known is None
            or known.cluster_id != candidate.cluster_id
            or _newness(candidate) > _newness(known)
        ):
            self._known = candidate


def newest_voter_list(situation: Situation) -> VoterList | None:
    """The newest list of voters, of this node's and those that peers reported."""
    observation = situation.observation
    own = situation.observation.voter_list
    source = own or observation.data_at_start or observation.status
    cluster_id = None if source is None else source.cluster_id
    reported = (
        peer.state.voter_list
        for peer in situation.peers
        if peer.state is not None and peer.state.voter_list is not None
    )
    of_ours = [
        voter_list for voter_list in reported if voter_list.cluster_id == cluster_id
    ]
    known = of_ours if own is None else [own, *of_ours]
    return max(known, key=_newness, default=None)


def _newness(voter_list: VoterList) -> LogPosition:
    return voter_list.last or _UNKNOWN_POSITION


def _voters(members: Iterable[EtcdMember]) -> tuple[Voter, ...]:
    return tuple(
        Voter(
            member_id=member.member_id,
            name=member.name or None,
            peer_urls=member.peer_urls,
        )
        for member in members
        if member.role is EtcdRole.VOTER
    )


REPORTED_AFTER = 5.0
"""
Seconds without a quorum before the missing voters are reported.

etcd starts on a small database within one second.
"""


def quorum_conditions(observation: Observation) -> Sequence[Condition]:
    """Return `NoQuorum` if etcd runs here without a quorum."""
    runs = isinstance(observation.child, Starting | Serving)
    return (NoQuorum(),) if runs and not observation.quorum else ()


def seconds_without_quorum(observation: Observation) -> float:
    """The seconds for which etcd has run without a quorum; 0 if there is one."""
    return observation.lasted(NoQuorum()) or 0.0


@frozen
class VoterPresence:
    """
    A count of the voters that are up, unreachable, or at a new address.

    :param voters: the number of voters in the newest known member list.
    :param missing: the unreachable voters, with their addresses in that list.
    :param here: the number of voters that are up with their data, and have not failed.
    :param moved: the voters that are up at another address than listed, with both
        addresses.
    :param others_serve: whether another node of this cluster reports a quorum. Then the
        list may be outdated, and that cluster corrects the addresses.
    """

    voters: int
    missing: tuple[str, ...]
    here: int
    moved: tuple[str, ...]
    others_serve: bool = False

    @property
    def enough(self) -> bool:
        """Whether enough voters are up to form a quorum."""
        return self.here > self.voters // 2

    @property
    def all_moved(self) -> bool:
        """
        Whether a majority of the voters is up, but all at new addresses, so that none
        reaches another.

        See Note [Who reaches whom].
        """
        return self.enough and self.here == len(self.moved) > 1

    @property
    def most_moved(self) -> bool:
        """Whether a majority is up, but no voter at a new address reaches one."""
        too_few_stayed = self.here - len(self.moved) < self.voters // 2
        return self.enough and too_few_stayed and not self.others_serve


def voter_presence(situation: Situation) -> VoterPresence | None:
    """
    Count the voters that are up, missing or moved; None if the voters are unknown.
    """
    voter_list = newest_voter_list(situation)
    if voter_list is None:
        return None
    peers = situation.peers
    reachable = {peer.member_id for peer in peers if peer.alive}
    peer_urls = {
        peer.member_id: peer.meta.peer_url for peer in peers if _takes_part(peer)
    }
    local_id = local_member_id(situation.observation)
    if local_id is not None:
        peer_urls[local_id] = own_peer_url(situation)
    voters = voter_list.voters
    here = [voter for voter in voters if voter.member_id in peer_urls]
    return VoterPresence(
        voters=len(voters),
        missing=tuple(
            _voter_with_urls(voter)
            for voter in voters
            if voter.member_id not in reachable and voter.member_id != local_id
        ),
        here=len(here),
        moved=tuple(
            f"{_voter_with_urls(voter)} is now at {peer_urls[voter.member_id]}"
            for voter in here
            if peer_urls[voter.member_id] not in voter.peer_urls
        ),
        others_serve=_others_serve(situation, voter_list),
    )


def _others_serve(situation: Situation, voter_list: VoterList) -> bool:
    others = situation.recovery.others
    return any(one.has_quorum and one.holds == voter_list.cluster_id for one in others)


def _takes_part(peer: Peer) -> bool:
    """Whether a peer has data and its etcd runs or will run, as far as is known."""
    has_data = peer.alive and peer.data is DataKind.HOLDS
    return has_data and peer.status is not NodeStatus.FAILED


def local_member_id(observation: Observation) -> MemberID | None:
    """The id of this node's member; None if it has none, or it is not known."""
    source = observation.status or observation.data_at_start
    return None if source is None else source.member_id


def own_peer_url(situation: Situation) -> str:
    """The peer URL that the running etcd uses, even if another is configured by now."""
    child = situation.observation.child
    moved = child.address_drift if isinstance(child, Starting | Serving) else None
    if moved is None or moved.peer_url is None:
        return situation.policy.peer_url
    return moved.peer_url


def former_peer_url(situation: Situation) -> str | None:
    """The peer URL that this voter has left, if other nodes serve and so correct it."""
    voter_list = newest_voter_list(situation)
    if voter_list is None or not _others_serve(situation, voter_list):
        return None
    address = address_in(own_peer_url(situation))
    for voter in voter_list.voters:
        is_local = voter.member_id == local_member_id(situation.observation)
        if is_local and address not in map(address_in, voter.peer_urls):
            return next(iter(voter.peer_urls), None)
    return None


def _voter_with_urls(voter: Voter) -> str:
    return f"{voter.name or 'unstarted'} ({', '.join(voter.peer_urls)})"


# -- messages ---------------------------------------------------------------------


def missing_voters(situation: Situation) -> str | None:
    """
    The voters that etcd waits for, in a phrase; None if none is known to be missing.
    """
    presence = voter_presence(situation)
    if presence is None:
        return None
    if presence.most_moved:
        return all_moved_text(presence)
    return f"unreachable: {list_names(presence.missing)}" if presence.missing else None


def moved_remedy(situation: Situation) -> str | None:
    """What to do if new addresses explain why there is no quorum; otherwise None."""
    presence = voter_presence(situation)
    if presence is None or not presence.most_moved:
        return None
    return Advice("if this lasts for a minute, ", _moved_remedy(presence))


def no_quorum(situation: Situation) -> Halt | None:
    """Halt for an operator after ten minutes without a quorum; None before that."""
    if seconds_without_quorum(situation.observation) < situation.policy.quorum_patience:
        return None
    presence = voter_presence(situation)
    if presence is None or not presence.enough:
        return _too_few(situation, presence)
    if presence.most_moved:
        return _most_moved(presence)
    first = "start the unreachable members; " if presence.missing else ""
    if presence.moved:
        first += "if the leader has a new address, restart e2d on its node; "
    return Halt(
        code=Code.APART,
        reason="this member has had no quorum for ten minutes, although gossip shows"
        f" that {presence.here} of the {presence.voters} voters are up and have their"
        f" data{_moved_and_missing(presence)}",
        remedy=f"{first}check etcd's log to see why the members cannot reach each"
        " other at their peer URLs (firewalls, MTU, DNS names, certificates), or why"
        " one does not start; if that log has no warnings, set EtcdLogLevel: warn",
    )


def _too_few(situation: Situation, presence: VoterPresence | None) -> Halt:
    peers = list_names(map(_peer_in_words, situation.peers))
    missing = "" if presence is None else list_names(presence.missing)
    recover = Command("e2d recover", *gone_option(unaccounted(fences(situation))))
    return Halt(
        code=Code.NOT_ENOUGH,
        reason="this member has had no quorum for ten minutes, and reaches too few"
        f" members; other nodes seen: {peers or 'none'}; unreachable:"
        f" {missing or 'no known member'}",
        remedy=Advice(
            "bring the missing members back with their disks; a node that has data"
            " starts etcd automatically. If a majority is permanently lost, restore the"
            " cluster from the remaining data with ",
            recover,
            "; nothing is deleted",
        ),
    )


def _most_moved(presence: VoterPresence) -> Halt:
    return Halt(
        code=Code.APART,
        reason=f"etcd has had no quorum for ten minutes, although {presence.here} of"
        f" the {presence.voters} voters are up and have their data:"
        f" {all_moved_text(presence)}",
        remedy=_moved_remedy(presence),
    )


def _moved_remedy(presence: VoterPresence) -> Advice:
    back = (
        ". You can also start an unreachable member that still has its old address:"
        f" {list_names(presence.missing)}"
    )
    return Advice(
        "run ",
        Command("e2d recover"),
        ". To keep the cluster ID instead, give one node its old peer address"
        f" back: see `e2d explain E2D-H21`{back if presence.missing else ''}",
    )


def all_moved_text(presence: VoterPresence) -> str:
    """Say that the voters cannot reach each other, and where each is now."""
    count = f"{len(presence.moved)} of {presence.voters}"
    which = "all running" if presence.all_moved else count
    return (
        f"{which} members have new peer addresses and cannot reach each other:"
        f" {list_names(presence.moved)}"
    )


def _moved_and_missing(presence: VoterPresence) -> str:
    text = ""
    if presence.moved:
        text += (
            "; new peer addresses that etcd's member list does not have:"
            f" {list_names(presence.moved)}"
        )
    if presence.missing:
        text += f"; unreachable: {list_names(presence.missing)}"
    return text


def _peer_in_words(peer: Peer) -> str:
    gave_up = ", failed" if peer.status is NodeStatus.FAILED else ""
    return f"{peer.name} ({peer.gossip_state.value}, {data_text(peer.data)}{gave_up})"
