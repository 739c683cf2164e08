"""
What differs between kubeadm, k3s, RKE2 and a plain etcd.

The facts on k3s and RKE2 are from https://docs.k3s.io/datastore/backup-restore and
https://docs.rke2.io/datastore/backup_restore.
"""

from __future__ import annotations

import filecmp
import os
from contextlib import suppress

from attrs import evolve, frozen

from e2d.advice import quoted

_RANCHER_CA = "/server/tls/etcd/server-ca.crt"
STATIC_PODS = ("etcd", "kube-apiserver", "kube-controller-manager", "kube-scheduler")
_PARK = quoted("mv", "-b", *(f"{pod}.yaml" for pod in STATIC_PODS), "..")
_ENCRYPTION = (
    "any file of the API server's --encryption-provider-config, without which encrypted"
    " Secrets are lost"
)
_RANCHER_NEEDS = (
    "the server's token, {}. It decrypts the cluster's keys: WITHOUT IT, NO BACKUP CAN"
    " BE RESTORED"
)


@frozen(kw_only=True)
class Distribution:
    """
    A way to run etcd.

    :param root: its directory, below which ``ca`` and ``kept`` lie.
    :param kept: what a restore of Kubernetes needs beside the backups.
    :param needs: describes that, with ``{}`` for its path.
    :param stop: the command that stops etcd on one machine.
    :param program: the server that restores a snapshot by itself, if there is one.
    """

    name: str
    root: str = ""
    ca: str = ""
    kept: str = ""
    needs: str
    stop: str
    start: str
    program: str | None = None

    @property
    def not_in_backups(self) -> str:
        """Say what a restore of Kubernetes needs beside the backups."""
        return f"The backups lack {self.needs.format(self.root + self.kept)}."


PLAIN = Distribution(
    name="systemd",
    needs="the certificates and keys of Kubernetes (for k3s or RKE2, the server's"
    f" token), and {_ENCRYPTION}",
    stop="systemctl stop etcd",
    start="systemctl start etcd",
)
KUBEADM = Distribution(
    name="kubeadm",
    root="/etc/kubernetes",
    ca="/pki/etcd/ca.crt",
    kept="/pki",
    needs=f"{{}}, and {_ENCRYPTION}",
    stop=f"(cd /etc/kubernetes/manifests && {_PARK})",
    start="mv /etc/kubernetes/etcd.yaml /etc/kubernetes/manifests",
)
K3S = Distribution(
    name="k3s",
    root="/var/lib/rancher/k3s",
    ca=_RANCHER_CA,
    kept="/server/token",
    needs=_RANCHER_NEEDS,
    stop="k3s-killall.sh",
    start="systemctl start k3s",
    program="k3s",
)
RKE2 = evolve(
    K3S,
    name="RKE2",
    root="/var/lib/rancher/rke2",
    stop="rke2-killall.sh",  # stopping the unit leaves etcd's pod running
    start="systemctl start rke2-server",
    program="rke2",
)
KUBERNETES = (KUBEADM, K3S, RKE2)


def distribution_of(ca: str | None) -> Distribution:
    """
    Recognize a distribution by the file of etcd's CA, or by a copy of it. Blocks.

    The path alone is enough, so an agent's configuration also tells on a fresh machine.
    """
    if ca is None:
        return PLAIN
    usual = {known.root + known.ca: known for known in KUBERNETES}
    if ca in usual:
        return usual[ca]
    if ca.endswith(_RANCHER_CA):
        is_rke2 = "rke2" in ca or os.path.isdir("/etc/rancher/rke2")
        return evolve(RKE2 if is_rke2 else K3S, root=ca.removesuffix(_RANCHER_CA))
    for path, known in usual.items():
        with suppress(OSError):
            if filecmp.cmp(ca, path, shallow=False):
                return known
    return PLAIN


def why_no_etcd(distribution: Distribution) -> str | None:
    """Explain that this server of k3s or RKE2 has another datastore. Blocks."""
    name = distribution.name
    data = f"{distribution.root}/server/db"
    # ``IsInitialized`` and ``sqliteFile`` in k3s's ``pkg/etcd/etcd.go``.
    if distribution.program is None or os.path.exists(f"{data}/etcd/member/wal"):
        return None
    if os.path.exists(f"{data}/state.db"):
        problem = f"{name} keeps its data in SQLite here, and e2d only backs up etcd"
        if distribution != K3S:
            return problem
        # https://docs.k3s.io/datastore/ha-embedded
        return (
            f"{problem}. To move the data to etcd, stop k3s, keep a copy of {data}, add"
            ' "cluster-init: true" to /etc/rancher/k3s/config.yaml, and start k3s'
        )
    if os.path.exists(distribution.root + distribution.kept):
        return f"this server of {name} has no etcd: run this beside a member of etcd"
    return None
