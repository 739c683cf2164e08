"""What the tests of the Helm chart share."""

from __future__ import annotations

import sys
from pathlib import Path

from tests.harness.kubernetes.control_plane import Kubernetes
from tests.harness.packaging.environments import must, run
from tests.packaging.tree import ROOT

CHART = str(ROOT / "deploy/helm/e2d")
E2D = Path(sys.executable).with_name("e2d")
PASSWORD = "correct-horse"
SECURE = "--set=tls.secret=etcd-tls,auth.secret=etcd-root,store.claim=backups"


def prepare_namespace(kube: Kubernetes, directory: Path) -> None:
    """Make ``shop``, which admits only restricted pods, and the Secrets of `SECURE`."""
    must(run(E2D, "init", "--out-dir", directory))
    for line in (
        "create namespace shop",
        "label namespace shop pod-security.kubernetes.io/enforce=restricted",
        f"-n shop create secret generic etcd-tls --from-file={directory}/node/pki",
        f"-n shop create secret generic etcd-root --from-literal=password={PASSWORD}",
    ):
        kube.kubectl(*line.split())
