"""
Finds out whether Kubernetes or Patroni uses a database, and says what a restore means
for them.

Note [Pods twice]: to a kubelet, a restore is a forced delete of each pod that is newer
than the backup. Its containers end by and by, while the pod that it had replaced starts
at once, perhaps on another node.
"""

from __future__ import annotations

import os
from contextlib import suppress
from typing import BinaryIO

from attrs import frozen

from e2d.archive.bbolt.reader import BboltError, open_database
from e2d.archive.rows import key_in
from e2d.cluster.etcd_keys import LEADER_SUFFIX
from e2d.support.files import database_in
from e2d.undo.kubernetes_roots import MARKER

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
With Patroni, also stop its replicas until the right server leads again: the backup may
name a former leader, which would become a second primary."""


@frozen
class Applications:
    """Whether a database has the keys of each application; None if it is not known."""

    kubernetes: bool | None = None
    patroni: bool | None = None


def applications_in(file: BinaryIO) -> Applications:
    """Search a database or snapshot, including its history. Blocks."""
    return Applications(has_kubernetes(file), _has_key(file, LEADER_SUFFIX))


def has_kubernetes(file: BinaryIO) -> bool | None:
    """Whether an API server has used a database; None if it is unreadable. Blocks."""
    return _has_key(file, b"/" + MARKER)


def member_has_kubernetes(data_dir: str) -> bool | None:
    """Apply `has_kubernetes` to the database in a data directory, if any. Blocks."""
    with suppress(OSError), open(database_in(data_dir), "rb") as file:
        return has_kubernetes(file)
    return None


def _has_key(file: BinaryIO, ending: bytes) -> bool | None:
    try:
        database = open_database(
            lambda at, size: os.pread(file.fileno(), size, at), whole=True
        )
        rows = database.pairs(b"key", containing=ending)
        return any(key_in(row).endswith(ending) for _, row in rows)
    except BboltError:
        return None


def preview_lines(applications: Applications) -> list[str]:
    """The precautions before a restore of a cluster that e2d runs."""
    if applications.kubernetes is None:
        return IF_KUBERNETES.splitlines()
    if not applications.kubernetes:
        return []
    return [
        *KUBERNETES_WARNING.splitlines(),
        "BEFORE the restore, stop all API servers.",
        *STOP_PODS.splitlines(),
        "After the restore, start the API servers.",
        *RESTART_KUBELETS.splitlines(),
    ]
