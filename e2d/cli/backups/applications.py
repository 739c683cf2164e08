"""
Finds out whether Kubernetes or Patroni uses a database, and says what a restore means
for them.

Note [Pods twice]: to a kubelet, a restore is a forced delete of each pod that is newer
than the backup. Its containers end by and by, while the pod that it had replaced starts
at once, perhaps on another node.
"""

from __future__ import annotations

from contextlib import suppress
from typing import BinaryIO

from attrs import frozen

from e2d.archive.bbolt.reader import BboltError, open_database
from e2d.archive.rows import key_in
from e2d.cluster.etcd_keys import INITIALIZE_SUFFIX, KUBERNETES_SUFFIX
from e2d.cluster.leases import MARK_SECONDS
from e2d.support.files import database_in, open_regular, reader_of

KUBERNETES_WARNING = """\
WARNING: Kubernetes goes back, but the data in its volumes does not. Jobs that ran since
the backup may run again. A pod that was replaced since then starts while its successor
still runs, and two copies on one volume can corrupt it."""

STOP_PODS = """\
So that no pod runs twice, stop the containers of every node that has pods with volumes,
or others that must run only once. Power off such a node if you cannot reach it.
  systemctl stop kubelet && crictl ps -q | xargs -r -n1 -P0 crictl stop --timeout 120"""

RESTART_KUBELETS = """\
Then run `systemctl restart kubelet` on ALL nodes, those of the control plane first, and
restart any controller that kept running: their caches are newer than the data."""

IF_KUBERNETES = """\
If Kubernetes uses this etcd: volumes do not go back, and Jobs may run again. So that no
pod runs twice, keep its API servers, kubelets and containers stopped meanwhile."""

STOP_REPLICAS = """\
If you use Patroni: its leader key is deleted, and a scheduled switchover is CANCELLED.
A replica may replace a healthy primary if synchronous_mode is on, or if the primary is
newer than the backup. To prevent that:
1. BEFORE the restore, run `patronictl pause --wait` if etcd still serves.
2. Stop Patroni on the replicas. Without the pause, this stops their PostgreSQL, and the
   primary takes no writes until etcd is back, even with failsafe_mode.
3. After the restore, wait until `patronictl list` shows the primary as the leader. If
   no server leads, run `patronictl failover --candidate NAME` for the last primary.
4. Start Patroni on the replicas. Run `patronictl resume` if the list shows maintenance
   mode, which the restore may have ended already."""
"""See Note [Patroni's keys] in ``e2d/snapshots/restoring/patroni.py``."""

STOP_PATRONI = """\
With Patroni, the backup may name a former leader, or hold an old switchover: either can
make a second primary. So before you stop etcd, run `patronictl pause --wait` if etcd
still serves, and stop Patroni on ALL servers."""

START_PATRONI = """\
With Patroni, wait until `patronictl list` shows no servers. Then start it on the last
primary, which CANCELS a scheduled switchover. If that server does not lead, run
`patronictl failover --candidate NAME` for it. Only then start Patroni on the replicas.
Run `patronictl resume` if the list shows maintenance mode."""

_WAIT_FOR_HOLDERS = """\
Once etcd is stopped on ALL machines, wait {} seconds before you go on, so that holders
of locks give up. Otherwise they may write undone data into the restored etcd."""

REVOKE_SESSIONS = r"""
This restore keeps all leases, so a lock may have two holders, or never be released.
With all clients stopped, revoke the leases of locks and those without a key. Run this
once, with your etcdctl options in ETCDCTL_ variables. It frees the locks at once:
  (export NO_PROXY='*'; list=$(etcdctl lease list) || exit
    for id in $(echo "$list" | sed '1d; s/^0*//'); do
      keys=$(etcdctl lease timetolive --keys "$id") || exit
      [ ${#id} -ge 8 ] && end=$id || end=/$id
      case "$keys" in *"TTL(MARKs)"*) ;; *"keys([])" | *"keys("*"$end"[]\ ]*)
        etcdctl lease revoke "$id" || exit ;; esac
    done)""".lstrip().replace("MARK", str(MARK_SECONDS))
"""For data in which e2d could not end the sessions itself; see `is_lock_key`."""

KUBERNETES = KUBERNETES_SUFFIX
PATRONI = INITIALIZE_SUFFIX
"""The ends of the keys by which the applications are recognized."""


@frozen
class Applications:
    """Whether a database has the keys of each application; None if it is not known."""

    kubernetes: bool | None = None
    patroni: bool | None = None


def applications_in(file: BinaryIO) -> Applications:
    """Search a database or snapshot, including its history. Blocks."""
    return Applications(_has_key(file, KUBERNETES), _has_key(file, PATRONI))


def member_has(ending: bytes, data_dir: str) -> bool | None:
    """Whether a member has had a key with this end; None if it is not known. Blocks."""
    with (
        suppress(OSError),
        open(database_in(data_dir), "rb", opener=open_regular) as file,
    ):
        return _has_key(file, ending)
    return None


def _has_key(file: BinaryIO, ending: bytes) -> bool | None:
    try:
        database = open_database(reader_of(file), whole=True)
        rows = database.pairs(b"key", containing=ending)
        return any(key_in(row).endswith(ending) for _, row in rows)
    except BboltError:
        return None


def wait_lines(seconds: int) -> list[str]:
    """The step between the stop of the old etcd and the start of the restored one."""
    return _WAIT_FOR_HOLDERS.format(seconds).splitlines() if seconds else []


def preview_lines(applications: Applications) -> list[str]:
    """The precautions before a restore of a cluster that e2d runs."""
    patroni = "" if applications.patroni is False else STOP_REPLICAS
    return [*_kubernetes_lines(applications.kubernetes), *patroni.splitlines()]


def _kubernetes_lines(found: bool | None) -> list[str]:
    if found is None:
        return IF_KUBERNETES.splitlines()
    if not found:
        return []
    return [
        *KUBERNETES_WARNING.splitlines(),
        "BEFORE the restore, stop all API servers.",
        *STOP_PODS.splitlines(),
        "After the restore, start the API servers.",
        *RESTART_KUBELETS.splitlines(),
    ]
