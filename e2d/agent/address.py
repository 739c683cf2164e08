"""
Detects a client address that leads to several etcd members, such as a load balancer.

A backup takes several connections, and relies on all of them reaching one member: see
Note [What a snapshot holds at least] in `e2d.snapshots.writing.taking`.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence

from attrs import define, field

from e2d.interfaces import IEtcdClient
from e2d.model import EtcdMember, EtcdStatus, MemberID, format_id

PROBES = 6
"""
The number of new connections that test whether an address leads to only one member.

A load balancer that picks one of three members at random passes once in 700 times.
"""


@define(eq=False, repr=False)
class AddressCheck:
    """
    Checks whether a client address leads to more than one etcd member.

    It remembers which members have answered there. Removed members do not count.

    :param connect: makes another client for the address.
    :param resolve: returns the IP addresses of its host, of one family.
    """

    _connect: Callable[[], IEtcdClient]
    _resolve: Callable[[], Awaitable[set[str]]]
    _answered: set[MemberID] = field(factory=set, init=False)

    async def several_targets(
        self, status: EtcdStatus, members: Sequence[EtcdMember]
    ) -> list[str]:
        """
        The etcd members or hosts that the backup agent's client address leads to; empty
        if it is just one member.

        :raises EtcdError: etcd failed.
        """
        if all(member.member_id != status.member_id for member in members):
            return ["through a proxy"]
        if status.member_id not in self._answered and len(members) > 1:
            if len(hosts := await self._resolve()) > 1:
                return sorted(hosts)
            self._answered.update([await self._probe() for _ in range(PROBES)])
            self._answered.add(status.member_id)
        reached = (member for member in members if member.member_id in self._answered)
        names = sorted(member.name or format_id(member.member_id) for member in reached)
        return names if len(names) > 1 else []

    async def _probe(self) -> MemberID:
        client = self._connect()
        try:
            return (await client.status()).member_id
        finally:
            await client.close()
