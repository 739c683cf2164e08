"""
The interfaces between the layers: their behaviour, errors and idempotence.

Implementations document only what they add. Errors that cross an interface are defined
here. Every coroutine returns, or raises one of the named errors, within a bounded time.
None of them blocks the reactor.
"""

from __future__ import annotations

from e2d.interfaces.daemon import (
    ClusterChangeRefused,
    Command,
    ConfigurationRefused,
    IClusterControl,
    IDaemonControl,
    IDaemonView,
    IDefragControl,
    IFeature,
    ILoop,
    IRecoveryControl,
    IRestartControl,
    IRotationControl,
    ISnapshotControl,
    SnapshotFailed,
)
from e2d.interfaces.data_directory import DataDirectoryError, IEtcdDataDirectory
from e2d.interfaces.defrag import IDefragmenter
from e2d.interfaces.discovery import (
    DiscoveryFailed,
    DiscoveryRefused,
    IDiscovery,
    IDiscoveryPlugin,
)
from e2d.interfaces.etcd_client import (
    Compare,
    CompareTarget,
    Delete,
    EtcdDenied,
    EtcdError,
    EtcdRefused,
    EtcdUnavailable,
    IByteSource,
    IChangeSource,
    IEtcdClient,
    IEtcdPeers,
    KeyValue,
    Page,
    Put,
    TxnResult,
)
from e2d.interfaces.etcd_server import IEtcdServer
from e2d.interfaces.etcd_tools import SCRATCH_MEMBER, FirstMember, IEtcdTools
from e2d.interfaces.gossip import (
    IGossipRing,
    IRingKeys,
    KeyChangeRefused,
    MessageUndelivered,
)
from e2d.interfaces.reactor import IDaemonReactor
from e2d.interfaces.restore_jobs import IClaims, IRestorer, JobFailed, ReportProgress
from e2d.interfaces.snapshot_store import (
    BlockingReader,
    ISnapshotStore,
    IUpload,
    ObjectMissing,
    ObjectPage,
    ObjectUnreadable,
    RemovalDenied,
    StoredObject,
    StoreError,
)
from e2d.model.recovery import ORIGINAL

__all__ = [
    "ORIGINAL",
    "SCRATCH_MEMBER",
    "BlockingReader",
    "ClusterChangeRefused",
    "Command",
    "Compare",
    "CompareTarget",
    "ConfigurationRefused",
    "DataDirectoryError",
    "Delete",
    "DiscoveryFailed",
    "DiscoveryRefused",
    "EtcdDenied",
    "EtcdError",
    "EtcdRefused",
    "EtcdUnavailable",
    "FirstMember",
    "IByteSource",
    "IChangeSource",
    "IClaims",
    "IClusterControl",
    "IDaemonControl",
    "IDaemonReactor",
    "IDaemonView",
    "IDefragControl",
    "IDefragmenter",
    "IDiscovery",
    "IDiscoveryPlugin",
    "IEtcdClient",
    "IEtcdDataDirectory",
    "IEtcdPeers",
    "IEtcdServer",
    "IEtcdTools",
    "IFeature",
    "IGossipRing",
    "ILoop",
    "IRecoveryControl",
    "IRestartControl",
    "IRestorer",
    "IRingKeys",
    "IRotationControl",
    "ISnapshotControl",
    "ISnapshotStore",
    "IUpload",
    "JobFailed",
    "KeyChangeRefused",
    "KeyValue",
    "MessageUndelivered",
    "ObjectMissing",
    "ObjectPage",
    "ObjectUnreadable",
    "Page",
    "Put",
    "RemovalDenied",
    "ReportProgress",
    "SnapshotFailed",
    "StoreError",
    "StoredObject",
    "TxnResult",
]
