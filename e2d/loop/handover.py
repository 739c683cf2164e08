"""
Prepares a member's clean stop: asks the cluster to keep it, and transfers leadership.

Both are best effort. etcd also hands leadership over by itself when it is terminated,
and a member that stops without notice keeps its place too, for a shorter time.

Note [Writes lost in a transfer]
--------------------------------
A leader drops every proposal from the start of a transfer (``stepLeader`` in
https://github.com/etcd-io/raft/blob/v3.6.0/raft.go; the same in etcd 3.5). Its own
clients get an error at once. But a follower counts a proposal as made once it has
queued it for the leader, and ``node.run`` there discards the leader's error. That
write waits for etcd's request timeout of 7 s. The loss ends when the followers have
heard of the new term, which takes the successor a sync of its log or two.

The choice of the successor, waiting for it to catch up, and a pause before or after the
transfer make no measurable difference. Leaving the transfer to SIGTERM loses no fewer.
"""

from __future__ import annotations

from contextlib import suppress

from attrs import define, field

from twisted.internet.interfaces import IReactorTime
from twisted.logger import Logger

from e2d.cluster.etcd_keys import leaving_key
from e2d.cluster.membership.members import title
from e2d.cluster.situation import Situation
from e2d.cluster.stopping import successor
from e2d.interfaces import EtcdError, EtcdRefused, IEtcdClient
from e2d.model import EtcdMember, MemberID
from e2d.support.deadlines import TimedOut, within

_TIMEOUT_SECONDS = 3.0
"""
The seconds allowed for announcing a member's stop and transferring its leadership.
"""


@define(eq=False, repr=False, kw_only=True)
class Handover:
    """
    Tells the cluster that this node's member stops.

    :param client: a client of this node's own member.
    """

    _clock: IReactorTime
    _client: IEtcdClient
    _log: Logger = field(factory=Logger)

    async def leave(self, situation: Situation) -> None:
        """
        Before a clean stop, ask the cluster not to remove this member while it is down,
        and transfer the leadership if it leads. Never fails.

        :param situation: what the control loop last observed.
        """
        membership = situation.membership
        if membership is None or len(membership.members) == 1:
            return
        member = membership.find(membership.local_id)
        if member is None or not member.voter:
            return
        leads = membership.leader == membership.local_id
        await self.hand_over(successor(membership) if leads else None, member.member_id)

    async def hand_over(
        self, target: EtcdMember | None, kept: MemberID | None = None
    ) -> None:
        """
        Prepare a clean stop: record in etcd that member ``kept`` stops on purpose and
        is to come back, and transfer leadership to ``target``.

        Either may be None, which skips that step. Failures are only logged.
        """
        try:
            await within(self._clock, _TIMEOUT_SECONDS, self._announce(target, kept))
        except EtcdError as error:
            self._log_failure(str(error))
        except TimedOut:
            self._log_failure(f"no answer within {_TIMEOUT_SECONDS:g} s")

    def _log_failure(self, reason: str) -> None:
        self._log.info(
            "Could not announce this member's shutdown or transfer its leadership; it"
            " stops anyway: {reason}",
            reason=reason,
        )

    async def _announce(self, target: EtcdMember | None, kept: MemberID | None) -> None:
        if kept is not None:
            with suppress(EtcdRefused):  # NOSPACE must not keep it the leader
                await self._client.put(leaving_key(kept), b"{}", None)
        if target is not None:
            await self._client.move_leader(target.member_id)
            self._log.info(
                "Leadership was transferred to {member}", member=title(target)
            )
