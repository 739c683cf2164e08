"""What the change log asks of etcd."""

from __future__ import annotations

from zope.interface import Interface

from e2d.model import LeaseID
from e2d.model.changes import TakeChanges


class IChangeSource(Interface):
    """The history of all keys, from one member. Each call may raise `EtcdError`."""

    async def revision() -> int:
        """The cluster's revision, read linearizably."""

    async def changes(first: int, last: int, take: TakeChanges) -> int:
        """
        Pass on the changes of these revisions, both included, in small parts.

        Call `revision` right before. Etcd has read them all before the first part, so a
        later compaction does not matter.

        :return: the last revision, which is whole. It is an earlier one if there are
            many thousands, but at least the one after the first.
        :raises EtcdRefused: with the code ``OUT_OF_RANGE`` if they are compacted.
        """

    async def has_history(revision: int) -> bool:
        """Whether the keys can still be read at a revision."""

    async def granted_ttl(lease: LeaseID) -> int:
        """The seconds that a lease was granted for; 0 if it has ended."""
