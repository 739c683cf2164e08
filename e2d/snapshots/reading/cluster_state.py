"""Reads the state of a cluster before a snapshot, to decide if it has changed."""

from __future__ import annotations

import hashlib
from collections.abc import Sequence

from attrs import define, evolve, field, frozen

from e2d.advice.problem import Problem
from e2d.archive.database import AuthState
from e2d.archive.manifest import KeyHash
from e2d.archive.names import ClusterFolder
from e2d.cluster.backups.inventory import Inventory
from e2d.cluster.etcd_keys import (
    DELETES,
    DRILL,
    GATEWAYS,
    INVENTORY,
    LINEAGE,
    MOVED,
    PREFIX,
    RANGE_END,
    SIZE,
    SNAPSHOT,
    ClusterKeys,
    LastSnapshot,
)
from e2d.interfaces import IEtcdClient, Page
from e2d.model import EtcdMember, EtcdStatus, Revision
from e2d.model.etcd import MinorVersion, parse_line

_MAX_KEYS = 1000
"""The most keys to read under e2d's prefix: more than e2d ever writes."""

_NEVER_HIDDEN = (DELETES, DRILL, GATEWAYS, INVENTORY, LINEAGE, MOVED, SIZE, SNAPSHOT)
"""The keys that are read however many others a client has put under e2d's prefix."""


async def read_own_keys(client: IEtcdClient) -> Page:
    """Read the keys that e2d keeps in etcd for itself, linearizably."""
    page = await client.page(PREFIX, RANGE_END, _MAX_KEYS, None)
    items = list(page.items)
    if page.next_key is not None:
        for key in _NEVER_HIDDEN:
            items += (await client.page(key, b"", 1, page.revision)).items
    return evolve(page, items=tuple(items))


def folder_of(
    keys: ClusterKeys | None, status: EtcdStatus | None
) -> ClusterFolder | None:
    """
    Return the cluster's folder in the snapshot store.

    :param keys: e2d's own keys, as read from etcd.
    :return: None if etcd has not answered, or the cluster has no lineage yet.
    """
    if keys is None or keys.lineage is None or status is None:
        return None
    return ClusterFolder(
        lineage=keys.lineage, generation=keys.generation, cluster_id=status.cluster_id
    )


@frozen(kw_only=True)
class ClusterState:
    """
    The state of a cluster right before a snapshot.

    :param folder: where the cluster's snapshots are in the store.
    :param status: the status of the member that sends the snapshot.
    :param keys: what e2d keeps in etcd.
    :param revision: etcd's revision, from a linearizable read.
    :param recorded_at: the revision at which the last snapshot was recorded in etcd; 0
        if there was none.
    :param auth: the state of users and roles; None if etcd did not report it.
    :param auth_was_on: the last auth revision at which authentication was seen enabled.
    :param key_hash: the hash of the keys at ``revision``, if a drill needs it.
    :param unfound: why a restore would not find the last snapshot; None if it would.
    :param stored_line: the minor version of etcd that the member's database records;
        None if it cannot be read.
    """

    folder: ClusterFolder
    status: EtcdStatus
    members: Sequence[EtcdMember]
    keys: ClusterKeys
    revision: Revision
    recorded_at: int
    auth: AuthState | None
    auth_was_on: int = 0
    key_hash: KeyHash | None = None
    unfound: Problem | None = None
    stored_line: MinorVersion | None = None

    @property
    def last_snapshot(self) -> LastSnapshot | None:
        """The last snapshot of this cluster, not of one that it was restored from."""
        last = self.keys.snapshot
        if last is None or not last.name.startswith(f"{self.folder}/"):
            return None
        return last

    @property
    def inventory(self) -> Inventory | None:
        """The inventory; None if etcd has none."""
        return Inventory.decode(self.keys.inventory, self.folder)

    @property
    def members_digest(self) -> str:
        """A hash of members and users, whose changes do not increase the revision."""
        members = sorted(
            (member.member_id, member.name, *member.peer_urls)
            for member in self.members
        )
        auth_revision = None if self.auth is None else self.auth.revision
        enabled = ("enabled",) if self.auth and self.auth.enabled else ()
        return hashlib.sha256(
            repr((members, auth_revision, *enabled)).encode()
        ).hexdigest()[:16]

    @property
    def etcd_minor(self) -> int:
        """
        The minor etcd version of the member's data, or else of the member itself: 6 for
        3.6.14.
        """
        own = int(self.status.version.split(".")[1])
        return own if self.stored_line is None else min(own, self.stored_line[1])

    @property
    def is_upgrading(self) -> bool:
        """Whether the member runs another minor version than its database records."""
        return self.stored_line not in {None, parse_line(self.status.version)}

    def has_members_of(self, last: LastSnapshot) -> bool:
        """Whether the members and users are the same as in a snapshot."""
        return last.state == self.members_digest

    def has_line_of(self, last: LastSnapshot) -> bool:
        """
        Whether restoring a snapshot would keep the cluster's minor version of etcd.
        """
        return last.etcd_minor in {0, self.etcd_minor}

    def fits(self, last: LastSnapshot) -> bool:
        """Whether members, users and etcd's minor version are still the snapshot's."""
        return self.has_members_of(last) and self.has_line_of(last)

    @property
    def changed(self) -> bool:
        """Whether anything in the cluster may have changed since its last snapshot."""
        last = self.last_snapshot
        if last is None or self.auth is None or not self.fits(last):
            return True
        # Recording the last snapshot in etcd was a write, too.
        own_writes = int(self.recorded_at > last.revision) + self.keys.drill_writes
        return last.revision < self.revision - own_writes


@define(eq=False, repr=False)
class UsersWatch:
    """
    Reads the state of users and roles from etcd.

    :ivar enabled_at: the last auth revision at which authentication was seen enabled.
    """

    _client: IEtcdClient
    enabled_at: int = field(default=0, init=False)
    _folder: ClusterFolder | None = field(default=None, init=False)

    async def read(self, folder: ClusterFolder) -> AuthState | None:
        """
        Read etcd's auth revision, and whether authentication is enabled. Return None if
        etcd does not report that revision.

        :param folder: the cluster's backup folder. When it changes, as after a restore,
            what was cached is dropped.
        :raises EtcdError: etcd failed.
        """
        if folder != self._folder:  # a restore uses revisions again
            self._folder = folder
            self.enabled_at = 0
        users = await self._client.auth_revision()
        if users is None:
            return None
        # To enable authentication needs a user, and does not raise that revision.
        if users > 1 and users != self.enabled_at and await self._client.auth_enabled():
            self.enabled_at = users
        return AuthState(users, enabled=users > 0 and users == self.enabled_at)
