"""What the change log asks of etcd."""

from __future__ import annotations

from zope.interface import Interface

from e2d.model import LeaseID
from e2d.model.changes import Changes

__all__ = ["IChangeSource"]


class IChangeSource(Interface):
    """The history of all keys, from one member. Each call may raise `EtcdError`."""

    async def revision() -> int:
        """The cluster's revision, read linearizably."""

    async def changes(first: int, last: int, most_bytes: int) -> Changes:
        """
        The changes of these revisions, both included. Call `revision` right before.

        It returns fewer if they take more bytes or are many thousands, but at least one
        after the first.

        :raises EtcdRefused: with the code ``OUT_OF_RANGE`` if they are compacted, and
            ``RESOURCE_EXHAUSTED`` if etcd sends too many of them at once.
        """

    async def has_history(revision: int) -> bool:
        """Whether the keys can still be read at a revision."""

    async def granted_ttl(lease: LeaseID) -> int:
        """The seconds that a lease was granted for; 0 if it has ended."""
