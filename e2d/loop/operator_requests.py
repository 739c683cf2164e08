"""Records an operator's requests to remove or replace a member, or to scale."""

from __future__ import annotations

from collections.abc import Sequence

from attrs import define

from twisted.logger import Logger
from zope.interface import implementer

from e2d.advice import Advice, Command
from e2d.cluster.etcd_keys import (
    CHANGE,
    SIZE,
    RemovalRequest,
    SizeInForce,
    departed_key,
    encode_removal_request,
    encode_size,
    removal_request_key,
)
from e2d.cluster.membership.confirmed import ConfirmedKeys
from e2d.cluster.membership.joining import how_to_grow
from e2d.cluster.membership.members import title
from e2d.cluster.membership.removal import node_of
from e2d.cluster.membership.requests import (
    RequestRefusal,
    find_member,
    members_to_remove,
    named_member,
    size_refusal,
)
from e2d.cluster.wording import list_names
from e2d.interfaces import (
    ClusterChangeRefused,
    IClusterControl,
    IEtcdClient,
    ILoop,
)
from e2d.loop.membership_changes import accepted, or_refuse
from e2d.model import EtcdMember, EtcdRole, format_id
from e2d.status.node_status import cluster_report
from e2d.status.report import ClusterReport


@implementer(IClusterControl)
@define(eq=False, repr=False, kw_only=True)
class OperatorRequests:
    """
    Writes requests to change the cluster to etcd, and confirms them. The coordinator
    carries them out.

    A command is answered after the turn that saves and gossips its confirmation, since
    the operator may stop this node next.

    :param client: a client of this node's own member.
    :param configured_size: ``requiredClusterSize``.
    """

    _client: IEtcdClient
    _loop: ILoop
    _confirmed: ConfirmedKeys
    _configured_size: int

    _log = Logger()

    async def remove_member(self, member: str, by: str) -> str:
        """Request the removal of a member; see `IClusterControl.remove_member`."""
        target = await self._request_removal(
            member, RemovalRequest(replace=False, by=by)
        )
        return Advice(
            f"{title(target)} will be removed as soon as the remaining members have"
            " quorum without it; its node will not be invited to join again",
            _how_to_cancel(target),
        )

    async def replace_member(self, member: str, by: str) -> str:
        """Request the replacement of a member; see `IClusterControl.replace_member`."""
        target = await self._request_removal(
            member, RemovalRequest(replace=True, by=by)
        )
        return Advice(
            f"{title(target)} will be removed once a new node has caught up or, if the"
            " member is down, as soon as a new node is available. If there is no"
            " spare node, start one with an empty disk",
            _how_to_cancel(target),
        )

    async def cancel_removal(self, member: str, by: str) -> str:
        """Withdraw a removal request; see `IClusterControl.cancel_removal`."""
        last = self._loop.last_situation()
        membership = None if last is None else last.membership
        cluster = self._cluster()
        if membership is None or cluster.members is None:
            raise ClusterChangeRefused(
                "cannot withdraw a request without quorum: nothing is removed"
                " meanwhile, so repeat this command as soon as quorum is back"
            )
        target = named_member(member, cluster.members, cluster.member_reports)
        if isinstance(target, RequestRefusal):
            raise ClusterChangeRefused(
                f"{target.reason}; if it has been removed already, it is too late"
            )
        key = removal_request_key(target.member_id)
        waited = await or_refuse(self._client.delete(key, None))
        # The last turn's revision may be older than the request, and not outrank it.
        status = await or_refuse(self._client.status())
        self._confirmed.confirm_request(target.member_id, None, status.revision)
        if waited:
            self._log.info(
                "{by} withdrew the request to remove {member}",
                by=by,
                member=title(target),
            )
        await or_refuse(self._check_stays(target))
        view = membership.find(target.member_id)
        if node_id := view and node_of(view, membership):
            # An attempt that etcd refused has left this key behind.
            await or_refuse(self._client.delete(departed_key(node_id), None))
        await self._loop.next_situation()
        if waited:
            return f"the request to remove {title(target)} is withdrawn"
        return (
            f"no request to remove or replace {title(target)} is waiting; a smaller"
            " target size or a failure can still remove it"
        )

    async def _check_stays(self, member: EtcdMember) -> None:
        """
        Refuse if a removal began before its request was deleted.

        The coordinator checks the request while it holds the lock, and keeps the lock
        until the member is removed. So the order of these two reads matters.
        """
        change = await self._client.get(CHANGE)
        members = await self._client.members()
        if all(listed.member_id != member.member_id for listed in members):
            raise ClusterChangeRefused(
                f"too late: {title(member)} has already been removed"
            )
        if change is not None:
            raise ClusterChangeRefused(
                Advice(
                    f"no request to remove {title(member)} is left, but a membership"
                    " change is in progress, which may be that removal: see ",
                    Command("e2d status"),
                )
            )

    def members_to_remove(
        self, size: int, chosen: Sequence[str]
    ) -> Sequence[EtcdMember]:
        """
        The members that scaling the cluster to ``size`` would remove.

        See `IClusterControl.members_to_remove`.
        """
        cluster = self._cluster()
        refused = size_refusal(
            size, cluster.members, cluster.size, unclear=cluster.size_undecodable
        )
        if refused is not None:
            raise ClusterChangeRefused(refused.reason)
        self._require_gossip(size, cluster)
        members = members_to_remove(
            size,
            chosen,
            cluster.members or (),
            cluster.first_to_go,
            cluster.member_reports,
        )
        return accepted(members)

    async def scale(self, size: int, by: str, chosen: Sequence[str] = ()) -> str:
        """Set the cluster's target size; see `IClusterControl.scale`."""
        to_remove = self.members_to_remove(size, chosen)
        cluster = self._cluster()
        before = cluster.size
        last = self._loop.last_situation()
        keys = last and last.observation.keys
        if size == before and not chosen and not (keys and keys.size_overruled):
            return f"the cluster's target size is already {size}"
        wanted = SizeInForce(
            size=size,
            # Recorded so that the configured size doesn't undo this: only a new one
            # counts from now on.
            configured=self._configured_size,
            leaving=frozenset(member.member_id for member in to_remove),
        )
        revision = await or_refuse(self._client.put(SIZE, encode_size(wanted), None))
        self._confirmed.confirm_size(wanted, revision)
        self._log.info("The target size was set to {size} by {by}", size=size, by=by)
        await self._loop.next_situation()
        if before is not None and to_remove:
            return (
                f"members will be removed one at a time, down to {size}:"
                f" {list_names(map(title, to_remove))}"
            )
        voters = [
            member for member in cluster.members or () if member.role is EtcdRole.VOTER
        ]
        if before is None or len(voters) >= size:
            return f"the cluster's target size is now {size}"
        added = (
            "nodes with empty disks will be added one at a time until the cluster has"
            f" {size} members"
        )
        if (
            situation := self._loop.last_situation()
        ) and situation.policy.is_standalone:
            added += (
                "; give them this node's address in discovery.initialPeers, or they"
                " could create a separate cluster"
            )
        return added

    def _require_gossip(self, size: int, cluster: ClusterReport) -> None:
        """Refuse a size that needs new nodes, if they could not find this one."""
        situation = self._loop.last_situation()
        if situation is None or size <= len(cluster.members or ()):
            return
        if situation.policy.is_standalone and situation.observation.gossip is None:
            raise ClusterChangeRefused(
                "nothing was changed, because new nodes cannot find a node that does"
                f" not gossip: {how_to_grow(size)}"
            )

    def _cluster(self) -> ClusterReport:
        return cluster_report(self._loop.last_situation(), {})

    async def _request_removal(
        self, member: str, request: RemovalRequest
    ) -> EtcdMember:
        cluster = self._cluster()
        target = accepted(find_member(member, cluster.members, cluster.member_reports))
        revision = await or_refuse(
            self._client.put(
                removal_request_key(target.member_id),
                encode_removal_request(request),
                None,
            )
        )
        self._confirmed.confirm_request(target.member_id, request, revision)
        self._log.info(
            "{by} asked for {member} to be {what}",
            by=request.by,
            member=title(target),
            what="replaced" if request.replace else "removed",
        )
        await self._loop.next_situation()
        return target


def _how_to_cancel(member: EtcdMember) -> str:
    return Advice(
        ". To withdraw the request while it waits, run ",
        Command("e2d member remove --cancel", format_id(member.member_id)),
    )
