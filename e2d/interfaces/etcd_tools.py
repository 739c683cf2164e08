"""
The interface for running etcd and its tools on directories that this node's etcd does
not use.
"""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import AbstractAsyncContextManager

from attrs import frozen

from zope.interface import Interface

from e2d.interfaces.etcd_client import IEtcdClient
from e2d.interfaces.restore_jobs import ReportProgress
from e2d.model import EtcdVersion, NodeName, RestoredData, SurvivorSource


@frozen(kw_only=True)
class FirstMember:
    """
    An initial member of the etcd cluster that is restored from a snapshot.

    :param cluster: etcd's ``--initial-cluster``; None if it is the only member.
    :param token: etcd's ``--initial-cluster-token``; None for a random one.
    :param first_index: the Raft index at which all initial members begin. None chooses
        one above those of earlier clusters; 0 keeps that of etcd's restore tool.
    """

    name: NodeName
    peer_url: str
    cluster: str | None = None
    token: str | None = None
    first_index: int | None = None


SCRATCH_MEMBER = FirstMember(name=NodeName("scratch"), peer_url="http://127.0.0.1:0")
"""
The placeholder member for restored data that only a temporary etcd (`IEtcdTools.boot`)
will use.
"""


class IEtcdTools(Interface):
    """
    Restores snapshots into scratch directories, and runs etcd on them.

    Paths are absolute. The caller deletes the directories, also after a failure. Each
    method may raise `JobFailed`. A call that is cancelled ends when its process has,
    and no process outlives e2d.
    """

    def with_memory(size_bytes: int) -> IEtcdTools:
        """The same tools, whose programs may use so much memory at a low priority."""

    async def check(version: str = "") -> EtcdVersion:
        """
        Make sure that etcd is installed, and a restore tool of its minor version.

        :param version: the etcd version of the member whose data will be restored;
            empty if not known.
        :return: the version of etcd.
        """

    async def defragment(directory: str) -> None:
        """Defragment the database in a data directory on which no etcd runs."""

    async def has_alarms(snapshot: str) -> bool:
        """Whether an etcd snapshot file has active alarms, which `restore` keeps."""

    async def restore(
        snapshot: str,
        directory: str,
        member: FirstMember = SCRATCH_MEMBER,
        *,
        above_revision: int | None = None,
        above_index: int = 0,
        verified: bool = False,
        written_by: str = "",
    ) -> RestoredData:
        """
        Restore a snapshot into ``<directory>/member``, under a fresh cluster token.

        The files are not synced to disk.

        :param snapshot: a file as ``etcdctl snapshot save`` writes it. It is not
            removed.
        :param directory: must not exist.
        :param above_revision: the restored data starts a billion revisions above this
            revision or the snapshot's, whichever is higher. All earlier revisions count
            as compacted. None keeps the snapshot's revision and history.
        :param above_index: a Raft index that an earlier cluster has reached.
        :param verified: whether the caller has just verified the file's checksum, so
            that etcd's restore tool need not.
        :param written_by: the etcd version of the member that sent the snapshot; empty
            if not known.
        """

    async def set_passwords(directory: str) -> Mapping[str, str]:
        """
        With ``etcd.auth.enable``, give root and e2d's user in a restored directory the
        passwords of the configuration, and the role root. Missing users are created.

        :return: a sentence for the log about each user who was changed, or whose
            password could not be read.
        """

    def boot(
        directory: str, *, old_passwords: bool = False, alone: bool = False
    ) -> AbstractAsyncContextManager[IEtcdClient]:
        """
        Run a temporary etcd on a restored directory, for an ``async with`` block.

        The block begins when etcd serves. Only this user reaches it. It has the node's
        TLS and flags and no quota, never compacts, and connects to nobody. Leases
        expire as usual. At the end etcd is killed, so its database has only what it
        had committed. An `EtcdError` of the block becomes `JobFailed`. So does a
        version of etcd that e2d would not start on this data.

        :param old_passwords: whether `set_passwords` is still to come. If that will
            set any, the client needs none, and etcd does not have the node's TLS.
        :param alone: whether the data lists other members, which etcd then drops.
        """

    async def try_out(client: IEtcdClient) -> str | None:
        """
        Rehearse the calls with which e2d finishes a restore, on the temporary etcd of
        `boot`. They change the data.

        :return: why the data is too large for this node's quota; None if it fits.
        """

    def boot_survivor(
        member: str, source: SurvivorSource, directory: str, progress: ReportProgress
    ) -> AbstractAsyncContextManager[IEtcdClient]:
        """
        Run a temporary etcd, like `boot`, on a copy of a stopped member's data with its
        whole write-ahead log applied. The copy has its old passwords.

        :param member: the path of ``member/``, which is only read. It must be as
            ``source`` describes it.
        :param directory: for the copy; must not exist.
        :raises JobFailed: also if the member has the alarm CORRUPT.
        """
